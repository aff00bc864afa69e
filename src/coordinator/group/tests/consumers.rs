//! Consumer groups (KIP-848): joining, the steps between two assignments, leaving, static and
//! classic members, conversion, what a new coordinator knows.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::super::consumer::*;
use super::super::*;
use super::bench::*;
use super::cluster::topic_records;
use super::transactions::in_transaction;
use crate::common::TopicId;
use crate::machine::Position;
use crate::metadata::Image;

const FIRST_TOPIC: u128 = 1;

fn topic_id(n: u128) -> TopicId {
    TopicId(uuid::Uuid::from_u128(n))
}

/// Topics `t1`, `t2`, … with so many partitions.
pub fn image_with_topics(partitions: &[i32]) -> Arc<Image> {
    let mut image = Image::default();
    for (n, count) in (FIRST_TOPIC..).zip(partitions) {
        for record in topic_records(&format!("t{n}"), n, &vec![1; *count as usize]) {
            let at = Position(image.end_offset);
            image.apply(&record, at);
        }
    }
    Arc::new(image)
}

pub fn fixture_with_topics(partitions: &[i32]) -> GroupFixture {
    let mut bench = GroupFixture::with_config(GroupConfig {
        consumer_assignment_interval_ms: 0,
        ..default_config()
    });
    bench.image = image_with_topics(partitions);
    bench
}

/// The first heartbeat of a member that reads `topics`.
pub fn first_heartbeat(id: &str, topics: &[&str]) -> ConsumerHeartbeatParams {
    ConsumerHeartbeatParams {
        group_id: "g".into(),
        member_id: id.into(),
        member_epoch: 0,
        instance_id: None,
        rack_id: None,
        rebalance_timeout_ms: 60_000,
        topics: Some(topics.iter().map(|name| (*name).into()).collect()),
        regex: None,
        assignor: None,
        owned: Some(Assignment::new()),
        client_id: "c".into(),
        client_host: "/127.0.0.1".into(),
        requires_member_id: true,
    }
}

/// A heartbeat that says nothing new.
pub fn heartbeat(id: &str, epoch: i32) -> ConsumerHeartbeatParams {
    ConsumerHeartbeatParams {
        member_epoch: epoch,
        rebalance_timeout_ms: -1,
        topics: None,
        owned: None,
        ..first_heartbeat(id, &[])
    }
}

fn heartbeat_owning(id: &str, epoch: i32, owned: &[(u128, &[i32])]) -> ConsumerHeartbeatParams {
    let topic = |(n, partitions): &(u128, &[i32])| {
        (topic_id(*n), partitions.iter().copied().collect::<BTreeSet<i32>>())
    };
    ConsumerHeartbeatParams {
        owned: Some(owned.iter().map(topic).collect()),
        ..heartbeat(id, epoch)
    }
}

fn format_assignment(assignment: &Assignment) -> String {
    let topic = |(id, partitions): (&TopicId, &BTreeSet<i32>)| {
        let partitions: Vec<String> = partitions.iter().map(ToString::to_string).collect();
        format!("t{}:{}", id.0.as_u128(), partitions.join(","))
    };
    assignment.iter().map(topic).collect::<Vec<_>>().join(" ")
}

/// Epoch and assignment in a word, or the refusal.
pub fn send(bench: &mut GroupFixture, ask: ConsumerHeartbeatParams) -> String {
    match bench.call(GroupRequest::ConsumerHeartbeat(ask)) {
        GroupAnswer::ConsumerHeartbeat(Ok(told)) => match &told.assignment {
            Some(assignment) => {
                format!("{} [{}]", told.member_epoch, format_assignment(assignment))
            }
            None => told.member_epoch.to_string(),
        },
        other => summarize(&other),
    }
}

fn describe(bench: &mut GroupFixture) -> ConsumerGroupDescription {
    match bench.call(GroupRequest::DescribeConsumer("g".into())) {
        GroupAnswer::DescribeConsumer(Ok(group)) => group,
        other => panic!("{other:?}"),
    }
}

