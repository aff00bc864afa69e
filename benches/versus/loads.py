"""Loads: one client, `rdkafka_performance`, the same options for every broker.
Lives here: what is sent and read, what it cost the broker. May not live here: how brokers start."""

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
LARGE = {"batch.size": 131_072}
# Each record goes to a partition of its own (the client's default fills one for 10 ms, then another); the linger is
# so long that batches are full all the same.
SPREAD = {"sticky.partitioning.linger.ms": 0, "linger.ms": 200}
# A consumer takes little processor time, so the same bytes are read this often.
READINGS = 4
# The same holds for the bare decompression, beside the reading of its files.
PASSES = 4


@dataclass(frozen=True)
class Load:
    """One row: `records` of `size` bytes to or from `partitions`."""

    name: str
    size: int
    records: int
    partitions: int = 1
    consume: bool = False
    per_request: bool = False
    codec: str = "none"
    counted: bool = False
    properties: dict = field(default_factory=dict)

    @property
    def unit(self):
        return "µs CPU/request" if self.per_request else "CPU-s/GB"


LOADS = {
    "produce-100": Load("produce 100 B, 1 partition", 100, 5_000_000, counted=True),
    "produce-100x12": Load("produce 100 B, 12 partitions", 100, 5_000_000, partitions=12),
    "produce-100x256": Load("produce 100 B, 256 partitions", 100, 5_000_000, partitions=256, properties=SPREAD),
    "produce-1k": Load("produce 1 KB, 1 partition", 1000, 800_000),
    "produce-1kx12": Load("produce 1 KB, 12 partitions", 1000, 800_000, partitions=12),
    "produce-1kx256": Load("produce 1 KB, 256 partitions", 1000, 800_000, partitions=256, properties=SPREAD),
    "produce-128k": Load("produce 1 KB, 128 KB batches, 1 partition", 1000, 800_000, properties=LARGE),
    "produce-128kx12": Load("produce 1 KB, 128 KB batches, 12 partitions", 1000, 800_000, partitions=12,
                            properties={**LARGE, **SPREAD}),
    "produce-128kx256": Load("produce 1 KB, 128 KB batches, 256 partitions", 1000, 800_000, partitions=256,
                             properties={**LARGE, **SPREAD}),
    "produce-1k-1m": Load("produce 1 KB, 1 MB batches", 1000, 800_000, properties={"batch.size": 1_000_000}),
    "produce-lz4": Load("produce 100 B, lz4", 100, 5_000_000, codec="lz4"),
    "produce-snappy": Load("produce 100 B, snappy", 100, 5_000_000, codec="snappy"),
    "produce-gzip": Load("produce 100 B, gzip", 100, 2_000_000, codec="gzip"),
    "consume-100": Load("consume 100 B", 100, 4_000_000, consume=True),
    "consume-1k": Load("consume 1 KB", 1000, 500_000, consume=True),
    "pipelined": Load("one-record requests, pipelined", 100, 60_000, per_request=True,
                      properties={**ONE_RECORD, "max.in.flight.requests.per.connection": 1000}),
    "alone": Load("one-record requests, alone", 100, 20_000, per_request=True,
                  properties={**ONE_RECORD, "max.in.flight.requests.per.connection": 1}),
}
LATENCY = "latency"
LATENCY_RATE, LATENCY_RECORDS = 1000, 10_000


@dataclass
class Figure:
    """What one run gives to a row; with MB/s of values where it has them, and the share of the machine that
    neither broker nor client used."""

    name: str
    unit: str
    value: float
    rate: float | None = None
    others: float | None = None
    page_faults: int | None = None


