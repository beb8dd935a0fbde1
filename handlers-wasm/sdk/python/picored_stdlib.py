"""Keeps the standard library and the time zones available in a run.

A component is a snapshot of CPython after the handler's imports, and a run has no files. So a module that is imported
later, often by the standard library itself, would be missing. During the build, `preserve` reads what a run may need.
"""

import importlib
import importlib.util
import os
import sys
import zlib
import zoneinfo
from collections.abc import Iterator
from importlib.machinery import ModuleSpec
from io import BytesIO
from pathlib import Path
from types import ModuleType

# Common functions import these on their first call. Imported during the build, they need no compiling in each run.
EAGER = ("_strptime", "encodings.ascii", "encodings.idna", "encodings.latin_1", "encodings.punycode", "tokenize")
# These need a terminal, processes or native code, or are development tools.
OMITTED = frozenset(
    "_pyrepl ctypes curses ensurepip idlelib multiprocessing pydoc_data site-packages test tkinter turtle turtledemo "
    "venv".split()
)


class SourceArchive:
    """A finder and loader of modules, from their compressed sources in memory."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.sources = {path: zlib.compress((root / path).read_bytes()) for path in _sources(root)}

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        stem = name.replace(".", "/")
        for file in (f"{stem}/__init__.py", f"{stem}.py"):
            if file in self.sources:
                return importlib.util.spec_from_file_location(name, self.root / file, loader=self)  # type: ignore[arg-type]
        return None

    def is_package(self, name: str) -> bool:
        return f"{name.replace('.', '/')}/__init__.py" in self.sources

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        file = Path(str(module.__file__))
        source = zlib.decompress(self.sources[str(file.relative_to(self.root))])
        exec(compile(source, file, "exec", dont_inherit=True), module.__dict__)


def _sources(root: Path) -> Iterator[str]:
    """The relative paths of the modules that have not been imported yet."""
    imported = {getattr(module, "__file__", None) for module in sys.modules.values()}
    for folder, folders, files in os.walk(root):
        folders[:] = [name for name in folders if name not in OMITTED]
        for file in (Path(folder, name) for name in files):
            if file.suffix == ".py" and file.stem not in OMITTED and str(file) not in imported:
                yield str(file.relative_to(root))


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


def preserve() -> None:
    """Call it once, during the build."""
    for name in EAGER:
        importlib.import_module(name)
    _preserve_time_zones()
    sys.meta_path.append(SourceArchive(Path(zoneinfo.__file__).parents[1]))
