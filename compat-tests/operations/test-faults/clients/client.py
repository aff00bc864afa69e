"""Carries out a command per line of stdin with librdkafka, and prints `ok`, the values that it read, or Kafka's name of the error.

A line is `VERB BOOTSTRAP NAME COUNT`. NAME is the topic, the client id, the group and the transactional id. Records have the values
0, 1, … and go to partition 0, each in a batch of its own. Client.java and client.go do the same.

    idempotent, plain   send COUNT records
    impatient           the same without idempotence, giving up after a second with TIMED_OUT
    transact            the same in a transaction
    consume             read COUNT committed records from the start
    commit              commit the offset COUNT
"""

import sys

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition


def produce(verb: str, settings: dict, name: str, count: int) -> str:
    settings |= {"enable.idempotence": verb in ("idempotent", "transact"), "batch.num.messages": 1, "linger.ms": 0}
    settings |= {"impatient": {"message.timeout.ms": 1000}, "transact": {"transactional.id": name}}.get(verb, {})
    producer, errors = Producer(settings), []
    if verb == "transact":
        producer.init_transactions()
        producer.begin_transaction()
    for value in range(count):
        producer.produce(name, str(value), partition=0, on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    for error in filter(None, errors):
        raise KafkaException(error)
    if verb == "transact":
        producer.commit_transaction()
    return "ok"


def consume(verb: str, settings: dict, name: str, count: int) -> str:
    settings |= {"group.id": name, "enable.auto.commit": False, "fetch.error.backoff.ms": 10, "fetch.wait.max.ms": 50}
    consumer, values = Consumer(settings), []
    try:
        if verb == "commit":
            for result in consumer.commit(offsets=[TopicPartition(name, 0, count)], asynchronous=False):
                if result.error:
                    raise KafkaException(result.error)
            return "ok"
        consumer.assign([TopicPartition(name, 0, 0)])
        while len(values) < count:
            message = consumer.poll()
            if message.error():
                raise KafkaException(message.error())
            values.append(message.value().decode())
        return " ".join(values)
    finally:
        consumer.close()


for line in sys.stdin:
    verb, bootstrap, name, count = line.split()
    settings = {"bootstrap.servers": bootstrap, "client.id": name, "retry.backoff.ms": 10, "reconnect.backoff.ms": 10}
    try:
        answer = (consume if verb in ("consume", "commit") else produce)(verb, settings, name, int(count))
    except KafkaException as error:
        answer = error.args[0].name().replace("_MSG_", "")
    print(answer, flush=True)
