"""For a while each node's name leads to the next node, as with a stale DNS cache and IP addresses that were reused."""

import struct
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import permutations
from types import SimpleNamespace

import ask
from backlog import crc32c
from network import WORK
from nodes import CONTROLLER_PORT, EXTERNAL_PORT, INTERNAL_PORT, stop
from replicas import Broker, ReplicatedCluster
from runner import eventually, expect
from wire import call

NOT_ENOUGH_REPLICAS = 19
# Transactions get as far as their markers without replication, and acks=all waits for the follower.
SETTINGS = {
    "offsets.topic.replication.factor": 1,
    "transaction.state.log.replication.factor": 1,
    "transaction.state.log.min.isr": 1,
    "replica.lag.time.max.ms": 600_000,
}


def name(node: Broker, port: int) -> str:
    return f"{node.host.name}-{port}"


class Names:
    """Each node has one name for the quorum and one as a broker. Only a stale name leads to the outer network."""

    def __init__(self, nodes: list[Broker]) -> None:
        self.successors = dict(zip(nodes, nodes[1:] + nodes[:1]))
        self.other_hosts = (WORK / "hosts").read_text()
        voters = ",".join(f"{node.id}@{name(node, CONTROLLER_PORT)}:{CONTROLLER_PORT}" for node in nodes)
        for node in nodes:
            external = f"EXTERNAL://{node.host.outer_ip}:{EXTERNAL_PORT}"
            node.settings |= {
                "controller.quorum.voters": voters,
                "listeners": f"{external},INTERNAL://:{INTERNAL_PORT},CONTROLLER://:{CONTROLLER_PORT}",
                "advertised.listeners": f"{external},INTERNAL://{name(node, INTERNAL_PORT)}:{INTERNAL_PORT}",
            }

    def publish(self, stale_port: int | None) -> None:
        lines = [
            f"{successor.host.outer_ip if port == stale_port else node.host.inner_ip} {name(node, port)}\n"
            for node, successor in self.successors.items()
            for port in (CONTROLLER_PORT, INTERNAL_PORT)
        ]
        (WORK / "hosts").write_text(self.other_hosts + "".join(lines))

    @contextmanager
    def stale(self, port: int) -> Iterator[None]:
        self.publish(port)
        yield
        self.publish(None)

    def wait_until_misled(self, caller: Broker, callee: Broker, port: int) -> None:
        """A connection that the caller has closed again still shows, in TIME-WAIT."""
        wrong = f"{self.successors[callee].host.outer_ip}:{port}"
        command = [*caller.host.enter, "ss", "--tcp", "--numeric", "--no-header", "state", "synchronized", "dst", wrong]
        eventually(lambda: expect(bool(subprocess.check_output(command)), True, f"{caller} has called {wrong}"))


class Transaction:
    """Each of a producer's transactions has one partition, whose leader asks the coordinator before it appends."""

    def __init__(self, coordinator: Broker, id: str, topic: str) -> None:
        def initialize() -> SimpleNamespace:
            response = ask.init_producer_id(coordinator, id)
            expect(response.error_code, 0, "InitProducerId")
            return response

        self.coordinator, self.id, self.topic, self.producer = coordinator, id, topic, eventually(initialize)

    def begin(self) -> None:
        fields = self.identity() | {"topics": [{"name": self.topic, "partitions": [0]}]}
        fields = {f"v3_and_below_{key}": value for key, value in fields.items()}
        (topic,) = call(self.coordinator.external, "AddPartitionsToTxn", 3, **fields).results_by_topic_v3_and_below
        expect(topic.results_by_partition[0].partition_error_code, 0, "AddPartitionsToTxn")

    def produce(self, leader: Broker) -> int:
        now_ms, producer = int(time.time() * 1000), self.producer
        header = struct.pack(">hiqqqhii", 0x10, 0, now_ms, now_ms, producer.producer_id, producer.producer_epoch, 0, 1)
        checked = header + ask.ONE_RECORD[61:]
        batch = struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, crc32c(checked)) + checked
        data = [{"name": self.topic, "partition_data": [{"records": batch}]}]
        fields = {"transactional_id": self.id, "acks": -1, "timeout_ms": 5000, "topic_data": data}
        return call(leader.external, "Produce", 11, **fields).responses[0].partition_responses[0].error_code

    def commit(self) -> None:
        expect(call(self.coordinator.external, "EndTxn", 3, committed=True, **self.identity()).error_code, 0, "EndTxn")

    def check_committed(self) -> None:
        expect(ask.transaction_state(self.coordinator, self.id), "CompleteCommit", "the transaction's state")

    def identity(self) -> dict:
        ids = {"producer_id": self.producer.producer_id, "producer_epoch": self.producer.producer_epoch}
        return {"transactional_id": self.id} | ids


def mislead_brokers(cluster: ReplicatedCluster, names: Names) -> None:
    """The fetcher, the check of a transactional write and the marker each have a caller and a callee of their own."""
    with names.stale(INTERNAL_PORT):
        cluster.start().place_coordinators()
        # The active controller calls the brokers too, so it is none of the callers.
        leader = cluster.leader()
        coordinator, writer = cluster.others(leader)
        cluster.create("replicated", [[leader.id, coordinator.id]])
        names.wait_until_misled(coordinator, leader, INTERNAL_PORT)

        id = cluster.coordinated_keys(ask.TRANSACTION, "names")[coordinator]
        transaction = Transaction(coordinator, id, cluster.create("transactional", [[writer.id]]))
        eventually(transaction.begin)
        eventually(lambda: expect(transaction.produce(writer), NOT_ENOUGH_REPLICAS, "a write that cannot be checked"))
        names.wait_until_misled(writer, coordinator, INTERNAL_PORT)
        eventually(transaction.commit)
        names.wait_until_misled(coordinator, writer, INTERNAL_PORT)

    eventually(lambda: expect(ask.produce(cluster.leader_of("replicated"), "replicated", 0), 0, "a replicated write"))
    eventually(transaction.check_committed)
    eventually(transaction.begin)
    eventually(lambda: expect(transaction.produce(writer), 0, "a transactional write"))


def mislead_voters(cluster: ReplicatedCluster, names: Names) -> None:
    stop(*cluster.nodes)
    with names.stale(CONTROLLER_PORT):
        for node in cluster.nodes:
            node.launch()
        for caller, callee in permutations(cluster.nodes, 2):
            names.wait_until_misled(caller, callee, CONTROLLER_PORT)
    for node in cluster.nodes:
        node.wait_until_ready()
    cluster.wait_until_whole()


def mislead() -> None:
    with ReplicatedCluster(SETTINGS) as cluster:
        names = Names(cluster.nodes)
        mislead_brokers(cluster, names)
        mislead_voters(cluster, names)
