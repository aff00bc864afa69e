"""Clients that take more than their share: before they have logged in, and under a quota."""

import re
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import keys
import shared
from plan import LAST_TESTS, test
from runner import eventually, expect, note, only_on_ottla
from server import Node

CROWD = 5000
# The first bytes of a handshake record of 16 KiB that starts a ClientHello of 60 KiB.
LONG_HELLO = bytes.fromhex("16 0301 4000 01 00f000")


def memory_kib(node: Node, field: str) -> int:
    return int(re.search(rf"{field}:\s*(\d+)", Path(f"/proc/{node.process.pid}/status").read_text())[1])


def new_node(name: str) -> Node:
    node = Node(name)
    node.listen("SASL", "SASL_PLAINTEXT", ("PLAIN", "OAUTHBEARER"))
    node.listen("SASL_TLS", "SASL_SSL", ("OAUTHBEARER",), shared.key_store(keys.broker().pkcs12))
    return node.start()


def add_crowd(
    number: int, what: str, listener: str, first_bytes: bytes, size: int = CROWD, drips: int = 0, kib_each: int = 32
):
    """Kafka reserves a frame's stated size at once, and would run out of memory."""

    @test(f"crowd: {size} connections that {what}", LAST_TESTS)
    @only_on_ottla
    def _():
        with new_node(f"crowd-{number}") as node:
            (neighbour := node.user("alice", "SASL_TLS", keys.trust())).create_topic("neighbour")
            idle, crowd = memory_kib(node, "VmRSS"), []

            def send(connection, data: bytes) -> None:
                try:
                    connection.socket.sendall(data)
                except ConnectionError:
                    pass  # The node may drop those who have not logged in.

            def check_neighbours() -> None:
                for connection in (neighbour, node.user("bob"), node.user("bob", "SASL_TLS", keys.trust())):
                    expect(connection.produce("neighbour").code, 0, "a neighbour's Produce")

            while len(crowd) < size:
                crowd.append(node.connect(listener))
                send(crowd[-1], first_bytes)
                # A new login waits for its turn, so the queue of the listener never overflows.
                if len(crowd) % 40 == 0:
                    check_neighbours()
            for _ in range(drips):
                for connection in crowd:
                    send(connection, b"\0")
                check_neighbours()
            growth = memory_kib(node, "VmHWM") - idle
            note(f"{growth / 1024:5.1f} MiB for {size} connections that {what}")
            assert growth < size * kib_each, f"the node has grown by {growth} KiB"


LONGEST_FRAME = (524_288).to_bytes(4, "big")
add_crowd(1, "say nothing", "SASL", b"")
add_crowd(2, "never start TLS", "SASL_TLS", b"")
add_crowd(3, "drip the longest first frame", "SASL", LONGEST_FRAME, drips=10)
add_crowd(4, "drip a long ClientHello", "SASL_TLS", LONG_HELLO, drips=10)
add_crowd(
    5,
    "send all but the end of the longest first frame",
    "SASL",
    LONGEST_FRAME + bytes(524_000),
    size=1000,
    kib_each=128,
)


@test("quotas: a greedy client is held to its rate, and a modest one is never throttled", LAST_TESTS)
def _():
    rate, size, seconds, connections = 200_000, 20_000, 20, 4
    with new_node("greedy") as node:
        (admin := node.admin()).create_topic("shared")
        admin.set_quota({"user": None}, "producer_byte_rate", rate)
        eventually(
            lambda: expect(
                node.user("probe").produce("shared", 900_000).throttle_time_ms > 0, True, "the quota applies"
            )
        )
        began, written = time.monotonic(), []

        def flood() -> None:
            # It ignores the delays that it is told.
            greedy = node.user("greedy")
            while time.monotonic() < began + seconds:
                written.append(size * (greedy.produce("shared", size).code == 0))

        pool = ThreadPoolExecutor(connections)
        floods = [pool.submit(flood) for _ in range(connections)]
        modest, longest = node.user("modest"), 0.0
        while not all(future.done() for future in floods):
            sent = time.monotonic()
            expect(
                vars(modest.produce("shared", 1000)), {"code": 0, "throttle_time_ms": 0}, "the modest client's answer"
            )
            longest = max(longest, time.monotonic() - sent)
            time.sleep(0.02)
        for future in floods:
            future.result()
        elapsed = time.monotonic() - began
        note(f"the greedy client wrote {sum(written) / elapsed:.0f} B/s at a quota of {rate}")
        note(f"the modest client waited {longest * 1000:.0f} ms at most")
        # The rate forgets a burst after eleven seconds, and then allows the next.
        allowed = (elapsed // 11 + 1) * (11 * rate + connections * size) * 1.2
        assert 0 < sum(written) <= allowed, f"{sum(written)} bytes in {elapsed:.0f} s"
