"""As much of S3 as a broker needs, in memory, over TLS, and with a delay. A real store would take the cores that are being measured."""

import itertools
import ssl
import subprocess
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

DELAY_S = 0.05


class SlowStore(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, folder: Path) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.objects: dict[str, tuple[str, bytes]] = {}
        self.tags = itertools.count()
        self.downloads: list[int] = []
        request = "openssl req -x509 -nodes -subj /CN=store -addext subjectAltName=IP:127.0.0.1 -keyout store.key -out store.pem"
        subprocess.run(request.split(), cwd=folder, check=True, capture_output=True)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(folder / "store.pem", folder / "store.key")
        self.socket = context.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        self.settings = {
            "ottla.remote.url": "s3://bucket",
            "ottla.remote.s3.endpoint": f"https://127.0.0.1:{self.server_port}",
            "ottla.remote.s3.ca.location": str(folder / "store.pem"),
            "ottla.remote.s3.access.key.id": "unused",
            "ottla.remote.s3.secret.access.key": "unused",
        }
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def server_close(self) -> None:
        self.shutdown()
        self.objects.clear()
        super().server_close()

    def handle_error(self, request: object, client_address: object) -> None:
        """A broker drops its connections without a word."""


class Handler(BaseHTTPRequestHandler):
    """It deletes nothing. A broker uploads again what a listing lacks."""

    server: SlowStore
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def answer(self, status: int, tag: str = "", content: bytes = b"") -> None:
        time.sleep(DELAY_S)
        self.send_response_only(status)
        self.send_header("ETag", tag)
        self.send_header("Last-Modified", self.date_time_string())
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    def content(self) -> bytes:
        return self.rfile.read(int(self.headers["Content-Length"]))

    def listing(self) -> str:
        prefix = parse_qs(urlsplit(self.path).query).get("prefix", [""])[0]
        keys = [path.removeprefix("/bucket/") for path in list(self.server.objects)]
        names = [key.removeprefix(prefix) for key in keys if key.startswith(prefix)]
        folders = {name.split("/")[0] for name in names if "/" in name}
        details = "<Size>0</Size><LastModified>2000-01-01T00:00:00Z</LastModified>"
        entries = [f"<Contents><Key>{prefix}{name}</Key>{details}</Contents>" for name in names if "/" not in name]
        entries += [f"<CommonPrefixes><Prefix>{prefix}{folder}/</Prefix></CommonPrefixes>" for folder in folders]
        return f"<ListBucketResult>{''.join(entries)}</ListBucketResult>"

    def do_GET(self) -> None:
        if "?" in self.path:
            self.answer(200, content=self.listing().encode())
        elif self.path in self.server.objects:
            tag, content = self.server.objects[self.path]
            self.server.downloads.append(len(content))
            self.answer(200, tag, content)
        else:
            self.answer(404, content=b"<Code>NoSuchKey</Code>")

    def do_PUT(self) -> None:
        content, tag = self.content(), str(next(self.server.tags))
        old_tag, _ = self.server.objects.get(self.path, ("", b""))
        if self.headers.get("If-Match", old_tag) != old_tag or (old_tag and "If-None-Match" in self.headers):
            self.answer(412)
        else:
            self.server.objects[self.path] = tag, content
            self.answer(200, tag)

    def do_POST(self) -> None:
        self.content()
        self.answer(200, content=b"<DeleteResult><Deleted><Key>any</Key></Deleted></DeleteResult>")
