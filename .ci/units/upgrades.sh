# shellcheck shell=bash
# The recipe for unattended-upgrades, with the real program and needrestart, and a stand-in for the reboot. Runs in .ci/boot.
install /mnt/picored /usr/local/bin/
picored init --yes --service --try no --name web1 --publish 203.0.113.5 > /dev/null
printf '[node]\nname = "web1"\nbind = "127.0.0.1:7946"\n[cluster]\nname = "site"\n[turns]\nhealthy_for = "0s"\n' > /etc/picored.toml
systemctl restart picored

# The server's turn as `WORK PHASE`, or nothing. The test's packages and the stand-in record it.
install /dev/stdin /usr/local/bin/turn <<'SCRIPT'
#!/bin/sh
/usr/local/bin/picored status --json | python3 -c 'import json, sys
for turn in json.load(sys.stdin).get("turns", []): print(turn["work"], turn["phase"])'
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

# publish NAME [POSTINST]: puts a new version of a package with one config file into apt's only repository.
version=0
publish() {
    local tree=/run/packages/$1 deb=/srv/debs/$1.deb
    version=$((version + 1))
    mkdir -p "$tree"/{DEBIAN,etc} /srv/debs
    printf '%s\n' "Package: $1" "Version: $version" 'Architecture: all' 'Maintainer: Test <test@example.org>' \
        'Description: test' > "$tree/DEBIAN/control"
    echo $version > "$tree/etc/$1.conf"
    echo "/etc/$1.conf" > "$tree/DEBIAN/conffiles"
    printf '%s\n' '#!/bin/sh -e' "${2:-}" "echo $1: \$(/usr/local/bin/turn) >> /run/calls" |
        install /dev/stdin "$tree/DEBIAN/postinst"
    dpkg-deb --build "$tree" "$deb" > /dev/null
    for deb in /srv/debs/*.deb; do
        dpkg-deb --field "$deb"
        printf 'Filename: %s\nSize: %s\nSHA256: %.64s\n\n' "${deb##*/}" "$(stat --format %s "$deb")" "$(sha256sum "$deb")"
    done > /srv/debs/Packages
    rm -rf /var/lib/apt/lists/*
    quietly apt-get update
}
quietly() { "$@" > /run/output 2>&1 || fail "$*: $(cat /run/output)"; }
service_is() { [ "$(systemctl is-active upgrade-in-turn)" = "$1" ]; }
# expect_success SITUATION CALLS
expect_success() {
    timeout 120 systemctl start upgrade-in-turn || fail "the service fails or hangs $1"
    turn_is "" || fail "the turn is '$(turn)' $1"
    expect_calls "$2"
}
# expect_failure SITUATION
expect_failure() {
    ! systemctl start upgrade-in-turn 2> /dev/null || fail "the service succeeds $1"
    turn_is "command failed" || fail "the turn is '$(turn)' $1"
    expect_calls ""
}

rm -rf /etc/apt/{sources.list.d,apt.conf.d}/* /var/lib/man-db/auto-update
echo 'deb [trusted=yes] copy:/srv/debs ./' > /etc/apt/sources.list
echo 'Unattended-Upgrade { Origins-Pattern { "site=*"; }; OnlyOnACPower "false"; };' > /etc/apt/apt.conf.d/60local
publish app
publish edited
DEBIAN_FRONTEND=noninteractive quietly dpkg --install --force-confmiss /mnt/debs/*.deb /srv/debs/*.deb
: > /run/calls
# Restarts services without asking, as on Ubuntu, except for this script and the journal.
cat > /etc/needrestart/conf.d/automatic.conf <<'PERL'
$nrconf{restart} = "a";
$nrconf{kernelhints} = $nrconf{ucodehints} = 0;
$nrconf{override_rc}{qr(^(script|systemd-))} = 0;
PERL
sed -n 's/^   \(.nrconf.*\)$/\1/p' /mnt/recipes/unattended-upgrades.md > /etc/needrestart/conf.d/picored.conf

# The distribution's timer runs this command.
distribution_upgrade() { rm -f /var/lib/apt/periodic/* && /usr/lib/apt/apt.systemd.daily install; }
cp /usr/share/unattended-upgrades/20auto-upgrades /etc/apt/apt.conf.d
publish app
distribution_upgrade
expect_calls "app:"
sed -n 's/^   \(.*::.*;\)$/\1/p' /mnt/recipes/unattended-upgrades.md > /etc/apt/apt.conf.d/99picored
# This version replaces a library that the upgrade uses, and the daemon's program, which may be static.
library=$(realpath "$(ldd /bin/sh | grep -o '/.*/libc\.so\.6')")
publish app "for file in $library /usr/local/bin/picored; do cp \$file \$file.new; mv \$file.new \$file; done"
distribution_upgrade
expect_calls ""
daemon=$(systemctl show --value --property MainPID picored)

