"""Compares the output that a page shows for a command with what the program really prints.

Only the words are compared, so that the result does not depend on the machine or its speed. Punctuation, colours, wrapping
and units of time are ignored. So is every word with a digit, which covers times, addresses and names such as web1.
"""

import re

from pages import ROOT, Section

TIME_UNITS = {"ms", "s", "min", "h", "d", "second", "seconds", "minute", "minutes"}


def words(text: str) -> str:
    """The words that are compared, each between two spaces of its own."""
    found = re.findall(r"\w+(?:[.:]+\w+)*", re.sub(r"\x1b\[[\d;]*[A-Za-z]", "", text))
    return "".join(f" {word} " for word in found if word not in TIME_UNITS and not re.search(r"\d", word))


def transcript(block: str) -> list[tuple[str, str]]:
    """Each command of a console block on one line, and the output below it."""
    parts = re.split(r"^\$ ((?:.*\\\n)*.*)\n", block, flags=re.MULTILINE)
    return [(re.sub(r"\s*\\\n\s*", " ", command), output) for command, output in zip(parts[1::2], parts[2::2], strict=True)]


def first_missing(output: str, actual: str) -> str | None:
    """The first line of `output` that `actual` lacks, or has only before an earlier line."""
    rest = words(actual)
    for line in output.splitlines():
        for piece in filter(None, map(words, line.split("..."))):
            _, found, rest = rest.partition(piece)
            if not found:
                return line
    return None


def missing_lines(page: str, command: str, actual: str) -> list[str | None]:
    """The first missing line of each output that `page` shows for `command`."""
    blocks = Section((ROOT / page).read_text()).blocks("console")
    outputs = [output for block in blocks for typed, output in transcript(block) if typed == command and words(output)]
    assert outputs, f"{page} shows no output for `{command}`"
    return [first_missing(output, actual) for output in outputs]


def is_shown(page: str, command: str, actual: str) -> bool:
    """Whether `assert_shown` would pass, for a test that waits for a state."""
    return None in missing_lines(page, command, actual)


def assert_shown(page: str, command: str, actual: str) -> None:
    """Asserts that the lines which `page` shows below `$ command` appear in `actual`, in their order.

    `page` is a path such as docs/drills.md, and `...` there stands for omitted text. `actual` may have further lines,
    because a slow machine prints more progress. If the page shows the command several times, one output must match.
    """
    missing = missing_lines(page, command, actual)
    assert None in missing, f"{page} shows {missing} for `{command}`, but the program prints:\n{actual}"
