# shellcheck shell=bash
# As another server sees it, a restart changes nothing and a stop leaves the cluster. Runs in .ci/boot.
install /mnt/picored /usr/local/bin/
picored init --yes --service --try no --name web1 --publish 203.0.113.5 > /dev/null
# config NAME PORT SEED_PORT [LINES FOR [node]]
config() {
    printf '[node]\nname = "%s"\nbind = "127.0.0.1:%s"\n%b\n' "$1" "$2" "${4:-}"
    printf '[cluster]\nname = "site"\nkey_file = "/etc/picored/key"\nseeds = ["127.0.0.1:%s"]\n' "$3"
}
config web1 7946 7947 > /etc/picored.toml
config web2 7947 7946 'state_dir = "/tmp/web2"\nadmin_socket = "/tmp/web2.sock"' > /tmp/web2.toml
picored run --config /tmp/web2.toml > /tmp/web2.log 2>&1 &
web1_is() { picored members --socket /tmp/web2.sock 2> /dev/null | grep "web1 .* $1" > /dev/null; }
departures() { grep -cE 'member-(left|down)' /tmp/web2.log || true; }

restart_and_stop() {
    local before command
    systemctl start picored
    wait_for web1_is alive
    before=$(departures)
    for command in restart try-restart; do
        systemctl $command picored
        wait_for eval 'picored status --json | grep "\"state\": \"joined\"" > /dev/null'
    done
    [ "$(departures)" = "$before" ] || fail "a restart left the cluster $1"
    systemctl stop picored
    wait_for web1_is stopped
    [ "$(departures)" != "$before" ] || fail "the log of web2 does not show the stop"
    echo "$1, a restart stays in the cluster and a stop leaves it"
}
restart_and_stop "with the whole unit"
# systemd 239 ignores these settings.
sed -i -E '/^(RestartKillSignal|OOMPolicy|Protect(Clock|Hostname|KernelLogs|Proc)|ProcSubset)=/d' \
    /etc/systemd/system/picored.service
systemctl daemon-reload
restart_and_stop "without the settings that systemd 239 lacks"
