# shellcheck shell=bash
# The recipe for OpenRC, as printed, with a second daemon that watches the service. Runs in .ci/boot.
for package in /mnt/openrc/*.deb; do
    dpkg-deb --fsys-tarfile "$package" | tar --extract --keep-directory-symlink --directory /
done
# OpenRC starts none of Debian's services, and leaves the cgroups to systemd.
rm -rf /etc/init.d/* /etc/runlevels/*
mkdir /etc/runlevels/default /run/openrc
echo default > /run/openrc/softlevel
echo 'rc_cgroup_mode=none' >> /etc/rc.conf
touch /etc/insserv.conf
openrc default
# As on Alpine.
ln -sf "$(command -v busybox)" /bin/sh

install /mnt/picored /usr/local/bin/
picored init --yes --service no --try no --name web1 --publish 203.0.113.5 > /dev/null
sed -i 's/^advertise = .*/advertise = "127.0.0.1:7946"/' /etc/picored.toml
eval "$(sed -n '/^```sh/,/^```$/ { /```/!p }' /mnt/recipes/openrc.md)"

cat > /tmp/web2.toml <<'END'
node = { name = "web2", bind = "127.0.0.1:7947", state_dir = "/tmp/web2", admin_socket = "/tmp/web2.sock" }
cluster = { name = "site", key_file = "/etc/picored/key", seeds = ["127.0.0.1:7946"] }
END
picored run --config /tmp/web2.toml > /tmp/web2.log 2>&1 &
web1_is() { picored members --socket /tmp/web2.sock 2> /dev/null | grep "web1 .* $1" > /dev/null; }
pid() { picored status --json 2> /dev/null | sed -n 's/^ *"pid": \([0-9]*\).*/\1/p'; }
has_replaced() { pid | grep -vx "$1" > /dev/null; }
has_left() { grep -q 'INFO  leaving' /var/log/picored.log; }

wait_for web1_is alive
first=$(pid)
[ "$(ps -o user= -p "$first")" = picored ] || fail "the daemon does not run as the user picored"

sed -i '/^\[node\]/a tags = { zone = "fra" }' /etc/picored.toml
rc-service picored reload
picored status --json | grep '"fra"' > /dev/null || fail "the reload changed nothing"
[ "$(pid)" = "$first" ] || fail "the reload restarted the daemon"

rc-service picored restart
wait_for has_replaced "$first"
! has_left || fail "a restart left the cluster"

crashed=$(pid)
kill -KILL "$crashed"
wait_for has_replaced "$crashed"
wait_for eval 'picored members | grep "web2 .* alive" > /dev/null'

rc-service picored stop
wait_for web1_is stopped
has_left || fail "the log does not show the stop"
! pgrep --uid picored || fail "the daemon has survived the stop"
! pgrep supervise-daemo || fail "the supervisor has survived the stop"

# As at a boot.
rm -r /run/picored
rc-update --update
openrc default
wait_for web1_is alive
echo "under OpenRC, picored starts, reloads, restarts without leaving, returns after a crash, and stops"
