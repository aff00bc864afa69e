"""Prints how long writes stop when a leader goes, as a client sees it that retries at once. No duration is asserted."""

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import pairwise

import ask
from nodes import cut, start, stop
from replicas import Broker, ReplicatedCluster
from runner import PATIENCE_SECONDS, eventually, expect, note, timed

RETRY_SECONDS = 0.005


def longest_gap(cluster: ReplicatedCluster, leader: Broker, end: Callable[[Broker], None]) -> float:
    """Writes with acks=all while `end` removes the leader, until another broker acknowledges."""
    order = [leader, *cluster.others(leader)]
    topic = cluster.create(f"gap-{next(cluster.topic_numbers)}", [[node.id for node in order]])
    eventually(lambda: expect(ask.produce(cluster.leader_of(topic), topic, 0), 0, "Produce"))
    times = [time.monotonic()]
    with ThreadPoolExecutor(1) as thread:
        ending = thread.submit(end, leader)
        while time.monotonic() < times[0] + PATIENCE_SECONDS:
            for node in order:
                with suppress(OSError):
                    if ask.produce(node, topic, 0) == 0:
                        times.append(time.monotonic())
                        if node is not leader:
                            ending.result()
                            return max(later - earlier for earlier, later in pairwise(times))
                        break
            time.sleep(RETRY_SECONDS)
    raise AssertionError(f"no other broker took over from {leader}")


def measure(cluster: ReplicatedCluster) -> None:
    for how, end in {"kill -9": Broker.kill, "controlled shutdown": stop}.items():
        for whom, choose in {"a leader": cluster.follower, "a leader that leads the quorum too": cluster.leader}.items():
            victim = choose()
            note(f"{longest_gap(cluster, victim, end):6.3f} s   without writes: {how} of {whom}")
            start(victim)
            with timed("  in sync after its start"):
                cluster.wait_until_whole()
    victim = cluster.follower()
    cut([victim], cluster.others(victim))
    cut(cluster.others(victim), [victim])
    with timed("  a broker that is cut off is fenced"):
        eventually(lambda: cluster.check_fenced(victim))
    cluster.heal()
    with timed("  in sync after the cut has healed"):
        cluster.wait_until_whole()
