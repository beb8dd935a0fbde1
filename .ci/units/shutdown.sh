# shellcheck shell=bash
# With drain_on_term and the drop-in of docs/other-installs.md, a shutdown stops nginx only after the drain. Runs in .ci/boot.
install /mnt/picored /usr/local/bin/
picored init --yes --service --try no --name web1 --publish 203.0.113.5 > /dev/null
printf '[node]\nname = "web1"\nbind = "127.0.0.1:7946"\ndrain_on_term = true\n[cluster]\nname = "site"\n' > /etc/picored.toml
cd /etc/systemd/system || exit
mkdir -p {picored,script}.service.d
sed -n '/drain_on_term = true/,/^```$/p' /mnt/recipes/other-installs.md | sed -n '/^\[Unit\]/,/^Timeout/p' > picored.service.d/override.conf
# Records the state of nginx at the moment when the daemon has exited.
printf '[Service]\nExecStopPost=-+/bin/sh -c "systemctl is-active nginx > /run/nginx-state"\n' > picored.service.d/record.conf
# This target stops the services as a shutdown does, but leaves systemd and this script running.
printf '[Unit]\nDefaultDependencies=no\nRequires=shutdown.target\nAfter=shutdown.target\n' > stopped.target
printf '[Unit]\nDefaultDependencies=no\n' > script.service.d/survive.conf
systemctl daemon-reload
systemctl restart nginx picored
rm -f /run/nginx-state

systemctl start stopped.target
[ "$(cat /run/nginx-state)" = active ] || fail "nginx was $(cat /run/nginx-state) before picored had stopped"
! systemctl --quiet is-active nginx || fail "the shutdown has not stopped nginx"
echo "a shutdown stops nginx after picored"
