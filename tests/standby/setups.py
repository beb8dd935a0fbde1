#!/usr/bin/env python3
"""Tests what `standby set-up` accepts and refuses, and what its checks cost. Needs root, but no picored.

tests/site/standby_services.py has the cases that need a real systemd.
"""

import argparse
import re
import shlex
import shutil
import time
from collections.abc import Callable
from pathlib import Path

from hosts import Host, Pair, enter_namespaces

RECIPES = Path(__file__).resolve().parents[2] / "examples/recipes"
CONFIG = "SITE=www.example.org\nAPP=www\nHERE=203.0.113.1\nOTHER=203.0.113.2\nSERVICE=shop\nDATA=/srv/shop\n"
SET_UP = "standby set-up"
DATABASE = "/srv/shop/db.sqlite3"
FUNCTIONS = "source <(sed '/^case /,$d' /usr/local/bin/standby)"

# Each is the seventh line of a config, with a part of its remedy.
MISTAKES = {
    "SERVICE=shop shop-worker": "parentheses",
    "SERVICE='shop' shop-worker # two": "parentheses",
    "SERVICE=(shop) shop-worker": "parentheses",
    "APP=www SERVICE=shop shop-worker": "parentheses",
    "SERVICE= shop-worker": "KEY=value",
    "SERVICE = shop": "space beside",
    "SERVICE= (shop)": "space beside",
    "SERVICE=(shop": "close each",
    "SERVICE=shop,shop-worker": "parentheses",
    "SERVICE=shop\r": "Windows line end",
    "DATA=/srv/shop /srv/uploads": "parentheses",
    'DATA="/srv/shop /srv/uploads"': "parentheses",
    "DATA=srv/shop": "absolute path",
    "DATABASE=postgresql:postgres": "RENAME TO",
    "SITE=https://www.example.org": "one name",
}
WORKING_LINES = [
    "SQLITE=",
    "export APP=www",
    "APP=www SERVICE=shop DATA+=() # a comment",
    "APP=$(echo www www | cut -d ' ' -f 1)",
    'APP="$(echo "www" | cat)"',
    "APP=`echo www`",
    "APP=${UNSET:-www}; true",
    "SERVICE=(\n  shop  # the first\n)",
    "DATA=('/srv/shop' \"/srv/more data\")",
    "DATA=/srv/more\\ data",
    "LC_ALL=C true",
    "# SERVICE=shop shop-worker\r",
    "WEB_SERVER=nginx\r",
]

BACKUP_SUFFIXES = ["~", ".dpkg-old", ".bak", ".bak2", ".backup-2026-05-04", ".old", ".orig", ".save.1", ".20260504"]
BACKUPS = [f"php.ini{it}" for it in BACKUP_SUFFIXES] + ["#nginx.conf#", "sites-available/shop.bak"]
SETTINGS = ["php.ini", "www.bakery.org", "203.0.113.1", "sites-enabled/shop.bak", "a.old/b.conf"]

