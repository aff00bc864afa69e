"""load.py HOST:PORT URL PAUSE : puts a broker through a fixed load and, PAUSE seconds later, while its clients are still
there, prints the page of metrics at URL. Every batch has one record, so that records and bytes are the same in each run."""
import sys
import time
import urllib.request

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

BOOTSTRAP, URL, PAUSE = sys.argv[1:]
COMMON = {"bootstrap.servers": BOOTSTRAP, "enable.metrics.push": False}
PATIENCE = 90
RECORDS = 10


def send(producer, topic, value, refusal=None):
    errors = []
    producer.produce(topic, value, partition=0, on_delivery=lambda error, _: errors.append(error and error.code()))
    producer.flush(PATIENCE)
    assert errors == [refusal], f"{topic}: {errors}"


def member(group, protocol):
    """A member that has read all of `orders` and committed once."""
    consumer = Consumer({**COMMON, "group.id": group, "group.protocol": protocol, "enable.auto.commit": False,
                         "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    assert len(consumer.consume(RECORDS, PATIENCE)) == RECORDS, f"{group} did not get all records"
    consumer.commit(offsets=[TopicPartition("orders", 0, RECORDS)], asynchronous=False)
    return consumer


def wait(futures):
    for future in futures.values():
        future.result(PATIENCE)


admin = AdminClient(COMMON)
wait(admin.create_topics([
    NewTopic("orders", 2, 1),
    NewTopic("payments", 1, 1, config={"flush.messages": "1"}),
    NewTopic("small", 1, 1, config={"max.message.bytes": "200"}),
    NewTopic("keyed", 1, 1, config={"cleanup.policy": "compact"}),
]))

plain = Producer(COMMON)
for _ in range(RECORDS):
    send(plain, "orders", b"x" * 100)
send(plain, "small", b"x" * 300, KafkaError.MSG_SIZE_TOO_LARGE)
send(plain, "keyed", b"no key", KafkaError.INVALID_RECORD)

# One transaction is committed, the second stays open.
transactional = Producer({**COMMON, "transactional.id": "payer", "transaction.timeout.ms": 600_000})
transactional.init_transactions(PATIENCE)
transactional.begin_transaction()
send(transactional, "payments", b"first")
transactional.commit_transaction(PATIENCE)
transactional.begin_transaction()
send(transactional, "payments", b"second")

members = [member("classic", "classic"), member("modern", "consumer")]
member("left", "classic").close()
member("deleted", "classic").close()
wait(admin.delete_consumer_groups(["deleted"]))

time.sleep(float(PAUSE))
with urllib.request.urlopen(URL, timeout=PATIENCE) as page:
    sys.stdout.buffer.write(page.read())
for consumer in members:
    consumer.close()
