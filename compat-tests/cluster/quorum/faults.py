"""Faults of the shared cluster. The clients go on with the brokers that are up, and afterwards nothing is missing."""

import socket
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import ask
import wire
from answers import cluster_ids, new_producer_ids
from cluster import Cluster
from nodes import SESSION_SECONDS, Node, cut, start, stop
from runner import PATIENCE_SECONDS, eventually, expect, note, only_on_ottla, timed
from stage import shared_cluster, shared_workload


@contextmanager
def fault() -> Iterator[Cluster]:
    """Yields the cluster. The body breaks and mends it; then it must be whole, with the same id and all data."""
    cluster, workload = shared_cluster(), shared_workload()
    ids, epoch = cluster_ids(cluster), quorum_epoch(cluster)
    yield cluster
    with timed("  whole again"):
        cluster.wait_until_whole()
    workload.audit()
    workload.work()
    expect(cluster_ids(cluster), ids, "the cluster id")
    note(f"           the quorum's epoch rose by {quorum_epoch(cluster) - epoch}")


def quorum_epoch(cluster: Cluster) -> int:
    return eventually(lambda: ask.quorum(cluster.brokers[0].external)).leader_epoch


def go_on_without(cluster: Cluster, absent: Node) -> None:
    others = cluster.others(absent)
    with timed("  a topic is created"):
        cluster.create_topic(others)
    with timed("  clients have worked with the other brokers"):
        shared_workload().work(others)


def wait_until_fenced(cluster: Cluster, absent: Node) -> None:
    eventually(lambda: cluster.check_fenced(absent))


def check_retriable_errors(cluster: Cluster, dead: Node, topic: str, keys: list[str]) -> None:
    """`topic` has its first partition on the dead broker, which also coordinated the group and the id in `keys`."""
    for node in cluster.others(dead):
        listed = {broker.node_id for broker in ask.metadata(node.external, []).brokers}
        expect(listed, {one.id for one in cluster.others(dead)}, "the brokers in Metadata")
        partition = ask.partitions(node, topic)[0]
        state = (partition.error_code, partition.leader_id, partition.replica_nodes, partition.offline_replicas)
        expect(state, (ask.LEADER_NOT_AVAILABLE, -1, [dead.id], [dead.id]), "error, leader, replicas, offline replicas")
        errors = ask.partition_errors(node, topic, 0)
        expect(errors, dict.fromkeys(errors, ask.NOT_LEADER_OR_FOLLOWER), f"the dead partition on {node}")
        for kind in (ask.GROUP, ask.TRANSACTION):
            (found,) = ask.coordinators(node.external, kind, [keys[kind]])
            expect(found.error_code, ask.COORDINATOR_NOT_AVAILABLE, f"FindCoordinator of {keys[kind]}")
        expect(ask.group_offsets(node, keys[ask.GROUP]).error_code, ask.NOT_COORDINATOR, "OffsetFetch")
        expect(ask.init_producer_id(node, keys[ask.TRANSACTION]).error_code, ask.NOT_COORDINATOR, "InitProducerId")


def append_and_find_end(node: Node, topic: str) -> int:
    expect(ask.produce(node, topic, 0), 0, "Produce")
    end = ask.log_end(node, topic, 0)
    expect(end.error_code, 0, "ListOffsets")
    return end.offset


def check_epochs(node: Node, topic: str, old_epoch: int, old_end: int) -> None:
    end, epoch = append_and_find_end(node, topic), ask.partitions(node, topic)[0].leader_epoch
    ends = [ask.epoch_end(node, topic, 0, one).end_offset for one in (old_epoch, epoch, epoch + 1)]
    expect(ends, [old_end, end, -1], f"the ends of epochs {old_epoch}, {epoch} and the next")
    errors = [ask.epoch_end(node, topic, 0, epoch, current).error_code for current in (old_epoch, epoch, epoch + 1)]
    expect(errors, [ask.FENCED_LEADER_EPOCH, 0, ask.UNKNOWN_LEADER_EPOCH], "errors by current leader epoch")


def kill_one(choose: Callable[[Cluster], Node]) -> None:
    with fault() as cluster:
        workload, victim = shared_workload(), choose(cluster)
        topic = cluster.create_topic([victim])
        keys = [cluster.coordinated_keys(kind, topic)[victim] for kind in (ask.GROUP, ask.TRANSACTION)]
        end = eventually(lambda: append_and_find_end(victim, topic))
        epoch = ask.partitions(victim, topic)[0].leader_epoch
        eventually(lambda: expect(ask.commit_offset(victim, keys[ask.GROUP], topic, 42), 0, "OffsetCommit"))

        victim.kill()
        with timed("  fenced, counted from the kill"):
            with timed("  a topic is created"):
                cluster.create_topic(cluster.others(victim))
            waiting = workload.produce_in_background(victim)
            wait_until_fenced(cluster, victim)
        eventually(lambda: check_retriable_errors(cluster, victim, topic, keys))
        with timed("  clients have worked with the other brokers"):
            workload.work(cluster.others(victim))
        assert not any(one.done() for one in waiting), "a client did not keep waiting for the dead broker"

        with timed("  started again"):
            start(victim)
        expect(eventually(lambda: ask.committed_offsets(victim, keys[ask.GROUP])), {0: 42}, "the last commit")
        for one in waiting:
            one.result()
        eventually(lambda: check_epochs(victim, topic, epoch, end))


