"""The code blocks of a page of the manual, and what its comments say about them. README.md has the rules."""

import re
from dataclasses import dataclass
from enum import Enum
from pathlib import Path
from textwrap import dedent

REPOSITORY = Path(__file__).resolve().parents[2]
BLOCK = re.compile(r"^(?: *<!-- test: (\w+) ?([^\n]*?) -->\n+)?( *)```(\w*)\n(.*?)^\3```$", re.MULTILINE | re.DOTALL)
COLOR = re.compile(r"\x1b\[[0-9;]*m")


class Mode(Enum):
    PLAIN = ""
    BACKGROUND = "background"
    RETRY = "retry"
    FAILURE = "fails"
    SKIP = "skip"
    FILE = "file"
    QUOTE = "quotes"


@dataclass
class Block:
    line: int
    language: str
    text: str
    mode: Mode
    argument: str
    output: str = ""

    @property
    def is_command(self):
        return self.language == "sh" and self.mode not in (Mode.SKIP, Mode.FILE, Mode.QUOTE)


def blocks_of(page):
    text = page.read_text()
    blocks = []
    for match in BLOCK.finditer(text):
        mode, argument, _, language, content = match.groups("")
        block = Block(text.count("\n", 0, match.start(5)), language, dedent(content), Mode(mode), argument)
        if language == "text" and block.mode is Mode.PLAIN and blocks and blocks[-1].is_command and not blocks[-1].output:
            blocks[-1].output = block.text
        else:
            blocks.append(block)
    assert text.count("<!-- test:") == sum(it.mode is not Mode.PLAIN for it in blocks), f"{page}: a test's comment has no block"
    return blocks


def missing_line(expected, output):
    """The first expected line that the output lacks. Order and the width of blanks do not count, and `...` stands for any text."""
    lines = [" ".join(line.split()) for line in COLOR.sub("", output).splitlines()]
    for wanted in filter(str.strip, expected.splitlines()):
        pattern = ".*".join(re.escape(" ".join(part.split())) for part in wanted.split("..."))
        found = next((line for line in lines if re.fullmatch(pattern, line)), None)
        if found is None:
            return wanted
        lines.remove(found)
    return None
