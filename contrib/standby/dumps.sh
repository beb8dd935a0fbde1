# --- Dumps

# Calls the function for a database's kind: `db dump mariadb:shop` is `mysql_dump shop`.
db() {
    local kind=${2%%:*}
    "${kind/mariadb/mysql}_$1" "${2#*:}"
}

dump_name() { echo "${1/:/-}"; }
dump_file() { echo "$1/$(dump_name "$2").sql.zst"; }
dump() { db dump "$1" | zstd --quiet; }
database_version() { db version "$1"; }

require_database_servers() {
    local database replication remedy='install and start it on this server, or set DATABASE_COMMAND for a container'
    if is_database_in_container; then remedy="start its container on this server, or correct DATABASE_COMMAND in $CONFIG"; fi
    for database in "${databases[@]}"; do
        replication=$(db replication "$database") ||
            fail "cannot log in to ${database%%:*}: $remedy, and see \`picored help standby\`"
        # A restore begins by dropping the database, which replication could repeat on the active server.
        [[ -z $replication ]] || fail "${database%%:*} is a replica here, so it needs no dumps: set DATABASE=none in $CONFIG"
    done
}

uptime_seconds() { cut -d . -f 1 /proc/uptime; }
is_copy_due() { (($(uptime_seconds) >= $(cat "$RUN/pause-until" 2>/dev/null || echo 0))); }

# Fetches the dump of the database $1 to the file $2, as its differences from the last copy. rsync needs both dumps
# uncompressed for that, because even with --rsyncable one changed row alters a large block of zstd's output.
fetch_dump_changes() {
    local plain=${2%.zst}
    zstd --decompress --stdout "$(dump_file "$STATE/copy" "$1")" >"$plain"
    on_other nice "$PROGRAM" stage-dump "$1" "$(stat -c %s "$plain")"
    rsync --ignore-times --compress --remove-source-files --rsh "${SSH[*]}" "$(other_path "$STATE/outgoing.sql")" "$plain"
    zstd --quiet <"$plain" >"$2"
}

# A whole dump is streamed, and needs no space on the other server. So it also works with a full or read-only disk there,
# which is why a takeover tries nothing else.
fetch_dump() {
    if [[ ! -v locks[takeover] && -e $(dump_file "$STATE/copy" "$1") ]]; then
        attempt fetch_dump_changes "$1" "$2"
        rm -f "${2%.zst}"
        ((!has_succeeded)) || return 0

        warn "could not fetch only the changes of $1, so the whole dump is sent."
        on_other rm -f "$STATE/outgoing.sql" || true
    fi
    on_other nice "$PROGRAM" dump "$1" | cat >"$2"
}

# Fetches the other server's dumps to the directory $1. A failure earns a pause too.
fetch_dumps() {
    local database began=$SECONDS
    for database in "${databases[@]}"; do
        attempt fetch_dump "$database" "$(dump_file "$1" "$database")"
        echo $(($(uptime_seconds) + PAUSE_FACTOR * (SECONDS - began))) >"$RUN/pause-until"
        ((has_succeeded)) || fail "could not fetch a dump of $database from $OTHER"
        zstd --quiet --test "$(dump_file "$1" "$database")"
        echo $((SECONDS - began)) >"$1/dump-seconds"
    done
}

# After a forced takeover, this server's databases have writes that exist nowhere else. The remains of an interrupted
# restore have none, and may be too broken for a dump.
preserve_databases() {
    local database existing kept
    for database in "${databases[@]}"; do
        existing=$(db list "$database")
        grep -qxF "${database#*:}" <<<"$existing" || continue
        [[ ! -e $STATE/restoring-$database ]] || continue

        rm -f "$STATE/partial.sql.zst"
        attempt dump "$database" >"$STATE/partial.sql.zst"
        if ((!has_succeeded)); then
            rm "$STATE/partial.sql.zst"
            fail "could not save this server's $database in $STATE. Correct that, or drop the database here if you do not need it"
        fi
        kept=$STATE/$(dump_name "$database").until-$(date +%FT%T).sql.zst
        mv --backup=numbered "$STATE/partial.sql.zst" "$kept"
        sync "$kept" "$STATE"
        echo "The previous database of $HOSTNAME is saved in $kept."
    done
}

restore_dump() { zstd --decompress --stdout "$2" | db restore "$1"; }

# Replaces this server's databases with the dumps in the directory $1.
restore_databases() {
    local database
    for database in "${databases[@]}"; do
        echo "Restoring $database on $HOSTNAME."
        touch "$STATE/restoring-$database"
        sync "$STATE"
        attempt restore_dump "$database" "$(dump_file "$1" "$database")"
        ((has_succeeded)) || fail "could not restore $database. The copy is unchanged, so correct the error above and try again"
        rm "$STATE/restoring-$database"
        sync "$STATE"
    done
}
