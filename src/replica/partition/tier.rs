//! The steps of tiered storage that need a partition's lock (D48).
//!
//! The lock is released while the store is asked. Each step therefore takes the [`Term`] in which
//! that began, and does nothing if it is over.

use std::sync::Arc;

use super::Partition;
use super::follow::{FetchPosition, fetch_position, log_at};
use super::read::{FetchReader, PartitionReadParams};
use super::retention::Retention;
use super::role::ReplicaRole;
use super::state::{PartitionState, last_stable_offset};
use super::transition::Event;
use crate::error::ReplicaError;
use ottla_base::common::{LeaderEpoch, Offset};
use ottla_base::reached;
use ottla_config::{BucketUse, TopicConfig};
use ottla_remote::Compaction;
use ottla_storage::{DiskError, LocalBase, Log};

#[derive(Default)]
pub(super) struct TierState {
    /// The last leader epoch in which this replica has made its log continue the bucket.
    pub reconciled_epoch: Option<LeaderEpoch>,
    /// The time of a retention check that has yet to reach the evicted records.
    pub expiry_ms: Option<i64>,
    pub uploads: Uploads,
    /// See [`cleaned_end`].
    unrecorded_pass_end: Option<Offset>,
}

/// Whether `log` lacks records that the bucket had when the cluster was restored.
pub(super) fn is_behind_restore(log: Option<&Log>, role: &ReplicaRole) -> bool {
    let point = role.partition.restore_point.as_ref().filter(|it| it.end_offset > 0);
    point.filter(|_| !role.partition.is_closed()).is_some_and(|point| {
        let last_epoch = (point.last_epoch >= 0).then_some(LeaderEpoch(point.last_epoch));
        !log.is_some_and(|log| {
            log.last_epoch() >= Some(LeaderEpoch(point.next_epoch))
                || log.continues(point.end_offset, last_epoch)
        })
    })
}

/// What a leader needs to know of the bucket for its followers and its cleaner.
#[derive(Clone, Copy, Default)]
pub(super) struct Uploads {
    end_offset: Offset,
    /// `follower.fetch.last.tiered.offset.enable` (KIP-1023)
    are_skipped: bool,
}

impl TierState {
    pub fn begin_epoch(&mut self) {
        self.uploads = Uploads::default();
        self.unrecorded_pass_end = None;
    }
}

/// While this stays the same, so do the replica's role and its records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Term {
    pub leader_epoch: LeaderEpoch,
    pub duty: BucketDuty,
    truncation_count: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BucketDuty {
    /// The leader of a closed mirror has this too, because its source may still cut the log.
    Follow,
    Lead,
    Reconcile,
    /// The leader serves a bucket that its node has only opened.
    Read,
}

fn term_of(state: &PartitionState, config: &TopicConfig) -> Option<Term> {
    let role = state.role();
    let duty = if state.is_reconciling() {
        BucketDuty::Reconcile
    } else if config.bucket_use == BucketUse::ReadOnly {
        BucketDuty::Read
    } else if state.is_leader() && state.mirror().is_none() {
        BucketDuty::Lead
    } else {
        BucketDuty::Follow
    };
    Some(Term {
        leader_epoch: role.leader_epoch,
        duty,
        truncation_count: state.log()?.truncation_count(),
    })
}

/// The records of a leader below this may have displaced earlier ones in passes that are over.
///
/// A log does not record how far an interrupted pass came, nor a pass over the log that it copied.
/// A leader assumes the worst once, so that its uploads can get past that offset.
fn cleaned_end(state: &mut PartitionState, config: &TopicConfig) -> Option<Offset> {
    term_of(state, config).filter(|it| it.duty == BucketDuty::Lead)?;
    let high_watermark = state.high_watermark();
    let log = state.log_mut()?;
    let (recorded_end, end_offset) = (log.first_dirty_offset(), log.end_offset());
    // After a restart, the stable offset may be lower than the cleaner saw it.
    let worst_end = last_stable_offset(log, high_watermark).max(log.active_base_offset());
    let unrecorded_end = *state.tier.unrecorded_pass_end.get_or_insert(worst_end);
    Some(unrecorded_end.max(recorded_end).min(end_offset))
}

/// How far a log may be uploaded and evicted, whatever the bucket has.
#[derive(Debug, Clone, Copy)]
pub struct TierStatus {
    pub start_offset: Offset,
    pub local_start: Offset,
    pub end_offset: Offset,
    pub uploadable_end: Offset,
    pub evictable_end: Offset,
    pub active_base: Offset,
    pub is_adopted: bool,
    pub has_retention_check: bool,
    /// Only a backed-up log that is or was compacted has this.
    pub compaction: Option<Compaction>,
    /// The records below this may have displaced earlier ones.
    pub cleaned_end: Offset,
    pub is_corrupt: bool,
    /// See [`ReplicaRole::copied_epochs_end`].
    pub copied_epochs_end: LeaderEpoch,
}

