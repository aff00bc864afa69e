"""Lag, resets, and why a consumer gets nothing."""

import itertools
import time

from broker import OWN_PAGE, PATIENCE_SECONDS, basic, equal, eventually
from confluent_kafka import ShareConsumer, TopicPartition
from setups import WITH_LOGINS, test

NEW_PROTOCOL = {"group_protocol": "consumer"}


def hours_ago(hours):
    return int((time.time() - hours * 3600) * 1000)


@test("--topic=t", ci="one")
def a_marker_is_no_lag(broker, tab):
    broker.begin("billing", "t", "a", "b").commit_transaction(PATIENCE_SECONDS)
    tab.finds("records?topic=t&markers=on", "commit", within="#records")
    broker.commit("g", "t", 2)
    tab.finds("group?id=g", "Lag in records 0 ", "The group is at the end of all its partitions.", "The group has no members.")
    equal([tab.column(name) for name in ("Offset", "End", "Lag")], [["2"], ["3"], ["0"]])
    for path, heading in ("groups", "Lag"), ("consumers?topic=t", "Lag"), ("", "Worst lag"):
        eventually(lambda path=path, heading=heading: tab.open(path).column(heading) == ["0"])
    broker.write("t", "c", timestamp=hours_ago(5))
    tab.finds("group?id=g", "Lag in records 1 ").lacks("5 h", within="#group-facts")
    broker.begin("billing", "t", "d", "e").abort_transaction(PATIENCE_SECONDS)
    tab.finds("group?id=g", "Lag in records 1 ", " 2 7 1 ")


@test("--topic=t", ci="three-login")
def offsets_are_reset_after_a_preview_once_the_members_have_left(broker, tab):
    broker.write("t", *"abc", timestamp=hours_ago(3))
    broker.write("t", *"defghij")
    broker.commit("g", "t", 8)
    member = broker.consumer("g", client_id="worker", enable_auto_commit=False)
    member.subscribe(["t"])
    assert member.poll(PATIENCE_SECONDS)
    tab.finds("groups", "g Stable").follow("g").follow("Reset offsets").has("These members must stop first: …worker")
    equal(tab.page.locator("#reset").count(), 0)
    member.close()
    an_hour_ago = time.strftime("%Y-%m-%d %H:%M", time.gmtime(hours_ago(1) / 1000))
    for to, value, offset in ("latest", "", 10), ("earliest", "", 0), ("time", an_hour_ago, 3), ("offset", "9", 9), ("shift", "-2", 6):
        tab.fill(to=to, value=value).shows(f"t 0 0 10 8 {offset} ", within="#preview")
    equal(broker.committed("g", "t"), 8)
    tab.submit("Reset offsets").has("The offsets of 1 partition are reset.")
    equal(broker.committed("g", "t"), 6)


@test("--topic=t", ci="one")
def a_member_without_a_partition_and_the_rebalances_are_explained(broker, tab):
    for group, settings in ("old", {}), ("new", NEW_PROTOCOL):
        broker.join(group, "t", client_id="first", **settings)
        tab.finds(f"group?id={group}", "Stable")
        broker.join(group, "t", client_id="second", **settings)
        tab.finds(f"group?id={group}", "No partition is assigned to …, so it gets nothing.", "2 members for 1 partition")
        tab.has("joined…second…joined…first", within="#rebalances")


@test("--topic=t", ci="one")
def a_wrong_subscription_and_a_late_start_are_explained(broker, tab):
    broker.write("t", "early")
    broker.join("typo", "t", "odrers", **NEW_PROTOCOL)
    broker.join("pattern", "^order.*", **NEW_PROTOCOL)
    broker.join("late", "t", auto_offset_reset="latest")
    tab.finds("group?id=typo", "odrers…which does not exist.").finds("group?id=pattern", "The pattern …order… matches no topic.")
    tab.finds("group?id=late", "It has committed no offset for partition 0", "auto.offset.reset")


