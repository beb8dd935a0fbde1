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
