//! Offsets: committing, fetching, deleting, expiring; groups as tools see them.

use super::super::*;
use super::bench::*;
use crate::common::TopicId;

const DAY_MS: u64 = 86_400_000;

fn topic(name: &str, partitions: &[i32]) -> OffsetFetchTopic {
    OffsetFetchTopic { id: TopicId::NONE, name: name.into(), partitions: partitions.to_vec() }
}

/// (partition, offset, metadata, outcome is ok) of each topic.
fn to_rows(topics: &[FetchedTopicOffsets]) -> Vec<(String, i32, i64, String, bool)> {
    let one = |topic: &FetchedTopicOffsets| {
        let name = topic.name.to_string();
        let all = topic.partitions.iter();
        all.map(|p| (name.clone(), p.partition, p.offset, p.metadata.to_string(), p.result.is_ok()))
            .collect::<Vec<_>>()
    };
    topics.iter().flat_map(one).collect()
}

/// C051: offsets may go back, be negative, and come without a group.
#[test]
fn commit_stores_any_offset() {
    let mut bench = GroupFixture::new();
    for offset in [5, 2, -1, 7] {
        assert_eq!(bench.commit(commit_as("", -1, offset)), "ok");
        assert_eq!(bench.offsets(), [format!("t-0={offset}")]);
    }
    assert_eq!(bench.state(), "Empty");
    assert_eq!(bench.describe("g").map(|group| group.protocol_type), Ok("".into()));
}

#[test]
fn long_metadata_is_rejected_for_its_partition_only() {
    let mut bench = GroupFixture::new();
    // (characters, how many, outcome); a pair of UTF-16 units counts as two.
    #[rustfmt::skip]
    let table = [("x", 4_096, "ok"), ("x", 4_097, "metadata"), ("é", 4_096, "ok"), ("😀", 2_048, "ok"), ("😀", 2_049, "metadata")];
    for (text, times, outcome) in table {
        let mut ask = commit_as("", -1, 1);
        let mut long = ask.topics[0].partitions[0].clone();
        (long.partition, long.metadata) = (1, Some(text.repeat(times).into()));
        ask.topics[0].partitions.push(long);
        assert_eq!(bench.commit(ask), format!("ok {outcome}"), "{text} {times}");
    }
}

/// C048: an entry for each partition asked for.
#[test]
fn fetch_returns_every_requested_partition() {
    let mut bench = GroupFixture::new();
    bench.commit(commit_as("", -1, 3));
    let asked = [topic("t", &[0, 1]), topic("ghost", &[7])];
    let missing = |name: &str, partition| (name.to_owned(), partition, -1, String::new(), true);
    let committed = ("t".to_owned(), 0, 3, "m".to_owned(), true);
    let got = bench.machine.fetch_offsets(&"g".into(), Some(&asked), true);
    assert_eq!(to_rows(&got), [committed.clone(), missing("t", 1), missing("ghost", 7)]);
    assert_eq!(to_rows(&bench.machine.fetch_offsets(&"g".into(), None, false)), [committed]);
    let got = bench.machine.fetch_offsets(&"h".into(), Some(&asked[..1]), false);
    assert_eq!(to_rows(&got), [missing("t", 0), missing("t", 1)]);
    assert_eq!(bench.machine.fetch_offsets(&"h".into(), None, false), []);
}

#[test]
fn fetch_hides_offsets_committed_for_another_topic_id() {
    let (old, new) = (TopicId(uuid::Uuid::from_u128(1)), TopicId(uuid::Uuid::from_u128(2)));
    #[rustfmt::skip]
    let table = [
        // committed for, asked for,     offset
        (old,             old,           1),
        (old,             new,           -1),
        (old,             TopicId::NONE, 1),
        (TopicId::NONE,   new,           1),
    ];
    for (committed, asked, offset) in table {
        let mut bench = GroupFixture::new();
        let mut ask = commit_as("", -1, 1);
        ask.topics[0].id = committed;
        bench.commit(ask);
        let topics = [OffsetFetchTopic { id: asked, ..topic("t", &[0]) }];
        let got = bench.machine.fetch_offsets(&"g".into(), Some(&topics), false);
        assert_eq!(got[0].partitions[0].offset, offset, "{committed} {asked}");
    }
}

