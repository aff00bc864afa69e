"""The questions that tests put to one node. Where the result is a single number, it is the error code."""

from types import SimpleNamespace

from nodes import Node
from runner import expect
from wire import Address, call

LEADER_NOT_AVAILABLE, NOT_LEADER_OR_FOLLOWER, REQUEST_TIMED_OUT = 5, 6, 7
COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR = 15, 16
TOPIC_ALREADY_EXISTS, INVALID_REPLICATION_FACTOR, NOT_CONTROLLER = 36, 38, 41
FENCED_LEADER_EPOCH, UNKNOWN_LEADER_EPOCH, STALE_BROKER_EPOCH = 74, 75, 77
DUPLICATE_BROKER_REGISTRATION, INCONSISTENT_CLUSTER_ID = 101, 104

GROUP, TRANSACTION = 0, 1
METADATA_TOPIC = "__cluster_metadata"
ONE_RECORD = bytes.fromhex(
    "000000000000000000000039ffffffff02d3f2ac750000000000000000018bcfe56800"
    "0000018bcfe56800ffffffffffffffffffffffffffff000000010e00000001027600"
)


def metadata(address: Address, topics: list[str] | None = None) -> SimpleNamespace:
    names = None if topics is None else [{"name": topic} for topic in topics]
    return call(address, "Metadata", 12, topics=names, allow_auto_topic_creation=False)


def partitions(node: Node, topic: str) -> list[SimpleNamespace]:
    (described,) = metadata(node.external, [topic]).topics
    expect(described.error_code, 0, f"Metadata of {topic} on {node}")
    return sorted(described.partitions, key=lambda partition: partition.partition_index)


def fencing(node: Node) -> dict[int, bool]:
    brokers = call(node.external, "DescribeCluster", 2, include_fenced_brokers=True).brokers
    return {broker.broker_id: broker.is_fenced for broker in brokers}


def quorum(address: Address) -> SimpleNamespace:
    """The leader's description of the quorum."""
    topics = [{"topic_name": METADATA_TOPIC, "partitions": [{}]}]
    response = call(address, "DescribeQuorum", 2, topics=topics)
    expect(response.error_code or response.topics[0].partitions[0].error_code, 0, f"DescribeQuorum at {address}")
    return response.topics[0].partitions[0]


def topic_creation(name: str, brokers: list[Node]) -> dict:
    """The fields of a CreateTopics request that puts one partition on each broker."""
    assignments = [{"partition_index": index, "broker_ids": [node.id]} for index, node in enumerate(brokers)]
    configs = [{"name": "cleanup.policy", "value": "compact"}] if name.startswith("__") else []
    topic = {"name": name, "num_partitions": -1, "replication_factor": -1, "assignments": assignments}
    return {"topics": [topic | {"configs": configs}], "timeout_ms": 5000}


def create_topic(node: Node, name: str, brokers: list[Node]) -> int:
    return call(node.external, "CreateTopics", 7, **topic_creation(name, brokers)).topics[0].error_code


def coordinators(address: Address, kind: int, keys: list[str]) -> list[SimpleNamespace]:
    return call(address, "FindCoordinator", 4, key_type=kind, coordinator_keys=keys).coordinators


def produce_response(address: Address, topic: str, partition: int) -> SimpleNamespace:
    data = [{"name": topic, "partition_data": [{"index": partition, "records": ONE_RECORD}]}]
    return call(address, "Produce", 11, acks=-1, timeout_ms=5000, topic_data=data)


def produce(node: Node, topic: str, partition: int) -> int:
    return produce_response(node.external, topic, partition).responses[0].partition_responses[0].error_code


def fetch(node: Node, topic: str, partition: int) -> int:
    topics = [{"topic": topic, "partitions": [{"partition": partition, "partition_max_bytes": 1000}]}]
    return call(node.external, "Fetch", 12, topics=topics).responses[0].partitions[0].error_code


def log_end(node: Node, topic: str, partition: int) -> SimpleNamespace:
    topics = [{"name": topic, "partitions": [{"partition_index": partition, "timestamp": -1}]}]
    return call(node.external, "ListOffsets", 7, replica_id=-1, topics=topics).topics[0].partitions[0]


def epoch_end(node: Node, topic: str, partition: int, epoch: int, current_epoch: int = -1) -> SimpleNamespace:
    wanted = {"partition": partition, "leader_epoch": epoch, "current_leader_epoch": current_epoch}
    response = call(node.external, "OffsetForLeaderEpoch", 4, topics=[{"topic": topic, "partitions": [wanted]}])
    return response.topics[0].partitions[0]


def partition_errors(node: Node, topic: str, partition: int) -> dict[str, int]:
    """The error codes of all APIs that only a partition's leader answers."""
    return {
        "Produce": produce(node, topic, partition),
        "Fetch": fetch(node, topic, partition),
        "ListOffsets": log_end(node, topic, partition).error_code,
        "OffsetForLeaderEpoch": epoch_end(node, topic, partition, 0).error_code,
    }


def commit_offset(node: Node, group: str, topic: str, offset: int) -> int:
    topics = [{"name": topic, "partitions": [{"committed_offset": offset}]}]
    return call(node.external, "OffsetCommit", 8, group_id=group, topics=topics).topics[0].partitions[0].error_code


def group_offsets(node: Node, group: str) -> SimpleNamespace:
    groups = [{"group_id": group, "topics": None}]
    return call(node.external, "OffsetFetch", 8, groups=groups, require_stable=True).groups[0]


def committed_offsets(node: Node, group: str) -> dict[int, int]:
    """The offsets by partition of a group that has one topic."""
    response = group_offsets(node, group)
    found = [partition for topic in response.topics for partition in topic.partitions]
    expect({response.error_code, *(one.error_code for one in found)}, {0}, f"OffsetFetch of {group} on {node}")
    return {one.partition_index: one.committed_offset for one in found}


def init_producer_id(node: Node, transactional_id: str | None) -> SimpleNamespace:
    return call(node.external, "InitProducerId", 4, transactional_id=transactional_id, transaction_timeout_ms=60_000)


def transaction_state(node: Node, transactional_id: str) -> str:
    response = call(node.external, "DescribeTransactions", 0, transactional_ids=[transactional_id])
    return response.transaction_states[0].transaction_state
