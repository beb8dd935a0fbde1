# --- Checks of one server

# Files come and go while the application runs, which is no failure.
find_in_data() { find "${directories[@]}" "$@" 2>/dev/null || true; }

check_server() {
    local program unit directory mount
    for program in rsync jq ${sqlite_files[0]:+sqlite3} ${databases[0]:+zstd}; do
        command -v "$program" >/dev/null || fail "install $program"
    done
    for unit in "${units[@]}" $(timer_services); do
        systemctl cat "$unit" >/dev/null || fail "install $unit, or correct $(place_of SERVICE)"
    done
    [[ -z $CERTIFICATES ]] || systemctl cat "${WEB_SERVER:-}" >/dev/null ||
        fail "install the web server, or correct $(place_of WEB_SERVER)"
    require_database_servers
    # Without its input, a restore would succeed and leave no database.
    if is_database_in_container && [[ $(in_database_container cat <<<probe) != probe ]]; then
        fail "$(place_of DATABASE_COMMAND) must pass input and output unchanged: use \`compose exec -T\` or \`exec -i\`"
    fi

    if is_in_data "$STATE" || is_in_data "$CONFIG"; then
        fail "DATA must not include $STATE or $CONFIG: name the application's own directories"
    fi
    for directory in "${directories[@]}"; do
        [[ ! -L $directory ]] || fail "a takeover renames $directory, so $(place_of DATA) must name the target of that symlink"
        [[ ! -f $directory ]] || fail "$directory is a file, but $(place_of DATA) names directories"
    done
    while read -r mount; do
        ! is_in_data "$mount" ||
            fail "a takeover cannot rename the mount point $mount, so $(place_of DATA) must name directories within or beside it"
    done < <(findmnt --list --noheadings --output TARGET)
    on_other true || fail "root cannot log in to $OTHER: make \`sudo ssh $OTHER true\` work without a prompt"
}

is_sqlite_file() {
    local header
    LC_ALL=C read -r -d '' -n 15 header 2>/dev/null <"$1" && [[ $header == 'SQLite format 3' ]]
}

# The SQLite databases among the files in DATA that pass these tests of find. bash needs seconds to open thousands of
# uploads, so it gets only files that consist of whole pages, from batches in which `head` has seen a database.
sqlite_files_in_data() {
    local file
    # shellcheck disable=SC2016 # These are the arguments of sh.
    find_in_data -type f "$@" -printf '%s %p\0' |
        LC_ALL=C awk -v RS='\0' '$1 % 512 == 0 { sub(/^[0-9]+ /, ""); printf "%s%c", $0, 0 }' |
        xargs -0 --no-run-if-empty --max-args 250 \
            sh -c 'if head -q -c 15 "$@" 2>/dev/null | grep -qaF SQLite; then printf "%s\0" "$@"; fi' sh |
        while IFS= read -r -d '' file; do
            if is_sqlite_file "$file"; then printf '%s\0' "$file"; fi
        done
}

# A library's table or a developer's db.sqlite3 is copied like any other file.
is_sqlite_file_unused() {
    [[ ! -e $1-wal && ! -e $1-journal && -z $(find "$1" -mtime -7) ]] &&
        [[ -z $(find -L /proc/[0-9]*/fd -maxdepth 1 -samefile "$1" -print -quit 2>/dev/null) ]]
}

