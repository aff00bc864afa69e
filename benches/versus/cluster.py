"""Measures clusters of three combined nodes on this machine: startup, idle cost, how fast a change
of the metadata is made and known, and failover. Partitions have one replica."""

import itertools
import statistics
import struct
import time

import brokers
import wire

NODES = 3
STARTS = {"kafka": 1, "ottla": 3}
LOCAL_STARTS = 10
IDLE_S = 10
# The changes before the measured ones give the JVM time to compile.
WARM_UP_CHANGES, CHANGES = 60, 90
TOPICS = 1000
FAILOVERS = 3
PARTITIONS, PARTITIONS_PER_TOPIC = 10_000, 1000
REQUEST_TIMED_OUT, TOPIC_ALREADY_EXISTS, NOT_CONTROLLER = 7, 36, 41

LIFECYCLE_ROWS = {
    "cluster-start": "three nodes: exec → all registered; fresh, after a stop and after a kill",
    "cluster-idle": "three nodes: memory and processor when idle",
    "cluster-create": "three nodes: CreateTopics through any broker, and when the others know",
    "cluster-failover": "three nodes: kill -9 of the quorum's leader → a topic is created",
    "cluster-topics": f"three nodes: {TOPICS} topics in one request",
    "cluster-change": f"three nodes with {PARTITIONS} partitions: one change on every broker",
}
ROWS = list(LIFECYCLE_ROWS)


class Cluster:
    """Three processes with static voters."""

    name = "three processes"

    def __init__(self, kind, work):
        controller_ports = {id: brokers.free_port() for id in range(1, NODES + 1)}
        self.nodes = [
            kind(work, brokers.Membership(id, controller_ports)) for id in controller_ports
        ]
        self.ports = [node.port for node in self.nodes]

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
            with wire.connect(port, brokers.TIMEOUT_S, is_alive, pause_s=0.001) as connection:
                poll(lambda: metadata(connection, [])[0] == NODES, pause_s=0.001)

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

    name = f"ottla --brokers {NODES}"

    def __init__(self, work):
        self.nodes = [brokers.LocalOttla(work, NODES)]
        self.ports = [self.nodes[0].port + index for index in range(NODES)]


def rows(kind, work, selected, scale):
    """Yields (row, unit, text) for the selected rows. They share one running cluster."""
    if kind.name == "null" or not set(ROWS) & set(selected):
        return
    if kind.name == "ottla" and "cluster-start" in selected:
        yield from measure_starts(lambda: LocalCluster(work), LOCAL_STARTS)
    if kind.name == "ottla" and "cluster-idle" in selected:
        yield from on_running(LocalCluster(work), [measure_idle])
    if "cluster-start" in selected:
        yield from measure_starts(lambda: Cluster(kind, work), STARTS[kind.name])
    steps = {
        "cluster-idle": measure_idle,
        "cluster-create": measure_creation,
        "cluster-failover": measure_failover,
        "cluster-topics": lambda cluster: measure_topics(cluster, max(1, int(TOPICS * scale))),
        "cluster-change": lambda cluster: measure_change(cluster, int(PARTITIONS * scale)),
    }
    if chosen := [step for row, step in steps.items() if row in selected]:
        yield from on_running(Cluster(kind, work), chosen)


def on_running(cluster, steps):
    cluster.start()
    for step in steps:
        yield from step(cluster)
    cluster.discard()


def measure_starts(new_cluster, count):
    times = {"fresh": [], "after an orderly stop": [], "after a kill": []}
    for _ in range(count):
        cluster = new_cluster()
        for series, end in zip(times.values(), (cluster.stop, cluster.kill, cluster.discard)):
            series.append(cluster.start())
            end()
    for occasion, series in times.items():
        yield f"{cluster.name}: exec → all registered, {occasion}", "ms, median", summary(series)


def measure_idle(cluster):
    before = sum(node.cpu_s() for node in cluster.nodes)
    time.sleep(IDLE_S)
    used = (sum(node.cpu_s() for node in cluster.nodes) - before) / IDLE_S
    resident = sum(node.rss_mib() for node in cluster.nodes)
    yield f"{cluster.name}: resident after {IDLE_S} s idle", "MiB in all", f"{resident:.1f}"
    yield f"{cluster.name}: processor, idle", "% of a core in all", f"{used * 100:.1f}"


def measure_creation(cluster):
    answered, known = time_changes(cluster, "single")
    yield "CreateTopics through each broker in turn: answered", "ms, median", summary(answered)
    later = [end - answer for answer, end in zip(answered, known)]
    yield "CreateTopics: from the answer until all brokers know", "ms, median", summary(later)


def measure_change(cluster, partitions):
    with Brokers(cluster) as connections:
        for number, first in enumerate(range(0, partitions, PARTITIONS_PER_TOPIC)):
            count = min(PARTITIONS_PER_TOPIC, partitions - first)
            create_everywhere(connections, [f"wide-{number}"], count)
    _, known = time_changes(cluster, "beside")
    row = f"beside {partitions} partitions: CreateTopics sent → all brokers know"
    yield row, "ms, median", summary(known)


