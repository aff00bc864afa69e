"""Writes an Avro record to the topic `users`, and reads the topic's first record back."""

import sys
from pathlib import Path

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

BROKER = {"bootstrap.servers": "localhost:9092"}
SCHEMA = Path(__file__).with_name("user.avsc").read_text()
TIMEOUT_SECONDS = 60


def read_first_value(topic: str) -> bytes | None:
    config = {**BROKER, "group.id": "users-example", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    with Consumer(config) as consumer:
        consumer.assign([TopicPartition(topic, 0)])
        message = consumer.poll(TIMEOUT_SECONDS)
        if message is None:
            sys.exit(f"no record arrived in {topic}")
        if message.error():
            raise KafkaException(message.error())
        return message.value()


def main() -> None:
    producer = Producer(BROKER)
    registry = SchemaRegistryClient({"url": "http://localhost:8081"})
    context = SerializationContext("users", MessageField.VALUE)

    serialize = AvroSerializer(registry, SCHEMA)
    producer.produce("users", serialize({"name": "Ada"}, context))
    producer.flush(TIMEOUT_SECONDS)

    deserialize = AvroDeserializer(registry)
    print(deserialize(read_first_value("users"), context))


if __name__ == "__main__":
    main()
