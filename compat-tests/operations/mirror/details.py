"""What the tool and the target say and do at limits, on damage and after a move. These tests run only in `mirror-faults`."""

import re
import subprocess
from contextlib import suppress
from datetime import timedelta
from functools import partial
from pathlib import Path

import ask
import behaviours
from behaviours import AUTHORIZER, Side, begin_transaction, catch_up
from link import Link, expect_words
from local_broker import Broker
from mishaps import compact_table, copy_table
from network import WORK
from runner import PATIENCE_SECONDS, eventually, expect

DAY_MS = 86_400_000
NO_SCAN = {"ottla.log.scan.bytes.per.second": 0}
TESTS = {}
between = partial(behaviours.between, into=TESTS)


def wait_for_refusals(target: Side, topics: list[str], *findings: str) -> None:
    def check() -> None:
        page = target.request("GET", "metrics").text
        expect(re.findall(r'ottla_mirror_failed{.*topic="(\w+)".*} 1', page), topics, "failed topics")
        expect_words(target.request("GET", "").text, *findings)

    eventually(check, pause_seconds=0.5)


def wait_for_lag(link: Link, partition: str, lag: int) -> None:
    eventually(lambda: expect(link.closed().get(partition, {}).get("lag"), lag, f"the lag of {partition}"), pause_seconds=0.5)


def copy_back(source: Side, target: Side) -> None:
    with Link(target.bootstrap, source.bootstrap).start("--back") as run:
        run.wait_for("lag 0")


def segments(side: Side, topic: str) -> list[Path]:
    paths = Path(side.ready["data_dir"]).rglob(f"{topic}-0/*.log")
    return sorted(path for path in paths if ".ottla-test" not in path.parts and path.stat().st_size)


@between(target_settings={"ottla.memory.max.bytes": 64 << 20})
def a_topic_above_the_memory_ceiling_holds_up_no_other(source, target, link):
    source.run("topics --create --topic wide --partitions 3000")
    with link.start("--follow") as run:
        run.wait_for("wide: The target refuses it", "2 partitions: lag 0", "1 topic REFUSED")
        wait_for_refusals(target, ["wide"], "refuses to mirror 1 topic", "ottla.memory.max.bytes")
    wait_for_refusals(target, [])


@between()
def metrics_and_the_console_show_a_refused_topic_until_it_is_taken(source, target, link):
    with link.start("--follow") as run:
        run.wait_for("lag 0")
        target.seed("new", "x")
        source.seed("new", "y")
        wait_for_refusals(target, ["new"], "refuses to mirror 1 topic", "already exists")
        target.run("topics --delete --topic new")
        wait_for_lag(link, "new-0", 0)
        assert 'partition=""' not in target.request("GET", "metrics").text, "the refusal stays"


@between()
def verify_compares_what_the_way_back_has_written(source, target, link):
    link.run("--cut-over")
    begin_transaction(target).abort_transaction(PATIENCE_SECONDS)
    target.run("topics --alter --topic b --partitions 2")
    target.run("topics --create --topic new --config message.timestamp.type=LogAppendTime --config cleanup.policy=compact")
    places = {"a": 0, "b": 1, "new": 0}
    for topic, partition in places.items():
        target.seed(topic, "xy", key="key", partition=partition)
    copy_back(source, target)
    for topic, partition in places.items():
        target.seed(topic, "zz", key="key", partition=partition)
    expect_words(link.run("--verify"), "Verified 3 topics", "The source lacks the target's last 6 offsets")
    for topic, partition in places.items():
        source.seed(topic, "!", key="key", partition=partition)
    expect_words(link.refusal("--verify"), "a-0: The offsets 7 to 7", "b-1: The offsets 2 to 2", "new-0: The offsets 2 to 2")


@between()
def verify_tells_compaction_after_the_move_from_a_stray_tombstone(source, target, link):
    copy_table(source, target, DAY_MS)
    link.run("--cut-over")
    target.seed("table", "2", key="second")
    copy_back(source, target)
    target.seed("table", "34", key="second")
    compact_table(target, {0: "0", 4: "4"})
    link.run("--verify", "--topics=table")
    source.kit.seed([{"topic": "table", "key": "first"}])
    expect_words(link.refusal("--verify", "--topics=table"), "table-0: The offsets 3 to 3")


