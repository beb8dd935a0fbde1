# shellcheck shell=bash
# A handler in the sandboxed daemon writes a file and runs an action as root, through the socket. Runs in .ci/boot.
install /mnt/picored /usr/local/bin/
picored init --yes --service --try no --name web1 --publish 203.0.113.5 > /dev/null
install -m 644 /mnt/local.wasm /etc/picored/
install /dev/stdin /usr/local/bin/deploy <<'DEPLOY'
#!/bin/sh
echo "start as $(id -un)" >> /tmp/deploy.log
sleep 600 > /dev/null 2>&1 &
echo $! > /tmp/background.pid
until [ -e /tmp/finish ]; do sleep 0.1; done
echo end >> /tmp/deploy.log
DEPLOY
cat > /etc/picored.toml <<'TOML'
[node]
name = "web1"
bind = "127.0.0.1:7946"
[cluster]
name = "site"
key_file = "/etc/picored/key"
[file.backends]
path = "/etc/backends.conf"
lines = ["server {word};"]
[action.deploy]
command = ["/usr/local/bin/deploy"]
timeout = "2m"
[[handler]]
name = "local"
source = "file:/etc/picored/local.wasm"
files = ["backends"]
actions = ["deploy"]
config = { text = "server a;", action = "deploy" }
TOML

systemctl start picored
wait_for test -s /tmp/background.pid
[ "$(cat /etc/backends.conf)" = "server a;" ] || fail "the file was not written"

systemctl restart picored
systemctl stop picored
systemctl is-active --quiet 'picored-apply@*' || fail "the privileged part stopped with the daemon"
touch /tmp/finish
has_no_connections() { [ "$(systemctl show --value --property NConnections picored-apply.socket)" = 0 ]; }
wait_for has_no_connections
[ "$(head -n 2 /tmp/deploy.log | xargs)" = "start as root end" ] || fail "the action was interrupted: $(cat /tmp/deploy.log)"
kill -0 "$(cat /tmp/background.pid)" || fail "the action's background process was killed"
[ -z "$(systemctl list-units --failed --no-legend)" ] || fail "a unit has failed"

# request USER GROUP: asks for the file's text.
request() {
    setpriv --reuid "$1" --regid "$2" --clear-groups perl -MIO::Socket::UNIX -e '
        $SIG{PIPE} = "IGNORE";
        $socket = IO::Socket::UNIX->new("/run/picored-apply.sock") or die "$!\n";
        print $socket q({"read": {"file": "backends"}});
        shutdown $socket, 1;
        print <$socket>' 2>&1 || true
}
[[ $(request picored picored) == *'server a;'* ]] || fail "the daemon's user is refused"
[[ $(request nobody picored) == *'"denied"'* ]] || fail "another user of the daemon's group is not refused"
[[ $(request nobody nogroup) == 'Permission denied' ]] || fail "every user can connect"
echo "only the daemon reaches the privileged part, and its restart and stop interrupt no action"
