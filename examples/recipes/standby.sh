#!/bin/bash
# Runs an application on one of two servers, and keeps a copy of its data on the other: see `picored help standby`.
#
# Each takeover begins a term, whose number is higher than all before it. A server records the last term in which it was
# active, and a copy records the term in which it was made. The data with the highest term is the site's data.
#
# Every command can be interrupted and repeated. A server's own data is replaced only while it has a complete copy with a
# higher term, so half-replaced data never counts as the site's data.
set -euo pipefail
shopt -s inherit_errexit
umask 022
# systemd sets no HOME, without which MySQL's clients do not find root's .my.cnf.
export HOME=~root
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin

readonly PROGRAM=/usr/local/bin/standby CONFIG=/etc/standby.conf UNITS=/etc/systemd/system
readonly STATE=/var/lib/standby RUN=/run/standby
readonly SSH=(ssh -o BatchMode=yes -o ConnectTimeout=5 -o ServerAliveInterval=5 -o ControlPath=none)
readonly MARKER=.standby-marker APACHE_GUARD=/etc/apache2/conf-enabled/picored-standby.conf
readonly MAX_CHECK_SECONDS=60 MAX_ANSWER_SECONDS=20 MAX_STOP_SECONDS=100 MAX_LISTED_LINKS=3
# The pause after a dump is at least this many times as long as the dump.
readonly PAUSE_FACTOR=4

# How many seconds a command on the other server may take, or 0 for no limit.
remote_timeout=0
declare -A locks

usage() {
    cat <<'END'
Usage: standby COMMAND

  set-up             set up both servers; run it on the server that has the data
  status             show which server is active, and the time of the last copy
  take-over          move the application to this server, and lose no write
  take-over --force  if the other server is dead or broken, continue from the last copy
  copy               fetch a copy now, as a timer does every minute
  is-active          exit with 0 only on the active server
END
}

fail() {
    echo "standby on $HOSTNAME: $*" >&2
    exit 1
}

warn() { echo "Warning: $*" >&2; }

# Runs a function until its first failure, and sets has_succeeded. Within `if` or `||`, bash would ignore such failures.
attempt() {
    set +e
    (
        set -e
        "$@"
    )
    has_succeeded=$(($? == 0))
    set -e
}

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

# --- The state of both servers

# The state is the text of a symlink, which changes atomically and even on a full disk.
persist_state() { ln -sfn "$1:$2" "$STATE/state" && sync "$STATE" && rm -f "$RUN/state"; }

own_state() { readlink "$RUN/state" || readlink "$STATE/state" || echo standby:0; }
own_term() { own_state | cut -d : -f 2; }
is_active() { [[ $(own_state) == active:* ]]; }
copy_term() { cat "$STATE/copy/term" 2>/dev/null || echo 0; }
has_newer_copy() { (($(copy_term) > $(own_term))); }
copy_time() { date --reference "$STATE/copy/term" '+%F %T %Z'; }
highest() { printf '%s\n' "$@" | sort -n | tail -n 1; }
on_other() { timeout --foreground "$remote_timeout" "${SSH[@]}" -n "$OTHER" "$@"; }
dns_addresses() { getent --service dns ahosts "$SITE" | cut -d ' ' -f 1; }

require_setup() { [[ -L $STATE/state ]] || fail "run \`standby set-up\` on the server that has the data first"; }

# Sets other_role to active, standby or unreachable, and sets other_term.
ask_other() {
    local answer remote_timeout=$MAX_ANSWER_SECONDS
    answer=$(on_other "readlink $RUN/state || readlink $STATE/state || echo standby:0") || answer=
    other_role=unreachable other_term=0
    if [[ $answer =~ (active|standby):([0-9]+)$ ]]; then
        other_role=${BASH_REMATCH[1]} other_term=${BASH_REMATCH[2]}
    fi
}

# The time orders two takeovers that know nothing of each other. All others are ordered even if a clock is wrong.
become_active() {
    local latest
    latest=$(highest "$(own_term)" "$(copy_term)" "$other_term" "$(date +%s)")
    persist_state active $((latest + 1))
    rm -f "$STATE/replaced-in-dns" "$STATE"/restoring-* "$RUN/pause-until"
    touch "$RUN/took-over"
}

