# --- PostgreSQL

as_postgres() {
    if ! is_database_in_container; then
        runuser --user postgres -- env --unset PGHOST --unset PGHOSTADDR --unset PGSERVICE "$@"
        return
    fi

    # shellcheck disable=SC2016 # The container expands its own variables, so the password is in no command line.
    in_database_container '
        unset PGHOST PGHOSTADDR PGSERVICE
        user=${POSTGRES_USER:-$(cat "${POSTGRES_USER_FILE:-/dev/null}")}
        export PGUSER="${user:-postgres}" PGPASSWORD="${PGPASSWORD:-$POSTGRES_PASSWORD}" PGDATABASE=postgres
        exec "$@"' "$@"
}

postgresql_run() { as_postgres psql --no-psqlrc --no-password --quiet --no-align --tuples-only --set ON_ERROR_STOP=1 "$@"; }
postgresql_query() { postgresql_run --command "$1" --dbname "${2:-postgres}" </dev/null; }
postgresql_version() { postgresql_query "SELECT 'PostgreSQL ' || current_setting('server_version_num')::int / 10000"; }
postgresql_list() { postgresql_query "SELECT datname FROM pg_database WHERE NOT datistemplate AND datname != 'postgres'"; }
postgresql_tables() { postgresql_query 'SELECT relname FROM pg_stat_user_tables' "$1"; }
postgresql_replication() { postgresql_query "SELECT 'replica' WHERE pg_is_in_recovery()"; }
# A dump has all kinds of table as of one moment.
postgresql_conversions() { :; }

# The databases that have the same owner as the database $1.
postgresql_siblings() {
    postgresql_query "
        SELECT other.datname FROM pg_database own JOIN pg_database other USING (datdba)
        WHERE own.datname = '$1' AND NOT other.datistemplate AND other.datname != 'postgres'"
}

# Runs the query $2 with the table `accounts`: the roles that the database $1 mentions, with their groups and members.
# The server's own roles have ids below 16384. In a container, the application often logs in as the first of them.
postgresql_query_accounts() {
    local is_copied='id >= 16384'
    if is_database_in_container; then is_copied+=' OR id = 10'; fi
    postgresql_query "
        WITH RECURSIVE mentioned(id) AS (
            SELECT refobjid FROM pg_shdepend, pg_database d WHERE datname = '$1' AND d.oid IN (dbid, objid)
            UNION SELECT setrole FROM pg_db_role_setting, pg_database d WHERE datname = '$1' AND d.oid = setdatabase
            UNION SELECT oid FROM pg_roles WHERE rolsuper OR rolname IN ('pg_read_all_data', 'pg_write_all_data')
            UNION SELECT CASE id WHEN member THEN roleid ELSE member END FROM pg_auth_members, mentioned
                WHERE id = roleid OR id = member AND roleid >= 16384
        ), accounts AS (SELECT id, rolname FROM mentioned JOIN pg_roles ON oid = id WHERE $is_copied) $2"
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

postgresql_drop() {
    postgresql_run --command 'SET client_min_messages = warning' \
        --command "DROP DATABASE IF EXISTS \"$1\" WITH (FORCE)" </dev/null
}

postgresql_restore() {
    postgresql_drop "$1"
    postgresql_run >/dev/null
    # A dump has no statistics, and without them the first visitors' queries can be very slow.
    postgresql_query ANALYZE "$1"
}

# The other lines change without a migration: the values of sequences, large objects, and a random key for psql.
postgresql_schema() { sed -nE '/^COPY .* FROM stdin;$/,/^\\\.$/d; /^(CREATE |    )/p'; }

# A row cannot begin with \connect, because COPY doubles its backslashes. pg_cron refuses any database but its own, and a
# subscription would prevent the drop.
postgresql_rename_for_trial() {
    local statement='CREATE|ALTER|ALTER ROLE .* IN|COMMENT ON|(GRANT|REVOKE|SECURITY LABEL) .* ON'
    sed -E '
        s/^\\connect .*/\\connect '"$TRIAL_DATABASE"'/
        /^COPY cron\.job(_run_details)? .* FROM stdin;$/,/^\\\.$/d
        /^COPY .* FROM stdin;$/,/^\\\.$/b
        /^(CREATE|COMMENT ON) EXTENSION (IF NOT EXISTS )?pg_cron .*;$/d
        /^(SELECT pg_catalog.setval\(.|(GRANT|REVOKE) .* ON [A-Z]+ )cron[. ].*;$/d
        /^(CREATE|ALTER|COMMENT ON) SUBSCRIPTION .*;$/d
        s/^('"$statement"') DATABASE [^ ]+ /\1 DATABASE '"$TRIAL_DATABASE"' /'
}
