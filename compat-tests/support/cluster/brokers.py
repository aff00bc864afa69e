"""Runs a client's own tests against a cluster of combined nodes, which `$BROKER_CTL stop|start ID` stops and starts.

In the nodes' settings, `{id}` stands for the id of each node."""

import os
import socketserver
import subprocess
import sys
import threading
from pathlib import Path

import network
import nodes
from cluster import COMBINED, Cluster

# The tests were written for Kafka's default timeouts.
LEFT_AT_DEFAULT = ("broker.session.timeout.ms", "broker.heartbeat.interval.ms")


def configure(node: nodes.Node, properties: str) -> None:
    for key in LEFT_AT_DEFAULT:
        del node.settings[key]
    lines = properties.replace("{id}", str(node.id)).splitlines()
    node.settings |= dict(line.split("=", 1) for line in lines if line and not line.startswith("#"))
    network.run("mount", "--options=remount,size=1g", node.disk)


def serve_orders(cluster: Cluster) -> str:
    """Returns the command that sends an order and waits until it is carried out."""

    class Order(socketserver.StreamRequestHandler):
        def handle(self) -> None:
            verb, id = self.rfile.readline().decode().split()
            node = cluster.node(int(id))
            if verb == "stop":
                nodes.stop(node)
            elif not node.is_running():
                nodes.start(node)
            self.wfile.write(b"done\n")

    server = socketserver.TCPServer(("127.0.0.1", 0), Order)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"{Path(__file__).with_name('order')} {server.server_address[1]}"


def main(count: str, properties: str, script: str, *arguments: str) -> int:
    network.prepare()
    cluster = Cluster(*[COMBINED] * int(count))
    for node in cluster.nodes:
        configure(node, Path(properties).read_text())
    cluster.start()
    environment = os.environ | {"BROKER_CTL": serve_orders(cluster)}
    code = subprocess.call([script, cluster.bootstrap(), *arguments], env=environment)
    # Replicas hide the death of a node from the tests.
    ended = ", ".join(str(node) for node in cluster.nodes if not node.is_running())
    if ended:
        print(f"FAIL run.sh -- no longer running after the tests: {ended}")
    return code


# The kernel ends the nodes with this process, the first of its namespace.
sys.exit(main(*sys.argv[1:]))
