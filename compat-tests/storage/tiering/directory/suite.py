"""Tiered topics and backups on file://."""

import contextlib
import re

import wire
from backup import AUTHORIZER, BACKUPS, GENERATION, SETTINGS, Backup, open_bucket
from commits import COMMITS
from history import (
    MIB,
    OUTAGES,
    PACE,
    READS,
    TOPIC,
    History,
    check_from_cold,
    expect_refusal,
    librdkafka_reads_what_was_committed,
    new_directory,
    options,
)
from local_broker import Broker
from mistakes import MISTAKES
from verdicts import Shared, check, check_each, detects, eventually, expect, finish, main, pattern, wait_until


class Directory:
    def __init__(self) -> None:
        self.path = new_directory()
        self.settings = self.reader_settings = {"ottla.remote.url": f"file://{self.path}"}

    @contextlib.contextmanager
    def outage(self, folder: str = ""):
        aside = (self.path / folder).rename(self.path.with_suffix(".away"))
        try:
            yield
        finally:
            aside.rename(self.path / folder)

    def objects(self) -> dict:
        """A running node may rename or delete a file that has just been listed."""
        return eventually(lambda: {path: path.read_bytes() for path in self.path.rglob("*") if path.is_file()})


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


def groups_work_on_a_bucket_that_has_none() -> None:
    store = Directory()
    with Broker(f"--data-dir={new_directory()}", f"--set=ottla.remote.url=file://{store.path}"):
        wait_until((store.path / "cluster").exists, "the cluster has taken the bucket")
    with open_bucket(store) as broker:
        wait_until(lambda: wire.call(broker.addresses[0], "FindCoordinator", 3, key="new").error_code == 0, "a group has a coordinator")


def expect_no_restore(backup: Backup, settings: dict, advice: str) -> None:
    objects = backup.store.objects()
    expect_refusal(backup.store.settings | {GENERATION: backup.generation} | settings, advice)
    assert backup.store.objects() == objects, "the bucket has changed"


def acls_need_an_authorizer(backup: Backup) -> None:
    expect_no_restore(backup, {}, "set authorizer.class.name")


def only_a_restore_needs_the_secrets(backup: Backup) -> None:
    with backup.store.outage("secrets"):
        expect_no_restore(backup, AUTHORIZER, "secrets/")
        open_bucket(backup.store).close()


def a_test_does_not_restore(backup: Backup) -> None:
    expect_no_restore(backup, AUTHORIZER | {"ottla.test": "true"}, "`--test` does not restore")


def only_their_owner_reads_the_secrets(backup: Backup) -> None:
    expect({path.stat().st_mode & 0o077 for path in (backup.store.path / "secrets").iterdir()}, {0})


def the_console_of_an_opened_bucket_is_read_only(backup: Backup) -> None:
    with open_bucket(backup.store) as broker:
        assert ">read-only<" in broker.request("GET", "").text


def a_mistyped_directory_is_not_waited_for() -> None:
    expect_refusal({"ottla.remote.url": f"file://{new_directory()}/none", "ottla.remote.read.only": "true"}, "does not exist")


def records_are_uploaded_while_the_metadata_cannot_be() -> None:
    store = Directory()
    with Broker(*options(PACE | SETTINGS | store.settings)) as broker:
        wait_until((store.path / "cluster").exists, "the bucket is taken")
        (store.path / "secrets").touch()
        broker.tool("configs", "--alter", "--user=alice", "--add-config=SCRAM-SHA-256=[password=secret]")
        wait_until(lambda: re.search("metadata_errors_total [1-9]", broker.request("GET", "metrics").text), "the failure is counted")
        broker.tool("console-producer", "--topic=plain", input="a record")
        wait_until(lambda: list(store.path.glob("topics/*/0/*.chunk")), "the record is uploaded")


def the_console_names_a_partition_that_waits_for_a_lost_chunk() -> None:
    store = Directory()
    with Broker(*options(PACE | SETTINGS | store.settings), "--topic=plain") as broker:
        broker.tool("console-producer", "--topic=plain", input="a record")
        wait_until(lambda: re.search("remotelogsizebytes [1-9]", broker.request("GET", "metrics").text), "the record is uploaded")
        wait_until(lambda: has_topic(store, "plain"), "the topic is uploaded")
    for chunk in store.path.glob("topics/*/0/*.chunk"):
        # A restore that finds it missing would be refused.
        chunk.write_bytes(b"")
    with Broker(*options(PACE | store.settings | {GENERATION: 1})) as broker:
        wait_until(lambda: "before it serves 1 partition" in broker.request("GET", "").text, "the console warns")


def has_topic(store: Directory, topic: str) -> bool:
    with open_bucket(store) as broker:
        return topic in broker.tool("topics", "--list")


def a_restore_needs_the_present_generation(backup: Backup) -> None:
    backup.restore().close()
    for generation in backup.generation - 1, backup.generation + 1:
        expect_no_restore(backup, AUTHORIZER | {GENERATION: generation}, f"{GENERATION}={backup.generation}")


def lose_the_first_record() -> None:
    with History(Directory()) as history:
        topics = [{"name": TOPIC, "partitions": [{"offset": history.committed[1][0]}]}]
        wire.call(history.broker.addresses[0], "DeleteRecords", 2, topics=topics, timeout_ms=10_000)
        librdkafka_reads_what_was_committed(history)


if pattern() == "--self-check":
    main({}, {"a lost record": detects(lose_the_first_record, "the records differ")})
with Shared(History, Directory()) as shared:
    check_from_cold(READS + OUTAGES, shared)
check_each([a_new_replica_copies_only_the_tail_and_serves_everything, groups_work_on_a_bucket_that_has_none])
check_each([a_mistyped_directory_is_not_waited_for, records_are_uploaded_while_the_metadata_cannot_be])
check_each([the_console_names_a_partition_that_waits_for_a_lost_chunk])
for test in COMMITS + MISTAKES:
    check(test.__name__, test, Directory())
guards = [a_test_does_not_restore, only_their_owner_reads_the_secrets, the_console_of_an_opened_bucket_is_read_only]
refusals = [acls_need_an_authorizer, only_a_restore_needs_the_secrets, a_restore_needs_the_present_generation]
check_each(BACKUPS + guards + refusals, Shared(Backup, Directory()), prefix="backup/")
finish()
