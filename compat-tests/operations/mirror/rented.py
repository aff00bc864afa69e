"""What rented clusters need: Amazon's login, and schemas that only a registry's API shows."""

import base64
import hashlib
import hmac
import json
import os
import socket
import socketserver
import struct
import subprocess
import tempfile
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, quote, urlsplit

import behaviours
from behaviours import REGISTRY, Side
from link import Link, expect_words
from local_broker import binary, request
from network import WORK
from runner import PATIENCE_SECONDS, eventually, expect
from wire import Message, framed, read_frame, round_trip

TESTS: dict[str, Callable[[], None]] = {}
between = partial(behaviours.between, into=TESTS)
SECRETS = {"USER": "user/secret", "PROFILE": "profile+secret", "ROLE": "role=secret", "MACHINE": "machine secret"}
PLUG_IN = "software.amazon.msk.auth.iam."
IAM = f"""security.protocol=SASL_PLAINTEXT
sasl.mechanism=AWS_MSK_IAM
sasl.client.callback.handler.class={PLUG_IN}IAMClientCallbackHandler
sasl.jaas.config={PLUG_IN}IAMLoginModule required OPTIONS;
"""
TOKEN = f"""security.protocol=SASL_PLAINTEXT
sasl.mechanism=OAUTHBEARER
sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;
sasl.login.callback.handler.class={PLUG_IN}IAMOAuthBearerLoginCallbackHandler
sasl.client.callback.handler.class={PLUG_IN}IAMOAuthBearerLoginCallbackHandler
"""
NAMES = ["Action", *(f"X-Amz-{it}" for it in "Algorithm Credential Date Expires Security-Token Signature SignedHeaders".split())]
HANDSHAKE, API_VERSIONS, AUTHENTICATE = 17, 18, 36


def signer(host: str, query: dict[str, str]) -> str | None:
    """The id of the key that has signed the request."""
    signed = {name: value for name, value in query.items() if name not in ("X-Amz-Signature", "User-Agent")}
    key_id, *scope = query["X-Amz-Credential"].split("/")
    text = "&".join(f"{name}={quote(value, safe='~')}" for name, value in sorted(signed.items()))
    text = "\n".join(["GET", "/", text, f"host:{host}", "", "host", hashlib.sha256().hexdigest()])
    text = "\n".join(["AWS4-HMAC-SHA256", query["X-Amz-Date"], "/".join(scope), hashlib.sha256(text.encode()).hexdigest()])
    key = f"AWS4{SECRETS[key_id]}".encode()
    for part in [*scope, text]:
        key = hmac.digest(key, part.encode(), "sha256")
    return key_id if key.hex() == query["X-Amz-Signature"] and scope[1] == "eu-west-1" else None


def read_login(frame: bytes) -> str | None:
    if b"auth=Bearer " in frame:
        token = frame.split(b"auth=Bearer ")[1].split(b"\x01")[0]
        url = urlsplit(base64.urlsafe_b64decode(token + b"==").decode())
        return signer(url.netloc, dict(parse_qsl(url.query)))
    payload = json.loads(frame[frame.index(b'{"') : frame.rindex(b"}") + 1])
    return signer(payload["host"], {name: payload[name.lower()] for name in NAMES if name.lower() in payload})


class Gate(socketserver.BaseRequestHandler):
    """Stands in for MSK's login in front of a node."""

    def answer(self, frame: bytes, api: str, **fields: object) -> None:
        response = Message(f"{api}Response", struct.unpack(">h", frame[2:4])[0])
        self.request.sendall(framed(frame[4:8] + bytes(response.is_flexible) + response.encode(response.schema, fields)))

    def handle(self) -> None:
        user = None
        with suppress(ConnectionError), socket.create_connection(self.server.node) as node:
            while frame := read_frame(self.request):
                key = struct.unpack(">h", frame[:2])[0]
                if key == HANDSHAKE:
                    self.answer(frame, "SaslHandshake", mechanisms=["AWS_MSK_IAM", "OAUTHBEARER"])
                elif key == AUTHENTICATE:
                    user = read_login(frame)
                    self.server.users.add(user)
                    reply = b"" if b"auth=Bearer " in frame else b'{"version":"2020_10_22","request-id":"1"}'
                    self.answer(frame, "SaslAuthenticate", error_code=0 if user else 58, error_message="Access denied", auth_bytes=reply)
                elif user or key == API_VERSIONS:
                    self.request.sendall(framed(round_trip(node, frame)))
                else:
                    return


