"""The parts of a DNS handler that are the same for every provider: see `picored help write-a-dns-handler`.

For `{"sdk": "picored_dns.py"}` in description.json, a build packs picored's own version of this file, so that fixes come
with an upgrade. A project's copy then only serves the editor.
"""

import json
import re
from collections.abc import Callable
from ipaddress import ip_address
from typing import Any, NamedTuple
from urllib.error import HTTPError, URLError
from urllib.request import Request, urlopen

from prelude import Failure, Permanent, addresses, app, failure_of, quote_of, report, required, run

__all__ = ["Record", "api", "full_name", "publish", "zone"]

# It has `name` and `address`, and may have `id`, `ttl` and keys of the script's own.
Record = dict[str, Any]
ListRecords = Callable[[str], list[Record]]
AddRecord = Callable[[str, str, str, int], object]
RemoveRecord = Callable[[Record], object]
EditRecord = Callable[[Record, str], object]

DEFAULT_TTL = 60
MAX_TTL = 86400
MAX_EDIT_ATTEMPTS = 3


def api(method: str, path: str, body: object = None) -> Any:
    """Sends `body` as JSON to a path below the setting `api`, and returns the answer's JSON, if it has any."""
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
    """The setting `zone`."""
    return domain("zone")


def full_name(name: str) -> str:
    """The full name, without a final dot, for a name in the zone such as `www` or `@`."""
    apex = zone().lower().removesuffix(".")
    return apex if name == "@" else f"{name}.{apex}"


def record_names() -> list[str]:
    """The configured names in the zone. The setting can also have full names, and a list arrives with spaces."""
    setting = domain("record").lower()
    if "," in setting or ";" in setting or not setting.strip():
        raise Permanent('config key `record`: write a name, or a list such as ["@", "www"]')

    apex = full_name("@")
    words = [word.removesuffix(".") for word in setting.split()]
    names = ["@" if word == apex else word.removesuffix(f".{apex}") for word in words]
    return list(dict.fromkeys(names))


def configured_ttl(min_ttl: int) -> int:
    text = run["config"].get("ttl") or str(max(DEFAULT_TTL, min_ttl))
    if not text.isdecimal() or not min_ttl <= int(text) <= MAX_TTL:
        raise Permanent(f"config key `ttl`: `{text}` is not a number from {min_ttl} to {MAX_TTL}")
    return int(text)


def name_of(record: Record) -> str:
    name = record.get("name")
    if not isinstance(name, str):
        raise TypeError("list_records has returned a record without a name")
    return name.lower().removesuffix(".") or "@"


def address_of(record: Record) -> str:
    """The address of a record as picored spells it."""
    try:
        return str(ip_address(str(record["address"])))
    except ValueError:
        raise TypeError(f"list_records has returned a record whose address is {record['address']}") from None


def kind_of(address: str) -> str:
    return "AAAA" if ":" in address else "A"


def id_order(record: Record) -> tuple[int, str]:
    """The shorter id comes first, and then the text decides."""
    text = str(record.get("id"))
    return len(text), text


def provider_text(error: Exception) -> str:
    """The provider's words in an error: the body of its answer, or else the text that the script has raised."""
    if isinstance(error, HTTPError):
        return quote_of(error)
    # The host's own errors mean that the provider has not answered.
    return "" if isinstance(error, URLError) else str(error)


def retry(error: Exception) -> Failure:
    return Failure({"text": failure_of(error)["text"]})


class Provider(NamedTuple):
    list_records: ListRecords
    add_record: AddRecord
    remove_record: RemoveRecord
    edit_record: EditRecord | None
    lag: int


class Outcome(NamedTuple):
    changes: list[str]
    attributes: list[tuple[str, str]]