#[test]
fn partitions_are_reassigned_only_after_they_are_revoked() {
    let mut bench = fixture_with_topics(&[4]);
    assert_eq!(send(&mut bench, first_heartbeat("a", &["t1"])), "2 [t1:0,1,2,3]");
    assert_eq!(send(&mut bench, first_heartbeat("b", &["t1"])), "3 []", "a still has all");
    assert_eq!(describe(&mut bench).state, "Reconciling");
    assert_eq!(send(&mut bench, heartbeat("a", 2)), "2 [t1:0,1]", "it is to give 2 and 3 back");
    assert_eq!(send(&mut bench, heartbeat("b", 3)), "3", "a has not given them back");
    assert_eq!(send(&mut bench, heartbeat_owning("a", 2, &[(1, &[0, 1])])), "3");
    assert_eq!(send(&mut bench, heartbeat("b", 3)), "3 [t1:2,3]");
    assert_eq!(describe(&mut bench).state, "Stable");
    let before = bench.log.len();
    assert_eq!(send(&mut bench, heartbeat("a", 3)), "3");
    assert_eq!(bench.log.len(), before, "a quiet group writes nothing");
}

#[test]
fn member_is_fenced_after_revocation_or_session_timeout() {
    let mut bench = fixture_with_topics(&[2]);
    send(&mut bench, first_heartbeat("a", &["t1"]));
    send(&mut bench, first_heartbeat("b", &["t1"]));
    assert_eq!(send(&mut bench, heartbeat("a", 2)), "2 [t1:0]");
    for _ in 0..3 {
        bench.advance_ms(19_000);
        assert_eq!(send(&mut bench, heartbeat("a", 2)), "2", "still alive, still has both");
        send(&mut bench, heartbeat("b", 3));
    }
    bench.advance_ms(4_000);
    assert_eq!(send(&mut bench, heartbeat("a", 2)), "unknown member", "after 60 s");
    assert_eq!(send(&mut bench, heartbeat("b", 3)), "4 [t1:0,1]");
    bench.advance_ms(45_000);
    assert_eq!(send(&mut bench, heartbeat("b", 4)), "unknown member", "after 45 s of silence");
    assert_eq!(describe(&mut bench).state, "Empty");
}

#[test]
fn heartbeat_with_a_wrong_member_epoch_is_fenced() {
    let mut bench = fixture_with_topics(&[2]);
    send(&mut bench, first_heartbeat("a", &["t1"]));
    send(&mut bench, first_heartbeat("b", &["t1"]));
    send(&mut bench, heartbeat("a", 2));
    assert_eq!(send(&mut bench, heartbeat_owning("a", 2, &[(1, &[0])])), "3");
    #[rustfmt::skip]
    let table = [
        (heartbeat("a", 4),                  "fenced epoch"),
        (heartbeat("a", 2),                  "fenced epoch"),
        (heartbeat_owning("a", 2, &[(1, &[0, 1])]),  "fenced epoch"),
        (heartbeat_owning("a", 2, &[(1, &[0])]),     "3"), // the answer was lost
        (heartbeat("nobody", 3),             "unknown member"),
        (heartbeat("a", -1),                 "-1"),
        (heartbeat("a", 3),                  "unknown member"),
    ];
    for (ask, expected) in table {
        let shown = format!("{ask:?}");
        assert_eq!(send(&mut bench, ask), expected, "{shown}");
    }
    let other = ConsumerHeartbeatParams { group_id: "h".into(), ..heartbeat("a", 1) };
    assert_eq!(send(&mut bench, other), "no group");
}

#[test]
fn topic_changes_take_effect_at_the_next_heartbeat() {
    let mut bench = fixture_with_topics(&[1, 1]);
    assert_eq!(send(&mut bench, first_heartbeat("a", &["t1", "t2", "t3"])), "2 [t1:0 t2:0]");
    bench.image = image_with_topics(&[2, 1, 1]);
    assert_eq!(send(&mut bench, heartbeat("a", 2)), "3 [t1:0,1 t2:0 t3:0]");
    bench.image = image_with_topics(&[2]);
    assert_eq!(send(&mut bench, heartbeat("a", 3)), "3 [t1:0,1]", "to be given back first");
    assert_eq!(send(&mut bench, heartbeat_owning("a", 3, &[(1, &[0, 1])])), "4");
}

