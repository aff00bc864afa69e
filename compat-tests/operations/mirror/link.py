"""The mirror tool between two addresses, and the clients that write and read on either side."""

import itertools
import json
import signal
import subprocess
from contextlib import closing
from dataclasses import dataclass
from typing import NamedTuple

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition

from local_broker import binary
from network import WORK
from runner import PATIENCE_SECONDS, eventually, expect

NUMBERS = itertools.count(1)
CLIENT = {"reconnect.backoff.max.ms": 200, "log_level": 2}


def expect_words(text: str, *phrases: str) -> None:
    for phrase in phrases:
        assert phrase in text, f"`{phrase}` is not in: {text[-1500:]}"


class Run:
    """One process of the tool. The end of a `with` kills it."""

    def __init__(self, words: list[str]) -> None:
        self.log = WORK / f"mirror-{next(NUMBERS)}.log"
        with open(self.log, "w") as log:
            self.process = subprocess.Popen([binary(), "tools", "mirror", *words], stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def __enter__(self) -> Run:
        return self

    def __exit__(self, *_) -> None:
        self.kill()

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def finish(self, code: int = 0) -> str:
        with self:
            self.process.wait(3 * PATIENCE_SECONDS)
        output = self.log.read_text()
        expect(self.process.returncode, code, f"the exit code of {self.process.args[3:]} after `{output[-1500:]}`")
        return output

    def interrupt(self) -> str:
        self.process.send_signal(signal.SIGINT)
        return self.finish(128 + signal.SIGINT)

    def check_running(self) -> None:
        """Waiting would not help, so this raises an error that `eventually` does not wait out."""
        if self.process.poll() is not None:
            raise RuntimeError(f"the tool exited with {self.process.returncode}: {self.log.read_text()[-1500:]}")

    def wait_for(self, *phrases: str) -> None:
        eventually(lambda: self.check_running() or expect_words(self.log.read_text(), *phrases))


@dataclass(frozen=True)
class Link:
    source: str | None
    target: str

    def start(self, *words: str) -> Run:
        return Run([*words, "--bootstrap-server", self.target, *(["--source", self.source] if self.source else [])])

    def run(self, *words: str) -> str:
        return self.start(*words).finish()

    def refusal(self, *words: str) -> str:
        return self.start(*words).finish(1)

    def closed(self) -> dict[str, dict]:
        rows = json.loads(Link(None, self.target).run("--describe", "--json").splitlines()[-1])
        return {f"{row['topic']}-{row['partition']}": row for row in rows}

    def wait_for_failure(self, partition: str, reason: str) -> None:
        def check() -> None:
            row = self.closed().get(partition, {})
            expect((row.get("state"), row.get("lag")), ("FAILED", None), f"the state and lag of {partition}")
            expect_words(row["reason"], reason)

        eventually(check, pause_seconds=0.5)


class Record(NamedTuple):
    partition: int
    offset: int | None
    key: str | None
    value: str | None


def read_committed(bootstrap: str, topic: str, partition_count: int = 1) -> list[Record]:
    settings = {"group.id": "audit", "enable.auto.commit": False, "enable.partition.eof": True, "fetch.wait.max.ms": 10, "check.crcs": True}
    found, unfinished = [], set(range(partition_count))

    def read() -> None:
        for message in consumer.consume(10_000, 0.02):
            if not message.error():
                texts = (part and part.decode() for part in (message.key(), message.value()))
                found.append(Record(message.partition(), message.offset(), *texts))
            elif message.error().code() == KafkaError._PARTITION_EOF:
                unfinished.discard(message.partition())
        expect(unfinished, set(), f"partitions of {topic} that cannot be read to the end")

    with closing(Consumer(CLIENT | settings | {"bootstrap.servers": bootstrap})) as consumer:
        consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in unfinished])
        eventually(read)
    return sorted(found, key=lambda record: record.partition)


def new_producer(bootstrap: str, transactional_id: str | None = None, codec: str = "none") -> Producer:
    own = {"transactional.id": transactional_id, "transaction.timeout.ms": 900_000} if transactional_id else {"enable.idempotence": True}
    producer = Producer(CLIENT | own | {"bootstrap.servers": bootstrap, "compression.type": codec})
    if transactional_id:
        producer.init_transactions(PATIENCE_SECONDS)
    return producer


def write(producer: Producer, topic: str, values: dict[str, str | None], partition: int = 0) -> list[Record]:
    reports = []
    for key, value in values.items():
        producer.produce(topic, value, key, partition=partition, on_delivery=lambda _, message: reports.append(message))
    producer.flush(PATIENCE_SECONDS)
    expect([message.error() for message in reports], [None] * len(values), f"the errors of writing to {topic}")
    return [Record(partition, message.offset(), key, values[key]) for message, key in zip(reports, values, strict=True)]
