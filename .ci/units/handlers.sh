# shellcheck shell=bash
# The service runs handlers on hardened and cheap servers: with an unusable code cache, in 2 GiB of address space, and
# through NAT64. Runs in .ci/boot, whose network has only loopback.
install /mnt/picored /usr/local/bin/
picored init --yes --service --try no --name web1 --publish 203.0.113.5 > /dev/null
mkdir /etc/systemd/system/picored.service.d
printf '[Service]\nLimitAS=2G\n' > /etc/systemd/system/picored.service.d/limit.conf
ip address add 64:ff9b::11.0.0.7/128 dev lo nodad
printf '%s api.example.org\n' 64:ff9b::11.0.0.7 64:ff9b::10.0.0.7 > /etc/hosts
echo 'multi on' > /etc/host.conf
python3 - > /dev/null 2>&1 <<'PYTHON' &
import http.server, socket
class Api(http.server.BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(204)
        self.end_headers()
http.server.HTTPServer.address_family = socket.AF_INET6
http.server.HTTPServer(("64:ff9b::11.0.0.7", 80), Api).serve_forever()
PYTHON
api=$!
cat > /etc/picored.toml <<'TOML'
[node]
name = "web1"
bind = "127.0.0.1:7946"
[cluster]
name = "site"
[[app]]
name = "www"
publish = ["203.0.113.5"]
check = { exec = ["/bin/true"] }
rise = 1
[[handler]]
name = "hook"
source = "builtin:webhook"
on = ["reconcile"]
config.url = "http://api.example.org/"
[[handler.http]]
allow = "http://api.example.org"
methods = ["POST"]
TOML
cache=/var/lib/picored/cache
install -d -o picored -g picored -m 700 /var/lib/picored $cache
runs() { picored handler run hook > /tmp/said 2>&1; }

own=uid=$(id -u picored)
for options in "$own,noexec" "$own,ro" "$own,size=4k" uid=1; do
    mount -t tmpfs -o "mode=700,$options" none $cache
    systemctl start picored
    wait_for runs
    systemctl stop picored
    umount $cache
done
systemctl start picored
wait_for runs
rm -r $cache
runs || fail "a handler does not run after its cache was removed: $(cat /tmp/said)"
echo "handlers run in 2 GiB and through NAT64, with a cache that is noexec, read-only, full, another user's or removed"

kill $api
wait $api || true
runs || true
grep -qF 'not tried: 64:ff9b::a00:7 (NAT64) for 10.0.0.7 (private)' /tmp/said ||
    fail "a connection error does not name the dropped address: $(cat /tmp/said)"
