# --- Takeovers

# A takeover stages each directory beside the one that it replaces, and the dumps in $STATE/incoming.
remove_staged_data() { rm -rf "${directories[@]/%/.incoming}" "$STATE/incoming"; }

# The application keeps running during this pass, so a full disk is found before it costs any visit.
stage_live_data() {
    local directory previous
    require_other_data
    if has_newer_copy; then update_volumes; else copy_data; fi
    for directory in "${directories[@]}"; do
        previous=$(copy_of "$directory") || true
        fetch_data "$directory" "$directory" "$directory.incoming" ${previous:+--copy-dest "$previous"}
    done
}

stage_final_writes() {
    local directory
    mkdir "$STATE/incoming"
    fetch_dumps "$STATE/incoming"
    for directory in "${directories[@]}"; do
        fetch_data "$directory" "$directory" "$directory.incoming" --delete
    done
    fetch_timer_stamps "$STATE/incoming"
    require_other_data
}

stage_last_copy() {
    local directory database copied
    echo "Continuing from the copy of $(copy_time "$chosen_copy"). Later writes remain on $OTHER."
    if [[ $chosen_copy == copy && -e $RUN/findings ]]; then sed 's/^/Warning: /' "$RUN/findings" >&2; fi
    remove_staged_data
    for database in "${databases[@]}"; do
        zstd --quiet --test "$(dump_file "$STATE/$chosen_copy" "$database")" ||
            fail "the copy has no dump of $database. To take over without it, remove it from DATABASE in $CONFIG"
    done
    ln -s "$chosen_copy" "$STATE/incoming"
    for directory in "${directories[@]}"; do
        copied=$(copy_of "$directory" "$chosen_copy") ||
            fail "the copy has no $directory. To take over without it, remove it from DATA in $CONFIG"
        cp --archive --no-target-directory "$copied" "$directory.incoming"
    done
}

# The databases come first, because a restore fails more easily than a rename.
install_staged_data() {
    local directory now
    drop_trial_databases
    restore_databases "$STATE/incoming"
    install_timer_stamps "$STATE/incoming"
    sync --file-system "${directories[@]/%/.incoming}"

    now=$(date +%FT%T)
    for directory in "${directories[@]}"; do
        if [[ -e $directory ]]; then
            mv --no-target-directory "$directory" "$directory.until-$now"
            echo "This server's previous data is now in $directory.until-$now."
        fi
        mv --no-target-directory "$directory.incoming" "$directory"
    done
    renew_bind_mounts
    mark_newer_data
    sync --file-system "${directories[@]}"
}

# Two running applications would each take writes that the other lacks, so even --force does not skip this.
stop_other() {
    local remote_timeout=$((remote_timeout ? MAX_STOP_SECONDS : 0))
    echo "Stopping ${units[*]} on $OTHER. If this is interrupted, run \`standby take-over\` on either server."
    [[ $other_role != active ]] || other_role=stopping
    on_other "$PROGRAM" become-standby ||
        fail "$OTHER answers, but cannot stop $SERVICE. Switch that server off, and run \`standby take-over --force\`"
    [[ $other_role != stopping ]] || other_role=stopped
}

# Somebody who forces a takeover has given up on the other server, and a way back must not turn round again.
is_planned() { [[ -z $force && -z ${STANDBY_WAY_BACK:-} ]]; }

wait_for_other_jobs() { if is_planned; then on_other "$PROGRAM" wait-for-jobs; fi; }

# The way back is a whole takeover, so it brings along what the application or its workers have written here.
go_back() {
    local remote_timeout=$((remote_timeout ? MAX_START_SECONDS + MAX_ANSWER_SECONDS : 0))
    echo "The takeover has failed, so $OTHER starts $SERVICE again." >&2
    # Otherwise the cleanup would go back a second time.
    other_role=restarted
    flock --unlock "${locks[takeover]}"
    on_other env STANDBY_WAY_BACK=yes "$PROGRAM" take-over "$@"
}

# If a takeover fails after it has stopped the application, the other server's data is still complete.
clean_up_takeover() {
    set +e
    if [[ -L $STATE/incoming && $chosen_copy == copy ]] && has_older_good_copy; then
        echo "To continue from the last good copy, of $(copy_time good), run \`standby take-over --force --last-good\`." >&2
    fi
    remove_staged_data
    if [[ $other_role == stopped ]] && ! is_active; then go_back; fi
    disconnect
}

# Ctrl-C makes ssh and rsync fail, which --force would otherwise take for a broken server.
interrupt_takeover() {
    echo "Interrupted. This server is $(own_state | cut -d : -f 1)." >&2
    [[ $other_role != stopping ]] || other_role=stopped
    exit 130
}

use_own_data() {
    (($(own_term) > 0)) || fail "this server has no copy of the data yet"
    require_data
    echo "Continuing with this server's own data, because it has no newer copy."
    [[ $other_role != active ]] || stop_other
}

use_last_copy() {
    become_standby
    stage_last_copy
    preserve_databases
    # A server that was told to stop by an interrupted takeover may not have done so. One without a state cannot run it.
    ((other_term == 0)) || stop_other
    install_staged_data
}

use_good_copy() {
    has_older_good_copy || fail "this server has no good copy that is older than its last one: leave out --last-good"
    chosen_copy=good
    preserve_copy
    use_last_copy
}

