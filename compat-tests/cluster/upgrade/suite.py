"""A cluster of the release before replication changes its binaries one by one, under load."""

import os

import ask
from load import SPREAD, TOPIC, Load
from nodes import start, stop, tool
from operators import check_three_replicas, plan, reassign
from replicas import INTERNAL_TOPICS, ReplicatedCluster
from runner import eventually, expect, main
from wire import call


def roll(load: Load, binary: str) -> None:
    for node in load.cluster.nodes:
        stop(node)
        node.binary = binary
        start(node)
        load.cluster.wait_until_whole()
        load.work()
    load.audit()


def check_factor_refused(cluster: ReplicatedCluster) -> None:
    topics = [{"name": "too-early", "num_partitions": 1, "replication_factor": 3}]
    (result,) = call(cluster.nodes[0].external, "CreateTopics", 7, topics=topics, timeout_ms=5000).topics
    expect(result.error_code, ask.INVALID_REPLICATION_FACTOR, "CreateTopics with three replicas before the upgrade")


def roll_forth_back_and_forth() -> None:
    previous = os.environ["PREVIOUS_BINARY"]
    with ReplicatedCluster({}) as cluster:
        for node in cluster.nodes:
            node.binary = previous
        with Load(cluster.start(), [[1], [2], [3]]) as load:
            load.work()
            for binary in (os.environ["SUBJECT"], previous, os.environ["SUBJECT"]):
                roll(load, binary)
                eventually(lambda: check_factor_refused(cluster))
            load.work()
            order = ["upgrade", "--feature", "ottla.replication.version=1"]
            eventually(lambda: tool("features", "--bootstrap-server", cluster.bootstrap(), *order))
            reassign(cluster, "--execute", "--additional", *plan(TOPIC, SPREAD))
            eventually(lambda: check_three_replicas(cluster, [TOPIC, *INTERNAL_TOPICS]))
            victim = cluster.leader_of(TOPIC)
            victim.kill()
            load.work()
            start(victim)
            load.audit()
            load.check_no_errors()
            load.report_counts()


main({"a rolling upgrade, back, and forth to replication": roll_forth_back_and_forth}, {}, lambda: None)
