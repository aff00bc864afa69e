"""Seeding and `advance`, judged by librdkafka. Each test has topics and groups of its own, but `advance` reaches all of them."""

import base64
import functools
import json
import os
import re
import subprocess
import time
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, OFFSET_INVALID, Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from local_broker import Broker, KitBroker
from verdicts import PATIENCE_SECONDS, Shared, check_each, expect, finish

WORK = Path(os.environ["WORK"])
DAY_MS = 86_400_000
KEYS = [b"", b"\xff\x80\x00", "Zoë".encode(), *(f"customer-{7**power}".encode() for power in range(24))]
TOPICS = "keyed:7;expiring:1;compacted:1:cleanup.policy=compact;hanging:1;progress:1;members:2;survivor:3"


def broker_settings(node_count):
    return {"default.replication.factor": node_count, "offsets.topic.num.partitions": 3, "transaction.state.log.num.partitions": 3}


class Clients:
    """What the tests do with either kind of broker."""

    @property
    def settings(self):
        return {"bootstrap.servers": self.bootstrap, "retry.backoff.ms": 10, "log_level": 2}

    def seed(self, *records):
        expect(self.post("test/records", "\n".join(map(json.dumps, records))), (200, {"count": len(records)}), "seeding")

    def advance(self, ms, **fields):
        status, answer = self.post("test/advance", json.dumps({"ms": ms, **fields}))
        expect(status, 200, f"advance answers {answer}")
        return answer

    def consumer(self, group, **settings):
        return Consumer(self.settings | {"group.id": group, "enable.auto.commit": False, "fetch.wait.max.ms": 10} | settings)

    def read(self, topic):
        """The committed records of all partitions."""
        consumer = self.consumer("reader", **{"enable.partition.eof": True})
        unfinished = set(consumer.list_topics(topic, PATIENCE_SECONDS).topics[topic].partitions)
        consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for index in unfinished])
        messages = []
        while unfinished:
            message = consumer.poll(PATIENCE_SECONDS)
            if message.error():
                expect(message.error().name(), "_PARTITION_EOF", "an event")
                unfinished.discard(message.partition())
            else:
                messages.append(message)
        consumer.close()
        return messages

    def values(self, topic):
        return [message.value() for message in self.read(topic)]

    def epochs(self):
        """The lines of the metrics that would show an election or a change of an ISR."""
        lines = self.request("GET", "metrics").text.splitlines()
        return [line for line in lines if re.match(r"\w+(current_epoch|last_applied_record_offset|lastappliedrecordoffset)\b", line)]


class EphemeralBroker(Clients, KitBroker):
    def __init__(self, node_count):
        super().__init__(brokers=node_count if node_count > 1 else None, topics=TOPICS, settings=broker_settings(node_count))


class DurableBroker(Clients, Broker):
    """The kit keeps no data over a restart."""


