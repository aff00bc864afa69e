"""Three nodes: security is turned on while a producer writes, rights change everywhere, and nodes log in with SCRAM."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import confluent_kafka

import acl
import keys
import shared
from acl import Acl, Operation
from connection import Connection, password_of
from plan import LAST_TESTS, test
from real_clients import Login, librdkafka_settings
from runner import PATIENCE_SECONDS, eventually, expect, note, only_on_ottla
from server import AUTHORIZER, Node

TOPIC = "rolled"


@contextmanager
def three_nodes(name: str):
    with ExitStack() as stack:
        nodes = [stack.enter_context(Node(name, {"min.insync.replicas": 2}, id)) for id in (1, 2, 3)]
        for node in nodes:
            node.settings |= voters(nodes, "CONTROLLER")
        yield nodes


def voters(nodes: list[Node], listener: str) -> dict[str, str]:
    return {"controller.quorum.voters": ",".join(f"{node.id}@localhost:{node.ports[listener]}" for node in nodes)}


def start(nodes: list[Node]) -> None:
    for node in nodes:
        node.launch()
    for node in nodes:
        node.wait_until_ready()


def listen_securely(node: Node, name: str, *mechanisms: str) -> None:
    node.listen(name, "SASL_SSL", mechanisms, shared.key_store(keys.broker().pkcs12) | shared.trust_store())


def secure(node: Node, user: str = "admin") -> Connection:
    return node.user(user, "SECURE", keys.trust())


def create_topic(connection: Connection) -> None:
    eventually(
        lambda: expect(
            connection.try_create_topic(TOPIC, 3, replicas=3).topics[0].error_code in (0, 36), True, "CreateTopics"
        )
    )


def wait_until_in_sync(connect) -> None:
    eventually(
        lambda: expect([len(one.isr_nodes) for one in connect().describe_topic(TOPIC).partitions], [3] * 3, "the ISRs")
    )


def client_settings(nodes: list[Node], listener: str) -> dict[str, str]:
    bootstrap = ",".join(f"localhost:{node.ports[listener]}" for node in nodes)
    secured = {"mechanism": "PLAIN", "authority": str(keys.authority())} if listener == "SECURE" else {}
    return librdkafka_settings(Login(bootstrap, TOPIC, **secured)) | {"log_level": "0"}


@contextmanager
def writing(settings: dict[str, str], acknowledged: list[bytes]):
    """An idempotent producer, none of whose records may fail."""
    producer = confluent_kafka.Producer(settings | {"enable.idempotence": True, "message.timeout.ms": 0})
    errors, done, before = [], threading.Event(), len(acknowledged)

    def report(error, record) -> None:
        errors.append(error) if error else acknowledged.append(record.value())

    def write() -> None:
        while not done.wait(0.02):
            producer.produce(TOPIC, str(time.monotonic_ns()), on_delivery=report)
            producer.poll(0)

    writer = ThreadPoolExecutor(1).submit(write)
    try:
        yield
        eventually(
            lambda: expect(len(acknowledged) > before + 20, True, f"records are acknowledged (errors: {errors[:1]})")
        )
    finally:
        done.set()
        writer.result()
    expect((producer.flush(PATIENCE_SECONDS), errors[:1]), (0, []), "unsent records and errors")


def expect_all_once(nodes: list[Node], acknowledged: list[bytes]) -> None:
    consumer = confluent_kafka.Consumer(
        client_settings(nodes, "SECURE") | {"group.id": TOPIC, "enable.auto.commit": False}
    )
    consumer.assign([confluent_kafka.TopicPartition(TOPIC, index, 0) for index in range(3)])
    found = []

    def read() -> None:
        found.extend(record.value() for record in consumer.consume(10_000, 0.5) if not record.error())
        assert sorted(found) == sorted(acknowledged), f"{len(found)} records read, {len(acknowledged)} acknowledged"

    eventually(read)


def let_alice_write(nodes: list[Node]) -> None:
    eventually(lambda: acl.create(secure(nodes[0]), Acl("User:alice", Operation.ALL, TOPIC)))
    for node in nodes:
        eventually(lambda: expect(secure(node, "alice").describe_topic(TOPIC).error_code, 0, "alice's right"))


def time_changes_of_rights(nodes: list[Node]) -> None:
    admin, readers = secure(nodes[0]), [secure(node, "bob") for node in nodes]
    grant, delays = Acl("User:bob", Operation.DESCRIBE, TOPIC), []
    for api, body, code in [
        ("CreateAcls", {"creations": [grant.creation()]}, 0),
        ("DeleteAcls", {"filters": [grant.filter()]}, 29),
    ] * 10:
        began = time.monotonic()
        admin.call(api, 3, **body)
        for reader in readers:
            while reader.describe_topic(TOPIC).error_code != code:
                assert time.monotonic() < began + PATIENCE_SECONDS, f"{api} has no effect on a node"
                time.sleep(0.001)
        delays.append((time.monotonic() - began) * 1000)
    note(f"all nodes apply a change of rights after {sorted(delays)[10]:.0f} ms (median), {max(delays):.0f} ms at most")


@test("cluster: TLS, SASL and an authorizer are turned on by rolling restarts, under a producer", LAST_TESTS)
def _():
    with three_nodes("rolling") as nodes:
        acknowledged = []

        def roll(change, connect=secure) -> None:
            for node in nodes:
                node.stop()
                change(node)
                node.start()
                wait_until_in_sync(lambda: connect(node))

        def add_listeners(node: Node) -> None:
            listen_securely(node, "SECURE", "PLAIN", "OAUTHBEARER")
            listen_securely(node, "QUORUM", "PLAIN")
            node.settings["controller.listener.names"] = "CONTROLLER,QUORUM"

        def use_them(node: Node) -> None:
            node.settings |= {"inter.broker.listener.name": "SECURE", "controller.listener.names": "QUORUM,CONTROLLER"}
            node.settings |= voters(nodes, "QUORUM")

        def close_the_old_ones(node: Node) -> None:
            del node.protocols["INTERNAL"], node.protocols["CONTROLLER"]
            node.settings |= AUTHORIZER | {
                "controller.listener.names": "QUORUM",
                "allow.everyone.if.no.acl.found": "true",
            }

        for node in nodes:
            node.listen("INTERNAL", "PLAINTEXT")
            node.listen("CONTROLLER", "PLAINTEXT")
        start(nodes)
        create_topic(nodes[0].connect("INTERNAL"))
        wait_until_in_sync(lambda: nodes[0].connect("INTERNAL"))
        with writing(client_settings(nodes, "INTERNAL"), acknowledged):
            roll(add_listeners, lambda node: node.connect("INTERNAL"))
        with writing(client_settings(nodes, "SECURE"), acknowledged):
            roll(use_them)
            roll(close_the_old_ones)
            let_alice_write(nodes)
            time_changes_of_rights(nodes)
        expect_all_once(nodes, acknowledged)


def check_scram_between_nodes(name: str, controller_mechanism: str) -> None:
    scram = "SCRAM-SHA-512"
    with three_nodes(name) as nodes:
        for node in nodes:
            listen_securely(node, "SECURE", "PLAIN", "OAUTHBEARER", scram)
            listen_securely(node, "INTERNAL", scram)
            listen_securely(node, "CONTROLLER", controller_mechanism)
            node.settings |= AUTHORIZER | {
                "sasl.enabled.mechanisms": scram,
                "sasl.mechanism.inter.broker.protocol": scram,
            }
            node.settings["sasl.mechanism.controller.protocol"] = controller_mechanism
            node.format_options = [f"--add-scram={scram}=[name=admin,password={password_of('admin')}]"]
        start(nodes)
        create_topic(secure(nodes[0]))
        let_alice_write(nodes)
        acknowledged = []
        # Each node is killed once, so the active controller is among them.
        with writing(client_settings(nodes, "SECURE"), acknowledged):
            for node in nodes:
                wait_until_in_sync(lambda: secure(node))
                node.kill()
                node.start()
                expect(secure(node, "bob").describe_topic(TOPIC).error_code, 29, "the answer to a user without rights")
        wait_until_in_sync(lambda: secure(nodes[0]))
        expect_all_once(nodes, acknowledged)


@test("cluster: brokers log in to each other with SCRAM from the first start", LAST_TESTS)
def _():
    check_scram_between_nodes("scram-brokers", "PLAIN")


@test("cluster: controllers log in to each other with SCRAM from the first start", LAST_TESTS)
@only_on_ottla
def _():
    check_scram_between_nodes("scram-controllers", "SCRAM-SHA-512")
