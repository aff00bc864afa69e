"""What the suites on clusters add to `verdicts`: the network, Kafka as a subject, and more patience.

No test asserts a duration. Whatever depends on timing is retried for far longer than it should take, and how long it
took is written to the file `seconds`."""

import os
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial

import network
import verdicts
from verdicts import Test, Verdict, detects, expect, failure_of  # noqa: F401 (the suites import them from here)

IS_KAFKA = os.environ["SUBJECT"] == "kafka"
PATIENCE_SECONDS = 240 if IS_KAFKA else 90

eventually = partial(verdicts.eventually, seconds=PATIENCE_SECONDS, pause_seconds=0.2 if IS_KAFKA else 0.05)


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


def main(tests: dict[str, Test], self_checks: dict[str, Test], after_failure: Callable[[], None]) -> None:
    network.prepare()
    for name, test in verdicts.selection(tests, self_checks).items():
        if IS_KAFKA and hasattr(test, "is_only_for_ottla"):
            verdicts.report(name, Verdict.SKIP, "applies only to Ottla")
            continue
        with timed(name):
            verdict = verdicts.run(name, test)
        if verdict is Verdict.FAIL:
            after_failure()
    # Threads may still wait for clients. The kernel ends those with this process, the first of its namespace.
    os._exit(verdicts.exit_code())
