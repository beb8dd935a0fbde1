# --- Checks of one server

check_server() {
    local program directory mount
    for program in rsync jq ${sqlite_files[0]:+sqlite3} ${databases[0]:+zstd}; do
        command -v "$program" >/dev/null || fail "install $program"
    done
    systemctl cat "$SERVICE" >/dev/null || fail "install the application, or correct SERVICE in $CONFIG"
    [[ -z $CERTIFICATES ]] || systemctl cat "${WEB_SERVER:-}" >/dev/null ||
        fail "install the web server, or correct WEB_SERVER in $CONFIG"
    require_database_servers

    if is_in_data "$STATE" || is_in_data "$CONFIG"; then
        fail "DATA must not include $STATE or $CONFIG: name the application's own directories"
    fi
    for directory in "${directories[@]}"; do
        [[ ! -L $directory ]] || fail "a takeover renames $directory, so DATA in $CONFIG must name the target of that symlink"
        [[ ! -f $directory ]] || fail "$directory is a file, but DATA in $CONFIG names directories"
    done
    while read -r mount; do
        ! is_in_data "$mount" ||
            fail "a takeover cannot rename the mount point $mount, so DATA in $CONFIG must name directories within or beside it"
    done < <(findmnt --list --noheadings --output TARGET)
    on_other true || fail "root cannot log in to $OTHER: make \`sudo ssh $OTHER true\` work without a prompt"
}

# An unlisted database can be a backup or a visitor's upload, so only an empty list is refused.
check_databases_are_listed() {
    local file name header
    while IFS= read -r -d '' file; do
        name=${file#"${directories[0]}"/}
        if [[ $file == */@(ibdata1|global/pg_control) ]]; then
            warn "${file@Q} belongs to a database server. A copy of its files may not start after a forced takeover."
        fi
        LC_ALL=C read -r -d '' -n 15 header 2>/dev/null <"$file" || continue
        [[ $header == 'SQLite format 3' ]] || continue
        [[ -n ${sqlite_files[*]} ]] || fail "${name@Q} is a SQLite database: add it to SQLITE in $CONFIG"
        if [[ " ${sqlite_files[*]} " == *" $file "* ]]; then
            check_journal_mode "$file"
        else
            warn "if the application writes ${name@Q}, add it to SQLITE."
        fi
    done < <(find "${directories[@]}" -type f -print0)
}

# Byte 18 of a SQLite database is 2 if it has a write-ahead log.
check_journal_mode() {
    (($(od -A n -t u1 -j 18 -N 1 "$1") != 2)) || return 0
    warn "each copy blocks the application's writes to $1, because it has no write-ahead log (WAL). To turn that on:
  sudo sqlite3 -cmd '.timeout 30000' ${1@Q} 'PRAGMA journal_mode = WAL'"
}

# The kinds of database server that run here, also in containers. A server whose directory is in DATA is copied with that.
running_database_servers() {
    local file
    { grep -slxE 'mariadbd|mysqld|postgres|postmaster|mongod' /proc/[0-9]*/comm || true; } | while read -r file; do
        is_in_data "$(readlink "${file%comm}cwd")" || cat "$file" 2>/dev/null || true
    done | sed -E 's/^(mariadb|mysql)d$/\1/; s/^post(gres|master)$/postgresql/; s/^mongod$/mongodb/' | sort -u
}

# Each database of those servers, in the form that DATABASE takes, or only the kind if root cannot list them.
local_databases() {
    local kind
    for kind in $(running_database_servers); do
        db list "$kind:" 2>/dev/null | sed "s/^/$kind:/" || echo "$kind"
    done
}

check_databases() {
    local database conversions found
    if [[ -z ${DATABASE[*]:-} && -n $(running_database_servers) ]]; then
        found=$(local_databases | paste -s -d ' ')
        fail "a database server runs here, and a takeover would leave its data behind. Found: ${found:-no databases}
Name the application's database in $CONFIG, as DATABASE=mariadb:NAME, mysql:NAME or postgresql:NAME.
If the application does not need it copied, set DATABASE=none."
    fi
    for database in "${databases[@]}"; do
        conversions=$(db conversions "$database")
        [[ -z $conversions ]] ||
            fail "a dump cannot copy all tables of $database consistently. Convert them in \`sudo ${database%%:*}\`:
$conversions"
    done
}

compare_servers() {
    local database here there owner
    for database in "${databases[@]}"; do
        here=$(database_version "$database")
        there=$(on_other "$PROGRAM" database-version "$database")
        [[ $here == "$there" ]] || warn "this server has $here, and $OTHER has $there. The way back may fail to restore."
    done
    # rsync falls back to the owner's number, which can belong to somebody else there.
    while read -r database owner; do
        [[ $owner == +([0-9]) ]] || on_other getent "$database" "${owner@Q}" >/dev/null ||
            warn "the ${database/passwd/user} $owner owns files in DATA, but is missing on $OTHER. Create it there."
    done < <(find "${directories[@]}" -printf 'passwd %u\ngroup %g\n' | sort -u)
}
