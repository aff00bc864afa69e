"""What a healthy cluster answers, through whichever broker it is asked."""

import re
from collections import Counter

import ask
from cluster import Cluster, address_list
from nodes import tool, try_tool
from runner import eventually, expect, only_on_ottla
from stage import shared_cluster, shared_workload
from wire import call


def cluster_ids(cluster: Cluster) -> set[str]:
    ids = set()
    for node in cluster.brokers:
        for address in (node.external, node.internal):
            ids |= {ask.metadata(address, []).cluster_id, call(address, "DescribeCluster", 2).cluster_id}
    for node in (node for node in cluster.nodes if node.is_controller):
        ids.add(call(node.controller, "DescribeCluster", 2, endpoint_type=2).cluster_id)
    return ids


def one_cluster_id() -> None:
    ids = cluster_ids(shared_cluster())
    assert len(ids) == 1 and all(ids), f"cluster ids: {ids}"


def addresses_per_listener() -> None:
    cluster = shared_cluster()
    topic, groups = cluster.create_topic(cluster.brokers), cluster.coordinated_keys(ask.GROUP, "addresses")

    def check(listener: str) -> None:
        expected = {node.id: getattr(node, listener) for node in cluster.nodes}
        for index, address in enumerate(expected.values()):
            told = {
                "Metadata": ask.metadata(address, []).brokers,
                "FindCoordinator": ask.coordinators(address, ask.GROUP, list(groups.values())),
            }
            for api, found in told.items():
                expect({one.node_id: (one.host, one.port) for one in found}, expected, f"{api} at {address}")
            found = call(address, "DescribeCluster", 2).brokers
            expect({one.broker_id: (one.host, one.port) for one in found}, expected, f"DescribeCluster at {address}")
            elsewhere = (index + 1) % len(expected)
            leader = cluster.brokers[elsewhere].id
            found = ask.produce_response(address, topic, elsewhere).node_endpoints or []
            expect(
                {one.node_id: (one.host, one.port) for one in found}, {leader: expected[leader]}, "the leader's hint"
            )

    def check_controllers() -> None:
        for node in cluster.nodes:
            found = call(node.controller, "DescribeCluster", 2, endpoint_type=2).brokers
            expected = {one.id: one.controller for one in cluster.nodes}
            expect({one.broker_id: (one.host, one.port) for one in found}, expected, f"controllers according to {node}")

    eventually(lambda: check("external"))
    eventually(lambda: check("internal"))
    eventually(check_controllers)


def partitions_spread() -> None:
    cluster = shared_cluster()

    # A broker that a busy machine has fenced for a moment gets nothing, so each attempt has a topic of its own.
    def check() -> None:
        topic = ["--bootstrap-server", cluster.bootstrap([cluster.follower()]), "--topic", f"six-{next(numbers)}"]
        tool("topics", *topic, "--create", "--partitions", 6, "--replication-factor", 1)
        described = eventually(lambda: tool("topics", *topic, "--describe"))
        leaders = Counter(re.findall(r"Leader: (\w+)\s+Replicas: \1\s+Isr: \1\s", described))
        expect(leaders, {"1": 2, "2": 2, "3": 2}, "partitions by leader")

    numbers = cluster.topic_numbers
    eventually(check)


def fourth_replica_refused() -> None:
    def check() -> None:
        topic = ["--bootstrap-server", shared_cluster().bootstrap(), "--topic", "four-replicas"]
        outcome = try_tool("topics", *topic, "--create", "--replication-factor", 4)
        printed = outcome.stdout + outcome.stderr
        assert outcome.code == 1 and "InvalidReplicationFactorException" in printed, printed
        assert "only 3 broker(s)" in printed, f"no reason: {printed}"

    eventually(check)


@only_on_ottla
def created_topic_known_at_once() -> None:
    cluster = shared_cluster()

    def create(node) -> str:
        name = f"at-once-{next(cluster.topic_numbers)}"
        expect(ask.create_topic(node, name, cluster.brokers), 0, f"CreateTopics on {node}")
        return name

    for node in cluster.brokers * 5:
        name = eventually(lambda: create(node))
        expect(len(ask.partitions(node, name)), 3, f"the partitions of {name}")


