"""A request for every API, and for each of its ways to be authorized. Each body serves all versions.

None changes what another sees: where it is permitted, it only validates, repeats what is so, or fails for another
reason. The names that start with `table-` are covered by the table's ACLs, and those with `hidden-` are not."""

from dataclasses import dataclass, replace

from acl import Acl, Operation
from codec import batch
from connection import principals

TOPIC, GROUP, MEMBERS, TRANSACTION, GHOST = "table-topic", "table-group", "table-members", "table-txn", "table-ghost"
HIDDEN, HIDDEN_GHOST, OWNER = "hidden-one", "hidden-ghost", "table-owner"
UNKNOWN_ID = bytes(range(1, 17))
TIMEOUT = {"timeout_ms": 60_000}
VALIDATE = TIMEOUT | {"validate_only": True}
PRODUCER = {"transactional_id": TRANSACTION, "producer_id": 999_999}
MEMBER = {"group_id": GROUP, "member_id": "stranger"}
OTHER_CLUSTER = {"cluster_id": "AAAAAAAAAAAAAAAAAAAAAQ"}
METADATA_LOG = {"name": "__cluster_metadata", "topic": "__cluster_metadata", "topic_id": bytes(15) + b"\1"}


@dataclass(frozen=True)
class Probe:
    api: str
    body: dict
    variant: str = ""
    first_version: int = 0
    listener: str = "SASL"
    # Only users who lack CLUSTER_ACTION send it. With the right, it would act as a node.
    is_for_nodes: bool = False

    @property
    def name(self) -> str:
        return " ".join(filter(None, [self.api, self.variant, "at the controller" * (self.listener == "CONTROLLER")]))


def each_topic(ids: dict[str, bytes], **fields) -> list[dict]:
    """A topic that exists and one that does not, both covered and hidden."""
    ids = ids | {GHOST: UNKNOWN_ID, HIDDEN_GHOST: UNKNOWN_ID[::-1]}
    return [{"name": name, "topic": name, "topic_name": name, "topic_id": id} | fields for name, id in ids.items()]


def of_records(ids: dict[str, bytes]) -> list[Probe]:
    def produce(is_transactional: bool) -> dict:
        return TIMEOUT | {
            "acks": -1,
            "topic_data": each_topic(ids, partition_data=[{"records": batch(1, is_transactional)}]),
        }

    fetch = {"topics": each_topic(ids, partitions=[{"partition_max_bytes": 100}])}
    first = {"topics": each_topic(ids, partitions=[{"timestamp": -1}], partition_indexes=[0])}
    return [
        Probe("Produce", produce(False)),
        Probe("Produce", produce(True) | PRODUCER, "in a transaction"),
        Probe("Fetch", fetch),
        # CVE-2018-1288: only a node may fetch as a replica.
        Probe(
            "Fetch", fetch | {"replica_id": 2, "replica_state": {"replica_id": 2}}, "as a replica", is_for_nodes=True
        ),
        Probe("ListOffsets", first | TIMEOUT | {"replica_id": -1}),
        Probe("DeleteRecords", first | TIMEOUT),
        Probe("OffsetForLeaderEpoch", first),
        Probe("DescribeProducers", first),
    ]


def of_topics(ids: dict[str, bytes]) -> list[Probe]:
    names = [{"name": topic["name"]} for topic in each_topic(ids)]
    operations = {"include_topic_authorized_operations": True, "include_cluster_authorized_operations": True}
    # Before version 4 the missing topics would be created.
    described = operations | {"allow_auto_topic_creation": False}
    ghosts = [GHOST, HIDDEN_GHOST]
    return [
        Probe("Metadata", described | {"topics": names}, first_version=4),
        Probe("Metadata", described | {"topics": None}, "of all topics", 1),
        Probe("Metadata", described | {"topics": each_topic(ids, name=None)}, "by id", 12),
        Probe("Metadata", {"topics": [{"name": "table-in valid"}, {"name": "hidden-in valid"}]}, "that creates"),
        Probe("DescribeTopicPartitions", {"topics": names, "cursor": None}),
        Probe("DescribeTopicPartitions", {"cursor": None}, "of all topics"),
        Probe("CreateTopics", VALIDATE | {"topics": each_topic(ids, num_partitions=1, replication_factor=1)}),
        Probe("DeleteTopics", TIMEOUT | {"topic_names": ghosts, "topics": [{"name": name} for name in ghosts]}),
        Probe("CreatePartitions", VALIDATE | {"topics": each_topic(ids, count=9, assignments=None)}),
    ]


