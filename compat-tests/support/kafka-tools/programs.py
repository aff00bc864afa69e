"""The two sets of tools, and the shell, behind one way to start a command."""

import base64
import json
import subprocess
import threading
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass
from pathlib import Path

HOME = Path(__file__).resolve().parent
PATIENCE_SECONDS = 90
PACKAGE = "org.apache.kafka.tools."
MAIN_CLASSES = {
    "acls": PACKAGE + "AclCommand",
    "broker-api-versions": PACKAGE + "BrokerApiVersionsCommand",
    "client-metrics": PACKAGE + "ClientMetricsCommand",
    "cluster": PACKAGE + "ClusterTool",
    "configs": PACKAGE + "ConfigCommand",
    "console-consumer": PACKAGE + "consumer.ConsoleConsumer",
    "console-producer": PACKAGE + "ConsoleProducer",
    "console-share-consumer": PACKAGE + "consumer.ConsoleShareConsumer",
    "consumer-groups": PACKAGE + "consumer.group.ConsumerGroupCommand",
    "consumer-perf-test": PACKAGE + "ConsumerPerformance",
    "delegation-tokens": PACKAGE + "DelegationTokenCommand",
    "delete-records": PACKAGE + "DeleteRecordsCommand",
    "dump-log": PACKAGE + "DumpLogSegments",
    "features": PACKAGE + "FeatureCommand",
    "get-offsets": PACKAGE + "GetOffsetShell",
    "groups": PACKAGE + "GroupsCommand",
    "leader-election": PACKAGE + "LeaderElectionCommand",
    "log-dirs": PACKAGE + "LogDirsCommand",
    "metadata-quorum": PACKAGE + "MetadataQuorumCommand",
    "producer-perf-test": PACKAGE + "ProducerPerformance",
    "reassign-partitions": PACKAGE + "reassign.ReassignPartitionsCommand",
    "share-groups": PACKAGE + "consumer.group.ShareGroupCommand",
    "storage": "kafka.tools.StorageTool",
    "streams-application-reset": PACKAGE + "StreamsResetter",
    "streams-groups": PACKAGE + "streams.StreamsGroupCommand",
    "topics": PACKAGE + "TopicCommand",
    "transactions": PACKAGE + "TransactionsCommand",
}


@dataclass(frozen=True)
class Outcome:
    code: int
    stdout: str
    stderr: str


@dataclass(frozen=True)
class Job:
    """A command that was started."""

    outcome: Future[Outcome]
    terminate: Callable[[], None]

    def wait(self) -> Outcome:
        try:
            return self.outcome.result(PATIENCE_SECONDS)
        except TimeoutError:
            self.terminate()
            return Outcome(-1, "", f"not over after {PATIENCE_SECONDS} s")


def text_of(output: bytes) -> str:
    return output.decode(errors="backslashreplace")


def start_process(words: list[str], stdin: bytes) -> Job:
    process = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    job = Job(Future(), process.terminate)

    def collect() -> None:
        stdout, stderr = process.communicate(stdin)
        code = process.returncode if process.returncode >= 0 else 128 - process.returncode
        job.outcome.set_result(Outcome(code, text_of(stdout), text_of(stderr)))

    threading.Thread(target=collect, daemon=True).start()
    return job


class KafkaTools:
    """The JVM of ToolHost.java. It ends when its stdin is closed, so it never outlives this process."""

    def __init__(self) -> None:
        class_path = subprocess.check_output([HOME / "setup.sh"], text=True).strip()
        options = ["-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dfile.encoding=UTF-8"]
        options.append(f"-Dlog4j2.configurationFile={HOME / 'log4j2.properties'}")
        # Direct encoders share a buffer, so one tool could flush the log line of another to its own stderr.
        options.append("-Dlog4j2.enableDirectEncoders=false")
        # The JVM would print its own warnings between the results.
        options += ["-Xlog:disable", "-Xlog:all=warning:stderr"]
        command = ["java", *options, "-cp", class_path, "ToolHost"]
        self.host = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.outcomes: list[Future[Outcome]] = []
        self.lock = threading.RLock()
        threading.Thread(target=self.collect, daemon=True).start()

    def start(self, words: list[str], stdin: bytes) -> Job:
        """The first word is a tool's name or any main class."""
        with self.lock:
            number = len(self.outcomes)
            self.outcomes.append(Future())
        main_class = MAIN_CLASSES.get(words[0], words[0])
        self.send(id=number, mainClass=main_class, arguments=words[1:], stdin=base64.b64encode(stdin).decode())
        return Job(self.outcomes[number], lambda: self.send(id=number))

    def close(self) -> None:
        if self.host.stdin:
            self.host.stdin.close()
        self.host.wait()

    def send(self, **order: object) -> None:
        with self.lock:
            print(json.dumps(order), file=self.host.stdin, flush=True)

    def collect(self) -> None:
        for line in self.host.stdout or []:
            result = json.loads(line)
            stdout, stderr = (text_of(base64.b64decode(result[stream])) for stream in ("stdout", "stderr"))
            self.outcomes[result["id"]].set_result(Outcome(result["code"], stdout, stderr))
        for outcome in self.outcomes:
            if not outcome.done():
                outcome.set_exception(RuntimeError("the JVM of Kafka's tools has ended"))
