"""The writes and commits that the benchmarks send themselves, at old versions that all their brokers accept."""

import socket
import time
from pathlib import Path

import wire
from local_broker import RunningBroker
from verdicts import expect


def batch_of(broker: RunningBroker, topic: str, lines: list[str]) -> bytes:
    """The first batch that the console producer writes for these lines, to an empty topic."""
    options = ["--command-property", "enable.idempotence=false", "--batch-size", "200000"]
    broker.tool("console-producer", "--topic", topic, *options, input="\n".join(lines))
    return first_batch(broker, topic)


def first_batch(broker: RunningBroker, topic: str) -> bytes:
    log = Path(broker.ready["data_dir"], f"{topic}-0/00000000000000000000.log").read_bytes()
    return log[: 12 + int.from_bytes(log[8:12], "big")]


def produce_request(topic: str, partition: int, batch: bytes, acks: int = 1) -> bytes:
    topics = [{"name": topic, "partition_data": [{"index": partition, "records": batch}]}]
    return wire.encode_request("Produce", 3, acks=acks, timeout_ms=60_000, topic_data=topics)


def produce_code(frame: bytes) -> int:
    return wire.decode_response("Produce", 3, frame).responses[0].partition_responses[0].error_code


def produce_ms(connection: socket.socket, request: bytes) -> float:
    """The time of a Produce that must succeed, without that of the codec."""
    began = time.perf_counter()
    frame = wire.round_trip(connection, request)
    seconds = time.perf_counter() - began
    expect(produce_code(frame), 0, "the error of Produce")
    return seconds * 1000


def produce_p99_ms(broker: RunningBroker, request: bytes, count: int) -> float:
    times = []
    with socket.create_connection(broker.addresses[0]) as connection:
        for _ in range(count):
            times.append(produce_ms(connection, request))
            time.sleep(0.001)
    return sorted(times)[count * 99 // 100]


def commit_request(group: str, topics: list[str], offset: int) -> bytes:
    """A standalone consumer's commit for partition 0 of each topic."""
    offsets = [{"name": topic, "partitions": [{"committed_offset": offset}]} for topic in topics]
    return wire.encode_request("OffsetCommit", 2, group_id=group, topics=offsets)


def commit_codes(frame: bytes) -> set[int]:
    return {topic.partitions[0].error_code for topic in wire.decode_response("OffsetCommit", 2, frame).topics}
