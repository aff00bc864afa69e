"""Scaling: measures each operation at three sizes, each ten times the last.
An operation on all items should grow about tenfold, and one on a fixed number of items not
at all. A much larger factor points to unintended complexity."""

import resource
import time
import urllib.request
from functools import partial

import calls
import traffic
import wire
from rows import OTTLA_ONLY, Figure, Row
from verdicts import eventually, expect, wait_until

STEPS = 3
# The sizes of the last step. The first step is a hundredth of these.
TOPICS, PARTITIONS, GROUPS, CONNECTIONS = 10_000, 100_000, 20_000, 10_000
TOPICS_PER_REQUEST, PARTITIONS_PER_TOPIC = 100, 1000
# The number of items in operations whose cost should not depend on the total.
SAMPLE_SIZE = 50
IN_FLIGHT = 50
# All housekeeping, including retention, runs at Kafka's default checkpoint interval.
HOUSEKEEPING_INTERVAL_MS, IDLE_WINDOW_S = 5000, 10
TOPIC_RESOURCE = 2


def measure_steps(name, count_max, measure, kind, work, scale):
    counts = [max(1, int(count_max * scale) // 10 ** (STEPS - 1 - step)) for step in range(STEPS)]
    for step, count in enumerate(counts):
        broker = MeteredBroker(kind, work)
        for label, cost_ms in measure(broker, count):
            unit = "ms" if "wall time" in label else "ms CPU"
            yield Figure(f"{name}: {label}", unit, cost_ms, variant=f"with {count:,}".replace(",", " "))
        broker.discard()


class MeteredBroker:
    """A running broker with a connection, and methods that measure its CPU time."""

    def __init__(self, kind, work):
        self.broker = kind(work)
        self.broker.settings |= {
            "replica.high.watermark.checkpoint.interval.ms": HOUSEKEEPING_INTERVAL_MS,
            "num.partitions": 1,
            "log.retention.check.interval.ms": HOUSEKEEPING_INTERVAL_MS,
            "log.initial.task.delay.ms": 0,
            "producer.id.expiration.check.interval.ms": HOUSEKEEPING_INTERVAL_MS,
        }
        self.broker.start()
        self.connection = calls.connect(self.broker.port, 600.0)

    def cost(self, work):
        """The broker's CPU time while `work` runs, including any housekeeping during that time."""
        before = self.broker.cpu_s()
        work()
        return (self.broker.cpu_s() - before) * 1e3

    def call(self, api, version, **fields):
        """Leaves the response undecoded, since housekeeping would count meanwhile."""
        wire.round_trip(self.connection, wire.encode_request(api, version, **fields))

    def housekeeping_cost(self):
        """The CPU time of one housekeeping round on an otherwise idle broker."""
        time.sleep(2)
        return self.cost(lambda: time.sleep(IDLE_WINDOW_S)) / (
            IDLE_WINDOW_S * 1000 / HOUSEKEEPING_INTERVAL_MS
        )

    def measure_restart(self):
        """Measures shutdown and startup in wall time, since the CPU counters disappear when the
        process exits."""
        self.connection.close()
        yield "SIGTERM → exit (wall time)", self.broker.stop()
        yield "exec → first Metadata (wall time)", self.broker.start()

    def discard(self):
        self.connection.close()
        self.broker.discard()


def chunks(items, size):
    return [items[position : position + size] for position in range(0, len(items), size)]


def create_topics(broker, names, count):
    for chunk in chunks(names, TOPICS_PER_REQUEST):
        calls.create(broker.connection, calls.creation_request(chunk, count))


def delete_topics(broker, names):
    for chunk in chunks(names, TOPICS_PER_REQUEST):
        broker.call("DeleteTopics", 1, topic_names=chunk, timeout_ms=600_000)


def metadata(broker, names=None):
    wire.round_trip(broker.connection, calls.metadata_request(names))


def describe_configs(broker, names):
    for chunk in chunks(names, TOPICS_PER_REQUEST):
        resources = [{"resource_type": TOPIC_RESOURCE, "resource_name": name, "configuration_keys": None} for name in chunk]
        broker.call("DescribeConfigs", 1, resources=resources)


def alter_configs(broker, names):
    change = [{"name": "retention.ms", "value": "86400000"}]
    for chunk in chunks(names, TOPICS_PER_REQUEST):
        resources = [{"resource_type": TOPIC_RESOURCE, "resource_name": name, "configs": change} for name in chunk]
        broker.call("IncrementalAlterConfigs", 0, resources=resources)


def measure_topics(broker, count):
    names = [f"topic-{number:06}" for number in range(count)]
    sample = names[:: max(1, count // SAMPLE_SIZE)]
    extra = [f"more-{number}" for number in range(SAMPLE_SIZE)]
    time.sleep(2 * HOUSEKEEPING_INTERVAL_MS / 1000)
    yield "create all, 100 a request", broker.cost(lambda: create_topics(broker, names, 1))
    time.sleep(2 * HOUSEKEEPING_INTERVAL_MS / 1000)
    yield (
        f"create {SAMPLE_SIZE} more, one by one",
        broker.cost(lambda: [create_topics(broker, [name], 1) for name in extra]),
    )
    yield "metadata of all", broker.cost(lambda: metadata(broker))
    yield (
        f"metadata of {SAMPLE_SIZE}, 100 times",
        broker.cost(lambda: [metadata(broker, sample) for _ in range(100)]),
    )
    yield "describe the configs of all", broker.cost(lambda: describe_configs(broker, names))
    yield "alter a config of all", broker.cost(lambda: alter_configs(broker, names))
    yield (
        f"alter a config of {SAMPLE_SIZE}, one by one",
        broker.cost(lambda: [alter_configs(broker, [name]) for name in sample]),
    )
    yield (
        f"delete {SAMPLE_SIZE}, one by one",
        broker.cost(lambda: [delete_topics(broker, [name]) for name in extra]),
    )
    yield (
        f"delete {SAMPLE_SIZE} and make them again, one by one",
        broker.cost(
            lambda: [
                (delete_topics(broker, [name]), create_topics(broker, [name], 1)) for name in sample
            ]
        ),
    )
    yield "delete all, 100 a request", broker.cost(lambda: delete_topics(broker, names))
    time.sleep(2 * HOUSEKEEPING_INTERVAL_MS / 1000)
    yield "make all again", broker.cost(lambda: create_topics(broker, names, 1))


def measure_partitions(broker, count):
    per_topic = min(count, PARTITIONS_PER_TOPIC)
    names = [f"topic-{number:06}" for number in range(count // per_topic)]
    yield (
        "create",
        broker.cost(lambda: [create_topics(broker, [name], per_topic) for name in names]),
    )
    yield "a round of housekeeping", broker.housekeeping_cost()
    yield "metadata of all", broker.cost(lambda: metadata(broker))
    yield (
        f"create {SAMPLE_SIZE} topics more, one by one",
        broker.cost(
            lambda: [create_topics(broker, [f"more-{number}"], 1) for number in range(SAMPLE_SIZE)]
        ),
    )
    yield "/metrics", broker.cost(lambda: scrape(broker))
    yield from broker.measure_restart()


def scrape(broker):
    output = (broker.broker.work_dir / "log").read_text()
    address = output.rsplit('"http":"', 1)[1].split('"', 1)[0]
    with urllib.request.urlopen(f"http://{address}/metrics", timeout=600) as response:
        response.read()


def commit(broker, names):
    """Commits one offset per group as a standalone consumer, with pipelined requests."""
    for chunk in chunks(names, IN_FLIGHT):
        broker.connection.sendall(b"".join(wire.framed(traffic.commit_request(name, ["topic"], 7)) for name in chunk))
        for _ in chunk:
            expect(traffic.commit_codes(wire.read_frame(broker.connection)), {0}, "the errors of a commit")


def wait_for_coordinator(broker):
    """The first FindCoordinator creates the offsets topic."""
    wait_until(lambda: wire.exchange(broker.connection, "FindCoordinator", 0, key="a").error_code == 0, "there is a coordinator")
    eventually(lambda: commit(broker, ["a"]))


def measure_groups(broker, count):
    names = [f"group-{number:06}" for number in range(count)]
    sample = names[:: max(1, count // SAMPLE_SIZE)]
    create_topics(broker, ["topic"], 1)
    wait_for_coordinator(broker)
    yield "an offset of each", broker.cost(lambda: commit(broker, names))
    yield (
        f"100 offsets of {SAMPLE_SIZE}",
        broker.cost(lambda: [commit(broker, sample) for _ in range(100)]),
    )
    yield "list all", broker.cost(lambda: broker.call("ListGroups", 0))
    yield (
        "describe all, 100 a request",
        broker.cost(
            lambda: [
                broker.call("DescribeGroups", 0, groups=chunk)
                for chunk in chunks(names, 100)
            ]
        ),
    )
    yield "a round of housekeeping", broker.housekeeping_cost()
    yield (
        f"delete {SAMPLE_SIZE}, one by one",
        broker.cost(
            lambda: [broker.call("DeleteGroups", 0, groups_names=[name]) for name in sample]
        ),
    )
    yield from broker.measure_restart()


def measure_connections(broker, count):
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (limits[1], limits[1]))
    clients = []

    def connect():
        for _ in range(count):
            clients.append(calls.connect(broker.broker.port, 60.0))
            calls.api_versions(clients[-1])

    yield "connect", broker.cost(connect)
    yield (
        "a question of each",
        broker.cost(lambda: [calls.api_versions(client) for client in clients]),
    )
    yield "a round of housekeeping", broker.housekeeping_cost()
    yield "disconnect", broker.cost(lambda: ([client.close() for client in clients], time.sleep(1)))
    resource.setrlimit(resource.RLIMIT_NOFILE, limits)


ROWS = {
    f"growth-{name}": Row(
        f"costs in steps of ten, up to {count_max} {name}", partial(measure_steps, name, count_max, measure), OTTLA_ONLY, runs_max=1
    )
    for name, count_max, measure in (
        ("topics", TOPICS, measure_topics),
        ("partitions", PARTITIONS, measure_partitions),
        ("groups", GROUPS, measure_groups),
        ("connections", CONNECTIONS, measure_connections),
    )
}