#[test]
fn retention_starts_at_the_commit_or_when_the_group_becomes_empty() {
    // Offsets are committed on day 0 for t (subscribed) and u (not); members leave on day 3.
    let commit_both = |bench: &mut GroupFixture, member_id: &str, generation_id| {
        let mut ask = commit_as(member_id, generation_id, 1);
        let other = OffsetCommitTopic { name: "u".into(), ..ask.topics[0].clone() };
        ask.topics.push(other);
        assert_eq!(bench.commit(ask), "ok ok");
    };
    // A group without members ever: from the commit.
    let mut bench = GroupFixture::new();
    commit_both(&mut bench, "", -1);
    bench.advance_ms(7 * DAY_MS - 1_000);
    assert_eq!(bench.offsets().len(), 2);
    bench.advance_ms(601_000);
    assert_eq!((bench.offsets().len(), bench.state()), (0, "Dead"));
    assert!(bench.effects.contains(&GroupEffect::OffsetsExpired { count: 2 }));
    // A stable group of consumers: what it does not subscribe to, from the commit.
    let mut bench = GroupFixture::new();
    let member = bench.create_stable_group(1).remove(0);
    commit_both(&mut bench, &member.member_id, 1);
    for _ in 0..8 * 2_160 {
        bench.advance_ms(40_000);
        bench.heartbeat(&member.member_id, 1);
    }
    assert_eq!((bench.offsets(), bench.state()), (vec!["t-0=1".to_owned()], "Stable"));
    // Then without its member: from when it left.
    bench.advance_ms(7 * DAY_MS);
    assert_eq!((bench.offsets().len(), bench.state()), (1, "Empty"));
    bench.advance_ms(650_000);
    assert_eq!((bench.offsets().len(), bench.state()), (0, "Dead"));
}

#[test]
fn groups_of_other_protocols_keep_all_offsets_while_they_have_members() {
    let mut bench = GroupFixture::new();
    let connect = JoinParams {
        protocol_type: "connect".into(),
        session_timeout_ms: 1_800_000,
        ..join_as("")
    };
    let ticket = bench.join_with_id(connect).1;
    bench.advance_ms(10_000);
    let member = bench.expect_joined(ticket);
    let ticket = bench.sync(&member, &[]);
    bench.expect_synced(ticket);
    bench.commit(commit_as(&member.member_id, 1, 1));
    for _ in 0..8 * 96 {
        bench.advance_ms(900_000);
        bench.heartbeat(&member.member_id, 1);
    }
    assert_eq!(bench.offsets(), ["t-0=1"]);
    let delete = OffsetDeleteParams { group_id: "g".into(), topics: vec![("t".into(), vec![0])] };
    assert_eq!(summarize(&bench.call(GroupRequest::DeleteOffsets(delete))), "not empty");
}

#[test]
fn client_retention_overrides_broker_retention() {
    let mut bench = GroupFixture::new();
    let ask = OffsetCommitParams { retention_ms: Some(60_000), ..commit_as("", -1, 1) };
    bench.commit(ask);
    bench.advance_ms(599_000);
    assert_eq!(bench.offsets().len(), 1, "looked for every ten minutes");
    bench.advance_ms(1_000);
    assert_eq!((bench.offsets().len(), bench.state()), (0, "Dead"));
}

#[test]
fn expiry_scans_all_groups_in_bounded_steps() {
    let config = GroupConfig { offsets_retention_minutes: 1, ..default_config() };
    let mut bench = GroupFixture::with_config(config);
    for group in 0..2_500 {
        let group_id = format!("g{group}").into();
        bench.commit(OffsetCommitParams { group_id, ..commit_as("", -1, 1) });
    }
    bench.batch_bytes_max = 10_000;
    bench.advance_ms(600_000);
    assert_eq!((bench.machine.group_count(), bench.machine.offset_count()), (0, 0));
}

#[test]
fn empty_group_expires_despite_a_pending_member() {
    let mut bench = GroupFixture::new();
    let ask = JoinParams { session_timeout_ms: 1_800_000, ..join_as("") };
    let ticket = bench.join(ask);
    let member_id = bench.expect_join_error(ticket).member_id;
    bench.advance_ms(600_000);
    assert_eq!(bench.state(), "Dead");
    let ticket = bench.join(join_as(&member_id));
    assert_eq!(bench.expect_join_error(ticket).error, GroupClientError::UnknownMember.into());
}

#[test]
fn a_group_with_more_offsets_than_fit_a_batch_is_deleted_in_steps() {
    let mut bench = GroupFixture::new();
    let mut ask = commit_as("", -1, 1);
    let one = ask.topics[0].partitions[0].clone();
    ask.topics[0].partitions =
        (0..100).map(|partition| OffsetCommitPartition { partition, ..one.clone() }).collect();
    bench.commit(ask.clone());
    bench.batch_bytes_max = 2_000;
    assert_eq!(bench.commit(ask), "too large");
    let mut steps = 1;
    while bench.call(GroupRequest::Delete("g".into()))
        == GroupAnswer::Delete(Ok(DeletionProgress::Partial))
    {
        steps += 1;
    }
    assert!(steps > 1);
    assert_eq!((bench.offsets().len(), bench.state()), (0, "Dead"));
}

