"""Tiered storage: on a directory beside Kafka's test store, and on a store that is as slow as a cloud's."""

import os
import re
import shutil
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import brokers
import loads
import production
import wire
from rows import OTTLA_ONLY, WITH_KAFKA, Figure, Row
from slow_store import SlowStore

RECORD_BYTES = 1000
RECORDS = 1_000_000
PACE = {"log.initial.task.delay.ms": 0, "log.retention.check.interval.ms": 500, "remote.log.manager.task.interval.ms": 500}
# By default librdkafka pauses for a second whenever its queue is full.
CONSUMER = {"fetch.queue.backoff.ms": 1}
# A reader that takes both cores would slow producers with any broker.
PACED_BYTES_PER_S = 50_000_000
RESTORED_PARTITIONS = 100


def kafka_store(folder: Path) -> dict[str, object]:
    version, cache = brokers.KAFKA_VARIABLES["KAFKA_VERSION"], os.environ["OTTLA_CACHE"]
    jar = Path(cache) / f"kafka-storage-{version}-test-fixtures.jar"
    if not jar.exists():
        artifact = f"-Dartifact=org.apache.kafka:kafka-storage:{version}:jar:test-fixtures"
        subprocess.run(["mvn", "-q", "-B", "dependency:copy", artifact, f"-DoutputDirectory={cache}"], check=True)
    return {
        "remote.log.storage.system.enable": "true",
        "remote.log.storage.manager.class.name": "org.apache.kafka.server.log.remote.storage.LocalTieredStorage",
        "remote.log.storage.manager.class.path": jar,
        "remote.log.metadata.manager.listener.name": "PLAINTEXT",
        "rsm.config.dir": folder,
        **{f"rlmm.config.remote.log.metadata.topic.{key}": 1 for key in ("replication.factor", "num.partitions", "min.isr")},
    }


class History:
    """A topic that is filled before it is tiered, so that producing does not count."""

    def __init__(self, broker: Any, topic: str, partitions: int, scale: float) -> None:
        self.broker, self.topic, self.records = broker, topic, int(RECORDS * scale)
        self.size_bytes = self.records * RECORD_BYTES
        self.positions = ["-o", "0", *(f"-p{index}" for index in range(partitions))]
        broker.create_topic(topic, partitions, segment_bytes="100000000")
        loads.client(broker, "-P", topic, RECORD_BYTES, self.records, loads.PRODUCER | loads.LARGE_BATCHES | loads.SPREAD)
        os.sync()

    def configure(self, entity: str, settings: str) -> None:
        command = [brokers.Ottla.binary, "tools", "configs", f"--bootstrap-server=127.0.0.1:{self.broker.port}", "--alter"]
        subprocess.run([*command, entity, f"--add-config={settings}"], check=True, capture_output=True)

    def evict(self) -> None:
        segments = list((self.broker.work_dir / "data").glob(f"{self.topic}-*/*.log"))
        self.configure(f"--topic={self.topic}", "remote.storage.enable=true,local.retention.ms=1,file.delete.delay.ms=3600000")
        brokers.poll(lambda: not any(map(Path.exists, segments)), 0.05)

    def read(self, records: int) -> None:
        loads.client(self.broker, "-C", self.topic, RECORD_BYTES, records, CONSUMER, *self.positions)

    def costs(self, name: str) -> Iterator[Figure]:
        for step, work in ("uploading", self.evict), ("reading cold", lambda: self.read(self.records)):
            meter, start_time = loads.Meter(self.broker), time.perf_counter()
            work()
            rate = self.size_bytes / 1e6 / (time.perf_counter() - start_time)
            yield Figure(f"{name}: {step}", "CPU-s/GB", meter.broker_cpu_s() * 1e9 / self.size_bytes, rate=rate)

    def empty_cache(self) -> None:
        self.broker.stop()
        self.broker.start()
        os.sync()


def measure_directory(kind: Any, work: str, scale: float) -> Iterator[Figure]:
    broker = kind(work)
    folder = broker.work_dir.resolve() / "bucket"
    folder.mkdir()
    broker.settings |= PACE | (kafka_store(folder) if kind.family == "kafka" else {"ottla.remote.url": folder.as_uri()})
    broker.start()
    list(History(broker, "warm", 1, scale).costs("warming up"))
    yield from History(broker, "history", 1, scale).costs("directory")


def p99_ms(broker: Any, scale: float) -> float:
    fleet = production.Fleet(500, size=100, from_end=True)
    with production.running(fleet, broker, "live", production.SECONDS * scale) as process:
        return production.complete_result_of(process)["p99"]


