"""What a client does, and why it fails."""

import socket

import wire
from broker import PASSWORD, Broker, equal, eventually, reserve_port
from confluent_kafka import libversion
from setups import WITH_LOGINS, test


@test("--topic=t:3", ci="three-login")
def a_client_shows_with_its_software_addresses_and_requests(broker, tab):
    producer = broker.producer(client_id="checkout")
    broker.repeat(lambda: producer.produce("t", "private-value"), 0.1)
    tab.finds("clients", f"checkout producer confluent-kafka-python…{libversion()[0]}").follow("checkout")
    tab.shows(*broker.ready["bootstrap"].split(","), "User:admin" if broker.has_logins else "User:ANONYMOUS")
    tab.shows("Produce…topic t", within="#requests").lacks("private-value", PASSWORD, "never came")


@test(ci="one", on="one")
def a_wrong_advertised_address_is_named(broker, tab):
    port, wrong_port = reserve_port(broker), reserve_port(broker)
    listeners = [f"--set=listeners=PLAINTEXT://127.0.0.1:{port}", f"--set=advertised.listeners=PLAINTEXT://127.0.0.1:{wrong_port}"]
    misled = broker.enter_context(Broker("--topic=t", "--http-port=0", *listeners))
    # librdkafka never asks again if it is refused before it has closed its first connection, so one producer would be a gamble.
    for number in range(8):
        misled.producer(client_id=f"lost-{number}", bootstrap_servers=f"127.0.0.1:{port}").produce("t", "x")
    tab.attach(misled)
    tab.finds("", f"lost…was told that node 1 is at 127.0.0.1:{wrong_port}, and never came there.", "advertised.listeners", f"port {port}")


@test("--topic=orders", ci="one-login", on=WITH_LOGINS)
def a_missing_acl_is_named_until_it_is_granted(broker, tab):
    broker.allow("ann", "Read", "--topic", "orders")
    tab.finds("access", "User:ann…orders")
    producer = broker.producer(user="ann", client_id="checkout")
    equal(broker.write("orders", "x", producer=producer), ["TOPIC_AUTHORIZATION_FAILED"])
    tab.finds("", "checkout…User:ann lacks the right WRITE on the topic …orders")
    tab.follow("Show", within="li:has-text('checkout')").has("TOPIC_AUTHORIZATION_FAILED")
    broker.allow("ann", "Write", "--topic", "orders")
    tab.finds("client?id=checkout", "solved since")
    broker.join("shipping", "orders", user="ann")
    tab.finds("", "User:ann lacks the right DESCRIBE on the group …shipping")


@test(ci="one-login", on=WITH_LOGINS)
def failed_logins_are_named_without_their_passwords(broker, tab):
    broker.producer(client_id="forgetful", sasl_password="almost-right").produce("t", "x")
    broker.producer(client_id="plain", security_protocol="PLAINTEXT").produce("t", "x")
    tab.finds("clients", "Its login on the listener … failed", "It did not log in").lacks("almost-right")
    tab.follow("forgetful").has("login failed").lacks("almost-right")


@test("--topic=t:1:max.message.bytes=3000", "--set=auto.create.topics.enable=false", ci="one")
def sizes_unknown_topics_and_quotas_are_named(broker, tab):
    producer = broker.producer(client_id="bulk")
    equal(broker.write("t", "x" * 4000, producer=producer), ["MSG_SIZE_TOO_LARGE"])
    producer.list_topics("odrers")
    broker.tool("configs", "--alter", "--client", "bulk", "--add-config", "producer_byte_rate=1000")
    broker.repeat(lambda: producer.produce("t", "x" * 2000), 0.05)
    tab.finds("client?id=bulk", "bytes was over the limit of 3,000 bytes", "odrers…which did not exist.", "It was over a quota")
    tab.follow("Access").follow("Quotas").has("bulk…producer_byte_rate")


@test("--topic=t")
def a_fenced_producer_and_a_refused_member_get_advice(broker, tab):
    zombie = broker.begin("billing", "t", "old")
    broker.begin("billing", "t", "new")
    zombie.produce("t", "late")
    tab.finds("client?id=transactor", "Give each producer its own transactional.id")
    errors = broker.join("hasty", "t", session_timeout_ms=1000)
    eventually(lambda: errors)
    tab.finds("client?id=consumer", "Keep session.timeout.ms between")


@test(on="one")
def tls_to_a_listener_without_it_is_named(broker, tab):
    broker.producer(client_id="encrypted", security_protocol="SSL").produce("t", "x")
    tab.finds("clients", "It spoke TLS to the listener")


@test("--topic=t", "--topic=fine", "--set=transaction.state.log.replication.factor=5", on="one three-login")
def any_error_is_a_finding_for_as_long_as_it_keeps_coming(broker, tab):
    broker.call("test/faults", match={"api": "Produce", "topic": "t"}, error="NOT_LEADER_OR_FOLLOWER", count="forever")
    producer = broker.producer(client_id="waiter")
    broker.repeat(lambda: [producer.produce(topic, "x") for topic in ("t", "fine")], 0.2)
    stop = broker.repeat(lambda: broker.send("FindCoordinator", 2, lambda it: it.error_code, key="billing", key_type=1), 0.5)
    tab.finds("", "waiter…for … now…partition 0 of the topic", "__transaction_state cannot be created…replication factor")
    broker.call("test/faults/clear")
    stop()
    eventually(lambda: tab.open("").lacks("waiter", "__transaction_state"))


@test("--topic=t:1:max.message.bytes=3000", on="one-login")
def an_error_that_the_client_has_got_past_is_no_finding(broker, tab):
    producer = broker.producer(client_id="bulk")
    equal(broker.write("t", "x" * 4000, producer=producer), ["MSG_SIZE_TOO_LARGE"])
    with socket.create_connection(broker.addresses[0]) as connection:
        wire.exchange(connection, "SaslHandshake", 1, mechanism="GSSAPI")
    tab.finds("", "over the limit of 3,000 bytes", "Its login")
    equal(broker.write("t", "x", producer=producer), [])
    broker.find_coordinator("g")
    eventually(lambda: tab.open("").lacks("over the limit", "Its login"))
    tab.open("client?id=bulk").has("over the limit")


@test("--set=max.connections=2", on="one")
def a_wait_at_the_connection_limit_is_named(broker, tab):
    for _ in range(3):
        broker.enter_context(socket.create_connection(broker.addresses[0]))
    tab.finds("", "Its connection was not let in: over the limit of max.connections")
