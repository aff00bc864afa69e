"""What happens to operators' disks, on one node and on all. These are the events of the cluster simulation.

After each, the cluster must return (`remedies`) and have kept its records (`ledger`, `keys`). If the event cannot lose the
last copy of a record, the clients of `load` run too, and their history must have no anomaly. A seed fixes the victims, how
they end, and what is damaged, but not the timing."""

import re
import shutil
import time
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack, nullcontext
from dataclasses import dataclass
from pathlib import Path
from random import Random

import ask
import power
from keys import EAGER_CLEANER, Keys
from ledger import KEPT, OFFSET_OUT_OF_RANGE, Ledger, Remains, segments
from load import COMMANDS, SPREAD, TOPIC, Load
from nemesis import SHORT_TIMEOUTS, flip_bit, log
from network import run
from nodes import start, stop
from operators import check_safe_to_restart, fill
from queues import QUEUE_SETTINGS
from remedies import METADATA, Operator, recover_quorum
from replicas import MIN_ISR, Broker, ReplicatedCluster, batches
from runner import eventually, expect, failure_of, note
from wire import call

DELETE_RETENTION_MS = 500
# Tombstones and markers outlast their retention by five seconds.
ABSENCE_SECONDS = 8
PIPELINING_WRITERS = ["ledger", *(f"{client}-idempotent" for client in COMMANDS)]
WRITER_NAMES = "|".join(PIPELINING_WRITERS).encode()


@dataclass
class Scene:
    cluster: ReplicatedCluster
    ledger: Ledger
    load: Load | None
    keys: Keys | None
    victims: list[Broker]
    random: Random

    @property
    def is_total(self) -> bool:
        return len(self.victims) > 1

    def hurrying(self):
        return self.load.hurrying() if self.load else nullcontext()

    def freeze(self, nodes: list[Broker]) -> None:
        """Leaves the writers' requests waiting, so that several of each are in flight when the nodes end."""
        with self.hurrying():
            for node in nodes:
                node.pause()
            time.sleep(0.2)

    def end(self, nodes: list[Broker]) -> bool:
        """Stops the nodes or kills them, and returns whether it was in order."""
        is_orderly = self.random.random() < 0.5
        log(f"  {'SIGTERM' if is_orderly else 'SIGKILL'} of {nodes}")
        if is_orderly:
            with self.hurrying():
                stop(*nodes)
        else:
            self.freeze(nodes)
        for node in nodes:
            node.kill()
        return is_orderly

    def pause(self, *limits_seconds: float) -> None:
        time.sleep(self.random.random() * self.random.choice(limits_seconds))


def back_up(scene: Scene) -> dict[Broker, Path]:
    """Copies one node after the other, stopped or as a snapshot. Only the later copies know the topic `later`."""
    backups, later_topic_turn = {}, scene.random.choice(scene.victims[:2])
    for node in scene.victims:
        stop(node) if scene.random.random() < 0.5 else node.pause()
        backups[node] = shutil.copytree(node.data, node.host.directory / f"backup-{time.time_ns()}")
        node.resume() if node.is_running() else start(node)
        scene.cluster.wait_until_whole()
        if node is later_topic_turn:
            scene.ledger.add_topic(f"later{next(scene.cluster.topic_numbers)}")
        scene.ledger.work()
    return backups


def restore(scene: Scene) -> Remains:
    backups = back_up(scene)
    scene.end(scene.victims)
    for node, backup in backups.items():
        node.wipe()
        shutil.copytree(backup, node.data)
    return Remains.SERVED_OR_SET_ASIDE


def restore_as_documented(scene: Scene) -> None:
    """Follows docs/operate/backup.md. Whatever any copy has must be served."""
    restore(scene)
    scene.ledger.excuse_loss(Remains.SERVED)
    operator = Operator(scene.cluster)
    recover_quorum(scene.cluster)
    operator.bring_back(may_lose_records=False)
    for node in scene.cluster.nodes:
        eventually(lambda node=node: check_safe_to_restart(node))


def unmount(scene: Scene) -> None:
    """If all start on empty directories, they found another cluster."""
    scene.end(scene.victims)
    for node in scene.victims:
        node.data.rename(node.disk / "volume")
    for node in scene.victims:
        node.launch()
    scene.pause(0.3, 3)
    is_rolling = scene.random.random() < 0.5
    for node in scene.victims:
        node.kill()
        shutil.rmtree(node.data, ignore_errors=True)
        (node.disk / "volume").rename(node.data)
        if is_rolling:
            node.launch()
            scene.pause(2)


