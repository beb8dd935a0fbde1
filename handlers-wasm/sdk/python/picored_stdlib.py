"""Keeps the standard library and the time zones available in a run.

A component is a snapshot of CPython after the handler's imports, and a run has no files. So a module that is imported
later, often by the standard library itself, would be missing. During the build, `preserve` reads what a run may need.
"""

import functools
import importlib
import importlib.util
import os
import sys
import zlib
import zoneinfo
from collections.abc import Iterable, Iterator
from importlib.machinery import ModuleSpec
from io import BytesIO
from pathlib import Path
from types import ModuleType
from typing import Any

ROOT = Path(zoneinfo.__file__).parents[1]
# Common functions import these on their first call. Imported during the build, they need no compiling in each run.
EAGER = ("_strptime", "encodings.ascii", "encodings.idna", "encodings.latin_1", "encodings.punycode", "tokenize")
# These need a terminal, processes or native code, or are development tools.
OMITTED = frozenset(
    "_pyrepl ctypes curses ensurepip idlelib multiprocessing pydoc_data site-packages test tkinter turtle turtledemo "
    "venv".split()
)


class SourceArchive:
    """A finder and loader of modules, from their compressed sources in memory."""

    def __init__(self, root: Path, files: Iterable[Path]) -> None:
        self.root = root
        # `getattr` would make a lazy module load itself.
        imported = {vars(module).get("__file__") for module in list(sys.modules.values()) if type(module) is ModuleType}
        missing = (file for file in files if str(file) not in imported)
        self.sources = {str(file.relative_to(root)): zlib.compress(file.read_bytes()) for file in missing}

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        stem = name.replace(".", "/")
        for file in (f"{stem}/__init__.py", f"{stem}.py"):
            if file in self.sources:
                return importlib.util.spec_from_file_location(name, self.root / file, loader=self)  # type: ignore[arg-type]
        if any(file.startswith(f"{stem}/") for file in self.sources):
            return ModuleSpec(name, None, is_package=True)  # a namespace package
        return None

    def is_package(self, name: str) -> bool:
        return f"{name.replace('.', '/')}/__init__.py" in self.sources

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        file = Path(str(module.__file__))
        source = zlib.decompress(self.sources[str(file.relative_to(self.root))])
        exec(compile(source, file, "exec", dont_inherit=True), module.__dict__)


def _sources() -> Iterator[Path]:
    for folder, folders, files in os.walk(ROOT):
        folders[:] = [name for name in folders if name not in OMITTED]
        for file in (Path(folder, name) for name in files):
            if file.suffix == ".py" and file.stem not in OMITTED:
                yield file


def _preserve_time_zones() -> None:
    """Makes `zoneinfo` read from a copy of the package tzdata, if that is installed."""
    package = importlib.util.find_spec("tzdata")
    zones: dict[str, bytes] = {}
    if package is not None and package.origin is not None:
        root = Path(package.origin).parent
        zones = {key: (root / "zoneinfo" / key).read_bytes() for key in (root / "zones").read_text().split()}

    def load(key: str) -> BytesIO:
        if key not in zones:
            advice = "" if zones else ": install the package tzdata, and build again"
            raise zoneinfo.ZoneInfoNotFoundError(f"no time zone found with key {key}{advice}")
        return BytesIO(zones[key])

    # `ZoneInfo` calls this function for a key that has no file, and offers no public hook.
    vars(sys.modules["zoneinfo._common"])["load_tzdata"] = load
    zoneinfo.available_timezones = lambda: set(zones)


def randomize_sqlite() -> None:
    """Makes SQLite's `random()` and `randomblob()` draw from the host. Call it before `sqlite3` is imported.

    Otherwise a table with `DEFAULT (randomblob(16))` would get the same IDs in different runs. SQLite's generator
    starts alike in each run, and Python has no call that seeds it, so each connection overrides the two functions."""
    import _sqlite3

    class Connection(_sqlite3.Connection):
        def __init__(self, *arguments: Any, **options: Any) -> None:
            super().__init__(*arguments, **options)
            self.create_function("random", 0, lambda: int.from_bytes(os.urandom(8), signed=True))
            self.create_function("randomblob", 1, lambda size: os.urandom(max(1, int(size or 0))))

    vars(_sqlite3).update(Connection=Connection, connect=functools.partial(_sqlite3.connect, factory=Connection))


def preserve() -> None:
    """Call it once, during the build."""
    for name in EAGER:
        importlib.import_module(name)
    _preserve_time_zones()
    sys.meta_path.append(SourceArchive(ROOT, _sources()))