@test("--topic=t", ci="one")
def the_transaction_that_holds_a_group_back_is_named(broker, tab):
    producer, messages = broker.begin("billing", "t", "pending"), broker.join("g", "t")
    tab.finds("group?id=g", "The open transaction …billing… holds back read_committed consumers in partition 0")
    tab.follow("Transactions").has("billing open…t partition 0, from offset 0").lacks("Abort", "Hanging")
    producer.commit_transaction(PATIENCE_SECONDS)
    eventually(lambda: messages)
    tab.finds("group?id=g", "The group is at the end").lacks("holds back")


@test("--topic=t:1:retention.ms=36000000", ci="one")
def retention_is_announced_and_its_loss_named(broker, tab):
    broker.write("t", *"abcde", timestamp=hours_ago(4))
    broker.commit("g", "t", 2)
    tab.finds("group?id=g", "Retention can delete unread records of … in 6 h.", "retention.ms", "Lag in time 4 h")
    broker.call("test/advance", ms=7 * 3_600_000)
    tab.finds("", "are already lost: up to 3 were deleted", "Its offset 2 is out of range")
    broker.join("g", "t")
    tab.finds("client?id=consumer", "Offset 2 was out of range…began at offset 5")
    broker.commit("ahead", "t", 2**53 + 1)
    tab.finds("group?id=ahead", f"it has committed {2**53 + 1}, but partition 0 ends at 5.")


@test("--topic=t", "--set=group.min.session.timeout.ms=1", ci="one")
def a_member_that_polls_too_rarely_is_named(broker, tab):
    broker.write("t", *"abc")
    broker.commit("sleeper", "t", 1)
    for name in "sleeper", "newcomer":
        member = broker.consumer(name, client_id=name, session_timeout_ms=3000, max_poll_interval_ms=3000, enable_auto_commit=False)
        member.subscribe(["t"])
        assert member.poll(PATIENCE_SECONDS)
    for name in "sleeper", "newcomer":
        tab.finds("", f"{name}…did not poll within its max.poll.interval.ms of 3 s.")


@test("--topic=t:2", on="one")
def partitions_without_a_commit_do_not_hide_a_slow_group(broker, tab):
    broker.write("t", *"a" * 500, partition=0)
    producer = broker.producer()
    broker.repeat(lambda: producer.produce("t", "x", partition=1), 0.1)
    member = broker.consumer("g", enable_auto_commit=False)
    member.subscribe(["t"])
    assert member.poll(PATIENCE_SECONDS)
    offsets = itertools.count(1)
    broker.repeat(lambda: member.commit(offsets=[TopicPartition("t", 0, next(offsets))], asynchronous=False), 1)
    tab.finds("", "It is too slow…has grown to at least…start more members").lacks("spread")


@test("--topic=t")
def a_member_whose_heartbeats_stop_is_named(broker, tab):
    for name in "cut-off", "survivor":
        broker.join("g", "t", client_id=name, session_timeout_ms=6000 if name == "cut-off" else 60_000)
    tab.finds("group?id=g", "Stable", "Members 2")
    broker.call("test/faults", match={"client_id": "cut-off"}, disconnect=True, count="forever")
    tab.finds("group?id=g", "cut-off…was thrown out…because its heartbeats had stopped.")
    broker.call("test/faults/clear")


@test("--topic=t", on="one three-login")
def a_group_that_falls_behind_is_too_slow(broker, tab):
    producer = broker.producer()
    broker.repeat(lambda: producer.produce("t", "x"), 0.02)
    broker.join("g", "t", pause_seconds=0.5)
    tab.finds("", "It is too slow for …: its lag has grown to")
    tab.follow("Show", within="li:has-text('too slow')").shows("Lag in records …0 …0 0 … ago now", within="#lag-chart")


