"""The console tools with schemas against Confluent's serializers for Python, and `cub sr-ready` and `rpk` as compose files call them."""

import contextlib
import functools
import json
import re
import socket
import subprocess
from dataclasses import dataclass
from pathlib import Path

import parcel_pb2
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from local_broker import KitBroker, binary
from verdicts import PATIENCE_SECONDS, Shared, check_each, expect, finish

BINARY = binary()
HERE = Path(__file__).parent
KAFKA, CONFLUENT = "org.apache.kafka.common.serialization", "io.confluent.kafka.serializers"
# A port that is bound without listening refuses connections, and nobody else can take it.
CLOSED_SOCKET = socket.socket()
CLOSED_SOCKET.bind(("127.0.0.1", 0))
CLOSED = f"127.0.0.1:{CLOSED_SOCKET.getsockname()[1]}"

FIELDS = [{"name": "id", "type": "long"}, {"name": "note", "type": ["null", "string"]}, {"name": "seal", "type": "bytes"}]
AVRO = json.dumps({"type": "record", "name": "post.Parcel", "fields": FIELDS})
JSON = json.dumps({"title": "Parcel", "type": "object", "properties": {"id": {"type": "integer"}}, "required": ["id"]})
INT = 'value.schema="int"'
Parcel = parcel_pb2.Van.Parcel


@dataclass
class Format:
    name: str
    properties: list[str]
    record_name: str
    line: str
    value: object
    serializer: functools.partial
    deserializer: functools.partial


FORMATS = [
    Format(
        "avro",
        [f"value.schema={AVRO}"],
        "post.Parcel",
        '{"id":9007199254740993,"note":{"string":"Zoë"},"seal":"ÿ\\u0000"}',
        {"id": 2**53 + 1, "note": "Zoë", "seal": b"\xff\0"},
        functools.partial(AvroSerializer, schema_str=AVRO),
        functools.partial(AvroDeserializer),
    ),
    Format(
        "json-schema",
        [f"value.schema={JSON}"],
        "Parcel",
        '{"id":7,"also":[1.5,null,"Zoë"]}',
        {"id": 7, "also": [1.5, None, "Zoë"]},
        functools.partial(JSONSerializer, JSON),
        functools.partial(JSONDeserializer, None),
    ),
    Format(
        "protobuf",
        [
            f"value.schema.file={HERE}/parcel.proto",
            "value.schema.full.name=post.Van.Parcel",
            'value.refs=[{"name":"place.proto","subject":"post/place","version":1}]',
        ],
        "post.Van.Parcel",
        '{"weightGrams":"250","to":{"city":"Brno"},"sent":"1970-01-01T00:01:00Z"}',
        Parcel(weight_grams=250, to={"city": "Brno"}, sent={"seconds": 60}),
        functools.partial(ProtobufSerializer, Parcel),
        functools.partial(ProtobufDeserializer, Parcel),
    ),
]


def expect_match(text, pattern):
    assert re.search(pattern, text, re.MULTILINE), f"{text!r} lacks {pattern!r}"


def tool(*words, stdin="", code=0, stderr=r"\A(Processed a total of \d+ messages\n)?\Z"):
    result = subprocess.run([BINARY, "tools", *words], input=stdin, capture_output=True, text=True, timeout=PATIENCE_SECONDS)
    assert result.returncode == code, f"{words[0]} exits with {result.returncode}: {result.stdout}{result.stderr}"
    expect_match(result.stderr, stderr)
    return result.stdout


