"""The fixtures, which pytest finds by the wheel's entry point. A test that uses none of them starts nothing."""

from __future__ import annotations

from collections.abc import Generator, Iterator, Mapping
from typing import Any

import pytest

from ._broker import Broker, start


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "ottla(**options): options of ottla.start() for the fixture ottla_broker")


def pytest_runtest_setup(item: pytest.Item) -> None:
    """A mark on a class or a module may be meant for its other tests."""
    fixtures = getattr(item, "fixturenames", ())
    if "ottla_session_broker" in fixtures and "ottla_broker" not in fixtures and any(mark.name == "ottla" for mark in item.own_markers):
        pytest.fail("pytest.mark.ottla is only for ottla_broker; for the other fixtures, override ottla_options", pytrace=False)


@pytest.fixture(scope="session")
def ottla_options() -> Mapping[str, Any]:
    """The options of `ottla.start()` for all fixtures. Override it, with the same scope."""
    return {}


@pytest.fixture
def ottla_broker(request: pytest.FixtureRequest, ottla_options: Mapping[str, Any]) -> Iterator[Broker]:
    """A new broker for this test. `@pytest.mark.ottla(...)` adds options, and the nearest mark wins. `settings` are merged."""
    options = dict(ottla_options)
    for mark in reversed(list(request.node.iter_markers("ottla"))):
        if mark.args:
            raise TypeError(f"pytest.mark.ottla takes keywords, such as topics=[...], not {mark.args}")
        settings = {**(options.get("settings") or {}), **(mark.kwargs.get("settings") or {})}
        options.update(mark.kwargs, settings=settings)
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
