"""Three replicas on brokers that are far apart, with clients beside each of them. Times are counted in round trips between the brokers."""

import itertools
import statistics
import time
from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

import brokers
import cluster
import loads
import production
import traffic
import wire
from far_loop import FAR, NEAR, far_loop
from replication import ONE_RECORD, ReplicatedCluster, led_by
from rows import WITH_KAFKA, Figure, Row

SAMPLES = 200
KAFKA_WARM_UP_S = 40
NEIGHBOURS = production.Fleet(200, partitions=cluster.NODES, consumers=0, size=100)
# The producer keeps far more in flight than a connection between the brokers can.
BULK = loads.PRODUCER | {
    "batch.size": 1_000_000,
    "batch.num.messages": 1_000_000,
    "max.in.flight.requests.per.connection": 20,
    "linger.ms": 20,
}
RECORD_BYTES = 1000


@dataclass
class FarMembership:
    """Only the brokers' requests to each other take the long way."""

    near: brokers.Membership

    def settings(self, port: int) -> list[str]:
        own, broker_port = f"PLAINTEXT://127.0.0.1:{port}", brokers.free_port()
        controller = f"CONTROLLER://127.0.0.1:{self.near.controller_ports[self.near.id]}"
        return [
            *(it for it in self.near.settings(port) if not it.startswith("listeners=")),
            f"listeners={own},BROKER://{NEAR}:{broker_port},{controller}",
            f"advertised.listeners={own},BROKER://{FAR}:{broker_port}",
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,BROKER:PLAINTEXT,CONTROLLER:PLAINTEXT",
            "inter.broker.listener.name=BROKER",
        ]


def start_cluster(kind: Any, work: str) -> Any:
    def far_kind(work: str, membership: brokers.Membership) -> Any:
        return kind(work, FarMembership(membership))

    far_kind.__dict__ |= {"name": kind.name, "family": kind.family}
    nodes = ReplicatedCluster(far_kind, work)
    for node in nodes.nodes:
        node.settings |= {"offsets.topic.replication.factor": cluster.NODES, "offsets.topic.num.partitions": 1}
    nodes.start()
    return nodes


def write_ms(nodes: Any, count: int, pause_s: float) -> float:
    """The pauses vary, so that the writes keep no step with the followers' fetches."""
    with cluster.Brokers(nodes) as (connection, *_):
        request = traffic.produce_request("timed", led_by(connection, "timed", 1)[0], ONE_RECORD, acks=-1)
        times = []
        for step in itertools.islice(itertools.cycle(range(7)), count):
            time.sleep(pause_s * step / 7)
            times.append(traffic.produce_ms(connection, request))
    return float(statistics.median(times))


def commit_ms(nodes: Any, count: int) -> float:
    def find_coordinator() -> int:
        return int(wire.call(("127.0.0.1", nodes.port), "FindCoordinator", 3, key="group").node_id)

    brokers.poll(lambda: find_coordinator() > 0, 0.05)
    request, times = traffic.commit_request("group", ["timed"], 0), []
    with cluster.Brokers(nodes) as connections:
        connection = connections[find_coordinator() - 1]
        brokers.poll(lambda: traffic.commit_codes(wire.round_trip(connection, request)) == {0}, 0.05)
        for _ in range(count):
            start_time = time.perf_counter()
            response = wire.round_trip(connection, request)
            times.append(cluster.elapsed_ms(start_time))
            assert traffic.commit_codes(response) == {0}
    return float(statistics.median(times))


def bytes_per_s(nodes: Any, records: int) -> float:
    """A first load opens the windows of TCP, and the start of the client is left out."""
    seconds = []
    for count in records, records // 10, records + records // 10:
        start_time = time.perf_counter()
        loads.client(nodes, "-P", "bulk", RECORD_BYTES, count, BULK)
        seconds.append(time.perf_counter() - start_time)
    return records * RECORD_BYTES / (seconds[2] - seconds[1])


def measure(round_trip_ms: int, kind: Any, work: str, scale: float) -> Iterator[Figure]:
    name, count = f"{round_trip_ms} ms apart", max(10, int(SAMPLES * scale))
    with far_loop(round_trip_ms / 1000) as link_s:
        nodes = start_cluster(kind, work)
        for topic, partitions in ("timed", cluster.NODES), ("other", cluster.NODES), ("bulk", 1):
            nodes.create_topic(topic, partitions)
        if kind.family == "kafka":
            with production.running(replace(NEIGHBOURS, rate=5000), nodes, "other", KAFKA_WARM_UP_S * scale) as warm_up:
                production.result_of(warm_up)
            commit_ms(nodes, int(10_000 * scale) // round_trip_ms)
        with production.running(NEIGHBOURS, nodes, "other", 600):
            median_ms = write_ms(nodes, count, link_s)
        yield Figure(f"{name}: acks=all beside other traffic", "round trips", median_ms / 1000 / link_s)
        yield Figure(f"{name}: an offset commit", "round trips", commit_ms(nodes, count) / 1000 / link_s)
        if round_trip_ms > 10:
            rate = bytes_per_s(nodes, int(100_000 * scale))
            yield Figure(f"{name}: one partition", "MB/s", rate / 1e6)


ROWS = {f"distance-{ms}": Row(f"three replicas, {ms} ms apart", partial(measure, ms), WITH_KAFKA, runs_max=1) for ms in (2, 40)}
