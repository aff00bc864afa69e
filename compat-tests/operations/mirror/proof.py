"""A live Kafka is moved into three Ottla nodes and back, and both must hold what they acknowledged to the writers."""

import itertools
import os
import random
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial

import ask
from cluster import COMBINED, Cluster, voters
from link import Link, Record, expect_words, new_producer, read_committed, write
from nodes import start
from replicas import Broker, ReplicatedCluster, read_replica
from runner import detects, eventually, expect, note, timed
from workload import Program

# Each of these clients writes to the topic of its name.
STREAMS, TABLE, GROUP, PARTITIONS = ["java", "librdkafka"], "table", "progress", 3
COMPACTED = {"cleanup.policy": "compact", "segment.ms": 1000, "min.cleanable.dirty.ratio": 0.01}
EAGER_CLEANER = {"log.cleaner.backoff.ms": 1000}
REPLICATED = EAGER_CLEANER | {"default.replication.factor": 3, "min.insync.replicas": 2}
ALONE = EAGER_CLEANER | {
    "offsets.topic.replication.factor": 1,
    "transaction.state.log.replication.factor": 1,
    "transaction.state.log.min.isr": 1,
    # On a busy machine Kafka would fence itself.
    "broker.session.timeout.ms": 600_000,
}
KAFKA_PATIENCE_SECONDS = 400
SEED = int(os.environ.get("OTTLA_FAULTS_SEED", 1))


class KafkaNode(Broker):
    def prepare_command(self) -> list:
        return self.prepare_kafka()

    def wait_until_ready(self) -> None:
        eventually(lambda: self.is_running() and expect_words(self.output(), "Kafka Server started"), seconds=KAFKA_PATIENCE_SECONDS)


class KafkaCluster(ReplicatedCluster):
    def __init__(self, count: int) -> None:
        Cluster.__init__(self)
        self.nodes = [KafkaNode(id, COMBINED, REPLICATED if count > 1 else ALONE) for id in range(1, count + 1)]
        for node in self.nodes:
            node.settings |= voters(self.nodes)

    def wait_until_whole(self) -> None:
        eventually(self.check_whole, seconds=KAFKA_PATIENCE_SECONDS, pause_seconds=0.5)


def last_of_each_key(records: list[Record]) -> list[Record]:
    return sorted(record for record in {record.key: record for record in records}.values() if record.value)


def check_records(found: list[Record], committed: list[Record]) -> None:
    """Values are unique in a partition. A client does not learn the offset of each."""
    offsets = {(record.partition, record.value): record.offset for record in committed}
    counts = Counter((record.partition, record.value) for record in found)
    expect(list(offsets.keys() - counts.keys())[:3], [], "lost records")
    expect(list(counts - Counter(offsets.keys()))[:3], [], "doubled, aborted or deleted records")
    expect([it for it in found if offsets[it.partition, it.value] not in (None, it.offset)][:3], [], "records at other offsets")


def check_plants(found: list[Record], committed: list[Record]) -> None:
    plants = {"lost": found[1:], "doubled": found + found[:1], "other offsets": [it._replace(offset=it.offset + 1) for it in found]}
    for complaint, planted in plants.items():
        detects(partial(check_records, planted, committed), complaint)()


class Ledger:
    """The writers, and what they have committed. Each writes a plain unit and a transaction in turn, and aborts every third."""

    def __init__(self) -> None:
        self.records: dict[str, list[Record]] = {topic: [] for topic in [*STREAMS, TABLE]}
        self.group_offsets: dict[int, int] = {}
        self.rounds = dict.fromkeys(self.records, 0)
        self.is_stopping = threading.Event()

    def numbers(self, topic: str) -> Iterator[int]:
        while not self.is_stopping.wait(0.2):
            yield self.rounds[topic]
            self.rounds[topic] += 1

    def write_stream(self, bootstrap: str, topic: str) -> None:
        program = Program(topic, bootstrap)
        with program.process:
            for number in self.numbers(topic):
                partition, is_committed = number // 2 % PARTITIONS, number % 3 != 1
                offset = int(program.carry_out("produce", f"plain-{number}", partition))
                self.records[topic].append(Record(partition, offset, None, f"plain-{number}"))
                program.carry_out("begin", topic, f"transactional-{number}", "0,1,2", GROUP, number)
                program.carry_out("commit" if is_committed else "abort", topic)
                if is_committed:
                    self.records[topic] += [Record(index, None, None, f"transactional-{number}") for index in range(PARTITIONS)]
                if is_committed and topic == "java":
                    self.group_offsets = dict.fromkeys(range(PARTITIONS), number)
            program.process.kill()

    def write_table(self, bootstrap: str, batch_records: int) -> None:
        """The keys drift, so that a late record cannot hide the loss of an early one."""
        plain, transactional, chance = new_producer(bootstrap), new_producer(bootstrap, TABLE), random.Random(SEED)

        def write_unit(producer, number: int, kind: str) -> list[Record]:
            keys = [f"{number % PARTITIONS}/{number // 6 + step}" for step in chance.sample(range(5), batch_records)]
            values = {key: f"<{kind} {number} of {key}>" if chance.random() < 0.8 else None for key in keys}
            return write(producer, TABLE, values, number % PARTITIONS)

        for number in self.numbers(TABLE):
            self.records[TABLE] += write_unit(plain, number, "plain")
            transactional.begin_transaction()
            records = write_unit(transactional, number, "transactional")
            if number // PARTITIONS % 3 == 1:
                transactional.abort_transaction()
            else:
                transactional.commit_transaction()
                self.records[TABLE] += records

    @contextmanager
    def writing(self, bootstrap: str, batch_records: int) -> Iterator[Callable[[int], None]]:
        """Yields a function that waits for further rounds of every writer."""

        def work(count: int) -> None:
            goals = {topic: rounds + count for topic, rounds in self.rounds.items()}
            eventually(lambda: any(it.done() for it in writers) or expect([it for it in goals if self.rounds[it] < goals[it]], [], "stuck"))

        self.is_stopping.clear()
        threads = ThreadPoolExecutor()
        writers = [threads.submit(self.write_stream, bootstrap, topic) for topic in STREAMS]
        writers.append(threads.submit(self.write_table, bootstrap, batch_records))
        try:
            yield work
        finally:
            self.is_stopping.set()
        for writer in writers:
            writer.result()

    def committed(self, topic: str) -> list[Record]:
        return last_of_each_key(self.records[topic]) if topic == TABLE else self.records[topic]

    def audit(self, cluster: ReplicatedCluster) -> dict[str, list[Record]]:
        found = {topic: read_committed(cluster.bootstrap(), topic, PARTITIONS) for topic in self.records}
        found[TABLE] = last_of_each_key(found[TABLE])
        for topic, records in found.items():
            check_records(records, self.committed(topic))
        offsets = eventually(lambda: ask.committed_offsets(cluster.coordinator(ask.GROUP, GROUP), GROUP))
        expect(offsets, self.group_offsets, "the group's offsets")
        return found


