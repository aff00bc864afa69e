"""A set of nodes, and the states of the whole that tests wait for."""

import itertools

import ask
from nodes import Node, start
from runner import eventually, expect

COMBINED = "broker,controller"


def voters(nodes: list[Node]) -> dict[str, str]:
    controllers = (node for node in nodes if node.is_controller)
    return {"controller.quorum.voters": ",".join("{}@{}:{}".format(node.id, *node.controller) for node in controllers)}


def address_list(addresses) -> str:
    return ",".join(f"{host}:{port}" for host, port in addresses)


class Cluster:
    """Nodes with ids from 1 and static voters. They are not started yet, and are killed at the end of a `with`."""

    def __init__(self, *roles: str) -> None:
        self.nodes = [Node(id, role) for id, role in enumerate(roles, 1)]
        for node in self.nodes:
            node.settings |= voters(self.nodes)
        # Every topic whose creation was acknowledged, with the broker of each partition.
        self.topics: dict[str, list[Node]] = {}
        self.topic_numbers = itertools.count(1)

    def __enter__(self) -> "Cluster":
        return self

    def __exit__(self, *_) -> None:
        self.kill()

    @property
    def brokers(self) -> list[Node]:
        return [node for node in self.nodes if node.is_broker]

    def start(self) -> "Cluster":
        start(*self.nodes)
        self.wait_until_whole()
        return self

    def kill(self) -> None:
        for node in self.nodes:
            node.kill()

    def heal(self) -> None:
        for node in self.nodes:
            node.host.heal()

    def node(self, id: int) -> Node:
        return next(node for node in self.nodes if node.id == id)

    def others(self, absent: Node) -> list[Node]:
        return [node for node in self.brokers if node is not absent]

    def bootstrap(self, brokers: list[Node] | None = None) -> str:
        return address_list(node.external for node in brokers or self.brokers)

    def leader(self, through: Node | None = None) -> Node:
        return self.node(eventually(lambda: ask.quorum((through or self.brokers[0]).external)).leader_id)

    def follower(self) -> Node:
        return self.others(self.leader())[0]

    def create_topic(self, brokers: list[Node], name: str = "") -> str:
        """Creates a topic with a partition on each broker, through the first, and waits until they lead them."""
        name = name or f"topic-{next(self.topic_numbers)}"

        def create() -> None:
            code = ask.create_topic(brokers[0], name, brokers)
            # An attempt that timed out may have succeeded.
            assert code in (0, ask.TOPIC_ALREADY_EXISTS), f"CreateTopics of {name} on {brokers[0]}: error {code}"

        eventually(create)
        self.topics[name] = brokers
        eventually(lambda: self.check_leaders(brokers, [name]))
        return name

    def place_coordinators(self) -> None:
        """Gives each broker a partition of both internal topics, which automatic creation would only make likely."""
        for name in ("__consumer_offsets", "__transaction_state"):
            self.create_topic(self.brokers, name)

    def coordinated_keys(self, kind: int, prefix: str) -> dict[Node, str]:
        """Finds a group or a transactional id for each broker that is a coordinator."""

        def find() -> dict[Node, str]:
            found = ask.coordinators(self.brokers[0].external, kind, [f"{prefix}-{number}" for number in range(20)])
            expect({one.error_code for one in found}, {0}, "FindCoordinator")
            return {self.node(one.node_id): one.key for one in found}

        return eventually(find)

    def check_leaders(self, asked: list[Node], names: list[str]) -> None:
        for node in asked:
            for topic in ask.metadata(node.external, names).topics:
                leaders = {partition.partition_index: partition.leader_id for partition in topic.partitions}
                expected = {index: broker.id for index, broker in enumerate(self.topics[topic.name])}
                expect(leaders, expected, f"the leaders of {topic.name} according to {node}")

    def check_fenced(self, absent: Node) -> None:
        for node in self.others(absent):
            expect(ask.fencing(node), {one.id: one is absent for one in self.brokers}, f"fencing according to {node}")

    def check_whole(self) -> None:
        """All brokers are unfenced, know every acknowledged topic and agree, and all voters have caught up."""
        for node in self.brokers:
            expect(ask.fencing(node), {one.id: False for one in self.brokers}, f"fencing according to {node}")
        self.check_leaders(self.brokers, list(self.topics))
        views = [ask.metadata(node.external) for node in self.brokers]
        identities = {(view.cluster_id, frozenset(topic.topic_id for topic in view.topics)) for view in views}
        expect(len(identities), 1, "the number of different views of the cluster")
        committed = ask.quorum(self.brokers[0].external).high_watermark
        members = ask.quorum(self.brokers[0].external).current_voters
        behind = [voter.replica_id for voter in members if voter.log_end_offset < committed]
        expect(behind, [], "voters that lag")

    def wait_until_whole(self) -> None:
        eventually(self.check_whole)
