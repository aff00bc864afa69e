"""Three brokers lose their disks under a job of Flink, which then goes on as docs/reference/tiered-storage.md says.

Each transaction writes to every partition, so a whole one implies that the earlier ones are whole. A job with sparse output lacks that."""

import contextlib
import re
import shutil
import sys
import time
from collections import Counter

import wire
from backup import GENERATION, SETTINGS, new_consumer
from commits import COORDINATOR_ERRORS
from confluent_kafka import OFFSET_BEGINNING, KafkaError, TopicPartition
from history import PACE, fields, new_directory, options
from job import PARTITIONS, SUBTASKS, TOPIC, Job
from local_broker import Broker
from verdicts import Shared, check_each, eventually, expect, finish, wait_until

# The job takes six checkpoints in this time.
UPLOAD_INTERVAL = {"ottla.remote.upload.interval.ms": 3000}


def transactions(broker) -> dict[str, str]:
    """The state of each id in `transactions list`."""
    rows = [line.split() for line in broker.tool("transactions", "list").splitlines()[1:]]
    return {row[0]: row[-1] for row in rows}


def highest_common_number(ids) -> int:
    """The guide's rule: of the ids PREFIX-SUBTASK-CHECKPOINT, the highest number that all subtasks have. Without one it is 0."""
    numbers = [{int(it.rsplit("-", 1)[1]) for it in ids if it.startswith(f"{TOPIC}-{subtask}-")} for subtask in SUBTASKS]
    return max(set.intersection(*numbers), default=0)


def wait_for_commit(broker, job: Job, after: int) -> int:
    """Returns a later checkpoint that all subtasks have committed, as they have all before it."""

    def committed() -> int:
        states = transactions(broker)
        number = highest_common_number([it for it, state in states.items() if state == "CompleteCommit"])
        return number if number > after and "PrepareCommit" not in states.values() else 0

    job.wait_until(lambda: max(job.ends(), default=0) > after, f"checkpoint {after + 1} has begun")
    return job.wait_until(committed, f"a checkpoint after {after} is committed")


def lag_seconds(broker) -> int:
    return max(map(int, re.findall(r"^ottla_remote_lag_seconds\S* (\d+)$", broker.request("GET", "metrics").text, re.MULTILINE)))


def wait_for_uploads(broker) -> None:
    """Waits until the bucket has all that the brokers have now. The job writes on, so the lag need never be 0, and it is rounded down."""
    start = time.monotonic()
    wait_until(lambda: time.monotonic() - start > lag_seconds(broker) + 1, "the uploads have passed")


def has_topics(bucket) -> bool:
    """The lag does not cover the metadata."""
    with Broker(f"--open=file://{bucket}") as opened:
        return {TOPIC, "__transaction_state"} <= set(opened.tool("topics", "--list").split())


def have_coordinators(broker, ids: list[str]) -> bool:
    """`transactions list` silently leaves out the ids whose coordinator has not started yet."""
    responses = [wire.call(address, "DescribeTransactions", 0, transactional_ids=ids) for address in broker.addresses]
    states = [state for response in responses for state in response.transaction_states]
    return {state.transactional_id for state in states if state.error_code not in COORDINATOR_ERRORS} == set(ids)


def copy_partition(folder):
    """Chunks are deleted only after the manifest has changed, so a copy under one manifest is complete."""
    manifest = (folder / "manifest").read_bytes()
    copy = shutil.copytree(folder, new_directory() / "copy")
    assert (folder / "manifest").read_bytes() == manifest, "an upload has come between"
    return copy


def read(broker) -> Counter:
    """How often a read_committed consumer gets each pair of a partition and a number."""
    records, unfinished = Counter(), set(PARTITIONS)
    with new_consumer(broker, {"enable.partition.eof": True, "isolation.level": "read_committed"}) as consumer:
        consumer.assign([TopicPartition(TOPIC, index, OFFSET_BEGINNING) for index in PARTITIONS])
        while unfinished:
            [message] = wait_until(lambda: consumer.consume(1, 1), f"the partitions {unfinished} have ended")
            if message.error() == KafkaError._PARTITION_EOF:
                unfinished.discard(message.partition())
            else:
                records[message.partition(), int(fields(message)[2])] += 1
    return records


def all_before(end: int) -> Counter:
    return Counter((index, number) for index in PARTITIONS for number in range(end))


def expect_none(records: Counter, what: str) -> None:
    assert not records, f"{records.total()} records {what}, from {min(records)} to {max(records)}"


