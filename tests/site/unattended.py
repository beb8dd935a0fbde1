#!/usr/bin/env python3
"""Follows the recipes for e-mail and for the weekly drill: a key that has lost its right to write ends in a mail.

Usage: PICORED=target/debug/picored tests/site/unattended.py

The two servers have a real systemd, the DNS provider is BIND, and ntfy is the real server, from $PATH.
mail_sink.py takes the mails.
"""

import json
import shutil

from internet import SERVICES, Internet
from machines import USER, Machine, network, report, wait_for
from mail_sink import TOKEN
from pages import ROOT, sections

MAIL = sections("docs/recipes/email.md")
DRILL = sections("docs/recipes/weekly-drill.md")[""]
PRIVATE = f'allow_private = ["{SERVICES}/32"]'
PHONE = sections("docs/chats.md")["ntfy"]


def start_mail(internet: Internet) -> None:
    ntfy = shutil.which("ntfy")
    assert ntfy, "ntfy is not in $PATH"
    shutil.copy(ntfy, internet.lan.shared)
    shutil.copy(ROOT / "tests/site/mail_sink.py", internet.lan.shared)

    internet.machine.run("""
        touch /var/log/{smtp,api}.log
        systemd-run python3 /mnt/mail_sink.py
        systemd-run /mnt/ntfy serve --listen-http 127.0.0.1:8081 --base-url https://ntfy.example.org \\
            --smtp-sender-addr 127.0.0.1:2525 --smtp-sender-from ntfy@example.org
        sed -i 's|:8080; }|:8081; } location /emails { proxy_pass http://127.0.0.1:8082; }|' /etc/nginx/nginx.conf
        systemctl reload nginx
    """)
    wait_for("ntfy", lambda: internet.machine.succeeds("curl -fs http://127.0.0.1:8081/v1/health"))


def config(server: Machine) -> str:
    [phone] = PHONE.blocks("toml")
    phone = phone.partition("token_file")[0].replace("ntfy.sh/example-org-servers", "ntfy.example.org/servers")
    [by_ntfy] = MAIL["Mail through ntfy"].blocks("toml")
    [by_api] = MAIL["Mail through an API"].blocks("toml")
    # One private address and one certificate serve both.
    by_api = by_api.replace("mail.example.org", "ntfy.example.org").replace("methods =", f"{PRIVATE}\nmethods =")
    return f"""
        [node]
        advertise = "{server.ipv4}:7946"
        [cluster]
        name = "site"
        key_file = "/etc/picored/key"
        seeds = ["203.0.113.1", "203.0.113.2"]
        expect = 2
        resolver = "{SERVICES}"
        witness = "{SERVICES}:53"
        [turns]
        healthy_for = "1s"
        [[app]]
        name = "www"
        publish = ["{server.ipv4}"]
        check = {{ http = "http://127.0.0.1/", headers = {{ Host = "www.example.org" }} }}
        [[handler]]
        provider = "rfc2136"
        server = "{SERVICES}"
        zone = "example.org"
        record = "www"
        ttl = 4
        token_file = "/etc/picored/tsig.key"
        {phone}
        {PRIVATE}
        {by_ntfy}
        {PRIVATE}
        {by_api}
    """


def start_server(internet: Internet, server: Machine, key: str) -> None:
    [script] = MAIL["Mail through an API"].blocks("js")
    for name, text in {"key": key, "tsig.key": internet.dns_token, "mail-token": TOKEN, "mail.js": script}.items():
        server.run(f"install -D -m 600 /dev/stdin /etc/picored/{name}", stdin=text)
    server.write("/etc/picored.toml", config(server))
    server.run("""
        echo '<title>Shop</title>' > /var/www/html/index.html
        systemctl start nginx
        install /mnt/picored /usr/local/bin
        systemd-run --unit picored --service-type notify picored run
    """)


def mails(internet: Internet) -> list[str]:
    """The texts that the API has got."""
    return [json.loads(line)["text"] for line in internet.machine.run("cat /var/log/api.log").splitlines()]


def wait_for_mail(internet: Internet, words: str) -> None:
    wait_for(f"the API gets: {words}", lambda: any(words in text for text in mails(internet)))
    wait_for(f"ntfy mails: {words}", lambda: words in internet.machine.run("cat /var/log/smtp.log"))


def change_policy(internet: Internet, old: str, new: str) -> None:
    unit = internet.machine.run("ps -o unit= -C named").strip()
    internet.machine.run(f"sed -i 's/{old} picored/{new} picored/' /etc/bind/named.conf; systemctl kill -s HUP {unit}")


def phone_outlasts_mail(internet: Internet, server: Machine) -> None:
    def pushed() -> str:
        return internet.machine.run("curl -fsS 'http://127.0.0.1:8081/servers/json?poll=1'")

    mail = "curl -sS -d text 'http://127.0.0.1:8081/other?email=ops@example.org'"
    wait_for("the allowance of mails is used up", lambda: "too many emails" in internet.machine.run(mail))

    said = server.attempt("picored notify test").stdout
    assert "too many emails" in " ".join(said.split()), said
    assert pushed().count(f"test message from picored on {server.name}") == 2, "the phone gets each of the two tests once"
    report("the phone still gets messages when ntfy refuses mail")

    server.run("picored maintenance on")
    wait_for("the mail is given up", lambda: server.succeeds("journalctl -u picored | grep ntfy-mail | grep permanent"))


def main() -> None:
    with network() as lan:
        internet = Internet(lan)
        start_mail(internet)
        web1, web2 = servers = [internet.boot(f"web{number}", number) for number in (1, 2)]
        key = web1.run("/mnt/picored keygen --out key >/dev/null 2>&1; cat key")
        for server in servers:
            start_server(internet, server, key)
        internet.wait_for_record(web1, web2)

        for server in servers:
            print(server.run("sudo picored notify test", USER))
            wait_for_mail(internet, f"test message from picored on {server.name}")
        assert "To: ops@example.org" in internet.machine.run("cat /var/log/smtp.log")
        wait_for("both say OK", lambda: all(server.succeeds("picored status --check") for server in servers))
        report("the test messages arrived both ways")

        for kind, unit in zip(("service", "timer"), DRILL.blocks("ini"), strict=True):
            web2.write(f"/etc/systemd/system/picored-drill.{kind}", unit)
        web2.run(DRILL.blocks("sh")[0], USER)
        assert "Tue" in web2.run("systemctl list-timers picored-drill.timer")
        internet.wait_for_record(web1, web2)
        assert len(mails(internet)) == len(servers), mails(internet)
        report("the drill passed, and sent no mail")

        change_policy(internet, "grant", "deny")
        assert not web2.succeeds("systemctl start picored-drill")
        wait_for_mail(internet, "DNS updates fail for www.example.org")
        assert internet.record() == [web1.ipv4, web2.ipv4]
        report(f"the drill found the read-only key: {mails(internet)[len(servers) :]}")

        change_policy(internet, "deny", "grant")
        # A server that was refused leaves the writes to the other one for some minutes, which a drill counts as a failure.
        for server in servers:
            server.run("systemctl restart picored")
        wait_for("both are back", lambda: "2 of 2 servers in DNS" in web2.attempt("picored status").stdout)
        wait_for("web2 reads the record", lambda: web2.succeeds("picored handler run dns --dry-run"))
        web2.run("systemctl start picored-drill")
        assert json.loads(web2.attempt("picored status --json").stdout)["drills"][0]["result"] != "failed"
        report("the next drill passed again")

        phone_outlasts_mail(internet, web1)


if __name__ == "__main__":
    main()
