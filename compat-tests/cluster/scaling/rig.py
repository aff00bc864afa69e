"""A cluster whose nodes come and go, and Ottla's tools on it."""

import os
import socket
import subprocess
import threading
from collections import Counter
from collections.abc import Callable
from contextlib import suppress

import ask
from cluster import address_list, voters
from network import BRIDGE_NUMBER, INNER
from replicas import Broker, ReplicatedCluster
from runner import PATIENCE_SECONDS, eventually, expect


def bootstrap_servers(nodes: list[Broker]) -> dict[str, str]:
    servers = address_list(node.controller for node in nodes)
    return {"controller.quorum.bootstrap.servers": servers, "controller.quorum.auto.join.enable": "true"}


class Rig(ReplicatedCluster):
    def __init__(self, settings: dict, quorum: Callable = voters, count: int = 3) -> None:
        super().__init__(settings | {"broker.heartbeat.interval.ms": 300})
        self.nodes += [Broker(id, "broker,controller", self.settings) for id in range(4, count + 1)]
        self.former_nodes: list[Broker] = []
        self.settings |= quorum(self.nodes)
        for node in self.nodes:
            node.settings.pop("controller.quorum.voters", None)
            node.settings |= self.settings

    def __exit__(self, *failure) -> None:
        self.nodes += self.former_nodes
        super().__exit__(*failure)
        self.check_no_panic()

    def grow(self, roles: str = "broker") -> Broker:
        self.nodes.append(Broker(len(self.nodes) + 1, roles, self.settings))
        self.nodes[-1].launch()
        self.wait_until_whole()
        return self.nodes[-1]

    def forget(self, node: Broker) -> Broker:
        self.nodes.remove(node)
        self.former_nodes.append(node)
        return node

    def command(self, line: str) -> list[str]:
        return [os.environ["SUBJECT"], "tools", *line.split(), "--bootstrap-server", self.bootstrap()]

    def tool(self, line: str, words: str = "", code: int = 0) -> None:
        result = subprocess.run(self.command(line), capture_output=True, text=True, timeout=2 * PATIENCE_SECONDS)
        output = result.stdout + result.stderr
        assert result.returncode == code and words in output, f"`{line}` exited with {result.returncode}: {output}"

    def execute(self, line: str, words: str = "", code: int = 0) -> None:
        """Only the plan is retried, because a voter that is slow for a moment counts as down."""
        eventually(lambda: self.tool(line, words if code else "Nothing was changed", code), pause_seconds=0.5)
        self.tool(f"{line} --execute", words, code)

    def check_refused(self, line: str, words: str) -> None:
        self.execute(line, words, code=1)
        self.tool("maintenance", "In maintenance: none\nRetired: none")
        self.tool("reassign-partitions --list", "No partition reassignments found")

    def wait_for_leaders(self, topic: str, ids: list[int]) -> None:
        eventually(lambda: expect([one.leader_id for one in ask.partitions(self.nodes[0], topic)], ids, f"the leaders of {topic}"))

    def check_voters(self) -> None:
        ids = {voter.replica_id for voter in ask.quorum(self.nodes[0].external).current_voters}
        expect(ids, {node.id for node in self.nodes if node.is_controller}, "the voters")

    def check_spread(self, factor: int = 3) -> None:
        """All replicas are in sync on the present nodes, whose shares of each topic, and of all, differ by one at most."""
        topics = {topic.name: topic.partitions for topic in ask.metadata(self.nodes[0].external).topics}
        for name, partitions in (topics | {"all topics": sum(topics.values(), [])}).items():
            expect({len(one.replica_nodes) for one in partitions}, {factor}, f"the factor of {name}")
            counts = Counter(id for one in partitions for id in one.isr_nodes)
            shares = [counts[node.id] for node in self.nodes]
            assert sum(shares) == factor * len(partitions) and max(shares) - min(shares) <= 1, f"in sync of {name}: {counts}"

    def wait_for_records(self, topic: str, count: int) -> None:
        eventually(lambda: expect(ask.log_end(self.leader_of(topic), topic, 0).offset, count, f"the end of {topic}"))
        self.wait_until_replicas_equal([topic])


class Proxy:
    """The other nodes reach this one's broker through it."""

    def __init__(self, node: Broker) -> None:
        self.node, self.address = node, (f"{INNER}.{BRIDGE_NUMBER}", 9000 + node.id)
        node.settings["advertised.listeners"] = "EXTERNAL://{}:{},INTERNAL://{}:{}".format(*node.external, *self.address)
        self.open()

    def open(self) -> None:
        self.sockets = [socket.create_server(self.address)]
        threading.Thread(target=self.accept, args=[self.sockets[0]], daemon=True).start()

    def accept(self, server: socket.socket) -> None:
        while server.fileno() >= 0:
            with suppress(OSError):
                pair = [server.accept()[0], socket.create_connection(self.node.internal)]
                self.sockets += pair
                for ends in (pair, pair[::-1]):
                    threading.Thread(target=self.copy, args=ends, daemon=True).start()

    def copy(self, source: socket.socket, sink: socket.socket) -> None:
        with suppress(OSError):
            while data := source.recv(1 << 16):
                sink.sendall(data)
            sink.shutdown(socket.SHUT_WR)

    def close(self) -> None:
        for one in self.sockets:
            with one, suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)
