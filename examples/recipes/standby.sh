#!/bin/bash
# Runs an application on one of two servers, and keeps a copy of its data on the other: see `picored help standby`.
#
# Each takeover begins a term, whose number is higher than all before it. A server records the last term in which it was
# active, and a copy records the term in which it was made. The data with the highest term is the site's data.
# Every command can be interrupted and repeated.
set -euo pipefail
shopt -s inherit_errexit
umask 022
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin

readonly PROGRAM=/usr/local/bin/standby CONFIG=/etc/standby.conf UNITS=/etc/systemd/system
readonly STATE=/var/lib/standby RUN=/run/standby
readonly SSH=(ssh -o BatchMode=yes -o ConnectTimeout=5 -o ServerAliveInterval=5 -o ControlPath=none)
readonly MAX_CHECK_SECONDS=60

usage() {
    cat <<'END'
Usage: standby COMMAND

  set-up             set up both servers; run it on the server that has the data
  status             show which server is active, and the time of the last copy
  take-over          move the application to this server, and lose no write
  take-over --force  if the other server is dead, continue from the last copy
  copy               fetch a copy now, as a timer does every minute
  is-active          exit with 0 only on the active server
END
}

fail() {
    echo "standby on $HOSTNAME: $*" >&2
    exit 1
}

