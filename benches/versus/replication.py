"""Measures clusters of three combined nodes on this machine with three replicas, acks=all and a
minimum ISR of 2: the cost of producing, its latency, and failover at the default timeouts."""

import itertools
import struct
import time
from dataclasses import replace

import brokers
import cluster
import loads
import wire

COSTS = {
    "replicated-1kx12": replace(loads.LOADS["produce-1kx12"], records=400_000),
    "replicated-1kx256": replace(loads.LOADS["produce-1kx256"], records=400_000),
}
WARM_UP = loads.Load("warm-up", 100, 1_500_000, partitions=cluster.NODES)
WARM_UP_REQUESTS = 10_000
FAILOVERS = 3
ONE_RECORD = bytes.fromhex(
    "000000000000000000000039ffffffff02d3f2ac750000000000000000018bcfe56800"
    "0000018bcfe56800ffffffffffffffffffffffffffff000000010e00000001027600"
)

LIFECYCLE_ROWS = {
    **{row: f"three replicas: {load.name}" for row, load in COSTS.items()},
    "replicated-latency": f"three replicas: Produce → answer at {loads.LATENCY_RATE} requests/s",
    "replicated-failover": "three replicas: kill -9 of a leader → a write is acknowledged",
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
        wire.create_topic(self.port, name, partitions, {"min.insync.replicas": "2"}, cluster.NODES)

    def delete_topic(self, name):
        wire.delete_topic(self.port, name)


def rows(kind, work, selected, scale):
    """Yields (row, unit, text) for the selected rows. They share one running cluster."""
    if kind.name == "null" or not set(ROWS) & set(selected):
        return
    nodes = ReplicatedCluster(kind, work)
    nodes.start()
    if costs := [row for row in COSTS if row in selected]:
        list(loads.run(WARM_UP, nodes, scale, "warm-up"))
    for row in costs:
        for figure in loads.run(COSTS[row], nodes, scale, row):
            text = f"{figure.value:.2f}, {figure.rate:.0f} MB/s"
            yield f"three replicas: {figure.name}", f"{figure.unit} in all", text
    if "replicated-latency" in selected:
        yield from measure_latency(nodes, scale)
    if "replicated-failover" in selected:
        yield from measure_failover(nodes)
    nodes.discard()


def produce(connection, topic, partition):
    """Writes one record with acks=all (v3), and returns the error code."""
    data = struct.pack(">ii", partition, len(ONE_RECORD)) + ONE_RECORD
    body = struct.pack(">hhi", -1, -1, 60_000) + wire.array([wire.text(topic) + wire.array([data])])
    response = wire.call(connection, wire.PRODUCE, 3, body)
    return struct.unpack_from(">h", response, 4 + len(wire.text(topic)) + 8)[0]


def create_led_by(nodes, connection, topic):
    """Creates a topic with a leader on each broker. Returns the partition of this connection's."""
    nodes.create_topic(topic, cluster.NODES)
    attempts = itertools.cycle(range(cluster.NODES))
    partition = None

    def is_accepted():
        nonlocal partition
        partition = next(attempts)
        return produce(connection, topic, partition) == 0

    cluster.poll(is_accepted, pause_s=0.005)
    return partition


def measure_latency(nodes, scale):
    """One request is in flight. After a slow one, the next follow at once until the rate is met."""
    with cluster.Brokers(nodes) as (connection, *_):
        partition = create_led_by(nodes, connection, "timed")

        def time_request():
            start_time = time.perf_counter()
            if code := produce(connection, "timed", partition):
                raise RuntimeError(f"Produce: error {code}")
            return cluster.elapsed_ms(start_time) * 1e3

        for _ in range(int(WARM_UP_REQUESTS * scale)):
            time_request()
        latencies, start_time = [], time.perf_counter()
        for number in range(max(1000, int(loads.LATENCY_RECORDS * scale))):
            time.sleep(max(0, start_time + number / loads.LATENCY_RATE - time.perf_counter()))
            latencies.append(time_request())
    latencies.sort()
    for percentile in (50, 99):
        row = f"three replicas: Produce → answer at {loads.LATENCY_RATE}/s, p{percentile}"
        yield row, "µs", f"{latencies[len(latencies) * percentile // 100]:.0f}"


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
        partition = create_led_by(nodes, connections[index], topic)
        survivors = [one for one in connections if one is not connections[index]]
        start_time = time.perf_counter()
        nodes.nodes[index].kill()
        cluster.poll(lambda: any(produce(one, topic, partition) == 0 for one in survivors), 0.005)
        elapsed = cluster.elapsed_ms(start_time)
    nodes.nodes[index].spawn()
    nodes.wait_until_registered()
    return elapsed
