"""The Python kit as a project uses it, with confluent-kafka."""

import json
import os
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from importlib.metadata import metadata
from pathlib import Path
from urllib.request import ProxyHandler, Request, build_opener

import ottla
import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

pytest_plugins = ["pytester"]

ODD_TEXT = "a\\b\\u0041 = ü😀 #!:\nnum.partitions=x\\"


def messages(broker, topic, partition=0):
    consumer = Consumer({"bootstrap.servers": broker.bootstrap_servers, "group.id": "reader", "enable.partition.eof": True,
                         "enable.auto.commit": False, "fetch.wait.max.ms": 10})
    consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING)])
    found = []
    while not (message := consumer.poll(30)).error():
        found.append(message)
    consumer.close()
    assert message.error().code() == KafkaError._PARTITION_EOF
    return found


def values(broker, topic):
    return [message.value() for message in messages(broker, topic)]


def produce(broker, topic):
    """Returns the name of the error, if there is one."""
    errors = []
    producer = Producer({"bootstrap.servers": broker.bootstrap_servers, "client.id": "shop"})
    producer.produce(topic, b"sent", on_delivery=lambda error, _: errors.append(error and error.name()))
    assert producer.flush(30) == 0
    return errors[0]


def registry(broker, path, **body):
    request = Request(broker.registry_url + path, json.dumps(body).encode() if body else None, {"Content-Type": "application/json"})
    with build_opener(ProxyHandler({})).open(request, timeout=60) as response:
        return json.load(response)


def register(broker, avro_type):
    """Returns the id of this schema, under a subject of its name."""
    return registry(broker, f"/subjects/{avro_type}/versions", schema=f'"{avro_type}"')["id"]


def test_the_wheel_has_types_and_the_tools(ottla_broker):
    assert (Path(ottla.__file__).parent / "py.typed").exists()
    assert metadata("ottla")["Requires-Python"]
    assert Path(ottla.binary()).resolve() == Path(sys.prefix, "bin/ottla").resolve()
    produce(ottla_broker, "orders")
    command = [ottla.binary(), "tools", "topics", "--bootstrap-server", ottla_broker.bootstrap_servers, "--list"]
    assert subprocess.check_output(command, text=True) == "orders\n"


@pytest.mark.ottla(topics=["orders:3"], settings={"broker.rack": ODD_TEXT, "auto.create.topics.enable": False})
@pytest.mark.ottla(settings={"num.partitions": None, "log.cleanup.policy": ["compact", "delete"]})
def test_options_arrive_intact(ottla_broker):
    admin = AdminClient({"bootstrap.servers": ottla_broker.bootstrap_servers})
    assert admin.describe_cluster().result(30).nodes[0].rack == ODD_TEXT
    assert len(admin.list_topics(timeout=30).topics["orders"].partitions) == 3
    assert admin.list_topics("other", timeout=30).topics["other"].error


def test_a_refused_setting_is_quoted():
    with pytest.raises(ottla.OttlaError, match=r"(?s)ended with 2 .*num\.partitions"):
        ottla.start(settings={"num.partitions": "many"})


def test_a_misspelt_setting_is_a_warning():
    with pytest.warns(UserWarning, match="did you mean num.partitions"):
        ottla.start(settings={"num.partitons": 3}).stop()


def test_a_mark_without_effect_is_refused(pytester):
    pytester.makepyfile("import pytest\n@pytest.mark.ottla(brokers=3)\ndef test(ottla_fork): pass")
    [failure] = pytester.inline_run().getfailures()
    assert "only for ottla_broker" in failure.longreprtext


def test_a_broker_that_died_is_reported_and_leaves_no_data(tmp_path, monkeypatch):
    script = tmp_path / "ottla"
    script.write_text(f'#!/bin/sh\necho $$ >&2; exec "{ottla.binary()}" "$@"')
    script.chmod(0o755)
    monkeypatch.setenv("OTTLA_BIN", str(script))
    broker = ottla.start()
    os.kill(int(broker.log().split()[0]), signal.SIGKILL)
    with pytest.raises(ottla.OttlaError, match="ended with -9"):
        broker.stop()
    assert not os.path.exists(broker.ready["data_dir"])


