//! Consumer groups (KIP-848): joining, reconciliation, leaving, static and classic members,
//! migration and failover.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::coordinator_fixture::topic_records;
use super::fixture::*;
use super::transactions::in_transaction;
use super::*;
use ottla_base::common::TopicId;
use ottla_base::machine::Position;
use ottla_metadata::Image;
use ottla_security::{ClientIdentity, Principal};

const FIRST_TOPIC: u128 = 1;

fn topic_id(n: u128) -> TopicId {
    TopicId(uuid::Uuid::from_u128(n))
}

/// An image with topics `t1`, `t2`, … that have the given partition counts.
pub fn image_with_topics(partitions: &[i32]) -> Arc<Image> {
    let mut image = Image::default();
    for (n, count) in (FIRST_TOPIC..).zip(partitions) {
        for record in topic_records(&format!("t{n}"), n, &vec![1; *count as usize]) {
            let position = Position(image.end_offset);
            image.apply(&record, position);
        }
    }
    Arc::new(image)
}

pub fn fixture_with_topics(partitions: &[i32]) -> GroupFixture {
    let mut fixture = GroupFixture::with_config(GroupKeys {
        consumer_assignment_interval_ms: 0,
        ..default_config()
    });
    fixture.image = image_with_topics(partitions);
    fixture
}

/// The joining heartbeat of a member that subscribes to `topics`.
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
        pace: HeartbeatPace::Quick,
        client: ClientIdentity { principal: Principal::anonymous(), host: [127, 0, 0, 1].into() },
        requires_member_id: true,
    }
}

/// A heartbeat that changes nothing.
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

/// Sends a heartbeat and formats the response as `epoch [assignment]`, or as an error label.
pub fn send(fixture: &mut GroupFixture, params: ConsumerHeartbeatParams) -> String {
    match fixture.call(params) {
        Ok(result) => match &result.assignment {
            Some(assignment) => {
                format!("{} [{}]", result.member_epoch, format_assignment(assignment))
            }
            None => result.member_epoch.to_string(),
        },
        Err(error) => error.summary(),
    }
}

fn describe(fixture: &mut GroupFixture) -> ConsumerGroupDescription {
    fixture.call(DescribeConsumerGroup { group_id: "g".into() }).unwrap()
}

#[test]
fn partitions_are_reassigned_only_after_they_are_revoked() {
    let mut fixture = fixture_with_topics(&[4]);
    assert_eq!(send(&mut fixture, first_heartbeat("a", &["t1"])), "2 [t1:0,1,2,3]");
    assert_eq!(send(&mut fixture, first_heartbeat("b", &["t1"])), "3 []", "a owns all");
    assert_eq!(describe(&mut fixture).state, "Reconciling");
    assert_eq!(send(&mut fixture, heartbeat("a", 2)), "2 [t1:0,1]", "a must revoke 2 and 3");
    assert_eq!(send(&mut fixture, heartbeat("b", 3)), "3", "a has not revoked them yet");
    assert_eq!(send(&mut fixture, heartbeat_owning("a", 2, &[(1, &[0, 1])])), "3");
    assert_eq!(send(&mut fixture, heartbeat("b", 3)), "3 [t1:2,3]");
    assert_eq!(describe(&mut fixture).state, "Stable");
    let before = fixture.log.len();
    assert_eq!(send(&mut fixture, heartbeat("a", 3)), "3");
    assert_eq!(fixture.log.len(), before, "a stable group writes nothing");
}

#[test]
fn member_is_fenced_after_revocation_or_session_timeout() {
    let mut fixture = fixture_with_topics(&[2]);
    send(&mut fixture, first_heartbeat("a", &["t1"]));
    send(&mut fixture, first_heartbeat("b", &["t1"]));
    assert_eq!(send(&mut fixture, heartbeat("a", 2)), "2 [t1:0]");
    for _ in 0..3 {
        fixture.advance_ms(19_000);
        assert_eq!(send(&mut fixture, heartbeat("a", 2)), "2", "a has not been fenced yet");
        send(&mut fixture, heartbeat("b", 3));
    }
    fixture.advance_ms(4_000);
    assert_eq!(send(&mut fixture, heartbeat("a", 2)), "unknown member", "after 60 s");
    assert_eq!(send(&mut fixture, heartbeat("b", 3)), "4 [t1:0,1]");
    fixture.advance_ms(45_000);
    assert_eq!(send(&mut fixture, heartbeat("b", 4)), "unknown member", "after 45 s of silence");
    assert_eq!(describe(&mut fixture).state, "Empty");
}

