#!/usr/bin/env python3
"""Makes the interpreter of `--lang python-script` as an author does, and tests the templates and the prelude with it.

It also checks that no run inherits state from the interpreter's build. Needs picored in the PATH, and PyPI.
"""

import argparse
import re
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
PYJWT = "PyJWT==2.16.0"

RANDOM_SOURCES = (
    "os.urandom(16).hex()",
    "random.random()",
    "random.Random().random()",
    "secrets.token_hex()",
    "sqlite3.connect(':memory:').execute('select random()').fetchone()[0]",
    "sqlite3.Connection(':memory:').execute('select hex(randomblob(16))').fetchone()[0]",
    "tempfile.mktemp(dir='/')",
    "uuid.uuid4()",
)
RANDOM_CASE = """
[[case]]
name = "prints random values"
timeout = "2m"
args = ["-c", "import os, random, secrets, sqlite3, tempfile, uuid; print('drawn:', {sources})"]
expect = {{ done = "unchanged" }}
"""
CLOCK_CASE = """
[[case]]
name = "the time is the run's"
args = ["-c", "import time; assert {now} <= time.time() < {now} + 600, time.time()"]
expect = {{ done = "unchanged" }}
"""


def handler(*arguments: str | Path) -> str:
    """Runs `picored handler`, and returns its output and its log."""
    command: list[str | Path] = ["picored", "handler", *arguments]
    result = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    if result.returncode != 0:
        sys.exit(result.stdout)
    return result.stdout


def check_cases(program: Path, cases: Path, project: Path) -> None:
    # The cases name files of the project.
    output = handler("test", program, shutil.copy(cases, project))
    print(f"{cases.name}: {output.splitlines()[-1]}")


def check_random_numbers(interpreter: Path) -> None:
    cases = interpreter.with_name("random.toml")
    cases.write_text(RANDOM_CASE.format(sources=", ".join(RANDOM_SOURCES)))

    def draw() -> list[str]:
        output = handler("test", interpreter, cases, "--log-level", "info")
        found = re.search(r"ended as .*drawn: (.*)", output)
        assert found, output
        return found[1].split()

    for source, first, second in zip(RANDOM_SOURCES, draw(), draw(), strict=True):
        assert first != second, f"{source} is {first} in both runs"
    print("each run has its own random numbers")


def check_clock(interpreter: Path) -> None:
    cases = interpreter.with_name("clock.toml")
    cases.write_text(CLOCK_CASE.format(now=time.time()))
    handler("test", interpreter, cases)
    print("each run has the present time")


def check_template(project: Path) -> None:
    """Needs an interpreter that is already compiled."""
    output = handler("test", project, "--log-level", "info")
    assert "handler compiled" not in output, f"{project.name} does not share the interpreter's compilation"
    print(f"{project.name}: {output.splitlines()[-1]}")


def check_edit(project: Path) -> None:
    with (project / "handler.py").open("a") as script:
        script.write("print('this is the edited script')\n")

    output = handler("test", project, "--log-level", "info")
    assert "this is the edited script" in output, output
    assert "handler compiled" not in output, "an edit of the script needs a compilation"
    print("an edit needs no compilation")


def check_waiting(project: Path) -> None:
    """Tests the manual's script that promotes a replica."""
    page = (TESTS.parent / "docs/languages/python.md").read_text()
    [script] = [block for block in re.findall(r"```python\n(.*?)```", page, re.DOTALL) if '"promote"' in block]
    (project / "promote.py").write_text(script)

    cases = project / "waiting.toml"
    arguments = 'args = ["-c", { file = "prelude.py" }, { file = "promote.py" }]\n'
    cases.write_text(arguments + (TESTS / "fixtures/waiting.toml").read_text())
    output = handler("test", project / "target/python.wasm", cases)
    print(f"{cases.name}: {output.splitlines()[-1]}")


def add_package(project: Path, requirement: str, module: str) -> None:
    """Follows the manual's steps for a package from PyPI."""
    with (project / "interpreter/requirements.txt").open("a") as requirements:
        requirements.write(f"{requirement}\n")

    source = project / "interpreter/interpreter.py"
    source.write_text(source.read_text().replace("PRELOADED = (", f'PRELOADED = ("{module}",'))


def create_projects(hook: Path, dns: Path) -> None:
    handler("new", "--lang", "python-script", hook)
    handler("new", "--lang", "python-script", "--dns", dns)
    add_package(hook, PYJWT, "jwt")
    subprocess.run(["sh", hook / "get-python.sh"], check=True)
    (dns / "target").symlink_to(hook / "target")


def main() -> None:
    argparse.ArgumentParser(description=__doc__).parse_args()

    with tempfile.TemporaryDirectory() as folder:
        hook = Path(folder, "hook")
        dns = Path(folder, "dns")
        create_projects(hook, dns)

        interpreter = hook / "target/python.wasm"
        check_random_numbers(interpreter)
        check_clock(interpreter)
        check_cases(interpreter, TESTS / "python_script/interpreter.toml", hook)
        check_cases(interpreter, TESTS / "external/prelude.toml", hook)
        check_waiting(hook)
        check_template(hook)
        check_edit(hook)
        check_template(dns)
        check_cases(dns / "dns.wasm", TESTS / "fixtures/dns_template.toml", dns)


if __name__ == "__main__":
    main()
