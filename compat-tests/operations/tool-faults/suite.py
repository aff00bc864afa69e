"""A console tool gets past every error that Java's gets past, and names the others."""

import contextlib
import itertools
import json
import re
import subprocess
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from confluent_kafka import Consumer
from local_broker import Broker, KitBroker, binary
from programs import KafkaTools, start_process
from verdicts import PATIENCE_SECONDS, Shared, check, check_each, eventually, expect, finish, wait_until

# The suite `tables` compares this table with Kafka's.
ERROR_TABLE = Path(__file__).resolve().parents[3] / "src/protocol/error.rs"
ERRORS = ["UNKNOWN_SERVER_ERROR", *re.findall(r' ([A-Z_]+) retriable "', ERROR_TABLE.read_text())]
assert "NOT_LEADER_OR_FOLLOWER" in ERRORS
APIS = {
    "producer": ["Metadata", "InitProducerId", "Produce"],
    "consumer": ["Metadata", "FindCoordinator", "JoinGroup", "SyncGroup", "OffsetFetch", "ListOffsets", "Fetch"],
}
NUMBERS = itertools.count()


def start_ours(words, stdin=b""):
    return start_process([binary(), "tools", *words], stdin)


def tool(broker, name, *arguments):
    outcome = start_ours([name, "--bootstrap-server", broker.bootstrap, *arguments]).wait()
    expect(outcome.code, 0, outcome.stdout + outcome.stderr)
    return outcome.stdout


def end_offsets(broker, topic):
    return [int(line.split(":")[2]) for line in tool(broker, "get-offsets", "--topic", topic).split()]


def meet_error(broker, start, role, api, error):
    """Returns whether the one record got through, and the tool's stderr."""
    name = f"case-{next(NUMBERS)}"
    broker.kit.seed([{"topic": name, "value": "first"}])
    match = {"api": api, "client_id": name} | ({"topic": name} if api == "Metadata" else {})
    fault = broker.kit.inject(match, error=error)
    words = [f"console-{role}", "--bootstrap-server", broker.bootstrap, "--topic", name, "--command-property", f"client.id={name}"]
    if role == "consumer":
        words += ["--group", name, "--from-beginning", "--max-messages", "1", "--timeout-ms", str(PATIENCE_SECONDS * 1000)]
    outcome = start(words, b"second\n").wait()
    expect(len(broker.kit.requests(fault=fault)), 1, f"requests that met {error}")
    is_through = "first" in outcome.stdout.split() if role == "consumer" else end_offsets(broker, name) == [2]
    return is_through, outcome.stderr


def check_errors(broker, java, role, api):
    def check_error(error):
        is_through, stderr = meet_error(broker, start_ours, role, api, error)
        if not is_through:
            assert "Exception" in stderr, f"{error} is not reported"
            assert not meet_error(broker, java.start, role, api, error)[0], f"only Java's tool gets past {error}"

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(check_error, ERRORS))


@contextlib.contextmanager
def producer(broker, *arguments, exit_code=0):
    """Yields a function that types a line, and the file with the tool's stderr."""
    command = [binary(), "tools", "console-producer", "--bootstrap-server", broker.bootstrap, "--topic", "lines", *arguments]
    with tempfile.NamedTemporaryFile() as log, subprocess.Popen(command, stdin=subprocess.PIPE, stderr=log, text=True) as process:
        yield lambda line: print(line, file=process.stdin, flush=True), Path(log.name)
    expect(process.returncode, exit_code, "the exit code")


def the_lines_after_a_refusal_arrive():
    with KitBroker(topics=["lines:1"]) as broker:
        broker.kit.inject({"api": "Metadata", "topic": "lines"}, error="TOPIC_AUTHORIZATION_FAILED")
        with producer(broker, exit_code=1) as (type_line, log):
            type_line("refused\nsecond\nthird")
            wait_until(lambda: "TopicAuthorizationException" in log.read_text())
        expect(end_offsets(broker, "lines"), [2])


def a_lasting_refusal_fails_each_line_of_a_long_input():
    with KitBroker() as broker:
        broker.kit.inject({"api": "Metadata", "topic": "lines"}, error="TOPIC_AUTHORIZATION_FAILED", count="forever")
        outcome = start_ours(["console-producer", "--bootstrap-server", broker.bootstrap, "--topic", "lines"], b"x\n" * 5000).wait()
        expect(outcome.stderr.count("TopicAuthorizationException"), 5000)


def keys_are_placed_by_the_partitions_that_were_added_during_a_pause():
    with KitBroker(topics=["lines:1"]) as broker:
        with producer(broker, "--reader-property", "parse.key=true", "--metadata-expiry-ms", "100") as (type_line, _):
            type_line("a\tfirst")
            wait_until(lambda: end_offsets(broker, "lines") == [1])
            tool(broker, "topics", "--alter", "--topic", "lines", "--partitions", "3")
            time.sleep(0.2)
            type_line("\n".join(f"{key}\tvalue" for key in range(30)))
        assert min(end_offsets(broker, "lines")) > 1


