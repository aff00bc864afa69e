"""Runs tests one after the other and prints a line for each. Also the means by which they wait and compare.

No test asserts a duration. Whatever depends on timing is retried for far longer than it should take, and how long it
took is written to the file `seconds`."""

import os
import re
import sys
import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TypeVar

import network

Test = Callable[[], None]
Result = TypeVar("Result")

IS_KAFKA = os.environ["SUBJECT"] == "kafka"
PATIENCE_SECONDS = 240 if IS_KAFKA else 90


def expect(actual: object, expected: object, what: str) -> None:
    assert actual == expected, f"{what}: {actual} instead of {expected}"


def eventually(check: Callable[[], Result]) -> Result:
    """Repeats a check until it passes, and returns its result."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while True:
        try:
            return check()
        except (AssertionError, OSError):
            if time.monotonic() > deadline:
                raise
            time.sleep(0.2 if IS_KAFKA else 0.05)


def note(text: str) -> None:
    with open(network.WORK / "seconds", "a") as file:
        print(f"    {text}", file=file)


@contextmanager
def timed(what: str) -> Iterator[None]:
    began = time.monotonic()
    yield
    note(f"{time.monotonic() - began:5.1f} s  {what}")


def only_on_ottla(test: Test) -> Test:
    """Marks a test of something that Kafka does not promise."""
    test.is_only_for_ottla = True
    return test


def failure_of(test: Test) -> str | None:
    try:
        test()
        return None
    except Exception as error:
        traceback.print_exc()
        return " ".join(f"{type(error).__name__}: {error}".split())


def detects(test: Test, complaint: str) -> Test:
    """A self-check: `test` plants a defect, and has to fail with these words."""

    def check() -> None:
        failure = failure_of(test) or "it passes"
        assert complaint in failure, f"the defect is not reported: {failure}"

    return check


def main(tests: dict[str, Test], self_checks: dict[str, Test], after_failure: Callable[[], None]) -> None:
    pattern = sys.argv[1] if sys.argv[1:] else ""
    if pattern == "--self-check":
        tests, pattern = self_checks, ""
    names = list(filter(re.compile(pattern).search, tests))
    if not names:
        sys.exit(f"no test's name matches `{pattern}`")
    network.prepare()
    has_failed = False
    for name in names:
        if IS_KAFKA and hasattr(tests[name], "is_only_for_ottla"):
            print(f"SKIP {name} -- applies only to Ottla")
            continue
        print(f"{time.strftime('%T')} {name}", file=sys.stderr)
        with timed(name):
            failure = failure_of(tests[name])
        print(f"FAIL {name} -- {failure}" if failure else f"PASS {name}")
        if failure:
            has_failed = True
            after_failure()
    # Threads may still wait for clients. The kernel ends those with this process, the first of its namespace.
    os._exit(has_failed)