def wipe(scene: Scene) -> Remains:
    """One disk is spared, or nothing would be left to keep."""
    scene.freeze(scene.victims[:2])
    for node in scene.victims[:2]:
        node.kill()
        node.wipe()
    return Remains.SERVED_OR_SET_ASIDE


def fill_disks(scene: Scene) -> None:
    """A topic can still be deleted. If only one disk is full, the others take the writes."""
    cluster = scene.cluster
    spare = cluster.create(f"spare-{next(cluster.topic_numbers)}", SPREAD[:1])
    fill(cluster, spare, 100)
    with scene.hurrying():
        for node in scene.victims:
            node.fill_disk()
    asked = cluster.others(scene.victims[0])[0]

    def delete() -> None:
        call(asked.external, "DeleteTopics", 5, topic_names=[spare], timeout_ms=5000)
        assert spare not in {topic.name for topic in ask.metadata(asked.external).topics}, f"{spare} is not deleted"

    scene.pause(1, 4)
    eventually(delete)
    if not scene.is_total:
        scene.ledger.work()
    scene.pause(1, 4)
    for node in scene.victims:
        node.free_disk()


def pick_metadata_log(scene: Scene) -> Path | None:
    """Now and then, if the quorum can do without this copy."""
    return scene.victims[0].data / METADATA / "quorum.log" if not scene.is_total and scene.random.random() < 0.25 else None


def flip(scene: Scene) -> Remains:
    is_orderly, random = scene.end(scene.victims), scene.random
    if path := pick_metadata_log(scene):
        content = bytearray(path.read_bytes())
        content[int(random.random() * len(content))] ^= 0xFF
        path.write_bytes(content)
        return Remains.SERVED
    log_name = f"{KEPT}-{random.randrange(3)}"
    for node in scene.victims:
        filled = [path for path in segments(node, log_name) if any(batches(path.read_bytes()))]
        path = filled[int(random.random() * len(filled))]
        log(f"  {path}")
        path.write_bytes(flip_bit(path.read_bytes(), Random(random.random())))
    # After a kill, a corrupt batch cannot be told from the torn end of a log.
    return Remains.SERVED if is_orderly else Remains.SERVED_OR_SET_ASIDE


def remove(scene: Scene) -> Remains:
    scene.end(scene.victims)
    for node in scene.victims:
        patterns = scene.random.choice([[f"{KEPT}-?/*.log"], [f"{KEPT}-?/*", "*offset-checkpoint"]])
        paths = sorted(path for pattern in patterns for path in node.data.glob(pattern))
        paths = [metadata_log] if (metadata_log := pick_metadata_log(scene)) else paths
        for _ in range(min(scene.random.randint(1, 3), len(paths))):
            path = paths.pop(int(scene.random.random() * len(paths)))
            log(f"  {path}")
            path.unlink()
    return Remains.SERVED_OR_SET_ASIDE


def stay_away(scene: Scene) -> None:
    """If all go, they stop in order, so that two can serve while the last stays away."""
    keys, others = scene.keys, scene.cluster.others(scene.victims[0])
    keys.begin()
    if scene.is_total:
        stop(*scene.victims)
        time.sleep(ABSENCE_SECONDS)
        start(*others)
    else:
        scene.end(scene.victims)
    keys.finish()
    keys.wait_until_compacted(others)
    for _ in range(ABSENCE_SECONDS * 4):
        keys.churn()
        time.sleep(0.25)


def crash(scene: Scene) -> Remains:
    """The nodes lose different amounts: one disk has just written its pages, and some nodes are only killed."""
    run("sync", "--file-system", scene.random.choice(scene.cluster.nodes).disk)
    scene.ledger.work()
    scene.freeze(scene.victims)
    power.cut_power(scene.victims[: scene.random.randint(2, 3)])
    for node in scene.victims:
        node.kill()
    return Remains.SERVED_UP_TO_FIRST_TEAR


@dataclass
class Event:
    # It begins in a whole cluster. If it returns what remains, it has left all nodes unable to acknowledge.
    course: Callable[[Scene], Remains | None]
    is_total: bool

    @property
    def allows_load(self) -> bool:
        """The clients' history allows no loss, and no other cluster at the same addresses."""
        return not self.is_total or self.course in (fill_disks, stay_away)


COURSES = {
    "an older copy put back": restore,
    "a start without the volume": unmount,
    "a wipe": wipe,
    "a full disk": fill_disks,
    "a flipped bit": flip,
    "removed files": remove,
    "a long absence": stay_away,
    "a power loss": crash,
}
EVENTS = {f"{name} on {scope}": Event(course, scope == "all") for name, course in COURSES.items() for scope in ("one", "all")}
EVENTS["the documented restore of all"] = Event(restore_as_documented, True)