class Broker(KitBroker):
    def __init__(self, **options):
        super().__init__(**options)
        self.url = self.kit.registry_url
        self.sr_ready = ["sr-ready", *self.url.split("//")[1].split(":")]
        if not options:
            self.registry = SchemaRegistryClient({"url": self.url})
            self.registry.register_schema("post/place", Schema((HERE / "place.proto").read_text(), "PROTOBUF"))

    def console(self, name, topic, words, **checks):
        """A word without dashes is a property."""
        words = [word if word.startswith("--") else f"--property={word}" for word in (f"schema.registry.url={self.url}", *words)]
        if "client_properties" in self.ready:
            words.append(f"--command-config={self.ready['client_properties']}")
        return tool(name, "--bootstrap-server", self.bootstrap, "--topic", topic, *words, **checks)

    def produce(self, topic, text, *words, kind="avro", **checks):
        expect(self.console(f"kafka-{kind}-console-producer", topic, words, stdin=text, **checks), "")

    def consume(self, topic, count, *words, kind="avro", **checks):
        return self.console(f"kafka-{kind}-console-consumer", topic, ["--from-beginning", f"--max-messages={count}", *words], **checks)

    def read(self, topic, count):
        with contextlib.closing(Consumer({"bootstrap.servers": self.bootstrap, "group.id": "reader", "fetch.wait.max.ms": 10})) as consumer:
            consumer.assign([TopicPartition(topic, 0, 0)])
            return consumer.consume(count, PATIENCE_SECONDS)

    def rpk(self, line, **checks):
        return tool("rpk", "--brokers", self.bootstrap, *line.split(), **checks)


def python_reads_what_the_producers_write(broker):
    for form in FORMATS:
        topic, deserialize = f"to-python-{form.name}", form.deserializer(schema_registry_client=broker.registry)
        for place in "Prefix", "Header":
            framing = f"value.schema.id.serializer={CONFLUENT}.schema.id.{place}SchemaIdSerializer"
            broker.produce(topic, form.line, *form.properties, framing, kind=form.name)
        records = broker.read(topic, 2)
        expect([list(dict(record.headers() or [])) for record in records], [[], ["__value_schema_id"]])
        for record in records:
            expect(deserialize(record.value(), SerializationContext(topic, MessageField.VALUE, record.headers())), form.value)


def the_consumers_print_what_python_writes(broker):
    producer = Producer({"bootstrap.servers": broker.bootstrap})
    for form in FORMATS:
        topic = f"from-python-{form.name}"
        broker.rpk(f"topic create {topic}")
        for settings in {}, {"schema.id.serializer": header_schema_id_serializer}:
            context = SerializationContext(topic, MessageField.VALUE, [])
            data = form.serializer(schema_registry_client=broker.registry, conf=settings)(form.value, context)
            producer.produce(topic, data, headers=context.headers)
        producer.list_topics(topic, PATIENCE_SECONDS)
        expect(producer.flush(PATIENCE_SECONDS), 0)
        version = broker.registry.get_latest_version(f"{topic}-value")
        text = broker.consume(topic, 2, "print.schema.ids=true", kind=form.name)
        expect(text, f"{form.line}\t{version.schema_id}\n{form.line}\t{version.guid}\n")
    expect_match(broker.consume(topic, 1, "preserve.json.field.name=true", kind="protobuf"), '"weight_grams"')


def subjects_follow_the_strategy(broker):
    for form in FORMATS:
        for strategy, subject in ("RecordName", form.record_name), ("TopicRecordName", f"named-{form.record_name}"):
            choice = f"value.subject.name.strategy={CONFLUENT}.subject.{strategy}Strategy"
            broker.produce("named", form.line, *form.properties, choice, kind=form.name)
            expect(broker.registry.get_versions(subject), [1])


def keys_headers_and_nulls_make_the_round_trip(broker):
    text = 'a:1,b:NIL|"k"|1\nc:2|NIL|2\nd:3|"k"|NIL\n'
    reading = ["parse.key=true", "parse.headers=true", "headers.delimiter=|", "null.marker=NIL"]
    broker.produce("keyed", text, INT, 'key.schema="string"', "key.separator=|", *reading)
    expect(broker.consume("keyed", 3, "print.key=true", "print.headers=true", "key.separator=|", "null.literal=NIL"), text)
    expect(broker.registry.get_versions("keyed-key"), [1])


def keys_without_a_schema_need_their_classes(broker):
    broker.produce("longs", "-2\t1\nnull\t2\n", INT, "parse.key=true", "null.marker=null", f"key.serializer={KAFKA}.LongSerializer")
    expect(broker.consume("longs", 2, "print.key=true", f"--key-deserializer={KAFKA}.LongDeserializer"), "-2\t1\nnull\t2\n")
    broker.consume("longs", 1, "print.key=true", code=1, stderr="Unknown magic byte!.*key.deserializer")


