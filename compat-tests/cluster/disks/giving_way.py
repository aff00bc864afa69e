"""A leader that cannot write, read or be reached gives way, says why, and returns when the cause ends."""

import itertools
import re
import threading
import time
from contextlib import ExitStack
from functools import partial

from confluent_kafka import KafkaError, Message, Producer

import ask
import damaged
import signs
from injection import ALL_CALLS, SYNCS, hanging, injecting, wait_until_hit
from ledger import segments
from nodes import INTERNAL_PORT
from operators import fill
from replicas import MIN_ISR, Broker
from rig import Rig, add_disk, begin_write, check_closed, check_isr, check_writable, configure, place, served, write
from runner import PATIENCE_SECONDS, eventually, expect, note
from wire import call

SHORT_LAG = {"replica.lag.time.max.ms": 10_000}
# Longer than a broker's session, and several of its heartbeats.
WATCH_SECONDS = 12


class Writer:
    """librdkafka with its default settings, which writes numbered records for the length of a `with`."""

    def __init__(self, cluster: Rig, topic: str) -> None:
        self.producer, self.topic = Producer({"bootstrap.servers": cluster.bootstrap()}), topic
        self.sent, self.errors = 0, []
        self.acknowledged_at: dict[int, float] = {}
        self.is_ending, self.thread = threading.Event(), threading.Thread(target=self.run)

    def __enter__(self) -> Writer:
        self.thread.start()
        return self

    def __exit__(self, failure: type | None, *_) -> None:
        self.is_ending.set()
        self.thread.join()
        if failure:
            self.producer.purge()
        else:
            expect(self.producer.flush(PATIENCE_SECONDS), 0, "the number of records without an answer")
            expect(self.errors[:3], [], "the producer's errors")

    def run(self) -> None:
        while not self.is_ending.wait(0.02):
            self.producer.produce(self.topic, f"<record {self.sent}>", partition=0, on_delivery=partial(self.record, self.sent))
            self.sent += 1
            self.producer.poll(0)

    def record(self, number: int, error: KafkaError | None, _: Message) -> None:
        if error:
            self.errors.append(error)
        else:
            self.acknowledged_at[number] = time.monotonic()

    def work(self, when: str) -> None:
        """Waits for the acknowledgement of a record that is not sent yet."""
        number = self.sent + 20
        eventually(lambda: expect(number in self.acknowledged_at, True, f"writes are acknowledged {when}"))

    def longest_pause_seconds(self) -> float:
        return max(later - earlier for earlier, later in itertools.pairwise(self.acknowledged_at.values()))


def wait_for_successor(cluster: Rig, leader: Broker, topic: str) -> Broker:
    others = cluster.others(leader)

    def find() -> Broker:
        state = ask.partitions(others[0], topic)[0]
        assert state.leader_id in [node.id for node in others], f"{leader} has not given way in {topic}: {state}"
        return cluster.node(state.leader_id)

    return eventually(find)


def leaderships(node: Broker, topic: str) -> list[tuple[int, int]]:
    return [(one.leader_id, one.leader_epoch) for one in eventually(lambda: ask.partitions(node, topic))]


def hang_one_of_two_disks() -> None:
    with Rig(3, MIN_ISR) as cluster:
        victim, *others = cluster.nodes
        second = add_disk(victim)
        cluster.start()
        for topic, directory in {"sound": victim.data, "hung": second}.items():
            place(victim, cluster.create(topic, [[1, 2, 3]]), directory)
            write(victim, topic, "first")
        with hanging({victim: second}), begin_write(victim, "hung") as connection:
            wait_until_hit(victim, second)
            successor = wait_for_successor(cluster, victim, "hung")
            eventually(lambda: check_isr(successor, "hung", others))
            eventually(lambda: check_writable(successor, "hung"))
            eventually(lambda: signs.check_stalled(victim, second))
            eventually(lambda: check_closed(connection))
            expect(ask.produce(victim, "hung", 0), ask.NOT_LEADER_OR_FOLLOWER, "Produce to the stalled directory")
            eventually(lambda: check_writable(victim, "sound"))
        eventually(lambda: signs.check_answers_again(victim, second))
        cluster.wait_until_whole()
        cluster.wait_until_replicas_equal(["sound", "hung"])


def hang_only_disk(calls: str, configs: dict, is_active_controller: bool) -> None:
    with Rig(3, MIN_ISR) as cluster:
        cluster.start()
        victim = cluster.leader() if is_active_controller else cluster.follower()
        others = cluster.others(victim)
        topic = cluster.create("hung", [[node.id for node in (victim, *others)]], configs)
        with Writer(cluster, topic) as writer:
            writer.work("at first")
            with hanging({victim: victim.data}, calls):
                wait_until_hit(victim, victim.data)
                writer.work("while the disk hangs")
                eventually(lambda: check_isr(others[0], topic, others))
                eventually(lambda: signs.check_stalled(victim, victim.data))
            eventually(lambda: signs.check_answers_again(victim, victim.data))
            cluster.wait_until_whole()
            writer.work("after the disk has returned")
        note(f"           writes paused for {writer.longest_pause_seconds():.1f} s")
        found = {int(number) for number in re.findall(rb"<record (\d+)>", served(cluster.leader_of(topic), topic))}
        expect(sorted(writer.acknowledged_at.keys() - found)[:5], [], "acknowledged records that are lost")
        cluster.wait_until_replicas_equal([topic])