@only_on_ottla
def commit_while_dead() -> None:
    """Kafka drops the marker for a partition without a leader, and the transaction hangs."""
    with fault() as cluster:
        coordinator, victim = cluster.brokers[:2]
        commit = shared_workload().begin_straddling(coordinator)
        victim.kill()
        wait_until_fenced(cluster, victim)
        commit()
        start(victim)


def pause_leader() -> None:
    with fault() as cluster:
        leader = cluster.leader()
        # During the pause, the other nodes' attempts to connect fill the listener's backlog.
        connection = socket.create_connection(leader.controller, PATIENCE_SECONDS)
        leader.pause()
        with timed("  a topic is created"):
            topic = cluster.create_topic(cluster.others(leader))
        wait_until_fenced(cluster, leader)
        shared_workload().work(cluster.others(leader))
        # The kernel accepts the request. In the state that the node wakes up with, it leads and the name is free.
        again = ask.topic_creation(topic, [leader]) | {"validate_only": True}
        connection.sendall(wire.framed(wire.encode_request("CreateTopics", 7, **again)))
        leader.resume()
        code = wire.receive(connection, "CreateTopics", 7).topics[0].error_code
        assert code in (ask.NOT_CONTROLLER, ask.TOPIC_ALREADY_EXISTS, ask.REQUEST_TIMED_OUT), f"error code {code}"


def cut_calls_of_leader() -> None:
    with fault() as cluster:
        leader = cluster.leader()
        cut([leader], cluster.others(leader))
        go_on_without(cluster, leader)
        cluster.heal()


def cut_calls_to_leader() -> None:
    with fault() as cluster:
        leader = cluster.leader()
        cut(cluster.others(leader), [leader])
        go_on_without(cluster, leader)
        cluster.heal()


def fill_disk_of_leader() -> None:
    with fault() as cluster:
        leader = cluster.leader()
        others = cluster.others(leader)
        leader.fill_disk()

        # The metadata log has preallocated blocks, which large settings use up.
        def write_until_replaced() -> None:
            topic = cluster.create_topic(others)
            value = ",".join(f"0:{broker}" for broker in range(1000, 5000))
            configs = [{"name": f"{side}.replication.throttled.replicas", "value": value} for side in ("leader", "follower")]
            resource = {"resource_type": 2, "resource_name": topic, "configs": configs}
            wire.call(others[0].external, "IncrementalAlterConfigs", 1, resources=[resource])
            assert cluster.leader(others[0]) is not leader, f"{leader} still leads"

        with timed("  another node leads"):
            eventually(write_until_replaced)
        wait_until_fenced(cluster, leader)
        go_on_without(cluster, leader)
        note(f"           the node with the full disk {'runs on' if leader.is_running() else 'has exited'}")
        leader.free_disk()

        # Its exit may still be under way.
        def revive() -> None:
            if not leader.is_running():
                start(leader)
            cluster.check_whole()

        eventually(revive)


def pause_all() -> None:
    with fault() as cluster:
        for node in cluster.nodes:
            node.pause()
        time.sleep(SESSION_SECONDS + 1)
        for node in cluster.nodes:
            node.resume()
        cluster.create_topic(cluster.brokers)


def kill_all() -> None:
    with fault() as cluster:
        ids = new_producer_ids(cluster)
        cluster.create_topic(cluster.brokers)
        cluster.kill()
        with timed("  started again"):
            start(*cluster.nodes)
        expect(set(ids) & set(new_producer_ids(cluster)), set(), "producer ids that were handed out twice")


@only_on_ottla
def stop_all() -> None:
    """The last Kafka broker may wait five minutes for a quorum that is gone."""
    with fault() as cluster:
        with timed("  stopped"):
            stop(*cluster.nodes)
        with timed("  started again"):
            start(*cluster.nodes)


TESTS = {
    "C098 C099 kill -9 of the quorum's leader": lambda: kill_one(Cluster.leader),
    "C098 C099 kill -9 of a follower": lambda: kill_one(Cluster.follower),
    "a transaction that commits while a broker is dead is complete after its return": commit_while_dead,
    "SIGSTOP of the leader, which then answers nothing from its old state": pause_leader,
    "one-way cut: the leader can call nobody": cut_calls_of_leader,
    "one-way cut: nobody can call the leader": cut_calls_to_leader,
    "a full disk on the leader": fill_disk_of_leader,
    "SIGSTOP of all nodes for longer than a session": pause_all,
    "C038 C099 kill -9 of all nodes": kill_all,
    "SIGTERM to all nodes at once": stop_all,
}
