"""What clients were told, and the anomalies in it, after Jepsen's Kafka workload.

A history is a list of events. A value is `WRITER/NUMBER/PLACE`, and `WRITER/NUMBER` is its unit: in a transactional
writer, its transaction. Whatever was attempted but not acknowledged may or may not have happened.

    sent VALUE PARTITION, acked VALUE OFFSET        a record; the offset is -1 if the client does not know it
    committing UNIT, committed UNIT, aborted UNIT   the end of a transaction
    read GROUP PARTITION OFFSET VALUE               what the group's only member got, with read_committed
    storing GROUP PARTITION OFFSET, stored …        a commit of an offset, which only ever rises
    asking, fetched GROUP PARTITION OFFSET          OffsetFetch requests begin, and one of their answers
    epoch PARTITION OFFSET EPOCH                    the producer epoch with which a record is in the log
    error WHO TEXT                                  a client gave up on something
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from itertools import pairwise

# By partition and in ascending order of offsets: the values that a read_committed consumer finds in the end.
Logs = list[dict[int, str]]
# The value with which an audit marks the end of each partition.
END_MARK = "v"
# When it bumps its epoch, it sends records again under new sequences, so no broker can recognize them.
RENUMBERING_WRITER = "librdkafka-idempotent"


def writer_of(value: str) -> str:
    return value.partition("/")[0]


def unit_of(value: str) -> str:
    return value.rpartition("/")[0]


def is_transactional(value: str) -> bool:
    return writer_of(value).endswith("-transactional")


def is_exactly_once(value: str) -> bool:
    """A plain writer's retries may repeat and overtake its records."""
    return value != END_MARK and not writer_of(value).endswith("-plain")


