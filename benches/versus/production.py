"""The loads that production has: many clients, many partitions, and a busy disk. `benches/fleet` generates them."""

import json
import mmap
import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass, replace
from functools import cache, partial
from pathlib import Path
from typing import Any

import cold
import loads
from rows import PERCENTILES, WITH_KAFKA, Figure, Row
from schedule import log

SECONDS = 10
ROLLING_TOPIC = {"segment_bytes": "100000000", "retention_bytes": "100000000"}
COLD_RECORDS = 500_000

SUSTAINED_SECONDS = 300
SUSTAINED_P99_MS = 50
# The search for the highest rate moves by this factor, and gives up below this many records a second.
RATE_STEP = 1.25
RATE_MIN = 100
# The memory that is left for the page cache, and the records that all nodes keep together.
CACHE_BYTES = 2 << 30
RETAINED_BYTES = 4 * CACHE_BYTES


@dataclass(frozen=True)
class Fleet:
    """The options of `benches/fleet`."""

    rate: int
    partitions: int = 1
    producers: int = 1
    consumers: int = 1
    size: int = 1000
    linger_ms: int = 0
    lz4: bool = False
    sessions: bool = True
    from_end: bool = False
    p99_max: str = "1h"
    mirror: str = ""


CROWD = Fleet(2000, partitions=100, producers=200, consumers=10)
NARROW = Fleet(200, partitions=3)
WIDE = replace(NARROW, partitions=3000)
STEADY = Fleet(20_000, partitions=100, producers=4)
SMALL = Fleet(500, size=100)
BULK = Fleet(10_000, partitions=12, consumers=0, size=10_000, linger_ms=5)
SUSTAINED = replace(BULK, rate=2500, consumers=1, from_end=True, p99_max=f"{SUSTAINED_P99_MS}ms")


@cache
def program() -> str:
    return subprocess.check_output(Path(__file__).parents[1] / "fleet/build", text=True).strip()


@contextmanager
def topic_of(broker: Any, name: str, partitions: int, **configs: str) -> Iterator[str]:
    broker.create_topic(name, partitions, **configs)
    loads.wait_until_quiet(broker, steps_max=1200)
    yield name
    broker.delete_topic(name)


@contextmanager
def running(fleet: Fleet, broker: Any, topic: str, seconds: float) -> Iterator[subprocess.Popen[str]]:
    """Begins when the ramp-up is over."""
    options = {"brokers": f"127.0.0.1:{broker.port}", "topic": topic, "seconds": max(1, round(seconds)), **asdict(fleet)}
    command = [program(), *(f"-{name.replace('_', '-')}={value}" for name, value in options.items())]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout and process.stdout.readline() == "measuring\n", "the fleet did not start"
            yield process
        finally:
            process.kill()


def result_of(process: subprocess.Popen[str]) -> dict[str, float]:
    return dict(json.loads(process.communicate()[0]))


def complete_result_of(process: subprocess.Popen[str]) -> dict[str, float]:
    result = result_of(process)
    if result["missing"]:
        raise RuntimeError(f"{result['missing']} records did not arrive")
    return result


def figures_of(name: str, fleet: Fleet, broker: Any, topic: str, seconds: float) -> Iterator[Figure]:
    """The cores come first, because they tell better than a latency when Kafka is warm."""
    with running(fleet, broker, topic, seconds) as process:
        meter = loads.Meter(broker)
        result = complete_result_of(process)
        yield Figure(name, "cores", meter.broker_cpu_s() / result["seconds"], others=meter.others())
    yield from (Figure(f"{name}, {percentile}", "ms", result[percentile]) for percentile in PERCENTILES)


def measure_fleet(name: str, fleet: Fleet, broker: Any, scale: float, run_id: str) -> Iterator[Figure]:
    with topic_of(broker, f"fleet-{run_id}", fleet.partitions) as topic:
        yield from figures_of(name, fleet, broker, topic, SECONDS * scale)


def measure_flushed(name: str, broker: Any, scale: float, run_id: str) -> Iterator[Figure]:
    with topic_of(broker, f"flushed-{run_id}", STEADY.partitions, flush_messages="1") as topic:
        yield from figures_of(name, STEADY, broker, topic, SECONDS * scale)


