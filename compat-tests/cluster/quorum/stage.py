"""The cluster of three combined nodes, with its clients, that most tests share. Each test leaves it whole."""

from functools import cache

from cluster import COMBINED, Cluster
from workload import Workload

open_resources: list[Cluster | Workload] = []


@cache
def shared_cluster() -> Cluster:
    cluster = Cluster(COMBINED, COMBINED, COMBINED)
    open_resources.append(cluster)
    cluster.start().place_coordinators()
    return cluster


@cache
def shared_workload() -> Workload:
    workload = Workload(shared_cluster())
    open_resources.append(workload)
    workload.work()
    return workload


def discard() -> None:
    """After a failure the next test gets a new cluster, so that it fails only for its own reasons."""
    while open_resources:
        open_resources.pop().__exit__()
    shared_cluster.cache_clear()
    shared_workload.cache_clear()