# The state comes first, so that nothing can start the application again. With a read-only disk it lasts only until the
# next boot, after which may_start finds out about the takeover.
become_standby() {
    persist_state standby "$(own_term)" || ln -sfn "standby:$(own_term)" "$RUN/state"
    [[ -e $STATE/is-standby ]] || touch "$STATE/is-standby" || true
    systemctl stop "$SERVICE"
    stop_stray_web_server
}

# Holds the lock $1 until the script ends. Further arguments are for flock.
lock() {
    local descriptor
    exec {descriptor}>"$RUN/$1.lock"
    locks[$1]=$descriptor
    flock "${@:2}" "$descriptor"
}

# Each server takes its own lock before it tests the other's, so two takeovers cannot both get past this.
require_idle_other() {
    on_other "mkdir -p $RUN && flock --nonblock $RUN/takeover.lock true" ||
        fail "a takeover or a setup is running on $OTHER, or OTHER in $CONFIG is this server"
    ask_other
    [[ $other_role != unreachable ]] || fail "$OTHER has stopped answering: try again"
}

# --- The application's units, and picored's check of them

check_state() {
    picored status --json |
        jq -er --arg app "$APP" '.node as $node | .members[] | select(.name == $node).apps[] | select(.name == $app).state'
}

wait_for_check() {
    local deadline=$((SECONDS + MAX_CHECK_SECONDS))
    until [[ $(check_state) == "$1" ]]; do
        ((SECONDS < deadline)) || return 1
        sleep 1
    done
}

# A process that systemd did not start, as after `apache2ctl graceful`, takes writes that no takeover would stop or copy.
require_stopped_application() {
    [[ $(check_state 2>/dev/null) != up ]] || wait_for_check down || is_active ||
        fail "the check of $APP passes on the standby. End the application that runs here outside $SERVICE"
}

# The application's ExecCondition. A server that was off must first find out whether it has been replaced.
may_start() {
    local addresses
    is_active || fail "$SERVICE does not start on the standby"
    touch "$RUN/start-pending"

    ask_other
    if [[ $other_role != unreachable ]]; then
        ((other_term < $(own_term))) || fail "$SERVICE does not start, because $OTHER has taken over"
        rm -f "$STATE/replaced-in-dns"
    elif [[ ! -e $RUN/took-over ]]; then
        addresses=$(dns_addresses) || fail "$SERVICE waits until $OTHER or DNS answers"
        # This is persisted, so that a later change of the record cannot bring old data back.
        if grep -qxF "$OTHER" <<<"$addresses"; then touch "$STATE/replaced-in-dns"; fi
        [[ ! -e $STATE/replaced-in-dns ]] ||
            fail "$SERVICE waits for $OTHER, which was in DNS. If it is dead, run \`standby take-over --force\`"
    fi
    rm -f "$RUN/start-pending" "$STATE/is-standby"
}

# Even `certbot renew --dry-run` starts a stopped web server, which systemd then can neither stop nor start.
stop_stray_web_server() {
    local pid name=${SERVICE%.service} deadline=$((SECONDS + MAX_ANSWER_SECONDS))
    case $name in
    apache2) pid=$(cat /run/apache2/apache2.pid 2>/dev/null) || return 0 ;;
    nginx) pid=$(cat /run/nginx.pid 2>/dev/null) || return 0 ;;
    *) return 0 ;;
    esac
    # After a crash, the number may belong to another program.
    [[ $(readlink "/proc/$pid/exe") == */"$name"?(' (deleted)') ]] || return 0

    warn "$name runs on the standby outside $SERVICE, perhaps because of certbot. Stopping it."
    kill "$pid"
    while [[ -e /proc/$pid/exe ]]; do
        ((SECONDS < deadline)) || fail "$name does not stop: end the process $pid"
        sleep 1
    done
}

# --- MariaDB and MySQL

# Always the socket: if root's .my.cnf named another host, a restore would replace the database there.
mysql_client() {
    "$(command -v "$1" || echo "$2")" --host=localhost --protocol=socket --default-character-set=utf8mb4 \
        --max-allowed-packet=1G --skip-force "${@:3}"
}

