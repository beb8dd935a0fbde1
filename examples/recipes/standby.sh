#!/bin/bash
# Runs an application on one of two servers, and keeps a copy of its data on the other: see `picored help standby`.
#
# Each takeover begins a term, whose number is higher than all before it. A server records the last term in which it was
# active, and a copy records the term in which it was made. The data with the highest term is the site's data.
#
# Every command can be interrupted and repeated. A server's own data is replaced only while it has a complete copy with a
# higher term, so half-replaced data never counts as the site's data.
#
# In picored's repository, contrib/standby/build generates this file from the parts beside it.
set -euo pipefail
shopt -s inherit_errexit extglob
umask 022
# systemd sets no HOME, without which MySQL's clients do not find root's .my.cnf.
export HOME=~root
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin

readonly PROGRAM=/usr/local/bin/standby CONFIG=/etc/standby.conf UNITS=/etc/systemd/system
readonly STATE=/var/lib/standby RUN=/run/standby
# Only root can look into those two directories, so this file tells other users that the application may run here.
readonly ACTIVE_FLAG=$RUN-active
# A command opens one connection, because `ufw limit ssh` refuses the sixth in 30 s. It shares that with no other command,
# whose end would close it.
readonly SSH_SOCKET=$RUN/ssh.$$
readonly SSH=(ssh -o BatchMode=yes -o ConnectTimeout=5 -o ServerAliveInterval=5
    -o ControlMaster=auto -o ControlPersist=30 -o "ControlPath=$SSH_SOCKET")
readonly PAGES_PROGRAM=/usr/local/bin/standby-pages PAGES_SETTINGS=/etc/standby-pages.json
readonly TIMER_STAMPS=/var/lib/systemd/timers TRIAL_DATABASE=picored_standby_trial
readonly MARKER=.standby-marker APACHE_GUARD=/etc/apache2/conf-enabled/picored-standby.conf
readonly MAX_CHECK_SECONDS=60 MAX_ANSWER_SECONDS=20 MAX_STOP_SECONDS=100 MAX_LISTED_LINKS=3
readonly MAX_START_SECONDS=180 MAX_JOB_SECONDS=60 TRIAL_MINUTES=1440
# How long a finding must last for an alert.
readonly GRACE_SECONDS=150
# The pause after a dump is at least this many times as long as the dump.
readonly PAUSE_FACTOR=4
readonly MIN_BUSY_PASSES=5 MAX_PASSES=12 MAX_PASSES_SECONDS=15

# How many seconds a command on the other server may take, or 0 for no limit.
remote_timeout=0
is_reviewing='' is_config_sourced=''
database_command=()
declare -A locks properties

usage() {
    cat <<'END'
Usage: standby COMMAND

  set-up             set up both servers; run it on the server that has the data
    --stop-other-sites   go on although other sites use a service of the application
    --leave-behind PATH  agree that takeovers lose this data; you can repeat the flag
  status             show which server is active, the time of the last copy, and its problems
  take-over          move the application to this server, and lose no write
  take-over --force  if the other server is dead or broken, continue from the last copy
  take-over --force --last-good
                     continue from the last copy that had no problem
  copy               fetch a copy now, as a timer does every minute
  is-active          exit with 0 only on the active server; any user may run this
END
}

fail() {
    if [[ -n $is_reviewing ]]; then echo "$*"; else echo "standby on $HOSTNAME: $*" >&2; fi
    exit 1
}

warn() { echo "Warning: $*" >&2; }
checksum() { cksum | tr ' ' -; }
has_line() { [[ -n $2 && $'\n'$1$'\n' == *$'\n'"$2"$'\n'* ]]; }

# Whether the path $1 is one of the further arguments, or lies within one.
is_within() {
    local parent
    for parent in "${@:2}"; do [[ $1/ != "$parent"/* ]] || return 0; done
    return 1
}

# Repeats the command in the further arguments until it succeeds, or fails after $1 seconds.
wait_until() {
    local deadline=$((SECONDS + $1))
    until "${@:2}"; do
        ((SECONDS < deadline)) || return 1
        sleep 1
    done
}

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

# --- The state of both servers

# The state is the text of a symlink, which changes atomically and even on a full disk.
persist_state() { ln -sfn "$1:$2" "$STATE/state" && sync "$STATE" && rm -f "$RUN/state"; }

own_state() { readlink "$RUN/state" || readlink "$STATE/state" || echo standby:0; }
own_term() { own_state | cut -d : -f 2; }
is_active() { [[ $(own_state) == active:* ]]; }
copy_term() { cat "$STATE/copy/term" 2>/dev/null || echo 0; }
has_newer_copy() { (($(copy_term) > $(own_term))); }
copy_serial() { cat "$STATE/copy/serial" 2>/dev/null || echo 0; }
copy_time() { date --reference "$STATE/${1:-copy}/term" '+%F %T %Z'; }
highest() { printf '%s\n' "$@" | sort -n | tail -n 1; }
on_other() { timeout --foreground "$remote_timeout" "${SSH[@]}" -n "$OTHER" "$@"; }
dns_addresses() { timeout --foreground "$MAX_ANSWER_SECONDS" getent --service dns ahosts "$SITE" | cut -d ' ' -f 1; }

require_setup() { [[ -L $STATE/state ]] || fail "run \`standby set-up\` on the server that has the data first"; }

disconnect() { [[ ! -S $SSH_SOCKET ]] || "${SSH[@]}" -O exit "$OTHER" 2>/dev/null || true; }

# Replaces the other server's file $1, with the mode $2. It is renamed into place, because bash may be reading the old one.
send_file() {
    timeout --foreground "$remote_timeout" "${SSH[@]}" "$OTHER" \
        "umask 077 && cat >$1.new && chmod $2 $1.new && sync $1.new && mv $1.new $1"
}

# standby-pages calls this to check the config, and the script of 0.11.0 calls it on the other server.
revision() { echo 1; }

# Sets other_role to active, standby or unreachable, and sets other_term, other_serial and is_other_rolled_back.
ask_other() {
    local answer serial remote_timeout=$MAX_ANSWER_SECONDS
    # This is read first, or a copy that ends meanwhile would look newer than its source.
    serial=$(copy_serial)
    answer=$(on_other "echo serial:\$(readlink $STATE/serial); readlink $RUN/state || readlink $STATE/state || echo standby:0") ||
        answer=

    other_role=unreachable other_term=0 other_serial=0 is_other_rolled_back=0
    [[ $answer =~ (active|standby):([0-9]+)$ ]] || return 0
    other_role=${BASH_REMATCH[1]} other_term=${BASH_REMATCH[2]}

    if [[ $answer =~ serial:([0-9]+) ]]; then other_serial=${BASH_REMATCH[1]}; fi
    if ((other_serial < serial)) && has_newer_copy; then is_other_rolled_back=1; fi
}

# A takeover on a restored server is the operator's decision for its data, so a higher term wins even then.
is_other_behind_copy() { ((other_term < $(copy_term) || (other_term == $(copy_term) && is_other_rolled_back))); }

# Saved pages are served on the application's port, so they must follow each change of role. A failure stops no takeover.
update_saved_pages() {
    [[ ! -e $PAGES_SETTINGS ]] || timeout --foreground "$MAX_ANSWER_SECONDS" "$PAGES_PROGRAM" follow-role ||
        warn "the saved pages do not follow this server's role: see \`standby-pages status\`"
}

# The time orders two takeovers that know nothing of each other. All others are ordered even if a clock is wrong.
become_active() {
    local latest
    latest=$(highest "$(own_term)" "$(copy_term)" "$other_term" "$(date +%s)")
    persist_state active $((latest + 1))
    rm -f "$STATE"/{replaced-in-dns,is-standby,restoring-*} "$RUN"/{pause-until,findings,warnings,failing-since}
    date +%s >"$RUN/took-over"
    touch "$RUN/unconfirmed" "$ACTIVE_FLAG"
    update_saved_pages
}

# The state comes first, so that nothing can start the application again. With a read-only disk it lasts only until the
# next boot, after which may_start finds out about the takeover.
become_standby() {
    local jobs
    persist_state standby "$(own_term)" || ln -sfn "standby:$(own_term)" "$RUN/state"
    [[ -e $STATE/is-standby ]] || touch "$STATE/is-standby" || true
    rm -f "$ACTIVE_FLAG" "$RUN"/start-pending.*

    mapfile -t jobs < <(timer_services)
    # Sockets come first, or a visitor's request could cancel the stop of their service.
    systemctl stop "${sockets[@]}" "${units[@]}" "${jobs[@]}"
    stop_stray_web_server
    update_saved_pages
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

# The checks ask for dozens of properties after each copy, and a call of systemctl for each would be a third of their cost.
remember_properties() {
    local service line
    for service in $(all_services); do
        while IFS= read -r line; do properties[$service ${line%%=*}]+=${line#*=}$'\n'; done < <(systemctl show -- "$service")
    done
}

unit_property() {
    if [[ -n ${properties[$1 Id]:-} ]]; then
        printf %s "${properties[$1 $2]:-}"
    else
        systemctl show --value --property "$2" -- "$1"
    fi
}

all_services() { { printf '%s\n' "${units[@]}" && timer_services; } | sed -E '/\.(timer|socket)$/d' | sort -u; }

# Runs systemctl with these arguments on the units. A service that is listed beside its timer must still wait for its time.
control_units() {
    local unit jobs chosen=()
    jobs=$(timer_services)
    for unit in "${units[@]}"; do
        if [[ $unit == "$SERVICE" ]] || ! has_line "$jobs" "$unit"; then chosen+=("$unit"); fi
    done
    systemctl "$@" "${chosen[@]}"
}

# The ids of the processes of the unit $1.
unit_processes() {
    local group
    group=$(unit_property "$1" ControlGroup)
    [[ -z $group ]] || { grep -slF "$group" /proc/[0-9]*/cgroup || true; } | cut -d / -f 3
}

has_failed() { [[ $(unit_property "$1" ActiveState) == failed ]]; }

start_application() {
    local unit began=$SECONDS has_explained=''
    systemctl reset-failed "${units[@]}" 2>/dev/null || true
    control_units start || fail "could not start ${units[*]}"

    until has_check_state up; do
        ! has_failed "$SERVICE" || fail "$SERVICE has failed: see \`journalctl -u $SERVICE\`"
        ((SECONDS - began < MAX_START_SECONDS)) || fail "$SERVICE has started, but its check fails: see \`picored why $APP\`"
        if ((SECONDS - began >= MAX_ANSWER_SECONDS)) && [[ -z $has_explained ]]; then
            echo "The check of $APP does not pass yet. A slow start may take $MAX_START_SECONDS s."
            has_explained=yes
        fi
        sleep 1
    done

    for unit in "${units[@]:1}"; do
        ! has_failed "$unit" || fail "$unit has failed: see \`journalctl -u $unit\`"
    done
}

check_state() {
    picored status --json |
        jq -er --arg app "$APP" '.node as $node | .members[] | select(.name == $node).apps[] | select(.name == $app).state'
}

# Whether picored has written this server into the record. That is assumed if no handler has written one.
is_in_record() {
    picored status --json | jq -e --arg app "$PUBLISHED_APP" '.node as $node |
        [.receipts[]? | select(.app == $app)] | length == 0 or any(.published | index($node))' >/dev/null
}

has_check_state() { [[ $(check_state) == "$1" ]]; }
wait_for_check() { wait_until "$MAX_CHECK_SECONDS" has_check_state "$1"; }

# A process that systemd did not start, as after `apache2ctl graceful`, takes writes that no takeover would stop or copy.
require_stopped_application() {
    [[ $(check_state 2>/dev/null) != up ]] || wait_for_check down || is_active ||
        fail "the check of $APP passes on the standby. End the application that runs here outside $SERVICE"
}

# A web server that is not in SERVICE runs on both servers.
has_separate_web_server() { [[ -n ${WEB_SERVER:-} && " ${units[*]} " != *" ${WEB_SERVER%.service}.service "* ]]; }

measure_web_server() { if systemctl --quiet is-active -- "$1" 2>/dev/null; then echo running; fi; }

# One that is disabled, or in SERVICE, is stopped on purpose.
start_web_server() {
    if ! has_separate_web_server || ! systemctl --quiet is-enabled -- "$WEB_SERVER" 2>/dev/null; then return 0; fi
    systemctl start "$WEB_SERVER" || warn "$WEB_SERVER does not start: see \`journalctl -u $WEB_SERVER\`"
}

# Even `certbot renew --dry-run` starts a stopped web server, which systemd then can neither stop nor start.
stop_stray_web_server() {
    local pid name=${SERVICE%.service}
    case $name in
    apache2) pid=$(cat /run/apache2/apache2.pid 2>/dev/null) || return 0 ;;
    nginx) pid=$(cat /run/nginx.pid 2>/dev/null) || return 0 ;;
    *) return 0 ;;
    esac
    # After a crash, the number may belong to another program.
    [[ $(readlink "/proc/$pid/exe") == */"$name"?(' (deleted)') ]] || return 0

    warn "$name runs on the standby outside $SERVICE, perhaps because of certbot. Stopping it."
    kill "$pid"
    wait_until "$MAX_ANSWER_SECONDS" test ! -e "/proc/$pid/exe" || fail "$name does not stop: end the process $pid"
}

