"""One story about a tiered topic. Each of its answers is a test against `answers.json`, which a run on Kafka writes.

How a node cuts its objects and numbers its epochs is its own affair, so no answer depends on that."""

import json
import os
import struct
import time
from pathlib import Path

import ask
import network
import verdicts
import wire
from cluster import COMBINED, Cluster
from confluent_kafka import Producer
from nodes import start, stop
from runner import IS_KAFKA, PATIENCE_SECONDS, eventually, expect

RECORDING = Path(__file__).with_name("answers.json")
BUCKET = network.WORK / "bucket"
TOPIC, TIERED = "history", "remote.storage.enable=true"
FIRST_MS = int(time.time() - 3600) * 1000
PACE = {"log.initial.task.delay.ms": 0, "log.retention.check.interval.ms": 200, "remote.log.manager.task.interval.ms": 200}
OTTLA_STORE = {"ottla.remote.url": f"file://{BUCKET}", "ottla.remote.upload.interval.ms": 3_600_000}
KAFKA_STORE = {
    "remote.log.storage.system.enable": "true",
    "remote.log.storage.manager.class.name": "org.apache.kafka.server.log.remote.storage.LocalTieredStorage",
    "remote.log.storage.manager.class.path": os.environ["STORE_JAR"],
    "remote.log.metadata.manager.listener.name": "INTERNAL",
    "rsm.config.dir": BUCKET,
    **{f"rlmm.config.remote.log.metadata.topic.{key}": 1 for key in ("replication.factor", "num.partitions", "min.isr")},
}
LIMITS = [
    "local.retention.@=-3",
    "retention.@=9 local.retention.@=9",
    "retention.@=9 local.retention.@=10",
    "retention.@=9 local.retention.@=-1",
    "retention.@=-1 local.retention.@=-1 remote.copy.lag.@=10",
    "remote.copy.lag.@=-2",
    "retention.@=9 remote.copy.lag.@=10",
    "local.retention.@=9 remote.copy.lag.@=10",
    "local.retention.@=9 remote.log.copy.disable=true",
]
SETTINGS = [line.replace("@", unit) for line in LIMITS for unit in ("ms", "bytes")] + [
    *(f"cleanup.policy={policy}" for policy in ("compact", "compact,delete", "")),
    *(f"{line.replace('@', 'ms')} {line.replace('@', 'bytes')}" for line in (LIMITS[2], *LIMITS[-2:])),
    "remote.log.copy.disable=true",
    "remote.storage.enable=false",
    "remote.storage.enable=false remote.log.delete.on.disable=true cleanup.policy=compact",
]


def call(api: str, version: int, **fields):
    return wire.call(node.external, api, version, **fields)


def configs(line: str) -> list[dict]:
    return [{"name": name, "value": value} for name, value in dict(word.split("=") for word in line.split()).items()]


def create(topic: str, line: str, **fields) -> str:
    topics = [{"name": topic, "num_partitions": 1, "replication_factor": 1, "configs": configs(line)}]
    [result] = call("CreateTopics", 7, topics=topics, **fields).topics
    return f"{result.error_code} {result.error_message}"


def alter(topic: str, line: str, api: str = "IncrementalAlterConfigs", **fields) -> str:
    [result] = call(api, 1, resources=[{"resource_type": 2, "resource_name": topic, "configs": configs(line)}], **fields).responses
    return f"{result.error_code} {result.error_message}"


def look_up(timestamp: int, topic: str = TOPIC):
    topics = [{"name": topic, "partitions": [{"timestamp": timestamp}]}]
    return call("ListOffsets", 11, replica_id=-1, topics=topics, timeout_ms=5000).topics[0].partitions[0]


def wait_for(timestamp: int, offset: int, topic: str = TOPIC) -> None:
    eventually(lambda: expect(look_up(timestamp, topic).offset, offset, f"ListOffsets {timestamp}"))


def term(epoch: int) -> str:
    return f"term {epochs.index(epoch)}" if epoch in epochs else f"epoch {epoch}"


def fetch(offset: int) -> str:
    """One batch under read_committed, and the aborted transactions that matter for it."""
    topics = [{"topic": TOPIC, "partitions": [{"fetch_offset": offset, "partition_max_bytes": 1}]}]
    it = call("Fetch", 12, isolation_level=1, topics=topics).responses[0].partitions[0]
    answer = f"error {it.error_code}, start {it.log_start_offset}, stable {it.last_stable_offset}, end {it.high_watermark}"
    if it.error_code:
        return answer
    assert it.records, "no records yet"
    base, size, epoch = struct.unpack_from(">qii", it.records)
    aborted = sorted(one.first_offset for one in it.aborted_transactions if one.first_offset <= base)
    return f"{answer}, batch {base} of {size} bytes in {term(epoch)}, aborted {aborted}"