mysql_run() { mysql_client mariadb mysql --batch --raw --skip-column-names --binary-mode --comments "$@"; }
mysql_query() { mysql_run --execute "$1"; }
mysql_list() { mysql_query 'SHOW DATABASES' | sed -E '/^(mysql|sys|(information|performance)_schema)$/d'; }
mysql_tables() { mysql_query "SELECT table_name FROM information_schema.tables WHERE table_schema = '$1' AND ${2:-TRUE}"; }
is_mariadb() { [[ $(mysql_version) == MariaDB* ]]; }

mysql_version() {
    mysql_query "SELECT CONCAT(IF(@@version LIKE '%Maria%', 'MariaDB ', 'MySQL '), SUBSTRING_INDEX(@@version, '.', 2))"
}

mysql_replication() {
    mysql_query 'SHOW REPLICA STATUS' 2>/dev/null || mysql_query 'SHOW SLAVE STATUS'
    mysql_query "SHOW VARIABLES WHERE variable_name = 'wsrep_on' AND value = 'ON'"
}

# Only InnoDB has snapshots. The rows of a MEMORY table do not even survive a restart, so they do not matter.
mysql_conversions() {
    mysql_tables "$1" "engine NOT IN ('InnoDB', 'MEMORY')" | sed "s/\`/&&/g; s/.*/  ALTER TABLE \`$1\`.\`&\` ENGINE=InnoDB;/"
}

# The accounts that may have access to the database, apart from the server's own. A role of MariaDB has no host.
mysql_accounts() {
    local roles='SELECT from_user, from_host FROM mysql.role_edges UNION SELECT to_user, to_host FROM mysql.role_edges'
    if is_mariadb; then roles="SELECT role, '' FROM mysql.roles_mapping UNION SELECT user, host FROM mysql.roles_mapping"; fi
    mysql_query "
        SELECT CONCAT(QUOTE(user), IF(host = '', '', CONCAT('@', QUOTE(host)))) FROM mysql.user JOIN (
            SELECT user, host FROM mysql.db WHERE '$1' LIKE db
            UNION SELECT user, host FROM mysql.tables_priv WHERE db = '$1'
            UNION SELECT user, host FROM mysql.procs_priv WHERE db = '$1'
            UNION SELECT user, host FROM mysql.user WHERE CAST(select_priv AS BINARY) = 'Y'
            UNION $roles
        ) AS granted USING (user, host)
        WHERE user NOT IN ('', 'PUBLIC', 'root', 'mysql', 'mariadb.sys', 'debian-sys-maint') AND user NOT LIKE 'mysql.%'
            AND CONCAT(user, '@', host) != CURRENT_USER()"
}

# An existing account is altered instead of replaced, so that it keeps its access to the standby's other databases.
mysql_dump_account() {
    if [[ $1 == *"'@'"* ]]; then
        mysql_query "/*!80017 SET print_identified_with_as_hex = ON */; SHOW CREATE USER $1" |
            sed -E 's/ DEFAULT ROLE .*` REQUIRE / REQUIRE /; s/^CREATE USER (.*)/CREATE USER IF NOT EXISTS \1;\nALTER USER \1;/'
    else
        echo "CREATE ROLE IF NOT EXISTS $1;"
    fi
}

# A grant on a table of another database is left out, because it would fail without that table.
mysql_dump_grants() {
    mysql_query "SHOW GRANTS FOR $2" | sed -E "s/$/;/; / ON /!b; /\.\* (TO|FROM) /b; / \`$1\`\./!d"
    is_mariadb || mysql_query "
        SELECT CONCAT('SET DEFAULT ROLE ', GROUP_CONCAT(QUOTE(default_role_user), '@', QUOTE(default_role_host)),
            ' TO ', QUOTE(user), '@', QUOTE(host), ';')
        FROM mysql.default_roles WHERE (user, host) = (${2/"'@'"/"', '"}) GROUP BY user, host"
}

