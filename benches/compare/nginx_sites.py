"""The sites of visitors.py: clusters of two or three servers with nginx in front of an application, and their DNS.

One more host, the hub, has BIND, the resolver unbound, and this process with its clients. With a provider's lag, the
resolver asks a second BIND instead, which lagging_dns.py updates.
"""

import base64
import contextlib
import enum
import functools
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from network import LIBC, Namespace, address, network

RECIPES = Path(__file__).resolve().parents[2] / "examples/recipes"
CLONE_NEWNS = 0x20000
# Its address shares an equally long prefix with those of all servers, so no client prefers one of them (RFC 6724).
HUB = 64
# The host of the name server that lags behind the hub's.
LAGGING = 63
# Each site has this many names with the same addresses. They stand for resolvers whose caches expire at different times.
RESOLVERS = 6

NAMED = """include "{key_file}";
controls {{ }};
options {{ directory "{directory}"; pid-file none; session-keyfile none; listen-on {{ {address}; }};
           listen-on-v6 {{ none; }}; recursion no; notify no; dnssec-validation no; }};
zone example.org {{ type primary; file "{zone_file}"; allow-update {{ key picored; }}; allow-transfer {{ any; }}; }};
"""
UNBOUND = """server:
    interface: 127.0.0.1
    username: ""
    chroot: ""
    pidfile: ""
    use-syslog: no
    module-config: "iterator"
    local-zone: "." refuse
    local-zone: "example.org." transparent
stub-zone:
    name: "example.org"
    stub-addr: {name_server}
"""
NGINX = """user root; daemon off; pid {prefix}.pid; error_log stderr crit;
events {{ worker_connections 1000; }}
http {{
    access_log off;
    add_header X-Server $server_addr always;
    add_header Cache-Control no-store always;
    {text}
}}
"""
# The browsers' pages have another origin than the sites.
CORS = "add_header Access-Control-Allow-Origin * always; add_header Access-Control-Expose-Headers X-Server always;"
PLAIN = "server { listen 80; location / { proxy_pass http://127.0.0.1:8080; } }"
# New visitors never return, so their connections must not fill the clients' pools.
ONCE = "location = /once { keepalive_timeout 0; rewrite ^ / last; }"
APPLICATION = 'server { listen 8080; return 200 "ok"; }'
# `option httpchk` is the only change to its checks, retries and timeouts. The last two lines do the work of ONCE.
HAPROXY = """listen site
    bind {address}:80
    mode http
    option httpchk
    http-request set-var(txn.path) path
    http-after-response set-header Connection close if {{ var(txn.path) -m str /once }}
"""
# The check has the settings that `picored init` writes, and the page that the recipe demands.
PICORED = """[node]
name = "web{node}"
bind = "{address}:7946"
state_dir = "{directory}/{node}.state"
admin_socket = "{directory}/{node}.sock"
[cluster]
name = "bench"
key_file = "{directory}/key"
seeds = {seeds}
{witness}
[[app]]
name = "www"
publish = ["{address}"]
check = {{ http = "http://127.0.0.1/health", headers = {{ Host = "www.example.org" }}, follow_redirects = true{overlap} }}
{interval}
[[handler]]
name = "dns"
provider = "rfc2136"
apps = ["www"]
server = "{hub}"
zone = "example.org"
record = {names}
ttl = {ttl}
token_file = "{directory}/tsig"
"""
# Answers the two calls of `picored refuse-connections`, as if this server's front nginx were the only unit.
SYSTEMCTL = """#!/bin/sh
state=inactive
case "$*" in *" nginx" | *" nginx.service") [ ! -e {prefix}.pid ] || state=active ;; esac

case $1 in
show) printf '%s\\n' ActiveState=$state CanReload=yes ReloadResult=success ;;
reload) [ $state = active ] && exec nginx -e stderr -c {prefix}.conf -s reload ;;
*) exit 1 ;;
esac
"""
# Makes a daemon's own mount namespace look like a server with systemd. Actions search /usr/local/sbin first.
IMITATE_SYSTEMD = """
mount --no-mtab --types tmpfs --options mode=755 tmpfs /run
mkdir -p /run/systemd/system
mount --no-mtab --bind "$1" /usr/local/sbin
shift
exec "$@"
"""


