# --- The active server's part of a copy

free_bytes() { df --block-size=1 --output=avail "$STATE" | tail -n 1; }
directory_identities() { stat -c '%i:%W:%n' "$@"; }
# Another volume at the same place has another root directory. A device's name may change at each boot.
directory_mount() { echo "mount of $1: $(directory_identities "$(findmnt -n -o TARGET --target "$1" | tail -n 1)")"; }

# Each marker has a stamp, which rises whenever a takeover replaces this server's data, or the data moves.
data_stamp() { grep -soP '^stamp \K\d+$' "$STATE/marked" || echo 1; }

# The application's user could have put a link there, which root must not follow.
write_marker() { rm -f "$1/$MARKER" && dd of="$1/$MARKER" conv=excl,fsync status=none <<<"$2"; }

mark_data() {
    local directory
    for directory in "${directories[@]}"; do write_marker "$directory" "$1" || return; done
    sync "${directories[@]}"
    for directory in "${directories[@]}"; do directory_mount "$directory"; done >"$STATE/marked.new"
    printf '%s\n' "stamp $1" "${directories[@]}" "$(directory_identities "${directories[@]}")" >>"$STATE/marked.new" &&
        mv "$STATE/marked.new" "$STATE/marked"
}

mark_newer_data() { mark_data "$(highest $(($(data_stamp) + 1)) "$(date +%s)")"; }

# If a volume was not mounted during a takeover, its next mount hides the site's data behind what this server had before.
# Data that has moved to a volume gets a new stamp, or a boot without that volume would serve what the move has left behind.
require_newest_data() {
    local directory stamp has_moved='' is_marked=yes
    for directory in "${directories[@]}"; do
        grep -qsF "mount of $directory: " "$STATE/marked" || { is_marked='' && continue; }
        [[ -e $directory/$MARKER ]] || is_marked=''
        # A deploy may remove the marker too, but changes no mount, and must not cost the site.
        grep -qxF "$(directory_mount "$directory")" "$STATE/marked" || { [[ -e $directory/$MARKER ]] && has_moved=yes; } ||
            fail "$directory has lost its marker: is a volume missing, or a wrong one mounted? If not, create $MARKER there"
        stamp=$(grep -saxE -m 1 --devices=skip '[1-9][0-9]{0,17}' "$directory/$MARKER") || continue
        ((stamp >= $(data_stamp))) || fail "$directory has data from before the last takeover or move." \
            "Is a volume missing, or does one hide the newer data? To use the old data, empty the file $MARKER there"
    done
    [[ -z $has_moved || -z $is_marked ]] || mark_newer_data || true
}

# A deploy from a fresh checkout renews the time of every file, but keeps the subdirectories.
has_contents_from_before_marker() {
    [[ -z $(find "$1" -type f ! -newer "$STATE/marked" -print -quit) ]] || return 0

    # A birth time of 0 means that the file system does not know.
    [[ -n $(find "$1" -mindepth 1 -maxdepth 1 -type d -exec stat --format %W {} + |
        awk -v marked="$(stat --format %Y "$STATE/marked")" '$1 > 0 && $1 < marked') ]]
}

# A deploy with `rsync --delete` or `git clean` removes the marker. Unlike a lost volume, it leaves the same directory,
# with some of its old contents.
restore_marker() {
    [[ -d $1 ]] && grep -qsxF "$(directory_identities "$1")" "$STATE/marked" || return 1
    has_contents_from_before_marker "$1" && write_marker "$1" "$(data_stamp)"
}

# A volume that is not mounted must not replace a good copy, even if the application has filled its directory anew.
require_data() {
    local directory file database
    [[ ${STANDBY_CONFIG:-$(config_checksum)} == "$(config_checksum)" ]] ||
        fail "$CONFIG names different data on the two servers: run \`standby set-up\` on the active one"

    require_newest_data
    for directory in "${directories[@]}"; do
        # An empty marker is the operator's word for this data. Without a stamp, it would still pass after later takeovers.
        if [[ -f $directory/$MARKER && ! -s $directory/$MARKER ]]; then write_marker "$directory" "$(data_stamp)" || continue; fi
        if [[ -e $directory/$MARKER ]] || restore_marker "$directory"; then continue; fi
        ! grep -qsxF "$directory" "$STATE/marked" ||
            fail "$directory has lost its marker: is a volume missing? Only if the data is complete, create $directory/$MARKER"
        [[ -d $directory && -n $(ls -A "$directory") ]] ||
            fail "$directory is missing or empty: check $(place_of DATA), where several directories stand in parentheses." \
                "If that is right, create $directory/$MARKER"
    done
    for file in "${sqlite_files[@]}"; do
        [[ -f $file && ! -L $file ]] || fail "$file is no regular file: check $(place_of SQLITE)"
    done

    require_database_servers
    for database in "${databases[@]}"; do
        [[ -n $(db tables "$database") ]] || fail "$database is missing or has no tables: check $(place_of DATABASE)"
    done
}

snapshot_sqlite_file() {
    (($(free_bytes) > 2 * $(stat -c %s "$1"))) || fail "$STATE has too little space for a copy of $1"

    # Without the transaction, each write would make the backup start again.
    sqlite3 -bail -readonly -cmd '.timeout 30000' "$1" \
        'BEGIN; SELECT count(*) FROM sqlite_master' ".backup $STATE/partial.db" >/dev/null
    chown --reference "$1" "$STATE/partial.db"
    chmod --reference "$1" "$STATE/partial.db"
    mkdir -p "$(dirname "$2")"
    mv "$STATE/partial.db" "$2"
}

# Runs on the active server, because a plain copy of a SQLite database in use can be unreadable.
snapshot_databases() {
    local index file
    require_data
    lock snapshot
    trap 'rm -f "$STATE"/partial.db*' EXIT
    rm -rf "$STATE"/databases* "$STATE"/partial.db*

    for index in "${!directories[@]}"; do
        mkdir "$STATE/databases${index#0}"
        for file in "${sqlite_files[@]}"; do
            [[ $file == "${directories[index]}"/* ]] || continue
            snapshot_sqlite_file "$file" "$STATE/databases${index#0}${file#"${directories[index]}"}"
        done
    done
}

# Writes a dump of the database $1 for rsync. The last one had $2 bytes. It may take only half of the free space, because
# a full disk would stop the site.
stage_dump() {
    local room
    lock dump
    rm -f "$STATE/outgoing.sql"
    room=$(($(free_bytes) / 2))
    ((room > $2)) || fail "$STATE has too little space for a dump of $1"

    trap 'rm -f "$STATE/outgoing.sql"' EXIT
    db dump "$1" | (ulimit -c 0 -f $((room / 1024)) && cat >"$STATE/outgoing.sql")
    trap - EXIT
}