@test("--topic=t", on="one")
def a_stuck_member_stalls_its_group_and_its_rebalance(broker, tab):
    broker.write("t", *"abc")
    for group in "stalled", "blocked":
        member = broker.consumer(group, enable_auto_commit=False)
        member.subscribe(["t"], on_revoke=lambda *_: None)
        member.commit(member.poll(PATIENCE_SECONDS), asynchronous=False)
    broker.join("blocked", "t")
    broker.join_streams_group("sourceless", "missing", "app")
    tab.page.wait_for_timeout(60_000)
    tab.finds("", "stalled…It has committed nothing for", "blocked…It has been rebalancing for", "sourceless…No member gets a task")
    member.close()


@test("--topic=t", "--set=group.share.min.heartbeat.interval.ms=500", "--set=group.share.heartbeat.interval.ms=500", on="one three-login")
def groups_of_all_types_are_deleted_once_confirmed_and_empty(broker, tab):
    def is_success(response):
        return not response.error_code

    members = {"classic": broker.consumer("classic"), "consumer": broker.consumer("consumer", **NEW_PROTOCOL)}
    members["share"] = ShareConsumer(broker.settings(group_id="share"))
    producer = broker.producer()
    broker.repeat(lambda: producer.produce("t", "x"), 0.2)
    for name, member in members.items():
        member.subscribe(["t"])
        eventually(lambda member=member: member.poll(1))
        tab.finds(f"group?id={name}", "Its members must stop first.")
        refusal = broker.request("POST", f"delete-group?id={name}", OWN_PAGE | basic("admin"), f"confirmation={name}")
        assert "NON_EMPTY_GROUP" in refusal.text, refusal.text
        member.close()
    join = {"process_id": "app", "rebalance_timeout_ms": 60_000, "active_tasks": [], "standby_tasks": [], "warmup_tasks": []}
    join["topology"] = {"subtopologies": [{"subtopology_id": "0", "source_topics": ["t"]}]}
    for fields in join, {"member_epoch": -1}:
        broker.send("StreamsGroupHeartbeat", 0, is_success, group_id="streams", member_id="app", **fields)
    for name in *members, "streams":
        tab.finds(f"group?id={name}", f"Kind {name}", "Type its id")
        tab.fill(confirmation="other").is_refused("Delete the group", "Nothing was deleted.")
        tab.fill(confirmation=name).submit("Delete the group").has(f"The group …{name}… is deleted.")
        tab.open(f"group?id={name}", 404)


@test("--topic=t", "--topic=salaries", on=WITH_LOGINS)
def a_user_sees_no_members_and_no_retention_that_the_apis_refuse(broker, tab):
    broker.allow("ann", "Describe", "--group", "team", "--group", "queue", "--group", "app", "--group", "idle", "--topic", "t", "--cluster")
    broker.write("t", "x")
    broker.commit("idle", "t", 0)
    broker.join("team", "salaries", client_id="payroll", **NEW_PROTOCOL)
    broker.join_share_group("queue", "salaries", client_id="payroll")
    broker.join_streams_group("app", "salaries", "payroll")
    for group in "team", "queue", "app":
        tab.finds(f"group?id={group}", "payroll")
    tab.finds("group?id=idle", "in 7 days").log_in("ann")
    for group in "team", "queue", "app":
        tab.finds(f"group?id={group}", "and so are the members").lacks("payroll", "no members")
        tab.open(f"reset-offsets?id={group}").has("must stop first").lacks("payroll", "127.0.0.1")
    equal(tab.open("groups").column("Members"), ["–", "0", "–", "–"])
    tab.open("group?id=idle").has("Lag in records 1 ").lacks("7 days", "Delete")
    equal(broker.request("POST", "delete-group?id=idle", OWN_PAGE | basic("ann"), "confirmation=idle").status, 403)


@test("--topic=t", "--set=share.coordinator.state.topic.replication.factor=3", on="one")
def a_queue_whose_members_get_no_partition_is_named(broker, tab):
    broker.write("t", "x")
    broker.join_share_group("queue", "t")
    tab.finds("", "No member has a partition", "share.coordinator.state.topic.replication.factor")
