"""The suite `containers-vendors`."""

import os
from functools import partial

import secured_modules
import stand_ins
import vendor_blocks
from compose_files import ClusterComposeFile, ComposeFile
from docker_api import RELAY
from dotnet import KRAFT, ZOOKEEPER, replay
from local_cluster import check_local_cluster
from modules import STARTERS, check_module
from podman import IMAGE, NUMBERED_IMAGE, podman
from runner import FORGETFUL_START, Defect, Test, main
from zookeeper import check_brokers_with_volumes, check_service_without_variables

SHIPPED = f"{os.environ['REPOSITORY']}/deploy/compose"


def node(image: str, mode: str) -> None:
    # The tag decides what the module does: from 8 on KRaft, before that ZooKeeper unless it is told.
    podman("tag", IMAGE, f"docker.io/library/{image}")
    check_module([*RELAY, "node", STARTERS / "node/starter.mjs", image, mode], "kafka:9092")


def rust() -> None:
    check_module([*RELAY, STARTERS / "rust/starter", IMAGE], "localhost:9093")


def quarkus(provider: str, inside: str, *settings: str) -> None:
    check_module(["env", *settings, STARTERS / "quarkus/starter", IMAGE, provider], inside)


TOPICS = {"orders": 3, "customers": 1}
TESTS: dict[str, Test] = {
    "node: KafkaContainer": partial(node, NUMBERED_IMAGE, "default"),
    "node: KafkaContainer under a tag 7": partial(node, "ottla:7.2.2", "default"),
    "node: KafkaContainer under a tag 7 with KRaft": partial(node, "ottla:7.2.2", "kraft"),
    "rust: apache::Kafka": rust,
    "quarkus: upstream-kafka-native": partial(quarkus, "upstream-kafka-native", "localhost:9093"),
    "quarkus: kafka-native": partial(
        quarkus, "kafka-native", "localhost:9092", "QUARKUS_KAFKA_DEVSERVICES_PORT=9092"
    ),
    "quarkus: kafka-native on a shared network": partial(
        quarkus, "kafka-native", "{name}:9093", "QUARKUS_DEVSERVICES_LAUNCH_ON_SHARED_NETWORK=true"
    ),
    "dotnet: Apache": partial(replay, "/etc/kafka/docker/run", KRAFT),
    "dotnet: Confluent": partial(replay, "/etc/confluent/docker/run", ZOOKEEPER),
    "dotnet: Confluent with KRaft": partial(replay, "/etc/confluent/docker/run", KRAFT),
    "compose: no settings": ComposeFile("compose/bare.yaml").check,
    "compose: Apache": ComposeFile("compose/apache.yaml", "kafka:19092", topics=TOPICS).check,
    "compose: Confluent": ComposeFile(
        "compose/confluent.yaml", "kafka:29092", topics=TOPICS, has_volume=True
    ).check,
    "compose: Confluent with ZooKeeper's settings": ComposeFile(
        "compose/zookeeper.yaml", outside="localhost:29092"
    ).check,
    "compose: Bitnami": ComposeFile(
        "compose/bitnami.yaml", outside="localhost:9094", topics={"orders": 3}, has_volume=True
    ).check,
    "compose: deploy/compose": ComposeFile(
        f"{SHIPPED}/compose.yaml", topics=TOPICS, has_volume=True
    ).check,
    "compose: three nodes of deploy/compose": ClusterComposeFile(
        f"{SHIPPED}/cluster.yaml", 3
    ).check,
    "compose: a controller and two brokers": ClusterComposeFile(
        "compose/separate-roles.yaml", 2, controllers=("controller",)
    ).check,
    "compose: three ZooKeepers and two brokers": ClusterComposeFile(
        "compose/zookeeper-ensemble.yaml",
        2,
        controllers=("zookeeper-1", "zookeeper-2", "zookeeper-3"),
    ).check,
    "compose: a ZooKeeper, and volumes only for the brokers": check_brokers_with_volumes,
    "a broker that waits for ZooKeeper says why, and can be stopped": check_service_without_variables,
    "a local cluster in one container": check_local_cluster,
}

DEFECTS = [
    Defect(
        "a start script that loses the data",
        FORGETFUL_START,
        "dotnet: Confluent with KRaft",
        "['after-the-restart'] instead of",
    ),
    Defect(
        "data beside the volume",
        "ENV KAFKA_CFG_LOG_DIRS=/tmp/elsewhere",
        "compose: Bitnami",
        "the topic is gone",
    ),
    Defect(
        "a start script that drops the demand for certificates",
        "RUN sed -i '1a unset KAFKA_SSL_CLIENT_AUTH' /etc/kafka/docker/run",
        "vendors: stores and client certificates",
        "'no certificate': 'served'",
    ),
]

main(TESTS | vendor_blocks.TESTS | secured_modules.TESTS | stand_ins.TESTS, DEFECTS)