#[test]
fn unsubscribed_topics_are_revoked_immediately() {
    let mut bench = fixture_with_topics(&[2, 2]);
    send(&mut bench, first_heartbeat("a", &["t1", "t2"]));
    let fewer = ConsumerHeartbeatParams { topics: Some(vec!["t1".into()]), ..heartbeat("a", 2) };
    assert_eq!(send(&mut bench, fewer), "2 [t1:0,1]");
    assert_eq!(send(&mut bench, heartbeat_owning("a", 2, &[(1, &[0, 1])])), "3");
}

#[test]
fn target_assignment_is_computed_at_most_once_per_interval() {
    let mut bench = fixture_with_topics(&[2]);
    bench.config.consumer_assignment_interval_ms = 1_000;
    assert_eq!(send(&mut bench, first_heartbeat("a", &["t1"])), "2 [t1:0,1]");
    assert_eq!(
        send(&mut bench, first_heartbeat("b", &["t1"])),
        "2 []",
        "too early for another one"
    );
    assert_eq!(describe(&mut bench).state, "Assigning");
    assert_eq!(send(&mut bench, heartbeat("a", 2)), "2");
    bench.advance_ms(1_000);
    assert_eq!(send(&mut bench, heartbeat("a", 2)), "2 [t1:0]");
    assert_eq!(send(&mut bench, heartbeat("b", 2)), "3");
}

#[test]
fn group_uses_the_assignor_that_most_members_request() {
    let mut bench = fixture_with_topics(&[2, 2]);
    let asks = |id: &str, assignor: &str| ConsumerHeartbeatParams {
        assignor: Some(assignor.into()),
        ..first_heartbeat(id, &["t1", "t2"])
    };
    send(&mut bench, asks("a", "range"));
    assert_eq!(&*describe(&mut bench).assignor, "range");
    send(&mut bench, heartbeat("a", 2));
    send(&mut bench, first_heartbeat("b", &["t1", "t2"]));
    let targets: Vec<String> = bench
        .machine
        .consumer_group("g")
        .unwrap()
        .targets
        .values()
        .map(|t| format_assignment(t))
        .collect();
    assert_eq!(targets, ["t1:0 t2:0", "t1:1 t2:1"]);
    let checked = |ask: &ConsumerHeartbeatParams| {
        validate_heartbeat(ask, &default_config()).map_err(|fault| fault.to_string())
    };
    assert_eq!(
        checked(&asks("a", "sticky")).unwrap_err(),
        "ServerAssignor sticky is not supported. Supported assignors: uniform, range."
    );
}

#[test]
fn invalid_heartbeats_are_rejected_with_the_kafka_messages() {
    let join = || first_heartbeat("a", &["t1"]);
    #[rustfmt::skip]
    let table = [
        (ConsumerHeartbeatParams { member_id: "".into(), ..join() },                 "MemberId can't be empty."),
        (ConsumerHeartbeatParams { group_id: " ".into(), ..join() },                 "GroupId can't be empty."),
        (ConsumerHeartbeatParams { instance_id: Some("".into()), ..join() },         "InstanceId can't be empty."),
        (ConsumerHeartbeatParams { rack_id: Some("".into()), ..join() },             "RackId can't be empty."),
        (ConsumerHeartbeatParams { rebalance_timeout_ms: -1, ..join() },             "RebalanceTimeoutMs must be provided in first request."),
        (ConsumerHeartbeatParams { owned: None, ..join() },                          "TopicPartitions must be empty when (re-)joining."),
        (ConsumerHeartbeatParams { topics: None, ..join() },                         "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining."),
        (ConsumerHeartbeatParams { member_epoch: -2, ..join() },                     "InstanceId can't be null."),
        (ConsumerHeartbeatParams { member_epoch: -3, ..join() },                     "MemberEpoch is invalid."),
    ];
    for (ask, expected) in table {
        assert_eq!(validate_heartbeat(&ask, &default_config()).unwrap_err().to_string(), expected);
    }
    let old = ConsumerHeartbeatParams { member_id: "".into(), requires_member_id: false, ..join() };
    assert_eq!(validate_heartbeat(&old, &default_config()), Ok(()), "version 0 is given an id");
}

