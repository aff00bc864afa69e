"""Runs tests, and prints the lines that the harness reads. Also the means by which tests wait and compare.

The script's first argument is a regular expression that selects tests by name. A suite gives its tests to `main`, or else calls
`check` for each and then `finish`. A name must be the same in every run."""

import contextlib
import os
import re
import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterable, Mapping
from enum import Enum, auto
from typing import Any, NoReturn

Test = Callable[..., object]

PATIENCE_SECONDS = int(os.environ.get("PATIENCE_SECONDS", 60))


class Verdict(Enum):
    PASS = auto()
    FAIL = auto()
    SKIP = auto()


class Skip(Exception):
    """Raised by a test that cannot run here."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason)


class Shared(contextlib.ExitStack):
    """A set-up that several tests share. The first test that needs it makes it, and its failure fails each of them.

    `check` hands a test the value in its place. A value that is a context manager is left at the end of this one's `with`."""

    def __init__(self, make: Callable[..., object], *arguments: object, **options: object) -> None:
        super().__init__()
        self._make = lambda: make(*_values_of(arguments), **options)
        self._lock = threading.Lock()
        self._outcome: list[object] = []

    def get(self) -> Any:
        with self._lock:
            if not self._outcome:
                self._outcome.append(self._value_or_error())
        [outcome] = self._outcome
        if isinstance(outcome, Exception):
            raise outcome
        return outcome

    def _value_or_error(self) -> object:
        try:
            value = self._make()
            return self.enter_context(value) if isinstance(value, contextlib.AbstractContextManager) else value
        except Exception as error:
            return error


def _values_of(arguments: Iterable[object]) -> list[object]:
    return [argument.get() if isinstance(argument, Shared) else argument for argument in arguments]


def expect(actual: object, expected: object, what: str = "found") -> None:
    assert actual == expected, f"{what}: {actual!r} instead of {expected!r}"


def eventually[Result](attempt: Callable[[], Result], seconds: float = PATIENCE_SECONDS, pause_seconds: float = 0.05) -> Result:
    """Repeats an attempt until it fails no assertion and no I/O, and returns its result, even a false one."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            return attempt()
        except (AssertionError, OSError):
            if time.monotonic() > deadline:
                raise
            time.sleep(pause_seconds)


def wait_until[Result](condition: Callable[[], Result], what: str = "the condition holds", seconds: float = PATIENCE_SECONDS) -> Result:
    """Returns the first true result. An exception ends the wait."""
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        assert time.monotonic() < deadline, f"waited in vain until {what}"
        time.sleep(0.05)
    return result


def failure_of(test: Test, *arguments: object) -> str | None:
    try:
        test(*_values_of(arguments))
        return None
    except Skip:
        raise
    except Exception as error:
        traceback.print_exc()
        return " ".join(f"{type(error).__name__}: {error}".split())


def detects(test: Test, complaint: str) -> Test:
    """A self-check: `test` plants a defect, and has to fail with these words."""

    def self_check() -> None:
        failure = failure_of(test) or "it passes"
        assert complaint in failure, f"the defect is not reported: {failure}"

    return self_check


_verdicts: set[Verdict] = set()


def pattern() -> str:
    return sys.argv[1] if sys.argv[1:] else ""


def is_selected(name: str) -> bool:
    return re.search(pattern(), name) is not None


def report(name: str, verdict: Verdict, reason: str = "") -> Verdict:
    """A suite calls this itself only for the results of another language's runner."""
    _verdicts.add(verdict)
    suffix = "" if verdict is Verdict.PASS else f" -- {' '.join(reason.split())}"
    # One write keeps the lines of several threads apart.
    sys.stdout.write(f"{verdict.name} {name}{suffix}\n")
    sys.stdout.flush()
    return verdict


def run(name: str, test: Test, *arguments: object) -> Verdict:
    """Runs a test whatever the pattern is."""
    began = time.monotonic()
    sys.stderr.write(f"{time.strftime('%T')} {name}\n")
    try:
        failure = failure_of(test, *arguments)
    except Skip as skip:
        return report(name, Verdict.SKIP, str(skip))
    sys.stderr.write(f"{time.monotonic() - began:.1f} s for {name}\n")
    return report(name, Verdict.FAIL, failure) if failure else report(name, Verdict.PASS)


def check(name: str, test: Test, *arguments: object) -> None:
    """Runs a test if the pattern selects it."""
    if is_selected(name):
        run(name, test, *arguments)


def check_each(tests: Iterable[Test], *arguments: object, prefix: str = "") -> None:
    """Checks functions under their own names."""
    for test in tests:
        check(prefix + test.__name__, test, *arguments)


def selection(tests: Mapping[str, Test], self_checks: Mapping[str, Test]) -> Mapping[str, Test]:
    if pattern() == "--self-check":
        return self_checks
    return {name: test for name, test in tests.items() if is_selected(name)}


def exit_code() -> int:
    if not _verdicts:
        print(f"no test's name matches `{pattern()}`", file=sys.stderr)
        return 2
    return int(Verdict.FAIL in _verdicts)


def finish() -> NoReturn:
    sys.exit(exit_code())


def main(tests: Mapping[str, Test], self_checks: Mapping[str, Test] | None = None) -> NoReturn:
    for name, test in selection(tests, self_checks or {}).items():
        run(name, test)
    finish()