def happen(name: str, scene: Scene) -> None:
    cluster, random, operator = scene.cluster, scene.random, Operator(scene.cluster)
    log(f"{name}: {scene.victims}")
    remains = EVENTS[name].course(scene)
    may_lose_records = scene.is_total and remains is not None
    if may_lose_records:
        scene.ledger.excuse_loss(remains)
    for node in random.sample(cluster.nodes, len(cluster.nodes)):
        delay_seconds = random.random() * random.choice([0, 0, 1, 4]) * scene.is_total
        if not node.is_running():
            node.launch()
            time.sleep(delay_seconds)
    # Any step of a repair may be its last.
    if random.random() < 0.25:
        scene.pause(0.05, 0.5, 2)
        random.choice(scene.victims).kill()
    operator.bring_back(may_lose_records)
    note(f"           {name}: {scene.ledger.verify()}; commands: {operator.commands}")
    if scene.keys:
        scene.keys.verify()
    if scene.load:
        scene.load.fetch_offsets()
        scene.load.work()


def play(names: list[str], seed: int, load_type: type[Load]) -> None:
    """At most the last event may lose records."""
    courses = [EVENTS[name].course for name in names]
    with ReplicatedCluster(MIN_ISR | SHORT_TIMEOUTS | EAGER_CLEANER | QUEUE_SETTINGS) as cluster, ExitStack() as clients:
        for node in cluster.nodes if crash in courses else []:
            power.give_ext4_disk(node)
        cluster.start()
        load = clients.enter_context(load_type(cluster)) if all(EVENTS[name].allows_load for name in names) else None
        ledger = clients.enter_context(Ledger(cluster))
        keys = Keys(cluster, DELETE_RETENTION_MS) if stay_away in courses else None
        if load:
            load.work()
            eventually(lambda: check_requests_in_flight(load))
        for name in names:
            random = Random(f"{seed} {name}")
            victims = random.sample(cluster.nodes, 3 if EVENTS[name].is_total else 1)
            happen(name, Scene(cluster, ledger, load, keys, victims, random))
        if load:
            load.audit()
        cluster.check_no_panic()


def check_requests_in_flight(load: Load) -> None:
    """While a follower hangs, its leader must get several batches for one partition from each writer that may pipeline."""
    cluster, counts = load.cluster, Counter()
    leader = cluster.leader_of(TOPIC)
    follower = cluster.others(leader)[0]
    try:
        with load.hurrying():
            follower.pause()
            time.sleep(0.6)
        for topic in (TOPIC, KEPT):
            appended = b"".join(path.read_bytes() for path in segments(leader, f"{topic}-0"))
            committed = ask.log_end(leader, topic, 0)
            expect(committed.error_code, 0, f"ListOffsets of {topic}-0 on {leader}")
            for batch in batches(appended):
                if int.from_bytes(batch[:8], "big") >= committed.offset:
                    counts.update(writer.decode() for writer in set(re.findall(WRITER_NAMES, batch)))
    finally:
        follower.resume()
        cluster.wait_until_whole()
    expect([writer for writer in PIPELINING_WRITERS if counts[writer] < 2], [], "writers without several requests in flight")
    note(f"           requests in flight for one partition: {dict(counts)}")


def check_plants() -> None:
    """DeleteRecords takes acknowledged records from all replicas, which the ledger must notice however they are kept."""

    def expect_complaint(words: str) -> None:
        failure = failure_of(ledger.verify) or "it passes"
        assert words in failure, f"the ledger does not complain of {words}: {failure}"

    with ReplicatedCluster(MIN_ISR) as cluster, Ledger(cluster.start()) as ledger:
        ledger.verify()
        ledger.excuse_loss(Remains.SERVED)
        first = segments(cluster.nodes[0], f"{KEPT}-0")[0]
        content, deletion = first.read_bytes(), [{"name": KEPT, "partitions": [{"partition_index": 0, "offset": 10}]}]

        def delete() -> None:
            call(cluster.leader_of(KEPT).external, "DeleteRecords", 2, topics=deletion, timeout_ms=5000)
            expect({ask.fetch(node, KEPT, 0) for node in cluster.nodes}, {OFFSET_OUT_OF_RANGE}, "Fetch of the first record")

        eventually(delete)
        expect_complaint("neither served nor set aside")
        first.with_suffix(".log.planted.cut").write_bytes(content)
        expect_complaint("set aside without need")
        ledger.remains = Remains.SERVED_OR_SET_ASIDE
        expect_complaint("that no warning names")