def children_s():
    """Processor time of our child processes that have ended."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


class Meter:
    """Processor time of the broker, of our clients and of the whole machine between two moments.
    A client that runs on is named by its `pid`."""

    def __init__(self, broker, pid=None):
        self.broker, self.pid = broker, pid
        self.before = self.read()

    def read(self):
        clients = children_s() + (brokers.cpu_s(self.pid) if self.pid else 0.0)
        machine = [int(ticks) for ticks in Path("/proc/stat").read_text().split("\n", 1)[0].split()[1:9]]
        busy = sum(machine) - machine[3] - machine[4]  # without idle and iowait
        return self.broker.cpu_s(), clients, busy, sum(machine)

    def broker_s(self):
        return self.broker.cpu_s() - self.before[0]

    def others(self):
        broker, clients, busy, total = (now - then for now, then in zip(self.read(), self.before))
        ours = (broker + clients) * os.sysconf("SC_CLK_TCK")
        return max(0.0, busy - ours) / max(total, 1)


def run(load, broker, scale, number):
    """One run of one row against one broker, in a topic of its own."""
    topic, records = f"{'read' if load.consume else 'written'}-{number}", max(1000, int(load.records * scale))
    broker.create_topic(topic, load.partitions)
    prepare(load, broker, topic, records)
    os.sync()
    meter, faults = Meter(broker), broker.page_faults()
    rates = [drive(load, broker, topic, records) for _ in range(READINGS if load.consume else 1)]
    used, others, faults = meter.broker_s(), meter.others(), broker.page_faults() - faults
    done, rate = records * len(rates), sum(rates) / len(rates)
    amount = done / 1e6 if load.per_request else done * load.size / 1e9
    figure = Figure(load.name, load.unit, used / amount, rate, others, faults)
    yield figure
    if load.counted:
        yield Figure(f"{load.name}: acknowledged", "records/s", rate * 1e6 / load.size, others=others)
    if load.codec != "none":
        bare_s = (decompress(broker, topic, PASSES) - decompress(broker, topic, 0)) / PASSES
        yield from beside_decompression(figure, type(broker), bare_s / amount)
    broker.delete_topic(topic)


def prepare(load, broker, topic, records):
    """Writes what a consumer is to read, in as few and as large batches as a busy topic has."""
    if load.consume:
        client(broker, "-P", topic, load.size, records, {**PRODUCER, "batch.size": 100_000})


def drive(load, broker, topic, records):
    """Sends or reads the records once; returns MB/s of values."""
    if load.consume:
        said = client(broker, "-C", topic, load.size, records, {}, "-p", "0", "-o", "beginning")
    else:
        said = client(broker, "-P", topic, load.size, records, {**PRODUCER, **load.properties}, "-z", load.codec)
    return records_per_s(said) * load.size / 1e6


def decompress(broker, topic, passes, wrapper=()):
    """Runs the bare decompression over the topic's log; returns its processor time."""
    before = children_s()
    words = [*wrapper, os.environ["DECOMPRESS"], str(passes), *broker.logs_of(topic)]
    if int(subprocess.check_output(words)) == 0 and passes > 0:
        raise RuntimeError(f"the client sent nothing compressed to {broker.name}")
    return children_s() - before


def beside_decompression(figure, kind, bare):
    """Splits a figure into the bare decompression, which the null broker does not do, and the rest."""
    part = replace(figure, rate=None, page_faults=None)
    if kind is not brokers.Null:
        yield replace(part, name=f"{figure.name}: the bare decompression", value=bare)
        part.value -= bare
    yield replace(part, name=f"{figure.name}: without the bare decompression")


def client(broker, mode, topic, size, records, properties, *more):
    """Runs the client to its end; returns what it printed."""
    done = subprocess.run(command(broker, mode, topic, size, records, properties, *more),
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=600)
    said = done.stdout
    if done.returncode != 0 or records_seen(said) != records:
        raise RuntimeError(f"rdkafka_performance {mode} on {broker.name}: {said[-500:]}")
    return said


def command(broker, mode, topic, size, records, properties, *more):
    words = [os.environ["RDKAFKA_PERFORMANCE"], mode, "-t", topic, "-b", f"127.0.0.1:{broker.port}"]
    words += ["-c", str(records), *more]
    words += ["-s", str(size), "-a", "-1"] if mode == "-P" else []
    for key, value in properties.items():
        words += ["-X", f"{key}={value}"]
    return words


def records_seen(said):
    found = re.findall(r"% (\d+) messages (?:produced|\(\d+ bytes\) consumed)", said)
    failed = re.findall(r", (\d+) failed", said)
    return int(found[-1]) - (int(failed[-1]) if failed else 0) if found else 0


def records_per_s(said):
    return float(re.findall(r"(\d+) msgs/s", said)[-1])


def latency(broker, scale, number):
    """End to end at a fixed rate."""
    p50, p99, others = end_to_end(broker, f"timed-{number}", max(1000, int(LATENCY_RECORDS * scale)))
    name = f"end to end at {LATENCY_RATE}/s"
    yield Figure(f"{name}, p50", "µs", p50, others=others)
    yield Figure(f"{name}, p99", "µs", p99, others=others)


def end_to_end(broker, topic, records):
    """Produces and consumes in a topic of its own: (p50 µs, p99 µs, share of the machine that others used)."""
    broker.create_topic(topic, 1)
    times = broker.room / topic
    meter = Meter(broker)
    consume = command(broker, "-C", topic, 0, records, {}, "-p", "0", "-o", "beginning", "-l", "-A", str(times))
    consumer = subprocess.Popen(consume, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    time.sleep(1.0)  # the consumer's first fetch waits
    client(broker, "-P", topic, 100, records, {"linger.ms": 0}, "-l", "-r", str(LATENCY_RATE))
    consumer.wait(60)
    others = meter.others()
    broker.delete_topic(topic)
    # what the first second shows is the clients' start
    taken = sorted(int(line) for line in times.read_text().split()[LATENCY_RATE // 10:])
    times.unlink()
    return taken[len(taken) // 2], taken[len(taken) * 99 // 100], others
