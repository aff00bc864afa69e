"""Operators' mistakes and lost objects, which restore points and `ottla tools bucket` deal with."""

import re
import shutil
import subprocess
from datetime import UTC, datetime

import wire
from backup import GENERATION, SETTINGS, client_settings, new_consumer
from confluent_kafka import OFFSET_BEGINNING, KafkaError, Producer, TopicPartition
from history import PACE, expect_refusal, new_directory, options
from local_broker import Broker, binary
from verdicts import PATIENCE_SECONDS, eventually, expect, wait_until

POINT, SKIP = "ottla.remote.restore.point", "ottla.remote.skip.lost.records"
TIERED = ["remote.storage.enable=true", "local.retention.bytes=1", "segment.ms=1"]
VALUES = ["first-record", "second-record", "third-record"]


def bucket(store, action: str, *arguments: str, code: int = 0) -> str:
    command = [binary(), "tools", "bucket", action, *options(store.settings), *arguments]
    result = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_SECONDS, check=False)
    expect(result.returncode, code, result.stdout + result.stderr)
    return result.stdout + (result.stderr if code else "")


def start(store, *arguments: str, data=None) -> Broker:
    return Broker(f"--data-dir={data or new_directory()}", *options(PACE | SETTINGS | store.settings), *arguments)


def open_at(store, *arguments: str) -> Broker:
    return Broker(f"--open={store.settings['ottla.remote.url']}", *options(PACE), *arguments)


def refusal(*arguments: str) -> str:
    command = [binary(), "--port=0", "--http-port=0", *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_SECONDS, check=False).stderr


def write(broker, index: int, value: str) -> None:
    producer = Producer(client_settings(broker))
    producer.produce("orders", value, partition=index)
    expect(producer.flush(PATIENCE_SECONDS), 0, "unsent records")


def read(broker, topic: str, index: int = 0) -> list[str]:
    values = []
    with new_consumer(broker, {"enable.partition.eof": True}) as consumer:
        consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING)])
        while (message := wait_until(lambda: consumer.consume(1, 1), "the topic has ended")[0]).error() != KafkaError._PARTITION_EOF:
            values.append(message.value().decode())
    return values


def points(store, topic: str) -> list[list[str]]:
    """Each row has a restore point, a start and an end."""
    return [line.split()[1:4] for line in bucket(store, "list", f"--topic={topic}").splitlines()[1:]]


def fill(broker, store, topic: str, *configs: str) -> None:
    """With `segment.ms=1`, each value gets a chunk of its own."""
    broker.tool("topics", "--create", f"--topic={topic}", *(f"--config={it}" for it in configs))
    for count, value in enumerate(VALUES, 1):
        broker.tool("console-producer", f"--topic={topic}", input=value)
        eventually(lambda count=count: expect(points(store, topic)[-1][2], str(count), "the bucket's end"))


def delete_records(broker, store, topic: str) -> None:
    topics = [{"name": topic, "partitions": [{"offset": len(VALUES)}]}]
    wire.call(broker.addresses[0], "DeleteRecords", 2, topics=topics, timeout_ms=10_000)
    wait_until(lambda: points(store, topic)[-1][1] == str(len(VALUES)), "the bucket has heard of the deletion")


def delete_topic(broker, store, topic: str) -> str:
    broker.tool("topics", "--delete", f"--topic={topic}")
    return wait_until(lambda: re.search(rf"^{topic} .* last at (\S+)", bucket(store, "list"), re.MULTILINE), "it is listed as deleted")[1]


def objects_with(store, value: str) -> list:
    return [path for path, content in store.objects().items() if value.encode() in content]


def deleted_records_and_topics_are_restored_with_the_newest_users(store) -> None:
    with start(store) as broker:
        broker.tool("configs", "--alter", "--user=former", "--add-config=SCRAM-SHA-256=[password=secret]")
        fill(broker, store, "gone", *TIERED)
        fill(broker, store, "emptied")
        delete_records(broker, store, "emptied")
        broker.tool("configs", "--alter", "--user=former", "--delete-config=SCRAM-SHA-256")
        last_moment = delete_topic(broker, store, "gone")
        wait_until(lambda: re.search(r'point_bytes\{topic="emptied"\} [1-9]', broker.request("GET", "metrics").text), "the cost shows")
    [[before, *offsets], _] = points(store, "emptied")
    expect(offsets, ["0", str(len(VALUES))])
    with open_at(store, f"--set={POINT}={last_moment}") as opened:
        expect([read(opened, "gone"), read(opened, "emptied")], [VALUES, []])
    for generation, access in (1, "newest"), (2, "point"):
        with start(store, *options({GENERATION: generation, POINT: before, "ottla.remote.restore.access": access})) as broker:
            expect([read(broker, "gone"), read(broker, "emptied")], [VALUES, VALUES])
            expect("former" in broker.tool("configs", "--describe", "--entity-type=users"), access == "point", "the user is back")


