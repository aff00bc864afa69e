"""Producers with acks=all pile up on a leader whose follower hangs, and stays in the ISR."""

import re
import select
import socket
import struct
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import ask
import wire
from network import run
from replicas import MIN_ISR, Broker, ReplicatedCluster
from runner import PATIENCE_SECONDS, eventually, expect, note

PRODUCERS, REQUESTS, VALUE_BYTES = 200, 4, 256 << 10
# The producers offer 200 MB, so a leader that kept their requests would be far above this.
GROWTH_BYTES_MAX = 100 << 20
SETTINGS = {
    "queued.max.request.bytes": 16 << 20,
    "socket.request.max.bytes": 4 << 20,
    "broker.session.timeout.ms": 600_000,
    "replica.lag.time.max.ms": 600_000,
}


def crc32c(data: bytes) -> int:
    table = list(range(256))
    for _ in range(8):
        table = [entry >> 1 ^ (0x82F63B78 if entry & 1 else 0) for entry in table]
    crc = 0xFFFFFFFF
    for byte in data:
        crc = table[(crc ^ byte) & 255] ^ crc >> 8
    return crc ^ 0xFFFFFFFF


def large_batch() -> bytes:
    """One record without a key, a producer id or headers."""
    record = b"\0\0\0\1" + wire.varint(2 * VALUE_BYTES) + bytes(VALUE_BYTES) + b"\0"
    now_ms = int(time.time() * 1000)
    checked = struct.pack(">hiqqqhii", 0, 0, now_ms, now_ms, -1, -1, -1, 1) + wire.varint(2 * len(record)) + record
    return struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, crc32c(checked)) + checked


def heap_bytes(node: Broker) -> int:
    return int(re.search(r"RssAnon:\s+(\d+)", Path(f"/proc/{node.process.pid}/status").read_text())[1]) << 10


def peak_until_log_rests(leader: Broker, topic: str) -> int:
    """Samples the leader's memory until its log has records, and has not grown for two seconds."""
    sizes, peak, deadline = [], 0, time.monotonic() + PATIENCE_SECONDS
    while len(sizes) < 40 or not 0 < sizes[-40] == sizes[-1]:
        assert time.monotonic() < deadline, f"the log does not come to rest, and has {sizes[-1]} bytes"
        sizes.append(sum(path.stat().st_size for path in leader.data.glob(f"{topic}-0/*.log")))
        peak = max(peak, heap_bytes(leader))
        time.sleep(0.05)
    note(f"           the leader has appended {sizes[-1] >> 20} MB that wait for the follower")
    return peak


def produce(connection: socket.socket, frame: bytes) -> None:
    for _ in range(REQUESTS):
        connection.sendall(frame)


def pause_follower() -> None:
    with ReplicatedCluster(MIN_ISR | SETTINGS) as cluster, ThreadPoolExecutor(PRODUCERS) as threads:
        for node in cluster.nodes:
            run("mount", "--options=remount,size=512m", node.disk)
        topic = cluster.start().create("backlog", [[1, 2, 3]])
        leader = cluster.leader_of(topic)
        follower = next(node for node in cluster.others(leader) if node is not cluster.leader())
        data = [{"name": topic, "partition_data": [{"records": large_batch()}]}]
        request = wire.encode_request("Produce", 11, acks=-1, timeout_ms=600_000, topic_data=data)
        before = heap_bytes(leader)

        follower.pause()
        connections = [socket.create_connection(leader.external, PATIENCE_SECONDS) for _ in range(PRODUCERS)]
        frame = struct.pack(">i", len(request)) + request
        sending = [threads.submit(produce, connection, frame) for connection in connections]
        growth = peak_until_log_rests(leader, topic) - before
        note(f"           its memory grew by {growth >> 20} MB")
        assert growth < GROWTH_BYTES_MAX, f"the leader's memory grew by {growth >> 20} MB"
        answered = select.select(connections, [], [], 0)[0]
        expect(len(answered), 0, "producers that were answered or dropped while a member of the ISR hung")

        follower.resume()
        for one in sending:
            one.result()
        eventually(lambda: expect(ask.log_end(leader, topic, 0).offset, PRODUCERS * REQUESTS, "the high watermark"))
        results = [wire.receive(one, "Produce", 11).responses[0].partition_responses[0] for one in connections]
        expect({result.error_code for result in results}, {0}, "the answers to each producer's first request")
    for node in cluster.nodes:
        node.wipe()
