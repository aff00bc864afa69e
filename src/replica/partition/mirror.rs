//! A leader that copies a partition of another cluster, and its opening (D47). Its followers need
//! not know of that.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Notify;

use super::Partition;
use super::append::{PendingAck, RequiredAcks};
use super::cut::Truncation;
use super::follow::{FetchPosition, fetch_position, log_at};
use super::maintenance::FlushScope;
use super::state::PartitionState;
use crate::error::{ReplicaClientError, ReplicaError, RetriableReplicaError};
use ottla_base::common::{EpochStarts, LeaderEpoch, NO_OFFSET, Offset, ProducerId, lock};
use ottla_base::env::Instant;
use ottla_base::reached;
use ottla_storage::{CompactedAgainst, SourceGaps, StorageError};

/// The tool reports every one to five seconds. After this long without it, the lag is unknown.
const REPORT_AGE_MAX: Duration = Duration::from_secs(10);
const DAMAGE: &str = "The copy has corrupt or missing records. Unless another replica supplies them, \
    delete the copy to mirror it anew.";
const PENDING_CUT: &str =
    "The target has put off a cut. Is its disk full, or its bucket slow or away?";

/// Why a leader takes no writes from clients.
pub(super) enum MirrorState {
    Closed(Option<ToolReport>),
    /// Copied transactions have yet to be aborted.
    Opening(LeaderEpoch),
}

/// What the tool has last told this leader.
#[derive(Clone)]
pub(super) struct ToolReport {
    time: Instant,
    source_end: Option<Offset>,
    failure: Option<Arc<str>>,
}

/// The log of a closed partition on its leader.
#[derive(Debug, Clone, Copy)]
pub struct CopyPosition {
    pub start_offset: Offset,
    pub high_watermark: Offset,
    pub end: FetchPosition,
}

pub struct MirrorAppendParams {
    pub partition: Arc<Partition>,
    /// Nothing happens if the log ends elsewhere.
    pub position: FetchPosition,
    pub batches: Bytes,
    pub epoch_starts: EpochStarts,
    pub source_start: Offset,
    pub source_end: Option<Offset>,
}

/// The work that remains after the lock is released. Batches may be written despite an error.
#[derive(Default)]
pub struct MirroredAppend {
    pub error: Option<StorageError>,
    pub offset_count: u64,
    pub due_flush: Option<FlushScope>,
    pub pending_ack: Option<PendingAck>,
}

/// What the leader knows of a partition that is or was a copy.
#[derive(Debug, Default)]
pub struct MirrorStatus {
    pub is_closed: bool,
    pub copied_end: Offset,
    /// As of the last report, however old that is.
    pub source_end: Option<Offset>,
    pub lag: Option<i64>,
    pub contact_age: Option<Duration>,
    pub failure: Option<Arc<str>>,
    /// Those that an opening would abort, each with its first offset.
    pub open_transactions: Vec<(ProducerId, Offset)>,
}

/// Call this when a leader's epoch begins, and when its opening has made progress.
pub(super) fn update_mirror_state(state: &mut PartitionState) {
    let Some(leader) = state.duty.leader_mut() else { return };
    let previous = leader.mirror.take().filter(|it| matches!(**it, MirrorState::Closed(_)));
    let Some(mirror) = &state.role.partition.mirror else { return };
    if mirror.is_closed() {
        leader.mirror = previous.or_else(|| Some(Box::new(MirrorState::Closed(None))));
        return;
    }
    let Some(log) = state.slot.log_mut() else { return };
    let opening_epoch = LeaderEpoch(mirror.opening_epoch);
    log.forget_copied_producers(opening_epoch, |id| {
        mirror.forgotten_ids.iter().any(|ids| (ids.start..ids.end).contains(&id.0))
    });
    if !log.missing_abort_markers(opening_epoch).is_empty() {
        leader.mirror = Some(Box::new(MirrorState::Opening(opening_epoch)));
    }
}

