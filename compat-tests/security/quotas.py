"""Quotas that are reached. Their windows move with time, so the bounds allow for as much as has really passed."""

import itertools
import time

import acl
import shared
from acl import PREFIXED, Acl, Operation
from connection import Connection
from plan import test
from runner import eventually, expect, only_on_ottla
from server import Node

NUMBERS = itertools.count(1)
THROTTLED = 89
# A rate is measured over at least ten windows of a second.
WINDOWS_SECONDS = 10


def limited(key: str, value: float) -> tuple[Connection, str]:
    """A new user with a quota, and with all rights on the topics that start with the user's name.

    Kafka enforces a quota a moment after it describes it. So the tests repeat, each time with a new user."""
    admin, name = shared.node().admin(), f"limited-{next(NUMBERS)}"
    admin.set_quota({"user": name}, key, value)
    acl.create(admin, Acl(f"User:{name}", Operation.ALL, name, pattern=PREFIXED))
    admin.create_topic(name)
    return shared.node().user(name), name


def repeated(check):
    return lambda: eventually(check)


@test("quotas: a producer is told its delay, and is not read until then")
@repeated
def _():
    producer, name = limited("producer_byte_rate", 50_000)
    began = time.monotonic()
    answer = producer.produce(name, 600_000)
    assert answer.code == 0 and 1000 <= answer.throttle_time_ms <= 2010, f"600 kB at 50 kB/s: {answer}"
    expect(shared.node().admin().produce(name).throttle_time_ms, 0, "the delay of another user")
    producer.expect_served()
    assert time.monotonic() - began >= (answer.throttle_time_ms - 5) / 1000, "the next request was answered early"


@test("quotas: a throttled fetch has no records")
@repeated
def _():
    consumer, name = limited("consumer_byte_rate", 10_000)
    shared.node().admin().produce(name, 60_000)
    first, second = consumer.fetch(name), consumer.fetch(name)
    assert len(first.responses[0].partitions[0].records) > 60_000 and not first.throttle_time_ms, (
        "the first fetch is throttled"
    )
    assert 1000 <= second.throttle_time_ms <= 2200 and not second.responses, (
        f"the second waits {second.throttle_time_ms} ms"
    )


@test("quotas: a batch above a consumer's whole allowance still arrives (KAFKA-9677)")
@only_on_ottla
def _():
    consumer, name = limited("consumer_byte_rate", 1000)
    shared.node().admin().produce(name, 60_000)
    topics = [{"topic": name, "partitions": [{"fetch_offset": 1, "partition_max_bytes": 1 << 20}]}]
    answer = consumer.call("Fetch", 12, topics=topics)
    assert answer.responses and len(answer.responses[0].partitions[0].records) > 60_000, f"no batch: {answer}"


@test("quotas: the time of requests is throttled by at most a window")
@repeated
def _():
    client, _ = limited("request_percentage", 0.00001)
    delays = (client.call("Metadata", 12, topics=None).throttle_time_ms for _ in range(100))
    delay = next(filter(None, delays), 0)
    assert 0 < delay <= 1000, f"the delay is {delay} ms"


@test("quotas: one request may overdraw the partitions, and the next is refused")
@repeated
def _():
    creator, name = limited("controller_mutation_rate", 0.01)
    began = time.monotonic()
    expect(creator.try_create_topic(f"{name}-a", 2).topics[0].error_code, 0, "the first topic")
    answer = creator.try_create_topic(f"{name}-b")
    expect(answer.topics[0].error_code, THROTTLED, "the second topic")
    # The bucket holds 0.11 partitions, so 1.89 are owed.
    least = 189_000 - (time.monotonic() - began) * 1000 - 10
    assert least <= answer.throttle_time_ms <= 189_001, f"the delay is {answer.throttle_time_ms} ms"
    expect(
        shared.node().user(name).try_create_topic(f"{name}-b", validate_only=True).topics[0].error_code,
        THROTTLED,
        "a validation",
    )
    old = shared.node().user(name).try_create_topic(f"{name}-c", version=5)
    assert old.topics[0].error_code == 0 and old.throttle_time_ms > 0, f"a client that does not know the error: {old}"


@test("quotas: connections above an address's rate are closed without a byte")
@repeated
def _():
    address, node = f"127.0.40.{next(NUMBERS)}", shared.node()
    node.admin().set_quota({"ip": address}, "connection_creation_rate", 1)
    connections = [node.connect("OPEN", source=address) for _ in range(30)]
    for connection in connections[:WINDOWS_SECONDS]:
        connection.expect_served()
    connections[-1].send("ApiVersions", 0)
    connections[-1].socket.settimeout(5)
    connections[-1].expect_closed()
    node.connect("OPEN").expect_served()


def check_levels(node: Node) -> None:
    """Each level is stricter than the one before, and a delay of ten seconds more tells which one applies."""
    admin, size, key = node.admin(), 60_000, "producer_byte_rate"
    admin.create_topic("levels")
    own, default = "own", None
    levels = [
        {"user": user} | client
        for user in (own, default)
        for client in ({"client-id": own}, {"client-id": default}, {})
    ]
    levels += [{"client-id": own}, {"client-id": default}]

    def set_level(index: int, name: str, is_set: bool) -> None:
        entity = {kind: value and name for kind, value in levels[index].items()}
        admin.set_quota(entity, key, size // (WINDOWS_SECONDS * (index + 2)) if is_set else None)

    def check(first: int) -> None:
        name = f"level-{next(NUMBERS)}"
        for index in range(len(levels)):
            set_level(index, name, index >= first)
        (producer := node.user(name)).client_id = name
        level = round(producer.produce("levels", size).throttle_time_ms / 10_000) - 1
        expect(level, first if first < len(levels) else -1, "the level that applies")

    for first in range(len(levels) + 1):
        eventually(lambda: check(first))


@test("quotas: the first of the eight levels wins, even if it is looser")
def _():
    # Defaults would throttle the other tests.
    with Node("levels") as node:
        node.listen("SASL", "SASL_PLAINTEXT", ("OAUTHBEARER",))
        check_levels(node.start())
