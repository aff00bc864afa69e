"""Containers of the image, in the engine that `engine` has started."""

import json
import os
import subprocess
import tempfile
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import verdicts

IMAGE = "ottla:latest"
# Some modules take the tag for a version of Confluent's.
NUMBERED_IMAGE = "ottla:8.4.0"
NETWORK = "tests"
# Only what hangs takes this many seconds; no test judges a time.
PATIENCE = 120
READY = "Kafka Server started"

wait_until = partial(verdicts.wait_until, seconds=PATIENCE)


def run(*command: str | Path, stdin: str = "") -> str:
    """The standard output of a command that has to succeed."""
    result = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=PATIENCE)
    name = " ".join(map(str, command))[:100]
    assert result.returncode == 0, f"`{name}` ended with {result.returncode}: {result.stderr[-500:]}"
    return result.stdout


def podman(*arguments: str | Path, stdin: str = "") -> str:
    return run("podman", *arguments, stdin=stdin).strip()


def variables(**values: str) -> list[str]:
    return [f"--env={name}={value}" for name, value in values.items()]


def host_folder(owner: int) -> Path:
    folder = Path(tempfile.mkdtemp(dir=os.environ["WORK"]))
    folder.chmod(0o755)
    os.chown(folder, owner, owner)
    return folder


def host_file(text: str) -> Path:
    path = host_folder(0) / "file"
    path.write_text(text)
    path.chmod(0o755)
    return path


@dataclass(frozen=True)
class Container:
    name: str

    def inspect(self) -> dict[str, Any]:
        return json.loads(podman("container", "inspect", self.name))[0]

    def network(self) -> str:
        return next(iter(self.inspect()["NetworkSettings"]["Networks"]))

    def address(self) -> str:
        return self.inspect()["NetworkSettings"]["Networks"][NETWORK]["IPAddress"]

    def mapped(self, port: int) -> str:
        return f"localhost:{podman('port', self.name, str(port)).split(':')[-1]}"

    def stdout(self) -> str:
        return podman("logs", self.name)

    def log(self) -> str:
        return subprocess.getoutput(f"podman logs {self.name}")

    def shell(self, script: str) -> str:
        return podman("exec", self.name, "sh", "-ec", script)

    def wait_for(self, line: str, times: int = 1) -> None:
        def is_printed() -> bool:
            if self.stdout().count(line) >= times:
                return True
            assert self.inspect()["State"]["Running"], f"the container ended: {self.log()[-500:]}"
            return False

        wait_until(is_printed, f"`{line}` is on stdout")

    def exit_code(self) -> int:
        return int(podman("wait", "--interval=20ms", self.name))

    def stop(self) -> None:
        podman("stop", f"--time={PATIENCE // 2}", self.name)
        code = self.exit_code()
        assert code == 0, f"exit code {code} after SIGTERM"

    def remove(self) -> None:
        podman("rm", "--force", "--time=0", self.name)


def containers(*options: str) -> list[Container]:
    return [Container(name) for name in podman("ps", "--all", "--quiet", *options).split()]


def launch(*options: str, command: list[str] | None = None) -> Container:
    """Runs the image under the name `kafka`, with port 9092 mapped."""
    fixed = ["--detach", "--name=kafka", f"--network={NETWORK}", "--publish=9092:9092"]
    return Container(podman("run", *fixed, *options, IMAGE, *(command or [])))


def start(*options: str, command: list[str] | None = None) -> Container:
    kafka = launch(*options, command=command)
    kafka.wait_for(READY)
    return kafka


def in_neighbour(script: str, network: str = NETWORK) -> str:
    """Runs a script in a second container of the image."""
    options = ["--rm", "--no-healthcheck", f"--network={network}"]
    return podman("run", *options, IMAGE, "sh", "-ec", script)
