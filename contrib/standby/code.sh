# --- Code and settings that no copy has, and that both servers therefore need alike
#
# Each measure_KIND prints a version or a checksum, or nothing if this server lacks the thing.

# Only such files are compared, because logs and caches differ between two healthy servers.
readonly CODE_SUFFIXES='py|php|rb|pl|[cm]?js|ts|jar|dll|sh|env|conf|cfg|ini|toml|ya?ml'
readonly CODE_FILES=".*([.]($CODE_SUFFIXES)|/([.]env[^/]*|password|secret|package[.]json))"

is_from_package() { [[ $1 == /@(usr|bin|sbin|lib)/* && $1 != /usr/local/* ]]; }

working_directory() {
    local directory
    directory=$(unit_property "$1" WorkingDirectory)
    directory=${directory#[!/]}
    [[ $directory == ?(/|/etc|/home|/root|/run|/tmp|/usr|/var) ]] || echo "$directory"
}

environment_files() { unit_property "$1" EnvironmentFiles | sed 's/ (ignore_errors=.*//'; }

# A program in a virtual environment of Python is only a launcher for the packages there.
program_path() { if [[ -e ${1%/bin/*}/pyvenv.cfg ]]; then echo "${1%/bin/*}"; else type -P "$1" || true; fi; }

# The programs in the property ExecStart on the input.
started_programs() { sed -n 's/^{ path=\([^;]*\) ;.*/\1/p'; }

# The working directory, environment files and program of the service $1, and the scripts and configs in its arguments.
service_paths() {
    local command program
    working_directory "$1"
    environment_files "$1"

    command=$(unit_property "$1" ExecStart)
    started_programs <<<"$command" | while IFS= read -r program; do program_path "$program"; done
    tr ' =' '\n' <<<"$command" | grep -xE "/$CODE_FILES" || true
}

# The programs and scripts in the guarded cron jobs. This script and picored reach the two servers at different times.
cron_paths() {
    local path
    guarded_cron_jobs | cut -f 3 | tr -s " =;&|()\"'" '\n' | while IFS= read -r path; do
        [[ $path == /* && -f $path && $path != @("$PROGRAM"|*/picored) ]] || continue
        if [[ $path =~ ^$CODE_FILES$ ]]; then echo "$path"; elif [[ -x $path ]]; then program_path "$path"; fi
    done
}

uncopied_paths() {
    local service path
    {
        for service in $(all_services); do service_paths "$service"; done
        cron_paths
    } | sort -u | while IFS= read -r path; do
        [[ -e $path && $path != /run/* ]] || continue
        is_in_data "$(realpath "$path")" || echo "$path"
    done
}

# The existing targets of the links that lead out of DATA, apart from places that hold nothing lasting.
outward_targets() {
    local target
    { find_in_data -type l -print0 | xargs -0 --no-run-if-empty realpath --canonicalize-existing --quiet --zero || true; } |
        sort -zu | while IFS= read -r -d '' target; do
        is_copied "$target" || holds_nothing_lasting "$target" || echo "${target//[[:cntrl:]]/?}"
    done
}

packages_of() {
    if has_dpkg; then
        # A directory that several packages share says nothing about the application.
        packaged_files --fixed-strings "${@/#/--regexp=}" | sort --key 2 | uniq --unique --skip-fields 1 | cut -d ' ' -f 1
    elif command -v rpm >/dev/null; then
        { rpm --query --queryformat 'package %{NAME}\n' --file "$@" 2>/dev/null || true; } | sed -n 's/^package //p'
    fi | sort -u
}

# Only root can create these, and many applications do not start without their log. systemd creates each LogsDirectory itself.
log_paths() {
    local service user name managed
    managed=$(for service in $(all_services); do unit_property "$service" LogsDirectory; done | tr ' ' '\n')

    for user in $(application_users); do
        find /var/log -mindepth 1 -maxdepth 1 -user "$user" \( -type d -o -name '*.log' \) -printf '%f\n' 2>/dev/null || true
    done | while IFS= read -r name; do
        has_line "$managed" "$name" || is_in_data "/var/log/$name" || echo "/var/log/$name"
    done
}

# A security update may replace the files with the checksums $1, such as php-fpm.conf, so those count only as settings.
inspect_code() {
    local unit path package packaged=("${directories[@]}")
    for unit in $(all_services) "${timers[@]}" "${sockets[@]}"; do fact unit "$unit"; done
    while IFS= read -r path; do fact log "$path"; done < <(log_paths)

    while IFS= read -r path; do
        if [[ $path == /etc/* && -f $path ]] && has_line "$1" "$(md5sum "$path")"; then continue; fi
        if is_from_package "$path"; then packaged+=("$path"); else fact path "$path"; fi
    done < <(uncopied_paths)

    while IFS= read -r path; do
        if is_from_package "$path"; then packaged+=("$path") && continue; fi
        notice "outside $path" "a link leads out of DATA to $path, which the copy lacks. Add its directory to DATA."
        if [[ -f $path && $path =~ ^$CODE_FILES$ ]]; then fact path "$path"; fi
    done < <(outward_targets)

    for package in $(packages_of "${packaged[@]}"); do fact package "$package"; done
}

# The name and the version of each of these packages that is installed. Only the first two numbers count, because
# unattended security updates reach the two servers hours apart.
package_versions() {
    if has_dpkg; then
        dpkg-query --show --showformat '${db:Status-Status} ${Package} ${Version}\n' "$@" 2>/dev/null || true
    else
        rpm --query --queryformat 'installed %{NAME} %{VERSION}\n' "$@" 2>/dev/null || true
    fi | sed -nE 's/^installed ([^ ]+) ([0-9]+:)?([0-9]+(\.[0-9]+)?).*/\1 \3/p' | uniq
}

measure_package() { package_versions "$1" | sed -n '1s/.* //p'; }

measure_path() {
    local directory root skipped=(-name '.?*' -o -name '*.until-*' -o -name '*.incoming')
    [[ ! -f $1 ]] || checksum <"$1"
    [[ -d $1 ]] || return 0

    root=$(realpath "$1")
    for directory in cache tmp node_modules; do skipped+=(-o -name "$directory"); done
    for directory in "${directories[@]}"; do skipped+=(-o -path ".${directory#"$root"}"); done

    # The name of a .dist-info has the version of a Python package, which saves reading all its files.
    { env --chdir "$root" find . -xdev -regextype posix-extended -name '*.dist-info' -print -prune \
        -o -type d \( "${skipped[@]}" -o -path '*/site-packages/*' \) -prune \
        -o -type f -regex "$CODE_FILES" -exec cksum {} + 2>/dev/null || true; } | LC_ALL=C sort | checksum
}

# Limits such as MemoryMax may differ, because a standby is often the smaller server.
measure_unit() {
    local text
    text=$(systemctl cat "$1" 2>/dev/null) || return 0
    sed -nE -e ':join' -e '/\\$/{N; b join}' \
        -e '/^\s*(Environment(File)?|ExecStart(Pre)?|WorkingDirectory|User|OnCalendar|ListenStream)\s*=/p' <<<"$text" | checksum
}

measure_log() { stat --dereference --format %U -- "$1" 2>/dev/null || true; }
measure_services() { echo "${units[*]}"; }
measure_user() { getent -- passwd "$1" | cut -d : -f 1 || true; }
measure_group() { getent -- group "$1" | cut -d : -f 1 || true; }

# Runs on the standby, for a fact from the active server.
compare_fact() {
    local kind=$1 name=$2 there=$3 here
    # A later release may know more kinds.
    declare -F "measure_$kind" >/dev/null || return 0
    here=$("measure_$kind" "$name")
    [[ $here == "$there" ]] || report_difference "$kind" "$name" "$here" "$there"
}

report_difference() {
    local kind=$1 name=$2 here=$3 there=$4 text
    case $kind in
    file) text="$name differs between the servers. Make it the same on both, or put its directory into DATA." ;;
    path) text="$name differs between the servers, and is not copied. Put it into DATA, or update it on $HOSTNAME." ;;
    unit) text="$name differs between the servers. Make \`systemctl cat $name\` the same on both." ;;
    package) text="the package $name is ${there:-missing} on $OTHER, but ${here:-missing} on $HOSTNAME. Make them match." ;;
    image) text="$HOSTNAME lacks the image ${name#* } as $OTHER has it. Pull or load the same image on both." ;;
    log) text="$HOSTNAME lacks $name with the owner $there, so the application may not start. Create it there." ;;
    cron) text="the cron jobs with \`standby is-active\` differ between the servers. Install the same ones on both." ;;
    cron_daemon) text="cron runs on only one server, so a takeover changes which jobs run. Start and enable it on both." ;;
    web_server) text="$name does not run on $HOSTNAME, so the site may stay down after a takeover. Start and enable it." ;;
    services) text="SERVICE in $CONFIG differs between the servers. Run \`standby set-up\` on the active one." ;;
    user | group) text="the $kind $name owns files in DATA, but is missing on $HOSTNAME. Create it there." ;;
    esac

    # A setup for another reason must not hide that the standby has nothing to start, or cannot answer visitors.
    if [[ $kind == @(services|web_server) || ($kind == @(path|image) && -z $here) ]]; then
        record fault "$kind" "$text"
        return
    fi
    # Both values are in the key, so that an accepted difference does not hide the next one. Their order survives a takeover.
    notice "$kind $name $(printf '%s\n' "$here" "$there" | LC_ALL=C sort | checksum)" "$text"
}
