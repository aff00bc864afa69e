"""A cluster of which only the bucket is left, and the tests that hold on any store."""

import shutil
import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicCollection, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewPartitions, NewTopic
from history import PACE, fields, new_directory, next_record, options
from local_broker import Broker, request
from verdicts import PATIENCE_SECONDS, eventually, expect, wait_until

GENERATION = "ottla.remote.restore.generation"
AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}
SETTINGS = {
    "ottla.remote.backup": "true",
    "ottla.remote.upload.interval.ms": 200,
    "log.cleaner.backoff.ms": 100,
    "offsets.topic.num.partitions": 2,
    "transaction.state.log.num.partitions": 2,
}
# A compacted log that has not doubled is uploaded anew only after a third of this.
SHORT_POINTS = {"ottla.remote.points.retention.ms": 3000}
TOPICS = {
    "tiered": {"remote.storage.enable": "true", "local.retention.bytes": "1", "segment.ms": "1"},
    "plain": {"retention.bytes": "123456789"},
    "compacted": {"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0"},
    "exempt": {"remote.log.copy.disable": "true"},
}
PARTITIONS = [(topic, index) for topic in TOPICS for index in range(2)]
GROUP, GROUP_OFFSET = "readers", 3


def client_settings(broker) -> dict:
    return {"bootstrap.servers": broker.bootstrap, "retry.backoff.ms": 10}


def new_consumer(broker, settings: dict | None = None) -> Consumer:
    own = {"group.id": GROUP, "enable.auto.commit": False, "auto.offset.reset": "error", "check.crcs": True, "fetch.wait.max.ms": 10}
    return Consumer(client_settings(broker) | own | (settings or {}))


def results(futures: dict) -> list:
    return [future.result(PATIENCE_SECONDS) for future in futures.values()]


def read_all(broker) -> dict:
    records, unfinished = {key: [] for key in PARTITIONS}, set(PARTITIONS)
    with new_consumer(broker, {"enable.partition.eof": True}) as consumer:
        consumer.assign([TopicPartition(*key, OFFSET_BEGINNING) for key in PARTITIONS])
        while unfinished:
            [message] = wait_until(lambda: consumer.consume(1, 1), f"{unfinished} have ended")
            key = message.topic(), message.partition()
            if message.error() == KafkaError._PARTITION_EOF:
                unfinished.discard(key)
            else:
                records[key].append(fields(message))
    return records


def group_offset(broker, topic: str) -> int:
    with new_consumer(broker) as consumer:
        return consumer.committed([TopicPartition(topic, 0)], PATIENCE_SECONDS)[0].offset


def ask_registry(broker, method: str, path: str, body: dict | None = None):
    response = request(method, f"{broker.ready['registry']}/{path}", {"Content-Type": "application/json"}, body)
    expect(response.status, 200, response.text)
    return response.json()


def register(broker, kind: str) -> int:
    return ask_registry(broker, "POST", f"subjects/{kind}/versions", {"schema": f'"{kind}"'})["id"]


def describe(broker) -> dict:
    admin = AdminClient(client_settings(broker))
    metadata = admin.list_topics(timeout=PATIENCE_SECONDS)
    expect(TOPICS.keys() - metadata.topics.keys(), set(), "missing topics")
    configs = results(admin.describe_configs([ConfigResource("topic", topic) for topic in TOPICS]))
    return {
        "cluster id": metadata.cluster_id,
        "topic ids": [str(topic.topic_id) for topic in results(admin.describe_topics(TopicCollection(list(TOPICS))))],
        "settings": [{key: own[key].value for keys in TOPICS.values() for key in keys} for own in configs],
        "schemas": ask_registry(broker, "GET", "schemas"),
    }


def open_bucket(store) -> Broker:
    settings = PACE | store.reader_settings
    return Broker(f"--open={settings.pop('ottla.remote.url')}", "--registry", *options(settings))


