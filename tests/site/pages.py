"""Reads the code blocks of a page in docs/, so that a test runs exactly what the page prints."""

import re
import textwrap
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


class Section:
    """The text under one second-level heading."""

    def __init__(self, text: str) -> None:
        self.text = text

    def blocks(self, language: str) -> list[str]:
        found = re.findall(rf"^ *```{language}\n(.*?)^ *```$", self.text, re.MULTILINE | re.DOTALL)
        return [textwrap.dedent(block) for block in found]


def sections(page: str) -> dict[str, Section]:
    """The sections by their headings. The text before the first one has the heading ""."""
    parts = ["", *re.split(r"^## (.*)\n", (ROOT / page).read_text(), flags=re.MULTILINE)]
    return {title: Section(text) for title, text in zip(parts[::2], parts[1::2], strict=True)}
