# --- The review after each copy: would a takeover work?
#
# Checks print records, which are lines with tabs between their fields:
#
#   fault   KEY  TEXT        an obstacle to a takeover, whose key is usually -
#   notice  KEY  TEXT        the same, but it may be intended, so `set-up` accepts it with a warning
#   fact    KIND NAME VALUE  something on the active server, for the standby to compare with its own
#   setting KIND NAME VALUE  the same, but from a list that both servers make
#   use     UNIT DIRECTORY   a directory of DATA that a service or cron uses on the active server
#
# The findings are the texts of all faults, and of the notices that are not accepted. Every upgrade runs `set-up`, so a
# notice about data is accepted only if the operator has named that data.

readonly DATA_KEY='^(outside|redis|sqlite) (.+)'

# A visitor can choose the name of an upload, and must not be able to forge a record with it.
record() {
    local IFS=$'\t' fields=("${@//[[:cntrl:]]/ }")
    printf '%s\n' "${fields[*]}"
}

fault() { record fault - "$1"; }
notice() { record notice "$1" "$2"; }
fact() { record fact "$1" "$2" "$("measure_$1" "$2" </dev/null)"; }

# Runs a check with which `set-up` refuses, and turns its refusal into a fault. Sets has_succeeded.
as_fault() {
    local is_reviewing=yes text
    text=$(
        attempt "$1"
        echo "$has_succeeded"
    )
    has_succeeded=${text: -1} text=${text%%?($'\n')?}
    ((has_succeeded)) || fault "$HOSTNAME: ${text:-a check has failed: run \`standby set-up\` to see why}"
}

# Runs on the active server.
inspect() {
    local trees directory
    remember_properties
    trees=$(own_trees)
    as_fault check_server
    as_fault check_databases
    live_database_directories | while IFS= read -r directory; do fault "$(describe_live_database "$directory")"; done
    find_sqlite_problems
    find_redis
    find_unlisted_databases
    find_named_data "$(application_users)"
    find_stray_jobs

    fact services SERVICE
    fact cron jobs
    [[ -z $(guarded_cron_jobs) ]] || fact cron_daemon state
    if has_separate_web_server && [[ -n $(measure_web_server "$WEB_SERVER") ]]; then fact web_server "$WEB_SERVER"; fi
    inspect_owners
    inspect_code "$(shipped_checksums "$trees")"
    inspect_settings "$trees"
    inspect_uses
    inspect_containers
}

compare_database_versions() {
    local database here there
    for database in "${databases[@]}"; do
        here=$(database_version "$database")
        there=$(on_other "$PROGRAM" database-version "$database")
        [[ $here == "$there" ]] ||
            fault "$OTHER has $there, but $HOSTNAME has $here, so a takeover may fail to restore. Upgrade the older one."
    done
}

# The other checks cannot know every reason for which the application does not start here.
find_failed_start() {
    local time
    [[ -e $STATE/failed-start ]] || return 0
    time=$(date --reference "$STATE/failed-start" '+%F %T %Z')
    notice "start $time" "the application did not work on $HOSTNAME at $time. Correct that, and switch over again."
}

# A copy needs space only for the changes, but a takeover puts all data beside the directories that it replaces.
find_lack_of_space() {
    local directory copied parent mount size free
    local -A needed
    for directory in "${directories[@]}"; do
        parent=$(dirname "$directory")
        if ! copied=$(copy_of "$directory") || [[ ! -d $parent ]]; then continue; fi

        mount=$(df --output=target "$parent" | tail -n 1)
        size=$(du --summarize --block-size=1M "$copied" | cut -f 1)
        needed[$mount]=$((${needed[$mount]:-0} + size))
    done

    for mount in "${!needed[@]}"; do
        free=$(df --block-size=1M --output=avail "$mount" | tail -n 1)
        ((free >= ${needed[$mount]})) || fault "a takeover needs ${needed[$mount]} MiB in $mount on $HOSTNAME, but only \
$((free)) MiB are free. Make room there, perhaps by deleting what earlier takeovers have kept as *.until-*."
    done
}

