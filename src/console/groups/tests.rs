//! Which findings the offsets of a group give.

use super::lag_findings::{Remedy, remedy};
use super::*;
use ottla_coordinator::group::RebalanceReason::{self, Join, Leave};
use ottla_coordinator::group::{GroupPartition, MemberOverview, Rebalance};
use ottla_lag::{History, Lag, PartitionLag, PartitionSurvey, TopicLag};

const NOW_MS: i64 = 100_000_000;

/// It gets ten records a second. The next has waited `wait_s`, and the last commit was `silence_s` ago.
fn partition(owner: usize, wait_s: i64, silence_s: i64) -> PartitionLag {
    let commit_ms = Some(NOW_MS - silence_s * 1000);
    let mut partition = PartitionLag {
        position: GroupPartition {
            offset: Some(1),
            commit_ms,
            owner: Some(owner),
            ..Default::default()
        },
        log: Some(PartitionSurvey { end_offset: 9, rate: 10.0, ..Default::default() }),
        lag: Some(Lag { records: 8, time_ms: Some(wait_s * 1000), ..Default::default() }),
        ..Default::default()
    };
    partition.backlog.first_ms = Some(NOW_MS - wait_s * 1000);
    partition
}

fn unbegun() -> PartitionLag {
    let position = GroupPartition { owner: Some(0), ..Default::default() };
    PartitionLag { position, lag: None, backlog: Default::default(), ..partition(0, 0, 0) }
}

fn topic(partitions: &[PartitionLag], growth: i32) -> TopicLag {
    let trend = (0..9).fold(History::default(), |all, it| all.with((100 + it * growth).into()));
    TopicLag {
        partitions: partitions.to_vec(),
        lag: partitions[0].lag,
        trend,
        ..Default::default()
    }
}

fn group(partitions: &[PartitionLag], growth: i32) -> GroupSurvey {
    let overview = GroupOverview { state: "Stable".into(), ..Default::default() };
    GroupSurvey { overview, topics: vec![topic(partitions, growth)], trouble: None }
}

fn kinds_of(group: &GroupSurvey) -> Vec<FindingKind> {
    troubles(group, &Transactions::default(), NOW_MS).iter().map(|it| it.kind).collect()
}

fn kinds(partitions: &[PartitionLag], growth: i32) -> Vec<FindingKind> {
    kinds_of(&group(partitions, growth))
}

fn note_kinds(group: &GroupSurvey) -> Vec<FindingKind> {
    let notes =
        lag_findings::notes(&group.overview, &group.topics[0], &Transactions::default(), NOW_MS);
    notes.iter().map(|it| it.kind).collect()
}

fn rebalance(reason: RebalanceReason, age_s: i64) -> Rebalance {
    let rebalance = serde_json::json!({
        "time_ms": NOW_MS - age_s * 1000, "epoch": 0, "reason": reason, "member_id": "m",
        "client_reason": "", "former_member": {"client_id": "c", "poll_interval_ms": 300_000},
    });
    serde_json::from_value(rebalance).unwrap()
}

fn unowned(wait_s: i64, silence_s: i64) -> PartitionLag {
    let mut partition = partition(0, wait_s, silence_s);
    partition.position.owner = None;
    partition
}

fn deleted_to(start_offset: i64, partition: PartitionLag) -> PartitionLag {
    PartitionLag {
        log: partition.log.map(|it| PartitionSurvey { start_offset, ..it }),
        ..partition
    }
}

#[test]
fn a_member_that_catches_up_in_one_partition_after_the_other_is_healthy() {
    let backlog = [partition(0, 600, 1), partition(0, 600, 600), unbegun()];
    assert_eq!(kinds(&backlog, -1), []);
    assert_eq!(kinds(&backlog, 1), [FindingKind::Slowness]);
    assert_eq!(kinds(&[partition(0, 0, 1), partition(0, 600, 600)], 0), [FindingKind::Stall]);
}

#[test]
fn a_consumer_that_only_commits_can_be_too_slow_but_a_reset_or_a_pause_between_checkpoints_is_not()
{
    let after = |offset, mut partition: PartitionLag| {
        let mut earlier = partition;
        earlier.position.offset = Some(offset);
        partition.follow(&earlier);
        [partition]
    };
    assert_eq!(kinds(&after(0, unowned(60, 1)), 1), [FindingKind::Slowness]);
    assert_eq!(kinds(&after(5, unowned(60, 1)), 1), []);
    assert_eq!(kinds(&after(0, unowned(300, 280)), 1), []);
    assert_eq!(kinds(&after(0, unowned(9000, 1000)), 1), []);
}