def a_trial_on_a_copy_leaves_the_original_alone(store) -> None:
    copy = type(store)()
    with start(store) as broker:
        fill(broker, store, "orders", *TIERED)
        advice = bucket(store, "copy", f"--to={copy.settings['ottla.remote.url']}")
        generation = re.search(rf"{GENERATION}=(\d+)", advice)[1]
        expect_refusal(store.settings | {GENERATION: generation}, "in generation 1")
        with start(copy, f"--set={GENERATION}={generation}") as trial:
            expect(read(trial, "orders"), VALUES)
            delete_records(trial, copy, "orders")
        assert "not empty" in bucket(store, "copy", f"--to={copy.settings['ottla.remote.url']}", code=1)
        broker.tool("console-producer", "--topic=orders", input="more")
        wait_until(lambda: points(store, "orders") == [["newest", "0", "4"]], "the original goes on uploading")


def a_purge_deletes_only_what_is_deleted_and_only_when_told(store) -> None:
    with start(store) as broker:
        fill(broker, store, "orders")
    with start(store, f"--set={GENERATION}=1", "--set=ottla.remote.points.retention.ms=0") as broker:
        delete_records(broker, store, "orders")
        assert "Nothing was changed" in bucket(store, "purge", "--generation=1")
        bucket(store, "verify", "--at=generation-1", "--read")
        bucket(store, "purge", "--generation=1", "--execute")
        expect(objects_with(store, VALUES[0]), [], "objects with a deleted record")
    with start(store, f"--set={GENERATION}=2") as broker:
        fill(broker, store, "secrets")
        bucket(store, "purge", "--topic=secrets", "--execute")
        bucket(store, "verify", "--read")
        delete_topic(broker, store, "secrets")
        assert objects_with(store, VALUES[0]), "the deleted topic has left the bucket by itself"
        bucket(store, "purge", "--topic=secrets", "--execute")
        expect(objects_with(store, VALUES[0]), [], "objects of a purged topic")


def lost_objects_are_named_and_skipped_only_by_the_setting(store) -> None:
    with start(store) as broker:
        fill(broker, store, "headless")
        [folder] = {path.parent for path in objects_with(store, VALUES[0])}
        fill(broker, store, "tiered", *TIERED)
        fill(broker, store, "plain", "segment.ms=1")
    (folder / "manifest").unlink()
    for path in objects_with(store, VALUES[1]):
        path.write_bytes(path.read_bytes().replace(b"second", b"SECOND"))
    assert "1 have lost" in bucket(store, "verify", code=1)
    report = bucket(store, "verify", "--read", code=1)
    assert "tiered-0 has lost offsets 1 to 1" in report and "3 have lost" in report, report
    objects = store.objects()
    expect_refusal(store.settings | {GENERATION: 1}, f"{SKIP}=true")
    assert store.objects() == objects, "the bucket has changed"
    expected = {"headless": [], "tiered": VALUES[::2], "plain": VALUES[::2]}
    for begin, arguments in (open_at, []), (start, [f"--set={GENERATION}=1"]):
        with begin(store, f"--set={SKIP}=true", *arguments) as broker:
            expect({topic: read(broker, topic) for topic in expected}, expected)
    assert list(folder.glob("*.chunk")), "the chunks of the lost manifest were deleted"


def a_tiered_log_goes_on_after_the_records_that_an_older_bucket_lacks(store) -> None:
    data, older = new_directory(), new_directory()
    with start(store, data=data) as broker:
        fill(broker, store, "orders", *TIERED)
    shutil.copytree(store.path, older, dirs_exist_ok=True)
    with start(store, data=data) as broker:
        broker.tool("console-producer", "--topic=orders", input="evicted")
        broker.tool("configs", "--alter", "--topic=orders", "--add-config=local.retention.ms=1")
        wait_until(lambda: [int(it.stem) for it in data.glob("orders-0/*.log")] == [4], "all records are evicted")
    shutil.rmtree(store.path)
    shutil.copytree(older, store.path)
    with start(store, *options({GENERATION: 1, SKIP: "true"}), data=data) as broker:
        broker.tool("console-producer", "--topic=orders", input="more")
        wait_until(lambda: points(store, "orders")[-1][2] == "5", "the uploads go on")
        expect(read(broker, "orders"), [*VALUES, "more"])


def a_restore_is_undone_on_empty_disks_whatever_it_knew_of_the_topics(store) -> None:
    with start(store) as broker:
        fill(broker, store, "emptied")
        delete_records(broker, store, "emptied")
        fill(broker, store, "later")
        broker.tool("topics", "--create", "--topic=unused")
    [[before, *_], _], data = points(store, "emptied"), new_directory()
    with start(store, *options({GENERATION: 1, POINT: before}), data=data) as broker:
        broker.tool("console-producer", "--topic=emptied", input="a mistake")
    undo = {GENERATION: 2, POINT: "generation-1"}
    assert "needs empty ones" in refusal(f"--data-dir={data}", *options(store.settings | undo))
    with start(store, *options(undo)) as broker:
        expect([read(broker, "emptied"), read(broker, "later")], [[], VALUES])
        delete_records(broker, store, "later")
        broker.tool("console-producer", "--topic=unused", input="a mistake")
    bucket(store, "purge", "--generation=generation-2", "--execute")
    with start(store, *options(undo | {GENERATION: 3})) as broker:
        expect([read(broker, "unused"), read(broker, "later")], [[], VALUES])