@between(NO_SCAN, NO_SCAN)
def verify_names_the_side_of_a_corrupt_batch(source, target, link):
    copy_table(source, target, DAY_MS)
    for segment in segments(source, "a") + segments(target, "b") + segments(target, "table"):
        with segment.open("r+b") as file:
            file.seek(segment.stat().st_size - 2)
            file.write(b"!")
    source_line, target_line = "a-0: The batches at offset 0 differ. The source's", "b-0: The batches at offset 0 differ. The target's"
    expect_words(link.refusal("--verify"), source_line, target_line, "bad CRC", "table-0: Cannot compare it. On the target")


@between()
def the_lag_stays_current_while_the_throttle_holds_the_copy(source, target, link):
    source.seed("large", "0", key="k" * 10_000)
    with link.start("--follow", "--topics=large", "--throttle=1"):
        wait_for_lag(link, "large-0", 0)
        source.seed("large", "12")
        wait_for_lag(link, "large-0", 2)
        expect(target.values("large"), {0: "0"})


@between()
def a_cut_that_a_full_disk_puts_off_is_a_failure_until_there_is_room(source, *_):
    disk = WORK / "small-disk"
    disk.mkdir()
    subprocess.run(["mount", "--types=tmpfs", "--options=size=16m", "tmpfs", disk], check=True)
    source.kit.snapshot("early")
    source.seed("a", "34")
    with Broker(f"--data-dir={disk / 'data'}", f"--set=metadata.log.dir={WORK / 'small-disk-metadata'}") as target:
        link = Link(source.bootstrap, target.bootstrap)
        with link.start("--follow", "--truncate") as run:
            run.wait_for("lag 0")
            with suppress(OSError):
                (disk / "ballast").write_bytes(bytes(16 << 20))
            source.kit.restore("early")
            link.wait_for_failure("a-0", "put off a cut. Is its disk full")
            (disk / "ballast").unlink()
            run.wait_for("3 to 4 are cut")
            wait_for_lag(link, "a-0", 0)


@between()
def an_interrupted_opening_says_what_is_open(source, target, link):
    def interrupt_at(side: Side, api: str, *words: str) -> str:
        fault = side.kit.inject({"api": api}, delay_ms=DAY_MS, after=True, count="forever")
        with link.start(*words) as run:
            side.kit.requests(fault=fault, min=1, wait=timedelta(seconds=PATIENCE_SECONDS))
            output = run.interrupt()
        side.kit.clear_faults()
        return output

    expect_words(interrupt_at(source, "ListTransactions", "--cut-over"), "Interrupted. This run has opened nothing.")
    expect(list(link.closed()), ["a-0", "b-0"])
    expect_words(interrupt_at(target, "ListOffsets", "--fail-over", "--topics=a"), "are open, but may take no writes yet: a.")


# The window is longer than the timeout of the tool's calls.
@between(target_settings={"quota.window.num": 21})
def verify_and_the_way_back_keep_to_a_quota(source, target, link):
    link.run("--cut-over")
    target.seed("a", "x" * 30, key="k" * 10_000)
    target.run("configs --alter --entity-type clients --entity-default --add-config consumer_byte_rate=25000")
    copy_back(source, target)
    link.run("--verify")


@between()
def a_passing_error_at_the_start_does_not_end_the_tool(source, _, link):
    source.kit.inject({"api": "DescribeConfigs", "topic": "a"}, error="UNKNOWN_TOPIC_OR_PARTITION")
    with link.start("--follow") as run:
        run.wait_for("Cannot copy the settings of a", "2 partitions: lag 0")


@between(AUTHORIZER)
def a_repeated_cut_over_adopts_the_ids_that_were_hidden(source, target, link):
    begin_transaction(source).commit_transaction(PATIENCE_SECONDS)
    source.run("acls --add --transactional-id * --allow-principal User:other")
    expect_words(link.run("--cut-over"), "repeat --cut-over", "Adopted 0")
    source.run("acls --remove --force --transactional-id *")
    expect_words(link.run("--cut-over"), "Adopted 1", "No topic was left to open")
    expect(ask.transaction_state(target, "unfinished"), "CompleteCommit")


@between(brokers=1)
def a_sole_replica_that_starts_without_its_first_segment_gets_it_from_the_source(source, target, _):
    for value in "012":
        source.seed("table", value, key=value)
        catch_up(source, target, "table")
        # A snapshot rolls the log.
        target.kit.snapshot("roll")
    target.kit.stop_node(1)
    first = segments(target, "table")[0]
    for file in list(first.parent.glob(f"{first.stem}.*")):
        file.unlink()
    target.kit.start_node(1)
    catch_up(source, target, "table")
