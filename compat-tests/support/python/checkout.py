"""Runs the project's own commands, such as its builds."""

import os
import shlex
import subprocess
import sys
from pathlib import Path

REPOSITORY = Path(os.environ["REPOSITORY"])


def run(*command: str | Path, code: int = 0) -> str:
    """Runs a command in the checkout, and returns its stdout. All output is also in the suite's log."""
    done = subprocess.run(command, cwd=REPOSITORY, capture_output=True, text=True, check=False)
    output = done.stdout + done.stderr
    sys.stderr.write(output)
    failures = [line for line in done.stdout.splitlines() if line.startswith("FAIL")]
    assert done.returncode == code, f"`{shlex.join(map(str, command))}` ended with {done.returncode}: {failures[:5] or output[-800:]}"
    return done.stdout.strip()
