"""load.py HOST:PORT HOST:PORT HOST:PORT : the load of the nodes 1 to 3. Reads the name of a stage from each line of stdin,
puts the nodes through its load, and prints the name. The caller stops, starts and freezes node 3 between the stages."""

import itertools
import sys
import time

from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec

ADDRESSES = dict(enumerate(sys.argv[1:], 1))
COMMON = {"bootstrap.servers": ADDRESSES[1], "enable.metrics.push": False, "log_level": 2}
PATIENCE = 90
RECORDS = 5
SPREAD = [[1, 2, 3], [2, 3, 1], [3, 1, 2]]
# Each topic's replicas and min.insync.replicas. Only `orders` is read, and it is written only in the first stage.
TOPICS = {
    "__consumer_offsets": (SPREAD, 1),
    "orders": (SPREAD, 2),
    "ledger": (SPREAD, 2),
    "strict": ([[2, 1, 3]], 3),
    "pair": ([[1, 2]], 2),
    "lonely": ([[3]], 1),
}
ENDS = [TopicPartition("orders", index, RECORDS) for index in range(len(SPREAD))]
members: list[Consumer] = []


def wait(futures: dict) -> None:
    for future in futures.values():
        future.result(PATIENCE)


def check_view(node: int, live: list[int]) -> None:
    client = AdminClient({**COMMON, "bootstrap.servers": ADDRESSES[node]})
    view = client.list_topics(timeout=5)
    assert view.orig_broker_id in (node, -1), f"node {view.orig_broker_id} has responded for {node}"
    assert sorted(view.brokers) == live, f"node {node} knows the brokers {view.brokers}"
    served = {}
    for topic, (assignment, _) in TOPICS.items():
        for index, replicas in enumerate(assignment):
            if expected := set(replicas) & set(live):
                found = view.topics[topic].partitions[index]
                assert set(found.isrs) == expected and found.leader in expected, f"{topic}-{index}: {found.isrs}"
                served[TopicPartition(topic, index)] = OffsetSpec.latest()
    wait(client.list_offsets(served, request_timeout=5))


def wait_for_views(live: list[int]) -> None:
    deadline = time.monotonic() + PATIENCE
    while True:
        try:
            for node in live:
                check_view(node, live)
            return
        except (AssertionError, KafkaException, KeyError):
            if time.monotonic() > deadline:
                raise
            time.sleep(0.2)


def settle(live: list[int]) -> None:
    """Waits until these nodes know that just they are in sync, and serve their partitions. So no write is repeated."""
    wait_for_views(live)
    # A fetch that its follower has given up waits for half a second, and would count the next record as replicated.
    time.sleep(2)
    wait_for_views(live)


def write(topic: str, partitions: list[int], refusal: int | None = None) -> None:
    """Every batch has one record, so that records and bytes are the same in each run."""
    producer = Producer({**COMMON, "acks": "all", "retries": 0, "request.timeout.ms": 55_000})
    errors = []
    for _ in range(RECORDS):
        for partition in partitions:
            producer.produce(topic, b"x" * 100, partition=partition, on_delivery=lambda error, _: errors.append(error))
            producer.flush(PATIENCE)
    assert [error and error.code() for error in errors] == [refusal] * RECORDS * len(partitions), f"{topic}: {errors}"


def group_on(partition: int) -> str:
    """The name of a group in this partition of __consumer_offsets. Java's hash of one letter is its code."""
    return next(chr(code) for code in itertools.count(ord("a")) if code % len(SPREAD) == partition)


def join(group: str) -> None:
    """The group is classic, because Kafka's records of the newer kind have a size that depends on time."""
    settings = {"group.id": group, "group.protocol": "classic", "max.poll.interval.ms": 3_600_000}
    consumer = Consumer({**COMMON, **settings, "enable.auto.commit": False, "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    count = RECORDS * len(ENDS)
    assert len(consumer.consume(count, PATIENCE)) == count, f"{group} did not get all records"
    consumer.commit(offsets=ENDS, asynchronous=False)
    members.append(consumer)


def commit_without_member() -> None:
    """The client is new, because an older one may remember a coordinator that has stopped."""
    admin = AdminClient(COMMON)
    wait(admin.alter_consumer_group_offsets([ConsumerGroupTopicPartitions(group_on(2), ENDS)]))


def whole() -> None:
    """Nodes 1 and 2 each coordinate a group with a member, and node 3 one that only has offsets."""
    admin = AdminClient(COMMON)
    for name, (assignment, minimum) in TOPICS.items():
        config = {"min.insync.replicas": str(minimum), "cleanup.policy": "compact" if name[0] == "_" else "delete"}
        wait(admin.create_topics([NewTopic(name, len(assignment), replica_assignment=assignment, config=config)]))
    settle([1, 2, 3])
    for name, (assignment, _) in TOPICS.items():
        if name[0] != "_":
            write(name, list(range(len(assignment))))
    join(group_on(0))
    join(group_on(1))
    commit_without_member()


def stopped() -> None:
    """`ledger` is at its minimum, `strict` is under it, and `lonely` is offline."""
    settle([1, 2])
    write("ledger", [0, 1, 2])
    write("strict", [0], KafkaError.NOT_ENOUGH_REPLICAS)
    # Kafka counts the offsets that a new coordinator has loaded only after its first write.
    commit_without_member()


def returned() -> None:
    settle([1, 2, 3])
    write("ledger", [0, 1, 2])
    write("strict", [0])


def frozen() -> None:
    """The first write waits until its leader has shrunk the ISR."""
    write("ledger", [0])


STAGES = {stage.__name__: stage for stage in (whole, stopped, returned, frozen)}
for line in sys.stdin:
    STAGES[line.strip()]()
    print(line.strip(), flush=True)