def survey(stage: str, fetched=(), topic: str = TOPIC):
    for query in (-1, -2, -3, -4, -5, -6, 0, 15, 35):
        it = look_up(query if query < 0 else FIRST_MS + query, topic)
        time_ms = it.timestamp - FIRST_MS if it.timestamp > 0 else None
        yield f"{stage}: ListOffsets {query}", f"error {it.error_code}, offset {it.offset}, time {time_ms}, {term(it.leader_epoch)}"
    for offset in fetched:
        yield f"{stage}: Fetch {offset}", eventually(lambda offset=offset: fetch(offset))
    for epoch in epochs:
        it = ask.epoch_end(node, topic, 0, epoch)
        yield f"{stage}: OffsetForLeaderEpoch {term(epoch)}", f"error {it.error_code}, end {it.end_offset}, {term(it.leader_epoch)}"


def write(times_ms: list[int], ending=None) -> None:
    """Each record is a batch, and two fill a segment."""
    end = look_up(-1).offset + len(times_ms) + bool(ending)
    producer = Producer({"bootstrap.servers": cluster.bootstrap()} | ({"transactional.id": ending.__name__} if ending else {}))
    producer.list_topics(TOPIC, PATIENCE_SECONDS)
    if ending:
        producer.init_transactions(PATIENCE_SECONDS)
        producer.begin_transaction()
    for time_ms in times_ms:
        producer.produce(TOPIC, bytes(400_000), timestamp=FIRST_MS + time_ms)
        producer.flush(PATIENCE_SECONDS)
    if ending:
        ending(producer, PATIENCE_SECONDS)
    wait_for(-1, end)


def begin_term() -> None:
    stop(node)
    start(node)
    wait_for(-2, 0)
    epochs.append(look_up(-1).leader_epoch)


def story():
    for topic, line in {TOPIC: f"{TIERED} segment.bytes=1048576", "local": "", "compacted": "cleanup.policy=compact"}.items():
        yield f"create {topic}", create(topic, line)
        wait_for(-1, 0, topic)
    for line in SETTINGS:
        yield f"create with {line}", create("other", f"{TIERED} {line}", validate_only=True)
        yield f"alter to {line}", alter(TOPIC, line, validate_only=True)
    yield "tier a compacted topic", alter("compacted", TIERED, validate_only=True)
    yield "tier a topic that was compacted", alter("compacted", f"{TIERED} cleanup.policy=delete", validate_only=True)
    yield "limits of a local topic", alter("local", "retention.ms=9 local.retention.ms=10 remote.copy.lag.ms=11", validate_only=True)
    yield "reset all settings", alter(TOPIC, "", "AlterConfigs", validate_only=True)
    yield from survey("not tiered", topic="local")
    yield from survey("empty")
    write([10, 30, 20, 40])
    begin_term()
    write([50, 60, 70], Producer.abort_transaction)
    write([80], Producer.commit_transaction)
    alter(TOPIC, "local.retention.ms=1")
    wait_for(-4, 10)
    # Kafka ignores evicted records in the search for the largest timestamp, and Ottla does not.
    yield from (answer for answer in survey("all evicted", range(10)) if not answer[0].endswith("-3"))
    alter(TOPIC, "local.retention.ms=-2")
    begin_term()
    wait_for(-5, 9)
    write([6_000_000])
    yield from survey("local tail", [0, 6, 10, 12])
    for offset in (12, 1, 5):
        topics = [{"name": TOPIC, "partitions": [{"offset": offset}]}]
        it = call("DeleteRecords", 2, topics=topics, timeout_ms=5000).topics[0].partitions[0]
        yield f"DeleteRecords {offset}", f"error {it.error_code}, start {it.low_watermark}"
    yield from survey("trimmed", [4, 5, 6])
    yield "stop copying", alter(TOPIC, "remote.log.copy.disable=true")
    yield "read-only: Fetch 8", eventually(lambda: fetch(8))
    yield "disable", alter(TOPIC, "remote.storage.enable=false remote.log.delete.on.disable=true")
    wait_for(-2, 10)
    wait_for(-5, -1)
    yield from survey("disabled", [9, 10])


network.prepare()
BUCKET.mkdir()
with Cluster(COMBINED) as cluster:
    [node], epochs = cluster.nodes, [0]
    node.settings |= PACE | (KAFKA_STORE if IS_KAFKA else OTTLA_STORE)
    cluster.start()
    answers = dict(story())
if IS_KAFKA:
    RECORDING.write_text(json.dumps(answers, indent=1) + "\n")
for name, kafkas in json.loads(RECORDING.read_text()).items():
    verdicts.check(name, expect, answers.get(name), kafkas)
verdicts.finish()
