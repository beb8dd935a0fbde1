# --- The config

read_config() {
    local key
    [[ -f $CONFIG ]] || fail "$CONFIG is missing: see \`picored help standby\`"
    # shellcheck source=examples/recipes/standby.conf
    source "$CONFIG"

    for key in SITE APP HERE OTHER SERVICE; do
        [[ ${!key:-} =~ ^[[:alnum:]][[:alnum:]@:._-]*$ ]] || fail "set $key in $CONFIG to one name or address"
    done
    SERVICE=${SERVICE%.service}.service CERTIFICATES=${CERTIFICATES:-}
    read_directories
    read_sqlite_files
    read_databases
}

is_in_data() {
    local directory
    for directory in "${directories[@]}"; do
        [[ $1/ != "$directory"/* ]] || return 0
    done
    return 1
}

read_directories() {
    local directory
    directories=()
    for directory in "${DATA[@]:-}"; do
        [[ $directory == /?* ]] || fail "set DATA in $CONFIG to an absolute path, or to several in parentheses"
        directory=$(realpath --canonicalize-missing --no-symlinks "$directory")
        ! is_in_data "$directory" || fail "DATA in $CONFIG includes $directory twice: remove it"
        directories+=("$directory")
    done
    for directory in "${directories[@]}"; do
        ! is_in_data "${directory%/*}" || fail "DATA in $CONFIG includes $directory twice: remove it"
    done
}

read_sqlite_files() {
    local file path
    sqlite_files=()
    for file in "${SQLITE[@]}"; do
        path=$file
        [[ $file == /* ]] || path=${directories[0]}/$file
        # rsync gets these names as patterns, which must match exactly.
        if [[ /${file#/}/ == *@(//|/./|/../|[*?[\\])* ]] || ! is_in_data "$path"; then
            fail "SQLITE in $CONFIG needs plain paths within DATA: $file"
        fi
        sqlite_files+=("$path")
    done
}

read_databases() {
    local database
    databases=()
    [[ ${DATABASE[*]:-none} != none ]] || return 0
    for database in "${DATABASE[@]}"; do
        # The name becomes a part of queries, commands and file names.
        [[ $database =~ ^(mariadb|mysql|postgresql):[[:alnum:]_][[:alnum:]_.-]*$ ]] ||
            fail "set DATABASE in $CONFIG to mariadb:NAME, mysql:NAME, postgresql:NAME or none, not ${database@Q}"
        [[ $database != @(m*:@(mysql|sys|information_schema|performance_schema)|p*:@(postgres|template[01])) ]] ||
            fail "$database belongs to the database server: set DATABASE in $CONFIG to a database of the application"
        databases+=("$database")
    done
}

config_checksum() { printf '%s\n' "${directories[@]}" "${sqlite_files[@]}" "${databases[@]}" | sha256sum | cut -c -64; }