# Prints the faults and notices of both servers, and the line `inspected` if the active one has looked for data outside the copy.
inspect_both() {
    local records fields
    as_fault check_server
    ((has_succeeded)) || return 0
    compare_database_versions
    find_stray_jobs
    find_failed_start
    find_lack_of_space

    records=$(on_other nice "$PROGRAM" inspect && echo inspected) ||
        fault "the checks on $OTHER have failed. Run \`standby set-up\` there to see why."
    while IFS=$'\t' read -r -a fields; do
        case ${fields[0]:-} in
        fact) compare_fact "${fields[1]}" "${fields[2]}" "${fields[3]:-}" </dev/null ;;
        use) compare_use "${fields[1]}" "${fields[2]}" </dev/null ;;
        fault | notice | inspected) record "${fields[@]}" ;;
        esac
    done <<<"$records"
    compare_settings "$records"
}

# Warns of the records $1, and lists their notices for is_accepted. The other server needs that when it becomes the standby.
accept_notices() {
    awk -F '\t' 'NF > 1 && !seen[$3]++ { print "Warning: " $3 }' <<<"$1" >&2
    awk -F '\t' '$1 == "notice" { print $2 }' <<<"$1" >"$STATE/accepted"
    send_file "$STATE/accepted" 600 <<<"$(<"$STATE/accepted")"
}

without_repeats() { awk '!seen[$0]++'; }

is_accepted() {
    if [[ $1 =~ $DATA_KEY ]]; then set -- "${BASH_REMATCH[2]}" left-behind; fi
    grep -qsxF -e "$1" "$STATE/${2:-accepted}"
}

# Runs on the active server, and adds the paths in the arguments to the list of data that takeovers may lose.
choose_data_to_leave() {
    local type key text answer records='' list=$STATE/left-behind
    printf '%s\n' "${@%/}" >>"$list" && sort -u -o "$list" "$list"
    [[ ! -t 0 || ! -t 2 ]] || records=$(inspect </dev/null)
    while IFS=$'\t' read -r -u 3 type key text; do
        if [[ $type != notice ]] || is_accepted "$key" || [[ ! $key =~ $DATA_KEY ]]; then continue; fi
        read -r -p "Warning: $text"$'\n'"Or may every takeover lose the data in ${BASH_REMATCH[2]}? [y/N]: " answer || break
        [[ ${answer,,} != y?(es) ]] || echo "${BASH_REMATCH[2]}" >>"$list"
    done 3<<<"$records"
    send_file "$list" 600 <<<"$(<"$list")"
}

findings_in() {
    local type key text
    while IFS=$'\t' read -r type key text; do
        [[ $type != fault ]] || echo "$text"
        if [[ $type != notice ]] || is_accepted "$key"; then continue; fi
        if [[ $key =~ $DATA_KEY ]]; then
            echo "$text If it may be lost, run \`standby set-up --leave-behind $(printf %q "${BASH_REMATCH[2]}")\`."
        else
            echo "$text If this is intended, \`standby set-up\` accepts it."
        fi
    done <<<"$1" | without_repeats
}

# `status` shows the accepted notices among the records $1 for as long as they apply.
record_accepted() {
    local type key text
    while IFS=$'\t' read -r type key text; do
        if [[ $type == notice ]] && is_accepted "$key"; then echo "$text"; fi
    done <<<"$1" | without_repeats >"$RUN/warnings"
}