def measure_slow_store(kind: Any, work: str, scale: float) -> Iterator[Figure]:
    broker = kind(work)
    with SlowStore(broker.work_dir) as store:
        broker.settings |= PACE | store.settings
        broker.start()
        broker.create_topic("live", 1)
        history = History(broker, "history", 1, scale)
        yield from history.costs("S3")
        history.empty_cache()
        start_time = time.perf_counter()
        command = ["kcat", "-C", "-b", f"127.0.0.1:{broker.port}", "-t", history.topic, "-p0", "-o0", "-c1"]
        subprocess.run(command, check=True, capture_output=True)
        yield Figure("S3: kcat gets its first cold record", "ms", 1e3 * (time.perf_counter() - start_time))
        history.empty_cache()
        yield Figure("S3: small records alone, p99", "ms", p99_ms(broker, scale))
        history.configure("--broker-defaults", f"remote.log.manager.fetch.max.bytes.per.second={PACED_BYTES_PER_S}")
        command = loads.command(broker, "-C", history.topic, RECORD_BYTES, history.records, CONSUMER, *history.positions)
        with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as reader:
            try:
                yield Figure("S3: small records beside cold reads of 50 MB/s, p99", "ms", p99_ms(broker, scale))
            finally:
                reader.kill()


def measure_small_broker(kind: Any, work: str, scale: float) -> Iterator[Figure]:
    broker = kind(work)
    with SlowStore(broker.work_dir) as store:
        broker.settings |= PACE | store.settings | {"ottla.memory.max.bytes": 64 << 20, "ottla.remote.cache.bytes": 32 << 20}
        broker.start()
        history = History(broker, "history", 24, scale / 2)
        yield from history.costs("S3, small broker")
        yield Figure("S3, small broker: downloaded per byte read", "B", sum(store.downloads) / history.size_bytes)
        peak_kib = re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{broker.process.pid}/status").read_text())[0]
        yield Figure("S3, small broker: peak memory", "MiB", int(peak_kib) / 1024)


def read_each_partition(broker: Any, topic: str, count: int) -> None:
    unread = set(range(count))

    def fetch() -> bool:
        topics = [{"topic": topic, "partitions": [{"partition": index, "partition_max_bytes": 1 << 20} for index in unread]}]
        response = wire.call(("127.0.0.1", broker.port), "Fetch", 11, replica_id=-1, min_bytes=1, topics=topics)
        unread.difference_update(it.partition_index for it in response.responses[0].partitions if it.records)
        return not unread

    brokers.poll(fetch)


def wait_for_change(path: Path) -> None:
    content = path.read_bytes()
    brokers.poll(lambda: path.read_bytes() != content, 0.05)


def measure_restore(kind: Any, work: str, scale: float) -> Iterator[Figure]:
    broker = kind(work)
    folder = broker.work_dir.resolve() / "bucket"
    folder.mkdir()
    settings = broker.settings | {"ottla.remote.url": folder.as_uri()}
    broker.settings = settings | PACE | {"ottla.remote.upload.interval.ms": 500}
    broker.start()
    History(broker, "history", RESTORED_PARTITIONS, scale / 10).evict()
    # The first swap may have begun before the topic was tiered.
    for _ in range(2):
        wait_for_change(folder / "cluster")
    for name, key, value in ("--open", "read.only", "true"), ("restore", "restore.generation", "1"):
        broker.kill()
        shutil.rmtree(broker.work_dir / "data")
        os.sync()
        broker.settings = settings | {f"ottla.remote.{key}": value}
        start_time = time.perf_counter()
        broker.start()
        read_each_partition(broker, "history", RESTORED_PARTITIONS)
        yield Figure(f"{name}: from exec to a record of each of {RESTORED_PARTITIONS} partitions", "s", time.perf_counter() - start_time)


ROWS = {
    "tiered-directory": Row("tiered storage on a directory", measure_directory, WITH_KAFKA, runs_max=3),
    "tiered-s3": Row("tiered storage over TLS, with 50 ms per request", measure_slow_store, OTTLA_ONLY, runs_max=3),
    "tiered-small": Row("24 tiered partitions in 64 MiB, with a cache of 32 MiB", measure_small_broker, OTTLA_ONLY, runs_max=3),
    "tiered-restore": Row("a restore and --open of 100 tiered partitions on a directory", measure_restore, OTTLA_ONLY, runs_max=3),
}