def a_registered_schema_is_chosen_by_text_id_or_age(broker):
    broker.produce("chosen", "0", INT, "auto.register=false", code=1, stderr="error code: 40401")
    old, new = (broker.registry.register_schema("chosen-value", Schema(text, "AVRO")) for text in ('"int"', '"long"'))
    broker.produce("chosen", "1", INT, "auto.register.schemas=false")
    broker.produce("chosen", "2", f"value.schema.id={old}")
    broker.produce("chosen", "3", INT, "auto.register=false", "use.latest.version=true")
    broker.produce("chosen", "4", "use.latest.version=true")
    broker.produce("chosen", "5", f"use.schema.id={old}")
    broker.produce("chosen", "true", 'value.schema="boolean"', code=1, stderr="incompatible.*error code: 409")
    text = broker.consume("chosen", 5, "print.schema.ids=true", "schema.id.separator=@")
    expect(text.split(), [f"1@{old}", f"2@{old}", f"3@{new}", f"4@{new}", f"5@{old}"])


def a_schema_is_normalized_into_the_context_of_the_first_url_that_answers(broker):
    urls = f"schema.registry.url=http://{CLOSED},{broker.url}/contexts/.side"
    broker.produce("sorted", "1", 'value.schema={"type":"int","b":1,"a":2}', "normalize.schemas=true", urls)
    expect(broker.registry.get_latest_version(":.side:sorted-value").schema.schema_str, '{"type":"int","a":2,"b":1}')
    expect(broker.consume("sorted", 1, urls), "1\n")


def a_bad_line_ends_the_producer_after_the_lines_before_it(broker):
    for form in FORMATS:
        topic, text = f"bad-{form.name}", f'\ufeff{form.line}\r\n\n{{"id":"x"}}\n{form.line}\n'
        broker.produce(topic, text, *form.properties, kind=form.name, code=1, stderr="line 3: .*Invalid value")
        expect(tool("get-offsets", "--bootstrap-server", broker.bootstrap, "--topic", topic), f"{topic}:0:1\n")


def bad_records_are_skipped_but_none_for_an_outage(broker):
    broker.produce("mixed", "1", INT)
    tool("console-producer", "--bootstrap-server", broker.bootstrap, "--topic=mixed", stdin="text\n\0none\n")
    broker.produce("mixed", "2", INT)
    words = ["--group=mixed", "--skip-message-on-error", "print.offset=true"]
    broker.consume("mixed", 4, *words, f"schema.registry.url=http://{CLOSED}", "max.retries=0", code=1, stderr="No schema registry")
    expect(broker.consume("mixed", 4, *words, stderr="(?s)Unknown magic byte.*40403"), "Offset:0\t1\nOffset:3\t2\n")


def sr_ready_tells_a_registry_from_other_ports(broker):
    tool("cub", *broker.sr_ready, "20")
    tool("ub", "sr-ready", *CLOSED.split(":"), "0", code=1, stderr="refused")
    tool("cub", "sr-ready", *broker.ready["http"].split(":"), "20", code=1, stderr="404")


def rpk_creates_lists_and_deletes_topics(broker):
    expect(broker.rpk("topic create one two -p3 -r 1 -c cleanup.policy=compact,delete"), "TOPIC  STATUS\none    OK\ntwo    OK\n")
    expect_match(tool("topics", "--bootstrap-server", broker.bootstrap, "--describe", "--topic=two"), "cleanup.policy=compact,delete")
    expect_match(broker.rpk("topic create one six", code=1), "^one    TOPIC_ALREADY_EXISTS: .*\nsix    OK$")
    expect_match(broker.rpk("topic create one --if-not-exists -r -1"), "^one    OK")
    expect_match(broker.rpk("topic delete two ten"), "^two    OK\nten    UNKNOWN_TOPIC_OR_PARTITION")
    expect(broker.rpk("topic list one two"), "NAME  PARTITIONS  REPLICAS\none   3           1\n")
    expect_match(broker.rpk("cluster info"), r"(?s)^BROKERS\n=======\nID +HOST +PORT\n1\* .*^six +1 +1$")


