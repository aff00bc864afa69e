//! Compares each small log with each small bucket.

use super::epoch_gap::{follow_with_gaps, replicated};
use super::*;
use crate::partition::ReplicaFacts;
use crate::remote::compare::{Conflict, Lookups, Purpose, Step, Takeover, compare};
use crate::{CompactedAgainst, SourceGaps, Truncation};
use ottla_base::common::{EpochStarts, LeaderEpoch};
use ottla_config::BucketMode;
use ottla_metadata::PartitionRegistration;
use ottla_protocol::records::metadata::{MirrorCut, PartitionMirror};
use std::sync::Arc;

/// The leader epoch of each offset, in the logs of four leaders.
const HISTORIES: [[i32; 4]; 4] = [[0, 0, 0, 0], [0, 1, 1, 1], [0, 0, 2, 2], [0, 1, 1, 3]];

/// The first part of a history.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Prefix {
    epochs: &'static [i32],
    /// A bit for each offset that compaction has removed.
    gaps: u32,
}

impl Prefix {
    fn all() -> Vec<Self> {
        let parts = HISTORIES.iter().flat_map(|it| (1..=it.len()).map(|len| &it[..len]));
        let with_gaps = |epochs: &'static [i32]| {
            (0..1 << (epochs.len() - 1)).map(move |gaps| Self { epochs, gaps })
        };
        let mut all = Vec::from_iter(parts.flat_map(with_gaps));
        all.sort();
        all.dedup();
        all
    }

    fn end(self) -> Offset {
        self.epochs.len() as Offset
    }

    fn last_epoch(self) -> i32 {
        self.epochs[self.epochs.len() - 1]
    }

    fn shared_end(self, other: Self) -> Offset {
        self.epochs.iter().zip(other.epochs).take_while(|(a, b)| a == b).count() as Offset
    }

    async fn follower(self) -> TieredNode {
        let mut it = replicated(backup::setup("compact")).start().await;
        (0..3).for_each(|_| it.node.apply([partition_change(1, 0, 2, None)]));
        let mut starts = Vec::from_iter(self.epochs.iter().copied().map(LeaderEpoch).zip(0..));
        starts.dedup_by_key(|it| it.0);
        let compacted_against = match self.gaps {
            0 => CompactedAgainst::NONE,
            _ => {
                CompactedAgainst { until: self.end(), epoch: Some(LeaderEpoch(self.last_epoch())) }
            }
        };
        let gaps = SourceGaps { compacted_against, epoch_starts: EpochStarts::new(&starts, 0) };
        let kept = (0..).zip(self.epochs).filter(|(offset, _)| self.gaps & 1 << offset == 0);
        let records = Vec::from_iter(kept.map(|(offset, epoch)| (offset, *epoch, offset as u8)));
        follow_with_gaps(&mut it, &records, self.end(), &gaps);
        it
    }

    /// As the leader of the last epoch has left it.
    async fn manifest(self) -> Manifest {
        let mut it = self.follower().await;
        it.node.apply([partition_change(1, 0, 1, Some(&[1]))]);
        it.settle().await;
        let mut manifest = it.manifest().await;
        assert_eq!(manifest.end_offset, self.end());
        manifest.stamp.leader_epoch = self.last_epoch();
        manifest
    }
}

fn facts(cuts: Vec<MirrorCut>) -> ReplicaFacts {
    let mirror = Some(Arc::new(PartitionMirror { cuts, ..PartitionMirror::default() }));
    ReplicaFacts {
        partition: Arc::new(PartitionRegistration { mirror, ..PartitionRegistration::default() }),
        mode: BucketMode::Backup,
        deletes_on_disable: false,
        stable_offset: 0,
        pending_cut: None,
        is_restoring: false,
        awaits_own_records: false,
    }
}

fn check_without_cut(own: Prefix, bucket: Prefix, step_for: impl Fn(Purpose) -> Step) {
    let (shared_end, case) = (own.shared_end(bucket), format!("{own:?} against {bucket:?}"));
    let catch_up = step_for(Purpose::CatchUp { refetch_from: None, comparable_end: None });
    let steps = [step_for(Purpose::Upload), step_for(Purpose::TakeOver)];
    assert_eq!(step_for(Purpose::Follow), Step::Agree, "{case}");
    if shared_end == bucket.end() {
        assert_eq!(steps, [Step::Agree, Step::TakeOver(Takeover::Continue)], "{case}");
        return assert_eq!(catch_up, Step::Agree, "{case}");
    }
    let election = match own.last_epoch() > bucket.last_epoch() {
        true => Step::Lead,
        false => Step::TakeOver(Takeover::Replace { refetch_from: None, deleted_end: 0 }),
    };
    assert_eq!(steps, [Step::Stop(Conflict::OtherRecords), election], "{case}");
    let Step::CatchUp { cut, .. } = catch_up else { panic!("{case}: {catch_up:?}") };
    // What is left of a compacted log would lack the values that the cut records have displaced.
    let kept_end = if own.gaps == 0 { shared_end } else { 0 };
    let expected = (shared_end < own.end()).then_some(Truncation::DivergedAt(kept_end));
    assert_eq!(cut, expected, "{case}");
}

#[tokio::test(start_paused = true)]
async fn a_log_continues_the_bucket_only_if_it_has_its_epochs_and_else_keeps_what_both_share() {
    let mut buckets = Vec::new();
    for prefix in Prefix::all() {
        buckets.push((prefix, prefix.manifest().await));
    }
    for own in Prefix::all() {
        let it = own.follower().await;
        let partition = it.node.partition(0);
        for (bucket, manifest) in &buckets {
            let step_for = |cuts, purpose| {
                let facts = facts(cuts);
                partition
                    .with_log(|log| compare(log, manifest, &facts, Lookups::default(), purpose))
            };
            check_without_cut(own, *bucket, |purpose| step_for(Vec::new(), purpose).unwrap());
            // Nobody takes anything from a bucket that has missed a cut, or adds to it.
            for offset in 0..=4 {
                let cuts = || vec![MirrorCut { leader_epoch: 9, offset }];
                let end_offset = if offset < bucket.end() { 0 } else { offset };
                let cut =
                    Step::CutBucket { start_offset: 0, end_offset, cut_epoch: LeaderEpoch(9) };
                let purposes = [Purpose::Follow, Purpose::Upload, Purpose::TakeOver];
                let steps = purposes.map(|purpose| step_for(cuts(), purpose).unwrap());
                assert_eq!(steps, [Step::Wait, cut.clone(), cut], "{own:?}, {bucket:?}, {offset}");
            }
        }
    }
}