#[test]
fn topic_deletion_removes_only_the_offsets_of_that_topic() {
    let mut bench = GroupFixture::new();
    for (group, name) in [("g", "t"), ("g", "u"), ("h", "t")] {
        let mut ask = OffsetCommitParams { group_id: group.into(), ..commit_as("", -1, 1) };
        ask.topics[0].name = name.into();
        bench.commit(ask);
    }
    let answer = bench.call(GroupRequest::TopicsDeleted(vec!["t".into()]));
    assert_eq!(answer, GroupAnswer::TopicsDeleted(DeletionProgress::Done));
    assert_eq!(bench.offsets(), ["u-0=1"]);
    assert_eq!(bench.machine.offset_count(), 1);
}

/// C045: what tools see.
#[test]
fn groups_are_listed_by_state_and_type() {
    let mut bench = GroupFixture::new();
    bench.create_stable_group(1);
    bench.commit(OffsetCommitParams { group_id: "simple".into(), ..commit_as("", -1, 1) });
    #[rustfmt::skip]
    let table: [(&[&str], &[&str], &[&str]); 8] = [
        (&[],                  &[],                     &["g consumer Stable", "simple  Empty"]),
        (&["Stable"],          &[],                     &["g consumer Stable"]),
        (&["sTaBlE", " empty "], &["CLASSIC"],          &["g consumer Stable", "simple  Empty"]),
        (&["Empty"],           &["classic", "nope"],    &["simple  Empty"]),
        (&["nope"],            &[],                     &[]),
        (&["Dead"],            &[],                     &[]),
        (&[],                  &["consumer"],           &[]),
        (&[],                  &["nope"],               &[]),
    ];
    for (states, types, expected) in table {
        let own = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let ask = ListGroupsParams { states: own(states), types: own(types) };
        let GroupAnswer::List(listed) = bench.call(GroupRequest::List((&ask).into())) else {
            panic!("a list is expected");
        };
        let shown: Vec<String> = listed
            .iter()
            .map(|g| format!("{} {} {}", g.group_id, g.protocol_type, g.state))
            .collect();
        assert_eq!(shown, expected, "{states:?} {types:?}");
    }
}

#[test]
fn describe_shows_member_metadata_only_while_the_group_is_stable() {
    let mut bench = GroupFixture::new();
    let ticket = bench.join_with_id(join_as("")).1;
    bench.advance_ms(10_000);
    let member = bench.expect_joined(ticket);
    let show = |bench: &mut GroupFixture| {
        let group = bench.describe("g").expect("a group");
        let m = group.members[0].clone();
        let sizes = (m.metadata.len(), m.assignment.len());
        (group.state.name(), group.protocol_data.to_string(), sizes)
    };
    assert_eq!(show(&mut bench), ("CompletingRebalance", String::new(), (0, 0)));
    let ticket = bench.sync(&member, &[(&member.member_id, b"abc")]);
    bench.expect_synced(ticket);
    assert_eq!(show(&mut bench), ("Stable", "range".to_owned(), (17, 3)));
    bench.join_with_id(join_as(""));
    assert_eq!(show(&mut bench).2.0, 0);
    assert_eq!(bench.describe("g").map(|g| g.state), Ok(ClassicGroupState::PreparingRebalance));
    assert_eq!(bench.describe("h"), Err(GroupClientError::GroupNotFound("h".to_owned()).into()));
}

/// C054: other programs read these records.
#[test]
fn records_are_those_that_kafka_writes() {
    let mut bench = GroupFixture::new();
    let member = bench.create_stable_group(1).remove(0);
    bench.commit(commit_as(&member.member_id, 1, 5));
    let [
        GroupRecord::Group { value: Some(first), .. },
        GroupRecord::Group { value: Some(second), .. },
        GroupRecord::Offset { .. },
    ] = &bench.log[..]
    else {
        panic!("{:?}", bench.log);
    };
    let empty = GroupMetadata { state_timestamp_ms: Some(START_MS), ..GroupMetadata::default() };
    assert_eq!(**first, empty, "a group is known from its first join on");
    assert_eq!((second.generation_id, second.leader.clone()), (1, Some(member.member_id)));
    assert_eq!(second.state_timestamp_ms, Some(START_MS + 3_000), "when the generation began");
    assert_eq!(second.members[0].subscription, protocol("range").metadata);
}
