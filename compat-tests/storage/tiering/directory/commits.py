"""What a restore makes of the last transactions and records before a loss or a stop."""

import shutil

import wire
from backup import GENERATION, SETTINGS, client_settings, new_consumer, open_bucket
from confluent_kafka import OFFSET_BEGINNING, KafkaError, Producer, TopicPartition
from history import PACE, new_directory, options
from local_broker import Broker
from verdicts import PATIENCE_SECONDS, eventually, expect, wait_until

TOPIC = "checkpoints"
COORDINATOR_ERRORS = {14, 15, 16}
INVALID_PRODUCER_ID_MAPPING = 49


def begin(broker, name: str, topic: str = TOPIC) -> Producer:
    producer = Producer(client_settings(broker) | {"transactional.id": name})
    producer.list_topics(topic, PATIENCE_SECONDS)
    producer.init_transactions(PATIENCE_SECONDS)
    producer.begin_transaction()
    producer.produce(topic, name)
    expect(producer.flush(PATIENCE_SECONDS), 0, "unsent records")
    return producer


def read(broker) -> list[str]:
    values = []
    with new_consumer(broker, {"enable.partition.eof": True}) as consumer:
        consumer.assign([TopicPartition(TOPIC, 0, OFFSET_BEGINNING)])
        while (message := wait_until(lambda: consumer.consume(1, 1), "the topic has ended")[0]).error() != KafkaError._PARTITION_EOF:
            values.append(message.value().decode())
    return values


def describe(broker, name: str):
    return wire.call(broker.addresses[0], "DescribeTransactions", 0, transactional_ids=[name]).transaction_states[0]


def commit_again(broker, txn) -> int:
    """As Flink's sink does when it resumes from a checkpoint."""
    request = {"transactional_id": txn.transactional_id, "producer_id": txn.producer_id, "producer_epoch": txn.producer_epoch}

    def attempt() -> int:
        code = wire.call(broker.addresses[0], "EndTxn", 3, committed=True, **request).error_code
        assert code not in COORDINATOR_ERRORS, "the coordinator is loading"
        return code

    return eventually(attempt)


def a_commit_beside_an_open_transaction_comes_back_and_only_it_can_be_repeated(store) -> None:
    """The stop makes sure of the uploads, and the second transaction commits while the store is away."""
    data = new_directory()
    arguments = [f"--data-dir={data}", *options(PACE | SETTINGS | store.settings)]
    with Broker(*arguments, f"--topic={TOPIC}") as broker:
        first, second = begin(broker, "sink-1"), begin(broker, "sink-2")
        first.commit_transaction(PATIENCE_SECONDS)
        wait_until(lambda: describe(broker, "sink-1").transaction_state == "CompleteCommit", "the commit is complete")
        whole, torn = describe(broker, "sink-1"), describe(broker, "sink-2")
        del first, second
    with store.outage(), Broker(*arguments) as broker:
        expect(commit_again(broker, torn), 0, "the commit before the loss")
        broker.kill()
    with open_bucket(store) as broker:
        shown = read(broker), broker.tool("get-offsets", "--topic", TOPIC)
        assert f"{TOPIC}-0@1" in broker.log(), "the aborted transaction is not named"
    shutil.rmtree(data)
    with Broker(*arguments, f"--set={GENERATION}=1") as broker:
        expect(shown[0], ["sink-1"], "the committed records")
        expect((read(broker), broker.tool("get-offsets", "--topic", TOPIC)), shown, "the restored records and their end")
        expect([commit_again(broker, it) for it in (whole, torn)], [0, INVALID_PRODUCER_ID_MAPPING], "the repeated commits")
        named = [line for line in broker.log().splitlines() if "has aborted a transaction" in line]
        assert len(named) == 1 and "sink-2" in named[0] and f"{TOPIC}-0@1" in named[0], named
        begin(broker, "sink-1").commit_transaction(PATIENCE_SECONDS)
        eventually(lambda: expect(read(broker), ["sink-1"] * 2))


def a_commit_whose_records_were_not_uploaded_is_named_and_cannot_be_repeated(store) -> None:
    settings = options(PACE | SETTINGS | store.settings)
    with Broker(f"--data-dir={new_directory()}", *settings) as broker:
        broker.tool("topics", "--create", "--topic=exempt", "--config=remote.log.copy.disable=true")
        begin(broker, "sink", "exempt").commit_transaction(PATIENCE_SECONDS)
        wait_until(lambda: describe(broker, "sink").transaction_state == "CompleteCommit", "the commit is complete")
        txn = describe(broker, "sink")
    with Broker(f"--data-dir={new_directory()}", *settings, f"--set={GENERATION}=1") as broker:
        expect(commit_again(broker, txn), INVALID_PRODUCER_ID_MAPPING, "the repeated commit")
        named = [line for line in broker.log().splitlines() if "has not come back whole" in line]
        assert len(named) == 1 and "sink" in named[0], named


def an_orderly_stop_uploads_records_offsets_and_settings(store) -> None:
    for node_count in 1, 3:
        shutil.rmtree(store.path)
        store.path.mkdir()
        settings = options(PACE | SETTINGS | store.settings | {"ottla.remote.upload.interval.ms": 3_600_000})
        with Broker(f"--data-dir={new_directory()}", f"--brokers={node_count}", f"--topic={TOPIC}", *settings) as broker:
            broker.tool("console-producer", f"--topic={TOPIC}", input="last")
            broker.tool("consumer-groups", "--reset-offsets", "--group=readers", f"--topic={TOPIC}", "--to-latest", "--execute")
            broker.tool("configs", "--alter", f"--topic={TOPIC}", "--add-config=retention.bytes=123456789")
        with open_bucket(store) as broker, new_consumer(broker) as consumer:
            expect(read(broker), ["last"], "the records")
            expect(consumer.committed([TopicPartition(TOPIC, 0)], PATIENCE_SECONDS)[0].offset, 1, "the group's offset")
            assert "123456789" in broker.tool("configs", "--describe", f"--topic={TOPIC}"), "a setting is lost"


COMMITS = [
    a_commit_beside_an_open_transaction_comes_back_and_only_it_can_be_repeated,
    a_commit_whose_records_were_not_uploaded_is_named_and_cannot_be_repeated,
    an_orderly_stop_uploads_records_offsets_and_settings,
]
