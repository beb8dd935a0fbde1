# --- The state of both servers

# The state is the text of a symlink, which changes atomically and even on a full disk.
persist_state() { ln -sfn "$1:$2" "$STATE/state" && sync "$STATE" && rm -f "$RUN/state"; }

own_state() { readlink "$RUN/state" || readlink "$STATE/state" || echo standby:0; }
own_term() { own_state | cut -d : -f 2; }
is_active() { [[ $(own_state) == active:* ]]; }
copy_term() { cat "$STATE/copy/term" 2>/dev/null || echo 0; }
has_newer_copy() { (($(copy_term) > $(own_term))); }
copy_time() { date --reference "$STATE/copy/term" '+%F %T %Z'; }
highest() { printf '%s\n' "$@" | sort -n | tail -n 1; }
on_other() { timeout --foreground "$remote_timeout" "${SSH[@]}" -n "$OTHER" "$@"; }
dns_addresses() { getent --service dns ahosts "$SITE" | cut -d ' ' -f 1; }

require_setup() { [[ -L $STATE/state ]] || fail "run \`standby set-up\` on the server that has the data first"; }

# Sets other_role to active, standby or unreachable, and sets other_term.
ask_other() {
    local answer remote_timeout=$MAX_ANSWER_SECONDS
    answer=$(on_other "readlink $RUN/state || readlink $STATE/state || echo standby:0") || answer=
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
    rm -f "$STATE/replaced-in-dns" "$STATE"/restoring-* "$RUN/pause-until"
    touch "$RUN/took-over"
}

# The state comes first, so that nothing can start the application again. With a read-only disk it lasts only until the
# next boot, after which may_start finds out about the takeover.
become_standby() {
    persist_state standby "$(own_term)" || ln -sfn "standby:$(own_term)" "$RUN/state"
    [[ -e $STATE/is-standby ]] || touch "$STATE/is-standby" || true
    systemctl stop "$SERVICE"
    stop_stray_web_server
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
