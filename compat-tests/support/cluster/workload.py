"""Clients of three languages at work on a cluster, and the ledger of what the cluster acknowledged to them.

Each client has a topic with one partition on each broker. For each broker it also has a group member and transactional
ids that this broker coordinates. So work can be confined to any set of brokers. `clients/client.py` has the orders."""

import itertools
import os
import subprocess
import sys
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition

import ask
from cluster import Cluster
from network import WORK
from nodes import JAVA, Node
from runner import PATIENCE_SECONDS, eventually, expect

PROGRAMS = os.environ["CLIENTS"]
JAVA_CLIENT = f"{os.environ['OTTLA_CACHE']}/java-client-{os.environ['JAVA_CLIENT_NEW']}/libs/*"
COMMANDS = {
    "librdkafka": [sys.executable, Path(__file__).parent / "clients/client.py"],
    "java": [*JAVA, "-cp", f"{PROGRAMS}:{JAVA_CLIENT}", "Client"],
    "franz-go": [f"{PROGRAMS}/client"],
}
NUMBERS = itertools.count(1)


class Program:
    """The process of a client, and what its group members have reported."""

    def __init__(self, name: str, bootstrap: str) -> None:
        self.name = name
        self.results: dict[str, Future[str]] = {}
        self.read: defaultdict[str, set[str]] = defaultdict(set)
        self.committed: defaultdict[str, dict[int, int]] = defaultdict(dict)
        with open(WORK / f"{name}.log", "ab") as log:
            streams = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": log}
            self.process = subprocess.Popen([*COMMANDS[name], bootstrap, name], **streams)
        threading.Thread(target=self.listen, daemon=True).start()

    def listen(self) -> None:
        for line in self.process.stdout:
            verb, key, rest = line.decode().rstrip("\n").split(" ", 2)
            if verb == "done":
                self.results[key].set_result(rest)
            elif verb == "failed":
                self.results[key].set_exception(AssertionError(f"{self.name}: {rest}"))
            elif verb == "read":
                self.read[key].add(rest)
            else:
                partition, offset = map(int, rest.split())
                self.committed[key][partition] = offset

    def order(self, *words: object) -> Future[str]:
        number = str(next(NUMBERS))
        self.results[number] = Future()
        os.write(self.process.stdin.fileno(), f"{number} {' '.join(map(str, words))}\n".encode())
        return self.results[number]

    def carry_out(self, *words: object) -> str:
        try:
            return self.order(*words).result(PATIENCE_SECONDS)
        except TimeoutError:
            raise AssertionError(f"{self.name} did not finish {words}") from None


