//! Committing, fetching, deleting and expiring offsets; listing and describing groups.

use std::sync::Arc;

use super::fixture::*;
use super::*;
use ottla_base::common::TopicId;
use ottla_base::env::{Env, Headroom};
use ottla_metadata::{Image, READ_ONLY_GENERATION};
use ottla_protocol::records::metadata::{
    PartitionRecord, RemoteStateRecord, RestorePoint, TopicRecord,
};

const DAY_MS: u64 = 86_400_000;

fn topic(name: &str, partitions: &[i32]) -> OffsetFetchTopic {
    OffsetFetchTopic { id: TopicId::NONE, name: name.into(), partitions: partitions.to_vec() }
}

/// Flattens `topics` into rows of (topic, partition, offset, metadata, result is ok).
fn to_rows(topics: &[FetchedTopicOffsets]) -> Vec<(String, i32, i64, String, bool)> {
    let topic_rows = |topic: &FetchedTopicOffsets| {
        let name = topic.name.to_string();
        let partitions = topic.partitions.iter();
        partitions
            .map(|p| {
                (name.clone(), p.partition, p.offset, p.metadata.to_string(), p.result.is_ok())
            })
            .collect::<Vec<_>>()
    };
    topics.iter().flat_map(topic_rows).collect()
}

/// Probe C051: offsets may decrease, be negative, and be committed without group membership.
#[test]
fn commit_stores_any_offset() {
    let mut fixture = GroupFixture::new();
    for offset in [5, 2, -1, 7] {
        assert_eq!(fixture.commit(commit_as("", -1, offset)), "ok");
        assert_eq!(fixture.offsets(), [format!("t-0={offset}")]);
    }
    assert_eq!(fixture.state(), "Empty");
    assert_eq!(fixture.describe("g").map(|group| group.protocol_type), Ok("".into()));
}

#[test]
fn long_metadata_is_rejected_for_its_partition_only() {
    let mut fixture = GroupFixture::new();
    // (character, repetitions, result); a surrogate pair counts as two.
    #[rustfmt::skip]
    let table = [("x", 4_096, "ok"), ("x", 4_097, "metadata"), ("é", 4_096, "ok"), ("😀", 2_048, "ok"), ("😀", 2_049, "metadata")];
    for (text, times, expected) in table {
        let mut params = commit_as("", -1, 1);
        let mut long = params.topics[0].partitions[0].clone();
        long.partition = 1;
        long.metadata = Some(text.repeat(times).into());
        params.topics[0].partitions.push(long);
        assert_eq!(fixture.commit(params), format!("ok {expected}"), "{text} {times}");
    }
}

/// Probe C048: partitions without a committed offset get an entry too.
#[test]
fn fetch_returns_every_requested_partition() {
    let mut fixture = GroupFixture::new();
    fixture.commit(commit_as("", -1, 3));
    let requested = [topic("t", &[0, 1]), topic("ghost", &[7])];
    let missing = |name: &str, partition| (name.to_owned(), partition, -1, String::new(), true);
    let committed = ("t".to_owned(), 0, 3, "m".to_owned(), true);
    let actual = fixture.machine.fetch_offsets(&"g".into(), Some(&requested), true);
    assert_eq!(to_rows(&actual), [committed.clone(), missing("t", 1), missing("ghost", 7)]);
    assert_eq!(to_rows(&fixture.machine.fetch_offsets(&"g".into(), None, false)), [committed]);
    let actual = fixture.machine.fetch_offsets(&"h".into(), Some(&requested[..1]), false);
    assert_eq!(to_rows(&actual), [missing("t", 0), missing("t", 1)]);
    assert_eq!(fixture.machine.fetch_offsets(&"h".into(), None, false), []);
}

#[test]
fn fetch_hides_offsets_committed_for_another_topic_id() {
    let old = TopicId(uuid::Uuid::from_u128(1));
    let new = TopicId(uuid::Uuid::from_u128(2));
    #[rustfmt::skip]
    let table = [
        // committed id, requested id, expected offset
        (old,           old,           1),
        (old,           new,           -1),
        (old,           TopicId::NONE, 1),
        (TopicId::NONE, new,           1),
    ];
    for (committed, requested, offset) in table {
        let mut fixture = GroupFixture::new();
        let mut params = commit_as("", -1, 1);
        params.topics[0].id = committed;
        fixture.commit(params);
        let topics = [OffsetFetchTopic { id: requested, ..topic("t", &[0]) }];
        let actual = fixture.machine.fetch_offsets(&"g".into(), Some(&topics), false);
        assert_eq!(actual[0].partitions[0].offset, offset, "{committed} {requested}");
    }
}

