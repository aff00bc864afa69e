"""What moves besides the records, and what the tool says about it beforehand and afterwards."""

from collections.abc import Callable
from functools import partial

import ask
import behaviours
from behaviours import AUTHORIZER, catch_up, wait_until_equal
from link import Link, expect_words, new_producer, write
from runner import PATIENCE_SECONDS, eventually, expect
from wire import call

TESTS: dict[str, Callable[[], None]] = {}
between = partial(behaviours.between, into=TESTS)


@between(AUTHORIZER)
def a_plan_names_what_comes_and_what_does_not_and_changes_nothing(source, target, link):
    source.run("topics --create --topic noisy")
    source.run("acls --add --topic other --allow-principal User:eve")
    source.commit("readers", 1)
    target.seed("b", "x")
    said = link.refusal("--plan", "--exclude=noisy")
    coming, staying = said.split("Will not come:")
    expect_words(coming, "1 topic, with records and settings: a.", "The offsets of 1 group", "readers")
    expect_words(staying, "noisy: --exclude matches", "b: The target already has", "1 ACL. Give --acls", "GB free")
    link.run("--plan", "--exclude=noisy|b")
    expect(target.run("topics --list").split(), ["b"])


@between()
def a_groups_settings_come_along_and_are_verified(source, target, link):
    source.run("configs --alter --group workers --add-config share.isolation.level=read_committed")
    link.run("--cut-over", "--exclude=b")
    expect_words(target.run("configs --describe --group workers"), "share.isolation.level=read_committed")
    expect(link.closed(), {})
    with link.start("--follow", "--topics=b"):
        wait_until_equal(source, target, "b")
    target.run("configs --alter --group workers --add-config share.isolation.level=read_uncommitted")
    expect_words(link.refusal("--verify"), "workers", "share.isolation.level", "Not compared: schemas")


@between()
def a_sample_names_its_groups_or_leaves_them_out(source, target, link):
    source.commit("readers", 3)
    assert "readers" not in link.run("--copy", "--topics=a", "--no-groups")
    expect(target.run("consumer-groups --list").split(), [])
    target.run("topics --delete --topic a")
    expect_words(link.run("--copy", "--topics=a"), "Copied the offsets of 1 group", "readers")
    expect(ask.committed_offsets(target, "readers"), {0: 3})


def run_sink(side, topic: str) -> int:
    """Returns the producer id of its transaction."""
    producer = new_producer(side.bootstrap, "sink")
    producer.begin_transaction()
    write(producer, topic, {"key": "sum"})
    producer.commit_transaction(PATIENCE_SECONDS)
    eventually(lambda: expect(ask.transaction_state(side, "sink"), "CompleteCommit"))
    return producer_id(side)


def producer_id(side) -> int:
    return call(side.external, "DescribeTransactions", 0, transactional_ids=["sink"]).transaction_states[0].producer_id


@between()
def a_transactional_id_is_taken_again_after_a_rehearsal_but_not_by_a_later_wave(source, target, link):
    original = run_sink(source, "a")
    link.run("--cut-over", "--topics=a")
    assert run_sink(target, "a") != original
    target.run("topics --delete --topic a")
    link.run("--cut-over", "--topics=a")
    expect(producer_id(target), original)
    moved = run_sink(target, "a")
    link.run("--cut-over", "--topics=b")
    expect(producer_id(target), moved)


@between()
def a_tool_that_restarts_goes_on_beside_a_taken_name(source, target, link):
    catch_up(source, target)
    for side in source, target:
        side.seed("taken", "x")
    source.seed("a", "3")
    with link.start("--follow") as run:
        run.wait_for("taken: The target already has")
        wait_until_equal(source, target, "a")


@between()
def verify_says_what_a_return_would_lose_and_the_way_back_brings_it(source, target, link):
    link.run("--cut-over")
    target.kit.seed([{"topic": topic, "value": value} for topic in "ab" for value in "xyz"], gaps=True)
    said = link.run("--verify")
    expect_words(said, "The source lacks the target's last 12 offsets, in a, b.")
    assert "lag of 0" not in said
    with Link(link.target, link.source).start("--back") as run:
        run.wait_for("lag 0")
    expect([source.values(topic) for topic in "ab"], [target.values(topic) for topic in "ab"])
    expect_words(link.run("--verify"), "with a lag of 0")
