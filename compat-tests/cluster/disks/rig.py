"""The clusters of this suite, and what its tests do to them. Unless a partition is named, it is a topic's first."""

import socket
from contextlib import suppress
from pathlib import Path

from confluent_kafka import Producer

import ask
import wire
from cluster import COMBINED, Cluster, voters
from network import run
from nodes import start
from replicas import Broker, ReplicatedCluster, log_start, read_replica
from runner import PATIENCE_SECONDS, eventually, expect
from traffic import produce_request

# Only the faults move leaders, and a deleted file is soon gone.
SETTINGS = {"auto.leader.rebalance.enable": "false", "log.segment.delete.delay.ms": 100}
EAGER_RETENTION = {"log.retention.check.interval.ms": 500, "log.initial.task.delay.ms": 0}
CONTROLLER_ID, TOPIC_RESOURCE, UNCLEAN = 9, 2, 1


class Rig(ReplicatedCluster):
    """Brokers at the default timeouts. They are the controllers too, unless `is_split` adds one that is not among `nodes`."""

    def __init__(self, count: int, settings: dict | None = None, is_split: bool = False) -> None:
        Cluster.__init__(self)
        self.settings = SETTINGS | (settings or {})
        self.nodes = [Broker(id, "broker" if is_split else COMBINED, self.settings) for id in range(1, count + 1)]
        self.all_nodes = self.nodes + ([Broker(CONTROLLER_ID, "controller", self.settings)] if is_split else [])
        for node in self.all_nodes:
            node.settings |= voters(self.all_nodes)

    def __exit__(self, failure: type | None, *_) -> None:
        super().__exit__(failure)
        if not failure:
            self.check_no_panic()

    def start(self) -> Rig:
        start(*self.all_nodes)
        self.wait_until_whole()
        return self

    def kill(self) -> None:
        for node in self.all_nodes:
            node.kill()


def add_disk(node: Broker) -> Path:
    """Gives the node a further log directory from its next start on, which is a file system of its own."""
    directory = node.disk / "second"
    directory.mkdir()
    run("mount", "--types=tmpfs", "--options=size=32m", "tmpfs", directory)
    node.settings["log.dirs"] = f"{node.data},{directory}"
    return directory


def place(node: Broker, topic: str, directory: Path) -> None:
    def move() -> None:
        wire.call(node.external, "AlterReplicaLogDirs", 2, dirs=[{"path": str(directory), "topics": [{"name": topic, "partitions": [0]}]}])
        expect(list(node.disk.glob(f"*/{topic}-0*")), [directory / f"{topic}-0"], f"the logs of {topic} on {node}")

    eventually(move)


def write(through: Broker, topic: str, *values: str | None, keys: list[str] | None = None, partition: int = 0, acks: int = -1) -> None:
    settings = {"bootstrap.servers": "{}:{}".format(*through.external), "acks": acks, "linger.ms": 60_000, "log_level": 2}
    producer, errors = Producer(settings), []
    producer.list_topics(topic, PATIENCE_SECONDS)
    for key, value in zip(keys or [None] * len(values), values, strict=True):
        producer.produce(topic, value, key, partition=partition, on_delivery=lambda error, _: errors.append(error))
    producer.flush(PATIENCE_SECONDS)
    expect(errors, [None] * len(values), f"the errors of writing to {topic}")


def begin_write(node: Broker, topic: str, partition: int = 0) -> socket.socket:
    return wire.send(node.external, produce_request(topic, partition, ask.ONE_RECORD, acks=-1))


def check_closed(connection: socket.socket) -> None:
    with suppress(ConnectionResetError):
        expect(connection.recv(1, socket.MSG_PEEK), b"", "the start of an answer on a connection that hangs in the disk")


def check_writable(node: Broker, topic: str) -> None:
    expect(ask.produce(node, topic, 0), 0, f"Produce to {topic} on {node}")


def check_isr(asked: Broker, topic: str, members: list[Broker]) -> None:
    expect(sorted(ask.partitions(asked, topic)[0].isr_nodes), [node.id for node in members], f"the ISR of {topic}")


def served(leader: Broker, topic: str, partition: int = 0, replica: Broker | None = None) -> bytes:
    """All committed batches, as the leader or another `replica` has them."""

    def read() -> bytes:
        end = ask.log_end(leader, topic, partition)
        expect(end.error_code, 0, f"ListOffsets of {topic}-{partition} on {leader}")
        return b"".join(read_replica(replica or leader, topic, partition, end.offset, log_start(leader, topic, partition)))

    return eventually(read)


def configure(node: Broker, topic: str, name: str, value: object) -> None:
    """Returns when the node knows the new value, and so all earlier metadata."""
    resource = {"resource_type": TOPIC_RESOURCE, "resource_name": topic}

    def alter() -> None:
        wire.call(node.external, "IncrementalAlterConfigs", 1, resources=[resource | {"configs": [{"name": name, "value": str(value)}]}])
        (found,) = wire.call(node.external, "DescribeConfigs", 4, resources=[resource | {"configuration_keys": [name]}]).results
        expect([config.value for config in found.configs], [str(value)], f"{name} of {topic} on {node}")

    eventually(alter)


def elect_uncleanly(winner: Broker, topic: str, partition: int = 0) -> None:
    def elect() -> None:
        wanted = [{"topic": topic, "partitions": [partition]}]
        response = wire.call(winner.external, "ElectLeaders", 2, election_type=UNCLEAN, topic_partitions=wanted, timeout_ms=5000)
        codes = [one.error_code for result in response.replica_election_results for one in result.partition_result]
        expect(ask.partitions(winner, topic)[partition].leader_id, winner.id, f"the leader after an election with the errors {codes}")

    eventually(elect)