#[test]
fn retention_starts_at_the_commit_or_when_the_group_becomes_empty() {
    // Offsets are committed on day 0 for `t` (subscribed) and `u` (not subscribed).
    let commit_both = |fixture: &mut GroupFixture, member_id: &str, generation_id| {
        let mut params = commit_as(member_id, generation_id, 1);
        let other = OffsetCommitTopic { name: "u".into(), ..params.topics[0].clone() };
        params.topics.push(other);
        assert_eq!(fixture.commit(params), "ok ok");
    };
    // In a group that never had members, retention starts at the commit.
    let mut fixture = GroupFixture::new();
    commit_both(&mut fixture, "", -1);
    fixture.advance_ms(7 * DAY_MS - 1_000);
    assert_eq!(fixture.offsets().len(), 2);
    fixture.advance_ms(601_000);
    assert_eq!((fixture.offsets().len(), fixture.state()), (0, "Dead"));
    assert!(fixture.effects.contains(&GroupEffect::OffsetsExpired { count: 2 }));
    // In a stable group of consumers, only offsets of unsubscribed topics expire.
    let mut fixture = GroupFixture::new();
    let member = fixture.create_stable_group(1).remove(0);
    commit_both(&mut fixture, &member.member_id, 1);
    for _ in 0..8 * 2_160 {
        fixture.advance_ms(40_000);
        fixture.heartbeat(&member.member_id, 1);
    }
    assert_eq!((fixture.offsets(), fixture.state()), (vec!["t-0=1".to_owned()], "Stable"));
    // Once the member has timed out, retention starts when the group became empty.
    fixture.advance_ms(7 * DAY_MS);
    assert_eq!((fixture.offsets().len(), fixture.state()), (1, "Empty"));
    fixture.advance_ms(650_000);
    assert_eq!((fixture.offsets().len(), fixture.state()), (0, "Dead"));
}

#[test]
fn an_offset_lasts_as_long_as_its_topics_records_from_a_week_to_a_year() {
    for (records_ms, days) in [(1, 7), (30 * DAY_MS as i64, 30), (i64::MAX, 365)] {
        let check_interval_ms = DAY_MS as i64;
        let config = GroupKeys {
            offsets_retention_check_interval_ms: check_interval_ms,
            ..default_config()
        };
        let mut fixture = GroupFixture::with_config(config);
        fixture.record_retention_ms = Some(records_ms);
        fixture.commit(commit_as("", -1, 1));
        fixture.advance_ms((days - 1) * DAY_MS);
        assert_eq!(fixture.offsets().len(), 1, "{days} days");
        fixture.advance_ms(DAY_MS);
        assert_eq!(fixture.offsets().len(), 0, "{days} days");
    }
}

#[tokio::test(start_paused = true)]
async fn a_shortage_of_memory_takes_the_offsets_that_are_older_than_a_week() {
    let mut fixture = GroupFixture::new();
    fixture.record_retention_ms = Some(i64::MAX);
    let env = Env::simulated(0);
    env.files.create_dir_all("/proc/self".as_ref()).unwrap();
    env.files.write("/proc/self/status".as_ref(), b"RssAnon:\t900 kB\n").unwrap();
    fixture.headroom = Headroom::new(env, 1 << 20, || 0);
    assert!(!fixture.headroom.is_exhausted());
    fixture.commit(commit_as("", -1, 1));
    fixture.advance_ms(6 * DAY_MS);
    assert_eq!(fixture.offsets().len(), 1);
    fixture.advance_ms(2 * DAY_MS);
    assert_eq!(fixture.offsets().len(), 0);
}

