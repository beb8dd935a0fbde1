# --- Data that the application has begun to keep outside the copy
#
# The keys of these notices match DATA_KEY, which makes a switchover refuse to leave the data behind.

readonly SETTINGS_FILES='.*(/[.]env[^/]*|[.](env|conf|cfg|ini|toml|ya?ml)|(config|settings)[^/]*(/[^/]*)?[.](py|php|rb|json))'

holds_nothing_lasting() { [[ $1/ == /@(dev|proc|run|sys|tmp|var/cache|var/log|var/tmp)/* ]]; }

is_listed_database() { [[ " ${databases[*]/#mysql:/mariadb:} " == *" ${1/#mysql:/mariadb:} "* ]]; }

# An upgrade can give the application a second database, as for a queue. Databases of other accounts are not its own.
find_unlisted_databases() {
    local database name sibling
    for database in "${databases[@]}"; do
        while IFS= read -r name; do
            sibling=${database%%:*}:$name
            if [[ $name == "$TRIAL_DATABASE" ]] || is_listed_database "$sibling"; then continue; fi
            notice "outside $sibling" "the application's account also has $sibling, which the copy lacks. Add it to DATABASE."
        done < <(db siblings "$database" 2>/dev/null)
    done
}

# The text of the services' environments, and of the settings near the top of the application's directories.
application_settings() {
    local service file places=("${directories[@]}")
    for service in $(all_services); do
        unit_property "$service" Environment
        environment_files "$service" | while IFS= read -r file; do grep -ah '' "$file" || true; done
    done

    mapfile -t -O "${#places[@]}" places < <(uncopied_paths)
    # pyvenv.cfg records where its directory was created, which stays behind unused after a move.
    find -H "${places[@]}" -maxdepth 3 -regextype posix-extended -type f -size -65k -regex "$SETTINGS_FILES" \
        ! -name pyvenv.cfg -exec grep -ah '' {} +
}

# The absolute paths in the settings on the input, apart from comments.
named_paths() { { grep -avE '^\s*(#|;|//)' | grep -aoE '/[[:alnum:]_.@+/-]+' || true; } | sort -u; }

has_data_within() { [[ $(printf '\n%s' "${directories[@]}") == *$'\n'"$1"/* ]]; }

# A setting can move the uploads or a SQLite database, without a link. The owner alone would not tell the new place from
# an old release or a backup, and the setting alone would not tell it from the system's directories.
find_named_data() {
    local users=$1 code path owner remedy
    [[ -n $users ]] || return 0
    code=$(uncopied_paths | xargs --no-run-if-empty --delimiter '\n' realpath)

    while IFS= read -r path; do
        if [[ -d $path ]]; then
            remedy="Add it to DATA."
        elif [[ -f $path ]] && is_sqlite_file "$path"; then
            remedy="Add it to SQLITE, and its directory to DATA."
        else
            continue
        fi

        path=$(realpath "$path")
        if is_in_data "$path" || has_data_within "$path" || holds_nothing_lasting "$path"; then continue; fi

        owner=$(stat --format %U "$path")
        has_line "$users" "$owner" || continue
        if has_line "$code" "$path" || [[ $path -ef $(getent passwd "$owner" | cut -d : -f 6) ]]; then continue; fi
        notice "outside $path" "a setting of the application names $path, which the copy lacks. $remedy"
    done < <(application_settings 2>/dev/null | named_paths)
}

# Redis often holds a queue of jobs. Only the operator knows whether it is just a cache, or another site's.
find_redis() {
    local service followers pid directory
    followers=$(for service in $(all_services); do unit_processes "$service"; done)

    { grep -slxE '(redis|valkey)-server' /proc/[0-9]*/comm || true; } | cut -d / -f 3 | while read -r pid; do
        # The volumes of the application's containers have a check of their own.
        [[ /proc/$pid/ns/pid -ef /proc/self/ns/pid || -z $(container_engines) ]] || continue
        directory=$(readlink "/proc/$pid/cwd") || continue
        if has_line "$followers" "$pid" && is_in_data "$directory"; then continue; fi
        notice "redis $directory" "a takeover would leave the data of Redis behind, such as queued jobs. \
If the application needs it, add the service of Redis to SERVICE, and $directory to DATA."
    done
}
