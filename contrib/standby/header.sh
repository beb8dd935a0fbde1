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
