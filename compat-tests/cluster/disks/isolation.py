"""The trouble of a slow, hung or full directory stays there."""

import os
import select
import shutil
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

import ask
import signs
from injection import hanging, injecting, wait_until_hit
from nodes import INTERNAL_PORT
from operators import RECORD_BYTES, fill
from replicas import Broker
from rig import EAGER_RETENTION, Rig, add_disk, begin_write, check_isr, check_writable, configure, place, served, write
from runner import eventually, expect
from wire import call

GROUP, STUCK_CONNECTIONS, ROUNDS = "group", 20, 100
ONE_COORDINATOR = {"offsets.topic.num.partitions": 1, "offsets.topic.replication.factor": 1}


@contextmanager
def two_disks(settings: dict | None = None) -> Iterator[tuple[Rig, Broker, Path]]:
    """The topic `sound` is on the first disk, and `hung` on the second."""
    with Rig(1, settings) as cluster:
        (node,) = cluster.nodes
        second = add_disk(node)
        cluster.start()
        for topic, directory in {"sound": node.data, "hung": second}.items():
            place(node, cluster.create(topic, [[1]]), directory)
            write(node, topic, "first")
        yield cluster, node, second


@contextmanager
def stuck_broker(settings: dict) -> Iterator[tuple[Rig, Path, list[socket.socket]]]:
    """A broker whose second disk holds the writes of many connections. That disk has fewer logs, so it is next in turn for a new one."""
    with two_disks(ONE_COORDINATOR | settings) as (cluster, node, second):
        cluster.coordinator(ask.GROUP, GROUP)
        place(node, "__consumer_offsets", node.data)
        for topic, directory in {"sound-spare": node.data, "hung-spare": second}.items():
            place(node, cluster.create(topic, [[1]]), directory)
            write(node, topic, "first")
        eventually(lambda: expect(ask.commit_offset(node, GROUP, "sound", 0), 0, "OffsetCommit"))
        with hanging({node: second}, future_names=("early-0", "late-0")), ExitStack() as stack:
            connections = [stack.enter_context(begin_write(node, "hung")) for _ in range(STUCK_CONNECTIONS)]
            wait_until_hit(node, second)
            yield cluster, second, connections
        eventually(lambda: check_writable(node, "hung"))
        eventually(lambda: signs.check_healthy(node))
        cluster.wait_until_whole()


def use_sound_disk(node: Broker) -> None:
    """Each request has a new connection, so that they meet every thread that serves any."""
    for offset in range(ROUNDS):
        try:
            check_writable(node, "sound")
            expect(ask.fetch(node, "sound", 0), 0, "Fetch")
            expect(ask.partitions(node, "sound")[0].leader_id, node.id, "the leader")
            expect(ask.commit_offset(node, GROUP, "sound", offset), 0, "OffsetCommit")
            expect(ask.committed_offsets(node, GROUP), {0: offset}, "the committed offsets")
        except TimeoutError as error:
            raise AssertionError(f"a request for the sound disk waits for the other, in round {offset}") from error


def slow_down_disk() -> None:
    """The directory never counts as stalled, so nothing frees the connections."""
    with stuck_broker({"ottla.disk.stall.timeout.ms": 3_600_000}) as (cluster, _, connections):
        use_sound_disk(cluster.node(1))
        expect(len(select.select(connections, [], [], 0)[0]), 0, "the number of writes to the slow disk that are no longer held")


def delete_topic(node: Broker, name: str) -> None:
    call(node.external, "DeleteTopics", 5, topic_names=[name], timeout_ms=5000)
    assert name not in {topic.name for topic in ask.metadata(node.external).topics}, f"{name} is not deleted"


def administer_beside_hung_disk() -> None:
    """A topic from before the stall is noticed may land on the hung disk. A later one must not."""
    with stuck_broker({}) as (cluster, second, connections):
        (node,) = cluster.nodes
        use_sound_disk(node)
        cluster.create_topic([node], "early")
        eventually(lambda: signs.check_stalled(node, second))
        expect(ask.fetch(node, "hung", 0), ask.NOT_LEADER_OR_FOLLOWER, "Fetch from the stalled directory")
        expect(len(select.select(connections, [], [], 2)[0]), 0, "the number of writes without a successor that are no longer held")
        for topic in ("hung-spare", "sound-spare"):
            eventually(partial(delete_topic, node, topic))
        eventually(lambda: expect(list(node.data.glob("sound-spare-0*")), [], "the deleted logs on the sound disk"))
        cluster.create_topic([node], "late")
        eventually(lambda: check_writable(node, "late"))
        use_sound_disk(node)