pub(super) fn is_opening(state: &PartitionState) -> bool {
    matches!(state.mirror(), Some(MirrorState::Opening(_)))
}

impl Partition {
    /// Whether the partition is or was a copy. This does not take the lock.
    pub(crate) fn has_mirror(&self) -> bool {
        lock(&self.registration).as_ref().is_some_and(|it| it.mirror.is_some())
    }

    /// Whether it takes records only from its source. This does not take the lock.
    pub fn is_closed(&self) -> bool {
        lock(&self.registration).as_ref().is_some_and(|it| it.is_closed())
    }

    /// Whether a mirror has had a cut after `epoch`. This does not take the lock of the state.
    pub(crate) fn is_cut_after(&self, epoch: LeaderEpoch) -> bool {
        lock(&self.registration).as_ref().is_some_and(|it| it.cut_after(epoch).is_some())
    }

    /// The cut that a mirror's log makes without being asked by a leader: one that the partition's record
    /// has, or one for [`super::LogPolicy::recopy_offset`].
    pub(crate) fn find_own_cut(&self) -> Option<(FetchPosition, Truncation)> {
        self.with_state(|state, _| {
            let truncation = match state.pending_cut() {
                Some(_) if state.is_cut_left_to_bucket(self.broker_id) => return None,
                Some(offset) => Truncation::DivergedAt(offset),
                None => {
                    Truncation::Refetch(state.policy(&self.config()).recopy_offset(state.log())?)
                }
            };
            Some((fetch_position(state)?, truncation))
        })
    }

    /// The high watermark, or -1 while a replica that could lead next may not have made the last cut.
    fn confirmed_end(&self, state: &PartitionState) -> Offset {
        let is_confirmed = state.role().isr().len() >= state.role().min_isr(&self.config())
            && state.followers().is_none_or(|it| it.replicated_offset() >= state.high_watermark());
        if is_confirmed { state.high_watermark() } else { NO_OFFSET }
    }

    /// # Errors
    /// Fails unless this replica leads a closed partition.
    pub fn copy_position(&self) -> Result<CopyPosition, ReplicaError> {
        self.check_disk()?;
        self.with_state(|state, _| {
            let start_offset = state.leader_log()?.start_offset();
            let end = fetch_position(state).ok_or(ReplicaClientError::NotClosed)?;
            Ok(CopyPosition { start_offset, high_watermark: self.confirmed_end(state), end })
        })
    }

    pub fn record_mirror_report(
        &self,
        source_end: Option<Offset>,
        failure: Option<Arc<str>>,
        time: Instant,
    ) {
        self.with_state(|state, _| {
            let mirror = state.duty.leader_mut().and_then(|it| it.mirror.as_deref_mut());
            if let Some(MirrorState::Closed(report)) = mirror {
                *report = Some(ToolReport { time, source_end, failure });
            }
        });
    }