mysql_dump() {
    local account grants options=(--single-transaction --routines --events --hex-blob --no-tablespaces)
    is_mariadb || options+=(--set-gtid-purged=OFF)
    [[ -z $(mysql_tables "$1" "table_type = 'SYSTEM VERSIONED'") ]] || options+=(--dump-history)

    mysql_accounts "$1" | while read -r account; do mysql_dump_account "$account"; done
    grants=$(mysql_accounts "$1" | while read -r account; do mysql_dump_grants "$1" "$account"; done)
    # A view needs its definer's grants on the database, whereas a grant on a table needs that table.
    sed -n '/\.\* TO /p' <<<"$grants"
    mysql_client mariadb-dump mysqldump "${options[@]}" --databases "$1"
    echo "$grants"
}

# A blob is twice as long in a dump, so a row that the application could write may exceed the server's limit.
mysql_restore() {
    local limit status=0
    limit=$(mysql_query 'SELECT @@global.max_allowed_packet')
    mysql_query "SET foreign_key_checks = 0; DROP DATABASE IF EXISTS \`$1\`; SET GLOBAL max_allowed_packet = 1 << 30"
    # The client would print the whole statement that failed, with a megabyte of the site's data.
    mysql_run 2>&1 | sed '/^--------------$/,/^--------------$/d' >&2 || status=$?
    mysql_query "SET GLOBAL max_allowed_packet = $limit"
    return "$status"
}

# --- PostgreSQL

as_postgres() { runuser --user postgres -- env --unset PGHOST --unset PGHOSTADDR --unset PGSERVICE "$@"; }
postgresql_run() { as_postgres psql --no-psqlrc --no-password --quiet --no-align --tuples-only --set ON_ERROR_STOP=1 "$@"; }
postgresql_query() { postgresql_run --command "$1" --dbname "${2:-postgres}"; }
postgresql_version() { postgresql_query "SELECT 'PostgreSQL ' || current_setting('server_version_num')::int / 10000"; }
postgresql_list() { postgresql_query "SELECT datname FROM pg_database WHERE NOT datistemplate AND datname != 'postgres'"; }
postgresql_tables() { postgresql_query 'SELECT relname FROM pg_stat_user_tables' "$1"; }
postgresql_replication() { postgresql_query "SELECT 'replica' WHERE pg_is_in_recovery()"; }
# A dump has all kinds of table as of one moment.
postgresql_conversions() { :; }

# Runs the query $2 with the table `accounts`: the roles that the database $1 mentions, with their groups and members.
# The server's own roles have ids below 16384.
postgresql_query_accounts() {
    postgresql_query "
        WITH RECURSIVE mentioned(id) AS (
            SELECT refobjid FROM pg_shdepend, pg_database d WHERE datname = '$1' AND d.oid IN (dbid, objid)
            UNION SELECT setrole FROM pg_db_role_setting, pg_database d WHERE datname = '$1' AND d.oid = setdatabase
            UNION SELECT oid FROM pg_roles WHERE rolsuper OR rolname IN ('pg_read_all_data', 'pg_write_all_data')
            UNION SELECT CASE id WHEN member THEN roleid ELSE member END FROM pg_auth_members, mentioned
                WHERE id = roleid OR id = member AND roleid >= 16384
        ), accounts AS (SELECT id, rolname FROM mentioned JOIN pg_roles ON oid = id WHERE id >= 16384) $2"
}

postgresql_accounts() { postgresql_query_accounts "$1" 'SELECT quote_ident(rolname) FROM accounts ORDER BY 1'; }

postgresql_dump() {
    local account roles
    echo 'SET client_min_messages = warning;'
    postgresql_query_accounts "$1" "
        SELECT format('DO %L;', format('BEGIN CREATE ROLE %I; EXCEPTION WHEN duplicate_object THEN END', rolname))
        FROM accounts"
    roles=$(as_postgres pg_dumpall --no-password --roles-only)
    postgresql_accounts "$1" | while read -r account; do grep -F "ALTER ROLE $account " <<<"$roles"; done
    postgresql_query_accounts "$1" "
        SELECT format('GRANT %s TO %I%s;', roleid::regrole, rolname, CASE WHEN admin_option THEN ' WITH ADMIN OPTION' END)
        FROM pg_auth_members JOIN accounts ON id = member"

    as_postgres pg_dump --no-password --create --lock-wait-timeout=60s "$1"
}