# The files of a web server's config, and the other sites that may use port 9000. A site without a name is shown as its file.
OWN = "server {\n  server_name example.org www.example.org;\n  location / { proxy_pass http://%s; }\n}\n"
OWN_SITE = OWN % "127.0.0.1:9000"
NOTES = "server\n{\n  %s\n  server_name notes.example.org;\n}\n"
USER = "server {\n  %s\n  fastcgi_pass 127.0.0.1:9000;\n}\n"
CATCH_ALL = USER % "server_name _;"
UPSTREAM = "upstream app { server 127.0.0.1:9000; }\n"
NGINX_CONFIGS = [
    ({"sites": OWN_SITE + NOTES % "fastcgi_pass 127.0.0.1:9000;"}, "notes.example.org"),
    ({"sites": OWN_SITE + NOTES % "fastcgi_pass 127.0.0.1:90001; # 127.0.0.1:9000"}, ""),
    ({"own": UPSTREAM + OWN % "app", "notes": NOTES % "root /srv;"}, ""),
    ({"own": OWN % "app" + UPSTREAM, "notes": NOTES % "proxy_pass http://app;"}, "notes.example.org"),
    ({"notes": UPSTREAM + NOTES % "proxy_pass http://app;"}, "notes.example.org"),
    ({"upstreams": UPSTREAM, "own": OWN % "app", "notes": NOTES % "proxy_pass http://app;"}, "notes.example.org"),
    ({"sites-available/notes": NOTES % "fastcgi_pass 127.0.0.1:9000;"}, ""),
    ({"sites": OWN_SITE + USER % "server_name\n    a.example.org\n    b.example.org;"}, "a.example.org b.example.org"),
    ({"sites": OWN_SITE + USER % "server_name intranet;"}, "intranet"),
    ({"sites": (OWN_SITE + NOTES % "fastcgi_pass 127.0.0.1:9000;").replace("\n", "\r\n")}, "notes.example.org"),
    ({"own": OWN_SITE, "other": CATCH_ALL}, "/etc/nginx/other"),
    ({"own": OWN_SITE, "other": USER % "listen 8080;"}, "/etc/nginx/other"),
    ({"own": USER % "server_name example.org\n    www.example.org;"}, ""),
    ({"own": CATCH_ALL, "default": "server {\n  server_name _;\n}\n"}, ""),
    ({"own": CATCH_ALL, "other": USER % "server_name intranet;"}, "intranet"),
    ({"one": CATCH_ALL, "two": USER % "listen 8080;"}, "/etc/nginx/one /etc/nginx/two"),
]
HOST = "<VirtualHost *:80>\n  ServerName %s.example.org\n  %s\n</VirtualHost>\n"
HANDLER = 'SetHandler "proxy:fcgi://127.0.0.1:9000"\n'
APACHE_CONFIGS = [
    ({"php": HANDLER, "sites": HOST % ("www", "") + HOST % ("notes", "ServerAlias old")}, "notes.example.org old"),
    ({"sites": HOST % ("www", HANDLER) + HOST % ("notes", "")}, ""),
    ({"sites": HOST % ("notes", "") + HOST % ("www", "") + HANDLER}, "notes.example.org"),
    ({"own": HOST % ("www", HANDLER), "other": f"<virtualhost *:80>\n{HANDLER}</virtualhost>\n"}, "/etc/apache2/other"),
]
CADDY_SITE = "%s {\n\theader X-Host {host}\n\thandle {\n\t\tphp_fastcgi localhost:%d\n\t}\n}\n"
CADDY_OWN = "{\n\temail ops@example.org\n}\n" + CADDY_SITE % ("example.org,\nhttps://www.example.org:443", 9000)
CADDY_CONFIGS = [
    ({"Caddyfile": CADDY_OWN + CADDY_SITE % ("git.example.org", 3000)}, ""),
    ({"Caddyfile": CADDY_OWN + CADDY_SITE % ("https://notes.example.org:443", 9000)}, "notes.example.org"),
    ({"Caddyfile": CADDY_OWN + CADDY_SITE % ("http://intranet", 9000)}, "intranet"),
    ({"Caddyfile": CADDY_OWN + CADDY_SITE % (":8080", 9000)}, "/etc/caddy/Caddyfile"),
    ({"Caddyfile": CADDY_SITE % ("(php)", 9000) + CADDY_OWN, "notes": "notes {\n\timport php\n}\n"}, "notes"),
    ({"Caddyfile": CADDY_SITE % (":80", 9000)}, ""),
]


def expect(host: Host, command: str, should_succeed: bool, *texts: str) -> str:
    """Returns the command's output, which must have these texts."""
    host.pair.transcript = ""
    assert host.attempt(command) == should_succeed, host.pair.transcript

    output = host.pair.transcript.removeprefix(f"{host.name}$ {command}\n")
    assert all(it in output for it in texts), f"expected {texts}:\n{host.pair.transcript}"
    return output


