"""Writers that pipeline their requests, and the promise for what they were told.

While any disk holds an acknowledged record, every replica serves it, or it is in a file that its node's log names."""

import itertools
import re
import socket
import struct
import threading
from collections.abc import Iterator
from contextlib import suppress
from enum import Enum, auto
from functools import cache
from io import BytesIO
from pathlib import Path
from types import SimpleNamespace
from typing import NamedTuple

import ask
import wire
from load import SPREAD
from replicas import Broker, ReplicatedCluster, batches
from runner import eventually, expect

KEPT = "kept"
REQUESTS_IN_FLIGHT, PAUSE_SECONDS = 5, 0.1
# A segment takes 50 batches, and each log begins with three segments.
SMALL_SEGMENTS, FIRST_RECORDS = {"internal.segment.bytes": 4200}, 120
# This version names the topic by its id, so no other cluster at the same addresses acknowledges anything.
PRODUCE_VERSION = 13
OFFSET_OUT_OF_RANGE = 1
MARKS = (".cut", "-stray")


class Remains(Enum):
    """What an event that may lose records still demands for those that a disk holds."""

    SERVED = auto()
    # A log holds nothing behind a torn write.
    SERVED_UP_TO_FIRST_TEAR = auto()
    SERVED_OR_SET_ASIDE = auto()


class Record(NamedTuple):
    topic: str
    partition: int
    offset: int
    number: int

    @property
    def log_name(self) -> str:
        return f"{self.topic}-{self.partition}"


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


@cache
def encode_batch(number: int) -> bytes:
    value = b"ledger/%09d" % number
    record = b"\0\0\0\1" + bytes([2 * len(value)]) + value + b"\0"
    # The header of `ONE_RECORD` from its attributes on, which the checksum covers.
    checked = ask.ONE_RECORD[21:61] + bytes([2 * len(record)]) + record
    return struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, crc32c(checked)) + checked


def intact_records(content: bytes) -> Iterator[tuple[int, int]]:
    """The offset and number of each whole batch, wherever it is. No checksum covers the offset or the leader epoch."""
    for match in re.finditer(rb"ledger/(\d{9})\0", content):
        sent = encode_batch(int(match[1]))
        found = content[max(match.end() - len(sent), 0) : match.end()]
        if (found[8:12], found[16:]) == (sent[8:12], sent[16:]):
            yield int.from_bytes(found[:8], "big"), int(match[1])


def segments(node: Broker, log_name: str) -> list[Path]:
    return sorted(node.data.glob(f"{log_name}/*.log"))


def read_committed(node: Broker, topic: str, partition: int, end: int) -> Iterator[SimpleNamespace]:
    """The answers that a consumer gets from this replica, from its first record to the offset `end`."""
    offset = 0
    while offset < end:
        topics = [{"topic": topic, "partitions": [{"partition": partition, "fetch_offset": offset, "partition_max_bytes": 1 << 20}]}]
        (answer,) = wire.call(node.external, "Fetch", 12, isolation_level=1, topics=topics).responses[0].partitions
        place = f"{topic}-{partition} at {offset} on {node}"
        if answer.error_code == OFFSET_OUT_OF_RANGE and offset + 1 < end:
            offset += 1
            continue
        expect(answer.error_code, 0, f"Fetch of {place}")
        assert answer.last_stable_offset >= end, f"{place} is stable only up to {answer.last_stable_offset}, not {end}"
        last = [*batches(answer.records or b"")][-1:]
        assert last, f"no records of {place}"
        offset = struct.unpack_from(">q", last[0])[0] + struct.unpack_from(">i", last[0], 23)[0] + 1
        yield answer


def is_named(node: Broker, path: Path, log_name: str) -> bool:
    """Whether a warning leads an operator to the file."""
    words = [log_name, *(mark for mark in MARKS if mark in str(path))]
    warnings = re.findall(r"(?m)^.*\b(?:WARN|ERROR)\b.*$", node.log.read_text(errors="replace"))
    return any(all(word in line for word in words) for line in warnings)


