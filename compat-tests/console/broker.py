"""A broker for one test, and the clients that end with it."""

import contextlib
import json
import socket
import threading
import time
from urllib.parse import quote, urlencode

import local_broker
import verdicts
import wire
from confluent_kafka import Consumer, KafkaException, Producer, ShareConsumer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from verdicts import PATIENCE_SECONDS
from verdicts import expect as equal

PASSWORD = "open-sesame"
LOGINS = [
    f"--sasl=admin:{PASSWORD},ann:{PASSWORD}",
    "--set=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
]
UNVERIFIED = "--set=transaction.partition.verification.enable=false"
OWN_PAGE = {"Sec-Fetch-Site": "same-origin"}


def eventually(attempt):
    """Repeats it until it returns something true without failing an assertion, and returns that."""

    def true_result():
        result = attempt()
        assert result, "the condition never held"
        return result

    return verdicts.eventually(true_result, pause_seconds=0.2)


def link(path, **parameters):
    return f"{path}?{urlencode(parameters, quote_via=quote)}"


def basic(user):
    return local_broker.basic(f"{user}:{PASSWORD}")


def reserve_port(stack):
    """A port that refuses connections, and that only a server which asks for it by number can get."""
    holder = stack.enter_context(socket.socket())
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    return holder.getsockname()[1]


