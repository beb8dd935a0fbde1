# --- Copies

# Copies the other server's directory $1 to $2. Further arguments are for rsync.
fetch() {
    local host=$OTHER vanished_files=24
    [[ $host != *:* ]] || host=[$host]
    rsync --archive --hard-links --acls --xattrs --protect-args --modify-window=-1 --rsh "${SSH[*]}" \
        --timeout "$remote_timeout" "${@:3}" "$host:$1/" "$2/" || (($? == vanished_files))
}

# A copy has the directories of DATA as data, data1, data2 and so on. Prints the place of $1 in the last copy, or fails.
copy_of() {
    # A copy from picored 0.8 has one directory, and no list.
    local index copied=("${directories[0]}")
    [[ -e $STATE/copy ]] || return 1
    [[ ! -e $STATE/copy/directories ]] || mapfile -t copied <"$STATE/copy/directories"
    for index in "${!copied[@]}"; do
        if [[ ${copied[index]} == "$1" ]]; then echo "$STATE/copy/data${index#0}" && return; fi
    done
    return 1
}

require_other_data() {
    on_other env "STANDBY_CONFIG=$(config_checksum)" "$PROGRAM" require-data || fail "$OTHER cannot send its data"
}

remove_unused_copies() {
    local directory
    for directory in "$STATE"/copy.*; do
        [[ $directory -ef $STATE/copy ]] || rm -rf "$directory"
    done
}

# Copies the other server's directory $1 to $3, with the snapshots in $2 instead of its SQLite databases.
copy_directory() {
    local file previous options=()
    if previous=$(copy_of "$1"); then options+=(--link-dest "$previous"); fi

    ((${#sqlite_files[@]} == 0)) || fetch "$2" "$3" "${options[@]}"
    for file in "${sqlite_files[@]}"; do
        [[ $file == "$1"/* ]] || continue
        [[ -f $3${file#"$1"} ]] || fail "$OTHER sent no $file: run \`standby set-up\` there"
        options+=("--exclude=${file#"$1"}"{,-wal,-shm,-journal})
    done
    fetch "$1" "$3" "${options[@]}"
}

# The symlink `copy` moves to the new directory only when all of that is on disk.
copy_data() (
    require_other_data
    remove_unused_copies
    trap remove_unused_copies EXIT
    new=$(mktemp -d "$STATE/copy.XXXXXX")
    echo "$other_term" >"$new/term"
    printf '%s\n' "${directories[@]}" >"$new/directories"

    # Databases come first, so that the copy has the files which their rows name.
    fetch_dumps "$new"
    ((${#sqlite_files[@]} == 0)) || on_other "$PROGRAM" snapshot-databases
    for index in "${!directories[@]}"; do
        copy_directory "${directories[index]}" "$STATE/databases${index#0}" "$new/data${index#0}"
    done
    # The data may have vanished during the copy.
    require_other_data

    sync --file-system "$new"
    ln -sfn "$new" "$STATE/copy"
    sync "$STATE"
)

copy_certificates() {
    local checksum
    [[ -n $CERTIFICATES ]] || return 0
    fetch "$CERTIFICATES" "$CERTIFICATES" --delay-updates --exclude .certbot.lock \
        --backup --backup-dir "$STATE/certificates.until-$(date +%FT%T)"

    checksum=$(find "$CERTIFICATES/" ! -type d -printf '%P %T@ %l\n' | sort | sha256sum)
    if ! grep -qsxF "$checksum" "$RUN/loaded-certificates"; then
        systemctl reload-or-restart "$WEB_SERVER"
        echo "$checksum" >"$RUN/loaded-certificates"
    fi
}

# The timer runs this on both servers.
copy() {
    require_setup
    lock data
    ask_other
    if is_active && ((other_term < $(own_term))); then
        [[ ! -e $RUN/start-pending ]] || systemctl start "$SERVICE"
    else
        become_standby
        [[ $other_role == active ]] || fail "no copy was made, because $OTHER is $other_role"
        ((other_term >= $(highest "$(own_term)" "$(copy_term)"))) || fail "no copy was made, because $OTHER has older data"
        if [[ ${1:-} == --if-due ]] && ! is_copy_due; then return; fi
        copy_data
        copy_certificates
        # The operator should hear now, and not at a takeover, that the copy cannot be restored.
        require_database_servers
        flock --unlock "${locks[data]}"
        require_stopped_application
    fi

    if systemctl --quiet is-active picored; then picored beat standby-copy; fi
}
