"""What random faults do not do to a share group: planted anomalies, and a consumer that stays with a deposed leader."""

from contextlib import suppress
from functools import partial

import ask
from load import TOPIC
from nemesis import SHORT_TIMEOUTS
from nodes import cut
from queues import GROUP, QUEUE_SETTINGS, QueueLoad, topic_id
from replicas import MIN_ISR, Broker, ReplicatedCluster
from runner import eventually, expect, failure_of
from wire import call

SETTINGS = MIN_ISR | SHORT_TIMEOUTS | QUEUE_SETTINGS


def reset_offsets(cluster: ReplicatedCluster, offsets: dict[int, int]) -> None:
    partitions = [{"partition_index": index, "start_offset": offset} for index, offset in offsets.items()]
    topics = [{"topic_name": TOPIC, "partitions": partitions}]
    response = call(cluster.coordinator(ask.GROUP, GROUP).external, "AlterShareGroupOffsets", 0, group_id=GROUP, topics=topics)
    codes = {one.error_code for topic in response.responses for one in topic.partitions}
    expect(codes | {response.error_code}, {0}, "AlterShareGroupOffsets")


def check_plants() -> None:
    """Behind the checker's back, the group is moved past a new record in partition 0, and back to the start of partition 1."""
    with ReplicatedCluster(SETTINGS) as cluster, QueueLoad(cluster.start()) as load:
        load.work()
        load.stop_workers()
        skipped = eventually(partial(load.mark_end, 0))
        eventually(lambda: reset_offsets(cluster, {0: skipped + 1, 1: 0}))
        load.start_workers()
        ends, logs = load.end_writing()
        load.wait_for_readers(ends)
        failure = failure_of(lambda: load.check_history(logs)) or "it passes"
        for complaint in ("unfinished record lost, such as ['0@", "finished record returned, such as ['1@"):
            assert complaint in failure, f"the checker does not say `{complaint}`: {failure}"


def fetch_as_straggler(load: QueueLoad, node: Broker) -> None:
    """Real clients soon hear of the new leader from other brokers. The end of the connection releases the records."""
    topics = [{"topic_id": topic_id(load.cluster), "partitions": [{"partition_index": 0}]}]
    limits = {"max_wait_ms": 500, "min_bytes": 1, "max_records": 500, "batch_size": 500}
    load.record("fetching straggler")
    # A node that is cut off need not answer.
    with suppress(TimeoutError):
        response = call(node.external, "ShareFetch", 2, group_id=GROUP, member_id="straggler", topics=topics, **limits)
        expect(response.error_code, 0, f"ShareFetch on {node}")
        for acquired in (one for topic in response.responses for one in topic.partitions[0].acquired_records):
            for offset in range(acquired.first_offset, acquired.last_offset + 1):
                load.record(f"delivered straggler 0 {offset}")


def depose_leader(is_paused: bool) -> None:
    """The leader has an available record when it is cut off. It is asked for it after its successor has finished it."""
    with ReplicatedCluster(SETTINGS) as cluster, QueueLoad(cluster.start()) as load:
        load.work()
        load.rest()
        load.stop_workers()
        offset = eventually(partial(load.mark_end, 0))
        leader = cluster.leader_of(TOPIC)
        others = cluster.others(leader)
        if is_paused:
            leader.pause()
        cut([leader], others)
        cut(others, [leader])
        eventually(lambda: cluster.check_fenced(leader))
        load.start_workers(others)
        eventually(lambda: expect((0, offset) in load.history.finished, True, f"0@{offset} is finished"))
        leader.resume()
        fetch_as_straggler(load, leader)
        cluster.heal()
        load.audit()
