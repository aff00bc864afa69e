"""A member whose responses are late still gets its records, with the defaults of production and of `--test`."""

import contextlib
import itertools
import logging.handlers
import os
import queue
import socket
import subprocess
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from confluent_kafka import Consumer, ShareConsumer
from local_broker import Broker, binary
from programs import KafkaTools
from verdicts import PATIENCE_SECONDS, Shared, check, expect, finish, wait_until


class Link(contextlib.ExitStack):
    """A broker with one record, behind a proxy that holds each response for `delay_seconds`."""

    def __init__(self, arguments, delay_seconds):
        super().__init__()
        self.delay_seconds = 0
        server = self.enter_context(socket.create_server(("127.0.0.1", 0)))
        self.address = f"127.0.0.1:{server.getsockname()[1]}"
        # A port that is bound, but does not listen, is kept from others and free for the broker.
        reservation = self.enter_context(socket.socket())
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reservation.bind(("127.0.0.1", 0))
        self.target = reservation.getsockname()
        self.spawn(self.accept, server)
        self.enter_context(Broker(*arguments, f"--port={self.target[1]}", f"--set=advertised.listeners=PLAINTEXT://{self.address}"))
        self.tool("console-producer", "--topic", "orders", "--sync")
        self.tool("configs", "--alter", "--group", "far", "--add-config", "share.auto.offset.reset=earliest")
        self.delay_seconds = delay_seconds

    def tool(self, name, *arguments):
        command = [binary(), "tools", name, "--bootstrap-server", self.address, *arguments]
        subprocess.run(command, input=b"tea\n", stdout=subprocess.DEVNULL, check=True)

    @staticmethod
    def spawn(work, *arguments):
        def run():
            with contextlib.suppress(OSError):
                work(*arguments)

        threading.Thread(target=run, daemon=True).start()

    def accept(self, server):
        while True:
            client, _ = server.accept()
            broker = socket.create_connection(self.target)
            self.spawn(self.receive, client, broker, 0)
            self.spawn(self.receive, broker, client, self.delay_seconds)

    def receive(self, source, sink, delay_seconds):
        chunks = queue.SimpleQueue()
        self.spawn(self.send, chunks, sink)
        try:
            while chunk := source.recv(1 << 16):
                chunks.put((time.monotonic() + delay_seconds, chunk))
        finally:
            chunks.put(None)

    @staticmethod
    def send(chunks, sink):
        for due, chunk in iter(chunks.get, None):
            time.sleep(max(0, due - time.monotonic()))
            sink.sendall(chunk)
        sink.shutdown(socket.SHUT_WR)


def read_with_librdkafka(link, protocol):
    logger, log = logging.Logger("client"), logging.handlers.BufferingHandler(10_000)
    logger.addHandler(log)
    settings = {"bootstrap.servers": link.address, "group.id": "far", "logger": logger}
    if protocol != "share":
        settings |= {"group.protocol": protocol, "auto.offset.reset": "earliest"}
    with contextlib.closing((ShareConsumer if protocol == "share" else Consumer)(settings)) as consumer:
        consumer.subscribe(["orders"])
        records = wait_until(lambda: consumer.poll(0.2) if protocol == "share" else consumer.consume(1, 0.2), "a record comes")
        expect([record.value() for record in records], [b"tea"])
        expect([line.getMessage() for line in log.buffer if "Timed out" in line.getMessage()], [], "timeouts")


def read_with_java(link, protocol, java):
    tool = ["console-consumer", "--from-beginning", "--command-property", f"group.protocol={protocol}"]
    place = ["--bootstrap-server", link.address, "--topic", "orders", "--group", "far", "--max-messages", "1"]
    outcome = java.start((["console-share-consumer"] if protocol == "share" else tool) + place, b"").wait()
    assert "tea" in outcome.stdout.split(), outcome


def read_with_program(*command):
    assert "tea" in subprocess.check_output(command, text=True, timeout=3 * PATIENCE_SECONDS).split()


def read_with_franz_go(link, protocol):
    read_with_program(os.environ["GO_MEMBER"], link.address, protocol)


def read_with_streams(link):
    libs = "{OTTLA_CACHE}/streams-{KAFKA_STREAMS}/libs/*".format(**os.environ)
    state = link.enter_context(tempfile.TemporaryDirectory())
    read_with_program("java", "-XX:TieredStopAtLevel=1", "-cp", libs, Path(__file__).with_name("Application.java"), link.address, state)


def check_member(mode, delay_ms, read, *arguments):
    with Link(["--test"] if mode == "test" else [], delay_ms / 1000) as link:
        read(link, *arguments)


with Shared(lambda: contextlib.closing(KafkaTools())) as java, ThreadPoolExecutor(8) as pool:
    for mode, delay_ms in itertools.product(["production", "test"], [300, 1200]):
        pool.submit(check, f"{mode}/{delay_ms}-ms/streams/java", check_member, mode, delay_ms, read_with_streams)
        for protocol in "classic", "consumer", "share":
            name = f"{mode}/{delay_ms}-ms/{protocol}"
            pool.submit(check, f"{name}/librdkafka", check_member, mode, delay_ms, read_with_librdkafka, protocol)
            pool.submit(check, f"{name}/java", check_member, mode, delay_ms, read_with_java, protocol, java)
            pool.submit(check, f"{name}/franz-go", check_member, mode, delay_ms, read_with_franz_go, protocol)
finish()