#[test]
fn heartbeat_with_a_wrong_member_epoch_is_fenced() {
    let mut fixture = fixture_with_topics(&[2]);
    send(&mut fixture, first_heartbeat("a", &["t1"]));
    send(&mut fixture, first_heartbeat("b", &["t1"]));
    send(&mut fixture, heartbeat("a", 2));
    assert_eq!(send(&mut fixture, heartbeat_owning("a", 2, &[(1, &[0])])), "3");
    #[rustfmt::skip]
    let table = [
        (heartbeat("a", 4),                         "fenced epoch"),
        (heartbeat("a", 2),                         "fenced epoch"),
        (heartbeat_owning("a", 2, &[(1, &[0, 1])]), "fenced epoch"),
        (heartbeat_owning("a", 2, &[(1, &[0])]),    "3"), // the response was lost
        (heartbeat("nobody", 3),                    "unknown member"),
        (heartbeat("a", -1),                        "-1"),
        (heartbeat("a", 3),                         "unknown member"),
    ];
    for (params, expected) in table {
        let case = format!("{params:?}");
        assert_eq!(send(&mut fixture, params), expected, "{case}");
    }
    let other = ConsumerHeartbeatParams { group_id: "h".into(), ..heartbeat("a", 1) };
    assert_eq!(send(&mut fixture, other), "no group");
}

#[test]
fn topic_changes_take_effect_at_the_next_heartbeat() {
    let mut fixture = fixture_with_topics(&[1, 1]);
    assert_eq!(send(&mut fixture, first_heartbeat("a", &["t1", "t2", "t3"])), "2 [t1:0 t2:0]");
    fixture.image = image_with_topics(&[2, 1, 1]);
    assert_eq!(send(&mut fixture, heartbeat("a", 2)), "3 [t1:0,1 t2:0 t3:0]");
    fixture.image = image_with_topics(&[2]);
    assert_eq!(send(&mut fixture, heartbeat("a", 3)), "3 [t1:0,1]", "revocation comes first");
    assert_eq!(send(&mut fixture, heartbeat_owning("a", 3, &[(1, &[0, 1])])), "4");
}

#[test]
fn unsubscribed_topics_are_revoked_immediately() {
    let mut fixture = fixture_with_topics(&[2, 2]);
    send(&mut fixture, first_heartbeat("a", &["t1", "t2"]));
    let fewer = ConsumerHeartbeatParams { topics: Some(vec!["t1".into()]), ..heartbeat("a", 2) };
    assert_eq!(send(&mut fixture, fewer), "2 [t1:0,1]");
    assert_eq!(send(&mut fixture, heartbeat_owning("a", 2, &[(1, &[0, 1])])), "3");
}

#[test]
fn target_assignment_is_computed_at_most_once_per_interval() {
    let mut fixture = fixture_with_topics(&[2]);
    fixture.config.consumer_assignment_interval_ms = 1_000;
    assert_eq!(send(&mut fixture, first_heartbeat("a", &["t1"])), "2 [t1:0,1]");
    assert_eq!(send(&mut fixture, first_heartbeat("b", &["t1"])), "2 []", "within the interval");
    assert_eq!(describe(&mut fixture).state, "Assigning");
    assert_eq!(send(&mut fixture, heartbeat("a", 2)), "2");
    fixture.advance_ms(1_000);
    assert_eq!(send(&mut fixture, heartbeat("a", 2)), "2 [t1:0]");
    assert_eq!(send(&mut fixture, heartbeat("b", 2)), "3");
}