# A difference between the servers may be the very reason for a switchover. So only data that would stay behind prevents it,
# and a dead web server, which would keep a working site down until the way back.
review_switchover() {
    local records findings
    start_web_server
    records=$(attempt inspect_both)
    has_line "$records" inspected ||
        fail "could not look for data that the copy lacks. To take over anyway, add --force"$'\n'"$(findings_in "$records")"

    findings=$(findings_in "$(awk -F '\t' -v key="$DATA_KEY" '$2 ~ key' <<<"$records")")
    [[ -z $findings ]] || fail "$findings To take over without that data, add --force"

    findings=$(findings_in "$(sed -n '/^fault\tweb_server\t/p' <<<"$records")")
    [[ -z $findings ]] || fail "$findings The application stays on $OTHER."
    findings_in "$records" | sed 's/^/Warning: /' >&2
}

beat() { if systemctl --quiet is-active picored; then picored beat standby-copy "$@"; fi; }

report_success() {
    rm -f "$RUN/findings" "$RUN/failing-since"
    beat
}

# A deploy reaches one server before the other, so picored hears of the findings $1 only after a grace, or after $2 s.
fail_with_findings() {
    echo "$1" >"$RUN/findings"
    [[ -s $RUN/failing-since ]] || uptime_seconds >"$RUN/failing-since"
    if (($(uptime_seconds) - $(<"$RUN/failing-since") >= ${2:-$GRACE_SECONDS})); then
        beat --fail --reason "${1%%$'\n'*}"
    elif [[ $(APP=standby-copy check_state 2>/dev/null) == up ]]; then
        # With slow copies the last beat would expire first, and the alert would lack the reason.
        beat
    fi
    fail "$1"
}

review_copy() {
    local records findings schema
    records=$(inspect_both)
    # An upgrade without `set-up` must not raise an alarm about differences that the operator has always known.
    [[ -e $STATE/accepted ]] || accept_notices "$records"
    record_accepted "$records"
    findings=$(findings_in "$records")
    [[ -z $findings ]] || fail_with_findings "$findings"

    if ((${#databases[@]} > 0)); then
        schema=$(schema_checksum)
        if ! is_schema_tried "$schema" || ! is_trial_recent; then require_trial "$schema"; fi
    fi
    link_copy good copy
    remove_unused_copies
}

require_trial() {
    # The daily trial of a large database would otherwise make the beat late.
    if is_schema_tried "$1" && [[ $(check_state 2>/dev/null) != up ]]; then beat; fi

    run_trial "$1"
    ((has_succeeded)) ||
        fail_with_findings "$HOSTNAME cannot restore ${databases[*]}. Correct the error that \`standby copy\` shows there."
}

# The standby's part of the setup.
prove_copy() {
    local records
    lock data
    ask_other
    require_newer_other
    update_volumes
    # A web server that lacks them does not start, and would be reported as dead.
    copy_certificates
    records=$(inspect_both)
    accept_notices "$records"
    record_accepted "$records"

    copy_data
    ((${#databases[@]} == 0)) || try_restore
    if [[ -n $(findings_in "$records") ]]; then
        findings_in "$records" | tee "$RUN/findings" | sed '1i picored will report that standby-copy fails, because:' >&2
        return
    fi

    link_copy good copy
    flock --unlock "${locks[data]}"
    require_stopped_application
    report_success
}

# The file $1 of this server, and on the active one also that of the standby.
read_report() {
    cat "$1" 2>/dev/null || true
    if is_active && [[ $other_role == standby ]]; then on_other cat "$1" 2>/dev/null || true; fi
}

status() {
    local remote_timeout=$MAX_ANSWER_SECONDS
    require_setup
    ask_other
    echo "$HERE (this server): $(own_state | cut -d : -f 1)"
    echo "$OTHER: $other_role"
    if has_newer_copy; then echo "last copy: $(copy_time)"; fi
    if [[ -e $RUN/findings ]] && has_older_good_copy; then echo "last good copy: $(copy_time good), in $STATE/good"; fi

    read_report "$RUN/findings" | sed 's/^/problem: /'
    read_report "$RUN/warnings" | sed 's/^/accepted: /'
}
