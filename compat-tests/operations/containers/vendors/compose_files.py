"""Compose files of one broker or of a cluster, run by Docker Compose."""

from dataclasses import dataclass, field
from pathlib import Path

from clients import GREETINGS, HOST, equal, exchange, expect_records, metadata, partitions
from podman import READY, Container, containers, run, wait_until


def compose(path: str, *arguments: str) -> str:
    file = Path(__file__).parent / path
    return run("docker-compose", "--project-name", file.stem, "--file", file, *arguments)


def service(name: str) -> list[Container]:
    return containers(f"--filter=label=com.docker.compose.service={name}")


def up(path: str, *names: str) -> list[Container]:
    """Starts a file, and waits until the services `names` are healthy and its topics are created."""
    compose(path, "up", "--detach")
    nodes = [node for name in names for node in service(name)]
    for node in nodes:
        node.wait_for(READY)
        wait_until(lambda: node.inspect()["State"]["Health"]["Status"] == "healthy", "it is healthy")
    for helper in service("topics"):
        assert helper.exit_code() == 0, f"the helper failed: {helper.log()}"
    return nodes


def leaders(topic: str, bootstrap: str = HOST) -> set[int]:
    topics = [it for it in metadata(bootstrap)["topics"] if it["topic"] == topic]
    return {partition["leader"] for it in topics for partition in it["partitions"]}


@dataclass(frozen=True)
class ComposeFile:
    """A file whose service `kafka` is a single node."""

    # Relative to this folder.
    path: str
    inside: str = "kafka:9092"
    outside: str = HOST
    # The topics that the file asks for, with their partitions.
    topics: dict[str, int] = field(default_factory=dict)
    has_volume: bool = False

    def check(self) -> None:
        [kafka] = up(self.path, "kafka")
        equal(partitions(self.outside), self.topics)
        exchange(self.outside, self.inside, kafka.network())
        compose(self.path, "restart", "kafka")
        kafka.wait_for(READY, times=2)
        expect_records(GREETINGS, self.outside)
        if self.has_volume:
            compose(self.path, "down")
            [kafka] = up(self.path, "kafka")
            expect_records(GREETINGS, self.outside)
        kafka.stop()
        compose(self.path, "down", "--volumes")


@dataclass(frozen=True)
class ClusterComposeFile:
    """A file with the brokers `kafka-1`, `kafka-2`, … on consecutive ports, and the topic `orders`."""

    path: str
    broker_count: int
    # The services that are only controllers.
    controllers: tuple[str, ...] = ()

    def up(self) -> list[Container]:
        ids = range(1, self.broker_count + 1)
        nodes = up(self.path, *(f"kafka-{node_id}" for node_id in ids), *self.controllers)
        self.wait_for_leaders(set(ids))
        return nodes

    def wait_for_leaders(self, ids: set[int]) -> None:
        """A broker that returns gets its replicated partitions back only minutes later."""

        def has_leaders() -> bool:
            return set() < leaders("orders", "localhost:9093") <= ids

        wait_until(has_leaders, f"the leaders are {ids}")

    def check(self) -> None:
        ids = set(range(1, self.broker_count + 1))
        [first, *_] = self.up()
        exchange(HOST, "kafka-2:19092", first.network())
        first.stop()
        self.wait_for_leaders(ids - {1})
        compose(self.path, "start", "kafka-1")
        self.wait_for_leaders(ids)
        expect_records(GREETINGS)
        # New containers may get other addresses.
        compose(self.path, "down")
        nodes = self.up()
        expect_records(GREETINGS)
        for node in nodes:
            node.stop()
        compose(self.path, "down", "--volumes")
