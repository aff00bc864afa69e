"""Process lifecycle measurements: startup, shutdown, and the idle cost of the process, connections
and partitions."""

import os
import re
import resource
import signal
import subprocess
import time
from pathlib import Path

import wire

STARTS = {"kafka": 5, "null": 20, "ottla": 20}
IDLE_S = 10
MANY_PARTITIONS = 1000
MORE_PARTITIONS = 10_000
CONNECTIONS = 1000


def rows(kind, work, selected):
    """Yields (row, unit, text) for each selected row that applies to this kind of broker."""
    if "start" in selected or "stop" in selected:
        yield from measure_starts(kind, work, selected)
    if "idle" in selected:
        yield from measure_idle(kind, work)
    if "connections" in selected:
        yield from measure_connections(kind, work)
    if "many" in selected and kind.name != "null":
        yield from measure_partitions(kind, work, MANY_PARTITIONS)
    if "more" in selected and kind.name == "ottla":  # Kafka would take minutes
        yield from measure_partitions(kind, work, MORE_PARTITIONS)


def measure_starts(kind, work, selected):
    """Measures fresh and warm starts, and the shutdown after each."""
    fresh, warm, stops = [], [], []
    for _ in range(STARTS[kind.name]):
        broker = kind(work)
        fresh.append(broker.start())
        stops.append(broker.stop())
        warm.append(broker.start())
        stops.append(broker.stop())
        broker.discard()
    if "start" in selected:
        if kind.name == "null":
            yield "exec → first Metadata, fresh", "ms, best", format_best(fresh)
        else:
            fsyncs = count_fsyncs(kind, work)
            extra = f"; format before it {broker.format_ms:.0f}" if kind.name == "kafka" else ""
            yield (
                "exec → first Metadata, fresh",
                "ms, best",
                f"{format_best(fresh)}; {fsyncs[0]} fsyncs{extra}",
            )
            yield (
                "exec → first Metadata, warm",
                "ms, best",
                f"{format_best(warm)}; {fsyncs[1]} fsyncs",
            )
    if "stop" in selected and kind.name != "null":
        stops.sort()
        yield (
            "SIGTERM → exit, idle",
            "ms, median",
            f"{stops[len(stops) // 2]:.1f} (slowest {stops[-1]:.1f})",
        )


def format_best(times):
    times = sorted(times)
    return f"{times[0]:.1f} of {len(times)} (median {times[len(times) // 2]:.1f})"


def count_fsyncs(kind, work):
    """Counts sync calls between exec and the first Metadata response, for a fresh and a warm
    start."""
    broker, counts = kind(work), []
    for trace in (broker.work_dir / "fresh.trace", broker.work_dir / "warm.trace"):
        broker.start(
            ("strace", "-f", "-qq", "-e", "trace=fsync,fdatasync,sync_file_range", "-o", str(trace))
        )
        counts.append(len(re.findall(r"(?:sync|sync_file_range)\(", trace.read_text())))
        tracer = broker.process.pid
        child = Path(f"/proc/{tracer}/task/{tracer}/children").read_text().split()[0]
        os.kill(int(child), signal.SIGTERM)
        broker.process.wait(60)
    broker.discard()
    return counts


def measure_idle(kind, work):
    broker = kind(work)
    broker.start()
    before = broker.cpu_s()
    time.sleep(IDLE_S)
    used = (broker.cpu_s() - before) / IDLE_S
    yield f"resident after {IDLE_S} s idle", "MiB", f"{broker.rss_mib():.1f}"
    yield "processor, idle", "% of a core", f"{used * 100:.1f}"
    broker.discard()


def measure_connections(kind, work):
    """Measures the memory of connections that send ApiVersions and then stay silent."""
    broker = kind(work)
    broker.start()
    # Raise only this process's descriptor limit. The broker keeps the original one.
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(limits[0], CONNECTIONS + 200), limits[1]))
    time.sleep(2)
    before, clients = broker.rss_mib(), []
    for _ in range(CONNECTIONS):
        clients.append(wire.connect(broker.port, 60.0))
        wire.api_versions(clients[-1])
    time.sleep(2)
    yield (
        f"{CONNECTIONS} idle connections: resident",
        "MiB more",
        f"{broker.rss_mib() - before:.1f}",
    )
    for client in clients:
        client.close()
    resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    broker.discard()


def measure_partitions(kind, work, partitions):
    """Creates topics of 1,000 partitions and measures memory, descriptors, shutdown and restart."""
    broker = kind(work)
    broker.start()
    for number in range(partitions // MANY_PARTITIONS):
        broker.create_topic(f"many-{number}", MANY_PARTITIONS)
    time.sleep(2)
    row = f"{partitions} partitions"
    yield f"{row}: resident", "MiB", f"{broker.rss_mib():.1f}"
    times = [(broker.stop(), broker.start()) for _ in range(3)]
    yield f"{row}: SIGTERM → exit", "ms, median of 3", format_median(time[0] for time in times)
    yield (
        f"{row}: exec → first Metadata",
        "ms, median of 3",
        format_median(time[1] for time in times),
    )
    time.sleep(2)
    yield (
        f"{row}: after that start",
        "MiB, descriptors",
        f"{broker.rss_mib():.1f}, {broker.descriptors()}",
    )
    broker.discard()


def format_median(times):
    times = sorted(times)
    return f"{times[1]:.0f} (slowest {times[2]:.0f})"


def describe_machine():
    names = re.findall(r"model name\s*:\s*(.+)", Path("/proc/cpuinfo").read_text())
    kernel = subprocess.run(["uname", "-r"], stdout=subprocess.PIPE, text=True).stdout.strip()
    return f"{len(names)} × {names[0]}, Linux {kernel}"
