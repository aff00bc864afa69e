"""The suite `failover`: a broker is killed while a job has a transaction open, and the job must go on without it."""

import signal
from collections.abc import Callable
from functools import partial
from types import SimpleNamespace

import ask
from cluster import COMBINED, Cluster
from job import KEYS, PARTITIONS, Job, new_name
from nodes import Node, start
from runner import detects, eventually, expect, main, timed
from wire import call

REPLICATED = {
    "min.insync.replicas": 2,
    "offsets.topic.replication.factor": 3,
    "transaction.state.log.replication.factor": 3,
    "transaction.state.log.min.isr": 2,
}


class Stage:
    """The cluster and the job that consecutive tests share. After a failure the next test gets new ones."""

    def __init__(self) -> None:
        self.cluster: Cluster | None = None
        self.job: Job | None = None

    def prepare(self, framework: str) -> None:
        if not self.cluster:
            self.cluster = Cluster(COMBINED, COMBINED, COMBINED)
            for node in self.cluster.nodes:
                node.settings |= REPLICATED
            self.cluster.start()
        if not self.job or self.job.framework != framework:
            self.close_job()
            name = new_name(framework)
            for topic in (f"{name}-in", f"{name}-out"):
                eventually(partial(self.create_topic, topic))
            self.job = Job(framework, self.cluster.bootstrap(), name)
        self.job.wait_for_new_sums()
        eventually(self.check_in_sync)

    def close_job(self) -> None:
        if self.job:
            self.job.close()
        self.job = None

    def discard(self) -> None:
        self.close_job()
        self.cluster.kill()
        self.cluster = None

    def create_topic(self, name: str) -> None:
        topic = {"name": name, "num_partitions": PARTITIONS, "replication_factor": 3}
        (result,) = call(self.cluster.nodes[0].external, "CreateTopics", 7, topics=[topic], timeout_ms=5000).topics
        # An attempt that timed out may have succeeded.
        assert result.error_code in (0, ask.TOPIC_ALREADY_EXISTS), f"CreateTopics: {result}"
        for node in self.cluster.nodes:
            ask.partitions(node, name)

    def check_in_sync(self) -> None:
        self.cluster.check_whole()
        for node in self.cluster.nodes:
            for topic in ask.metadata(node.external).topics:
                for one in topic.partitions:
                    expect(sorted(one.isr_nodes), [1, 2, 3], f"the ISR of {topic.name}-{one.partition_index} on {node}")

    def open_transaction(self) -> SimpleNamespace:
        """Finds a transaction of the job that has written output, with its coordinator and those partitions."""
        for node in self.cluster.nodes:
            listed = call(node.external, "ListTransactions", 0, state_filters=["Ongoing"]).transaction_states
            ids = [one.transactional_id for one in listed]
            for one in call(node.external, "DescribeTransactions", 0, transactional_ids=ids).transaction_states:
                for topic in one.topics:
                    if one.transaction_state == "Ongoing" and topic.topic == f"{self.job.name}-out":
                        return SimpleNamespace(coordinator=node, topic=topic.topic, partitions=topic.partitions)
        raise AssertionError("the job has no open transaction with output")


def output_leader(stage: Stage) -> Node:
    """A leader of a partition in the open transaction. It is not the coordinator, which has a test of its own."""
    transaction = stage.open_transaction()
    partitions = ask.partitions(transaction.coordinator, transaction.topic)
    leaders = {partitions[index].leader_id for index in transaction.partitions} - {transaction.coordinator.id, -1}
    assert leaders, f"the coordinator leads all partitions of {transaction}"
    return stage.cluster.node(min(leaders))


def transaction_coordinator(stage: Stage) -> Node:
    return stage.open_transaction().coordinator


def group_coordinator(stage: Stage) -> Node:
    (found,) = ask.coordinators(stage.open_transaction().coordinator.external, ask.GROUP, [stage.job.name])
    expect(found.error_code, 0, "FindCoordinator")
    return stage.cluster.node(found.node_id)


def kill_in_transaction(stage: Stage, choose: Callable[[Stage], Node]) -> Node:
    """The job is paused from the choice to the kill, so that it cannot end the transaction in between."""
    stage.job.process.send_signal(signal.SIGSTOP)
    try:
        victim = choose(stage)
        victim.kill()
        return victim
    finally:
        stage.job.process.send_signal(signal.SIGCONT)


def fail_over(stage: Stage, framework: str, choose: Callable[[Stage], Node], job_fails: bool = False) -> None:
    stage.prepare(framework)
    victim = eventually(lambda: kill_in_transaction(stage, choose))
    with timed("from the kill to new committed output"):
        if job_fails:
            stage.job.fail_once()
        stage.job.wait_for_new_sums()
    stage.job.read_again()
    start(victim)
    eventually(stage.check_in_sync)
    stage.job.wait_for_new_sums()


def repeat_input(stage: Stage) -> None:
    """Has the job add one number twice, as it would after a transaction that was committed without its offsets."""
    stage.prepare("Streams")
    writer = stage.job.writer
    writer.producer.produce(writer.topic, f"{KEYS[0]} 1", KEYS[0])
    stage.job.wait_for_new_sums()


shared = Stage()
streams, flink = partial(fail_over, shared, "Streams"), partial(fail_over, shared, "Flink")
TESTS = {
    "Streams sums exactly once over the kill of a leader": partial(streams, output_leader),
    "Streams sums exactly once over the kill of its transaction coordinator": partial(streams, transaction_coordinator),
    "Streams restores its state after the kill of its group coordinator": partial(streams, group_coordinator, True),
    "Flink sums exactly once over the kill of a leader": partial(flink, output_leader),
    "Flink sums exactly once over the kill of a transaction coordinator": partial(flink, transaction_coordinator),
    "Flink recovers a checkpoint after the kill of a transaction coordinator": partial(
        flink, transaction_coordinator, True
    ),
}
SELF_CHECKS = {"a record that is added twice is detected": detects(partial(repeat_input, shared), f"of {KEYS[0]} is")}

main(TESTS, SELF_CHECKS, shared.discard)
