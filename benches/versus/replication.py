"""Measures clusters of three combined nodes on this machine with three replicas, acks=all and a
minimum ISR of 2: the cost of producing, its latency, catching up, and failover at the default
timeouts."""

import itertools
import os
import time
from functools import partial

import brokers
import calls
import cluster
import commit
import loads
import traffic
import wire
from rows import OTTLA_ONLY, WITH_KAFKA, WITH_LIMIT, Figure, Row


def load(name, records, partitions=12, **options):
    return loads.Load(f"three replicas: {name}", 1000, records, partitions, **options)


LOADS = {
    "replicated-16k": load("batches of 16 KB", 150_000),
    "replicated-librdkafka": load("librdkafka's defaults", 300_000, defaults="librdkafka"),
    "replicated-java": load("Java's defaults", 150_000, defaults="java"),
    "replicated-flush": load("flush.messages=1", 50_000, topic_configs={"flush_messages": "1"}),
    "replicated-x256": load("256 partitions", 300_000, 256, properties=loads.SPREAD),
}
WARM_UP_REQUESTS = 500
SMALL_REQUESTS_S = 2
REQUESTS_PER_POLL = 20
# An hour of records at 300 KB/s.
BACKLOG = loads.Load("backlog", 1000, 1_080_000, partitions=12, properties=loads.LARGE_BATCHES)
ONE_RECORD = bytes.fromhex(
    "000000000000000000000039ffffffff02d3f2ac750000000000000000018bcfe56800"
    "0000018bcfe56800ffffffffffffffffffffffffffff000000010e00000001027600"
)


class ReplicatedCluster(cluster.Cluster):
    """To `loads`, it is one broker that uses the processor time of all nodes."""

    def create_topic(self, name, partitions, **configs):
        """Returns once the last partition of each leader has taken a write."""
        if self.family == "null":
            for node in self.nodes:
                node.replace_topic(partitions, **configs)
            self.start()
        else:
            configs = {key.replace("_", "."): value for key, value in configs.items()}
            calls.create_topic(self.port, name, partitions, {"min.insync.replicas": "2", **configs}, cluster.NODES)
        with cluster.Brokers(self) as connections:
            for id, connection in enumerate(connections, 1):
                brokers.poll(lambda: len(leaders(connection, name)) == partitions, 0.005)
                for partition in led_by(connection, name, id)[-1:]:
                    brokers.poll(lambda: produce(connection, name, partition) == 0, 0.005)

    def delete_topic(self, name):
        if self.family == "null":
            return self.delete_null_topic(name)
        calls.delete_topic(self.port, name)
        for node in self.nodes:
            node.wait_for_deletion(name)

    def delete_null_topic(self, name):
        """A null cluster that skipped work would be no limit, so each node must have all the bytes."""
        sizes = [{file.name: file.stat().st_size for file in node.work_dir.glob("data/*")} for node in self.nodes]
        if any(other != sizes[0] for other in sizes):
            raise RuntimeError(f"the replicas of the null cluster differ: {sizes}")
        for node in self.nodes:
            node.delete_topic(name)


def partition_states(connection, topic):
    """Returns each partition's leader and the size of its ISR, by index (Metadata v4)."""
    partitions = cluster.metadata(connection, [topic]).topics[0].partitions
    return {it.partition_index: (it.leader_id, len(it.isr_nodes)) for it in partitions}


def leaders(connection, topic):
    return {index: leader for index, (leader, _) in partition_states(connection, topic).items()}


def led_by(connection, topic, id):
    return sorted(index for index, leader in leaders(connection, topic).items() if leader == id)


def is_in_sync(connection, topic):
    return all(isr == cluster.NODES for _, isr in partition_states(connection, topic).values())


def produce(connection, topic, partition):
    """Writes one record with acks=all (v3), and returns the error code."""
    return traffic.produce_code(wire.round_trip(connection, traffic.produce_request(topic, partition, ONE_RECORD, acks=-1)))


def measure_small_requests(nodes, scale, run_id):
    nodes.create_topic(commit.TOPIC, 1)
    with cluster.Brokers(nodes) as connections:
        leader = nodes.nodes[leaders(connections[0], commit.TOPIC)[0] - 1]
    seconds, meter = max(0.5, SMALL_REQUESTS_S * scale), loads.Meter(nodes)
    rate = commit.requests_per_s(leader, commit.PRODUCERS_MAX, seconds)
    cost = meter.broker_cpu_s() / (rate * seconds) * 1e6
    row = f"three replicas: one-record requests from {commit.PRODUCERS_MAX} connections"
    yield Figure(f"{row}: processor", "µs CPU/request", cost, others=meter.others())
    yield Figure(row, "requests/s", rate)
    loads.wait_until_quiet(nodes)  # The last requests were still in flight.
    nodes.delete_topic(commit.TOPIC)


def time_requests(connection, topic, partitions, rate=loads.LATENCY_RATE):
    """Yields the µs of each request. They go to `partitions` in turn, one in flight. After a slow
    one, the next follow at once until the rate is met."""
    requests = [traffic.produce_request(topic, partition, ONE_RECORD, acks=-1) for partition in partitions]
    first_time = time.perf_counter()
    for number, request in enumerate(itertools.cycle(requests)):
        time.sleep(max(0, first_time + number / rate - time.perf_counter()))
        yield traffic.produce_ms(connection, request) * 1e3


