"""Prints the licences of everything that the engine contains, with the versions of the npm packages.

Usage: licenses.py QUICKJS_FOLDER ZLIB_FOLDER LIBRARIES_FOLDER
"""

import json
import sys
from importlib import metadata
from pathlib import Path


def notices(quickjs: Path, zlib: Path, libraries: Path) -> list[tuple[str, str]]:
    """The title and the text of each licence."""
    zig = Path(str(metadata.distribution("ziglang").locate_file("ziglang")))
    found = [
        ("QuickJS-NG", (quickjs / "LICENSE").read_text("utf-8")),
        ("zlib", (zlib / "LICENSE").read_text("utf-8")),
        ("Zig's standard library", (zig / "LICENSE").read_text("utf-8")),
    ]
    packages = json.loads((libraries / "package-lock.json").read_text("utf-8"))["packages"]
    for path, package in sorted(packages.items()):
        if path and not package.get("dev"):
            name = path.rpartition("node_modules/")[2]
            text = (libraries / path / "LICENSE").read_text("utf-8")
            found.append((f"{name} {package['version']}", text))
    return found


def main() -> None:
    sections = [f"== {title} ==\n\n{text.strip()}\n" for title, text in notices(*map(Path, sys.argv[1:]))]
    sys.stdout.buffer.write("\n".join(sections).encode())


if __name__ == "__main__":
    main()
