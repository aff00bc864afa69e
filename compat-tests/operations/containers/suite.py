"""The suite `containers`."""

from functools import partial

import contract
import registry
from modules import GO, JAVA, PYTHON, check_module
from podman import IMAGE, NUMBERED_IMAGE
from runner import FORGETFUL_START, Defect, Test, main


def java(image: str, mode: str, inside: str) -> Test:
    return partial(check_module, [*JAVA, image, mode], inside)


def python(image: str, mode: str) -> Test:
    return partial(check_module, [*PYTHON, image, mode], "kafka:9092")


MODULES: dict[str, Test] = {
    "java: kafka.KafkaContainer with a listener": java(IMAGE, "apache", "kafka:19092"),
    "java: kafka.ConfluentKafkaContainer": java(IMAGE, "confluent", "kafka:9093"),
    "java: containers.KafkaContainer": java(IMAGE, "old", "kafka:9092"),
    "java: containers.KafkaContainer with KRaft": java(NUMBERED_IMAGE, "old-kraft", "kafka:9092"),
    "go: kafka.Run": partial(check_module, [*GO, IMAGE], "kafka:9092"),
    "python: KafkaContainer": python(IMAGE, "default"),
    "python: KafkaContainer with KRaft": python(NUMBERED_IMAGE, "kraft"),
}

DEFECTS = [
    Defect(
        "a start script that loses the data",
        FORGETFUL_START,
        "python: KafkaContainer",
        "['after-the-restart'] instead of",
    ),
    Defect(
        "a stop that kills",
        "STOPSIGNAL SIGKILL",
        "image: data in the declared volume outlives the container",
        "exit code 137",
    ),
    Defect(
        "a health check that asks nobody",
        'HEALTHCHECK CMD ["true"]',
        "image: the health check tells whether the broker serves",
        "healthy without a broker",
    ),
]

main(contract.TESTS | registry.TESTS | MODULES, DEFECTS)
