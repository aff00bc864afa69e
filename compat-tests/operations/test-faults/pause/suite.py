"""A paused node answers nothing and keeps its connections, the others take over, and no acknowledged record is lost."""

import select

import local_broker
import wire
from bench import Broker
from confluent_kafka import Producer
from verdicts import PATIENCE_SECONDS, check, check_each, eventually, expect, finish, wait_until

TOPICS = ["t:1:3:min.insync.replicas=2"]


class Counter:
    """Produces 0, 1, 2 and so on to the topic `t`."""

    def __init__(self, broker: Broker) -> None:
        impatience = {"socket.timeout.ms": 1000, "topic.metadata.refresh.interval.ms": 500, "socket.connection.setup.timeout.ms": 1000}
        self.producer = Producer({"bootstrap.servers": broker.bootstrap, "enable.idempotence": True, **impatience})
        self.count = 0

    def send(self) -> None:
        for _ in range(10):
            self.producer.produce("t", str(self.count), on_delivery=lambda error, _: expect(error, None, "the error of a record"))
            self.count += 1

    def deliver(self) -> None:
        self.send()
        expect(self.producer.flush(PATIENCE_SECONDS), 0, "records without an acknowledgement")

    def verify(self, broker: Broker) -> None:
        self.deliver()
        expect(broker.values("t"), list(range(self.count)), "the records")


def partition(broker: Broker, node: int = 1):
    return wire.call(broker.addresses[node - 1], "Metadata", 4, topics=[{"name": "t"}]).topics[0].partitions[0]


def active_controller(broker: Broker) -> int:
    def find() -> int:
        active = [node["node_id"] for node in broker.request("GET", "nodes").json() if node["active_controller"]]
        expect(len(active), 1, "active controllers")
        return active[0]

    return eventually(find)


def all_nodes_stand_still_and_keep_their_connections(node_count: int) -> None:
    with Broker(node_count, topics=[f"t:1:{node_count}"]) as broker:
        counter, request = Counter(broker), wire.encode_request("ApiVersions", 0)
        counter.deliver()
        connections = [broker.enter_context(wire.send(address, request)) for address in broker.addresses]
        responses = list(map(wire.read_frame, connections))
        broker.kit.pause()
        counter.send()
        for connection in connections:
            connection.sendall(wire.framed(request))
        expect(counter.producer.flush(2), 10, "records without an acknowledgement")
        expect(select.select(connections, [], [], 0)[0], [], "connections that were answered or closed")
        expect(broker.post("test/snapshot", {"name": "s"})[0], 409, "the status of a snapshot")
        broker.kit.resume()
        expect(list(map(wire.read_frame, connections)), responses, "the responses")
        counter.verify(broker)


def sigterm_ends_a_paused_process_cleanly(node_count: int) -> None:
    with local_broker.Broker("--test", *([f"--brokers={node_count}"] if node_count > 1 else [])) as broker:
        expect(broker.post("test/pause", {})[0], 200, "the status of the pause")


def the_others_take_over(is_controller: bool) -> None:
    """The paused node leads the partition."""
    with Broker(3) as broker:
        controller = active_controller(broker)
        paused, *others = sorted([1, 2, 3], key=lambda node: (node == controller) != is_controller)
        broker.tool("topics", "--create", "--topic", "t", "--replica-assignment", ":".join(map(str, [paused, *others])))
        counter = Counter(broker)
        counter.deliver()
        counter.send()
        broker.kit.pause_node(paused)
        counter.deliver()
        wait_until(lambda: partition(broker, others[0]).leader_id in others, "another node leads")
        assert active_controller(broker) in others
        broker.kit.resume_node(paused)
        counter.deliver()
        wait_until(lambda: paused in partition(broker, others[0]).isr_nodes, "the node is in sync again")
        election = {"topic_partitions": [{"topic": "t", "partitions": [0]}]}
        wire.call(broker.addresses[others[0] - 1], "ElectLeaders", 1, **election)
        wait_until(lambda: partition(broker, others[0]).leader_id == paused, "the node leads again")
        counter.verify(broker)


def a_paused_leader_ends_and_starts_again(action: str) -> None:
    with Broker(3, topics=TOPICS) as broker:
        counter = Counter(broker)
        counter.deliver()
        leader = partition(broker).leader_id
        broker.kit.pause_node(leader)
        counter.send()
        expect(broker.post(f"nodes/{leader}/{action}", {})[0], 200, f"the status of the {action}")
        broker.kit.start_node(leader)
        wait_until(lambda: leader in partition(broker, leader).isr_nodes, "the node is in sync again")
        counter.verify(broker)


def a_reset_ends_an_outage() -> None:
    with Broker(3, topics=TOPICS) as broker:
        counter = Counter(broker)
        counter.deliver()
        broker.kit.pause_node(2)
        wait_until(lambda: 2 not in partition(broker).isr_nodes, "the node has left the ISR")
        broker.kit.reset()
        counter.count = 0
        counter.verify(broker)


for label, node_count in ("one-node", 1), ("three-nodes", 3):
    check_each([all_nodes_stand_still_and_keep_their_connections, sigterm_ends_a_paused_process_cleanly], node_count, prefix=f"{label}/")
check("the_others_take_over/from_a_leader", the_others_take_over, False)
check("the_others_take_over/from_the_active_controller", the_others_take_over, True)
for action in "stop", "kill":
    check(f"a_paused_leader_ends_and_starts_again/{action}", a_paused_leader_ends_and_starts_again, action)
check_each([a_reset_ends_an_outage])
finish()
