"""Produce and consume loads and their CPU cost. Every broker is driven by `rdkafka_performance`
or by the Java client, with the same options."""

import os
import re
import resource
import subprocess
import tempfile
import time
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

import brokers
from rows import WITH_LIMIT, Figure, Row

# The Java producer's defaults where librdkafka's differ (1 MB batches, any number in flight).
PRODUCER = {"batch.size": 16384, "linger.ms": 5, "max.in.flight.requests.per.connection": 5}
# The program would linger for a second, unlike the library.
LIBRDKAFKA_DEFAULTS = {"linger.ms": 5}
ONE_RECORD = {"batch.num.messages": 1, "linger.ms": 0}
LARGE_BATCHES = {"batch.size": 131_072}
# Choose a partition per record (by default the client sticks to one for 10 ms), and linger long
# enough that batches still fill up.
SPREAD = {"sticky.partitioning.linger.ms": 0, "linger.ms": 200}
# Decompression is cheap compared with reading its input files, so it is repeated.
DECOMPRESSION_PASSES = 4


@dataclass(frozen=True)
class Load:
    """Produces or consumes `records` records of `size` bytes over `partitions` partitions."""

    name: str
    size: int
    records: int
    partitions: int = 1
    # Consuming is cheap, so the data is read several times to get a steady CPU time.
    read_passes: int = 0
    per_request: bool = False
    codec: str = "none"
    tls: bool = False
    # `librdkafka` or `java`, for a producer with the default settings of that client.
    defaults: str = ""
    properties: dict = field(default_factory=dict)
    topic_configs: dict = field(default_factory=dict)

    def scaled_records(self, scale):
        return max(1000, int(self.records * scale))

    def row(self, stage):
        return Row(self.name, partial(run, self), WITH_LIMIT, stage)

    @property
    def unit(self):
        return "µs CPU/request" if self.per_request else "CPU-s/GB"


