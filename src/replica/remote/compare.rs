//! Compares a log with its bucket, and says what is to be done. This reads no file and changes nothing.
//! `job.rs` carries the answer out.
//!
//! As between replicas, two records are the same if they have the same offset and leader epoch. If they
//! differ, the bucket wins against a newly elected replica, and nobody wins against a leader.

use crate::partition::{ReplicaFacts, Truncation};
use ottla_base::common::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use ottla_config::BucketMode;
use ottla_remote::Manifest;
use ottla_storage::{
    CompactedAgainst, Completeness, History, LocalBase, Log, LogCopy, SourceOffsets,
};

/// Why a replica looks at the bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// It follows, and may evict what the bucket has.
    Follow,
    /// It leads, and may upload what the bucket lacks.
    Upload,
    /// It is elected, and the bucket may have more.
    TakeOver,
    /// It has taken the bucket over, or only reads it. Its records from `refetch_from` on count as missing.
    /// Unless it has all of the bucket's, it also gives up those from `comparable_end` on.
    CatchUp { refetch_from: Option<Offset>, comparable_end: Option<Offset> },
}

/// What the job has had to look up, in the rare states in which it matters.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Lookups {
    /// The log is of an older disk, and has records that the bucket has deleted and retention would keep.
    pub has_deleted_records: bool,
    /// The folder shows that there has been a later manifest.
    pub has_later_objects: bool,
    /// `ottla.remote.replace.generation` names the generation before this one.
    pub replaces_generation: bool,
    /// `ottla.remote.skip.lost.records`
    pub skips_lost_records: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Step {
    /// The replica can go on with its purpose.
    Agree,
    /// The leader has yet to make a mirror's cut in the bucket.
    Wait,
    /// Both sides keep their records until the operator chooses.
    Stop(Conflict),
    /// The bucket keeps only `start_offset..end_offset`, and then has made the cuts up to `cut_epoch`.
    CutBucket {
        start_offset: Offset,
        end_offset: Offset,
        cut_epoch: LeaderEpoch,
    },
    CutLog(Truncation),
    /// The operator has given up the evicted records below this offset.
    RaiseLogStart(Offset),
    /// The elected replica leads with what it has.
    Lead,
    /// The bucket has lost the folder that the log was cut for, so the log takes its own records back.
    TakeBack,
    /// The elected replica stamps the manifest, and then catches up.
    TakeOver(Takeover),
    /// After any `cut`, a tiered log skips the bucket's `history`, and any other downloads it.
    CatchUp {
        cut: Option<Truncation>,
        history: History,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Conflict {
    /// See [`super::TierError::LocalRecords`].
    OlderDisk,
    EvictedRecordsAreMissing,
    OtherRecords,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Takeover {
    /// The log has all that the bucket has.
    Continue,
    /// The log is going to get the bucket's end. It has deleted the records below `deleted_end` on purpose.
    Replace { refetch_from: Option<Offset>, deleted_end: Offset },
    /// The log lacks records from `refetch_from` on, and has others after the bucket's end. Those are
    /// uploaded first, because the download replaces them.
    UploadAndReplace { refetch_from: Offset, end_offset: Offset, deleted_end: Offset },
    /// The log lacks records from this offset on, but the bucket lacks tombstones that the log has removed.
    KeepHole(Offset),
}

pub(super) fn compare(
    log: &Log,
    manifest: &Manifest,
    replica: &ReplicaFacts,
    lookups: Lookups,
    purpose: Purpose,
) -> Step {
    if let Purpose::CatchUp { refetch_from, comparable_end } = purpose {
        return match replica.pending_cut {
            Some(offset) => Step::CutLog(plan_mirror_cut(log, manifest, offset)),
            None => plan_catch_up(log, manifest, refetch_from, comparable_end),
        };
    }
    if purpose == Purpose::TakeOver && manifest.end_offset == 0 && replica.awaits_own_records {
        return Step::TakeBack;
    }
    // Getting such records back may be why older disks were put in.
    if manifest.has_older_disks
        && replica.mode.has_copy()
        && replica.pending_cut.is_none()
        && (lookups.has_deleted_records || contradicts(log, replica.stable_offset, manifest))
    {
        return if purpose == Purpose::TakeOver {
            Step::Lead
        } else {
            Step::Stop(Conflict::OlderDisk)
        };
    }
    if let Some(cut) = replica.partition.cut_after(manifest.cut_epoch()) {
        let end_offset = manifest.cut_offset_for(cut.offset);
        let cut = Step::CutBucket {
            start_offset: 0,
            end_offset,
            cut_epoch: LeaderEpoch(cut.leader_epoch),
        };
        return if purpose == Purpose::Follow { Step::Wait } else { cut };
    }
    match (replica.pending_cut, purpose) {
        (Some(offset), _) => Step::CutLog(plan_mirror_cut(log, manifest, offset)),
        (None, Purpose::Upload) => plan_upload(log, manifest, replica, lookups),
        (None, Purpose::TakeOver) => plan_takeover(log, manifest, replica),
        (None, _) => Step::Agree,
    }
}

/// A log that has evicted 0..80 and is cut at 50 has no record left. It goes on after the bucket, which
/// ends at 50 now, and knows the transactions that are open there.
fn plan_mirror_cut(log: &Log, manifest: &Manifest, offset: Offset) -> Truncation {
    let mut history = history_of(manifest);
    history.start_offset = history.start_offset.max(log.start_offset());
    if offset < log.local_start_offset() && history.end_offset <= offset && !history.is_empty() {
        Truncation::Rewind(local_base(manifest, history))
    } else {
        Truncation::DivergedAt(offset)
    }
}

fn plan_upload(log: &Log, manifest: &Manifest, replica: &ReplicaFacts, lookups: Lookups) -> Step {
    let Manifest { end_offset: bucket_end, cleared_until, .. } = *manifest;
    if replica.mode == BucketMode::Leaving {
        return Step::Agree;
    }
    // Tiering was turned off, which gave up the evicted records, and on again before they were deleted.
    let is_left_over = replica.mode == BucketMode::Tiered
        && replica.deletes_on_disable
        && !replica.partition.is_closed()
        && manifest.is_tiered()
        && !manifest.has_older_disks
        && !log.has_evicted_records();
    if is_left_over && !manifest.is_empty() && is_log_newer(log, manifest) {
        let start_offset = log.start_offset().min(bucket_end);
        let end_offset = common_end(log, manifest).max(start_offset);
        return Step::CutBucket { start_offset, end_offset, cut_epoch: manifest.cut_epoch() };
    }
    let evicted_end = log.history().map_or(0, |it| it.end_offset.min(log.local_start_offset()));
    if evicted_end > bucket_end.max(log.start_offset()) {
        // The log itself has lost those segments, or its source has, or the operator accepts their loss.
        let may_have_gap =
            lookups.skips_lost_records || log.history().is_some_and(|it| !it.is_confirmed());
        let is_replaced = lookups.replaces_generation && manifest.version == 0;
        if evicted_end <= cleared_until {
            return Step::RaiseLogStart(evicted_end);
        } else if lookups.has_later_objects || !(may_have_gap || is_replaced) {
            return Step::Stop(Conflict::EvictedRecordsAreMissing);
        } else if !may_have_gap {
            return Step::RaiseLogStart(evicted_end);
        }
    }
    if manifest.is_empty() || continues(log, manifest) {
        Step::Agree
    } else {
        Step::Stop(Conflict::OtherRecords)
    }
}

fn plan_takeover(log: &Log, manifest: &Manifest, replica: &ReplicaFacts) -> Step {
    let is_backed_up = replica.mode == BucketMode::Backup;
    // Both sides keep what they have, and the leader's next job reports the conflict.
    if is_log_newer(log, manifest) && (is_backed_up || !replica.is_restoring) {
        return Step::Lead;
    }
    let refetch_from = if is_backed_up { fillable_hole(log, manifest) } else { None };
    let deleted_end = deleted_end(log, manifest);
    Step::TakeOver(match refetch_from {
        _ if !continues(log, manifest) => Takeover::Replace { refetch_from, deleted_end },
        None => Takeover::Continue,
        Some(refetch_from) if !has_purged_beyond(log, manifest) => {
            Takeover::UploadAndReplace { refetch_from, end_offset: log.end_offset(), deleted_end }
        }
        // A repair must not cost the later records. After an election, the complete copy wins.
        Some(from) if log.damaged_from().is_some() && !replica.was_replicated() => {
            Takeover::KeepHole(from)
        }
        Some(_) => Takeover::Replace { refetch_from, deleted_end },
    })
}

fn plan_catch_up(
    log: &Log,
    manifest: &Manifest,
    refetch_from: Option<Offset>,
    comparable_end: Option<Offset>,
) -> Step {
    if refetch_from.is_none() && continues(log, manifest) {
        return Step::Agree;
    }
    let common_end = common_end(log, manifest);
    let kept_end = refetch_from.into_iter().chain(comparable_end).fold(common_end, Offset::min);
    let kept = log.as_copy().below(kept_end);
    // The bucket may have got what follows a hole from this very log.
    let compacted_against =
        if refetch_from.is_some() { CompactedAgainst::NONE } else { log.compacted_against() };
    let is_lacking = kept.completeness(bucket_as_source(manifest, compacted_against)).is_lacking();
    let offset = if is_lacking { 0 } else { kept.end_offset };

    let mut history = history_of(manifest);
    let own_start = log.history().map_or(0, |it| it.start_offset);
    history.start_offset = history.start_offset.max(own_start.min(offset));
    let is_blank = log.end_offset() == history.start_offset && log.last_epoch().is_none();
    let cut = match offset {
        _ if offset >= log.end_offset() || is_blank => None,
        _ if common_end < log.end_offset() => Some(Truncation::DivergedAt(offset)),
        _ => Some(Truncation::Refetch(offset)),
    };
    Step::CatchUp { cut, history }
}

/// Whether the log has, or had, all records of the bucket.
fn continues(log: &Log, manifest: &Manifest) -> bool {
    log.continues(manifest.end_offset, manifest.last_epoch())
}

/// Up to where the log has the same records as the bucket. If epoch 1 ends at 6 in the one and at 4 in the
/// other, and they share no later epoch, that is 4.
fn common_end(log: &Log, manifest: &Manifest) -> Offset {
    let mut epoch_end = manifest.end_offset;
    for (epoch, start) in manifest.epochs().rev() {
        let own_end = log.end_offset_for_epoch(epoch).map_or(0, |(_, end)| end.min(epoch_end));
        if log.epoch_for_offset(own_end - 1) == Some(epoch) {
            return own_end;
        }
        epoch_end = start;
    }
    0
}

/// The start of the bucket's first epoch after those that it shares with the log, unless that is exact.
pub(super) fn inexact_epoch_start(log: &Log, manifest: &Manifest) -> Option<Offset> {
    let common_epoch = log.epoch_for_offset(common_end(log, manifest) - 1)?;
    let (_, start) = manifest.epochs().find(|(epoch, _)| *epoch > common_epoch)?;
    (start <= manifest.epochs_exact_from()).then_some(start)
}

/// Whether a later leader than the bucket's has gone on with other records, as while uploads were off.
fn is_log_newer(log: &Log, manifest: &Manifest) -> bool {
    log.last_epoch() > Some(LeaderEpoch(manifest.stamp.leader_epoch)) && !continues(log, manifest)
}

/// Whether the log has other committed records than the bucket, at offsets that both have.
pub(super) fn contradicts(log: &Log, stable_offset: Offset, manifest: &Manifest) -> bool {
    let from = common_end(log, manifest).max(log.start_offset()).max(manifest.start_offset);
    from < stable_offset && !continues(log, manifest)
}

/// What the bucket can add to a log that was compacted against these records.
fn bucket_as_source(manifest: &Manifest, compacted_against: CompactedAgainst) -> SourceOffsets {
    let CompactedAgainst { until, epoch } = compacted_against;
    let has_all = until <= manifest.end_offset
        && epoch.is_some()
        && manifest.epoch_for_offset(until - 1) == epoch;
    SourceOffsets {
        end_offset: if has_all { until } else { 0 },
        purged_below: manifest.compaction.purged_below,
    }
}

/// From where the log lacks records before its end that the bucket may have. One that was compacted against
/// records which neither has may lack any.
fn fillable_hole(log: &Log, manifest: &Manifest) -> Option<Offset> {
    let completeness =
        log.as_copy().completeness(bucket_as_source(manifest, log.compacted_against()));
    let from = if completeness == Completeness::LacksValues { 0 } else { log.damaged_from()? };
    let overlaps = !manifest.is_empty() && log.start_offset() <= manifest.end_offset;
    (overlaps && from < log.end_offset().min(manifest.end_offset)).then_some(from)
}

/// Whether deleted keys would return if the bucket's records were continued with the log's.
fn has_purged_beyond(log: &Log, manifest: &Manifest) -> bool {
    let Manifest { start_offset, end_offset, compaction, .. } = *manifest;
    let copy = LogCopy {
        start_offset,
        end_offset,
        compacted_until: 0,
        purged_below: compaction.purged_below,
    };
    copy.completeness(SourceOffsets::of_same_log(log.purged_below())).is_lacking()
}

/// The records below this were deleted on purpose, which the bucket may not have heard of.
fn deleted_end(log: &Log, manifest: &Manifest) -> Offset {
    let start_offset = log.start_offset().min(log.damaged_from().unwrap_or(Offset::MAX));
    let common_end = common_end(log, manifest);
    let has_diverged =
        log.last_epoch().is_some() && common_end < log.end_offset().min(manifest.end_offset);
    if has_diverged { start_offset.min(common_end) } else { start_offset }
}

pub(super) fn history_of(manifest: &Manifest) -> History {
    let Manifest { start_offset, end_offset, .. } = *manifest;
    History { start_offset, end_offset, newest_ms: manifest.newest_ms() }
}

/// What a log needs in order to begin after this part of the bucket's records.
pub(super) fn local_base(manifest: &Manifest, history: History) -> LocalBase {
    let open = manifest.open_txns().iter().filter(|_| history.end_offset == manifest.end_offset);
    let open = open.map(|it| {
        (ProducerId(it.producer_id), ProducerEpoch(it.producer_epoch as i16), it.first_offset)
    });
    LocalBase::of_bucket(history, manifest.epochs(), open)
}