def create_on_hanging_disk() -> None:
    """A start without the sound disk would take an empty log on the other for the partition."""
    with Rig(1) as cluster:
        (node,) = cluster.nodes
        second = add_disk(node)
        place(node, cluster.start().create("first", [[1]]), node.data)
        with hanging({node: second}, "mkdir,mkdirat", future_names=("new-0",)):
            cluster.create_topic([node], "new")
            wait_until_hit(node, second)
            eventually(lambda: check_writable(node, "new"))
        eventually(lambda: signs.check_healthy(node))
        expect(list(node.disk.glob("*/new-0")), [node.data / "new-0"], "the logs of the new partition")


def flood_hung_disk() -> None:
    with two_disks() as (_, node, second), hanging({node: second}), ExitStack() as stack:
        for _ in range(400):
            stack.enter_context(begin_write(node, "hung"))
        eventually(lambda: signs.check_stalled(node, second))
        threads = len(list(Path(f"/proc/{node.process.pid}/task").iterdir()))
        assert threads < 100 + 3 * (os.cpu_count() or 1), f"{threads} threads"


def move_from_hung_disk() -> None:
    """The hang begins with the last rename of the move, under the partition's lock."""
    with two_disks({"replica.high.watermark.checkpoint.interval.ms": 200}) as (_, node, second):
        with injecting("/^rename", "delay_enter=3600s", {node: [second / "hung-0"]}):
            call(node.external, "AlterReplicaLogDirs", 2, dirs=[{"path": str(node.data), "topics": [{"name": "hung", "partitions": [0]}]}])
            eventually(lambda: signs.check_stalled(node, second))
            eventually(lambda: check_writable(node, "hung"))
            write(node, "sound", "second")
            wait_for_checkpoint(node.data, "sound", 2)
        assert b"first" in served(node, "hung"), "the move has lost a record"


def stop_beside_unnoticed_hang() -> None:
    with two_disks() as (_, node, second), hanging({node: second}, future_names=(f"hung-0/{1:020}.snapshot",)):
        node.process.terminate()
        eventually(lambda: expect((node.data / ".kafka_cleanshutdown").exists(), True, "the sound directory is closed"))


def wait_for_checkpoint(directory: Path, topic: str, offset: int) -> None:
    path = directory / "replication-offset-checkpoint"
    eventually(lambda: expect(f"{topic} 0 {offset}" in path.read_text().splitlines(), True, f"{path} has {topic} at {offset}"))


def truncate_beside_full_disk() -> None:
    with Rig(2, is_split=True) as cluster:
        victim, other = cluster.nodes
        second = add_disk(victim)
        cluster.start()
        for topic, replicas, directory in (("roomy", [1, 2], second), ("full", [1], victim.data)):
            place(victim, cluster.create(topic, [replicas]), directory)
            write(victim, topic, "first")
        wait_for_checkpoint(victim.data, "full", 1)
        # This leaves the full disk with a checkpoint to write.
        write(victim, "full", "second")
        victim.fill_disk()
        ask.produce(victim, "full", 0)
        victim.host.ignore_calls_from(other.host, [INTERNAL_PORT])
        # The first record goes to the fetch that is waiting, and fills the window of responses that may follow it.
        for value in ("x" * 500_000, "unreplicated"):
            write(victim, "roomy", value, acks=1)
        victim.pause()
        cluster.heal()
        eventually(lambda: check_isr(other, "roomy", [other]))
        write(other, "roomy", "later")
        victim.resume()
        eventually(lambda: check_isr(other, "roomy", [victim, other]))
        assert b"unreplicated" not in served(other, "roomy", replica=victim), "the follower has cut nothing"


def expire_on_full_disk() -> None:
    with Rig(3, EAGER_RETENTION) as cluster:
        topic, victim, count = cluster.start().create("expiring", [[1]], {"segment.bytes": 1 << 20}), cluster.node(1), 800
        fill(cluster, topic, count)
        wait_for_checkpoint(victim.data, topic, count)
        victim.fill_disk()
        configure(cluster.node(2), topic, "retention.ms", 1000)
        eventually(lambda: expect(shutil.disk_usage(victim.disk).free > count * RECORD_BYTES / 2, True, "retention has freed space"))


TESTS = {
    "a slow disk delays no request for the other": slow_down_disk,
    "groups and topics are managed beside a disk with 20 stuck connections": administer_beside_hung_disk,
    "a creation that hangs goes to the other disk and leaves no log behind": create_on_hanging_disk,
    "writes that queue for a hung disk occupy few threads": flood_hung_disk,
    "a move from a hung disk is noticed and holds up no checkpoint": move_from_hung_disk,
    "a stop closes the sound directory beside a hang that is new": stop_beside_unnoticed_hang,
    "a full directory blocks no truncation in the other": truncate_beside_full_disk,
    "retention frees space with no byte free": expire_on_full_disk,
}