require_force() {
    [[ -z $force ]] || return 0
    has_newer_copy || fail "$1. To continue with this server's older data instead, add --force"
    fail "$1. To continue from the copy of $(copy_time) instead, add --force"
}

# Even with --force, no write is given up while the other server can still send it.
use_other_data() {
    become_standby
    ((!is_other_rolled_back)) || preserve_copy
    [[ -n $force ]] || require_stopped_application
    if is_planned && [[ $other_role == active ]]; then review_switchover; fi
    echo "Fetching the latest data from $OTHER.${force:+ A step that hangs is given up after $remote_timeout s.}"
    attempt copy_certificates
    ((has_succeeded)) || [[ -n $force ]] || fail "could not update the certificates. To take over anyway, add --force"

    attempt stage_live_data
    if ((!has_succeeded)); then
        require_force "could not fetch the data from $OTHER"
        if has_newer_copy; then use_last_copy; else use_own_data; fi
        return
    fi

    preserve_databases
    wait_for_other_jobs
    stop_other
    # cron may have started another one in between.
    wait_for_other_jobs
    attempt stage_final_writes
    if ((!has_succeeded)); then
        require_force "could not fetch the last writes from $OTHER"
        stage_last_copy
    fi
    install_staged_data
}

# If this server was restored from a snapshot in which it was the standby, only the other's copy has the latest writes.
# Alerts then advise --force on "the standby", which both servers are, so --force does not skip this.
require_no_newer_copy_there() {
    local term
    [[ $other_role == standby ]] || return 0
    term=$(on_other "cat $STATE/copy/term 2>/dev/null || echo 0" | tail -n 1) || [[ -n $force ]]
    ((term > $(highest "$(own_term)" "$(copy_term)" "$other_term"))) || return 0

    fail "only the copy on $OTHER has the latest writes, so run \`standby take-over --force\` there." \
        "To give those writes up, switch that server off, and use --force here"
}

# If the application has failed because its database died, this server cannot send its data either. It stops its workers
# itself, because the other server may be unable to log in here.
force_way_back() {
    is_active || return 1
    become_standby
    go_back --force
}

# The web server also runs on the standby, so it may not have loaded the settings that are on the disk now, or have died.
reload_web_server() {
    [[ -n ${WEB_SERVER:-} ]] || return 0
    if [[ -z $(measure_web_server "$WEB_SERVER") ]]; then start_web_server && return; fi
    systemctl reload-or-restart "$WEB_SERVER" || warn "$WEB_SERVER has not loaded its settings: see \`journalctl -u $WEB_SERVER\`"
}

start_or_go_back() {
    remove_staged_data
    rm -f "$STATE/failed-start"
    reload_web_server
    attempt start_application
    ((!has_succeeded)) || return 0

    if [[ $other_role == stopped ]] && is_planned; then
        touch "$STATE/failed-start" || true
        go_back || force_way_back ||
            fail "the way back has failed too. Correct the error above, and run \`standby take-over --force\` on $OTHER"
        fail "the application did not work here, and runs on $OTHER again. See \`journalctl -u $SERVICE\`"
    fi
    [[ $other_role != unreachable ]] ||
        fail "this server is active, but the application does not work. Correct that, and start ${units[*]}"
    fail "this server is active, but the application does not work. Correct that, or take over on $OTHER again"
}

# With a revoked token or without a majority, picored cannot change the record, and the site stays down.
report_takeover() {
    if wait_until "$MAX_ANSWER_SECONDS" is_in_record; then
        echo "$HOSTNAME is active. Visitors follow within the TTL of $SITE."
        return
    fi
    warn "$HOSTNAME is active, but $SITE does not lead here yet. picored says:"
    picored status --check >&2 || true
}

take_over() {
    # These are not local, because the cleanup needs them.
    force=${1:-} chosen_copy=copy
    require_setup
    lock takeover --nonblock || fail "a takeover or a setup is already running"
    check_state >/dev/null || fail "DNS would not follow, because picored does not check $APP here"
    require_database_servers
    [[ -z $force ]] || remote_timeout=$((MAX_ANSWER_SECONDS + 3 * $(cat "$STATE/copy/dump-seconds" 2>/dev/null || echo 0)))

    ask_other
    if [[ $other_role == unreachable ]]; then
        [[ -n $force ]] || fail "$OTHER does not answer. If it is dead, switch it off and run \`standby take-over --force\`"
    else
        require_idle_other
        require_no_newer_copy_there
    fi

    # A copy from a broken server can hang for ever.
    if ! lock data --wait 5; then
        systemctl stop standby-copy
        lock data --wait 5 || fail "\`standby copy\` is running in another terminal: end it, and try again"
    fi
    remove_staged_data
    trap clean_up_takeover EXIT
    trap interrupt_takeover INT

    if [[ ${2:-} == --last-good ]]; then
        use_good_copy
    elif ((other_term > $(own_term))) && ! is_other_behind_copy; then
        use_other_data
    elif has_newer_copy; then
        require_force "$OTHER has lost its data, or its latest writes"
        use_last_copy
    else
        use_own_data
    fi

    is_active || stop_stray_web_server
    become_active
    start_or_go_back
    if [[ $other_role == unreachable ]]; then ask_again_soon; else on_other systemctl start --no-block standby-copy || true; fi
    report_takeover
}
