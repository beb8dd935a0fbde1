"""Keeps the A and AAAA records of some names pointed at the healthy servers.

Adapt description.json and the four functions to your provider's API. picored adds the token to each request.
The SDK decides what to change, and calls the functions. Each must raise if the API refuses, even with status 200.
`dns.api` sends and returns JSON, and raises for an error status.
"""

import picored_dns as dns

# The lowest TTL that the provider accepts.
MIN_TTL = 1
# The seconds that the provider may need until all its name servers serve a change.
LAG = 60


def list_records(name: str) -> list[dns.Record]:
    """All A and AAAA records of a name such as `www` or `@`, each with the name that the API gives it.

    If the API has pages, read them all. If it has full names, use `dns.full_name(name)`."""
    records = dns.api("GET", f"/zones/{dns.zone()}/records")["records"]
    own = [it for it in records if it["name"] == name and it["type"] in ("A", "AAAA")]
    return [{"id": it["id"], "name": it["name"], "address": it["content"], "ttl": it["ttl"]} for it in own]


def add_record(name: str, kind: str, address: str, ttl: int) -> None:
    """Adds a record of the kind `A` or `AAAA`, and keeps the name's other records."""
    dns.api("POST", f"/zones/{dns.zone()}/records", {"name": name, "type": kind, "content": address, "ttl": ttl})


def remove_record(record: dns.Record) -> None:
    """Removes a record from the latest `list_records`. Nothing was written since."""
    dns.api("DELETE", f"/zones/{dns.zone()}/records/{record['id']}")


def edit_record(record: dns.Record, address: str) -> None:
    """Changes the address of a listed record. Leave it out below if the API cannot, or if its ids are not stable."""
    answer = dns.api("PATCH", f"/zones/{dns.zone()}/records/{record['id']}", {"content": address})
    if answer is not None and "id" not in answer:
        raise RuntimeError(f"the answer is not a record: {answer}")


dns.publish(list_records, add_record, remove_record, edit_record, min_ttl=MIN_TTL, lag=LAG)
