"""What the XML interfaces of S3 and Google Cloud Storage have in common: one bucket in memory, on the loopback address."""

import contextlib
import html
import itertools
import ssl
import subprocess
import threading
import time
import urllib.parse
from dataclasses import dataclass, field
from email.message import Message
from functools import cache
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from history import new_directory

BUCKET = "the-logs"
# Both services may answer with fewer names than were asked for, and so every listing has several pages.
PAGE_SIZE = 2


@dataclass
class Request:
    method: str
    bucket: str
    key: str
    query: dict[str, str]
    headers: Message
    body: bytes


@dataclass
class Response:
    status: int
    body: bytes = b""
    headers: dict[str, str] = field(default_factory=dict)


@dataclass
class StoredObject:
    body: bytes
    generation: int


class Refusal(Exception):
    def __init__(self, status: int, code: str, message: str, details: str = "") -> None:
        elements = {"Code": code, "Message": message, "Details": details}
        text = "".join(f"<{name}>{html.escape(value)}</{name}>" for name, value in elements.items() if value)
        self.response = Response(status, f"<?xml version='1.0' encoding='UTF-8'?><Error>{text}</Error>".encode())


def openssl(words: str, folder: Path, stdin: bytes = b"") -> subprocess.CompletedProcess:
    return subprocess.run(["openssl", *words.split()], cwd=folder, input=stdin, capture_output=True)


@cache
def certificate() -> Path:
    """A file for the loopback address, beside which `server.key` lies."""
    folder = new_directory()
    openssl("req -x509 -nodes -subj /CN=store -addext subjectAltName=IP:127.0.0.1 -keyout server.key -out server.pem", folder)
    return folder / "server.pem"


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def serve(self) -> None:
        url = urllib.parse.urlsplit(self.path)
        bucket, _, key = url.path[1:].partition("/")
        length = int(self.headers.get("Content-Length", 0))
        body = self.rfile.read(length)
        if len(body) < length:
            raise ConnectionError("the client is gone")
        query = dict(urllib.parse.parse_qsl(url.query, keep_blank_values=True))
        request = Request(self.command, urllib.parse.unquote(bucket), urllib.parse.unquote(key), query, self.headers, body)
        response = self.server.store.answer(request)
        self.send_response(response.status)
        for name, value in (response.headers | {"Content-Length": len(response.body), "Last-Modified": self.date_time_string()}).items():
            self.send_header(name, str(value))
        self.end_headers()
        self.wfile.write(response.body)

    do_GET = do_PUT = do_POST = do_DELETE = serve

    def handle(self) -> None:
        # The tests kill brokers in the middle of their calls.
        with contextlib.suppress(OSError):
            super().handle()

    def log_message(self, *_) -> None:
        pass


class Server(ThreadingHTTPServer):
    request_queue_size = 128


class StandIn(contextlib.ExitStack):
    """A subclass has the `settings` that lead here, and says how to `check` a request and which `tags` an object has."""

    has_one_write_per_second = False

    def __init__(self, scheme: str = "https") -> None:
        super().__init__()
        self.objects: dict[str, StoredObject] = {}
        self.change_times: dict[str, float] = {}
        self.throttled_count = 0
        self.lock, self.generations = threading.Lock(), itertools.count(time.time_ns() // 1000)
        server = self.enter_context(Server(("127.0.0.1", 0), Handler))
        server.store = self
        if scheme == "https":
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            tls.load_cert_chain(certificate(), certificate().with_suffix(".key"))
            server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        self.callback(server.shutdown)
        self.port = server.server_port
        self.endpoint = f"{scheme}://127.0.0.1:{self.port}"

    @property
    def reader_settings(self) -> dict:
        return self.settings

    def keys(self) -> list[str]:
        with self.lock:
            return list(self.objects)

    def answer(self, request: Request) -> Response:
        try:
            with self.lock:
                if request.bucket != BUCKET:
                    raise Refusal(404, "NoSuchBucket", "The specified bucket does not exist.")
                if request.method in ("PUT", "DELETE"):
                    self.check_rate(request.key)
                self.check(request)
                return self.apply(request)
        except Refusal as refusal:
            return refusal.response

    def check_rate(self, key: str) -> None:
        if self.has_one_write_per_second and time.monotonic() < self.change_times.get(key, 0) + 1:
            self.throttled_count += 1
            raise Refusal(429, "SlowDown", "The object exceeded the rate limit for object mutation operations.")

    def apply(self, request: Request) -> Response:
        if request.method == "GET" and not request.key:
            return self.list_page(request.query)
        if request.method == "PUT":
            self.objects[request.key] = StoredObject(request.body, next(self.generations))
            self.change_times[request.key] = time.monotonic()
            return Response(200, headers=self.tags(request, self.objects[request.key]))
        if request.key not in self.objects:
            raise Refusal(404, "NoSuchKey", "The specified key does not exist.")
        if request.method == "DELETE":
            del self.objects[request.key]
            return Response(204)
        return Response(200, self.objects[request.key].body, self.tags(request, self.objects[request.key]))

    def list_page(self, query: dict[str, str]) -> Response:
        prefix, after = query.get("prefix", ""), query.get("continuation-token", "")
        entries = {prefix + "".join(key[len(prefix) :].partition("/")[:2]) for key in self.objects if key.startswith(prefix)}
        names = sorted(name for name in entries if name > after)
        page, text = names[:PAGE_SIZE], ""
        for name in (it for it in page if it in self.objects):
            size = len(self.objects[name].body)
            text += f"<Contents><Key>{name}</Key><Size>{size}</Size><LastModified>2026-01-01T00:00:00.000Z</LastModified></Contents>"
        text += "".join(f"<CommonPrefixes><Prefix>{it}</Prefix></CommonPrefixes>" for it in page if it not in self.objects)
        if page != names:
            text += f"<IsTruncated>true</IsTruncated><NextContinuationToken>{page[-1]}</NextContinuationToken>"
        return Response(200, f"<ListBucketResult>{text}</ListBucketResult>".encode())
