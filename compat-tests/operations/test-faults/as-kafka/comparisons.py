"""Cases that are played on both brokers of a pair: the API versions that Kafka 4 has removed, and the topics' settings."""

import io
import time
from collections.abc import Callable
from functools import partial
from types import SimpleNamespace

import wire
from old_kafka import RELEASE, Pair, produce
from verdicts import Shared, check, check_each, eventually, expect, wait_until

TOPIC, BROKER = 2, 4
ANY, READ, ALLOW = 1, 3, 3
PREFIXED = 4
DAY_MS = 86_400_000


def call(address: wire.Address, api: str, version: int, /, **fields: object) -> SimpleNamespace:
    """Like `wire.call`, but the response must end with its last field."""
    source = io.BytesIO(wire.receive_frame(wire.send(address, wire.encode_request(api, version, **fields)))[4:])
    message = wire.Message(f"{api}Response", version)
    response = message.decode(message.schema, source)
    expect(source.read(), b"", "the rest of the response")
    return response


def setting_list(settings: dict) -> list[dict]:
    return [{"name": name, "value": str(value)} for name, value in settings.items()]


def create_topic(address: wire.Address, name: str, settings: dict, version: int = 2) -> SimpleNamespace:
    topic = {"name": name, "num_partitions": 1, "replication_factor": 1, "configs": setting_list(settings)}
    response = call(address, "CreateTopics", version, topics=[topic])
    if response.topics[0].error_code == 0:
        wait_until(lambda: describe(address, name), "the topic exists")
    return response


def describe(address: wire.Address, name: str, keys: list[str] | None = None, version: int = 1) -> dict[str, SimpleNamespace]:
    resource = {"resource_type": TOPIC, "resource_name": name, "configuration_keys": keys}
    return {entry.name: entry for entry in call(address, "DescribeConfigs", version, resources=[resource]).results[0].configs}


def list_offsets(address: wire.Address, version: int) -> object:
    partitions = [{"timestamp": -1}, {"timestamp": -2}, {"timestamp": -1, "partition_index": 9}]
    return [call(address, "ListOffsets", version, replica_id=-1, topics=[{"name": "t", "partitions": [it]}]) for it in partitions]


def commit_and_fetch(address: wire.Address, commit_version: int, fetch_version: int, group: str) -> object:
    partitions = [{"partition_index": index, "committed_offset": 2, "committed_metadata": "note"} for index in (9, 0)]
    return [
        call(address, "OffsetCommit", commit_version, group_id=group, topics=[{"name": "t", "partitions": partitions}]),
        call(address, "OffsetFetch", fetch_version, group_id=group, topics=[{"name": "t", "partition_indexes": [0, 9]}]),
    ]


def create_topics(address: wire.Address, version: int) -> object:
    return [create_topic(address, f"created-{version}", {"retention.ms": 5}, version) for _ in range(2)]


def delete_topics(address: wire.Address, version: int) -> object:
    create_topic(address, "deleted", {})
    return [call(address, "DeleteTopics", version, topic_names=["deleted"], timeout_ms=60_000) for _ in range(2)]


def epoch_ends(address: wire.Address, version: int) -> object:
    partitions = [{}, {"leader_epoch": 5}, {"partition": 9}]
    return [call(address, "OffsetForLeaderEpoch", version, topics=[{"topic": "t", "partitions": [it]}]) for it in partitions]


def acls(api: str, address: wire.Address, version: int) -> object:
    """Only `api` is sent in `version`, which must neither see nor delete the prefixed ACL."""

    def send(name: str, **fields: object) -> SimpleNamespace:
        return call(address, name, version if name == api else 1, **fields)

    rights = {"operation": READ, "permission_type": ALLOW}
    acl = {"resource_type": TOPIC, "resource_name": api, "principal": "User:ann", "host": "*", **rights}
    query = {"resource_type_filter": ANY, "resource_name_filter": api, "principal_filter": None, "host_filter": None, **rights}
    call(address, "CreateAcls", 1, creations=[acl | {"resource_pattern_type": PREFIXED}])
    created = send("CreateAcls", creations=[acl])
    wait_until(lambda: send("DescribeAcls", **query).resources, "the ACL exists")
    return created, send("DescribeAcls", **query), send("DeleteAcls", filters=[query])


def describe_configs(address: wire.Address, version: int) -> object:
    create_topic(address, "described", {"retention.ms": 5})
    return describe(address, "described", ["retention.ms", "cleanup.policy"], version)


