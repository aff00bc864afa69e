"""Commands and servers, for the tests of this folder."""

import contextlib
import json
import os
import re
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

REPOSITORY = Path(os.environ["REPOSITORY"])
CACHE = Path(os.environ["OTTLA_CACHE"])
PATIENCE_SECONDS = 90


def run(*command: str | Path, code: int = 0) -> str:
    """Returns stdout and stderr together."""
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    assert done.returncode == code, f"{command[0]} ended with {done.returncode}: {done.stdout[-800:]}"
    return done.stdout


def wait_until_none(problem: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while found := problem():
        assert time.monotonic() < deadline, found
        time.sleep(0.2)


@contextlib.contextmanager
def server(ready: str, *command: str | Path) -> Iterator[str]:
    """Yields the group of the pattern `ready` once the server has printed it, and demands a clean stop."""
    with tempfile.NamedTemporaryFile() as log, subprocess.Popen(command, stdout=log, stderr=log) as process:
        output = Path(log.name).read_text
        try:
            wait_until_none(lambda: process.poll() is None and not re.search(ready, output()) and "not ready")
            found = re.search(ready, output())
            assert found, f"{command[0]} has ended: {output()[-800:]}"
            yield found[1]
            process.terminate()
            assert process.wait(PATIENCE_SECONDS) == 0, output()[-800:]
        finally:
            process.kill()


@contextlib.contextmanager
def broker(*command: str | Path) -> Iterator[dict[str, str]]:
    """Yields the fields of the ready line."""
    with server(r"ottla ready (.*)\n", *command, "--ephemeral", "--port=0", "--http-port=0") as line:
        yield json.loads(line)
