"""The tests of connected.py on one node and on three, and those of late commits and of forks."""

import contextlib
import os
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from bench import WORK, Broker
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient
from connected import PROGRAMS, TESTS, Application, Applications, new_values, they_outlive_a_restore_and_the_death_of_each_node, write
from verdicts import PATIENCE_SECONDS, Shared, check_each, expect, finish


@contextlib.contextmanager
def connect(broker: Broker):
    with contextlib.ExitStack() as stack:
        for name in PROGRAMS:
            broker.create_topic(name)
        applications = Applications(broker, [stack.enter_context(Application(name, broker)) for name in PROGRAMS])
        applications.each(Application.wait_until_reading)
        yield applications


def check_connected(label: str, tests: list, node_count: int, **options: object) -> None:
    with Shared(Broker, node_count, **options) as broker, Shared(connect, broker) as applications:
        check_each(tests, broker, applications, prefix=f"{label}/")


def a_new_member_reads_all_new_records_after_a_late_commit() -> None:
    with Broker(1, topics=["t:1"]) as broker:
        write(broker, {"t": new_values(5)})
        broker.call("snapshot", name="early")
        write(broker, {"t": new_values(10)})
        broker.call("restore", name="early")
        consumer = broker.consumer("g")
        consumer.commit(offsets=[TopicPartition("t", 0, 15, leader_epoch=0)], asynchronous=False)
        [committed] = consumer.committed([TopicPartition("t", 0)], PATIENCE_SECONDS)
        expect(committed.offset, 5, "the committed offset")
        values = new_values(20)
        write(broker, {"t": values})
        consumer.subscribe(["t"])
        messages = iter(lambda: consumer.poll(PATIENCE_SECONDS), None)
        expect([int(next(messages).value()) for _ in values], values, "the records")
        consumer.close()


def cluster_id(broker: Broker) -> str:
    return AdminClient({"bootstrap.servers": broker.bootstrap}).list_topics(timeout=PATIENCE_SECONDS).cluster_id


def forks_start_while_their_parent_writes_and_replaces_the_snapshot_and_outlive_it() -> None:
    for parent_nodes, fork_nodes in (1, 3), (3, 1):
        with contextlib.ExitStack() as stack:
            with Broker(parent_nodes, {"default.replication.factor": parent_nodes}, topics=["t:1"]) as parent:
                written, is_over = new_values(5), threading.Event()
                write(parent, {"t": written})
                path = parent.call("snapshot", name="s")["path"]
                with ThreadPoolExecutor() as pool:
                    writing = pool.submit(write_and_replace, parent, written, is_over)
                    try:
                        options = {"from_": path, "topics": ["t:7", "own:1"], "settings": {"default.replication.factor": fork_nodes}}
                        forks = [stack.enter_context(Broker(fork_nodes, **options)) for _ in range(2)]
                    finally:
                        is_over.set()
                    writing.result()
                expect(len({cluster_id(broker) for broker in [parent, *forks]}), 3, "cluster ids")
            for fork in forks:
                inherited, own = fork.values("t"), new_values(2)
                expect(inherited, written[: max(5, len(inherited))], "the fork's records")
                write(fork, {"t": own, "own": own})
                expect([fork.values("t"), fork.values("own")], [inherited + own, own], "the records after a write")
                fork.call("restore", name="start")
                expect([fork.values("t"), fork.values("own")], [inherited, []], "the records of `start`")


def write_and_replace(broker: Broker, written: list[int], is_over: threading.Event) -> None:
    while not is_over.is_set():
        written += new_values(1)
        expect(broker.post("test/records", {"topic": "t", "value": written[-1]})[0], 200, "a record")
        broker.call("snapshot", name="s")


def a_start_from_a_damaged_snapshot_fails_and_leaves_nothing() -> None:
    with Broker(1, topics=["t:1"]) as parent:
        write(parent, {"t": new_values(5)})
        path = Path(parent.call("snapshot", name="s")["path"])
        next(path.glob("*/*.log")).unlink()
        temporary = WORK / "temporary"
        temporary.mkdir()
        for source, cause in (path, "is damaged: topic `t`: partition 0: cannot find"), (WORK, "is no snapshot"):
            for cluster in [], ["--brokers=3"]:
                command = [os.environ["OTTLA_BINARY"], "--test", "--ephemeral", "--port=0", "--http-port=0", f"--from={source}", *cluster]
                environment = os.environ | {"TMPDIR": str(temporary)}
                result = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_SECONDS, env=environment)
                assert result.returncode and cause in result.stderr and "ready" not in result.stdout, result
                expect(list(temporary.iterdir()), [], "what is left")


UNCONNECTED_TESTS = [
    a_new_member_reads_all_new_records_after_a_late_commit,
    forks_start_while_their_parent_writes_and_replaces_the_snapshot_and_outlive_it,
    a_start_from_a_damaged_snapshot_fails_and_leaves_nothing,
]

if sys.argv[2:] == ["deaths"]:
    check_connected("cluster-of-one", [they_outlive_a_restore_and_the_death_of_each_node], 1, brokers=1)
    check_connected("three-nodes", [they_outlive_a_restore_and_the_death_of_each_node], 3)
else:
    check_connected("one-node", TESTS, 1)
    check_connected("three-nodes", TESTS, 3)
    check_each(UNCONNECTED_TESTS)
finish()