#[test]
fn groups_of_other_protocols_keep_all_offsets_while_they_have_members() {
    let mut fixture = GroupFixture::new();
    let connect = JoinParams {
        protocol_type: "connect".into(),
        session_timeout_ms: 1_800_000,
        ..join_as("")
    };
    let ticket = fixture.join_with_id(connect).1;
    fixture.advance_ms(10_000);
    let member = fixture.expect_joined(ticket);
    let ticket = fixture.sync(&member, &[]);
    fixture.expect_synced(ticket);
    fixture.commit(commit_as(&member.member_id, 1, 1));
    for _ in 0..8 * 96 {
        fixture.advance_ms(900_000);
        fixture.heartbeat(&member.member_id, 1);
    }
    assert_eq!(fixture.offsets(), ["t-0=1"]);
    let delete = OffsetDeleteParams { group_id: "g".into(), topics: vec![("t".into(), vec![0])] };
    assert_eq!(fixture.call(delete).summary(), "not empty");
}

#[test]
fn client_retention_overrides_broker_retention() {
    let mut fixture = GroupFixture::new();
    let params = OffsetCommitParams { retention_ms: Some(60_000), ..commit_as("", -1, 1) };
    fixture.commit(params);
    fixture.advance_ms(599_000);
    assert_eq!(fixture.offsets().len(), 1, "the expiry scan runs every ten minutes");
    fixture.advance_ms(1_000);
    assert_eq!((fixture.offsets().len(), fixture.state()), (0, "Dead"));
}

#[test]
fn expiry_scans_all_groups_in_bounded_steps() {
    let config = GroupKeys { offsets_retention_minutes: 1, ..default_config() };
    let mut fixture = GroupFixture::with_config(config);
    for group in 0..2_500 {
        let group_id = format!("g{group}").into();
        fixture.commit(OffsetCommitParams { group_id, ..commit_as("", -1, 1) });
    }
    fixture.batch_bytes_max = 10_000;
    fixture.advance_ms(600_000);
    assert_eq!((fixture.machine.group_count(), fixture.machine.offset_count()), (0, 0));
}

#[test]
fn empty_group_expires_despite_a_pending_member() {
    let mut fixture = GroupFixture::new();
    let params = JoinParams { session_timeout_ms: 1_800_000, ..join_as("") };
    let ticket = fixture.join(params);
    let member_id = fixture.expect_join_error(ticket).member_id;
    fixture.advance_ms(600_000);
    assert_eq!(fixture.state(), "Dead");
    let ticket = fixture.join(join_as(&member_id));
    assert_eq!(fixture.expect_join_error(ticket).error, GroupClientError::UnknownMember.into());
}

#[test]
fn a_group_with_more_offsets_than_fit_a_batch_is_deleted_in_steps() {
    let mut fixture = GroupFixture::new();
    let mut params = commit_as("", -1, 1);
    let template = params.topics[0].partitions[0].clone();
    params.topics[0].partitions =
        (0..100).map(|partition| OffsetCommitPartition { partition, ..template.clone() }).collect();
    fixture.commit(params.clone());
    fixture.batch_bytes_max = 2_000;
    assert_eq!(fixture.commit(params), "too large");
    let mut steps = 1;
    while fixture.call(DeleteGroup { group_id: "g".into() }) == Ok(DeletionProgress::Partial) {
        steps += 1;
    }
    assert!(steps > 1);
    assert_eq!((fixture.offsets().len(), fixture.state()), (0, "Dead"));
}

#[test]
fn topic_deletion_removes_only_the_offsets_of_that_topic() {
    let mut fixture = GroupFixture::new();
    for (group, name) in [("g", "t"), ("g", "u"), ("h", "t")] {
        let mut params = OffsetCommitParams { group_id: group.into(), ..commit_as("", -1, 1) };
        params.topics[0].name = name.into();
        fixture.commit(params);
    }
    let response = fixture.call(DeleteTopicOffsets { topics: vec!["t".into()] });
    assert_eq!(response, DeletionProgress::Done);
    assert_eq!(fixture.offsets(), ["u-0=1"]);
    assert_eq!(fixture.machine.offset_count(), 1);
}

