"""client.py BOOTSTRAP TOPIC : carries out the orders on stdin with librdkafka, each in a thread of its own.

    N produce VALUE PARTITION                    writes a record; the result is its offset
    N begin ID VALUE PARTITIONS GROUP OFFSET     begins a transaction, writes a record to each partition, and adds
                                                 OFFSET for each of them to the group's offsets
    N commit ID, N abort ID                      ends the transaction
    N consume GROUP                              starts a member that reads committed records and commits its offsets

The answer is `done N RESULT` or `failed N REASON`. Members print `read GROUP VALUE` and `committed GROUP PARTITION
OFFSET`. Producers have minutes to deliver, so an order fails only on an error that the client does not retry.

Only the Java client adds the offsets. librdkafka can hang there after the group's coordinator was fenced.
"""

import os
import sys
import threading

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

bootstrap, topic = sys.argv[1:3]
COMMON = {
    "bootstrap.servers": bootstrap,
    "reconnect.backoff.max.ms": 200,
    "retry.backoff.ms": 20,
    "retry.backoff.max.ms": 200,
    "socket.timeout.ms": 5000,
}
producer = Producer(COMMON | {"enable.idempotence": True})
transactional = {}


def say(*words):
    os.write(1, (" ".join(map(str, words)).replace("\n", " ") + "\n").encode())


def finish(call, *arguments):
    """Repeats a transactional call for as long as librdkafka says that it may be repeated."""
    while True:
        try:
            return call(*arguments)
        except KafkaException as error:
            if not error.args[0].retriable():
                raise


def deliver(through, value, partitions):
    reports = []
    for partition in partitions:
        through.produce(topic, value, partition=partition, on_delivery=lambda _, message: reports.append(message))
    while len(reports) < len(partitions):
        through.poll(0.02)
    for message in reports:
        if message.error():
            raise KafkaException(message.error())
    return reports[0].offset()


def produce(value, partition):
    return deliver(producer, value, [int(partition)])


def begin(name, value, partitions, *_):
    if name not in transactional:
        transactional[name] = Producer(COMMON | {"transactional.id": name, "transaction.timeout.ms": 300_000})
        finish(transactional[name].init_transactions, 30)
        # Otherwise librdkafka looks up the topic only at its next scan, a second later.
        transactional[name].list_topics(topic)
    partitions = [int(partition) for partition in partitions.split(",")]
    transactional[name].begin_transaction()
    deliver(transactional[name], value, partitions)


def commit(name):
    finish(transactional[name].commit_transaction, 30)


def abort(name):
    finish(transactional[name].abort_transaction, 30)


def consume(group):
    settings = {"group.id": group, "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    consumer = Consumer(COMMON | settings | {"fetch.error.backoff.ms": 100})
    consumer.subscribe([topic])
    ends, is_committed = {}, True
    while True:
        for message in consumer.consume(100, 0.05):
            if not message.error():
                say("read", group, message.value().decode())
                ends[message.partition()] = max(ends.get(message.partition(), 0), message.offset() + 1)
                is_committed = False
        if is_committed:
            continue
        try:
            offsets = [TopicPartition(topic, partition, end) for partition, end in ends.items()]
            results = consumer.commit(offsets=offsets, asynchronous=False)
        except KafkaException as error:
            print(group, error, file=sys.stderr)
            continue
        is_committed = not any(result.error for result in results)
        for result in results:
            if not result.error:
                say("committed", group, result.partition, result.offset)


def carry_out(number, verb, *arguments):
    orders = {"produce": produce, "begin": begin, "commit": commit, "abort": abort, "consume": consume}
    try:
        say("done", number, orders[verb](*arguments))
    except Exception as error:
        say("failed", number, error)


for line in sys.stdin:
    threading.Thread(target=carry_out, args=line.split(), daemon=True).start()
os._exit(0)