class Platform(BaseHTTPRequestHandler):
    """Stands in for the token service and for a machine's metadata address."""

    def do_GET(self) -> None:
        query = dict(parse_qsl(urlsplit(self.path).query))
        self.server.paths.append(self.path)
        if self.path.endswith(("/token", "/security-credentials/")):
            body = "word"
        elif not query:
            keys = {"AccessKeyId": "MACHINE", "SecretAccessKey": SECRETS["MACHINE"], "Token": "t"}
            body = json.dumps(keys | {"Expiration": "2999-01-01T00:00:00Z"})
        elif len(self.server.paths) == 1:
            body = "<Code>Throttling</Code><Message>later</Message>"
        elif signer(self.headers["Host"], query) == "USER" and query["RoleArn"] == "arn:aws:iam::1:role/mover":
            body = f"<AccessKeyId>ROLE</AccessKeyId><SecretAccessKey>{SECRETS['ROLE']}</SecretAccessKey><SessionToken>a+/=</SessionToken>"
        else:
            body = "<Message>not authorized</Message>"
        self.send_response_only(403 if "Message" in body else 200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())

    do_PUT = do_GET


@contextmanager
def serving(kind: type, handler: type) -> Iterator[socketserver.TCPServer]:
    with kind(("127.0.0.1", 0), handler) as server:
        server.daemon_threads, server.users, server.paths = True, set(), []
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()


def new_file(text: str) -> str:
    with tempfile.NamedTemporaryFile("w", dir=WORK, delete=False) as file:
        file.write(text)
    return file.name


def the_tools_log_in_with_iam_and_ask_no_metadata_address_unasked() -> None:
    with serving(socketserver.ThreadingTCPServer, Gate) as gate, serving(ThreadingHTTPServer, Platform) as platform:
        port, url = gate.server_address[1], f"http://127.0.0.1:{platform.server_address[1]}"
        profiles = new_file(f"[prod]\naws_access_key_id = PROFILE\naws_secret_access_key = {SECRETS['PROFILE']}\n")
        variables = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
        variables |= {"AWS_REGION": "eu-west-1", "AWS_SHARED_CREDENTIALS_FILE": profiles, "AWS_CONFIG_FILE": new_file("")}
        variables |= {"AWS_ENDPOINT_URL_STS": url, "AWS_EC2_METADATA_SERVICE_ENDPOINT": url}
        keys = {"AWS_ACCESS_KEY_ID": "USER", "AWS_SECRET_ACCESS_KEY": SECRETS["USER"]}
        with socket.create_server(("127.0.0.1", 0)) as free:
            gate.node = free.getsockname()
        listeners = {"listeners": f"PLAINTEXT://127.0.0.1:0,IAM://127.0.0.1:{gate.node[1]}"}
        listeners |= {"advertised.listeners": f"PLAINTEXT://127.0.0.1:0,IAM://127.0.0.1:{port}"}
        listeners |= {"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,IAM:PLAINTEXT,CONTROLLER:PLAINTEXT"}
        with Side(listeners) as source, Side() as target:
            source.seed("a", "012")

            def mirror(action: str, properties: str, options: str = "", **more: str) -> tuple[int, set, str]:
                gate.users.clear()
                words = ["--source", f"127.0.0.1:{port}", "--source-config", new_file(properties.replace("OPTIONS", options))]
                command = [binary(), "tools", "mirror", *words, "--bootstrap-server", target.bootstrap, action]
                done = subprocess.run(command, env=variables | more, capture_output=True, text=True, timeout=PATIENCE_SECONDS)
                return done.returncode, set(gate.users), done.stderr

            expect(mirror("--copy", IAM, **keys), (0, {"USER"}, ""))
            expect(target.values("a"), source.values("a"))
            expect(mirror("--verify", TOKEN, **keys, AWS_SESSION_TOKEN="x+y/z=="), (0, {"USER"}, ""))
            expect(mirror("--verify", IAM, 'awsProfileName="prod"', **keys), (0, {"PROFILE"}, ""))
            expect_words(mirror("--verify", IAM, **keys | {"AWS_SECRET_ACCESS_KEY": "wrong"})[2], "Access denied")
            expect_words(mirror("--verify", IAM)[2], "ottla.aws.credentials=platform")
            expect(platform.paths, [])
            expect(mirror("--verify", IAM, 'awsRoleArn="arn:aws:iam::1:role/mover"', **keys), (0, {"ROLE"}, ""))
            expect(len(platform.paths), 2, "the calls of the token service")
            expect_words(mirror("--verify", IAM, 'awsRoleArn="other"', **keys)[2], "403", "not authorized")
            expect(mirror("--verify", f"{IAM}ottla.aws.credentials=platform"), (0, {"MACHINE"}, ""))


TESTS["the_tools_log_in_with_iam_and_ask_no_metadata_address_unasked"] = the_tools_log_in_with_iam_and_ask_no_metadata_address_unasked


def ask_registry(side: Side, method: str, path: str, **body: object):
    return request(method, f"{side.kit.registry_url}/{path}", {"Content-Type": "application/json"}, body or None).json()


def record(name: str, field_type: str = "int") -> str:
    return json.dumps({"type": "record", "name": name, "fields": [{"name": "field", "type": field_type}]})


