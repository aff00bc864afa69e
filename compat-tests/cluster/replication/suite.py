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
CI_SECONDS, LONG_SECONDS, LONG_SEEDS = 300, 3600, 12
CI_EVENTS = [
    ["an older copy put back on one", "a start without the volume on one"],
    ["the documented restore of all"],
    ["a power loss on all"],
]
# Each round takes eight clusters, and the network has addresses for 84.
LONG_EVENT_ROUNDS = 3
TIER = os.environ.get("TIER", "ci")
# The random faults last a fixed time, so they always have the share group. It would prolong the events on the disks.
DISK_LOAD = Load if TIER == "ci" else QueueLoad


def nemesis_tests() -> dict:
    seeds, seconds = SEEDS, CI_SECONDS
    if TIER == "long":
        seeds, seconds = random.sample(range(1 << 32), LONG_SEEDS), LONG_SECONDS
    if seed := os.environ.get("OTTLA_FAULTS_SEED"):
        seeds, seconds = [int(seed)], seconds / len(seeds)
    rounds_min = len(nemesis.FAULTS)
    if chosen := os.environ.get("OTTLA_NEMESIS_SECONDS"):
        seconds, rounds_min = float(chosen), 1
    torment = partial(nemesis.torment, seconds=seconds / len(seeds), rounds_min=rounds_min)
    return {f"no anomaly under the faults of seed {seed}": partial(torment, seed) for seed in seeds}


def event_tests() -> dict:
    chosen = os.environ.get("OTTLA_FAULTS_SEED")
    seed = int(chosen or SEEDS[0])
    runs = [(series, seed) for series in (CI_EVENTS if TIER == "ci" else [[name] for name in events.EVENTS])]
    if TIER == "long":
        seeds = [seed] if chosen else random.sample(range(1 << 32), LONG_EVENT_ROUNDS)
        harmless = [name for name, event in events.EVENTS.items() if event.allows_load]
        for seed in seeds:
            runs.append((random.Random(seed).sample(harmless, len(harmless)), seed))
            runs.extend(([name], seed) for name in events.EVENTS if name not in harmless)
    play = partial(events.play, load_type=DISK_LOAD)
    return {f"the promise holds after {', '.join(series)} (seed {seed})": partial(play, series, seed) for series, seed in runs}


tests = {"the checker names each planted anomaly": planted.check_plants} | operators.TESTS
tests["a paused follower under 200 large producers leaves the leader's memory bounded"] = backlog.pause_follower
tests |= damaged.TESTS
tests["nodes find each other again after their names have led to the wrong ones"] = names.mislead
tests["with flush.messages=1, a power loss on all nodes loses nothing"] = partial(power.lose_power, DISK_LOAD)
tests["the ledger notices each planted loss"] = events.check_plants
tests["the checker notices a planted loss and a planted redelivery in a queue"] = queue_faults.check_plants
if TIER != "ci":
    for fault, is_paused in {"cut off": False, "paused": True}.items():
        tests[f"a queue's deposed leader that was {fault} hands out no finished record"] = partial(queue_faults.depose_leader, is_paused)

main(tests | event_tests() | nemesis_tests(), {}, operators.discard)
