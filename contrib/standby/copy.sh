# --- Copies

other_path() { if [[ $OTHER == *:* ]]; then echo "[$OTHER]:$1"; else echo "$OTHER:$1"; fi; }

# Copies the other server's path $1 into the directory $2. Further arguments are for rsync.
fetch_path() {
    local vanished_files=24
    rsync --archive --hard-links --acls --xattrs --protect-args --modify-window=-1 --rsh "${SSH[*]}" \
        --timeout "$remote_timeout" "${@:3}" "$(other_path "$1")" "$2/" || (($? == vanished_files))
}

fetch() { fetch_path "$1/" "${@:2}"; }

# Fetches $2, which is the directory $1 of DATA or its snapshots, to $3. Further arguments are for rsync.
# A container knows its files' owners only by number, and the two servers may give that number different names.
fetch_data() {
    local volume parent inner=()
    if is_in_volume "$1"; then
        fetch "${@:2}" --numeric-ids
        return
    fi

    while IFS= read -r volume; do
        if [[ $volume == "$1"/* ]] && ! is_in_volume "${volume%/*}"; then inner+=("${volume#"$1"}"); fi
    done < <(known_volumes)
    fetch "${@:2}" "${inner[@]/#/--exclude=}"

    for volume in "${inner[@]}"; do
        parent=$(realpath "$3")${volume%/*}
        [[ -e $parent ]] || continue
        # The application's user could swap a directory for a link, through which root would then write on this server.
        [[ $(realpath "$parent") == "$parent" ]] || fail "$1$volume has moved behind a link during the copy: try again"
        fetch_path "$2/.$volume" "${@:3}" --numeric-ids --relative --no-implied-dirs --ignore-missing-args
    done
}

# A copy has the directories of DATA as data, data1, data2 and so on. Prints the place of $1 in the last copy,
# or in the copy $2, or fails.
copy_of() {
    # A copy from picored 0.8 has one directory, and no list.
    local copy=$STATE/${2:-copy} index copied=("${directories[0]}")
    [[ -e $copy ]] || return 1
    [[ ! -e $copy/directories ]] || mapfile -t copied <"$copy/directories"
    for index in "${!copied[@]}"; do
        if [[ ${copied[index]} == "$1" ]]; then echo "$copy/data${index#0}" && return; fi
    done
    return 1
}

require_other_data() {
    local reason status=0 refused=1
    reason=$(on_other "env STANDBY_CONFIG=$(config_checksum) $PROGRAM require-data 2>&1") || status=$?
    ((status != 0)) || return 0

    # Without a finding, `status` and the alert would say only that the copy is late.
    if ((status == refused)) && [[ ! -v locks[takeover] ]]; then fail_with_findings "no copy was made: ${reason##*$'\n'}"; fi
    fail "$OTHER cannot send its data${reason:+: $reason}"
}

# Three symlinks name copies: `copy` the last one, `good` the last without a finding, and `tried` the last that was
# restored. This points the link $1 at the same copy as the link $2.
link_copy() { ln -sfn "$(realpath "$STATE/$2")" "$STATE/$1"; }

has_older_good_copy() { [[ -e $STATE/good && ! $STATE/good -ef $STATE/copy ]] && (($(<"$STATE/good/term") > $(own_term))); }

remove_unused_copies() {
    local directory
    for directory in "$STATE"/copy.*; do
        [[ $directory -ef $STATE/copy || $directory -ef $STATE/good || $directory -ef $STATE/tried ]] || rm -rf "$directory"
    done
}

# The site is about to continue with older data, so the last copy has writes that may exist nowhere else.
preserve_copy() {
    local kept
    kept=$STATE/newer.until-$(date --reference "$STATE/copy/term" +%FT%T)
    [[ ! $kept/term -ef $STATE/copy/term ]] || return 0

    rm -rf "$STATE/copy.kept"
    cp --archive --link "$STATE/copy/." "$STATE/copy.kept"
    mv --no-target-directory --backup=numbered "$STATE/copy.kept" "$kept"
    sync --file-system "$kept"
    echo "The copy with the later writes is saved in $kept."
}

# Both servers record the number of the copy $1, so a server that is restored from a snapshot has a lower one than the copy.
# A new term for each copy would do that too, but failed copies could then outbid a forced takeover.
number_copy() {
    local source=$other_term:$other_serial serial=$((other_serial + 1))
    # A virtual machine is rolled back within seconds, and ssh then connects again without an error.
    ask_other
    [[ $other_term:$other_serial == "$source" ]] ||
        fail "no copy was made, because $OTHER has stopped answering or was restored meanwhile"

    # This fails on a read-only disk, whose data is still worth a copy.
    on_other "ln -sfn $serial $STATE/serial && sync $STATE" || serial=$other_serial
    echo "$serial" >"$1/serial"
}

# Runs fetch_data again until a pass finds no change. Otherwise an index that the application rewrites during a pass could
# name a file that the copy lacks. A directory that changes in every pass, as with a log, must not hide the others' changes
# or delay the copy, so it stops counting after a few passes. A site that never rests gets the last pass.
fetch_until_settled() {
    local pass changed busy deadline=$((SECONDS + MAX_PASSES_SECONDS))
    for ((pass = 2; pass <= MAX_PASSES && SECONDS < deadline; pass++)); do
        # The directories of the changed files. A directory's own time also changes with each journal of SQLite.
        changed=$(fetch_data "$@" --delete --out-format '%i /%n' | LC_ALL=C sed -nE 's|^.{12}(.*/)[^/]+$|\1|p' | without_repeats)
        busy=$(grep -axFf <(echo "${busy-$changed}") <<<"$changed") || true
        if [[ -z $changed ]] || { ((pass >= MIN_BUSY_PASSES)) && [[ $changed == "$busy" ]]; }; then return; fi
    done
}

# Copies the other server's directory $1 to $3, with the snapshots in $2 instead of its SQLite databases.
copy_directory() {
    local file previous options=()
    if previous=$(copy_of "$1"); then options+=(--link-dest "$previous"); fi

    ((${#sqlite_files[@]} == 0)) || fetch_data "$1" "$2" "$3" "${options[@]}"
    for file in "${sqlite_files[@]}"; do
        [[ $file == "$1"/* ]] || continue
        [[ -f $3${file#"$1"} ]] || fail "$OTHER sent no $file: run \`standby set-up\` there"
        options+=("--exclude=${file#"$1"}"{,-wal,-shm,-journal})
    done
    fetch_data "$1" "$1" "$3" "${options[@]}"
    fetch_until_settled "$1" "$1" "$3" "${options[@]}"
}

# The symlink `copy` moves to the new directory only when all of that is on disk.
copy_data() (
    require_other_data
    ((!is_other_rolled_back)) || preserve_copy
    update_volumes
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
    fetch_timer_stamps "$new"
    # The data may have vanished during the copy.
    require_other_data
    number_copy "$new"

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

require_newer_other() {
    [[ $other_role == active ]] || fail "no copy was made, because $OTHER is $other_role"
    if ((other_term >= $(own_term))) && ! is_other_behind_copy; then return; fi

    fail_with_findings "no copy was made, because $OTHER has older data, as after a restore. Run \`standby take-over --force\` \
on the server whose data the site should use."
}

# The timer runs this on both servers.
copy() {
    require_setup
    lock data
    ask_other
    if is_active && ((other_term < $(own_term))); then
        guard_application
        return
    fi

    become_standby
    require_newer_other
    if [[ ${1:-} == --if-due ]] && ! is_copy_due; then return; fi
    copy_data
    copy_certificates
    review_copy

    flock --unlock "${locks[data]}"
    require_stopped_application
    report_success
}
