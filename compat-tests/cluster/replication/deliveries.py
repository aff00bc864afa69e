"""The history of a share group: no finished record returns, and no unfinished one is lost. It adds these events.

    fetching WORKER                             a ShareFetch is about to be sent; a worker has one at a time
    delivered WORKER PARTITION OFFSET [VALUE]   a record that this fetch acquired
    finishing PARTITION OFFSET accept|reject    an acknowledgement is about to be sent; a record's type never changes
    finished PARTITION OFFSET                   it has succeeded
    passed PARTITION OFFSET                     the group's stored start offset
    letter PARTITION OFFSET VALUE               the dead letter of this record, read after `passed`
"""

from collections.abc import Callable, Iterator

from history import History, Logs

# A partition and an offset.
Place = tuple[int, int]


class QueueHistory(History):
    def __init__(self) -> None:
        super().__init__()
        self.verdicts: dict[Place, str] = {}
        # With the number of records that were finished before it.
        self.finished: dict[Place, int] = {}
        self.finished_count_at_fetch: dict[str, int] = {}
        self.deliveries: list[tuple[int, int, str]] = []
        self.start_offsets: dict[int, int] = {}
        self.letters: set[tuple[int, int, str]] = set()

    def add(self, event: str) -> None:
        match event.split():
            case ["fetching", worker]:
                self.finished_count_at_fetch[worker] = len(self.finished)
            case ["delivered", worker, partition, offset, *values]:
                place = int(partition), int(offset)
                self.deliveries += [(*place, value) for value in values]
                # An earlier fetch may have acquired it in time, and lost the lock while its response was under way.
                if place in self.finished and self.finished[place] < self.finished_count_at_fetch[worker]:
                    self.offset_anomalies.append(f"finished record returned: {partition}@{offset} to {worker}")
            case ["finishing", partition, offset, "accept" | "reject" as verdict]:
                self.verdicts[int(partition), int(offset)] = verdict
            case ["finished", partition, offset]:
                self.finished.setdefault((int(partition), int(offset)), len(self.finished))
            case ["passed", partition, offset]:
                self.start_offsets[int(partition)] = int(offset)
            case ["letter", partition, offset, value]:
                self.letters.add((int(partition), int(offset), value))
            case _:
                super().add(event)

    def sightings(self, logs: Logs) -> set[tuple[int, int, str]]:
        return super().sightings(logs) | set(self.deliveries) | self.letters

    def checks(self) -> list[Callable[[Logs], Iterator[str]]]:
        return [*super().checks(), self.find_passed_over]

    def find_passed_over(self, logs: Logs) -> Iterator[str]:
        lettered = {letter[:2] for letter in self.letters}
        for partition, start_offset in self.start_offsets.items():
            for offset in (offset for offset in logs[partition] if offset < start_offset):
                match self.verdicts.get((partition, offset)), (partition, offset) in lettered:
                    case None, _:
                        yield f"unfinished record lost: {partition}@{offset}"
                    case "reject", False:
                        yield f"dead letter lost: {partition}@{offset}"
                    case "accept", True:
                        yield f"dead letter of an accepted record: {partition}@{offset}"