def test_forks_share_no_port_or_id_and_leave_one_snapshot():
    settings = {
        "listeners": "PLAINTEXT://localhost:0,OTHER://localhost:0",
        "advertised.listeners": "PLAINTEXT://127.0.0.1:1,OTHER://localhost:2",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,OTHER:PLAINTEXT,CONTROLLER:PLAINTEXT",
        "ottla.cluster.id": "MkU3OEVBNTcwNTJENDM2Qg",
    }
    with ottla.start(settings=settings) as broker, ThreadPoolExecutor() as pool:
        broker.seed([{"topic": "orders", "value": "a"}])
        for fork in pool.map(broker.fork, [None] * 3):
            with fork:
                assert all(fork.ready[field] != broker.ready[field] for field in ("bootstrap", "registry", "cluster_id"))
                assert values(fork, "orders") == [b"a"]
        assert sorted(path.parent.name for path in Path(broker.ready["data_dir"]).glob("*/*/snapshot.json")) == ["ottla-fork", "start"]


@pytest.mark.ottla(topics=["orders"])
def test_a_paused_broker_answers_once_it_is_resumed(ottla_broker):
    broker = ottla_broker
    producer = Producer({"bootstrap.servers": broker.bootstrap_servers})
    producer.list_topics("orders", 30)
    for pause, resume in (broker.pause, lambda: broker.resume_node(1)), (lambda: broker.pause_node(1), broker.resume):
        pause()
        producer.produce("orders", b"sent")
        assert producer.flush(0.1) == 1
        resume()
        assert producer.flush(30) == 0
    assert values(broker, "orders") == [b"sent"] * 2


def test_stop_removes_the_data_and_later_calls_fail():
    with ottla.start() as broker:
        assert os.path.isdir(broker.ready["data_dir"])
    assert not os.path.exists(broker.ready["data_dir"])
    broker.stop()
    with pytest.raises(ottla.OttlaError, match="has been stopped"):
        broker.reset()


@pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")
def test_a_forked_child_can_call_the_broker_but_not_stop_it(ottla_broker):
    if not (child := os.fork()):
        try:
            ottla_broker.seed([{"topic": "orders", "value": "child"}])
            ottla_broker.stop()
            ottla.start().stop()
            os._exit(0)
        finally:
            os._exit(1)
    assert os.waitpid(child, 0)[1] == 0
    assert values(ottla_broker, "orders") == [b"child"]


@pytest.mark.ottla(topics=["orders:2"])
def test_seeded_records_keep_their_bytes_and_digits(ottla_broker):
    first = {"key": b"\xff\x00", "value": {"id": 2**63 - 1, "to": "<ü>"}, "headers": {"h": "v", "b": "ü".encode()}, "timestamp": 1234}
    records = [first, {"key": "k", "value": None}, {"value": ODD_TEXT}]
    assert ottla_broker.seed({"topic": "orders", "partition": 1, **record} for record in records) == 3
    found = messages(ottla_broker, "orders", 1)
    assert [(message.key(), message.value()) for message in found] == [
        (b"\xff\x00", '{"id":9223372036854775807,"to":"<ü>"}'.encode()),
        (b"k", None),
        (None, ODD_TEXT.encode()),
    ]
    assert (found[0].headers(), found[0].timestamp()[1]) == ([("h", b"v"), ("b", "ü".encode())], 1234)


def test_reset_spares_what_is_kept(ottla_broker):
    ottla_broker.seed([{"topic": "orders", "value": "a"}, {"topic": "schemas", "value": "b"}])
    ottla_broker.reset(keep=["schemas"])
    assert (values(ottla_broker, "orders"), values(ottla_broker, "schemas")) == ([], [b"b"])


def test_snapshots_are_restored_and_forked(tmp_path):
    (tmp_path / "seed.jsonl").write_text('{"topic":"orders","value":"a"}\n')
    with ottla.start(seed=tmp_path / "seed.jsonl") as broker:
        broker.seed([{"topic": "orders", "value": "b"}])
        with broker.fork("start") as first, broker.fork() as present:
            assert (values(first, "orders"), values(present, "orders")) == ([b"a"], [b"a", b"b"])
        path = broker.snapshot("two")
        broker.restore("start")
        with ottla.start(from_=path) as other:
            assert (values(broker, "orders"), values(other, "orders")) == ([b"a"], [b"a", b"b"])


