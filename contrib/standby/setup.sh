# --- Setup

# If the check passed without the application, picored could send visitors to the standby.
try_check() {
    local has_failed='' triggers=''
    check_state >/dev/null || fail "picored does not check $APP: start picored, or correct $(place_of APP)"
    wait_for_check up || fail "the check of $APP fails: see \`picored why $APP\`"

    echo "Stopping $SERVICE until picored's check notices, for at most $MAX_CHECK_SECONDS s."
    echo "The site is down meanwhile, so expect an alert and its all-clear."
    trap 'control_units start; disconnect' EXIT
    systemctl stop "${sockets[@]}" "$SERVICE"
    if wait_for_check down; then has_failed=yes; fi
    if systemctl --quiet is-active "$SERVICE"; then triggers=$(systemctl show --value --property TriggeredBy "$SERVICE"); fi
    attempt require_database_servers 2>/dev/null
    control_units start
    trap disconnect EXIT

    ((has_succeeded)) || fail "the database stops together with $SERVICE, but a switchover dumps it after that." \
        "Let $SERVICE start and stop only the application: see \`picored help standby\`"
    [[ -z $triggers ]] || fail "$triggers has started $SERVICE again. List it too, as in SERVICE=(${units[*]} $triggers)"
    [[ -n $has_failed ]] ||
        fail "the check of $APP passes without $SERVICE. Check a page that needs the application: see \`picored help checks\`"
    wait_for_check up || fail "the check of $APP still fails: see \`picored why $APP\`"
}

write_file() {
    mkdir -p "$(dirname "$1")"
    printf '%s\n' "# Written by \`standby set-up\`." "${@:2}" >"$1.new"
    mv "$1.new" "$1"
}

install_start_conditions() {
    local service socket command wanted
    for service in $(all_services); do
        command="$PROGRAM may-start" wanted=(network-online.target)
        if [[ $service == "$SERVICE" ]]; then wanted+=("${sockets[@]}"); else command+=" $service"; fi
        # systemd starts the unit if the condition's exit status is in SuccessExitStatus, where many units have 1.
        write_file "$UNITS/$service.d/standby.conf" \
            '[Unit]' "Wants=${wanted[*]}" 'After=network-online.target' \
            '[Service]' "ExecCondition=+/bin/sh -c '$command || exit 113'"
    done

    # After a boot of the standby, a socket would take the port from the saved pages, and keep trying to start its service.
    for socket in "${sockets[@]}"; do
        write_file "$UNITS/$socket.d/standby.conf" '[Unit]' "ConditionPathExists=!$STATE/is-standby"
    done
}

