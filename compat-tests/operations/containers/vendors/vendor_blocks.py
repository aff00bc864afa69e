"""The variables with which users of the vendors' images turn on SASL and TLS, on Ottla and on Kafka."""

from dataclasses import dataclass, field

from live_kafka import CLUSTER_ID, SECRETS, Variables, live_kafka
from logins import PLAIN_MODULE, PLAIN_USERS, SCRAM_MODULE, SERVED, STORE_PASSWORD
from logins import WRONG_CERTIFICATE, WRONG_LOGIN, Client, Clients
from logins import check_container, expect_outcomes, secrets, with_passwords
from podman import start, variables
from runner import Test

NODE = {
    "CLUSTER_ID": CLUSTER_ID,
    "KAFKA_NODE_ID": "1",
    "KAFKA_PROCESS_ROLES": "broker,controller",
    "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
    "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@localhost:9093",
    "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": "1",
    "KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS": "1",
}
KEYSTORE = {
    "KAFKA_SSL_KEYSTORE_FILENAME": "node.p12",
    "KAFKA_SSL_KEYSTORE_CREDENTIALS": "pw",
    "KAFKA_SSL_KEY_CREDENTIALS": "pw",
}
TRUSTSTORE = {"KAFKA_SSL_TRUSTSTORE_FILENAME": "trust.p12", "KAFKA_SSL_TRUSTSTORE_CREDENTIALS": "pw"}
PLAIN = {"KAFKA_SASL_ENABLED_MECHANISMS": "PLAIN", "KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL": "PLAIN"}


def listeners(**protocols: str) -> Variables:
    """A node with these listeners on 9092, 9094 and 9095. The last one is that between brokers."""
    ports = dict(zip(protocols, (9092, 9094, 9095)))
    own = [f"{name}://:{port}" for name, port in ports.items()]
    mapping = {"CONTROLLER": "PLAINTEXT"} | protocols
    return NODE | {
        "KAFKA_LISTENERS": ",".join([*own, "CONTROLLER://:9093"]),
        "KAFKA_ADVERTISED_LISTENERS": ",".join(own).replace("://:", "://localhost:"),
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": ",".join(map(":".join, mapping.items())),
        "KAFKA_INTER_BROKER_LISTENER_NAME": [*protocols][-1],
    }


@dataclass(frozen=True)
class Block:
    variables: Variables
    clients: Clients
    # Where the folder of secrets is mounted, and what is run in place of the image's command.
    mount: str = SECRETS
    script: str = ""
    # What Kafka gets: other variables if Apache's image would not know these, and users to format with.
    for_kafka: Variables | None = None
    scram_users: list[str] = field(default_factory=list)

    def check(self) -> None:
        options = [f"--volume={secrets()}:{self.mount}:ro", "--publish=9094-9095:9094-9095"]
        command = ["bash", "-ec", self.script] if self.script else None
        ottla = start(*options, *variables(**self.variables), command=command)
        check_container(ottla, self.clients)
        ottla.stop()
        ottla.remove()
        with live_kafka(self.for_kafka or self.variables, self.scram_users):
            expect_outcomes(self.clients, "Kafka")


JAAS_STRING = Block(
    listeners(APP="SASL_PLAINTEXT") | PLAIN | {"KAFKA_LISTENER_NAME_APP_PLAIN_SASL_JAAS_CONFIG": PLAIN_USERS},
    with_passwords("SASL_PLAINTEXT", "PLAIN"),
)

LOGIN_FILE = Block(
    listeners(SASL_PLAINTEXT="SASL_PLAINTEXT")
    | PLAIN
    | {"KAFKA_OPTS": f"-Djava.security.auth.login.config={SECRETS}/login.conf"},
    with_passwords("SASL_PLAINTEXT", "PLAIN"),
    script="exec /etc/confluent/docker/run",
)

CLIENT_CERTIFICATES = Block(
    listeners(SSL="SSL") | KEYSTORE | TRUSTSTORE | {"KAFKA_SSL_CLIENT_AUTH": "required"},
    {
        "a certificate": Client(SERVED, "SSL", certificate="shop"),
        "no certificate": Client(WRONG_CERTIFICATE, "SSL"),
        "another authority's": Client(WRONG_CERTIFICATE, "SSL", certificate="stranger"),
    },
)

LEFTOVER_TRUSTSTORE = Block(
    listeners(SSL="SSL", INTERNAL="PLAINTEXT")
    | KEYSTORE
    | TRUSTSTORE
    | {"KAFKA_SSL_TRUSTSTORE_CREDENTIALS": STORE_PASSWORD},
    {"no certificate": Client(SERVED, "SSL")},
)

SCRAM_USER = "SCRAM-SHA-512=[name=shop,password=hush-shop]"
SCRAM_OVER_TLS = Block(
    listeners(SASL_SSL="SASL_SSL", INTERNAL="PLAINTEXT")
    | KEYSTORE
    | {
        "KAFKA_SASL_ENABLED_MECHANISMS": "SCRAM-SHA-512",
        "KAFKA_LISTENER_NAME_SASL__SSL_SCRAM___SHA___512_SASL_JAAS_CONFIG": f"{SCRAM_MODULE};",
        # The vendors' scripts demand this variable, whatever it holds.
        "KAFKA_OPTS": "-Dunused=true",
    },
    with_passwords("SASL_SSL", "SCRAM-SHA-512"),
    script=f"""
        /etc/confluent/docker/configure
        kafka-storage format -t $CLUSTER_ID -c /etc/kafka/kafka.properties --add-scram '{SCRAM_USER}'
        exec /etc/confluent/docker/launch""",
    scram_users=[SCRAM_USER],
)

