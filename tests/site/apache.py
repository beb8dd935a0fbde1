#!/usr/bin/env python3
"""A site on Apache that had certbot before picored follows certificates-apache.md. Every renewal then works.

Usage: PICORED=target/debug/picored tests/site/apache.py apache|webroot|standby

`apache` and `webroot` say how certbot answered challenges until then. The site grows to two servers and then to three. Only
web1 is in DNS during the renewals, so those of the others cannot succeed by luck.
`standby` follows the standby recipe instead.
"""

import argparse

from certificates import CHALLENGE
from internet import Internet, wait_for_lists
from machines import USER, Machine, network, on_each, report, wait_for
from pages import sections
from reader import Reader, served_certificate
from renewals import copy_certbots_files, renew
from tutorial import prepare

STEPS = sections("docs/recipes/certificates-apache.md")["Set it up"]
INSTALL, ADD_LIST, CHANGE_WEBROOT, _, DRY_RUN = STEPS.blocks("sh")

SITE_FILE = "/etc/apache2/sites-available/000-default.conf"
SITE = """<VirtualHost *:80>
    ServerName www.example.org
    DocumentRoot /var/www/html
    <Directory /var/www/html>
        AllowOverride All
    </Directory>
    %s
</VirtualHost>
"""
# As with WordPress's permalinks, the front page answers for every path that is no file.
HTACCESS = """RewriteEngine On
RewriteCond %{REQUEST_FILENAME} !-f
RewriteCond %{REQUEST_FILENAME} !-d
RewriteRule . /index.html [L]
"""
PROXY = "ProxyPass / http://127.0.0.1:8000/"
# What people have on port 80, and the status that a page gets from it.
PORT_80 = {
    "": "200",
    "Redirect permanent / https://www.example.org/": "301",
    "RewriteEngine On\nRewriteRule ^ https://www.example.org%{REQUEST_URI} [R=302,L]": "302",
    PROXY: "503",
    "<Directory /var/www/html>\nRequire all denied\n</Directory>": "403",
}


def serve_https(reader: Reader, authenticator: str, directives: str = "") -> None:
    """Lets certbot add HTTPS and its redirect on web1. The others get Apache's config, but no certificate."""
    for server in reader.servers:
        server.write("/var/www/html/.htaccess", HTACCESS)
        server.run("systemctl stop nginx")

    reader.web1.write(SITE_FILE, SITE % directives)
    reader.web1.run(f"""
        a2enmod rewrite {"proxy_http" if directives else ""}
        systemctl start apache2
        certbot --non-interactive --agree-tos --email ops@example.org --domain www.example.org \\
            --installer apache --authenticator {authenticator}
        tar -c -f /mnt/apache.tar -C /etc apache2
    """)
    for server in reader.servers[1:]:
        server.run("tar -x -f /mnt/apache.tar -C /etc")
        assert not server.succeeds("systemctl start apache2"), "Apache starts without certbot's files"


def status(server: Machine, path: str) -> str:
    curl = "curl -s -m 20 -o /dev/null -w '%{http_code}' -H 'Host: www.example.org'"
    return server.attempt(f"{curl} localhost{path}").stdout


def follow_recipe(new: list[Machine], servers: list[Machine], step_3: str) -> None:
    on_each(new, lambda server: server.run(INSTALL + ADD_LIST, USER))
    wait_for_lists("/etc/apache2/acme", servers, [server.ipv4 for server in servers])

    [keepalive] = STEPS.blocks("apache")
    for server in new:
        server.run(f"sed -i 's/^KeepAliveTimeout .*/{keepalive.strip()}/' /etc/apache2/apache2.conf")
        server.run("systemctl reload apache2")
        server.run(step_3 + DRY_RUN, USER)


def renew_all(internet: Internet, servers: list[Machine]) -> None:
    succeeded_before, failed_before = internet.validations()
    for server in servers:
        renew(server)

    succeeded, failed = internet.validations()
    # pebble now and then reuses a validation.
    assert succeeded - succeeded_before > len(servers) / 2 and failed == failed_before, (succeeded, failed)
    names = ", ".join(sorted({server.name for server in servers}))
    report(f"{names}: {len(servers)} of {len(servers)} renewals worked, with {succeeded - succeeded_before} validations")


