"""Seeded faults under load. Each round strikes a whole cluster, heals it, and waits until it is whole and serves again.

A seed fixes the faults, the roles that they hit and their lengths. Who has a role at that moment is up to the cluster."""

import sys
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from random import Random

import ask
from load import READERS, TOPIC, Load
from network import run
from nodes import CONTROLLER_PORT, INTERNAL_PORT, cut, start, stop
from queues import QUEUE_SETTINGS, QueueLoad, share_coordinator
from replicas import INTERNAL_TOPICS, MIN_ISR, SHARE_STATE_TOPIC, Broker, ReplicatedCluster, batches
from runner import eventually, note

# Faults of a few seconds must outlast the timeouts, or no leader and no ISR would change.
SHORT_TIMEOUTS = {
    "broker.session.timeout.ms": 3000,
    "broker.heartbeat.interval.ms": 500,
    "replica.lag.time.max.ms": 2000,
    "replica.socket.timeout.ms": 3000,
    "leader.imbalance.check.interval.seconds": 5,
}
# A repair closes the segment. Only that replica would then compact it, and differ from the others.
NO_COMPACTION = {"log.cleaner.min.compaction.lag.ms": 86_400_000}
HOLD_SECONDS = (0.2, 1.5, 4.5, 4.5, 6)
ROLES = ("leader", "follower", "active controller", "group coordinator", "transaction coordinator", "share coordinator")
CLOCKS_TOPIC = "clocks"
# A broker refuses records from more than an hour ahead of its clock.
CLOCK_STEPS_SECONDS = (-3000, -60, 60, 3000)
# No checksum covers these bytes of a batch, its leader epoch, and nothing else tells their value.
LEADER_EPOCH_BYTES = range(12, 16)


@dataclass
class Strike:
    cluster: ReplicatedCluster
    victim: Broker
    # The partition of `TOPIC` that the victim's role refers to.
    partition: int
    random: Random

    @property
    def others(self) -> list[Broker]:
        return self.cluster.others(self.victim)


def kill(strike: Strike) -> Iterator[None]:
    strike.victim.kill()
    yield
    strike.victim.launch()


def terminate(strike: Strike) -> Iterator[None]:
    stop(strike.victim)
    yield
    strike.victim.launch()


def pause(strike: Strike) -> Iterator[None]:
    strike.victim.pause()
    yield
    strike.victim.resume()


def isolate(strike: Strike) -> Iterator[None]:
    cut([strike.victim], strike.others)
    cut(strike.others, [strike.victim])
    yield
    strike.cluster.heal()


def cut_calls_out(strike: Strike) -> Iterator[None]:
    cut([strike.victim], strike.others)
    yield
    strike.cluster.heal()


def cut_calls_in(strike: Strike) -> Iterator[None]:
    cut(strike.others, [strike.victim])
    yield
    strike.cluster.heal()


def cut_port(port: int, strike: Strike) -> Iterator[None]:
    for other in strike.others:
        other.host.ignore_calls_from(strike.victim.host, [port])
        strike.victim.host.ignore_calls_from(other.host, [port])
    yield
    strike.cluster.heal()


def slow_link(strike: Strike) -> Iterator[None]:
    qdisc, rate = [*strike.victim.host.enter, "tc", "qdisc"], strike.random.choice(["16kbit", "64kbit"])
    run(*qdisc, "add", "dev", "eth0", "root", "tbf", "rate", rate, "burst", "2kb", "latency", "1s")
    yield
    run(*qdisc, "delete", "dev", "eth0", "root")


def fill_disk(strike: Strike) -> Iterator[None]:
    strike.victim.may_exit = True
    strike.victim.fill_disk()
    yield
    strike.victim.free_disk()


def set_clock(node: Broker, ahead_seconds: int) -> None:
    draft = node.host.directory / "clock.new"
    draft.write_text(f"{ahead_seconds:+d}\n")
    draft.replace(node.host.directory / "clock")


