"""Keeps the A and AAAA records of one name pointed at the healthy servers.

Adapt description.json and the three functions to your provider's API. picored adds the token to each request.
"""

import json
from ipaddress import ip_address
from typing import Any
from urllib.request import Request, urlopen

from prelude import Permanent, addresses, app, report, required, run

# The seconds that the provider may need until all its name servers serve a change.
LAG = 60


def list_records(name: str) -> list[dict[str, Any]]:
    """All A and AAAA records of a name such as `www` or `@`, each with the name that the API gives it. Read all pages."""
    records = api("GET", f"/zones/{zone()}/records")["records"]
    own = [it for it in records if it["name"] == name and it["type"] in ("A", "AAAA")]
    return [{"id": it["id"], "name": it["name"], "address": it["content"], "ttl": it["ttl"]} for it in own]


def add_record(name: str, kind: str, address: str, ttl: int) -> None:
    """Adds a record of the kind `A` or `AAAA`."""
    api("POST", f"/zones/{zone()}/records", {"name": name, "type": kind, "content": address, "ttl": ttl})


def remove_record(record: dict[str, Any]) -> None:
    """Removes one of the records that `list_records` has returned."""
    api("DELETE", f"/zones/{zone()}/records/{record['id']}")


# The rest is the same for every provider.


def api(method: str, path: str, body: object = None) -> Any:
    """Sends `body` as JSON, and returns the answer's JSON, if it has any. An error status fails the run."""
    request = Request(required("api").rstrip("/") + path, headers={"Accept": "application/json"}, method=method)
    if body is not None:
        request.data = json.dumps(body).encode()
        request.add_header("Content-Type", "application/json")

    text = urlopen(request).read()
    return json.loads(text) if text.strip() else None


def domain(key: str) -> str:
    if not required(key).isascii():
        raise Permanent(f"config key `{key}`: write the name in Punycode")
    return required(key)


def zone() -> str:
    return domain("zone")


def record_names() -> tuple[str, str]:
    """The record's name in the zone, and its full name. The setting can be either."""
    name, apex = (domain(key).lower().removesuffix(".") for key in ("record", "zone"))
    if name in ("@", apex):
        return "@", apex

    name = name.removesuffix(f".{apex}")
    return name, f"{name}.{apex}"


def configured_ttl() -> int:
    text = run["config"].get("ttl") or "60"
    if not text.isdecimal() or not 1 <= int(text) <= 86400:
        raise Permanent(f"config key `ttl`: `{text}` is not a number from 1 to 86400")
    return int(text)


def name_of(record: dict[str, Any]) -> str:
    name = record.get("name")
    if not isinstance(name, str):
        raise TypeError("list_records has returned a record without a name")
    return name.lower().removesuffix(".") or "@"


def address_of(record: dict[str, Any]) -> str:
    """The address of a record as picored spells it."""
    try:
        return str(ip_address(str(record["address"])))
    except ValueError:
        raise TypeError(f"list_records has returned a record whose address is {record['address']}") from None


def main() -> None:
    # A run for another application could overlap with one for ours, and undo its change.
    if run["event"]["app"] not in (None, app()):
        report(f"only {app()} is published here", [("dns-record", "")])
        return

    name, full_name = record_names()
    ttl = configured_ttl()
    wanted = addresses()
    claimed = run["apps"][app()]["claimed"]

    # Another name, such as that of a mail server, may have the same address.
    records = [record for record in list_records(name) if name_of(record) in (name, full_name)]
    missing = [address for address in wanted if address not in map(address_of, records)]
    unwanted = [record for record in records if address_of(record) not in wanted]
    stale = [record for record in unwanted if address_of(record) in claimed]
    foreign = [address for address in map(address_of, unwanted) if address not in claimed]

    # Adding comes first, so that the name is never empty.
    for address in missing:
        add_record(name, "AAAA" if ":" in address else "A", address, ttl)
    for record in stale:
        remove_record(record)

    changes = [f"added {it}" for it in missing] + [f"removed {address_of(it)}" for it in stale]
    longest_ttl = max([ttl, *(int(record.get("ttl") or ttl) for record in records)])
    attributes = [("dns-record", full_name), ("dns-ttl", str(longest_ttl + LAG))]
    attributes += [("dns-foreign", address) for address in foreign]
    report(f"{full_name}: {', '.join(changes) or 'up to date'}", attributes, changed=bool(changes))


main()
