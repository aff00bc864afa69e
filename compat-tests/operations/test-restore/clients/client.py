"""client.py BOOTSTRAP TOPIC : an application that lives as long as its stdin, with two producers and four consumers.

Each consumer prints `record CONSUMER VALUE` for what it reads, and `error CONSUMER TEXT` for what an application would not survive.
Each line of stdin is a verb with values, and is answered with `done` or `failed TEXT`:

    produce    sends the values with the idempotent producer
    transact   sends them in a transaction, and commits it
    begin      sends them in a transaction, and leaves it open
    commit     sends them in that transaction, and commits it
    abort      aborts that transaction
"""

import os
import sys
import threading

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition

BOOTSTRAP, TOPIC = sys.argv[1:]
COMMON = {"bootstrap.servers": BOOTSTRAP, "reconnect.backoff.ms": 10, "retry.backoff.ms": 10}
CONSUMERS = {"assigned": {}, "classic": {}, "latest": {"auto.offset.reset": "latest"}, "kip848": {"group.protocol": "consumer"}}
PATIENCE_SECONDS = 60


def say(line: str) -> None:
    os.write(1, f"{line}\n".encode())


def consume(name: str) -> None:
    own = {"group.id": f"{TOPIC}-{name}", "auto.offset.reset": "earliest", "auto.commit.interval.ms": 500, "fetch.error.backoff.ms": 10}
    consumer = Consumer(COMMON | own | CONSUMERS[name])
    if name == "assigned":
        consumer.assign([TopicPartition(TOPIC, 0)])
    else:
        consumer.subscribe([TOPIC])
    while True:
        message = consumer.poll()
        say(f"error {name} {message.error()}" if message.error() else f"record {name} {message.value().decode()}")


def send(producer: Producer, values: list[str]) -> None:
    errors: list[KafkaError | None] = []
    for value in values:
        producer.produce(TOPIC, value, on_delivery=lambda error, _: errors.append(error))
    producer.flush(PATIENCE_SECONDS)
    assert errors == [None] * len(values), errors


def carry_out(verb: str, values: list[str]) -> None:
    if verb in ("transact", "begin"):
        transactional.begin_transaction()
    send(idempotent if verb == "produce" else transactional, values)
    if verb in ("transact", "commit"):
        transactional.commit_transaction(PATIENCE_SECONDS)
    elif verb == "abort":
        transactional.abort_transaction(PATIENCE_SECONDS)


for consumer_name in CONSUMERS:
    threading.Thread(target=consume, args=[consumer_name], daemon=True).start()
idempotent = Producer(COMMON | {"enable.idempotence": True})
transactional = Producer(COMMON | {"transactional.id": TOPIC})
transactional.init_transactions(PATIENCE_SECONDS)
for words in map(str.split, sys.stdin):
    try:
        carry_out(words[0], words[1:])
        say("done")
    except Exception as error:
        say(f"failed {error!r}")
os._exit(0)
