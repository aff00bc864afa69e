"""copy.py HOST:PORT NAME START LOG : librdkafka copies the topic `in` to `out-NAME` in transactions until SIGTERM.

Two workers with a transactional id each share the group `copy-NAME`. A copy tells where it comes from and what it was
written with: offset and value of its original, transaction, place in it, records in it. LOG gets a line before a
transaction is ended and one after, as torture/history.rs reads them.
"""

import random
import signal
import sys
import threading
import time

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

WORKERS = 2
BATCH = 200
ABORTED_ONE_IN = 8

bootstrap, name, start, log_path = sys.argv[1:5]
log = open(log_path, "w", buffering=1)
stopping = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())
COMMON = {
    "bootstrap.servers": bootstrap,
    "reconnect.backoff.max.ms": 200,
    "socket.timeout.ms": 10000,
    "api.version.request.timeout.ms": 60000,
}


def finish(call, *arguments):
    """Repeats what may be repeated."""
    while True:
        try:
            return call(*arguments)
        except KafkaException as error:
            if not error.args[0].retriable():
                raise


class Worker(threading.Thread):
    def __init__(self, number):
        super().__init__()
        self.number, self.count, self.batch = number, 0, []

    def run(self):
        try:
            self.copy()
        except Exception as error:
            log.write(f"ended {name}/{start}/{self.number} {error}\n".replace("\n", " ").strip() + "\n")

    def copy(self):
        transactional = {"transactional.id": f"copy-{name}-{self.number}", "transaction.timeout.ms": 20000}
        producer = Producer(COMMON | transactional | {"linger.ms": 2})
        finish(producer.init_transactions, 30)
        consumer = Consumer(
            COMMON
            | {
                "group.id": f"copy-{name}",
                "isolation.level": "read_committed",
                "enable.auto.commit": False,
                "auto.offset.reset": "earliest",
                "session.timeout.ms": 3000,
                "heartbeat.interval.ms": 500,
            }
        )
        # What was read of a partition that goes to another worker is not for this one.
        forget = lambda *_: self.batch.clear()
        consumer.subscribe(["in"], on_revoke=forget, on_lost=forget)
        while not stopping.is_set():
            message = consumer.poll(0.05 if self.batch else 0.2)
            if message is not None and message.error() is None:
                self.batch.append(message)
            if self.batch and (message is None or len(self.batch) >= BATCH):
                self.transaction(producer, consumer)
                self.batch.clear()
        consumer.close()

    def transaction(self, producer, consumer):
        self.count += 1
        tag = f"{name}/{start}/{self.number}/{self.count}"
        try:
            producer.begin_transaction()
            for place, message in enumerate(self.batch):
                value = f"{message.offset()} {message.value().decode()} {tag} {place} {len(self.batch)}"
                producer.produce(f"out-{name}", value, partition=message.partition())
            if random.randrange(ABORTED_ONE_IN) == 0:
                log.write(f"abort {tag}\n")
                finish(producer.abort_transaction, 30)
                log.write(f"aborted {tag}\n")
                return self.rewind(consumer)
            ends = {message.partition(): message.offset() + 1 for message in self.batch}
            ends = [TopicPartition("in", partition, end) for partition, end in ends.items()]
            finish(producer.send_offsets_to_transaction, ends, consumer.consumer_group_metadata(), 30)
            log.write(f"commit {tag} {time.time_ns() // 1000}\n")
            finish(producer.commit_transaction, 30)
            log.write(f"committed {tag}\n")
        except KafkaException as error:
            if not error.args[0].txn_requires_abort():
                raise
            finish(producer.abort_transaction, 30)
            self.rewind(consumer)

    def rewind(self, consumer):
        first = {message.partition(): message.offset() for message in reversed(self.batch)}
        for partition, offset in first.items():
            try:
                consumer.seek(TopicPartition("in", partition, offset))
            except KafkaException:
                pass  # it is another worker's by now, or comes back with its committed offset


workers = [Worker(number) for number in range(WORKERS)]
for worker in workers:
    worker.start()
for worker in workers:
    worker.join()
