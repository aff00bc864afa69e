"""Real clients write a record and read it in a group, over each mechanism, with and without TLS.

A client is a function of a `Login`, and returns what it has read. Those in other languages get the login as JSON."""

import itertools
import json
import os
import subprocess
from collections.abc import Callable
from dataclasses import asdict, dataclass

import confluent_kafka

import acl
import keys
import shared
from acl import PREFIXED, Acl, Operation, Resource
from connection import claims, password_of, unsigned_token
from network import WORK
from plan import once, test
from runner import PATIENCE_SECONDS, expect
from server import BEARER_MODULE, MECHANISMS, PLAIN_MODULE, SCRAM_MODULE, kafka_tool

NUMBERS = itertools.count(1)


@dataclass(frozen=True)
class Login:
    bootstrap: str
    # The name of the topic and of the group, and the record's value.
    topic: str
    # Empty without SASL.
    mechanism: str = ""
    user: str = "alice"
    # The token, with OAUTHBEARER.
    password: str = password_of("alice")
    # Paths of PEM files. The first is empty without TLS, and the others without a client certificate.
    authority: str = ""
    certificate: str = ""
    key: str = ""

    @property
    def protocol(self) -> str:
        return "SASL_" * bool(self.mechanism) + ("SSL" if self.authority else "PLAINTEXT")


Client = Callable[[Login], str]


def run(*command: object, stdin: str = "", variables: dict[str, str] | None = None) -> str:
    options = {"input": stdin, "capture_output": True, "text": True, "timeout": PATIENCE_SECONDS}
    done = subprocess.run([str(word) for word in command], env=os.environ | (variables or {}), **options)
    assert done.returncode == 0, f"exit code {done.returncode}: {done.stderr[-600:]}"
    return done.stdout


def program(*command: object, variables: dict[str, str] | None = None) -> Client:
    return lambda login: run(*command, json.dumps(asdict(login)), variables=variables)


def java_with(properties: object, bootstrap: str, topic: str) -> str:
    common = ["--bootstrap-server", bootstrap, "--topic", topic, "--command-config", properties]
    patience = PATIENCE_SECONDS * 1000
    produced = kafka_tool("console-producer", *common, "--sync", "--request-timeout-ms", patience, stdin=f"{topic}\n")
    assert produced.code == 0, f"the producer: {produced.stderr[:600]}"
    return kafka_tool("console-consumer", *common, "--group", topic, "--from-beginning", "--max-messages", 1).stdout


def java(login: Login) -> str:
    module = PLAIN_MODULE if login.mechanism == "PLAIN" else SCRAM_MODULE
    jaas = f'{module} required username="{login.user}" password="{login.password}";'
    if login.mechanism == "OAUTHBEARER":
        jaas = f'{BEARER_MODULE} required unsecuredLoginStringClaim_sub="{login.user}";'
    settings = {"security.protocol": login.protocol}
    settings |= {"sasl.mechanism": login.mechanism, "sasl.jaas.config": jaas} if login.mechanism else {}
    settings |= {"ssl.truststore.type": "PEM", "ssl.truststore.location": login.authority} if login.authority else {}
    settings |= shared.key_store(identity().pkcs12) if login.key else {}
    (properties := WORK / f"{login.topic}.properties").write_text(
        "".join(f"{key}={value}\n" for key, value in settings.items())
    )
    return java_with(properties, login.bootstrap, login.topic)


def librdkafka_settings(login: Login) -> dict[str, str]:
    settings = {
        "bootstrap.servers": login.bootstrap,
        "security.protocol": login.protocol,
        "broker.address.family": "v4",
    }
    settings |= {"sasl.mechanism": login.mechanism, "ssl.ca.location": login.authority}
    settings |= {"ssl.certificate.location": login.certificate, "ssl.key.location": login.key}
    if login.mechanism == "OAUTHBEARER":
        settings |= {
            "enable.sasl.oauthbearer.unsecure.jwt": "true",
            "sasl.oauthbearer.config": f"principal={login.user}",
        }
    elif login.mechanism:
        settings |= {"sasl.username": login.user, "sasl.password": login.password}
    return {key: value for key, value in settings.items() if value}


def librdkafka(login: Login) -> str:
    producer = confluent_kafka.Producer(librdkafka_settings(login) | {"enable.idempotence": True})
    producer.produce(login.topic, login.topic)
    expect(producer.flush(PATIENCE_SECONDS), 0, "records that were not sent")
    group = {"group.id": login.topic, "auto.offset.reset": "earliest", "fetch.wait.max.ms": 50}
    consumer = confluent_kafka.Consumer(librdkafka_settings(login) | group)
    try:
        consumer.subscribe([login.topic])
        record = consumer.poll(PATIENCE_SECONDS)
        assert record is not None and not record.error(), f"no record: {record and record.error()}"
        return record.value().decode()
    finally:
        consumer.close()


def kcat(login: Login) -> str:
    options = [f"-X{key}={value}" for key, value in librdkafka_settings(login).items()]
    run("kcat", "-m", PATIENCE_SECONDS, *options, "-P", "-t", login.topic, stdin=login.topic)
    return run(
        "kcat",
        "-m",
        PATIENCE_SECONDS,
        *options,
        "-Xauto.offset.reset=earliest",
        "-Xfetch.wait.max.ms=50",
        "-c1",
        "-G",
        login.topic,
        login.topic,
    )


@once
def identity() -> keys.Identity:
    return keys.Identity("alice", "/O=Acme/CN=alice")


@once
def grant() -> None:
    """The least that a producer and a consumer need. The listener's rule maps the certificate to `ALICE`."""
    rights = [(Operation.WRITE, Resource.TOPIC), (Operation.READ, Resource.TOPIC), (Operation.READ, Resource.GROUP)]
    acls = [
        Acl(f"User:{user}", operation, "client-", on, PREFIXED)
        for user in ("alice", "ALICE")
        for operation, on in rights
    ]
    acl.create(shared.node().admin(), *acls)


def new_login(mechanism: str, has_tls: bool) -> Login:
    grant()
    topic, listener = f"client-{next(NUMBERS)}", "MUTUAL" if not mechanism else "SASL_TLS" if has_tls else "SASL"
    expect(shared.node().admin().try_create_topic(topic).topics[0].error_code, 0, "CreateTopics")
    fields = {"authority": str(keys.authority())} if has_tls else {}
    fields |= {} if mechanism else {"certificate": str(identity().certificate), "key": str(identity().key)}
    fields |= {"password": unsigned_token(claims("alice"))} if mechanism == "OAUTHBEARER" else {}
    return Login(f"localhost:{shared.node().ports[listener]}", topic, mechanism, **fields)


def add_tests(name: str, client: Client, mechanisms: tuple[str, ...] = MECHANISMS) -> None:
    def check(mechanism: str, has_tls: bool) -> None:
        login = new_login(mechanism, has_tls)
        expect(client(login).strip(), login.topic, "what was read")

    for mechanism, has_tls in [*itertools.product(mechanisms, (False, True)), ("", True)]:
        way = f"{mechanism} {'with' if has_tls else 'without'} TLS" if mechanism else "a certificate"
        test(f"clients: {name}, {way}")(lambda arguments=(mechanism, has_tls): check(*arguments))
