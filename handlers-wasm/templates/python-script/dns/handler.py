"""Keeps the A and AAAA records of some names pointed at the healthy servers.

Adapt description.json and the three functions to your provider's API. picored adds the token to each request.
"""

import json
from ipaddress import ip_address
from typing import Any, NamedTuple
from urllib.request import Request, urlopen

from prelude import Failure, Permanent, addresses, app, failure_of, report, required, run

# The lowest TTL that the provider accepts.
MIN_TTL = 1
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
    """Removes a record from the latest `list_records`. Nothing was written since."""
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


def record_names() -> dict[str, str]:
    """Maps each name in the zone to its full name. The setting can have either, and a list arrives with spaces."""
    setting = domain("record").lower()
    if "," in setting or ";" in setting or not setting.strip():
        raise Permanent('config key `record`: write a name, or a list such as ["@", "www"]')

    apex = zone().lower().removesuffix(".")
    names = {}
    for word in setting.split():
        name = word.removesuffix(".").removesuffix(f".{apex}")
        if word.removesuffix(".") in ("@", apex):
            names["@"] = apex
        else:
            names[name] = f"{name}.{apex}"
    return names


def configured_ttl() -> int:
    text = run["config"].get("ttl") or str(max(60, MIN_TTL))
    if not text.isdecimal() or not MIN_TTL <= int(text) <= 86400:
        raise Permanent(f"config key `ttl`: `{text}` is not a number from {MIN_TTL} to 86400")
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


def own_records(name: str, full_name: str) -> list[dict[str, Any]]:
    """Lists one name. Another name, such as that of a mail server, may have the same addresses."""
    return [record for record in list_records(name) if name_of(record) in (name, full_name)]


class Outcome(NamedTuple):
    changes: list[str]
    attributes: list[tuple[str, str]]


def update_name(name: str, full_name: str, ttl: int) -> Outcome:
    """Updates one name. It is listed again between two writes, because a write can change other records' ids or sets."""
    wanted = addresses()
    claimed = run["apps"][app()]["claimed"]

    before = own_records(name, full_name)
    missing = [address for address in wanted if address not in map(address_of, before)]
    stale = [address for address in map(address_of, before) if address in claimed and address not in wanted]

    records = before
    changes: list[str] = []
    for address in missing:
        if changes:
            records = own_records(name, full_name)
        if address in map(address_of, records):
            continue

        add_record(name, "AAAA" if ":" in address else "A", address, ttl)
        changes.append(f"added {address}")

    for address in stale:
        if changes:
            records = own_records(name, full_name)
        listed = {address_of(record): record for record in records}
        if address not in listed:
            continue

        # If the API has dropped or delayed an addition, the removal could leave the name empty.
        unlisted = [it for it in wanted if it not in listed]
        if unlisted:
            raise Failure({"text": f"{address} stays until the API lists {unlisted[0]}"})

        remove_record(listed[address])
        changes.append(f"removed {address}")

    # Resolvers may still have a removed record.
    longest_ttl = max([ttl, *(int(record.get("ttl") or ttl) for record in before + records)])
    attributes = [("dns-record", full_name), ("dns-ttl", str(longest_ttl + LAG))]
    attributes += [("dns-foreign", it) for it in map(address_of, records) if it not in wanted and it not in claimed]
    return Outcome(changes, attributes)


def merge_failures(failures: dict[str, dict[str, Any]], correct: list[str]) -> Failure:
    """One failure for those of several names. picored reads from its end which names are correct."""
    parts = [f"{full_name}: {failure['text']}" for full_name, failure in failures.items()]
    if correct:
        parts.append(f"up to date: {', '.join(correct)}")

    merged = {key: value for failure in failures.values() for key, value in failure.items()}
    is_permanent = all(failure.get("permanent") for failure in failures.values())
    return Failure({**merged, "text": "; ".join(parts), "permanent": is_permanent})


def main() -> None:
    # A run for another application could overlap with one for ours, and undo its change.
    if run["event"]["app"] not in (None, app()):
        report(f"only {app()} is published here", [("dns-record", "")])
        return

    names = record_names()
    ttl = configured_ttl()

    outcomes = {}
    failures = {}
    for name, full_name in names.items():
        try:
            outcomes[full_name] = update_name(name, full_name, ttl)
        except Exception as error:
            if len(names) == 1:
                raise
            failures[full_name] = failure_of(error)
            # The provider has asked for a pause.
            if "retry_after_ms" in failures[full_name]:
                break
    if failures:
        raise merge_failures(failures, list(outcomes))

    text = "; ".join(f"{full_name}: {', '.join(it.changes) or 'up to date'}" for full_name, it in outcomes.items())
    attributes = [pair for it in outcomes.values() for pair in it.attributes]
    report(text, attributes, changed=any(it.changes for it in outcomes.values()))


main()