#[test]
fn returning_static_member_keeps_its_partitions() {
    let mut bench = fixture_with_topics(&[2]);
    let instance = |ask| ConsumerHeartbeatParams { instance_id: Some("i".into()), ..ask };
    assert_eq!(send(&mut bench, instance(first_heartbeat("a", &["t1"]))), "2 [t1:0,1]");
    assert_eq!(send(&mut bench, instance(first_heartbeat("b", &["t1"]))), "unreleased");
    assert_eq!(send(&mut bench, instance(heartbeat("b", 2))), "fenced");
    assert_eq!(send(&mut bench, instance(heartbeat("a", -2))), "-2");
    assert_eq!(
        send(&mut bench, instance(first_heartbeat("b", &["t1"]))),
        "2 [t1:0,1]",
        "no rebalance"
    );
    assert_eq!(send(&mut bench, instance(heartbeat("a", 2))), "fenced");
    let stranger = ConsumerHeartbeatParams { instance_id: Some("j".into()), ..heartbeat("a", 2) };
    assert_eq!(send(&mut bench, stranger), "unknown member");
    assert_eq!(describe(&mut bench).members.len(), 1);
}

#[test]
fn regex_is_resolved_by_an_effect_and_dropped_when_unused() {
    let mut bench = fixture_with_topics(&[1, 1]);
    // The first assignment does not wait for it.
    bench.config.consumer_assignment_interval_ms = 1_000;
    let by = |regex: &str, ask| ConsumerHeartbeatParams {
        regex: Some(regex.into()),
        topics: None,
        ..ask
    };
    assert_eq!(send(&mut bench, by("t[", first_heartbeat("a", &[]))), "regex");
    assert_eq!(send(&mut bench, by("t.*", first_heartbeat("a", &[]))), "1 []");
    let asked = bench.effects.pop();
    let Some(GroupEffect::ResolveRegexes { group_id, regexes }) = asked else {
        panic!("{asked:?}")
    };
    let resolved = resolve_regexes(&regexes, &bench.image, bench.now_ms());
    bench.submit(GroupRequest::RegexesResolved(group_id, resolved));
    assert_eq!(send(&mut bench, heartbeat("a", 1)), "2 [t1:0 t2:0]");
    bench.advance_ms(1_000);
    let none = ConsumerHeartbeatParams {
        regex: Some("".into()),
        topics: Some(vec![]),
        ..heartbeat("a", 2)
    };
    assert_eq!(send(&mut bench, none), "2 []");
    assert!(bench.machine.consumer_group("g").unwrap().regexes.is_empty());
}

#[test]
fn offset_commit_and_fetch_validate_the_member_epoch() {
    let mut bench = fixture_with_topics(&[2]);
    send(&mut bench, first_heartbeat("a", &["t1"]));
    let commit = |member: &str, epoch: i32| {
        let mut ask = commit_as(member, epoch, 5);
        ask.topics[0].id = topic_id(1);
        ask.topics[0].name = "t1".into();
        ask
    };
    #[rustfmt::skip]
    let table = [
        ("a", 2, "ok"), ("a", 3, "stale epoch"), ("a", 1, "stale epoch"), ("b", 2, "unknown member"),
        ("", -1, "unknown member"),
    ];
    for (member, epoch, expected) in table {
        assert_eq!(bench.commit(commit(member, epoch)), expected, "{member} {epoch}");
    }
    let old = OffsetCommitParams { supports_group_not_found: false, ..commit("a", 2) };
    assert_eq!(bench.commit(old), "too old", "before version 9");
    #[rustfmt::skip]
    let table = [
        ("a", 2, true, "ok"), ("a", 2, false, "ok"), ("", -1, false, "ok"),
        ("a", 1, true, "stale epoch"), ("a", 1, false, "generation"), ("b", 2, true, "unknown member"),
    ];
    for (member, epoch, knows_group_not_found, expected) in table {
        let ask = OffsetCommitParams {
            supports_group_not_found: knows_group_not_found,
            ..commit(member, epoch)
        };
        assert_eq!(bench.commit(in_transaction(ask)), expected, "{member} {epoch}");
    }
    send(&mut bench, first_heartbeat("b", &["t1"]));
    send(&mut bench, heartbeat("a", 2));
    send(&mut bench, heartbeat_owning("a", 2, &[(1, &[0])]));
    assert_eq!(bench.commit(commit("a", 2)), "ok", "an older epoch, but it has had 0 since then");
    let group = bench.machine.consumer_group("g").unwrap();
    let id = "g".into();
    assert!(group.validate_offset_fetch(&id, Some(&"a".into()), 3).is_ok());
    assert!(group.validate_offset_fetch(&id, Some(&"a".into()), 2).is_err());
    assert!(group.validate_offset_fetch(&id, None, -1).is_ok(), "an administrator");
    send(&mut bench, heartbeat("a", -1));
    send(&mut bench, heartbeat("b", -1));
    assert_eq!(bench.commit(commit("", -1)), "ok", "nobody is left");
}