def give_own_clock(node: Broker) -> None:
    """Only this process sees the steps, and only on its wall clock."""
    set_clock(node, 0)
    node.environment = {
        "LD_PRELOAD": next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")),
        "FAKETIME_TIMESTAMP_FILE": node.host.directory / "clock",
        "FAKETIME_CACHE_DURATION": 1,
        "FAKETIME_DONT_FAKE_MONOTONIC": 1,
        "NO_FAKE_STAT": 1,
    }


def check_clock(node: Broker, ahead_seconds: int) -> None:
    before = time.time()
    (result,) = ask.produce_response(node.external, CLOCKS_TOPIC, node.id - 1).responses[0].partition_responses
    stamped = result.log_append_time_ms / 1000 - ahead_seconds
    assert before - 1 <= stamped <= time.time() + 1, f"the clock of {node} is not {ahead_seconds} s ahead: {result}"


def step_clock(strike: Strike) -> Iterator[None]:
    step = strike.random.choice(CLOCK_STEPS_SECONDS)
    set_clock(strike.victim, step)
    eventually(lambda: check_clock(strike.victim, step))
    yield
    set_clock(strike.victim, 0)


def flip_bit(content: bytes, random: Random) -> bytes:
    parts = list(batches(content))
    index = int(random.random() * len(parts))
    places = [place for place in range(len(parts[index])) if place not in LEADER_EPOCH_BYTES]
    place = places[int(random.random() * len(places))]
    log(f"  byte {place} of the batch at offset {int.from_bytes(parts[index][:8], 'big')}")
    changed = bytearray(content)
    changed[sum(map(len, parts[:index])) + place] ^= 1 << random.randrange(8)
    return changed


def truncate(content: bytes, random: Random) -> bytes:
    return content[: int(random.random() * len(content))]


def damage(change, strike: Strike) -> Iterator[None]:
    """Changes a segment of a node that is down. The end of the round reads every replica, which must mend it."""
    random, victim = strike.random, strike.victim
    topic, is_orderly = random.choice([TOPIC, TOPIC, *INTERNAL_TOPICS, SHARE_STATE_TOPIC]), random.random() < 0.5
    stop(victim) if is_orderly else victim.kill()
    pattern = f"{topic}-{strike.partition if topic == TOPIC else '*'}/*.log"
    segments = [path for path in sorted(victim.data.glob(pattern)) if any(batches(path.read_bytes()))]
    segment = segments[int(random.random() * len(segments))]
    log(f"  {segment} after {'SIGTERM' if is_orderly else 'SIGKILL'}")
    segment.write_bytes(change(segment.read_bytes(), random))
    yield
    victim.launch()


def stop_all(strike: Strike) -> Iterator[None]:
    stop(*strike.cluster.nodes)
    yield
    start(*strike.cluster.nodes)


def kill_all(strike: Strike) -> Iterator[None]:
    strike.cluster.kill()
    yield
    start(*strike.cluster.nodes)


DELAYS = {
    "pause": pause,
    "symmetric cut": isolate,
    "cut of its calls": cut_calls_out,
    "cut of calls to it": cut_calls_in,
    "cut of replication": partial(cut_port, INTERNAL_PORT),
    "cut of the quorum": partial(cut_port, CONTROLLER_PORT),
    "slow link": slow_link,
}
EXITS = {"kill": kill, "SIGTERM": terminate, "full disk": fill_disk}
DAMAGES = {"flipped bit": partial(damage, flip_bit), "truncated file": partial(damage, truncate)}
OUTAGES = {"stop of all": stop_all, "kill of all": kill_all}
FAULTS = DELAYS | EXITS | DAMAGES | OUTAGES | {"clock step": step_clock}


def log(text: str) -> None:
    print(f"{time.strftime('%T')} {text}", file=sys.stderr)


