"""The files of cases. README.md tells what each key means."""

import re
import tomllib
from dataclasses import dataclass, field
from pathlib import Path


@dataclass(frozen=True)
class Mask:
    pattern: str
    reason: str
    to: str = "MASKED"


@dataclass(frozen=True)
class Case:
    name: str
    run: str = ""
    prepare: str = ""
    shell: str = ""
    stop: str = ""
    kafka_run: str = ""
    stdin: str = ""
    files: dict[str, str] = field(default_factory=dict)
    background: bool = False
    code: int = 0
    stdout: str | None = None
    stderr: str | None = None
    warning: str = ""
    our_code: int | None = None
    until: bool = False
    lines: str = ""
    masks: list[Mask] = field(default_factory=list)
    unordered: str = ""
    brokers_differ: str = ""
    tools_differ: str = ""
    ours_only: str = ""

    def __post_init__(self) -> None:
        if sum(map(bool, [self.run, self.prepare, self.shell, self.stop])) != 1:
            raise ValueError(f"`{self.name}` needs exactly one of run, prepare, shell and stop")
        if self.run and not (self.background or self.stdout or self.stderr):
            raise ValueError(f"`{self.name}` needs a pattern for stdout or stderr, or two equal failures would pass")

    def comparable(self, stdout: str) -> list[str]:
        """What must be equal in two right outputs."""
        for mask in self.masks:
            stdout = re.sub(mask.pattern, mask.to, stdout, flags=re.MULTILINE)
        lines = stdout.split("\n")
        return sorted(lines) if self.unordered else lines


def load(path: Path) -> list[Case]:
    document = tomllib.loads(path.read_text(encoding="utf-8"))
    masks = {name: Mask(**mask) for name, mask in document.pop("masks", {}).items()}
    cases = [Case(**case | {"masks": [masks[name] for name in case.get("masks", [])]}) for case in document.pop("case")]
    if document:
        raise ValueError(f"unknown keys: {list(document)}")
    if len({case.name for case in cases}) < len(cases):
        raise ValueError("two cases have the same name")
    return cases
