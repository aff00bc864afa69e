"""A running Kafka 3 and an Ottla that poses as it. Each has three records in the topic `t`."""

import contextlib
import os
import socket
import subprocess
import zipfile
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import wire
from bench import JAVA, SMALL_INTERNAL_TOPICS, WORK, Broker
from confluent_kafka import Producer
from verdicts import PATIENCE_SECONDS, eventually, expect

OLD_KAFKAS = Path(os.environ["OLD_KAFKAS"])
RELEASE = os.environ["KAFKA_OLD"]
SETTINGS = SMALL_INTERNAL_TOPICS | {
    "offsets.topic.replication.factor": 1,
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    # On a busy machine Kafka would fence itself, and raise the leader epochs.
    "broker.session.timeout.ms": 600_000,
}

# Newer schemas lack the fields of the removed versions.
wire.SCHEMAS = zipfile.Path(OLD_KAFKAS / f"clients/kafka-clients-{RELEASE}.jar", "common/message/")


class Pair(NamedTuple):
    ottla: wire.Address
    kafka: wire.Address


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return server.getsockname()[1]


@contextlib.contextmanager
def start_kafka() -> Iterator[wire.Address]:
    port, controller_port, config = free_port(), free_port(), WORK / "kafka.properties"
    config.write_text(
        f"process.roles=broker,controller\nnode.id=1\nlog.dirs={WORK / 'kafka'}\ncontroller.listener.names=CONTROLLER\n"
        f"listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller_port}\n"
        f"advertised.listeners=PLAINTEXT://127.0.0.1:{port}\ncontroller.quorum.voters=1@127.0.0.1:{controller_port}\n"
        + "".join(f"{key}={value}\n" for key, value in SETTINGS.items())
    )
    java = [*JAVA, "-cp", f"{OLD_KAFKAS}/libs/*"]
    with open(WORK / "kafka.log", "w") as log:
        formatting = [*java, "kafka.tools.StorageTool", "format", "--config", config, "--cluster-id", "5L6g3nShT-eMCtK--X86sw"]
        subprocess.run(formatting, stdout=log, stderr=log, check=True)
        kafka = subprocess.Popen(["setpriv", "--pdeathsig", "KILL", *java, "kafka.Kafka", config], stdout=log, stderr=log)
    try:
        eventually(lambda: kafka.poll() is None and wire.call(("127.0.0.1", port), "ApiVersions", 0), 3 * PATIENCE_SECONDS)
        assert kafka.poll() is None, "Kafka did not start; see kafka.log"
        yield "127.0.0.1", port
    finally:
        kafka.kill()
        kafka.wait()


def produce(address: wire.Address, topic: str, **record: object) -> str | None:
    """Returns the name of the error."""
    producer, errors = Producer({"bootstrap.servers": f"{address[0]}:{address[1]}"}), []
    producer.produce(topic, **record, on_delivery=lambda error, _: errors.append(error and error.name()))
    expect(producer.flush(PATIENCE_SECONDS), 0, "records without an answer")
    return errors[0]


def fill(address: wire.Address) -> None:
    expect([produce(address, "t", value=value) for value in "abc"], [None] * 3, "the errors of the records")
    eventually(lambda: expect(wire.call(address, "FindCoordinator", 0, key="g").error_code, 0))
    eventually(lambda: expect(wire.call(address, "OffsetFetch", 2, group_id="g").error_code, 0))


@contextlib.contextmanager
def start_pair() -> Iterator[Pair]:
    with Broker(1, SETTINGS, as_kafka=RELEASE) as ottla, start_kafka() as kafka:
        fill(ottla.address)
        fill(kafka)
        yield Pair(ottla.address, kafka)
