"""client.py: reads librdkafka's settings as JSON, writes a record and reads it back, and prints the outcome."""

import json
import os
import sys
import uuid

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition

settings = json.load(sys.stdin) | {"broker.address.family": "v4", "reconnect.backoff.max.ms": 200}
topic = str(uuid.uuid4())
outcomes: list[str] = []


def note_error(error: KafkaError) -> None:
    """Other errors, such as a closed connection, do not tell why, and the client tries again."""
    print(error, file=sys.stderr)
    if error.code() == KafkaError._AUTHENTICATION and "Unsupported SASL mechanism" in error.str():
        outcomes.append("mechanism refused")
    elif error.code() == KafkaError._AUTHENTICATION and "Authentication failed" in error.str():
        outcomes.append("login refused")
    elif "alert" in error.str():
        outcomes.append("certificate refused")


def note_delivery(error: KafkaError | None, _) -> None:
    outcomes.append(error.name() if error else "served")


producer = Producer(settings | {"error_cb": note_error, "message.timeout.ms": 60_000})
producer.produce(topic, b"hello", partition=0, on_delivery=note_delivery)
while not outcomes:
    producer.poll(0.05)
outcome = outcomes[0]
producer.purge()
if outcome == "served":
    consumer = Consumer(settings | {"group.id": "unused", "enable.auto.commit": False})
    consumer.assign([TopicPartition(topic, 0, 0)])
    assert consumer.poll(50).value() == b"hello"
print(outcome, flush=True)
# An orderly exit frees OpenSSL under a thread that tries to log in again, which then crashes.
os._exit(0)
