"""A tiered topic with more than ten times its local retention, and the tests that hold on any store."""

import contextlib
import logging.handlers
import os
import random
import subprocess
import tempfile
import time
from functools import cache
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from local_broker import Broker, binary
from programs import KafkaTools
from verdicts import PATIENCE_SECONDS, Shared, check, eventually, expect, wait_until

TOPIC = "history"
MIB = 1 << 20
PACE = {
    "remote.log.manager.task.interval.ms": 100,
    "remote.log.manager.task.retry.backoff.max.ms": 500,
    "group.initial.rebalance.delay.ms": 0,
    "group.share.heartbeat.interval.ms": 500,
    "group.share.min.heartbeat.interval.ms": 500,
}
kafka_tools = cache(KafkaTools)


def new_directory() -> Path:
    return Path(tempfile.mkdtemp(dir=os.environ["WORK"])).resolve()


def options(settings: dict) -> list[str]:
    return [f"--set={key}={value}" for key, value in settings.items()]


def expect_refusal(settings: dict, advice: str) -> str:
    """Returns the log of the node that has not started."""
    command = [binary(), "--ephemeral", "--port=0", *options(settings)]
    result = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_SECONDS)
    assert result.returncode == 1 and advice in result.stderr.splitlines()[-1], f"exit code {result.returncode}: {result.stderr}"
    return result.stderr


def expect_records(actual: list, expected: list) -> None:
    index = next((index for index, (one, other) in enumerate(zip(actual, expected, strict=False)) if one != other), None)
    assert actual == expected, f"the records differ: {len(actual)} for {len(expected)}, first at index {index}"


def fields(message) -> tuple[int, int, str]:
    assert not message.error(), message.error()
    return message.offset(), message.timestamp()[1], message.value().decode()


