"""Keeps the A and AAAA records of some names pointed at the healthy servers.

Adapt description.json and the four functions to your provider's API. picored adds the token to each request.
"""

import json
import re
from ipaddress import ip_address
from typing import Any, NamedTuple
from urllib.error import HTTPError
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


def edit_record(record: dict[str, Any], address: str) -> None:
    """Changes the address of a listed record. Delete this function if the API cannot, or if its ids are not stable."""
    answer = api("PATCH", f"/zones/{zone()}/records/{record['id']}", {"content": address})
    if answer is not None and "id" not in answer:
        raise RuntimeError(f"the answer is not a record: {answer}")


# The rest is the same for every provider.


def api(method: str, path: str, body: object = None) -> Any:
    """Sends `body` as JSON, and returns the answer's JSON, if it has any. An error status fails the run."""
    request = Request(required("api").rstrip("/") + path, headers={"Accept": "application/json"}, method=method)
    if body is not None:
        request.data = json.dumps(body).encode()
        request.add_header("Content-Type", "application/json")

    try:
        text = urlopen(request).read()
    except HTTPError as error:
        # Another server may have removed the record since our listing.
        if method == "DELETE" and error.code == 404:
            raise Failure({"text": failure_of(error)["text"]}) from None
        raise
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


def kind_of(address: str) -> str:
    return "AAAA" if ":" in address else "A"


def id_order(record: dict[str, Any]) -> tuple[int, str]:
    """The shorter id comes first, and then the text decides."""
    text = str(record.get("id"))
    return len(text), text


def is_duplicate_error(failure: dict[str, Any]) -> bool:
    """Whether the API has refused a second record with the same address."""
    # The failure can quote the URL, and a zone's name may contain any word.
    return re.search("duplicate|identical|already exists", failure["text"].replace(zone(), "").lower()) is not None


def try_edit(record: dict[str, Any], address: str) -> dict[str, Any] | None:
    """Returns the failure of an edit, because a failover must also work with a token that may not edit."""
    try:
        edit_record(record, address)
    except Exception as error:
        return failure_of(error)
    return None


MAX_EDIT_ATTEMPTS = 3


class Outcome(NamedTuple):
    changes: list[str]
    attributes: list[tuple[str, str]]


class Update:
    """The update of one name.

    Two servers that have lost touch would each remove the other's address, and leave the name empty. So the anchor, which
    is our record with the smallest id of its kind, is never removed. If its address is dead, it gets a healthy one.
    """

    def __init__(self, name: str, full_name: str, ttl: int) -> None:
        self.name = name
        self.full_name = full_name
        self.ttl = ttl
        self.longest_ttl = ttl
        self.wanted = addresses()
        # The latest listing without foreign records, sorted by id.
        self.records: list[dict[str, Any]] = []
        self.foreign: list[str] = []
        self.changes: list[str] = []
        # The kinds that have an anchor. The others are only added and removed.
        self.anchored_kinds = set(map(kind_of, self.wanted)) if "edit_record" in globals() else set()

    def apply(self) -> Outcome:
        self.read()
        if any("id" not in it for it in self.records):
            self.anchored_kinds.clear()

        edited = [self.repair_anchor("A"), self.repair_anchor("AAAA")]
        self.add_missing([address for address in self.wanted if address not in edited])
        for address in [address_of(it) for it in self.records if self.is_surplus(it)]:
            self.remove(address)

        attributes = [("dns-record", self.full_name), ("dns-ttl", str(self.longest_ttl + LAG))]
        return Outcome(self.changes, attributes + [("dns-foreign", address) for address in self.foreign])

    def read(self) -> None:
        """Follows each change, because a write can alter the other records' ids or sets."""
        # Another name, such as that of a mail server, may have the same addresses.
        listed = [it for it in list_records(self.name) if name_of(it) in (self.name, self.full_name)]
        own = self.wanted + run["apps"][app()]["claimed"]
        self.records = sorted((it for it in listed if address_of(it) in own), key=id_order)
        self.foreign = [address for address in map(address_of, listed) if address not in own]
        # Resolvers may still have a removed record.
        self.longest_ttl = max([self.longest_ttl, *(int(it.get("ttl") or 0) for it in listed)])

    def find(self, address: str) -> dict[str, Any] | None:
        return next((it for it in self.records if address_of(it) == address), None)

    def anchor(self, kind: str) -> dict[str, Any] | None:
        if kind not in self.anchored_kinds:
            return None
        return next((it for it in self.records if kind_of(address_of(it)) == kind), None)

    def is_surplus(self, record: dict[str, Any]) -> bool:
        """Whether the record has a dead address, or is a duplicate such as an edit leaves behind."""
        address = address_of(record)
        if address not in self.wanted:
            return True
        return kind_of(address) in self.anchored_kinds and id_order(record) > id_order(self.find(address) or record)

    def repair_anchor(self, kind: str) -> str | None:
        """Gives a dead anchor a healthy address, and returns that address."""
        anchor = self.anchor(kind)
        if not anchor or address_of(anchor) in self.wanted:
            return None

        healthy = [it for it in self.wanted if kind_of(it) == kind]
        address = next((it for it in healthy if not self.find(it)), healthy[0])
        failure = try_edit(anchor, address)
        if failure and is_duplicate_error(failure):
            staying = self.find(address)
            if not staying:
                raise Failure({"text": failure["text"]})

            remove_record(staying)
            failure = try_edit(anchor, address)
            if failure:
                self.add(address)
        if failure and "retry_after_ms" in failure:
            raise Failure(failure)

        self.read()
        if not failure:
            self.changes.append(f"replaced {address_of(anchor)} with {address}")
            return address

        # If another server's write has made the edit fail, that server may remove all records but the anchor.
        if is_duplicate_error(failure) or not self.find(address_of(anchor)):
            raise Failure({"text": failure["text"]})
        # One 503 during a split must not cost the anchor, but an edit that never works must not block the failover.
        if not failure.get("permanent") and run["event"]["attempt"] < MAX_EDIT_ATTEMPTS:
            raise Failure({"text": failure["text"]})

        print(f"cannot edit {self.full_name}, so its addresses are added and removed: {failure['text']}")
        self.anchored_kinds.remove(kind)
        return None

    def add(self, address: str) -> None:
        try:
            add_record(self.name, kind_of(address), address, self.ttl)
        except HTTPError as error:
            # Another server may have added the address since our listing.
            failure = failure_of(error)
            raise Failure({"text": failure["text"]} if is_duplicate_error(failure) else failure) from None
        self.changes.append(f"added {address}")

    def add_missing(self, candidates: list[str]) -> None:
        for address in candidates:
            if not self.find(address):
                self.add(address)
                self.read()

    def remove(self, address: str) -> None:
        record = next((it for it in self.records if address_of(it) == address and self.is_surplus(it)), None)
        if not record:
            return

        # If the API has dropped or delayed a write, the removal could leave the name empty.
        unlisted = [it for it in self.wanted if not self.find(it)]
        if unlisted:
            raise Failure({"text": f"{address} stays until the API lists {unlisted[0]}"})
        if record is self.anchor(kind_of(address)):
            return

        remove_record(record)
        self.changes.append(f"removed a duplicate of {address}" if address in self.wanted else f"removed {address}")

        # Another server may have removed our addresses at the same moment.
        self.read()
        self.add_missing(self.wanted)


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
            outcomes[full_name] = Update(name, full_name, ttl).apply()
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
