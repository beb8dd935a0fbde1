# --- Takeovers

# A takeover stages each directory beside the one that it replaces, and the dumps in $STATE/incoming.
remove_staged_data() { rm -rf "${directories[@]/%/.incoming}" "$STATE/incoming"; }

# The application keeps running during this pass, so a full disk is found before it costs any visit.
stage_live_data() {
    local directory previous options
    require_other_data
    has_newer_copy || copy_data
    for directory in "${directories[@]}"; do
        options=()
        if previous=$(copy_of "$directory"); then options=(--copy-dest "$previous"); fi
        fetch "$directory" "$directory.incoming" "${options[@]}"
    done
}

stage_final_writes() {
    local directory
    mkdir "$STATE/incoming"
    fetch_dumps "$STATE/incoming"
    for directory in "${directories[@]}"; do
        fetch "$directory" "$directory.incoming" --delete
    done
    require_other_data
}

stage_last_copy() {
    local directory database copied
    echo "Continuing from the copy of $(copy_time). Later writes remain on $OTHER."
    remove_staged_data
    for database in "${databases[@]}"; do
        zstd --quiet --test "$STATE/copy/$(dump_name "$database").sql.zst" ||
            fail "the copy has no dump of $database. To take over without it, remove it from DATABASE in $CONFIG"
    done
    ln -s copy "$STATE/incoming"
    for directory in "${directories[@]}"; do
        copied=$(copy_of "$directory") ||
            fail "the copy has no $directory. To take over without it, remove it from DATA in $CONFIG"
        cp --archive --no-target-directory "$copied" "$directory.incoming"
    done
}

# The databases come first, because a restore fails more easily than a rename.
install_staged_data() {
    local directory now
    restore_databases "$STATE/incoming"
    sync --file-system "${directories[@]/%/.incoming}"

    now=$(date +%FT%T)
    for directory in "${directories[@]}"; do
        if [[ -e $directory ]]; then
            mv --no-target-directory "$directory" "$directory.until-$now"
            echo "This server's previous data is now in $directory.until-$now."
        fi
        mv --no-target-directory "$directory.incoming" "$directory"
    done
    mark_data
    sync --file-system "${directories[@]}"
}

# Two running applications would each take writes that the other lacks, so even --force does not skip this.
stop_other() {
    local remote_timeout=$((remote_timeout ? MAX_STOP_SECONDS : 0))
    echo "Stopping $SERVICE on $OTHER. If this is interrupted, run \`standby take-over\` on either server."
    on_other "$PROGRAM" become-standby ||
        fail "$OTHER answers, but cannot stop $SERVICE. Switch that server off, and run \`standby take-over --force\`"
    [[ $other_role != active ]] || other_role=stopped
}

# If a takeover fails after it has stopped the application, the other server's data is still complete.
clean_up_takeover() {
    set +e
    remove_staged_data
    if [[ $other_role == stopped ]] && ! is_active; then
        echo "The takeover has failed, so $OTHER starts $SERVICE again." >&2
        flock --unlock "${locks[takeover]}"
        remote_timeout=$((MAX_CHECK_SECONDS + MAX_ANSWER_SECONDS)) on_other "$PROGRAM" take-over
    fi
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

require_force() {
    [[ -z $force ]] || return 0
    has_newer_copy || fail "$1. To continue with this server's older data instead, add --force"
    fail "$1. To continue from the copy of $(copy_time) instead, add --force"
}

# Even with --force, no write is given up while the other server can still send it.
use_other_data() {
    become_standby
    [[ -n $force ]] || require_stopped_application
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
    stop_other
    attempt stage_final_writes
    if ((!has_succeeded)); then
        require_force "could not fetch the last writes from $OTHER"
        stage_last_copy
    fi
    install_staged_data
}

take_over() {
    local force=${1:-}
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
    fi

    # A copy from a broken server can hang for ever.
    if ! lock data --wait 5; then
        systemctl stop standby-copy
        lock data --wait 5 || fail "\`standby copy\` is running in another terminal: end it, and try again"
    fi
    remove_staged_data
    trap clean_up_takeover EXIT

    if ((other_term > $(own_term) && other_term >= $(copy_term))); then
        use_other_data
    elif has_newer_copy; then
        require_force "$OTHER has lost its data"
        use_last_copy
    else
        use_own_data
    fi

    is_active || stop_stray_web_server
    become_active
    if ! systemctl start "$SERVICE" || ! wait_for_check up; then
        fail "this server is active, but its check fails: see \`picored why $APP\`, or take over on $OTHER again"
    fi
    echo "$HOSTNAME is active. Visitors follow within the TTL of $SITE."
    [[ $other_role == unreachable ]] || on_other systemctl start --no-block standby-copy || true
}

status() {
    require_setup
    ask_other
    echo "$HERE (this server): $(own_state | cut -d : -f 1)"
    echo "$OTHER: $other_role"
    if has_newer_copy; then echo "last copy: $(copy_time)"; fi
}