def schedule(random: Random) -> Iterator[list[str]]:
    """Yields the faults of each round. Each pass has every fault, and joins a second one to a third of them."""
    while True:
        for name in random.sample(list(FAULTS), len(FAULTS)):
            # With a minimum ISR of 2, Kafka's rules survive one unclean exit that loses records, but no second beside it.
            partners = DELAYS if name in DAMAGES else DELAYS | EXITS
            is_pair = name not in OUTAGES and random.random() < 1 / 3
            yield [name, random.choice(list(partners))] if is_pair else [name]


def holder_of(role: str, cluster: ReplicatedCluster, partition: int) -> Broker:
    match role:
        case "leader":
            return cluster.leader_of(TOPIC, partition)
        case "follower":
            return cluster.others(cluster.leader_of(TOPIC, partition))[partition % 2]
        case "active controller":
            return cluster.leader()
        case "group coordinator":
            return cluster.coordinator(ask.GROUP, READERS[partition])
        case "share coordinator":
            return share_coordinator(cluster, partition)
    return cluster.coordinator(ask.TRANSACTION, READERS[partition].removesuffix("-reader"))


def recover(cluster: ReplicatedCluster) -> None:
    """Starts a node again that has exited over its full disk."""

    def check() -> None:
        for node in cluster.nodes:
            if node.may_exit and not node.is_running():
                node.launch()
        cluster.check_whole()

    eventually(check)


def play_round(load: Load, names: list[str], random: Random) -> float:
    """Returns the seconds from the healing until all replicas were in sync."""
    cluster, partition, roles = load.cluster, random.randrange(3), random.sample(ROLES, len(names))
    victims = [holder_of(role, cluster, partition) for role in roles]
    if victims[1:] == victims[:1]:
        roles[1], victims[1] = "other node", cluster.others(victims[0])[0]
    with ExitStack() as healing:
        for name, role, victim in zip(names, roles, victims):
            hold_seconds = random.choice(HOLD_SECONDS)
            log(f"{name} for {hold_seconds} s: {victim}, {role} ({partition})")
            strike = Strike(cluster, victim, partition, Random(random.random()))
            with load.hurrying():
                healing.enter_context(contextmanager(FAULTS[name])(strike))
            time.sleep(hold_seconds)
    healed = time.monotonic()
    recover(cluster)
    seconds = time.monotonic() - healed
    log(f"  whole after {seconds:.1f} s")
    if names[0] in DAMAGES:
        cluster.wait_until_replicas_equal(load.topics)
        recover(cluster)
    load.fetch_offsets()
    load.work()
    return seconds


def torment(seed: int, seconds: float, rounds_min: int) -> None:
    """A slow machine takes longer for `rounds_min`, but leaves out none."""
    # libfaketime leaves files there when its process is killed.
    run("mount", "--types=tmpfs", "tmpfs", "/dev/shm")
    with ReplicatedCluster(MIN_ISR | SHORT_TIMEOUTS | NO_COMPACTION | QUEUE_SETTINGS) as cluster:
        for node in cluster.nodes:
            give_own_clock(node)
        cluster.start()
        stamping = {"message.timestamp.type": "LogAppendTime", "min.insync.replicas": 1}
        cluster.create(CLOCKS_TOPIC, [[1], [2], [3]], stamping)
        with QueueLoad(cluster) as load:
            load.work()
            random, deadline = Random(seed), time.monotonic() + seconds
            faults, recoveries = Counter(), []
            rounds = schedule(Random(random.random()))
            while len(recoveries) < rounds_min or time.monotonic() < deadline:
                names = next(rounds)
                recoveries.append((play_round(load, names, random), " and ".join(names)))
                faults.update(names)
            load.audit()
            load.report_counts()
    assert faults, "no fault was injected"
    kinds = ", ".join(f"{count} × {name}" for name, count in faults.most_common())
    note(f"           {faults.total()} faults in {len(recoveries)} rounds: {kinds}")
    recoveries.sort()
    note(f"{recoveries[len(recoveries) // 2][0]:5.1f} s    in sync after a healed fault, median (session timeout 3 s)")
    note(f"{recoveries[-1][0]:5.1f} s    the slowest, after {recoveries[-1][1]}")
