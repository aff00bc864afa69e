"""Measures clusters of three combined nodes on this machine: startup, idle cost, how fast a change
of the metadata is made and known, and failover. Partitions have one replica."""

import itertools
import statistics
import time
from dataclasses import replace

import brokers
import calls
import lifecycle
import wire
from brokers import poll
from rows import OTTLA_ONLY, WITH_KAFKA, Figure, Row

NODES = 3
# How often a cluster is started, or a node killed. Each time takes Kafka half a minute.
REPEATS = {"kafka": 1, "ottla": 5}
CHANGES = 30
TOPICS = 1000
PARTITIONS, PARTITIONS_PER_TOPIC = 10_000, 1000
REQUEST_TIMED_OUT, TOPIC_ALREADY_EXISTS, NOT_CONTROLLER = 7, 36, 41


class Cluster:
    """Three processes with static voters."""

    variant = ""

    def __init__(self, kind, work):
        controller_ports = {id: brokers.free_port() for id in range(1, NODES + 1)}
        self.nodes = [
            kind(work, brokers.Membership(id, controller_ports)) for id in controller_ports
        ]
        self.ports = [node.port for node in self.nodes]
        self.name, self.family, self.port = kind.name, kind.family, self.ports[0]

    def cpu_s(self):
        return sum(node.cpu_s() for node in self.nodes)

    def bytes_from_disk(self):
        return sum(node.bytes_from_disk() for node in self.nodes)

    def segment_files(self, topic):
        return [path for node in self.nodes for path in node.segment_files(topic)]

    def start(self):
        """Returns the milliseconds from exec until each broker lists all three."""
        start_time = time.perf_counter()
        for node in self.nodes:
            node.spawn()
        self.wait_until_registered()
        return elapsed_ms(start_time)

    def wait_until_registered(self):
        def is_alive():
            return all(node.process.poll() is None for node in self.nodes)

        for port in self.ports:
            with calls.connect(port, brokers.TIMEOUT_S, is_alive, pause_s=0.001) as connection:
                poll(lambda: len(metadata(connection, []).brokers) == NODES, pause_s=0.001)

    def stop(self):
        for node in self.nodes:
            node.process.terminate()
        for node in self.nodes:
            node.process.wait(brokers.TIMEOUT_S)

    def kill(self):
        for node in self.nodes:
            node.kill()

    def discard(self):
        for node in self.nodes:
            node.discard()


class LocalCluster(Cluster):
    """Three nodes in one process."""

    variant = f"`--brokers {NODES}`"

    def __init__(self, kind, work):
        self.nodes = [brokers.LocalOttla(kind, work, NODES)]
        self.ports = [self.nodes[0].port + index for index in range(NODES)]


def own_cluster_row(description, measure, families, layout=Cluster):
    """A row whose `measure(cluster, scale)` gets a cluster of its own, with the default timeouts."""

    def run(kind, work, scale):
        cluster = layout(kind, work)
        cluster.start()
        return measure(cluster, scale)

    return Row(description, run, families, runs_max=1)


def measure_starts(kind, work, scale):
    for layout in (Cluster, LocalCluster) if kind.family == "ottla" else (Cluster,):
        for number in range(REPEATS[kind.family]):
            cluster = layout(kind, work)
            figures = [Figure("exec → all registered, on empty directories", "ms", cluster.start())]
            if number == 0:
                figures += lifecycle.idle_figures(cluster)
            for figure in figures:
                yield replace(figure, name=f"three nodes: {figure.name}", variant=layout.variant)
            cluster.discard()


def measure_restarts(cluster, scale):
    for _ in range(REPEATS[cluster.family]):
        for occasion, end in ("an orderly stop", cluster.stop), ("a kill", cluster.kill):
            end()
            yield Figure(f"three nodes: exec → all registered, after {occasion}", "ms", cluster.start())


def measure_creation(cluster, scale, run_id):
    answered, known = time_changes(cluster, f"single-{run_id}")
    yield Figure("CreateTopics through each broker in turn", "ms", statistics.median(answered))
    later = [end - answer for answer, end in zip(answered, known)]
    yield Figure("from its response until all brokers know the topic", "ms", statistics.median(later))


def measure_change(cluster, scale):
    partitions = int(PARTITIONS * scale)
    with Brokers(cluster) as connections:
        for number, first in enumerate(range(0, partitions, PARTITIONS_PER_TOPIC)):
            count = min(PARTITIONS_PER_TOPIC, partitions - first)
            create_everywhere(connections, [f"wide-{number}"], count)
    _, known = time_changes(cluster, "beside")
    row = f"beside {partitions} partitions: CreateTopics sent → all brokers know"
    yield Figure(row, "ms", statistics.median(known))