def of_groups(ids: dict[str, bytes]) -> list[Probe]:
    groups = [GROUP, MEMBERS, GHOST, HIDDEN]
    asked = each_topic(ids, partition_indexes=[0])
    heartbeat = {"group_id": MEMBERS, "member_id": "stranger", "member_epoch": 5}

    def offsets(topics: list[dict] | None) -> dict:
        return {
            "group_id": GROUP,
            "topics": topics,
            "groups": [{"group_id": name, "topics": topics} for name in (GROUP, HIDDEN)],
        }

    def streams(topic: str) -> dict:
        return MEMBER | {"member_epoch": 1, "topology": {"subtopologies": [{"source_topics": [topic]}]}}

    # Offsets of a topic that exists would have `__share_group_state` created.
    def ghosts(partition: int | dict) -> dict:
        return {"group_id": GHOST, "topics": each_topic({}, partitions=[partition])}

    state_apis = [f"{verb}ShareGroupState" for verb in ("Initialize", "Read", "Write", "Delete")]

    def coordinator(kind: int, key: str) -> dict:
        return {"key_type": kind, "key": key, "coordinator_keys": [key, HIDDEN]}

    return [
        Probe("FindCoordinator", coordinator(0, GROUP), "of a group"),
        Probe("FindCoordinator", coordinator(1, TRANSACTION), "of a transaction", 1),
        Probe("OffsetCommit", {"group_id": GROUP, "topics": each_topic(ids, partitions=[{"committed_offset": 1}])}),
        Probe("OffsetFetch", offsets(asked)),
        Probe("OffsetFetch", offsets(None), "of all topics", 2),
        Probe("OffsetDelete", {"group_id": GROUP, "topics": each_topic(ids, partitions=[{"partition_index": 1}])}),
        Probe(
            "JoinGroup",
            {"group_id": GROUP, "session_timeout_ms": 1, "protocol_type": "x", "protocols": [{"name": "x"}]},
        ),
        Probe("Heartbeat", MEMBER),
        Probe("SyncGroup", MEMBER | {"protocol_type": "x", "protocol_name": "x"}),
        Probe("LeaveGroup", MEMBER | {"members": [MEMBER]}),
        Probe("DescribeGroups", {"groups": groups, "include_authorized_operations": True}),
        Probe("ListGroups", {}),
        Probe("DeleteGroups", {"groups_names": [MEMBERS, GHOST, HIDDEN_GHOST]}),
        Probe("ConsumerGroupHeartbeat", heartbeat | {"subscribed_topic_names": [TOPIC]}),
        Probe("ConsumerGroupHeartbeat", heartbeat | {"subscribed_topic_names": [TOPIC, HIDDEN]}, "with a hidden topic"),
        Probe("ShareGroupHeartbeat", heartbeat | {"subscribed_topic_names": [TOPIC]}),
        Probe("ShareGroupHeartbeat", heartbeat | {"subscribed_topic_names": [TOPIC, HIDDEN]}, "with a hidden topic"),
        Probe("ShareGroupDescribe", {"group_ids": groups, "include_authorized_operations": True}),
        Probe("DescribeShareGroupOffsets", {"groups": [ghosts(0), {"group_id": HIDDEN, "topics": None}]}),
        Probe("AlterShareGroupOffsets", ghosts({})),
        Probe("DeleteShareGroupOffsets", ghosts({})),
        *(Probe(api, ghosts({}), is_for_nodes=True) for api in [*state_apis, "ReadShareGroupStateSummary"]),
        # With an authorizer, Kafka answers an unknown topic id with UNKNOWN_SERVER_ERROR.
        Probe("ShareFetch", MEMBER | {"topics": each_topic(ids, partitions=[{"partition_index": 99}])[: len(ids)]}),
        Probe("ShareAcknowledge", MEMBER),
        Probe("StreamsGroupHeartbeat", streams(TOPIC)),
        Probe("StreamsGroupHeartbeat", streams(HIDDEN), "with a hidden topic"),
        Probe("StreamsGroupDescribe", {"group_ids": groups, "include_authorized_operations": True}),
        Probe("StreamsGroupTopologyDescriptionUpdate", MEMBER | {"topology_description": {}}),
        # CVE-2026-41115: this asks for DESCRIBE, not for READ.
        Probe("ConsumerGroupDescribe", {"group_ids": groups, "include_authorized_operations": True}),
    ]


