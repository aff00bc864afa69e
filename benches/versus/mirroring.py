"""`ottla tools mirror`, and in Kafka's column MirrorMaker 2. Both copy between two Ottla nodes, so that only the copiers differ."""

import os
import re
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import brokers
import loads
import production
import wire
from rows import OTTLA_ONLY, WITH_KAFKA, Figure, Row
from slow_link import SlowLink

TOPIC = "orders"
RECORD_BYTES = 1000
BACKLOG_RECORDS = 2_000_000
SAMPLE_RECORDS = 100_000
TRICKLE_RATE = 1000
ROUND_TRIP_S = 0.03
# Records without keys would otherwise stay with one partition at a time.
SPREAD = {"sticky.partitioning.linger.ms": 0, "linger.ms": 1000}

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

    def __init__(self, kind: Any, work: str, partitions: int, records: int, is_distant: bool = False) -> None:
        self.kind, self.records = kind, records
        node_kind: Any = kind if kind.family == "ottla" else brokers.Ottla
        self.source, self.target = node_kind(work), node_kind(work)
        self.relay = SlowLink(self.source.port) if is_distant else None
        self.source_address = address(self.relay or self.source)
        self.source.settings |= {"advertised.listeners": f"PLAINTEXT://{self.source_address}"} if is_distant else {}
        self.source.start()
        self.target.start()
        self.source.create_topic(TOPIC, partitions)
        loads.client(self.source, "-P", TOPIC, RECORD_BYTES, records, loads.PRODUCER | SPREAD)
        os.sync()

    def tool(self, action: str) -> list[str]:
        source, target = self.source_address, address(self.target)
        if action == "--back":
            source, target = target, source
        return [self.target.binary, "tools", "mirror", "--source", source, "--bootstrap-server", target, action]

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


def commit_for_groups(broker: Any, count: int) -> None:
    """Each group has an offset in a partition of its own."""

    def commit(index: int) -> bool:
        topics = [{"name": TOPIC, "partitions": [{"partition_index": index, "committed_offset": 0}]}]
        response = wire.call(node, "OffsetCommit", 8, group_id=f"group-{index}", topics=topics)
        return bool(response.topics[0].partitions[0].error_code == 0)

    node = ("127.0.0.1", broker.port)
    wire.call(node, "FindCoordinator", 3, key="group-0")
    for index in range(count):
        brokers.poll(partial(commit, index), 0.05)


def end_sum(broker: Any, count: int) -> int:
    """This goes past the relay."""
    topics = [{"name": TOPIC, "partitions": [{"partition_index": index, "timestamp": -1} for index in range(count)]}]
    response = wire.call(("127.0.0.1", broker.port), "ListOffsets", 5, replica_id=-1, topics=topics)
    return sum(it.offset for it in response.topics[0].partitions)


def measure_distance(kind: Any, work: str, scale: float) -> Iterator[Figure]:
    count, records = 1000, int(SAMPLE_RECORDS * scale)
    link = Link(kind, work, count, records, is_distant=True)
    assert link.relay
    commit_for_groups(link.source, count)
    with link.following():
        link.wait_for(records)
        link.relay.round_trip_s = ROUND_TRIP_S
        yield Figure("--cut-over of 1 000 partitions and groups, 30 ms away", "s", link.seconds_of("--cut-over"))
    loads.client(link.target, "-P", TOPIC, RECORD_BYTES, 10 * count, loads.PRODUCER | SPREAD)
    start_time = time.perf_counter()
    with subprocess.Popen(link.tool("--back"), stdout=subprocess.DEVNULL) as process:
        try:
            brokers.poll(lambda: end_sum(link.source, count) >= records + 10 * count, 0.1)
        finally:
            process.kill()
    yield Figure("--back of 10 MB in 1 000 partitions, 30 ms away", "s", time.perf_counter() - start_time)


ROWS = {
    "mirror": Row("a mirror's cost and delay", measure_following, WITH_KAFKA, runs_max=3),
    "mirror-wide": Row("a mirror of 9 999 partitions", measure_many_partitions, OTTLA_ONLY, runs_max=3),
    "mirror-open": Row("opening mirrors", measure_openings, OTTLA_ONLY, runs_max=3),
    "mirror-far": Row("a move over a long link", measure_distance, OTTLA_ONLY, runs_max=3),
}