def measure_topics(cluster, scale):
    count = max(1, int(TOPICS * scale))
    with Brokers(cluster) as connections:
        start_time = time.perf_counter()
        create_everywhere(connections, [f"many-{number}" for number in range(count)], 1)
        total = elapsed_ms(start_time)
    yield Figure(f"{count} topics in one request: sent → all are served", "ms", total)


def measure_failover(cluster, scale):
    for number in range(REPEATS[cluster.family]):
        with Brokers(cluster) as connections:
            leader = quorum_leader(connections[0]) - 1
            survivor = connections[leader - 1]
            start_time = time.perf_counter()
            cluster.nodes[leader].kill()
            poll(lambda: try_create(survivor, f"failover-{number}"), pause_s=0.005)
            yield Figure("kill -9 of the quorum's leader → a topic is created", "ms", elapsed_ms(start_time))
        cluster.nodes[leader].spawn()
        cluster.wait_until_registered()


def time_changes(cluster, prefix):
    """Creates topics one by one. Returns two series of milliseconds: until the answer, and until
    every broker has the topic in its Metadata."""
    answered, known = [], []
    with Brokers(cluster) as connections:
        for number, asked in zip(range(CHANGES), itertools.cycle(connections)):
            names = [f"{prefix}-{number}"]
            creation = calls.creation_request(names, 1)
            question = calls.metadata_request(names)
            start_time = time.perf_counter()
            calls.create(asked, creation)
            answered.append(elapsed_ms(start_time))
            for connection in connections:
                poll(lambda: is_known(connection, question))
            known.append(elapsed_ms(start_time))
    return answered, known


def create_everywhere(connections, names, partitions):
    """Returns once the logs exist, too. Kafka names a leader in Metadata before that, but applies
    changes in order, so a broker that knows a later topic has finished these."""
    calls.create(connections[0], calls.creation_request(names, partitions))
    last = [f"{names[-1]}-end"]
    for connection in connections:
        poll(lambda: is_known(connection, calls.metadata_request(names[-1:])), pause_s=0.001)
    calls.create(connections[0], calls.creation_request(last, 1))
    for connection in connections:
        poll(lambda: is_known(connection, calls.metadata_request(last)), pause_s=0.001)


class Brokers(list):
    """A connection to each broker, in the order of their ids."""

    def __init__(self, cluster):
        super().__init__(calls.connect(port, brokers.TIMEOUT_S) for port in cluster.ports)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for connection in self:
            connection.close()


def try_create(connection, name):
    (code,) = calls.creation_codes(wire.round_trip(connection, calls.creation_request([name], 1)))
    if code not in (0, TOPIC_ALREADY_EXISTS, REQUEST_TIMED_OUT, NOT_CONTROLLER):
        raise RuntimeError(f"topic {name} could not be created: error {code}")
    return code in (0, TOPIC_ALREADY_EXISTS)


def metadata(connection, names):
    return wire.decode_response("Metadata", 4, wire.round_trip(connection, calls.metadata_request(names)))


def is_known(connection, metadata_request):
    """Decoding would take as long as what is timed. The response for an unknown topic ends in an empty list of partitions."""
    return not wire.round_trip(connection, metadata_request).endswith(bytes(4))


def quorum_leader(connection):
    topics = [{"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}]
    (quorum,) = wire.exchange(connection, "DescribeQuorum", 0, topics=topics).topics[0].partitions
    if quorum.error_code != 0:
        raise RuntimeError(f"DescribeQuorum: error {quorum.error_code}")
    return quorum.leader_id


def elapsed_ms(start_time):
    return (time.perf_counter() - start_time) * 1e3


# Kafka is left out where topics are created: so few changes do not warm its controller.
ROWS = {
    "cluster-start": Row("three nodes: exec → all registered, and idling", measure_starts, WITH_KAFKA, runs_max=1),
    "cluster-restart": own_cluster_row("three nodes: a start after a stop and a kill", measure_restarts, WITH_KAFKA),
    "cluster-create": Row("three nodes: CreateTopics, and when all know", measure_creation, OTTLA_ONLY, "cluster", 3),
    "cluster-failover": own_cluster_row("three nodes: kill -9 of the quorum's leader", measure_failover, WITH_KAFKA),
    "cluster-topics": own_cluster_row(f"three nodes: {TOPICS} topics in one request", measure_topics, OTTLA_ONLY),
    "cluster-change": own_cluster_row(f"three nodes: a change beside {PARTITIONS} partitions", measure_change, OTTLA_ONLY),
}
