"""SASL through Testcontainers: the options that the modules have, and else the variables that people add."""

from functools import partial

from docker_api import RELAY
from logins import PLAIN_USERS, SERVED, WRONG_LOGIN, Client, Clients
from logins import check_container, secrets, with_passwords
from modules import GO, JAVA, PYTHON, STARTERS, Command, started
from podman import IMAGE, NUMBERED_IMAGE, READY, podman
from runner import Test

PROTOCOLS = "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:SASL_PLAINTEXT,BROKER:SASL_PLAINTEXT"
KRAFT_PROTOCOLS = f"{PROTOCOLS},CONTROLLER:PLAINTEXT"
PLAIN_CLIENTS = with_passwords("SASL_PLAINTEXT", "PLAIN")


def plain_on(listener: str) -> list[str]:
    prefix = f"KAFKA_LISTENER_NAME_{listener}"
    return [f"{prefix}_SASL_ENABLED_MECHANISMS=PLAIN", f"{prefix}_PLAIN_SASL_JAAS_CONFIG={PLAIN_USERS}"]


# These three are the settings of the Java module's own tests.
PLAIN = [*plain_on("PLAINTEXT"), *plain_on("BROKER"), "KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL=PLAIN"]
SCRAM = [
    "KAFKA_SASL_ENABLED_MECHANISMS=SCRAM-SHA-256",
    "KAFKA_LISTENER_NAME_PLAINTEXT_SASL_ENABLED_MECHANISMS=SCRAM-SHA-256",
    "KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL=SCRAM-SHA-256",
    "KAFKA_OPTS=-Djava.security.auth.login.config=/etc/kafka/secrets/login.conf",
]
AUTHORIZER = [
    "KAFKA_AUTHORIZER_CLASS_NAME=kafka.security.authorizer.AclAuthorizer",
    "KAFKA_SUPER_USERS=User:svc",
]


def check(command: Command, clients: Clients) -> None:
    with started(command) as (kafka, outside):
        # Some modules put the listener's name before the address.
        bootstrap = outside.rpartition("://")[2]
        check_container(kafka, clients, bootstrap)
        # A restart runs the module's script again, which formats again.
        kafka.stop()
        podman("start", kafka.name)
        kafka.wait_for(READY, times=2)
        check_container(kafka, clients, bootstrap)


def node() -> None:
    command = [*RELAY, "node", STARTERS / "node/starter.mjs", NUMBERED_IMAGE, "sasl", secrets()]
    check(command, with_passwords("SASL_SSL", "SCRAM-SHA-512"))


TESTS: dict[str, Test] = {
    "sasl: java with PLAIN": partial(
        check, [*JAVA, IMAGE, "confluent", KRAFT_PROTOCOLS, *PLAIN], PLAIN_CLIENTS
    ),
    "sasl: java with SCRAM": partial(
        check,
        [*JAVA, IMAGE, "confluent-scram", KRAFT_PROTOCOLS, *SCRAM],
        with_passwords("SASL_PLAINTEXT", "SCRAM-SHA-256"),
    ),
    "sasl: java with ZooKeeper's authorizer": partial(
        check,
        [*JAVA, IMAGE, "old", PROTOCOLS, *PLAIN, *AUTHORIZER],
        {
            "the super user": Client(SERVED, "SASL_PLAINTEXT", "PLAIN", "svc", "hush-svc"),
            "another user": Client("TOPIC_AUTHORIZATION_FAILED", "SASL_PLAINTEXT", "PLAIN"),
        },
    ),
    "sasl: java with Ottla's switch": partial(
        check,
        [*JAVA, IMAGE, "apache", "OTTLA_SASL=shop:hush-shop"],
        {
            "the user": Client(SERVED, "SASL_PLAINTEXT", "SCRAM-SHA-512"),
            "a wrong password": Client(WRONG_LOGIN, "SASL_PLAINTEXT", "PLAIN", password="hush-wrong"),
        },
    ),
    "sasl: go with PLAIN": partial(check, [*GO, IMAGE, KRAFT_PROTOCOLS, *PLAIN], PLAIN_CLIENTS),
    "sasl: python with security_protocol": partial(
        check, [*PYTHON, IMAGE, "default-sasl", *plain_on("APP")], PLAIN_CLIENTS
    ),
    "sasl: python with security_protocol and KRaft": partial(
        check, [*PYTHON, NUMBERED_IMAGE, "kraft-sasl", *plain_on("APP")], PLAIN_CLIENTS
    ),
    "sasl: node with withSaslSslListener": node,
}