fn backed_up_compaction(log: &Log, config: &TopicConfig) -> Option<Compaction> {
    let compaction = Compaction {
        first_dirty_offset: log.first_dirty_offset(),
        purged_below: log.purged_below(),
    };
    let is_compacted = config.cleanup_policy.compact || compaction != Compaction::default();
    (is_compacted && config.is_backed_up()).then_some(compaction)
}

/// Also evicts corrupt segments, whose records the bucket has intact.
fn evictable_end(
    log: &Log,
    config: &TopicConfig,
    stable_offset: Offset,
    now_ms: i64,
) -> Result<Offset, DiskError> {
    let retention = Retention {
        bytes: config.effective_local_retention_bytes(),
        ms: config.effective_local_retention_ms(),
    };
    let corrupt_end = log.corrupt_segments().last().and_then(|base| {
        let segment = log.segments().into_iter().find(|it| it.base_offset == *base)?;
        Some(segment.next_base_offset.min(stable_offset))
    });
    Ok(retention.exceeded_until(log, stable_offset, now_ms)?.max(corrupt_end).unwrap_or(0))
}

fn uploadable_end(
    log: &Log,
    config: &TopicConfig,
    stable_offset: Offset,
    now_ms: i64,
) -> Result<Offset, DiskError> {
    let lag =
        Retention { bytes: config.effective_copy_lag_bytes(), ms: config.effective_copy_lag_ms() };
    if lag.bytes == 0 || lag.ms == 0 {
        return Ok(stable_offset);
    }
    Ok(lag.exceeded_until(log, stable_offset, now_ms)?.unwrap_or(0))
}

impl Partition {
    /// Returns `None` unless the replica is tiered or still has traces of that, or it leads and may have
    /// to back up or delete records.
    pub(crate) fn tier_term(&self) -> Option<Term> {
        let config = self.config();
        self.with_state(|state, _| {
            let is_tiered = config.remote_storage_enable || state.log()?.history().is_some();
            term_of(state, &config).filter(|term| match term.duty {
                BucketDuty::Follow | BucketDuty::Read => is_tiered,
                BucketDuty::Lead => {
                    is_tiered || config.is_backed_up() || config.remote_log_delete_on_disable
                }
                BucketDuty::Reconcile => true,
            })
        })
    }

    pub(crate) fn is_behind_restore(&self) -> bool {
        self.with_state(|state, _| is_behind_restore(state.log(), state.role()))
    }

    /// Stops leading until the log has caught up with the bucket once more.
    pub(crate) fn await_bucket(self: &Arc<Self>) {
        self.change_state(|partition, state, wakeups| {
            partition.transition(state, Event::BucketAhead, wakeups);
        });
    }

    /// Calls `step` with the log and its last stable offset.
    pub(crate) fn in_term<R>(
        &self,
        term: Term,
        step: impl FnOnce(&mut Log, Offset) -> R,
    ) -> Option<R> {
        self.with_state(|state, _| {
            term_of(state, &self.config()).filter(|it| *it == term)?;
            let high_watermark = state.high_watermark();
            let log = state.log_mut()?;
            let stable_offset = last_stable_offset(log, high_watermark);
            Some(step(log, stable_offset))
        })
    }

    /// On a disk that `is_crowded`, no segment waits for the local retention or the copy lag.
    pub(crate) fn tier_status(
        &self,
        term: Term,
        now_ms: i64,
        is_crowded: bool,
    ) -> Result<Option<TierStatus>, DiskError> {
        let config = self.config();
        self.with_state(|state, _| {
            let is_in_term = term_of(state, &config) == Some(term);
            let Some(log) = state.log().filter(|_| is_in_term) else { return Ok(None) };
            let compaction = backed_up_compaction(log, &config);
            let cleaned_end = compaction.and_then(|_| cleaned_end(state, &config)).unwrap_or(0);
            let has_retention_check = state.tier.expiry_ms.is_some();
            let copied_epochs_end = state.role().copied_epochs_end();
            let high_watermark = state.high_watermark();
            let log = state.log_mut().expect("a term has a log");
            let stable_offset = last_stable_offset(log, high_watermark);
            let (uploadable_end, evictable_end) = if config.is_backed_up() {
                (stable_offset, 0)
            } else if !config.remote_storage_enable || config.remote_log_copy_disable {
                (0, 0)
            } else if is_crowded {
                (stable_offset, stable_offset)
            } else {
                (
                    uploadable_end(log, &config, stable_offset, now_ms)?,
                    evictable_end(log, &config, stable_offset, now_ms)?,
                )
            };
            Ok(Some(TierStatus {
                compaction,
                cleaned_end,
                is_corrupt: compaction.is_some() && !log.corrupt_segments().is_empty(),
                start_offset: log.start_offset(),
                local_start: log.local_start_offset(),
                end_offset: log.end_offset(),
                uploadable_end: uploadable_end.max(evictable_end),
                evictable_end,
                copied_epochs_end,
                active_base: log.active_base_offset(),
                is_adopted: log.history().is_some(),
                has_retention_check: has_retention_check && log.has_evicted_records(),
            }))
        })
    }

