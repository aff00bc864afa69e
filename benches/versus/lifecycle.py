"""Process lifecycle measurements: startup, shutdown, and the idle cost of the process, connections
and partitions."""

import os
import re
import resource
import signal
import time
from functools import partial
from pathlib import Path

import calls
from rows import OTTLA_ONLY, WITH_KAFKA, WITH_LIMIT, Figure, Row

STARTS = {"kafka": 1, "null": 7, "ottla": 7}
IDLE_S = 10
MANY_PARTITIONS = 1000
MORE_PARTITIONS = 10_000
CONNECTIONS = 1000


def measure_starts(kind, work, scale):
    os.sync()
    for _ in range(STARTS[kind.family]):
        broker = kind(work)
        yield Figure("exec → first Metadata, on an empty directory", "ms", broker.start())
        if kind.family != "null":
            stop_ms = broker.stop()
            yield Figure("exec → first Metadata, after a stop", "ms", broker.start())
            yield Figure("SIGTERM → exit", "ms", stop_ms)
        broker.discard()


def count_fsyncs(kind, work, scale):
    """Counts sync calls between exec and the first Metadata response, for a fresh and a warm
    start."""
    broker = kind(work)
    for trace in (broker.work_dir / "fresh.trace", broker.work_dir / "warm.trace"):
        broker.start(
            ("strace", "-f", "-qq", "-e", "trace=fsync,fdatasync,sync_file_range", "-o", str(trace))
        )
        count = len(re.findall(r"(?:sync|sync_file_range)\(", trace.read_text()))
        yield Figure(f"a {trace.stem} start", "fsyncs", count)
        tracer = broker.process.pid
        child = Path(f"/proc/{tracer}/task/{tracer}/children").read_text().split()[0]
        os.kill(int(child), signal.SIGTERM)
        broker.process.wait(60)


def measure_idle(kind, work, scale):
    broker = kind(work)
    broker.start()
    yield from idle_figures(broker)


def idle_figures(broker):
    """The first half of the time is left to what follows a start."""
    time.sleep(IDLE_S / 2)
    before = broker.cpu_s()
    time.sleep(IDLE_S / 2)
    used = (broker.cpu_s() - before) / (IDLE_S / 2)
    yield Figure(f"resident after {IDLE_S} s idle", "MiB", sum(node.rss_mib() for node in broker.nodes))
    yield Figure("processor, idle", "% of a core", used * 100)


def measure_connections(kind, work, scale):
    """Measures the memory of connections that send ApiVersions and then stay silent."""
    broker = kind(work)
    broker.start()
    # Raise only this process's descriptor limit. The broker keeps the original one.
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(limits[0], CONNECTIONS + 200), limits[1]))
    time.sleep(2)
    before, clients = broker.rss_mib(), []
    for _ in range(CONNECTIONS):
        clients.append(calls.connect(broker.port, 60.0))
        calls.api_versions(clients[-1])
    time.sleep(2)
    yield Figure(f"{CONNECTIONS} idle connections: resident", "MiB more", broker.rss_mib() - before)
    for client in clients:
        client.close()
    resource.setrlimit(resource.RLIMIT_NOFILE, limits)


def measure_partitions(partitions, kind, work, scale):
    """Creates topics of 1,000 partitions and measures memory, descriptors, shutdown and restart."""
    broker = kind(work)
    broker.start()
    for number in range(partitions // MANY_PARTITIONS):
        broker.create_topic(f"many-{number}", MANY_PARTITIONS)
    time.sleep(2)
    row = f"{partitions} partitions"
    yield Figure(f"{row}: resident", "MiB", broker.rss_mib())
    for _ in range(3):
        yield Figure(f"{row}: SIGTERM → exit", "ms", broker.stop())
        yield Figure(f"{row}: exec → first Metadata", "ms", broker.start())
    time.sleep(2)
    yield Figure(f"{row}: resident after that start", "MiB", broker.rss_mib())
    yield Figure(f"{row}: open after that start", "descriptors", broker.descriptors())


ROWS = {
    "start": Row("exec → first Metadata response, and SIGTERM → exit", measure_starts, WITH_LIMIT, runs_max=3),
    "fsyncs": Row("the fsyncs of a start (needs strace)", count_fsyncs, WITH_KAFKA, runs_max=1),
    "idle": Row("memory and processor when idle", measure_idle, WITH_LIMIT, runs_max=1),
    "connections": Row(f"memory of {CONNECTIONS} idle connections", measure_connections, WITH_KAFKA, runs_max=1),
    "many": Row(f"{MANY_PARTITIONS} partitions", partial(measure_partitions, MANY_PARTITIONS), WITH_KAFKA, runs_max=1),
    # Kafka would take minutes.
    "more": Row(f"{MORE_PARTITIONS} partitions", partial(measure_partitions, MORE_PARTITIONS), OTTLA_ONLY, runs_max=1),
}
