"""A reset or a restore at each point of a transaction: no part of it commits, and the client's next one does."""

import os
from pathlib import Path

import wire
from bench import JAVA, Broker, Process
from verdicts import PATIENCE_SECONDS, Shared, check, expect, finish, wait_until

TOPICS = ["in:1", "a:1", "b:1"]
STEPS = ["begin", "send a {}", "send a {}", "send b {}", "offsets {}", "commit"]
# Streams repeats a request for as long as it gets the error, which holds its transaction at that point.
HOLDS = {
    "idle": None,
    "Produce": ({"api": "Produce", "topic": "b"}, "NOT_ENOUGH_REPLICAS"),
    "TxnOffsetCommit": ({"api": "TxnOffsetCommit"}, "COORDINATOR_LOAD_IN_PROGRESS"),
    "EndTxn": ({"api": "EndTxn"}, "COORDINATOR_LOAD_IN_PROGRESS"),
}
TOPOLOGIES = {"stateless": HOLDS, "stateful": HOLDS, "global-table": ["idle"]}


class Java(Process):
    def __init__(self, release: str) -> None:
        libs = f"{os.environ['OTTLA_CACHE']}/streams-{release}/libs/*"
        super().__init__(f"java-{release}", [*JAVA, "-cp", libs, Path(__file__).with_name("Steps.java")])

    def attempt(self, step: str) -> str:
        self.process.stdin.write(f"{step}\n".encode())
        return self.read_line()

    def take(self, *steps: str) -> None:
        for step in steps:
            expect(self.attempt(step), "ok", step)


def transaction(value: int) -> list[str]:
    return [step.format(value) for step in STEPS]


def has_transaction(broker: Broker, *states: str) -> bool:
    return bool(wire.call(broker.address, "ListTransactions", 0, state_filters=states).transaction_states)


def outputs(broker: Broker) -> list[list[int]]:
    wait_until(lambda: not has_transaction(broker, "PrepareCommit"), "the markers are written")
    return [broker.values(topic) for topic in "ab"]


def is_input_committed(broker: Broker) -> bool:
    ends = wire.call(broker.address, "ListOffsets", 1, replica_id=-1, topics=[{"name": "in", "partitions": [{"timestamp": -1}]}])
    commits = wire.call(broker.address, "OffsetFetch", 1, group_id="app", topics=[{"name": "in", "partition_indexes": [0]}])
    return commits.topics[0].partitions[0].committed_offset == ends.topics[0].partitions[0].offset


def members(broker: Broker) -> list[str]:
    return [member.member_id for member in wire.call(broker.address, "DescribeGroups", 0, groups=["app"]).groups[0].members]


def remove_abandoned_member(broker: Broker, member: str) -> None:
    """A restore closes the connection on which Streams would leave its group, so it would wait for its own session to expire."""
    wait_until(lambda: set(members(broker)) - {member}, "Streams joins again")
    wire.call(broker.address, "LeaveGroup", 0, group_id="app", member_id=member)


def go_back(broker: Broker, call: str) -> list[int]:
    """Returns the values that are left. The snapshot was taken after the value 1."""
    broker.call(call, **({"name": "first"} if call == "restore" else {}))
    return [1] if call == "restore" else []


def a_producer_survives(java: Java, call: str, step_count: int) -> None:
    with Broker(1, topics=TOPICS) as broker:
        broker.callback(java.take, "close-producer")
        java.take(f"producer {broker.bootstrap}", *transaction(1))
        broker.kit.snapshot("first")
        java.take(*transaction(2), *transaction(3)[:step_count])
        values = go_back(broker, call)
        is_committed = all(java.attempt(step) == "ok" for step in transaction(3)[step_count:])
        # The broker learns of a transaction with its first record.
        expect(is_committed, step_count == 1, "the transaction commits")
        if is_committed:
            values.append(3)
        else:
            java.take("abort")
        expect(broker.committed("in"), max(values, default=None), "the committed offset")
        java.take(*transaction(4))
        expect(outputs(broker), [sorted([*values, 4] * 2), [*values, 4]], "the records")


def streams_survives(java: Java, call: str, topology: str, hold: str) -> None:
    def seed(value: int, topic: str = "in") -> None:
        broker.kit.seed([{"topic": topic, "key": "k", "value": value}])

    def is_copied() -> bool:
        java.take("check-streams")
        return is_input_committed(broker)

    def copy(value: int) -> None:
        seed(value)
        wait_until(is_copied, f"the value {value} is copied")

    with Broker(1, topics=TOPICS) as broker:
        seed(0, "table")
        broker.callback(java.take, "close-streams")
        java.take(f"streams {broker.bootstrap} {topology}")
        copy(1)
        broker.kit.snapshot("first")
        copy(2)
        if HOLDS[hold]:
            match, error = HOLDS[hold]
            fault = broker.kit.inject(match, error=error, count="forever")
            seed(3)
            assert broker.call("requests", fault=fault, min=1, wait_ms=PATIENCE_SECONDS * 1000)["requests"], "the transaction is not held"
            wait_until(lambda: has_transaction(broker, "Ongoing"), "the transaction is open")
        [member] = members(broker)
        values = go_back(broker, call)
        broker.kit.clear_faults()
        if call == "restore" and HOLDS[hold]:
            remove_abandoned_member(broker, member)
        copy(4)
        expect(outputs(broker), [[*values, 4]] * 2, "the records")


for release in os.environ["RELEASES"].split():
    with Shared(Java, release) as java:
        for call in "reset", "restore":
            for count in range(1, len(STEPS)):
                check(f"{release}/{call}/producer/before-{count + 1}-{STEPS[count].split()[0]}", a_producer_survives, java, call, count)
            for topology, holds in TOPOLOGIES.items():
                for hold in holds:
                    check(f"{release}/{call}/{topology}/{hold}", streams_survives, java, call, topology, hold)
finish()
