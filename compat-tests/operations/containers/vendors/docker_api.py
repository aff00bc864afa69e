"""A relay before the engine that describes a container's ports as Docker does.

Podman 4.3 lists exposed ports among the bindings although they are not mapped, and Testcontainers for
Node waits for them in vain. It also leaves the host's address empty, so that Testcontainers for Rust
finds no port. Neither has to do with what runs in the container. All other calls pass untouched.
"""

import json
import os
import re
import socket
import socketserver
from contextlib import suppress
from threading import Thread

ENGINE = os.environ["DOCKER_HOST"].removeprefix("unix://")
INSPECTION = re.compile(rb"GET (\S*/containers/[^/ ]+/json\S*) HTTP")


def connect() -> socket.socket:
    engine = socket.socket(socket.AF_UNIX)
    engine.connect(ENGINE)
    return engine


def inspect(path: bytes) -> bytes:
    with connect() as engine, engine.makefile("rb") as answer:
        engine.sendall(b"GET %s HTTP/1.0\r\n\r\n" % path)
        status = answer.readline().split(b" ", 1)[1]
        container = json.loads(answer.read().split(b"\r\n\r\n", 1)[1])
    if host := container.get("HostConfig"):
        host["PortBindings"] = {port: to for port, to in host["PortBindings"].items() if to}
        for bindings in container["NetworkSettings"]["Ports"].values():
            for binding in bindings or []:
                binding["HostIp"] = binding["HostIp"] or "0.0.0.0"
    body = json.dumps(container).encode()
    headers = b"Content-Type: application/json\r\nContent-Length: %d\r\n\r\n" % len(body)
    return b"HTTP/1.1 " + status + headers + body


class Relay(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        with connect() as engine, suppress(OSError):
            answers = Thread(target=self.pass_answers, args=[engine], daemon=True)
            answers.start()
            # Clients write the head of a request in one piece, and only after the last answer.
            while data := self.request.recv(65536):
                if match := INSPECTION.match(data):
                    self.request.sendall(inspect(match[1]))
                else:
                    engine.sendall(data)
            engine.shutdown(socket.SHUT_WR)
            answers.join()

    def pass_answers(self, engine: socket.socket) -> None:
        with suppress(OSError):
            while data := engine.recv(65536):
                self.request.sendall(data)
            self.request.shutdown(socket.SHUT_WR)


def serve() -> str:
    """Starts the relay and returns its DOCKER_HOST."""
    server = socketserver.ThreadingUnixStreamServer(f"{ENGINE}.relay", Relay)
    server.daemon_threads = True
    Thread(target=server.serve_forever, daemon=True).start()
    return f"unix://{ENGINE}.relay"


# The prefix of a command that is to use the relay.
RELAY = ["env", f"DOCKER_HOST={serve()}"]
