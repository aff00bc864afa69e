"""Applications that stay connected. Each of their consumers must read each new record once, and each producer must live."""

import contextlib
import itertools
import os
import signal
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from bench import COMMANDS, Broker, Process
from confluent_kafka import Producer
from verdicts import PATIENCE_SECONDS, expect

PROGRAMS = COMMANDS | {"librdkafka": [sys.executable, "-B", Path(__file__).parent / "clients/client.py"]}
CONSUMERS = ["assigned", "classic", "latest", "kip848"]
NUMBERS = itertools.count()
PROBE = -1


def new_values(count: int) -> list[int]:
    return [next(NUMBERS) for _ in range(count)]


def write(broker: Broker, records: dict[str, list[int]]) -> None:
    producer = Producer({"bootstrap.servers": broker.bootstrap, "enable.idempotence": True})
    for topic, values in records.items():
        for value in values:
            producer.produce(topic, str(value))
    expect(producer.flush(PATIENCE_SECONDS), 0, "unsent records")


class Application(Process):
    """See clients/client.py. Its topic has the client's name."""

    def __init__(self, name: str, broker: Broker) -> None:
        super().__init__(name, [*PROGRAMS[name], broker.bootstrap, name])
        self.name = name
        self.expected: list[int] = []
        self.received: dict[str, list[int]] = {consumer: [] for consumer in CONSUMERS}

    def take_line(self, answer: str = "done") -> bool:
        """Returns whether the line ends a command."""
        try:
            line = self.read_line()
        except AssertionError as error:
            raise AssertionError(f"{self.name} is to read {self.expected}, and stalls with {self.received}") from error
        kind, *words = line.split()
        assert kind in ("record", answer), f"{self.name}: {line}"
        if kind == "record":
            self.received[words[0]].append(int(words[1]))
        return kind == answer

    def run(self, verb: str, values: list[int], answer: str = "done") -> None:
        self.process.stdin.write(" ".join([verb, *map(str, values)]).encode() + b"\n")
        while not self.take_line(answer):
            pass
        self.expected += values if verb in ("produce", "transact") and answer == "done" else []

    def wait_until_reading(self) -> None:
        """Nothing else tells when the consumer from `latest` has its position."""
        while not all(self.received.values()):
            self.run("produce", [PROBE])
        self.send_and_check()

    def check(self) -> None:
        while not all(self.expected[-1] in values for values in self.received.values()):
            self.take_line()
        expected = [value for value in self.expected if value != PROBE]
        for consumer, values in self.received.items():
            expect([value for value in values if value != PROBE], expected, f"what {self.name}'s {consumer} consumer has read")
            values.clear()
        self.expected.clear()

    def send_and_check(self) -> None:
        self.run("transact", new_values(2))
        self.run("produce", new_values(3))
        self.check()


class Applications:
    def __init__(self, broker: Broker, members: list[Application]) -> None:
        self.broker, self.members = broker, members

    def each(self, action) -> None:
        with ThreadPoolExecutor() as pool:
            list(pool.map(action, self.members))

    @contextlib.contextmanager
    def asleep(self) -> Iterator[None]:
        """They wake to logs that have grown past their old positions."""
        self.each(lambda it: it.process.send_signal(signal.SIGSTOP))
        # The signal takes effect later, and a client that saw its topic gone would not look again for minutes.
        self.each(lambda it: os.waitpid(it.process.pid, os.WUNTRACED))
        try:
            yield
            records = {it.name: new_values(20) for it in self.members}
            write(self.broker, records)
            self.each(lambda it: it.expected.extend(records[it.name]))
        finally:
            self.each(lambda it: it.process.send_signal(signal.SIGCONT))

    def contents(self) -> dict[str, list[int]]:
        return {it.name: self.broker.values(it.name) for it in self.members}


def a_restore_lets_them_go_on_from_the_end_of_the_snapshot(broker: Broker, applications: Applications) -> None:
    before = applications.contents()
    broker.call("snapshot", name="early")
    for _ in range(2):
        applications.each(Application.send_and_check)
        broker.call("restore", name="early")
        expect(applications.contents(), before, "the restored records")
    applications.each(Application.send_and_check)


def they_find_the_cut_of_a_restore_in_a_log_that_has_grown_again(broker: Broker, applications: Applications) -> None:
    broker.call("snapshot", name="early")
    applications.each(Application.send_and_check)
    with applications.asleep():
        broker.call("restore", name="early")
    applications.each(Application.send_and_check)


def a_reset_empties_their_topics(broker: Broker, applications: Applications) -> None:
    broker.call("reset")
    expect(applications.contents(), dict.fromkeys(PROGRAMS, []), "the records")
    applications.each(Application.send_and_check)
    with applications.asleep():
        broker.call("reset")
    applications.each(Application.send_and_check)


def their_open_transactions_are_aborted(broker: Broker, applications: Applications) -> None:
    before = applications.contents()
    applications.each(lambda it: it.run("begin", new_values(2)))
    broker.call("snapshot", name="open")
    for route, fields, contents in ("restore", {"name": "open"}, before), ("reset", {}, dict.fromkeys(PROGRAMS, [])):
        broker.call(route, **fields)
        expect(applications.contents(), contents, f"the committed records after the {route}")
        applications.each(lambda it: it.run("abort", []))
        # A reset removes the aborted records before the consumers have passed them, so they seek anew.
        applications.each(Application.wait_until_reading if route == "reset" else Application.send_and_check)
        if route == "restore":
            applications.each(lambda it: it.run("begin", new_values(2)))


def they_go_on_after_they_fail_to_commit_what_a_reset_has_aborted(broker: Broker, applications: Applications) -> None:
    for count in 0, 1:
        applications.each(lambda it: it.run("begin", new_values(2)))
        broker.call("reset")
        applications.each(lambda it, count=count: it.run("commit", new_values(count), "failed"))
        applications.each(lambda it: it.run("abort", []))
        for application in applications.members:
            # It skips the sequence number of the refused record, and only that error makes it begin anew.
            if count and application.name == "librdkafka":
                application.run("transact", new_values(1), "failed")
                application.run("abort", [])
        applications.each(Application.wait_until_reading)


def a_topic_that_a_restore_has_deleted_is_read_when_it_is_back(broker: Broker, applications: Applications) -> None:
    with applications.asleep():
        broker.call("restore", name="start")
        for name in PROGRAMS:
            broker.create_topic(name)
    applications.each(Application.send_and_check)


def they_outlive_a_restore_and_the_death_of_each_node(broker: Broker, applications: Applications) -> None:
    before = applications.contents()
    broker.call("snapshot", name="early")
    applications.each(Application.send_and_check)
    broker.call("restore", name="early")
    for node in range(1, broker.node_count + 1):
        for action in "kill", "start":
            expect(broker.post(f"nodes/{node}/{action}", {})[0], 200, f"{action} node {node}")
        # A snapshot waits until every partition has a leader again.
        broker.call("snapshot", name="later")
        expect(applications.contents(), before, f"the records after the death of node {node}")
    applications.each(Application.send_and_check)


TESTS = [
    a_restore_lets_them_go_on_from_the_end_of_the_snapshot,
    they_find_the_cut_of_a_restore_in_a_log_that_has_grown_again,
    a_reset_empties_their_topics,
    their_open_transactions_are_aborted,
    they_go_on_after_they_fail_to_commit_what_a_reset_has_aborted,
    a_topic_that_a_restore_has_deleted_is_read_when_it_is_back,
]
