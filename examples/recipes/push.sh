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

# Start of the logins. The script of `picored join-script` has this part too.
fail() {
    printf '%s\n' "$1" >&2
    exit 1
}

# All commands for a server share one connection, so a firewall's limit for logins is not reached. On Windows, ssh cannot do that.
connect() {
    case $(uname -s) in
        MINGW* | MSYS* | CYGWIN*) set -- -- "$@" ;;
        *) set -- -o ControlMaster=auto -o ControlPersist=120 -o "ControlPath=$sockets/%C" -- "$@" ;;
    esac
    ssh -a -T -o ConnectTimeout=10 -o ServerAliveInterval=10 "$@"
}

# Runs the commands $3 in sh on the server $1, with the prefix $2. The login shell may be fish, which has another syntax, and reads
# a backslash even between single quotes. The PATH of Red Hat's sudo lacks /usr/local/bin.
remote() {
    quoted=$(printf %s "PATH=\$PATH:/usr/local/bin:/usr/sbin; $3" | sed "s/['\\\\]/'\\\\&'/g")
    connect "$1" "$2 sh -c '$quoted'"
}

clean_up() {
    if [ -t 0 ]; then stty echo; fi
    for socket in "$sockets"/*; do
        if [ -S "$socket" ]; then ssh -O stop -S "$socket" any 2> /dev/null; fi
    done
    rm -rf "$sockets"
}

prepare_logins() {
    password=''
    # Not in TMPDIR, which on macOS is too long for a socket.
    sockets=$(mktemp -d /tmp/picored-ssh.XXXXXX) || exit 1
    trap clean_up EXIT
    trap 'exit 1' HUP INT TERM
}

ask_password() {
    if [ -t 0 ]; then stty -echo; fi
    printf 'sudo password for %s: ' "$1" >&2
    IFS= read -r password
    if [ -t 0 ]; then stty echo; fi
    echo >&2
    [ -n "$password" ]
}

# sudo would take a command's input for further tries, so the password is verified by itself.
is_accepted() {
    sudo_error=$(printf '%s\n' "$password" | remote "$1" '' "sudo -k -S -p '' sh -c true 2>&1")
}

# Only sudo knows the cause, which may be the password, a rule such as requiretty, or a user without the right.
fail_with_sudo_error() {
    printf '%s\n' "$sudo_error" >&2
    fail "sudo has failed on $1, and nothing was changed. Correct that, or log in as root"
}

# Finds out how to become root on server number $1, which is $2. Fails if that server is unreachable.
log_in() {
    # shellcheck disable=SC2016
    probe='[ "$(id -u)" = 0 ] && exit 10; sudo -k -n sh -c true 2>&1 && exit 11; [ $? = 127 ] && exit 12; exit 13'
    sudo_error=$(remote "$2" '' "$probe" < /dev/null)
    case $? in
        10) eval "sudo_$1='' password_$1=''" ;;
        11) eval "sudo_$1='sudo -n' password_$1=''" ;;
        12) fail_with_sudo_error "$2" ;;
        13)
            if [ -z "$password" ] || ! is_accepted "$2"; then
                { ask_password "$2" && is_accepted "$2"; } || fail_with_sudo_error "$2"
            fi
            eval "sudo_$1=\"sudo -k -S -p ''\" password_$1=\$password"
            ;;
        *)
            # A cloud image may answer with the name of the user who is allowed to log in.
            if [ -n "$sudo_error" ]; then printf '%s\n' "$sudo_error" >&2; fi
            return 1
            ;;
    esac
}

# Runs the commands $3 as root on server number $1, which is $2.
# shellcheck disable=SC2016,SC2154
as_root() {
    eval "sudo=\$sudo_$1 secret=\$password_$1"
    if [ -z "$secret" ]; then
        remote "$2" "$sudo" "$3"
        return
    fi

    # sudo-rs 0.2.5 reads up to 8 KiB with the password. So spaces follow it, and the input begins after a marked line.
    skip='line=; until [ "$line" = picored-input ]; do read -r line || exit 1; done'
    { printf '%s\n%9000s\npicored-input\n' "$secret" '' && cat; } | remote "$2" "$sudo" "$skip; $3"
}
# End of the logins.

# Runs `picored config $3` as root on server number $1, which is $2. Its input is the export, once there is one.
config() {
    printf '%s\n' ${bundle:+"$bundle"} | as_root "$1" "$2" "picored config $3"
}

# Explains the exit code $1 of picored on the server $2.
explain() {
    case $1 in
        2) echo "$2 has an older picored, which lacks a command or a flag: upgrade it (picored help upgrade)" ;;
        255) echo "the connection to $2 was lost" ;;
        *) echo "it has failed on $2" ;;
    esac
}

flags='' is_dry_run=false bundle=''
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

prepare_logins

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
