#!/usr/bin/env python3
"""Follows docs/recipes/standby.md with services that are shared or started on demand, while a visitor counts the writes.

Usage: PICORED=target/debug/picored tests/site/standby_services.py php|socket

`php` is a wiki on a PHP-FPM that another site uses too. `socket` is a shop that systemd starts through a socket, and that
queues its orders in Redis.
"""

import argparse

from database_servers import share
from internet import Internet
from machines import USER, Machine, network, report, wait_for
from reader import SITE_FILE
from shown import assert_shown
from standby import KEEPALIVE, PAGE, SET_UP, Site, join, refuses
from standby_packages import install_security_update
from standby_shop import ENABLED, UNITS
from writers import PORT, Application, request, writes_in

COPY = "sudo standby copy"
POOL, POOL_UNIT = PAGE["Other sites on the same servers"].blocks("ini")
WITH_SOCKET, WITH_REDIS = PAGE["Sockets and Redis"].blocks("bash")
[ONLY_A_CACHE] = PAGE["Sockets and Redis"].blocks("sh")

PHP = "location ~ [.]php$ { root %s; include snippets/fastcgi-php.conf; fastcgi_pass unix:/run/php/php8.2-fpm.sock; }"
WIKI = """<?php
if (isset($_GET['add'])) file_put_contents('pages', $_GET['add'] . "\\n", FILE_APPEND);
readfile('pages');
"""
SHOP = """import http.server, socket, subprocess
class Shop(http.server.BaseHTTPRequestHandler):
    def answer(self, *command):
        done = subprocess.run(["redis-cli", "-e", *command], capture_output=True)
        self.send_response(500 if done.returncode else 200)
        self.end_headers()
        self.wfile.write(done.stdout)
    def do_GET(self):
        self.answer("lrange", "orders", "0", "-1")
    def do_POST(self):
        self.answer("rpush", "orders", self.path[1:])
server = http.server.HTTPServer(None, Shop, bind_and_activate=False)
server.socket = socket.socket(fileno=3)
server.serve_forever()
"""
SOCKET_UNIT = f"[Socket]\nListenStream=127.0.0.1:{PORT}\n[Install]\nWantedBy=sockets.target\n"
SHOP_UNIT = """[Unit]
Requires=shop.socket
[Service]
SuccessExitStatus=1
ExecStartPre=touch /run/shop-has-started
ExecStart=/usr/bin/python3 /srv/shop/shop.py
"""


class Wiki(Application):
    service, data, databases = "php8.2-fpm", "/srv/wiki", ""
    front_page = list_page = "/index.php"

    def install(self, server: Machine) -> None:
        share(server, "php8.2-fpm")
        server.write("/srv/wiki/app/index.php", WIKI)
        server.run("""
            mkdir -p /run/lock
            rm -f /var/lib/man-db/auto-update
            DEBIAN_FRONTEND=noninteractive apt-get install -qq --no-install-recommends /mnt/php8.2-fpm/*.deb
            install -o www-data /dev/null /srv/wiki/app/pages
        """)

    def write(self, server: Machine, text: str) -> bool:
        return request(server, "POST", f"/index.php?add={text}", seconds=5) is not None

    def stored(self, server: Machine, directory: str) -> set[str]:
        return writes_in(server.run(f"cat {directory}/app/pages"))


class WikiSite(Site):
    def serve_https(self) -> None:
        self.reader.serve_https("nginx", KEEPALIVE + "location = / { rewrite ^ /app/index.php; }" + PHP % "/srv/wiki")


class Shop(Application):
    service, data, databases = "shop", "/srv/shop", ""
    front_page = list_page = "/"

    def install(self, server: Machine) -> None:
        server.write("/srv/shop/shop.py", SHOP)
        server.write(f"{UNITS}/shop.service", SHOP_UNIT + ENABLED)
        server.write(f"{UNITS}/shop.socket", SOCKET_UNIT)
        server.run("systemctl enable --now shop.socket redis-server")

    def write(self, server: Machine, text: str) -> bool:
        return request(server, "POST", f"/{text}", seconds=5) is not None

    def stored(self, server: Machine, directory: str) -> set[str]:
        return writes_in(server.run("redis-cli lrange orders 0 -1"))