@pytest.mark.parametrize("brokers", [None, 3])
def test_schemas_outlast_a_reset_and_a_restore_frees_no_id(brokers):
    with ottla.start(brokers=brokers) as broker:
        assert register(broker, "int") == 1
        broker.reset()
        broker.snapshot("one")
        assert register(broker, "long") == 2
        with broker.fork("one") as fork:
            assert (registry(fork, "/subjects"), registry(broker, "/subjects")) == (["int"], ["int", "long"])
        broker.restore("one")
        assert (registry(broker, "/subjects"), register(broker, "float")) == (["int"], 3)
        broker.restore("start")
        assert (registry(broker, "/subjects"), register(broker, "double")) == ([], 4)


@pytest.mark.ottla(settings={"ottla.registry": False})
def test_a_registry_that_is_off_is_named(ottla_broker):
    with pytest.raises(ottla.OttlaError, match="`ottla.registry` is false"):
        register(ottla_broker, "int")


@pytest.mark.ottla(topics=["orders"])
def test_a_fault_lasts_until_it_is_cleared_and_is_in_the_journal(ottla_broker):
    fault = ottla_broker.inject({"api": "Produce", "client_id": "shop", "partition": 0}, error="INVALID_RECORD", count="forever")
    assert [produce(ottla_broker, "orders") for _ in range(2)] == ["INVALID_RECORD"] * 2
    ottla_broker.clear_faults(fault)
    assert produce(ottla_broker, "orders") is None
    _, last = ottla_broker.requests(fault=fault, min=2)
    [success] = ottla_broker.requests({"api": "Produce"}, after=last["seq"])
    assert (last["items"][0]["error"], success["items"][0]["offset"]) == ("INVALID_RECORD", 0)


def test_mistakes_are_named(ottla_broker):
    with pytest.raises(ottla.OttlaError, match="400.*topik"):
        ottla_broker.inject({"topik": "orders"}, delay_ms=1)
    with pytest.raises(ottla.OttlaError, match="only 0 of 1 requests"):
        ottla_broker.requests({"api": "Produce"}, min=1, wait=timedelta(milliseconds=10))
    with pytest.raises(ottla.OttlaError, match="option `brokers`"):
        ottla_broker.kill_node(1)
    with pytest.raises(ottla.OttlaError, match="no snapshot named `nope`"):
        ottla_broker.fork("nope")
    with pytest.raises(TypeError, match="`topics` must be a list"):
        ottla.start(topics={"orders": 3})
    with pytest.raises(TypeError, match="list of records"):
        ottla_broker.seed({"topic": "orders"})
    with pytest.raises(TypeError, match="`duration` must be a timedelta"):
        ottla_broker.advance(1000)
    with pytest.raises(ValueError, match="header must be UTF-8"):
        ottla_broker.seed([{"topic": "orders", "headers": [("h", b"\xff")]}])


@pytest.mark.ottla(topics=["orders"])
def test_a_journal_that_has_overflowed_fails_the_question(ottla_broker):
    producer = Producer({"bootstrap.servers": ottla_broker.bootstrap_servers, "batch.num.messages": 1, "linger.ms": 0})
    for _ in range(10_100):
        producer.produce("orders", b"")
    assert producer.flush(120) == 0
    with pytest.raises(ottla.OttlaError, match="has dropped"):
        ottla_broker.requests({"api": "CreateTopics"})


@pytest.mark.ottla(topics=["orders"], as_kafka="3.9")
def test_a_fork_is_as_old_a_kafka_as_its_parent(ottla_broker):
    with ottla_broker.fork() as fork:
        produce(fork, "orders")
        assert fork.requests({"api": "Produce"})[0]["version"] <= 11
        command = [ottla.binary(), "tools", "broker-api-versions", "--bootstrap-server", fork.bootstrap_servers]
        assert "Produce(0): 0 to 11 " in subprocess.check_output(command, text=True)


def test_a_broker_with_sasl_obeys_the_login():
    with ottla.start(settings={"ottla.sasl": "admin:sécret"}, login="admin:sécret") as broker:
        broker.clear_faults()
    with ottla.start(settings={"ottla.sasl": "admin:sécret"}) as broker, pytest.raises(ottla.OttlaError, match="401"):
        broker.clear_faults()


