"""Shows the checker a sound history, and then the same with one anomaly after the other."""

from deliveries import QueueHistory
from history import RENUMBERING_WRITER, Logs
from runner import expect

PLAIN, FIRST, SECOND = "a-plain/1/0", "a-idempotent/1/0", "a-idempotent/2/0"
COMMITTED, ABORTED, UNSURE = "a-transactional/1", "a-transactional/2", "a-transactional/3"
RETRIED = f"{RENUMBERING_WRITER}/1/0"
RETRY = f"sent {RETRIED} 0; acked {RETRIED} 6; epoch 0 5 0"
OVERTAKEN = "storing a-reader 0 1; storing a-reader 0 2; stored a-reader 0 2; asking; fetched a-reader 0 1"
EVENTS = f"""sent {PLAIN} 0; acked {PLAIN} 1; sent a-plain/2/0 0
    sent {FIRST} 0; acked {FIRST} 2; sent {SECOND} 0; acked {SECOND} -1
    sent {COMMITTED}/0 1; acked {COMMITTED}/0 0; committing {COMMITTED}; committed {COMMITTED}
    sent {ABORTED}/0 1; acked {ABORTED}/0 2; aborted {ABORTED}
    sent {UNSURE}/0 1; sent {UNSURE}/1 1; committing {UNSURE}
    read g 0 0 {PLAIN}; storing g 0 1; stored g 0 1; read g 0 1 {PLAIN}; storing g 0 2; stored g 0 2
    read g 0 1 {PLAIN}; storing g 0 3; asking; fetched g 0 2; fetched g 0 3
    fetching slow; fetching w; delivered w 0 1 {PLAIN}; finishing 0 1 accept; finished 0 1; delivered slow 0 1 {PLAIN}
    finishing 0 0 reject; fetching w; delivered w 0 0 {PLAIN}; passed 0 2; letter 0 0 {PLAIN}"""
LOGS = [{0: PLAIN, 1: PLAIN, 2: FIRST, 4: SECOND}, {0: f"{COMMITTED}/0"}]

# The anomaly that must be the only one, further events, and changes to the logs by partition and offset.
PLANTS = [
    ("lost write", "", {(0, 4): None}),
    ("lost write", "", {(1, 0): None}),
    ("lost after it was read", "read h 0 0 a-plain/1/0", {(0, 0): None}),
    ("duplicate", "", {(0, 5): SECOND}),
    ("duplicate", "epoch 0 4 0; epoch 0 5 1", {(0, 5): SECOND}),
    ("duplicate", f"{RETRY}; epoch 0 6 0", {(0, 5): RETRIED, (0, 6): RETRIED}),
    ("reordered", f"acked {FIRST} 5", {(0, 2): None, (0, 5): FIRST}),
    ("inconsistent offsets", "read h 0 0 a-plain/2/0", {}),
    ("inconsistent offsets", "", {(0, 2): None, (0, 3): FIRST}),
    ("aborted read", "", {(1, 2): f"{ABORTED}/0"}),
    ("torn transaction", "", {(1, 4): f"{UNSURE}/0"}),
    ("never sent", "", {(0, 5): "a-plain/9/0"}),
    ("reader skipped", f"read g 0 4 {SECOND}", {}),
    ("reader went back", f"read g 0 0 {PLAIN}", {}),
    ("committed offset went back", "fetched g 0 1", {}),
    ("committed offset went back", "fetched g 0 -1", {}),
    ("committed offset went back", f"stored a-reader 0 1; {OVERTAKEN}", {}),
    ("committed offset went back", f"{OVERTAKEN}; fetched a-reader 0 -1", {}),
    ("committed offset went back", f"{OVERTAKEN}; stored a-reader 0 3; asking; fetched a-reader 0 1", {}),
    ("committed offset went back", OVERTAKEN.replace("reader", "transactions"), {}),
    ("offset that nobody committed", "fetched g 0 4", {}),
    ("finished record returned", f"delivered w 0 1 {PLAIN}", {}),
    ("unfinished record lost", "passed 0 3", {}),
    ("unfinished record lost", f"delivered w 0 2 {FIRST}; passed 0 3", {}),
    ("dead letter lost", "finishing 0 2 reject; passed 0 3", {}),
    ("dead letter of an accepted record", f"letter 0 1 {PLAIN}", {}),
    ("inconsistent offsets", "delivered w 0 0 a-plain/2/0", {}),
    ("inconsistent offsets", "letter 0 0 a-plain/2/0", {}),
]


def kinds_found(events: str, changes: dict[tuple[int, int], str | None]) -> list[str]:
    history = QueueHistory()
    for event in filter(None, f"{EVENTS};{events}".replace("\n", ";").split(";")):
        history.add(event)
    logs: Logs = [dict(log) for log in LOGS]
    for (partition, offset), value in changes.items():
        logs[partition][offset] = value
    return list(history.anomalies([{offset: log[offset] for offset in sorted(log) if log[offset]} for log in logs]))


def check_plants() -> None:
    expect(kinds_found("", {}), [], "anomalies of the sound history")
    expect(kinds_found("", {(1, 4): f"{UNSURE}/0", (1, 5): f"{UNSURE}/1"}), [], "anomalies of an unanswered commit")
    expect(kinds_found(f"{RETRY}; epoch 0 6 1", {(0, 5): RETRIED, (0, 6): RETRIED}), [], "anomalies of a new epoch")
    expect(kinds_found(OVERTAKEN, {}), [], "anomalies of an overtaken commit")
    for kind, events, changes in PLANTS:
        expect(kinds_found(events, changes), [kind], f"anomalies with `{events}` and {changes}")
