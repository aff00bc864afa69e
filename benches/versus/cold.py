"""End-to-end latency while another consumer reads data that is not in the page cache."""

import os
import threading
from typing import Any

import loads
from rows import WITH_KAFKA, Row

RECORDS, SIZE = 2_000_000, 1000
TIMED_RECORDS = 6_000
# A read counts as cold only if at least this share of it came from disk.
DISK_SHARE_MIN = 0.5


def fill(broker: Any, topic: str, records: int) -> None:
    loads.client(broker, "-P", topic, SIZE, records, {**loads.PRODUCER, "batch.size": 100_000})
    os.sync()


def run(broker, scale, run_id):
    """Measures p99 alone, next to a consumer of cached data, and next to a consumer of cold data."""
    topic, records = f"stored-{run_id}", max(100_000, int(RECORDS * scale))
    broker.create_topic(topic, 1)
    fill(broker, topic, records)
    for name, reader in (
        ("alone", None),
        ("beside a consumer of cached data", Reader(broker, topic, records, False)),
        ("beside a consumer of cold data", Reader(broker, topic, records, True)),
    ):
        if reader:
            reader.start()
        p50, p99, others = loads.end_to_end(
            broker, f"hot-{run_id}", max(1000, int(TIMED_RECORDS * scale))
        )
        rate = reader.stop() if reader else None
        yield loads.Figure(
            f"end to end at {loads.LATENCY_RATE}/s {name}, p99", "µs", p99, rate, others
        )
    broker.delete_topic(topic)


class Reader(threading.Thread):
    """Reads the topic repeatedly until stopped. If `cold`, evicts it from the page cache before
    each pass."""

    def __init__(self, broker, topic, records, cold):
        super().__init__(daemon=True)
        self.broker, self.topic, self.records, self.cold = broker, topic, records, cold
        self.stopped, self.rates, self.failure = threading.Event(), [], None

    def run(self):
        try:
            while not self.stopped.is_set():
                self.read()
        except Exception as failure:  # re-raised by stop()
            self.failure = failure

    def read(self):
        if self.cold:
            self.evict_from_page_cache()
        before = self.broker.bytes_from_disk()
        output = loads.client(
            self.broker, "-C", self.topic, SIZE, self.records, {}, "-p", "0", "-o", "beginning"
        )
        share = (self.broker.bytes_from_disk() - before) / (self.records * SIZE)
        if self.cold and share < DISK_SHARE_MIN:
            raise RuntimeError(f"only {share:.0%} of the cold data came from the disk")
        self.rates.append(loads.records_per_s(output) * SIZE / 1e6)

    def evict_from_page_cache(self):
        for path in self.broker.segment_files(self.topic):
            with open(path, "rb") as file:
                os.fsync(file.fileno())
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def stop(self):
        """Waits for the current pass and returns the mean MB/s."""
        self.stopped.set()
        self.join(300)
        if self.failure:
            raise self.failure
        return sum(self.rates) / len(self.rates)


# The null broker has no second topic.
ROWS = {"cold": Row("end-to-end latency beside a consumer of cold data", run, WITH_KAFKA, "node", 3)}
