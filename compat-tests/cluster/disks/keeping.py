"""Nothing is deleted on a guess, and nothing that was deleted returns."""

import shutil
import time
from functools import partial
from pathlib import Path

import ask
from injection import injecting
from keys import COMPACTED, EAGER_CLEANER
from ledger import read_committed, segments
from nemesis import give_own_clock, set_clock
from network import run
from nodes import start, stop
from operators import check_safe_to_restart
from remedies import run_ottla
from replicas import MIN_ISR, Broker, log_start
from rig import EAGER_RETENTION, Rig, add_disk, elect_uncleanly, served, write
from runner import eventually, expect

IDLE_CLEANER = {"log.cleaner.backoff.ms": 3_600_000}
CUT_RECORDS = "__ottla_cut_records"


def check_kept(node: Broker, pattern: str, value: bytes) -> None:
    files = [path for path in node.disk.glob(f"{pattern}/**/*") if path.is_file()]
    assert any(value in path.read_bytes() for path in files), f"no file below {node.disk / pattern} has {value}"


def roll(node: Broker, topic: str) -> None:
    """Begins a new segment of a topic that is `COMPACTED`."""
    time.sleep(COMPACTED["segment.ms"] / 1000 + 0.1)
    write(node, topic, *["churn"] * 200, keys=["churn"] * 200)


def has_shrunk(path: Path, size: int) -> bool:
    return not path.exists() or path.stat().st_size < size


def fail_stat_in_compaction() -> None:
    """The pass may fail or the broker may stop, but it must not take the error for the absence of a file."""
    with Rig(1, EAGER_CLEANER) as cluster:
        topic, node = cluster.start().create("compacted", [[1]], COMPACTED | {"flush.messages": 1}), cluster.node(1)
        keys = [f"<key {number}>" for number in range(100)]
        write(node, topic, *["precious"] * 200, keys=keys * 2)
        first = segments(node, f"{topic}-0")[0]
        size = first.stat().st_size
        with injecting("%%stat,/access", "error=EIO:when=1", {node: [Path(f"{first}.cleaned")]}):
            time.sleep(COMPACTED["segment.ms"] / 1000 + 0.1)
            # The broker may stop before it would answer.
            write(node, topic, "rolls the segment", keys=["other"], acks=0)
            eventually(lambda: expect(has_shrunk(first, size) or "Input/output error" in node.output(), True, "the cleaner has run"))
        node.process.terminate()
        eventually(lambda: expect(node.is_running(), False, f"{node} is running"))
        start(node)
        content = served(node, topic)
        expect(sum(key.encode() not in content for key in keys), 0, "the number of flushed keys that are lost")


def restart_after_refetch() -> None:
    """The new copy comes from a leader that has not compacted. If it counted as compacted, only the tombstone would go."""
    with Rig(2, IDLE_CLEANER, is_split=True) as cluster:
        leader, victim = cluster.nodes
        victim.settings |= EAGER_CLEANER
        topic = cluster.start().create("compacted", [[1, 2]], COMPACTED | {"delete.retention.ms": 500})
        write(leader, topic, "to be erased", None, keys=["customer"] * 2)
        roll(leader, topic)
        eventually(lambda: expect(b"to be erased" in served(leader, topic, replica=victim), False, "the value is there"))
        eventually(lambda: expect(topic in (victim.data / "cleaner-offset-checkpoint").read_text(), True, "the pass is recorded"))
        stop(victim)
        segments(victim, f"{topic}-0")[0].unlink()
        victim.settings |= IDLE_CLEANER
        start(victim)
        cluster.wait_until_whole()
        cluster.wait_until_replicas_equal([topic])
        stop(victim)
        victim.settings |= EAGER_CLEANER
        start(victim)
        cluster.wait_until_whole()

        def compact() -> bytes:
            roll(leader, topic)
            content = served(leader, topic, replica=victim)
            assert content.count(b"customer") < 2, f"{victim} keeps both the value and its tombstone"
            return content

        assert b"to be erased" not in eventually(compact), "the tombstone is gone, and the deleted value is served"


