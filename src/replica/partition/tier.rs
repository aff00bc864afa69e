//! The steps of tiered storage that need a partition's lock (D48).
//!
//! The lock is released while the store is asked. Each step therefore takes the [`Term`] in which
//! that began, and does nothing if it is over.

use std::sync::Arc;

use super::Partition;
use super::follow::{FetchPosition, fetch_position};
use super::mirror::is_opening;
use super::policy::UploadTerms;
use super::read::{FetchReader, PartitionReadParams};
use super::retention::Retention;
use super::role::ReplicaRole;
use super::state::{PartitionState, last_stable_offset};
use super::transition::Event;
use crate::error::ReplicaError;
use ottla_base::common::{LeaderEpoch, Offset};
use ottla_base::reached;
use ottla_config::{BucketMode, BucketUse, TopicConfig};
use ottla_metadata::PartitionRegistration;
use ottla_remote::Compaction;
use ottla_storage::{DiskError, Log};

#[derive(Default)]
pub(super) struct TierState {
    /// The last leader epoch in which this replica has made its log continue the bucket.
    pub reconciled_epoch: Option<LeaderEpoch>,
    /// The time of a retention check that has yet to reach the evicted records.
    pub expiry_ms: Option<i64>,
    pub uploads: Uploads,
    /// The last time that this process has led, which outlasts the handover of a shutdown.
    last_lead: Option<Lead>,
}

#[derive(Clone, Copy)]
struct Lead {
    epoch: LeaderEpoch,
    uploaded_end: Offset,
}

/// Whether `log` lacks records that the bucket had when the cluster was restored.
pub(super) fn is_behind_restore(log: Option<&Log>, role: &ReplicaRole) -> bool {
    let point = role.partition.restore_point.as_ref().filter(|it| it.end_offset > 0);
    point.is_some_and(|point| {
        let last_epoch = (point.last_epoch >= 0).then_some(LeaderEpoch(point.last_epoch));
        !log.is_some_and(|log| {
            log.last_epoch() >= Some(LeaderEpoch(point.next_epoch))
                || log.continues(point.end_offset, last_epoch)
        })
    })
}

/// Like [`is_behind_restore`], but not for a log that had got further before a repair cut it.
fn is_restoring(state: &PartitionState) -> bool {
    let restored_end = state.role().partition.restore_point.as_ref().map(|it| it.end_offset);
    is_behind_restore(state.log(), state.role())
        && state.log().and_then(Log::unreturned_end) < restored_end
}

/// What a comparison with the bucket needs to know of a replica, besides its log.
#[derive(Clone)]
pub struct ReplicaFacts {
    pub partition: Arc<PartitionRegistration>,
    pub mode: BucketMode,
    /// `remote.log.delete.on.disable`
    pub deletes_on_disable: bool,
    pub stable_offset: Offset,
    /// See [`PartitionState::pending_cut`].
    pub pending_cut: Option<Offset>,
    pub is_restoring: bool,
    /// See [`super::LogPolicy::awaits_own_records`].
    pub awaits_own_records: bool,
}

impl ReplicaFacts {
    /// Whether there were several replicas before any reassignment.
    pub fn was_replicated(&self) -> bool {
        self.partition.replicas.len() > self.partition.adding_replicas.len() + 1
    }
}

/// What a leader needs to know of the bucket for its followers and its cleaner.
#[derive(Clone, Copy, Default)]
pub(super) struct Uploads {
    pub end_offset: Offset,
    /// `follower.fetch.last.tiered.offset.enable` (KIP-1023)
    are_skipped: bool,
}

impl TierState {
    pub fn begin_epoch(&mut self) {
        self.uploads = Uploads::default();
    }

