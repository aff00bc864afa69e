"""The broker's process. It stops when its stdin ends, so it cannot outlive the process that started it."""

from __future__ import annotations

import atexit
import json
import os
import re
import selectors
import subprocess
import sysconfig
import tempfile
import threading
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

PATIENCE_SECONDS = 60
LOG_TAIL_BYTES = 8192
READY_LINE = re.compile(rb"^ottla ready (.*)\n", re.MULTILINE)


class OttlaError(Exception):
    """The broker did not start, has failed, or has refused a call."""


def binary() -> str:
    """The path of the broker: $OTTLA_BIN, or else the one that was installed with this module."""
    if override := os.environ.get("OTTLA_BIN"):
        return override
    packages = Path(__file__).parent.parent
    # pip's --target, then any PREFIX/lib/python3.N/site-packages. The interpreter's own may have another version.
    folders = [packages / "bin", packages.parent.parent.parent / "bin", Path(sysconfig.get_path("scripts"))]
    for folder in folders:
        if (folder / "ottla").is_file():
            return str(folder / "ottla")
    raise OttlaError(f"there is no `ottla` in {', '.join(map(str, folders))}; install the wheel again, or set OTTLA_BIN")


def _escape(value: object) -> str:
    """Java's properties syntax, with an escape for every character that could have a meaning in it."""
    text = str(value).lower() if isinstance(value, bool) else str(value)
    return re.sub(r"[^\w.-]", lambda found: "\\u" + found[0].encode("utf-16-be").hex(" ", 2).replace(" ", "\\u"), text, flags=re.ASCII)


class Process:
    """A running `ottla`, with the fields of its ready line."""

    def __init__(self, arguments: Sequence[str], settings: Mapping[str, object]) -> None:
        self._owner = os.getpid()
        self._last_log = ""
        # A file without a name never blocks the broker, and is gone however the tests end.
        self._log = tempfile.TemporaryFile()
        try:
            with tempfile.NamedTemporaryFile("w", prefix="ottla-", suffix=".properties") as file:
                file.writelines(f"{_escape(key)}={_escape(value)}\n" for key, value in settings.items())
                file.flush()
                self._spawn([binary(), "--stop-with-stdin", f"--config={file.name}", *arguments])
                self.ready = self._read_ready_line()
        except BaseException:
            self._end(patience_seconds=1)
            raise

    def _spawn(self, command: list[str]) -> None:
        environment = {name: value for name, value in os.environ.items() if not re.match(r"KAFKA_|OTTLA_|CLUSTER_ID$", name)}
        with _lock:
            stdin, lifeline = os.pipe()
            try:
                # In a session of its own it survives a Ctrl-C into the debugger, and cleans up after its parent's group is killed.
                self._child = subprocess.Popen(
                    command, stdin=stdin, stdout=subprocess.PIPE, stderr=self._log, env=environment, start_new_session=True
                )
                _lifelines[self] = lifeline
            except OSError as error:
                os.close(lifeline)
                raise OttlaError(f"cannot run {command[0]}: {error.strerror}") from error
            finally:
                os.close(stdin)

    def _read_ready_line(self) -> dict[str, Any]:
        assert self._child.stdout
        deadline, output = time.monotonic() + PATIENCE_SECONDS, b""
        with self._child.stdout as stdout, selectors.DefaultSelector() as selector:
            selector.register(stdout, selectors.EVENT_READ)
            while not (line := READY_LINE.search(output)):
                if not selector.select(deadline - time.monotonic()):
                    raise self.failure(f"ottla was not ready within {PATIENCE_SECONDS} s")
                if not (more := os.read(stdout.fileno(), 65536)):
                    raise self.failure(f"ottla ended with {self._end(PATIENCE_SECONDS)} before it was ready")
                output += more
        return json.loads(line[1])

    @property
    def is_stopped(self) -> bool:
        return self._log.closed

    def log(self) -> str:
        if self.is_stopped:
            return self._last_log
        start = max(0, os.fstat(self._log.fileno()).st_size - LOG_TAIL_BYTES)
        return os.pread(self._log.fileno(), LOG_TAIL_BYTES, start).decode(errors="replace")

    def failure(self, what: str) -> OttlaError:
        return OttlaError(f"{what}; the end of its log:\n{self.log()}")

    def stop(self) -> None:
        if code := self._end(PATIENCE_SECONDS):
            raise self.failure(f"ottla ended with {code}")

    def _end(self, patience_seconds: float) -> int | None:
        """Returns the exit code to the first caller. A child of `os.fork` leaves its parent's broker alone."""
        if os.getpid() != self._owner:
            return None
        with _lock:
            lifeline = _lifelines.pop(self, None)
        code = None
        if lifeline is not None:
            # A signal, because a fork in C code may still hold the pipe.
            self._child.terminate()
            os.close(lifeline)
            try:
                code = self._child.wait(patience_seconds)
            except subprocess.TimeoutExpired:
                self._child.kill()
                code = self._child.wait()
        self._last_log = self.log()
        self._log.close()
        return code


# The writing end of each running broker's stdin. It is a bare descriptor, which no garbage collection closes.
_lifelines: dict[Process, int] = {}
_lock = threading.RLock()


def _drop_inherited_lifelines() -> None:
    """A child of `os.fork` would otherwise keep its parent's brokers alive."""
    global _lock
    _lock = threading.RLock()
    while _lifelines:
        os.close(_lifelines.popitem()[1])


@atexit.register
def _stop_all() -> None:
    for process in list(_lifelines):
        process._end(PATIENCE_SECONDS)


os.register_at_fork(before=lambda: _lock.acquire(), after_in_parent=lambda: _lock.release(), after_in_child=_drop_inherited_lifelines)
