"""Clusters of other shapes than three combined nodes that began together."""

from answers import check_quorum_tool, cluster_ids
from cluster import COMBINED, Cluster, address_list, voters
from faults import wait_until_fenced
from nodes import start, stop
from runner import eventually, expect, only_on_ottla
from workload import Workload


def separate_roles() -> None:
    """Here the internal topics are created automatically."""
    with Cluster("controller", "broker", "broker") as cluster, Workload(cluster.start(), ("librdkafka",)) as workload:
        controller, first, second = cluster.nodes
        eventually(lambda: check_quorum_tool(cluster, "--bootstrap-controller", address_list([controller.controller])))
        workload.work()
        second.kill()
        wait_until_fenced(cluster, second)
        cluster.create_topic([first])
        start(second)
        stop(controller)
        start(controller)
        cluster.create_topic([second, first])
        cluster.wait_until_whole()
        workload.audit()


@only_on_ottla
def single_node_grows() -> None:
    """Kafka cannot change static voters."""
    with Cluster(COMBINED, COMBINED, COMBINED) as cluster:
        first, *later = three = cluster.nodes
        cluster.nodes = [first]
        del first.settings["controller.quorum.voters"]
        with Workload(cluster.start(), ("librdkafka",)) as workload:
            workload.work()
            ids = cluster_ids(cluster)
            stop(first)
            first.settings |= voters(three)
            cluster.nodes = three
            cluster.start()
            expect(cluster_ids(cluster), ids, "the cluster id")
            eventually(lambda: check_quorum_tool(cluster, "--bootstrap-server", cluster.bootstrap()))
            workload.work([first])
            workload.audit()
        # The new voters hold all metadata, and decide without the first.
        first.kill()
        cluster.create_topic(later)
        start(first)
        cluster.wait_until_whole()


TESTS = {
    "a controller-only node serves two broker-only nodes": separate_roles,
    "a single node's directory becomes node 1 of three": single_node_grows,
}