/// Probe C045: the filters that admin tools use.
#[test]
fn groups_are_listed_by_state_and_type() {
    let mut fixture = GroupFixture::new();
    fixture.create_stable_group(1);
    fixture.commit(OffsetCommitParams { group_id: "simple".into(), ..commit_as("", -1, 1) });
    #[rustfmt::skip]
    let table: [(&[&str], &[&str], &[&str]); 8] = [
        (&[],                    &[],                  &["g consumer Stable", "simple  Empty"]),
        (&["Stable"],            &[],                  &["g consumer Stable"]),
        (&["sTaBlE", " empty "], &["CLASSIC"],         &["g consumer Stable", "simple  Empty"]),
        (&["Empty"],             &["classic", "nope"], &["simple  Empty"]),
        (&["nope"],              &[],                  &[]),
        (&["Dead"],              &[],                  &[]),
        (&[],                    &["consumer"],        &[]),
        (&[],                    &["nope"],            &[]),
    ];
    for (states, types, expected) in table {
        let to_owned = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let params = ListGroupsParams { states: to_owned(states), types: to_owned(types) };
        let listed = fixture.call(params);
        let actual: Vec<String> = listed
            .iter()
            .map(|g| format!("{} {} {}", g.group_id, g.protocol_type, g.state))
            .collect();
        assert_eq!(actual, expected, "{states:?} {types:?}");
    }
}

#[test]
fn describe_shows_member_metadata_only_while_the_group_is_stable() {
    let mut fixture = GroupFixture::new();
    let ticket = fixture.join_with_id(join_as("")).1;
    fixture.advance_ms(10_000);
    let member = fixture.expect_joined(ticket);
    let describe = |fixture: &mut GroupFixture| {
        let group = fixture.describe("g").expect("a group");
        let m = group.members[0].clone();
        let sizes = (m.metadata.len(), m.assignment.len());
        (group.state.name(), group.protocol_data.to_string(), sizes)
    };
    assert_eq!(describe(&mut fixture), ("CompletingRebalance", String::new(), (0, 0)));
    let ticket = fixture.sync(&member, &[(&member.member_id, b"abc")]);
    fixture.expect_synced(ticket);
    assert_eq!(describe(&mut fixture), ("Stable", "range".to_owned(), (17, 3)));
    fixture.join_with_id(join_as(""));
    assert_eq!(describe(&mut fixture).2.0, 0);
    assert_eq!(fixture.describe("g").map(|g| g.state), Ok(ClassicGroupState::PreparingRebalance));
    assert_eq!(fixture.describe("h"), Err(GroupClientError::GroupNotFound("h".to_owned()).into()));
}

/// Probe C054: other programs read these records.
#[test]
fn records_are_those_that_kafka_writes() {
    let mut fixture = GroupFixture::new();
    let member = fixture.create_stable_group(1).remove(0);
    fixture.commit(commit_as(&member.member_id, 1, 5));
    let [
        GroupRecord::Group { value: Some(first), .. },
        GroupRecord::Group { value: Some(second), .. },
        GroupRecord::Offset { .. },
    ] = &fixture.log[..]
    else {
        panic!("{:?}", fixture.log);
    };
    let empty = GroupMetadata { state_timestamp_ms: Some(START_MS), ..GroupMetadata::default() };
    assert_eq!(**first, empty, "the first join writes an empty group");
    assert_eq!((second.generation_id, second.leader.clone()), (1, Some(member.member_id)));
    assert_eq!(second.state_timestamp_ms, Some(START_MS + 3_000), "when the generation began");
    assert_eq!(second.members[0].subscription, protocol("range").metadata);
}

#[test]
fn an_opened_bucket_lowers_the_offsets_beyond_its_ends() {
    let mut fixture = GroupFixture::new();
    let mut image = Image::default();
    image.apply_record(&TopicRecord { name: "t".into(), ..Default::default() }.into());
    for (partition_id, offset) in (0..).zip([11, 9, 12, 13]) {
        let restore_point = vec![RestorePoint { end_offset: 10, ..Default::default() }];
        let partition = PartitionRecord { partition_id, restore_point, ..Default::default() };
        image.apply_record(&partition.into());
        let mut commit = commit_as("", -1, offset);
        commit.topics[0].partitions[0].partition = partition_id;
        assert_eq!(fixture.commit(commit), "ok");
    }
    fixture.image = Arc::new(image.clone());
    fixture.fail_over();
    assert_eq!(fixture.offsets(), ["t-0=11", "t-1=9", "t-2=12", "t-3=13"], "a cluster goes on");

    let opened = RemoteStateRecord { generation: READ_ONLY_GENERATION, ..Default::default() };
    image.apply_record(&opened.into());
    fixture.image = Arc::new(image);
    fixture.batch_bytes_max = 61 + 2 * fixture.log.last().unwrap().size_bytes_max();
    fixture.fail_over();
    fixture.advance_ms(0);
    assert_eq!(fixture.offsets(), ["t-0=10", "t-1=9", "t-2=10", "t-3=10"]);
}
