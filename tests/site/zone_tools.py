#!/usr/bin/env python3
"""The real octoDNS undoes a failover, unless its zone follows docs/dns.md.

Usage: tests/site/zone_tools.py

Needs root, PowerDNS, nftables, and picored and octodns-sync in the PATH:
pip install octodns==1.22.0 octodns-powerdns==1.2.0
"""

import signal

from guide_site import DNS, SERVICES, TOKEN, GuideSite
from loopback import new_site
from machines import report
from pages import sections

[IGNORED] = sections("docs/dns.md")["What picored leaves alone"].blocks("yaml")
MANAGED = "www: {type: A, values: [203.0.113.1, 203.0.113.2, 203.0.113.3]}"
OCTODNS = f"""
providers:
  files: {{class: octodns.provider.yaml.YamlProvider, directory: ., escaped_semicolons: false}}
  powerdns: {{class: octodns_powerdns.PowerDnsProvider, host: {SERVICES}, api_key: {TOKEN}}}
zones:
  example.org.: {{sources: [files], targets: [powerdns]}}
"""


def record_after_sync(guide: GuideSite, note: str, www: str) -> list[int]:
    """Applies a zone with `www` and an unrelated change. The daemons are frozen, so that no repair hides the result."""
    site = guide.site
    guide.wait_for_record(1, 3)
    (site.directory / "example.org.yaml").write_text(f"note: {{type: TXT, value: {note}}}\n{www}")

    for daemon in site.daemons.values():
        daemon.send_signal(signal.SIGSTOP)
    site.run("octodns-sync --config-file octodns.yaml --doit")
    assert guide.lookup("note.example.org TXT") == [f'"{note}"']
    record = guide.record()

    for daemon in site.daemons.values():
        daemon.send_signal(signal.SIGCONT)
    return record


def main() -> None:
    with new_site() as site:
        guide = GuideSite(site)
        (site.directory / "octodns.yaml").write_text(OCTODNS)
        guide.start(DNS + 'reconcile_every = "10s"')
        guide.broken.add(2)

        assert record_after_sync(guide, "ignored", IGNORED) == [1, 3]
        assert guide.lookup("www.example.org AAAA") == []
        report("with the page's advice, the failover stands")

        assert record_after_sync(guide, "managed", MANAGED) == [1, 2, 3]
        report("without it, octoDNS puts the failed server back")

        assert record_after_sync(guide, "omitted", "") == []
        report("octoDNS deletes a record that its file lacks")

        guide.wait_for_record(1, 3)
        report("picored has repaired the record both times")


if __name__ == "__main__":
    main()
