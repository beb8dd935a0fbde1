# --- The application's units, and picored's check of them

check_state() {
    picored status --json |
        jq -er --arg app "$APP" '.node as $node | .members[] | select(.name == $node).apps[] | select(.name == $app).state'
}

wait_for_check() {
    local deadline=$((SECONDS + MAX_CHECK_SECONDS))
    until [[ $(check_state) == "$1" ]]; do
        ((SECONDS < deadline)) || return 1
        sleep 1
    done
}

# A process that systemd did not start, as after `apache2ctl graceful`, takes writes that no takeover would stop or copy.
require_stopped_application() {
    [[ $(check_state 2>/dev/null) != up ]] || wait_for_check down || is_active ||
        fail "the check of $APP passes on the standby. End the application that runs here outside $SERVICE"
}

# The application's ExecCondition. A server that was off must first find out whether it has been replaced.
may_start() {
    local addresses
    is_active || fail "$SERVICE does not start on the standby"
    touch "$RUN/start-pending"

    ask_other
    if [[ $other_role != unreachable ]]; then
        ((other_term < $(own_term))) || fail "$SERVICE does not start, because $OTHER has taken over"
        rm -f "$STATE/replaced-in-dns"
    elif [[ ! -e $RUN/took-over ]]; then
        addresses=$(dns_addresses) || fail "$SERVICE waits until $OTHER or DNS answers"
        # This is persisted, so that a later change of the record cannot bring old data back.
        if grep -qxF "$OTHER" <<<"$addresses"; then touch "$STATE/replaced-in-dns"; fi
        [[ ! -e $STATE/replaced-in-dns ]] ||
            fail "$SERVICE waits for $OTHER, which was in DNS. If it is dead, run \`standby take-over --force\`"
    fi
    rm -f "$RUN/start-pending" "$STATE/is-standby"
}

# Even `certbot renew --dry-run` starts a stopped web server, which systemd then can neither stop nor start.
stop_stray_web_server() {
    local pid name=${SERVICE%.service} deadline=$((SECONDS + MAX_ANSWER_SECONDS))
    case $name in
    apache2) pid=$(cat /run/apache2/apache2.pid 2>/dev/null) || return 0 ;;
    nginx) pid=$(cat /run/nginx.pid 2>/dev/null) || return 0 ;;
    *) return 0 ;;
    esac
    # After a crash, the number may belong to another program.
    [[ $(readlink "/proc/$pid/exe") == */"$name"?(' (deleted)') ]] || return 0

    warn "$name runs on the standby outside $SERVICE, perhaps because of certbot. Stopping it."
    kill "$pid"
    while [[ -e /proc/$pid/exe ]]; do
        ((SECONDS < deadline)) || fail "$name does not stop: end the process $pid"
        sleep 1
    done
}