read_config() {
    local key database
    [[ -f $CONFIG ]] || fail "$CONFIG is missing: see \`picored help standby\`"
    # shellcheck source=examples/recipes/standby.conf
    source "$CONFIG"

    for key in SITE APP HERE OTHER SERVICE; do
        [[ ${!key:-} =~ ^[[:alnum:]][[:alnum:]@:._-]*$ ]] || fail "set $key in $CONFIG to one name or address"
    done
    [[ ${DATA:-} == /?* ]] || fail "set DATA in $CONFIG to an absolute path"
    for database in "${SQLITE[@]}"; do
        # rsync gets these names as patterns, which must match exactly.
        [[ /$database/ != *@(//|/./|/../|[*?[\\])* ]] || fail "SQLITE in $CONFIG needs plain paths within DATA: $database"
    done
    SERVICE=${SERVICE%.service}.service DATA=${DATA%/} CERTIFICATES=${CERTIFICATES:-}
}

# --- The state of both servers

# The state is the text of a symlink, which changes atomically and even on a full disk.
persist_state() {
    ln -sfn "$1:$2" "$STATE/state"
    sync "$STATE"
}

own_state() { readlink "$STATE/state" || echo standby:0; }
own_term() { own_state | cut -d : -f 2; }
is_active() { [[ $(own_state) == active:* ]]; }
copy_term() { cat "$STATE/copy/term" 2>/dev/null || echo 0; }
copy_time() { date --reference "$STATE/copy/term" '+%F %T %Z'; }
highest() { printf '%s\n' "$@" | sort -n | tail -n 1; }
on_other() { "${SSH[@]}" -n "$OTHER" "$@"; }
dns_addresses() { getent --service dns ahosts "$SITE" | cut -d ' ' -f 1; }

require_setup() { [[ -L $STATE/state ]] || fail "run \`standby set-up\` on the server that has the data first"; }

# Sets other_role to active, standby or unreachable, and sets other_term.
ask_other() {
    local answer
    answer=$(timeout 20 "${SSH[@]}" -n "$OTHER" "readlink $STATE/state || echo standby:0") || answer=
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
    rm -f "$STATE/replaced-in-dns"
    touch "$RUN/took-over"
}

# The state comes first, so that nothing can start the application again.
become_standby() {
    persist_state standby "$(own_term)"
    systemctl stop "$SERVICE"
}

# Holds the lock $1 until the script ends. Further arguments are for flock.
lock() {
    local descriptor
    exec {descriptor}>"$RUN/$1.lock"
    flock "${@:2}" "$descriptor"
}

# Each server takes its own lock before it tests the other's, so two takeovers cannot both get past this.
require_idle_other() {
    on_other "mkdir -p $RUN && flock --nonblock $RUN/takeover.lock true" ||
        fail "a takeover or a setup is running on $OTHER, or OTHER in $CONFIG is this server"
    ask_other
    [[ $other_role != unreachable ]] || fail "$OTHER has stopped answering: try again"
}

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
    rm -f "$RUN/start-pending"
}

# --- Copies

# Copies the other server's directory $1 to $2. Further arguments are for rsync.
fetch() {
    local host=$OTHER vanished_files=24
    [[ $host != *:* ]] || host=[$host]
    rsync --archive --hard-links --acls --xattrs --protect-args --modify-window=-1 --rsh "${SSH[*]}" \
        "${@:3}" "$host:$1/" "$2/" || (($? == vanished_files))
}

# A volume that is not mounted must not replace a good copy.
require_data() {
    local database
    [[ -d $DATA && -n $(ls -A "$DATA") ]] || fail "$DATA is missing or empty: check DATA in $CONFIG"
    for database in "${SQLITE[@]}"; do
        [[ -f $DATA/$database && ! -L $DATA/$database ]] || fail "$DATA/$database is no regular file: check SQLITE in $CONFIG"
    done
}

# Runs on the active server, because a plain copy of a database in use can be unreadable.
snapshot_databases() {
    local database free
    require_data
    lock snapshot
    trap 'rm -f "$STATE"/partial.db*' EXIT
    rm -rf "$STATE/databases" "$STATE"/partial.db*
    mkdir "$STATE/databases"

    for database in "${SQLITE[@]}"; do
        free=$(df --block-size=1 --output=avail "$STATE" | tail -n 1)
        ((free > 2 * $(stat -c %s "$DATA/$database"))) || fail "$STATE has too little space for a copy of $database"

        # Without the transaction, each write would make the backup start again.
        sqlite3 -bail -readonly -cmd '.timeout 30000' "$DATA/$database" \
            'BEGIN; SELECT count(*) FROM sqlite_master' ".backup $STATE/partial.db" >/dev/null
        chown --reference "$DATA/$database" "$STATE/partial.db"
        chmod --reference "$DATA/$database" "$STATE/partial.db"
        mkdir -p "$(dirname "$STATE/databases/$database")"
        mv "$STATE/partial.db" "$STATE/databases/$database"
    done
}

remove_unused_copies() {
    local directory
    for directory in "$STATE"/copy.*; do
        [[ $directory -ef $STATE/copy ]] || rm -rf "$directory"
    done
}

# The symlink `copy` moves to the new directory only when all of that is on disk.
copy_data() {
    local new database options=()
    remove_unused_copies
    trap remove_unused_copies EXIT
    new=$(mktemp -d "$STATE/copy.XXXXXX")
    echo "$other_term" >"$new/term"
    [[ ! -e $STATE/copy ]] || options+=(--link-dest "$STATE/copy/data")

    # Databases come first, so that the copy has the files which their rows name.
    on_other "$PROGRAM" snapshot-databases
    fetch "$STATE/databases" "$new/data" "${options[@]}"
    for database in "${SQLITE[@]}"; do
        [[ -f $new/data/$database ]] || fail "$OTHER sent no $database: run \`standby set-up\` there"
        options+=("--exclude=/$database"{,-wal,-shm,-journal})
    done
    fetch "$DATA" "$new/data" "${options[@]}"

    sync --file-system "$new"
    ln -sfn "$new" "$STATE/copy"
    sync "$STATE"
}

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
        copy_data
        copy_certificates
    fi

    if systemctl --quiet is-active picored; then picored beat standby-copy; fi
}

# --- Takeovers

# The application keeps running during the first pass, so a full disk is found before it costs any visit.
stage_live_data() {
    local options=(--delete)
    [[ ! -e $STATE/copy ]] || options+=(--copy-dest "$STATE/copy/data")
    on_other "$PROGRAM" require-data
    copy_certificates
    fetch "$DATA" "$DATA.incoming" "${options[@]}"

    echo "Stopping $SERVICE on $OTHER. If this is interrupted, run \`standby take-over\` on either server."
    on_other "$PROGRAM" become-standby
    fetch "$DATA" "$DATA.incoming" --delete
}

stage_last_copy() {
    echo "Continuing from the copy of $(copy_time). Later writes remain on $OTHER, in $DATA."
    cp --archive --no-target-directory "$STATE/copy/data" "$DATA.incoming"
}

# Replaces the data with what the function $1 stages beside it.
replace_data() {
    local kept
    become_standby
    rm -rf "$DATA.incoming"
    trap 'rm -rf "$DATA.incoming"' EXIT
    "$1"
    sync --file-system "$DATA.incoming"

    if [[ -e $DATA ]]; then
        kept=$DATA.until-$(date +%FT%T)
        mv --no-target-directory "$DATA" "$kept"
        echo "This server's previous data is now in $kept."
    fi
    mv --no-target-directory "$DATA.incoming" "$DATA"
    sync --file-system "$DATA"
}

take_over() {
    local force=${1:-}
    require_setup
    lock takeover --nonblock || fail "a takeover or a setup is already running"
    check_state >/dev/null || fail "DNS would not follow, because picored does not check $APP here"

    ask_other
    if [[ $other_role == unreachable ]]; then
        [[ -n $force ]] || fail "$OTHER does not answer. If it is dead, switch it off and run \`standby take-over --force\`"
    else
        require_idle_other
    fi
    lock data

    if ((other_term > $(own_term) && other_term >= $(copy_term))); then
        replace_data stage_live_data
    elif (($(copy_term) > $(own_term))); then
        [[ -n $force ]] || fail "$OTHER has lost its data. To continue from the copy of $(copy_time), add --force"
        replace_data stage_last_copy
    else
        (($(own_term) > 0)) || fail "this server has no copy of the data yet"
        require_data
        echo "Continuing with this server's own data, because it has no newer copy."
    fi

    [[ $other_role != active ]] || on_other "$PROGRAM" become-standby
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
    if (($(copy_term) > $(own_term))); then echo "last copy: $(copy_time)"; fi
}

# --- Setup

check_server() {
    local program
    for program in rsync jq ${SQLITE[0]:+sqlite3}; do
        command -v "$program" >/dev/null || fail "install $program"
    done
    systemctl cat "$SERVICE" >/dev/null || fail "install the application, or correct SERVICE in $CONFIG"
    if [[ -L $DATA ]] || mountpoint -q "$DATA"; then
        fail "a takeover renames $DATA, so DATA in $CONFIG must not be a symlink or a mount point"
    fi
    on_other true || fail "root cannot log in to $OTHER: make \`sudo ssh $OTHER true\` work without a prompt"
}

# An unlisted database can be a backup or a visitor's upload, so only an empty list is refused.
check_databases_are_listed() {
    local file
    while IFS= read -r -d '' file; do
        cmp --silent --bytes 15 "$DATA/$file" <<<'SQLite format 3' || continue
        [[ -n ${SQLITE[*]} ]] || fail "${file@Q} is a SQLite database: add it to SQLITE in $CONFIG"
        [[ " ${SQLITE[*]} " == *" $file "* ]] || echo "Warning: if the application writes ${file@Q}, add it to SQLITE." >&2
    done < <(find "$DATA" -type f -printf '%P\0')
}

# If the check passed without the application, picored could send visitors to the standby.
try_check() {
    local has_failed=
    check_state >/dev/null || fail "picored does not check $APP: start picored, or correct APP in $CONFIG"
    wait_for_check up || fail "the check of $APP fails: see \`picored why $APP\`"

    echo "Stopping $SERVICE until picored's check notices, for at most $MAX_CHECK_SECONDS s."
    trap 'systemctl start "$SERVICE"' EXIT
    systemctl stop "$SERVICE"
    if wait_for_check down; then has_failed=yes; fi
    systemctl start "$SERVICE"
    trap - EXIT

    [[ -n $has_failed ]] ||
        fail "the check of $APP passes without $SERVICE. Check a page that needs the application: see \`picored help checks\`"
    wait_for_check up || fail "the check of $APP still fails: see \`picored why $APP\`"
}

write_file() { printf '%s\n' "# Written by \`standby set-up\`." "${@:2}" | install -D -m 644 /dev/stdin "$1"; }

install_files() {
    write_file "$UNITS/$SERVICE.d/standby.conf" \
        '[Unit]' 'Wants=network-online.target' 'After=network-online.target' \
        '[Service]' "ExecCondition=+$PROGRAM may-start"
    write_file "$UNITS/standby-copy.service" \
        '[Service]' 'Type=oneshot' "ExecStart=$PROGRAM copy" 'SyslogLevel=notice' 'LogLevelMax=notice'
    write_file "$UNITS/standby-copy.timer" \
        '[Timer]' 'OnActiveSec=10s' 'OnUnitInactiveSec=1min' 'AccuracySec=1s' \
        '[Install]' 'WantedBy=timers.target'
    write_file /etc/picored.d/standby.toml \
        '[[app]]' "name = \"$APP\"" 'mode = "primary"' \
        '[[app]]' 'name = "standby-copy"' 'check = { ttl = "5m" }'

    mkdir -p "$(dirname "$DATA")"
    systemctl daemon-reload
    systemctl --quiet enable "$SERVICE"
    systemctl --quiet enable --now standby-copy.timer
    if systemctl --quiet is-active picored; then picored reload; fi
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
    check_databases_are_listed
    [[ -z $CERTIFICATES || -d $CERTIFICATES ]] || fail "$CERTIFICATES is missing: correct CERTIFICATES in $CONFIG"

    "${SSH[@]}" "$OTHER" "install /dev/stdin $PROGRAM" <"$PROGRAM"
    sed -e "s/^HERE=.*/HERE=$OTHER/" -e "s/^OTHER=.*/OTHER=$HERE/" "$CONFIG" |
        "${SSH[@]}" "$OTHER" install -m 644 /dev/stdin "$CONFIG"
    on_other "$PROGRAM" check-server

    if ! is_active; then
        try_check
        become_active
    fi
    install_files
    on_other "$PROGRAM" install-files
    on_other "$PROGRAM" become-standby
    on_other "$PROGRAM" copy
    echo "$HOSTNAME is active, and $OTHER has a copy."
}

case $* in
set-up | status | take-over | 'take-over --force' | copy | is-active) ;;
# For systemd and the other server.
may-start | become-standby | require-data | snapshot-databases | check-server | install-files) ;;
help | --help | -h) usage && exit ;;
*) usage >&2 && exit 2 ;;
esac

((EUID == 0)) || fail "run this with sudo"
cd /
read_config
install -d -m 700 "$STATE" "$RUN"
"${1//-/_}" "${@:2}"
