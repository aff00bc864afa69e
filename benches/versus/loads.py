"""Produce and consume loads and their CPU cost. Every broker is driven by `rdkafka_performance`
with the same options."""

import os
import re
import resource
import subprocess
import time
from dataclasses import dataclass, field, replace
from pathlib import Path

import brokers

# The Java producer's defaults where librdkafka's differ (1 MB batches, any number in flight).
PRODUCER = {"batch.size": 16384, "linger.ms": 5, "max.in.flight.requests.per.connection": 5}
ONE_RECORD = {"batch.num.messages": 1, "linger.ms": 0}
LARGE_BATCHES = {"batch.size": 131_072}
# Choose a partition per record (by default the client sticks to one for 10 ms), and linger long
# enough that batches still fill up.
SPREAD = {"sticky.partitioning.linger.ms": 0, "linger.ms": 200}
# Consuming is cheap, so the data is read several times to get a measurable CPU time.
READ_PASSES = 4
# Likewise, decompression is cheap compared with reading its input files.
DECOMPRESSION_PASSES = 4


@dataclass(frozen=True)
class Load:
    """Produces or consumes `records` records of `size` bytes over `partitions` partitions."""

    name: str
    size: int
    records: int
    partitions: int = 1
    consume: bool = False
    per_request: bool = False
    codec: str = "none"
    report_record_rate: bool = False
    properties: dict = field(default_factory=dict)

    @property
    def unit(self):
        return "µs CPU/request" if self.per_request else "CPU-s/GB"


LOADS = {
    "produce-100": Load("produce 100 B, 1 partition", 100, 5_000_000, report_record_rate=True),
    "produce-100x12": Load("produce 100 B, 12 partitions", 100, 5_000_000, partitions=12),
    "produce-100x256": Load(
        "produce 100 B, 256 partitions", 100, 5_000_000, partitions=256, properties=SPREAD
    ),
    "produce-1k": Load("produce 1 KB, 1 partition", 1000, 800_000),
    "produce-1kx12": Load("produce 1 KB, 12 partitions", 1000, 800_000, partitions=12),
    "produce-1kx256": Load(
        "produce 1 KB, 256 partitions", 1000, 800_000, partitions=256, properties=SPREAD
    ),
    "produce-128k": Load(
        "produce 1 KB, 128 KB batches, 1 partition", 1000, 800_000, properties=LARGE_BATCHES
    ),
    "produce-128kx12": Load(
        "produce 1 KB, 128 KB batches, 12 partitions",
        1000,
        800_000,
        partitions=12,
        properties={**LARGE_BATCHES, **SPREAD},
    ),
    "produce-128kx256": Load(
        "produce 1 KB, 128 KB batches, 256 partitions",
        1000,
        800_000,
        partitions=256,
        properties={**LARGE_BATCHES, **SPREAD},
    ),
    "produce-1k-1m": Load(
        "produce 1 KB, 1 MB batches", 1000, 800_000, properties={"batch.size": 1_000_000}
    ),
    "produce-lz4": Load("produce 100 B, lz4", 100, 5_000_000, codec="lz4"),
    "produce-snappy": Load("produce 100 B, snappy", 100, 5_000_000, codec="snappy"),
    "produce-gzip": Load("produce 100 B, gzip", 100, 2_000_000, codec="gzip"),
    "consume-100": Load("consume 100 B", 100, 4_000_000, consume=True),
    "consume-1k": Load("consume 1 KB", 1000, 500_000, consume=True),
    "pipelined": Load(
        "one-record requests, pipelined",
        100,
        60_000,
        per_request=True,
        properties={**ONE_RECORD, "max.in.flight.requests.per.connection": 1000},
    ),
    "alone": Load(
        "one-record requests, alone",
        100,
        20_000,
        per_request=True,
        properties={**ONE_RECORD, "max.in.flight.requests.per.connection": 1},
    ),
}
LATENCY = "latency"
LATENCY_RATE, LATENCY_RECORDS = 1000, 10_000


@dataclass
class Figure:
    """One run's result for a table row. `rate` is in MB/s of record values. `others` is the share
    of the machine's CPU used by processes other than the broker and the client."""

    name: str
    unit: str
    value: float
    rate: float | None = None
    others: float | None = None
    page_faults: int | None = None


