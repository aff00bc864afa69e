"""The writers and readers of three client libraries on one topic, their history, and its audit."""

import itertools
import os
import re
import struct
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, Message, TopicPartition

import ask
from history import History, Logs, is_transactional, writer_of
from nodes import JAVA
from replicas import INTERNAL_TOPICS, ReplicatedCluster, read_replica
from runner import PATIENCE_SECONDS, eventually, expect, note
from wire import call
from workload import JAVA_CLIENT

TOPIC = "history"
SPREAD = [[1, 2, 3], [2, 3, 1], [3, 1, 2]]
PROGRAMS = os.environ["LOAD_PROGRAMS"]
COMMANDS = {
    "librdkafka": [sys.executable, Path(__file__).parent / "clients/librdkafka.py"],
    "java": [*JAVA, "-cp", f"{PROGRAMS}:{JAVA_CLIENT}", "Load"],
    "franz-go": [f"{PROGRAMS}/load"],
}
WRITERS = {f"{client}-{mode}" for client in COMMANDS for mode in ("plain", "idempotent", "transactional")}
READERS = [f"{client}-reader" for client in COMMANDS]
# The writers' pauses in milliseconds. They hurry only around the moment of a fault, to keep the suite cheap.
RESTING, HURRIED, STEADY = 0, 30, 1500
HURRY_SECONDS, MARK_SECONDS, PIPE_SECONDS = 0.15, 0.5, 10
# The base offset, the last offset's distance from it, and the producer epoch.
BATCH_HEADER = struct.Struct(">q15xi24xh")