class Backup:
    """`start` is like `Broker`. `records` and `description` are what clients must find."""

    def __init__(self, store, start=Broker) -> None:
        self.store, self.start, self.data, self.generation = store, start, new_directory(), 1
        self.arguments = [f"--data-dir={self.data}", "--registry", *options(PACE | SETTINGS | SHORT_POINTS | AUTHORIZER | store.settings)]
        self.records = {key: [] for key in PARTITIONS}
        with start(*self.arguments) as broker:
            # `--open` does not show these, but a snapshot with the topics has them too.
            broker.tool("configs", "--alter", "--broker-defaults", "--add-config=message.max.bytes=2000000")
            broker.tool("configs", "--alter", "--user=alice", "--add-config=SCRAM-SHA-256=[password=secret]")
            broker.tool("acls", "--add", "--allow-principal=User:alice", "--operation=Read", "--topic=plain")
            admin = AdminClient(client_settings(broker))
            results(admin.create_topics([NewTopic(name, 2, len(broker.addresses), config=config) for name, config in TOPICS.items()]))
            register(broker, "int")
            self.write_and_crash(broker)

    def write_and_crash(self, broker) -> None:
        """Two transactions are committed and one is aborted. The last stays open, and its time rolls the segments."""
        producer = Producer(client_settings(broker) | {"transactional.id": "writer"})
        for topic in TOPICS:
            producer.list_topics(topic, PATIENCE_SECONDS)
        producer.init_transactions(PATIENCE_SECONDS)
        with new_consumer(broker) as consumer:
            group = consumer.consumer_group_metadata()
        for value, offset in ("older", 1), ("newer", GROUP_OFFSET), ("aborted", 2):
            sent = self.begin(producer, value)
            producer.send_offsets_to_transaction([TopicPartition(topic, 0, offset) for topic in TOPICS], group, PATIENCE_SECONDS)
            if value == "aborted":
                producer.abort_transaction(PATIENCE_SECONDS)
                continue
            producer.commit_transaction(PATIENCE_SECONDS)
            for key, new in sent.items():
                self.records[key] = {"compacted": new, "exempt": []}.get(key[0], self.records[key] + new)
        self.begin(producer, "open", int(time.time() + 60) * 1000)
        self.description = describe(broker)
        eventually(self.expect_all_in_bucket)
        broker.kill()

    def begin(self, producer: Producer, value: str, timestamp: int = 0) -> dict:
        messages = []
        producer.begin_transaction()
        for topic, index in PARTITIONS:
            for key in "abcde":
                producer.produce(topic, f"{value} {key}", key, index, timestamp=timestamp, on_delivery=lambda _, it: messages.append(it))
        expect(producer.flush(PATIENCE_SECONDS), 0, "unsent records")
        return {key: [fields(it) for it in messages if (it.topic(), it.partition()) == key] for key in PARTITIONS}

    def expect_all_on(self, broker) -> None:
        expect(describe(broker), self.description)
        for key, records in read_all(broker).items():
            expect(records, self.records[key], f"the records of {key}")
        expect(group_offset(broker, "plain"), GROUP_OFFSET, "the group's offset")
        expect(group_offset(broker, "exempt"), 0, "the group's offset in a topic that has returned empty")

    def expect_all_in_bucket(self) -> None:
        with open_bucket(self.store) as broker:
            self.expect_all_on(broker)

    def restore(self, *arguments: str, start=None):
        shutil.rmtree(self.data)
        self.generation += 1
        return self.restart(*arguments, start=start)

    def restart(self, *arguments: str, start=None):
        """The setting of the last restore is still there."""
        return (start or self.start)(*self.arguments, f"--set={GENERATION}={self.generation - 1}", *arguments)


def an_opened_bucket_serves_a_group_and_stays_unchanged(backup: Backup) -> None:
    objects = backup.store.objects()
    with open_bucket(backup.store) as broker:
        backup.expect_all_on(broker)
        with new_consumer(broker, {"auto.offset.reset": "latest"}) as member:
            member.subscribe(["tiered"])
            expect(next_record(member), backup.records["tiered", 0][GROUP_OFFSET])
            member.commit(asynchronous=False)
        expect(group_offset(broker, "tiered"), GROUP_OFFSET + 1, "the group's offset")
    assert backup.store.objects() == objects, "the bucket has changed"


def an_opened_bucket_refuses_changes(backup: Backup) -> None:
    with open_bucket(backup.store) as broker:
        admin, producer = AdminClient(client_settings(broker)), Producer(client_settings(broker))
        for client in admin, producer:
            client.list_topics("plain", PATIENCE_SECONDS)
        setting = ConfigEntry("retention.ms", "1", incremental_operation=AlterConfigOpType.SET)
        changes = [
            admin.create_topics([NewTopic("new", 1)]),
            admin.create_partitions([NewPartitions("plain", 3)]),
            admin.incremental_alter_configs([ConfigResource("topic", "plain", incremental_configs=[setting])]),
            admin.delete_records([TopicPartition("plain", 0, 1)]),
            admin.delete_topics(["tiered"]),
        ]
        errors = [future.exception(PATIENCE_SECONDS) for change in changes for future in change.values()]
        producer.produce("plain", "x", on_delivery=lambda error, _: errors.append(error))
        producer.flush(PATIENCE_SECONDS)
        expect(["POLICY_VIOLATION" in str(error) for error in errors], [True] * 6, str(errors))


def a_restored_cluster_has_everything(backup: Backup) -> None:
    with backup.restore() as broker:
        backup.expect_all_on(broker)
        assert "message.max.bytes=2000000" in broker.tool("configs", "--describe", "--broker-defaults"), "a setting is lost"


def a_restored_user_logs_in_and_has_only_her_rights(backup: Backup) -> None:
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-256", "sasl.username": "alice", "sasl.password": "secret"}
    with backup.restore("--sasl=admin:other", start=Broker) as broker:
        admin = AdminClient(client_settings(broker) | login)
        expect(list(admin.list_topics(timeout=PATIENCE_SECONDS).topics), ["plain"], "her topics")


BACKUPS = [
    an_opened_bucket_serves_a_group_and_stays_unchanged,
    an_opened_bucket_refuses_changes,
    a_restored_cluster_has_everything,
    a_restored_user_logs_in_and_has_only_her_rights,
]
