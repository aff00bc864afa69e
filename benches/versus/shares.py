"""The broker's CPU time for records that a share group accepts. `benches/members` generates the load."""

from collections.abc import Iterator
from functools import partial

import loads
from brokers import Broker
from members import run_workload, with_topic

PARTITIONS = 10
# The records of a run, by those of a fetch.
RECORDS = {500: 4_000_000, 10: 200_000}
CONSUMERS = (1, 50)
WARM_UP_RUNS = 3


def describe(consumers: int, fetch_records: int) -> str:
    return f"a share group of {consumers}, {fetch_records} records a fetch"


def measure(consumers: int, fetch_records: int, broker: Broker, scale: float) -> Iterator[loads.Figure]:
    records = int(RECORDS[fetch_records] * scale) // PARTITIONS
    for window in run_workload(broker, "shares", consumers, fetch_records, PARTITIONS, records):
        cost = window.broker_cpu_s / window.count * 1e6
        yield loads.Figure(describe(consumers, fetch_records), "CPU-s/million", cost, others=window.others)


def warm_up(broker: Broker) -> None:
    """Gives the JVM time to compile what a share group runs through."""
    for _ in range(WARM_UP_RUNS):
        list(with_topic(partial(measure, max(CONSUMERS), min(RECORDS)), PARTITIONS)(broker, 1.0, "warm-up"))


# See versus.LOAD_ROWS.
LOAD_ROWS = {
    f"share-{consumers}x{fetch_records}": (
        describe(consumers, fetch_records),
        with_topic(partial(measure, consumers, fetch_records), PARTITIONS),
    )
    for fetch_records in RECORDS
    for consumers in CONSUMERS
}
