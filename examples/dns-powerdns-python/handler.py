"""The handler `dns-powerdns` in Python: keeps the A and AAAA records of one name in PowerDNS equal to the healthy
addresses. It has the same config, requests and messages as `builtin:dns-powerdns`.

Every run reads the records and writes all differences in one request, whatever the event was. Disabled records are
written back unchanged, because PowerDNS replaces all records of a type at once. The host adds the API key.
"""

import json
from typing import Any, NamedTuple

from picored import (
    Failure,
    Permanent,
    Retry,
    app,
    description,
    dns_record,
    encoded,
    guest,
    invalid,
    number,
    optional,
    outcome,
    rehearse,
    required,
    send,
    warn,
)
from record import FAMILIES, Record, Wanted, among, foreign_in, in_order, listed, parse, plan, value, wanted
from wit_world.exports.guest import Description, Event, Outcome
from wit_world.imports import cluster

ZONE_URL = "{api}/api/v1/servers/{server}/zones/{zone}"
WANTS = [
    ("event", "member-*", "Updates the record when a server joins, fails or leaves"),
    ("event", "app-*", "Updates the record when an application goes up or down"),
    ("event", "reconcile", "Repairs a record that somebody else changed"),
    ("cluster", "endpoints", "The addresses to publish"),
    ("http", f"GET {ZONE_URL}", "Reads the records"),
    ("http", f"PATCH {ZONE_URL}", "Replaces those that differ"),
    ("secret", "header", "PowerDNS's API key, as X-API-Key"),
    ("config", "api", "PowerDNS's address, such as http://127.0.0.1:8081"),
    ("config", "zone", "The zone, such as example.org."),
    ("config", "record", "The full name in it, such as www.example.org."),
    ("config", "ttl", "Optional: seconds that resolvers may keep the record, 1 to 86400; default 60"),
    ("config", "server", "Optional: PowerDNS's name for its server; default localhost"),
    ("config", "app", "Needed if the handler sees several applications: the one to publish"),
]

Json = dict[str, Any]


class Found(NamedTuple):
    """The enabled and the disabled records of one type."""

    live: Record
    disabled: list[Json]


def describe() -> Description:
    summary = "Keeps a name's A and AAAA records in PowerDNS equal to the addresses that are up"
    return description("dns-powerdns-python", "0.1.0", summary, WANTS)


def handle(event: Event) -> Outcome:
    published = app("app")
    if event.app not in (None, published):
        # Only runs for the same application are serialised, so this run could undo a newer write.
        return outcome(False, f"this handler only publishes `{published}`", dns_record("", []))

    zone, record = canonical(required("zone")), canonical(required("record"))
    if not record.isascii():
        raise invalid("record", f"`{record}` is not ASCII: write it in Punycode (xn--...)")
    if zone == "." or not f".{record}".endswith(f".{zone}"):
        raise invalid("record", f"`{record}` does not lie in zone `{zone}`: write the full name")
    ttl = number("ttl", 60, 1, 86400)
    url = zone_url(zone)
    target = wanted(published)

    found = read(zone, record, send("GET", f"{url}?rrset_name={encoded(record)}"))
    rrsets, text = compare(record, found, target, ttl)
    if rrsets and (unfiltered := whole(zone, record, url)):
        found = unfiltered
        rrsets, text = compare(record, found, target, ttl)
    if rrsets:
        send("PATCH", url, json={"rrsets": rrsets})
    check_disabled(found, target)
    foreign = foreign_in(target, (address for each in found.values() for address in each.live.values))
    return outcome(bool(rrsets), text, dns_record(record, foreign))


Guest = guest(describe, handle)


def canonical(name: str) -> str:
    """A domain name in lower case, with the final dot."""
    return f"{name.strip().rstrip('.').lower()}."


def zone_url(zone: str) -> str:
    api = required("api")
    if not api.startswith(("http://", "https://")):
        raise invalid("api", f"`{api}` does not begin with http:// or https://")
    server = optional("server") or "localhost"
    return f"{api.rstrip('/')}/api/v1/servers/{encoded(server)}/zones/{encoded(zone)}"


