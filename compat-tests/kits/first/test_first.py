"""A project's first tests with the Python kit. They use nothing that only one system has."""

import os
import subprocess

import ottla
import pytest
from confluent_kafka import Consumer, Producer


def test_a_record_makes_its_round_trip(ottla_broker):
    producer = Producer({"bootstrap.servers": ottla_broker.bootstrap_servers})
    producer.produce("orders", b"sent")
    assert producer.flush(60) == 0
    consumer = Consumer({"bootstrap.servers": ottla_broker.bootstrap_servers, "group.id": "shop", "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    assert consumer.poll(60).value() == b"sent"
    consumer.close()


def test_a_stop_is_orderly_and_leaves_no_data():
    with ottla.start(topics=["orders"]) as broker:
        command = [ottla.binary(), "tools", "topics", "--bootstrap-server", broker.bootstrap_servers, "--list"]
        assert subprocess.check_output(command, text=True) == "orders\n"
    assert "stopping" in broker.log()
    assert not os.path.exists(broker.ready["data_dir"])


def test_a_fork_has_the_records_of_its_snapshot():
    with ottla.start(topics=["orders"]) as broker:
        broker.seed([{"topic": "orders", "value": "seeded"}])
        with broker.fork() as fork:
            command = [ottla.binary(), "tools", "get-offsets", "--bootstrap-server", fork.bootstrap_servers, "--topic", "orders"]
            assert subprocess.check_output(command, text=True) == "orders:0:1\n"


def test_a_refused_setting_is_quoted():
    with pytest.raises(ottla.OttlaError, match=r"(?s)ended with 2 .*num\.partitions"):
        ottla.start(settings={"num.partitions": "many"})