postgresql_restore() {
    postgresql_run --command 'SET client_min_messages = warning' --command "DROP DATABASE IF EXISTS \"$1\" WITH (FORCE)"
    postgresql_run >/dev/null
    # A dump has no statistics, and without them the first visitors' queries can be very slow.
    postgresql_query ANALYZE "$1"
}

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

# --- The active server's part of a copy

mark_data() {
    touch "${directories[@]/%//$MARKER}"
    sync "${directories[@]}"
    printf '%s\n' "${directories[@]}" >"$STATE/marked.new"
    mv "$STATE/marked.new" "$STATE/marked"
}

# A volume that is not mounted must not replace a good copy, even if the application has filled its directory anew.
require_data() {
    local directory file database
    [[ ${STANDBY_CONFIG:-$(config_checksum)} == "$(config_checksum)" ]] ||
        fail "$CONFIG names different data on the two servers: run \`standby set-up\` on the active one"

    for directory in "${directories[@]}"; do
        [[ ! -e $directory/$MARKER ]] || continue
        ! grep -qsxF "$directory" "$STATE/marked" ||
            fail "$directory has lost its marker: is a volume missing? Only if the data is complete, create $directory/$MARKER"
        [[ -d $directory && -n $(ls -A "$directory") ]] ||
            fail "$directory is missing or empty: check DATA in $CONFIG. If that is right, create $directory/$MARKER"
    done
    for file in "${sqlite_files[@]}"; do
        [[ -f $file && ! -L $file ]] || fail "$file is no regular file: check SQLITE in $CONFIG"
    done

    require_database_servers
    for database in "${databases[@]}"; do
        [[ -n $(db tables "$database") ]] || fail "$database is missing or has no tables: check DATABASE in $CONFIG"
    done
}

