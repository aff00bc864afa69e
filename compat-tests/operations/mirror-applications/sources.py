"""Older Kafkas as sources, and as the end of the way back."""

import signal

from clusters import PARTITIONS, Mirror, send, start_ottla
from confluent_kafka import TopicPartition
from verdicts import PATIENCE_SECONDS, eventually, expect

KEEPS_FOR_EVER = {"log.retention.ms": -1}


def begin(cluster, topic):
    """Commits one transaction and aborts one. Returns the producer, in the middle of a third."""
    producer = cluster.producer({"transactional.id": topic, "transaction.timeout.ms": 900_000, "compression.type": "lz4"})
    producer.init_transactions(PATIENCE_SECONDS)
    for index, ending in enumerate([producer.commit_transaction, producer.abort_transaction, lambda: None]):
        producer.begin_transaction()
        send(producer, topic, range(10 * index, 10 * index + 10))
        ending()
    return producer


def commit(cluster, topic, offset):
    with cluster.consumer({"group.id": topic}) as consumer:
        consumer.commit(offsets=[TopicPartition(topic, partition, offset, "note") for partition in PARTITIONS], asynchronous=False)


def expect_equal(one, other, topic, record_count, offset):
    eventually(lambda: expect([len(cluster.read(topic)) for cluster in (one, other)], [record_count] * 2, "the numbers of records"))
    expect(other.read(topic), one.read(topic))
    with other.consumer({"group.id": topic}) as consumer:
        commits = consumer.committed([TopicPartition(topic, partition) for partition in PARTITIONS], PATIENCE_SECONDS)
    expect({(it.offset, it.metadata) for it in commits}, {(offset, "note")}, "the group's offsets")


def move(kafka, ottla, topic, acl_option):
    """Returns the output of the cut-over."""
    kafka.create(topic, "--config", "max.message.bytes=2000000")
    producer, mirror = begin(kafka, topic), Mirror(kafka, ottla, topic)
    eventually(lambda: commit(kafka, topic, 3))
    with mirror.start("--follow", acl_option):
        mirror.wait_for(topic, lag=0)
        eventually(lambda: expect_equal(kafka, ottla, topic, 10, 3))
        mirror.run("--verify")
    eventually(lambda: expect_words(mirror.run("--cut-over", "--timeout-ms=4000", code=1), "transaction of", "Nothing was opened"))
    producer.commit_transaction()
    eventually(lambda: expect(len(kafka.read(topic)), 20))
    commit(kafka, topic, 14)
    output = mirror.cut_over(acl_option)
    mirror.run("--verify")
    expect_equal(kafka, ottla, topic, 20, 14)
    expect(ottla.read(topic, "read_uncommitted"), kafka.read(topic, "read_uncommitted"))
    expect_words(ottla.tool("topics", "--describe", "--topic", topic), "retention.ms=-1", "max.message.bytes=2000000")
    return output


def move_back(kafka, ottla, topic):
    begin(ottla, topic).commit_transaction()
    commit(ottla, topic, 32)
    with Mirror(ottla, kafka, topic).start("--back"):
        eventually(lambda: expect_equal(ottla, kafka, topic, 40, 32))


def expect_words(text, *words):
    assert all(word in text for word in words), f"`{text}` lacks one of {words}"


def moves_there_and_back(kafka, words_on_ids):
    with start_ottla() as ottla:
        expect_words(move(kafka, ottla, "payments", "--no-acls"), words_on_ids)
        move_back(kafka, ottla, "payments")


def format_1_fails_and_others_go_on(kafka):
    kafka.create("format-1", "--config", "message.format.version=0.10.2")
    kafka.create("format-2")
    send(kafka.producer(), "format-1", range(10))
    with start_ottla() as ottla:
        mirror = Mirror(kafka, ottla, "format-.")
        with mirror.start("--follow"):
            for row in mirror.wait_for("format-1", state="FAILED"):
                expect_words(row["reason"], "offset 0", "format")
            send(kafka.producer(), "format-2", range(10))
            mirror.wait_for("format-2", lag=0)
            eventually(lambda: expect(ottla.read("format-2"), kafka.read("format-2")))
        expect_words(mirror.cut_over(code=1), "format-1", "Nothing was opened")
        Mirror(kafka, ottla, "format-2").cut_over()


def recreated_topic_fails_and_its_copy_stays(kafka):
    """Kafka 2.8 is fetched from by name, and the new topic has a batch of the same epoch just where the copy ends."""
    kafka.create("recreated")
    send(kafka.producer(), "recreated", range(10))
    records = kafka.read("recreated")
    with start_ottla() as ottla:
        mirror = Mirror(kafka, ottla, "recreated")
        with mirror.start("--follow", "--no-acls") as follower:
            mirror.wait_for("recreated", lag=0)
            follower.send_signal(signal.SIGSTOP)
            kafka.tool("topics", "--delete", "--topic", "recreated")
            eventually(lambda: kafka.create("recreated"))
            for numbers in (range(100, 110), range(110, 120)):
                send(kafka.producer(), "recreated", numbers)
            follower.send_signal(signal.SIGCONT)
            eventually(lambda: expect_words(mirror.wait_for("recreated", state="FAILED")[0]["reason"], "recreated"))
        expect_words(mirror.cut_over(code=1), "deleted and recreated", "Nothing was opened")
        expect(ottla.read("recreated"), records, "the copy")
