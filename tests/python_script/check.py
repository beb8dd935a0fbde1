#!/usr/bin/env python3
"""Makes the interpreter of `--lang python-script` as an author does, and tests the templates and the prelude with it.

It also checks that no run inherits state from the snapshot. Needs picored in the PATH, and PyPI.
"""

import argparse
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]

RANDOM_SOURCES = (
    "os.urandom(16).hex()",
    "random.random()",
    "random.Random().random()",
    "secrets.token_hex()",
    "tempfile.mktemp(dir='/')",
    "uuid.uuid4()",
)
RANDOM_CASE = """
[[case]]
name = "prints random values"
timeout = "2m"
args = ["-c", "import os, random, secrets, tempfile, uuid; print('drawn:', {sources})"]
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


def check_template(project: Path) -> None:
    """Needs an interpreter that is already compiled."""
    output = handler("test", project, "--log-level", "info")
    assert "handler compiled" not in output, f"{project.name} does not share the interpreter's compilation"
    print(f"{project.name}: {output.splitlines()[-1]}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--stock", action="store_true", help="test the interpreter without a snapshot")
    options = ["--stock"] if parser.parse_args().stock else []

    with tempfile.TemporaryDirectory() as folder:
        hook = Path(folder, "hook")
        dns = Path(folder, "dns")
        handler("new", "--lang", "python-script", hook)
        handler("new", "--lang", "python-script", "--dns", dns)
        # The script fails unless the result has the pinned checksum.
        subprocess.run(["sh", hook / "get-python.sh", *options], check=True)
        (dns / "target").symlink_to(hook / "target")

        interpreter = hook / "target/python.wasm"
        check_random_numbers(interpreter)
        check_cases(interpreter, TESTS / "python_script/interpreter.toml", hook)
        check_cases(interpreter, TESTS / "external/prelude.toml", hook)
        check_template(hook)
        check_template(dns)
        check_cases(dns / "dns.wasm", TESTS / "fixtures/dns_template.toml", dns)


if __name__ == "__main__":
    main()
