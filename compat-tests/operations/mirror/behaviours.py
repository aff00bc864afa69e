"""What the tool does between two single Ottla nodes. Each test has its own, and the source begins with three records in `a` and `b`."""

import re
import time
from collections.abc import Callable
from contextlib import closing
from datetime import timedelta
from functools import partial
from pathlib import Path

from confluent_kafka import Consumer

import ask
from link import Link, expect_words, new_producer, read_committed, write
from local_broker import Broker, KitBroker, request
from network import WORK
from replicas import log_start, read_replica
from runner import PATIENCE_SECONDS, eventually, expect
from wire import call

NOT_ENOUGH_REPLICAS = 19
SMALL = {f"{log}.num.partitions": 1 for log in ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")}
AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found": True}
REGISTRY = {"ottla.registry": True}
FIRST_RECORDS = WORK / "seed.jsonl"
FIRST_RECORDS.write_text("".join(f'{{"topic": "{topic}", "value": {value}}}\n' for topic in "ab" for value in range(3)))
TESTS: dict[str, Callable[[], None]] = {}


class Side(KitBroker):
    def __init__(self, settings: dict | None = None, **options: object) -> None:
        super().__init__(settings=SMALL | (settings or {}), **options)
        self.external = self.addresses[0]

    def run(self, line: str) -> str:
        return self.tool(*line.split())

    def seed(self, topic: str, values: str, **fields: object) -> None:
        """Writes a batch for each character."""
        for value in values:
            self.kit.seed([{"topic": topic, "value": value, "partition": 0} | fields])

    def values(self, topic: str) -> dict[int, str | None]:
        return {record.offset: record.value for record in read_committed(self.bootstrap, topic)}

    def batches(self, topic: str, partition: int = 0) -> list[bytes]:
        start = log_start(self, topic, partition)
        return read_replica(self, topic, partition, ask.log_end(self, topic, partition).offset, start)

    def delete_before(self, topic: str, offset: int) -> int:
        topics = [{"name": topic, "partitions": [{"offset": offset}]}]
        return call(self.external, "DeleteRecords", 2, topics=topics, timeout_ms=9000).topics[0].partitions[0].error_code

    def overrides(self, topic: str) -> dict[str, str]:
        resources = [{"resource_type": 2, "resource_name": topic, "configuration_keys": None}]
        (result,) = call(self.external, "DescribeConfigs", 4, resources=resources).results
        return {entry.name: entry.value for entry in result.configs if entry.config_source == 1}

    def commit(self, group: str, offset: int) -> None:
        topics = [{"name": "a", "partitions": [{"committed_offset": offset, "committed_leader_epoch": 0, "committed_metadata": group}]}]
        ask.coordinators(self.external, ask.GROUP, [group])
        commit = partial(call, self.external, "OffsetCommit", 8, group_id=group, topics=topics)
        eventually(lambda: expect(commit().topics[0].partitions[0].error_code, 0))

    def commits(self, group: str) -> list[tuple[int, int, str]]:
        rows = [row for topic in ask.group_offsets(self, group).topics for row in topic.partitions]
        return [(row.committed_offset, row.committed_leader_epoch, row.metadata) for row in rows]

    def registry(self, path: str, schema: str | None = None) -> dict:
        headers, body = {"Content-Type": "application/json"}, schema and {"schema": schema}
        return request("POST" if schema else "GET", f"{self.kit.registry_url}/{path}", headers, body).json()


def between(source_settings: dict | None = None, target_settings: dict | None = None, into: dict = TESTS, **options: object) -> Callable:
    """The `options` are the target's."""

    def register(test: Callable[[Side, Side, Link], None]) -> None:
        def run() -> None:
            with Side(source_settings, seed=FIRST_RECORDS) as source, Side(target_settings, **options) as target:
                test(source, target, Link(source.bootstrap, target.bootstrap))

        into[test.__name__] = run

    return register


def check_equal(source: Side, target: Side, topic: str, partition: int = 0) -> None:
    expect(target.batches(topic, partition), source.batches(topic, partition), f"the batches of {topic}-{partition}")
    expect(log_start(target, topic, partition), log_start(source, topic, partition), f"the start of {topic}-{partition}")
    expect(*(ask.metadata(side.external, [topic]).topics[0].topic_id for side in (target, source)), f"the id of {topic}")


def wait_until_equal(source: Side, target: Side, *topics: str) -> None:
    eventually(lambda: [check_equal(source, target, topic) for topic in topics], pause_seconds=0.2)


def catch_up(source: Side, target: Side, *topics: str) -> None:
    with Link(source.bootstrap, target.bootstrap).start("--follow"):
        wait_until_equal(source, target, "a", "b", *topics)


def begin_transaction(side: Side):
    producer = new_producer(side.bootstrap, "unfinished")
    producer.begin_transaction()
    write(producer, "a", {"key": "open"})
    return producer


@between()
def two_tools_copy_new_topics_and_partitions_once_and_end_with_the_cut_over(source, target, link):
    catch_up(source, target)
    with link.start("--follow") as one, link.start("--follow") as other:
        one.wait_for("lag 0")
        other.wait_for("lag 0")
        source.run("topics --alter --topic a --partitions 2")
        for codec in ("gzip", "snappy", "lz4", "zstd"):
            write(new_producer(source.bootstrap, codec=codec), "new", {"key": codec * 100})
        source.seed("a", "xy", partition=1)
        wait_until_equal(source, target, "new")
        eventually(lambda: check_equal(source, target, "a", 1))
        link.run("--cut-over")
        one.finish()
        other.finish()
    # With a producer id of the source, this would be taken for a retry.
    write(new_producer(target.bootstrap), "new", {"key": "own"})
    expect(target.values("new").get(4), "own")


@between()
def a_closed_topic_is_readable_and_takes_no_changes(source, target, link):
    catch_up(source, target)
    expect(ask.produce(target, "a", 0), NOT_ENOUGH_REPLICAS)
    assert target.delete_before("a", 1), "DeleteRecords is accepted"
    growth = [{"name": "a", "count": 2, "assignments": None}]
    expect_words(call(target.external, "CreatePartitions", 3, topics=growth, timeout_ms=9000).results[0].error_message or "", "mirror")
    target.kit.advance(timedelta(days=30))
    expect(target.values("a"), dict(enumerate("012")))


@between()
def a_truncated_source_fails_its_partition_until_truncate_is_given(source, target, link):
    source.kit.snapshot("early")
    source.seed("a", "34")
    catch_up(source, target)
    source.kit.restore("early")
    source.seed("a", "xyz")
    with link.start("--follow"):
        link.wait_for_failure("a-0", "truncated")
        source.seed("b", "3")
        wait_until_equal(source, target, "b")
    expect_words(link.refusal("--verify"), "a-0", "offset 3")
    expect_words(link.refusal("--cut-over"), "a-0", "Nothing was opened")
    expect(target.values("a"), dict(enumerate("01234")))
    with link.start("--follow", "--truncate"):
        wait_until_equal(source, target, "a")


@between()
def the_copy_of_a_deleted_or_recreated_topic_fails_and_stays(source, target, link):
    with link.start("--follow", "--truncate"):
        wait_until_equal(source, target, "a", "b")
        source.run("topics --delete --topic a|b")
        source.run("topics --create --topic a")
        source.seed("a", "vwxyz")
        link.wait_for_failure("a-0", "recreated")
        link.wait_for_failure("b-0", "deleted")
    expect([target.values(topic) for topic in "ab"], [dict(enumerate("012"))] * 2)


@between()
def the_start_follows_the_source_and_a_missed_range_is_named(source, target, link):
    catch_up(source, target)
    source.seed("a", "3456")
    expect([source.delete_before("a", 5), source.delete_before("b", 2)], [0, 0])
    with link.start("--follow") as run:
        run.wait_for("a-0: The source has deleted the offsets 3 to 4")
        wait_until_equal(source, target, "a", "b")


@between()
def a_turned_address_stops_the_tool(_, target, link):
    expect_words(Link(link.target, link.target).refusal("--follow"), "same cluster id")
    # The suite has a network of its own, so this port is free.
    turned, arguments = Link("localhost:9092", link.target), ["--port=9092", "--http-port=-1"]
    with Broker(*arguments, "--topic=first") as first, turned.start("--follow") as run:
        run.wait_for("lag 0")
        first.kill()
        with Broker(*arguments, "--topic=first", "--topic=second"):
            expect_words(run.finish(1), "InconsistentClusterId")
            expect_words(turned.refusal("--follow"), "first: It mirrors another cluster id")
    expect(list(link.closed()), ["first-0"])


@between()
def an_open_topic_of_the_same_name_is_refused(source, target, link):
    target.seed("a", "x")
    expect_words(link.refusal("--follow", "--truncate"), "a: The target already has", "Nothing was changed")
    expect((target.values("a"), link.closed()), ({0: "x"}, {}))


@between({"log.retention.ms": -1})
def overrides_and_the_defaults_for_retention_are_kept_equal(source, target, link):
    source.run("configs --alter --topic a --add-config flush.ms=7000,min.insync.replicas=1")
    with link.start("--follow"):
        wait_until_equal(source, target, "a")
        kept = {"retention.ms": "-1", "min.insync.replicas": "1"}
        expect(target.overrides("a"), kept | {"flush.ms": "7000"})
        source.run("configs --alter --topic a --add-config max.message.bytes=5000 --delete-config flush.ms")
        eventually(lambda: expect(target.overrides("a"), kept | {"max.message.bytes": "5000"}), pause_seconds=0.2)
    target.run("configs --alter --topic a --add-config retention.ms=1")
    eventually(lambda: expect_words(link.refusal("--verify"), "a: retention.ms is -1 at the source"))


@between()
def offsets_keep_their_metadata_are_clamped_and_fall_with_the_sources(source, target, link):
    expect(source.delete_before("a", 1), 0)
    for group, offset in {"exact": 2, "early": 0, "late": 9, "moved": 1}.items():
        source.commit(group, offset)
    with link.start("--follow"):
        eventually(lambda: expect(target.commits("moved"), [(1, 0, "moved")]), pause_seconds=0.2)
    target.commit("moved", 3)
    expect_words(link.refusal("--verify"), "moved", "has the offset 1 in a-0 at the source, and 3 on the target")
    source.commit("busy", 2)
    with closing(Consumer({"bootstrap.servers": link.target, "group.id": "busy", "enable.auto.commit": False})) as member:
        member.subscribe(["a"])
        eventually(lambda: member.poll(0.1) or expect(len(member.assignment()), 1))
        expect_words(link.run("--cut-over"), "early", "late", "where it has members")
    found = [commit for group in ("exact", "early", "late", "moved", "busy") for commit in target.commits(group)]
    expect(found, [(2, 0, "exact"), (1, -1, "early"), (3, -1, "late"), (1, 0, "moved")])


@between()
def a_share_group_goes_on_at_its_start_offset(source, target, link):
    source.run("share-groups --reset-offsets --group queue --topic a --to-latest --execute")
    source.seed("a", "34")
    link.run("--cut-over")
    expect(re.findall(r"queue +a +0 +(\d+)", target.run("share-groups --describe --group queue")), ["3"])


@between()
def an_open_transaction_is_named_and_holds_up_the_cut_over(source, target, link):
    producer = begin_transaction(source)
    # On a busy machine the time may run out at an earlier obstacle.
    eventually(lambda: expect_words(link.refusal("--cut-over", "--timeout-ms=3000"), "a-0", "unfinished", "Nothing was opened"))
    expect([ask.produce(target, topic, 0) for topic in "ab"], [NOT_ENOUGH_REPLICAS] * 2)
    producer.commit_transaction(PATIENCE_SECONDS)
    link.run("--cut-over")
    check_equal(source, target, "a")
    expect(ask.transaction_state(target, "unfinished"), "CompleteCommit")


@between()
def a_fail_over_needs_no_source_and_aborts_open_transactions(source, target, link):
    begin_transaction(source)
    source.seed("a", "4")
    catch_up(source, target)
    source.kit.stop()
    expect_words(Link(None, link.target).run("--fail-over"), "a-0: Aborted", "offset 3")
    expect(ask.produce(target, "a", 0), 0)
    expect(target.values("a"), {0: "0", 1: "1", 2: "2", 4: "4", 6: "v"})


@between()
def the_old_cluster_returns_with_truncate_and_keeps_what_it_cuts(source, target, link):
    catch_up(source, target)
    reverse = Link(link.target, link.source)
    expect_words(reverse.refusal("--follow", "--truncate"), "swapped")
    source.seed("a", "345")
    source.commit("readers", 6)
    lost = b"".join(source.batches("a")[-3:])
    link.run("--fail-over")
    target.seed("a", "wxyz")
    target.commit("readers", 4)
    expect_words(reverse.refusal("--follow"), "a: It is open", "--truncate")
    with reverse.start("--follow", "--truncate"):
        wait_until_equal(target, source, "a", "b")
    eventually(lambda: expect([path.read_bytes() for path in Path(source.ready["data_dir"]).rglob("*.committed.cut")], [lost]))
    reverse.run("--cut-over")
    expect(ask.committed_offsets(source, "readers"), {0: 4})
    expect(ask.produce(source, "a", 0), 0)
    expect(source.values("a"), dict(enumerate("012wxyzv")))


@between()
def verify_names_records_that_reach_the_source_after_the_opening(source, target, link):
    link.run("--cut-over")
    target.seed("a", "xyz")
    link.run("--verify")
    source.seed("a", "34")
    expect_words(link.refusal("--verify"), "a-0: The offsets 3 to 4 have reached the source")


@between(REGISTRY, REGISTRY)
def a_sample_has_the_last_records_whole_tables_and_schemas_and_lasts_as_a_snapshot(source, target, link):
    id = source.registry("subjects/events-value/versions", '"string"')["id"]
    source.run("topics --create --topic table --config cleanup.policy=compact")
    for topic in ("events", "table"):
        source.seed(topic, "0", key="old", timestamp=int(time.time() - 86_400) * 1000)
        source.seed(topic, "1", key="new")
    link.run("--copy", "--last=60m", "--topics=events|table")
    with Side(REGISTRY, from_=target.kit.snapshot("fixture")) as fixture:
        fixture.kit.advance(timedelta(days=30))
        expect(ask.produce(fixture, "events", 0), 0)
        expect([fixture.values("events"), fixture.values("table")], [{1: "1", 2: "v"}, {0: "0", 1: "1"}])
        eventually(lambda: expect(fixture.registry(f"schemas/ids/{id}").get("schema"), '"string"'))
        assert "a" not in fixture.run("topics --list").split(), "a topic was copied unasked"


@between(REGISTRY, REGISTRY)
def the_registry_serves_mirrored_schemas_and_takes_changes_only_after_the_opening(source, target, link):
    id = source.registry("subjects/a-value/versions", '"string"')["id"]
    catch_up(source, target, "_schemas")
    eventually(lambda: expect(target.registry(f"schemas/ids/{id}").get("schema"), '"string"'))
    expect(target.registry("subjects/b-value/versions", '"int"').get("error_code"), 42205)
    link.run("--cut-over")
    eventually(lambda: expect(target.registry("subjects/b-value/versions", '"int"').get("id"), id + 1))


@between(AUTHORIZER)
def a_topic_that_may_not_be_read_is_never_reported_as_moved(source, target, link):
    source.run("topics --create --topic empty")
    source.run("acls --add --topic a --topic empty --allow-principal User:ANONYMOUS --operation Describe --operation DescribeConfigs")
    source.run("acls --add --topic b --allow-principal User:other")
    eventually(lambda: expect(source.run("topics --list").split(), ["a", "empty"]))
    for topic, reason in {"a": "needs READ", "empty": "needs READ", "b": "may not see"}.items():
        expect_words(link.refusal("--cut-over", "--topics", topic), reason)
        link.refusal("--verify", "--topics", topic)
    expect(list(link.closed()), ["a-0", "empty-0"])


@between(AUTHORIZER, AUTHORIZER)
def acls_need_a_decision_come_before_the_records_and_are_removed_too(source, target, link):
    def check_acls() -> None:
        expect(*(sorted(side.run("acls --list").splitlines()) for side in (target, source)), "the ACLs")

    source.run("acls --add --topic a --group g --transactional-id t --allow-principal User:* --deny-principal User:eve")
    source.run("configs --alter --user alice --add-config producer_byte_rate=1000")
    with Broker() as plain:
        expect_words(Link(link.source, plain.bootstrap).refusal("--follow"), "--acls", "--no-acls")
        expect_words(Link(link.source, plain.bootstrap).refusal("--follow", "--acls"), "needs an authorizer")
    with link.start("--follow", "--acls") as run:
        wait_until_equal(source, target, "a")
        check_acls()
        run.wait_for("alice: producer_byte_rate")
        run.wait_for("all its users can read")
        source.run("acls --remove --force --group g")
        run.wait_for("Removed")
        eventually(check_acls)


@between()
def metrics_and_the_console_show_lag_failure_and_silence(source, target, link):
    def check(lags: list[str], failed: list[str], finding: str) -> None:
        page = target.request("GET", "metrics").text
        expect(sorted(re.findall(r'ottla_mirror_lag{.*topic="(\w+)".*} 0', page)), lags, "topics with a lag of 0")
        expect(re.findall(r'ottla_mirror_failed{.*topic="(\w+)".*} 1', page), failed, "failed topics")
        expect_words(page, "ottla_mirror_contact_age_seconds{")
        expect_words(target.request("GET", "").text, finding)

    with link.start("--follow"):
        eventually(lambda: check(["a", "b"], [], "mirrors 2 partitions"), pause_seconds=0.5)
        source.run("topics --delete --topic b")
        eventually(lambda: check(["a"], ["b"], "b-0: The topic was deleted"), pause_seconds=0.5)
    eventually(lambda: check([], ["b"], "Nothing feeds 1 mirrored partition"), pause_seconds=0.5)
    expect(link.closed()["a-0"]["lag"], None)