def write(host: Host, path: str, text: str) -> None:
    host.run(f"printf %s {shlex.quote(text)} | install -D /dev/stdin {path}")


def a_mistake_in_the_config_gets_its_line_and_remedy(pair: Pair) -> None:
    write(pair.a, "/usr/local/sbin/shop-worker", "#!/bin/sh\ntouch /run/worker-ran\n")
    for line, remedy in MISTAKES.items():
        write(pair.a, "/etc/standby.conf", f"{CONFIG}{line}\n")
        output = expect(pair.a, SET_UP, False, remedy)
        assert re.search(r"standby\.conf(:|: line )7\b", output), f"{line}: {output}"
        # The timer reads the config too.
        expect(pair.a, "standby copy", False)
        pair.a.run("test ! -e /run/worker-ran")


def saved_pages_do_not_run_a_second_word_in_the_config(pair: Pair) -> None:
    shutil.copy(RECIPES / "standby-pages.py", pair.directory / "programs/standby-pages")
    pair.a.run("chmod +x /usr/local/bin/standby-pages")
    expect(pair.a, "standby-pages status", False, "saved pages are off")

    write(pair.a, "/etc/standby.conf", f"{CONFIG}SERVICE=shop touch /run/worker-ran\n")
    expect(pair.a, "standby-pages review", False, "standby.conf:7 ", "parentheses")
    pair.a.run("test ! -e /run/worker-ran; rm /usr/local/bin/standby-pages")


def the_printed_command_repairs_a_config_from_windows(pair: Pair) -> None:
    write(pair.a, "/etc/standby.conf", "\ufeff" + CONFIG.replace("\n", "\r\n"))
    command = expect(pair.a, SET_UP, False, "standby.conf:1 ").splitlines()[-1]
    pair.a.run(f"{command.replace('sudo ', '')}; {SET_UP}")


def a_failing_config_that_is_not_utf_8_gets_its_line(pair: Pair) -> None:
    for content, message in [
        (CONFIG.replace("\n", "\r\n").encode("utf-16"), "standby.conf:1 is not UTF-8"),
        (f"{CONFIG}SERVICE\N{NO-BREAK SPACE}=shop\n".encode("latin-1"), "standby.conf:7 is not UTF-8"),
        (f"{CONFIG}# Grüße\nSERVICE = shop\n".encode("latin-1"), "standby.conf:8 has a space"),
        (f"{CONFIG}DATA=/srv/grüße\nSERVICE = shop\n".encode(), "standby.conf:8 has a space"),
    ]:
        (pair.shared / "config").write_bytes(content)
        pair.a.run("cp /mnt/config /etc/standby.conf")
        expect(pair.a, SET_UP, False, message)

    pair.a.run(rf"printf '{CONFIG}# Gr\374\337e\n' > /etc/standby.conf; standby require-data")


def unusual_configs_keep_working(pair: Pair) -> None:
    pair.a.run("cp -r /srv/shop '/srv/more data'")
    for line in WORKING_LINES:
        write(pair.a, "/etc/standby.conf", f"{CONFIG}{line}\n")
        assert expect(pair.a, "standby require-data", True) == "", line


def only_an_unused_sqlite_file_may_stay_unlisted(pair: Pair) -> None:
    pair.a.run(f"sqlite3 {DATABASE} 'CREATE TABLE t(x)'; touch -d '6 days ago' {DATABASE}")
    expect(pair.a, SET_UP, False, "is a SQLite database")

    pair.a.run(f"touch -d '8 days ago' {DATABASE}")
    expect(pair.a, f"exec 9<{DATABASE}; {SET_UP} 9<&-; true", False, "is a SQLite database")
    for suffix in ["-wal", "-journal"]:
        expect(pair.a, f"touch {DATABASE}{suffix}; {SET_UP}", False, "is a SQLite database")
        pair.a.run(f"rm {DATABASE}{suffix}")

    expect(pair.a, SET_UP, True, "Warning: if the application writes 'db.sqlite3'")
    assert expect(pair.b, "standby copy", True) == ""
    pair.a.run(f"touch -d '2 minutes' {DATABASE}")
    expect(pair.b, "standby copy", False, f"{DATABASE} is in use")

    pair.a.run("echo SQLITE=other.db >> /etc/standby.conf; sqlite3 /srv/shop/other.db 'CREATE TABLE t(x)'")
    pair.a.run(SET_UP)
    expect_objection(pair, f"{DATABASE} is in use")


