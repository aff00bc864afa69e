"""watch.py HOST:PORT LOG TOPIC... : reads committed records as they come, until SIGTERM.

A line per record: microseconds since 1970, topic, partition, offset, value.
"""

import signal
import sys
import time

from confluent_kafka import Consumer, TopicPartition

PARTITIONS = 4

bootstrap, log_path, *topics = sys.argv[1:]
stopping = []
signal.signal(signal.SIGTERM, lambda *_: stopping.append(True))
consumer = Consumer(
    {
        "bootstrap.servers": bootstrap,
        "group.id": "watch",
        "enable.auto.commit": False,
        "auto.offset.reset": "error",
        "isolation.level": "read_committed",
        "reconnect.backoff.max.ms": 200,
        "fetch.wait.max.ms": 100,
    }
)
consumer.assign([TopicPartition(topic, partition, 0) for topic in topics for partition in range(PARTITIONS)])
with open(log_path, "w") as log:
    while not stopping:
        for message in consumer.consume(500, 0.1):
            if message.error() is None:
                where = f"{message.topic()} {message.partition()} {message.offset()}"
                log.write(f"{time.time_ns() // 1000} {where} {message.value().decode()}\n")
consumer.close()
