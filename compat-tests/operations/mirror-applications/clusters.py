"""Both sides of a move, and the tool between them."""

import contextlib
import json
import os
import socket
import subprocess
import tempfile
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition
from local_broker import Broker, binary
from verdicts import PATIENCE_SECONDS, eventually, expect

WORK = Path(os.environ["WORK"])
JAVA = ["java", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]
PARTITIONS = range(2)
SETTINGS = {
    "auto.create.topics.enable": "false",
    "group.initial.rebalance.delay.ms": 0,
    "offsets.topic.num.partitions": 2,
    "offsets.topic.replication.factor": 1,
    "transaction.state.log.num.partitions": 2,
    "transaction.state.log.replication.factor": 1,
    "transaction.state.log.min.isr": 1,
}


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as server:
        return server.getsockname()[1]


def properties_file(settings):
    with tempfile.NamedTemporaryFile("w", suffix=".properties", dir=WORK, delete=False) as file:
        file.writelines(f"{key}={value}\n" for key, value in settings.items())
    return file.name


@contextlib.contextmanager
def background(name, *command):
    with open(WORK / f"{name}.log", "a") as log:
        words = ["setpriv", "--pdeathsig", "KILL", *command]
        with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=log, stderr=log, cwd=WORK) as process:
            try:
                yield process
            finally:
                process.kill()


def tool(*words, code=0):
    command = [binary(), "tools", *words]
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=2 * PATIENCE_SECONDS)
    with open(WORK / "tools.log", "a") as log:
        print("$", *words, f"\n{done.stdout}", file=log)
    expect(done.returncode, code, f"the exit code after `{done.stdout}`")
    return done.stdout


class Cluster:
    """The tests have all rights on the first listener. The mirror uses the second if it has a `login`."""

    def __init__(self, listeners, login=None):
        self.listeners, self.login = listeners, login or {}
        addresses = [listener.split("/")[-1] for listener in listeners.split(",")]
        self.bootstrap, self.mirror_address = addresses[0], addresses[1 if login else 0]

    def tool(self, name, *words):
        return tool(name, "--bootstrap-server", self.bootstrap, *words)

    def create(self, topic, *options):
        self.tool("topics", "--create", "--topic", topic, f"--partitions={len(PARTITIONS)}", *options)
        eventually(lambda: expect(len(self.tool("get-offsets", "--topic", topic).split()), len(PARTITIONS)))

    def producer(self, settings=None):
        return Producer({"bootstrap.servers": self.bootstrap, **(settings or {})})

    @contextlib.contextmanager
    def consumer(self, settings):
        """Its errors become failed assertions, so that `eventually` waits for a coordinator that is loading."""
        with contextlib.closing(Consumer({"bootstrap.servers": self.bootstrap, "enable.auto.commit": False, **settings})) as consumer:
            try:
                yield consumer
            except KafkaException as error:
                raise AssertionError(error) from error

    def read(self, topic, isolation="read_committed"):
        """Each record's partition, offset, timestamp, key and value."""
        records, ended = [], set()
        with self.consumer({"group.id": "reader", "isolation.level": isolation, "enable.partition.eof": True}) as consumer:
            consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in PARTITIONS])
            while len(ended) < len(PARTITIONS):
                message = consumer.poll(PATIENCE_SECONDS)
                assert message is not None, f"the end of {topic} was not reached"
                if message.error():
                    expect(message.error().code(), KafkaError._PARTITION_EOF, message.error().str())
                    ended.add(message.partition())
                else:
                    records.append((message.partition(), message.offset(), message.timestamp(), message.key(), message.value()))
        return sorted(records)


def send(producer, topic, numbers):
    errors = []
    for number in numbers:
        producer.produce(topic, f"{number} 1", partition=number % len(PARTITIONS), on_delivery=lambda error, _: errors.append(error))
    producer.flush(PATIENCE_SECONDS)
    expect(errors, [None] * len(numbers), "the errors of the records")


@contextlib.contextmanager
def start_ottla(settings=None, *arguments):
    settings = SETTINGS | (settings or {})
    with Broker(*(f"--set={key}={value}" for key, value in settings.items()), *arguments) as broker:
        yield Cluster(settings.get("listeners", broker.bootstrap))


@contextlib.contextmanager
def start_kafka(release, settings=None):
    """The sessions are long, or Kafka would lose its own on a busy machine."""
    name, quorum_port = f"kafka-{release}", free_port()
    java = [*JAVA, "-cp", f"{os.environ['OTTLA_CACHE']}/{name}/libs/*"]
    settings = SETTINGS | {"listeners": f"PLAINTEXT://127.0.0.1:{free_port()}", "log.dirs": WORK / name} | (settings or {})
    settings |= {"advertised.listeners": settings["listeners"], "log.cleaner.dedupe.buffer.size": 2**21}
    with contextlib.ExitStack() as stack:
        if release.startswith("2."):
            keeper = {"dataDir": WORK / "zookeeper", "clientPortAddress": "127.0.0.1", "clientPort": quorum_port, "tickTime": 30_000}
            config = properties_file(keeper | {"admin.enableServer": "false"})
            stack.enter_context(background("zookeeper", *java, "org.apache.zookeeper.server.ZooKeeperServerMain", config))
            settings |= {"zookeeper.connect": f"127.0.0.1:{quorum_port}", "zookeeper.session.timeout.ms": 600_000}
        else:
            settings["listeners"] += f",CONTROLLER://127.0.0.1:{quorum_port}"
            settings |= {"process.roles": "broker,controller", "node.id": 1, "broker.session.timeout.ms": 600_000}
            settings |= {"controller.listener.names": "CONTROLLER", "controller.quorum.voters": f"1@127.0.0.1:{quorum_port}"}
            formatting = ["kafka.tools.StorageTool", "format", "-c", properties_file(settings), "-t", "a2Fma2EtdG8tYmUtbW92ZQ"]
            with background(name, *java, *formatting) as process:
                expect(process.wait(PATIENCE_SECONDS), 0, "the exit code of the formatting")
        process = stack.enter_context(background(name, *java, "kafka.Kafka", properties_file(settings)))
        kafka = Cluster(settings["listeners"])
        eventually(lambda: process.poll() is None and kafka.tool("topics", "--list"), pause_seconds=1)
        assert process.poll() is None, f"Kafka did not start; see {name}.log"
        yield kafka


class Mirror:
    def __init__(self, source, target, topics):
        self.source = ["--source", source.mirror_address, "--source-config", properties_file(source.login)]
        self.target = ["--bootstrap-server", target.mirror_address, "--command-config", properties_file(target.login), "--topics", topics]

    def run(self, *words, code=0):
        return tool("mirror", *self.source, *self.target, *words, code=code)

    def cut_over(self, *words, code=0):
        return self.run("--cut-over", f"--timeout-ms={1000 * PATIENCE_SECONDS}", *words, code=code)

    def start(self, *words):
        return background("mirror", binary(), "tools", "mirror", *self.source, *self.target, *words)

    def wait_for(self, topic, **fields):
        """Returns the topic's rows of --describe, once all have these fields."""

        def attempt():
            rows = [row for row in json.loads(tool("mirror", *self.target, "--describe", "--json")) if row["topic"] == topic]
            assert rows and all(fields.items() <= row.items() for row in rows), f"{topic} does not have {fields}: {rows}"
            return rows

        return eventually(attempt, pause_seconds=0.5)
