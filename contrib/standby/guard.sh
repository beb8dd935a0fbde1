# --- Whether the active server may take writes. Its state still says active after it has been replaced in its absence.

# Prints HERE or OTHER, if the addresses on the input have exactly one of them.
only_server() { grep -xF -e "$HERE" -e "$OTHER" | sort -u | paste -s | grep -xF -e "$HERE" -e "$OTHER"; }

# If picored keeps only this server in the record, a dry run of its handler finds a change only if the provider has another.
server_at_provider() {
    local handler
    handler=$(picored status --json | jq -er --arg app "$PUBLISHED_APP" '
        select([.members[] | select(any(.apps[]; .name == $app and .wanted)).name] == [.node])
        | [.dns[]? | select(.app == $app).handler] - [.handlers[]? | select(.dry_run).name] | first') || return 1
    timeout --foreground "$MAX_ANSWER_SECONDS" picored handler run "$handler" --app "$PUBLISHED_APP" --dry-run --json |
        jq -er --arg here "$HERE" --arg other "$OTHER" '
            select(.ended_as == "done" and any(.requests[]; .sent)) | if .changed then $other else $here end'
}

# Prints HERE or OTHER. Prints `unclear` if only a resolver answers, with a CDN's addresses, and nothing if nobody does.
server_in_dns() {
    local addresses
    addresses=$(dns_addresses) || true
    only_server <<<"$addresses" || server_at_provider 2>/dev/null || echo "${addresses:+unclear}"
}

# Runs after ask_other. Callers may use it in a condition, so each refusal is explicit.
require_right_to_serve() {
    local named=$HERE remedy="If $OTHER has not taken over, run \`standby take-over --force\` on $HOSTNAME"
    require_newest_data
    if [[ $other_role == unreachable && ! -e $STATE/replaced-in-dns ]]; then
        named=$(server_in_dns)
        # The network may have returned only now, and a resolver's cache can be older than a takeover.
        [[ -e $ACTIVE_FLAG ]] || ask_other
    fi
    # Until somebody answers, the operator's takeover counts, or the remedy would last only until the timer's next run.
    [[ -z $named ]] || rm -f "$RUN/unconfirmed"

    if [[ $other_role != unreachable ]]; then
        ((other_term < $(own_term))) || fail "the application does not start, because $OTHER has taken over"
        rm -f "$STATE/replaced-in-dns"
        # After a forced takeover in a split, the old server would take writes until its timer finds out.
        [[ $other_role != active ]] || remote_timeout=$MAX_ANSWER_SECONDS on_other "$PROGRAM" become-standby || true
        return
    fi

    # DNS lags behind a takeover. In a split, a standby with saved pages enters DNS without one.
    if [[ $named == "$OTHER" && ! -e $RUN/took-over && ! (-e $ACTIVE_FLAG && -e $PAGES_SETTINGS) ]]; then
        # This is persisted, so that a later change of the record cannot bring old data back.
        touch "$STATE/replaced-in-dns" || fail "the application waits, because DNS leads elsewhere. $remedy"
    fi
    [[ ! -e $STATE/replaced-in-dns ]] || fail "the application waits, because DNS has led elsewhere. $remedy"
    # A running site goes on while anybody answers. One that was off or cut off needs an answer that names it.
    [[ $named == "$HERE" || -e $RUN/unconfirmed || (-n $named && -e $ACTIVE_FLAG) ]] ||
        fail "the application waits, because neither $OTHER nor DNS says who is active. $remedy"
}

# The state is read afterwards, because a takeover may have begun while this server waited for the other's answer.
raise_active_flag() { touch "$ACTIVE_FLAG" && { is_active || rm -f "$ACTIVE_FLAG"; }; }

# The command `is-active` for root.
may_run_jobs() { is_active && { [[ -e $ACTIVE_FLAG ]] || (ask_other && require_right_to_serve) &>/dev/null; }; }

# The ExecCondition of the first service, or of the worker or job $1.
may_start() {
    local unit=${1:-$SERVICE}
    is_active || fail "$unit does not start on the standby"
    touch "$RUN/start-pending.$unit"
    require_newest_data

    # A frequent job must not log in to the other server each time.
    if [[ $unit == "$SERVICE" || ! -e $ACTIVE_FLAG ]]; then
        (ask_other && require_right_to_serve) || { rm -f "$ACTIVE_FLAG" && exit 1; }
        raise_active_flag
    fi

    is_active || fail "$unit does not start on the standby"
    rm -f "$RUN/start-pending.$unit" "$STATE/is-standby"
}

# The timer's first run comes 10 s after its start.
ask_again_soon() { systemctl try-restart --no-block standby-copy.timer || true; }

# A resolver may name the previous server until the record has followed the takeover, and its TTL is over.
expire_takeover() {
    local ttl
    is_in_record || date +%s >"$RUN/took-over"
    ttl=$(picored status --json | jq '[.dns[]?.ttl, 0] | max') || return 0
    (($(date +%s) < $(<"$RUN/took-over") + ttl + GRACE_SECONDS)) || rm "$RUN/took-over"
}

# The timer's run on the active server. One that is cut off stops its application, because nobody could tell it of a
# takeover before the first visitor returns.
guard_application() {
    local reason service running=()
    [[ ! -e $RUN/took-over ]] || expire_takeover
    if reason=$(is_reviewing=yes require_right_to_serve); then
        raise_active_flag
        for service in $(all_services); do
            [[ ! -e $RUN/start-pending.$service ]] || systemctl start --no-block "$service"
        done
        # The replaced server may return before it has noticed that it was cut off.
        if [[ $other_role == unreachable && -e $RUN/took-over ]]; then ask_again_soon; fi
        report_success
        return
    fi

    rm -f "$ACTIVE_FLAG" "$RUN/took-over"
    for service in $(all_services); do
        if systemctl --quiet is-active "$service"; then running+=("$service") && touch "$RUN/start-pending.$service"; fi
    done
    # A request to a socket must not cancel the stop.
    ((${#running[@]} == 0)) || systemctl stop --job-mode=replace-irreversibly "${running[@]}"
    ask_again_soon
    fail_with_findings "$reason" 0
}