#[test]
fn group_uses_the_assignor_that_most_members_request() {
    let mut fixture = fixture_with_topics(&[2, 2]);
    let with_assignor = |id: &str, assignor: &str| ConsumerHeartbeatParams {
        assignor: Some(assignor.into()),
        ..first_heartbeat(id, &["t1", "t2"])
    };
    send(&mut fixture, with_assignor("a", "range"));
    assert_eq!(&*describe(&mut fixture).assignor, "range");
    send(&mut fixture, heartbeat("a", 2));
    send(&mut fixture, first_heartbeat("b", &["t1", "t2"]));
    let targets: Vec<String> = fixture
        .machine
        .consumer_group("g")
        .unwrap()
        .targets
        .values()
        .map(|t| format_assignment(t))
        .collect();
    assert_eq!(targets, ["t1:0 t2:0", "t1:1 t2:1"]);
    let validate = |params: &ConsumerHeartbeatParams| {
        validate_heartbeat(params, &default_config()).map_err(|error| error.to_string())
    };
    assert_eq!(
        validate(&with_assignor("a", "sticky")).unwrap_err(),
        "ServerAssignor sticky is not supported. Supported assignors: uniform, range."
    );
}

#[test]
fn invalid_heartbeats_are_rejected_with_the_kafka_messages() {
    let join = || first_heartbeat("a", &["t1"]);
    #[rustfmt::skip]
    let table = [
        (ConsumerHeartbeatParams { member_id: "".into(), ..join() },         "MemberId can't be empty."),
        (ConsumerHeartbeatParams { group_id: " ".into(), ..join() },         "GroupId can't be empty."),
        (ConsumerHeartbeatParams { instance_id: Some("".into()), ..join() }, "InstanceId can't be empty."),
        (ConsumerHeartbeatParams { rack_id: Some("".into()), ..join() },     "RackId can't be empty."),
        (ConsumerHeartbeatParams { rebalance_timeout_ms: -1, ..join() },     "RebalanceTimeoutMs must be provided in first request."),
        (ConsumerHeartbeatParams { owned: None, ..join() },                  "TopicPartitions must be empty when (re-)joining."),
        (ConsumerHeartbeatParams { topics: None, ..join() },                 "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining."),
        (ConsumerHeartbeatParams { member_epoch: -2, ..join() },             "InstanceId can't be null."),
        (ConsumerHeartbeatParams { member_epoch: -3, ..join() },             "MemberEpoch is invalid."),
    ];
    for (params, expected) in table {
        assert_eq!(
            validate_heartbeat(&params, &default_config()).unwrap_err().to_string(),
            expected
        );
    }
    let old = ConsumerHeartbeatParams { member_id: "".into(), requires_member_id: false, ..join() };
    assert_eq!(validate_heartbeat(&old, &default_config()), Ok(()), "version 0 is given an id");
}

#[test]
fn returning_static_member_keeps_its_partitions() {
    let mut fixture = fixture_with_topics(&[2]);
    let instance = |params| ConsumerHeartbeatParams { instance_id: Some("i".into()), ..params };
    assert_eq!(send(&mut fixture, instance(first_heartbeat("a", &["t1"]))), "2 [t1:0,1]");
    assert_eq!(send(&mut fixture, instance(first_heartbeat("b", &["t1"]))), "unreleased");
    assert_eq!(send(&mut fixture, instance(heartbeat("b", 2))), "fenced");
    assert_eq!(send(&mut fixture, instance(heartbeat("a", -2))), "-2");
    assert_eq!(
        send(&mut fixture, instance(first_heartbeat("b", &["t1"]))),
        "2 [t1:0,1]",
        "no rebalance"
    );
    assert_eq!(send(&mut fixture, instance(heartbeat("a", 2))), "fenced");
    let stranger = ConsumerHeartbeatParams { instance_id: Some("j".into()), ..heartbeat("a", 2) };
    assert_eq!(send(&mut fixture, stranger), "unknown member");
    assert_eq!(describe(&mut fixture).members.len(), 1);
}

