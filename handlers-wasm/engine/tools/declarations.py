"""Prints the contract as TypeScript declarations, with the values that src/abi.c makes of its types."""

from contract import Contract, Interface, Json, TypeId, camel_case

PRIMITIVES = {"bool": "boolean", "u8": "number", "u16": "number", "u32": "number", "u64": "bigint", "string": "string"}
# `arguments` cannot name a parameter, and `Error` would hide the global.
RENAMED = {"arguments": "args", "in": "items", "Error": "HostError"}
# A script may import an interface with the version that it was written for, and must still compile with newer types.
# When the contract gets a new version, the one that it replaces goes here.
EARLIER_VERSIONS: list[str] = []


def identifier(name: str) -> str:
    return RENAMED.get(camel_case(name), camel_case(name))


def type_name(name: str) -> str:
    return identifier(name[0].upper() + name[1:])


class Module:
    """The declaration of one interface."""

    def __init__(self, contract: Contract, interface: Interface) -> None:
        self.contract = contract
        self.interface = interface

    def comment(self, item: Json, indent: str, *more: str) -> None:
        # WASI documents its own interfaces.
        is_own = self.interface.name.startswith("picored:")
        lines = (item.get("docs", {}).get("contents", "").splitlines() if is_own else []) + list(more)
        if len(lines) == 1:
            print(f"{indent}/** {lines[0]} */")
        elif lines:
            print(f"{indent}/**", *(f"{indent} * {line}".rstrip() for line in lines), f"{indent} */", sep="\n")

    def reference(self, type_id: TypeId | None) -> str:
        if type_id is None:
            return "void"
        if isinstance(type_id, str):
            return PRIMITIVES[type_id]
        item = self.contract.json["types"][type_id]
        if item["name"] is None:
            return self.expression(type_id)
        owner = self.contract.interface(item["owner"]["interface"]).name
        return ("" if owner == self.interface.name else f'import("{owner}").') + type_name(item["name"])

    def expression(self, type_id: int) -> str:
        kind, inner = self.contract.definition(type_id)
        if kind == "type":
            return self.reference(inner)
        if kind == "handle":
            return self.reference(next(iter(inner.values())))
        if kind == "list":
            return "Uint8Array" if inner == "u8" else f"{self.reference(inner)}[]"
        if kind == "option":
            return f"{self.reference(inner)} | null"
        members = self.contract.members(type_id)
        if kind == "tuple":
            return f"[{', '.join(self.reference(it) for _, it in members)}]"
        if kind == "enum":
            return " | ".join(f'"{name}"' for name, _ in members)
        payloads = {name: "" if it is None else f"; val: {self.reference(it)}" for name, it in members}
        return " | ".join(f'{{ tag: "{name}"{payload} }}' for name, payload in payloads.items())

    def function(self, function: Json, indent: str, prefix: str) -> None:
        is_method = function["kind"] != "freestanding"
        parameters = [
            f"{identifier(it['name'])}: {self.reference(it['type'])}" for it in function["params"][is_method:]
        ]
        result, notes = function.get("result"), []
        if self.contract.throws(function):
            (_, result), (_, error) = self.contract.members(self.contract.resolve(function["result"]))
            notes.append(f"@throws An `Error` whose `payload` has the type `{self.reference(error)}`.")
        self.comment(function, indent, *notes)
        name = camel_case(function["name"].rpartition(".")[2])
        print(f"{indent}{prefix}{name}({', '.join(parameters)}): {self.reference(result)};")

    def type(self, name: str, type_id: int) -> None:
        kind, inner = self.contract.definition(type_id)
        self.comment(self.contract.json["types"][type_id], "  ")
        if kind not in ("record", "resource"):
            print(f"  export type {type_name(name)} = {self.expression(type_id)};")
            return
        print(f"  export interface {type_name(name)} {{")
        for field in inner["fields"] if kind == "record" else []:
            self.comment(field, "    ")
            print(f"    {camel_case(field['name'])}: {self.reference(field['type'])};")
        for function in self.interface.json["functions"].values():
            if function["kind"] == {"method": type_id}:
                self.function(function, "    ", "")
        print("  }")

    def print(self, is_imported: bool) -> None:
        name, json = self.interface.name, self.interface.json
        print()
        self.comment(json, "")
        print(f'declare module "{name}" {{')
        for item in json["types"].items():
            self.type(*item)
        functions = [it for it in json["functions"].values() if is_imported and it["kind"] == "freestanding"]
        for function in functions:
            self.function(function, "  ", "export function ")
        if functions:
            members = "; ".join(f"{it}: typeof {it}" for it in (camel_case(it["name"]) for it in functions))
            print(f"  const functions: {{ {members} }};\n  export default functions;")
        print("}")
        earlier = EARLIER_VERSIONS if name.startswith("picored:") else []
        for version in [*earlier, self.interface.version]:
            print(f'declare module "{name}@{version}" {{\n  export * from "{name}";')
            print(f'  export {{ default }} from "{name}";\n}}' if functions else "}")


def main() -> None:
    contract = Contract()
    print("// The interfaces of picored's contract. Generated from wit/handler.wit; do not edit.")
    for interface in contract.imports:
        Module(contract, interface).print(is_imported=True)
    Module(contract, contract.guest).print(is_imported=False)


if __name__ == "__main__":
    main()
