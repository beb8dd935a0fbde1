"""Usage: make.py STOCK SNAPSHOT

Writes a copy of CPython for WASI that has already started and imported the usual modules. get-python.sh runs this.

The interpreter executes warm_up.py, and its memory at the exit becomes the copy's initial memory. The code is unchanged, so
each run enters CPython's `main` again, which finds the runtime initialized and only applies the new arguments.

Wizer cannot do this, because it needs an initializer that returns, and `main` shuts Python down first. The output of
componentize-py differs in each build, so the scripts of two authors would not share a compilation.
"""

import re
import struct
import sys
from pathlib import Path

import wasmtime

HEADER = b"\0asm\1\0\0\0"
CUSTOM_SECTION = 0
MEMORY_SECTION = 5
CODE_SECTION = 10
DATA_SECTION = 11
PAGE_BYTES = 65536
I32_CONST = b"\x41"
END = b"\x0b"

# The C library's `_start` begins with `if (!started) { started = 1; ...`, or else traps.
# The group captures the flag's address.
START_GUARD = re.compile(rb"\x41(.{4})\x28\x02\x00\x45\x04\x40\x41\1\x41\x01\x36", re.DOTALL)
# Memory starts as zeros, so long stretches of them need no data segment.
SEGMENT = re.compile(rb"[^\0]+(?:\0{1,256}[^\0]+)*")

SUCCESS = 0
EBADF = 8
ESPIPE = 70
RIGHT_TO_READ = 1 << 1
RIGHT_TO_WRITE = 1 << 6
FILESTAT_BYTES = 64


class Exit(Exception):
    """The interpreter has exited with code 0."""


class Wasi:
    """The system calls of the warm-up. Their answers are constant, so every computer makes the same snapshot.

    There are no files and no environment, and the standard streams are pipes, as they are in picored.
    """

    def __init__(self, store: wasmtime.Store, arguments: list[str]) -> None:
        self.store = store
        self.arguments = [argument.encode() + b"\0" for argument in arguments]
        self.memory: wasmtime.Memory

    def write(self, address: int, data: bytes) -> int:
        self.memory.write(self.store, data, address)
        return SUCCESS

    def write_u32(self, address: int, number: int) -> int:
        return self.write(address, struct.pack("<I", number))

    def args_sizes_get(self, count: int, size: int) -> int:
        self.write_u32(count, len(self.arguments))
        return self.write_u32(size, sum(map(len, self.arguments)))

    def args_get(self, pointers: int, buffer: int) -> int:
        for index, argument in enumerate(self.arguments):
            self.write_u32(pointers + 4 * index, buffer)
            self.write(buffer, argument)
            buffer += len(argument)
        return SUCCESS

    def environ_sizes_get(self, count: int, size: int) -> int:
        self.write_u32(count, 0)
        return self.write_u32(size, 0)

    def clock_time_get(self, clock: int, precision: int, result: int) -> int:
        return self.write(result, bytes(8))

    def random_get(self, buffer: int, size: int) -> int:
        return self.write(buffer, bytes(size))

    def poll_oneoff(self, subscriptions: int, events: int, count: int, ready: int) -> int:
        """The module `selectors` tries this call when it is imported."""
        return self.write_u32(ready, 0)

    def fd_prestat_get(self, descriptor: int, result: int) -> int:
        return EBADF

    def fd_fdstat_get(self, descriptor: int, result: int) -> int:
        rights = RIGHT_TO_READ if descriptor == 0 else RIGHT_TO_WRITE
        return self.write(result, struct.pack("<8xQQ", rights, rights))

    def fd_filestat_get(self, descriptor: int, result: int) -> int:
        return self.write(result, bytes(FILESTAT_BYTES))

    def fd_seek(self, descriptor: int, offset: int, whence: int, result: int) -> int:
        return ESPIPE

    def fd_tell(self, descriptor: int, result: int) -> int:
        return ESPIPE

    def fd_write(self, descriptor: int, buffers: int, count: int, written: int) -> int:
        """Shows the errors of the warm-up."""
        total = 0
        for start, size in struct.iter_unpack("<II", self.memory.read(self.store, buffers, buffers + 8 * count)):
            total += sys.stderr.buffer.write(self.memory.read(self.store, start, start + size))
        return self.write_u32(written, total)

    def proc_exit(self, code: int) -> None:
        if code != 0:
            raise RuntimeError(f"warm_up.py has failed with exit code {code}")
        raise Exit


