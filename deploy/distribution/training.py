"""training.py BINARY COUNTS FLEET: puts everyday load on a binary, which leaves its counts in that folder.

FLEET is the program of `benches/fleet`.

The compiler optimizes for size what does not run here. It takes the most frequent code for hot, so
most requests are small: the loops over large ones would outweigh the path around them.
"""

import json
import os
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer

Settings = dict[str, str | int]

TIMEOUT_S = 120
# An idle broker has run its frequent timers by then.
IDLE_S = 6
ONE_RECORD: Settings = {"batch.num.messages": 1, "linger.ms": 0, "max.in.flight": 1}
LIKE_JAVA: Settings = {"batch.size": 16_384, "enable.idempotence": True}
SECURITY = ["--sasl=admin:training", "--tls=auto", "--set=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"]


@dataclass(frozen=True)
class Load:
    topic: str
    records: int
    record_bytes: int
    settings: Settings
    has_keys: bool = False


LOADS = [
    Load("alone", 6_000, 100, ONE_RECORD),
    Load("pipelined", 3_000, 100, {**ONE_RECORD, "max.in.flight": 5, "enable.idempotence": True}, has_keys=True),
    Load("small", 60_000, 100, LIKE_JAVA),
    Load("medium", 20_000, 1_000, LIKE_JAVA),
    Load("large", 1_000, 20_000, {}, has_keys=True),
    Load("lz4", 30_000, 100, {"batch.size": 2_000, "compression.type": "lz4"}),
    *(Load(codec, 10_000, 100, {"batch.size": 2_000, "compression.type": codec}) for codec in ("gzip", "snappy", "zstd")),
    Load("transactions", 2_000, 100, {"transactional.id": "training", "linger.ms": 0}, has_keys=True),
]
# These are the production loads of `benches/versus` at lower rates, as the partitions of each topic and the fleet's options.
FLEETS = {
    "crowd": (100, ["-producers=200", "-consumers=10", "-rate=1000"]),
    "wide": (500, ["-rate=200"]),
    "sessionless": (50, ["-rate=50", "-sessions=false"]),
    "bulk": (2, ["-rate=1000", "-size=10000", "-linger-ms=5"]),
}


@contextmanager
def broker(binary: str, counts: str, *arguments: str) -> Iterator[dict[str, str]]:
    """Yields the ready line. Without the caller's variables, it uses no directory or address of theirs."""
    environment = {"LLVM_PROFILE_FILE": counts, "OTTLA_LOG_FILTER": "warn"}
    command = [binary, "--port=0", "--http-port=0", "--set=group.initial.rebalance.delay.ms=0", *arguments]
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout
            yield json.loads(process.stdout.readline().removeprefix("ottla ready "))
        finally:
            process.terminate()
    if process.returncode != 0:
        sys.exit(f"error: the broker ended with {process.returncode}")


def check(error: KafkaError | None, *_: object) -> None:
    if error:
        raise KafkaException(error)


def produce(client: Settings, load: Load) -> None:
    producer = Producer({**client, **load.settings, "on_delivery": check, "delivery.report.only.error": True})
    is_transactional = "transactional.id" in load.settings
    if is_transactional:
        producer.init_transactions(TIMEOUT_S)
    for first in range(0, load.records, 10):
        if is_transactional:
            producer.begin_transaction()
        for number in range(first, first + 10):
            value = json.dumps({"id": number, "check": hex(number**7)}).ljust(load.record_bytes)
            key, headers = (str(number), {"trace": "1"} if number % 2 else None) if load.has_keys else (None, None)
            producer.produce(load.topic, value, key, headers=headers)
        if is_transactional:
            producer.commit_transaction(TIMEOUT_S)
    if producer.flush(TIMEOUT_S):
        sys.exit(f"error: the records of {load.topic} were not delivered")


def consume(client: Settings, load: Load, protocol: str) -> None:
    group = {"group.id": f"{load.topic}-{protocol}", "group.protocol": protocol, "auto.commit.interval.ms": 5}
    reading = {"auto.offset.reset": "earliest", "max.partition.fetch.bytes": 100_000, "fetch.wait.max.ms": 50}
    consumer = Consumer({**client, **group, **reading})
    consumer.subscribe([load.topic])
    for _ in range(load.records):
        record = consumer.poll(TIMEOUT_S)
        if record is None:
            sys.exit(f"error: the records of {load.topic} did not arrive")
        check(record.error())
    consumer.close()


def run_loads(ready: dict[str, str]) -> None:
    """Each load has a consumer at the end of the log, and then one that catches up."""
    client: Settings = {"bootstrap.servers": ready["bootstrap"], "log_level": 2}
    if path := ready.get("librdkafka_properties"):
        client |= dict(line.split("=", 1) for line in Path(path).read_text().splitlines() if not line.startswith("#"))
    with ThreadPoolExecutor() as pool:
        for load in LOADS:
            following = pool.submit(consume, client, load, "consumer")
            produce(client, load)
            following.result()
            consume(client, load, "classic")


def run_tools(binary: str, ready: dict[str, str]) -> None:
    """They use the newest versions of the requests, as Java does. Their own counts are dropped."""
    for tool in (["console-producer", "--sync"], ["console-consumer", "--from-beginning", "--max-messages=4000"]):
        command = [binary, "tools", *tool, "--topic=alone", f"--bootstrap-server={ready['bootstrap']}"]
        environment = {"LLVM_PROFILE_FILE": os.devnull}
        subprocess.run(command, input=b"record\n" * 4_000, env=environment, stdout=subprocess.DEVNULL, check=True, timeout=TIMEOUT_S)


def run_fleets(binary: str, counts: str, fleet: str, replicas: int) -> None:
    topics = [f"--topic={topic}:{partitions}:{replicas}" for topic, (partitions, _) in FLEETS.items()]
    arguments = [f"--brokers={replicas}", "--set=log.segment.bytes=20000000", *topics]
    with tempfile.TemporaryDirectory() as data, broker(binary, counts, f"--data-dir={data}", *arguments) as ready:
        for topic, (partitions, options) in FLEETS.items():
            command = [fleet, f"-brokers={ready['bootstrap']}", f"-topic={topic}", f"-partitions={partitions}", "-seconds=4", *options]
            subprocess.run(command, stdout=subprocess.DEVNULL, check=True, timeout=TIMEOUT_S)


def main(binary: str, folder: str, fleet: str) -> None:
    with tempfile.TemporaryDirectory() as data, broker(binary, f"{folder}/start.profraw", f"--data-dir={data}") as ready:
        Producer({"bootstrap.servers": ready["bootstrap"], "log_level": 2}).list_topics(timeout=TIMEOUT_S)
        time.sleep(IDLE_S)
    counts = f"{folder}/%p.profraw"
    for replicas in 1, 3:
        run_fleets(binary, counts, fleet, replicas)
    for replicas, arguments in ((1, []), (1, SECURITY), (3, ["--brokers=3"])):
        topics = [f"--topic={load.topic}:{2 * replicas}:{replicas}" for load in LOADS]
        with tempfile.TemporaryDirectory() as data:
            with broker(binary, counts, f"--data-dir={data}", "--topic=idle:500", *topics, *arguments) as ready:
                run_loads(ready)
                if not arguments:
                    run_tools(binary, ready)
            with broker(binary, counts, f"--data-dir={data}", *arguments) as ready:
                without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))
                without_proxy.open(f"http://{ready['http']}/metrics", timeout=TIMEOUT_S).read()


if __name__ == "__main__":
    main(*sys.argv[1:])