def a_topic_that_was_created_anew_gets_the_next_line():
    with KitBroker(topics=["lines:1"]) as broker:
        with producer(broker, "--command-property", "linger.ms=0.5") as (type_line, _):
            type_line("first\nsecond")
            wait_until(lambda: end_offsets(broker, "lines") == [2])
            tool(broker, "topics", "--delete", "--topic", "lines")
            type_line("third")
        expect(end_offsets(broker, "lines"), [1])


def a_slow_coordinator_does_not_use_up_the_duration_of_a_perf_transaction():
    with KitBroker(topics=["lines:1"]) as broker:
        broker.kit.inject({"api": "AddPartitionsToTxn"}, delay_ms=10_000)
        load = ["--num-records", "3", "--throughput", "100", "--record-size", "1", "--transaction-duration-ms", "10000"]
        tool(broker, "producer-perf-test", "--topic", "lines", *load)
        expect(len(broker.kit.requests({"api": "EndTxn"})), 1, "transactions")


def last_line(broker):
    offset = end_offsets(broker, "lines")[0] - 1
    return tool(broker, "console-consumer", "--topic", "lines", "--partition", "0", "--offset", str(offset), "--max-messages", "1").strip()


def follow_leader(acks):
    with Broker("--brokers=2") as broker, tempfile.NamedTemporaryFile("w") as plan:
        tool(broker, "topics", "--create", "--topic", "lines", "--replica-assignment", "1")
        print(json.dumps({"partitions": [{"topic": "lines", "partition": 0, "replicas": [2]}]}), file=plan, flush=True)
        with producer(broker, "--request-required-acks", acks) as (type_line, log):
            type_line("before")
            wait_until(lambda: end_offsets(broker, "lines") == [1])
            tool(broker, "reassign-partitions", "--execute", "--reassignment-json-file", plan.name)
            wait_until(lambda: "Leader: 2" in tool(broker, "topics", "--describe", "--topic", "lines"))
            if acks == "0":
                wait_until(lambda: type_line("at risk") or "may be lost" in log.read_text(), "the loss is reported")
            type_line("after")
        wait_until(lambda: last_line(broker) == "after", "the new leader has the last line")


def the_consumer_joins_a_group_that_knows_only_the_cooperative_assignor():
    settings = {"group.id": "app", "partition.assignment.strategy": "cooperative-sticky", "heartbeat.interval.ms": 100}
    with KitBroker(topics=["lines:2"]) as broker, Consumer(settings | {"bootstrap.servers": broker.bootstrap}) as member:
        member.subscribe(["lines"])
        wait_until(lambda: member.poll(0) is None and len(member.assignment()) == 2)
        job = start_ours(["console-consumer", "--bootstrap-server", broker.bootstrap, "--topic", "lines", "--group", "app"])
        broker.callback(job.terminate)
        wait_until(lambda: member.poll(0) is None and len(member.assignment()) == 1, "the tool has a partition")


def push_metrics(role, series):
    with KitBroker(topics=["lines:1"]) as broker:
        tool(broker, "client-metrics", "--alter", "--name", "all", "--metrics", "*", "--interval", "100")
        arguments = ["--command-property", "enable.metrics.push=true", "--command-property", "client.id=pusher"]
        type_line = None
        if role == "producer":
            type_line, _ = broker.enter_context(producer(broker, *arguments))
        else:
            job = start_ours(["console-consumer", "--bootstrap-server", broker.bootstrap, "--topic", "lines", *arguments])
            broker.callback(job.terminate)
        missing = {"connection_creation_total", "node_request_latency_avg", *series}

        # A gauge lasts only until the next push, so the series may show in different scrapes.
        def scrape():
            if type_line:
                type_line("more")
            text = broker.request("GET", "metrics").text
            missing.difference_update(re.findall(rf'kafka_client_{role}_(\w+){{.*client_id="pusher"', text))
            expect(missing, set(), "missing series")

        eventually(scrape)


with Shared(lambda: contextlib.closing(KafkaTools())) as java, Shared(KitBroker) as broker:
    for role, apis in APIS.items():
        for api in apis:
            check(f"errors/{role}/{api}", check_errors, broker, java, role, api)
for acks in "0", "1", "all":
    check(f"a_new_leader_is_followed/acks={acks}", follow_leader, acks)
check("metrics_are_pushed/producer", push_metrics, "producer", ["request_latency_avg", "record_queue_time_max"])
check("metrics_are_pushed/consumer", push_metrics, "consumer", ["coordinator_assigned_partitions", "fetch_manager_fetch_latency_avg"])
check_each(
    [
        the_lines_after_a_refusal_arrive,
        a_lasting_refusal_fails_each_line_of_a_long_input,
        keys_are_placed_by_the_partitions_that_were_added_during_a_pause,
        a_topic_that_was_created_anew_gets_the_next_line,
        the_consumer_joins_a_group_that_knows_only_the_cooperative_assignor,
        a_slow_coordinator_does_not_use_up_the_duration_of_a_perf_transaction,
    ]
)
finish()
