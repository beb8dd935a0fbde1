# --- The config

read_config() {
    local key
    [[ -f $CONFIG ]] || fail "$CONFIG is missing: see \`picored help standby\`"
    # An older config lacks this key, and may-start inherits the application's environment.
    unset DATABASE_COMMAND
    # shellcheck source=examples/recipes/standby.conf
    source "$CONFIG"

    for key in SITE APP HERE OTHER; do
        [[ ${!key:-} =~ ^[[:alnum:]][[:alnum:]@:._-]*$ ]] || fail "set $key in $CONFIG to one name or address"
    done
    PUBLISHED_APP=$APP
    # With saved pages, the check of APP also passes on the standby.
    [[ ! -e $PAGES_SETTINGS ]] || APP+=-primary
    CERTIFICATES=${CERTIFICATES:-}
    read_units
    read_directories
    read_sqlite_files
    read_databases
    read_database_command
}

# Afterwards, $SERVICE is the first unit, which answers picored's check.
read_units() {
    local unit
    units=() timers=() sockets=()
    for unit in "${SERVICE[@]:-}"; do
        [[ $unit =~ ^[[:alnum:]][[:alnum:]@:._-]*$ && $unit != *.@(target|path|mount) ]] ||
            fail "set SERVICE in $CONFIG to a service, or to several services, timers and sockets in parentheses, not ${unit@Q}"
        case $unit in
        *.timer) timers+=("$unit") ;;
        *.socket) sockets+=("$unit") ;;
        *) unit=${unit%.service}.service ;;
        esac
        units+=("$unit")
    done

    SERVICE=${units[0]}
    [[ $SERVICE == *.service ]] || fail "SERVICE in $CONFIG must begin with the service that answers visitors, not $SERVICE"
}

is_in_data() {
    local directory
    for directory in "${directories[@]}"; do
        [[ $1/ != "$directory"/* ]] || return 0
    done
    return 1
}

is_copied() { is_in_data "$1" || [[ -n $CERTIFICATES && $1/ == "${CERTIFICATES%/}"/* ]]; }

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

read_database_command() {
    [[ -n ${DATABASE_COMMAND[*]:-} ]] || return 0
    ((${#databases[@]} > 0)) || fail "DATABASE_COMMAND in $CONFIG needs a database: set DATABASE, such as postgresql:NAME"

    database_command=("${DATABASE_COMMAND[@]}")
    ((${#database_command[@]} > 1)) || read -r -a database_command <<<"${DATABASE_COMMAND[0]}"
}

config_checksum() {
    printf '%s\n' "${directories[@]}" "${sqlite_files[@]}" "${databases[@]}" "${database_command[@]}" | sha256sum | cut -c -64
}
