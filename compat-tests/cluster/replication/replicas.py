"""A cluster whose topics have three replicas, and the states of its partitions that tests wait for."""

import os
import re
import shutil
import struct
from collections.abc import Iterator
from types import SimpleNamespace

import ask
from cluster import COMBINED, Cluster, voters
from nodes import Node
from runner import eventually, expect
from wire import call

INTERNAL_TOPICS = ["__consumer_offsets", "__transaction_state"]
SHARE_STATE_TOPIC = "__share_group_state"
# The suite `cluster` sets these. Here they are left to their defaults.
DEFAULTS = [
    "broker.session.timeout.ms",
    "broker.heartbeat.interval.ms",
    "group.consumer.heartbeat.interval.ms",
    "group.consumer.min.heartbeat.interval.ms",
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
    "transaction.state.log.min.isr",
]
MIN_ISR = {"min.insync.replicas": 2}
HTTP_PORT = 9664
# The replica id with which Kafka's tools read from followers.
DEBUGGING_CONSUMER = -2
EARLIEST = -2


class Broker(Node):
    """A node whose binary and environment can change between its starts."""

    def __init__(self, id: int, roles: str, settings: dict) -> None:
        super().__init__(id, roles)
        self.settings = {key: value for key, value in self.settings.items() if key not in DEFAULTS}
        self.settings |= {"broker.rack": f"rack-{id}", "ottla.http.host": self.host.outer_ip} | settings
        self.binary, self.environment = os.environ["SUBJECT"], {}
        self.may_exit = False

    def launch(self) -> None:
        super().launch()
        self.may_exit = False

    def prepare_command(self) -> list:
        variables = [f"{name}={value}" for name, value in self.environment.items()]
        return ["env", "-i", *variables, self.binary, "--config", self.config, f"--http-port={HTTP_PORT}"]


def batches(records: bytes) -> Iterator[bytes]:
    """Splits a log into its batches, without an incomplete last one."""
    start = 0
    while start + 12 <= len(records):
        end = start + 12 + struct.unpack_from(">I", records, start + 8)[0]
        if end > len(records) or end == start + 12:
            return
        yield records[start:end]
        start = end


def log_start(node: Node, topic: str, partition: int) -> int:
    topics = [{"name": topic, "partitions": [{"partition_index": partition, "timestamp": EARLIEST}]}]
    (found,) = call(node.external, "ListOffsets", 7, replica_id=-1, topics=topics).topics[0].partitions
    expect(found.error_code, 0, f"ListOffsets of {topic}-{partition}")
    return found.offset


def read_replica(node: Node, topic: str, partition: int, end: int, start: int = 0) -> list[bytes]:
    """The batches below the offset `end`, as this replica serves them."""
    found, offset = [], start
    while offset < end:
        wanted = {"partition": partition, "fetch_offset": offset, "partition_max_bytes": 1 << 20}
        topics = [{"topic": topic, "partitions": [wanted]}]
        response = call(node.external, "Fetch", 12, replica_id=DEBUGGING_CONSUMER, topics=topics)
        (answer,) = response.responses[0].partitions
        place, before = f"{topic}-{partition} at {offset} on {node}", offset
        expect(answer.error_code, 0, f"Fetch of {place}")
        for batch in batches(answer.records or b""):
            if offset < end:
                found.append(batch)
                offset = struct.unpack_from(">q", batch)[0] + struct.unpack_from(">i", batch, 23)[0] + 1
        assert offset > before, f"no records of {place}"
    return found