def hang_all_disks() -> None:
    """The epochs are compared before the disks return, because the first that does may rightly take over."""
    with Rig(3, MIN_ISR, is_split=True) as cluster:
        topic, asked = cluster.start().create("hung", [[1, 2, 3], [2, 3, 1], [3, 1, 2]]), cluster.node(1)
        for index in range(3):
            write(asked, topic, "first", partition=index)
        before = leaderships(asked, topic)
        with hanging({node: node.data for node in cluster.nodes}), ExitStack() as connections:
            for index, node in enumerate(cluster.nodes):
                connections.enter_context(begin_write(node, topic, index))
            for node in cluster.nodes:
                eventually(partial(signs.check_stalled, node, node.data))
            time.sleep(WATCH_SECONDS)
            # A broker that no longer follows the metadata would hide an election.
            configure(asked, topic, "retention.ms", -1)
            expect(leaderships(asked, topic), before, "the leaders and their epochs")
        for node in cluster.nodes:
            eventually(partial(signs.check_answers_again, node, node.data))
        cluster.wait_until_whole()
        for index in range(3):
            write(asked, topic, "later", partition=index)
        cluster.wait_until_replicas_equal([topic])


def fail_sendfile() -> None:
    """The batches' headers can be read, as before a bad sector."""
    with Rig(3, MIN_ISR) as cluster:
        topic, victim = cluster.start().create("unreadable", [[1, 2, 3]], {"segment.bytes": damaged.SEGMENT_BYTES}), cluster.node(1)
        fill(cluster, topic, damaged.RECORDS, damaged.RECORDS_PER_BATCH)
        first = segments(victim, f"{topic}-0")[0]
        with injecting("sendfile,splice", "error=EIO", {victim: [first]}):
            damaged.check_consumed(cluster, topic)
            wait_until_hit(victim, first)
            wait_for_successor(cluster, victim, topic)
            eventually(lambda: signs.check_logged(victim, first))
            eventually(lambda: signs.check_flagged(victim, "ottla_log_directory_unreadable", [victim.data]))
            eventually(lambda: signs.check_warns(victim))


def cut_off_both_followers() -> None:
    with Rig(3, MIN_ISR | SHORT_LAG) as cluster:
        victim, *followers = cluster.start().nodes
        topic = cluster.create("unreachable", [[1, 2, 3]])
        write(victim, topic, "precious")
        for node in followers:
            victim.host.ignore_calls_from(node.host, [INTERNAL_PORT])
        with begin_write(victim, topic):
            successor = wait_for_successor(cluster, victim, topic)
        name = "ottla_unreachable_from_brokers"
        eventually(lambda: expect(list(signs.gauge(victim, name).values()), [2], name))
        eventually(lambda: signs.check_warns(victim))
        eventually(lambda: check_writable(successor, topic))
        assert b"precious" in served(successor, topic), "the new leader lacks a committed record"
        cluster.heal()
        cluster.wait_until_whole()
        eventually(lambda: signs.check_healthy(victim))
        cluster.wait_until_replicas_equal([topic])


def cut_off_one_follower() -> None:
    with Rig(3, MIN_ISR | SHORT_LAG) as cluster:
        leader, near, far = cluster.start().nodes
        topic = cluster.create("reachable", [[1, 2, 3]])
        write(leader, topic, "first")
        before = leaderships(near, topic)
        leader.host.ignore_calls_from(far.host, [INTERNAL_PORT])
        write(leader, topic, "later")
        eventually(lambda: check_isr(near, topic, [leader, near]))
        cluster.heal()
        cluster.wait_until_whole()
        expect(leaderships(near, topic), before, "the leader and its epoch")


def unregister() -> None:
    with Rig(2, is_split=True) as cluster:
        asked, victim = cluster.start().nodes
        expect(call(asked.external, "UnregisterBroker", 0, broker_id=victim.id).error_code, 0, "UnregisterBroker")
        eventually(lambda: signs.check_not_ready(victim, "unregistered"))


TESTS = {
    "a leader gives way on its hung disk, and goes on with its other": hang_one_of_two_disks,
    "a stall of all brokers starts no election": hang_all_disks,
    "a leader with unreadable records gives way": fail_sendfile,
    "a leader that no follower reaches gives way": cut_off_both_followers,
    "one unreachable follower of two moves no leader": cut_off_one_follower,
    "an unregistered broker is not ready": unregister,
} | {
    f"writes resume while {what} of {whom} hangs": partial(hang_only_disk, calls, configs, is_active_controller)
    for what, (calls, configs) in {"the only disk": (ALL_CALLS, {}), "each fsync": (SYNCS, {"flush.messages": 1})}.items()
    for whom, is_active_controller in {"a leader": False, "a leader and active controller": True}.items()
}