def whole(zone: str, record: str, url: str) -> dict[str, Found] | None:
    """Reads the zone without a filter. PowerDNS before 5.0 omits disabled records from a filtered answer, and a write
    without them would delete them. Returns None if the zone is too large, so that a dead address is still removed."""
    try:
        answer = send("GET", url)
    except Failure as failure:
        if failure.kind != "too-large":
            raise
        warn("the zone is too large to look for disabled records of this name: any such records will be deleted")
        return None
    return read(zone, record, answer)


def read(zone: str, record: str, answer: str) -> dict[str, Found]:
    """The current records of the name, by type. Other names and types are ignored."""
    prefix = "the answer is not a PowerDNS zone: "
    try:
        parsed = json.loads(answer)
    except ValueError as error:
        # Invalid JSON may come from a proxy while the server starts. JSON of the wrong shape fails permanently.
        raise Retry(f"{prefix}{error}") from None

    def field(holder: object, name: str, kind: type) -> Any:
        if not isinstance(holder, dict) or name not in holder:
            raise Permanent(f"{prefix}missing field `{name}`")
        found = holder[name]
        # isinstance would accept a bool as an int.
        if type(found) is not kind or (isinstance(found, int) and not 0 <= found <= 0xFFFFFFFF):
            raise Permanent(f"{prefix}field `{name}` is {json.dumps(found)[:80]}")
        return found

    def entry(holder: Json) -> Json:
        content = field(holder, "content", str)
        return {"content": content, "disabled": field({"disabled": False, **holder}, "disabled", bool)}

    name = field(parsed, "name", str)
    found = {family: Found(Record(set(), 0), []) for family in FAMILIES}
    for rrset in field(parsed, "rrsets", list):
        family, ttl = field(rrset, "type", str), field(rrset, "ttl", int)
        owner, entries = field(rrset, "name", str), [entry(each) for each in field(rrset, "records", list)]
        if family in FAMILIES and canonical(owner) == record:
            values = {value(family, each["content"]) for each in entries if not each["disabled"]}
            found[family] = Found(Record(values, ttl), [each for each in entries if each["disabled"]])
    if canonical(name) != zone:
        raise Permanent(f"asked for zone `{zone}`, the answer is about `{name}`")
    return found


def compare(record: str, found: dict[str, Found], wanted: Wanted, ttl: int) -> tuple[list[Json], str]:
    """The record sets to send to PowerDNS, and a line for the event log."""
    rrsets, words = [], []
    for family in FAMILIES:
        live, disabled = found[family]
        published = among(wanted.published, family)
        withheld = published & {parse(entry["content"]) for entry in disabled}
        if withheld and withheld == published:
            # Writing the remaining addresses would empty the record.
            words.append(f"{family}: left unchanged, because all healthy addresses are disabled")
            continue
        planned = plan(wanted, family, live, ttl, withheld)
        if planned is None:
            continue
        words.append(planned.text)
        if withheld:
            words.append(f"left disabled {listed(withheld)}")
        if planned.change == "none":
            continue
        records = [{"content": str(address), "disabled": False} for address in in_order(planned.values)] + disabled
        change = {"changetype": "REPLACE", "ttl": planned.ttl} if records else {"changetype": "DELETE"}
        rrsets.append({"name": record, "type": family, **change, "records": records})
    return rrsets, f"{record} {', '.join(words)}"


def check_disabled(found: dict[str, Found], wanted: Wanted) -> None:
    """Fails if a dead address had to stay, because all healthy ones are disabled."""
    for family, (live, disabled) in found.items():
        published, dead = among(wanted.published, family), live.values & wanted.claimed
        if published and dead and published <= {parse(entry["content"]) for entry in disabled}:
            problem = f"the {family} record keeps {listed(dead)}, because all healthy addresses are disabled"
            raise Permanent(f"{problem}: enable {listed(published)} in PowerDNS")


def zone(content: str) -> str:
    records = [{"content": content, "disabled": False}]
    rrset = {"name": "www.example.org.", "type": "A", "ttl": 60, "records": records}
    return json.dumps({"name": "example.org.", "rrsets": [rrset]})


# Warm up with a correct record and with a wrong one.
rehearse(
    handle,
    {"api": "http://192.0.2.3", "zone": "example.org.", "record": "www.example.org."},
    cluster.EndpointSet("", [cluster.Endpoint("a", "192.0.2.1", 80, [])], [("claimed", "192.0.2.1")]),
    [zone("192.0.2.1"), zone("192.0.2.9")],
)
