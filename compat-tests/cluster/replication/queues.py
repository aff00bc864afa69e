"""The clients of `load`, and beside them a share group of franz-go that works through their topic."""

import base64
import subprocess
import threading
from collections import Counter
from functools import partial

import ask
from deliveries import QueueHistory
from history import END_MARK
from load import COMMANDS, SPREAD, TOPIC, Load
from replicas import SHARE_STATE_TOPIC, Broker, ReplicatedCluster
from runner import PATIENCE_SECONDS, eventually, expect
from wire import call

GROUP, LETTERS_TOPIC = "workers", "dlq.history"
SHARE_KEY_TYPE, GROUP_RESOURCE = 2, 32
PARTITIONS = range(len(SPREAD))
# Snapshots are written and the state's log is cut while the faults strike.
QUEUE_SETTINGS = {
    "share.coordinator.state.topic.num.partitions": 3,
    "share.coordinator.snapshot.update.records.per.snapshot": 20,
    "share.coordinator.state.topic.prune.interval.ms": 10_000,
    "group.share.min.record.lock.duration.ms": 1000,
    "group.share.max.delivery.count.limit": 25,
}
# Locks expire during the longer faults, but no record uses up its deliveries.
GROUP_CONFIGS = {
    "share.auto.offset.reset": "earliest",
    "share.isolation.level": "read_committed",
    "share.record.lock.duration.ms": "4000",
    "share.delivery.count.limit": "25",
    "errors.deadletterqueue.topic.name": LETTERS_TOPIC,
    "errors.deadletterqueue.copy.record.enable": "true",
}


def topic_id(cluster: ReplicatedCluster) -> bytes:
    return ask.metadata(cluster.nodes[0].external, [TOPIC]).topics[0].topic_id


def share_coordinator(cluster: ReplicatedCluster, partition: int) -> Broker:
    encoded_id = base64.urlsafe_b64encode(topic_id(cluster)).decode().rstrip("=")
    return cluster.coordinator(SHARE_KEY_TYPE, f"{GROUP}:{encoded_id}:{partition}")


class QueueLoad(Load):
    """The cluster needs `QUEUE_SETTINGS`. An audit stops the workers."""

    history_type = QueueHistory
    topics = [*Load.topics, SHARE_STATE_TOPIC, LETTERS_TOPIC]

    def __init__(self, cluster: ReplicatedCluster) -> None:
        super().__init__(cluster)
        eventually(self.configure_group)
        # Every broker that knows this topic has the group's configs too. Its leaders differ from those of the records.
        cluster.create(LETTERS_TOPIC, SPREAD[1:] + SPREAD[:1], {"errors.deadletterqueue.group.enable": "true"})
        self.start_workers()

    def __exit__(self, *_) -> None:
        super().__exit__()
        self.workers.kill()
        self.workers.wait()

    def configure_group(self) -> None:
        configs = [{"name": name, "value": value} for name, value in GROUP_CONFIGS.items()]
        resource = {"resource_type": GROUP_RESOURCE, "resource_name": GROUP, "configs": configs}
        (result,) = call(self.cluster.nodes[0].external, "IncrementalAlterConfigs", 1, resources=[resource]).responses
        expect(result.error_code, 0, f"IncrementalAlterConfigs ({result.error_message})")

    def start_workers(self, brokers: list[Broker] | None = None) -> None:
        self.workers: subprocess.Popen = self.launch(GROUP, [*COMMANDS["franz-go"], self.cluster.bootstrap(brokers), TOPIC, GROUP])
        self.listener = threading.Thread(target=self.listen, args=[self.workers], daemon=True)
        self.listener.start()

    def stop_workers(self) -> None:
        """They leave their group, and the history has all that they did."""
        self.workers.stdin.close()
        expect(self.workers.wait(PATIENCE_SECONDS), 0, "the exit code of the workers")
        self.listener.join()

    def work(self) -> None:
        """Also waits until another record of each partition is finished."""

        def count() -> Counter[int]:
            with self.lock:
                return Counter(partition for partition, _ in self.history.finished)

        before = count()
        super().work()
        eventually(lambda: expect(PARTITIONS - (count() - before).keys(), set(), "partitions whose queue is stuck"))

    def check_drained(self, ends: list[int]) -> None:
        groups = [{"group_id": GROUP, "topics": [{"topic_name": TOPIC, "partitions": PARTITIONS}]}]
        (group,) = call(self.cluster.coordinator(ask.GROUP, GROUP).external, "DescribeShareGroupOffsets", 1, groups=groups).groups
        starts = {one.partition_index: one.start_offset for topic in group.topics for one in topic.partitions}
        is_drained = all(starts.get(partition, -1) > end for partition, end in enumerate(ends))
        assert is_drained, f"the share group stays at {starts}, and does not pass {ends}"

    def record_letters(self) -> None:
        ends = [eventually(partial(self.mark_end, partition, LETTERS_TOPIC)) for partition in PARTITIONS]
        for letter in self.read_messages(LETTERS_TOPIC, ends):
            headers, value = dict(letter.headers() or []), (letter.value() or b"nothing").decode()
            if headers or value != END_MARK:
                self.record(f"letter {int(headers['__dlq.errors.partition'])} {int(headers['__dlq.errors.offset'])} {value}")

    def wait_for_readers(self, ends: list[int]) -> None:
        super().wait_for_readers(ends)
        eventually(lambda: self.check_drained(ends))
        self.stop_workers()
        for partition, end in enumerate(ends):
            self.record(f"passed {partition} {end + 1}")
        self.record_letters()

    def counts(self) -> dict[str, int]:
        return super().counts() | {
            "deliveries to the share group": len(self.history.deliveries),
            "records finished": len(self.history.finished),
            "dead letters": len(self.history.letters),
        }