def link_out(pair: Pair, *directories: str) -> None:
    for directory in map(shlex.quote, directories):
        pair.a.run(f"mkdir {directory}; ln -s {directory} /srv/shop")


def expect_objection(pair: Pair, *texts: str) -> str:
    expect(pair.b, "standby take-over", False, "without that data", *texts)
    assert pair.served() == "1/-"
    return expect(pair.b, "standby copy", False, *texts)


def redis_is_data(pair: Pair) -> None:
    assert "Redis" not in expect(pair.a, SET_UP, True)
    pair.a.run("cd /srv; cp /bin/sleep redis-server; ./redis-server 600 >/dev/null 2>&1 & echo $! >/run/redis.pid")
    expect(pair.a, SET_UP, True, "picored will report")
    expect_objection(pair, "Redis", "/srv to DATA")
    pair.a.run(f"{SET_UP} --leave-behind /srv/")
    expect(pair.b, "standby copy", True)
    pair.a.run("kill $(cat /run/redis.pid)")


def only_named_data_may_stay_behind(pair: Pair) -> None:
    link_out(pair, "/srv/anna's cache", "/srv/photos")
    pair.a.run(f"yes | {SET_UP}")
    commands = re.findall(r"run `(.*)`", expect_objection(pair, "anna's cache", "/srv/photos"))
    pair.a.run(f"{commands[0]} --stop-other-sites; {SET_UP}")
    assert "cache" not in expect_objection(pair, "/srv/photos")
    expect(pair.a, f"{SET_UP} --leave-behind", False, "Usage")

    # A replaced standby learns of the earlier answer too.
    pair.b.run("rm /var/lib/standby/left-behind")
    pair.a.run(commands[1])
    pair.b.run("standby copy; standby take-over")


def a_terminal_is_asked_about_each_path(pair: Pair) -> None:
    link_out(pair, "/srv/cache", "/srv/photos")
    at_terminal = f"script --quiet --return --command '{SET_UP}' /dev/null"
    expect(pair.a, rf"printf 'y\n\n' | {at_terminal}", True, "data in /srv/cache?", "data in /srv/photos?")
    assert "cache" not in expect_objection(pair, "/srv/photos")
    assert "data in /srv/cache?" not in expect(pair.a, f"echo yes | {at_terminal}", True, "data in /srv/photos?")
    expect(pair.b, "standby copy; standby status", True, "accepted: a link leads out of DATA to /srv/photos")


def an_upgrade_accepts_differences_but_no_loss(pair: Pair) -> None:
    """The script of 0.11.0 has put every notice on its list, and that of 0.9.0 had no list."""
    pair.a.run(SET_UP)
    link_out(pair, "/srv/photos")
    pair.a.run("useradd clerk; chown clerk /srv/shop/orders")
    pair.b.run("rm /var/lib/standby/accepted")
    expect_objection(pair, "/srv/photos")

    pair.b.run("grep -x 'outside /srv/photos' /var/lib/standby/accepted")
    assert "clerk" not in expect_objection(pair, "/srv/photos")
    expect(pair.b, "standby status", True, "accepted: the user clerk")


def a_switchover_stops_if_it_cannot_look_for_data(pair: Pair) -> None:
    pair.a.run(SET_UP)
    write(pair.a, "/usr/local/bin/nice", "#!/bin/sh\nexit 1\n")
    expect(pair.b, "standby take-over", False, "could not look for data", "the checks on 203.0.113.1 have failed")
    assert pair.served() == "1/-"
    pair.a.run("rm /usr/local/bin/nice")