BITNAMI_NODE = listeners(SASL_SSL="SASL_SSL", SSL="SSL", INTERNAL="SASL_PLAINTEXT") | {
    "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "SASL_SSL:SASL_SSL,SSL:SSL,INTERNAL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
    "KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL": "PLAIN",
    "KAFKA_SASL_MECHANISM_CONTROLLER_PROTOCOL": "PLAIN",
}
BITNAMI_VARIABLES = {name.replace("KAFKA_", "KAFKA_CFG_"): value for name, value in BITNAMI_NODE.items()} | {
    "KAFKA_CLIENT_USERS": "shop,audit",
    "KAFKA_CLIENT_PASSWORDS": "hush-shop,hush-audit",
    # The brokers' user has a client's name, as it has by default.
    "KAFKA_INTER_BROKER_USER": "shop",
    "KAFKA_INTER_BROKER_PASSWORD": "hush-broker",
    "KAFKA_CONTROLLER_USER": "boss",
    "KAFKA_CONTROLLER_PASSWORD": "hush-boss",
    "KAFKA_TLS_TYPE": "JKS",
    "KAFKA_CERTIFICATE_PASSWORD": STORE_PASSWORD,
}


def bitnami_settings() -> Variables:
    """The settings that `libkafka.sh` of Bitnami's 4.0 writes for these variables, spelt as Apache's."""
    clients = 'user_shop="hush-shop" user_audit="hush-audit"'
    broker, boss = 'username="shop" password="hush-broker"', 'username="boss" password="hush-boss"'
    modules = {
        "SASL__SSL_PLAIN": f"{PLAIN_MODULE} {clients};",
        "INTERNAL_PLAIN": f'{PLAIN_MODULE} {broker} {clients} user_shop="hush-broker";',
        "CONTROLLER_PLAIN": f'{PLAIN_MODULE} {boss} user_boss="hush-boss";',
    }
    for bits in (256, 512):
        modules[f"SASL__SSL_SCRAM___SHA___{bits}"] = f"{SCRAM_MODULE};"
        modules[f"INTERNAL_SCRAM___SHA___{bits}"] = f"{SCRAM_MODULE} {broker};"
    return (
        BITNAMI_NODE
        | {f"KAFKA_LISTENER_NAME_{name}_SASL_JAAS_CONFIG": text for name, text in modules.items()}
        | KEYSTORE
        | TRUSTSTORE
        | {
            "KAFKA_SASL_ENABLED_MECHANISMS": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
            "KAFKA_LISTENER_NAME_CONTROLLER_SASL_ENABLED_MECHANISMS": "PLAIN",
            "KAFKA_SSL_KEYSTORE_FILENAME": "kafka.keystore.jks",
            "KAFKA_SSL_TRUSTSTORE_FILENAME": "kafka.truststore.jks",
            "KAFKA_SSL_CLIENT_AUTH": "required",
        }
    )


def bitnami_clients() -> Clients:
    tls, internal = "localhost:9094", "localhost:9095"
    clients = {
        "a certificate": Client(SERVED, "SSL", certificate="shop", address=tls),
        "no certificate": Client(WRONG_CERTIFICATE, "SSL", address=tls),
        "the second user": Client(SERVED, "SASL_SSL", "SCRAM-SHA-256", "audit", "hush-audit"),
        "a broker": Client(SERVED, "SASL_PLAINTEXT", "PLAIN", password="hush-broker", address=internal),
        "its namesake": Client(WRONG_LOGIN, "SASL_PLAINTEXT", "PLAIN", address=internal),
    }
    for mechanism in ("PLAIN", "SCRAM-SHA-512"):
        clients |= {
            f"the user by {mechanism}": Client(SERVED, "SASL_SSL", mechanism),
            f"a broker by {mechanism}": Client(WRONG_LOGIN, "SASL_SSL", mechanism, password="hush-broker"),
            f"a controller by {mechanism}": Client(WRONG_LOGIN, "SASL_SSL", mechanism, "boss", "hush-boss"),
        }
    return clients


BITNAMI = Block(
    BITNAMI_VARIABLES,
    bitnami_clients(),
    mount="/opt/bitnami/kafka/config/certs",
    for_kafka=bitnami_settings(),
    scram_users=[
        f"SCRAM-SHA-{bits}=[name={user},password=hush-{user}]"
        for bits in (256, 512)
        for user in ("shop", "audit")
    ],
)

TESTS: dict[str, Test] = {
    "vendors: PLAIN in a JAAS string": JAAS_STRING.check,
    "vendors: PLAIN in a login file": LOGIN_FILE.check,
    "vendors: stores and client certificates": CLIENT_CERTIFICATES.check,
    "vendors: a trust store that is not needed and cannot be opened": LEFTOVER_TRUSTSTORE.check,
    "vendors: SCRAM over TLS": SCRAM_OVER_TLS.check,
    "vendors: Bitnami's users and stores": BITNAMI.check,
}