def check_compacted(cluster: ReplicatedCluster) -> None:
    assert [it.offset for it in read_committed(cluster.bootstrap(), TABLE)[:3]] > [0, 1, 2], "the table has no gap"


def check_replicas(ottla: ReplicatedCluster, table: list[Record]) -> None:
    """Replicas compact at different times, so those of the table need only hold each key's last value."""
    ottla.wait_until_replicas_equal(STREAMS)
    for node, partition in itertools.product(ottla.nodes, range(PARTITIONS)):
        records = [record for record in table if record.partition == partition]
        log = b"".join(eventually(partial(read_replica, node, TABLE, partition, records[-1].offset + 1 if records else 0)))
        expect([record for record in records if record.value.encode() not in log][:3], [], f"records that {node} lacks")


def follow_under_kills(link: Link, victims: list[ReplicatedCluster | None], work: Callable[[int], None]) -> None:
    """`None` stands for the tool. A node stays down until the next kill, and its cluster is whole before it loses another."""
    chance, down = random.Random(SEED), []
    with ExitStack() as runs:
        run = runs.enter_context(link.start("--follow"))
        run.wait_for("lag")
        for cluster in victims:
            time.sleep(chance.uniform(0, 1.2))
            run.check_running()
            if cluster:
                start(*down)
                cluster.wait_until_whole()
                work(1)
                down = [cluster.leader_of(chance.choice([*STREAMS, TABLE]), chance.randrange(PARTITIONS))]
                down[0].kill()
            else:
                run.kill()
                run = runs.enter_context(link.start("--follow"))
                while down:
                    down.pop().launch()
        start(*down)
        for cluster in set(victims) - {None}:
            cluster.wait_until_whole()
        work(3)
        eventually(lambda: run.check_running() or expect([it for it in link.closed().values() if it["lag"] is None], []), pause_seconds=0.5)
        expect_words(link.run("--verify"), "Verified 4 topics")


def move(kafka_count: int, tool_kills: int, ottla_kills: int, kafka_kills: int) -> None:
    ledger = Ledger()
    with KafkaCluster(kafka_count) as kafka, ReplicatedCluster(REPLICATED) as ottla:
        link = Link(kafka.start().bootstrap(), ottla.start().bootstrap())
        replicas = [[(first + step) % kafka_count + 1 for step in range(kafka_count)] for first in range(PARTITIONS)]
        for topic, settings in {"java": {"compression.type": "zstd"}, "librdkafka": {}, "idle": {}, TABLE: COMPACTED}.items():
            kafka.create(topic, replicas, settings)
        victims = [None] * tool_kills + [ottla] * ottla_kills + [kafka] * kafka_kills
        random.Random(SEED).shuffle(victims)
        with timed(f"{len(victims)} kills of seed {SEED}"), ledger.writing(link.source, batch_records=3) as work:
            work(9)
            eventually(partial(check_compacted, kafka), pause_seconds=0.5)
            follow_under_kills(link, victims, work)
            work(2)
        # A commit does not wait for its markers.
        original = eventually(partial(ledger.audit, kafka))
        for topic, records in original.items():
            check_plants(records, ledger.committed(topic))
        expect_words(link.run("--cut-over"), "Adopted 3 transactional ids", "Opened 4 topics")
        assert ledger.audit(ottla) == original, "Ottla has transactional records at other offsets than Kafka"
        expect_words(link.run("--verify"), "Verified 4 topics", "lag of 0")
        check_replicas(ottla, original[TABLE])
        note(f"         {sum(map(len, ledger.records.values()))} committed records were moved")
        with timed("the way back"):
            go_back(ledger, ottla, kafka)
        ottla.check_no_panic()


def go_back(ledger: Ledger, ottla: ReplicatedCluster, kafka: KafkaCluster) -> None:
    """The way back stops at a batch that compaction has thinned, so each now has one record."""
    with ExitStack() as runs:
        with ledger.writing(ottla.bootstrap(), batch_records=1) as work:
            work(7)
            run = runs.enter_context(Link(ottla.bootstrap(), kafka.bootstrap()).start("--back"))
            work(4)
        original = eventually(partial(ledger.audit, ottla))
        returned = eventually(lambda: run.check_running() or ledger.audit(kafka), pause_seconds=0.5)
        assert returned == original, "Kafka has transactional records at other offsets than Ottla"