# An unlisted database can be a backup or a visitor's upload, so only an empty list is refused.
check_databases_are_listed() {
    local file name
    while IFS= read -r -d '' file; do
        name=${file#"${directories[0]}"/}
        if [[ " ${sqlite_files[*]} " == *" $file "* ]]; then
            check_journal_mode "$file"
        elif [[ -n ${sqlite_files[*]} ]] || is_sqlite_file_unused "$file"; then
            warn "if the application writes ${name@Q}, add it to SQLITE."
        else
            fail "${name@Q} is a SQLite database: add it to $(place_of SQLITE)"
        fi
    done < <(sqlite_files_in_data)
}

# Byte 18 of a SQLite database is 2 if it has a write-ahead log.
has_write_ahead_log() { [[ $(od -A n -t u1 -j 18 -N 1 "$1" 2>/dev/null) == *' 2' ]]; }

check_journal_mode() {
    ! has_write_ahead_log "$1" || return 0
    warn "each copy blocks the application's writes to $1, because it has no write-ahead log (WAL). To turn that on:
  sudo sqlite3 -cmd '.timeout 30000' ${1@Q} 'PRAGMA journal_mode = WAL'"
}

find_sqlite_problems() {
    local file times
    for file in "${sqlite_files[@]}"; do
        has_write_ahead_log "$file" || notice "journal $file" "each copy blocks writes to $file. Turn on its write-ahead log."
    done

    sqlite_files_in_data -mtime -7 -size +1 | while IFS= read -r -d '' file; do
        [[ " ${sqlite_files[*]} " != *" $file "* ]] || continue
        # An upload or a nightly backup is written only once, right after its creation.
        times=$(stat -c '%Y %W' "$file" 2>/dev/null) || continue
        [[ -s $file-wal ]] || ((${times% *} - ${times#* } > 60)) || continue
        notice "sqlite $file" "the SQLite database $file is in use, so its copy may be unreadable. Add it to SQLITE."
    done
}

# The directory in /proc of each process of a database server, also in containers.
database_processes() {
    { grep -slxE 'mariadbd|mysqld|postgres|postmaster|mongod' /proc/[0-9]*/comm || true; } | sed 's|/comm$||'
}

running_database_servers() {
    local process
    for process in $(database_processes); do cat "$process/comm" 2>/dev/null || true; done |
        sed -E 's/^(mariadb|mysql)d$/\1/; s/^post(gres|master)$/postgresql/; s/^mongod$/mongodb/' | sort -u
}

# The directories in DATA in which a database server runs. A container knows them under another path, so inodes are compared.
live_database_directories() {
    local processes process file open
    processes=$(database_processes)
    [[ -n $processes ]] || return 0

    find_in_data \( -name postmaster.pid -o -name ibdata1 -o -name mongod.lock \) -print0 | while IFS= read -r -d '' file; do
        for process in $processes; do
            for open in "$process/cwd/${file##*/}" "$process"/fd/*; do
                if [[ $open -ef $file ]]; then echo "${file%/*}" && break 2; fi
            done
        done
    done
}

describe_live_database() {
    echo "a database server runs in $1, so its copy may not start." \
        "Keep it out of DATA, and set DATABASE, for a container also DATABASE_COMMAND."
}

# A standby that already copies such files must still get its upgrade, because a doubtful copy is better than none.
refuse_live_database_files() {
    local directory
    while IFS= read -r directory; do
        is_already_copied "$directory" || fail "$(describe_live_database "$directory") See \`picored help standby\`"
    done < <(live_database_directories)
}

is_already_copied() {
    local marked
    is_active || return 1
    # picored 0.8 kept no list.
    [[ -e $STATE/marked ]] || return 0
    mapfile -t marked <"$STATE/marked"
    is_within "$1" "${marked[@]}"
}

# Each database of those servers, in the form that DATABASE takes, or only the kind if root cannot list them.
local_databases() {
    local kind
    for kind in $(running_database_servers); do
        db list "$kind:" 2>/dev/null | sed "/^$TRIAL_DATABASE$/d; s/^/$kind:/" || echo "$kind"
    done
}

check_databases() {
    local database conversions found
    if [[ -z ${DATABASE[*]:-} && -n $(running_database_servers) && -z $(live_database_directories) ]]; then
        found=$(local_databases | paste -s -d ' ')
        fail "a database server runs here, and a takeover would leave its data behind. Found: ${found:-no databases}
Name the application's database in $CONFIG, as DATABASE=mariadb:NAME, mysql:NAME or postgresql:NAME.
If it runs in a container, also set DATABASE_COMMAND: see \`picored help standby\`.
If the application does not need it copied, set DATABASE=none."
    fi
    for database in "${databases[@]}"; do
        conversions=$(db conversions "$database")
        [[ -z $conversions ]] ||
            fail "a dump cannot copy all tables of $database consistently. Convert them in \`sudo ${database%%:*}\`:
$conversions"
    done
}

# For a missing name, rsync falls back to the owner's number, which can belong to somebody else there.
inspect_owners() {
    local directory volume kind id owner skipped=()
    while IFS= read -r volume; do skipped+=(-path "$volume" -prune -o); done < <(known_volumes)
    for directory in "${directories[@]}"; do
        if is_in_volume "$directory"; then skipped+=(-path "$directory" -prune -o); fi
    done

    # find would look up the names again for each file.
    find_in_data "${skipped[@]}" -printf 'user %U\ngroup %G\n' | without_repeats | while read -r kind id; do
        owner=$("measure_$kind" "$id")
        [[ -z $owner ]] || fact "$kind" "$owner"
    done
}