class Ledger:
    def __init__(self, cluster: ReplicatedCluster) -> None:
        self.cluster, self.numbers, self.closed = cluster, itertools.count(), threading.Event()
        self.acknowledged: dict[tuple[str, int], list[Record]] = {}
        # The records with a lower number were sent before the loss, and count only if they are in `held`.
        self.first_after_loss, self.held, self.remains = 0, set(), Remains.SERVED
        self.add_topic(KEPT)

    def __enter__(self) -> Ledger:
        return self

    def __exit__(self, *_) -> None:
        self.closed.set()

    def add_topic(self, topic: str) -> None:
        self.cluster.create(topic, SPREAD, SMALL_SEGMENTS)
        topic_id = eventually(lambda: ask.metadata(self.cluster.nodes[0].external, [topic])).topics[0].topic_id
        for partition in range(len(SPREAD)):
            self.acknowledged[topic, partition] = []
            threading.Thread(target=self.write, args=[topic, topic_id, partition], daemon=True).start()
        eventually(lambda: expect(min(map(len, self.acknowledged.values())) >= FIRST_RECORDS, True, f"{topic} is filled"))

    def write(self, topic: str, topic_id: bytes, partition: int) -> None:
        for node in itertools.cycle(self.cluster.nodes):
            if self.closed.wait(PAUSE_SECONDS / 3):
                return
            with suppress(OSError, AssertionError), socket.create_connection(node.external, wire.TIMEOUT_SECONDS) as connection:
                while not self.closed.is_set():
                    self.write_at_once(connection, topic, topic_id, partition)
                    self.closed.wait(PAUSE_SECONDS * (len(self.acknowledged[topic, partition]) >= FIRST_RECORDS))

    def write_at_once(self, connection: socket.socket, topic: str, topic_id: bytes, partition: int) -> None:
        """Sends all requests before it reads the first response."""
        numbers, frames, errors = list(itertools.islice(self.numbers, REQUESTS_IN_FLIGHT)), b"", set()
        for number in numbers:
            data = [{"topic_id": topic_id, "partition_data": [{"index": partition, "records": encode_batch(number)}]}]
            request = wire.encode_request("Produce", PRODUCE_VERSION, acks=-1, timeout_ms=5000, topic_data=data)
            frames += struct.pack(">i", len(request)) + request
        connection.sendall(frames)
        message = wire.Message("ProduceResponse", PRODUCE_VERSION)
        with connection.makefile("rb") as stream:
            for number in numbers:
                size = int.from_bytes(stream.read(4), "big")
                frame = stream.read(size)
                assert 0 < size == len(frame), "the node closed the connection"
                (result,) = message.decode(message.schema, BytesIO(frame[5:])).responses[0].partition_responses
                errors.add(result.error_code)
                if not result.error_code:
                    self.acknowledged[topic, partition].append(Record(topic, partition, result.base_offset, number))
        expect(errors, {0}, "Produce")

    def work(self, known: set[str] | None = None) -> None:
        """Waits until each partition, or each of the `known` topics, has taken more records than one writer has in flight."""
        goals = {key: len(it) + 2 * REQUESTS_IN_FLIGHT for key, it in self.acknowledged.items() if not known or key[0] in known}
        eventually(lambda: expect([key for key in goals if len(self.acknowledged[key]) < goals[key]], [], "partitions without writes"))

    def excuse_loss(self, remains: Remains) -> None:
        """Notes what the disks hold. The nodes must be unable to acknowledge anything meanwhile."""
        self.first_after_loss, self.remains = next(self.numbers), remains
        for node, (topic, partition) in itertools.product(self.cluster.nodes, self.acknowledged):
            found = [it for path in segments(node, f"{topic}-{partition}") for it in intact_records(path.read_bytes())]
            if remains is Remains.SERVED_UP_TO_FIRST_TEAR:
                found = [record for index, record in enumerate(found) if record[0] == index]
            self.held.update(Record(topic, partition, *record) for record in found)

    def verify(self) -> str:
        """The cluster must be whole. Returns the counts."""
        known = {topic.name for topic in eventually(lambda: ask.metadata(self.cluster.nodes[0].external)).topics}
        self.work(known)
        served = aside = excused = 0
        for (topic, partition), growing in self.acknowledged.items():
            records = growing[:]
            promised = {it for it in records if it.number >= self.first_after_loss or it in self.held}
            replicas = self.read_replicas(topic, partition, records[-1].offset + 1) if topic in known else {}
            unserved = promised.difference(*replicas.values())
            for node, found in replicas.items():
                expect(sorted(promised - unserved - found)[:3], [], f"records that others serve, but not {node}")
            if unserved:
                self.check_set_aside(unserved, topic in known)
            served, aside, excused = served + len(promised - unserved), aside + len(unserved), excused + len(records) - len(promised)
        return f"{served} records served by all replicas, {aside} set aside, {excused} on no disk"

    def read_replicas(self, topic: str, partition: int, end: int) -> dict[Broker, set[Record]]:
        def read(node: Broker) -> set[Record]:
            answers = read_committed(node, topic, partition, end)
            return {Record(topic, partition, *it) for answer in answers for it in intact_records(answer.records)}

        return {node: eventually(lambda node=node: read(node)) for node in self.cluster.nodes}

    def check_set_aside(self, records: set[Record], is_topic_known: bool) -> None:
        """The logs of a topic that the metadata has lost stay where they are."""
        first = min(records)
        copies, named, strays = set(), set(), set()
        for node in self.cluster.nodes:
            for path in node.data.glob(f"**/{first.log_name}*/*.log*"):
                if any(mark in str(path) for mark in MARKS) or not is_topic_known:
                    found = {Record(first.topic, first.partition, *it) for it in intact_records(path.read_bytes())}
                    copies |= found
                    named |= found if is_named(node, path, first.log_name) else set()
                    strays |= found if path.parent.name.endswith("-stray") else set()
        expect(sorted(records - copies)[:3], [], "records that are neither served nor set aside")
        may_be_aside = {it for it in records if it.number < self.first_after_loss and self.remains is Remains.SERVED_OR_SET_ASIDE}
        # A power loss can take the topic id of a log, which then belongs to no topic.
        expect(sorted(records - may_be_aside - strays)[:3], [], "records that are set aside without need")
        expect(sorted(records - named)[:3], [], "records in files that no warning names")
