# --- The config

# The number of the first line of the config that has the pattern $1.
config_line() { LC_ALL=C grep -nE -m 1 "$1" "$CONFIG" | cut -d : -f 1; }

# The key $1 and its place, for an error. If several lines set it, the last one counts.
place_of() {
    local line
    line=$(grep -nE "^([^#]*\s)?$1\+?=" "$CONFIG" | tail -n 1 | cut -d : -f 1) || true
    echo "$1 in $CONFIG${line:+:$line}"
}

# bash would run the second word of `SERVICE=shop shop-worker` as root, so this cannot wait for a failure.
refuse_commands_after_keys() {
    local line keys='SITE|APP|HERE|OTHER|SERVICE|DATA|DATABASE|DATABASE_COMMAND|SQLITE|CERTIFICATES|WEB_SERVER'
    local plain='[^][:space:]"'\''`(){};&|\\]' quoted="\"[^\"\`(\\]*\"|'[^']*'" list='\([^"'\''`()#]*\)'
    local word='[[:alnum:]/"'\''][^=[:space:]]*(\s|$)'
    line=$(config_line "^\s*(($keys)\+?=($list|($plain|$quoted)*)[[:blank:]]+)+$word") || return 0
    fail "$CONFIG:$line has a space in its value. Write KEY=value, or several values in parentheses, as in KEY=(first second)"
}

# Runs after the config has failed. Some such lines do no harm, so they must not stop a config that works.
explain_config_failure() {
    local line
    # In a UTF-8 locale, an invalid byte matches no pattern. One in a comment is harmless.
    if line=$(LC_ALL=C.UTF-8 grep -anvE -m 1 '^[^#]*(#|$)' "$CONFIG" | cut -d : -f 1); then
        fail "$CONFIG:$line is not UTF-8"
    elif line=$(config_line $'^[^#]*\r|^\xef\xbb\xbf'); then
        fail "$CONFIG:$line has a Windows line end or a byte order mark. To remove those:
  sudo sed -i 's/\\r\$//; 1s/^\\xef\\xbb\\xbf//' $CONFIG"
    elif line=$(config_line '^\s*[A-Z_]+(\s+=|=\s+\()'); then
        fail "$CONFIG:$line has a space beside its =. Write KEY=value"
    fi
    [[ -n $is_config_sourced ]] ||
        fail "correct that line. Write KEY=value or KEY=(first second), and close each quote and parenthesis"
}

read_config() {
    local key
    [[ -f $CONFIG ]] || fail "$CONFIG is missing: see \`picored help standby\`"
    refuse_commands_after_keys
    trap explain_config_failure EXIT
    # An older config lacks this key, and may-start inherits the application's environment.
    unset DATABASE_COMMAND
    # shellcheck source=examples/recipes/standby.conf
    source "$CONFIG"
    is_config_sourced=yes

    for key in SITE APP HERE OTHER; do
        [[ ${!key:-} =~ ^[[:alnum:]][[:alnum:]@:._-]*$ ]] || fail "set $(place_of "$key") to one name or address"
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
    trap - EXIT
}

# Afterwards, $SERVICE is the first unit, which answers picored's check.
read_units() {
    local unit
    units=() timers=() sockets=()
    for unit in "${SERVICE[@]:-}"; do
        [[ $unit =~ ^[[:alnum:]][[:alnum:]@:._-]*$ && $unit != *.@(target|path|mount) ]] ||
            fail "set $(place_of SERVICE) to a service, or to several services, timers and sockets in parentheses, not ${unit@Q}"
        case $unit in
        *.timer) timers+=("$unit") ;;
        *.socket) sockets+=("$unit") ;;
        *) unit=${unit%.service}.service ;;
        esac
        units+=("$unit")
    done

    SERVICE=${units[0]}
    [[ $SERVICE == *.service ]] || fail "$(place_of SERVICE) must begin with the service that answers visitors, not $SERVICE"
}

is_in_data() { is_within "$1" "${directories[@]}"; }
is_copied() { is_in_data "$1" || [[ -n $CERTIFICATES && $1/ == "${CERTIFICATES%/}"/* ]]; }

read_directories() {
    local directory
    directories=()
    for directory in "${DATA[@]:-}"; do
        [[ $directory == /?* ]] || fail "set $(place_of DATA) to an absolute path, or to several in parentheses"
        directory=$(realpath --canonicalize-missing --no-symlinks "$directory")
        ! is_in_data "$directory" || fail "$(place_of DATA) includes $directory twice: remove it"
        directories+=("$directory")
    done
    for directory in "${directories[@]}"; do
        ! is_in_data "${directory%/*}" || fail "$(place_of DATA) includes $directory twice: remove it"
    done
}

read_sqlite_files() {
    local file path
    sqlite_files=()
    for file in "${SQLITE[@]}"; do
        [[ -n $file ]] || continue
        path=$file
        [[ $file == /* ]] || path=${directories[0]}/$file
        # rsync gets these names as patterns, which must match exactly.
        if [[ /${file#/}/ == *@(//|/./|/../|[*?[\\])* ]] || ! is_in_data "$path"; then
            fail "$(place_of SQLITE) needs plain paths within DATA: $file"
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
            fail "set $(place_of DATABASE) to mariadb:NAME, mysql:NAME, postgresql:NAME or none, not ${database@Q}"
        # A restore drops the database, and needs this one to connect to meanwhile.
        [[ $database != postgresql:postgres ]] ||
            fail "a takeover cannot replace the database postgres. Stop the application, run this in \`psql template1\`,
and give the new name to the application and to $(place_of DATABASE)
  ALTER DATABASE postgres RENAME TO app; CREATE DATABASE postgres;"
        [[ $database != @(m*:@(mysql|sys|information_schema|performance_schema)|p*:template[01]) ]] ||
            fail "$database belongs to the database server: set $(place_of DATABASE) to a database of the application"
        databases+=("$database")
    done
}

read_database_command() {
    [[ -n ${DATABASE_COMMAND[*]:-} ]] || return 0
    ((${#databases[@]} > 0)) || fail "$(place_of DATABASE_COMMAND) needs a database: set DATABASE, such as postgresql:NAME"

    database_command=("${DATABASE_COMMAND[@]}")
    ((${#database_command[@]} > 1)) || read -r -a database_command <<<"${DATABASE_COMMAND[0]}"
}

config_checksum() {
    printf '%s\n' "${directories[@]}" "${sqlite_files[@]}" "${databases[@]}" "${database_command[@]}" | sha256sum | cut -c -64
}
