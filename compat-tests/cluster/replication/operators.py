"""What operators do to a cluster, with Kafka's own tools. The tests share one cluster at Kafka's default timeouts."""

import http.client
import json
import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import cache
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

import ask
import outages
from load import TOPIC, Load
from network import WORK
from nodes import JAVA, start, stop, tool
from programs import HOME, PACKAGE
from replicas import HTTP_PORT, INTERNAL_TOPICS, MIN_ISR, Broker, ReplicatedCluster
from runner import PATIENCE_SECONDS, eventually, expect
from wire import call

RACK_AWARE = {"replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector"}
RECORD_BYTES = 10_000
resources = ExitStack()


@cache
def shared() -> tuple[ReplicatedCluster, Load]:
    cluster = resources.enter_context(ReplicatedCluster(MIN_ISR | RACK_AWARE)).start()
    load = resources.enter_context(Load(cluster))
    load.audit()
    return cluster, load


def discard() -> None:
    resources.close()
    shared.cache_clear()


@contextmanager
def under_load() -> Iterator[tuple[ReplicatedCluster, Load]]:
    """Afterwards nothing is missing, and no client has seen an error that it does not retry."""
    cluster, load = shared()
    load.work()
    yield cluster, load
    load.audit()
    load.check_no_errors()


def fill(cluster: ReplicatedCluster, topic: str, count: int, records_per_batch: int = 50) -> None:
    """Writes to the first partition. Only the last batch may be smaller."""
    batching = {"batch.num.messages": records_per_batch, "linger.ms": 60_000, "max.in.flight": 1}
    producer, errors = Producer(batching | {"bootstrap.servers": cluster.bootstrap(), "enable.idempotence": True}), []
    # Otherwise librdkafka looks up the topic only at its next scan, a second later.
    producer.list_topics(topic, PATIENCE_SECONDS)
    for _ in range(count):
        producer.produce(topic, bytes(RECORD_BYTES), partition=0, on_delivery=lambda error, _: errors.append(error))
    producer.flush(PATIENCE_SECONDS)
    expect(errors, [None] * count, f"the errors of writing to {topic}")


def describe(cluster: ReplicatedCluster, *options: str) -> list[tuple[str, list[int], list[int]]]:
    """Each partition's topic, replicas and sorted ISR, as `kafka-topics` prints them."""
    output = tool("topics", "--bootstrap-server", cluster.bootstrap(), "--describe", *options)
    rows = re.findall(r"Topic: (\S+)\tPartition: \d+\tLeader: \d+\tReplicas: (\S+)\tIsr: (\S+)", output)
    return [(topic, json.loads(f"[{replicas}]"), sorted(json.loads(f"[{isr}]"))) for topic, replicas, isr in rows]


def describe_shows_isr() -> None:
    cluster, _ = shared()
    options = ["--topic", "described", "--partitions", 3, "--replication-factor", 3]
    tool("topics", "--bootstrap-server", cluster.bootstrap(), "--create", *options)
    expected = [[1, 2, 3]] * 3
    eventually(lambda: expect([isr for *_, isr in describe(cluster, *options[:2])], expected, "the ISRs"))
    expect(sorted(cluster.partition("described", i).replica_nodes[0] for i in range(3)), [1, 2, 3], "preferred leaders")


def check_three_replicas(cluster: ReplicatedCluster, topics: list[str]) -> None:
    for topic in topics:
        isrs = [sorted(partition.isr_nodes) for partition in ask.partitions(cluster.nodes[0], topic)]
        expect(isrs, [[1, 2, 3]] * 3, f"the ISRs of {topic}")


def internal_topics_are_replicated() -> None:
    cluster, _ = shared()
    eventually(lambda: check_three_replicas(cluster, INTERNAL_TOPICS))


def verification_finds_no_difference() -> None:
    """The tool never ends by itself, and its threads would outlive it in the shared JVM."""
    cluster, _ = shared()
    logging = f"-Dlog4j2.configurationFile={HOME / 'log4j2.properties'}"
    command = [*JAVA, logging, "-cp", f"{os.environ['KAFKA_LIBS']}/*", f"{PACKAGE}ReplicaVerificationTool"]
    options = ["--broker-list", cluster.bootstrap(), "--topics-include", TOPIC, "--time", "-2", "--report-interval-ms", "1"]
    output = WORK / "replica-verification.log"
    with open(output, "w") as file:
        process = subprocess.Popen([*command, *options], stdout=file, stderr=file)

    def check_reported() -> None:
        text = output.read_text()
        reports = re.findall(r"max lag is 0 for partition .* among 3 partitions", text)
        assert len(reports) > 1 or process.poll() is not None, f"the tool reports no lag of 0: {text[-500:]}"

    try:
        eventually(check_reported)
        expect(process.poll(), None, f"the tool's exit code after {output.read_text()[-500:]}")
        expect(re.findall(r".*(?:match|Exception).*", output.read_text()), [], "differences")
    finally:
        process.kill()
        process.wait()


