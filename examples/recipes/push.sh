#!/bin/sh
# Brings the config of picored up to date on all servers. Run it on a computer that can log in to each of them.
#
# Usage: sh picored-push [--dry-run] [--overwrite] [--add APP] SOURCE SERVER...
#
# SOURCE is the server on which you have edited the config. `picored help push` explains the rest.
# The export and the passwords stay in this shell's memory: `printf` is built in, so no command line has them.
set -u

usage() {
    echo "usage: sh $0 [--dry-run] [--overwrite] [--add APP] SOURCE SERVER..." >&2
    exit 2
}

fail() {
    printf '%s\n' "$1" >&2
    exit 1
}

# All commands for a server share one connection, so a firewall's limit for logins is not reached.
remote() {
    ssh -a -T -o ConnectTimeout=10 -o ServerAliveInterval=10 \
        -o ControlMaster=auto -o ControlPersist=120 -o "ControlPath=$sockets/%C" -- "$@"
}

clean_up() {
    if [ -t 0 ]; then stty echo; fi
    for socket in "$sockets"/*; do
        if [ -S "$socket" ]; then ssh -O stop -S "$socket" any 2> /dev/null; fi
    done
    rm -rf "$sockets"
}

ask_password() {
    if [ -t 0 ]; then stty -echo; fi
    printf 'sudo password for %s: ' "$1" >&2
    IFS= read -r password || fail "no password was given, and nothing was changed"
    if [ -t 0 ]; then stty echo; fi
    echo >&2
}

# sudo would take the export for further tries, so the password is verified by itself.
is_accepted() {
    printf '%s\n' "$password" | remote "$1" "sudo -k -S -p '' true" > /dev/null 2>&1
}

# Finds out how to become root on server number $1, which is $2. Fails if that server is unreachable.
log_in() {
    # shellcheck disable=SC2016
    remote "$2" 'sh -c '\''test "$(id -u)" = 0 && exit 10; sudo -k -n true 2> /dev/null && exit 11; exit 12'\' \
        < /dev/null > /dev/null
    case $? in
        10) eval "sudo_$1='' password_$1=''" ;;
        11) eval "sudo_$1='sudo -n' password_$1=''" ;;
        12)
            if [ -z "$password" ] || ! is_accepted "$2"; then
                ask_password "$2"
                is_accepted "$2" || fail "sudo on $2 has refused the password, and nothing was changed"
            fi
            eval "sudo_$1=\"sudo -k -S -p ''\" password_$1=\$password"
            ;;
        *) return 1 ;;
    esac
}

# Runs `picored config $3` as root on server number $1, which is $2. Its input is the export, once there is one.
config() {
    eval "sudo=\$sudo_$1 secret=\$password_$1"
    # shellcheck disable=SC2154
    printf '%s\n' ${secret:+"$secret"} ${bundle:+"$bundle"} | remote "$2" "$sudo picored config $3"
}

# Explains the exit code $1 of picored on the server $2.
explain() {
    case $1 in
        2) echo "$2 has an older picored, which lacks a command or a flag: upgrade it (picored help upgrade)" ;;
        255) echo "the connection to $2 was lost" ;;
        *) echo "it has failed on $2" ;;
    esac
}

flags='' is_dry_run=false password='' bundle=''
while [ $# -gt 0 ]; do
    case $1 in
        --dry-run) is_dry_run=true ;;
        --overwrite) flags="$flags --overwrite" ;;
        --add)
            case ${2-} in '' | -* | *[!A-Za-z0-9._-]*) usage ;; esac
            flags="$flags --add $2"
            shift
            ;;
        -*) usage ;;
        *) break ;;
    esac
    shift
done
[ $# -gt 0 ] || usage
for server; do
    case $server in -*) usage ;; esac
done

# Not in TMPDIR, which on macOS is too long for a socket.
sockets=$(mktemp -d /tmp/picored-push.XXXXXX) || exit 1
trap clean_up EXIT
trap 'exit 1' HUP INT TERM

# The source comes last, so that a failure elsewhere never undoes the edit.
source=$1
shift
set -- "$@" "$source"
log_in $# "$source" || fail "$source is unreachable, and nothing was changed"
bundle=$(config $# "$source" export) || fail "nothing was changed: $(explain $? "$source")"

number=0 count=0 unreachable='' previous='' has_changes=false
for server; do
    number=$((number + 1))
    eval "plan_$number=''"
    if [ $number -lt $# ] && ! log_in $number "$server"; then
        unreachable="$unreachable $server"
        continue
    fi

    report=$(config $number "$server" "import --dry-run$flags") || fail "nothing was changed: $(explain $? "$server")"
    plan=${report##*plan: }
    case $plan in '' | *[!a-z0-9]*) fail "nothing was changed: $server has given no plan" ;; esac
    eval "plan_$number=\$plan"
    count=$((count + 1))

    changes=${report%plan: *}
    if [ "$plan" != none ] && [ "$changes" = "$previous" ]; then
        printf '%s: the same changes\n' "$server"
    else
        printf '%s:\n%s' "$server" "$changes"
    fi
    previous=$changes
    if [ "$plan" != none ]; then has_changes=true; fi
done

if [ -n "$unreachable" ]; then echo "Unreachable, and left out:$unreachable"; fi
if [ $count = 1 ]; then valid="The config is valid on 1 server."; else valid="The config is valid on $count servers."; fi
if $is_dry_run; then
    echo "$valid Nothing was changed."
    [ -z "$unreachable" ]
    exit
fi
if $has_changes; then
    printf '%s Apply it? [y/N] ' "$valid"
    read -r answer || answer=''
    [ -t 0 ] || echo "$answer"
    case $answer in [Yy] | [Yy][Ee][Ss]) ;; *) fail "nothing was changed" ;; esac
fi

number=0
for server; do
    number=$((number + 1))
    eval "plan=\$plan_$number"
    [ -n "$plan" ] || continue
    config $number "$server" "import --plan $plan$flags" ||
        fail "the push has stopped: $(explain $? "$server"). Any servers before it keep the change. Correct the cause, and push again"
done
[ -z "$unreachable" ] || fail "push again when these servers are back:$unreachable"