def saved_pages_in_dns_stop_no_running_application(pair: Pair) -> None:
    pair.a.run(f"{SET_UP}; standby copy")
    pair.a.move_clock(300)
    pair.a.run("standby copy; touch /etc/standby-pages.json")
    pair.cut_link()
    pair.point_dns_to(pair.b)
    pair.a.run("standby copy; rm /etc/standby-pages.json")
    assert pair.served() == "1/-"

    expect(pair.a, "standby copy", False, "`standby take-over --force` on a")
    expect(pair.a, "standby status", True, "problem: the application waits")
    assert pair.served() == "-/-"


def without_dpkg_the_setup_says_what_is_not_compared(pair: Pair) -> None:
    assert "dpkg" not in expect(pair.a, SET_UP, True)
    pair.a.run("for it in /usr/local/bin /usr/bin; do mv $it/dpkg-query $it/hidden; done")
    expect(pair.a, SET_UP, True, "without dpkg")
    assert expect(pair.b, "standby copy", True) == ""
    pair.a.run("for it in /usr/local/bin /usr/bin; do mv $it/hidden $it/dpkg-query; done")


def backups_of_settings_are_not_compared(pair: Pair) -> None:
    for name in BACKUPS + SETTINGS:
        write(pair.a, shlex.quote(f"/etc/server/{name}"), "text")
    script = f"{FUNCTIONS}; directories=(/srv/shop) CERTIFICATES=; inspect_settings 'server /etc/server'"
    records = expect(pair.a, f"bash -c {shlex.quote(script)}", True)
    assert sorted(re.findall(r"/etc/server/(\S+)", records)) == sorted(SETTINGS), records


def a_takeover_loads_the_settings_of_the_web_server(pair: Pair) -> None:
    write(pair.a, "/etc/standby.conf", f"{CONFIG}WEB_SERVER=nginx\n")
    pair.a.run(SET_UP)
    pair.b.run("rm -f /run/nginx-reloaded; standby take-over; test -e /run/nginx-reloaded")


def each_other_site_that_may_use_an_address_is_named(pair: Pair) -> None:
    for server, configs in {"nginx": NGINX_CONFIGS, "apache2": APACHE_CONFIGS, "caddy": CADDY_CONFIGS}.items():
        script = f"{FUNCTIONS}; listening_addresses() {{ echo :9000; }}; list_other_sites www.example.org php.service"
        for files, expected in configs:
            pair.a.run("rm -rf /etc/nginx /etc/apache2 /etc/caddy")
            for name, text in files.items():
                write(pair.a, f"/etc/{server}/{name}", text)
            output = expect(pair.a, f"bash -c {shlex.quote(script)}", True)
            assert output.removeprefix("  php.service on a: ").strip() == expected, f"{output} in {files}"
    pair.a.run("rm -r /etc/caddy")


def a_web_server_in_front_keeps_its_own_sites(pair: Pair) -> None:
    write(pair.a, "/etc/apache2/sites-enabled/blog.conf", HOST % ("blog", ""))
    write(pair.a, "/etc/nginx/sites-enabled/notes", NOTES % "root /srv;")
    script = f"{FUNCTIONS}; listening_addresses() {{ echo :8080; }}; list_other_sites www.example.org apache2.service"
    output = expect(pair.a, f"bash -c {shlex.quote(script)}", True)
    assert output == "  apache2.service on a: blog.example.org\n", output
    pair.a.run("rm /etc/apache2/sites-enabled/blog.conf /etc/nginx/sites-enabled/notes")