#[test]
fn old_events_that_came_after_the_last_commit_are_no_trouble() {
    let mut fresh = partition(0, 3600, 25);
    fresh.backlog.present_ms = Some(NOW_MS - 20_000);
    fresh.backlog.expiry_ms = Some(NOW_MS + 1000);
    assert_eq!(kinds(&[fresh], 1), []);
}

#[test]
fn producers_are_blamed_only_if_they_write_unevenly() {
    let remedy_with = |other| remedy(&topic(&[partition(0, 30, 1), other], 1), NOW_MS);
    assert_eq!(remedy_with(unbegun()), Remedy::MoreMembers);
    assert_eq!(remedy_with(partition(0, 0, 1)), Remedy::MoreMembers);
    assert_eq!(remedy_with(partition(1, 0, 1)), Remedy::FasterMember);
    assert_eq!(remedy_with(partition(1, 30, 1)), Remedy::MorePartitions);
    let idle = PartitionLag { log: Some(PartitionSurvey::default()), ..partition(1, 0, 1) };
    assert_eq!(remedy_with(idle), Remedy::EvenProducers);
}

#[test]
fn committing_the_same_offset_is_no_progress() {
    let kinds_after = |earlier, offset| {
        let mut now = partition(0, 600, 1);
        now.position.offset = Some(offset);
        now.follow(&earlier);
        kinds(&[now], 1)
    };
    assert_eq!(kinds_after(partition(0, 600, 70), 1), [FindingKind::Stall]);
    assert_eq!(kinds_after(partition(0, 600, 30), 1), []);
    assert_eq!(kinds_after(partition(0, 600, 70), 2), [FindingKind::Slowness]);
}

#[test]
fn restarts_without_progress_are_a_stall_also_between_two_members() {
    let kinds_with = |partition, reasons: [RebalanceReason; 2], age_s: i64| {
        let mut group = group(&[partition], 0);
        let events = reasons.repeat(3).into_iter().zip(age_s..);
        group.overview.rebalances = events.map(|it| rebalance(it.0, it.1)).collect();
        kinds_of(&group)
    };
    assert_eq!(kinds_with(unowned(90, 90), [Join, Leave], 1), [FindingKind::Stall]);
    assert_eq!(kinds_with(unowned(90, 2), [Join, Leave], 1), [], "it gets further");
    assert_eq!(kinds_with(unowned(90, 90), [Join, Join], 1), [], "its members start");
    assert_eq!(kinds_with(unowned(90, 90), [Join, Leave], 70), [], "it was stopped");
}

#[test]
fn a_topic_that_the_members_have_left_behind_is_only_a_note() {
    let mut group = group(&[deleted_to(5, unowned(90, 90))], 0);
    assert_eq!(kinds_of(&group), [FindingKind::OffsetRange]);
    group.overview.members.push(MemberOverview { topics: vec!["v2".into()], ..Default::default() });
    assert_eq!(kinds_of(&group), []);
    assert_eq!(note_kinds(&group), [FindingKind::Subscription]);
}

#[test]
fn what_was_committed_between_two_readings_is_not_lost() {
    let kinds_at = |offset| {
        let mut group = group(&[deleted_to(5, partition(0, 0, 1))], 0);
        assert!(group.has_doubtful_loss(NOW_MS));
        let position = GroupPartition { offset: Some(offset), ..Default::default() };
        let topics = vec![(String::new(), vec![position])];
        group.confirm_losses(&GroupOverview { topics, ..Default::default() });
        kinds_of(&group)
    };
    assert_eq!(kinds_at(4), [FindingKind::OffsetRange]);
    assert_eq!(kinds_at(5), []);
    assert_eq!(kinds_at(20), []);
}

#[test]
fn a_member_that_never_commits_is_suspect_only_after_its_first_poll() {
    let kinds_after = |stay_s| {
        let mut group = group(&[unbegun()], 0);
        group.overview.rebalances = vec![rebalance(Leave, 0), rebalance(Join, stay_s)];
        kinds_of(&group)
    };
    assert_eq!(kinds_after(303), [FindingKind::MemberRemoval]);
    assert_eq!(kinds_after(400), []);
}

#[test]
fn a_short_retention_is_no_danger_between_the_runs_of_a_job() {
    let kinds_after = |wait_s| {
        let mut partition = unowned(wait_s, wait_s);
        partition.backlog.expiry_ms = Some(NOW_MS + (3600 - wait_s) * 1000);
        kinds(&[partition], 0)
    };
    assert_eq!(kinds_after(80), []);
    assert_eq!(kinds_after(1900), [FindingKind::Retention]);
}

#[test]
fn a_new_group_is_told_that_all_records_were_deleted() {
    assert_eq!(note_kinds(&group(&[deleted_to(9, unbegun())], 0)), [FindingKind::Retention]);
}