def add_site(server: Machine, name: str, locations: str) -> None:
    server.write(f"/etc/nginx/sites-enabled/{name}", f"server {{ listen 80; server_name {name}.example.org; {locations} }}")


def serves_notes(server: Machine) -> bool:
    return server.attempt("curl -s -H 'Host: notes.example.org' 127.0.0.1/index.php").stdout == "notes"


def stop_timers(site: Site) -> None:
    for server in site.reader.servers:
        server.run("systemctl stop standby-copy.timer standby-copy")


def other_sites(site: Site) -> None:
    active, standby = site.active, site.standby
    standby.write("/var/www/notes/index.php", "<?php echo 'notes';")
    add_site(standby, "notes", PHP % "/var/www/notes")
    add_site(standby, "static", "root /var/www/html;")
    add_site(active, "blog", PHP.replace("php8.2-fpm", "php-fpm") % "/var/www/blog")
    standby.run(f"rsync -a {active.ipv4}:/etc/letsencrypt/ /etc/letsencrypt; systemctl restart nginx")

    refuses(active, SET_UP, "on web1: blog.example.org\n", "on web2: notes.example.org\n")
    active.run("rm /etc/nginx/sites-enabled/blog")
    assert_shown("docs/recipes/standby.md", SET_UP.strip(), active.attempt(SET_UP, USER).stdout)
    assert serves_notes(standby) and not standby.succeeds("test -e /etc/standby.conf")

    assert "sites-enabled/notes differs" in active.run(f"{SET_UP.strip()} --stop-other-sites", USER)
    assert not serves_notes(standby)
    join(site)
    report("set-up names the other sites of PHP-FPM, and asks only once")


def security_update(site: Site) -> None:
    """The unit's command names php-fpm.conf."""
    changed = ["/etc/php/8.2/fpm/php-fpm.conf", "/usr/lib/php/8.2/php.ini-production"]
    install_security_update(site.active, "/mnt/php8.2-fpm/php8.2-*.deb", *changed)
    checksums = [it.run("md5sum /etc/php/8.2/fpm/php{-fpm.conf,.ini}").splitlines() for it in site.reader.servers]
    assert set(checksums[0]).isdisjoint(checksums[1])
    assert site.standby.run(COPY) == ""

    site.standby.run("cp /etc/php/8.2/fpm/php-fpm.conf .; echo '; mine' >> /etc/php/8.2/fpm/php-fpm.conf")
    refuses(site.standby, COPY, "php-fpm.conf differs")
    site.standby.run("cp php-fpm.conf /etc/php/8.2/fpm")
    report("a security update of PHP-FPM on one server raises no alarm")


def own_service(site: Site) -> None:
    active, standby = site.active, site.standby
    for server in site.reader.servers:
        server.write("/etc/php/8.2/fpm/shop.conf", POOL)
        server.write(f"{UNITS}/shop-fpm.service", POOL_UNIT)
        server.run(f"sed -i s,/run/php/php8.2-fpm.sock,/run/shop-fpm.sock, {SITE_FILE}; systemctl reload nginx")
    active.run("systemctl start shop-fpm")
    site.service = "shop-fpm"
    site.configure(SERVICE="shop-fpm")
    output = active.run(SET_UP, USER)
    assert output.count("has left SERVICE") == 1 and "sudo systemctl disable --now php8.2-fpm.service" in output, output
    standby.run("systemctl start php8.2-fpm; standby copy")
    assert serves_notes(standby)

    site.configure(SERVICE="(shop-fpm php8.2-fpm)")
    refuses(active, SET_UP, "notes.example.org")
    standby.attempt(COPY)
    assert serves_notes(standby), "the refused config has reached the standby's timer"
    site.configure(SERVICE="shop-fpm")
    site.verify("a PHP-FPM of the wiki's own, which frees the other site")


