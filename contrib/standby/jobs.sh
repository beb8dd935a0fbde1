# --- Workers, timers and cron jobs

# The services that the timers in SERVICE start.
timer_services() {
    local timer service
    for timer in "${timers[@]}"; do
        service=$(unit_property "$timer" Unit)
        echo "${service:-${timer%.timer}.service}"
    done
}

# Records in the directory $1 when each persistent timer last ran on the other server.
fetch_timer_stamps() {
    local timer
    for timer in "${timers[@]}"; do
        on_other "stat -c %y $TIMER_STAMPS/stamp-$timer 2>/dev/null || true" >"$1/stamp-$timer"
    done
}

# With this server's own stamp, a persistent timer would catch up on last night's job, which the other server has done.
install_timer_stamps() {
    local timer
    for timer in "${timers[@]}"; do
        rm -f "$TIMER_STAMPS/stamp-$timer"
        [[ -s $1/stamp-$timer ]] || continue
        mkdir -p "$TIMER_STAMPS"
        touch --date "$(<"$1/stamp-$timer")" "$TIMER_STAMPS/stamp-$timer"
    done
}

running_jobs() {
    local service file
    for service in $(timer_services); do
        [[ $(unit_property "$service" SubState) != @(start*|running) ]] || echo "$service"
    done
    { grep -slzE 'standby +is-active *&&' /proc/[0-9]*/cmdline || true; } | while read -r file; do
        if is_child_of_cron "${file%/cmdline}"; then echo "the cron job with the process id ${file//[^0-9]/}"; fi
    done
}

is_child_of_cron() { grep -qsixE 'crond?' "/proc/$(sed -n 's/^PPid:\s*//p' "$1/status" 2>/dev/null)/comm"; }

# A job that has sent a mail, but not yet recorded that, would send it again on the other server.
wait_for_jobs() {
    local running deadline=$((SECONDS + MAX_JOB_SECONDS))
    running=$(running_jobs)
    [[ -z $running ]] || echo "Waiting up to $MAX_JOB_SECONDS s for ${running//$'\n'/ and } on $HOSTNAME."

    while [[ -n $running ]]; do
        ((SECONDS < deadline)) || fail "${running%%$'\n'*} still runs. Switch over when it has finished, or end it"
        sleep 0.5
        running=$(running_jobs)
    done
}

# root is left out, because most of its jobs belong to the system.
application_users() {
    local service
    for service in $(all_services); do
        unit_property "$service" User
        # These start as root, and run the application as another user.
        [[ $service != @(apache2|httpd|php*-fpm).service ]] || printf '%s\n' www-data apache
    done | sed -E '/^(root|0|)$/d' | sort -u
}

# Each cron job as its file, user, schedule and command, with tabs between them.
cron_jobs() {
    local file owner
    for file in /etc/crontab /etc/cron.d/+([[:alnum:]_-]) /var/spool/cron/{crontabs/,}*; do
        [[ -f $file ]] || continue
        owner=
        [[ $file == /etc/* ]] || owner=${file##*/}

        awk -v owner="$owner" '$1 ~ /^[0-9*@]/ {
            schedule = command = ""
            for (field = 1; field <= ($1 ~ /^@/ ? 1 : 5); field++) schedule = schedule " " $field
            user = owner != "" ? owner : $(field++)
            while (field <= NF) command = command " " $(field++)
            print FILENAME "\t" user "\t" schedule "\t" command
        }' "$file"
    done
}

# Each job that follows the application as its user, schedule and command.
guarded_cron_jobs() { cron_jobs | cut -f 2- | sed -n '/standby is-active/p'; }

measure_cron() { guarded_cron_jobs | LC_ALL=C sort | checksum; }
measure_cron_daemon() { if grep -qsixE 'crond?' /proc/[0-9]*/comm; then echo running; fi; }

# Whether a job with the user $1 and the command $2 is the application's: it has one of the users $3, or names the
# working directory $4.
is_application_job() { has_line "$3" "$1" || [[ -n $4 && "$2 " == *"$4"[/\ \;]* ]]; }

find_unguarded_cron_jobs() {
    local users=$1 home=$2 file user command
    cron_jobs | while IFS=$'\t' read -r file user _ command; do
        [[ $command != *@(standby is-active|picored chosen)* ]] || continue
        is_application_job "$user" "$command" "$users" "$home" || continue
        notice "cron $file $(checksum <<<"$command")" \
            "a job in $file on $HOSTNAME does not follow the application. Begin it with \`$PROGRAM is-active &&\`."
    done
}

# cron's default PATH lacks this program's directory, so the guard would stop the job on both servers.
find_broken_cron_guards() {
    local file command
    cron_jobs | while IFS=$'\t' read -r file _ _ command; do
        [[ $command == *[!/]'standby is-active'* && $command != *sudo* ]] || continue
        if grep -qsE "^\s*PATH\s*=.*${PROGRAM%/*}" "$file" /etc/environment; then continue; fi
        notice "guard $file $(checksum <<<"$command")" \
            "cron may not find \`standby\` for a job in $file on $HOSTNAME. Write \`$PROGRAM is-active\`."
    done
}

find_unlisted_units() {
    local users=$1 home=$2 listed link unit service settings user
    [[ -n $users$home ]] || return 0
    listed=$(all_services)

    for link in "$UNITS"/*.{wants,requires}/*[^@].{service,timer}; do
        [[ -e $link ]] || continue
        unit=${link##*/} service=${link##*/}
        [[ $unit != *.timer ]] || service=$(unit_property "$unit" Unit)
        if [[ -z $service ]] || has_line "$listed" "$service"; then continue; fi

        settings=$(systemctl show --property User,WorkingDirectory,ExecStart -- "$service")
        user=$(sed -n 's/^User=//p' <<<"$settings")
        is_application_job "$user" "${settings//$'\n'/ }" "$users" "$home" || continue
        [[ " $(unit_property "$service" BindsTo) " != *" $SERVICE "* ]] || continue
        [[ $unit != *.timer || $(unit_property "$service" ExecCondition) != *'standby is-active'* ]] || continue
        notice "unit $unit" \
            "$unit on $HOSTNAME has the application's user or directory, but does not follow it. Add it to SERVICE."
    done
}

# On the standby, such a job would act on old data, and send the same mails again.
find_stray_jobs() {
    local users home
    users=$(application_users)
    home=$(working_directory "$SERVICE")
    find_unlisted_units "$users" "$home"
    find_unguarded_cron_jobs "$users" "$home"
    find_broken_cron_guards
}
