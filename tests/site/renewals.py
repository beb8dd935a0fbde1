#!/usr/bin/env python3
"""A site that had certbot before picored follows `init` and docs/recipes/certificates.md. Ten of ten renewals then work.

Usage: PICORED=target/debug/picored tests/site/renewals.py nginx|webroot

The argument says how certbot answered challenges until then. The second server begins with the first one's config for
nginx. Half of the renewals happen on a server that is out of DNS, so they cannot succeed by luck.
"""

import argparse

from internet import Internet, wait_for_lists
from machines import USER, Machine, network, report, wait_for
from pages import sections
from reader import SITE_FILE, Reader, served_certificate

PAGE = sections("docs/recipes/certificates.md")
STEPS = PAGE["nginx with certbot"]
AUTHENTICATORS = {"nginx": "nginx", "webroot": "webroot --webroot-path /var/www/html"}


def copy_certbots_files(reader: Reader, new: Machine) -> None:
    [command] = PAGE["Copy certbot's files to a new server"].blocks("sh")
    reader.computer.run(command.replace("web1", reader.web1.ipv4).replace("web2", new.ipv4), USER)


def follow_recipe(servers: list[Machine]) -> None:
    port_80, add_list, existing, *_, dry_run = STEPS.blocks("sh")
    for server in servers:
        _, https, http = server.run(f"cat {SITE_FILE}").split("server {")
        assert "listen 80" in http and "listen 80" not in https
        server.write(SITE_FILE, "server {" + https)
        server.run(port_80 + add_list, USER)

    wait_for_lists("/etc/nginx/acme", servers, [server.ipv4 for server in servers])
    for server in servers:
        server.run(existing + dry_run, USER)


def renew(server: Machine) -> None:
    old = served_certificate(server)
    server.run("systemctl reset-failed; systemctl start certbot.service")
    wait_for(f"{server.name} serves a new certificate", lambda: served_certificate(server) != old)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("authenticator", choices=AUTHENTICATORS)
    authenticator = AUTHENTICATORS[parser.parse_args().authenticator]
    with network() as lan:
        internet = Internet(lan)
        reader = Reader(internet)
        web1, web2 = reader.servers
        reader.serve_https(authenticator)
        assert not web2.succeeds("systemctl restart nginx"), "nginx starts without certbot's files"

        reader.init(has_data=False)
        reader.join()
        copy_certbots_files(reader, web2)
        web2.run("picored maintenance on; systemctl start nginx")
        internet.wait_for_record(web1)
        assert not web2.succeeds(STEPS.blocks("sh")[-1]) and internet.validations()[1] == 1
        report("control: without the recipe, the dry run fails its validation")

        # Only the control has started nginx, so the page must do that too.
        web2.run("systemctl stop nginx; picored maintenance off")
        assert "--dry-run" in web1.run(reader.printed("picored help certificates"), USER)
        follow_recipe(reader.servers)
        internet.wait_for_record(web1, web2)
        report("both servers have followed the recipe, up to the dry run")

        web2.run("picored maintenance on")
        internet.wait_for_record(web1)
        before, _ = internet.validations()
        for server in reader.servers * 5:
            renew(server)
        succeeded, failed = internet.validations()
        # pebble now and then reuses a validation.
        assert succeeded - before > 5 and failed == 1, (before, succeeded, failed)
        report(f"10 of 10 renewals worked, with {succeeded - before} validations")


if __name__ == "__main__":
    main()
