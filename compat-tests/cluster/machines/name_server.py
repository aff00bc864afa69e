"""A name server on the bridge, which takes the place of /etc/hosts and can be slow or silent."""

import socket
import socketserver
import struct
import threading
import time

from network import BRIDGE_NUMBER, INNER, WORK
from nodes import CONTROLLER_PORT, EXTERNAL_PORT, INTERNAL_PORT
from replicas import Broker

ADDRESS = f"{INNER}.{BRIDGE_NUMBER}"
HEADER_BYTES, TYPE_A, CLASS_IN, TTL_SECONDS = 12, 1, 1, 5
FOUND, UNKNOWN, NAME_OF_QUESTION = 0x8580, 0x8583, 0xC00C


class NameServer(socketserver.ThreadingUDPServer):
    def __init__(self, nodes: list[Broker], delay_seconds: float = 0) -> None:
        super().__init__((ADDRESS, 53), socketserver.BaseRequestHandler)
        self.addresses = {node.host.name: [node.host.inner_ip] for node in nodes}
        self.delay_seconds, self.is_silent = delay_seconds, False
        self.former_files = {path: path.read_text() for path in (WORK / "hosts", WORK / "resolv.conf")}
        for node in nodes:
            node.settings["advertised.listeners"] = node.settings["listeners"]
            node.settings["listeners"] = f"EXTERNAL://:{EXTERNAL_PORT},INTERNAL://:{INTERNAL_PORT},CONTROLLER://:{CONTROLLER_PORT}"

    def __enter__(self) -> NameServer:
        (WORK / "hosts").write_text(f"127.0.0.1 localhost {socket.gethostname()}\n")
        # By default the resolver itself gives up after 5 s.
        (WORK / "resolv.conf").write_text(f"nameserver {ADDRESS}\noptions timeout:10\n")
        threading.Thread(target=self.serve_forever, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()
        for path, text in self.former_files.items():
            path.write_text(text)

    def finish_request(self, request: tuple[bytes, socket.socket], client: tuple[str, int]) -> None:
        if not self.is_silent:
            time.sleep(self.delay_seconds)
            self.socket.sendto(self.answer_to(request[0]), client)

    def answer_to(self, query: bytes) -> bytes:
        """Only a name's first label counts, so that a search domain makes no difference."""
        question = query[HEADER_BYTES : query.index(0, HEADER_BYTES) + 5]
        addresses = self.addresses.get(question[1 : 1 + question[0]].decode(), [])
        head = struct.pack(">HHHIH", NAME_OF_QUESTION, TYPE_A, CLASS_IN, TTL_SECONDS, 4)
        records = [head + socket.inet_aton(address) for address in addresses if question[-3] == TYPE_A]
        return query[:2] + struct.pack(">5H", FOUND if addresses else UNKNOWN, 1, len(records), 0, 0) + question + b"".join(records)