def of_transactions(ids: dict[str, bytes]) -> list[Probe]:
    topics = each_topic(ids, partitions=[0])
    add = {f"v3_and_below_{name}": value for name, value in (PRODUCER | {"topics": topics}).items()}
    commit = PRODUCER | {"group_id": GROUP, "topics": each_topic(ids, partitions=[{"committed_offset": 1}])}
    return [
        Probe("InitProducerId", {"transactional_id": None}),
        Probe("InitProducerId", {"transactional_id": TRANSACTION, "transaction_timeout_ms": -1}, "with an id"),
        Probe("AddPartitionsToTxn", add | {"transactions": [PRODUCER | {"topics": topics[:1], "verify_only": True}]}),
        Probe("AddOffsetsToTxn", PRODUCER | {"group_id": GROUP}),
        Probe("EndTxn", PRODUCER),
        Probe("TxnOffsetCommit", commit),
        Probe("WriteTxnMarkers", {"markers": [PRODUCER | {"topics": [{"name": GHOST, "partition_indexes": [0]}]}]}),
        Probe("DescribeTransactions", {"transactional_ids": [TRANSACTION, GHOST, HIDDEN]}),
        Probe("ListTransactions", {}),
    ]


def of_settings() -> list[Probe]:
    def resources(kind: int, names: list[str], key: str, value: str) -> list[dict]:
        fields = {"resource_type": kind, "configuration_keys": [key], "configs": [{"name": key, "value": value}]}
        return [fields | {"resource_name": name} for name in names]

    every = resources(2, [TOPIC, GHOST, HIDDEN], "retention.ms", "1000000")
    every += resources(32, [GROUP, HIDDEN], "consumer.heartbeat.interval.ms", "6000")
    every += resources(4, [""], "log.retention.ms", "1000000")
    logger = resources(8, ["1"], "no.such.logger", "INFO")
    return [
        Probe("DescribeConfigs", {"resources": every + logger}),
        Probe("AlterConfigs", VALIDATE | {"resources": every}),
        Probe("IncrementalAlterConfigs", VALIDATE | {"resources": every + logger}),
        Probe("ListConfigResources", {"resource_types": [2, 32]}),
    ]


def of_the_cluster(ids: dict[str, bytes]) -> list[Probe]:
    first = each_topic(ids, partitions=[0], partition_indexes=[0])
    voter = OTHER_CLUSTER | {"voter_id": 9, "voter_directory_id": UNKNOWN_ID}
    return [
        Probe("DescribeCluster", {"include_cluster_authorized_operations": True}),
        Probe("DescribeLogDirs", {"topics": first}),
        Probe("AlterReplicaLogDirs", {"dirs": [{"path": "/missing", "topics": first[:2]}]}),
        Probe("ElectLeaders", TIMEOUT | {"topic_partitions": first}),
        Probe("AlterPartitionReassignments", TIMEOUT | {"topics": each_topic(ids, partitions=[{"replicas": None}])}),
        Probe("ListPartitionReassignments", TIMEOUT | {"topics": None}),
        Probe("DescribeQuorum", {"topics": [{"topic_name": "__cluster_metadata", "partitions": [{}]}]}),
        Probe("UpdateFeatures", VALIDATE | {"feature_updates": [{"feature": "table-feature", "max_version_level": 1}]}),
        Probe("UnregisterBroker", {"broker_id": 9}),
        Probe("UnregisterController", {"controller_id": 9}),
        Probe("AddRaftVoter", voter | TIMEOUT),
        Probe("RemoveRaftVoter", voter),
    ]


