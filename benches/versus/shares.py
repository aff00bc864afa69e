"""The broker's CPU time for records that a share group accepts. `benches/members` generates the load."""

from collections.abc import Iterator
from functools import partial

from brokers import Broker
from members import row_with_topic, run_workload
from rows import Figure

PARTITIONS = 10
# The records of a run, by those of a fetch.
RECORDS = {500: 1_000_000, 10: 50_000}
CONSUMERS = (1, 50)


def describe(consumers: int, fetch_records: int) -> str:
    return f"a share group of {consumers}, {fetch_records} records a fetch"


def measure(consumers: int, fetch_records: int, broker: Broker, scale: float) -> Iterator[Figure]:
    records = int(RECORDS[fetch_records] * scale) // PARTITIONS
    for window in run_workload(broker, "shares", consumers, fetch_records, PARTITIONS, records):
        cost = window.broker_cpu_s / window.count * 1e6
        yield Figure(describe(consumers, fetch_records), "µs CPU/record", cost, others=window.others)


ROWS = {
    f"share-{consumers}x{fetch_records}": row_with_topic(
        describe(consumers, fetch_records), partial(measure, consumers, fetch_records), PARTITIONS
    )
    for fetch_records in RECORDS
    for consumers in CONSUMERS
}