#[test]
fn regex_is_resolved_by_an_effect_and_dropped_when_unused() {
    let mut fixture = fixture_with_topics(&[1, 1]);
    // The first assignment must not be delayed by this interval.
    fixture.config.consumer_assignment_interval_ms = 1_000;
    let with_regex = |regex: &str, params| ConsumerHeartbeatParams {
        regex: Some(regex.into()),
        topics: None,
        ..params
    };
    assert_eq!(send(&mut fixture, with_regex("t[", first_heartbeat("a", &[]))), "regex");
    assert_eq!(send(&mut fixture, with_regex("t.*", first_heartbeat("a", &[]))), "1 []");
    let effect = fixture.effects.pop();
    let Some(GroupEffect::ResolveRegexes { group_id, regexes, .. }) = effect else {
        panic!("{effect:?}")
    };
    let resolved = resolve_regexes(&regexes, &fixture.image, fixture.now_ms(), |_| true);
    fixture.submit(StoreResolvedRegexes { group_id, resolved });
    assert_eq!(send(&mut fixture, heartbeat("a", 1)), "2 [t1:0 t2:0]");
    fixture.advance_ms(1_000);
    let none = ConsumerHeartbeatParams {
        regex: Some("".into()),
        topics: Some(vec![]),
        ..heartbeat("a", 2)
    };
    assert_eq!(send(&mut fixture, none), "2 []");
    assert!(fixture.machine.consumer_group("g").unwrap().details.regexes.is_empty());
}

#[test]
fn offset_commit_and_fetch_validate_the_member_epoch() {
    let mut fixture = fixture_with_topics(&[2]);
    send(&mut fixture, first_heartbeat("a", &["t1"]));
    let commit = |member: &str, epoch: i32| {
        let mut params = commit_as(member, epoch, 5);
        params.topics[0].id = topic_id(1);
        params.topics[0].name = "t1".into();
        params
    };
    #[rustfmt::skip]
    let table = [
        ("a", 2, "ok"), ("a", 3, "stale epoch"), ("a", 1, "stale epoch"), ("b", 2, "unknown member"),
        ("", -1, "unknown member"),
    ];
    for (member, epoch, expected) in table {
        assert_eq!(fixture.commit(commit(member, epoch)), expected, "{member} {epoch}");
    }
    let old = OffsetCommitParams { supports_group_not_found: false, ..commit("a", 2) };
    assert_eq!(fixture.commit(old), "too old", "before version 9");
    #[rustfmt::skip]
    let table = [
        ("a", 2, true, "ok"), ("a", 2, false, "ok"), ("", -1, false, "ok"),
        ("a", 1, true, "stale epoch"), ("a", 1, false, "generation"), ("b", 2, true, "unknown member"),
    ];
    for (member, epoch, supports_group_not_found, expected) in table {
        let params = OffsetCommitParams { supports_group_not_found, ..commit(member, epoch) };
        assert_eq!(fixture.commit(in_transaction(params)), expected, "{member} {epoch}");
    }
    send(&mut fixture, first_heartbeat("b", &["t1"]));
    send(&mut fixture, heartbeat("a", 2));
    send(&mut fixture, heartbeat_owning("a", 2, &[(1, &[0])]));
    assert_eq!(fixture.commit(commit("a", 2)), "ok", "a has owned partition 0 since epoch 2");
    let group = fixture.machine.modern_group("g").unwrap();
    let id = "g".into();
    assert!(group.validate_offset_fetch(&id, Some(&"a".into()), 3).is_ok());
    assert!(group.validate_offset_fetch(&id, Some(&"a".into()), 2).is_err());
    assert!(group.validate_offset_fetch(&id, None, -1).is_ok(), "an administrator");
    send(&mut fixture, heartbeat("a", -1));
    send(&mut fixture, heartbeat("b", -1));
    assert_eq!(fixture.commit(commit("", -1)), "ok", "the group is empty");
}