# A unit that has left SERVICE could otherwise not start on the standby, and no takeover would start it either.
release_former_units() {
    local guarded file unit starter
    guarded=$(all_services && printf '%s\n' "${sockets[@]}")
    for file in "$UNITS"/*.{service,socket}.d/standby.conf; do
        unit=$(basename "${file%.d/*}")
        if has_line "$guarded" "$unit" || ! grep -qsE "may-start|$STATE/is-standby" "$file"; then continue; fi
        rm "$file"
        if is_active; then continue; fi

        for starter in "$unit" $(unit_property "$unit" TriggeredBy); do
            [[ $(systemctl is-enabled "$starter" 2>/dev/null) == enabled ]] || continue
            warn "$starter has left SERVICE, and will start on the standby $HOSTNAME at its next boot. To prevent that, run there:
  sudo systemctl disable --now $starter"
        done
    done
}

install_files() {
    local unit
    install_start_conditions
    release_former_units
    write_file "$UNITS/standby-copy.service" \
        '[Service]' 'Type=oneshot' "ExecStart=$PROGRAM copy --if-due" 'SyslogLevel=notice' 'LogLevelMax=notice'
    write_file "$UNITS/standby-copy.timer" \
        '[Timer]' 'OnActiveSec=10s' 'OnUnitInactiveSec=1min' 'AccuracySec=1s' \
        '[Install]' 'WantedBy=timers.target'
    write_file /etc/picored.d/standby.toml \
        '[[app]]' "name = \"$APP\"" 'mode = "primary"' \
        '[[app]]' 'name = "standby-copy"' 'check = { ttl = "5m" }'

    # certbot starts a stopped web server behind systemd's back. If that is the application, it would serve old data.
    for unit in certbot certbot-renew snap.certbot.renew; do
        if [[ $SERVICE == @(apache2|httpd|nginx).service ]]; then
            write_file "$UNITS/$unit.service.d/standby.conf" '[Service]' "ExecCondition=$PROGRAM is-active"
        else
            rm -f "$UNITS/$unit.service.d/standby.conf"
        fi
    done

    # A person can still run certbot or apache2ctl there. That Apache must take no write, and must fail its check, or the
    # active server's next restart would move DNS to the old data.
    if [[ $SERVICE == apache2.service && -d ${APACHE_GUARD%/*} ]]; then
        write_file "$APACHE_GUARD" "<IfFile $STATE/is-standby>" '<If "true">' 'Require all denied' '</If>' '</IfFile>'
    elif grep -qsF "$STATE/is-standby" "$APACHE_GUARD"; then
        rm "$APACHE_GUARD"
    fi

    # The standby's own directories get a marker too, so that they count as old after its first takeover.
    mkdir -p "${directories[@]}"
    mark_data "$(data_stamp)"
    systemctl daemon-reload
    control_units --quiet enable
    systemctl --quiet enable --now standby-copy.timer
    if systemctl --quiet is-active picored; then picored reload >/dev/null; fi
}

# A package's files are the same on both servers, so only a few links to them are listed.
list_outward_links() {
    local link target own=() packaged=()
    while IFS= read -r -d '' link; do
        target=$(realpath --canonicalize-missing "$link") || continue
        if is_copied "$target"; then continue; fi
        printf -v link '  %q\n    (linked from %q)' "$target" "$link"
        if [[ $target == /usr/@(share|lib)/* ]]; then packaged+=("$link"); else own+=("$link"); fi
    done < <(find "${directories[@]}" -type l -print0)

    for link in "${own[@]}" "${packaged[@]:0:MAX_LISTED_LINKS}"; do echo "$link"; done
    ((${#packaged[@]} <= MAX_LISTED_LINKS)) || echo "  the targets of $((${#packaged[@]} - MAX_LISTED_LINKS)) more links into /usr"
}

list_contents() {
    local item accounts
    echo "$HOSTNAME is active, and $OTHER has a copy of:"
    printf '  the directory %s\n' "${directories[@]}"
    for item in "${sqlite_files[@]}"; do echo "  the SQLite database $item"; done
    for item in "${databases[@]}"; do
        accounts=$(db accounts "$item" | paste -s -d ' ')
        echo "  the database $item${accounts:+, with the passwords and grants of $accounts}"
    done
    [[ -z $CERTIFICATES ]] || echo "  the certificates in $CERTIFICATES"

    echo "Nothing else is copied."
    {
        local_databases | while read -r item; do
            is_listed_database "$item" || echo "  the database $item"
        done
        uncopied_paths | while IFS= read -r item; do
            is_from_package "$item" ||
                echo "  $item, which the application needs. Put it into DATA, or change it on both servers"
        done
        list_outward_links
    } | sed '1i In particular, the copy lacks:'
    has_dpkg || warn "without dpkg, the modules of the application and of the web server, and their settings in /etc," \
        "are not compared. Change them on both servers."
}

set_up() {
    local may_stop_sites='' left_behind=()
    while (($# > 0)); do
        case $1:${2:-} in
        --stop-other-sites:*) may_stop_sites=yes && shift ;;
        --leave-behind:[!-]*) left_behind+=("$2") && shift 2 ;;
        *) usage >&2 && exit 2 ;;
        esac
    done

    lock takeover --nonblock || fail "a takeover or a setup is already running"
    check_server
    require_idle_other
    if is_active; then
        ((other_term < $(own_term))) || fail "$OTHER has taken over: run this there"
    elif [[ -L $STATE/state ]] || on_other test -L "$STATE/state"; then
        fail "this server is not active: run this on the active one, after \`standby take-over\` if there is none"
    elif [[ $(dns_addresses | only_server) == "$OTHER" ]]; then
        fail "$SITE leads to $OTHER: run this there, because that server has the data"
    fi
    refuse_live_database_files
    require_data
    check_databases
    check_databases_are_listed
    [[ -z $CERTIFICATES || -d $CERTIFICATES ]] || fail "$CERTIFICATES is missing: correct $(place_of CERTIFICATES)"

    # shellcheck disable=SC2094 # The file is written on the other server.
    send_file "$PROGRAM" 755 <"$PROGRAM"
    # As soon as a standby has the new config, its timer stops each unit in SERVICE.
    [[ -n $may_stop_sites ]] || require_no_other_sites
    sed -e "s/^HERE=.*/HERE=$OTHER/" -e "s/^OTHER=.*/OTHER=$HERE/" "$CONFIG" | send_file "$CONFIG" "$(stat -L -c %a "$CONFIG")"
    on_other "$PROGRAM" check-server
    [[ ! -e $PAGES_SETTINGS ]] || "$PAGES_PROGRAM" install-other
    choose_data_to_leave "${left_behind[@]}"

    if ! is_active; then
        try_check
        become_active
    fi
    touch "$ACTIVE_FLAG"
    install_files
    on_other "$PROGRAM" install-files
    on_other "$PROGRAM" become-standby
    # A unit that is new in SERVICE may have run only there. An application that is stopped on purpose stays stopped.
    if systemctl --quiet is-active "$SERVICE"; then control_units start; fi
    on_other "$PROGRAM" prove-copy
    list_contents
}