def warm_up(stock: bytes) -> bytearray:
    """Runs warm_up.py, and returns the interpreter's memory."""
    # The code runs for a second, so a quick compilation matters more than its quality.
    config = wasmtime.Config()
    config.cranelift_opt_level = "none"
    config.cranelift_flag_set("regalloc_algorithm", "single_pass")
    engine = wasmtime.Engine(config)
    module = wasmtime.Module(engine, stock)
    store = wasmtime.Store(engine)

    # With its own globals, the script leaves `__main__` empty.
    script = Path(__file__).with_name("warm_up.py").read_text(encoding="utf-8")
    wasi = Wasi(store, ["python", "-c", "exec(__import__('sys').argv[1], {})", script])

    linker = wasmtime.Linker(engine)
    for wanted in module.imports:
        signature = wanted.type
        assert wanted.name and isinstance(signature, wasmtime.FuncType)
        if hasattr(wasi, wanted.name):
            linker.define_func(wanted.module, wanted.name, signature, getattr(wasi, wanted.name))
    linker.define_unknown_imports_as_traps(module)

    exports = linker.instantiate(store, module).exports(store)
    memory = exports["memory"]
    start = exports["_start"]
    assert isinstance(memory, wasmtime.Memory) and isinstance(start, wasmtime.Func)
    wasi.memory = memory

    try:
        start(store)
    except Exit:
        return memory.read(store)
    sys.exit("warm_up.py has let the interpreter shut down")


def leb128(number: int) -> bytes:
    """Encodes a number that is not negative. The sign bit stays clear, so the result is valid as signed and as unsigned."""
    encoded = bytearray()
    while number >= 0x40:
        encoded.append(number & 0x7F | 0x80)
        number >>= 7
    encoded.append(number)
    return bytes(encoded)


def read_leb128(data: bytes, position: int) -> tuple[int, int]:
    """Returns an unsigned number, and the position after it."""
    number = 0
    shift = 0
    while True:
        byte = data[position]
        position += 1
        number |= (byte & 0x7F) << shift
        shift += 7
        if byte < 0x80:
            return number, position


def read_sections(module: bytes) -> dict[int, bytes]:
    """Returns the sections by their ID, except for the custom ones, which have debug information."""
    sections = {}
    position = len(HEADER)
    while position < len(module):
        kind = module[position]
        size, start = read_leb128(module, position + 1)
        position = start + size
        if kind != CUSTOM_SECTION:
            sections[kind] = module[start:position]
    return sections


def with_length(data: bytes) -> bytes:
    return leb128(len(data)) + data


def vector(items: list[bytes]) -> bytes:
    return leb128(len(items)) + b"".join(items)


def data_section(memory: bytes) -> bytes:
    segments = []
    for found in SEGMENT.finditer(memory):
        offset = I32_CONST + leb128(found.start()) + END
        segments.append(b"\0" + offset + with_length(found[0]))
    return vector(segments)


def snapshot(stock: bytes) -> bytes:
    sections = read_sections(stock)
    guard = START_GUARD.search(sections[CODE_SECTION])
    if guard is None:
        sys.exit("this is not the interpreter that get-python.sh fetches")
    started, _ = read_leb128(guard[1], 0)

    memory = warm_up(stock)
    memory[started : started + 4] = bytes(4)

    # The only global is the stack pointer. It keeps its initial value, because no call of the warm-up is resumed.
    sections[MEMORY_SECTION] = vector([b"\0" + leb128(len(memory) // PAGE_BYTES)])
    sections[DATA_SECTION] = data_section(bytes(memory))
    return HEADER + b"".join(bytes([kind]) + with_length(body) for kind, body in sections.items())


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    Path(sys.argv[2]).write_bytes(snapshot(Path(sys.argv[1]).read_bytes()))
