"""The fixtures, which pytest finds by the wheel's entry point. A test that uses none of them starts nothing."""

from __future__ import annotations

from collections.abc import Generator, Iterator, Mapping
from typing import Any

import pytest

from ._broker import Broker, start


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "ottla(**options): options of ottla.start() for the fixture ottla_broker")


@pytest.fixture(scope="session")
def ottla_options() -> Mapping[str, Any]:
    """The options of `ottla.start()` for all fixtures. Override it, with the same scope."""
    return {}


@pytest.fixture
def ottla_broker(request: pytest.FixtureRequest, ottla_options: Mapping[str, Any]) -> Iterator[Broker]:
    """A new broker for this test. `@pytest.mark.ottla(...)` adds options, and the nearest mark wins."""
    options = dict(ottla_options)
    for mark in reversed(list(request.node.iter_markers("ottla"))):
        if mark.args:
            raise TypeError(f"pytest.mark.ottla takes keywords, such as topics=[...], not {mark.args}")
        options.update(mark.kwargs)
    with start(**options) as broker:
        yield broker


@pytest.fixture(scope="session")
def ottla_session_broker(ottla_options: Mapping[str, Any]) -> Iterator[Broker]:
    """One broker for all tests of this process, so under xdist one for each worker."""
    with start(**ottla_options) as broker:
        yield broker


@pytest.fixture
def ottla_fork(ottla_session_broker: Broker) -> Iterator[Broker]:
    """This test's own copy of `ottla_session_broker`."""
    with ottla_session_broker.fork() as broker:
        yield broker


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any, None]:
    """Shows the log of a failed test's brokers."""
    report = (yield).get_result()
    if report.failed:
        for name, value in (getattr(item, "funcargs", None) or {}).items():
            if isinstance(value, Broker):
                report.sections.append((f"Log of {name}", value.log()))
