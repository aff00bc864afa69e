"""A network namespace in which a second address leads back to the same host, but only after a delay.

Not every kernel has netem, and a proxy would hide the delay from TCP's windows. So a process takes the packets for `FAR` from a
tunnel, swaps their addresses, and puts them back. That needs root."""

import ctypes
import fcntl
import multiprocessing
import os
import select
import socket
import statistics
import struct
import subprocess
import time
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager

NEAR, FAR = "192.0.2.1", "192.0.2.2"
CLONE_NEWNET = 0x4000_0000
TUNSETIFF, TUNSETOFFLOAD = 0x400454CA, 0x400454D0
IFF_TUN, IFF_NO_PI, IFF_VNET_HDR = 0x1, 0x1000, 0x4000
TUN_F_CSUM, TUN_F_TSO4 = 1, 2
# The addresses follow ten bytes about offloading and twelve of the IP header. No checksum depends on their order.
SOURCE, DESTINATION = slice(22, 26), slice(26, 30)
LIBC = ctypes.CDLL(None, use_errno=True)


def relay(tunnel: int, delay_s: float) -> None:
    os.nice(-10)
    packets: deque[tuple[float, bytearray]] = deque()
    while True:
        if select.select([tunnel], [], [], max(0, packets[0][0] - time.monotonic()) if packets else None)[0]:
            packet = bytearray(os.read(tunnel, 1 << 17))
            packet[SOURCE], packet[DESTINATION] = packet[DESTINATION], packet[SOURCE]
            packets.append((time.monotonic() + delay_s, packet))
        while packets and packets[0][0] <= time.monotonic():
            os.write(tunnel, packets.popleft()[1])


@contextmanager
def own_network() -> Iterator[None]:
    with open("/proc/thread-self/ns/net") as home:
        if LIBC.unshare(CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), "cannot make a network namespace")
        try:
            yield
        finally:
            LIBC.setns(home.fileno(), CLONE_NEWNET)


def handshake_s() -> float:
    times = []
    with socket.create_server((NEAR, 0), backlog=64) as server:
        for _ in range(31):
            start_time = time.perf_counter()
            with socket.create_connection((FAR, server.getsockname()[1])):
                times.append(time.perf_counter() - start_time)
    return statistics.median(times)


@contextmanager
def far_loop(round_trip_s: float) -> Iterator[float]:
    """Moves this thread, and what it starts, into the namespace. A connection to `FAR` reaches a listener on `NEAR`.

    Yields the round trip as TCP's handshakes see it, with the relay's own time."""
    with own_network(), open("/dev/net/tun", "r+b", buffering=0) as tunnel:
        fcntl.ioctl(tunnel, TUNSETIFF, struct.pack("16sH22x", b"far", IFF_TUN | IFF_NO_PI | IFF_VNET_HDR))
        # With packets of 64 KiB, the relay is not what limits a connection.
        fcntl.ioctl(tunnel, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4)
        orders = ["link set lo up", "link set far txqueuelen 20000 up", f"address add {NEAR}/32 dev far"]
        orders.append(f"route add {FAR}/32 dev far congctl cubic")
        subprocess.run(["ip", "-batch", "-"], input="\n".join(orders), text=True, check=True)
        process = multiprocessing.get_context("fork").Process(target=relay, args=(tunnel.fileno(), round_trip_s / 2), daemon=True)
        process.start()
        try:
            yield handshake_s()
        finally:
            process.kill()
            process.join()
