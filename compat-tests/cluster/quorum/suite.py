"""The suite `cluster`. `stage` has the cluster that its tests share, `workload` the clients, `nodes` the faults."""

import shutil

import answers
import faults
import layouts
import stage
import strangers
from cluster import COMBINED, Cluster, voters
from nodes import start, stop
from runner import detects, main
from workload import Workload


def lose_partitions(pattern: str) -> None:
    with Cluster(COMBINED) as cluster, Workload(cluster.start(), ("java",)) as workload:
        workload.work()
        workload.close()
        (node,) = cluster.nodes
        stop(node)
        for directory in node.data.glob(pattern):
            shutil.rmtree(directory)
        start(node)
        workload.audit()


def form_two_clusters() -> None:
    with Cluster(COMBINED, COMBINED) as cluster:
        for node in cluster.nodes:
            node.settings |= voters([node])
        start(*cluster.nodes)
        cluster.check_whole()


SELF_CHECKS = {
    "lost records are noticed": detects(lambda: lose_partitions("java-0"), "lost records of java-0"),
    "lost offsets are noticed": detects(lambda: lose_partitions("__consumer_offsets-*"), "the offsets of java"),
    "nodes that are no cluster are noticed": detects(form_two_clusters, "fencing according to node 1"),
}

main(layouts.TESTS | answers.TESTS | strangers.TESTS | faults.TESTS, SELF_CHECKS, stage.discard)
