# --- Dumps

# Calls the function for a database's kind: `db dump mariadb:shop` is `mysql_dump shop`.
db() {
    local kind=${2%%:*}
    "${kind/mariadb/mysql}_$1" "${2#*:}"
}

dump_name() { echo "${1/:/-}"; }
dump() { db dump "$1" | zstd --quiet; }
database_version() { db version "$1"; }

require_database_servers() {
    local database replication
    for database in "${databases[@]}"; do
        replication=$(db replication "$database") ||
            fail "cannot log in to ${database%%:*}: install and start it on this server, and see \`picored help standby\`"
        # A restore begins by dropping the database, which replication could repeat on the active server.
        [[ -z $replication ]] || fail "${database%%:*} is a replica here, so it needs no dumps: set DATABASE=none in $CONFIG"
    done
}

uptime_seconds() { cut -d . -f 1 /proc/uptime; }
is_copy_due() { (($(uptime_seconds) >= $(cat "$RUN/pause-until" 2>/dev/null || echo 0))); }

# Streams the other server's dumps to the directory $1, so that they need no space there. A failure earns a pause too.
fetch_dumps() {
    local database began=$SECONDS status=0
    for database in "${databases[@]}"; do
        on_other nice "$PROGRAM" dump "$database" | cat >"$1/$(dump_name "$database").sql.zst" || status=$?
        echo $(($(uptime_seconds) + PAUSE_FACTOR * (SECONDS - began))) >"$RUN/pause-until"
        ((status == 0)) || fail "could not fetch a dump of $database from $OTHER"
        zstd --quiet --test "$1/$(dump_name "$database").sql.zst"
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
        attempt restore_dump "$database" "$1/$(dump_name "$database").sql.zst"
        ((has_succeeded)) || fail "could not restore $database. The copy is unchanged, so correct the error above and try again"
        rm "$STATE/restoring-$database"
        sync "$STATE"
    done
}
