"""Starts $OTTLA_BINARY on this machine and waits for its ready line. A broker ends with its `with` block, or with this process."""

import base64
import contextlib
import http.client
import json
import os
import re
import select
import ssl
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[3] / "kits/python"))

import ottla
from verdicts import PATIENCE_SECONDS, expect

READY_LINE = re.compile(r"ottla ready (.*)\n")


def binary() -> str:
    return os.environ["OTTLA_BINARY"]


def basic(login: str) -> dict[str, str]:
    """The header for `user:password`."""
    return {"Authorization": "Basic " + base64.b64encode(login.encode()).decode()}


@dataclass(frozen=True)
class Response:
    status: int
    headers: http.client.HTTPMessage
    text: str

    def json(self) -> Any:
        return json.loads(self.text)


def request(
    method: str, url: str, headers: Mapping[str, str] | None = None, body: Any = None, tls: ssl.SSLContext | None = None
) -> Response:
    """Sends a dictionary as JSON, and text as UTF-8. Unlike urllib, this asks no proxy, follows no redirect and raises for no status."""
    if isinstance(body, dict):
        body = json.dumps(body)
    scheme, _, address, path = url.split("/", 3)
    # The broker may itself have been asked to wait for that long.
    timeout = 2 * PATIENCE_SECONDS
    connection = http.client.HTTPConnection(address, timeout=timeout)
    if scheme == "https:":
        connection = http.client.HTTPSConnection(address, timeout=timeout, context=tls)
    with contextlib.closing(connection):
        connection.request(method, f"/{path}", body.encode() if isinstance(body, str) else body, dict(headers or {}))
        response = connection.getresponse()
        return Response(response.status, response.headers, response.read().decode(errors="replace"))


class RunningBroker(contextlib.ExitStack):
    """What the fields of a ready line lead to. Clients that are put on this stack end before the broker."""

    ready: Mapping[str, Any]

    @property
    def bootstrap(self) -> str:
        return str(self.ready["bootstrap"])

    @property
    def addresses(self) -> list[tuple[str, int]]:
        """Where the nodes listen, whatever host they advertise."""
        return [("127.0.0.1", int(node.rsplit(":", 1)[1])) for node in self.bootstrap.split(",")]

    @property
    def http(self) -> str:
        return str(self.ready["http"]).replace("0.0.0.0", "127.0.0.1")

    def request(self, method: str, path: str, headers: Mapping[str, str] | None = None, body: Any = None) -> Response:
        """Asks the HTTP port. The path has no leading slash."""
        return request(method, f"http://{self.http}/{path}", headers, body)

    def post(self, path: str, body: Any) -> tuple[int, Any]:
        """The status and the JSON of the answer."""
        response = self.request("POST", path, body=body)
        return response.status, response.json()

    def tool(self, name: str, *arguments: str, input: str = "") -> str:
        login = ["--command-config", self.ready["client_properties"]] if "client_properties" in self.ready else []
        command = [binary(), "tools", name, "--bootstrap-server", self.bootstrap, *login, *arguments]
        return subprocess.check_output(command, input=input, text=True, timeout=PATIENCE_SECONDS)


class KitBroker(RunningBroker):
    """A broker under `--test`, started by the Python kit with the options of `ottla.start`. `kit` has its calls."""

    def __init__(self, **options: Any) -> None:
        super().__init__()
        os.environ["OTTLA_BIN"] = binary()
        self.kit = ottla.start(**options)
        self.ready = self.kit.ready
        self.callback(self._save_log)
        self.callback(self.kit.stop)

    def _save_log(self) -> None:
        if "WORK" in os.environ:
            with Path(os.environ["WORK"], "ottla.log").open("a") as log:
                log.write(self.kit.log())


class Broker(RunningBroker):
    """A broker with any arguments, for what the kit does not offer. It must exit with 0, unless `kill` has ended it.

    It has free ports and temporary data unless the arguments name others. `command` takes the place of $OTTLA_BINARY."""

    def __init__(self, *arguments: str, command: Sequence[str | Path] = (), environment: Mapping[str, str] | None = None) -> None:
        super().__init__()
        words = [*(command or [binary()]), "--stop-with-stdin", *arguments]
        if not any(argument.startswith("--data-dir") for argument in arguments):
            words.append("--ephemeral")
        if not any(argument.startswith(("--port", "--set=listeners=")) for argument in arguments):
            words.append("--port=0")
        variables = {**os.environ, **(environment or {})}
        work = os.environ.get("WORK")
        self._log = self.enter_context(tempfile.NamedTemporaryFile(prefix="broker-", suffix=".log", dir=work, delete=not work))
        self._exit_code = 0
        self.launch_time = time.perf_counter()
        self.process = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self._log, env=variables)
        self.enter_context(self.process)
        self.callback(self.kill)
        try:
            self.ready = self._read_ready_line()
        except BaseException:
            self.close()
            raise
        self.callback(self._stop)

    def _read_ready_line(self) -> Any:
        assert self.process.stdout
        deadline = time.monotonic() + PATIENCE_SECONDS
        output = b""
        while not (line := READY_LINE.search(output.decode(errors="replace"))):
            is_readable = select.select([self.process.stdout], [], [], max(0, deadline - time.monotonic()))[0]
            assert is_readable, f"the broker was not ready within {PATIENCE_SECONDS} s: {self._log_tail()}"
            more = os.read(self.process.stdout.fileno(), 65536)
            assert more, f"the broker ended before it was ready: {self._log_tail()}"
            output += more
        return json.loads(line[1])

    def log(self) -> str:
        return Path(self._log.name).read_text(errors="replace")

    def _log_tail(self) -> str:
        return self.log()[-600:]

    def request_stop(self) -> None:
        # After the end of stdin the broker would cut a slow shutdown short, and exit with 143.
        self.process.terminate()

    def _stop(self) -> None:
        self.request_stop()
        self.process.wait(PATIENCE_SECONDS)
        expect(self.process.returncode, self._exit_code, f"the broker's exit code after `{self._log_tail()}`")

    def kill(self) -> None:
        self.process.kill()
        self._exit_code = self.process.wait()

    def memory_mib(self, field: str = "VmRSS") -> float:
        return int(re.findall(rf"{field}:\s*(\d+)", Path(f"/proc/{self.process.pid}/status").read_text())[0]) / 1024