snapshot_sqlite_file() {
    local free
    free=$(df --block-size=1 --output=avail "$STATE" | tail -n 1)
    ((free > 2 * $(stat -c %s "$1"))) || fail "$STATE has too little space for a copy of $1"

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

# --- Takeovers

# A takeover stages each directory beside the one that it replaces, and the dumps in $STATE/incoming.
remove_staged_data() { rm -rf "${directories[@]/%/.incoming}" "$STATE/incoming"; }

# The application keeps running during this pass, so a full disk is found before it costs any visit.
stage_live_data() {
    local directory previous options
    require_other_data
    has_newer_copy || copy_data
    for directory in "${directories[@]}"; do
        options=()
        if previous=$(copy_of "$directory"); then options=(--copy-dest "$previous"); fi
        fetch "$directory" "$directory.incoming" "${options[@]}"
    done
}

stage_final_writes() {
    local directory
    mkdir "$STATE/incoming"
    fetch_dumps "$STATE/incoming"
    for directory in "${directories[@]}"; do
        fetch "$directory" "$directory.incoming" --delete
    done
    require_other_data
}

stage_last_copy() {
    local directory database copied
    echo "Continuing from the copy of $(copy_time). Later writes remain on $OTHER."
    remove_staged_data
    for database in "${databases[@]}"; do
        zstd --quiet --test "$STATE/copy/$(dump_name "$database").sql.zst" ||
            fail "the copy has no dump of $database. To take over without it, remove it from DATABASE in $CONFIG"
    done
    ln -s copy "$STATE/incoming"
    for directory in "${directories[@]}"; do
        copied=$(copy_of "$directory") ||
            fail "the copy has no $directory. To take over without it, remove it from DATA in $CONFIG"
        cp --archive --no-target-directory "$copied" "$directory.incoming"
    done
}

# The databases come first, because a restore fails more easily than a rename.
install_staged_data() {
    local directory now
    restore_databases "$STATE/incoming"
    sync --file-system "${directories[@]/%/.incoming}"

    now=$(date +%FT%T)
    for directory in "${directories[@]}"; do
        if [[ -e $directory ]]; then
            mv --no-target-directory "$directory" "$directory.until-$now"
            echo "This server's previous data is now in $directory.until-$now."
        fi
        mv --no-target-directory "$directory.incoming" "$directory"
    done
    mark_data
    sync --file-system "${directories[@]}"
}

# Two running applications would each take writes that the other lacks, so even --force does not skip this.
stop_other() {
    local remote_timeout=$((remote_timeout ? MAX_STOP_SECONDS : 0))
    echo "Stopping $SERVICE on $OTHER. If this is interrupted, run \`standby take-over\` on either server."
    on_other "$PROGRAM" become-standby ||
        fail "$OTHER answers, but cannot stop $SERVICE. Switch that server off, and run \`standby take-over --force\`"
    [[ $other_role != active ]] || other_role=stopped
}

# If a takeover fails after it has stopped the application, the other server's data is still complete.
clean_up_takeover() {
    set +e
    remove_staged_data
    if [[ $other_role == stopped ]] && ! is_active; then
        echo "The takeover has failed, so $OTHER starts $SERVICE again." >&2
        flock --unlock "${locks[takeover]}"
        remote_timeout=$((MAX_CHECK_SECONDS + MAX_ANSWER_SECONDS)) on_other "$PROGRAM" take-over
    fi
}

use_own_data() {
    (($(own_term) > 0)) || fail "this server has no copy of the data yet"
    require_data
    echo "Continuing with this server's own data, because it has no newer copy."
    [[ $other_role != active ]] || stop_other
}

use_last_copy() {
    become_standby
    stage_last_copy
    preserve_databases
    # A server that was told to stop by an interrupted takeover may not have done so. One without a state cannot run it.
    ((other_term == 0)) || stop_other
    install_staged_data
}

require_force() {
    [[ -z $force ]] || return 0
    has_newer_copy || fail "$1. To continue with this server's older data instead, add --force"
    fail "$1. To continue from the copy of $(copy_time) instead, add --force"
}

# Even with --force, no write is given up while the other server can still send it.
use_other_data() {
    become_standby
    [[ -n $force ]] || require_stopped_application
    echo "Fetching the latest data from $OTHER.${force:+ A step that hangs is given up after $remote_timeout s.}"
    attempt copy_certificates
    ((has_succeeded)) || [[ -n $force ]] || fail "could not update the certificates. To take over anyway, add --force"

    attempt stage_live_data
    if ((!has_succeeded)); then
        require_force "could not fetch the data from $OTHER"
        if has_newer_copy; then use_last_copy; else use_own_data; fi
        return
    fi

    preserve_databases
    stop_other
    attempt stage_final_writes
    if ((!has_succeeded)); then
        require_force "could not fetch the last writes from $OTHER"
        stage_last_copy
    fi
    install_staged_data
}

take_over() {
    local force=${1:-}
    require_setup
    lock takeover --nonblock || fail "a takeover or a setup is already running"
    check_state >/dev/null || fail "DNS would not follow, because picored does not check $APP here"
    require_database_servers
    [[ -z $force ]] || remote_timeout=$((MAX_ANSWER_SECONDS + 3 * $(cat "$STATE/copy/dump-seconds" 2>/dev/null || echo 0)))

    ask_other
    if [[ $other_role == unreachable ]]; then
        [[ -n $force ]] || fail "$OTHER does not answer. If it is dead, switch it off and run \`standby take-over --force\`"
    else
        require_idle_other
    fi

    # A copy from a broken server can hang for ever.
    if ! lock data --wait 5; then
        systemctl stop standby-copy
        lock data --wait 5 || fail "\`standby copy\` is running in another terminal: end it, and try again"
    fi
    remove_staged_data
    trap clean_up_takeover EXIT

    if ((other_term > $(own_term) && other_term >= $(copy_term))); then
        use_other_data
    elif has_newer_copy; then
        require_force "$OTHER has lost its data"
        use_last_copy
    else
        use_own_data
    fi

    is_active || stop_stray_web_server
    become_active
    if ! systemctl start "$SERVICE" || ! wait_for_check up; then
        fail "this server is active, but its check fails: see \`picored why $APP\`, or take over on $OTHER again"
    fi
    echo "$HOSTNAME is active. Visitors follow within the TTL of $SITE."
    [[ $other_role == unreachable ]] || on_other systemctl start --no-block standby-copy || true
}

status() {
    require_setup
    ask_other
    echo "$HERE (this server): $(own_state | cut -d : -f 1)"
    echo "$OTHER: $other_role"
    if has_newer_copy; then echo "last copy: $(copy_time)"; fi
}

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

# --- Setup

# If the check passed without the application, picored could send visitors to the standby.
try_check() {
    local has_failed='' triggers=''
    check_state >/dev/null || fail "picored does not check $APP: start picored, or correct APP in $CONFIG"
    wait_for_check up || fail "the check of $APP fails: see \`picored why $APP\`"

    echo "Stopping $SERVICE until picored's check notices, for at most $MAX_CHECK_SECONDS s."
    echo "The site is down meanwhile, so expect an alert and its all-clear."
    trap 'systemctl start "$SERVICE"' EXIT
    systemctl stop "$SERVICE"
    if wait_for_check down; then has_failed=yes; fi
    if systemctl --quiet is-active "$SERVICE"; then triggers=$(systemctl show --value --property TriggeredBy "$SERVICE"); fi
    systemctl start "$SERVICE"
    trap - EXIT

    [[ -z $triggers ]] || fail "$triggers has started $SERVICE again. Let the application listen by itself," \
        "and run \`systemctl disable --now $triggers\` on both servers"
    [[ -n $has_failed ]] ||
        fail "the check of $APP passes without $SERVICE. Check a page that needs the application: see \`picored help checks\`"
    wait_for_check up || fail "the check of $APP still fails: see \`picored why $APP\`"
}

write_file() {
    mkdir -p "$(dirname "$1")"
    printf '%s\n' "# Written by \`standby set-up\`." "${@:2}" >"$1.new"
    mv "$1.new" "$1"
}

# Replaces the other server's file $1, with the mode $2. It is renamed into place, because bash may be reading the old one.
send_file() { "${SSH[@]}" "$OTHER" "cat >$1.new && chmod $2 $1.new && sync $1.new && mv $1.new $1"; }

install_files() {
    local unit
    write_file "$UNITS/$SERVICE.d/standby.conf" \
        '[Unit]' 'Wants=network-online.target' 'After=network-online.target' \
        '[Service]' "ExecCondition=+$PROGRAM may-start"
    write_file "$UNITS/standby-copy.service" \
        '[Service]' 'Type=oneshot' "ExecStart=$PROGRAM copy --if-due" 'SyslogLevel=notice' 'LogLevelMax=notice'
    write_file "$UNITS/standby-copy.timer" \
        '[Timer]' 'OnActiveSec=10s' 'OnUnitInactiveSec=1min' 'AccuracySec=1s' \
        '[Install]' 'WantedBy=timers.target'
    write_file /etc/picored.d/standby.toml \
        '[[app]]' "name = \"$APP\"" 'mode = "primary"' \
        '[[app]]' 'name = "standby-copy"' 'check = { ttl = "5m" }'

    # certbot starts a stopped web server behind systemd's back. If that is the application, it would serve old data.
    for unit in certbot certbot-renew snap.certbot.renew; do
        if [[ $SERVICE == @(apache2|httpd|nginx).service ]]; then
            write_file "$UNITS/$unit.service.d/standby.conf" '[Service]' "ExecCondition=$PROGRAM is-active"
        else
            rm -f "$UNITS/$unit.service.d/standby.conf"
        fi
    done

    # A person can still run certbot or apache2ctl there. That Apache must take no write, and must fail its check, or the
    # active server's next restart would move DNS to the old data.
    if [[ $SERVICE == apache2.service && -d ${APACHE_GUARD%/*} ]]; then
        write_file "$APACHE_GUARD" "<IfFile $STATE/is-standby>" '<If "true">' 'Require all denied' '</If>' '</IfFile>'
    elif grep -qsF "$STATE/is-standby" "$APACHE_GUARD"; then
        rm "$APACHE_GUARD"
    fi

    dirname --zero "${directories[@]}" | xargs -0 mkdir -p
    systemctl daemon-reload
    systemctl --quiet enable "$SERVICE"
    systemctl --quiet enable --now standby-copy.timer
    if systemctl --quiet is-active picored; then picored reload >/dev/null; fi
}

# Runs on the standby, and does to its databases exactly what a takeover would do.
try_restore() {
    local began
    lock data
    if is_active || ! has_newer_copy; then fail "this server's databases are newer than its copy"; fi
    preserve_databases
    began=$SECONDS
    restore_databases "$STATE/copy"
    echo "The dump took $(cat "$STATE/copy/dump-seconds") s, and the restore $((SECONDS - began)) s." \
        "A switchover stops the site for both."
}

# A package's files are the same on both servers, so only a few links to them are listed.
list_outward_links() {
    local link target own=() packaged=()
    while IFS= read -r -d '' link; do
        target=$(realpath --canonicalize-missing "$link") || continue
        if is_in_data "$target" || [[ -n $CERTIFICATES && $target == "$CERTIFICATES"/* ]]; then continue; fi
        printf -v link '  %q\n    (linked from %q)' "$target" "$link"
        if [[ $target == /usr/@(share|lib)/* ]]; then packaged+=("$link"); else own+=("$link"); fi
    done < <(find "${directories[@]}" -type l -print0)

    for link in "${own[@]}" "${packaged[@]:0:MAX_LISTED_LINKS}"; do echo "$link"; done
    ((${#packaged[@]} <= MAX_LISTED_LINKS)) || echo "  the targets of $((${#packaged[@]} - MAX_LISTED_LINKS)) more links into /usr"
}

list_contents() {
    local item accounts
    echo "$HOSTNAME is active, and $OTHER has a copy of:"
    printf '  the directory %s\n' "${directories[@]}"
    for item in "${sqlite_files[@]}"; do echo "  the SQLite database $item"; done
    for item in "${databases[@]}"; do
        accounts=$(db accounts "$item" | paste -s -d ' ')
        echo "  the database $item${accounts:+, with the passwords and grants of $accounts}"
    done
    [[ -z $CERTIFICATES ]] || echo "  the certificates in $CERTIFICATES"

    echo "Nothing else is copied."
    {
        local_databases | while read -r item; do
            [[ " ${databases[*]/#mysql:/mariadb:} " == *" ${item/#mysql:/mariadb:} "* ]] || echo "  the database $item"
        done
        list_outward_links
    } | sed '1i In particular, the copy lacks:'
}

set_up() {
    lock takeover --nonblock || fail "a takeover or a setup is already running"
    check_server
    require_idle_other
    if is_active; then
        ((other_term < $(own_term))) || fail "$OTHER has taken over: run this there"
    elif [[ -L $STATE/state ]] || on_other test -L "$STATE/state"; then
        fail "this server is not active: run this on the active one, after \`standby take-over\` if there is none"
    elif [[ $(dns_addresses | grep -xF -e "$HERE" -e "$OTHER" | sort -u) == "$OTHER" ]]; then
        fail "$SITE leads to $OTHER: run this there, because that server has the data"
    fi
    require_data
    check_databases
    check_databases_are_listed
    [[ -z $CERTIFICATES || -d $CERTIFICATES ]] || fail "$CERTIFICATES is missing: correct CERTIFICATES in $CONFIG"

    # shellcheck disable=SC2094 # The file is written on the other server.
    send_file "$PROGRAM" 755 <"$PROGRAM"
    sed -e "s/^HERE=.*/HERE=$OTHER/" -e "s/^OTHER=.*/OTHER=$HERE/" "$CONFIG" | send_file "$CONFIG" 644
    on_other "$PROGRAM" check-server
    compare_servers

    if ! is_active; then
        try_check
        become_active
    fi
    mark_data
    install_files
    on_other "$PROGRAM" install-files
    on_other "$PROGRAM" become-standby
    on_other "$PROGRAM" copy
    ((${#databases[@]} == 0)) || on_other "$PROGRAM" try-restore
    list_contents
}

case $* in
set-up | status | take-over | 'take-over --force' | copy | is-active) ;;
# For systemd and the other server.
may-start | become-standby | require-data | snapshot-databases | check-server | install-files) ;;
'copy --if-due' | try-restore | 'dump '* | 'database-version '*) ;;
help | --help | -h) usage && exit ;;
*) usage >&2 && exit 2 ;;
esac

((EUID == 0)) || fail "run this with sudo"
cd /
read_config
(umask 077 && mkdir -p "$STATE" "$RUN")
"${1//-/_}" "${@:2}"