def percentile(latencies, percent):
    return sorted(latencies)[len(latencies) * percent // 100]


def steady_latencies(connection, topic, scale):
    """Of the partitions that broker 1 leads."""
    partitions = led_by(connection, topic, 1)
    unpaced = time_requests(connection, topic, partitions, rate=float("inf"))
    list(itertools.islice(unpaced, max(len(partitions), WARM_UP_REQUESTS)))
    count = max(1000, int(loads.LATENCY_RECORDS * scale))
    return list(itertools.islice(time_requests(connection, topic, partitions), count))


def measure_latency(partitions, nodes, scale, run_id):
    topic = f"timed-{run_id}"
    nodes.create_topic(topic, partitions)
    meter = loads.Meter(nodes, os.getpid())
    with cluster.Brokers(nodes) as (connection, *_):
        latencies = steady_latencies(connection, topic, scale)
    row = f"three replicas: Produce → response at {loads.LATENCY_RATE}/s, {partitions} partitions"
    for percent in (50, 99):
        yield Figure(f"{row}, p{percent}", "µs", percentile(latencies, percent), others=meter.others())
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
        brokers.poll(lambda: not led_by(observer, "backlog", cluster.NODES), 0.05)
        loads.drive(BACKLOG, nodes, "backlog", records)
        loads.prefault_page_cache(absent.work_dir, records * BACKLOG.size)
        absent.spawn()
        brokers.poll(lambda: len(cluster.metadata(observer, []).brokers) == cluster.NODES, 0.005)
        start_time = time.perf_counter()
        requests, during = time_requests(connection, "timed", partitions), []
        while not during or not is_in_sync(observer, "backlog"):
            during += itertools.islice(requests, REQUESTS_PER_POLL)
        rate = records * BACKLOG.size / 1e3 / cluster.elapsed_ms(start_time)
    yield Figure("three replicas: a returning broker catches up", "MB/s", rate)
    yield Figure("three replicas: a producer's p99 before that", "µs", percentile(before, 99))
    yield Figure("three replicas: a producer's p99 during that", "µs", percentile(during, 99))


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
            brokers.poll(lambda: any(produce(one, topic, partition) == 0 for one in survivors), 0.005)
        row = f"kill -9 of a broker with {count * cluster.PARTITIONS_PER_TOPIC} replicas"
        yield Figure(f"{row} → every topic takes writes", "ms", cluster.elapsed_ms(start_time))
        start_time = time.perf_counter()
        nodes.nodes[victim - 1].spawn()
        for topic in topics:
            brokers.poll(lambda: is_in_sync(survivors[0], topic), 0.05)
        yield Figure(f"{row}: exec → in sync again", "ms", cluster.elapsed_ms(start_time))


def measure_failover(nodes, scale):
    for distance, victim in (1, "a leader"), (0, "a leader that leads the quorum too"):
        for number in range(cluster.REPEATS[nodes.family]):
            for node in nodes.nodes:
                if node.process.poll() is not None:
                    node.spawn()
            nodes.wait_until_registered()
            elapsed = time_failover(nodes, distance, f"failover-{distance}-{number}")
            yield Figure(f"kill -9 of {victim} → a write is acknowledged", "ms", elapsed)


def time_failover(nodes, distance, topic):
    """Kills the node that is `distance` places after the quorum's leader."""
    with cluster.Brokers(nodes) as connections:
        index = (cluster.quorum_leader(connections[0]) - 1 + distance) % cluster.NODES
        nodes.create_topic(topic, cluster.NODES)
        (partition,) = led_by(connections[index], topic, index + 1)
        survivors = [one for one in connections if one is not connections[index]]
        start_time = time.perf_counter()
        nodes.nodes[index].kill()
        brokers.poll(lambda: any(produce(one, topic, partition) == 0 for one in survivors), 0.005)
        return cluster.elapsed_ms(start_time)


own_cluster_row = partial(cluster.own_cluster_row, layout=ReplicatedCluster)
ROWS = {
    **{name: load.row("cluster") for name, load in LOADS.items()},
    "replicated-small": Row("three replicas: one-record requests", measure_small_requests, WITH_LIMIT, "cluster"),
    "replicated-latency": Row("three replicas: Produce → response", partial(measure_latency, 12), WITH_LIMIT, "cluster"),
    "replicated-latency-x3000": Row("the same on 3000 partitions", partial(measure_latency, 3000), OTTLA_ONLY, "cluster", 1),
    "replicated-catch-up": own_cluster_row("three replicas: a broker returns to a backlog of 1 GB", measure_catch_up, OTTLA_ONLY),
    "replicated-failover": own_cluster_row("three replicas: kill -9 of a leader", measure_failover, WITH_KAFKA),
    "replicated-wide": own_cluster_row(f"kill -9 of a broker with {cluster.PARTITIONS} replicas", measure_wide, OTTLA_ONLY),
}
