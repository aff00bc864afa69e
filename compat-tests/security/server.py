"""A Kafka or Ottla node on loopback, with the same settings for both."""

import itertools
import os
import socket

from connection import Connection, claims, password_of, unsigned_token
from network import WORK
from nodes import JAVA, KAFKA_CLUSTER_ID, LOG4J, NodeProcess
from plan import CLEANUPS, once
from programs import KafkaTools, Outcome, start_process
from runner import IS_KAFKA, PATIENCE_SECONDS, expect

SUBJECT = os.environ["SUBJECT"]
PACKAGE = "org.apache.kafka.common.security"
PLAIN_MODULE, SCRAM_MODULE = f"{PACKAGE}.plain.PlainLoginModule", f"{PACKAGE}.scram.ScramLoginModule"
BEARER_MODULE = f"{PACKAGE}.oauthbearer.OAuthBearerLoginModule"
MECHANISMS = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER")
AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:admin",
}
SETTINGS = {
    "process.roles": "broker,controller",
    "controller.listener.names": "CONTROLLER",
    "inter.broker.listener.name": "INTERNAL",
    "sasl.mechanism.inter.broker.protocol": "PLAIN",
    "sasl.mechanism.controller.protocol": "PLAIN",
    "sasl.enabled.mechanisms": "PLAIN",
    "num.network.threads": 1,
    "offsets.topic.num.partitions": 1,
    "offsets.topic.replication.factor": 1,
    "transaction.state.log.num.partitions": 1,
    "transaction.state.log.replication.factor": 1,
    "transaction.state.log.min.isr": 1,
    "group.initial.rebalance.delay.ms": 0,
    "log.cleaner.dedupe.buffer.size": 2 << 20,
    "initial.broker.registration.timeout.ms": 600_000,
}
# Below the ports of the other suites and those of outgoing connections. Two runs start in different places.
PORTS = itertools.count(10_000 + os.getpid() % 30 * 300)

kafka_tools = once(KafkaTools)


def free_port() -> int:
    while True:
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port := next(PORTS)))
                return port
            except OSError:
                continue


def kafka_tool(*words: object, stdin: str = "") -> Outcome:
    return kafka_tools().start([str(word) for word in words], stdin.encode()).wait()


def jaas(mechanism: str) -> str:
    """A listener's login module, with which the node itself is `admin`."""
    own = f'username="admin" password="{password_of("admin")}"'
    users = " ".join(f'user_{user}="{password_of(user)}"' for user in ("admin", "alice", "bob"))
    modules = {"PLAIN": f"{PLAIN_MODULE} required {own} {users};"}
    modules["OAUTHBEARER"] = f'{BEARER_MODULE} required unsecuredLoginStringClaim_sub="admin";'
    return modules.get(mechanism, f"{SCRAM_MODULE} required {own};")


class Node(NodeProcess):
    """Its own controller, unless a test sets other voters. It is killed at the end of a `with`, or of the run."""

    def __init__(self, name: str, settings: dict[str, object] | None = None, id: int = 1) -> None:
        self.id, self.directory = id, WORK / f"{name}-{id}"
        self.directory.mkdir()
        super().__init__(self.directory / "log")
        self.config, self.data = self.directory / "server.properties", self.directory / "data"
        self.settings = SETTINGS | {"node.id": id, "log.dirs": self.data}
        self.ports: dict[str, int] = {}
        self.protocols: dict[str, str] = {}
        self.java_properties: dict[str, object] = {}
        self.format_options: list[str] = []
        self.listen("INTERNAL", "SASL_PLAINTEXT", ("PLAIN",))
        self.listen("CONTROLLER", "SASL_PLAINTEXT", ("PLAIN",))
        self.settings |= {"controller.quorum.voters": f"{id}@localhost:{self.ports['CONTROLLER']}"} | (settings or {})
        CLEANUPS.append(self.kill)

    def __repr__(self) -> str:
        return self.directory.name

    def __enter__(self) -> "Node":
        return self

    def __exit__(self, *_) -> None:
        self.kill()

    def listen(self, name: str, protocol: str, mechanisms: tuple[str, ...] = (), settings: dict | None = None) -> None:
        """Adds a listener, or replaces it on the same port. Its settings are given without their prefix."""
        prefix = f"listener.name.{name.lower()}."
        self.ports[name], self.protocols[name] = self.ports.get(name) or free_port(), protocol
        own = {f"{mechanism.lower()}.sasl.jaas.config": jaas(mechanism) for mechanism in mechanisms}
        own |= {"sasl.enabled.mechanisms": ",".join(mechanisms)} if mechanisms else {}
        self.settings = {key: value for key, value in self.settings.items() if not key.startswith(prefix)}
        self.settings |= {prefix + key: value for key, value in (own | (settings or {})).items()}

    def write_config(self) -> None:
        addresses = {name: f"{name}://localhost:{self.ports[name]}" for name in self.protocols}
        listeners = {
            "listeners": ",".join(addresses.values()).replace("localhost", "127.0.0.1"),
            "advertised.listeners": ",".join(addresses.values()),
            "listener.security.protocol.map": ",".join(map(":".join, self.protocols.items())),
        }
        lines = (f"{key}={value}" for key, value in (listeners | self.settings).items() if value is not None)
        self.config.write_text("".join(line.replace("\\", "\\\\").replace("\n", "\\n") + "\n" for line in lines))

    def format(self) -> Outcome:
        words = [
            "storage",
            "format",
            "--config",
            str(self.config),
            "--cluster-id",
            KAFKA_CLUSTER_ID,
            *self.format_options,
        ]
        return kafka_tool(*words) if IS_KAFKA else start_process(["env", "-i", SUBJECT, "tools", *words], b"").wait()

    def launch(self) -> None:
        self.write_config()
        if (IS_KAFKA or self.format_options) and not self.data.exists():
            # If the settings are at fault, the node says so too.
            self.log.write_text(self.format().stderr)
        options = [f"-D{name}={value}" for name, value in self.java_properties.items()]
        command = [SUBJECT, "--config", self.config, "--http-port=0"]
        if IS_KAFKA:
            (logging := self.directory / "log4j2.properties").write_text(LOG4J)
            options += [f"-Dlog4j2.configurationFile={logging}", "-cp", f"{os.environ['KAFKA_LIBS']}/*"]
            command = [*JAVA, *options, "kafka.Kafka", self.config]
        self.run(command, {"KAFKA_OPTS": " ".join(options)})

    def start(self) -> "Node":
        self.launch()
        return self.wait_until_ready()

    def stop(self) -> None:
        self.process.terminate()
        expect(self.process.wait(PATIENCE_SECONDS), 143 if IS_KAFKA else 0, "the exit code")

    def connect(self, listener: str = "SASL", tls=None, source: str = "127.0.0.1") -> Connection:
        return Connection(self.ports[listener], tls, source)

    def user(self, name: str, listener: str = "SASL", tls=None, source: str = "127.0.0.1") -> Connection:
        """Logs in with an unsigned token, which needs no account."""
        connection = self.connect(listener, tls, source)
        answer = connection.bearer(unsigned_token(claims(name)))
        expect((answer.error_code, answer.auth_bytes), (0, b""), f"the login of {name}")
        return connection

    def admin(self) -> Connection:
        return self.user("admin")
