"""The effect of log size: load on a 100 MB and a 10 GB log, and startup and seeks on a sparse 1 TB
log that `benches/sparse_log.rs` generates."""

import os
import random
import re
import subprocess
import time

import calls
import loads
import wire
from rows import OTTLA_ONLY, Row

SIZE = 1000
SMALL_RECORDS, LARGE_RECORDS, TIMED_RECORDS = 100_000, 10_000_000, 400_000
READ_PASSES = 4
FILL_PROPERTIES = {**loads.PRODUCER, "batch.size": 1_000_000}

TERABYTE_SEGMENTS = 1000
SEEKS = 4000


def measure_log_growth(broker, scale, run_id):
    """Produces and consumes at the end of a small log, and again after growing it."""
    topic, end, timed_records = f"grown-{run_id}", 0, int(TIMED_RECORDS * scale)
    broker.create_topic(topic, 1)
    for name, size in (
        ("100 MB", int(SMALL_RECORDS * scale)),
        ("10 GB", int(LARGE_RECORDS * scale)),
    ):
        loads.client(broker, "-P", topic, SIZE, size - end, FILL_PROPERTIES)
        os.sync()
        meter = loads.Meter(broker)
        output = loads.client(broker, "-P", topic, SIZE, timed_records, loads.PRODUCER)
        yield figure(f"produce 1 KB to a log of {name}", meter, [output], timed_records)
        meter = loads.Meter(broker)
        output = [
            loads.client(broker, "-C", topic, SIZE, timed_records, {}, "-p", "0", "-o", str(size))
            for _ in range(READ_PASSES)
        ]
        yield figure(f"consume 1 KB from a log of {name}", meter, output, timed_records)
        end = size + timed_records
    broker.delete_topic(topic)


def figure(name, meter, output, records):
    rates = [loads.records_per_s(text) * SIZE / 1e6 for text in output]
    cost = meter.broker_cpu_s() / (records * len(output) * SIZE / 1e9)
    return loads.Figure(name, "CPU-s/GB", cost, sum(rates) / len(rates), meter.others())


def measure_terabyte(kind, work, scale):
    """Ottla only, since the generator imitates its clean shutdown."""
    broker, topic, segments = kind(work), "terabyte", max(2, int(TERABYTE_SEGMENTS * scale))
    broker.start()
    broker.create_topic(topic, 1, retention_ms="-1")
    broker.stop()
    command = [os.environ["SPARSE_LOG"], str(broker.work_dir / "data"), topic, str(segments)]
    output = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout
    steps, first_ms = (int(run_id) for run_id in re.findall(r"(\d+) (?:steps|ms)", output))
    row = f"a log of {segments} sparse segments of 1 GiB"
    # The first seeks are timed, so their schemas are read before.
    for api, version in ("ListOffsets", 1), ("Fetch", 4):
        wire.Message(f"{api}Request", version)
        wire.Message(f"{api}Response", version)
    for _ in range(3):
        yield loads.Figure(f"{row}: exec → first Metadata", "ms", restart(broker))
    with calls.connect(broker.port, 60.0) as connection:
        for key, seek in (
            ("time", lambda step: seek_by_time(connection, topic, step, first_ms)),
            ("offset", lambda step: seek_by_offset(connection, topic, step)),
        ):
            yield from measure_seeks(f"{row}: seek by {key}", broker, steps, seek)


def restart(broker):
    if broker.process.poll() is None:
        broker.stop()
    return broker.start()


def measure_seeks(name, broker, steps, seek):
    """Times the first seek, when no segment is open yet, and then the CPU cost of many random
    seeks."""
    rng = random.Random(1)
    before = time.perf_counter()
    seek(rng.randrange(steps))
    first_ms = (time.perf_counter() - before) * 1e3
    before = broker.cpu_s()
    for _ in range(SEEKS):
        seek(rng.randrange(steps))
    used_ms = (broker.cpu_s() - before) / SEEKS * 1e3
    yield loads.Figure(f"{name}, the first", "ms", first_ms)
    yield loads.Figure(f"{name}, at random", "ms CPU", used_ms)


def seek_by_time(connection, topic, step, first_ms):
    """The generator gives each step its own millisecond and two offsets."""
    topics = [{"name": topic, "partitions": [{"timestamp": first_ms + step}]}]
    (result,) = wire.exchange(connection, "ListOffsets", 1, replica_id=-1, topics=topics).topics[0].partitions
    if result.error_code or result.offset != 2 * step:
        raise RuntimeError(f"step {step} has the offset {2 * step}, ListOffsets says {result}")


def seek_by_offset(connection, topic, step):
    topics = [{"topic": topic, "partitions": [{"fetch_offset": 2 * step, "partition_max_bytes": 1}]}]
    (result,) = wire.exchange(connection, "Fetch", 4, max_wait_ms=500, min_bytes=1, max_bytes=1, topics=topics).responses[0].partitions
    if result.error_code or not result.records:
        raise RuntimeError(f"Fetch from {2 * step}: {result}")
    offset = int.from_bytes(result.records[:8], "big")
    if offset != 2 * step:
        raise RuntimeError(f"Fetch from {2 * step} begins at {offset}")


ROWS = {
    "grown": Row("produce and consume at 100 MB and at 10 GB", measure_log_growth, ("null", "ottla"), "node", 1),
    "terabyte": Row("a log of 1 TB: start, seeks by offset and time", measure_terabyte, OTTLA_ONLY, runs_max=1),
}
