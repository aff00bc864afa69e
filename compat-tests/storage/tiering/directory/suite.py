"""Tiered topics on file://."""

import contextlib

import wire
from history import MIB, OUTAGES, READS, TOPIC, History, check_from_cold, librdkafka_reads_what_was_committed, new_directory
from verdicts import Shared, check_each, detects, expect, finish, main, pattern, wait_until


class Directory:
    def __init__(self) -> None:
        self.path = new_directory()
        self.settings = {"ottla.remote.url": f"file://{self.path}"}

    @contextlib.contextmanager
    def outage(self):
        aside = self.path.rename(self.path.with_suffix(".away"))
        try:
            yield
        finally:
            aside.rename(self.path)


def a_new_replica_copies_only_the_tail_and_serves_everything() -> None:
    with History(Directory(), "--brokers=2") as history:
        # From now on nothing is evicted, so the new replica keeps all that it copies.
        history.broker.tool("configs", "--alter", "--topic", TOPIC, "--delete-config", "local.retention.bytes")
        topics = [{"name": TOPIC, "partitions": [{"replicas": [2]}]}]
        response = wire.call(history.broker.addresses[0], "AlterPartitionReassignments", 0, topics=topics)
        expect(response.responses[0].partitions[0].error_code, 0, "the reassignment's error")
        wait_until(lambda: history.local_bytes("node-1") == 0, "the old replica is gone")
        assert 0 < history.local_bytes("node-2") <= 2 * MIB, f"it has copied {history.local_bytes('node-2')} bytes"
        librdkafka_reads_what_was_committed(history)


def lose_the_first_record() -> None:
    with History(Directory()) as history:
        topics = [{"name": TOPIC, "partitions": [{"offset": history.committed[1][0]}]}]
        wire.call(history.broker.addresses[0], "DeleteRecords", 2, topics=topics, timeout_ms=10_000)
        librdkafka_reads_what_was_committed(history)


if pattern() == "--self-check":
    main({}, {"a lost record": detects(lose_the_first_record, "the records differ")})
with Shared(History, Directory()) as shared:
    check_from_cold(READS + OUTAGES, shared)
check_each([a_new_replica_copies_only_the_tail_and_serves_everything])
finish()
