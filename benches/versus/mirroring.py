"""`ottla tools mirror`, and in Kafka's column MirrorMaker 2. Both copy between two Ottla nodes, so that only the copiers differ."""

import os
import re
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import brokers
import loads
import production
from rows import OTTLA_ONLY, WITH_KAFKA, Figure, Row

TOPIC = "orders"
RECORD_BYTES = 1000
BACKLOG_RECORDS = 2_000_000
SAMPLE_RECORDS = 100_000
TRICKLE_RATE = 1000

MIRROR_MAKER_SETTINGS = """clusters=old,new
old.bootstrap.servers={source}
new.bootstrap.servers={target}
old->new.enabled=true
old->new.topics={topic}
replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy
emit.heartbeats.enabled=false
emit.checkpoints.enabled=false
sync.topic.acls.enabled=false
replication.factor=1
offset-syncs.topic.replication.factor=1
offset.storage.replication.factor=1
status.storage.replication.factor=1
config.storage.replication.factor=1
"""


def address(broker: Any) -> str:
    return f"127.0.0.1:{broker.port}"


class Link:
    """A source with a backlog, and an empty target."""

    def __init__(self, kind: Any, work: str, partitions: int, records: int) -> None:
        self.kind, self.records = kind, records
        node_kind: Any = kind if kind.family == "ottla" else brokers.Ottla
        self.source, self.target = node_kind(work), node_kind(work)
        self.source.start()
        self.target.start()
        self.source.create_topic(TOPIC, partitions)
        # Records without keys would otherwise stay with one partition at a time.
        spread = {"sticky.partitioning.linger.ms": 0, "linger.ms": 1000}
        loads.client(self.source, "-P", TOPIC, RECORD_BYTES, records, loads.PRODUCER | spread)
        os.sync()

    def tool(self, action: str) -> list[str]:
        return [self.target.binary, "tools", "mirror", "--source", address(self.source), "--bootstrap-server", address(self.target), action]

    def mirror_maker(self) -> list[str]:
        subprocess.run([Path(__file__).parents[2] / "compat-tests/setup", "connect"], check=True)
        path = self.target.work_dir / "mirror-maker.properties"
        path.write_text(MIRROR_MAKER_SETTINGS.format(source=address(self.source), target=address(self.target), topic=TOPIC))
        jars = f"{os.environ['OTTLA_CACHE']}/connect-{os.environ['CONNECT_VERSION']}/libs/*"
        # The heap is that of Kafka's script.
        return ["java", "-Xms256M", "-Xmx2G", "-cp", jars, "org.apache.kafka.connect.mirror.MirrorMaker", str(path)]

    @contextmanager
    def following(self) -> Iterator[int]:
        """Yields the copier's process id."""
        command = self.tool("--follow") if self.kind.family == "ottla" else self.mirror_maker()
        with (self.target.work_dir / "copier.log").open("w") as log, subprocess.Popen(command, stdout=log, stderr=log) as process:
            try:
                yield process.pid
            finally:
                process.kill()

    def copied_records(self) -> int:
        command = [self.target.binary, "tools", "get-offsets", "--bootstrap-server", address(self.target), "--topic", TOPIC]
        output = subprocess.run(command, capture_output=True, text=True, check=False).stdout
        return sum(map(int, re.findall(r":(\d+)$", output, re.MULTILINE)))

    def wait_for(self, records: int) -> None:
        brokers.poll(lambda: self.copied_records() >= records, 0.1)

    def seconds_of(self, action: str) -> float:
        start_time = time.perf_counter()
        subprocess.run(self.tool(action), check=True, capture_output=True)
        return time.perf_counter() - start_time


def catch_up(name: str, link: Link, pid: int) -> Iterator[Figure]:
    """The first quarter is left out, because a JVM starts and warms up in it."""
    link.wait_for(link.records // 4)
    cpu_s, start_time = brokers.cpu_s(pid), time.perf_counter()
    gigabytes = (link.records - link.copied_records()) * RECORD_BYTES / 1e9
    link.wait_for(link.records)
    yield Figure(name, "CPU-s/GB", (brokers.cpu_s(pid) - cpu_s) / gigabytes, rate=1e3 * gigabytes / (time.perf_counter() - start_time))
    peak_kib = re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[0]
    yield Figure(f"{name}: peak memory", "MiB", int(peak_kib) / 1024)


def measure_following(kind: Any, work: str, scale: float) -> Iterator[Figure]:
    link = Link(kind, work, 12, int(BACKLOG_RECORDS * scale))
    with link.following() as pid:
        yield from catch_up("catching up, 12 partitions", link, pid)
        os.sync()
        fleet = production.Fleet(TRICKLE_RATE, partitions=12, from_end=True, mirror=address(link.target))
        with production.running(fleet, link.source, TOPIC, production.SECONDS * scale) as process:
            yield Figure("from a producer to the copy's consumer, p99", "ms", production.complete_result_of(process)["p99"])


def measure_many_partitions(kind: Any, work: str, scale: float) -> Iterator[Figure]:
    """One request creates no more partitions than these."""
    link = Link(kind, work, 9_999, int(BACKLOG_RECORDS * scale / 2))
    with link.following() as pid:
        yield from catch_up("catching up, 9 999 partitions", link, pid)


def measure_openings(kind: Any, work: str, scale: float) -> Iterator[Figure]:
    records = int(SAMPLE_RECORDS * scale)
    yield Figure("--copy of 100 MB", "s", Link(kind, work, 12, records).seconds_of("--copy"))
    for action in "--cut-over", "--fail-over":
        link = Link(kind, work, 1000, records)
        with link.following():
            link.wait_for(records)
            yield Figure(f"{action} of 1 000 partitions", "s", link.seconds_of(action))


ROWS = {
    "mirror": Row("a mirror's cost and delay", measure_following, WITH_KAFKA, runs_max=3),
    "mirror-wide": Row("a mirror of 9 999 partitions", measure_many_partitions, OTTLA_ONLY, runs_max=3),
    "mirror-open": Row("opening mirrors", measure_openings, OTTLA_ONLY, runs_max=3),
}