def move_replica(address: wire.Address, version: int) -> object:
    return call(address, "AlterReplicaLogDirs", version, dirs=[{"path": "/missing", "topics": [{"name": "t", "partitions": [0]}]}])


def describe_log_dirs(address: wire.Address, version: int) -> object:
    response = call(address, "DescribeLogDirs", version, topics=[{"topic": "t", "partitions": [0]}])
    del response.results[0].log_dir
    return response


def refused_token_call(api: str, address: wire.Address, version: int) -> object:
    """Tokens need a login. Their versions 0 and 1 have the same fields."""
    return call(address, api, version)


CASES = {
    "ListOffsets": ([0], list_offsets),
    "OffsetCommit": ([0, 1], lambda address, version: commit_and_fetch(address, version, 1, f"commit-{version}")),
    "OffsetFetch": ([0], lambda address, version: commit_and_fetch(address, 2, version, "fetch")),
    "CreateTopics": ([0, 1], create_topics),
    "DeleteTopics": ([0], delete_topics),
    "OffsetForLeaderEpoch": ([0, 1], epoch_ends),
    "DescribeConfigs": ([0], describe_configs),
    "AlterReplicaLogDirs": ([0], move_replica),
    "DescribeLogDirs": ([0], describe_log_dirs),
    **{api: ([0], partial(acls, api)) for api in ("CreateAcls", "DescribeAcls", "DeleteAcls")},
    **{
        api: ([0], partial(refused_token_call, api))
        for api in ("CreateDelegationToken", "RenewDelegationToken", "ExpireDelegationToken", "DescribeDelegationToken")
    },
}
REMOVED_VERSIONS = {(api, version): play for api, (versions, play) in CASES.items() for version in versions}


def compare_version(pair: Pair, api: str, version: int) -> None:
    play = REMOVED_VERSIONS[api, version]
    # Kafka serves version 0 of these only with ZooKeeper. The responses of version 1 have the same fields.
    expected = play(pair.kafka, 1 if api in ("OffsetCommit", "OffsetFetch") else version)
    if api == "DescribeConfigs":
        # Kafka 3 never sets this field.
        expected["cleanup.policy"].is_default = True
    expect(play(pair.ottla, version), expected, "the responses")


def compare(pair: Pair, play: Callable[[wire.Address], object]) -> None:
    expected = play(pair.kafka)
    expect(play(pair.ottla), expected)


def a_topic_has_each_setting_of_kafka_with_its_default(pair: Pair) -> None:
    ottla, kafka = ({(it.name, it.value) for it in describe(address, "t").values()} for address in pair)
    expect(kafka - ottla, set(), "what only Kafka has")


def produce_with_setting(key: str, value: object, address: wire.Address) -> object:
    """Whether a topic can have the setting, and then takes records of yesterday, today and tomorrow, and a large one."""
    name, now_ms = f"{key}-{value}", int(time.time() * 1000)
    if code := create_topic(address, name, {key: value}).topics[0].error_code:
        return code
    eventually(lambda: expect(describe(address, name)[key].value, str(value)))
    records = [{"timestamp": now_ms + days * DAY_MS} for days in (-1, 0, 1)] + [{"value": bytes(200)}]
    return [produce(address, name, **record) for record in records]


def validate_broker_setting(key: str, value: object, address: wire.Address) -> object:
    resource = {"resource_type": BROKER, "configs": setting_list({key: value})}
    return call(address, "IncrementalAlterConfigs", 0, resources=[resource], validate_only=True).responses[0].error_code


TOPIC_SETTINGS = {
    "segment.bytes": [13, 14, 100],
    "message.timestamp.difference.max.ms": [-1, DAY_MS // 2],
    "message.timestamp.after.max.ms": [DAY_MS // 2],
    "message.format.version": ["3.0-IV1"],
    "message.downconversion.enable": ["false", "maybe"],
}
BROKER_SETTINGS = {"log.segment.bytes": [13, 100], "log.message.timestamp.difference.max.ms": [5]}


def check_comparisons(pair: Shared) -> None:
    for api, version in REMOVED_VERSIONS:
        check(f"{RELEASE}/removed/{api}-v{version}", compare_version, pair, api, version)
    check_each([a_topic_has_each_setting_of_kafka_with_its_default], pair, prefix=f"{RELEASE}/")
    for play, settings in (produce_with_setting, TOPIC_SETTINGS), (validate_broker_setting, BROKER_SETTINGS):
        for key, values in settings.items():
            for value in values:
                check(f"{RELEASE}/settings/{key}={value}", compare, pair, partial(play, key, value))
