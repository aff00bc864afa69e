"""The suite `replication`. `replicas` has the cluster, `load` the clients, and `history` the checker."""

import os
import random
from functools import partial

import backlog
import damaged
import events
import names
import nemesis
import operators
import planted
import power
import queue_faults
from load import Load
from queues import QueueLoad
from runner import main

# A seed that has found a bug belongs here.
SEEDS = [1, 2]
SECONDS_PER_SEED = 150
CI_EVENTS = [
    ["an older copy put back on one", "a start without the volume on one"],
    ["the documented restore of all"],
    ["a power loss on all"],
]
EVENT_SEED = int(os.environ.get("OTTLA_FAULTS_SEED", SEEDS[0]))
POWER_TEST = "with flush.messages=1, a power loss on all nodes loses nothing"


def torment(seed: int) -> None:
    if seconds := os.environ.get("OTTLA_NEMESIS_SECONDS"):
        nemesis.torment(seed, float(seconds), rounds_min=1)
    else:
        nemesis.torment(seed, SECONDS_PER_SEED, rounds_min=len(nemesis.FAULTS))


def event_tests(all_series: list[list[str]], load_type: type[Load]) -> dict:
    play = partial(events.play, load_type=load_type)
    return {f"the promise holds after {', '.join(series)}": partial(play, series, EVENT_SEED) for series in all_series}


def fault_test(seed: int) -> dict:
    return {f"no anomaly under the faults of seed {seed}": partial(torment, seed)}


def ci_tests() -> dict:
    """Only the random faults have the share group, because it would prolong the events on the disks."""
    tests = {"the checker names each planted anomaly": planted.check_plants} | operators.TESTS
    tests["a paused follower under 200 large producers leaves the leader's memory bounded"] = backlog.pause_follower
    tests |= damaged.TESTS
    tests["nodes find each other again after their names have led to the wrong ones"] = names.mislead
    tests[POWER_TEST] = partial(power.lose_power, Load)
    tests["the ledger notices each planted loss"] = events.check_plants
    tests["the checker notices a planted loss and a planted redelivery in a queue"] = queue_faults.check_plants
    tests |= event_tests(CI_EVENTS, Load)
    return tests | fault_test(SEEDS[0])


def more_tests() -> dict:
    tests = {POWER_TEST: partial(power.lose_power, QueueLoad)}
    for fault, is_paused in {"cut off": False, "paused": True}.items():
        tests[f"a queue's deposed leader that was {fault} hands out no finished record"] = partial(queue_faults.depose_leader, is_paused)
    return tests | fault_test(SEEDS[1]) | event_tests([[name] for name in events.EVENTS], QueueLoad)


def long_tests() -> dict:
    """One round, with the seed that the harness gives."""
    seed = int(os.environ.get("SEED", EVENT_SEED))
    chance = random.Random(seed)
    harmless = [name for name, event in events.EVENTS.items() if event.allows_load]
    chance.shuffle(harmless)
    harmful = chance.choice([name for name in events.EVENTS if name not in harmless])
    play = partial(events.play, load_type=QueueLoad)
    return {
        "the promise holds after a series of the events that lose nothing": partial(play, harmless, seed),
        "the promise holds after one of the other events": partial(play, [harmful], seed),
        "no anomaly under random faults": partial(torment, seed),
    }


TESTS_OF_TIER = {"ci": ci_tests, "all": more_tests, "long": long_tests}
main(TESTS_OF_TIER[os.environ.get("TIER", "ci")](), {}, operators.discard)