class Broker(local_broker.Broker):
    def __init__(self, *arguments, environment=None):
        super().__init__(*arguments, environment=environment)
        self.has_logins = LOGINS[0] in arguments

    def call(self, path, address=None, **fields):
        response = local_broker.request("POST", f"http://{address or self.http}/{path}", basic("admin") if self.has_logins else {}, fields)
        assert response.status in (200, 202), response.text
        return response.json()

    def register(self, subject, schema, **fields):
        """Returns the prefix of the schema's records."""
        path, text = f"subjects/{quote(subject, safe='')}/versions", schema if isinstance(schema, str) else json.dumps(schema)
        return self.call(path, self.ready["registry"].removeprefix("http://"), schema=text, **fields)["id"].to_bytes(5, "big")

    def allow(self, user, operation, *resource):
        self.tool("acls", "--add", "--allow-principal", f"User:{user}", "--operation", operation, *resource)

    def send(self, api, version, is_success, /, **fields):
        """Sends a request that librdkafka cannot make to one node after the other, and returns the first success."""

        def send_to(node):
            with socket.create_connection(node, PATIENCE_SECONDS) as connection:
                if self.has_logins:
                    wire.exchange(connection, "SaslHandshake", 1, mechanism="PLAIN")
                    wire.exchange(connection, "SaslAuthenticate", 1, auth_bytes=f"\0admin\0{PASSWORD}".encode())
                return wire.exchange(connection, api, version, **fields)

        def attempt():
            for node in self.addresses:
                if is_success(response := send_to(node)):
                    return response
            raise AssertionError(response)

        return eventually(attempt)

    def settings(self, user="admin", **settings):
        """librdkafka's settings, from names with underscores."""
        defaults = {"bootstrap_servers": self.ready["bootstrap"], "broker_address_family": "v4"}
        if self.has_logins:
            defaults |= {"security_protocol": "SASL_PLAINTEXT", "sasl_mechanism": "PLAIN", "sasl_username": user, "sasl_password": PASSWORD}
        return {name.replace("_", "."): value for name, value in (defaults | settings).items()} | {"log_level": 2}

    def create(self, topic, partitions=1, replicas=-1, **settings):
        config = {name.replace("_", "."): str(value) for name, value in settings.items()}
        with AdminClient(self.settings(client_id="setup")) as admin:
            admin.create_topics([NewTopic(topic, partitions, replicas, config=config)])[topic].result()
        for index in range(partitions):
            topics = [{"name": topic, "partitions": [{"partition_index": index, "timestamp": -1}]}]
            self.send("ListOffsets", 2, lambda it: not it.topics[0].partitions[0].error_code, replica_id=-1, topics=topics)

    def producer(self, **settings):
        producer = Producer(self.settings(**settings))

        @self.callback
        def close():
            producer.purge()
            # A fenced producer raises its error here.
            with contextlib.suppress(KafkaException):
                producer.close()

        return producer

    def write(self, topic, *values, producer=None, **fields):
        """Returns the names of the errors, which only a given producer may get."""
        errors, client = [], self.producer(client_id="writer", enable_idempotence=True) if producer is None else producer
        client.list_topics(topic, PATIENCE_SECONDS)
        for value in values:
            client.produce(topic, value, on_delivery=lambda error, _: error and errors.append(error.name()), **fields)
        equal(client.flush(PATIENCE_SECONDS), 0)
        assert producer is not None or not errors, errors
        return errors

    def begin(self, transactional_id, topic, *values, **fields):
        """Writes in a transaction, and returns its producer."""
        self.find_coordinator(transactional_id, 1)
        producer = self.producer(client_id="transactor", transactional_id=transactional_id, transaction_timeout_ms=900_000)
        producer.list_topics(topic, PATIENCE_SECONDS)
        producer.init_transactions(PATIENCE_SECONDS)
        producer.begin_transaction()
        equal(self.write(topic, *values, producer=producer, **fields), [])
        return producer

    def hang_transaction(self, topic):
        """Copies a real producer's batch to a partition that its transaction lacks. The broker needs UNVERIFIED."""
        self.create(f"{topic}-drafts")
        self.begin("importer", f"{topic}-drafts", "stray", timestamp=int(time.time() - 3600) * 1000).commit_transaction(PATIENCE_SECONDS)
        topics = [{"topic": f"{topic}-drafts", "partitions": [{"partition_max_bytes": 1000}]}]
        batches = self.send("Fetch", 4, lambda it: it.responses[0].partitions[0].records, topics=topics).responses[0].partitions[0].records
        data = [{"name": topic, "partition_data": [{"records": batches[: 12 + int.from_bytes(batches[8:12], "big")]}]}]
        fields = {"transactional_id": "importer", "acks": -1, "timeout_ms": 30_000, "topic_data": data}
        self.send("Produce", 7, lambda it: not it.responses[0].partition_responses[0].error_code, **fields)

    def find_coordinator(self, key, key_type=0):
        """Creates the coordinator's topic, for which librdkafka would wait a second."""
        self.send("FindCoordinator", 2, lambda it: not it.error_code, key=key, key_type=key_type)

    def consumer(self, group, **settings):
        self.find_coordinator(group)
        defaults = {"client_id": "consumer", "auto_offset_reset": "earliest", "auto_commit_interval_ms": 200, "fetch_wait_max_ms": 100}
        if "group_protocol" not in settings:
            defaults["heartbeat_interval_ms"] = 200
        consumer = Consumer(self.settings(group_id=group, **defaults | settings))
        self.callback(consumer.close)
        return consumer

    def repeat(self, step, pause_seconds=0):
        """Repeats it in the background, and returns what stops that."""
        has_ended = threading.Event()

        def run():
            while not has_ended.wait(pause_seconds):
                step()

        def stop():
            has_ended.set()
            thread.join()

        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        return self.callback(stop)

    def join(self, group, *topics, pause_seconds=0, **settings):
        """Runs a member in the background, and returns the list that gets its records and errors."""
        consumer, messages = self.consumer(group, **settings), []
        consumer.subscribe(list(topics))
        self.repeat(lambda: messages.extend(consumer.consume(1 if pause_seconds else 500, 0.1)), pause_seconds)
        return messages

    def join_share_group(self, group, topic, **settings):
        self.find_coordinator(group)
        consumer = ShareConsumer(self.settings(group_id=group, **settings))
        self.callback(consumer.close)
        consumer.subscribe([topic])
        self.repeat(lambda: consumer.poll(0.1))

    def join_streams_group(self, group, topic, name):
        """Only Java has a client for these groups. `name` is whatever a member may choose."""
        self.find_coordinator(group)
        member = {"group_id": group, "member_id": name}
        join = {"process_id": name, "rack_id": name, "client_tags": [{"key": name, "value": name}], "rebalance_timeout_ms": 60_000}
        join |= {"active_tasks": [], "standby_tasks": [], "warmup_tasks": []}
        join["topology"] = {"subtopologies": [{"subtopology_id": "0", "source_topics": [topic]}]}

        def beat(**fields):
            member["member_epoch"] = self.send("StreamsGroupHeartbeat", 0, lambda it: not it.error_code, **member, **fields).member_epoch

        beat(**join)
        self.repeat(beat, 1)

    def commit(self, group, topic, offset, metadata=""):
        consumer = self.consumer(group)
        consumer.commit(offsets=[TopicPartition(topic, 0, offset, metadata)], asynchronous=False)
        consumer.close()

    def committed(self, group, topic):
        return self.consumer(group).committed([TopicPartition(topic, 0)], PATIENCE_SECONDS)[0].offset

    def read(self, topic, count, partition=0):
        consumer = self.consumer("reader", enable_auto_commit=False)
        consumer.assign([TopicPartition(topic, partition, 0)])
        return consumer.consume(count, PATIENCE_SECONDS)
