"""Prints the C tables that src/abi.h declares: the layout of the contract's types, and a caller for each function."""

from dataclasses import dataclass

from contract import Contract, Interface, Json, TypeId, camel_case

INTEGER_SIZES = {"bool": 1, "u8": 1, "u16": 2, "u32": 4, "u64": 8}
MAX_FLAT_PARAMETERS = 16


@dataclass
class Layout:
    """How the canonical ABI stores a type."""

    symbol: str
    size: int
    alignment: int
    # The offset and size of each core value that the type is flattened to. None if its cases would share values.
    flat: list[tuple[int, int]] | None


def align(offset: int, alignment: int) -> int:
    return -(-offset // alignment) * alignment


def core_type(size: int) -> str:
    return "uint64_t" if size == 8 else "uint32_t"


class Tables:
    def __init__(self, contract: Contract) -> None:
        self.contract = contract
        self.layouts: dict[TypeId, Layout] = {}
        self.symbols: dict[str, str] = {}

    def declare(self, kind: str, size: int, members: list[tuple[str, Layout | None, int]], drop: str = "0") -> str:
        """Prints a `Type` unless an equal one exists, and returns a pointer to it."""
        rows = ", ".join(f'{{"{name}", {it.symbol if it else 0}, {offset}}}' for name, it, offset in members)
        value = f"{{{kind}, {size}, {len(members)}, {f'(const Member[]){{{rows}}}' if members else 0}, {drop}}}"
        if value not in self.symbols:
            self.symbols[value] = f"type_{len(self.symbols)}"
            print(f"static const Type {self.symbols[value]} = {value};")
        return f"&{self.symbols[value]}"

    def layout(self, type_id: TypeId) -> Layout:
        type_id = self.contract.resolve(type_id)
        if type_id not in self.layouts:
            self.layouts[type_id] = self.new_layout(type_id)
        return self.layouts[type_id]

    def new_layout(self, type_id: TypeId) -> Layout:
        kind, inner = self.contract.definition(type_id)
        if kind in INTEGER_SIZES:
            size = INTEGER_SIZES[kind]
            return Layout(self.declare(kind.upper(), size, []), size, size, [(0, size)])
        if kind in ("string", "list"):
            if kind == "string" or inner == "u8":
                symbol = self.declare("STRING" if kind == "string" else "BYTES", 8, [])
            else:
                symbol = self.declare("LIST", 8, [("item", self.layout(inner), 0)])
            return Layout(symbol, 8, 4, [(0, 4), (4, 4)])
        if kind == "resource":
            resource = self.contract.json["types"][type_id]
            owner = self.contract.interface(resource["owner"]["interface"])
            drop = f"drop_{type_id}"
            print(f'IMPORT("{owner.name}@{owner.version}", "[resource-drop]{resource["name"]}") void {drop}(uint32_t);')
            return Layout(self.declare("HANDLE", 4, [], drop), 4, 4, [(0, 4)])
        members = [(name, None if it is None else self.layout(it)) for name, it in self.contract.members(type_id)]
        if kind in ("record", "tuple"):
            return self.structure(kind.upper(), [(name, it) for name, it in members if it])
        return self.union("VARIANT" if kind == "result" else kind.upper(), members)

    def structure(self, kind: str, fields: list[tuple[str, Layout]]) -> Layout:
        members: list[tuple[str, Layout | None, int]] = []
        flat, end = [], 0
        for name, it in fields:
            offset = align(end, it.alignment)
            members.append((name, it, offset))
            flat += [(offset + at, size) for at, size in it.flat or []]
            end = offset + it.size
        alignment = max((it.alignment for _, it in fields), default=1)
        size = align(end, alignment)
        return Layout(
            self.declare(kind, size, members), size, alignment, flat if all(it.flat for _, it in fields) else None
        )

    def union(self, kind: str, cases: list[tuple[str, Layout | None]]) -> Layout:
        if len(cases) > 255:
            raise ValueError("the script engine supports at most 255 cases")
        payloads = [it for _, it in cases if it]
        # The payload follows a discriminant of one byte.
        offset = alignment = max((it.alignment for it in payloads), default=1)
        size = align(offset + max((it.size for it in payloads), default=0), alignment)
        flat = None
        if len(payloads) <= 1 and all(it.flat for it in payloads):
            flat = [(0, 1)] + [(offset + at, width) for it in payloads for at, width in it.flat or []]
        return Layout(self.declare(kind, size, [(name, it, offset) for name, it in cases]), size, alignment, flat)

    def function(self, symbol: str, interface: Interface, function: Json) -> str:
        """Prints the import of a function and its caller, and returns its `Function`."""
        fields = [(camel_case(it["name"]), self.layout(it["type"])) for it in function["params"]]
        parameters = self.structure("TUPLE", fields)
        if parameters.flat is None or len(parameters.flat) > MAX_FLAT_PARAMETERS:
            raise ValueError(f"the script engine does not support the parameters of {function['name']}")
        types = [core_type(size) for _, size in parameters.flat]
        arguments = [f"*(const uint{8 * size}_t *)(parameters + {offset})" for offset, size in parameters.flat]

        result = self.layout(function["result"]) if "result" in function else None
        returns, assignment = "void", ""
        if result and result.flat and len(result.flat) == 1:
            [(_, size)] = result.flat
            returns, assignment = core_type(size), f"*(uint{8 * size}_t *)result = "
        elif result:
            types.append("uint8_t *")
            arguments.append("result")

        print(f'IMPORT("{interface.name}@{interface.version}", "{function["name"]}")')
        print(f"{returns} import_{symbol}({', '.join(types) or 'void'});")
        print(f"static void call_{symbol}(const uint8_t *parameters, uint8_t *result) {{")
        print(f"    {assignment}import_{symbol}({', '.join(arguments)});\n}}")
        name = camel_case(function["name"].rpartition(".")[2])
        flags = f"{int(function['kind'] != 'freestanding')}, {int(self.contract.throws(function))}"
        signature = f"{parameters.symbol}, {result.symbol if result else 0}"
        return f'{{"{interface.name}", "{name}", {flags}, {signature}, call_{symbol}}}'


def main() -> None:
    contract = Contract()
    tables = Tables(contract)
    print('#include "abi.h"')
    functions = [(it, function) for it in contract.imports for function in it.json["functions"].values()]
    rows = [tables.function(str(index), *pair) for index, pair in enumerate(functions)]
    print("const Function contract_functions[] = {", *(f"    {row}," for row in rows), "    {0},\n};", sep="\n")

    guest = contract.guest.json
    exported = {
        "event": guest["types"]["event"],
        "description": guest["types"]["description"],
        "handle_result": guest["functions"]["handle"]["result"],
    }
    for name, type_id in exported.items():
        symbol = tables.layout(type_id).symbol
        print(f"const Type *const contract_{name} = {symbol};")


if __name__ == "__main__":
    main()