class History:
    def __init__(self) -> None:
        self.partitions: dict[str, int] = {}
        self.acked: dict[str, int] = {}
        self.epochs: dict[tuple[int, int], int] = {}
        self.units: dict[str, set[str]] = {"committing": set(), "committed": set(), "aborted": set()}
        # By group and partition: each offset and value that was read.
        self.reads: defaultdict[tuple[str, int], list[tuple[int, str]]] = defaultdict(list)
        self.attempted_offsets: defaultdict[tuple[str, int], set[int]] = defaultdict(set)
        self.stored: defaultdict[tuple[str, int], list[int]] = defaultdict(list)
        self.stored_when_asked: dict[tuple[str, int], int] = {}
        self.offset_anomalies: list[str] = []
        self.errors: list[str] = []

    def add(self, event: str) -> None:
        match event.split():
            case ["sent", value, partition]:
                self.partitions[value] = int(partition)
            case ["acked", value, offset]:
                self.acked[value] = int(offset)
            case ["committing" | "committed" | "aborted" as verb, unit]:
                self.units[verb].add(unit)
            case ["read", group, partition, offset, value]:
                self.add_read((group, int(partition)), int(offset), value)
            case ["storing", group, partition, offset]:
                self.attempted_offsets[group, int(partition)].add(int(offset))
            case ["stored", group, partition, offset]:
                self.stored[group, int(partition)].append(int(offset))
            case ["asking"]:
                self.stored_when_asked = {key: offsets[-1] for key, offsets in self.stored.items()}
            case ["fetched", group, partition, offset]:
                self.add_fetched((group, int(partition)), int(offset))
            case ["epoch", partition, offset, epoch]:
                self.epochs[int(partition), int(offset)] = int(epoch)
            case ["error", *words]:
                self.errors.append(" ".join(words))
            case _:
                self.offset_anomalies.append(f"unreadable event: {event!r}")

    def add_read(self, key: tuple[str, int], offset: int, value: str) -> None:
        # A member that joins again starts at its group's offset, which it may have fetched before its last commit.
        stored = self.stored.get(key, [])
        if self.reads[key] and offset <= self.reads[key][-1][0] and len(stored) > 1 and offset < stored[-2]:
            self.offset_anomalies.append(f"reader went back: {key} to {offset}, after it had committed {stored[-2]}")
        self.reads[key].append((offset, value))

    def add_fetched(self, key: tuple[str, int], offset: int) -> None:
        stored = self.stored_when_asked.get(key, -1)
        if offset < stored and not self.is_overtaken_commit(key, offset, stored):
            self.offset_anomalies.append(f"committed offset went back: {key} from {stored} to {offset}")
        elif offset != -1 and offset not in self.attempted_offsets[key]:
            self.offset_anomalies.append(f"offset that nobody committed: {offset} of {key}")

    def is_overtaken_commit(self, key: tuple[str, int], offset: int, stored: int) -> bool:
        """A commit that a reader gave up on can arrive after its next, and nothing tells the broker their order."""
        is_settled = any(offset <= other < stored for other in self.stored[key])
        return key[0].endswith("-reader") and offset in self.attempted_offsets[key] and not is_settled

    def promised(self) -> list[str]:
        """The values that must be in the log."""
        committed = self.units["committed"]
        return [v for v in self.partitions if (unit_of(v) in committed if is_transactional(v) else v in self.acked)]

    def sightings(self, logs: Logs) -> set[tuple[int, int, str]]:
        """Each partition, offset and value that any consumer got."""
        final = {(partition, *record) for partition, log in enumerate(logs) for record in log.items()}
        return final | {(partition, *record) for (_, partition), reads in self.reads.items() for record in reads}

    def checks(self) -> list[Callable[[Logs], Iterator[str]]]:
        return [self.find_lost, self.find_misplaced, self.find_disorder, self.find_uncommitted, self.find_skipped]

    def anomalies(self, logs: Logs) -> dict[str, list[str]]:
        """Returns the instances of each kind of anomaly."""
        found = defaultdict(list)
        for anomaly in [*(one for check in self.checks() for one in check(logs)), *self.offset_anomalies]:
            kind, _, instance = anomaly.partition(": ")
            found[kind].append(instance)
        return dict(found)

    def find_lost(self, logs: Logs) -> Iterator[str]:
        present = {value for log in logs for value in log.values()}
        for value in self.promised():
            if value not in present:
                yield f"lost write: {value} at {self.partitions[value]}@{self.acked.get(value)}"
        for partition, offset, value in sorted(self.sightings(logs)):
            if offset not in logs[partition]:
                yield f"lost after it was read: {value} at {partition}@{offset}"

    def find_misplaced(self, logs: Logs) -> Iterator[str]:
        acks = {(self.partitions[value], offset, value) for value, offset in self.acked.items() if offset >= 0}
        claims = sorted(acks | self.sightings(logs))
        for one, other in pairwise(claims):
            if one[:2] == other[:2]:
                yield f"inconsistent offsets: {one[2]} and {other[2]} at {one[0]}@{one[1]}"
        present = {value for log in logs for value in log.values()}
        for partition, offset, value in sorted(acks):
            if value in present and offset not in logs[partition]:
                yield f"inconsistent offsets: {value} is not at {partition}@{offset}, where it was acknowledged"

    def renumbered(self, logs: Logs) -> set[tuple[int, int]]:
        """Each partition and offset at which `RENUMBERING_WRITER` has repeated a record in a higher epoch."""
        found, last_epochs = set(), {}
        for partition, log in enumerate(logs):
            for offset, value in log.items():
                if writer_of(value) == RENUMBERING_WRITER:
                    epoch = self.epochs[partition, offset]
                    if epoch > last_epochs.get(value, epoch):
                        found.add((partition, offset))
                    last_epochs[value] = epoch
        return found

    def find_disorder(self, logs: Logs) -> Iterator[str]:
        renumbered = self.renumbered(logs)
        for partition, log in enumerate(logs):
            values = (value for offset, value in log.items() if (partition, offset) not in renumbered)
            counts, last = Counter(filter(is_exactly_once, values)), {}
            yield from (f"duplicate: {value}" for value, count in counts.items() if count > 1)
            for value in filter(self.acked.__contains__, counts):
                writer, *numbers = value.split("/")
                position = [int(number) for number in numbers]
                if position < last.get(writer, []):
                    yield f"reordered: {value} after {last[writer]}"
                last[writer] = position

    def find_uncommitted(self, logs: Logs) -> Iterator[str]:
        for partition, offset, value in sorted(self.sightings(logs)):
            if value != END_MARK and self.partitions.get(value) != partition:
                yield f"never sent: {value} at {partition}@{offset}"
            elif is_transactional(value) and unit_of(value) not in self.units["committing"]:
                yield f"aborted read: {value} at {partition}@{offset}"
        present = {value for log in logs for value in log.values()}
        visible = {unit_of(value) for value in present if is_transactional(value)}
        for value in self.partitions:
            if unit_of(value) in visible and value not in present:
                yield f"torn transaction: {value} is missing"

    def find_skipped(self, logs: Logs) -> Iterator[str]:
        for (group, partition), reads in self.reads.items():
            following = dict(pairwise([-1, *logs[partition]]))
            highest = -1
            for offset, _ in reads:
                if offset > following.get(highest, offset):
                    yield f"reader skipped: {group} passed over {partition}@{following[highest]}"
                highest = max(highest, offset)
