# --- MariaDB and MySQL

# Always the socket: if root's .my.cnf named another host, a restore would replace the database there.
mysql_client() {
    local options=(--host=localhost --protocol=socket --default-character-set=utf8mb4 --max-allowed-packet=1G --skip-force)
    if ! is_database_in_container; then
        "$(command -v "$1" || echo "$2")" "${options[@]}" "${@:3}"
        return
    fi

    # shellcheck disable=SC2016 # The container expands its own variables, so the password is in no command line.
    in_database_container '
        file=${MARIADB_ROOT_PASSWORD_FILE:-${MYSQL_ROOT_PASSWORD_FILE:-/dev/null}}
        export MYSQL_PWD="${MARIADB_ROOT_PASSWORD:-${MYSQL_ROOT_PASSWORD:-$(cat "$file")}}"
        program=$(command -v "$1" || echo "$2")
        shift 2
        exec "$program" "$@"' "$1" "$2" --user=root "${options[@]}" "${@:3}"
}

mysql_run() { mysql_client mariadb mysql --batch --raw --skip-column-names --binary-mode --comments "$@"; }
# `docker exec` would swallow the input of the loop around a query.
mysql_query() { mysql_run --execute "$1" </dev/null; }
mysql_drop() { mysql_query "SET foreign_key_checks = 0; DROP DATABASE IF EXISTS \`$1\`"; }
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

# The databases on which one account has a grant, if it has one on the database $1.
mysql_siblings() {
    mysql_query "
        SELECT DISTINCT schema_name FROM information_schema.schemata, mysql.db own JOIN mysql.db other USING (user, host)
        WHERE '$1' LIKE own.db AND CAST(schema_name AS BINARY) LIKE other.db AND user NOT IN ('', 'PUBLIC')
            AND schema_name NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema')"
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
    local account grants options=(--single-transaction --routines --events --hex-blob --no-tablespaces --comments)
    # A table whose default comes from a sequence cannot be filled while only that table is locked.
    options+=(--skip-add-locks)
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
    mysql_drop "$1"
    mysql_query 'SET GLOBAL max_allowed_packet = 1 << 30'
    # The client would print the whole statement that failed, with a megabyte of the site's data.
    mysql_run 2>&1 | sed '/^--------------$/,/^--------------$/d' >&2 || status=$?
    mysql_query "SET GLOBAL max_allowed_packet = $limit"
    return "$status"
}

mysql_schema() { sed -nE '/^CREATE TABLE /,/;$/{s/ AUTO_INCREMENT=[0-9]+//; p}'; }

# Views, stored programs and grants are left out, because they can name the real database, and an event would even run.
# Without the binary log, a month of trials does not fill the disk.
mysql_rename_for_trial() {
    echo 'SET sql_log_bin = 0;'
    sed -E "
        /^DELIMITER ;;$/,/^DELIMITER ;$/d
        /^-- Final view structure /,\$d
        /^(GRANT|REVOKE|SET DEFAULT ROLE) /d
        /^(CREATE DATABASE|ALTER DATABASE|USE) /s/\`[^\`]+\`/\`$TRIAL_DATABASE\`/
        /^  /s/val\(\`$1\`\./val(/g"
}