#[test]
fn a_commit_with_an_older_epoch_is_written_whole_or_not_at_all() {
    let mut bench = fixture_with_topics(&[2]);
    send(&mut bench, first_heartbeat("a", &["t1"]));
    send(&mut bench, first_heartbeat("b", &["t1"]));
    send(&mut bench, heartbeat("a", 2));
    send(&mut bench, heartbeat_owning("a", 2, &[(1, &[0])]));
    let commit = |epoch: i32, partitions: &[i32]| {
        let mut ask = commit_as("a", epoch, 5);
        let sent = &ask.topics[0].partitions[0];
        let of = |&partition: &i32| OffsetCommitPartition { partition, ..sent.clone() };
        let partitions = partitions.iter().map(of).collect();
        ask.topics = vec![OffsetCommitTopic { id: topic_id(1), name: "t1".into(), partitions }];
        ask
    };
    let before_v6 =
        |ask| OffsetCommitParams { supports_group_not_found: false, ..in_transaction(ask) };
    // It has kept partition 0 and given up 1.
    #[rustfmt::skip]
    let table = [
        (commit(2, &[0, 1]),                 "stale epoch", 0),
        (commit(2, &[1, 0]),                 "stale epoch", 0),
        (in_transaction(commit(2, &[0, 1])), "stale epoch", 0),
        (before_v6(commit(2, &[0, 1])),      "generation",  0),
        (commit(2, &[0]),                    "ok",          1),
        (commit(3, &[0, 1]),                 "ok ok",       2),
    ];
    for (row, (ask, answer, written)) in table.into_iter().enumerate() {
        let before = bench.log.len();
        assert_eq!(bench.commit(ask), answer, "row {row}");
        assert_eq!(bench.log.len() - before, written, "row {row}");
    }
}

#[test]
fn upgrade_during_the_first_rebalance_does_not_return_epoch_zero() {
    let mut bench = fixture_with_topics(&[2]);
    let (_, waits) = bench.join_with_id(classic_join_as(""));
    let by_regex =
        ConsumerHeartbeatParams { regex: Some("t.*".into()), ..first_heartbeat("new", &[]) };
    assert_eq!(send(&mut bench, by_regex), "1 []");
    assert!(bench.take_response(waits).is_some(), "the classic member joins anew");
}

/// A classic consumer of topic `t1`.
pub fn classic_join_as(id: &str) -> JoinParams {
    let metadata = b"\0\x01\0\0\0\x01\0\x02t1\xff\xff\xff\xff\0\0\0\0";
    let metadata = bytes::Bytes::from_static(metadata);
    JoinParams { protocols: vec![JoinProtocol { name: "range".into(), metadata }], ..join_as(id) }
}

