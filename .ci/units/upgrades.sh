# shellcheck shell=bash
# The recipe for unattended-upgrades, with stand-ins for the upgrade and the reboot. Runs in .ci/boot.
install /mnt/picored /usr/local/bin/
picored init --yes --service --try no --name web1 --publish 203.0.113.5 > /dev/null
printf '[node]\nname = "web1"\nbind = "127.0.0.1:7946"\n[cluster]\nname = "site"\n[turns]\nhealthy_for = "0s"\n' > /etc/picored.toml
systemctl restart picored

# The server's turn as `WORK PHASE`, or nothing. The stand-ins record it.
install /dev/stdin /usr/local/bin/turn <<'SCRIPT'
#!/bin/sh
picored status --json | python3 -c 'import json, sys
for turn in json.load(sys.stdin).get("turns", []): print(turn["work"], turn["phase"])'
SCRIPT
install /dev/stdin /usr/bin/unattended-upgrade <<'SCRIPT'
#!/bin/sh
[ $# = 0 ] || exit 0
echo "upgrade: $(turn)" >> /run/calls
test ! -e /run/broken
SCRIPT
install /dev/stdin /usr/local/bin/systemctl <<'SCRIPT'
#!/bin/sh
[ "$1" = reboot ] || exec /usr/bin/systemctl "$@"
echo "reboot: $(turn)" >> /run/calls
SCRIPT
# expect_calls TEXT: compares the calls since the last comparison.
expect_calls() {
    [ "$(xargs < /run/calls)" = "$1" ] || fail "expected the calls '$1', got '$(xargs < /run/calls)'"
    : > /run/calls
}
turn_is() { [ "$(turn)" = "$1" ]; }
wait_for turn_is ""

# The distribution's timer runs this command. The settings are those that the package installs.
distribution_upgrade() { rm -f /var/lib/apt/periodic/* && /usr/lib/apt/apt.systemd.daily install; }
rm -f /etc/apt/apt.conf.d/*periodic*
echo 'APT::Periodic::Unattended-Upgrade "1";' > /etc/apt/apt.conf.d/20auto-upgrades
distribution_upgrade
expect_calls "upgrade:"
sed -n 's/^   \(.*::.*;\)$/\1/p' /mnt/recipes/unattended-upgrades.md > /etc/apt/apt.conf.d/99picored
distribution_upgrade
expect_calls ""

cp /mnt/recipes/upgrade-in-turn.* /etc/systemd/system
said=$(systemd-analyze verify --man=no --recursive-errors=no /etc/systemd/system/upgrade-in-turn.* 2>&1) || fail "$said"
[ -z "$said" ] || fail "$said"
# The timer makes up for a night that the server has missed.
mkdir -p /var/lib/systemd/timers
touch --date '2 days ago' /var/lib/systemd/timers/stamp-upgrade-in-turn.timer
systemctl --quiet enable --now upgrade-in-turn.timer
has_finished() { [ -s /run/calls ] && [ "$(systemctl is-active upgrade-in-turn)" = inactive ]; }
wait_for has_finished
expect_calls "upgrade: command working"
turn_is "" || fail "a turn is left after the upgrade: $(turn)"

touch /run/broken /run/reboot-required
! systemctl start upgrade-in-turn 2> /dev/null || fail "a failed upgrade counts as a success"
expect_calls "upgrade: command working"
turn_is "command failed" || fail "after a failed upgrade the turn is '$(turn)'"

rm /run/broken
systemctl start upgrade-in-turn || fail "the service does not repair a failed upgrade"
expect_calls "upgrade: command working reboot: reboot working"
systemctl restart picored
wait_for turn_is "reboot working"

# The unit hides /proc/sys from the daemon, so systemd has to pass the boot id. Another one stands in for the reboot.
boot_id=$(tr -d - < /proc/sys/kernel/random/boot_id)
grep -qaF "$boot_id" "/proc/$(systemctl show --value --property MainPID picored)/environ" || fail "the daemon has no boot id"
sed -i 's/%b/0123456789abcdef0123456789abcdef/' /etc/systemd/system/picored.service
systemctl daemon-reload
systemctl restart picored
wait_for turn_is ""
echo "upgrades and reboots run only in turns, and a failed upgrade prevents the reboot"