def a_restore_to_a_time_has_the_partitions_of_then_and_lists_only_whole_states(store) -> None:
    with start(store) as broker:
        fill(broker, store, "orders")
        delete_records(broker, store, "orders")
        broker.tool("topics", "--alter", "--topic=orders", "--partitions=4")
        write(broker, 2, "lost")
        fill(broker, store, "later")
    before = points(store, "orders")[0][0]
    with start(store, *options({GENERATION: 1, POINT: before})) as broker:
        assert "PartitionCount: 1" in broker.tool("topics", "--describe", "--topic=orders")
    last_moment = re.search(r"^later .* last at (\S+)", bucket(store, "list"), re.MULTILINE)[1]
    data = new_directory()
    with open_at(store, f"--set={POINT}={last_moment}", f"--data-dir={data}") as opened:
        expect([read(opened, "later"), read(opened, "orders"), read(opened, "orders", 2)], [VALUES, [], ["lost"]])
    assert "another ottla.remote.restore.point" in refusal(f"--open={store.settings['ottla.remote.url']}", f"--data-dir={data}")
    assert ["generation-1", "0", "1"] in points(store, "orders"), points(store, "orders")
    with start(store, f"--set={GENERATION}=2") as broker:
        broker.tool("topics", "--alter", "--topic=orders", "--partitions=3")
        write(broker, 2, "new")
    with open_at(store) as opened:
        expect(read(opened, "orders", 2), ["new"])


def a_partition_that_is_added_again_after_a_restore_takes_no_records_of_older_disks(store) -> None:
    def grow(broker, values: list[str]) -> None:
        broker.tool("topics", "--alter", "--topic=orders", "--partitions=2")
        for value in values:
            write(broker, 1, value)

    with start(store) as broker:
        fill(broker, store, "orders")
    disks, opened_disks = new_directory(), new_directory()
    with start(store, f"--set={GENERATION}=1", data=disks) as broker:
        before = datetime.now(UTC).isoformat(timespec="milliseconds")
        grow(broker, ["old"])
    with open_at(store, f"--data-dir={opened_disks}") as broker:
        expect(read(broker, "orders", 1), ["old"])
    with start(store, *options({GENERATION: 2, POINT: before})) as broker:
        grow(broker, ["new", "newer"])
    assert "before a restore" in refusal(f"--open={store.settings['ottla.remote.url']}", f"--data-dir={opened_disks}")
    with start(store, *options({GENERATION: 3, "ottla.remote.restore.discard.local.records": "true"}), data=disks) as broker:
        expect(read(broker, "orders", 1), ["new", "newer"])


def lag_seconds(broker) -> int:
    return int(re.search(r"^ottla_remote_lag_seconds (\d+)", broker.request("GET", "metrics").text, re.MULTILINE)[1])


def the_lag_outlasts_a_restart_and_a_new_bucket_ends_it(store) -> None:
    data = new_directory()
    with start(store, data=data) as broker:
        fill(broker, store, "orders")
        # Deleting file by file would race with the node's uploads.
        store.path.rename(new_directory() / "lost")
        broker.tool("console-producer", "--topic=orders", input="more")
        wait_until(lambda: lag_seconds(broker) >= 3, "the lag grows")
        broker.kill()
    store.path.mkdir()
    with start(store, data=data) as broker:
        first_lag = wait_until(lambda: lag_seconds(broker), "the lag is measured")
        assert first_lag >= 3, f"the lag begins anew, at {first_lag} s"
        advice = wait_until(lambda: re.search(r"ottla\.remote\.replace\.generation=\d+", broker.log()), "the log has advice")[0]
    with start(store, f"--set={advice}", data=data):
        eventually(lambda: expect(points(store, "orders"), [["newest", "0", "4"]]))


MISTAKES = [
    deleted_records_and_topics_are_restored_with_the_newest_users,
    a_restore_is_undone_on_empty_disks_whatever_it_knew_of_the_topics,
    a_restore_to_a_time_has_the_partitions_of_then_and_lists_only_whole_states,
    a_partition_that_is_added_again_after_a_restore_takes_no_records_of_older_disks,
    a_trial_on_a_copy_leaves_the_original_alone,
    a_purge_deletes_only_what_is_deleted_and_only_when_told,
    lost_objects_are_named_and_skipped_only_by_the_setting,
    a_tiered_log_goes_on_after_the_records_that_an_older_bucket_lacks,
    the_lag_outlasts_a_restart_and_a_new_bucket_ends_it,
]