def all_versions(side: Side) -> list[tuple]:
    versions = ask_registry(side, "GET", "schemas?deleted=true&subjectPrefix=:*:")
    return [(it["subject"], it["version"], it["id"], it["deleted"], it["schema"]) for it in versions]


def over_http(source: Side, target: Side) -> list[str]:
    """The source's properties are like those from Confluent Cloud."""
    login = "basic.auth.credentials.source=USER_INFO\nbasic.auth.user.info=key:secret"
    return ["--source-config", new_file(f"schema.registry.url={source.kit.registry_url}\n{login}"), "--registry", target.kit.registry_url]


@between(REGISTRY)
def a_registry_that_is_turned_on_after_the_fail_over_skips_ids_too(source, target, link):
    ask_registry(source, "PUT", "mode", mode="IMPORT")
    ask_registry(source, "POST", "subjects/early/versions", schema=record("Early"), id=5000, version=1)
    ask_registry(source, "PUT", "mode", mode="READWRITE")
    behaviours.catch_up(source, target, "_schemas")
    missed = source.registry("subjects/late/versions", record("Late"))["id"]
    Link(None, link.target).run("--fail-over")
    with Side(REGISTRY, from_=target.kit.snapshot("opened")) as successor:
        assert successor.registry("subjects/own/versions", record("Own"))["id"] > missed


@between(REGISTRY, REGISTRY)
def schemas_come_over_http_with_their_ids_and_the_registry_opens_with_the_last_wave(source, target, link):
    ask_registry(source, "PUT", "mode", mode="IMPORT")
    ask_registry(source, "POST", "subjects/part/versions", schema=record("Part"), id=100_009, version=3)
    references = [{"name": "Part", "subject": "part", "version": 3}]
    ask_registry(source, "POST", "subjects/a-value/versions", schema=record("Whole", "Part"), references=references, id=100_001, version=1)
    ask_registry(source, "PUT", "mode", mode="READWRITE")
    for subject in "gone", ":.east:a%2Fb", *(f"many-{index}" for index in range(210)):
        source.registry(f"subjects/{subject}/versions", record("Other"))
    ask_registry(source, "DELETE", "subjects/gone")
    ask_registry(source, "PUT", "config/a-value", compatibility="FULL")
    options = over_http(source, target)
    expect_words(link.run("--plan", *options), "214 schema versions")
    with link.start("--follow", *options) as run:
        source.registry("subjects/late/versions", record("Late"))
        eventually(lambda: expect(all_versions(target), all_versions(source)), pause_seconds=0.5)
        expect_words(link.run("--cut-over", "--topics=a", *options), "215 schema versions", "takes no new schemas")
        expect(target.registry("subjects/own/versions", record("Own")).get("error_code"), 42205)
        expect_words(link.run("--cut-over", *options), "Opened the registry")
        assert "Warning" not in run.finish()
    expect_words(link.run("--verify", *options), "Equal: 215 schema versions")
    expect(target.registry("config/a-value")["compatibilityLevel"], "FULL")
    assert target.registry("subjects/own/versions", record("Own"))["id"] > 1000 + max(it[2] for it in all_versions(source))
    expect_words(link.run("--verify", *options), "also these of its own", "own")
    ask_registry(target, "DELETE", "subjects/late")
    expect_words(link.refusal("--verify", *options), "late", "is not on the target")


@between(REGISTRY, REGISTRY)
def a_fail_over_does_not_give_out_the_id_of_a_schema_that_it_has_missed(source, target, link):
    source.registry("subjects/a-value/versions", record("Early"))
    ask_registry(source, "PUT", "config", compatibility="FULL")
    with link.start("--follow", *over_http(source, target)):
        eventually(lambda: expect(target.registry("config")["compatibilityLevel"], "FULL"))
    missed = source.registry("subjects/b-value/versions", record("Late"))["id"]
    expect_words(Link(None, link.target).run("--fail-over", "--registry", target.kit.registry_url), "may be missing", "Opened the registry")
    expect(all_versions(target), all_versions(source)[:1])
    assert target.registry("subjects/own/versions", record("Own"))["id"] > missed


@between(REGISTRY, REGISTRY)
def an_id_that_means_another_schema_on_the_target_stops_the_move_before_it_begins(source, target, link):
    source.registry("subjects/a-value/versions", record("Theirs"))
    target.registry("subjects/own/versions", record("Ours"))
    expect_words(link.refusal("--cut-over", *over_http(source, target)), "with the id 1, is another schema", "Nothing was changed")
    expect_words(link.refusal("--follow", *over_http(target, source)), "Are the URLs swapped?")
    expect_words(link.refusal("--follow", *over_http(target, target)), "the target's own registry")
    expect((link.closed(), source.registry("mode"), target.registry("mode")), ({}, *[{"mode": "READWRITE"}] * 2))
