"""An application that writes an invoice for each order, and six variants that have one bug each."""

from __future__ import annotations

import contextlib
import threading

from confluent_kafka import Consumer, KafkaException, Message, Producer, TopicPartition


class Billing(threading.Thread):
    topic = "orders"

    def __init__(self, servers: str) -> None:
        super().__init__()
        self.consumer = Consumer({"bootstrap.servers": servers, "group.id": "billing", "auto.offset.reset": "earliest",
                                  "enable.auto.commit": False, "heartbeat.interval.ms": 100})
        self.producer = Producer({"bootstrap.servers": servers})
        self.billed: set[bytes] = set()
        self.stopping = threading.Event()

    def run(self) -> None:
        self.consumer.subscribe([self.topic])
        while not self.stopping.is_set():
            order = self.consumer.poll(0.05)
            if order is not None and not order.error():
                self.handle(order)
                self.commit(order)

    def handle(self, order: Message) -> None:
        item = order.value()
        if item is not None and item not in self.billed:
            self.bill(item)

    def bill(self, item: bytes) -> None:
        self.billed.add(item)
        self.producer.produce("invoices", b"for " + item)
        self.producer.flush()

    def commit(self, order: Message) -> None:
        # A commit fails after a rebalance, and the order then comes again.
        with contextlib.suppress(KafkaException):
            self.consumer.commit(message=order, asynchronous=False)

    def stop(self) -> None:
        self.stopping.set()
        self.join()
        self.consumer.close()


class DiesOfTombstones(Billing):
    def handle(self, order: Message) -> None:
        if order.value() not in self.billed:
            self.bill(order.value())


class MisspellsItsTopic(Billing):
    topic = "order"


class CommitsTheRecordsOffset(Billing):
    def commit(self, order: Message) -> None:
        self.consumer.commit(offsets=[TopicPartition(self.topic, 0, order.offset() or 0)], asynchronous=False)


class BillsTwice(Billing):
    def handle(self, order: Message) -> None:
        self.bill(order.value() or b"")


class DiesOfAFailedCommit(Billing):
    def commit(self, order: Message) -> None:
        self.consumer.commit(message=order, asynchronous=False)


class CountsItsOffsets(Billing):
    def commit(self, order: Message) -> None:
        self.consumer.commit(offsets=[TopicPartition(self.topic, 0, len(self.billed))], asynchronous=False)
