# --- Directories of DATA that only one server's application uses
#
# Units, their settings and cron jobs are not copied. If a directory moves and they follow it only on the active server, a
# takeover would put the data into the new place and run the application on the old one. So `set-up` cannot accept that.

# The text with which the service $1, or `cron`, finds its directories. Files in DATA are left out, because a takeover
# replaces them.
uncopied_settings() {
    local path
    if [[ $1 == cron ]]; then guarded_cron_jobs; return; fi

    systemctl show --property WorkingDirectory,ExecStart,Environment,EnvironmentFiles -- "$1"
    service_paths "$1" | while IFS= read -r path; do
        if is_in_data "$path" || is_from_package "$path"; then continue; fi
        is_in_data "$(realpath --canonicalize-missing "$path")" ||
            find -H "$path" -maxdepth 0 -type f -size -65k -exec grep -ah '' {} + 2>/dev/null || true
    done
}

# The directories of DATA that those settings name, directly or through a link.
used_directories() {
    local path directory
    uncopied_settings "$1" | named_paths | while IFS= read -r path; do
        path=$(realpath --canonicalize-missing --no-symlinks "$path")
        # The links within DATA are old on the standby.
        is_in_data "$path" || path=$(realpath --canonicalize-missing "$path")

        for directory in "${directories[@]}"; do ! is_within "$path" "$directory" || echo "$directory"; done
    done | sort -u
}

inspect_uses() {
    local user directory
    for user in $(all_services) cron; do
        used_directories "$user" | while IFS= read -r directory; do record use "$user" "$directory"; done
    done
}

# Runs on the standby, if the service $1 or `cron` uses the directory $2 on the active server.
compare_use() {
    local remedy="Give its unit, settings and links the same paths there, and run \`systemctl daemon-reload\`."
    ! has_line "$(used_directories "$1")" "$2" || return 0

    if [[ $1 == cron ]]; then
        # A missing job writes to no old directory, and has a notice of its own.
        [[ -n $(guarded_cron_jobs) ]] || return 0
        remedy="Install the same jobs there."
    fi
    record fault "outside $2" "$1 uses $2 on $OTHER, but not on $HOSTNAME, where it would miss that data. $remedy"
}