def try_port_80(servers: list[Machine], directives: str, page_status: str) -> None:
    for server in servers:
        server.write(SITE_FILE, SITE % directives)
        server.write(f"/var/www/acme{CHALLENGE}{server.name}", "token")
        server.run("systemctl reset-failed; systemctl restart apache2")

    for server in servers:
        assert status(server, "/2026/hello/") == page_status, directives
        assert status(server, CHALLENGE) == "404", directives
        assert all(status(server, CHALLENGE + owner.name) == "200" for owner in servers), directives


def equal_servers(reader: Reader, is_webroot: bool) -> None:
    internet, web1, web2 = reader.internet, reader.web1, reader.web2
    web3 = internet.boot("web3", 3)
    reader.servers.append(web3)
    reader.computer.run("rm -r .ssh", USER)
    prepare(internet, reader.computer, reader.servers)
    serve_https(reader, "webroot --webroot-path /var/www/html" if is_webroot else "apache")
    step_3 = CHANGE_WEBROOT if is_webroot else ""

    reader.init(has_data=False)
    reader.join()
    copy_certbots_files(reader, web2)
    web2.run("picored maintenance on; systemctl start apache2")
    internet.wait_for_record(web1)
    assert not web2.succeeds(DRY_RUN) and internet.validations()[1] == 1
    report("control: without the recipe, the dry run fails its validation")

    follow_recipe([web1, web2], [web1, web2], step_3)
    renew_all(internet, [web1, web2] * 5)

    reader.join(web3)
    copy_certbots_files(reader, web3)
    follow_recipe([web3], reader.servers, step_3)
    internet.wait_for_record(web1, web3)
    web3.run("picored maintenance on")
    internet.wait_for_record(web1)
    renew_all(internet, [web3, *reader.servers * 3])

    assert status(web1, "/2026/hello/") == "301", "certbot's redirect is gone"
    assert "Shop" in reader.computer.run("curl -fsSL http://www.example.org/2026/hello/")
    for directives, page_status in PORT_80.items():
        try_port_80(reader.servers, directives, page_status)
    report(f"{len(PORT_80)} kinds of virtual host keep their pages, and find the tokens of all servers")


def set_up_standby(reader: Reader) -> None:
    for server, other in [reader.servers, reader.servers[::-1]]:
        server.write("/srv/shop/index.html", "<title>Shop</title>")
        server.write("/etc/systemd/system/shop.service", "[Service]\nExecStart=busybox httpd -f -p 8000 -h /srv/shop\n")
        server.run("""
            systemctl start shop
            mkdir -p .ssh
            ssh-keygen -q -t ed25519 -N '' -f .ssh/standby
            printf 'StrictHostKeyChecking accept-new\\nIdentityFile ~/.ssh/standby\\n' > .ssh/config
        """)
        other.write("/root/.ssh/authorized_keys", server.run("cat .ssh/standby.pub"))
    serve_https(reader, "apache", f"{PROXY} retry=0")

    reader.init(has_data=True)
    [install] = [block for block in sections("docs/recipes/standby.md")["Set it up"].blocks("sh") if "standby.sh" in block]
    reader.web1.run(install, USER)
    reader.web1.run("sed -i 's/^WEB_SERVER=.*/WEB_SERVER=apache2/' /etc/standby.conf; standby set-up")
    reader.join()


def renew_and_switch_over(internet: Internet, active: Machine, standby: Machine) -> None:
    internet.wait_for_record(active)
    renew_all(internet, [active] * 5)
    standby.run("standby copy")
    wait_for("the standby serves the new certificate", lambda: served_certificate(standby) == served_certificate(active))

    standby.run("standby take-over")
    internet.wait_for_record(standby)
    assert internet.visit(standby)


def with_standby(reader: Reader) -> None:
    set_up_standby(reader)
    renew_and_switch_over(reader.internet, reader.web1, reader.web2)
    renew_and_switch_over(reader.internet, reader.web2, reader.web1)
    report("a standby needs no recipe for certificates")

    on_each(reader.servers, lambda server: server.run(INSTALL + ADD_LIST, USER))
    renew_and_switch_over(reader.internet, reader.web1, reader.web2)
    report("the recipe's files do no harm to a standby")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("setup", choices=["apache", "webroot", "standby"])
    setup = parser.parse_args().setup
    with network() as lan:
        reader = Reader(Internet(lan))
        if setup == "standby":
            with_standby(reader)
        else:
            equal_servers(reader, is_webroot=setup == "webroot")


if __name__ == "__main__":
    main()