def children_cpu_s():
    """The CPU time of all child processes that have exited."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


class Meter:
    """Measures the CPU time of the broker, the clients and the whole machine since its creation.
    Pass `pid` to include a client that is still running."""

    def __init__(self, broker, pid=None):
        self.broker, self.pid = broker, pid
        self.before = self.read()

    def read(self):
        clients = children_cpu_s() + (brokers.cpu_s(self.pid) if self.pid else 0.0)
        machine = [
            int(ticks) for ticks in Path("/proc/stat").read_text().split("\n", 1)[0].split()[1:9]
        ]
        busy = sum(machine) - machine[3] - machine[4]  # without idle and iowait
        return self.broker.cpu_s(), clients, busy, sum(machine)

    def broker_cpu_s(self):
        return self.broker.cpu_s() - self.before[0]

    def others(self):
        broker, clients, busy, total = (now - then for now, then in zip(self.read(), self.before))
        ours = (broker + clients) * os.sysconf("SC_CLK_TCK")
        return max(0.0, busy - ours) / max(total, 1)


def run(load, broker, scale, run_id):
    """Runs one load once against one broker, on a fresh topic."""
    topic, records = (
        f"{'read' if load.consume else 'written'}-{run_id}",
        max(1000, int(load.records * scale)),
    )
    broker.create_topic(topic, load.partitions)
    prepare(load, broker, topic, records)
    os.sync()
    meter, faults = Meter(broker), broker.page_faults()
    rates = [drive(load, broker, topic, records) for _ in range(READ_PASSES if load.consume else 1)]
    used, others, faults = meter.broker_cpu_s(), meter.others(), broker.page_faults() - faults
    done, rate = records * len(rates), sum(rates) / len(rates)
    amount = done / 1e6 if load.per_request else done * load.size / 1e9
    figure = Figure(load.name, load.unit, used / amount, rate, others, faults)
    yield figure
    if load.report_record_rate:
        yield Figure(
            f"{load.name}: acknowledged", "records/s", rate * 1e6 / load.size, others=others
        )
    if load.codec != "none":
        bare_s = (
            decompress(broker, topic, DECOMPRESSION_PASSES) - decompress(broker, topic, 0)
        ) / DECOMPRESSION_PASSES
        yield from split_decompression(figure, type(broker), bare_s / amount)
    broker.delete_topic(topic)


def prefault_page_cache(work, size):
    """Writes and deletes a large file, so that a VM's host has backed the page cache before the
    measurement."""
    path = Path(work) / "touched"
    with open(path, "wb") as file:
        for _ in range(size >> 20):
            file.write(bytes(1 << 20))
    path.unlink()
    os.sync()


def prepare(load, broker, topic, records):
    """Writes the records for a consume load, in large batches as on a busy topic."""
    if load.consume:
        client(broker, "-P", topic, load.size, records, {**PRODUCER, "batch.size": 100_000})


def drive(load, broker, topic, records):
    """Produces or consumes the records once and returns the MB/s of record values."""
    if load.consume:
        output = client(broker, "-C", topic, load.size, records, {}, "-p", "0", "-o", "beginning")
    else:
        output = client(
            broker,
            "-P",
            topic,
            load.size,
            records,
            {**PRODUCER, **load.properties},
            "-z",
            load.codec,
        )
    return records_per_s(output) * load.size / 1e6


def decompress(broker, topic, passes, wrapper=()):
    """Runs bare decompression over the topic's log and returns its CPU time."""
    before = children_cpu_s()
    args = [*wrapper, os.environ["DECOMPRESS"], str(passes), *broker.segment_files(topic)]
    if int(subprocess.check_output(args)) == 0 and passes > 0:
        raise RuntimeError(f"the client sent nothing compressed to {broker.name}")
    return children_cpu_s() - before


def split_decompression(figure, kind, bare):
    """Splits a figure into bare decompression, which the null broker skips, and the rest."""
    part = replace(figure, rate=None, page_faults=None)
    if kind is not brokers.Null:
        yield replace(part, name=f"{figure.name}: the bare decompression", value=bare)
        part.value -= bare
    yield replace(part, name=f"{figure.name}: without the bare decompression")


def client(broker, mode, topic, size, records, properties, *extra_args):
    """Runs the client to completion and returns its output."""
    result = subprocess.run(
        command(broker, mode, topic, size, records, properties, *extra_args),
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=600,
    )
    output = result.stdout
    if result.returncode != 0 or parse_record_count(output) != records:
        raise RuntimeError(f"rdkafka_performance {mode} on {broker.name}: {output[-500:]}")
    return output


def command(broker, mode, topic, size, records, properties, *extra_args):
    args = [os.environ["RDKAFKA_PERFORMANCE"], mode, "-t", topic, "-b", f"127.0.0.1:{broker.port}"]
    args += ["-c", str(records), *extra_args]
    args += ["-s", str(size), "-a", "-1"] if mode == "-P" else []
    for key, value in {**properties, **getattr(broker, "client_properties", {})}.items():
        args += ["-X", f"{key}={value}"]
    return args


def parse_record_count(output):
    """A producer's count of delivered records is exact, and that of produced ones is not."""
    counts = re.findall(r"(\d+) (?:delivered \(|messages \(\d+ bytes\) consumed)", output)
    failed = re.findall(r", (\d+) failed", output)
    return int(counts[-1]) - (int(failed[-1]) if failed else 0) if counts else 0


def records_per_s(output):
    return float(re.findall(r"(\d+) msgs/s", output)[-1])


def measure_latency(broker, scale, run_id):
    """Measures end-to-end latency at a fixed rate."""
    p50, p99, others = end_to_end(
        broker, f"timed-{run_id}", max(1000, int(LATENCY_RECORDS * scale))
    )
    name = f"end to end at {LATENCY_RATE}/s"
    yield Figure(f"{name}, p50", "µs", p50, others=others)
    yield Figure(f"{name}, p99", "µs", p99, others=others)


def end_to_end(broker, topic, records):
    """Produces and consumes on a fresh topic. Returns p50 and p99 in µs, and the CPU share of other
    processes."""
    broker.create_topic(topic, 1)
    times = broker.work_dir / topic
    meter = Meter(broker)
    consume = command(
        broker, "-C", topic, 0, records, {}, "-p", "0", "-o", "beginning", "-l", "-A", str(times)
    )
    consumer = subprocess.Popen(consume, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    time.sleep(1.0)  # let the consumer's first fetch reach the broker
    client(broker, "-P", topic, 100, records, {"linger.ms": 0}, "-l", "-r", str(LATENCY_RATE))
    consumer.wait(60)
    others = meter.others()
    broker.delete_topic(topic)
    # Skip the first 100 ms of records, which are dominated by client startup.
    latencies = sorted(int(line) for line in times.read_text().split()[LATENCY_RATE // 10 :])
    times.unlink()
    return latencies[len(latencies) // 2], latencies[len(latencies) * 99 // 100], others