#[test]
fn a_classic_group_is_converted_when_a_consumer_joins_and_back_when_it_leaves() {
    let mut bench = fixture_with_topics(&[2]);
    bench.image = image_with_topics(&[2]);
    let (member, ticket) = bench.join_with_id(classic_join_as(""));
    bench.advance_ms(10_000);
    let joined = bench.expect_joined(ticket);
    let all = b"\0\x01\0\0\0\x01\0\x02t1\0\0\0\x02\0\0\0\0\0\0\0\x01\xff\xff\xff\xff";
    let ticket = bench.sync(&joined, &[(&member, all)]);
    bench.expect_synced(ticket);
    bench.config.consumer_migration_policy = crate::config::MigrationPolicy::Disabled;
    assert_eq!(
        send(&mut bench, first_heartbeat("new", &["t1"])),
        "no group",
        "not with this policy"
    );
    bench.config.consumer_migration_policy = crate::config::MigrationPolicy::Bidirectional;
    assert_eq!(send(&mut bench, first_heartbeat("new", &["t1"])), "2 []");
    assert_eq!(bench.heartbeat(&member, 1), "rebalance");
    // It joins with what it has, then without what it is to give back.
    let rejoin = |owned: &'static [u8]| JoinParams {
        protocols: vec![JoinProtocol {
            name: "range".into(),
            metadata: bytes::Bytes::from_static(owned),
        }],
        ..join_as(&member)
    };
    let both =
        b"\0\x01\0\0\0\x01\0\x02t1\xff\xff\xff\xff\0\0\0\x01\0\x02t1\0\0\0\x02\0\0\0\0\0\0\0\x01";
    let ticket = bench.join(rejoin(both));
    let joined = bench.expect_joined(ticket);
    assert_eq!((joined.generation_id, &*joined.leader), (1, ""));
    let ticket = bench.sync(&joined, &[]);
    let one = b"\0\x01\0\0\0\x01\0\x02t1\0\0\0\x01\0\0\0\0\xff\xff\xff\xff";
    assert_eq!(&bench.expect_synced(ticket)[..], one);
    let first = b"\0\x01\0\0\0\x01\0\x02t1\xff\xff\xff\xff\0\0\0\x01\0\x02t1\0\0\0\x01\0\0\0\0";
    let ticket = bench.join(rejoin(first));
    assert_eq!(bench.expect_joined(ticket).generation_id, 2);
    assert_eq!(send(&mut bench, heartbeat("new", 2)), "2 [t1:1]");
    assert_eq!(bench.describe("g").unwrap_err().to_string(), "Group g is not a classic group.");
    assert_eq!(send(&mut bench, heartbeat("new", -1)), "-1");
    assert_eq!(bench.state(), "PreparingRebalance", "only the classic member is left");
    assert_eq!(bench.heartbeat(&member, 2), "rebalance");
}

#[test]
fn incompatible_classic_member_is_rejected_without_a_member_id() {
    let mut bench = fixture_with_topics(&[1]);
    send(&mut bench, first_heartbeat("a", &["t1"]));
    let stranger = JoinParams { protocol_type: "connect".into(), ..join_as("m") };
    let ticket = bench.join(stranger);
    let refused = bench.expect_join_error(ticket);
    assert_eq!(
        (&*refused.member_id, refused.error),
        ("", GroupClientError::InconsistentProtocol.into())
    );
}

#[test]
fn failover_restores_the_group_and_renews_all_sessions() {
    let mut bench = fixture_with_topics(&[4]);
    send(&mut bench, first_heartbeat("a", &["t1"]));
    send(&mut bench, first_heartbeat("b", &["t1"]));
    send(&mut bench, heartbeat("a", 2));
    bench.advance_ms(30_000);
    bench.fail_over();
    bench.advance_ms(30_000);
    assert_eq!(send(&mut bench, heartbeat("b", 3)), "3");
    assert_eq!(send(&mut bench, heartbeat_owning("a", 2, &[(1, &[0, 1])])), "3");
    assert_eq!(send(&mut bench, heartbeat("b", 3)), "3 [t1:2,3]");
    bench.advance_ms(45_000);
    assert_eq!(describe(&mut bench).state, "Empty");
    let deleted = summarize(&bench.call(GroupRequest::Delete("g".into())));
    assert_eq!(deleted, "ok");
    assert!(bench.soft.topic_watches.is_empty(), "nothing is remembered of it");
    assert!(!bench.machine.has_group("g"));
}

#[test]
fn empty_group_changes_its_type_and_keeps_its_offsets() {
    let mut bench = fixture_with_topics(&[1]);
    assert_eq!(bench.commit(commit_as("", -1, 7)), "ok");
    assert_eq!(send(&mut bench, first_heartbeat("a", &["t1"])), "2 [t1:0]");
    assert_eq!(bench.offsets(), ["t-0=7"]);
    assert_eq!(send(&mut bench, heartbeat("a", -1)), "-1");
    let ticket = bench.join_with_id(join_as("")).1;
    bench.advance_ms(10_000);
    bench.expect_joined(ticket);
    assert_eq!(bench.state(), "CompletingRebalance");
    assert_eq!(bench.offsets(), ["t-0=7"]);
}
