"""The suite `cluster-more`: longer outages, and clusters whose members change."""

import re
import time

import ask
import stage
from answers import check_quorum_tool, cluster_ids
from cluster import COMBINED, Cluster, address_list, voters
from faults import fault, go_on_without, wait_until_fenced
from nodes import SESSION_SECONDS, Node, cut, start, stop, tool, try_tool
from runner import eventually, expect, main, only_on_ottla, timed
from wire import call

REFUSAL = r"(?i)inconsistent.?cluster.?id|its controllers to another"


def voter_directories(cluster: Cluster) -> dict[int, bytes]:
    members = ask.quorum(cluster.brokers[0].external).current_voters
    return {voter.replica_id: voter.replica_directory_id for voter in members}


def format_directory(node: Node, quorum_option: str) -> None:
    """Ottla's too: on empty directories, all bootstrap servers would become voters."""
    node.config.write_text("".join(f"{key}={value}\n" for key, value in node.settings.items()))
    tool("storage", "format", "--config", node.config, *node.kafka_format_options, quorum_option)


def check_not_served(cluster: Cluster, node: Node) -> None:
    # A request that timed out may still succeed when the majority is back, so each has a name of its own.
    try:
        code = ask.create_topic(node, f"without-majority-{next(cluster.topic_numbers)}", [node])
    except TimeoutError:
        return
    assert code in (ask.REQUEST_TIMED_OUT, ask.NOT_CONTROLLER), f"CreateTopics without a majority: error code {code}"


def followers_answer_consumers() -> None:
    """Outside the follower's log, kafkajs spins on any other error than OFFSET_OUT_OF_RANGE."""
    cluster = stage.shared_cluster()
    leader, follower, _ = cluster.brokers
    creation = ask.topic_creation(topic := f"followed-{next(cluster.topic_numbers)}", [leader])
    creation["topics"][0]["assignments"][0]["broker_ids"].append(follower.id)
    expect(call(leader.external, "CreateTopics", 7, **creation).topics[0].error_code, 0, "CreateTopics")
    for _ in range(4):
        eventually(lambda: expect(ask.produce(leader, topic, 0), 0, "Produce"))
    end = ask.log_end(leader, topic, 0).offset
    deletion = [{"name": topic, "partitions": [{"partition_index": 0, "offset": 2}]}]
    call(leader.external, "DeleteRecords", 2, topics=deletion, timeout_ms=5000)

    def answer(version: int, offset: int) -> tuple[int, int, int, bool]:
        wanted = {"partition": 0, "fetch_offset": offset, "partition_max_bytes": 1000}
        response = call(follower.external, "Fetch", version, topics=[{"topic": topic, "partitions": [wanted]}])
        found = response.responses[0].partitions[0]
        return found.error_code, found.log_start_offset, found.high_watermark, bool(found.records)

    def check() -> None:
        out_of_range = (1, -1, -1, False)
        expected = {-1: out_of_range, 1: out_of_range, 2: (0, 2, end, True), end: (0, 2, end, False)}
        expected[end + 1] = out_of_range
        for version in (11, 12):
            expect({offset: answer(version, offset) for offset in expected}, expected, f"Fetch v{version}")
        expect(answer(10, 2)[0], ask.NOT_LEADER_OR_FOLLOWER, "Fetch v10")

    eventually(check)
    call(leader.external, "DeleteTopics", 5, topic_names=[topic], timeout_ms=5000)
    cluster.wait_until_whole()


def rolling_restart() -> None:
    with fault() as cluster:
        for node in cluster.nodes:
            with timed("  stopped and fenced"):
                stop(node)
                wait_until_fenced(cluster, node)
            go_on_without(cluster, node)
            start(node)
            cluster.wait_until_whole()
            stage.shared_workload().work()


def cut_calls_of_follower() -> None:
    with fault() as cluster:
        follower = cluster.follower()
        cut([follower], cluster.others(follower))
        wait_until_fenced(cluster, follower)
        go_on_without(cluster, follower)
        cluster.heal()


def isolate_leader() -> None:
    with fault() as cluster:
        leader = cluster.leader()
        cut([leader], cluster.others(leader))
        cut(cluster.others(leader), [leader])
        check_not_served(cluster, leader)
        wait_until_fenced(cluster, leader)
        go_on_without(cluster, leader)
        cluster.heal()


def lose_majority() -> None:
    with fault() as cluster:
        leader = cluster.leader()
        first, second = cluster.others(leader)
        first.kill()
        second.kill()
        check_not_served(cluster, leader)
        start(first)
        cluster.create_topic([first, leader])
        start(second)


def five_voters_lose_two() -> None:
    with Cluster(*[COMBINED] * 5) as cluster:
        alive, dead = list(cluster.start().nodes), []
        eventually(lambda: expect(sorted(voter_directories(cluster)), [1, 2, 3, 4, 5], "voters"))
        cluster.create_topic(cluster.brokers)
        for _ in range(2):
            leader = cluster.leader(alive[0])
            leader.kill()
            alive.remove(leader)
            dead.append(leader)
            with timed("  a topic is created"):
                cluster.create_topic(list(alive))
        for node in alive:
            eventually(lambda: expect(ask.fencing(node), {one.id: one in dead for one in cluster.nodes}, "fencing"))

        leader = cluster.leader(alive[0])
        third = next(node for node in alive if node is not leader)
        third.pause()
        check_not_served(cluster, leader)
        third.resume()
        cluster.create_topic(alive)
        start(*dead)
        cluster.wait_until_whole()


