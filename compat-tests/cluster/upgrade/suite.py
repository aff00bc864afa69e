"""Clusters of the previous release change their binaries one by one, under load."""

import os
import tempfile
from collections.abc import Callable
from itertools import zip_longest

from keys import EAGER_CLEANER, Keys
from ledger import Ledger
from load import Load
from nodes import start, stop
from operators import check_safe_to_restart
from replicas import MIN_ISR, Broker, ReplicatedCluster
from runner import eventually, main, note

PREVIOUS_BINARY = os.environ["PREVIOUS_BINARY"]
# No tombstone is purged while the test runs.
DELETE_RETENTION_MS = 86_400_000


def roll(load: Load, binary: str) -> None:
    for node in load.cluster.nodes:
        stop(node)
        node.binary = binary
        start(node)
        load.cluster.wait_until_whole()
        load.work()
    load.audit()


def roll_forth_and_back() -> None:
    with ReplicatedCluster(MIN_ISR) as cluster:
        for node in cluster.nodes:
            node.binary = PREVIOUS_BINARY
        with Load(cluster.start()) as load:
            load.work()
            for binary in (os.environ["SUBJECT"], PREVIOUS_BINARY):
                roll(load, binary)
            load.report_counts()


def upgrade_three_replicas(settings: dict[str, str]) -> None:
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
            node.binary = PREVIOUS_BINARY
        with Load(cluster.start()) as load, Ledger(cluster) as ledger:
            keys = Keys(cluster, DELETE_RETENTION_MS)
            load.work()
            for node, old in zip_longest(cluster.nodes, cluster.nodes[1:]):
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
        settings = {"ottla.remote.url": f"file://{bucket}", "ottla.remote.backup": "true", "ottla.remote.upload.interval.ms": "500"}
        upgrade_three_replicas(settings)


TESTS = {
    "a rolling upgrade, and back": roll_forth_and_back,
    "three replicas are upgraded under load and kills": lambda: upgrade_three_replicas({}),
    "three replicas with a backup are upgraded under load and kills": upgrade_with_a_backup,
}

main(TESTS, {}, lambda: None)
