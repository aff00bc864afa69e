"""Measures one node with secured listeners: the cost of records over TLS, and of logins."""

import base64
import hashlib
import hmac
import os
import socket
import ssl
import subprocess
import time
from functools import partial
from pathlib import Path

import brokers
import calls
import loads
import wire
from rows import WITH_KAFKA, Figure, Row

USER, PASSWORD, SALT, ITERATIONS = b"bench", b"bench-secret", b"bench-salt", 4096
SALTED_PASSWORD = hashlib.pbkdf2_hmac("sha256", PASSWORD, SALT, ITERATIONS)
LOGINS = 1000


class SecuredNode(brokers.Membership):
    """A single node with a listener for each security protocol, and an RSA key of 2048 bits."""

    def __init__(self, work):
        super().__init__(1, {1: brokers.free_port()})
        self.ports = {name: brokers.free_port() for name in ("SSL", "SASL_PLAINTEXT", "SASL_SSL")}
        self.certificate, self.store = Path(work) / "certificate.pem", Path(work) / "store.pem"
        if self.store.exists():
            return
        request = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost".split()
        names = ["-addext", "subjectAltName=IP:127.0.0.1"]
        files = ["-keyout", self.store, "-out", self.certificate]
        subprocess.run([*request, *names, *files], check=True, capture_output=True)
        self.store.write_text(self.store.read_text() + self.certificate.read_text())

    def settings(self, port):
        added = "".join(f",{name}://127.0.0.1:{port}" for name, port in self.ports.items())
        place = [it + added if it.startswith("listeners=") else it for it in super().settings(port)]
        modules = {
            "plain": f'plain.PlainLoginModule required user_{USER.decode()}="{PASSWORD.decode()}";',
            "scram-sha-256": "scram.ScramLoginModule required;",
        }
        logins = [
            f"listener.name.{listener}.{mechanism}.sasl.jaas.config="
            f"org.apache.kafka.common.security.{module}"
            for listener in ("sasl_plaintext", "sasl_ssl")
            for mechanism, module in modules.items()
        ]
        return [
            *place,
            *logins,
            "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,"
            + ",".join(f"{name}:{name}" for name in self.ports),
            "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256",
            "ssl.keystore.type=PEM",
            f"ssl.keystore.location={self.store}",
        ]

    def tls_properties(self):
        address = f"127.0.0.1:{self.ports['SSL']}"
        return {"bootstrap.servers": address, "security.protocol": "SSL", "ssl.ca.location": self.certificate}


def measure_logins(protocol, broker, scale, run_id):
    """One client connects, logs in and closes, so its own work bounds the rate too."""
    node = broker.membership
    create_scram_user(broker)
    context = ssl.create_default_context(cafile=node.certificate)
    count = max(100, int(LOGINS * scale))

    def log_in(mechanism):
        with calls.connect(node.ports[protocol], brokers.TIMEOUT_S) as connection:
            # Java's client does the same. Otherwise the first request waits for a delayed ACK.
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if protocol == "SASL_PLAINTEXT":
                return EXCHANGES[mechanism](connection)
            with context.wrap_socket(connection, server_hostname="127.0.0.1") as secured:
                return EXCHANGES[mechanism](secured)

    for mechanism in EXCHANGES:
        before, start_time = broker.cpu_s(), time.perf_counter()
        for _ in range(count):
            log_in(mechanism)
        seconds, used = time.perf_counter() - start_time, broker.cpu_s() - before
        name = f"logins with {mechanism} on {protocol}"
        yield Figure(f"{name}: processor", "µs CPU/login", used / count * 1e6)
        yield Figure(name, "logins/s", count / seconds)


def create_scram_user(broker):
    user = {"name": USER.decode(), "mechanism": 1, "iterations": ITERATIONS, "salt": SALT, "salted_password": SALTED_PASSWORD}
    with calls.connect(broker.port, brokers.TIMEOUT_S) as connection:
        wire.exchange(connection, "AlterUserScramCredentials", 0, upsertions=[user])
    time.sleep(1.0)  # Kafka responds before its broker knows the user.


def authenticate(connection, token):
    """Returns the broker's token (v0)."""
    response = wire.exchange(connection, "SaslAuthenticate", 0, auth_bytes=token)
    if response.error_code:
        raise RuntimeError(f"SaslAuthenticate: error {response.error_code}")
    return response.auth_bytes


def exchange_plain(connection):
    wire.exchange(connection, "SaslHandshake", 1, mechanism="PLAIN")
    authenticate(connection, b"\0" + USER + b"\0" + PASSWORD)


def exchange_scram(connection):
    wire.exchange(connection, "SaslHandshake", 1, mechanism="SCRAM-SHA-256")
    first = b"n=" + USER + b",r=" + os.urandom(12).hex().encode()
    challenge = authenticate(connection, b"n,," + first)
    final = b"c=biws," + challenge.split(b",")[0]
    client_key = hmac.digest(SALTED_PASSWORD, b"Client Key", "sha256")
    transcript = b",".join([first, challenge, final])
    signature = hmac.digest(hashlib.sha256(client_key).digest(), transcript, "sha256")
    proof = bytes(a ^ b for a, b in zip(client_key, signature))
    authenticate(connection, final + b",p=" + base64.b64encode(proof))


EXCHANGES = {"PLAIN": exchange_plain, "SCRAM-SHA-256": exchange_scram}
ROWS = {
    "tls-produce": loads.Load("produce 1 KB over TLS", 1000, 100_000, tls=True).row("node"),
    "tls-consume": loads.Load("consume 1 KB over TLS", 1000, 300_000, read_passes=3, tls=True).row("node"),
    "logins": Row("logins with PLAIN and SCRAM", partial(measure_logins, "SASL_PLAINTEXT"), WITH_KAFKA, "node", 3),
    "tls-logins": Row("the same over TLS", partial(measure_logins, "SASL_SSL"), WITH_KAFKA, "node", 3),
}