class Load:
    history_type = History
    topics = [TOPIC, *INTERNAL_TOPICS]

    def __init__(self, cluster: ReplicatedCluster, replicas: list[list[int]] = SPREAD) -> None:
        self.cluster, self.history, self.lock = cluster, self.history_type(), threading.Lock()
        cluster.create(TOPIC, replicas, {"segment.ms": 30_000})
        self.directory = cluster.nodes[0].host.directory
        self.file = open(self.directory / "history", "w", buffering=1)
        self.resting: set[str] = set()
        self.successes: Counter[str] = Counter()
        self.pause_ms, self.is_closed = RESTING, False
        self.renumbered_count = 0
        self.processes = []
        for name, command in COMMANDS.items():
            self.processes.append(self.launch(name, [*command, cluster.bootstrap(), TOPIC]))
            threading.Thread(target=self.listen, args=[self.processes[-1]], daemon=True).start()
        threading.Thread(target=self.commit_marks, daemon=True).start()

    def __enter__(self) -> "Load":
        return self

    def __exit__(self, *_) -> None:
        self.is_closed = True
        for process in self.processes:
            process.kill()
            process.wait()

    def launch(self, name: str, command: list) -> subprocess.Popen:
        with open(self.directory / f"{name}.log", "ab") as log:
            return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)

    def listen(self, process: subprocess.Popen) -> None:
        for line in process.stdout:
            self.record(line.decode(errors="replace").strip())

    def record(self, event: str) -> None:
        verb, subject = (*event.split(), "", "")[:2]
        with self.lock:
            print(f"{time.time() % 86400:.3f} {event}", file=self.file)
            if verb == "resting":
                self.resting.add(subject)
                return
            self.history.add(event)
            if verb == "sent":
                self.resting.discard(writer_of(subject))
            elif verb == ("committed" if is_transactional(subject) else "acked"):
                self.successes[writer_of(subject)] += 1

    def commit_marks(self) -> None:
        """A reader's next commit would hide the loss of its last. So each of these groups commits only once."""
        for number in itertools.takewhile(lambda _: not self.is_closed, itertools.count()):
            time.sleep(MARK_SECONDS)
            group, nodes = f"mark-{number}", self.cluster.nodes[:]
            if self.pause_ms == RESTING:
                continue
            # The node may be down, or know no coordinator.
            with suppress(OSError, StopIteration):
                (found,) = ask.coordinators(nodes[number % len(nodes)].external, ask.GROUP, [group])
                coordinator = self.cluster.node(found.node_id)
                self.record(f"storing {group} 0 {number}")
                if ask.commit_offset(coordinator, group, TOPIC, number) == 0:
                    self.record(f"stored {group} 0 {number}")

    def set_pause(self, pause_ms: int) -> None:
        self.pause_ms = pause_ms
        for process in self.processes:
            os.write(process.stdin.fileno(), b"%d\n" % pause_ms)

    @contextmanager
    def hurrying(self) -> Iterator[None]:
        """Makes it likely that requests are under way when the body strikes."""
        self.set_pause(HURRIED)
        time.sleep(HURRY_SECONDS)
        yield
        self.set_pause(STEADY)

    def work(self) -> None:
        """Waits until every writer has had another record acknowledged, or another transaction committed."""

        def count() -> Counter[str]:
            with self.lock:
                return self.successes.copy()

        before = count()
        self.set_pause(STEADY)
        eventually(lambda: expect(WRITERS - (count() - before).keys(), set(), "writers that are stuck"))

    def fetch_offsets(self, are_marks_included: bool = False) -> None:
        """Only errors are waited out. The cluster must be whole, since a coordinator that is cut off may lag."""
        self.record("asking")
        keys = [key for key in self.history.stored_when_asked if are_marks_included or not key[0].startswith("mark-")]
        unanswered = {group for group, _ in keys}

        def fetch() -> None:
            for found in ask.coordinators(self.cluster.nodes[0].external, ask.GROUP, sorted(unanswered)):
                if found.error_code:
                    continue
                groups = [{"group_id": found.key, "topics": [{"name": TOPIC, "partition_indexes": [0, 1, 2]}]}]
                (answer,) = call((found.host, found.port), "OffsetFetch", 8, groups=groups, require_stable=True).groups
                partitions = [partition for topic in answer.topics for partition in topic.partitions]
                if not answer.error_code and not any(one.error_code for one in partitions):
                    unanswered.remove(found.key)
                    for one in partitions:
                        self.wait_for_attempt(found.key, one.partition_index, one.committed_offset)
                        self.record(f"fetched {found.key} {one.partition_index} {one.committed_offset}")
            expect(unanswered, set(), "groups whose offsets cannot be fetched")

        eventually(fetch)

    def wait_for_attempt(self, group: str, partition: int, offset: int) -> None:
        """A client announces a commit before it sends it, but that line may still be in its pipe."""
        deadline = time.monotonic() + PIPE_SECONDS
        while offset != -1 and time.monotonic() < deadline:
            with self.lock:
                if offset in self.history.attempted_offsets[group, partition]:
                    return
            time.sleep(0.01)

    def mark_end(self, partition: int, topic: str = TOPIC) -> int:
        response = ask.produce_response(self.cluster.leader_of(topic, partition).external, topic, partition)
        (result,) = response.responses[0].partition_responses
        expect(result.error_code, 0, f"Produce to {topic}-{partition}")
        return result.base_offset

    def read_messages(self, topic: str, ends: list[int]) -> list[Message]:
        """A transaction that hangs keeps this consumer from the ends."""
        settings = {"group.id": "audit", "enable.auto.commit": False, "check.crcs": True, "log_level": 3}
        consumer = Consumer(settings | {"bootstrap.servers": self.cluster.bootstrap()})
        consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in range(len(ends))])
        logs: list[dict[int, Message]] = [{} for _ in ends]
        deadline = time.monotonic() + PATIENCE_SECONDS
        while any(end not in log for end, log in zip(ends, logs)) and time.monotonic() < deadline:
            for message in consumer.consume(10_000, 0.1):
                if not message.error():
                    logs[message.partition()][message.offset()] = message
        consumer.close()
        expect([end in log for end, log in zip(ends, logs)], [True] * len(ends), f"the offsets {ends} of {topic} can be read")
        return [message for log in logs for message in log.values()]

    def read_logs(self, ends: list[int]) -> Logs:
        logs: Logs = [{} for _ in ends]
        for message in self.read_messages(TOPIC, ends):
            logs[message.partition()][message.offset()] = message.value().decode()
        expect([max(log, default=-1) for log in logs], ends, "the last offsets that can be read")
        return logs

    def record_epochs(self, partition: int, end: int) -> None:
        for batch in eventually(lambda: read_replica(self.cluster.leader_of(TOPIC, partition), TOPIC, partition, end)):
            base, delta, epoch = BATCH_HEADER.unpack_from(batch)
            for offset in range(base, base + delta + 1):
                if (partition, offset) not in self.history.epochs:
                    self.record(f"epoch {partition} {offset} {epoch}")

    def check_readers_reached(self, ends: list[int]) -> None:
        with self.lock:
            for group, (partition, end) in itertools.product(READERS, enumerate(ends)):
                reads = self.history.reads[group, partition]
                expect(reads[-1][0] if reads else -1, end, f"the position of {group} in partition {partition}")

    def wait_for_readers(self, ends: list[int]) -> None:
        eventually(lambda: self.check_readers_reached(ends))

    def check_history(self, logs: Logs) -> None:
        with self.lock:
            found = self.history.anomalies(logs)
            self.renumbered_count = len(self.history.renumbered(logs))
        assert not found, "; ".join(f"{len(cases)} × {kind}, such as {cases[:3]}" for kind, cases in found.items())

    def rest(self) -> None:
        self.set_pause(RESTING)
        eventually(lambda: expect(WRITERS - self.resting, set(), "writers that do not finish"))

    def end_writing(self) -> tuple[list[int], Logs]:
        """Returns the offset of each partition's end mark, and what the partitions hold."""
        self.rest()
        ends = [eventually(lambda: self.mark_end(partition)) for partition in range(3)]
        logs = self.read_logs(ends)
        for partition, end in enumerate(ends):
            self.record_epochs(partition, end)
        return ends, logs

    def audit(self) -> None:
        """Lets the writers rest. Then the history must have no anomaly, and all replicas the same bytes."""
        self.cluster.wait_until_whole()
        self.work()
        ends, logs = self.end_writing()
        self.fetch_offsets(are_marks_included=True)
        # An anomaly explains more than a reader that is stuck because of it, so it is looked for first.
        self.check_history(logs)
        self.wait_for_readers(ends)
        self.check_history(logs)
        self.cluster.wait_until_replicas_equal(self.topics)
        self.cluster.check_no_panic()

    def check_no_errors(self) -> None:
        # franz-go sends FindCoordinator to a random broker, and gives up if it draws the stopped one twice in a row.
        errors = [error for error in self.history.errors if not error.startswith("franz-go-transactional unable to dial")]
        expect(errors[:5], [], "errors that the clients did not retry")

    def counts(self) -> dict[str, int]:
        return {
            "records acknowledged": len(self.history.acked),
            "read": sum(map(len, self.history.reads.values())),
            "transactions committed": len(self.history.units["committed"]),
            "aborted": len(self.history.units["aborted"]),
            "offsets committed": sum(map(len, self.history.stored.values())),
        }

    def report_counts(self) -> None:
        with self.lock:
            counts = self.counts()
        summary = ", ".join(f"{count} {what}" for what, count in counts.items())
        note(f"           {summary}, {len(self.history.errors)} errors reported by clients")
        note(f"           {self.renumbered_count} records that librdkafka wrote again in a new epoch")
        for text, count in Counter(re.sub(r"\d+", "N", error)[:120] for error in self.history.errors).items():
            note(f"             {count} × {text}")
        assert all(counts.values()), f"the clients did too little: {summary}"