def check_quorum_tool(cluster: Cluster, *connection: str) -> None:
    status = dict(re.findall(r"(?m)^(\w+):\s+(.*)$", tool("metadata-quorum", *connection, "describe", "--status")))
    ids = {
        key: sorted(map(int, re.findall(r'"id": (\d+)', status[key]))) for key in ("CurrentVoters", "CurrentObservers")
    }
    voters = [node for node in cluster.nodes if node.is_controller]
    observers = [node for node in cluster.nodes if not node.is_controller]
    expect(ids["CurrentVoters"], [node.id for node in voters], "voters")
    expect(ids["CurrentObservers"], [node.id for node in observers], "observers")
    expect({status["ClusterId"]}, cluster_ids(cluster), "the cluster id")
    for node in voters:
        assert f"CONTROLLER://{address_list([node.controller])}" in status["CurrentVoters"], status["CurrentVoters"]
    table = tool("metadata-quorum", *connection, "describe", "--replication").splitlines()
    rows = [dict(zip(table[0].split(), line.split())) for line in table[1:]]
    roles = {node.id: "Follower" if node.is_controller else "Observer" for node in cluster.nodes}
    expect({int(row["NodeId"]): row["Status"] for row in rows}, roles | {int(status["LeaderId"]): "Leader"}, "roles")
    expect({row["Lag"] for row in rows}, {"0"}, "lags")


def quorum_described() -> None:
    cluster = shared_cluster()
    follower = cluster.follower()
    eventually(lambda: check_quorum_tool(cluster, "--bootstrap-server", cluster.bootstrap([follower])))
    eventually(lambda: check_quorum_tool(cluster, "--bootstrap-controller", address_list([follower.controller])))


def only_leaders_answer() -> None:
    cluster = shared_cluster()
    topic = cluster.create_topic(cluster.brokers)

    def check() -> None:
        for node in cluster.brokers:
            for partition, leader in enumerate(cluster.brokers):
                errors = ask.partition_errors(node, topic, partition)
                code = 0 if node is leader else ask.NOT_LEADER_OR_FOLLOWER
                expect(errors, dict.fromkeys(errors, code), f"partition {partition} on {node}")

    eventually(check)


def only_coordinators_answer() -> None:
    cluster = shared_cluster()
    topic = cluster.create_topic(cluster.brokers)
    groups, ids = (cluster.coordinated_keys(kind, "routing") for kind in (ask.GROUP, ask.TRANSACTION))

    def check() -> None:
        for node in cluster.brokers:
            for coordinator in cluster.brokers:
                errors = {
                    "OffsetCommit": ask.commit_offset(node, groups[coordinator], topic, 1),
                    "OffsetFetch": ask.group_offsets(node, groups[coordinator]).error_code,
                    "InitProducerId": ask.init_producer_id(node, ids[coordinator]).error_code,
                }
                code = 0 if node is coordinator else ask.NOT_COORDINATOR
                expect(errors, dict.fromkeys(errors, code), f"keys of {coordinator} on {node}")

    eventually(check)


def new_producer_ids(cluster: Cluster) -> list[int]:
    def allocate(node) -> int:
        response = ask.init_producer_id(node, None)
        expect(response.error_code, 0, f"InitProducerId on {node}")
        return response.producer_id

    return [eventually(lambda: allocate(node)) for node in cluster.brokers * 3]


def producer_ids_unique() -> None:
    ids = new_producer_ids(shared_cluster())
    expect(len(set(ids)), len(ids), f"different ones among {ids}")


def clients_work() -> None:
    shared_workload().audit()


TESTS = {
    "C038 all nodes, listeners and APIs tell one cluster id": one_cluster_id,
    "C030 the addresses told are those of the listener in use": addresses_per_listener,
    "kafka-topics spreads six partitions over three brokers": partitions_spread,
    "a replication factor of 4 is refused with the reason": fourth_replica_refused,
    "the broker that created a topic knows it at once": created_topic_known_at_once,
    "kafka-metadata-quorum describes three voters": quorum_described,
    "C098 only a partition's leader answers for it": only_leaders_answer,
    "only a coordinator answers for its groups and transactions": only_coordinators_answer,
    "brokers hand out different producer ids": producer_ids_unique,
    "three clients produce, consume, commit and run transactions on all brokers": clients_work,
}