def measure_topics(cluster, count):
    with Brokers(cluster) as connections:
        start_time = time.perf_counter()
        create_everywhere(connections, [f"many-{number}" for number in range(count)], 1)
        total = elapsed_ms(start_time)
    yield f"{count} topics in one request: sent → all are served", "ms", f"{total:.0f}"


def measure_failover(cluster):
    times = []
    for number in range(FAILOVERS):
        with Brokers(cluster) as connections:
            leader = quorum_leader(connections[0]) - 1
            survivor = connections[leader - 1]
            start_time = time.perf_counter()
            cluster.nodes[leader].kill()
            poll(lambda: try_create(survivor, f"failover-{number}"), pause_s=0.005)
            times.append(elapsed_ms(start_time))
        cluster.nodes[leader].spawn()
        cluster.wait_until_registered()
    yield "kill -9 of the quorum's leader → a topic is created", "ms, median", summary(times)


def time_changes(cluster, prefix):
    """Creates topics one by one. Returns two series of milliseconds: until the answer, and until
    every broker has the topic in its Metadata."""
    answered, known = [], []
    with Brokers(cluster) as connections:
        for number, asked in zip(range(WARM_UP_CHANGES + CHANGES), itertools.cycle(connections)):
            names = [f"{prefix}-{number}"]
            start_time = time.perf_counter()
            create(asked, names, 1)
            answered.append(elapsed_ms(start_time))
            for connection in connections:
                poll(lambda: metadata(connection, names)[1] == 0)
            known.append(elapsed_ms(start_time))
    return answered[WARM_UP_CHANGES:], known[WARM_UP_CHANGES:]


def create_everywhere(connections, names, partitions):
    """Returns once the logs exist, too. Kafka names a leader in Metadata before that, but applies
    changes in order, so a broker that knows a later topic has finished these."""
    create(connections[0], names, partitions)
    last = [f"{names[-1]}-end"]
    for connection in connections:
        poll(lambda: metadata(connection, names[-1:])[1] == 0, pause_s=0.001)
    create(connections[0], last, 1)
    for connection in connections:
        poll(lambda: metadata(connection, last)[1] == 0, pause_s=0.001)


class Brokers(list):
    """A connection to each broker, in the order of their ids."""

    def __init__(self, cluster):
        super().__init__(wire.connect(port, brokers.TIMEOUT_S) for port in cluster.ports)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for connection in self:
            connection.close()


def create(connection, names, partitions):
    codes = set(wire.create_topics(connection, names, partitions))
    if codes != {0}:
        raise RuntimeError(f"topic {names[0]} could not be created: errors {codes}")


def try_create(connection, name):
    (code,) = wire.create_topics(connection, [name], 1)
    if code not in (0, TOPIC_ALREADY_EXISTS, REQUEST_TIMED_OUT, NOT_CONTROLLER):
        raise RuntimeError(f"topic {name} could not be created: error {code}")
    return code in (0, TOPIC_ALREADY_EXISTS)


def metadata(connection, names):
    """Returns the number of brokers and, if there is one, the first topic's error code (v4)."""
    body = wire.array([wire.text(name) for name in names]) + b"\0"
    response = wire.call(connection, wire.METADATA, 4, body)

    def after_text(position):
        return position + 2 + max(struct.unpack_from(">h", response, position)[0], 0)

    count, position = struct.unpack_from(">i", response, 4)[0], 8
    for _ in range(count):  # id, host, port, rack
        position = after_text(after_text(position + 4) + 4)
    position = after_text(position) + 8  # cluster id, controller, number of topics
    return count, struct.unpack_from(">h", response, position)[0] if names else None


def quorum_leader(connection):
    """DescribeQuorum v0 is flexible: headers and structs end in a zero, and lengths count from 1."""
    name = b"\x13__cluster_metadata"
    body = b"\0\2" + name + b"\2" + bytes(4) + bytes(3)
    response = wire.call(connection, wire.DESCRIBE_QUORUM, 0, body)
    code, leader = struct.unpack_from(">hi", response, response.index(name) + len(name) + 5)
    if code != 0:
        raise RuntimeError(f"DescribeQuorum: error {code}")
    return leader


def poll(is_done, pause_s=0.0001):
    deadline = time.monotonic() + brokers.TIMEOUT_S
    while not is_done():
        if time.monotonic() > deadline:
            raise TimeoutError("the cluster did not reach the expected state")
        time.sleep(pause_s)


def elapsed_ms(start_time):
    return (time.perf_counter() - start_time) * 1e3


def summary(times):
    digits = 0 if statistics.median(times) >= 100 else 1
    spread = f" of {len(times)} (slowest {max(times):.{digits}f})" if len(times) > 1 else ""
    return f"{statistics.median(times):.{digits}f}{spread}"