LOADS = {
    "produce-100": Load("produce 100 B, 1 partition", 100, 2_000_000),
    "produce-100x12": Load("produce 100 B, 12 partitions", 100, 2_000_000, partitions=12),
    "produce-100x256": Load(
        "produce 100 B, 256 partitions", 100, 2_000_000, partitions=256, properties=SPREAD
    ),
    "produce-1k": Load("produce 1 KB, 1 partition", 1000, 400_000),
    "produce-1kx12": Load("produce 1 KB, 12 partitions", 1000, 400_000, partitions=12),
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
    "produce-lz4": Load("produce 100 B, lz4", 100, 2_000_000, codec="lz4"),
    "produce-snappy": Load("produce 100 B, snappy", 100, 2_000_000, codec="snappy"),
    "produce-gzip": Load("produce 100 B, gzip", 100, 1_000_000, codec="gzip"),
    "produce-librdkafka": Load(
        "produce 1 KB, librdkafka's defaults", 1000, 600_000, partitions=12, defaults="librdkafka"
    ),
    "produce-java": Load("produce 1 KB, Java's defaults", 1000, 300_000, partitions=12, defaults="java"),
    "consume-100": Load("consume 100 B", 100, 3_000_000, read_passes=6),
    "consume-1k": Load("consume 1 KB", 1000, 300_000, read_passes=12),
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
LATENCY_RATE, LATENCY_RECORDS = 1000, 2000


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
        nodes = sum(brokers.cpu_s(node.process.pid) for node in self.broker.nodes)
        return self.broker.cpu_s(), nodes + clients, busy, sum(machine)

    def broker_cpu_s(self):
        return self.broker.cpu_s() - self.before[0]

    def others(self):
        _, ours, busy, total = (now - then for now, then in zip(self.read(), self.before))
        return max(0.0, busy - ours * os.sysconf("SC_CLK_TCK")) / max(total, 1)


def run(load, broker, scale, run_id):
    """Runs one load once against one broker, on a fresh topic."""
    topic, records = f"load-{run_id}", load.scaled_records(scale)
    broker.create_topic(topic, load.partitions, **load.topic_configs)
    prepare(load, broker, topic, records)
    os.sync()
    wait_until_quiet(broker)
    if not load.read_passes:
        prefault_page_cache(broker.nodes[0].work_dir, int(1.2 * records * load.size * len(broker.nodes)))
    meter = Meter(broker)
    rates = [drive(load, broker, topic, records) for _ in range(load.read_passes or 1)]
    used, others = meter.broker_cpu_s(), meter.others()
    done, rate = records * len(rates), sum(rates) / len(rates)
    amount = done / 1e6 if load.per_request else done * load.size / 1e9
    figure = Figure(load.name, load.unit, used / amount, None if load.per_request else rate, others)
    yield figure
    if load.codec != "none":
        bare_s = (
            decompress(broker, topic, DECOMPRESSION_PASSES) - decompress(broker, topic, 0)
        ) / DECOMPRESSION_PASSES
        yield without_decompression(figure, type(broker), bare_s / amount)
    broker.delete_topic(topic)


def wait_until_quiet(broker, step_s=0.05, steps_max=60):
    """Kafka creates the logs of a topic after it has responded."""
    for _ in range(steps_max):
        before = broker.cpu_s()
        time.sleep(step_s)
        if broker.cpu_s() - before < 0.2 * step_s:
            return


def prefault_page_cache(work, size):
    """Writes and deletes a large file, so that a VM's host has backed the page cache before the
    measurement."""
    block = bytes(1 << 20)
    with tempfile.TemporaryFile(dir=work) as file:
        for _ in range(size >> 20):
            file.write(block)


def prepare(load, broker, topic, records):
    """Writes the records for a consume load, in large batches as on a busy topic."""
    if load.read_passes:
        # On too small a disk this fails at once, whereas the client would retry for minutes.
        prefault_page_cache(broker.work_dir, int(1.2 * records * load.size))
        client(broker, "-P", topic, load.size, records, {**PRODUCER, "batch.size": 100_000})


def drive(load, broker, topic, records):
    """Produces or consumes the records once and returns the MB/s of record values."""
    if load.defaults == "java":
        return produce_with_java(broker, topic, load.size, records)
    properties = broker.membership.tls_properties() if load.tls else {}
    if load.read_passes:
        # Looking up the offset `beginning` would take the client half a second.
        output = client(broker, "-C", topic, load.size, records, properties, "-p", "0", "-o", "0")
    else:
        properties |= LIBRDKAFKA_DEFAULTS if load.defaults else PRODUCER | load.properties
        output = client(broker, "-P", topic, load.size, records, properties, "-z", load.codec)
    return records_per_s(output) * load.size / 1e6


def produce_with_java(broker, topic, size, records):
    """Runs Kafka's producer-perf-test and returns the MB/s. Random values and the JVM's second
    compiler would take most of the machine in so short a run."""
    payload = broker.nodes[0].work_dir / "payload"
    payload.write_text("v" * size)
    args = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmn64m", "-cp", f"{brokers.KAFKA_VARIABLES['KAFKA_LIBS']}/*"]
    args += ["org.apache.kafka.tools.ProducerPerformance", "--bootstrap-server", f"127.0.0.1:{broker.port}"]
    args += ["--topic", topic, "--num-records", str(records), "--throughput", "-1", "--payload-file", payload]
    output = subprocess.check_output(args, stderr=subprocess.STDOUT, text=True, timeout=600)
    total = re.search(rf"^{records} records sent, ([\d.]+) records/sec.*99th", output, re.M)
    if not total or "Exception" in output:
        raise RuntimeError(f"the Java producer on {broker.name}: {output[-500:]}")
    return float(total[1]) * size / 1e6


def decompress(broker, topic, passes, wrapper=()):
    """Runs bare decompression over the topic's log and returns its CPU time."""
    before = children_cpu_s()
    args = [*wrapper, os.environ["DECOMPRESS"], str(passes), *broker.segment_files(topic)]
    if int(subprocess.check_output(args)) == 0 and passes > 0:
        raise RuntimeError(f"the client sent nothing compressed to {broker.name}")
    return children_cpu_s() - before


def without_decompression(figure, kind, bare):
    """Takes the bare decompression, which the null broker skips, out of a figure."""
    value = figure.value if kind is brokers.Null else figure.value - bare
    return replace(figure, name=f"{figure.name}: without the bare decompression", value=value, rate=None)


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
    args = [os.environ["RDKAFKA_PERFORMANCE"], mode, "-t", topic, "-c", str(records), *extra_args]
    args += ["-s", str(size), "-a", "-1"] if mode == "-P" else []
    for key, value in {"bootstrap.servers": f"127.0.0.1:{broker.port}", **properties}.items():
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
    wait_until_quiet(broker)
    meter = Meter(broker)
    consume = command(
        broker, "-C", topic, 0, records, {}, "-p", "0", "-o", "0", "-l", "-A", str(times)
    )
    consumer = subprocess.Popen(consume, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        time.sleep(1.0)  # let the consumer's first fetch reach the broker
        client(broker, "-P", topic, 100, records, {"linger.ms": 0}, "-l", "-r", str(LATENCY_RATE))
        consumer.wait(60)
    finally:
        consumer.kill()
    others = meter.others()
    broker.delete_topic(topic)
    # Skip the first 100 ms of records, which are dominated by client startup.
    latencies = sorted(int(line) for line in times.read_text().split()[LATENCY_RATE // 10 :])
    times.unlink()
    return latencies[len(latencies) // 2], latencies[len(latencies) * 99 // 100], others


ROWS = {
    **{name: load.row("node") for name, load in LOADS.items()},
    "latency": Row(f"end to end at {LATENCY_RATE} records/s", measure_latency, WITH_LIMIT, "node"),
}
