"""The contract, as `wasm-tools component wit --json` prints it on standard input."""

import json
import sys
from dataclasses import dataclass
from typing import Any

# The name of a primitive, or an index into the table of types.
TypeId = str | int
Json = dict[str, Any]


def camel_case(name: str) -> str:
    first, *rest = name.split("-")
    return first + "".join(word.capitalize() for word in rest)


@dataclass
class Interface:
    name: str
    version: str
    json: Json


class Contract:
    """The world `handler`."""

    def __init__(self) -> None:
        self.json: Json = json.load(sys.stdin)
        world = next(world for world in self.json["worlds"] if world["name"] == "handler")
        self.imports = [self.interface(item["interface"]["id"]) for item in world["imports"].values()]
        [self.guest] = [self.interface(item["interface"]["id"]) for item in world["exports"].values()]

    def interface(self, index: int) -> Interface:
        interface = self.json["interfaces"][index]
        package, version = self.json["packages"][interface["package"]]["name"].split("@")
        return Interface(f"{package}/{interface['name']}", version, interface)

    def definition(self, type_id: TypeId) -> tuple[str, Any]:
        """A type's kind, such as `record` or `u32`, and what defines it."""
        if isinstance(type_id, str):
            return type_id, None
        kind = self.json["types"][type_id]["kind"]
        return (kind, None) if isinstance(kind, str) else next(iter(kind.items()))

    def resolve(self, type_id: TypeId) -> TypeId:
        """Follows aliases, and handles to their resource."""
        kind, inner = self.definition(type_id)
        if kind == "handle":
            return self.resolve(next(iter(inner.values())))
        return self.resolve(inner) if kind == "type" else type_id

    def members(self, type_id: TypeId) -> list[tuple[str, TypeId | None]]:
        """The fields or cases of a type, with the names that they have in JavaScript."""
        kind, inner = self.definition(type_id)
        if kind == "record":
            return [(camel_case(field["name"]), field["type"]) for field in inner["fields"]]
        if kind == "tuple":
            return [("item", item) for item in inner["types"]]
        if kind in ("variant", "enum"):
            return [(case["name"], case.get("type")) for case in inner["cases"]]
        if kind == "option":
            return [("none", None), ("some", inner)]
        if kind == "result":
            return [("ok", inner["ok"]), ("err", inner["err"])]
        raise ValueError(f"the script engine does not support {kind} types")

    def throws(self, function: Json) -> bool:
        """Whether a function returns a `result`, whose error JavaScript gets as an exception."""
        return "result" in function and self.definition(self.resolve(function["result"]))[0] == "result"
