"""Collects the tests and runs them, several at a time, because most of them wait.

A test may require that something takes at least a certain time, but never that it takes at most one."""

import functools
import os
import re
import sys
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from runner import IS_KAFKA, Test, failure_of

TESTS: dict[str, Test] = {}
# These run one by one, after all others.
LAST_TESTS: dict[str, Test] = {}
CLEANUPS: list[Callable[[], None]] = []


def test(name: str, among: dict[str, Test] = TESTS) -> Callable[[Test], Test]:
    assert name not in among, f"two tests are named `{name}`"
    return lambda function: among.setdefault(name, function)


def once(function):
    """Like `functools.cache`, but other threads wait for the first call, and a failure is remembered too."""
    lock, outcomes = threading.Lock(), {}

    @functools.wraps(function)
    def call(*arguments):
        with lock:
            if arguments not in outcomes:
                try:
                    outcomes[arguments] = function(*arguments)
                except Exception as error:
                    outcomes[arguments] = error
        if isinstance(outcomes[arguments], Exception):
            raise outcomes[arguments].with_traceback(None)
        return outcomes[arguments]

    return call


def passes(name: str, function: Test) -> bool:
    if IS_KAFKA and hasattr(function, "is_only_for_ottla"):
        sys.stdout.write(f"SKIP {name} -- applies only to Ottla\n")
        return True
    failure = failure_of(function)
    sys.stdout.write(f"FAIL {name} -- {failure}\n" if failure else f"PASS {name}\n")
    return not failure


def main(threads: int, self_checks: dict[str, Test]) -> None:
    pattern = sys.argv[1] if sys.argv[1:] else ""
    stages = (
        [{}, self_checks]
        if pattern == "--self-check"
        else [
            {name: function for name, function in stage.items() if re.search(pattern, name)}
            for stage in (TESTS, LAST_TESTS)
        ]
    )
    if not any(stages):
        sys.exit(f"no test's name matches `{pattern}`")
    first, last = stages
    pool, outcomes = ThreadPoolExecutor(threads), [False]
    try:
        outcomes = [*pool.map(passes, first, first.values()), *map(passes, last, last.values())]
    finally:
        for cleanup in CLEANUPS:
            cleanup()
        # Threads may still wait for clients.
        os._exit(not all(outcomes))
