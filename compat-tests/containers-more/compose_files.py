"""Compose files of one broker, the service `kafka`, run by Docker Compose."""

from dataclasses import dataclass, field
from pathlib import Path

from clients import GREETINGS, HOST, equal, exchange, expect_records, partitions
from podman import READY, Container, containers, run, wait_until


@dataclass(frozen=True)
class ComposeFile:
    # Relative to this folder.
    path: str
    inside: str = "kafka:9092"
    outside: str = HOST
    # The topics that the file asks for, with their partitions.
    topics: dict[str, int] = field(default_factory=dict)
    has_volume: bool = False

    def compose(self, *arguments: str) -> str:
        path = Path(__file__).parent / self.path
        return run("docker-compose", "--project-name", path.stem, "--file", path, *arguments)

    def up(self) -> Container:
        self.compose("up", "--detach")
        [kafka] = containers("--filter=label=com.docker.compose.service=kafka")
        kafka.wait_for(READY)
        wait_until(lambda: kafka.inspect()["State"]["Health"]["Status"] == "healthy", "it is healthy")
        for helper in containers("--filter=label=com.docker.compose.service=topics"):
            assert helper.exit_code() == 0, f"the helper failed: {helper.log()}"
        return kafka

    def check(self) -> None:
        kafka = self.up()
        equal(partitions(self.outside), self.topics)
        exchange(self.outside, self.inside, kafka.network())
        self.compose("restart", "kafka")
        kafka.wait_for(READY, times=2)
        expect_records(GREETINGS, self.outside)
        if self.has_volume:
            self.compose("down")
            kafka = self.up()
            expect_records(GREETINGS, self.outside)
        kafka.stop()
        self.compose("down", "--volumes")
