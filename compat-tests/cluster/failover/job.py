"""A running job of `jobs/`, with the writer of its input and the readers that check its output.

The input of each key is 1, 2, 3 and so on, so its committed output must be 1, 3, 6 and so on. A record that is lost,
repeated or reordered anywhere, in the job's state too, changes the next sum."""

import itertools
import os
import subprocess
import threading
import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

from network import WORK
from nodes import JAVA
from runner import eventually

PARTITIONS = 3
KEYS = [f"key-{number}" for number in range(24)]
NUMBERS = itertools.count(1)


def new_name(framework: str) -> str:
    return f"{framework.lower()}-{next(NUMBERS)}"


class Writer(threading.Thread):
    def __init__(self, bootstrap: str, topic: str) -> None:
        super().__init__(daemon=True)
        self.producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "max.in.flight": 1})
        self.topic, self.number, self.is_stopped = topic, 0, False
        self.errors: list[object] = []

    def run(self) -> None:
        while not self.is_stopped:
            self.number += 1
            for key in KEYS:
                self.producer.produce(self.topic, f"{key} {self.number}", key, on_delivery=self.on_delivery)
            self.producer.poll(0)
            time.sleep(0.1)

    def on_delivery(self, error: object, _) -> None:
        if error:
            self.errors.append(error)


class Reader:
    def __init__(self, bootstrap: str, topic: str) -> None:
        settings = {"group.id": "reader", "enable.auto.commit": False, "isolation.level": "read_committed"}
        self.consumer = Consumer({"bootstrap.servers": bootstrap, "auto.offset.reset": "error"} | settings)
        self.consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for index in range(PARTITIONS)])
        self.counts = dict.fromkeys(KEYS, 0)

    def check_reaches(self, number: int) -> None:
        """Waiting would not mend a wrong sum, so that raises an error that `eventually` does not wait out."""
        for record in self.consumer.consume(100_000, 0.2):
            if record.error():
                raise RuntimeError(f"the reader got {record.error()}")
            key, total = record.value().decode().split()
            count = self.counts[key] = self.counts[key] + 1
            if int(total) != (expected := count * (count + 1) // 2):
                place = f"offset {record.offset()} of {record.topic()}-{record.partition()}"
                raise RuntimeError(f"sum {count} of {key} is {total} instead of {expected}, at {place}")
        assert min(self.counts.values()) >= number, f"not all keys have {number} sums: {self.counts}"


class Job:
    """`name` is the job's group, and the prefix of its topics and transactional ids."""

    def __init__(self, framework: str, bootstrap: str, name: str) -> None:
        self.framework, self.bootstrap, self.name = framework, bootstrap, name
        self.directory = WORK / name
        self.directory.mkdir()
        jobs = os.environ["JOBS"]
        options = ["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", f"-Djava.io.tmpdir={self.directory}"]
        command = [*JAVA, *options, "-cp", f"{jobs}:{jobs}/{framework.lower()}/*", f"{framework}Job", bootstrap, name]
        with open(self.directory / "log", "wb") as log:
            self.process = subprocess.Popen(command, cwd=self.directory, stdout=log, stderr=log)
        self.writer, self.reader = Writer(bootstrap, f"{name}-in"), Reader(bootstrap, f"{name}-out")
        self.writer.start()

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
        self.writer.is_stopped = True
        self.reader.consumer.close()

    def fail_once(self) -> None:
        request = self.directory / "fail"
        request.touch()

        def check() -> None:
            assert not request.exists(), "the job has not failed"

        eventually(check)

    def wait_for_new_sums(self) -> None:
        """Waits until input that has not been written yet has come through."""
        number = self.writer.number + 1

        def check() -> None:
            if self.process.poll() is not None or self.writer.errors:
                raise RuntimeError(f"the job's exit code: {self.process.poll()}; not written: {self.writer.errors[:1]}")
            self.reader.check_reaches(number)

        eventually(check)

    def read_again(self) -> None:
        """What was read from earlier leaders must still be there, and what was aborted must still be hidden."""
        reader = Reader(self.bootstrap, f"{self.name}-out")
        eventually(lambda: reader.check_reaches(min(self.reader.counts.values())))
        reader.consumer.close()
