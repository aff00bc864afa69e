"""A broker under `--test`, and the three clients. Every process here ends when its stdin does."""

import os
import select
import subprocess
import sys
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from local_broker import KitBroker
from verdicts import PATIENCE_SECONDS, expect

WORK = Path(os.environ["WORK"])
JAVA = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
JAVA_LIBS = f"{os.environ['OTTLA_CACHE']}/java-client-{os.environ['JAVA_CLIENT_NEW']}/libs/*"
COMMANDS = {
    "java": [*JAVA, "-cp", f"{os.environ['CLIENTS']}:{JAVA_LIBS}", "Client"],
    "librdkafka": [sys.executable, "-B", Path(__file__).parent / "clients/client.py"],
    "franz-go": [f"{os.environ['CLIENTS']}/client"],
}
SMALL_INTERNAL_TOPICS = {"offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1}


class Process:
    def __init__(self, name: str, command: list) -> None:
        with open(WORK / f"{name}.log", "a") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, bufsize=0, cwd=WORK)

    def read_line(self) -> str:
        if not select.select([self.process.stdout], [], [], PATIENCE_SECONDS)[0]:
            self.process.kill()
        line = self.process.stdout.readline().decode()
        assert line, "the process has ended, or did not answer in time"
        return line.strip()

    def __enter__(self):
        return self

    def __exit__(self, *_) -> None:
        self.process.stdin.close()
        self.process.wait(PATIENCE_SECONDS)


class Client(Process):
    """See clients/client.py for the verbs."""

    def __init__(self, name: str) -> None:
        super().__init__(name, COMMANDS[name])
        self.name = name

    def run(self, verb: str, broker: Broker, name: str, count: int) -> str:
        self.process.stdin.write(f"{verb} {broker.bootstrap} {name} {count}\n".encode())
        return self.read_line()


class Broker(KitBroker):
    def __init__(self, node_count: int, settings: dict | None = None, **options: object) -> None:
        options.setdefault("brokers", node_count if node_count > 1 else None)
        super().__init__(settings=SMALL_INTERNAL_TOPICS | (settings or {}), **options)
        self.node_count = node_count
        self.address = self.addresses[0]

    def call(self, route: str, **fields: object) -> dict:
        status, answer = self.post(f"test/{route}", fields)
        expect(status, 200, f"{route} answers {answer}")
        return answer

    def hits(self, fault: int, count: int) -> list[dict]:
        """Waits until exactly `count` requests have met the rule."""
        entries = self.call("requests", fault=fault, min=count, wait_ms=PATIENCE_SECONDS * 1000)["requests"]
        expect(len(entries), count, "requests that met the rule")
        return entries

    def create_topic(self, name: str) -> None:
        admin = AdminClient({"bootstrap.servers": self.bootstrap})
        admin.create_topics([NewTopic(name, 1, self.node_count)])[name].result(PATIENCE_SECONDS)

    def values(self, topic: str) -> list[int]:
        """All committed records of the topic."""
        consumer = self.consumer(topic)
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        values = []
        while not (message := consumer.poll(PATIENCE_SECONDS)).error():
            values.append(int(message.value()))
        consumer.close()
        expect(message.error().name(), "_PARTITION_EOF", "the end of the topic")
        return values

    def committed(self, name: str) -> int | None:
        consumer = self.consumer(name)
        offset = consumer.committed([TopicPartition(name, 0)], PATIENCE_SECONDS)[0].offset
        consumer.close()
        return offset if offset >= 0 else None

    def consumer(self, group: str) -> Consumer:
        settings = {"enable.partition.eof": True, "enable.auto.commit": False, "fetch.wait.max.ms": 10}
        return Consumer({"bootstrap.servers": self.bootstrap, "group.id": group, **settings})