def rpk_produces_and_consumes_by_formats_and_offsets(broker):
    broker.rpk("topic create mail post -p 2")
    report = broker.rpk(r"topic produce mail -p 1 -H from:ann -Z -f %k=%v\n", stdin="a=1\nb=\nc=3\n")
    expect_match(report, r"\A(Produced to partition 1 at offset [012] with timestamp \d{13}\.\n){3}\Z")
    expect(broker.rpk("topic produce mail -p 1 -k d -o %o -f %v{json}", stdin='{ "n":\n 4 }\n'), "3")
    first = json.loads(broker.rpk("topic consume mail -n 1")) | {"timestamp": 0}
    headers = [{"key": "from", "value": "ann"}]
    expect(first, {"topic": "mail", "key": "a", "value": "1", "headers": headers, "timestamp": 0, "partition": 1, "offset": 0})
    assert "value" not in json.loads(broker.rpk("topic consume mail -o 1:2"))
    ranges = {":end": "abcd", "1:3": "bc", "-1 -n1": "d", "+2 -n1": "c", "@-1h:end": "abcd", "@:-1h": "", ":end -p0": ""}
    for options, keys in ranges.items():
        expect([options, broker.rpk(f"topic consume mail post -f %k -o {options}")], [options, keys])
    expect([broker.rpk(f"topic consume {topics} -g readers -n 2 -f %v") for topics in ("mail post", "-r ^mai")], ["1", '3{"n":4}'])


def rpk_describes_a_transaction_and_ends_behind_its_marker(broker):
    broker.rpk("topic create ledger -c retention.ms=86400000")
    summary = "SUMMARY\n=======\nNAME        ledger\nPARTITIONS  1\nREPLICAS    1\n\nCONFIGS\n=======\nKEY +VALUE +SOURCE\n"
    expect_match(broker.rpk("topic describe ledger"), f"(?s){summary}.*^retention.ms +86400000 +DYNAMIC_TOPIC_CONFIG$")
    producer = Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": "clerk", "log_level": 2})
    producer.list_topics("ledger", PATIENCE_SECONDS)
    producer.init_transactions(PATIENCE_SECONDS)
    producer.begin_transaction()
    producer.produce("ledger", "draft")
    producer.flush(PATIENCE_SECONDS)
    columns = "PARTITION  LEADER  EPOCH  REPLICAS  LOG-START-OFFSET  LAST-STABLE-OFFSET  HIGH-WATERMARK"
    expect_match(broker.rpk("topic describe ledger -p"), rf"\A{columns}\n0 +1 +0 +\[1\] +0 +0 +1\n\Z")
    producer.abort_transaction(PATIENCE_SECONDS)
    expect([broker.rpk(f"topic consume ledger -o :end -f %v {flag}") for flag in ("--read-committed", "")], ["", "draft"])


def rpk_names_what_it_cannot_send_or_read(broker):
    broker.rpk("topic create tiny -c max.message.bytes=200")
    for line, reason in {
        "produce absent": "UNKNOWN_TOPIC_OR_PARTITION",
        "consume absent": "UNKNOWN_TOPIC_OR_PARTITION",
        "describe absent": "UNKNOWN_TOPIC_OR_PARTITION",
        "produce tiny -z none": "MESSAGE_TOO_LARGE",
        "produce tiny -p 1": "no partition 1",
        "produce tiny --schema-id=1": "--schema-id",
        "consume tiny --print-control-records": "--print-control-records",
        "consume tiny -g readers -o :end": "With --group",
    }.items():
        expect(broker.rpk(f"topic {line}", stdin="x" * 300, code=1, stderr=reason), "")
    expect(broker.rpk(r"topic produce tiny -f %v{hex}\n -o %v", stdin="61\nzz\n62\n", code=1, stderr="expected hex"), "a")


def rpk_fails_without_a_broker_and_refuses_what_it_lacks(broker):
    for command in "cluster health", "cluster info", "topic list":
        expect(broker.rpk(f"{command} -X brokers={CLOSED} -X admin.hosts={CLOSED}", code=1, stderr="refused"), "")
    broker.rpk("acl user create ann", code=1, stderr="`rpk acl user` is not included")
    broker.rpk("topic delete -r .*", code=1, stderr="unexpected argument '-r'")


