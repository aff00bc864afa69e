//! Which findings the offsets of a group give.

use super::lag_findings::{Remedy, remedy};
use super::*;
use ottla_coordinator::group::GroupPartition;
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
    PartitionLag { position, lag: None, ..partition(0, 0, 0) }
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

fn kinds(partitions: &[PartitionLag], growth: i32) -> Vec<FindingKind> {
    let group = GroupSurvey {
        overview: GroupOverview::default(),
        topics: vec![topic(partitions, growth)],
        trouble: None,
    };
    troubles(&group, &Transactions::default(), NOW_MS).iter().map(|it| it.kind).collect()
}

#[test]
fn a_member_that_catches_up_in_one_partition_after_the_other_is_healthy() {
    let backlog = [partition(0, 600, 1), partition(0, 600, 600), unbegun()];
    assert_eq!(kinds(&backlog, -1), []);
    assert_eq!(kinds(&backlog, 1), [FindingKind::Slowness]);
    assert_eq!(kinds(&[partition(0, 0, 1), partition(0, 600, 600)], 0), [FindingKind::Stall]);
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
