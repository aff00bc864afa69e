"""Transaction throughput, CPU cost and commit latency, the memory of transactional ids, and the
cost of reading transactional data. `benches/members` generates the load."""

from functools import partial

import loads
from members import TOPIC, row_with_topic, run_workload
from rows import WITH_KAFKA, Row

PRODUCERS, PARTITIONS = 100, 10
RECORDS = (1, 10, 100)
THROUGHPUT_S = 2
# A rate that saturates neither broker.
PACED_RATE, PACED_S = 100, 6
# Each transaction writes one batch per partition, and one in ten is aborted.
READ_TRANSACTIONS, RECORDS_PER_PARTITION, READ_PASSES = 2000, 10, 100
UNUSED_IDS = 10_000


def measure_throughput(records, broker, scale):
    """Commits transactions as fast as possible."""
    seconds = max(1, int(THROUGHPUT_S * scale))
    name = f"transactions of {records} record{'s' if records > 1 else ''}"
    for window in run_workload(broker, "transactions", PRODUCERS, records, 0, seconds):
        yield loads.Figure(name, "transactions/s", window.count / window.seconds, others=window.others)
        yield loads.Figure(f"{name}: processor", "µs CPU/transaction", window.broker_cpu_s / window.count * 1e6)


def measure_latency(broker, scale):
    """Measures EndTxn latency at a fixed transaction rate."""
    seconds = max(2, int(PACED_S * scale))
    for window in run_workload(broker, "transactions", PRODUCERS, RECORDS[1], PACED_RATE, seconds):
        for percentile, latency_s in zip(("p50", "p99"), window.extra):
            yield loads.Figure(
                f"a commit at {PACED_RATE} transactions/s, {percentile}",
                "ms",
                latency_s * 1e3,
                others=window.others,
            )


def measure_reads(broker, scale):
    """Reads the same bytes at both isolation levels."""
    transactions = max(10 * PRODUCERS, int(READ_TRANSACTIONS * scale))
    results = list(
        run_workload(
            broker, "read", transactions, RECORDS_PER_PARTITION, max(5, int(READ_PASSES * scale))
        )
    )
    name = f"consume {transactions} transactions in each of {PARTITIONS} partitions"
    for isolation, window in zip(("read_uncommitted", "read_committed"), results):
        yield loads.Figure(
            f"{name}: {isolation}",
            "CPU-s/GB",
            window.broker_cpu_s / (window.count / 1e9),
            window.count / window.seconds / 1e6,
            window.others,
        )
    yield loads.Figure(
        f"{name}: read_committed ÷ read_uncommitted",
        "ratio",
        results[1].broker_cpu_s / results[0].broker_cpu_s,
        others=results[1].others,
    )


def measure_memory(kind, work, scale):
    count = max(100, int(UNUSED_IDS * scale))
    broker = kind(work)
    broker.start()
    broker.create_topic(TOPIC, PARTITIONS)
    list(run_workload(broker, "ids", PRODUCERS))
    before = broker.live_memory_kib()
    list(run_workload(broker, "ids", count))
    yield loads.Figure(
        f"{count} transactional ids after one transaction each",
        "KiB more each",
        (broker.live_memory_kib() - before) / count,
    )


ROWS = {
    **{
        f"txn-{records}": row_with_topic(f"transactions, records in each: {records}", partial(measure_throughput, records), PARTITIONS)
        for records in RECORDS
    },
    "txn-latency": row_with_topic(f"a commit at {PACED_RATE} transactions/s", measure_latency, PARTITIONS),
    "txn-consume": row_with_topic("a topic full of transactions at both isolation levels", measure_reads, PARTITIONS),
    "txn-memory": Row(f"memory of {UNUSED_IDS} transactional ids", measure_memory, WITH_KAFKA, runs_max=1),
}