def pause_follower() -> None:
    with fault() as cluster:
        follower = cluster.follower()
        follower.pause()
        wait_until_fenced(cluster, follower)
        go_on_without(cluster, follower)
        follower.resume()


def unregister_broker() -> None:
    with Cluster(COMBINED, "broker") as cluster:
        first, second = cluster.start().nodes
        stop(second)
        eventually(lambda: tool("cluster", "unregister", "--bootstrap-server", cluster.bootstrap([first]), "--id", 2))
        eventually(lambda: expect(ask.fencing(first), {1: False}, "registered brokers"))
        start(second)
        cluster.wait_until_whole()


def broker_of_another_cluster() -> None:
    with Cluster(COMBINED) as ours, Cluster(COMBINED, "broker") as theirs:
        for node in theirs.nodes:
            node.kafka_format_options = ["--cluster-id", "Zm9yZWlnbi1jbHVzdGVyIQ"]
        stray = theirs.start().nodes[1]
        topic = theirs.create_topic([stray])
        stop(stray)
        stray.settings |= voters(ours.start().nodes)
        stray.launch()
        eventually(lambda: expect(bool(re.search(REFUSAL, stray.output())), True, f"{stray} names the reason"))
        time.sleep(SESSION_SECONDS)
        assert not stray.is_ready(), f"{stray} serves another cluster than its directory's"
        ours.wait_until_whole()
        assert (stray.data / f"{topic}-0").is_dir(), "the stray broker's data is gone"


def voters_change() -> None:
    """All are bootstrap servers: a Kafka leader that was removed asks only those for its successor."""
    with Cluster(COMBINED, COMBINED, COMBINED) as cluster:
        first, second, third = cluster.nodes
        third.settings["controller.quorum.auto.join.enable"] = "true"
        for node in cluster.nodes:
            del node.settings["controller.quorum.voters"]
            node.settings["controller.quorum.bootstrap.servers"] = address_list(one.controller for one in cluster.nodes)
            format_directory(node, "--standalone" if node is first else "--no-initial-controllers")
        cluster.start()
        eventually(lambda: expect(sorted(voter_directories(cluster)), [1, 3], "voters"))
        server = ["--bootstrap-server", cluster.bootstrap()]

        # An attempt that timed out may have succeeded, so the result decides and not the tool's exit code.
        def change(order: list[object], expected: list[int]) -> None:
            outcome = try_tool("metadata-quorum", *server, *order)
            expect(sorted(voter_directories(cluster)), expected, f"voters after {outcome}")

        eventually(lambda: change(["--command-config", second.config, "add-controller"], [1, 2, 3]))
        eventually(lambda: check_quorum_tool(cluster, *server))

        directory = (first.data / "meta.properties").read_text().partition("directory.id=")[2].split()[0]
        removal = ["remove-controller", "--controller-id", 1, f"--controller-directory-id={directory}"]
        eventually(lambda: change(removal, [2, 3]))
        first.kill()
        cluster.create_topic([second, third])

        def unregister() -> None:
            outcome = try_tool("cluster", "unregister-controller", "-b", cluster.bootstrap([second, third]), "--id", 1)
            found = call(second.controller, "DescribeCluster", 2, endpoint_type=2).brokers
            expect(sorted(one.broker_id for one in found), [2, 3], f"controllers after {outcome}")

        eventually(unregister)


@only_on_ottla
def first_start_waits() -> None:
    with Cluster(COMBINED, COMBINED, COMBINED) as cluster:
        *early, late = cluster.nodes
        for node in early:
            node.launch()
        eventually(lambda: expect(late.host.name in early[0].output(), True, "the log names the missing voter"))
        time.sleep(SESSION_SECONDS)
        assert not any(node.is_ready() for node in early), "two of three voters have founded a cluster"
        start(late)
        cluster.wait_until_whole()


@only_on_ottla
def wiped_voter_rejoins() -> None:
    """The voter with the lowest id is the one that would found a cluster."""
    with Cluster(COMBINED, COMBINED, COMBINED) as cluster:
        first, *others = cluster.start().nodes
        cluster.create_topic(others)
        ids, old = cluster_ids(cluster), eventually(lambda: voter_directories(cluster))
        cluster.kill()
        first.wipe()
        first.launch()
        time.sleep(SESSION_SECONDS)
        assert not first.is_ready(), "the wiped voter has founded a cluster"
        start(*others)
        cluster.wait_until_whole()
        expect(cluster_ids(cluster), ids, "the cluster id")

        def check_replaced() -> None:
            members = ask.quorum(first.external).current_voters
            changed = sorted((one.replica_id, one.replica_directory_id != old[one.replica_id]) for one in members)
            expect(changed, [(1, True), (2, False), (3, False)], "voters, and whether their directory is new")

        eventually(check_replaced)
        others[0].kill()
        cluster.create_topic([first, others[1]])


TESTS = {
    "the first start waits for all voters and says who is missing": first_start_waits,
    "a wiped voter founds nothing and replaces its old identity": wiped_voter_rejoins,
    "voters join, are added, are removed and are unregistered": voters_change,
    "five voters go on without two, but not without three": five_voters_lose_two,
    "kafka-cluster unregisters a stopped broker, which may return": unregister_broker,
    "a broker of another cluster is refused and keeps its data": broker_of_another_cluster,
    "a follower serves consumers, and says which offsets are out of range": followers_answer_consumers,
    "a rolling restart": rolling_restart,
    "SIGSTOP of a follower": pause_follower,
    "one-way cut: a follower can call nobody": cut_calls_of_follower,
    "an isolated leader creates nothing": isolate_leader,
    "nothing is created without a majority": lose_majority,
}

main(TESTS, {}, stage.discard)
