"""Measures clusters of three combined nodes on this machine with three replicas, acks=all and a
minimum ISR of 2: the cost of producing, its latency, catching up, and failover at the default
timeouts."""

import itertools
import statistics
import struct
import time
from dataclasses import replace

import brokers
import cluster
import commit
import loads
import wire

PARTITION_COUNTS = (12, 256, 3000)
COST = replace(loads.LOADS["produce-1kx12"], records=400_000)
COST_RUNS = 3
WARM_UP = loads.Load("warm-up", 100, 1_500_000, partitions=cluster.NODES)
WARM_UP_REQUESTS = 10_000
FAILOVERS = 3
REQUESTS_PER_POLL = 20
# An hour of records at 300 KB/s.
BACKLOG = loads.Load("backlog", 1000, 1_080_000, partitions=12, properties=loads.LARGE_BATCHES)
ONE_RECORD = bytes.fromhex(
    "000000000000000000000039ffffffff02d3f2ac750000000000000000018bcfe56800"
    "0000018bcfe56800ffffffffffffffffffffffffffff000000010e00000001027600"
)

LIFECYCLE_ROWS = {
    "replicated-cost": "three replicas: produce 1 KB, beside one node",
    "replicated-small": f"three replicas: one-record requests from {commit.PRODUCERS_MAX} connections",
    "replicated-latency": f"three replicas: Produce → answer at {loads.LATENCY_RATE} requests/s",
    "replicated-catch-up": "three replicas: a broker returns to a backlog of 1 GB",
    "replicated-failover": "three replicas: kill -9 of a leader → a write is acknowledged",
    "replicated-wide": f"kill -9 of a broker with {cluster.PARTITIONS} replicas (Ottla)",
}
ROWS = list(LIFECYCLE_ROWS)


class ReplicatedCluster(cluster.Cluster):
    """To `loads`, it is one broker that uses the processor time of all nodes."""

    def __init__(self, kind, work):
        super().__init__(kind, work)
        self.name, self.port = kind.name, self.ports[0]

    def cpu_s(self):
        return sum(node.cpu_s() for node in self.nodes)

    def page_faults(self):
        return sum(node.page_faults() for node in self.nodes)

    def create_topic(self, name, partitions):
        """Returns once the last partition of each leader has taken a write."""
        wire.create_topic(self.port, name, partitions, {"min.insync.replicas": "2"}, cluster.NODES)
        with cluster.Brokers(self) as connections:
            for id, connection in enumerate(connections, 1):
                cluster.poll(lambda: len(leaders(connection, name)) == partitions, 0.005)
                for partition in led_by(connection, name, id)[-1:]:
                    cluster.poll(lambda: produce(connection, name, partition) == 0, 0.005)

    def delete_topic(self, name):
        """Waits for the files to go, so that this is not counted in the next row."""
        wire.delete_topic(self.port, name)
        for node in self.nodes:
            cluster.poll(lambda: not any((node.work_dir / "data").glob(f"{name}-*")), 0.2)


def rows(kind, work, selected, scale):
    """Yields (row, unit, text) for the selected rows. They share one running cluster."""
    if kind.name == "null" or not set(ROWS) & set(selected):
        return
    nodes = ReplicatedCluster(kind, work)
    nodes.start()
    list(loads.run(WARM_UP, nodes, scale, "warm-up"))
    steps = {
        "replicated-cost": lambda: measure_costs(nodes, kind, work, scale),
        "replicated-small": lambda: measure_small_requests(nodes, scale),
        "replicated-latency": lambda: measure_latency(nodes, scale),
        "replicated-catch-up": lambda: measure_catch_up(nodes, scale),
        "replicated-failover": lambda: measure_failover(nodes),
        "replicated-wide": lambda: measure_wide(nodes, scale) if kind.name == "ottla" else [],
    }
    for row, step in steps.items():
        if row in selected:
            yield from step()
    nodes.discard()


def partition_states(connection, topic):
    """Returns each partition's leader and the size of its ISR, by index (Metadata v4)."""
    response = wire.call(connection, wire.METADATA, 4, wire.array([wire.text(topic)]) + b"\0")
    position = response.index(wire.text(topic)) + len(wire.text(topic)) + 1
    (count,), position, states = struct.unpack_from(">i", response, position), position + 4, {}
    for _ in range(count):
        _, index, leader, replicas = struct.unpack_from(">hiii", response, position)
        position += 14 + 4 * replicas
        (isr,) = struct.unpack_from(">i", response, position)
        position += 4 + 4 * isr
        states[index] = leader, isr
    return states


