"""An HTTP proxy with a login, which is the only way to one stand-in."""

import base64
import contextlib
import select
import socket
import socketserver
import threading

from s3_stores import S3

PASSWORD, ENCODED_PASSWORD = "open/s@me", "open%2Fs%40me"
CREDENTIALS = base64.b64encode(f"ann:{PASSWORD}".encode()).decode()


def relay(one: socket.socket, other: socket.socket) -> None:
    while True:
        for source in select.select([one, other], [], [])[0]:
            if not (data := source.recv(1 << 16)):
                return
            (other if source is one else one).sendall(data)


class Handler(socketserver.StreamRequestHandler):
    # Without a buffer, all that follows the head is still in the socket.
    rbufsize = 0
    disable_nagle_algorithm = True

    def handle(self) -> None:
        store, head = self.server.store, ""
        while line := self.rfile.readline().decode().rstrip():
            head += f"{line}\r\n"
        store.proxy_count += 1
        is_tunnel = head.startswith(f"CONNECT {store.hidden_address} ")
        with contextlib.suppress(OSError):
            if f"uthorization: Basic {CREDENTIALS}\r\n" not in head:
                self.wfile.write(b"HTTP/1.1 407 Proxy Authentication Required\r\nContent-Length: 0\r\n\r\n")
            elif not is_tunnel and f" http://{store.hidden_address}/" not in head:
                self.wfile.write(b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n")
            else:
                self.forward(head, is_tunnel)

    def forward(self, head: str, is_tunnel: bool) -> None:
        with socket.create_connection(("127.0.0.1", self.server.store.port)) as upstream:
            upstream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if is_tunnel:
                self.wfile.write(b"HTTP/1.1 200 Connection established\r\n\r\n")
            else:
                upstream.sendall(f"{head}\r\n".encode())
            relay(self.connection, upstream)


class Server(socketserver.ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 128


class S3BehindProxy(S3):
    """The endpoint in `settings` has a port on which nobody listens. `plain_settings` lead to the store directly."""

    def __init__(self, scheme: str = "https") -> None:
        super().__init__(scheme)
        placeholder = self.enter_context(socket.socket())
        placeholder.bind(("127.0.0.1", 0))
        self.hidden_address, self.proxy_count = f"127.0.0.1:{placeholder.getsockname()[1]}", 0
        server = self.enter_context(Server(("127.0.0.1", 0), Handler))
        server.store = self
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        self.callback(server.shutdown)
        self.proxy_address = f"127.0.0.1:{server.server_address[1]}"
        self.settings["ottla.remote.s3.endpoint"] = f"{scheme}://{self.hidden_address}"
        self.settings["ottla.remote.proxy"] = f"http://ann:{ENCODED_PASSWORD}@{self.proxy_address}"