def write_json(name: str, content: dict) -> Path:
    (WORK / name).write_text(json.dumps(content))
    return WORK / name


def reassign(cluster: ReplicatedCluster, *options: object) -> str:
    return tool(f"{PACKAGE}reassign.ReassignPartitionsCommand", "--bootstrap-server", cluster.bootstrap(), *options)


def plan(topic: str, replicas: list[list[int]]) -> list[object]:
    partitions = [{"topic": topic, "partition": index, "replicas": ids} for index, ids in enumerate(replicas)]
    return ["--reassignment-json-file", write_json("plan.json", {"version": 1, "partitions": partitions})]


def wait_for_replicas(cluster: ReplicatedCluster, topic: str, replicas: list[list[int]]) -> None:
    def check() -> None:
        for node in cluster.nodes:
            expect([one.replica_nodes for one in ask.partitions(node, topic)], replicas, f"the replicas of {topic}")

    eventually(check)


def verify(cluster: ReplicatedCluster, planned: list[object], count: int) -> None:
    def check() -> None:
        output = reassign(cluster, "--verify", *planned)
        expect(output.count("is completed"), count, f"completed partitions in {output}")

    eventually(check)


def throttles(cluster: ReplicatedCluster, topic: str) -> set[str]:
    """The throttle settings of the topic and of broker 1."""
    wanted = [{"resource_type": 2, "resource_name": topic}, {"resource_type": 4, "resource_name": "1"}]
    every_key = [resource | {"configuration_keys": None} for resource in wanted]
    results = call(cluster.nodes[0].external, "DescribeConfigs", 4, resources=every_key).results
    dynamic = (one for result in results for one in result.configs if one.config_source in (1, 2))
    return {one.name for one in dynamic if "replication.throttled" in one.name}


def elect_preferred_leader() -> None:
    cluster, _ = shared()
    topic = cluster.create("elected", [[1, 2, 3]])
    leader = cluster.leader_of(topic)
    order = [node.id for node in (*cluster.others(leader), leader)]
    reassign(cluster, "--execute", *plan(topic, [order]))
    wait_for_replicas(cluster, topic, [order])
    options = ["--bootstrap-server", cluster.bootstrap(), "--election-type", "preferred", "--topic", topic]

    def elect() -> str:
        return tool(f"{PACKAGE}LeaderElectionCommand", *options, "--partition", 0)

    output = eventually(elect)
    assert re.search(f"(Successfully completed|already elected).*{topic}-0", output), output
    eventually(lambda: expect(cluster.leader_of(topic).id, order[0], "the leader"))
    output = elect()
    assert f"Valid replica already elected for partitions {topic}-0" in output, output


def throttle_cancel_and_finish() -> None:
    """At 1 KB/s the move would take more than an hour, so it is still under way however slow the test is."""
    cluster, _ = shared()
    topic = cluster.create("moved", [[1, 2]])
    fill(cluster, topic, 600)
    planned = plan(topic, [[3, 2]])
    reassign(cluster, "--execute", "--throttle", 1000, *planned)
    eventually(lambda: expect(len(throttles(cluster, topic)), 4, "the number of throttle settings"))
    output = reassign(cluster, "--list")
    assert f"{topic}-0: replicas: 3,2,1. adding: 3. removing: 1." in output, output
    output = reassign(cluster, "--verify", *planned)
    assert "is still in progress" in output, output

    reassign(cluster, "--cancel", *planned)
    eventually(lambda: expect(sorted(cluster.partition(topic).replica_nodes), [1, 2], "replicas after the cancellation"))
    eventually(lambda: expect(throttles(cluster, topic), set(), "throttles after the cancellation"))
    eventually(lambda: expect((cluster.node(3).data / f"{topic}-0").exists(), False, "the abandoned copy exists"))

    reassign(cluster, "--execute", "--throttle", 4_000_000, *planned)
    wait_for_replicas(cluster, topic, [[3, 2]])
    verify(cluster, planned, 1)
    eventually(lambda: expect(throttles(cluster, topic), set(), "throttles after the verification"))
    eventually(lambda: expect((cluster.node(1).data / f"{topic}-0").exists(), False, "the old replica exists"))
    eventually(lambda: expect(ask.log_end(cluster.leader_of(topic), topic, 0).offset, 600, "the end of the log"))
    cluster.wait_until_replicas_equal([topic])