class Update:
    """The update of one name.

    Two servers that have lost touch would each remove the other's address, and leave the name empty. So the anchor, which
    is our record with the smallest id of its kind, is never removed. If its address is dead, it gets a healthy one.
    """

    def __init__(self, provider: Provider, name: str, ttl: int) -> None:
        self.provider = provider
        self.name = name
        self.full_name = full_name(name)
        self.ttl = ttl
        self.longest_ttl = ttl
        self.wanted = addresses()
        # The latest listing without foreign records, sorted by id.
        self.records: list[Record] = []
        self.foreign: list[str] = []
        self.changes: list[str] = []
        # The kinds that have an anchor. The others are only added and removed.
        self.anchored_kinds = set(map(kind_of, self.wanted)) if provider.edit_record else set()

    def apply(self) -> Outcome:
        self.read()
        if any(it.get("id") is None for it in self.records):
            self.anchored_kinds.clear()

        edited = [self.repair_anchor("A"), self.repair_anchor("AAAA")]
        self.add_missing([address for address in self.wanted if address not in edited])
        for address in [address_of(it) for it in self.records if self.is_surplus(it)]:
            self.remove(address)

        attributes = [("dns-record", self.full_name), ("dns-ttl", str(self.longest_ttl + self.provider.lag))]
        return Outcome(self.changes, attributes + [("dns-foreign", address) for address in self.foreign])

    def read(self) -> None:
        """Follows each change, because a write can alter the other records' ids or sets."""
        # Another name, such as that of a mail server, may have the same addresses.
        listed = [it for it in self.provider.list_records(self.name) if name_of(it) in (self.name, self.full_name)]
        own = self.wanted + run["apps"][app()]["claimed"]
        self.records = sorted((it for it in listed if address_of(it) in own), key=id_order)
        self.foreign = [address for address in map(address_of, listed) if address not in own]
        # Resolvers may still have a removed record.
        self.longest_ttl = max([self.longest_ttl, *(int(it.get("ttl") or 0) for it in listed)])

    def find(self, address: str) -> Record | None:
        return next((it for it in self.records if address_of(it) == address), None)

    def anchor(self, kind: str) -> Record | None:
        if kind not in self.anchored_kinds:
            return None
        return next((it for it in self.records if kind_of(address_of(it)) == kind), None)

    def is_surplus(self, record: Record) -> bool:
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
        error = self.try_edit(anchor, address)
        if error and self.is_duplicate_error(error):
            staying = self.find(address)
            if not staying:
                raise retry(error)

            self.remove_record(staying)
            error = self.try_edit(anchor, address)
            if error:
                self.add(address)
        failure = failure_of(error) if error else {}
        if "retry_after_ms" in failure:
            raise Failure(failure)

        self.read()
        if not error:
            self.changes.append(f"replaced {address_of(anchor)} with {address}")
            return address

        # If another server's write has made the edit fail, that server may remove all records but the anchor.
        if self.is_duplicate_error(error) or not self.find(address_of(anchor)):
            raise Failure({"text": failure["text"]})
        # One 503 during a split must not cost the anchor, but an edit that never works must not block the failover.
        if not failure.get("permanent") and run["event"]["attempt"] < MAX_EDIT_ATTEMPTS:
            raise Failure({"text": failure["text"]})

        print(f"cannot edit {self.full_name}, so its addresses are added and removed: {failure['text']}")
        self.anchored_kinds.remove(kind)
        return None

    def try_edit(self, record: Record, address: str) -> Exception | None:
        """Returns the error of a failed edit, because a failover must also work with a token that may not edit."""
        assert self.provider.edit_record, "only a provider that can edit has anchors"
        try:
            self.provider.edit_record(record, address)
        except Exception as error:
            return error
        return None

    def is_duplicate_error(self, error: Exception) -> bool:
        """Whether the API has refused a second record with the same address."""
        # The provider can quote the name, which may contain any word.
        text = provider_text(error).replace(self.full_name, "").replace(zone(), "")
        return re.search("duplicate|identical|already exists", text.lower()) is not None

    def remove_record(self, record: Record) -> None:
        try:
            self.provider.remove_record(record)
        except HTTPError as error:
            # Another server may have removed the record since our listing.
            if error.code == 404:
                raise retry(error) from None
            raise

    def add(self, address: str) -> None:
        try:
            self.provider.add_record(self.name, kind_of(address), address, self.ttl)
        except Exception as error:
            # Another server may have added the address since our listing.
            if self.is_duplicate_error(error):
                raise retry(error) from None
            raise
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

        self.remove_record(record)
        self.changes.append(f"removed a duplicate of {address}" if address in self.wanted else f"removed {address}")

        # Another server may have removed our addresses at the same moment.
        self.read()
        self.add_missing(self.wanted)


def merge_failures(failures: dict[str, dict[str, Any]], correct: list[str]) -> Failure:
    """One failure for those of several names. picored reads from its end which names are correct."""
    parts = [f"{name}: {failure['text']}" for name, failure in failures.items()]
    if correct:
        parts.append(f"up to date: {', '.join(correct)}")

    merged = {key: value for failure in failures.values() for key, value in failure.items()}
    is_permanent = all(failure.get("permanent") for failure in failures.values())
    return Failure({**merged, "text": "; ".join(parts), "permanent": is_permanent})


def publish(
    list_records: ListRecords,
    add_record: AddRecord,
    remove_record: RemoveRecord,
    edit_record: EditRecord | None = None,
    *,
    min_ttl: int = 1,
    lag: int = 60,
) -> None:
    """Points the names in the setting `record` at the healthy servers, and reports the run's outcome."""
    # A run for another application could overlap with one for ours, and undo its change.
    if run["event"]["app"] not in (None, app()):
        report(f"only {app()} is published here", [("dns-record", "")])
        return

    provider = Provider(list_records, add_record, remove_record, edit_record, lag)
    names = record_names()
    ttl = configured_ttl(min_ttl)

    outcomes = {}
    failures = {}
    for name in names:
        try:
            outcomes[full_name(name)] = Update(provider, name, ttl).apply()
        except Exception as error:
            if len(names) == 1:
                raise
            failures[full_name(name)] = failure_of(error)
            # The provider has asked for a pause.
            if "retry_after_ms" in failures[full_name(name)]:
                break
    if failures:
        raise merge_failures(failures, list(outcomes))

    text = "; ".join(f"{name}: {', '.join(it.changes) or 'up to date'}" for name, it in outcomes.items())
    attributes = [pair for it in outcomes.values() for pair in it.attributes]
    report(text, attributes, changed=any(it.changes for it in outcomes.values()))
