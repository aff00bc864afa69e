"""What is asked of every library that starts the image.

A starter is a small program that uses such a library as its documentation says, with the image's
name changed. It prints `STARTED` and the bootstrap address, and stops the container when its input
ends. All checks are made from here, so they are the same for every language.
"""

import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from clients import GREETINGS, equal, exchange, expect_records, produce
from podman import PATIENCE, READY, Container, containers, podman

STARTERS = Path(os.environ["OTTLA_CACHE"], "containers")
EXIT_CANNOT_EXECUTE = "126"
Command = list[str | Path]

JVM = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
# After their own arguments, these take NAME=VALUE for each variable that the container is to get.
JAVA: Command = [*JVM, "-cp", f"{STARTERS}/java:{STARTERS}/java/libs/*", "Starter"]
GO: Command = [STARTERS / "go/starter"]
PYTHON: Command = [STARTERS / "python/bin/python", "-I", STARTERS / "python/starter.py"]


def bootstrap_of(starter: subprocess.Popen[str]) -> str:
    watchdog = threading.Timer(2 * PATIENCE, os.killpg, [starter.pid, signal.SIGKILL])
    watchdog.start()
    try:
        for line in starter.stdout or []:
            if "STARTED " in line:
                # On a shared network Quarkus names the listener for containers first.
                return line.split()[-1].split(",")[-1]
            sys.stderr.write(line)
    finally:
        watchdog.cancel()
    logs = [container.log()[-500:] for container in containers()]
    raise AssertionError(f"the module did not start the image: {logs}")


def use_and_restart(kafka: Container, outside: str, inside: str) -> None:
    # Where a module advertises no name that others resolve, the second container is a sidecar.
    network = f"container:{kafka.name}" if inside.startswith("localhost:") else kafka.network()
    exchange(outside, inside, network)
    kafka.stop()
    podman("start", kafka.name)
    kafka.wait_for(READY, times=2)
    produce("after-the-restart", outside)
    expect_records([*GREETINGS, "after-the-restart"], outside)
    podman("healthcheck", "run", kafka.name)


@contextmanager
def started(command: Command) -> Iterator[tuple[Container, str]]:
    """The container of a starter, and its bootstrap address.

    The modules run their start script as soon as it exists, and podman gives it its mode a moment later. With any image, the
    shell can therefore be refused. Only that is tried a second time."""
    deaths = ["events", "--stream=false", f"--since={time.time():.6f}", "--filter=event=died", "--format={{.ContainerExitCode}}"]
    with ExitStack() as stack:
        try:
            kafka_and_address = stack.enter_context(started_once(command))
        except AssertionError:
            if EXIT_CANNOT_EXECUTE not in podman(*deaths).split():
                raise
            for container in containers():
                container.remove()
            kafka_and_address = stack.enter_context(started_once(command))
        yield kafka_and_address


@contextmanager
def started_once(command: Command) -> Iterator[tuple[Container, str]]:
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True, process_group=0) as starter:
        try:
            outside = bootstrap_of(starter)
            [kafka] = containers()
            yield kafka, outside
            sys.stderr.write(starter.communicate(timeout=PATIENCE)[0])
        finally:
            if starter.poll() is None:
                os.killpg(starter.pid, signal.SIGKILL)
    assert starter.returncode == 0, "the module failed to stop the container"
    equal(containers(), [])


def check_module(command: Command, inside: str) -> None:
    """`inside` is the bootstrap address for a second container; `{name}` is the first one's."""
    with started(command) as (kafka, outside):
        use_and_restart(kafka, outside, inside.format(name=kafka.name))