    /// A pass that is interrupted, or whose offset map is full, changes records beyond the end that it stores.
    pub(crate) fn note_pass_range(&self, end_offset: Offset) {
        self.with_state(|state, _| {
            if let Some(end) = &mut state.tier.unrecorded_pass_end {
                *end = end_offset.max(*end);
            }
        });
    }

    /// A sole replica fills a hole from its backup, whose keys would return without their tombstones.
    pub(crate) fn backup_lacks_tombstones(&self) -> bool {
        let config = self.config();
        config.is_backed_up()
            && self.with_state(|state, _| {
                !state.role().is_replicated()
                    && state.mirror().is_none()
                    && cleaned_end(state, &config)
                        .is_none_or(|end| state.tier.uploads.end_offset < end)
            })
    }

    pub(crate) fn take_retention_check(&self) -> Option<i64> {
        self.with_state(|state, _| state.tier.expiry_ms.take())
    }

    pub(crate) fn note_uploads(&self, term: Term, end_offset: Offset, are_skipped: bool) {
        self.with_state(|state, _| {
            if term_of(state, &self.config()) == Some(term) {
                state.tier.uploads = Uploads { end_offset, are_skipped };
            }
        });
    }

    /// Fails if another replica is to leave the records that it asks for to the bucket.
    #[cold]
    pub(super) fn check_peer_reaches(
        &self,
        log: &Log,
        params: &PartitionReadParams<'_>,
        uploads: Uploads,
    ) -> Result<(), ReplicaError> {
        let (offset, local_start) = (params.fetch_offset, log.local_start_offset());
        let skips = uploads.are_skipped && params.last_fetched_epoch.is_none();
        if matches!(params.reader, FetchReader::Follower(_)) && (skips || offset < local_start) {
            let last = log.segment_base_for(uploads.end_offset);
            let bases = if skips { [last, local_start] } else { [local_start, last] };
            for base in bases.into_iter().filter(|base| *base > offset) {
                let base = self.disk().call(|| log.local_base_at(base));
                if let Some(base) = base.map_err(|error| ReplicaError::from_read_error(&error))? {
                    return Err(ReplicaError::MovedToTieredStorage(Box::new(base.encode())));
                }
                tracing::warn!(partition = %self.name(), "a segment lacks its producer snapshot, so a new replica must begin with another");
            }
        }
        if offset < local_start {
            Err(ReplicaError::MovedToTieredStorage(Box::default()))
        } else {
            Ok(())
        }
    }

    /// Where the log ends, while the leader of `epoch` awaits the bucket.
    pub(crate) fn reconciling_position(&self, epoch: LeaderEpoch) -> Option<FetchPosition> {
        self.with_state(|state, _| {
            fetch_position(state).filter(|it| it.leader_epoch == epoch && state.is_reconciling())
        })
    }

    /// Marks a damaged log as damaged from its start, and stores that.
    pub(crate) fn widen_damage(&self) -> Result<(), DiskError> {
        self.with_state(|state, _| state.set_damaged_from(state.damaged_from().and(Some(0))));
        self.store_state()
    }

    /// See [`Log::skip_to`]. Does nothing if the replica has left `position`.
    pub(crate) fn skip_to(
        &self,
        position: FetchPosition,
        base: &LocalBase,
        now_ms: i64,
    ) -> Result<(), DiskError> {
        let _call = self.disk().begin_long_call();
        self.with_state(|state, wakeups| {
            let Some(log) = log_at(state, position) else { return Ok(()) };
            let result = log.skip_to(base, now_ms);
            let (from, to) = (position.end_offset, log.end_offset());
            tracing::info!(partition = %self.name(), from, to, "the log goes on after records that the bucket has");
            reached!("skip of evicted records");
            state.set_high_watermark(to);
            state.set_damaged_from(state.damaged_from().and(Some(to)));
            state.waiters_mut().wake_all(wakeups);
            result
        })
    }

    /// Ends the wait for the bucket, whose records end at `bucket_end`.
    pub(crate) fn lead_after_reconciling(&self, epoch: LeaderEpoch, bucket_end: Offset) {
        self.with_state(|state, wakeups| {
            if state.is_reconciling() && state.role().leader_epoch == epoch {
                reached!("leader reconciled with the bucket");
                self.transition(state, Event::Reconciled(bucket_end), wakeups);
            }
        });
    }

    /// Has the waiting fetches look again, because a download has ended.
    pub(crate) fn wake_readers(self: &Arc<Self>) {
        self.change_state(|_, state, wakeups| {
            state.waiters_mut().wake_all(wakeups);
            if let Some(tickets) = &mut state.tickets {
                tickets.take_of_consumers().give_back();
            }
        });
    }
}