@pytest.mark.ottla(brokers=1, topics=["orders"])
def test_a_stopped_node_returns_with_its_records(ottla_broker):
    produce(ottla_broker, "orders")
    ottla_broker.stop_node(1)
    assert "action=Stop" in ottla_broker.log()
    ottla_broker.fork("start").stop()
    ottla_broker.start_node(1)
    assert values(ottla_broker, "orders") == [b"sent"]


def test_records_are_read_as_they_were_seeded(ottla_broker):
    binary = {"topic": "t", "key": "ü", "value": b"\xff", "headers": {"a": "1", "b": None}}
    ottla_broker.seed([binary, {"topic": "t", "timestamp": 5}], gaps=True)
    producer = Producer({"bootstrap.servers": ottla_broker.bootstrap_servers, "compression.type": "zstd"})
    producer.produce("t", "x" * 1000, headers={"raw": b"\xfe"})
    producer.flush(0)
    first, second, third = ottla_broker.read("t", min=3)
    assert (first["key"], first["value_bytes"], first["headers"]) == ("ü", b"\xff", [("a", b"1"), ("b", None)])
    assert (second["offset"], second["timestamp"], second["value"]) == (2, 5, None)
    assert (third["value"], third["headers"]) == ("x" * 1000, [("raw", b"\xfe")])
    assert [message.offset() for message in messages(ottla_broker, "t")] == [0, 2, 4]
    with pytest.raises(ottla.OttlaError, match="only 1 of 2 records"):
        ottla_broker.read("t", partition=0, offset=3, min=2, wait=timedelta(milliseconds=10))


def test_schemas_encode_a_seed_and_decode_a_read(ottla_broker):
    item = {"type": "record", "name": "Item", "fields": [{"name": "unit_price", "type": ["null", "long"]}]}
    registry(ottla_broker, "/subjects/item/versions", schema=json.dumps(item))
    order = {"type": "record", "name": "Order", "fields": [{"name": "item", "type": "Item"}]}
    references = [{"name": "Item", "subject": "item", "version": 1}]
    value_id = registry(ottla_broker, "/subjects/orders-value/versions", schema=json.dumps(order), references=references)["id"]
    registry(ottla_broker, "/subjects/orders-key/versions", schema='"string"')
    with pytest.raises(ottla.OttlaError, match="line 2: the value does not fit"):
        ottla_broker.seed([{"topic": "orders"}, {"topic": "orders", "value": {"item": 1}}], encode=True)
    with pytest.raises(ottla.OttlaError, match="`other-value` has no schema"):
        ottla_broker.seed([{"topic": "other", "value": 1}], encode=True)
    ottla_broker.seed([{"topic": "orders", "key": "12", "value": {"item": {"unit_price": 3}}}], encode=True)
    assert values(ottla_broker, "orders") == [value_id.to_bytes(5, "big") + b"\x02\x06"]
    ottla_broker.seed([{"topic": "orders", "value": "plain"}])
    decoded, plain = ottla_broker.read("orders", decode=True)
    assert (decoded["key"], decoded["value"], plain["value"]) == ("12", {"item": {"unit_price": 3}}, "plain")
    ottla_broker.seed([{"topic": "numbered", "key": (value_id << 24).to_bytes(8, "big"), "value": "plain"}])
    assert ottla_broker.read("numbered", decode=True) == ottla_broker.read("numbered")


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_group_at_the_latest_offset_gets_only_its_own_records_again(ottla_broker, protocol):
    ottla_broker.seed([{"topic": "orders", "value": "before"}])
    pace = {"heartbeat.interval.ms": 100} if protocol == "classic" else {}
    consumer = Consumer({"bootstrap.servers": ottla_broker.bootstrap_servers, "group.id": "g", "group.protocol": protocol,
                         "auto.commit.interval.ms": 50, **pace})
    consumer.subscribe(["orders"])

    def steer():
        ottla_broker.wait_for_assignment("g")
        ottla_broker.seed([{"topic": "orders", "value": "after"}])
        ottla_broker.redeliver("g")

    with ThreadPoolExecutor() as pool:
        steering, seen = pool.submit(steer), []
        while not steering.done():
            seen += [message.value() for message in consumer.consume(1, 0.05)]
    consumer.close()
    steering.result()
    assert seen == [b"after", b"after"]
