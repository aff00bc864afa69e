from datetime import timedelta

import pytest
from confluent_kafka import Producer


def send(producer, value):
    producer.produce("orders", value)
    assert producer.flush(30) == 0


def orders(broker):
    return [record["value_bytes"] for record in broker.read("orders")]


@pytest.mark.parametrize("idempotent, copies", [(True, 1), (False, 2)])
def test_a_lost_acknowledgement(ottla_broker, idempotent, copies):
    ottla_broker.inject({"api": "Produce"}, disconnect=True, after=True)
    send(Producer({"bootstrap.servers": ottla_broker.bootstrap_servers, "enable.idempotence": idempotent}), "one")
    assert len(ottla_broker.requests({"api": "Produce"})) == 2
    assert orders(ottla_broker) == [b"one"] * copies


@pytest.mark.ottla(brokers=3, topics=["orders:1:3"])
def test_a_leader_that_dies(ottla_broker):
    producer = Producer({"bootstrap.servers": ottla_broker.bootstrap_servers, "enable.idempotence": True})
    send(producer, "before")
    leader = ottla_broker.requests({"api": "Produce"})[-1]["node"]
    ottla_broker.kill_node(leader)
    send(producer, "after")
    assert orders(ottla_broker) == [b"before", b"after"]


@pytest.mark.ottla(topics=["orders:1:retention.ms=86400000"])
def test_an_expired_record(ottla_broker):
    ottla_broker.seed([{"topic": "orders", "value": "old"}])
    ottla_broker.advance(timedelta(hours=23))
    assert orders(ottla_broker) == [b"old"]
    ottla_broker.advance(timedelta(hours=25))
    assert orders(ottla_broker) == []


@pytest.fixture(scope="session")
def history(ottla_session_broker):
    ottla_session_broker.seed({"topic": "orders", "value": {"id": id}} for id in range(1000))


@pytest.mark.parametrize("value", [b"mine", b"yours"])
def test_a_fork_per_test(history, ottla_fork, value):
    send(Producer({"bootstrap.servers": ottla_fork.bootstrap_servers}), value)
    assert orders(ottla_fork)[999:] == [b'{"id":999}', value]