@functools.cache
def partitions_of_java():
    source = Path(__file__).with_name("Partitions.java")
    command = ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{os.environ['KAFKA_LIBS']}/*", source, "7", *(key.hex() for key in KEYS)]
    return dict(zip(KEYS, map(int, subprocess.check_output(command).split()), strict=True))


def keys_go_where_java_puts_them(broker):
    broker.seed(*({"topic": "keyed", "key_base64": base64.b64encode(key).decode(), "value": "v"} for key in KEYS))
    expect({message.key(): message.partition() for message in broker.read("keyed")}, partitions_of_java(), "the partitions")


def a_record_of_a_new_topic_keeps_every_field_and_digit(broker):
    timestamp = int(time.time() * 1000) - 5000
    line = f'{{"topic":"new","key":12345678901234567890123,"value":{{"a": 1.10}},"headers":[["h","v"],["n",null]],"timestamp":{timestamp}}}'
    expect(broker.post("test/records", f"\ufeff{line}\r\n\r\n"), (200, {"count": 1}), "seeding")
    [message] = broker.read("new")
    actual = message.key(), message.value(), message.headers(), message.timestamp()[1]
    expect(actual, (b"12345678901234567890123", b'{"a": 1.10}', [("h", b"v"), ("n", None)], timestamp), "the record")


def a_bad_line_early_in_a_long_body_is_named_and_changes_nothing(broker):
    good = json.dumps({"topic": "never", "value": "v" * 1000}) + "\n"
    status, answer = broker.post("test/records", good + '{"topic":"never","vaule":1}\n' + good * 20_000)
    assert status == 400 and answer["error"].startswith('line 2: unknown field "vaule"'), answer
    assert "never" not in AdminClient(broker.settings).list_topics(timeout=PATIENCE_SECONDS).topics
    for body in '{"ms":1,"session":true}', '{"ms":-1}', "{}":
        expect(broker.post("test/advance", body)[0], 400, body)


def records_expire_and_later_ones_are_new(broker):
    broker.advance(8 * DAY_MS)
    broker.seed({"topic": "expiring", "value": "old"})
    expect([broker.advance(6 * DAY_MS)["deleted_segments"] for _ in range(2)], [0, 0], "segments deleted after six days, twice")
    expect(broker.values("expiring"), [b"old"], "the topic")
    expect(broker.advance(8 * DAY_MS)["deleted_segments"], 1, "segments deleted after eight days")
    producer = Producer(broker.settings)
    producer.produce("expiring", b"new")
    expect(producer.flush(PATIENCE_SECONDS), 0, "unsent records")
    broker.advance(0)
    expect([(message.offset(), message.value()) for message in broker.read("expiring")], [(1, b"new")], "the topic")


def a_topic_is_compacted(broker):
    broker.seed(*({"topic": "compacted", "key": key, "value": value} for key, value in [("a", 1), ("b", 1), ("a", 2), ("b", None)]))
    broker.advance(8 * DAY_MS)
    expect([(message.key(), message.value()) for message in broker.read("compacted")], [(b"a", b"2")], "the topic")


def an_open_transaction_is_aborted_and_later_its_id_expires(broker):
    producer = Producer(broker.settings | {"transactional.id": "hanging", "transaction.timeout.ms": 600_000})
    producer.init_transactions(PATIENCE_SECONDS)
    producer.begin_transaction()
    producer.produce("hanging", b"aborted")
    expect(producer.flush(PATIENCE_SECONDS), 0, "unsent records")
    broker.seed({"topic": "hanging", "value": "behind"})
    expect((broker.advance(300_000)["aborted_transactions"], broker.values("hanging")), (0, []), "before the timeout")
    expect((broker.advance(600_001)["aborted_transactions"], broker.values("hanging")), (1, [b"behind"]), "after the timeout")
    try:
        producer.commit_transaction(PATIENCE_SECONDS)
        raise AssertionError("the transaction has committed")
    except KafkaException as error:
        expect(error.args[0].name(), "_FENCED", "the commit")
    for days, is_listed in (6, True), (8, False):
        broker.advance(days * DAY_MS)
        expect("hanging" in broker.tool("transactions", "list"), is_listed, f"whether the id is known after {days} days")


def the_offsets_of_an_empty_group_expire(broker):
    consumer = broker.consumer("progress")
    consumer.commit(offsets=[TopicPartition("progress", 0, 5)], asynchronous=False)
    for days, count, offset in (6, 0, 5), (8, 1, OFFSET_INVALID):
        expect(broker.advance(days * DAY_MS)["expired_offsets"], count, f"offsets expired after {days} days")
        expect(consumer.committed([TopicPartition("progress", 0)], PATIENCE_SECONDS)[0].offset, offset, "the offset")
    consumer.close()


def check_members(broker, protocol, **settings):
    consumer = broker.consumer(protocol, **{"group.protocol": protocol}, **settings)
    events = []

    def wait_for(*expected):
        deadline = time.monotonic() + PATIENCE_SECONDS
        while len(events) < len(expected) and time.monotonic() < deadline:
            message = consumer.poll(0.01)
            assert not (message and message.error() and message.error().fatal()), message.error()
        expect(tuple(events), expected, "what the member was told")

    consumer.subscribe(["members"], on_assign=lambda _, some: some and events.append("assigned"), on_lost=lambda *_: events.append("lost"))
    wait_for("assigned")
    position = [TopicPartition("members", 0, 0)]
    for ms, sessions in (30 * DAY_MS, False), (45_000, True):
        broker.advance(ms, sessions=sessions)
        # Only a member of the current generation may commit.
        consumer.commit(offsets=position, asynchronous=False)
    expect(broker.advance(30 * DAY_MS, sessions=True)["expired_offsets"], 0, "expired offsets")
    wait_for("assigned", "lost", "assigned")
    consumer.commit(offsets=position, asynchronous=False)
    consumer.close()
    expect(broker.advance(30 * DAY_MS)["expired_offsets"], 1, "expired offsets after the member has left")


def a_classic_member_expires_only_on_request_and_rejoins(broker):
    check_members(broker, "classic", **{"heartbeat.interval.ms": 100})


def a_member_of_the_new_protocol_expires_only_on_request_and_rejoins(broker):
    check_members(broker, "consumer")


def thirty_days_change_no_epoch(broker):
    before = broker.epochs()
    assert len(before) >= 2 * len(broker.addresses), before
    broker.advance(30 * DAY_MS, sessions=True)
    # A round of heartbeats and fetches would show what the call has set off.
    time.sleep(0.6)
    expect(broker.epochs(), before, "the quorum's epoch and the end of the metadata")


def what_was_swept_stays_so_under_new_leaders_and_calls_wait_for_those(broker):
    broker.seed(*({"topic": "survivor", "partition": index, "value": "old"} for index in range(3)))
    expect(broker.advance(8 * DAY_MS)["deleted_segments"], 3, "deleted segments")
    expect(broker.post("nodes/1/kill", "")[0], 200, "killing a node")
    broker.seed(*({"topic": "survivor", "partition": index, "value": "new"} for index in range(3)))
    expect(broker.values("survivor"), [b"new"] * 3, "the topic")
    expect(broker.advance(8 * DAY_MS)["deleted_segments"], 3, "segments deleted with a node down")
    expect(broker.post("nodes/1/start", "")[0], 200, "starting the node")


def a_seed_file_is_applied_once(node_count):
    path = WORK / "seed.jsonl"
    path.write_bytes(b'\xef\xbb\xbf{"topic":"once","value":1}\r\n\r\n{"topic":"once","value":2}')
    arguments = [f"--set={key}={value}" for key, value in broker_settings(node_count).items()]
    arguments += [f"--brokers={node_count}"] if node_count > 1 else []
    for _ in range(2):
        with DurableBroker("--test", f"--data-dir={WORK}/data-{node_count}", f"--seed={path}", *arguments) as broker:
            expect(broker.values("once"), [b"1", b"2"], "the topic")


TESTS = [
    keys_go_where_java_puts_them,
    a_record_of_a_new_topic_keeps_every_field_and_digit,
    a_bad_line_early_in_a_long_body_is_named_and_changes_nothing,
    records_expire_and_later_ones_are_new,
    a_topic_is_compacted,
    an_open_transaction_is_aborted_and_later_its_id_expires,
    the_offsets_of_an_empty_group_expire,
    a_classic_member_expires_only_on_request_and_rejoins,
    a_member_of_the_new_protocol_expires_only_on_request_and_rejoins,
]
CLUSTER_TESTS = [thirty_days_change_no_epoch, what_was_swept_stays_so_under_new_leaders_and_calls_wait_for_those]

for label, node_count, tests in ("one-node", 1, TESTS), ("three-nodes", 3, TESTS + CLUSTER_TESTS):
    with Shared(EphemeralBroker, node_count) as broker:
        check_each(tests, broker, prefix=f"{label}/")
    check_each([a_seed_file_is_applied_once], node_count, prefix=f"{label}/")
finish()
