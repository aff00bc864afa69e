"""A connection that stays open, the client's side of each SASL mechanism, and the requests that many tests send."""

import base64
import hashlib
import hmac
import json
import secrets
import socket
import ssl
import time
from types import SimpleNamespace

import codec
from runner import PATIENCE_SECONDS, eventually, expect

# Every password and key of the suite has this word in it, so that one search finds any that leaks.
SECRET = "s3cr3t"
SCRAM_HASHES = {"SCRAM-SHA-256": "sha256", "SCRAM-SHA-512": "sha512"}
SCRAM_CODES = {"SCRAM-SHA-256": 1, "SCRAM-SHA-512": 2}


def password_of(user: str) -> str:
    return f"{user}-{SECRET}"


def base64_text(data: bytes) -> str:
    return base64.b64encode(data).decode()


def base64_url(data: bytes | dict) -> str:
    data = json.dumps(data).encode() if isinstance(data, dict) else data
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def claims(user: str, seconds: int = 3600) -> dict:
    now = int(time.time())
    return {"sub": user, "iat": now - 7200, "exp": now + seconds}


def unsigned_token(payload: dict) -> str:
    return f"{base64_url({'alg': 'none'})}.{base64_url(payload)}."


class Closed(ConnectionError):
    pass


class Connection:
    def __init__(self, port: int, tls: ssl.SSLContext | None = None, source: str = "127.0.0.1") -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), PATIENCE_SECONDS, (source, 0))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname="localhost")
        self.client_id = "security"

    def send_frame(self, frame: bytes) -> None:
        self.socket.sendall(len(frame).to_bytes(4, "big") + frame)

    def read(self, size: int) -> bytes:
        data = bytearray()
        while len(data) < size:
            if not (part := self.socket.recv(size - len(data))):
                raise Closed("the node closed the connection")
            data += part
        return bytes(data)

    def read_frame(self) -> bytes:
        return self.read(int.from_bytes(self.read(4), "big"))

    def rest(self) -> bytes:
        """All that arrives until the node closes the connection."""
        data = b""
        try:
            while part := self.socket.recv(4096):
                data += part
        except ConnectionResetError:
            pass
        return data

    def expect_closed(self) -> None:
        expect(self.rest(), b"", "what came before the close")

    def send(self, api: str, version: int, /, **body) -> None:
        self.send_frame(codec.encode_request(api, version, body, self.client_id))

    def call(self, api: str, version: int, /, **body) -> SimpleNamespace:
        self.send(api, version, **body)
        return codec.decode_response(api, version, self.read_frame())

    def handshake(self, mechanism: str, version: int = 1) -> "Connection":
        expect(self.call("SaslHandshake", version, mechanism=mechanism).error_code, 0, f"the handshake for {mechanism}")
        return self

    def authenticate(self, message: str) -> SimpleNamespace:
        return self.call("SaslAuthenticate", 2, auth_bytes=message.encode())

    def plain(self, user: str, password: str = "") -> SimpleNamespace:
        return self.handshake("PLAIN").authenticate(f"\0{user}\0{password or password_of(user)}")

    def bearer(self, token: str) -> SimpleNamespace:
        return self.handshake("OAUTHBEARER").authenticate(f"n,,\x01auth=Bearer {token}\x01\x01")

    def scram(self, mechanism: str, user: str, password: str = "", extension: str = "", doubles_nonce: bool = False):
        """Returns the last response, with the number of its `round`."""
        digest, nonce = SCRAM_HASHES[mechanism], secrets.token_hex(12)
        first = f"n={user.replace('=', '=3D').replace(',', '=2C')},r={nonce}{extension}"
        answer = self.handshake(mechanism).authenticate(f"n,,{first}")
        if answer.error_code:
            return SimpleNamespace(**vars(answer), round=1)
        challenge = answer.auth_bytes.decode()
        fields = dict(field.split("=", 1) for field in challenge.split(","))
        assert fields["r"].startswith(nonce) and fields["r"] != nonce, f"the nonce is not extended: {challenge}"
        password = password or password_of(user)
        salted = hashlib.pbkdf2_hmac(digest, password.encode(), base64.b64decode(fields["s"]), int(fields["i"]))
        final = f"c=biws,r={nonce * doubles_nonce}{fields['r']}"
        transcript = f"{first},{challenge},{final}".encode()
        client_key = hmac.digest(salted, b"Client Key", digest)
        signature = hmac.digest(hashlib.new(digest, client_key).digest(), transcript, digest)
        answer = self.authenticate(f"{final},p={base64_text(bytes(a ^ b for a, b in zip(client_key, signature)))}")
        if not answer.error_code:
            proof = hmac.digest(hmac.digest(salted, b"Server Key", digest), transcript, digest)
            expect(answer.auth_bytes.decode(), f"v={base64_text(proof)}", "the server's signature")
        return SimpleNamespace(**vars(answer), round=2)

    def token_login(self, token: SimpleNamespace, mechanism: str = "SCRAM-SHA-256") -> SimpleNamespace:
        return self.scram(mechanism, token.token_id, base64_text(token.hmac), ",tokenauth=true")

    def expect_served(self) -> None:
        assert self.call("Metadata", 12, topics=[]).brokers, "Metadata names no broker"

    def principal(self) -> str:
        """Whom the node takes this connection for. It tells that to whoever creates a token."""
        token = self.create_token()
        expect(token.error_code, 0, "CreateDelegationToken")
        return f"{token.principal_type}:{token.principal_name}"

    def create_token(self, owner: str | None = None, renewers: tuple[str, ...] = (), lifetime_ms: int = -1):
        owned = {"owner_principal_type": owner and "User", "owner_principal_name": owner}
        return self.call(
            "CreateDelegationToken", 3, **owned, renewers=principals(*renewers), max_lifetime_ms=lifetime_ms
        )

    def describe_topic(self, name: str, creates: bool = False) -> SimpleNamespace:
        return self.call("Metadata", 12, topics=[{"name": name}], allow_auto_topic_creation=creates).topics[0]

    def try_create_topic(self, name: str, partitions: int = 1, version: int = 7, replicas: int = 1, **body):
        topics = [{"name": name, "num_partitions": partitions, "replication_factor": replicas}]
        return self.call("CreateTopics", version, topics=topics, **body)

    def create_topic(self, name: str, partitions: int = 1) -> bytes:
        """Creates a topic with one record, and returns its id."""
        (topic,) = self.try_create_topic(name, partitions).topics
        expect(topic.error_code, 0, f"CreateTopics of {name}")
        eventually(lambda: expect(self.produce(name).code, 0, f"the first record of {name}"))
        return topic.topic_id

    def produce(self, topic: str | bytes, size: int = 1) -> SimpleNamespace:
        """Writes to the first partition of the topic with this name or id."""
        data = {"name": topic, "topic_id": topic, "partition_data": [{"records": codec.batch(size)}]}
        answer = self.call("Produce", 12 + isinstance(topic, bytes), acks=1, timeout_ms=60_000, topic_data=[data])
        code = answer.responses[0].partition_responses[0].error_code
        return SimpleNamespace(code=code, throttle_time_ms=answer.throttle_time_ms)

    def fetch(self, topic: str) -> SimpleNamespace:
        return self.call("Fetch", 12, topics=[{"topic": topic, "partitions": [{"partition_max_bytes": 1 << 20}]}])

    def fetch_code(self, topic: str) -> int:
        return self.fetch(topic).responses[0].partitions[0].error_code

    def set_broker_configs(self, settings: dict[str, object], broker: str = "1") -> SimpleNamespace:
        configs = [{"name": name, "value": str(value)} for name, value in settings.items()]
        resource = {"resource_type": 4, "resource_name": broker, "configs": configs}
        return self.call("IncrementalAlterConfigs", 1, resources=[resource]).responses[0]

    def set_scram(self, user: str, mechanism: str, password: str = "") -> None:
        salt, secret = secrets.token_bytes(16), (password or password_of(user)).encode()
        salted = hashlib.pbkdf2_hmac(SCRAM_HASHES[mechanism], secret, salt, 4096)
        fields = {"name": user, "mechanism": SCRAM_CODES[mechanism], "iterations": 4096, "salt": salt}
        answer = self.call("AlterUserScramCredentials", 0, upsertions=[fields | {"salted_password": salted}])
        expect(answer.results[0].error_code, 0, f"AlterUserScramCredentials of {user}")

    def set_quota(self, entity: dict[str, str | None], key: str, value: float | None) -> None:
        """A name of None is the default entity, and a value of None removes the quota."""
        names = [{"entity_type": kind, "entity_name": name} for kind, name in entity.items()]
        entry = {"entity": names, "ops": [{"key": key, "value": value or 0, "remove": value is None}]}
        expect(self.call("AlterClientQuotas", 1, entries=[entry]).entries[0].error_code, 0, f"the quota of {entity}")
        match = [{"entity_type": kind, "match_type": int(name is None), "match": name} for kind, name in entity.items()]

        def check() -> None:
            entries = self.call("DescribeClientQuotas", 1, components=match, strict=True).entries
            expect({one.key: one.value for entry in entries for one in entry.values}.get(key), value, key)

        eventually(check)


def principals(*users: str) -> list[dict]:
    return [{"principal_type": "User", "principal_name": user} for user in users]