def settings(site: Site) -> None:
    active, standby = site.active, site.standby
    stop_timers(site)
    active.write("/etc/picored.d/list.toml", '[file.list]\npath = "/etc/nginx/list.conf"\nany_text = true\n')
    active.run("""
        touch /etc/nginx/{list.conf,.list.conf.list.picored-rejected,.nginx.conf.swp,nginx.conf.dpkg-dist}
        echo '# changed' | tee -a /etc/{default/unrelated,logrotate.d/unrelated,init.d/unrelated,haproxy/haproxy.cfg}
    """)
    assert standby.run(COPY) == "", "managed files, leftovers and unrelated tools are no settings of the application"
    active.run("rm /etc/picored.d/list.toml /etc/nginx/list.conf")

    changes = {
        "/etc/php/8.2/cli/php.ini differs": "echo 'memory_limit = 1G' >> /etc/php/8.2/cli/php.ini",
        "conf.d/uploads.conf differs": "echo 'client_max_body_size 50m;' > /etc/nginx/conf.d/uploads.conf",
        "20-ctype.ini differs": "phpdismod ctype",
        "/etc/nginx/koi-win differs": "rm /etc/nginx/koi-win",
    }
    active.run("\n".join(changes.values()))
    refuses(standby, COPY, *changes)
    standby.run("\n".join(changes.values()))
    assert standby.run(COPY) == ""

    standby.run("echo '# more' >> /etc/nginx/sites-enabled/notes")
    refuses(standby, COPY, "sites-enabled/notes differs")
    active.run(SET_UP, USER)
    site.take_over()
    assert site.standby.run(COPY) == ""
    site.verify("changed settings of PHP and nginx, which are reported until they match or are accepted")

    site.configure(DATA="(/srv/wiki /etc/nginx)")
    site.active.run(SET_UP, USER)
    assert not serves_notes(site.standby)
    site.standby.write("/var/www/notes/index.php", "<?php echo 'notes';")
    site.take_over()
    wait_for("nginx has loaded the copied settings", lambda: serves_notes(site.active), 10)
    site.verify("a switchover with nginx's settings in DATA")


def socket_and_redis(site: Site) -> None:
    def configure(block: str) -> None:
        site.configure(**dict(line.split("=") for line in block.splitlines()))

    configure(WITH_SOCKET)
    assert "--leave-behind /var/lib/redis" in site.active.run(SET_UP, USER)
    site.active.run(ONLY_A_CACHE, USER)
    assert "/var/lib/redis to DATA" in join(site)
    site.configure(SERVICE="(shop shop.socket redis-server)")
    assert "/var/lib/redis to DATA" in site.active.run(SET_UP, USER)
    configure(WITH_REDIS)
    site.active.run("redis-cli save")
    assert "Warning" not in site.active.run(SET_UP, USER)

    stop_timers(site)
    site.standby.run("rm -f /run/shop-has-started; systemctl start shop.socket shop")
    assert not site.standby.succeeds("systemctl is-active shop.socket"), "the socket listens on the standby"
    assert not site.standby.succeeds("test -e /run/shop-has-started"), "SuccessExitStatus has defeated the guard"

    site.standby.write(f"{UNITS}/shop.socket.d/more.conf", "[Socket]\nListenStream=/run/shop.sock\n")
    refuses(site.standby, f"sudo systemctl daemon-reload; {COPY}", "shop.socket differs")
    site.standby.run(f"rm {UNITS}/shop.socket.d/more.conf; systemctl daemon-reload")

    for event in ["a switchover with a socket and Redis", "the way back"]:
        site.take_over()
        site.verify(event)

    configure(WITH_SOCKET.replace(" shop.socket", ""))
    assert "disable --now shop.socket" in site.active.run(SET_UP, USER)
    site.standby.run("systemctl start shop.socket; systemctl is-active shop.socket")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("application", choices=["php", "socket"])
    is_php = parser.parse_args().application == "php"

    with network() as lan:
        site = WikiSite(Internet(lan), Wiki()) if is_php else Site(Internet(lan), Shop())
        site.writer.pause = 1
        for trial in [other_sites, security_update, own_service, settings] if is_php else [socket_and_redis]:
            trial(site)


if __name__ == "__main__":
    main()