def rpk_watches_until_a_stopped_node_is_back(broker):
    broker.rpk("topic create wide -r 3")
    broker.rpk("topic create thin -r 1 -p 3")
    expect_match(broker.rpk("cluster health"), r"(?s)^Healthy: +true$.*^All nodes: +\[1 2 3\]$")
    subprocess.check_output([BINARY, "test", "--http", broker.ready["http"], "stop-node", "3"])
    watch = [BINARY, "tools", "rpk", "cluster", "health", "--brokers", broker.bootstrap, "--watch"]
    with subprocess.Popen(watch, stdout=subprocess.PIPE, text=True) as watcher:
        assert any(re.match(r"Nodes down: +\[3\]", line) for line in watcher.stdout)
        watcher.terminate()
    expect_match(broker.rpk("cluster health", code=10), r"^Leaderless partitions \(1\): +\[kafka/thin/\d\]\nUnder-rep.*kafka/wide/0")
    with subprocess.Popen([*watch, "--exit-when-healthy"], stdout=subprocess.PIPE, text=True) as watcher:
        assert any(re.match("Healthy: +false", line) for line in watcher.stdout)
        subprocess.check_output([BINARY, "test", "--http", broker.ready["http"], "start-node", "3"])
        expect_match(watcher.stdout.read(), "^Healthy: +true$")
    expect(watcher.returncode, 0)


def the_console_tools_need_trust_and_a_login(broker):
    trust, login = f"schema.registry.ssl.truststore.location={broker.ready['ca_certificate']}", "basic.auth.user.info=ann:p@ss"
    broker.produce("safe", "1", INT, login, "max.retries=0", code=1, stderr="SSL handshake failed")
    broker.produce("safe", "2", INT, trust, code=1, stderr="error code: 401")
    broker.produce("safe", "3", INT, trust, login, "basic.auth.credentials.source=USER_INFO")
    expect(broker.consume("safe", 1, trust, "schema.registry.url=" + broker.url.replace("//", "//ann:p%40ss@")), "3\n")


def sr_ready_and_rpk_need_trust_and_a_login(broker):
    login = ["--secure", "--username=ann", "--password=p@ss"]
    tool("cub", *broker.sr_ready, "0", *login, code=1, stderr="SSL handshake failed")
    tool("cub", *broker.sr_ready, "20", *login, "--ignore_cert")
    health = f"cluster health -e --api-urls {CLOSED} -X tls.ca={broker.ready['ca_certificate']} -X user=ann"
    health += " --tls-cert {0} --tls-key {0}".format(broker.ready["client_certificate"])
    expect_match(broker.rpk(f"{health} -X pass=p@ss"), "Healthy: +true")
    broker.rpk(f"{health} --password wrong --sasl-mechanism plain", code=1, stderr="SaslAuthenticationException")


TESTS = [
    python_reads_what_the_producers_write,
    the_consumers_print_what_python_writes,
    subjects_follow_the_strategy,
    keys_headers_and_nulls_make_the_round_trip,
    keys_without_a_schema_need_their_classes,
    a_registered_schema_is_chosen_by_text_id_or_age,
    a_schema_is_normalized_into_the_context_of_the_first_url_that_answers,
    a_bad_line_ends_the_producer_after_the_lines_before_it,
    bad_records_are_skipped_but_none_for_an_outage,
    sr_ready_tells_a_registry_from_other_ports,
    rpk_creates_lists_and_deletes_topics,
    rpk_fails_without_a_broker_and_refuses_what_it_lacks,
    rpk_produces_and_consumes_by_formats_and_offsets,
    rpk_describes_a_transaction_and_ends_behind_its_marker,
    rpk_names_what_it_cannot_send_or_read,
]

with Shared(Broker) as broker:
    check_each(TESTS, broker)
with Shared(Broker, brokers=3) as broker:
    check_each([rpk_watches_until_a_stopped_node_is_back], broker)
with Shared(Broker, settings={"ottla.sasl": "ann:p@ss", "ottla.tls": "auto"}) as broker:
    check_each([the_console_tools_need_trust_and_a_login, sr_ready_and_rpk_need_trust_and_a_login], broker)
finish()
