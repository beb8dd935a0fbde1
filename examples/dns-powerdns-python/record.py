"""Computes the new A and AAAA records of a name from the current ones. It is pure and independent of the provider.

The published addresses replace every address that a member of the cluster has ever claimed. All other addresses are
foreign and stay. Addresses are compared by value, and records as sets. A record type in which the application has never
had an address is not touched.
"""

from collections.abc import Iterable
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import NamedTuple

from componentize_py_types import Err
from picored import Permanent, Retry
from wit_world.imports import cluster

FAMILIES = {"A": 4, "AAAA": 6}  # the record types for addresses, and their IP versions

Address = IPv4Address | IPv6Address


class Wanted(NamedTuple):
    """The addresses to publish, and all addresses that members have ever claimed."""

    published: set[Address]
    claimed: set[Address]


class Record(NamedTuple):
    """The current record of one type."""

    values: set[Address]
    ttl: int


class Plan(NamedTuple):
    """The new record of one type. `change` is "none", "replace" or "delete"."""

    change: str
    values: set[Address]
    ttl: int
    text: str


def parse(text: str) -> Address | None:
    """Parses an IP address. An address with a zone index is not valid in DNS."""
    try:
        return None if "%" in text else ip_address(text)
    except ValueError:
        return None


def in_order(addresses: Iterable[Address]) -> list[Address]:
    return sorted(addresses, key=lambda address: (address.version, address))


def listed(addresses: Iterable[Address]) -> str:
    return " ".join(map(str, in_order(addresses)))


def among(addresses: Iterable[Address], family: str) -> set[Address]:
    return {address for address in addresses if address.version == FAMILIES[family]}


def value(family: str, text: str) -> Address:
    """Parses a value of a record of that type."""
    address = parse(text)
    if address is None or address.version != FAMILIES[family]:
        raise Permanent(f"`{text}` is not a valid address for type {family}: fix the record first")
    return address


def wanted(app: str) -> Wanted:
    """The addresses of an application. Fails if there is none to publish."""
    try:
        found = cluster.endpoints(app)
    except Err as error:
        raise Retry(f"application `{app}`: {error.value}") from None
    if not found.endpoints:
        raise Retry("there is no endpoint to publish: the record stays as it is")

    def read(text: str) -> Address:
        address = parse(text)
        if address is None:
            raise Permanent(f"the endpoint `{text}` is not an IP address")
        return address

    published = {read(endpoint.address) for endpoint in found.endpoints}
    return Wanted(published, {read(text) for key, text in found.attributes if key == "claimed"})


def foreign_in(wanted: Wanted, values: Iterable[Address]) -> list[Address]:
    """The foreign addresses among `values`, in the record types that the application uses."""
    ours = wanted.published | wanted.claimed
    versions = {address.version for address in ours}
    return in_order(address for address in values if address.version in versions and address not in ours)


def plan(wanted: Wanted, family: str, current: Record, ttl: int, withheld: set[Address]) -> Plan | None:
    """Plans the record of one type. The `withheld` addresses are neither published nor removed. Returns None if the
    application has never had an address of that type."""
    published = among(wanted.published, family) - withheld
    ours = published | among(wanted.claimed, family) - withheld
    if not ours:
        return None
    foreign = current.values - ours
    values = published | foreign
    added, removed = values - current.values, current.values - values
    # A record with only foreign addresses keeps its TTL.
    time = ttl if published else current.ttl
    if not added and not removed and (time == current.ttl or not values):
        change = "none"
    else:
        change = "replace" if values else "delete"
    notes = [
        (change == "none", "unchanged"),
        (added, f"added {listed(added)}"),
        (removed, f"removed {listed(removed)}"),
        (foreign, f"kept foreign {listed(foreign)}"),
        (change == "replace" and current.values and time != current.ttl, f"ttl {current.ttl} to {time}"),
    ]
    text = f"{family}: {listed(published) or 'none'} ({'; '.join(note for applies, note in notes if applies)})"
    return Plan(change, values, time, text)