class ReplicatedCluster(Cluster):
    """Three combined nodes at Kafka's default timeouts, each in a rack of its own."""

    def __init__(self, settings: dict) -> None:
        super().__init__()
        self.settings = settings
        self.nodes = [Broker(id, COMBINED, settings) for id in (1, 2, 3)]
        for node in self.nodes:
            node.settings |= voters(self.nodes)

    def __exit__(self, failure: type | None, *_) -> None:
        """The disks vanish with the namespace, so a failure leaves a copy beside each node's log."""
        self.kill()
        for node in self.nodes if failure else []:
            shutil.copytree(node.disk, node.host.directory / "disk-copy", ignore=shutil.ignore_patterns("ballast"))

    def add_broker(self) -> Broker:
        self.nodes.append(Broker(len(self.nodes) + 1, "broker", self.settings | voters(self.nodes)))
        return self.nodes[-1]

    def create(self, name: str, replicas: list[list[int]], configs: dict | None = None) -> str:
        """Creates a topic with these brokers for each partition, and waits until it is in sync."""
        topic = {
            "name": name,
            "num_partitions": -1,
            "replication_factor": -1,
            "assignments": [{"partition_index": index, "broker_ids": ids} for index, ids in enumerate(replicas)],
            "configs": [{"name": key, "value": str(value)} for key, value in (configs or {}).items()],
        }

        def create() -> None:
            (result,) = call(self.nodes[0].external, "CreateTopics", 7, topics=[topic], timeout_ms=5000).topics
            # An attempt that timed out may have succeeded.
            assert result.error_code in (0, ask.TOPIC_ALREADY_EXISTS), f"CreateTopics: {result}"
            for node in self.nodes:
                ask.partitions(node, name)

        eventually(create)
        self.wait_until_whole()
        return name

    def partition(self, topic: str, index: int = 0) -> SimpleNamespace:
        return eventually(lambda: ask.partitions(self.nodes[0], topic)[index])

    def leader_of(self, topic: str, index: int = 0) -> Broker:
        def find() -> Broker:
            leader_id = self.partition(topic, index).leader_id
            assert leader_id > 0, f"{topic}-{index} has no leader"
            return self.node(leader_id)

        return eventually(find)

    def coordinator(self, kind: int, key: str) -> Broker:
        def find() -> Broker:
            (found,) = call(self.nodes[0].external, "FindCoordinator", 6, key_type=kind, coordinator_keys=[key]).coordinators
            expect(found.error_code, 0, f"FindCoordinator of {key}")
            return self.node(found.node_id)

        return eventually(find)

    def check_no_exit(self) -> None:
        """Waiting would not help, so this raises an error that `eventually` does not wait out."""
        for node in self.nodes:
            if not node.is_running() and not node.may_exit:
                raise RuntimeError(f"{node} exited with {node.process.returncode}: {node.output()[-600:]}")

    def check_whole(self) -> None:
        """All brokers are unfenced and name the same leaders, and every replica and running voter is in sync."""
        self.check_no_exit()
        leaders = set()
        for node in self.nodes:
            expect(ask.fencing(node), {one.id: False for one in self.nodes}, f"fencing according to {node}")
            topics = ask.metadata(node.external).topics
            states = {f"{topic.name}-{one.partition_index}": one for topic in topics for one in topic.partitions}
            for name, one in states.items():
                is_whole = one.leader_id > 0 and sorted(one.isr_nodes) == sorted(one.replica_nodes)
                assert is_whole and not one.offline_replicas, f"{name} according to {node}: {one}"
            leaders.add(frozenset((name, one.leader_id) for name, one in states.items()))
        expect(len(leaders), 1, "the number of different views of the leaders")
        committed = ask.quorum(self.nodes[0].external).high_watermark
        ends = {one.replica_id: one.log_end_offset for one in ask.quorum(self.nodes[0].external).current_voters}
        behind = [node for node in self.nodes if node.is_controller and ends.get(node.id, -1) < committed]
        expect(behind, [], "voters that lag")

    def check_replicas_equal(self, topic: str, index: int) -> None:
        self.check_no_exit()
        end = ask.log_end(self.leader_of(topic, index), topic, index)
        expect(end.error_code, 0, f"ListOffsets of {topic}-{index}")
        ids = self.partition(topic, index).replica_nodes
        # No other log may lose its beginning.
        start = log_start(self.leader_of(topic, index), topic, index) if topic == SHARE_STATE_TOPIC else 0
        first, *others = (read_replica(self.node(id), topic, index, end.offset, start) for id in ids)
        for id, other in zip(ids[1:], others):
            differing = [int.from_bytes(one[:8], "big") for one, same in zip(first, other) if one != same]
            expect(differing[:5], [], f"offsets of {topic}-{index} that differ between nodes {ids[0]} and {id}")

    def wait_until_replicas_equal(self, topics: list[str]) -> None:
        for topic in topics:
            for index in range(len(eventually(lambda: ask.partitions(self.nodes[0], topic)))):
                eventually(lambda: self.check_replicas_equal(topic, index))

    def check_no_panic(self) -> None:
        for node in self.nodes:
            lines = re.findall(r"(?im)^.*(?:panic|invariant).*$", node.log.read_text(errors="replace"))
            expect(lines[:3], [], f"the log of {node}")
