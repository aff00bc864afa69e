"""One node of three starts with a damaged file, at places that random faults would seldom hit.

With a damaged segment, it is the partition's preferred leader and is asked to lead. A consumer must still get every
record, and in the end all replicas must have the bytes from before the damage."""

from collections.abc import Callable
from functools import partial

from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

import ask
from nodes import start, stop
from operators import fill
from replicas import MIN_ISR, Broker, ReplicatedCluster, batches, read_replica
from runner import eventually, expect
from wire import call

# Each batch has 0.3 MB, so the log has two full segments of three batches and a third of two.
BATCHES, RECORDS_PER_BATCH, SEGMENT_BYTES = 8, 30, 1 << 20
RECORDS = BATCHES * RECORDS_PER_BATCH


def second_batch(content: bytes) -> int:
    return len(next(batches(content)))


def flip(place: int, content: bytes) -> bytes:
    changed = bytearray(content)
    changed[second_batch(content) + place] ^= 1
    return changed


def cut_at(place: int, content: bytes) -> bytes:
    return content[: second_batch(content) + place]


CHANGES = {
    "a flipped bit in a record": partial(flip, 1000),
    "a flipped bit in a base offset": partial(flip, 7),
    "a flipped bit in a length": partial(flip, 10),
    "a cut inside a batch": partial(cut_at, 1000),
    "a cut between two batches": partial(cut_at, 0),
}


def check_consumed(cluster: ReplicatedCluster, topic: str) -> None:
    settings = {"group.id": topic, "enable.auto.commit": False, "check.crcs": True, "log_level": 3}
    consumer, offsets = Consumer(settings | {"bootstrap.servers": cluster.bootstrap()}), []
    consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])

    def check_end_reached() -> None:
        cluster.check_no_exit()
        offsets.extend(message.offset() for message in consumer.consume(RECORDS, 0.1) if not message.error())
        expect(offsets[-1:], [RECORDS - 1], "the last offset read")

    try:
        eventually(check_end_reached)
    finally:
        consumer.close()
    expect(sorted(set(range(RECORDS)) - set(offsets))[:1], [], "the first offset that the consumer never got")
    expect(len(offsets), RECORDS, "the number of records read")


def ask_to_lead(node: Broker, topic: str) -> None:
    wanted = [{"topic": topic, "partitions": [0]}]
    call(node.external, "ElectLeaders", 2, election_type=0, topic_partitions=wanted, timeout_ms=5000)
    expect(ask.partitions(node, topic)[0].leader_id, node.id, f"the leader of {topic}")


def damage_segment(index: int, change: Callable[[bytes], bytes]) -> None:
    with ReplicatedCluster(MIN_ISR) as cluster:
        topic = cluster.start().create("damaged", [[1, 2, 3]], {"segment.bytes": SEGMENT_BYTES})
        fill(cluster, topic, RECORDS, RECORDS_PER_BATCH)
        cluster.wait_until_replicas_equal([topic])
        victim = cluster.node(1)
        original = read_replica(victim, topic, 0, RECORDS)
        stop(victim)
        segment = sorted(victim.data.glob(f"{topic}-0/*.log"))[index]
        segment.write_bytes(change(segment.read_bytes()))
        start(victim)
        cluster.wait_until_whole()
        eventually(lambda: ask_to_lead(victim, topic))
        check_consumed(cluster, topic)
        cluster.wait_until_replicas_equal([topic])
        for node in cluster.nodes:
            assert eventually(lambda: read_replica(node, topic, 0, RECORDS)) == original, f"the log of {node} has changed"
        cluster.wait_until_whole()


def flip_middle(content: bytes) -> bytes:
    changed = bytearray(content)
    changed[len(content) // 2] ^= 1
    return changed


def cut_in_half(content: bytes) -> bytes:
    return content[: len(content) // 2]


def damage_metadata_log(change: Callable[[bytes], bytes]) -> None:
    """The node may catch up or refuse to start. After a refusal it is wiped, as an operator would."""
    with ReplicatedCluster(MIN_ISR) as cluster:
        topic = cluster.start().create("damaged", [[1, 2, 3]])
        fill(cluster, topic, RECORDS)
        victim = cluster.leader()
        victim.kill()
        log = victim.data / "__ottla_metadata/quorum.log"
        log.write_bytes(change(log.read_bytes()))
        victim.launch()
        eventually(lambda: expect(victim.is_ready() or not victim.is_running(), True, f"{victim} is ready or has exited"))
        if not victim.is_running():
            assert log.name in victim.output(), f"the refusal does not name the file: {victim.output()[-600:]}"
            victim.wipe()
            start(victim)
        cluster.wait_until_whole()
        # Fencing another node needs its vote.
        other = cluster.others(victim)[0]
        other.kill()
        eventually(lambda: cluster.check_fenced(other))
        start(other)
        cluster.wait_until_whole()
        check_consumed(cluster, topic)
        cluster.wait_until_replicas_equal([topic])
        cluster.check_no_panic()


TESTS = {
    f"a replica is mended after {what} of its {which} segment": partial(damage_segment, index, change)
    for which, index in {"first": 0, "last": -1}.items()
    for what, change in CHANGES.items()
} | {
    "a flipped bit in one metadata log harms no other node": partial(damage_metadata_log, flip_middle),
    "a cut in one metadata log harms no other node": partial(damage_metadata_log, cut_in_half),
}
