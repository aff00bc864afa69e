"""The schema registry in the image: by its switch, in place of Confluent's, and as Redpanda's."""

import json
from dataclasses import dataclass
from functools import partial

from clients import contains, equal, exchange
from modules import GO, JAVA, Command, started
from podman import IMAGE, NETWORK, Container, podman, run, start, variables
from runner import Test

SERVING = "Server started, listening for requests..."


@dataclass(frozen=True)
class Http:
    """A server as curl on the host reaches it."""

    url: str
    options: tuple[str, ...] = ()

    def call(self, path: str, body: object = None, method: str = "POST") -> tuple[int, str]:
        sending = ["-X", method, "-H", "Content-Type: application/json", "-d", json.dumps(body)]
        options = [*self.options, *(sending if body else [])]
        text = run("curl", "-4sS", "-w", "%{http_code}", *options, self.url + path)
        return int(text[-3:]), text[:-3]

    def register(self, kind: str = "string") -> int:
        return self.call("/subjects/greetings-value/versions", {"schema": json.dumps(kind)})[0]

    def expect_subject(self) -> None:
        equal(self.call("/subjects"), (200, '["greetings-value"]'))


SERVICE = Http("localhost:8085")


def launch_service(brokers: str = "PLAINTEXT://kafka:9092", **settings: str) -> Container:
    """Runs the image with the variables of cp-schema-registry."""
    settings |= {"KAFKASTORE_BOOTSTRAP_SERVERS": brokers, "LISTENERS": "http://0.0.0.0:8085"}
    options = variables(**{f"SCHEMA_REGISTRY_{name}": value for name, value in settings.items()})
    return Container(podman("run", "-d", f"--network={NETWORK}", "--publish=8085:8085", *options, IMAGE))


def check_service() -> None:
    service = launch_service("gone:9092,PLAINTEXT://kafka:9092", SCHEMA_COMPATIBILITY_LEVEL="none")
    service.shell("! ottla healthcheck")
    kafka = start("--publish=8081:8081", "--env=OTTLA_REGISTRY=true")
    service.wait_for(SERVING)
    equal([SERVICE.register("string"), SERVICE.register("int")], [200, 200])
    Http("localhost:8081").expect_subject()
    service.shell("cub sr-ready localhost 8085 20; curl -fI localhost:8085; ! nc -z localhost 9092")
    podman("healthcheck", "run", service.name)
    kafka.stop()
    service.shell("! ottla healthcheck")
    service.stop()


def check_redpanda_module(command: Command) -> None:
    with started(command) as (kafka, outside):
        exchange(outside, "kafka:19092", kafka.network())
        registry = Http(kafka.mapped(8081))
        equal([registry.register("string"), registry.register("int")], [200, 409])
        contains(Http(kafka.mapped(9644)).call("/v1/cluster/health_overview")[1], '"is_healthy":true')
        equal(Http(kafka.mapped(8082)).call("/topics")[0], 501)
        kafka.stop()


TESTS: dict[str, Test] = {
    "registry: in place of cp-schema-registry, before its broker": check_service,
    "redpanda: Java's module": partial(check_redpanda_module, [*JAVA, IMAGE, "redpanda"]),
    "redpanda: Go's module": partial(check_redpanda_module, [*GO, IMAGE, "redpanda"]),
}