    pub(crate) fn append_mirrored(
        self: &Arc<Self>,
        params: &MirrorAppendParams,
        now_ms: i64,
        notify: &mut Option<Arc<Notify>>,
    ) -> Result<MirroredAppend, ReplicaError> {
        let MirrorAppendParams { position, batches, source_start, source_end, .. } = params;
        let config = self.config();
        self.check_disk()?;
        self.with_disk(|state, wakeups| {
            state.leader_log()?;
            let (in_sync, needed) = (state.role().isr().len(), state.role().min_isr(&config));
            let high_watermark = state.high_watermark();
            let Some(log) = log_at(state, *position) else { return Ok(MirroredAppend::default()) };
            // This comes first, because it is what frees a full disk.
            log.advance_start_offset(high_watermark.min(*source_start))
                .map_err(ReplicaError::from_storage_error)?;
            if batches.is_empty() {
                return Ok(MirroredAppend::default());
            }
            if in_sync < needed {
                return Err(RetriableReplicaError::NotEnoughReplicas { in_sync, needed }.into());
            }
            let segment = log.active_base_offset();
            let compacted_against = CompactedAgainst::assumed(source_end.unwrap_or(0));
            let gaps = SourceGaps { compacted_against, epoch_starts: params.epoch_starts.clone() };
            let error = log.append_mirrored(batches, position.leader_epoch, &gaps, now_ms).err();
            log.expire_copied_producers(batches, now_ms);
            let (end_offset, has_rolled) = (log.end_offset(), log.active_base_offset() != segment);
            if self.take_up_damage(state, wakeups) {
                return Ok(MirroredAppend { error, ..MirroredAppend::default() });
            }
            let count = (end_offset - position.end_offset).clamp(0, i32::MAX.into()) as i32;
            let due_flush = state.record_append(count, batches.len(), has_rolled, &config);
            // The first batch may have moved the log's start.
            state.set_high_watermark(high_watermark);
            self.advance_high_watermark(state, wakeups);
            let pending_ack =
                self.await_ack(state, RequiredAcks::All, end_offset - 1, &config, notify);
            Ok(MirroredAppend { error, offset_count: count as u64, due_flush, pending_ack })
        })
    }

    /// Aborts the copied transactions of an opened partition. Returns whether there were any.
    pub(crate) fn finish_opening(&self, now_ms: i64) -> Result<bool, StorageError> {
        self.with_state(|state, wakeups| {
            let Some(&MirrorState::Opening(opening_epoch)) = state.mirror() else {
                return Ok(false);
            };
            let leader_epoch = state.role().leader_epoch;
            let Ok(log) = state.leader_log() else { return Ok(false) };
            let _call = self.disk().begin_long_call();
            reached!("abort of copied transactions");
            log.abort_copied_transactions(opening_epoch, leader_epoch, now_ms)?;
            update_mirror_state(state);
            self.advance_high_watermark(state, wakeups);
            Ok(true)
        })
    }

    /// Returns `None` if this replica does not lead, was never a copy, or waits for its disk.
    pub fn mirror_status(self: &Arc<Self>, now: Instant) -> Option<MirrorStatus> {
        let mut state = self.lock_unless_slow()?;
        let mirror = state.role().partition.mirror.clone()?;
        if state.role().is_elected && state.pending_cut().is_some() {
            let (is_closed, failure) = (mirror.is_closed(), Some(PENDING_CUT.into()));
            let copied_end = NO_OFFSET;
            return Some(MirrorStatus {
                is_closed,
                copied_end,
                failure,
                ..MirrorStatus::default()
            });
        }
        let (high_watermark, copied_end) = (state.high_watermark(), self.confirmed_end(&state));
        let Some(MirrorState::Closed(report)) = state.mirror() else {
            let copied_end = state.leader_log().ok()?.copied_end(LeaderEpoch(mirror.opening_epoch));
            return Some(MirrorStatus { copied_end, ..MirrorStatus::default() });
        };
        let contact_age = report.as_ref().map(|it| now - it.time);
        let source_end = report.as_ref().and_then(|it| it.source_end);
        let failure = report.as_ref().and_then(|it| it.failure.clone());
        let recent_end = source_end.filter(|_| contact_age < Some(REPORT_AGE_MAX));
        let log = state.leader_log().ok()?;
        let damage = log.corrupt_segments().first().map(|_| Arc::from(DAMAGE));
        let recent_end = recent_end.filter(|_| damage.is_none());
        let producers = log.producers().iter();
        let open = producers.filter_map(|(id, producer)| Some((id, producer.txn_first_offset?)));
        Some(MirrorStatus {
            is_closed: true,
            copied_end,
            source_end,
            lag: recent_end.map(|end| (end - high_watermark).max(0)),
            contact_age,
            failure: damage.or(failure),
            open_transactions: open.collect(),
        })
    }
}