    pub fn note_lead(&mut self, epoch: LeaderEpoch) {
        let uploaded_end =
            self.last_lead.filter(|it| it.epoch == epoch).map_or(0, |it| it.uploaded_end);
        self.last_lead = Some(Lead { epoch, uploaded_end });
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
    /// The leader of an opened mirror has this too, until it has aborted the copied transactions.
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
    } else if state.is_leader() && !is_opening(state) {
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

/// How far a log may be uploaded and evicted, whatever the bucket has.
#[derive(Debug, Clone, Copy)]
pub struct TierStatus {
    pub start_offset: Offset,
    pub local_start: Offset,
    pub uploadable_end: Offset,
    pub evictable_end: Offset,
    pub active_base: Offset,
    pub is_adopted: bool,
    pub has_retention_check: bool,
    /// Only a backed-up log that is or was compacted has this.
    pub compaction: Option<Compaction>,
    /// See [`Log::compacted_against`].
    pub compacted_until: Offset,
    pub high_watermark: Offset,
    pub is_corrupt: bool,
    pub has_pending_cut: bool,
}

fn backed_up_compaction(log: &Log, config: &TopicConfig) -> Option<Compaction> {
    let compaction = Compaction {
        first_dirty_offset: log.first_dirty_offset(),
        purged_below: log.purged_below(),
    };
    let is_compacted = config.cleanup_policy.compact
        || compaction != Compaction::default()
        || log.compacted_against().until > 0;
    (is_compacted && config.bucket_mode() == BucketMode::Backup).then_some(compaction)
}

impl Partition {
    /// Returns `None` unless the replica is tiered or still has traces of that, or it leads and may have
    /// to back up or delete records.
    pub(crate) fn tier_term(&self) -> Option<Term> {
        let config = self.config();
        self.with_state(|state, _| {
            let mode = config.bucket_mode();
            let is_tiered = mode.is_tiered() || state.log()?.history().is_some();
            term_of(state, &config).filter(|term| match term.duty {
                BucketDuty::Follow | BucketDuty::Read => is_tiered,
                BucketDuty::Lead => is_tiered || mode != BucketMode::Off,
                BucketDuty::Reconcile => true,
            })
        })
    }

    /// The present term and the epoch in which this replica has led, if the bucket may lack records of that
    /// time. A later leader that has written any is left to upload them all.
    pub(crate) fn unfinished_lead(&self) -> Option<(Term, LeaderEpoch)> {
        let config = self.config();
        self.with_state(|state, _| {
            let (lead, log) = (state.tier.last_lead?, state.log()?);
            let is_unfinished =
                matches!(config.bucket_mode(), BucketMode::Backup | BucketMode::Tiered)
                    && lead.uploaded_end.max(log.start_offset()) < state.high_watermark()
                    && log.last_epoch() <= Some(lead.epoch)
                    && state.role().partition.cut_after(lead.epoch).is_none()
                    && log.damaged_from().is_none()
                    && !state.is_reconciling()
                    && !is_opening(state);
            term_of(state, &config).filter(|_| is_unfinished).zip(Some(lead.epoch))
        })
    }

    pub(crate) fn is_behind_restore(&self) -> bool {
        self.with_state(|state, _| is_behind_restore(state.log(), state.role()))
    }

    pub(crate) fn is_restoring(&self) -> bool {
        self.with_state(|state, _| is_restoring(state))
    }

    /// See [`super::LogPolicy::awaits_own_records`].
    pub(crate) fn awaits_own_records(&self) -> bool {
        self.with_state(|state, _| state.policy(&self.config()).awaits_own_records(state.log()))
    }

    /// Like [`Self::in_term`], for a comparison with the bucket.
    pub(crate) fn inspect<R>(
        &self,
        term: Term,
        inspect: impl FnOnce(&Log, &ReplicaFacts) -> R,
    ) -> Option<R> {
        let (config, _call) = (self.config(), self.disk().begin_long_call());
        self.with_state(|state, _| {
            term_of(state, &config).filter(|it| *it == term)?;
            let high_watermark = state.high_watermark();
            let facts = ReplicaFacts {
                stable_offset: last_stable_offset(state.log_mut()?, high_watermark),
                partition: state.role().partition.clone(),
                mode: config.bucket_mode(),
                deletes_on_disable: config.remote_log_delete_on_disable,
                pending_cut: state.pending_cut(),
                is_restoring: is_restoring(state),
                awaits_own_records: state.policy(&config).awaits_own_records(state.log()),
            };
            Some(inspect(state.log()?, &facts))
        })
    }

    /// See [`super::LogPolicy::can_reconcile`].
    pub(crate) fn can_reconcile(&self) -> bool {
        self.with_state(|state, _| state.policy(&self.config()).can_reconcile(state.log()))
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

    pub(crate) fn tier_status(
        &self,
        term: Term,
        terms: UploadTerms,
    ) -> Result<Option<TierStatus>, DiskError> {
        let config = self.config();
        self.with_state(|state, _| {
            let is_in_term = term_of(state, &config) == Some(term);
            let Some(log) = state.log().filter(|_| is_in_term) else { return Ok(None) };
            let compaction = backed_up_compaction(log, &config);
            let policy = state.policy(&config);
            let has_retention_check = state.tier.expiry_ms.is_some();
            let (high_watermark, pending_cut) = (state.high_watermark(), state.pending_cut());
            let log = state.log_mut().expect("a term has a log");
            let stable_offset = last_stable_offset(log, high_watermark);
            let limits = policy.bucket_limits(log, stable_offset, high_watermark, terms)?;
            Ok(Some(TierStatus {
                compaction,
                compacted_until: log.compacted_against().until,
                high_watermark,
                is_corrupt: compaction.is_some() && !log.corrupt_segments().is_empty(),
                start_offset: log.start_offset(),
                local_start: log.local_start_offset(),
                uploadable_end: limits.uploadable_end,
                evictable_end: limits.evictable_end,
                has_pending_cut: pending_cut.is_some(),
                active_base: log.active_base_offset(),
                is_adopted: log.history().is_some(),
                has_retention_check: has_retention_check && log.has_evicted_records(),
            }))
        })
    }

    /// The retention that is due for the evicted records, and the time that counts for it.
    pub(crate) fn take_retention_check(&self) -> Option<(Retention, i64)> {
        self.with_state(|state, _| {
            let expiry_ms = state.tier.expiry_ms.take()?;
            Some((state.policy(&self.config()).retention(), expiry_ms))
        })
    }

    pub(crate) fn note_uploads(&self, term: Term, end_offset: Offset, are_skipped: bool) {
        self.with_state(|state, _| {
            if term_of(state, &self.config()) == Some(term) {
                state.tier.uploads = Uploads { end_offset, are_skipped };
                state.tier.last_lead.iter_mut().for_each(|it| it.uploaded_end = end_offset);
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
        let uploaded_base = if skips { log.segment_base_for(uploads.end_offset) } else { 0 };
        let base_offset = uploaded_base.max(local_start);
        match params.reader {
            FetchReader::Follower(_) if offset < base_offset => {
                let base = self.disk().call(|| log.local_base_at(base_offset));
                let base = base.map_err(|error| ReplicaError::from_read_error(&error))?;
                Err(ReplicaError::MovedToTieredStorage(Box::new(base.encode())))
            }
            _ if offset < local_start => Err(ReplicaError::MovedToTieredStorage(Box::default())),
            _ => Ok(()),
        }
    }

    /// Where the log ends, while the replica awaits the bucket in `epoch`.
    pub(crate) fn reconciling_position(&self, epoch: LeaderEpoch) -> Option<FetchPosition> {
        self.with_state(|state, _| {
            let awaits_bucket = state.is_reconciling() || state.pending_cut().is_some();
            fetch_position(state).filter(|it| it.leader_epoch == epoch && awaits_bucket)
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
            state.waiters.wake_all(wakeups);
            if let Some(tickets) = &mut state.tickets {
                tickets.take_of_consumers().give_back();
            }
        });
    }
}
