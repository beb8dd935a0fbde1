# shellcheck shell=bash
# `picored init --service` installs a service that can read its files, and no other user can. Runs in .ci/boot.
install /mnt/picored /usr/local/bin/
init() { picored init --yes --service --try no --check 127.0.0.1:80 --dns hetzner --record www.example.org "$@" > /tmp/init.out; }

init --publish 203.0.113.5 --expect 3 --local-data
! grep -e --backup /tmp/init.out || fail "init advises a backup that would lose writes"
grep -q 'picored join-script ADDRESS --name NAME > join.sh' /tmp/init.out || fail "init does not say how to add a server"
grep -q 'open port 7946' /tmp/init.out || fail "init does not name the port"
! grep warning /tmp/init.out || fail "init warns about a program of root's"
[ -z "$(systemd-analyze verify --man=no --recursive-errors=no /etc/systemd/system/picored* 2>&1)" ] ||
    fail "systemd warns about the units"
echo "not to be guessed" | install -m 640 -g picored /dev/stdin /etc/picored/hetzner-token
install -d -o picored -m 700 /var/lib/picored
setpriv --reuid picored --regid picored --clear-groups picored check | grep '^ok: node'
for file in /etc/picored.toml /etc/picored/key /etc/picored/hetzner-token; do
    ! setpriv --reuid nobody --regid nogroup --clear-groups cat "$file" 2> /dev/null || fail "every user can read $file"
done

# A server that got the key as a copy of root's, and the program by `scp` and `mv`.
chown nobody /usr/local/bin/picored
rm /etc/picored.toml /etc/systemd/system/picored.service
chown root:root /etc/picored/key /etc/picored/hetzner-token
chmod 600 /etc/picored/key /etc/picored/hetzner-token
init --name web2 --publish 203.0.113.6 --seed 203.0.113.5
grep -q 'chown -h root /usr/local/bin/picored' /tmp/init.out || fail "init accepts a program that a user can replace"
# Root checks with the rights of that user.
picored check | grep '^ok: node'

systemctl enable --quiet picored
systemctl is-enabled --quiet picored-apply.socket || fail "the socket is not enabled with the service"
echo "picored init installs a service that can read its files, and no other user can"
