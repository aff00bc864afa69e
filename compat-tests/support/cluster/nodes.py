"""Kafka or Ottla nodes with the same settings, each a process on a host and a small disk of its own."""

import errno
import json
import os
import re
import shutil
import signal
import subprocess
from functools import cache
from pathlib import Path
from typing import Self

from network import WORK, Host, run
from programs import KafkaTools, Outcome
from runner import IS_KAFKA, PATIENCE_SECONDS, eventually, expect

EXTERNAL_PORT, CONTROLLER_PORT, INTERNAL_PORT = 9092, 9093, 9094
SESSION_SECONDS = 3
KAFKA_CLUSTER_ID = "MkU3OEVBNTcwNTJENDM2Qk"
JAVA = ["java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-Xmx400m"]
SETTINGS = {
    "controller.listener.names": "CONTROLLER",
    "inter.broker.listener.name": "INTERNAL",
    "listener.security.protocol.map": "EXTERNAL:PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT",
    "broker.session.timeout.ms": SESSION_SECONDS * 1000,
    "broker.heartbeat.interval.ms": 300,
    "initial.broker.registration.timeout.ms": 600_000,
    "offsets.topic.num.partitions": 3,
    "offsets.topic.replication.factor": 1,
    "transaction.state.log.num.partitions": 3,
    "transaction.state.log.replication.factor": 1,
    "transaction.state.log.min.isr": 1,
    "group.initial.rebalance.delay.ms": 0,
    "group.consumer.heartbeat.interval.ms": 500,
    "group.consumer.min.heartbeat.interval.ms": 500,
    "log.cleaner.dedupe.buffer.size": 2 << 20,
    "log.initial.task.delay.ms": 86_400_000,
}
LOG4J = """rootLogger.level=WARN
rootLogger.appenderRef.stdout.ref=STDOUT
appender.stdout.type=Console
appender.stdout.name=STDOUT
appender.stdout.layout.type=PatternLayout
appender.stdout.layout.pattern=%d %p %m (%c)%n
logger.server.name=kafka.server.KafkaRaftServer
logger.server.level=INFO
"""

kafka_tools = cache(KafkaTools)


def try_tool(*words: object) -> Outcome:
    """Runs one of Kafka's command-line tools, named without `kafka-`."""
    return kafka_tools().start([str(word) for word in words], b"").wait()


def tool(*words: object) -> str:
    outcome = try_tool(*words)
    assert outcome.code == 0, f"kafka-{words[0]} exited with {outcome.code}: {outcome.stdout} {outcome.stderr[:500]}"
    return outcome.stdout


class NodeProcess:
    """The process of a Kafka or Ottla node. Unlike those of `local_broker`, it may fail to start, and can be started again."""

    def __init__(self, log: Path) -> None:
        self.log, self.log_start = log, 0
        self.process: subprocess.Popen | None = None

    def run(self, command: list[str | Path], variables: dict[str, str]) -> None:
        with open(self.log, "ab") as log:
            self.log_start = log.tell()
            # Ottla would read the pinned versions, such as KAFKA_TESTS, as settings.
            environment = {"PATH": os.environ["PATH"]} | variables
            self.process = subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def output(self) -> str:
        """What the node has printed since it was last launched."""
        return self.log.read_bytes()[self.log_start :].decode(errors="replace")

    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def is_ready(self) -> bool:
        return bool(re.search(r"Kafka Server started|ottla ready \{.*\n", self.output()))

    def becomes_ready(self) -> bool:
        """Waits until the node is ready or has exited."""

        def check() -> None:
            assert self.is_ready() or not self.is_running(), f"{self} is not ready: {self.output()[-600:]}"

        eventually(check)
        return self.is_ready()

    def wait_until_ready(self) -> Self:
        assert self.becomes_ready() and self.is_running(), f"{self} exited during startup: {self.output()[-600:]}"
        return self

    def ready_line(self) -> dict:
        return json.loads(re.search(r"ottla ready (.*)", self.output())[1])

    def pause(self) -> None:
        """Returns once all threads have stopped. Until one of them takes the signal, the others go on answering."""
        self.process.send_signal(signal.SIGSTOP)
        if self.process.returncode is None:
            os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def resume(self) -> None:
        self.process.send_signal(signal.SIGCONT)

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()


class Node(NodeProcess):
    def __init__(self, id: int, roles: str) -> None:
        self.id, self.host = id, Host()
        super().__init__(self.host.directory / "log")
        self.is_broker, self.is_controller = "broker" in roles, "controller" in roles
        self.external = (self.host.outer_ip, EXTERNAL_PORT)
        self.internal = (self.host.name, INTERNAL_PORT)
        self.controller = (self.host.name, CONTROLLER_PORT)
        self.disk, self.config = self.host.directory / "disk", self.host.directory / "server.properties"
        self.data = self.disk / "data"
        self.disk.mkdir()
        run("mount", "--types=tmpfs", "--options=size=128m", "tmpfs", self.disk)
        addresses = {"EXTERNAL": self.external, "INTERNAL": self.internal} if self.is_broker else {}
        addresses |= {"CONTROLLER": self.controller} if self.is_controller else {}
        listeners = ",".join(f"{name}://{host}:{port}" for name, (host, port) in addresses.items())
        self.settings = SETTINGS | {
            "node.id": id,
            "process.roles": roles,
            "log.dirs": self.data,
            "listeners": listeners,
        }
        # Ottla's directories are never formatted.
        self.kafka_format_options = ["--cluster-id", KAFKA_CLUSTER_ID]

    def __repr__(self) -> str:
        return f"node {self.id} on {self.host.name}"

    def launch(self) -> None:
        self.config.write_text("".join(f"{key}={value}\n" for key, value in self.settings.items()))
        self.run([*self.host.enter, *self.prepare_command()], {})

    def prepare_command(self) -> list[str | Path]:
        return self.prepare_kafka() if IS_KAFKA else [os.environ["SUBJECT"], "--config", self.config, "--http-port=-1"]

    def prepare_kafka(self) -> list[str | Path]:
        if not (self.data / "meta.properties").exists():
            tool("storage", "format", "--config", self.config, *self.kafka_format_options)
        (WORK / "log4j2.properties").write_text(LOG4J)
        logging = f"-Dlog4j2.configurationFile={WORK / 'log4j2.properties'}"
        return [*JAVA, logging, "-cp", f"{os.environ['KAFKA_LIBS']}/*", "kafka.Kafka", self.config]

    def wipe(self) -> None:
        shutil.rmtree(self.data)

    def fill_disk(self) -> None:
        with open(self.disk / "ballast", "wb", buffering=0) as ballast:
            try:
                while True:
                    ballast.write(bytes(1 << 20))
            except OSError as error:
                expect(error.errno, errno.ENOSPC, "the error of a full disk")

    def free_disk(self) -> None:
        (self.disk / "ballast").unlink()


def start(*nodes: Node) -> None:
    for node in nodes:
        node.launch()
    for node in nodes:
        node.wait_until_ready()


def stop(*nodes: Node) -> None:
    """Sends SIGTERM to all nodes at once, and waits for their orderly exit."""
    for node in nodes:
        node.process.terminate()
    for node in nodes:
        expect(node.process.wait(PATIENCE_SECONDS), 143 if IS_KAFKA else 0, f"the exit code of {node}")


def cut(callers: list[Node], callees: list[Node]) -> None:
    for callee in callees:
        for caller in callers:
            callee.host.ignore_calls_from(caller.host, [CONTROLLER_PORT, INTERNAL_PORT])
