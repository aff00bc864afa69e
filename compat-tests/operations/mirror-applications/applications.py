"""Jobs that count each number of their input. They stop on Kafka, and go on from their own state on Ottla."""

import os
from collections import Counter
from dataclasses import dataclass

from clusters import JAVA, WORK, Mirror, background, send, start_ottla
from verdicts import PATIENCE_SECONDS, eventually, expect

JOBS = os.environ["JOBS"]
OPTIONS = ["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "--add-opens=java.base/sun.nio.ch=ALL-UNNAMED", f"-Djava.io.tmpdir={WORK}"]
# A job that starts over repeats the first hundred, and one that has lost its state never counts to two.
BEFORE_STOP, BEFORE_MOVE, AFTER_MOVE = range(300), range(100, 200), range(200, 400)


@dataclass
class Job:
    framework: str
    main: str
    arguments: list[str]
    input: str
    output: str

    @property
    def name(self):
        return self.arguments[0]

    def start(self, cluster):
        class_path = f"{JOBS}:{JOBS}/{self.framework}/*"
        return background(self.name, *JAVA, *OPTIONS, "-cp", class_path, self.main, cluster.bootstrap, *self.arguments)

    def results(self, cluster, isolation):
        return Counter((int(key.split()[0]), int(value.split()[-1])) for *_, key, value in cluster.read(self.output, isolation))

    def run(self, cluster, numbers):
        """Stops it when it has counted these numbers, and expects each count once."""
        wanted = Counter((number, index + 1) for number, count in Counter(numbers).items() for index in range(count))

        def compare(isolation="read_committed"):
            found = self.results(cluster, isolation)
            assert found == wanted, f"{(wanted - found).total()} lost, {(found - wanted).total()} doubled or wrong"

        with self.start(cluster) as process:
            # Flink commits only when it stops.
            isolation = "read_uncommitted" if self.framework == "flink" else "read_committed"
            eventually(lambda: process.poll() is None and compare(isolation), pause_seconds=1)
            process.stdin.close()
            expect(process.wait(PATIENCE_SECONDS), 0, f"the exit code after {self.name}.log")
        eventually(compare)

    def run_before_move(self, kafka):
        kafka.create(self.input)
        kafka.create(self.output)
        send(kafka.producer(), self.input, BEFORE_STOP)
        self.run(kafka, BEFORE_STOP)
        send(kafka.producer(), self.input, BEFORE_MOVE)


def sums(framework, name, variant):
    return Job(framework, f"{framework.title()}Sums", [name, variant], f"{name}-in", f"{name}-out")


SPARK = Job("spark", "example.OrderTotals", ["spark"], "orders", "order-totals")


def job_goes_on(kafka, job):
    with start_ottla() as ottla:
        mirror = Mirror(kafka, ottla, f"{job.input}|{job.output}|{job.name}-.*")
        with mirror.start("--follow", "--no-acls"):
            job.run_before_move(kafka)
            mirror.cut_over("--no-acls")
        mirror.run("--verify")
        send(ottla.producer(), job.input, AFTER_MOVE)
        job.run(ottla, [*BEFORE_STOP, *BEFORE_MOVE, *AFTER_MOVE])
        mirror.run("--verify")


def job_is_rehearsed_and_moved(kafka, job):
    """The target is tiered and balances itself. The rehearsal leaves the job's transactional ids there."""
    bucket, pointer = WORK / f"{job.name}-bucket", WORK / f"{job.name}.savepoint"
    bucket.mkdir()
    settings = {"ottla.remote.url": f"file://{bucket}", "ottla.remote.upload.interval.ms": 500, "remote.log.manager.task.interval.ms": 500}
    settings |= {"log.local.retention.ms": 1, "default.replication.factor": 2}
    settings |= {"ottla.balancer.enable": "true", "ottla.balancer.delay.ms": 1000}
    job.run_before_move(kafka)
    savepoint = pointer.read_text()
    with start_ottla(settings, "--brokers=3") as ottla:
        mirror = Mirror(kafka, ottla, f"{job.name}-.*")
        for _ in "rehearsal", "move":
            with mirror.start("--follow", "--no-acls", "--tier"):
                eventually(lambda: check_evicted(kafka, ottla, job.input), pause_seconds=1)
                mirror.cut_over("--no-acls", "--tier")
            mirror.run("--verify")
            send(ottla.producer(), job.input, AFTER_MOVE)
            job.run(ottla, [*BEFORE_STOP, *BEFORE_MOVE, *AFTER_MOVE])
            ottla.tool("topics", "--delete", "--topic", f"{job.name}-.*")
            pointer.write_text(savepoint)


def check_evicted(source, target, topic):
    local_starts = target.tool("get-offsets", "--time", "earliest-local") if topic in target.tool("topics", "--list") else ""
    assert source.tool("get-offsets", "--topic", topic) in local_starts, f"the copy is not evicted: {local_starts}"


def flink_needs_its_ids(kafka):
    """--copy adopts no transactional ids. So this shows that the other savepoints depend on them."""
    job = sums("flink", "without-ids", "INCREMENTING")
    job.run_before_move(kafka)
    with start_ottla() as ottla:
        Mirror(kafka, ottla, f"{job.name}-.*").run("--copy")
        with job.start(ottla) as process:
            expect(process.wait(PATIENCE_SECONDS), 1, "the job's exit code")
    assert "InvalidPidMappingException" in (WORK / f"{job.name}.log").read_text(), "the job has failed for another reason"