#[test]
fn a_commit_with_an_older_epoch_is_written_whole_or_not_at_all() {
    let mut fixture = fixture_with_topics(&[2]);
    send(&mut fixture, first_heartbeat("a", &["t1"]));
    send(&mut fixture, first_heartbeat("b", &["t1"]));
    send(&mut fixture, heartbeat("a", 2));
    send(&mut fixture, heartbeat_owning("a", 2, &[(1, &[0])]));
    let commit = |epoch: i32, partitions: &[i32]| {
        let mut params = commit_as("a", epoch, 5);
        let template = &params.topics[0].partitions[0];
        let for_partition =
            |&partition: &i32| OffsetCommitPartition { partition, ..template.clone() };
        let partitions = partitions.iter().map(for_partition).collect();
        params.topics = vec![OffsetCommitTopic { id: topic_id(1), name: "t1".into(), partitions }];
        params
    };
    let before_v6 =
        |params| OffsetCommitParams { supports_group_not_found: false, ..in_transaction(params) };
    // Member `a` has retained partition 0 and revoked partition 1.
    #[rustfmt::skip]
    let table = [
        (commit(2, &[0, 1]),                 "stale epoch", 0),
        (commit(2, &[1, 0]),                 "stale epoch", 0),
        (in_transaction(commit(2, &[0, 1])), "stale epoch", 0),
        (before_v6(commit(2, &[0, 1])),      "generation",  0),
        (commit(2, &[0]),                    "ok",          1),
        (commit(3, &[0, 1]),                 "ok ok",       2),
    ];
    for (row, (params, expected, written)) in table.into_iter().enumerate() {
        let before = fixture.log.len();
        assert_eq!(fixture.commit(params), expected, "row {row}");
        assert_eq!(fixture.log.len() - before, written, "row {row}");
    }
}

#[test]
fn upgrade_during_the_first_rebalance_does_not_return_epoch_zero() {
    let mut fixture = fixture_with_topics(&[2]);
    let (_, parked_join) = fixture.join_with_id(classic_join_as(""));
    let by_regex =
        ConsumerHeartbeatParams { regex: Some("t.*".into()), ..first_heartbeat("new", &[]) };
    assert_eq!(send(&mut fixture, by_regex), "1 []");
    assert!(fixture.take_response(parked_join).is_some(), "the classic member must rejoin");
}

/// A JoinGroup of a classic consumer of topic `t1`.
pub fn classic_join_as(id: &str) -> JoinParams {
    let metadata = b"\0\x01\0\0\0\x01\0\x02t1\xff\xff\xff\xff\0\0\0\0";
    let metadata = bytes::Bytes::from_static(metadata);
    JoinParams { protocols: vec![JoinProtocol { name: "range".into(), metadata }], ..join_as(id) }
}

#[test]
fn a_classic_group_is_converted_when_a_consumer_joins_and_back_when_it_leaves() {
    let mut fixture = fixture_with_topics(&[2]);
    fixture.image = image_with_topics(&[2]);
    let (member, ticket) = fixture.join_with_id(classic_join_as(""));
    fixture.advance_ms(10_000);
    let joined = fixture.expect_joined(ticket);
    let assigned_both = b"\0\x01\0\0\0\x01\0\x02t1\0\0\0\x02\0\0\0\0\0\0\0\x01\xff\xff\xff\xff";
    let ticket = fixture.sync(&joined, &[(&member, assigned_both)]);
    fixture.expect_synced(ticket);
    fixture.config.consumer_migration_policy = ottla_config::MigrationPolicy::Disabled;
    assert_eq!(
        send(&mut fixture, first_heartbeat("new", &["t1"])),
        "no group",
        "upgrade is disabled"
    );
    fixture.config.consumer_migration_policy = ottla_config::MigrationPolicy::Bidirectional;
    assert_eq!(send(&mut fixture, first_heartbeat("new", &["t1"])), "2 []");
    assert_eq!(fixture.heartbeat(&member, 1), "rebalance");
    // The classic member rejoins twice: owning both partitions, then after revoking one.
    let rejoin = |owned: &'static [u8]| JoinParams {
        protocols: vec![JoinProtocol {
            name: "range".into(),
            metadata: bytes::Bytes::from_static(owned),
        }],
        ..join_as(&member)
    };
    let owning_both =
        b"\0\x01\0\0\0\x01\0\x02t1\xff\xff\xff\xff\0\0\0\x01\0\x02t1\0\0\0\x02\0\0\0\0\0\0\0\x01";
    let ticket = fixture.join(rejoin(owning_both));
    let joined = fixture.expect_joined(ticket);
    assert_eq!((joined.generation_id, &*joined.leader), (1, ""));
    let ticket = fixture.sync(&joined, &[]);
    let assigned_first = b"\0\x01\0\0\0\x01\0\x02t1\0\0\0\x01\0\0\0\0\xff\xff\xff\xff";
    assert_eq!(&fixture.expect_synced(ticket)[..], assigned_first);
    let owning_first =
        b"\0\x01\0\0\0\x01\0\x02t1\xff\xff\xff\xff\0\0\0\x01\0\x02t1\0\0\0\x01\0\0\0\0";
    let ticket = fixture.join(rejoin(owning_first));
    assert_eq!(fixture.expect_joined(ticket).generation_id, 2);
    assert_eq!(send(&mut fixture, heartbeat("new", 2)), "2 [t1:1]");
    assert_eq!(fixture.describe("g").unwrap_err().to_string(), "Group g is not a classic group.");
    assert_eq!(send(&mut fixture, heartbeat("new", -1)), "-1");
    assert_eq!(fixture.state(), "PreparingRebalance", "only the classic member is left");
    assert_eq!(fixture.heartbeat(&member, 2), "rebalance");
}

