"""Commands and servers, for the tests of this folder."""

import contextlib
import os
import re
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from local_broker import Broker
from verdicts import PATIENCE_SECONDS, wait_until

REPOSITORY = Path(os.environ["REPOSITORY"])
CACHE = Path(os.environ["OTTLA_CACHE"])


def run(*command: str | Path, code: int = 0) -> str:
    """Returns stdout and stderr together."""
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    assert done.returncode == code, f"{command[0]} ended with {done.returncode}: {done.stdout[-800:]}"
    return done.stdout


@contextlib.contextmanager
def server(ready: str, *command: str | Path) -> Iterator[str]:
    """Yields the group of the pattern `ready` once the server has printed it, and demands a clean stop."""
    with tempfile.NamedTemporaryFile() as log, subprocess.Popen(command, stdout=log, stderr=log) as process:
        output = Path(log.name).read_text
        try:
            wait_until(lambda: process.poll() is not None or re.search(ready, output()), f"{command[0]} is ready")
            found = re.search(ready, output())
            assert found, f"{command[0]} has ended: {output()[-800:]}"
            yield found[1]
            process.terminate()
            assert process.wait(PATIENCE_SECONDS) == 0, output()[-800:]
        finally:
            process.kill()


def check_broker_and_tools(program: str, *options: str) -> None:
    with Broker(*options, "--topic=orders", "--http-port=0", command=[program]) as broker:
        topics = run(program, "tools", "topics", "--bootstrap-server", broker.bootstrap, "--list")
        assert topics == "orders\n", topics
        # This is how systemd stops it.
        broker.process.terminate()
        broker.process.wait(PATIENCE_SECONDS)