def leaders(connection, topic):
    return {index: leader for index, (leader, _) in partition_states(connection, topic).items()}


def led_by(connection, topic, id):
    return sorted(index for index, leader in leaders(connection, topic).items() if leader == id)


def is_in_sync(connection, topic):
    return all(isr == cluster.NODES for _, isr in partition_states(connection, topic).values())


def produce(connection, topic, partition):
    """Writes one record with acks=all (v3), and returns the error code."""
    data = struct.pack(">ii", partition, len(ONE_RECORD)) + ONE_RECORD
    body = struct.pack(">hhi", -1, -1, 60_000) + wire.array([wire.text(topic) + wire.array([data])])
    response = wire.call(connection, wire.PRODUCE, 3, body)
    return struct.unpack_from(">h", response, 4 + len(wire.text(topic)) + 8)[0]


def measure_costs(nodes, kind, work, scale):
    """Ottla's runs alternate with those of a single node. The first run creates the segments."""
    single = [kind(work)] if kind.name == "ottla" else []
    for node in single:
        node.start()
    for partitions in PARTITION_COUNTS:
        load = replace(COST, properties=loads.SPREAD if partitions > COST.partitions else {})
        topic, records = f"written-{partitions}x", max(1000, int(load.records * scale))
        runs = {broker: [] for broker in (nodes, *single)}
        for broker in runs:
            broker.create_topic(topic, partitions)
            loads.drive(load, broker, topic, records // 4)
        loads.prefault_page_cache(work, COST_RUNS * (cluster.NODES + 1) * records * load.size)
        for _, broker in itertools.product(range(COST_RUNS), runs):
            before = broker.cpu_s()
            rate = loads.drive(load, broker, topic, records)
            runs[broker].append(((broker.cpu_s() - before) / (records * load.size / 1e9), rate))
        for broker, name in zip(runs, ("three replicas", "one node")):
            cost, rate = statistics.median_low(runs[broker])
            row = f"{name}: produce 1 KB, {partitions} partitions"
            yield row, "CPU-s/GB in all", f"{cost:.2f}, {rate:.0f} MB/s"
            broker.delete_topic(topic)
    for node in single:
        node.discard()


def measure_small_requests(nodes, scale):
    nodes.create_topic(commit.TOPIC, 1)
    with cluster.Brokers(nodes) as connections:
        leader = nodes.nodes[leaders(connections[0], commit.TOPIC)[0] - 1]
    seconds = max(0.5, commit.SECONDS * scale)
    commit.requests_per_s(leader, commit.PRODUCERS_MAX, seconds)
    before = nodes.cpu_s()
    rate = commit.requests_per_s(leader, commit.PRODUCERS_MAX, seconds)
    cost = (nodes.cpu_s() - before) / (rate * seconds) * 1e6
    row = f"three replicas: one-record requests from {commit.PRODUCERS_MAX} connections"
    yield row, "requests/s", f"{rate:.0f}"
    yield f"{row}: processor", "µs CPU/request in all", f"{cost:.1f}"
    nodes.delete_topic(commit.TOPIC)


def time_requests(connection, topic, partitions, rate=loads.LATENCY_RATE):
    """Yields the µs of each request. They go to `partitions` in turn, one in flight. After a slow
    one, the next follow at once until the rate is met."""
    first_time = time.perf_counter()
    for number, partition in enumerate(itertools.cycle(partitions)):
        time.sleep(max(0, first_time + number / rate - time.perf_counter()))
        start_time = time.perf_counter()
        if code := produce(connection, topic, partition):
            raise RuntimeError(f"Produce: error {code}")
        yield cluster.elapsed_ms(start_time) * 1e3


def percentile(latencies, percent):
    return f"{sorted(latencies)[len(latencies) * percent // 100]:.0f}"


def steady_latencies(connection, topic, scale):
    """Of the partitions that broker 1 leads."""
    partitions = led_by(connection, topic, 1)
    unpaced = time_requests(connection, topic, partitions, rate=float("inf"))
    list(itertools.islice(unpaced, max(len(partitions), int(WARM_UP_REQUESTS * scale / 3))))
    count = max(1000, int(loads.LATENCY_RECORDS * scale))
    return list(itertools.islice(time_requests(connection, topic, partitions), count))


def measure_latency(nodes, scale):
    for partitions in PARTITION_COUNTS:
        topic = f"timed-{partitions}x"
        nodes.create_topic(topic, partitions)
        with cluster.Brokers(nodes) as (connection, *_):
            latencies = steady_latencies(connection, topic, scale)
        row = f"three replicas: Produce → answer at {loads.LATENCY_RATE}/s, {partitions} partitions"
        yield row, "µs, p50 and p99", f"{percentile(latencies, 50)}, {percentile(latencies, 99)}"
        nodes.delete_topic(topic)


def measure_catch_up(nodes, scale):
    """Broker 3 misses the backlog, and a producer's requests are timed while it fetches that. The
    ISR is polled between the requests, since a second thread would hold up the first."""
    records, absent = max(1000, int(BACKLOG.records * scale)), nodes.nodes[-1]
    nodes.create_topic("timed", cluster.NODES)
    nodes.create_topic("backlog", BACKLOG.partitions)
    with cluster.Brokers(nodes) as (connection, observer, _):
        before = steady_latencies(connection, "timed", scale)
        partitions = led_by(connection, "timed", 1)
        absent.kill()
        cluster.poll(lambda: not led_by(observer, "backlog", cluster.NODES), 0.05)
        loads.drive(BACKLOG, nodes, "backlog", records)
        loads.prefault_page_cache(absent.work_dir, records * BACKLOG.size)
        absent.spawn()
        cluster.poll(lambda: cluster.metadata(observer, [])[0] == cluster.NODES, 0.005)
        start_time = time.perf_counter()
        requests, during = time_requests(connection, "timed", partitions), []
        while not during or not is_in_sync(observer, "backlog"):
            during += itertools.islice(requests, REQUESTS_PER_POLL)
        rate = records * BACKLOG.size / 1e3 / cluster.elapsed_ms(start_time)
    yield "three replicas: a returning broker catches up", "MB/s", f"{rate:.0f}"
    text = f"{percentile(before, 99)}, {percentile(during, 99)} ({len(during)} requests)"
    yield "three replicas: a producer's p99 before and during that", "µs", text
    nodes.delete_topic("timed")
    nodes.delete_topic("backlog")


def measure_wide(nodes, scale):
    """The victim does not lead the quorum, so it is fenced at once."""
    count = max(1, int(cluster.PARTITIONS * scale / cluster.PARTITIONS_PER_TOPIC))
    topics = [f"wide-{number}" for number in range(count)]
    for topic in topics:
        nodes.create_topic(topic, cluster.PARTITIONS_PER_TOPIC)
    with cluster.Brokers(nodes) as connections:
        victim = cluster.quorum_leader(connections[0]) % cluster.NODES + 1
        survivors = [one for id, one in enumerate(connections, 1) if id != victim]
        orphans = {topic: led_by(survivors[0], topic, victim)[-1] for topic in topics}
        start_time = time.perf_counter()
        nodes.nodes[victim - 1].kill()
        for topic, partition in orphans.items():
            cluster.poll(lambda: any(produce(one, topic, partition) == 0 for one in survivors), 0.005)
        row = f"kill -9 of a broker with {count * cluster.PARTITIONS_PER_TOPIC} replicas"
        yield f"{row} → every topic takes writes", "ms", f"{cluster.elapsed_ms(start_time):.0f}"
        start_time = time.perf_counter()
        nodes.nodes[victim - 1].spawn()
        for topic in topics:
            cluster.poll(lambda: is_in_sync(survivors[0], topic), 0.05)
        yield f"{row}: exec → in sync again", "ms", f"{cluster.elapsed_ms(start_time):.0f}"


def measure_failover(nodes):
    for distance, victim in enumerate(["a leader that leads the quorum too", "a leader"]):
        times = [
            time_failover(nodes, distance, f"failover-{distance}-{number}")
            for number in range(FAILOVERS)
        ]
        row = f"three replicas: kill -9 of {victim} → a write is acknowledged"
        yield row, "ms, median", cluster.summary(times)


def time_failover(nodes, distance, topic):
    """Kills the node that is `distance` places after the quorum's leader."""
    with cluster.Brokers(nodes) as connections:
        index = (cluster.quorum_leader(connections[0]) - 1 + distance) % cluster.NODES
        nodes.create_topic(topic, cluster.NODES)
        (partition,) = led_by(connections[index], topic, index + 1)
        survivors = [one for one in connections if one is not connections[index]]
        start_time = time.perf_counter()
        nodes.nodes[index].kill()
        cluster.poll(lambda: any(produce(one, topic, partition) == 0 for one in survivors), 0.005)
        elapsed = cluster.elapsed_ms(start_time)
    nodes.nodes[index].spawn()
    nodes.wait_until_registered()
    return elapsed
