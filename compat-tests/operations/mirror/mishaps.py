"""Histories after which equal ends would hide unequal logs."""

from datetime import timedelta
from pathlib import Path

import ask
from behaviours import FIRST_RECORDS, Side, between, catch_up
from link import Link, expect_words, new_producer, write
from nodes import start, stop
from proof import REPLICATED
from replicas import ReplicatedCluster
from runner import eventually, expect
from wire import call, encode_request, receive_frame, send

UNKNOWN_MEMBER_ID, GROUP_ID_NOT_FOUND = 25, 69


def copy_table(source: Side, target: Side, tombstone_retention_ms: int) -> None:
    source.run(f"topics --create --topic table --config cleanup.policy=compact --config delete.retention.ms={tombstone_retention_ms}")
    source.seed("table", "0", key="first")
    source.seed("table", "1", key="second")
    catch_up(source, target, "table")


def compact_table(side: Side, remains: dict[int, str]) -> None:
    eventually(lambda: side.kit.advance(timedelta(days=8)) and expect(side.values("table"), remains))


def purge_first_key(side: Side) -> None:
    side.kit.seed([{"topic": "table", "key": "first"}])
    side.seed("table", "3", key="second")
    compact_table(side, {3: "3"})


@between()
def a_compacted_copy_that_may_have_missed_tombstones_fails_until_it_is_copied_again(source, target, link):
    copy_table(source, target, 0)
    purge_first_key(source)
    with link.start("--follow"):
        link.wait_for_failure("table-0", "delete.retention.ms")
    expect(target.values("table"), {0: "0", 1: "1"})
    target.run("topics --delete --topic table")
    link.run("--cut-over")
    expect(target.values("table"), {3: "3"})


@between()
def the_way_back_stops_where_tombstones_may_be_missing(source, target, link):
    copy_table(source, target, 0)
    link.run("--fail-over")
    purge_first_key(target)
    expect_words(Link(link.target, link.source).refusal("--back", "--topics=table"), "table-0", "offset 2", "tombstones")


@between()
def a_returning_cluster_gets_back_the_value_that_a_cut_record_had_displaced(source, target, link):
    copy_table(source, target, 86_400_000)
    source.seed("table", "2", key="first")
    compact_table(source, {1: "1", 2: "2"})
    link.run("--fail-over")
    with Link(link.target, link.source).start("--follow", "--truncate", "--topics=table") as run:
        run.wait_for("set aside", "lag 0")
        eventually(lambda: expect(source.values("table"), {0: "0", 1: "1"}))


@between()
def a_returning_cluster_that_lacks_the_first_records_is_not_opened(source, target, link):
    catch_up(source, target)
    expect(source.delete_before("a", 2), 0)
    link.run("--fail-over")
    reverse = Link(link.target, link.source)
    with reverse.start("--follow", "--truncate") as run:
        run.wait_for("lag 0")
    expect_words(reverse.refusal("--cut-over"), "a-0: The copy starts at offset 2")


@between(brokers=1)
def a_damaged_copy_is_not_opened(source, target, link):
    catch_up(source, target)
    target.kit.stop_node(1)
    (segment,) = Path(target.ready["data_dir"]).rglob("a-0/*.log")
    segment.write_bytes(segment.read_bytes()[:-1] + b"!")
    target.kit.start_node(1)
    link.refusal("--verify")
    link.wait_for_failure("a-0", "corrupt")
    eventually(lambda: expect_words(link.refusal("--cut-over", "--timeout-ms=3000"), "a-0", "corrupt"))


@between()
def a_fail_over_leaves_no_group_above_the_end(source, target, link):
    catch_up(source, target)
    target.commit("readers", 5)
    link.run("--fail-over")
    expect(ask.committed_offsets(target, "readers"), {0: 3})


@between()
def the_mirror_goes_on_after_a_first_wave_and_a_reset(source, target, link):
    catch_up(source, target)
    link.run("--fail-over", "--topics=a")
    target.kit.reset()
    source.seed("b", "3")
    with link.start("--follow") as run:
        run.wait_for("1 partition: lag 0")
    expect(target.values("b"), dict(enumerate("0123")))


@between()
def the_way_back_notices_a_producer_on_an_idle_partition(source, target, link):
    link.run("--cut-over")
    with Link(link.target, link.source).start("--back") as run:
        run.wait_for("lag 0")
        source.seed("a", "3")
        run.wait_for("a-0 FAILED", "records that Ottla lacks")
        target.seed("b", "3")
        eventually(lambda: expect(source.values("b").get(3), "3"))
        run.wait_for("lag unknown", "1 FAILED")


@between()
def a_member_whose_address_was_turned_is_told_to_join_again(source, target, _):
    def heartbeat() -> int:
        request = encode_request("ConsumerGroupHeartbeat", 1, group_id="readers", member_id="member", member_epoch=3)
        # The codec cannot read a null assignment. The error code follows the header and the throttle time.
        return int.from_bytes(receive_frame(send(target.external, request))[9:11], "big")

    ask.coordinators(target.external, ask.GROUP, ["readers"])
    eventually(lambda: expect(heartbeat(), GROUP_ID_NOT_FOUND))
    catch_up(source, target)
    expect(heartbeat(), UNKNOWN_MEMBER_ID)


def a_node_that_missed_the_deletion_of_a_rehearsal_keeps_none_of_it():
    def move_and_write(value: str) -> None:
        Link(source.bootstrap, survivors).run("--cut-over", "--topics=a")
        write(new_producer(survivors), "a", {"key": value})

    def delete() -> None:
        call(first.external, "DeleteTopics", 5, topic_names=["a"], timeout_ms=9000)
        expect([ask.metadata(node.external).topics for node in cluster.others(last)], [[], []])

    with Side(seed=FIRST_RECORDS) as source, ReplicatedCluster(REPLICATED) as cluster:
        first, _, last = cluster.start().nodes
        survivors = cluster.bootstrap(cluster.others(last))
        move_and_write("rehearsed")
        cluster.wait_until_replicas_equal(["a"])
        stop(last)
        eventually(delete)
        move_and_write("real")
        start(last)
        cluster.wait_until_replicas_equal(["a"])


def the_cut_over_waits_for_records_that_the_source_has_not_replicated():
    with Side() as target, ReplicatedCluster(REPLICATED) as cluster:
        leader, follower, _ = cluster.start().nodes
        link = Link(cluster.bootstrap([leader]), target.bootstrap)
        cluster.create("a", [[leader.id, follower.id]])
        stop(follower)
        eventually(lambda: expect(cluster.partition("a").isr_nodes, [leader.id]))
        data = [{"name": "a", "partition_data": [{"records": ask.ONE_RECORD}]}]
        call(leader.external, "Produce", 11, acks=1, timeout_ms=9000, topic_data=data)
        eventually(lambda: expect_words(link.refusal("--cut-over", "--timeout-ms=4000"), "a-0", "has not replicated"))
        start(follower)
        link.run("--cut-over")
        expect(target.values("a"), {0: "v"})


ON_THREE_NODES = [
    a_node_that_missed_the_deletion_of_a_rehearsal_keeps_none_of_it,
    the_cut_over_waits_for_records_that_the_source_has_not_replicated,
]