class Addition(enum.Enum):
    """What a site's servers have besides a check and a DNS handler."""

    NOTHING = enum.auto()
    REFUSAL = enum.auto()
    RECIPE = enum.auto()


def wait_for(what: str, condition: Callable[[], object], seconds: int = 300) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {seconds} s for {what}")
        time.sleep(0.25)


def kill(process: subprocess.Popen[bytes]) -> None:
    if process.poll() is None:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def lookup(name_server: int, name: str) -> set[str]:
    """The addresses of a name in the zone, or none if the name server does not answer."""
    command = ["dig", "+short", f"@{address(name_server)}", f"{name}.example.org"]
    result = subprocess.run(command, text=True, capture_output=True)
    return set(result.stdout.split()) if result.returncode == 0 else set()


class Lab:
    def __init__(self, picored: str, ttl: int, lag: int, directory: Path, hosts: dict[int, Namespace]) -> None:
        self.picored, self.ttl, self.directory, self.hosts = picored, ttl, directory, hosts
        self.lag = lag
        # The host of the name server that the resolver asks.
        self.name_server = LAGGING if lag else HUB
        self.processes: list[subprocess.Popen[bytes]] = []
        # The state directory of the latest node, whose cache has all handlers so far.
        self.warm: Path | None = None
        subprocess.run([picored, "keygen", "--out", directory / "key"], check=True, capture_output=True)

    def write(self, name: str, text: str) -> str:
        path = self.directory / name
        path.write_text(text)
        path.chmod(0o600)
        return str(path)

    def spawn(self, node: int, *command: str, pipes: bool = False) -> subprocess.Popen[bytes]:
        with open(self.directory / f"{node}.log", "a") as log:
            process = subprocess.Popen(
                self.hosts[node].wrap(*command),
                stdin=subprocess.PIPE if pipes else subprocess.DEVNULL,
                stdout=subprocess.PIPE if pipes else log,
                stderr=log,
                bufsize=0,
                start_new_session=True,
            )
        self.processes.append(process)
        return process

    def nginx(self, node: int, name: str, text: str) -> subprocess.Popen[bytes]:
        prefix = self.directory / f"{node}.{name}"
        text += "".join(f"{it}_temp_path {prefix}.temp;" for it in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        path = self.write(f"{node}.{name}.conf", NGINX.format(prefix=prefix, text=text))
        return self.spawn(node, "nginx", "-e", "stderr", "-c", path)

    def named(self, node: int, zone: list[str], key_file: str) -> None:
        zone_file = self.write(f"{node}.zone", "\n".join(zone) + "\n")
        config = NAMED.format(key_file=key_file, directory=self.directory, address=address(node), zone_file=zone_file)
        self.spawn(node, "named", "-g", "-n", "1", "-c", self.write(f"{node}.named.conf", config))
        wait_for("BIND", lambda: lookup(node, "ns"))

    def serial(self) -> int:
        command = ["dig", "+short", f"@{address(HUB)}", "example.org", "SOA"]
        return int(subprocess.check_output(command, text=True).split()[2])

    def start_dns(self, sites: list["Site"]) -> None:
        """Every host name below `to-NAME` is an alias of NAME, so that each visitor can have its own."""
        name_server = address(self.name_server)
        zone = [f"$TTL {self.ttl}", "@ SOA ns hostmaster 1 60 60 600 60", "@ NS ns", f"ns A {name_server}"]
        for site in sites:
            zone += [f"{site.fixed_name} A {address(node)}" for node in site.nodes]
            zone += [f"{site.haproxy_name} A {site.haproxy_address}"]
            zone += [f"*.to-{name} CNAME {name}" for name in [site.fixed_name, site.haproxy_name, *site.names]]

        secret = base64.b64encode(os.urandom(32)).decode()
        key_file = self.write("tsig", f'key "picored" {{ algorithm hmac-sha256; secret "{secret}"; }};\n')
        self.named(HUB, zone, key_file)
        if self.lag:
            self.named(LAGGING, zone, key_file)
            script = str(Path(__file__).with_name("lagging_dns.py"))
            self.spawn(LAGGING, sys.executable, script, address(HUB), name_server, key_file, str(self.lag), str(self.ttl))
        self.spawn(HUB, "unbound", "-d", "-c", self.write("unbound.conf", UNBOUND.format(name_server=name_server)))


@contextlib.contextmanager
def laboratory(picored: str, ttl: int, lag: int) -> Iterator[Lab]:
    """Moves this process to the hub. Call it before starting a thread. After an error, the logs are kept."""
    for name in [it for it in os.environ if it.lower().endswith("_proxy")]:
        del os.environ[name]
    with network(HUB) as hosts, hosts[HUB].entered():
        lab = Lab(picored, ttl, lag, Path(tempfile.mkdtemp(prefix="visitors-")), hosts)
        if LIBC.unshare(CLONE_NEWNS):
            raise SystemExit("cannot create a mount namespace: run this as root")
        resolver = lab.write("resolv.conf", "nameserver 127.0.0.1\n")
        subprocess.run(["mount", "--make-rprivate", "/"], check=True)
        subprocess.run(["mount", "--bind", resolver, "/etc/resolv.conf"], check=True)
        try:
            yield lab
        except BaseException as error:
            error.add_note(f"the logs are in {lab.directory}")
            raise
        finally:
            for process in lab.processes:
                kill(process)
        shutil.rmtree(lab.directory)


class Site:
    """Two or three servers, of which the last will fail. The witness of two is the name server, as `init` proposes.

    Without an `addition`, the servers have no picored.
    """

    def __init__(self, lab: Lab, index: int, servers: int, fault: str, addition: Addition | None) -> None:
        self.lab, self.fault, self.addition = lab, fault, addition
        self.nodes = [3 * index + it for it in range(1, servers + 1)]
        self.victim = self.nodes[-1]
        self.fixed_name = f"site{index}-fixed"
        self.haproxy_name = f"site{index}-haproxy"
        self.haproxy_address = f"127.0.1.{index + 1}"
        self.names = [f"site{index}-{it}" for it in range(RESOLVERS)]
        self.fronts: dict[int, subprocess.Popen[bytes]] = {}
        self.applications: dict[int, subprocess.Popen[bytes]] = {}

    def recipe(self, node: int) -> tuple[str, str]:
        """Loads the example's firewall. Returns its configs for nginx and picored, with this node's paths and no systemd."""
        subprocess.run(self.lab.hosts[node].wrap("nft", "-f", str(RECIPES / "backups.nft")), check=True)
        directory = self.lab.directory / f"{node}.backups"
        directory.mkdir(mode=0o700)
        front, drop_in = (
            re.sub("/etc/(nginx/backups|nftables.d)", str(directory), (RECIPES / name).read_text())
            for name in ("backups.conf", "backups.toml")
        )
        nginx = f'"/usr/sbin/nginx", "-e", "stderr", "-c", "{self.lab.directory}/{node}.front.conf"'
        drop_in = drop_in.replace('"/usr/sbin/nginx"', nginx)
        return front, re.sub('"/usr/bin/systemctl".*"', f'{nginx}, "-s", "reload"', drop_in)

    def configs(self, node: int) -> tuple[str, str]:
        """The config of the front nginx, and the drop-in for picored."""
        if self.addition is Addition.RECIPE:
            return self.recipe(node)
        if self.addition is Addition.REFUSAL:
            return PLAIN, (RECIPES / "refuse.toml").read_text()
        return PLAIN, ""

    def daemon_command(self, node: int, config: str) -> list[str]:
        command = [self.lab.picored, "run", "--config", self.lab.write(f"{node}.toml", config)]
        if self.addition is not Addition.REFUSAL:
            return command

        systemctl = self.lab.directory / f"{node}.sbin/systemctl"
        systemctl.parent.mkdir(mode=0o700)
        systemctl.write_text(SYSTEMCTL.format(prefix=self.lab.directory / f"{node}.front"))
        systemctl.chmod(0o700)
        return ["unshare", "--mount", "sh", "-ec", IMITATE_SYSTEMD, "sh", str(systemctl.parent), *command]

    def start_application(self, node: int, text: str = APPLICATION) -> None:
        self.applications[node] = self.lab.nginx(node, "application", text)

    def start_haproxy(self) -> None:
        """It runs on the hub, so no fault hits it."""
        config = HAPROXY.format(address=self.haproxy_address)
        config += "".join(f"    server web{node} {address(node)}:80 check\n" for node in self.nodes)
        self.lab.spawn(HUB, "haproxy", "-f", self.lab.write(f"{self.haproxy_name}.cfg", config))

    def start(self, sections: str = "") -> None:
        lab = self.lab
        has_fast_checks = self.addition is Addition.REFUSAL
        for node in self.nodes:
            front, drop_in = self.configs(node)
            front = front.replace("listen 80;", f"listen 80; {ONCE}")
            self.start_application(node)
            self.fronts[node] = lab.nginx(node, "front", f"{CORS} proxy_hide_header X-Server;\n{front}")
            if self.addition is None:
                continue

            config = PICORED.format(
                overlap=", overlap = true" if has_fast_checks else "",
                interval='interval = "1s"' if has_fast_checks else "",
                node=node,
                address=address(node),
                directory=lab.directory,
                seeds=json.dumps([f"{address(it)}:7946" for it in self.nodes if it != node]),
                witness=f'witness = "{address(HUB)}:53"' if len(self.nodes) == 2 else "",
                hub=address(HUB),
                names=json.dumps(self.names),
                # Hetzner's handler reports this sum, but the one for RFC 2136 knows no lag. Resolvers get `lab.ttl`.
                ttl=lab.ttl + lab.lag,
            )
            state = lab.directory / f"{node}.state"
            state.mkdir(mode=0o700)
            if lab.warm:
                shutil.copy(lab.warm / "node.key", state)
                shutil.copytree(lab.warm / "cache", state / "cache")
            lab.spawn(node, *self.daemon_command(node, config + drop_in + sections))
            wait_for(f"the handlers of web{node}", functools.partial(self.has_handlers, node))
            lab.warm = state

    def has_handlers(self, node: int) -> bool:
        command = [self.lab.picored, "handler", "list", "--json", "--socket", f"{self.lab.directory}/{node}.sock"]
        output = subprocess.run(command, capture_output=True).stdout
        return output.startswith(b"[") and all(it["state"] == "ready" for it in json.loads(output))

    def accepted_record(self) -> set[str]:
        """The addresses that picored has written."""
        return lookup(HUB, self.names[0])

    def served_record(self) -> set[str]:
        """The addresses that the resolver would get now."""
        return lookup(self.lab.name_server, self.names[0])

    def is_ready(self) -> bool:
        def has_backups(node: int) -> bool:
            text = "".join(it.read_text() for it in self.lab.directory.glob(f"{node}.backups/[!.]*"))
            return text.count("backup;") == len(self.nodes) - 1 and text.count("add element") == len(self.nodes)

        if self.addition is None:
            return True
        is_served = all(lookup(self.lab.name_server, name) == set(map(address, self.nodes)) for name in self.names)
        return is_served and (self.addition is not Addition.RECIPE or all(map(has_backups, self.nodes)))

    def disconnect(self) -> None:
        """Silences the server in both directions. Killing its processes would close their connections."""
        chains = "".join(f"chain {it} {{ type filter hook {it} priority 0; policy drop; }}; " for it in ("input", "output"))
        subprocess.run(self.lab.hosts[self.victim].wrap("nft", f"table inet off {{ {chains}}}"), check=True)


APPLICATION_FAULTS: dict[str, Callable[[Site], None]] = {
    "application is down (502)": lambda site: kill(site.applications[site.victim]),
    "application hangs": lambda site: os.killpg(site.applications[site.victim].pid, signal.SIGSTOP),
}
FAULTS: dict[str, Callable[[Site], None]] = {
    "nginx is down": lambda site: site.fronts[site.victim].terminate(),
    **APPLICATION_FAULTS,
    "server is off": Site.disconnect,
}
