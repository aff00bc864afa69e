"""The broker's process. It stops when its stdin ends, so it cannot outlive the process that started it."""

from __future__ import annotations

import atexit
import json
import os
import queue
import re
import shutil
import subprocess
import sys
import sysconfig
import tempfile
import threading
import warnings
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import IO, Any

PATIENCE_SECONDS = 60
LOG_PART_BYTES = 8192
BROKER_VARIABLE = re.compile(r"KAFKA_|OTTLA_|CLUSTER_ID$")
READY_LINE = re.compile(rb"ottla ready (.*)\n")
PROGRAM = "ottla.exe" if sys.platform == "win32" else "ottla"
IGNORED_SETTINGS = re.compile(rb"ignoring (unknown|lines that are no) settings.*")


class OttlaError(Exception):
    """The broker did not start, has failed, or has refused a call."""


def binary() -> str:
    """The path of the broker: $OTTLA_BIN, or else the one that was installed with this module."""
    if override := os.environ.get("OTTLA_BIN"):
        return override
    packages = Path(__file__).parent.parent
    # pip's --target, then any PREFIX/lib/python3.N/site-packages. The interpreter's own may have another version.
    folders = [packages / "bin", packages.parent.parent.parent / "bin", Path(sysconfig.get_path("scripts"))]
    if sys.platform == "win32":
        # PREFIX/Lib/site-packages, and pip's --user.
        folders[1:2] = [packages.parent.parent / "Scripts", packages.parent / "Scripts"]
    for folder in folders:
        if (folder / PROGRAM).is_file():
            return str(folder / PROGRAM)
    raise OttlaError(f"there is no `ottla` in {', '.join(map(str, folders))}; install the wheel again, or set OTTLA_BIN")


def inherited_variables() -> dict[str, str]:
    """The variables of the tests, without those that the binary would take for its settings."""
    return {name: value for name, value in os.environ.items() if not BROKER_VARIABLE.match(name)}


def _escape(text: str) -> str:
    """Java's properties syntax, with an escape for every character that could have a meaning in it."""
    return re.sub(r"[^\w.-]", lambda found: "\\u" + found[0].encode("utf-16-be").hex(" ", 2).replace(" ", "\\u"), text, flags=re.ASCII)


if sys.platform == "win32":
    # With a hidden console of its own it gets no Ctrl-C.
    DETACHED: dict[str, Any] = {"creationflags": subprocess.CREATE_NO_WINDOW}

    def _open_log() -> IO[bytes]:
        """A reader moves the position that it shares with the broker, so the broker's handle may only append."""
        import _winapi
        import msvcrt

        # FILE_GENERIC_READ and FILE_APPEND_DATA.
        rights = 0x120089 | 0x4
        with tempfile.TemporaryFile() as file:
            process = _winapi.GetCurrentProcess()
            handle = _winapi.DuplicateHandle(process, msvcrt.get_osfhandle(file.fileno()), process, rights, False, 0)
        return open(msvcrt.open_osfhandle(handle, os.O_RDONLY), "rb", buffering=0)

    def _read_at(file: IO[bytes], size: int, position: int) -> bytes:
        with _lock:
            file.seek(position)
            return file.read(size)

else:
    DETACHED: dict[str, Any] = {"start_new_session": True}

    def _open_log() -> IO[bytes]:
        return tempfile.TemporaryFile()

    def _read_at(file: IO[bytes], size: int, position: int) -> bytes:
        return os.pread(file.fileno(), size, position)


