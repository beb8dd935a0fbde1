#!/usr/bin/env python3
"""Joins the modules in this folder into examples/recipes/standby-pages.py, the one file that users install."""

import argparse
import ast
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
COMMITTED = HERE.parents[1] / "examples/recipes/standby-pages.py"
PARTS = "common links store answers crawl proxy host bans checks gate role install main".split()
HEAD = '''#!/usr/bin/python3 -I
"""Keeps a site with a manual standby readable while its active server is away: see `picored help readable`.

On the standby, an nginx listens in the application's place, and passes each request on to the active server. If that fails,
it shows the page that an anonymous crawl has saved, or answers 503. It never touches the application's data.

In picored's repository, contrib/standby-pages/build.py generates this file from the modules beside it.
"""
'''


def joined() -> str:
    modules: set[str] = set()
    names: dict[str, set[str]] = {}
    bodies = []
    for part in PARTS:
        text = (HERE / f"{part}.py").read_text()
        tree = ast.parse(text)
        imports = [node for node in tree.body if isinstance(node, ast.Import | ast.ImportFrom)]
        for node in imports:
            if isinstance(node, ast.Import):
                modules.add(ast.unparse(node))
            elif node.module and node.module not in PARTS:
                names.setdefault(node.module, set()).update(alias.name for alias in node.names)
        body = "\n".join(text.splitlines()[imports[-1].end_lineno :])
        bodies.append(f"# --- {ast.get_docstring(tree)}\n{body}\n")

    lines = sorted(modules) + [f"from {module} import {', '.join(sorted(names[module]))}" for module in sorted(names)]
    return "\n".join([HEAD, *lines, "", "\n\n".join(bodies)])


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="only compare that file with the modules")
    if not parser.parse_args().check:
        COMMITTED.write_text(joined())
    elif COMMITTED.read_text() != joined():
        sys.exit(f"build: {COMMITTED.name} does not match its source: run contrib/standby-pages/build.py and commit")