def data_that_has_moved_needs_its_volume(pair: Pair) -> None:
    """The move leaves the old data with its marker under the mount point."""
    write(pair.a, "/etc/standby.conf", f"{CONFIG}DATA=(/srv/shop /srv/disk/uploads)\n")
    write(pair.a, "/srv/disk/uploads/old", "text")
    pair.a.run(f"{SET_UP}; cp -a /srv/disk /run/volume; mount --bind /run/volume /srv/disk")
    pair.a.run("standby may-start; touch /srv/disk/uploads/new")
    pair.b.run("standby copy")

    pair.a.run("umount /srv/disk")
    expect(pair.a, "standby may-start", False, "Is a volume missing")
    expect(pair.b, "standby copy", False, "Is a volume missing")
    pair.b.run("test -e /var/lib/standby/copy/data1/new")

    pair.a.run("mount -t tmpfs blank /srv/disk; mkdir /srv/disk/uploads")
    expect(pair.a, "standby may-start", False, "has lost its marker")

    pair.a.run("umount /srv/disk; mount --bind /run/volume /srv/disk; standby may-start; umount /srv/disk")


def count_inspection(pair: Pair, *expected: str) -> tuple[int, int]:
    """The commands that bash runs in `standby inspect`, and the processes that start meanwhile."""
    last_pid = Path("/proc/sys/kernel/ns_last_pid")
    before = int(last_pid.read_text())
    expect(pair.a, "BASH_XTRACEFD=9 bash -x /usr/local/bin/standby inspect 9>/run/trace", True, *expected)
    processes = int(last_pid.read_text()) - before
    return (pair.a.files / "run/trace").read_bytes().count(b"\n"), processes


def new_files_cost_no_command_each(pair: Pair) -> None:
    """Half of the files have a size that a database could have, and a database in use is among them."""
    usual_commands, usual_processes = count_inspection(pair)
    for number in range(18_000):
        (pair.a.orders.parent / f"upload-{number}.jpg").write_bytes(b"x" * (4096 if number % 2 else 1000))
    pair.a.run(f"sqlite3 {DATABASE} 'CREATE TABLE t(x)'; touch -d '2 minutes' {DATABASE}")

    commands, processes = count_inspection(pair, f"{DATABASE} is in use")
    print(f"18,000 new files cost {commands - usual_commands} commands and {processes - usual_processes} processes")
    assert commands - usual_commands < 3000
    assert processes - usual_processes < 300


TESTS: list[Callable[[Pair], None]] = [
    new_files_cost_no_command_each,
    a_mistake_in_the_config_gets_its_line_and_remedy,
    saved_pages_do_not_run_a_second_word_in_the_config,
    the_printed_command_repairs_a_config_from_windows,
    a_failing_config_that_is_not_utf_8_gets_its_line,
    unusual_configs_keep_working,
    only_an_unused_sqlite_file_may_stay_unlisted,
    redis_is_data,
    only_named_data_may_stay_behind,
    a_terminal_is_asked_about_each_path,
    an_upgrade_accepts_differences_but_no_loss,
    a_switchover_stops_if_it_cannot_look_for_data,
    saved_pages_in_dns_stop_no_running_application,
    data_that_has_moved_needs_its_volume,
    without_dpkg_the_setup_says_what_is_not_compared,
    backups_of_settings_are_not_compared,
    a_takeover_loads_the_settings_of_the_web_server,
    each_other_site_that_may_use_an_address_is_named,
    a_web_server_in_front_keeps_its_own_sites,
]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--script", type=Path, default=RECIPES / "standby.sh")
    parser.add_argument("words", nargs="*", help="run only the tests whose names have one of these")
    arguments = parser.parse_args()

    started = time.monotonic()
    pair = Pair(enter_namespaces(), arguments.script)
    pair.a.run("systemctl start shop.service")
    pair.a.write("1")
    pair.save("before the setup")

    for test in TESTS:
        if arguments.words and not any(it in test.__name__ for it in arguments.words):
            continue
        pair.load("before the setup")
        for host in pair.hosts:
            host.run("rm -rf /etc/systemd/system/shop.service.d")
        write(pair.a, "/etc/standby.conf", CONFIG)
        test(pair)
        print(f"{time.monotonic() - started:3.0f} s  ok: {test.__name__}", flush=True)


if __name__ == "__main__":
    main()