def bulk_for(broker: Any) -> Fleet:
    """All nodes write to one disk, so they share the rate and the partitions."""
    return replace(BULK, rate=BULK.rate // len(broker.nodes), partitions=BULK.partitions // len(broker.nodes))


def measure_beside_new_bulk(name: str, broker: Any, scale: float, run_id: str) -> Iterator[Figure]:
    """The small records are timed from before the first large one."""
    bulk, seconds = bulk_for(broker), 3 * SECONDS * scale
    with (
        topic_of(broker, f"bulk-{run_id}", bulk.partitions, **ROLLING_TOPIC) as bulk_topic,
        topic_of(broker, f"small-{run_id}", SMALL.partitions) as small_topic,
        running(SMALL, broker, small_topic, seconds) as process,
    ):
        meter = loads.Meter(broker)
        with running(bulk, broker, bulk_topic, seconds):
            result = complete_result_of(process)
            yield Figure(name, "cores", meter.broker_cpu_s() / result["seconds"], others=meter.others())
    yield from (Figure(f"{name}, {percentile}", "ms", result[percentile]) for percentile in PERCENTILES)


def measure_beside_bulk(name: str, broker: Any, scale: float, run_id: str) -> Iterator[Figure]:
    bulk = bulk_for(broker)
    segment_s = int(ROLLING_TOPIC["segment_bytes"]) * bulk.partitions / (bulk.rate * bulk.size)
    # In this time each partition rolls and deletes at least one segment.
    seconds = 2.5 * segment_s * scale
    with (
        topic_of(broker, f"bulk-{run_id}", bulk.partitions, **ROLLING_TOPIC) as bulk_topic,
        topic_of(broker, f"small-{run_id}", SMALL.partitions) as small_topic,
        running(bulk, broker, bulk_topic, seconds + 3) as neighbour,
    ):
        yield from figures_of(name, SMALL, broker, small_topic, seconds)
        yield Figure(f"{name}: the large records, p99", "ms", complete_result_of(neighbour)["p99"])


def measure_beside_cold(name: str, broker: Any, scale: float, run_id: str) -> Iterator[Figure]:
    records = max(100_000, int(COLD_RECORDS * scale))
    with topic_of(broker, f"stored-{run_id}", 1) as topic:
        cold.fill(broker, topic, records)
        # A cluster writes one record to see that a new topic is ready.
        probe_records = 1 if len(broker.nodes) > 1 else 0
        reader = cold.Reader(broker, topic, records + probe_records, cold=True)
        reader.start()
        try:
            yield from measure_beside_bulk(name, broker, scale, run_id)
        finally:
            rate = reader.stop()
        yield Figure(f"{name}: the cold reader", "MB/s", rate)


def take_spare_memory() -> mmap.mmap:
    available_kib = re.findall(r"MemAvailable:\s+(\d+)", Path("/proc/meminfo").read_text())[0]
    return mmap.mmap(-1, max(1, 1024 * int(available_kib) - CACHE_BYTES), mmap.MAP_PRIVATE | mmap.MAP_POPULATE)


def measure_sustained(name: str, broker: Any, scale: float, run_id: str) -> Iterator[Figure]:
    """Raises the rate in short trials, which also warm Kafka, and then lowers it until a long one holds."""
    retention_bytes = RETAINED_BYTES // len(broker.nodes) // SUSTAINED.partitions
    configs = ROLLING_TOPIC | {"retention_bytes": str(retention_bytes)}

    def trial(rate: float, seconds: float) -> float | None:
        """Returns the busy cores if the broker holds the rate."""
        loads.wait_until_quiet(broker)
        with running(replace(SUSTAINED, rate=int(rate)), broker, topic, seconds * scale) as process:
            meter = loads.Meter(broker)
            result = result_of(process)
        has_held = result["p99"] < SUSTAINED_P99_MS and not result["missing"]
        outcome = f"held with a p99 of {result['p99']:.1f} ms for" if has_held else "failed after"
        log(f"{name}, {broker.name}: {rate * SUSTAINED.size / 1e6:.0f} MB/s {outcome} {result['seconds']:.0f} s")
        return float(meter.broker_cpu_s()) / result["seconds"] if has_held else None

    rate = SUSTAINED.rate / len(broker.nodes)
    with topic_of(broker, f"sustained-{run_id}", SUSTAINED.partitions, **configs) as topic:
        with running(replace(BULK, rate=int(rate), consumers=1), broker, topic, 3 * SECONDS * scale) as warm_up:
            result_of(warm_up)
        with take_spare_memory():
            for step in RATE_STEP**3, RATE_STEP:
                # A short trial can fail by chance.
                while any(trial(rate * step, SECONDS) for _ in range(3)):
                    rate *= step
            while not (cores := trial(rate, SUSTAINED_SECONDS)):
                rate /= RATE_STEP
                if rate < RATE_MIN:
                    raise RuntimeError("it holds no rate")
    yield Figure(name, "MB/s", rate * SUSTAINED.size / 1e6)
    yield Figure(f"{name}: processor", "CPU-s/GB", cores / (rate * SUSTAINED.size / 1e9))


def rows_on(stage: str, suffix: str, prefix: str) -> dict[str, Row]:
    def row(name: str, measure: Any, *arguments: Fleet) -> Row:
        return Row(prefix + name, partial(measure, prefix + name, *arguments), WITH_KAFKA, stage, runs_max=3)

    sustained = row(f"the highest rate with p99 under {SUSTAINED_P99_MS} ms", measure_sustained)
    rows = {
        "crowd": row("200 producers and 10 consumers", measure_fleet, CROWD),
        "crowd-lz4": row("200 producers and 10 consumers, lz4", measure_fleet, replace(CROWD, lz4=True)),
        "steady": row("20 000 records a second over 100 partitions", measure_fleet, STEADY),
        "steady-flush": row("the same with flush.messages=1", measure_flushed),
        "narrow": row("a consumer of 3 partitions", measure_fleet, NARROW),
        "wide": row("a consumer of 3 000 partitions", measure_fleet, WIDE),
        "wide-sessionless": row("a consumer of 3 000 partitions, no session", measure_fleet, replace(WIDE, rate=50, sessions=False)),
        "busy-disk": replace(row("small records on a busy disk", measure_beside_bulk), warm_up_scale=0.3),
        "busy-disk-new": replace(row("small records beside a new busy topic", measure_beside_new_bulk), warm_up_scale=0.3),
        "cold-disk": replace(row("small records on a busy disk with cold reads", measure_beside_cold), warm_up_scale=0.3),
        "sustained": replace(sustained, runs_max=1, warm_up_scale=None),
    }
    return {name + suffix: row for name, row in rows.items()}


ROWS = rows_on("node", "", "") | rows_on("cluster", "-3", "three nodes: ")