class Client:
    def __init__(self, cluster: Cluster, name: str) -> None:
        self.cluster, self.name = cluster, name
        self.topic = cluster.create_topic(cluster.brokers, name)
        self.groups = cluster.coordinated_keys(ask.GROUP, f"{name}-readers")
        self.offset_groups = cluster.coordinated_keys(ask.GROUP, f"{name}-offsets")
        self.ids = cluster.coordinated_keys(ask.TRANSACTION, f"{name}-short")
        self.straddling_ids = cluster.coordinated_keys(ask.TRANSACTION, f"{name}-straddling")
        self.straddling_groups = cluster.coordinated_keys(ask.GROUP, f"{name}-straddling")
        # By partition: each committed value, and its offset unless it was written in a transaction.
        self.records: list[dict[str, int | None]] = [{} for _ in cluster.brokers]
        # By group and partition: the offsets that transactions have committed.
        self.offsets: defaultdict[str, dict[int, int]] = defaultdict(dict)
        # By transactional id: the brokers of its last transaction.
        self.participants: dict[str, list[Node]] = {}
        self.program = Program(name, cluster.bootstrap())
        for group in self.groups.values():
            self.program.order("consume", group)

    def partitions_on(self, brokers: list[Node]) -> list[int]:
        return [self.cluster.topics[self.topic].index(node) for node in brokers]

    def produce(self, broker: Node) -> None:
        value, (partition,) = f"plain-{next(NUMBERS)}", self.partitions_on([broker])
        self.records[partition][value] = int(self.program.carry_out("produce", value, partition))

    def begin(self, id: str, brokers: list[Node], group: str) -> Callable[[str], None]:
        """Writes to a partition on each broker, and returns the function that ends the transaction."""
        self.participants[id] = brokers
        number, partitions = next(NUMBERS), self.partitions_on(brokers)
        value = f"transactional-{number}"
        self.program.carry_out("begin", id, value, ",".join(map(str, partitions)), group, number)

        def end(verb: str) -> None:
            self.program.carry_out(verb, id)
            for partition in partitions if verb == "commit" else []:
                self.records[partition][value] = None
                if self.name == "java":
                    self.offsets[group][partition] = number

        return end

    def work_through(self, broker: Node, brokers: list[Node]) -> None:
        """The offsets of a transaction go to another broker than the one that coordinates it."""
        self.produce(broker)
        neighbour = brokers[brokers.index(broker) - 1]
        if broker in self.ids and neighbour in self.offset_groups:
            for verb in ("commit", "abort"):
                self.begin(self.ids[broker], brokers, self.offset_groups[neighbour])(verb)

    def check_transactions_ended(self, brokers: list[Node]) -> None:
        for node, id in [*self.ids.items(), *self.straddling_ids.items()]:
            if id in self.participants and set(self.participants[id]) <= set(brokers):
                state = ask.transaction_state(node, id)
                assert state.startswith("Complete"), f"transaction {id} on {node} is in state `{state}`"

    def check_members_caught_up(self, brokers: list[Node]) -> None:
        for group in (group for node, group in self.groups.items() if node in brokers):
            for partition in self.partitions_on(brokers):
                records = self.records[partition]
                expect(records.keys() - self.program.read[group], set(), f"unread by {group} in partition {partition}")
                last = max((offset for offset in records.values() if offset is not None), default=-1)
                committed = self.program.committed[group].get(partition, 0)
                assert committed > last, f"{group} has committed {committed} in partition {partition}, not past {last}"

    def read_everything(self) -> list[list[tuple[str, int]]]:
        settings = {"group.id": "audit", "enable.auto.commit": False, "enable.partition.eof": True, "log_level": 3}
        consumer = Consumer(settings | {"bootstrap.servers": self.cluster.bootstrap(), "fetch.wait.max.ms": 10})
        found, unfinished = [[] for _ in self.records], set(range(len(self.records)))
        consumer.assign([TopicPartition(self.topic, partition, OFFSET_BEGINNING) for partition in unfinished])
        deadline = time.monotonic() + PATIENCE_SECONDS
        while unfinished and time.monotonic() < deadline:
            for message in consumer.consume(1000, 0.02):
                if not message.error():
                    found[message.partition()].append((message.value().decode(), message.offset()))
                elif message.error().code() == KafkaError._PARTITION_EOF:
                    unfinished.discard(message.partition())
        consumer.close()
        expect(unfinished, set(), f"partitions of {self.topic} that cannot be read to the end")
        return found

    def audit_records(self) -> None:
        for partition, (found, expected) in enumerate(zip(self.read_everything(), self.records)):
            place, values = f"{self.topic}-{partition}", Counter(value for value, _ in found)
            expect(expected.keys() - values.keys(), set(), f"lost records of {place}")
            expect(list(values - Counter(expected.keys())), [], f"duplicated or aborted records of {place}")
            moved = [value for value, offset in found if expected[value] not in (None, offset)]
            expect(moved, [], f"records of {place} at other offsets than acknowledged")
        committed = set().union(*self.records)
        for group in self.groups.values():
            expect(self.program.read[group] - committed, set(), f"uncommitted records that {group} has read")

    def audit_offsets(self) -> None:
        """Only errors are waited out. The first answer without one must be right, also from a loading coordinator."""
        for node, group in [*self.offset_groups.items(), *self.straddling_groups.items()]:
            found = eventually(lambda: ask.committed_offsets(node, group))
            expect(found, self.offsets[group], f"the offsets of {group}")
        for node, group in self.groups.items():
            acknowledged = dict(self.program.committed[group])
            found = eventually(lambda: ask.committed_offsets(node, group))
            lost = {partition: end for partition, end in acknowledged.items() if found.get(partition, -1) < end}
            expect(lost, {}, f"lost commits of {group}")


class Workload:
    def __init__(self, cluster: Cluster, names: tuple[str, ...] = tuple(COMMANDS)) -> None:
        self.cluster = cluster
        self.threads = ThreadPoolExecutor(20)
        self.clients = [Client(cluster, name) for name in names]

    def __enter__(self) -> "Workload":
        return self

    def __exit__(self, *_) -> None:
        self.close()

    def close(self) -> None:
        for client in self.clients:
            client.program.process.kill()

    def each(self, action) -> list:
        return list(self.threads.map(action, self.clients))

    def work(self, brokers: list[Node] | None = None) -> None:
        """Each client produces, commits and aborts through each broker. Its members read and commit it all."""
        brokers = brokers or self.cluster.brokers
        tasks = [self.threads.submit(client.work_through, node, brokers) for client in self.clients for node in brokers]
        for task in tasks:
            task.result()
        for client in self.clients:
            # A marker still due to a broker that fails next would block its transactional id.
            eventually(lambda: client.check_transactions_ended(brokers))
            eventually(lambda: client.check_members_caught_up(brokers))

    def begin_straddling(self, coordinator: Node) -> Callable[[], None]:
        """Opens a transaction of each client on all brokers, and returns the function that commits them. A commit does
        not wait for the markers, so one of the other brokers may be down by then."""

        def begin(client: Client) -> Callable[[str], None]:
            id, group = client.straddling_ids[coordinator], client.straddling_groups[coordinator]
            return client.begin(id, self.cluster.brokers, group)

        def commit() -> None:
            list(self.threads.map(lambda end: end("commit"), ends))

        ends = self.each(begin)
        return commit

    def produce_in_background(self, broker: Node) -> list[Future]:
        return [self.threads.submit(client.produce, broker) for client in self.clients]

    def audit(self) -> None:
        """With all brokers up: exactly the acknowledged records and offsets are there."""
        for client in self.clients:
            eventually(lambda: client.check_transactions_ended(self.cluster.brokers))
        self.each(Client.audit_offsets)
        self.each(Client.audit_records)
