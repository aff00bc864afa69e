"""librdkafka.py BOOTSTRAP TOPIC : a plain, an idempotent and a transactional writer, and a group member that reads.

Each line on stdin is the writers' pause in milliseconds, which holds at once; 0 lets them rest. Between two pauses a
writer writes one unit: three records on two of the three partitions. Every fourth transaction is aborted after its
records have arrived. Stdout has the events that `history.py` describes.
"""

import itertools
import os
import sys
import threading
import time

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

bootstrap, topic = sys.argv[1:3]
GROUP = "librdkafka-reader"
COMMON = {
    "bootstrap.servers": bootstrap,
    "reconnect.backoff.max.ms": 500,
    "retry.backoff.max.ms": 500,
    "topic.metadata.refresh.interval.ms": 3000,
    "metadata.max.age.ms": 900_000,
}
IMPATIENT = {"socket.timeout.ms": 5000}
FEW_FETCHES = {"fetch.min.bytes": 10_000, "fetch.wait.max.ms": 1000}
# The client gives a commit up within its session timeout, unless it hangs as docs/internals/oddities.md describes.
COMMIT_SECONDS_MAX = 50
MODES = {
    "plain": IMPATIENT | {"acks": "all"},
    "idempotent": IMPATIENT | {"enable.idempotence": True},
    # This client has one epoch for all its transactions. An EndTxn that it gave up on could end the next one, on Kafka
    # too, so its socket timeout outlasts every fault.
    "transactional": {"transactional.id": "librdkafka", "transaction.timeout.ms": 300_000, "socket.timeout.ms": 200_000},
}
pause_ms, pause_changed = 0, threading.Condition()


def say(*words):
    os.write(1, (" ".join(map(str, words)).replace("\n", " ") + "\n").encode())


def finish(call):
    """Repeats a transactional call for as long as librdkafka says that it may be repeated."""
    while True:
        try:
            return call(300)
        except KafkaException as error:
            if not error.args[0].retriable():
                raise


def report(error, message):
    if error:
        say("error", message.value().decode(), error)
    else:
        say("acked", message.value().decode(), -1 if message.offset() is None else message.offset())


def send(producer, unit, number):
    for place in range(3):
        partition = (number + place // 2) % 3
        say("sent", f"{unit}/{place}", partition)
        producer.produce(topic, f"{unit}/{place}", partition=partition, on_delivery=report)


def transact(producer, unit, number):
    producer.begin_transaction()
    send(producer, unit, number)
    producer.flush()
    if number % 4 == 0:
        finish(producer.abort_transaction)
        say("aborted", unit)
    else:
        say("committing", unit)
        finish(producer.commit_transaction)
        say("committed", unit)


def write_until_error(mode, numbers):
    producer, writer = Producer(COMMON | MODES[mode]), f"librdkafka-{mode}"
    if mode == "transactional":
        finish(producer.init_transactions)
    for number in numbers:
        if not pause_ms:
            producer.flush()
            say("resting", writer)
        with pause_changed:
            pause_changed.wait_for(lambda: pause_ms)
        (transact if mode == "transactional" else send)(producer, f"{writer}/{number}", number)
        with pause_changed:
            pause_changed.wait(pause_ms / 1000)
        producer.poll(0)


def write(mode):
    numbers = itertools.count(1)
    while True:
        try:
            write_until_error(mode, numbers)
        except KafkaException as error:
            say("error", f"librdkafka-{mode}", error)
        time.sleep(0.5)


def store(consumer, ends):
    for partition, end in ends.items():
        say("storing", GROUP, partition, end)
    try:
        offsets = [TopicPartition(topic, partition, end) for partition, end in ends.items()]
        for result in consumer.commit(offsets=offsets, asynchronous=False):
            if not result.error:
                say("stored", GROUP, result.partition, result.offset)
                del ends[result.partition]
    except KafkaException as error:
        print(GROUP, error, file=sys.stderr)


def subscribe():
    settings = {"group.id": GROUP, "enable.auto.commit": False, "auto.offset.reset": "earliest", "check.crcs": True}
    consumer = Consumer(COMMON | IMPATIENT | settings | FEW_FETCHES)
    consumer.subscribe([topic])
    return consumer


def read():
    consumer, highest, unstored = subscribe(), {}, {}
    while True:
        for message in consumer.consume(10_000, 1):
            if message.error():
                say("error", GROUP, message.error())
                continue
            say("read", GROUP, message.partition(), message.offset(), message.value().decode())
            if message.offset() >= highest.get(message.partition(), 0):
                highest[message.partition()] = unstored[message.partition()] = message.offset() + 1
        if unstored:
            storing = threading.Thread(target=store, args=[consumer, unstored], daemon=True)
            storing.start()
            storing.join(COMMIT_SECONDS_MAX)
            if storing.is_alive():
                print(GROUP, "a commit hangs, so a new consumer takes over", file=sys.stderr)
                consumer, highest, unstored = subscribe(), {}, {}


for name in MODES:
    threading.Thread(target=write, args=[name], daemon=True).start()
threading.Thread(target=read, daemon=True).start()
for line in sys.stdin:
    with pause_changed:
        pause_ms = int(line)
        pause_changed.notify_all()
os._exit(0)
