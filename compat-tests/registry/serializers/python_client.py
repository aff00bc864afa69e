"""confluent-kafka-python with its serializers."""

import functools
import os

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient, SchemaRegistryError, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf.json_format import MessageToDict, ParseDict
from order_pb2 import Order
from task import ClientError

KAFKA = {"bootstrap.servers": os.environ["BROKERS"]}
producer = Producer(KAFKA)
consumer = Consumer({**KAFKA, "group.id": "python", "enable.auto.commit": False, "fetch.wait.max.ms": 10})


def perform(task):
    try:
        with SchemaRegistryClient({"url": task.url}) as registry:
            return write(task, registry) if task.value else read(task, registry)
    except SchemaRegistryError as error:
        raise ClientError(f"python: {error}") from error


def write(task, registry):
    conf = {
        "auto.register.schemas": task.register,
        "normalize.schemas": task.normalize,
        "use.latest.version": task.latest,
        "use.latest.with.metadata": task.metadata,
        "use.schema.id": task.id,
    }
    if task.header:
        conf["schema.id.serializer"] = header_schema_id_serializer
    schema = task.schema and Schema.from_dict(task.schema)
    context = SerializationContext(task.topic, MessageField.VALUE, [])
    match task.format:
        case "AVRO":
            payload = AvroSerializer(registry, schema, conf=conf)(task.value, context)
        case "JSON":
            payload = JSONSerializer(schema, registry, conf=conf)(task.value, context)
        case "PROTOBUF":
            payload = ProtobufSerializer(Order, registry, conf)(ParseDict(task.value, Order()), context)
    producer.produce(task.topic, payload, headers=context.headers)
    # By itself librdkafka asks for a new topic only once a second.
    producer.list_topics(task.topic, 30)
    assert producer.flush(30) == 0


def read(task, registry):
    record = first_record(task.topic)
    context = SerializationContext(task.topic, MessageField.VALUE, record.headers())
    match task.format:
        case "AVRO":
            return AvroDeserializer(registry)(record.value(), context)
        case "JSON":
            return JSONDeserializer(None, schema_registry_client=registry)(record.value(), context)
        case "PROTOBUF":
            return MessageToDict(ProtobufDeserializer(Order, schema_registry_client=registry)(record.value(), context))


@functools.cache
def first_record(topic):
    consumer.assign([TopicPartition(topic, 0, 0)])
    consumer.list_topics(topic, 30)
    record = consumer.poll(30)
    consumer.unassign()
    assert record is not None and not record.error(), f"{topic} has no record"
    return record
