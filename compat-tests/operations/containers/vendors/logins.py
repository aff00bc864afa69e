"""Keys for a secured broker, and clients that it has to serve or refuse."""

import json
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from clients import HOST, equal
from modules import JVM, STARTERS
from podman import Container, host_folder, podman, run

# Every password begins with this, so that one search finds any of them in a log.
SECRET = "hush"
STORE_PASSWORD = f"{SECRET}-store"
PLAIN_MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule required"
SCRAM_MODULE = "org.apache.kafka.common.security.scram.ScramLoginModule required"
PLAIN_USERS = (
    f'{PLAIN_MODULE} username="svc" password="hush-svc" user_svc="hush-svc" user_shop="hush-shop";'
)
SERVED, WRONG_LOGIN = "served", "login refused"
WRONG_MECHANISM, WRONG_CERTIFICATE = "mechanism refused", "certificate refused"


@cache
def secrets() -> Path:
    """A folder with the files of all tests, under the names that the vendors' images expect."""
    folder = host_folder(0)
    keytool = " ".join(["keytool -noprompt", *(f"-J{option}" for option in JVM[1:])])
    script = f"""
        cd {folder}
        new() {{ openssl req -x509 -days 2 -newkey rsa:2048 -nodes -subj /CN=$1 -keyout $1.key -out $1.crt "${{@:2}}"; }}
        leaf() {{ new $1 -CA $2.crt -CAkey $2.key -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:localhost; }}
        new authority; leaf node authority; leaf shop authority
        new other; leaf stranger other
        echo {STORE_PASSWORD} > pw
        openssl pkcs12 -export -in node.crt -inkey node.key -passout file:pw -out node.p12
        {keytool} -importcert -file authority.crt -storepass:file pw -storetype PKCS12 -keystore trust.p12
        {keytool} -importcert -file authority.crt -storepass:file pw -storetype JKS -keystore kafka.truststore.jks
        {keytool} -importkeystore -srckeystore node.p12 -srcstorepass:file pw \
            -deststorepass:file pw -deststoretype JKS -destkeystore kafka.keystore.jks
        echo 'KafkaServer {{ {PLAIN_USERS} }};' > login.conf
        chmod a+r *"""
    run("bash", "-ec", script)
    return folder


@dataclass(frozen=True)
class Client:
    """A client of librdkafka, and what has to become of it."""

    outcome: str
    protocol: str
    mechanism: str = ""
    user: str = "shop"
    password: str = "hush-shop"
    certificate: str = ""
    # It takes the place of the broker's bootstrap address.
    address: str = ""

    def attempt(self, bootstrap: str) -> str:
        settings = {"bootstrap.servers": self.address or bootstrap, "security.protocol": self.protocol}
        if self.mechanism:
            settings["sasl.mechanism"] = self.mechanism
            settings |= {"sasl.username": self.user, "sasl.password": self.password}
        if self.protocol.endswith("SSL"):
            settings["ssl.ca.location"] = f"{secrets()}/authority.crt"
        if self.certificate:
            settings["ssl.certificate.location"] = f"{secrets()}/{self.certificate}.crt"
            settings["ssl.key.location"] = f"{secrets()}/{self.certificate}.key"
        program = [STARTERS / "login/bin/python", "-I", STARTERS / "login/client.py"]
        return run(*program, stdin=json.dumps(settings)).strip()


Clients = dict[str, Client]


def with_passwords(protocol: str, mechanism: str) -> Clients:
    """For a listener that has only this mechanism, and the user `shop`."""
    other = "SCRAM-SHA-256" if mechanism == "PLAIN" else "PLAIN"
    return {
        "the user": Client(SERVED, protocol, mechanism),
        "a wrong password": Client(WRONG_LOGIN, protocol, mechanism, password="hush-wrong"),
        "an unknown user": Client(WRONG_LOGIN, protocol, mechanism, user="nobody"),
        "another mechanism": Client(WRONG_MECHANISM, protocol, other),
    }


def expect_outcomes(clients: Clients, broker: str, bootstrap: str = HOST) -> None:
    outcomes = {name: client.attempt(bootstrap) for name, client in clients.items()}
    unexpected = {name: seen for name, seen in outcomes.items() if seen != clients[name].outcome}
    equal({broker: unexpected}, {broker: {}})


def check_container(kafka: Container, clients: Clients, bootstrap: str = HOST) -> None:
    expect_outcomes(clients, "Ottla", bootstrap)
    podman("healthcheck", "run", kafka.name)
    assert SECRET not in kafka.log(), "a password is in the log"
