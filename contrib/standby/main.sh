case $* in
set-up | status | take-over | 'take-over --force' | copy | is-active) ;;
# For systemd and the other server.
may-start | become-standby | require-data | snapshot-databases | check-server | install-files) ;;
'copy --if-due' | try-restore | 'dump '* | 'database-version '*) ;;
help | --help | -h) usage && exit ;;
*) usage >&2 && exit 2 ;;
esac

((EUID == 0)) || fail "run this with sudo"
cd /
read_config
(umask 077 && mkdir -p "$STATE" "$RUN")
"${1//-/_}" "${@:2}"
