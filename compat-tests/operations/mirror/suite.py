"""The suite `mirror`. Its tests mostly wait, so several run side by side."""

import os
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import behaviours
import buckets
import details
import mishaps
import network
import rented
import surroundings
import verdicts
from link import read_committed
from proof import check_records, move

TESTS = {
    "a_kafka_node_is_moved_under_load_and_kills_and_back": partial(move, 1, tool_kills=4, ottla_kills=1, kafka_kills=0),
    "faults/three_kafka_nodes_are_moved_under_100_kills_and_back": partial(move, 3, tool_kills=75, ottla_kills=21, kafka_kills=4),
    **{f"faults/{test.__name__}": test for test in mishaps.ON_THREE_NODES},
    **{f"faults/{name}": test for name, test in details.TESTS.items()},
    **behaviours.TESTS,
    **surroundings.TESTS,
    **buckets.TESTS,
    **rented.TESTS,
}
SELF_CHECKS = {}


@behaviours.between(into=SELF_CHECKS)
def a_record_that_is_deleted_from_the_copy_is_missed(source, target, link):
    link.run("--copy")
    target.delete_before("a", 1)
    verdicts.detects(lambda: check_records(read_committed(link.target, "a"), read_committed(link.source, "a")), "lost records")()
    verdicts.detects(lambda: behaviours.check_equal(source, target, "a"), "the start of a-0")()


@behaviours.between(into=SELF_CHECKS)
def a_wrong_exit_code_is_noticed(source, target, link):
    verdicts.detects(lambda: link.run("--verify"), "1 instead of 0")()
    verdicts.detects(lambda: link.refusal("--copy"), "0 instead of 1")()


network.prepare()
with ThreadPoolExecutor(5) as threads:
    for name, test in verdicts.selection(TESTS, SELF_CHECKS).items():
        threads.submit(verdicts.run, name, test)
# Threads may still wait for clients. The kernel ends those with this process, the first of its namespace.
os._exit(verdicts.exit_code())