cp /mnt/recipes/upgrade-in-turn.* /etc/systemd/system
said=$(systemd-analyze verify --man=no --recursive-errors=no /etc/systemd/system/upgrade-in-turn.* 2>&1) || fail "$said"
[ -z "$said" ] || fail "$said"
# The timer makes up for a night that the server has missed.
mkdir -p /var/lib/systemd/timers
touch --date '2 days ago' /var/lib/systemd/timers/stamp-upgrade-in-turn.timer
systemctl --quiet enable --now upgrade-in-turn.timer
wait_for test -s /run/calls
wait_for service_is inactive
expect_calls "app: command working"
turn_is "" || fail "a turn is left after the upgrade: $(turn)"
[ "$(systemctl show --value --property MainPID picored)" != "$daemon" ] || fail "needrestart has not restarted the daemon"
# The rest is faster without needrestart.
rm /etc/apt/apt.conf.d/99needrestart

log=/var/log/unattended-upgrades/unattended-upgrades.log
rm $log
expect_success "with nothing to upgrade" ""
[ ! -e $log ] || fail "a night with nothing to upgrade takes a turn"

publish app
rm /srv/debs/app.deb
expect_success "after a failed download" ""
grep -q 'failed to download' $log || fail "no download has failed"

publish app
echo "a local change" >> /etc/edited.conf
publish edited
expect_success "with an edited config file" "app: command working"
rm /srv/debs/edited.deb

# While another package manager works, it holds the lock and its package is partly installed.
pause='touch /run/paused; while [ -e /run/paused ]; do sleep 0.1; done'
start_other_manager() {
    dpkg --install /srv/debs/other.deb > /dev/null &
    other=$!
    wait_for test -e /run/paused
}
waits_for_lock() { journalctl --unit upgrade-in-turn | grep "Waiting for cache lock.* process $other " > /dev/null; }
publish other "$pause"
publish app
start_other_manager
systemctl start --no-block upgrade-in-turn
wait_for waits_for_lock
rm /run/paused
wait_for service_is inactive
expect_calls "other: app: command working"

# Without the first check, the lock is held in the turn, as if the other package manager had started during the drain.
publish app
mkdir /etc/systemd/system/upgrade-in-turn.service.d
printf '[Service]\nExecStartPre=\n' > /etc/systemd/system/upgrade-in-turn.service.d/late.conf
systemctl daemon-reload
start_other_manager
systemctl start --no-block upgrade-in-turn
wait_for waits_for_lock
rm /run/paused
wait_for service_is inactive
expect_calls "other: command working"
rm -r /etc/systemd/system/upgrade-in-turn.service.d
systemctl daemon-reload

publish app "$pause"
systemctl start --no-block upgrade-in-turn
wait_for test -e /run/paused
systemctl stop --no-block upgrade-in-turn
wait_for service_is deactivating
rm /run/paused
wait_for service_is failed
expect_calls "app: command working"
grep -q SIGTERM $log || fail "the stop has not reached unattended-upgrade"
turn_is "command failed" || fail "after a stop the turn is '$(turn)'"
repair=$(sed -n 's/^sudo \(picored maintenance run.*\)/\1/p' /mnt/recipes/unattended-upgrades.md)
quietly sh -c "$repair"
turn_is "" || fail "after the repair the turn is '$(turn)'"

touch /run/broken /run/reboot-required
publish app 'test ! -e /run/broken'
expect_failure "after a package has failed to install"
# Now unattended-upgrade finds nothing to do, and exits with 0.
expect_failure "in the night after a package has failed to install"
rm /run/broken
quietly sh -c "$repair"
expect_calls "app: command working"

systemctl start upgrade-in-turn || fail "the service fails when only a reboot is due"
expect_calls "reboot: reboot working"
systemctl restart picored
wait_for turn_is "reboot working"

# Earlier units hide /proc/sys from the daemon, so systemd has to pass the boot id. Another one stands in for the reboot.
boot_id=$(tr -d - < /proc/sys/kernel/random/boot_id)
grep -qaF "$boot_id" "/proc/$(systemctl show --value --property MainPID picored)/environ" || fail "the daemon has no boot id"
sed -i 's/%b/0123456789abcdef0123456789abcdef/; /^ProtectProc=/a ProcSubset=pid' /etc/systemd/system/picored.service
systemctl daemon-reload
systemctl restart picored
wait_for turn_is ""
echo "upgrades and reboots run only in turns, a skipped upgrade fails no turn, and a broken package prevents the reboot"
