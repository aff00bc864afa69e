//! A replica whose records may lie in the gap before an epoch, against the bucket and a tiered leader.

use super::backup::setup;
use super::*;
use crate::{CompactedAgainst, FollowerStep, LeaderRecords, SourceGaps};
use ottla_base::common::{EpochStarts, LeaderEpoch};
use ottla_protocol::records::metadata::MetadataRecord;

/// An offset, a leader epoch and a key.
type Record = (Offset, i32, u8);

pub(super) fn replicated(mut setup: TieredSetup) -> TieredSetup {
    setup.records.push(partition_record(1, 0, 2, &[1, 2]));
    setup
}

pub(super) fn in_epoch_0(keys: &[u8]) -> Vec<Record> {
    Vec::from_iter((0..).zip(keys).map(|(offset, key)| (offset, 0, *key)))
}

/// Appends records as a follower of broker 2, which does not say where its epochs begin.
pub(super) fn follow_records(it: &mut TieredNode, records: &[Record], high_watermark: Offset) {
    follow_told(it, records, high_watermark, &EpochStarts::UNKNOWN);
}

fn follow_told(
    it: &mut TieredNode,
    records: &[Record],
    high_watermark: Offset,
    told: &EpochStarts,
) {
    let compacted_against = CompactedAgainst { until: 6, epoch: Some(LeaderEpoch(1)) };
    let gaps = SourceGaps { compacted_against, epoch_starts: told.clone() };
    follow_with_gaps(it, records, high_watermark, &gaps);
}

pub(super) fn follow_with_gaps(
    it: &mut TieredNode,
    records: &[Record],
    high_watermark: Offset,
    gaps: &SourceGaps,
) {
    it.node.apply([partition_change(1, 0, 2, Some(&[1, 2]))]);
    let (partition, follower) = (it.node.partition(0), &it.node.replicas.follower);
    for &(offset, epoch, key) in records {
        let FollowerStep::Fetch { position, .. } = follower.next_step(&partition) else {
            panic!("the replica does not follow")
        };
        let mut batch = BatchBuilder::new(offset).leader_epoch(LeaderEpoch(epoch));
        batch.push(NOW_MS, Some(&[key]), Some(&[0; 1000]), &[]);
        let gaps = gaps.clone();
        let records =
            LeaderRecords { batches: &batch.build(), high_watermark, start_offset: 0, gaps };
        assert!(follower.append(&partition, &mut { position }, &records));
    }
}

/// A replica without records, whose backup another one has filled.
async fn start_with_backup(records: &[Record], told: &EpochStarts) -> TieredNode {
    let end_offset = records[records.len() - 1].0 + 1;
    let mut copier = replicated(setup("compact")).start().await;
    follow_told(&mut copier, records, end_offset, told);
    copier.node.apply([partition_change(1, 0, 1, Some(&[1]))]);
    copier.settle().await;
    assert_eq!(copier.in_bucket().await, 0..end_offset);
    replicated(setup("compact")).start_on(copier.store.clone())
}

fn epoch_1_from(offset: Offset) -> EpochStarts {
    EpochStarts::new(&[(LeaderEpoch(0), 0), (LeaderEpoch(1), offset)], 0)
}

fn elect_uncleanly(it: &mut TieredNode) {
    it.node.apply([partition_change(1, 0, 2, Some(&[2]))]);
    let mut election = partition_change(1, 0, 1, Some(&[1]));
    if let MetadataRecord::PartitionChange(it) = &mut election {
        it.leader_recovery_state = 1;
    }
    it.node.apply([election]);
}

#[tokio::test(start_paused = true)]
async fn an_elected_replica_gives_up_its_records_in_the_gap_before_an_epoch_of_the_bucket() {
    for (own, high_watermark, policy) in [
        ("axy", 1, "compact"),
        ("astuvwxy", 1, "compact"),
        ("axy", 1, "delete"),
        ("axy", 3, "compact"),
    ] {
        for told in [EpochStarts::UNKNOWN, epoch_1_from(1)] {
            let mut it = start_with_backup(&[(0, 0, b'a'), (5, 1, b'k')], &told).await;
            follow_records(&mut it, &in_epoch_0(own.as_bytes()), high_watermark);
            it.configure("cleanup.policy", policy);
            elect_uncleanly(&mut it);
            let keys = [it.read(0).await, it.read_bucket().await];
            assert_eq!(keys, ["ak", "ak"], "{own}, {high_watermark}, {policy}, {told:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_elected_replica_keeps_its_records_up_to_where_the_epoch_of_the_bucket_began() {
    let mut it = start_with_backup(&[(0, 0, b'a'), (5, 1, b'k')], &epoch_1_from(2)).await;
    follow_records(&mut it, &in_epoch_0(b"axy"), 1);
    elect_uncleanly(&mut it);
    assert_eq!(it.read(0).await, "axk");
    let epoch_end = |log: &ottla_storage::Log| log.end_offset_for_epoch(LeaderEpoch(0));
    assert_eq!(it.node.partition(0).with_log(epoch_end).unwrap(), Some((LeaderEpoch(0), 2)));
}

#[tokio::test(start_paused = true)]
async fn records_above_the_high_watermark_stand_in_for_a_lost_chunk() {
    let own = in_epoch_0(b"abcdefghi");
    let uploaded = [own.as_slice(), &[(9, 1, b'j')]].concat();
    for (high_watermark, hole, lost) in [(3, None, 3), (3, None, 6), (8, Some(0), 3)] {
        let mut it = start_with_backup(&uploaded, &EpochStarts::UNKNOWN).await;
        follow_records(&mut it, &own, high_watermark);
        it.lose_chunk(lost);
        it.node.partition(0).with_log_mut(|log| log.set_damaged_from(hole));
        elect_uncleanly(&mut it);
        it.sleep(30).await;
        assert_eq!(it.read(0).await, "abcdefghij", "{high_watermark}, {hole:?}, {lost}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_copied_gap_is_not_evicted_with_the_segment_before_it() {
    let mut it = replicated(TieredSetup::default()).start().await;
    let records = [in_epoch_0(b"abcdef"), vec![(8, 1, b'g'), (9, 1, b'h')]].concat();
    follow_records(&mut it, &records, 10);
    it.node.apply([partition_change(1, 0, 2, Some(&[2])), partition_change(1, 0, 1, Some(&[1]))]);
    assert_eq!(it.settle().await, [0, 6, 10]);
    assert_eq!(it.node.cut_for_follower(2, 8).await, Some(6));
    assert_eq!(it.node.cut_for_follower(2, 6).await, None);
}
