"""Mirrors between nodes that have buckets, and topics that come back from a restore point."""

import re
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from datetime import UTC, datetime
from pathlib import Path

from confluent_kafka import Consumer

import ask
from behaviours import Side, begin_transaction
from link import CLIENT, Link, expect_words
from local_broker import Broker, binary
from network import WORK
from runner import PATIENCE_SECONDS, eventually, expect

QUICK = {"ottla.remote.upload.interval.ms": 200, "remote.log.manager.task.interval.ms": 100, "ottla.remote.backup": True}
TIERED = "--config remote.storage.enable=true --config local.retention.ms=1"
TESTS: dict[str, Callable[[], None]] = {}


def test(function: Callable[[], None]) -> None:
    TESTS[function.__name__] = function


class Site(Side):
    """A node with a bucket of its own."""

    def __init__(self) -> None:
        self.folder = Path(tempfile.mkdtemp(prefix="bucket-", dir=WORK))
        self.url = f"file://{self.folder}"
        super().__init__(QUICK | {"ottla.remote.url": self.url})

    def bucket(self, line: str, code: int = 0) -> str:
        command = [binary(), "tools", "bucket", *line.split(), "--url", self.url]
        done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=3 * PATIENCE_SECONDS)
        expect(done.returncode, code, f"the exit code of {line} after `{done.stdout}`")
        return done.stdout

    def undelete(self, line: str, code: int = 0) -> str:
        return self.bucket(f"undelete --bootstrap-server {self.bootstrap} {line}", code)

    def wait_for_upload(self, topic: str) -> None:
        end = ask.log_end(self, topic, 0).offset

        def check() -> None:
            ids = re.findall(rf"(?m)^{topic} +(\S+) .* current", self.bucket("list"))
            expect([re.findall(r"(?m)^0 +newest +\d+ +(\d+)", self.bucket(f"list --topic={it}")) for it in ids], [[str(end)]])

        eventually(check)

    def wait_for_eviction(self, topic: str) -> None:
        end = ask.log_end(self, topic, 0).offset
        eventually(lambda: expect(self.run(f"get-offsets --topic {topic} --time earliest-local").strip(), f"{topic}:0:{end}"))

    def point(self) -> str:
        """A time at which the bucket has all that there is of `a`, and its groups."""
        for topic in "a", "__consumer_offsets":
            self.wait_for_upload(topic)
        return datetime.now(UTC).isoformat(timespec="milliseconds")


@test
def a_tiered_topic_stays_tiered_and_is_evicted_while_it_is_closed() -> None:
    with Site() as source, Site() as target, Side() as plain:
        source.run(f"topics --create --topic a {TIERED}")
        source.seed("a", "012")
        link = Link(source.bootstrap, target.bootstrap)
        expect_words(link.run("--plan"), "These will be tiered: a.")
        with link.start("--follow"):
            eventually(lambda: expect(link.closed().get("a-0", {}).get("lag"), 0))
            target.wait_for_eviction("a")
        link.run("--verify")
        expect_words(Link(source.bootstrap, plain.bootstrap).run("--cut-over"), "a: It cannot be tiered", "Opened 1 topic")


@test
def a_tiered_primary_returns_and_its_bucket_keeps_what_the_standby_never_got() -> None:
    with Site() as primary, Site() as standby:
        primary.run(f"topics --create --topic a {TIERED}")
        primary.seed("a", "012")
        Link(primary.bootstrap, standby.bootstrap).run("--cut-over")
        primary.seed("a", "xy")
        primary.wait_for_eviction("a")
        standby.seed("a", "345")
        way_back = Link(standby.bootstrap, primary.bootstrap)
        with way_back.start("--follow", "--truncate") as run:
            run.wait_for("The offsets 3 to 4 are cut", "lag 0")
        way_back.run("--cut-over")
        primary.wait_for_eviction("a")
        expect(primary.values("a"), dict(enumerate("012345")))
        files = ",".join(map(str, sorted(primary.folder.glob("cut/**/*.log"))))
        dump = [binary(), "tools", "dump-log", "--print-data-log", "--files", files]
        expect(re.findall(r"payload: (.)", subprocess.check_output(dump, text=True)), ["x", "y"])


@test
def a_standby_is_backed_up_and_a_deleted_copy_begins_anew_at_once() -> None:
    with Side() as source, Site() as standby:
        source.seed("a", "012")
        link = Link(source.bootstrap, standby.bootstrap)
        with link.start("--follow") as run:
            run.wait_for("lag 0")
            standby.wait_for_upload("a")
            with Broker(f"--open={standby.url}") as opened:
                expect(opened.tool("console-consumer", "--topic=a", "--from-beginning", "--max-messages=3").split(), list("012"))
            standby.run("topics --delete --topic a")
            source.seed("a", "3")
            eventually(lambda: expect(link.closed().get("a-0", {}).get("lag"), 0), pause_seconds=0.5)
            eventually(lambda: expect(standby.values("a"), source.values("a")))
        eventually(lambda: expect(sorted(re.findall(r"(?m)^a .* (current|deleted)", standby.bucket("list"))), ["current", "deleted"]))


@contextmanager
def site_with_topic() -> Iterator[Site]:
    with Site() as site:
        site.run("topics --create --topic a --config retention.ms=86400000 --config max.message.bytes=5000")
        site.seed("a", "0123")
        site.delete_before("a", 1)
        site.commit("readers", 2)
        yield site


@test
def a_deleted_topic_returns_with_its_offsets_a_new_id_and_no_retention() -> None:
    with site_with_topic() as site:
        begin_transaction(site)
        site.point()
        old_id = ask.metadata(site.external, ["a"]).topics[0].topic_id
        site.run("topics --delete --topic a")
        expect_words(site.undelete("--topic a"), "a is back as of", "Aborted the transaction", "readers")
        expect(site.values("a"), {1: "1", 2: "2", 3: "3"})
        expect(site.commits("readers"), [(2, -1, "readers")])
        overrides = {"cleanup.policy": "delete", "max.message.bytes": "5000", "retention.bytes": "-1", "retention.ms": "-1"}
        expect(site.overrides("a"), overrides)
        assert ask.metadata(site.external, ["a"]).topics[0].topic_id != old_id
        site.seed("a", "6")
        expect_words(site.undelete("--topic a", 1), "a-0 has records", "--as")
        site.undelete("--topic a --as b --no-groups")
        expect((site.values("b"), site.values("a")[6], len(site.commits("readers"))), ({1: "1", 2: "2", 3: "3"}, "6", 1))
        site.wait_for_upload("a")
        site.run("topics --delete --topic a")
        expect_words(site.undelete("--topic a", 1), "Several deleted topics", "has 4 offset(s)", "has 6 offset(s)")


@test
def an_emptied_topic_returns_but_not_under_a_running_group_or_over_later_offsets() -> None:
    with site_with_topic() as site:
        early = site.point()
        site.seed("a", "4")
        point = site.point()
        site.delete_before("a", 5)
        expect_words(site.undelete("--topic a", 1), "--at")
        expect_words(site.undelete(f"--topic a --at {early}", 1), "has reached offset 5")
        with closing(Consumer(CLIENT | {"bootstrap.servers": site.bootstrap, "group.id": "readers"})) as consumer:
            consumer.subscribe(["a"])
            eventually(lambda: consumer.poll(0.1) or expect(len(consumer.assignment()), 1))
            expect_words(site.undelete(f"--topic a --at {point}", 1), "The running groups", "readers")
        site.undelete(f"--topic a --at {point}")
        expect((site.values("a"), site.commits("readers")), (dict(enumerate("1234", 1)), [(2, -1, "readers")]))