#[test]
fn timer_from_before_a_downgrade_does_not_fence_a_member_after_the_next_upgrade() {
    let mut fixture = fixture_with_topics(&[2]);
    let join = || JoinParams { rebalance_timeout_ms: 5_000, ..classic_join_as("old") };
    send(&mut fixture, first_heartbeat("a", &["t1"]));
    // The join arms the member's sync timer, and the group is downgraded before the member syncs.
    fixture.call(join()).unwrap();
    send(&mut fixture, heartbeat("a", LEAVE_EPOCH));
    let joined = fixture.call(join()).unwrap();
    fixture.call(sync_as("old", joined.generation_id)).unwrap();
    assert_eq!(fixture.state(), "Stable");

    send(&mut fixture, first_heartbeat("b", &["t1"]));
    fixture.advance_ms(6_000);
    assert_eq!(describe(&mut fixture).members.len(), 2);
}

#[test]
fn incompatible_classic_member_is_rejected_without_a_member_id() {
    let mut fixture = fixture_with_topics(&[1]);
    send(&mut fixture, first_heartbeat("a", &["t1"]));
    let stranger = JoinParams { protocol_type: "connect".into(), ..join_as("m") };
    let ticket = fixture.join(stranger);
    let rejection = fixture.expect_join_error(ticket);
    assert_eq!(
        (&*rejection.member_id, rejection.error),
        ("", GroupClientError::InconsistentProtocol.into())
    );
}

#[test]
fn failover_restores_the_group_and_renews_all_sessions() {
    let mut fixture = fixture_with_topics(&[4]);
    send(&mut fixture, first_heartbeat("a", &["t1"]));
    send(&mut fixture, first_heartbeat("b", &["t1"]));
    send(&mut fixture, heartbeat("a", 2));
    fixture.advance_ms(30_000);
    fixture.fail_over();
    fixture.advance_ms(30_000);
    assert_eq!(send(&mut fixture, heartbeat("b", 3)), "3");
    assert_eq!(send(&mut fixture, heartbeat_owning("a", 2, &[(1, &[0, 1])])), "3");
    assert_eq!(send(&mut fixture, heartbeat("b", 3)), "3 [t1:2,3]");
    fixture.advance_ms(45_000);
    assert_eq!(describe(&mut fixture).state, "Empty");
    let deleted = fixture.call(DeleteGroup { group_id: "g".into() }).summary();
    assert_eq!(deleted, "ok");
    assert!(fixture.soft.watches.is_empty(), "the soft state is dropped");
    fixture.submit(StoreResolvedRegexes { group_id: "g".into(), resolved: Vec::new() });
    assert!(fixture.soft.watches.is_empty(), "a late resolution does not recreate it");
    assert!(!fixture.machine.has_group("g"));
}

#[test]
fn empty_group_changes_its_type_and_keeps_its_offsets() {
    let mut fixture = fixture_with_topics(&[1]);
    assert_eq!(fixture.commit(commit_as("", -1, 7)), "ok");
    assert_eq!(send(&mut fixture, first_heartbeat("a", &["t1"])), "2 [t1:0]");
    assert_eq!(fixture.offsets(), ["t-0=7"]);
    assert_eq!(send(&mut fixture, heartbeat("a", -1)), "-1");
    let ticket = fixture.join_with_id(join_as("")).1;
    fixture.advance_ms(10_000);
    fixture.expect_joined(ticket);
    assert_eq!(fixture.state(), "CompletingRebalance");
    assert_eq!(fixture.offsets(), ["t-0=7"]);
}
