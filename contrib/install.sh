#!/bin/sh
# Installs or upgrades picored: downloads the program for this machine, checks its sum, and puts it in place.
# After any failure, the old program is still there. `picored init` does the rest.
#
# PICORED_FROM names a mirror of the release's files, and PICORED_TO another folder than /usr/local/bin.
set -eu

fail() {
    echo "picored was not installed: $*" >&2
    exit 1
}

# download URL FILE
download() {
    if command -v curl > /dev/null; then
        curl -fsSL --connect-timeout 30 --speed-time 30 -o "$2" "$1"
    elif command -v wget > /dev/null; then
        wget -q -O "$2" "$1"
    else
        fail "install curl or wget first"
    fi
}

main() {
    # contrib/release fills in the address and the sums.
    from='@URL@'
    case "$(uname -s) $(uname -m)" in
        'Linux x86_64') name=picored-x86_64-linux sum=@x86_64@ ;;
        'Linux aarch64') name=picored-aarch64-linux sum=@aarch64@ ;;
        *) fail "there is no download for $(uname -s) on $(uname -m), only for Linux on x86_64 and aarch64" ;;
    esac
    [ ${#sum} = 64 ] || fail "this file is a template: run the install.sh of a release"
    [ $# = 0 ] || fail "the installer takes no arguments. To choose a folder, set PICORED_TO"

    from=${PICORED_FROM:-$from}
    url=${from%/}/$name.tar.gz
    to=${PICORED_TO:-/usr/local/bin}
    if [ -z "${PICORED_TO:-}" ] && [ -e /usr/bin/picored ] && [ ! -L /usr/bin/picored ]; then
        fail "this machine has /usr/bin/picored: upgrade its package, or set PICORED_TO=/usr/bin if there is none"
    fi
    [ ! -d "$to/picored" ] || fail "$to/picored is a directory: move it, or set PICORED_TO"

    # Beside the program, because /tmp may forbid execution, and a rename within one file system is atomic.
    umask 022
    scratch=$(mkdir -p "$to" && mktemp -d "$to/.picored.XXXXXX") ||
        fail "cannot write to $to: run this as root, or set PICORED_TO"
    trap 'rm -rf "$scratch"' EXIT
    trap 'exit 1' HUP INT TERM

    download "$url" "$scratch/archive" || fail "cannot download $url"
    [ "$(sha256sum < "$scratch/archive")" = "$sum  -" ] ||
        fail "$url has the wrong checksum: it is damaged, or from another release than this installer"
    tar -xzOf "$scratch/archive" "$name/picored" > "$scratch/picored" ||
        fail "cannot unpack the program: this needs tar, gzip and free space in $to"
    chmod 755 "$scratch/picored"
    version=$("$scratch/picored" --version) || fail "the program does not run in $to on this machine"

    sync "$scratch/picored" || fail "cannot write to $to"
    mv -f "$scratch/picored" "$to/picored" || fail "cannot replace $to/picored"
    echo "$to/picored is now $version"

    if [ -e /etc/picored.toml ]; then
        echo "if a daemon runs $to/picored, it keeps its version until you restart it: see \`picored help upgrade\`"
    else
        echo "next, on your first server: ${SUDO_USER:+sudo }$to/picored init"
    fi
}

# Nothing runs before this line, so a partial download of this script does nothing.
main "$@"