def change_factor() -> None:
    with under_load() as (cluster, load):
        for replicas in ([[2, 3], [3, 1], [1, 2]], [[1, 2, 3], [2, 3, 1], [3, 1, 2]]):
            reassign(cluster, "--execute", *plan(TOPIC, replicas))
            wait_for_replicas(cluster, TOPIC, replicas)
            load.work()


def read_from_own_rack() -> None:
    cluster, _ = shared()
    topic = cluster.create("racks", [[1, 2, 3]])
    fill(cluster, topic, 100)

    def read() -> None:
        follower, received, offsets = cluster.others(cluster.leader_of(topic))[-1], {}, []

        def count_bytes(statistics: str) -> None:
            received.update({one["nodeid"]: one["rxbytes"] for one in json.loads(statistics)["brokers"].values()})

        def check_read() -> None:
            offsets.extend(message.offset() for message in consumer.consume(100, 0.1) if not message.error())
            expect(offsets, list(range(100)), "the offsets read")
            assert sum(received.values()) > 100 * RECORD_BYTES, f"the statistics count only {received}"

        settings = {"group.id": topic, "enable.auto.commit": False, "client.rack": follower.settings["broker.rack"]}
        statistics = {"statistics.interval.ms": 200, "stats_cb": count_bytes}
        consumer = Consumer(settings | statistics | {"bootstrap.servers": cluster.bootstrap()})
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        eventually(check_read)
        consumer.close()
        assert received[follower.id] > 100 * RECORD_BYTES, f"bytes by broker, in the rack of {follower}: {received}"

    # A follower that has just left the ISR is rightly passed over.
    eventually(read)


def check_safe_to_restart(node: Broker) -> None:
    connection = http.client.HTTPConnection(node.host.outer_ip, HTTP_PORT, timeout=10)
    connection.request("GET", "/health/restart")
    response = connection.getresponse()
    expect(response.status, 200, f"/health/restart of {node} says {response.read()}")


def rolling_restart() -> None:
    """Like an orchestrator, this asks only the restarted node whether the next may follow."""
    with under_load() as (cluster, load):
        for node in cluster.nodes:
            stop(node)
            load.work()
            start(node)
            eventually(lambda: check_safe_to_restart(node))


def refill_wiped_broker() -> None:
    with under_load() as (cluster, load):
        victim = cluster.leader_of(TOPIC)
        victim.kill()
        victim.wipe()
        load.work()
        start(victim)
    assert any(path.stat().st_size for path in victim.data.glob(f"{TOPIC}-0/*.log")), f"{victim} has no records"


def replace_broker() -> None:
    with under_load() as (cluster, load):
        leaving, new = cluster.node(3), cluster.add_broker()
        start(new)
        cluster.wait_until_whole()
        names = [topic.name for topic in ask.metadata(new.external).topics]
        topics = write_json("topics.json", {"version": 1, "topics": [{"topic": name} for name in names]})
        output = reassign(cluster, "--generate", "--topics-to-move-json-file", topics, "--broker-list", "1,2,4")
        proposal = json.loads(output.partition("Proposed partition reassignment configuration")[2])
        planned = ["--reassignment-json-file", write_json("plan.json", proposal)]
        reassign(cluster, "--execute", *planned)
        logs = [leaving.data / f"{one['topic']}-{one['partition']}" for one in proposal["partitions"]]
        eventually(lambda: expect([log.name for log in logs if log.exists()], [], f"the logs on {leaving}"))
        verify(cluster, planned, len(proposal["partitions"]))
        load.work()
        stop(leaving)
        cluster.nodes.remove(leaving)
        eventually(lambda: tool("cluster", "unregister", "--bootstrap-server", cluster.bootstrap(), "--id", leaving.id))
        isrs = [[1, 2, 4]] * 3
        eventually(lambda: expect([isr for *_, isr in describe(cluster, "--topic", TOPIC)], isrs, "the ISRs"))
    load.report_counts()
    # The other tests need nodes 1 to 3.
    discard()


def resume_after_outages() -> None:
    with under_load() as (cluster, _):
        outages.measure(cluster)


TESTS = {
    "kafka-topics describes an ISR of three": describe_shows_isr,
    "the internal topics have three replicas": internal_topics_are_replicated,
    "kafka-replica-verification finds no difference": verification_finds_no_difference,
    "kafka-leader-election elects the preferred leader": elect_preferred_leader,
    "kafka-reassign-partitions throttles, lists, cancels, executes and verifies": throttle_cancel_and_finish,
    "the replication factor falls and rises under load": change_factor,
    "a consumer reads from the follower in its rack": read_from_own_rack,
    "a rolling restart under load": rolling_restart,
    "writes resume after kills, a shutdown and a cut, at Kafka's default timeouts": resume_after_outages,
    "a wiped broker is refilled": refill_wiped_broker,
    "a fourth broker takes over from one that is drained and leaves, under load": replace_broker,
}