# --- Whether the active server may take writes. Its state still says active after it has been replaced in its absence.

# Prints HERE or OTHER, if the addresses on the input have exactly one of them.
only_server() { grep -xF -e "$HERE" -e "$OTHER" | sort -u | paste -s | grep -xF -e "$HERE" -e "$OTHER"; }

# If picored keeps only this server in the record, a dry run of its handler finds a change only if the provider has another.
server_at_provider() {
    local handler
    handler=$(picored status --json | jq -er --arg app "$PUBLISHED_APP" '
        select([.members[] | select(any(.apps[]; .name == $app and .wanted)).name] == [.node])
        | [.dns[]? | select(.app == $app).handler] - [.handlers[]? | select(.dry_run).name] | first') || return 1
    timeout --foreground "$MAX_ANSWER_SECONDS" picored handler run "$handler" --app "$PUBLISHED_APP" --dry-run --json |
        jq -er --arg here "$HERE" --arg other "$OTHER" '
            select(.ended_as == "done" and any(.requests[]; .sent)) | if .changed then $other else $here end'
}

# Prints HERE or OTHER. Prints `unclear` if only a resolver answers, with a CDN's addresses, and nothing if nobody does.
server_in_dns() {
    local addresses
    addresses=$(dns_addresses) || true
    only_server <<<"$addresses" || server_at_provider 2>/dev/null || echo "${addresses:+unclear}"
}

# Runs after ask_other. Callers may use it in a condition, so each refusal is explicit.
require_right_to_serve() {
    local named=$HERE remedy="If $OTHER has not taken over, run \`standby take-over --force\` on $HOSTNAME"
    require_newest_data
    if [[ $other_role == unreachable && ! -e $STATE/replaced-in-dns ]]; then
        named=$(server_in_dns)
        # The network may have returned only now, and a resolver's cache can be older than a takeover.
        [[ -e $ACTIVE_FLAG ]] || ask_other
    fi
    # Until somebody answers, the operator's takeover counts, or the remedy would last only until the timer's next run.
    [[ -z $named ]] || rm -f "$RUN/unconfirmed"

    if [[ $other_role != unreachable ]]; then
        ((other_term < $(own_term))) || fail "the application does not start, because $OTHER has taken over"
        rm -f "$STATE/replaced-in-dns"
        # After a forced takeover in a split, the old server would take writes until its timer finds out.
        [[ $other_role != active ]] || remote_timeout=$MAX_ANSWER_SECONDS on_other "$PROGRAM" become-standby || true
        return
    fi

    # DNS lags behind a takeover. In a split, a standby with saved pages enters DNS without one.
    if [[ $named == "$OTHER" && ! -e $RUN/took-over && ! (-e $ACTIVE_FLAG && -e $PAGES_SETTINGS) ]]; then
        # This is persisted, so that a later change of the record cannot bring old data back.
        touch "$STATE/replaced-in-dns" || fail "the application waits, because DNS leads elsewhere. $remedy"
    fi
    [[ ! -e $STATE/replaced-in-dns ]] || fail "the application waits, because DNS has led elsewhere. $remedy"
    # A running site goes on while anybody answers. One that was off or cut off needs an answer that names it.
    [[ $named == "$HERE" || -e $RUN/unconfirmed || (-n $named && -e $ACTIVE_FLAG) ]] ||
        fail "the application waits, because neither $OTHER nor DNS says who is active. $remedy"
}

# The state is read afterwards, because a takeover may have begun while this server waited for the other's answer.
raise_active_flag() { touch "$ACTIVE_FLAG" && { is_active || rm -f "$ACTIVE_FLAG"; }; }

# The command `is-active` for root.
may_run_jobs() { is_active && { [[ -e $ACTIVE_FLAG ]] || (ask_other && require_right_to_serve) &>/dev/null; }; }

# The ExecCondition of the first service, or of the worker or job $1.
may_start() {
    local unit=${1:-$SERVICE}
    is_active || fail "$unit does not start on the standby"
    touch "$RUN/start-pending.$unit"
    require_newest_data

    # A frequent job must not log in to the other server each time.
    if [[ $unit == "$SERVICE" || ! -e $ACTIVE_FLAG ]]; then
        (ask_other && require_right_to_serve) || { rm -f "$ACTIVE_FLAG" && exit 1; }
        raise_active_flag
    fi

    is_active || fail "$unit does not start on the standby"
    rm -f "$RUN/start-pending.$unit" "$STATE/is-standby"
}

# The timer's first run comes 10 s after its start.
ask_again_soon() { systemctl try-restart --no-block standby-copy.timer || true; }

# A resolver may name the previous server until the record has followed the takeover, and its TTL is over.
expire_takeover() {
    local ttl
    is_in_record || date +%s >"$RUN/took-over"
    ttl=$(picored status --json | jq '[.dns[]?.ttl, 0] | max') || return 0
    (($(date +%s) < $(<"$RUN/took-over") + ttl + GRACE_SECONDS)) || rm "$RUN/took-over"
}

# The timer's run on the active server. One that is cut off stops its application, because nobody could tell it of a
# takeover before the first visitor returns.
guard_application() {
    local reason service running=()
    [[ ! -e $RUN/took-over ]] || expire_takeover
    if reason=$(is_reviewing=yes require_right_to_serve); then
        raise_active_flag
        for service in $(all_services); do
            [[ ! -e $RUN/start-pending.$service ]] || systemctl start --no-block "$service"
        done
        # The replaced server may return before it has noticed that it was cut off.
        if [[ $other_role == unreachable && -e $RUN/took-over ]]; then ask_again_soon; fi
        report_success
        return
    fi

    rm -f "$ACTIVE_FLAG" "$RUN/took-over"
    for service in $(all_services); do
        if systemctl --quiet is-active "$service"; then running+=("$service") && touch "$RUN/start-pending.$service"; fi
    done
    # A request to a socket must not cancel the stop.
    ((${#running[@]} == 0)) || systemctl stop --job-mode=replace-irreversibly "${running[@]}"
    ask_again_soon
    fail_with_findings "$reason" 0
}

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

# --- Containers

is_database_in_container() { ((${#database_command[@]} > 0)); }

# Runs the shell script $1 in the database's container, with the further arguments.
in_database_container() { "${database_command[@]}" sh -c "$1" sh "${@:2}"; }

# An engine that the application does not use is not asked, because that could start its daemon.
container_engines() {
    local engine settings
    settings="$(systemctl cat "${units[@]}" | sed '/^[#;]/d') ${database_command[*]} ${directories[*]}"
    for engine in docker podman; do
        if [[ $settings == *"$engine"* ]] && command -v "$engine" >/dev/null; then echo "$engine"; fi
    done
}

# A line of JSON for each running container that mounts a part of DATA, or belongs to the application's Compose project.
application_containers() {
    local engine ids
    for engine in $(container_engines); do
        mapfile -t ids < <(timeout "$MAX_ANSWER_SECONDS" "$engine" ps --quiet 2>/dev/null)
        ((${#ids[@]} > 0)) || continue

        # A deploy may have removed one of them by now.
        { "$engine" inspect "${ids[@]}" 2>/dev/null || true; } |
            jq --compact-output --arg engine "$engine" --arg home "$(working_directory "$SERVICE")" '
                def within($parent): . + "/" | startswith($parent + "/");
                def in_data: any($ARGS.positional[] as $data | within($data); .);
                def holds_data: .Source as $source | .RW and ($source | test("^/.+/"))
                    and any($ARGS.positional[]; within($source));

                .[] | (.Config.Labels // {}) as $labels | {
                    engine: $engine,
                    name: (.Name | ltrimstr("/")),
                    image: .Config.Image,
                    restart: .HostConfig.RestartPolicy.Name,
                    project: $labels["com.docker.compose.project"],
                    home: ($labels["com.docker.compose.project.working_dir"] // "none"),
                    copied: [.Mounts[]? | select((.Source | in_data) or holds_data).Source],
                    written: [.Mounts[]? | select(.RW).Source]
                } | select(.copied != [] or .home == $home or (.home | in_data))' --args "${directories[@]}"
    done
}

# The mounts of containers in DATA. They are remembered, because a stopped application may have no containers to ask.
list_volumes() {
    local volume
    {
        cat "$STATE/volumes" 2>/dev/null || true
        application_containers | jq --raw-output '.copied[]'
    } | while IFS= read -r volume; do
        realpath --canonicalize-existing --quiet -- "$volume" || true
    done | sort -u
}

# Both servers need the list, because either may be the next to send its data.
update_volumes() {
    local volumes
    [[ -n $(container_engines) ]] || return 0

    volumes=$(on_other "$PROGRAM" list-volumes)
    [[ $volumes != "$(known_volumes)" ]] || return 0
    echo "$volumes" >"$STATE/volumes"
    send_file "$STATE/volumes" 600 <<<"$volumes" || true
}

known_volumes() { grep -s . "$STATE/volumes" || true; }

is_in_volume() {
    local volumes
    mapfile -t volumes < <(known_volumes)
    [[ $1/ == @(*/docker/volumes/*|*/containers/storage/volumes/*|*/volumes/*/_data/*) ]] || is_within "$1" "${volumes[@]}"
}

is_database_container() {
    local volume
    while IFS= read -r volume; do
        [[ -z $(find "$volume" -maxdepth 3 \( -name PG_VERSION -o -name ibdata1 \) -print -quit 2>/dev/null) ]] || return 0
    done < <(jq --raw-output '(.written - .copied)[]' <<<"$1")
    return 1
}

inspect_containers() {
    local container
    application_containers | while IFS= read -r container; do
        # That one runs on both servers, and its data travels in dumps.
        is_database_container "$container" || inspect_container "$container"
    done
}

inspect_container() {
    local engine name image restart project volume
    IFS='|' read -r engine name image restart project \
        < <(jq -r '[.engine, .name, .image, .restart, .project] | join("|")' <<<"$1")

    # With `up --build`, a takeover builds the project's own images from the copied code.
    if [[ $(unit_property "$SERVICE" ExecStart) != *' --build'* || ${image##*/} != "$project"[-_]* ]]; then
        fact image "$engine $image"
    fi

    [[ $restart != @(always|unless-stopped) ]] ||
        notice "restart $name" "the container $name would start by itself on a replaced server. Remove its restart policy."

    jq --raw-output '(.written - .copied)[]' <<<"$1" | while IFS= read -r volume; do
        # An anonymous volume does not even outlive its container.
        [[ -d $volume && ! $volume =~ /[0-9a-f]{64}/_data$ ]] || continue
        notice "outside $volume" "the copy lacks the volume $volume. Add it to DATA."
    done
}

# An image's id depends on how the engine stores it, but its layers do not.
measure_image() {
    local description
    description=$("${1%% *}" image inspect "${1#* }" 2>/dev/null) || return 0
    jq --compact-output '.[0] | [.RootFS.Layers, .Config.Env, .Config.Cmd]' <<<"$description" | checksum
}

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

# --- Dumps

# Calls the function for a database's kind: `db dump mariadb:shop` is `mysql_dump shop`.
db() {
    local kind=${2%%:*}
    "${kind/mariadb/mysql}_$1" "${2#*:}"
}

dump_name() { echo "${1/:/-}"; }
dump_file() { echo "$1/$(dump_name "$2").sql.zst"; }
dump() { db dump "$1" | zstd --quiet; }
database_version() { db version "$1"; }

require_database_servers() {
    local database replication remedy='install and start it on this server, or set DATABASE_COMMAND for a container'
    if is_database_in_container; then remedy="start its container on this server, or correct DATABASE_COMMAND in $CONFIG"; fi
    for database in "${databases[@]}"; do
        replication=$(db replication "$database") ||
            fail "cannot log in to ${database%%:*}: $remedy, and see \`picored help standby\`"
        # A restore begins by dropping the database, which replication could repeat on the active server.
        [[ -z $replication ]] || fail "${database%%:*} is a replica here, so it needs no dumps: set DATABASE=none in $CONFIG"
    done
}

uptime_seconds() { cut -d . -f 1 /proc/uptime; }
is_copy_due() { (($(uptime_seconds) >= $(cat "$RUN/pause-until" 2>/dev/null || echo 0))); }

# Fetches the dump of the database $1 to the file $2, as its differences from the last copy. rsync needs both dumps
# uncompressed for that, because even with --rsyncable one changed row alters a large block of zstd's output.
fetch_dump_changes() {
    local plain=${2%.zst}
    zstd --decompress --stdout "$(dump_file "$STATE/copy" "$1")" >"$plain"
    on_other nice "$PROGRAM" stage-dump "$1" "$(stat -c %s "$plain")"
    rsync --ignore-times --compress --remove-source-files --rsh "${SSH[*]}" "$(other_path "$STATE/outgoing.sql")" "$plain"
    zstd --quiet <"$plain" >"$2"
}

# A whole dump is streamed, and needs no space on the other server. So it also works with a full or read-only disk there,
# which is why a takeover tries nothing else.
fetch_dump() {
    if [[ ! -v locks[takeover] && -e $(dump_file "$STATE/copy" "$1") ]]; then
        attempt fetch_dump_changes "$1" "$2"
        rm -f "${2%.zst}"
        ((!has_succeeded)) || return 0

        warn "could not fetch only the changes of $1, so the whole dump is sent."
        on_other rm -f "$STATE/outgoing.sql" || true
    fi
    on_other nice "$PROGRAM" dump "$1" | cat >"$2"
}

# Fetches the other server's dumps to the directory $1. A failure earns a pause too.
fetch_dumps() {
    local database began=$SECONDS
    for database in "${databases[@]}"; do
        attempt fetch_dump "$database" "$(dump_file "$1" "$database")"
        echo $(($(uptime_seconds) + PAUSE_FACTOR * (SECONDS - began))) >"$RUN/pause-until"
        ((has_succeeded)) || fail "could not fetch a dump of $database from $OTHER"
        zstd --quiet --test "$(dump_file "$1" "$database")"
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
        attempt restore_dump "$database" "$(dump_file "$1" "$database")"
        ((has_succeeded)) || fail "could not restore $database. The copy is unchanged, so correct the error above and try again"
        rm "$STATE/restoring-$database"
        sync "$STATE"
    done
}

# --- The active server's part of a copy

free_bytes() { df --block-size=1 --output=avail "$STATE" | tail -n 1; }
directory_identities() { stat -c '%i:%W:%n' "$@"; }
# Another volume at the same place has another root directory. A device's name may change at each boot.
directory_mount() { echo "mount of $1: $(directory_identities "$(findmnt -n -o TARGET --target "$1" | tail -n 1)")"; }

# Each marker has a stamp, which rises whenever a takeover replaces this server's data, or the data moves.
data_stamp() { grep -soP '^stamp \K\d+$' "$STATE/marked" || echo 1; }

# The application's user could have put a link there, which root must not follow.
write_marker() { rm -f "$1/$MARKER" && dd of="$1/$MARKER" conv=excl,fsync status=none <<<"$2"; }

mark_data() {
    local directory
    for directory in "${directories[@]}"; do write_marker "$directory" "$1" || return; done
    sync "${directories[@]}"
    for directory in "${directories[@]}"; do directory_mount "$directory"; done >"$STATE/marked.new"
    printf '%s\n' "stamp $1" "${directories[@]}" "$(directory_identities "${directories[@]}")" >>"$STATE/marked.new" &&
        mv "$STATE/marked.new" "$STATE/marked"
}

mark_newer_data() { mark_data "$(highest $(($(data_stamp) + 1)) "$(date +%s)")"; }

# If a volume was not mounted during a takeover, its next mount hides the site's data behind what this server had before.
# Data that has moved to a volume gets a new stamp, or a boot without that volume would serve what the move has left behind.
require_newest_data() {
    local directory stamp has_moved='' is_marked=yes
    for directory in "${directories[@]}"; do
        grep -qsF "mount of $directory: " "$STATE/marked" || { is_marked='' && continue; }
        [[ -e $directory/$MARKER ]] || is_marked=''
        # A deploy may remove the marker too, but changes no mount, and must not cost the site.
        grep -qxF "$(directory_mount "$directory")" "$STATE/marked" || { [[ -e $directory/$MARKER ]] && has_moved=yes; } ||
            fail "$directory has lost its marker: is a volume missing, or a wrong one mounted? If not, create $MARKER there"
        stamp=$(grep -saxE -m 1 --devices=skip '[1-9][0-9]{0,17}' "$directory/$MARKER") || continue
        ((stamp >= $(data_stamp))) || fail "$directory has data from before the last takeover or move." \
            "Is a volume missing, or does one hide the newer data? To use the old data, empty the file $MARKER there"
    done
    [[ -z $has_moved || -z $is_marked ]] || mark_newer_data || true
}

# A deploy from a fresh checkout renews the time of every file, but keeps the subdirectories.
has_contents_from_before_marker() {
    [[ -z $(find "$1" -type f ! -newer "$STATE/marked" -print -quit) ]] || return 0

    # A birth time of 0 means that the file system does not know.
    [[ -n $(find "$1" -mindepth 1 -maxdepth 1 -type d -exec stat --format %W {} + |
        awk -v marked="$(stat --format %Y "$STATE/marked")" '$1 > 0 && $1 < marked') ]]
}

# A deploy with `rsync --delete` or `git clean` removes the marker. Unlike a lost volume, it leaves the same directory,
# with some of its old contents.
restore_marker() {
    [[ -d $1 ]] && grep -qsxF "$(directory_identities "$1")" "$STATE/marked" || return 1
    has_contents_from_before_marker "$1" && write_marker "$1" "$(data_stamp)"
}

# A volume that is not mounted must not replace a good copy, even if the application has filled its directory anew.
require_data() {
    local directory file database
    [[ ${STANDBY_CONFIG:-$(config_checksum)} == "$(config_checksum)" ]] ||
        fail "$CONFIG names different data on the two servers: run \`standby set-up\` on the active one"

    require_newest_data
    for directory in "${directories[@]}"; do
        # An empty marker is the operator's word for this data. Without a stamp, it would still pass after later takeovers.
        if [[ -f $directory/$MARKER && ! -s $directory/$MARKER ]]; then write_marker "$directory" "$(data_stamp)" || continue; fi
        if [[ -e $directory/$MARKER ]] || restore_marker "$directory"; then continue; fi
        ! grep -qsxF "$directory" "$STATE/marked" ||
            fail "$directory has lost its marker: is a volume missing? Only if the data is complete, create $directory/$MARKER"
        [[ -d $directory && -n $(ls -A "$directory") ]] ||
            fail "$directory is missing or empty: check $(place_of DATA), where several directories stand in parentheses." \
                "If that is right, create $directory/$MARKER"
    done
    for file in "${sqlite_files[@]}"; do
        [[ -f $file && ! -L $file ]] || fail "$file is no regular file: check $(place_of SQLITE)"
    done

    require_database_servers
    for database in "${databases[@]}"; do
        [[ -n $(db tables "$database") ]] || fail "$database is missing or has no tables: check $(place_of DATABASE)"
    done
}

snapshot_sqlite_file() {
    (($(free_bytes) > 2 * $(stat -c %s "$1"))) || fail "$STATE has too little space for a copy of $1"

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

# Writes a dump of the database $1 for rsync. The last one had $2 bytes. It may take only half of the free space, because
# a full disk would stop the site.
stage_dump() {
    local room
    lock dump
    rm -f "$STATE/outgoing.sql"
    room=$(($(free_bytes) / 2))
    ((room > $2)) || fail "$STATE has too little space for a dump of $1"

    trap 'rm -f "$STATE/outgoing.sql"' EXIT
    db dump "$1" | (ulimit -c 0 -f $((room / 1024)) && cat >"$STATE/outgoing.sql")
    trap - EXIT
}

# --- Copies

other_path() { if [[ $OTHER == *:* ]]; then echo "[$OTHER]:$1"; else echo "$OTHER:$1"; fi; }

# Copies the other server's path $1 into the directory $2. Further arguments are for rsync.
fetch_path() {
    local vanished_files=24
    rsync --archive --hard-links --acls --xattrs --protect-args --modify-window=-1 --rsh "${SSH[*]}" \
        --timeout "$remote_timeout" "${@:3}" "$(other_path "$1")" "$2/" || (($? == vanished_files))
}

fetch() { fetch_path "$1/" "${@:2}"; }

# Fetches $2, which is the directory $1 of DATA or its snapshots, to $3. Further arguments are for rsync.
# A container knows its files' owners only by number, and the two servers may give that number different names.
fetch_data() {
    local volume parent inner=()
    if is_in_volume "$1"; then
        fetch "${@:2}" --numeric-ids
        return
    fi

    while IFS= read -r volume; do
        if [[ $volume == "$1"/* ]] && ! is_in_volume "${volume%/*}"; then inner+=("${volume#"$1"}"); fi
    done < <(known_volumes)
    fetch "${@:2}" "${inner[@]/#/--exclude=}"

    for volume in "${inner[@]}"; do
        parent=$(realpath "$3")${volume%/*}
        [[ -e $parent ]] || continue
        # The application's user could swap a directory for a link, through which root would then write on this server.
        [[ $(realpath "$parent") == "$parent" ]] || fail "$1$volume has moved behind a link during the copy: try again"
        fetch_path "$2/.$volume" "${@:3}" --numeric-ids --relative --no-implied-dirs --ignore-missing-args
    done
}

# A copy has the directories of DATA as data, data1, data2 and so on. Prints the place of $1 in the last copy,
# or in the copy $2, or fails.
copy_of() {
    # A copy from picored 0.8 has one directory, and no list.
    local copy=$STATE/${2:-copy} index copied=("${directories[0]}")
    [[ -e $copy ]] || return 1
    [[ ! -e $copy/directories ]] || mapfile -t copied <"$copy/directories"
    for index in "${!copied[@]}"; do
        if [[ ${copied[index]} == "$1" ]]; then echo "$copy/data${index#0}" && return; fi
    done
    return 1
}

require_other_data() {
    local reason status=0 refused=1
    reason=$(on_other "env STANDBY_CONFIG=$(config_checksum) $PROGRAM require-data 2>&1") || status=$?
    ((status != 0)) || return 0

    # Without a finding, `status` and the alert would say only that the copy is late.
    if ((status == refused)) && [[ ! -v locks[takeover] ]]; then fail_with_findings "no copy was made: ${reason##*$'\n'}"; fi
    fail "$OTHER cannot send its data${reason:+: $reason}"
}

# Three symlinks name copies: `copy` the last one, `good` the last without a finding, and `tried` the last that was
# restored. This points the link $1 at the same copy as the link $2.
link_copy() { ln -sfn "$(realpath "$STATE/$2")" "$STATE/$1"; }

has_older_good_copy() { [[ -e $STATE/good && ! $STATE/good -ef $STATE/copy ]] && (($(<"$STATE/good/term") > $(own_term))); }

remove_unused_copies() {
    local directory
    for directory in "$STATE"/copy.*; do
        [[ $directory -ef $STATE/copy || $directory -ef $STATE/good || $directory -ef $STATE/tried ]] || rm -rf "$directory"
    done
}

# The site is about to continue with older data, so the last copy has writes that may exist nowhere else.
preserve_copy() {
    local kept
    kept=$STATE/newer.until-$(date --reference "$STATE/copy/term" +%FT%T)
    [[ ! $kept/term -ef $STATE/copy/term ]] || return 0

    rm -rf "$STATE/copy.kept"
    cp --archive --link "$STATE/copy/." "$STATE/copy.kept"
    mv --no-target-directory --backup=numbered "$STATE/copy.kept" "$kept"
    sync --file-system "$kept"
    echo "The copy with the later writes is saved in $kept."
}

# Both servers record the number of the copy $1, so a server that is restored from a snapshot has a lower one than the copy.
# A new term for each copy would do that too, but failed copies could then outbid a forced takeover.
number_copy() {
    local source=$other_term:$other_serial serial=$((other_serial + 1))
    # A virtual machine is rolled back within seconds, and ssh then connects again without an error.
    ask_other
    [[ $other_term:$other_serial == "$source" ]] ||
        fail "no copy was made, because $OTHER has stopped answering or was restored meanwhile"

    # This fails on a read-only disk, whose data is still worth a copy.
    on_other "ln -sfn $serial $STATE/serial && sync $STATE" || serial=$other_serial
    echo "$serial" >"$1/serial"
}

# Runs fetch_data again until a pass finds no change. Otherwise an index that the application rewrites during a pass could
# name a file that the copy lacks. A directory that changes in every pass, as with a log, must not hide the others' changes
# or delay the copy, so it stops counting after a few passes. A site that never rests gets the last pass.
fetch_until_settled() {
    local pass changed busy deadline=$((SECONDS + MAX_PASSES_SECONDS))
    for ((pass = 2; pass <= MAX_PASSES && SECONDS < deadline; pass++)); do
        # The directories of the changed files. A directory's own time also changes with each journal of SQLite.
        changed=$(fetch_data "$@" --delete --out-format '%i /%n' | LC_ALL=C sed -nE 's|^.{12}(.*/)[^/]+$|\1|p' | without_repeats)
        busy=$(grep -axFf <(echo "${busy-$changed}") <<<"$changed") || true
        if [[ -z $changed ]] || { ((pass >= MIN_BUSY_PASSES)) && [[ $changed == "$busy" ]]; }; then return; fi
    done
}

# Copies the other server's directory $1 to $3, with the snapshots in $2 instead of its SQLite databases.
copy_directory() {
    local file previous options=()
    if previous=$(copy_of "$1"); then options+=(--link-dest "$previous"); fi

    ((${#sqlite_files[@]} == 0)) || fetch_data "$1" "$2" "$3" "${options[@]}"
    for file in "${sqlite_files[@]}"; do
        [[ $file == "$1"/* ]] || continue
        [[ -f $3${file#"$1"} ]] || fail "$OTHER sent no $file: run \`standby set-up\` there"
        options+=("--exclude=${file#"$1"}"{,-wal,-shm,-journal})
    done
    fetch_data "$1" "$1" "$3" "${options[@]}"
    fetch_until_settled "$1" "$1" "$3" "${options[@]}"
}

# The symlink `copy` moves to the new directory only when all of that is on disk.
copy_data() (
    require_other_data
    ((!is_other_rolled_back)) || preserve_copy
    update_volumes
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
    fetch_timer_stamps "$new"
    # The data may have vanished during the copy.
    require_other_data
    number_copy "$new"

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

require_newer_other() {
    [[ $other_role == active ]] || fail "no copy was made, because $OTHER is $other_role"
    if ((other_term >= $(own_term))) && ! is_other_behind_copy; then return; fi

    fail_with_findings "no copy was made, because $OTHER has older data, as after a restore. Run \`standby take-over --force\` \
on the server whose data the site should use."
}

# The timer runs this on both servers.
copy() {
    require_setup
    lock data
    ask_other
    if is_active && ((other_term < $(own_term))); then
        guard_application
        return
    fi

    become_standby
    require_newer_other
    if [[ ${1:-} == --if-due ]] && ! is_copy_due; then return; fi
    copy_data
    copy_certificates
    review_copy

    flock --unlock "${locks[data]}"
    require_stopped_application
    report_success
}

# --- Bind mounts of the data

# Each mount that has a replaced directory as its source, as its target, options and source within the file system.
mounts_of_replaced_data() {
    findmnt --json --list --output TARGET,VFS-OPTIONS,FSROOT |
        jq -r '.filesystems[] | select(.fsroot // "" | contains(".until-")) | [.target, ."vfs-options", .fsroot] | @tsv'
}

# Mounts $1 on $2 with the options $3, instead of what is there.
renew_bind_mount() {
    # The application's user could have put a link there, through which root would mount any directory.
    if [[ ! -e $1 || $(realpath "$1") != "$1" ]]; then
        warn "$2 still shows this server's previous data, because $1 is missing or a link. Mount it again."
        return
    fi

    umount --lazy "$2"
    mount --bind --options "$3" "$1" "$2"
}

# A bind mount follows its source through a rename, so new uploads would land in the replaced directory, which no copy has.
renew_bind_mounts() {
    local target options root ending inner directory
    mounts_of_replaced_data | while IFS=$'\t' read -r target options root; do
        ending=.until-${root##*.until-}
        inner=${ending#"${ending%%/*}"}
        for directory in "${directories[@]}"; do
            [[ $target -ef $directory$ending ]] || continue
            renew_bind_mount "$(realpath "$directory")$inner" "$target" "$options"
        done
    done
}

# --- Takeovers

# A takeover stages each directory beside the one that it replaces, and the dumps in $STATE/incoming.
remove_staged_data() { rm -rf "${directories[@]/%/.incoming}" "$STATE/incoming"; }

# The application keeps running during this pass, so a full disk is found before it costs any visit.
stage_live_data() {
    local directory previous
    require_other_data
    if has_newer_copy; then update_volumes; else copy_data; fi
    for directory in "${directories[@]}"; do
        previous=$(copy_of "$directory") || true
        fetch_data "$directory" "$directory" "$directory.incoming" ${previous:+--copy-dest "$previous"}
    done
}

stage_final_writes() {
    local directory
    mkdir "$STATE/incoming"
    fetch_dumps "$STATE/incoming"
    for directory in "${directories[@]}"; do
        fetch_data "$directory" "$directory" "$directory.incoming" --delete
    done
    fetch_timer_stamps "$STATE/incoming"
    require_other_data
}

stage_last_copy() {
    local directory database copied
    echo "Continuing from the copy of $(copy_time "$chosen_copy"). Later writes remain on $OTHER."
    if [[ $chosen_copy == copy && -e $RUN/findings ]]; then sed 's/^/Warning: /' "$RUN/findings" >&2; fi
    remove_staged_data
    for database in "${databases[@]}"; do
        zstd --quiet --test "$(dump_file "$STATE/$chosen_copy" "$database")" ||
            fail "the copy has no dump of $database. To take over without it, remove it from DATABASE in $CONFIG"
    done
    ln -s "$chosen_copy" "$STATE/incoming"
    for directory in "${directories[@]}"; do
        copied=$(copy_of "$directory" "$chosen_copy") ||
            fail "the copy has no $directory. To take over without it, remove it from DATA in $CONFIG"
        cp --archive --no-target-directory "$copied" "$directory.incoming"
    done
}

# The databases come first, because a restore fails more easily than a rename.
install_staged_data() {
    local directory now
    drop_trial_databases
    restore_databases "$STATE/incoming"
    install_timer_stamps "$STATE/incoming"
    sync --file-system "${directories[@]/%/.incoming}"

    now=$(date +%FT%T)
    for directory in "${directories[@]}"; do
        if [[ -e $directory ]]; then
            mv --no-target-directory "$directory" "$directory.until-$now"
            echo "This server's previous data is now in $directory.until-$now."
        fi
        mv --no-target-directory "$directory.incoming" "$directory"
    done
    renew_bind_mounts
    mark_newer_data
    sync --file-system "${directories[@]}"
}

# Two running applications would each take writes that the other lacks, so even --force does not skip this.
stop_other() {
    local remote_timeout=$((remote_timeout ? MAX_STOP_SECONDS : 0))
    echo "Stopping ${units[*]} on $OTHER. If this is interrupted, run \`standby take-over\` on either server."
    [[ $other_role != active ]] || other_role=stopping
    on_other "$PROGRAM" become-standby ||
        fail "$OTHER answers, but cannot stop $SERVICE. Switch that server off, and run \`standby take-over --force\`"
    [[ $other_role != stopping ]] || other_role=stopped
}

# Somebody who forces a takeover has given up on the other server, and a way back must not turn round again.
is_planned() { [[ -z $force && -z ${STANDBY_WAY_BACK:-} ]]; }

wait_for_other_jobs() { if is_planned; then on_other "$PROGRAM" wait-for-jobs; fi; }

# The way back is a whole takeover, so it brings along what the application or its workers have written here.
go_back() {
    local remote_timeout=$((remote_timeout ? MAX_START_SECONDS + MAX_ANSWER_SECONDS : 0))
    echo "The takeover has failed, so $OTHER starts $SERVICE again." >&2
    # Otherwise the cleanup would go back a second time.
    other_role=restarted
    flock --unlock "${locks[takeover]}"
    on_other env STANDBY_WAY_BACK=yes "$PROGRAM" take-over "$@"
}

# If a takeover fails after it has stopped the application, the other server's data is still complete.
clean_up_takeover() {
    set +e
    if [[ -L $STATE/incoming && $chosen_copy == copy ]] && has_older_good_copy; then
        echo "To continue from the last good copy, of $(copy_time good), run \`standby take-over --force --last-good\`." >&2
    fi
    remove_staged_data
    if [[ $other_role == stopped ]] && ! is_active; then go_back; fi
    disconnect
}

# Ctrl-C makes ssh and rsync fail, which --force would otherwise take for a broken server.
interrupt_takeover() {
    echo "Interrupted. This server is $(own_state | cut -d : -f 1)." >&2
    [[ $other_role != stopping ]] || other_role=stopped
    exit 130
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

use_good_copy() {
    has_older_good_copy || fail "this server has no good copy that is older than its last one: leave out --last-good"
    chosen_copy=good
    preserve_copy
    use_last_copy
}

require_force() {
    [[ -z $force ]] || return 0
    has_newer_copy || fail "$1. To continue with this server's older data instead, add --force"
    fail "$1. To continue from the copy of $(copy_time) instead, add --force"
}

# Even with --force, no write is given up while the other server can still send it.
use_other_data() {
    become_standby
    ((!is_other_rolled_back)) || preserve_copy
    [[ -n $force ]] || require_stopped_application
    if is_planned && [[ $other_role == active ]]; then review_switchover; fi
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
    wait_for_other_jobs
    stop_other
    # cron may have started another one in between.
    wait_for_other_jobs
    attempt stage_final_writes
    if ((!has_succeeded)); then
        require_force "could not fetch the last writes from $OTHER"
        stage_last_copy
    fi
    install_staged_data
}

# If this server was restored from a snapshot in which it was the standby, only the other's copy has the latest writes.
# Alerts then advise --force on "the standby", which both servers are, so --force does not skip this.
require_no_newer_copy_there() {
    local term
    [[ $other_role == standby ]] || return 0
    term=$(on_other "cat $STATE/copy/term 2>/dev/null || echo 0" | tail -n 1) || [[ -n $force ]]
    ((term > $(highest "$(own_term)" "$(copy_term)" "$other_term"))) || return 0

    fail "only the copy on $OTHER has the latest writes, so run \`standby take-over --force\` there." \
        "To give those writes up, switch that server off, and use --force here"
}

# If the application has failed because its database died, this server cannot send its data either. It stops its workers
# itself, because the other server may be unable to log in here.
force_way_back() {
    is_active || return 1
    become_standby
    go_back --force
}

# The web server also runs on the standby, so it may not have loaded the settings that are on the disk now, or have died.
reload_web_server() {
    [[ -n ${WEB_SERVER:-} ]] || return 0
    if [[ -z $(measure_web_server "$WEB_SERVER") ]]; then start_web_server && return; fi
    systemctl reload-or-restart "$WEB_SERVER" || warn "$WEB_SERVER has not loaded its settings: see \`journalctl -u $WEB_SERVER\`"
}

start_or_go_back() {
    remove_staged_data
    rm -f "$STATE/failed-start"
    reload_web_server
    attempt start_application
    ((!has_succeeded)) || return 0

    if [[ $other_role == stopped ]] && is_planned; then
        touch "$STATE/failed-start" || true
        go_back || force_way_back ||
            fail "the way back has failed too. Correct the error above, and run \`standby take-over --force\` on $OTHER"
        fail "the application did not work here, and runs on $OTHER again. See \`journalctl -u $SERVICE\`"
    fi
    [[ $other_role != unreachable ]] ||
        fail "this server is active, but the application does not work. Correct that, and start ${units[*]}"
    fail "this server is active, but the application does not work. Correct that, or take over on $OTHER again"
}

# With a revoked token or without a majority, picored cannot change the record, and the site stays down.
report_takeover() {
    if wait_until "$MAX_ANSWER_SECONDS" is_in_record; then
        echo "$HOSTNAME is active. Visitors follow within the TTL of $SITE."
        return
    fi
    warn "$HOSTNAME is active, but $SITE does not lead here yet. picored says:"
    picored status --check >&2 || true
}

take_over() {
    # These are not local, because the cleanup needs them.
    force=${1:-} chosen_copy=copy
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
        require_no_newer_copy_there
    fi

    # A copy from a broken server can hang for ever.
    if ! lock data --wait 5; then
        systemctl stop standby-copy
        lock data --wait 5 || fail "\`standby copy\` is running in another terminal: end it, and try again"
    fi
    remove_staged_data
    trap clean_up_takeover EXIT
    trap interrupt_takeover INT

    if [[ ${2:-} == --last-good ]]; then
        use_good_copy
    elif ((other_term > $(own_term))) && ! is_other_behind_copy; then
        use_other_data
    elif has_newer_copy; then
        require_force "$OTHER has lost its data, or its latest writes"
        use_last_copy
    else
        use_own_data
    fi

    is_active || stop_stray_web_server
    become_active
    start_or_go_back
    if [[ $other_role == unreachable ]]; then ask_again_soon; else on_other systemctl start --no-block standby-copy || true; fi
    report_takeover
}

# --- Checks of one server

# Files come and go while the application runs, which is no failure.
find_in_data() { find "${directories[@]}" "$@" 2>/dev/null || true; }

check_server() {
    local program unit directory mount
    for program in rsync jq ${sqlite_files[0]:+sqlite3} ${databases[0]:+zstd}; do
        command -v "$program" >/dev/null || fail "install $program"
    done
    for unit in "${units[@]}" $(timer_services); do
        systemctl cat "$unit" >/dev/null || fail "install $unit, or correct $(place_of SERVICE)"
    done
    [[ -z $CERTIFICATES ]] || systemctl cat "${WEB_SERVER:-}" >/dev/null ||
        fail "install the web server, or correct $(place_of WEB_SERVER)"
    require_database_servers
    # Without its input, a restore would succeed and leave no database.
    if is_database_in_container && [[ $(in_database_container cat <<<probe) != probe ]]; then
        fail "$(place_of DATABASE_COMMAND) must pass input and output unchanged: use \`compose exec -T\` or \`exec -i\`"
    fi

    if is_in_data "$STATE" || is_in_data "$CONFIG"; then
        fail "DATA must not include $STATE or $CONFIG: name the application's own directories"
    fi
    for directory in "${directories[@]}"; do
        [[ ! -L $directory ]] || fail "a takeover renames $directory, so $(place_of DATA) must name the target of that symlink"
        [[ ! -f $directory ]] || fail "$directory is a file, but $(place_of DATA) names directories"
    done
    while read -r mount; do
        ! is_in_data "$mount" ||
            fail "a takeover cannot rename the mount point $mount, so $(place_of DATA) must name directories within or beside it"
    done < <(findmnt --list --noheadings --output TARGET)
    on_other true || fail "root cannot log in to $OTHER: make \`sudo ssh $OTHER true\` work without a prompt"
}

is_sqlite_file() {
    local header
    LC_ALL=C read -r -d '' -n 15 header 2>/dev/null <"$1" && [[ $header == 'SQLite format 3' ]]
}

# The SQLite databases among the files in DATA that pass these tests of find. bash needs seconds to open thousands of
# uploads, so it gets only files that consist of whole pages, from batches in which `head` has seen a database.
sqlite_files_in_data() {
    local file
    # shellcheck disable=SC2016 # These are the arguments of sh.
    find_in_data -type f "$@" -printf '%s %p\0' |
        LC_ALL=C awk -v RS='\0' '$1 % 512 == 0 { sub(/^[0-9]+ /, ""); printf "%s%c", $0, 0 }' |
        xargs -0 --no-run-if-empty --max-args 250 \
            sh -c 'if head -q -c 15 "$@" 2>/dev/null | grep -qaF SQLite; then printf "%s\0" "$@"; fi' sh |
        while IFS= read -r -d '' file; do
            if is_sqlite_file "$file"; then printf '%s\0' "$file"; fi
        done
}

# A library's table or a developer's db.sqlite3 is copied like any other file.
is_sqlite_file_unused() {
    [[ ! -e $1-wal && ! -e $1-journal && -z $(find "$1" -mtime -7) ]] &&
        [[ -z $(find -L /proc/[0-9]*/fd -maxdepth 1 -samefile "$1" -print -quit 2>/dev/null) ]]
}

# An unlisted database can be a backup or a visitor's upload, so only an empty list is refused.
check_databases_are_listed() {
    local file name
    while IFS= read -r -d '' file; do
        name=${file#"${directories[0]}"/}
        if [[ " ${sqlite_files[*]} " == *" $file "* ]]; then
            check_journal_mode "$file"
        elif [[ -n ${sqlite_files[*]} ]] || is_sqlite_file_unused "$file"; then
            warn "if the application writes ${name@Q}, add it to SQLITE."
        else
            fail "${name@Q} is a SQLite database: add it to $(place_of SQLITE)"
        fi
    done < <(sqlite_files_in_data)
}

# Byte 18 of a SQLite database is 2 if it has a write-ahead log.
has_write_ahead_log() { [[ $(od -A n -t u1 -j 18 -N 1 "$1" 2>/dev/null) == *' 2' ]]; }

check_journal_mode() {
    ! has_write_ahead_log "$1" || return 0
    warn "each copy blocks the application's writes to $1, because it has no write-ahead log (WAL). To turn that on:
  sudo sqlite3 -cmd '.timeout 30000' ${1@Q} 'PRAGMA journal_mode = WAL'"
}

find_sqlite_problems() {
    local file times
    for file in "${sqlite_files[@]}"; do
        has_write_ahead_log "$file" || notice "journal $file" "each copy blocks writes to $file. Turn on its write-ahead log."
    done

    sqlite_files_in_data -mtime -7 -size +1 | while IFS= read -r -d '' file; do
        [[ " ${sqlite_files[*]} " != *" $file "* ]] || continue
        # An upload or a nightly backup is written only once, right after its creation.
        times=$(stat -c '%Y %W' "$file" 2>/dev/null) || continue
        [[ -s $file-wal ]] || ((${times% *} - ${times#* } > 60)) || continue
        notice "sqlite $file" "the SQLite database $file is in use, so its copy may be unreadable. Add it to SQLITE."
    done
}

# The directory in /proc of each process of a database server, also in containers.
database_processes() {
    { grep -slxE 'mariadbd|mysqld|postgres|postmaster|mongod' /proc/[0-9]*/comm || true; } | sed 's|/comm$||'
}

running_database_servers() {
    local process
    for process in $(database_processes); do cat "$process/comm" 2>/dev/null || true; done |
        sed -E 's/^(mariadb|mysql)d$/\1/; s/^post(gres|master)$/postgresql/; s/^mongod$/mongodb/' | sort -u
}

# The directories in DATA in which a database server runs. A container knows them under another path, so inodes are compared.
live_database_directories() {
    local processes process file open
    processes=$(database_processes)
    [[ -n $processes ]] || return 0

    find_in_data \( -name postmaster.pid -o -name ibdata1 -o -name mongod.lock \) -print0 | while IFS= read -r -d '' file; do
        for process in $processes; do
            for open in "$process/cwd/${file##*/}" "$process"/fd/*; do
                if [[ $open -ef $file ]]; then echo "${file%/*}" && break 2; fi
            done
        done
    done
}

describe_live_database() {
    echo "a database server runs in $1, so its copy may not start." \
        "Keep it out of DATA, and set DATABASE, for a container also DATABASE_COMMAND."
}

# A standby that already copies such files must still get its upgrade, because a doubtful copy is better than none.
refuse_live_database_files() {
    local directory
    while IFS= read -r directory; do
        is_already_copied "$directory" || fail "$(describe_live_database "$directory") See \`picored help standby\`"
    done < <(live_database_directories)
}

is_already_copied() {
    local marked
    is_active || return 1
    # picored 0.8 kept no list.
    [[ -e $STATE/marked ]] || return 0
    mapfile -t marked <"$STATE/marked"
    is_within "$1" "${marked[@]}"
}

# Each database of those servers, in the form that DATABASE takes, or only the kind if root cannot list them.
local_databases() {
    local kind
    for kind in $(running_database_servers); do
        db list "$kind:" 2>/dev/null | sed "/^$TRIAL_DATABASE$/d; s/^/$kind:/" || echo "$kind"
    done
}

check_databases() {
    local database conversions found
    if [[ -z ${DATABASE[*]:-} && -n $(running_database_servers) && -z $(live_database_directories) ]]; then
        found=$(local_databases | paste -s -d ' ')
        fail "a database server runs here, and a takeover would leave its data behind. Found: ${found:-no databases}
Name the application's database in $CONFIG, as DATABASE=mariadb:NAME, mysql:NAME or postgresql:NAME.
If it runs in a container, also set DATABASE_COMMAND: see \`picored help standby\`.
If the application does not need it copied, set DATABASE=none."
    fi
    for database in "${databases[@]}"; do
        conversions=$(db conversions "$database")
        [[ -z $conversions ]] ||
            fail "a dump cannot copy all tables of $database consistently. Convert them in \`sudo ${database%%:*}\`:
$conversions"
    done
}

# For a missing name, rsync falls back to the owner's number, which can belong to somebody else there.
inspect_owners() {
    local directory volume kind id owner skipped=()
    while IFS= read -r volume; do skipped+=(-path "$volume" -prune -o); done < <(known_volumes)
    for directory in "${directories[@]}"; do
        if is_in_volume "$directory"; then skipped+=(-path "$directory" -prune -o); fi
    done

    # find would look up the names again for each file.
    find_in_data "${skipped[@]}" -printf 'user %U\ngroup %G\n' | without_repeats | while read -r kind id; do
        owner=$("measure_$kind" "$id")
        [[ -z $owner ]] || fact "$kind" "$owner"
    done
}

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

# --- The settings of the packages behind SERVICE and WEB_SERVER
#
# Each server lists how those settings differ from what the packages have shipped, and the standby compares the two lists.
# A security update replaces shipped files with shipped files, so it changes neither list.

has_dpkg() { command -v dpkg-query >/dev/null; }

# Prints the package and the path of each file that matches these arguments of grep. `dpkg-query --search` would take five
# times as long, after each copy.
packaged_files() {
    { grep --no-messages --with-filename --line-regexp "$@" /var/lib/dpkg/info/*.list || true; } |
        sed -E 's|^[^:]*/||; s/(:[^.]+)?\.list:/ /'
}

# The unit file and the program of each service. A package may know them with or without /usr.
service_files() {
    local service unit_file program
    for service in $(all_services) ${WEB_SERVER:+"$WEB_SERVER"}; do
        unit_file=$(unit_property "$service" FragmentPath)
        echo "/lib/systemd/system/${unit_file##*/}"
        unit_property "$service" ExecStart | started_programs | while IFS= read -r program; do
            program=$(type -P "$program") || continue
            echo "$program"
            realpath "$program"
        done
    done | sed -E 's|^(/usr)?(/.*)|\2\n/usr\2|'
}

# Prints the entries of /etc that are the own trees of those files' packages, each after every package that puts files there.
#
# A tree is a package's own if the package is named after it, or if no other package has it. So an unrelated tool's file in
# /etc/default or /etc/logrotate.d raises no alarm. The second round adds the trees of modules: libapache2-mod-php8.2 is
# named after /etc/apache2, and brings /etc/php.
own_trees() {
    local packages
    has_dpkg || return 0
    packages=$(packaged_files --fixed-strings --file <(service_files) | cut -d ' ' -f 1 | paste -s -d ' ')

    packaged_files --extended-regexp '/etc/[^/]+' | awk -v packages="$packages" '
        function is_named_after(package, tree) { return index(package, substr(tree, length("/etc/") + 1)) }

        { package[NR] = $1; tree[NR] = $2; sharers[$2]++ }
        END {
            split(packages, names)
            for (it in names) is_related[names[it]] = 1

            for (round = 1; round <= 2; round++) {
                for (it in tree) {
                    if (!is_related[package[it]]) continue
                    if (sharers[tree[it]] == 1 || is_named_after(package[it], tree[it])) is_own[tree[it]] = 1
                }
                for (it in tree) if (is_own[tree[it]] && is_named_after(package[it], tree[it])) is_related[package[it]] = 1
            }
            for (it in tree) if (is_own[tree[it]]) print package[it], tree[it]
        }'
}

# The files in the trees $1 as the packages have shipped them, in the format of md5sum. Some, such as php.ini, are
# installed through ucf, and unknown to dpkg.
shipped_checksums() {
    [[ -n $1 ]] || return 0
    {
        dpkg-query --show --showformat '${Conffiles}\n' | awk 'length($2) == 32 { print $2 "  " $1 }'
        cat /var/lib/ucf/hashfile 2>/dev/null || true
    } | grep -E "  ($(cut -d ' ' -f 2 <<<"$1" | paste -s -d '|'))(/|\$)" || true
}

# Prints a value and the path of each link in the trees $1, and of each file that is new, changed or deleted.
changed_files() {
    local trees shipped path
    mapfile -t trees < <(cut -d ' ' -f 2 <<<"$1" | sort -u)
    shipped=$(shipped_checksums "$1")
    find "${trees[@]}" -type l -printf '%l\t%p\n' 2>/dev/null || true
    find "${trees[@]}" -type f -exec md5sum {} + 2>/dev/null | grep -avxFf <(echo "$shipped") | sed 's/  /\t/' || true

    while read -r _ path; do
        [[ -z $path || -e $path || -L $path ]] || printf 'deleted\t%s\n' "$path"
    done <<<"$shipped"
}

# picored writes these on each server by itself, and with different contents.
managed_files() {
    cat /etc/picored.toml /etc/picored.d/*.toml 2>/dev/null | sed -nE "s/^[^#]*\bpath *= *[\"']([^\"']+).*/\1/p" || true
}

# What editors, package upgrades, picored and takeovers leave beside a file.
is_leftover() { [[ $1 == *@(~|.sw[op]|.dpkg-*|.ucf-*|.picored-*|.until-*|.incoming?(/*)) ]]; }

# What an operator keeps before an edit. nginx loads each file in sites-enabled, whatever its name.
is_backup() {
    [[ $1 != *-enabled/* && ${1##*/} == @(*.@(bak|backup|old|orig|save)*([-._0-9])|*.@(conf|ini)+([-._0-9])|'#'*'#') ]]
}

# Prints the records for the trees $1.
inspect_settings() {
    local packages managed package version value path
    [[ -n $1 ]] || return 0
    mapfile -t packages < <(cut -d ' ' -f 1 <<<"$1" | sort -u)

    # A tree in DATA arrives with a takeover, but the code of its modules does not.
    package_versions "${packages[@]}" | while read -r package version; do record setting package "$package" "$version"; done

    managed=$(managed_files)
    changed_files "$1" | while IFS=$'\t' read -r value path; do
        if is_copied "$path" || is_leftover "$path" || is_backup "$path" || has_line "$managed" "$path"; then continue; fi
        record setting file "$path" "$value"
    done
}

# The value of the setting with the kind $2 and the name $3 among the records $1.
setting_value() { grep -aF -m 1 "$(record setting "$2" "$3" '')" <<<"$1" | cut -f 4 || true; }

# Runs on the standby, with the active server's records $1. A setting that only the standby has counts too, because the
# application would get it with a takeover.
compare_settings() {
    local here there differing kind name
    has_dpkg || return 0
    # The script of picored 0.10 sends none.
    there=$(grep -a '^setting' <<<"$1") || return 0
    here=$(inspect_settings "$(own_trees)")

    # Packages come first, because an alert has only the first finding, and a missing package explains its missing links.
    differing=$(printf '%s\n' "$here" "$there" | LC_ALL=C sort --reverse | uniq --unique | cut -s -f 2,3 | uniq)
    while IFS=$'\t' read -r kind name && [[ -n $kind ]]; do
        report_difference "$kind" "$name" "$(setting_value "$here" "$kind" "$name")" "$(setting_value "$there" "$kind" "$name")"
    done <<<"$differing"
}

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

# --- The review after each copy: would a takeover work?
#
# Checks print records, which are lines with tabs between their fields:
#
#   fault   KEY  TEXT        an obstacle to a takeover, whose key is usually -
#   notice  KEY  TEXT        the same, but it may be intended, so `set-up` accepts it with a warning
#   fact    KIND NAME VALUE  something on the active server, for the standby to compare with its own
#   setting KIND NAME VALUE  the same, but from a list that both servers make
#   use     UNIT DIRECTORY   a directory of DATA that a service or cron uses on the active server
#
# The findings are the texts of all faults, and of the notices that are not accepted. Every upgrade runs `set-up`, so a
# notice about data is accepted only if the operator has named that data.

readonly DATA_KEY='^(outside|redis|sqlite) (.+)'

# A visitor can choose the name of an upload, and must not be able to forge a record with it.
record() {
    local IFS=$'\t' fields=("${@//[[:cntrl:]]/ }")
    printf '%s\n' "${fields[*]}"
}

fault() { record fault - "$1"; }
notice() { record notice "$1" "$2"; }
fact() { record fact "$1" "$2" "$("measure_$1" "$2" </dev/null)"; }

# Runs a check with which `set-up` refuses, and turns its refusal into a fault. Sets has_succeeded.
as_fault() {
    local is_reviewing=yes text
    text=$(
        attempt "$1"
        echo "$has_succeeded"
    )
    has_succeeded=${text: -1} text=${text%%?($'\n')?}
    ((has_succeeded)) || fault "$HOSTNAME: ${text:-a check has failed: run \`standby set-up\` to see why}"
}

# Runs on the active server.
inspect() {
    local trees directory
    remember_properties
    trees=$(own_trees)
    as_fault check_server
    as_fault check_databases
    live_database_directories | while IFS= read -r directory; do fault "$(describe_live_database "$directory")"; done
    find_sqlite_problems
    find_redis
    find_unlisted_databases
    find_named_data "$(application_users)"
    find_stray_jobs

    fact services SERVICE
    fact cron jobs
    [[ -z $(guarded_cron_jobs) ]] || fact cron_daemon state
    if has_separate_web_server && [[ -n $(measure_web_server "$WEB_SERVER") ]]; then fact web_server "$WEB_SERVER"; fi
    inspect_owners
    inspect_code "$(shipped_checksums "$trees")"
    inspect_settings "$trees"
    inspect_uses
    inspect_containers
}

compare_database_versions() {
    local database here there
    for database in "${databases[@]}"; do
        here=$(database_version "$database")
        there=$(on_other "$PROGRAM" database-version "$database")
        [[ $here == "$there" ]] ||
            fault "$OTHER has $there, but $HOSTNAME has $here, so a takeover may fail to restore. Upgrade the older one."
    done
}

# The other checks cannot know every reason for which the application does not start here.
find_failed_start() {
    local time
    [[ -e $STATE/failed-start ]] || return 0
    time=$(date --reference "$STATE/failed-start" '+%F %T %Z')
    notice "start $time" "the application did not work on $HOSTNAME at $time. Correct that, and switch over again."
}

# A copy needs space only for the changes, but a takeover puts all data beside the directories that it replaces.
find_lack_of_space() {
    local directory copied parent mount size free
    local -A needed
    for directory in "${directories[@]}"; do
        parent=$(dirname "$directory")
        if ! copied=$(copy_of "$directory") || [[ ! -d $parent ]]; then continue; fi

        mount=$(df --output=target "$parent" | tail -n 1)
        size=$(du --summarize --block-size=1M "$copied" | cut -f 1)
        needed[$mount]=$((${needed[$mount]:-0} + size))
    done

    for mount in "${!needed[@]}"; do
        free=$(df --block-size=1M --output=avail "$mount" | tail -n 1)
        ((free >= ${needed[$mount]})) || fault "a takeover needs ${needed[$mount]} MiB in $mount on $HOSTNAME, but only \
$((free)) MiB are free. Make room there, perhaps by deleting what earlier takeovers have kept as *.until-*."
    done
}

# Prints the faults and notices of both servers, and the line `inspected` if the active one has looked for data outside the copy.
inspect_both() {
    local records fields
    as_fault check_server
    ((has_succeeded)) || return 0
    compare_database_versions
    find_stray_jobs
    find_failed_start
    find_lack_of_space

    records=$(on_other nice "$PROGRAM" inspect && echo inspected) ||
        fault "the checks on $OTHER have failed. Run \`standby set-up\` there to see why."
    while IFS=$'\t' read -r -a fields; do
        case ${fields[0]:-} in
        fact) compare_fact "${fields[1]}" "${fields[2]}" "${fields[3]:-}" </dev/null ;;
        use) compare_use "${fields[1]}" "${fields[2]}" </dev/null ;;
        fault | notice | inspected) record "${fields[@]}" ;;
        esac
    done <<<"$records"
    compare_settings "$records"
}

# Warns of the records $1, and lists their notices for is_accepted. The other server needs that when it becomes the standby.
accept_notices() {
    awk -F '\t' 'NF > 1 && !seen[$3]++ { print "Warning: " $3 }' <<<"$1" >&2
    awk -F '\t' '$1 == "notice" { print $2 }' <<<"$1" >"$STATE/accepted"
    send_file "$STATE/accepted" 600 <<<"$(<"$STATE/accepted")"
}

without_repeats() { awk '!seen[$0]++'; }

is_accepted() {
    if [[ $1 =~ $DATA_KEY ]]; then set -- "${BASH_REMATCH[2]}" left-behind; fi
    grep -qsxF -e "$1" "$STATE/${2:-accepted}"
}

# Runs on the active server, and adds the paths in the arguments to the list of data that takeovers may lose.
choose_data_to_leave() {
    local type key text answer records='' list=$STATE/left-behind
    printf '%s\n' "${@%/}" >>"$list" && sort -u -o "$list" "$list"
    [[ ! -t 0 || ! -t 2 ]] || records=$(inspect </dev/null)
    while IFS=$'\t' read -r -u 3 type key text; do
        if [[ $type != notice ]] || is_accepted "$key" || [[ ! $key =~ $DATA_KEY ]]; then continue; fi
        read -r -p "Warning: $text"$'\n'"Or may every takeover lose the data in ${BASH_REMATCH[2]}? [y/N]: " answer || break
        [[ ${answer,,} != y?(es) ]] || echo "${BASH_REMATCH[2]}" >>"$list"
    done 3<<<"$records"
    send_file "$list" 600 <<<"$(<"$list")"
}

findings_in() {
    local type key text
    while IFS=$'\t' read -r type key text; do
        [[ $type != fault ]] || echo "$text"
        if [[ $type != notice ]] || is_accepted "$key"; then continue; fi
        if [[ $key =~ $DATA_KEY ]]; then
            echo "$text If it may be lost, run \`standby set-up --leave-behind $(printf %q "${BASH_REMATCH[2]}")\`."
        else
            echo "$text If this is intended, \`standby set-up\` accepts it."
        fi
    done <<<"$1" | without_repeats
}

# `status` shows the accepted notices among the records $1 for as long as they apply.
record_accepted() {
    local type key text
    while IFS=$'\t' read -r type key text; do
        if [[ $type == notice ]] && is_accepted "$key"; then echo "$text"; fi
    done <<<"$1" | without_repeats >"$RUN/warnings"
}

# A difference between the servers may be the very reason for a switchover. So only data that would stay behind prevents it,
# and a dead web server, which would keep a working site down until the way back.
review_switchover() {
    local records findings
    start_web_server
    records=$(attempt inspect_both)
    has_line "$records" inspected ||
        fail "could not look for data that the copy lacks. To take over anyway, add --force"$'\n'"$(findings_in "$records")"

    findings=$(findings_in "$(awk -F '\t' -v key="$DATA_KEY" '$2 ~ key' <<<"$records")")
    [[ -z $findings ]] || fail "$findings To take over without that data, add --force"

    findings=$(findings_in "$(sed -n '/^fault\tweb_server\t/p' <<<"$records")")
    [[ -z $findings ]] || fail "$findings The application stays on $OTHER."
    findings_in "$records" | sed 's/^/Warning: /' >&2
}

beat() { if systemctl --quiet is-active picored; then picored beat standby-copy "$@"; fi; }

report_success() {
    rm -f "$RUN/findings" "$RUN/failing-since"
    beat
}

# A deploy reaches one server before the other, so picored hears of the findings $1 only after a grace, or after $2 s.
fail_with_findings() {
    echo "$1" >"$RUN/findings"
    [[ -s $RUN/failing-since ]] || uptime_seconds >"$RUN/failing-since"
    if (($(uptime_seconds) - $(<"$RUN/failing-since") >= ${2:-$GRACE_SECONDS})); then
        beat --fail --reason "${1%%$'\n'*}"
    elif [[ $(APP=standby-copy check_state 2>/dev/null) == up ]]; then
        # With slow copies the last beat would expire first, and the alert would lack the reason.
        beat
    fi
    fail "$1"
}

review_copy() {
    local records findings schema
    records=$(inspect_both)
    # An upgrade without `set-up` must not raise an alarm about differences that the operator has always known.
    [[ -e $STATE/accepted ]] || accept_notices "$records"
    record_accepted "$records"
    findings=$(findings_in "$records")
    [[ -z $findings ]] || fail_with_findings "$findings"

    if ((${#databases[@]} > 0)); then
        schema=$(schema_checksum)
        if ! is_schema_tried "$schema" || ! is_trial_recent; then require_trial "$schema"; fi
    fi
    link_copy good copy
    remove_unused_copies
}

require_trial() {
    # The daily trial of a large database would otherwise make the beat late.
    if is_schema_tried "$1" && [[ $(check_state 2>/dev/null) != up ]]; then beat; fi

    run_trial "$1"
    ((has_succeeded)) ||
        fail_with_findings "$HOSTNAME cannot restore ${databases[*]}. Correct the error that \`standby copy\` shows there."
}

# The standby's part of the setup.
prove_copy() {
    local records
    lock data
    ask_other
    require_newer_other
    update_volumes
    # A web server that lacks them does not start, and would be reported as dead.
    copy_certificates
    records=$(inspect_both)
    accept_notices "$records"
    record_accepted "$records"

    copy_data
    ((${#databases[@]} == 0)) || try_restore
    if [[ -n $(findings_in "$records") ]]; then
        findings_in "$records" | tee "$RUN/findings" | sed '1i picored will report that standby-copy fails, because:' >&2
        return
    fi

    link_copy good copy
    flock --unlock "${locks[data]}"
    require_stopped_application
    report_success
}

# The file $1 of this server, and on the active one also that of the standby.
read_report() {
    cat "$1" 2>/dev/null || true
    if is_active && [[ $other_role == standby ]]; then on_other cat "$1" 2>/dev/null || true; fi
}

status() {
    local remote_timeout=$MAX_ANSWER_SECONDS
    require_setup
    ask_other
    echo "$HERE (this server): $(own_state | cut -d : -f 1)"
    echo "$OTHER: $other_role"
    if has_newer_copy; then echo "last copy: $(copy_time)"; fi
    if [[ -e $RUN/findings ]] && has_older_good_copy; then echo "last good copy: $(copy_time good), in $STATE/good"; fi

    read_report "$RUN/findings" | sed 's/^/problem: /'
    read_report "$RUN/warnings" | sed 's/^/accepted: /'
}

# --- Other sites that use a service of the application
#
# The services in SERVICE never run on the standby. If another site shares one, as with PHP-FPM, that site goes down too.

# The socket files of the service $1 with the links to them, and its ports as :NUMBER.
listening_addresses() {
    local processes address
    processes=$(unit_processes "$1" | sed 's/.*/pid=&,/')
    [[ -n $processes ]] || return 0
    command -v ss >/dev/null || fail "install ss, from the package iproute2 or iproute"

    ss --no-header --listening --numeric --processes --tcp --unix | { grep -F "$processes" || true; } |
        while read -r _ _ _ _ address _; do
            if [[ $address == *:+([0-9]) ]]; then echo ":${address##*:}"; fi
            if [[ $address == /* ]]; then find -L "$address" /run -maxdepth 2 -samefile "$address" 2>/dev/null || true; fi
        done
}

# The config of the web server $1, without comments and with one statement in a line. Each file begins with `#` and its path.
web_statements() {
    find -L "/etc/$1" -name '*-available' -prune -o -type f \
        -exec sed --separate -E -e '1i #' -e '1F; s/#.*|\r//g; s/\{([^ }{]+)\}/\1/g; s/[;}{]/&\n/g' {} + 2>/dev/null || true
}

# Prints the names, or else the file, of each site of the web server $1 that may use an address with the pattern $2, apart from
# the application's own. That one has the name $SITE. If none has, it is the only site without a name that uses the address.
# A site can get the address from elsewhere in its file, from a file without sites, or from an upstream or snippet that it names.
sites_using() {
    web_statements "$1" | awk -v server="$1" -v pattern="($2)([^0-9]|\$)" -v own="${SITE,,}" '
        $0 == "#" { getline file; depth = site = is_naming = 0; heading = upstream = ""; next }
        { words = " " tolower($0) " "; gsub(/[^a-z0-9._*-]+/, " ", words) }
        !site && !depth && NF { heading = heading words }
        { is_caddy_site = server == "caddy" && !depth && /\{$/ && heading ~ /[^ ]/ && $1 !~ /^\(/ }
        is_caddy_site || tolower($0) ~ /^[ \t]*(server[ \t]*\{?$|<virtualhost)/ {
            site = NR; outer = depth; file_of[site] = file; has_site[file] = 1; names[site] = is_caddy_site ? heading : ""
        }
        tolower($1) ~ /^server_?(name|alias)$/ { is_naming = 1; sub(/^ [^ ]+/, "", words) }
        is_naming { names[site] = names[site] words; is_naming = server == "nginx" && !/;$/ }
        $1 ~ /^(upstream$|\()/ { upstream = words; sub(/^ upstream/, "", upstream) }
        $0 ~ pattern { uses[site ? site : file] = 1; if (!site && upstream) upstreams[upstream] = 1 }
        site { text[site] = text[site] words }
        /[{}]$/ { depth += /\{$/ ? 1 : -1; heading = "" }
        /\}$/ && depth <= outer || tolower($1) ~ /^<\/virtualhost/ { site = 0 }
        END {
            for (it in uses) if (!(it in file_of) && !(it in has_site)) is_shared = 1
            for (site in file_of) {
                if (index(names[site], " " own " ")) { has_own = 1; continue }
                for (it in upstreams) if (index(text[site], it)) uses[site] = 1
                if (!is_shared && !(site in uses) && !(file_of[site] in uses)) continue
                gsub(/ (_|https?|[0-9]+) /, " ", names[site])
                if (names[site] ~ /[a-z.]/) print names[site]; else unnamed[++count] = file_of[site]
            }
            if (has_own || count > 1) for (it in unnamed) print unnamed[it]
        }' | tr -s ' ' '\n' | sed -E '/^[0-9]*$/d'
}

# Runs on both servers, before the other one has a config. So it gets SITE as $1, and then the services.
list_other_sites() {
    local SITE=$1 service addresses server pattern names
    for service in "${@:2}"; do
        # An earlier setup has taken this service from the other sites already.
        [[ ! -e $UNITS/$service.d/standby.conf ]] || continue
        addresses=$(listening_addresses "$service" | paste -s -d '|')
        [[ -n $addresses ]] || continue

        names=$(for server in apache2 caddy httpd nginx; do
            systemctl --quiet is-active "$server" || continue
            # A web server takes all its own sites down with it, but of another one only those that it answers for.
            if [[ $service == "$server.service" ]]; then pattern=.; else pattern=$addresses; fi
            sites_using "$server" "$pattern"
        done | sort -u | paste -s -d ' ')
        [[ -z $names ]] || echo "  $service on $HOSTNAME: $names"
    done
}

require_no_other_sites() {
    local services sites
    mapfile -t services < <(all_services)
    sites=$(
        list_other_sites "$SITE" "${services[@]}"
        on_other "$PROGRAM" list-other-sites "$SITE" "${services[@]}"
    )
    [[ -z $sites ]] || fail "other sites may use a service in SERVICE, and would be down whenever their server is the standby:
$sites
Nothing was stopped. Give the application a service of its own: see \`picored help standby\`.
If those sites may stop, run \`standby set-up --stop-other-sites\`."
}

# --- Setup

# If the check passed without the application, picored could send visitors to the standby.
try_check() {
    local has_failed='' triggers=''
    check_state >/dev/null || fail "picored does not check $APP: start picored, or correct $(place_of APP)"
    wait_for_check up || fail "the check of $APP fails: see \`picored why $APP\`"

    echo "Stopping $SERVICE until picored's check notices, for at most $MAX_CHECK_SECONDS s."
    echo "The site is down meanwhile, so expect an alert and its all-clear."
    trap 'control_units start; disconnect' EXIT
    systemctl stop "${sockets[@]}" "$SERVICE"
    if wait_for_check down; then has_failed=yes; fi
    if systemctl --quiet is-active "$SERVICE"; then triggers=$(systemctl show --value --property TriggeredBy "$SERVICE"); fi
    attempt require_database_servers 2>/dev/null
    control_units start
    trap disconnect EXIT

    ((has_succeeded)) || fail "the database stops together with $SERVICE, but a switchover dumps it after that." \
        "Let $SERVICE start and stop only the application: see \`picored help standby\`"
    [[ -z $triggers ]] || fail "$triggers has started $SERVICE again. List it too, as in SERVICE=(${units[*]} $triggers)"
    [[ -n $has_failed ]] ||
        fail "the check of $APP passes without $SERVICE. Check a page that needs the application: see \`picored help checks\`"
    wait_for_check up || fail "the check of $APP still fails: see \`picored why $APP\`"
}

write_file() {
    mkdir -p "$(dirname "$1")"
    printf '%s\n' "# Written by \`standby set-up\`." "${@:2}" >"$1.new"
    mv "$1.new" "$1"
}

install_start_conditions() {
    local service socket command wanted
    for service in $(all_services); do
        command="$PROGRAM may-start" wanted=(network-online.target)
        if [[ $service == "$SERVICE" ]]; then wanted+=("${sockets[@]}"); else command+=" $service"; fi
        # systemd starts the unit if the condition's exit status is in SuccessExitStatus, where many units have 1.
        write_file "$UNITS/$service.d/standby.conf" \
            '[Unit]' "Wants=${wanted[*]}" 'After=network-online.target' \
            '[Service]' "ExecCondition=+/bin/sh -c '$command || exit 113'"
    done

    # After a boot of the standby, a socket would take the port from the saved pages, and keep trying to start its service.
    for socket in "${sockets[@]}"; do
        write_file "$UNITS/$socket.d/standby.conf" '[Unit]' "ConditionPathExists=!$STATE/is-standby"
    done
}

# A unit that has left SERVICE could otherwise not start on the standby, and no takeover would start it either.
release_former_units() {
    local guarded file unit starter
    guarded=$(all_services && printf '%s\n' "${sockets[@]}")
    for file in "$UNITS"/*.{service,socket}.d/standby.conf; do
        unit=$(basename "${file%.d/*}")
        if has_line "$guarded" "$unit" || ! grep -qsE "may-start|$STATE/is-standby" "$file"; then continue; fi
        rm "$file"
        if is_active; then continue; fi

        for starter in "$unit" $(unit_property "$unit" TriggeredBy); do
            [[ $(systemctl is-enabled "$starter" 2>/dev/null) == enabled ]] || continue
            warn "$starter has left SERVICE, and will start on the standby $HOSTNAME at its next boot. To prevent that, run there:
  sudo systemctl disable --now $starter"
        done
    done
}

install_files() {
    local unit
    install_start_conditions
    release_former_units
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

    # The standby's own directories get a marker too, so that they count as old after its first takeover.
    mkdir -p "${directories[@]}"
    mark_data "$(data_stamp)"
    systemctl daemon-reload
    control_units --quiet enable
    systemctl --quiet enable --now standby-copy.timer
    if systemctl --quiet is-active picored; then picored reload >/dev/null; fi
}

# A package's files are the same on both servers, so only a few links to them are listed.
list_outward_links() {
    local link target own=() packaged=()
    while IFS= read -r -d '' link; do
        target=$(realpath --canonicalize-missing "$link") || continue
        if is_copied "$target"; then continue; fi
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
            is_listed_database "$item" || echo "  the database $item"
        done
        uncopied_paths | while IFS= read -r item; do
            is_from_package "$item" ||
                echo "  $item, which the application needs. Put it into DATA, or change it on both servers"
        done
        list_outward_links
    } | sed '1i In particular, the copy lacks:'
    has_dpkg || warn "without dpkg, the modules of the application and of the web server, and their settings in /etc," \
        "are not compared. Change them on both servers."
}

set_up() {
    local may_stop_sites='' left_behind=()
    while (($# > 0)); do
        case $1:${2:-} in
        --stop-other-sites:*) may_stop_sites=yes && shift ;;
        --leave-behind:[!-]*) left_behind+=("$2") && shift 2 ;;
        *) usage >&2 && exit 2 ;;
        esac
    done

    lock takeover --nonblock || fail "a takeover or a setup is already running"
    check_server
    require_idle_other
    if is_active; then
        ((other_term < $(own_term))) || fail "$OTHER has taken over: run this there"
    elif [[ -L $STATE/state ]] || on_other test -L "$STATE/state"; then
        fail "this server is not active: run this on the active one, after \`standby take-over\` if there is none"
    elif [[ $(dns_addresses | only_server) == "$OTHER" ]]; then
        fail "$SITE leads to $OTHER: run this there, because that server has the data"
    fi
    refuse_live_database_files
    require_data
    check_databases
    check_databases_are_listed
    [[ -z $CERTIFICATES || -d $CERTIFICATES ]] || fail "$CERTIFICATES is missing: correct $(place_of CERTIFICATES)"

    # shellcheck disable=SC2094 # The file is written on the other server.
    send_file "$PROGRAM" 755 <"$PROGRAM"
    # As soon as a standby has the new config, its timer stops each unit in SERVICE.
    [[ -n $may_stop_sites ]] || require_no_other_sites
    sed -e "s/^HERE=.*/HERE=$OTHER/" -e "s/^OTHER=.*/OTHER=$HERE/" "$CONFIG" | send_file "$CONFIG" "$(stat -L -c %a "$CONFIG")"
    on_other "$PROGRAM" check-server
    [[ ! -e $PAGES_SETTINGS ]] || "$PAGES_PROGRAM" install-other
    choose_data_to_leave "${left_behind[@]}"

    if ! is_active; then
        try_check
        become_active
    fi
    touch "$ACTIVE_FLAG"
    install_files
    on_other "$PROGRAM" install-files
    on_other "$PROGRAM" become-standby
    # A unit that is new in SERVICE may have run only there. An application that is stopped on purpose stays stopped.
    if systemctl --quiet is-active "$SERVICE"; then control_units start; fi
    on_other "$PROGRAM" prove-copy
    list_contents
}

case $* in
set-up | 'set-up '* | status | take-over | 'take-over --force' | 'take-over --force --last-good' | copy) ;;
is-active) if ((EUID == 0)); then set -- may-run-jobs; else exec test -e "$ACTIVE_FLAG"; fi ;;
# For systemd and the other server.
may-start | become-standby | require-data | snapshot-databases | check-server | install-files) ;;
'copy --if-due' | try-restore | 'dump '* | 'database-version '* | 'list-other-sites '*) ;;
revision | inspect | list-volumes | wait-for-jobs | prove-copy | 'may-start '* | 'stage-dump '*) ;;
help | --help | -h) usage && exit ;;
*) usage >&2 && exit 2 ;;
esac

((EUID == 0)) || fail "run this with sudo"
cd /
[[ $1 == list-other-sites ]] || read_config
(umask 077 && mkdir -p "$STATE" "$RUN")
trap disconnect EXIT
"${1//-/_}" "${@:2}"
