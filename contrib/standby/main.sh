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