class Loss(contextlib.ExitStack):
    """`broker` is the restored cluster, and `restored` its records. `chosen` is the guide's choice among the checkpoints of `job`."""

    def __init__(self) -> None:
        super().__init__()
        self.bucket, data = new_directory(), new_directory()
        settings = PACE | SETTINGS | UPLOAD_INTERVAL | {"ottla.remote.url": f"file://{self.bucket}"}
        arguments = [f"--data-dir={data}", "--brokers=3", *options(settings)]
        with Broker(*arguments) as broker:
            broker.tool("topics", "--create", f"--topic={TOPIC}", f"--partitions={len(PARTITIONS)}", "--replication-factor=3")
            with Job(broker) as self.job:
                self.crash_with_uneven_uploads(broker)
        shutil.rmtree(data)
        self.broker = self.enter_context(Broker(*arguments, f"--set={GENERATION}=1"))
        ids = [f"{TOPIC}-{subtask}-{number}" for subtask in SUBTASKS for number in self.job.ends()]
        wait_until(lambda: have_coordinators(self.broker, ids), "the coordinators have started")
        self.chosen = highest_common_number(transactions(self.broker))
        self.later = [number for number in self.job.busy_checkpoints() if number > self.chosen]
        self.restored = read(self.broker)
        print(f"the guide chooses checkpoint {self.chosen}, and not {self.later}; {self.restored.total()} records", file=sys.stderr)

    def crash_with_uneven_uploads(self, broker) -> None:
        """Whether a kill tears a transaction is chance. So the last partition's folder goes back to an earlier upload, as if the
        next had been slow. The checkpoint `whole` is then in the bucket, and `torn` is there for the other partitions only."""
        self.whole = wait_for_commit(broker, self.job, after=1)
        wait_until(lambda: has_topics(self.bucket), "the topics are uploaded")
        wait_for_uploads(broker)
        # The internal topics have fewer partitions.
        [folder] = self.bucket.glob(f"topics/*/{PARTITIONS[-1]}")
        earlier_upload = eventually(lambda: copy_partition(folder))
        self.torn = wait_for_commit(broker, self.job, after=max(self.job.ends()))
        wait_for_uploads(broker)
        wait_for_commit(broker, self.job, after=max(self.job.ends()))
        broker.kill()
        shutil.rmtree(folder)
        earlier_upload.rename(folder)


def the_guide_finds_the_newest_checkpoint_that_came_back_whole(loss: Loss) -> None:
    assert loss.whole <= loss.chosen < loss.torn, f"it finds {loss.chosen}, but {loss.whole} is whole and {loss.torn} is torn"
    ends = loss.job.ends()
    expect_none(all_before(ends[loss.chosen]) - loss.restored, f"of checkpoint {loss.chosen} are missing")
    assert all_before(ends[loss.later[0]]) - loss.restored, f"checkpoint {loss.later[0]} is whole too"


def a_later_checkpoint_fails_the_job(loss: Loss) -> None:
    """The next one is the closest miss, and the last one is the usual choice."""
    for number in loss.later[0], loss.later[-1]:
        with Job(loss.broker, loss.job.checkpoint(number)) as job:
            wait_until(lambda: job.process.poll() is not None or job.busy_checkpoints(), "the job has failed or goes on")
            expect(job.process.poll(), 1, f"the exit code of the job from checkpoint {number}")
        assert "InvalidPidMappingException" in job.log(), f"the job has failed for another reason; see {job.folder}/job.log"
    assert read(loss.broker) == loss.restored, "the failed jobs have changed the committed records"


def the_resumed_job_misses_nothing_and_repeats_only_later_transactions(loss: Loss) -> None:
    old_ends = loss.job.ends()
    with Job(loss.broker, loss.job.checkpoint(loss.chosen)) as job:
        # It then has used each transactional id again, and has written each lost number.
        wait_for_commit(loss.broker, job, after=max(old_ends) + 1)
        job.wait_until(lambda: max(job.ends().values()) > max(old_ends.values()), "it has passed the first job")
        job.stop()
    wait_until(lambda: "PrepareCommit" not in transactions(loss.broker).values(), "the last commits are complete")
    found, once = read(loss.broker), all_before(max(job.ends().values()))
    admitted = Counter({(index, number): 1 for index, number in loss.restored if number >= old_ends[loss.chosen]})
    print(f"{once.total()} records are due, and {(found - once).total()} are repeated", file=sys.stderr)
    expect_none(once - found, "are missing")
    expect_none(found - once - admitted, "are repeated without a reason")
    assert admitted, "no transaction has come back in part"
    expect_none(once + admitted - found, "that came back are gone, or were not written again")


TESTS = [
    the_guide_finds_the_newest_checkpoint_that_came_back_whole,
    a_later_checkpoint_fails_the_job,
    the_resumed_job_misses_nothing_and_repeats_only_later_transactions,
]

with Shared(Loss) as shared:
    check_each(TESTS, shared)
finish()
