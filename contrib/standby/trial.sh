# --- Trial restores
#
# They go to a scratch database, which no worker knows. The standby's own database stays as it is, because after a forced
# takeover it has writes that exist nowhere else.

drop_trial_databases() {
    local database
    for database in "${databases[@]}"; do db drop "${database%%:*}:$TRIAL_DATABASE"; done
}

restore_on_trial() (
    trap drop_trial_databases EXIT
    for database in "${databases[@]}"; do
        zstd --decompress --stdout "$(dump_file "$STATE/copy" "$database")" | LC_ALL=C db rename_for_trial "$database" |
            db restore "${database%%:*}:$TRIAL_DATABASE"
    done
)

# A migration may need an extension or a collation that the standby lacks, which should not wait for tomorrow's trial.
schema_checksum() {
    local database
    for database in "${databases[@]}"; do
        database_version "$database"
        zstd --decompress --stdout "$(dump_file "$STATE/copy" "$database")" | LC_ALL=C db schema "$database"
    done | checksum
}

is_schema_tried() { [[ $(cat "$STATE/tried/schema" 2>/dev/null) == "$1" ]]; }
is_trial_recent() { [[ -n $(find "$STATE/tried/schema" -mmin "-$TRIAL_MINUTES" 2>/dev/null) ]]; }

# Restores the copy, whose schema has the checksum $1, and sets has_succeeded.
run_trial() {
    attempt restore_on_trial
    if ((has_succeeded)); then
        echo "$1" >"$STATE/copy/schema"
        link_copy tried copy
        return
    fi

    # No change of the schema explains this, so each copy since the last trial may have the same fault.
    if is_schema_tried "$1" && [[ $STATE/good/term -nt $STATE/tried/term ]]; then link_copy good tried; fi
    rm -f "$STATE/tried"
}

# A trial leaves out MySQL's views and stored programs, so the setup also restores the dump under its real name.
restore_and_drop() {
    local database
    preserve_databases
    restore_databases "$STATE/copy" >/dev/null
    for database in "${databases[@]}"; do db drop "$database"; done
}

try_restore() {
    local began schema
    [[ -v locks[data] ]] || lock data
    if is_active || ! has_newer_copy; then fail "this server's databases are newer than its copy"; fi

    echo "Restoring ${databases[*]} on $HOSTNAME as a trial."
    schema=$(schema_checksum)
    began=$SECONDS
    run_trial "$schema"
    ((has_succeeded)) || fail "could not restore ${databases[*]}. Correct the error above, and try again"
    echo "The dump took $(cat "$STATE/copy/dump-seconds") s, and the restore $((SECONDS - began)) s." \
        "A switchover stops the site for both."

    if [[ " ${databases[*]}" == *' '@(mariadb|mysql):* && -z $(find_stray_jobs) ]]; then restore_and_drop; fi
}