def of_security() -> list[Probe]:
    own, entity = Acl("User:table", Operation.READ, GHOST), [{"entity_type": "user", "entity_name": OWNER}]
    # The type of the renewers is checked after the right.
    token = {"owner_principal_type": "User", "owner_principal_name": OWNER, "renewers": [{"principal_type": "Group"}]}
    return [
        Probe("DescribeAcls", Acl("User:table-nobody", Operation.ANY, None, pattern=1).filter()),
        Probe("CreateAcls", {"creations": [own._replace(principal="untyped").creation()]}),
        Probe("DeleteAcls", {"filters": [own.filter()]}),
        Probe("DescribeClientQuotas", {"components": [{"entity_type": "user", "match": OWNER}]}),
        Probe(
            "AlterClientQuotas",
            VALIDATE | {"entries": [{"entity": entity, "ops": [{"key": "producer_byte_rate", "value": 1}]}]},
        ),
        Probe("DescribeUserScramCredentials", {"users": [{"name": "alice"}]}),
        Probe("AlterUserScramCredentials", {"deletions": [{"name": GHOST, "mechanism": 1}]}),
        Probe("CreateDelegationToken", token, first_version=3),
        Probe("RenewDelegationToken", {"hmac": b"unknown"}),
        Probe("ExpireDelegationToken", {"hmac": b"unknown"}),
        Probe("DescribeDelegationToken", {"owners": principals(OWNER)}),
    ]


def of_nodes() -> list[Probe]:
    broker, log = {"broker_id": 9}, [METADATA_LOG | {"partitions": [{"partition_max_bytes": 1000, "snapshot_id": {}}]}]
    bodies = {
        "Fetch": {"topics": log},
        "FetchSnapshot": {"topics": log},
        "AlterPartition": broker,
        "Envelope": {"request_data": b"", "request_principal": b"", "client_host_address": bytes(4)},
        "BrokerRegistration": broker | OTHER_CLUSTER,
        "BrokerHeartbeat": broker,
        "AllocateProducerIds": broker,
        "ControllerRegistration": {"controller_id": 9},
        "AssignReplicasToDirs": broker,
        "UpdateRaftVoter": OTHER_CLUSTER | {"voter_id": 9},
    }
    # Nodes fetch by topic id.
    return [
        Probe(api, body, "", 13 if api == "Fetch" else 0, "CONTROLLER", is_for_nodes=True)
        for api, body in bodies.items()
    ]


# These reach a controller directly too, without a broker that has looked at them.
AT_THE_CONTROLLER = """
    CreateTopics DeleteTopics CreatePartitions DescribeConfigs AlterConfigs IncrementalAlterConfigs ElectLeaders
    AlterPartitionReassignments ListPartitionReassignments DescribeQuorum UpdateFeatures UnregisterBroker
    UnregisterController AddRaftVoter RemoveRaftVoter DescribeAcls CreateAcls DeleteAcls AlterClientQuotas
    DescribeUserScramCredentials AlterUserScramCredentials CreateDelegationToken RenewDelegationToken
    ExpireDelegationToken DescribeDelegationToken
""".split()


def all_probes(ids: dict[str, bytes]) -> dict[str, Probe]:
    probes = of_records(ids) + of_topics(ids) + of_groups(ids) + of_transactions(ids) + of_settings()
    probes += of_the_cluster(ids) + of_security()
    probes += [replace(one, listener="CONTROLLER") for one in probes if one.api in AT_THE_CONTROLLER]
    probes.append(Probe("DescribeCluster", {"endpoint_type": 2}, first_version=1, listener="CONTROLLER"))
    return {probe.name: probe for probe in probes + of_nodes()}
