"""Watches processes that are not our children. Some builds of Python lack `os.pidfd_open`."""

import contextlib
from pathlib import Path


def status(pid: int | str) -> tuple[str, str, int]:
    """The process's name, state and parent."""
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        name, _, rest = Path(f"/proc/{pid}/stat").read_text().partition("(")[2].rpartition(") ")
        return name, rest[0], int(rest.split()[1])
    return "", "Z", 0


def has_ended(pid: int | str) -> bool:
    return status(pid)[1] == "Z"
