# --- The application's units, and picored's check of them

# The checks ask for dozens of properties after each copy, and a call of systemctl for each would be a third of their cost.
remember_properties() {
    local service line
    for service in $(all_services); do
        while IFS= read -r line; do properties[$service ${line%%=*}]+=${line#*=}$'\n'; done < <(systemctl show -- "$service")
    done
}

unit_property() {
    if [[ -n ${properties[$1 Id]:-} ]]; then
        printf %s "${properties[$1 $2]:-}"
    else
        systemctl show --value --property "$2" -- "$1"
    fi
}

all_services() { { printf '%s\n' "${units[@]}" && timer_services; } | sed -E '/\.(timer|socket)$/d' | sort -u; }

# Runs systemctl with these arguments on the units. A service that is listed beside its timer must still wait for its time.
control_units() {
    local unit jobs chosen=()
    jobs=$(timer_services)
    for unit in "${units[@]}"; do
        if [[ $unit == "$SERVICE" ]] || ! has_line "$jobs" "$unit"; then chosen+=("$unit"); fi
    done
    systemctl "$@" "${chosen[@]}"
}

# The ids of the processes of the unit $1.
unit_processes() {
    local group
    group=$(unit_property "$1" ControlGroup)
    [[ -z $group ]] || { grep -slF "$group" /proc/[0-9]*/cgroup || true; } | cut -d / -f 3
}

has_failed() { [[ $(unit_property "$1" ActiveState) == failed ]]; }

start_application() {
    local unit began=$SECONDS has_explained=''
    systemctl reset-failed "${units[@]}" 2>/dev/null || true
    control_units start || fail "could not start ${units[*]}"

    until has_check_state up; do
        ! has_failed "$SERVICE" || fail "$SERVICE has failed: see \`journalctl -u $SERVICE\`"
        ((SECONDS - began < MAX_START_SECONDS)) || fail "$SERVICE has started, but its check fails: see \`picored why $APP\`"
        if ((SECONDS - began >= MAX_ANSWER_SECONDS)) && [[ -z $has_explained ]]; then
            echo "The check of $APP does not pass yet. A slow start may take $MAX_START_SECONDS s."
            has_explained=yes
        fi
        sleep 1
    done

    for unit in "${units[@]:1}"; do
        ! has_failed "$unit" || fail "$unit has failed: see \`journalctl -u $unit\`"
    done
}

check_state() {
    picored status --json |
        jq -er --arg app "$APP" '.node as $node | .members[] | select(.name == $node).apps[] | select(.name == $app).state'
}

# Whether picored has written this server into the record. That is assumed if no handler has written one.
is_in_record() {
    picored status --json | jq -e --arg app "$PUBLISHED_APP" '.node as $node |
        [.receipts[]? | select(.app == $app)] | length == 0 or any(.published | index($node))' >/dev/null
}

has_check_state() { [[ $(check_state) == "$1" ]]; }
wait_for_check() { wait_until "$MAX_CHECK_SECONDS" has_check_state "$1"; }

# A process that systemd did not start, as after `apache2ctl graceful`, takes writes that no takeover would stop or copy.
require_stopped_application() {
    [[ $(check_state 2>/dev/null) != up ]] || wait_for_check down || is_active ||
        fail "the check of $APP passes on the standby. End the application that runs here outside $SERVICE"
}

# A web server that is not in SERVICE runs on both servers.
has_separate_web_server() { [[ -n ${WEB_SERVER:-} && " ${units[*]} " != *" ${WEB_SERVER%.service}.service "* ]]; }

measure_web_server() { if systemctl --quiet is-active -- "$1" 2>/dev/null; then echo running; fi; }

# One that is disabled, or in SERVICE, is stopped on purpose.
start_web_server() {
    if ! has_separate_web_server || ! systemctl --quiet is-enabled -- "$WEB_SERVER" 2>/dev/null; then return 0; fi
    systemctl start "$WEB_SERVER" || warn "$WEB_SERVER does not start: see \`journalctl -u $WEB_SERVER\`"
}

# Even `certbot renew --dry-run` starts a stopped web server, which systemd then can neither stop nor start.
stop_stray_web_server() {
    local pid name=${SERVICE%.service}
    case $name in
    apache2) pid=$(cat /run/apache2/apache2.pid 2>/dev/null) || return 0 ;;
    nginx) pid=$(cat /run/nginx.pid 2>/dev/null) || return 0 ;;
    *) return 0 ;;
    esac
    # After a crash, the number may belong to another program.
    [[ $(readlink "/proc/$pid/exe") == */"$name"?(' (deleted)') ]] || return 0

    warn "$name runs on the standby outside $SERVICE, perhaps because of certbot. Stopping it."
    kill "$pid"
    wait_until "$MAX_ANSWER_SECONDS" test ! -e "/proc/$pid/exe" || fail "$name does not stop: end the process $pid"
}
