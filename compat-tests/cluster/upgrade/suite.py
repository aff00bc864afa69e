"""Clusters of earlier versions change their binaries one by one, under load."""

import os
import tempfile
from collections.abc import Callable
from functools import partial
from itertools import zip_longest
from pathlib import Path

import ask
from keys import EAGER_CLEANER, Keys
from ledger import Ledger
from load import SPREAD, TOPIC, Load
from nodes import start, stop, tool
from operators import check_safe_to_restart, check_three_replicas, plan, reassign
from replicas import INTERNAL_TOPICS, MIN_ISR, Broker, ReplicatedCluster
from runner import eventually, expect, main, note
from wire import call

BINARIES = dict(line.split(" ", 1) for line in os.environ["EARLIER_BINARIES"].splitlines())
BEFORE_REPLICATION = BINARIES.pop("0.1.1")
# Tombstones wait for a replica only once all brokers are upgraded.
DELETE_RETENTION_MS = 86_400_000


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
    with ReplicatedCluster({}) as cluster:
        for node in cluster.nodes:
            node.binary = BEFORE_REPLICATION
        with Load(cluster.start(), [[1], [2], [3]]) as load:
            load.work()
            for binary in (os.environ["SUBJECT"], BEFORE_REPLICATION, os.environ["SUBJECT"]):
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


def upgrade_three_replicas(earlier_binary: str, settings: dict[str, str], check_mixed: Callable[[], None] = lambda: None) -> None:
    """After each node's upgrade, an old and a new one are killed, as long as there are both."""

    def restart(node: Broker, end: Callable[[Broker], None], binary: str) -> None:
        keys.begin()
        with load.hurrying():
            end(node)
        keys.finish()
        load.work()
        node.binary = binary
        start(node)
        eventually(lambda: check_safe_to_restart(node))
        cluster.wait_until_whole()

    with ReplicatedCluster(MIN_ISR | EAGER_CLEANER | settings) as cluster:
        for node in cluster.nodes:
            node.binary = earlier_binary
        with Load(cluster.start()) as load, Ledger(cluster) as ledger:
            keys = Keys(cluster, DELETE_RETENTION_MS)
            load.work()
            for node, old in zip_longest(cluster.nodes, cluster.nodes[1:]):
                check_mixed()
                restart(node, stop, os.environ["SUBJECT"])
                for victim in (old, node) if old else ():
                    restart(victim, Broker.kill, victim.binary)
                keys.wait_until_compacted(cluster.nodes)
                keys.verify()
                note(f"           after the upgrade of {node}: {ledger.verify()}")
                load.audit()
            load.report_counts()


def upgrade_with_a_backup() -> None:
    with tempfile.TemporaryDirectory() as bucket:

        def expect_format(number: int) -> None:
            expect(Path(bucket, "cluster").read_bytes()[-5], number, "the bucket's format")

        settings = {"ottla.remote.url": f"file://{bucket}", "ottla.remote.backup": "true", "ottla.remote.upload.interval.ms": "500"}
        upgrade_three_replicas(BINARIES["0.4.0"], settings, lambda: expect_format(1))
        expect_format(2)


TESTS = {"a rolling upgrade, back, and forth to replication": roll_forth_back_and_forth}
for version, path in BINARIES.items():
    TESTS[f"three replicas of {version} are upgraded under load and kills"] = partial(upgrade_three_replicas, path, {})
TESTS["three replicas of 0.4.0 with a backup take up the later format at the end"] = upgrade_with_a_backup

main(TESTS, {}, lambda: None)