class Process:
    """A running `ottla`, with the fields of its ready line."""

    def __init__(self, arguments: Sequence[str], settings: Mapping[str, str], variables: Mapping[str, str]) -> None:
        self._owner = os.getpid()
        self._last_log = ""
        self.ready: dict[str, Any] = {}
        # A file without a name never blocks the broker, and is gone however the tests end.
        self._log = _open_log()
        try:
            with tempfile.TemporaryDirectory(prefix="ottla-") as folder:
                file = Path(folder, "server.properties")
                file.write_text("".join(f"{_escape(key)}={_escape(value)}\n" for key, value in settings.items()))
                self._spawn([binary(), "--stop-with-stdin", f"--config={file}", *arguments], variables)
                self.ready = self._read_ready_line()
            # Nobody reads the log of a test that passes.
            for found in IGNORED_SETTINGS.finditer(_read_at(self._log, LOG_PART_BYTES, 0)):
                warnings.warn(f"ottla is {found[0].decode(errors='replace')}", stacklevel=4)
        except BaseException:
            self._end(patience_seconds=1)
            raise

    def _spawn(self, command: list[str], variables: Mapping[str, str]) -> None:
        environment = {**inherited_variables(), **variables}
        with _lock:
            stdin, lifeline = os.pipe()
            try:
                # In a session of its own it survives a Ctrl-C into the debugger, and cleans up after its parent's group is killed.
                self._child = subprocess.Popen(command, stdin=stdin, stdout=subprocess.PIPE, stderr=self._log, env=environment, **DETACHED)
                _lifelines[self] = lifeline
            except OSError as error:
                os.close(lifeline)
                raise OttlaError(f"cannot run {command[0]}: {error.strerror}") from error
            finally:
                os.close(stdin)

    def _read_ready_line(self) -> dict[str, Any]:
        found: queue.SimpleQueue[re.Match[bytes] | None] = queue.SimpleQueue()

        def search(stdout: IO[bytes]) -> None:
            with stdout:
                found.put(next(filter(None, map(READY_LINE.match, stdout)), None))

        # A thread, because Windows cannot wait for a pipe with a time limit.
        reader = threading.Thread(target=search, args=[self._child.stdout], name="ottla-stdout", daemon=True)
        reader.start()
        try:
            line = found.get(timeout=PATIENCE_SECONDS)
        except queue.Empty:
            raise self.failure(f"ottla was not ready within {PATIENCE_SECONDS} s") from None
        reader.join()
        if not line:
            raise self.failure(f"ottla ended with {self._end(PATIENCE_SECONDS)} before it was ready")
        return json.loads(line[1])

    def is_running(self) -> bool:
        return self._child.poll() is None

    def check_running(self, action: str) -> None:
        """The port of a broker that has ended may be another test's by now."""
        if self._log.closed:
            raise OttlaError(f"cannot {action}: the broker has been stopped")
        if os.getpid() == self._owner and (code := self._child.poll()) is not None:
            raise self.failure(f"cannot {action}: ottla ended with {code}")

    def log(self) -> str:
        if self._log.closed:
            return self._last_log
        start = max(0, os.fstat(self._log.fileno()).st_size - LOG_PART_BYTES)
        return _read_at(self._log, LOG_PART_BYTES, start).decode(errors="replace")

    def whole_log(self) -> bytes:
        if self._log.closed:
            return self._last_log.encode()
        size = os.fstat(self._log.fileno()).st_size
        return _read_at(self._log, size, 0)

    def failure(self, what: str) -> OttlaError:
        log = self.log() or f"(empty; is {tempfile.gettempdir()} full?)"
        return OttlaError(f"{what}; the end of its log:\n{log}")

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
            if sys.platform == "win32":
                # There `terminate` kills.
                os.close(lifeline)
            else:
                # A signal, because a fork in C code may still hold the pipe.
                self._child.terminate()
            try:
                code = self._child.wait(patience_seconds)
            except subprocess.TimeoutExpired:
                self._child.kill()
                code = self._child.wait()
            finally:
                # Only now: the end of stdin counts as a second signal, which cuts a slow shutdown short.
                if sys.platform != "win32":
                    os.close(lifeline)
        # A broker that was killed has left its data. Only a directory that it has named itself is removed.
        if code and re.search(r"[/\\]ottla-[0-9a-f]{16}$", self.ready.get("data_dir", "")):
            shutil.rmtree(self.ready["data_dir"], ignore_errors=True)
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


# Windows has no fork.
if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=lambda: _lock.acquire(), after_in_parent=lambda: _lock.release(), after_in_child=_drop_inherited_lifelines)
