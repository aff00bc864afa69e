"""A compacted topic whose keys are deleted, or written in transactions. Each replica must show a consumer the same keys."""

import itertools
import re
import struct

from confluent_kafka import Producer

from ledger import read_committed, segments
from replicas import Broker, ReplicatedCluster, batches
from runner import PATIENCE_SECONDS, eventually, expect

TOPIC = "keys"
COMPACTED = {"cleanup.policy": "compact", "segment.ms": 300, "min.cleanable.dirty.ratio": 0.01}
EAGER_CLEANER = {"log.cleaner.backoff.ms": 300}
# The base offset, the attributes and the producer id.
BATCH_HEADER, CONTROL = struct.Struct(">q13xh20xq"), 0x20


class Keys:
    def __init__(self, cluster: ReplicatedCluster, delete_retention_ms: int) -> None:
        self.cluster, self.rounds, self.round, self.live, self.end = cluster, itertools.count(), 0, set(), 0
        cluster.create(TOPIC, [[1, 2, 3]], COMPACTED | {"delete.retention.ms": delete_retention_ms})
        common = {"bootstrap.servers": cluster.bootstrap(), "reconnect.backoff.max.ms": 500, "log_level": 2}
        self.plain = Producer(common | {"enable.idempotence": True})
        self.transactional = {
            name: Producer(common | {"transactional.id": f"{TOPIC}-{name}", "transaction.timeout.ms": 300_000})
            for name in ("aborted", "committed")
        }
        for producer in self.transactional.values():
            producer.init_transactions(PATIENCE_SECONDS)

    def write(self, producer: Producer, key: str, value: str | None = "live") -> None:
        results = []
        producer.produce(TOPIC, value, f"<{key}>", partition=0, on_delivery=lambda *result: results.append(result))
        producer.flush(PATIENCE_SECONDS)
        expect([error for error, _ in results], [None], f"the errors of writing {key}")
        self.end = max(self.end, (results[0][1].offset() or 0) + 1)

    def begin(self) -> None:
        """Writes what a replica must not keep to itself if it misses `finish`."""
        self.round = next(self.rounds)
        self.write(self.plain, f"deleted-{self.round}")
        for name, producer in self.transactional.items():
            producer.begin_transaction()
            self.write(producer, f"{name}-{self.round}")

    def finish(self) -> None:
        self.write(self.plain, f"deleted-{self.round}", None)
        self.transactional["aborted"].abort_transaction(PATIENCE_SECONDS)
        self.transactional["committed"].commit_transaction(PATIENCE_SECONDS)
        self.live.add(f"committed-{self.round}")
        self.churn()

    def churn(self) -> None:
        """Only new records make segments roll, and the cleaner return."""
        self.write(self.plain, "churn")
        self.live.add("churn")

    def wait_until_compacted(self, nodes: list[Broker]) -> None:
        def check() -> None:
            self.churn()
            for node in nodes:
                content = b"".join(path.read_bytes() for path in segments(node, f"{TOPIC}-0"))
                assert not re.search(rb"<deleted-%d>.live" % self.round, content), f"{node} does not compact"

        eventually(check)

    def read(self, node: Broker) -> set[str]:
        values = {}
        for answer in read_committed(node, TOPIC, 0, self.end):
            aborts = {(one.first_offset, one.producer_id) for one in answer.aborted_transactions or []}
            for batch in batches(answer.records):
                offset, attributes, producer_id = BATCH_HEADER.unpack_from(batch)
                begun = {abort for abort in aborts if abort[0] <= offset and abort[1] == producer_id}
                if attributes & CONTROL:
                    aborts -= begun
                elif not begun:
                    values |= dict(re.findall(rb"(?s)<([a-z]{5,9}(?:-\d+)?)>.(live)?", batch[61:]))
        return {key.decode() for key, value in values.items() if value}

    def verify(self) -> None:
        for node in self.cluster.nodes:
            expect(sorted(eventually(lambda node=node: self.read(node))), sorted(self.live), f"the keys on {node}")