class History(contextlib.ExitStack):
    """A store has its `settings`, and an `outage` for a `with`. `committed` has the `fields` of what consumers must get."""

    def __init__(self, store, *arguments: str) -> None:
        super().__init__()
        self.store, self.data, self.committed = store, new_directory(), []
        self.arguments = [f"--data-dir={self.data}", *options(PACE | store.settings), *arguments]
        self.broker = self.enter_context(Broker(*self.arguments))
        configs = ["remote.storage.enable=true", f"segment.bytes={MIB}", f"local.retention.bytes={MIB}"]
        self.broker.tool("topics", "--create", "--topic", TOPIC, "--replica-assignment=1", *(f"--config={it}" for it in configs))
        self.write(rounds=6)
        self.wait_for_eviction()

    def write(self, rounds: int) -> None:
        """Each round interleaves a committed and an aborted MiB. A third, aborted transaction reaches from the bucket to the disk."""
        producers = [Producer({"bootstrap.servers": self.broker.bootstrap, "transactional.id": name}) for name in "abc"]
        committer, aborter, laggard = producers
        for producer in producers:
            producer.list_topics(TOPIC, PATIENCE_SECONDS)
            producer.init_transactions(PATIENCE_SECONDS)
        laggard.begin_transaction()
        for number in range(rounds):
            committer.begin_transaction()
            aborter.begin_transaction()
            for _ in range(4):
                self.send(aborter, 64)
                # These times lie ahead, so that no lookup finds a marker or an aborted record.
                self.committed += self.send(committer, 64, self.committed[-1][1] if self.committed else int(time.time() + 3000) * 1000)
                self.send(laggard, int(number >= rounds // 2))
            aborter.abort_transaction(PATIENCE_SECONDS)
            committer.commit_transaction(PATIENCE_SECONDS)
        laggard.abort_transaction(PATIENCE_SECONDS)

    def send(self, producer: Producer, count: int, after_ms: int = 0) -> list:
        messages = []
        for number in range(1, count + 1):
            timestamp = after_ms + number if after_ms else 0
            producer.produce(TOPIC, random.randbytes(2048).hex(), timestamp=timestamp, on_delivery=lambda _, it: messages.append(it))
        expect(producer.flush(PATIENCE_SECONDS), 0, "unsent records")
        return [fields(message) for message in messages]

    def local_bytes(self, node: str = "**") -> int:
        return eventually(lambda: sum(path.stat().st_size for path in self.data.glob(f"{node}/{TOPIC}-0/*.log")))

    def wait_for_eviction(self) -> None:
        wait_until(lambda: 0 < self.local_bytes() <= 2 * MIB, "only the tail is on the disk")

    def kill_and_restart(self) -> None:
        self.broker.kill()
        self.broker = self.enter_context(Broker(*self.arguments))

    def consumer(self, offset: int = OFFSET_BEGINNING, **settings) -> Consumer:
        """It reads committed records, fetches little ahead, and fails if it loses its position."""
        settings |= {"group.id": "unused", "enable.auto.commit": False, "auto.offset.reset": "error", "check.crcs": True}
        consumer = Consumer({"bootstrap.servers": self.broker.bootstrap, "queued.min.messages": 1, "fetch.queue.backoff.ms": 5} | settings)
        consumer.assign([TopicPartition(TOPIC, 0, offset)])
        return consumer

    def read_to_end(self, consumer: Consumer) -> list:
        records = []
        while not records or records[-1][0] < self.committed[-1][0]:
            records.append(next_record(consumer))
        return records

    def read_with_java(self, tool: str, *words: str) -> list[str]:
        common = ["--bootstrap-server", self.broker.bootstrap, "--topic", TOPIC, "--max-messages", str(len(self.committed))]
        outcome = kafka_tools().start([tool, *common, *words], b"").wait()
        expect(outcome.code, 0, f"the exit code after `{outcome.stderr[-300:]}`")
        return outcome.stdout.split()


def next_record(consumer: Consumer) -> tuple[int, int, str]:
    return fields(wait_until(lambda: consumer.poll(1), "a record arrives"))


def librdkafka_reads_what_was_committed(history: History) -> None:
    with history.consumer() as consumer:
        expect_records(history.read_to_end(consumer), history.committed)


def java_reads_what_was_committed(history: History) -> None:
    values = history.read_with_java("console-consumer", "--from-beginning", "--isolation-level=read_committed")
    expect_records(values, [value for *_, value in history.committed])


def records_are_found_by_time(history: History) -> None:
    with history.consumer() as consumer:
        for record in history.committed[::-150]:
            consumer.assign(consumer.offsets_for_times([TopicPartition(TOPIC, 0, record[1])], PATIENCE_SECONDS))
            expect_records([next_record(consumer)], [record])


def a_share_group_gets_what_was_committed(history: History) -> None:
    configs = "share.auto.offset.reset=earliest,share.isolation.level=read_committed"
    history.broker.tool("configs", "--alter", "--group", "workers", "--add-config", configs)
    values = history.read_with_java("console-share-consumer", "--group=workers")
    expect_records(sorted(values), sorted(value for *_, value in history.committed))


def the_history_survives_a_kill(history: History) -> None:
    history.write(rounds=1)
    history.kill_and_restart()
    history.wait_for_eviction()
    librdkafka_reads_what_was_committed(history)


def a_consumer_keeps_its_position_in_an_outage(history: History) -> None:
    logger, log = logging.Logger("librdkafka"), logging.handlers.BufferingHandler(MIB)
    logger.addHandler(log)
    with history.consumer(logger=logger, debug="fetch") as consumer:
        records = [next_record(consumer)]

        def has_met_the_outage() -> bool:
            records.extend(map(fields, consumer.consume(1000, 0.1)))
            return any("Broker: Disk error" in line.getMessage() for line in log.buffer)

        with history.store.outage():
            wait_until(has_met_the_outage, "the consumer has got KAFKA_STORAGE_ERROR")
        expect_records(records + history.read_to_end(consumer), history.committed)


def restarts_writes_and_local_reads_go_on_in_an_outage(history: History) -> None:
    count = len(history.committed)
    with history.store.outage():
        history.kill_and_restart()
        history.write(rounds=2)
        with history.consumer(history.committed[count][0]) as consumer:
            expect_records(history.read_to_end(consumer), history.committed[count:])
    history.wait_for_eviction()
    librdkafka_reads_what_was_committed(history)


READS = [
    librdkafka_reads_what_was_committed,
    java_reads_what_was_committed,
    records_are_found_by_time,
    a_share_group_gets_what_was_committed,
    the_history_survives_a_kill,
]
OUTAGES = [a_consumer_keeps_its_position_in_an_outage, restarts_writes_and_local_reads_go_on_in_an_outage]


def check_from_cold(tests: list, shared: Shared, prefix: str = "") -> None:
    """A restart empties the cache, so that each test has to read from the store."""

    def restart_and_run(test, history: History) -> None:
        history.kill_and_restart()
        test(history)

    for test in tests:
        check(prefix + test.__name__, restart_and_run, test, shared)