def advance_follower_clock() -> None:
    """The clock is eight days ahead, and retention is seven. A topic that the follower leads shows when its retention has run."""
    # libfaketime leaves files there when its process is killed.
    run("mount", "--types=tmpfs", "tmpfs", "/dev/shm")
    with Rig(3, MIN_ISR | EAGER_RETENTION, is_split=True) as cluster:
        leader, victim, _ = cluster.nodes
        give_own_clock(victim)
        topic, witness = cluster.start().create("kept", [[1, 2, 3]], {"segment.ms": 1000}), cluster.create("witness", [[2]])
        write(leader, topic, *["precious"] * 10)
        eventually(lambda: list(read_committed(victim, topic, 0, 10)))
        set_clock(victim, 8 * 86_400)
        for passes in (1, 2, 3):
            write(victim, witness, "expired")
            eventually(lambda passes=passes: expect(log_start(victim, witness, 0) >= passes, True, "retention has run"))
        set_clock(victim, 0)
        # The node reads its clock's file only now and then, and must not lead with the wrong time.
        stop(victim)
        start(victim)
        cluster.wait_until_whole()
        stop(leader)
        start(leader)
        cluster.wait_until_whole()
        write(victim, topic, "later")
        for node in cluster.nodes:
            expect(served(victim, topic, replica=node).count(b"precious"), 10, f"the number of young records on {node}")


def drain_after_cut() -> None:
    with Rig(3, is_split=True) as cluster:
        victim, other, _ = cluster.start().nodes
        topic = cluster.create("cut", [[1, 2]])
        write(victim, topic, "first")
        stop(other)
        write(victim, topic, "only copy")
        stop(victim)
        start(other)
        elect_uncleanly(other, topic)
        write(other, topic, "later")
        start(victim)
        cluster.wait_until_whole()
        eventually(lambda: check_kept(victim, "data", b"only copy"))
        outcome = run_ottla(other, "tools", "rebalance", "--bootstrap-server", cluster.bootstrap(), "--execute", "--drain", victim.id)
        expect(outcome.returncode, 0, f"the exit code of rebalance after {outcome.stderr}")
        eventually(lambda: expect(list(victim.data.glob(f"{topic}-0*")), [], "the logs of the drained broker"))
        check_kept(victim, f"data/{CUT_RECORDS}", b"only copy")


def lose_sole_replica() -> None:
    """Only the operator's election gives the records up, although the topic allows unclean ones."""
    with Rig(3) as cluster:
        topic, victim = cluster.start().create("sole", [[3], [1]], {"unclean.leader.election.enable": "true"}), cluster.node(3)
        write(victim, topic, "old record")
        write(victim, topic, "untouched", partition=1)
        victim.kill()
        old_disk = shutil.move(victim.data, victim.host.directory / "old-disk")
        start(victim)
        expect(eventually(lambda: ask.partitions(victim, topic))[0].leader_id, -1, "the leader before the election")
        elect_uncleanly(victim, topic)
        expect(served(victim, topic), b"", "the records after the election")
        write(victim, topic, "new record")
        for node in cluster.nodes:
            eventually(partial(check_safe_to_restart, node))
        before = served(victim, topic)
        stop(victim)
        shutil.copytree(old_disk, add_disk(victim), dirs_exist_ok=True)
        start(victim)
        cluster.wait_until_whole()
        expect(served(victim, topic), before, "the records after the old disk has returned")
        eventually(lambda: check_kept(victim, f"*/{CUT_RECORDS}", b"old record"))
        assert b"untouched" in served(cluster.node(1), topic, 1), "the other partition has lost its record"


TESTS = {
    "a failed stat during compaction loses no key": fail_stat_in_compaction,
    "a replica that was fetched again and restarted serves no deleted key": restart_after_refetch,
    "a follower's wrong clock deletes nothing that its leader keeps": advance_follower_clock,
    "committed records that were cut outlive a drain": drain_after_cut,
    "a lost sole replica comes back empty, and its old disk's records are set aside": lose_sole_replica,
}
