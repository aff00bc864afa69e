//! Offset queries on a partition (ListOffsets, OffsetForLeaderEpoch), and DeleteRecords.

use super::Partition;
use super::read::{IsolationLevel, retry_if_segment_deleted};
use super::state::last_stable_offset;
use crate::error::{ReplicaClientError, ReplicaError, RetriableReplicaError};
use ottla_base::common::{BrokerId, LeaderEpoch, NO_OFFSET, NO_TIMESTAMP, Offset, ProducerId};
use ottla_storage::{ProducerEntry, TimestampAndOffset, TimestampSearch};

/// The offset that a ListOffsets request asks for. The numbers are its `timestamp` field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetSpec {
    /// -1: the high watermark, or the last stable offset for a read-committed consumer.
    Latest,
    /// -2: the log start offset.
    Earliest,
    /// -3: the first record with the largest timestamp (KIP-734).
    MaxTimestamp,
    /// -4: the first offset on local disk (KIP-405).
    EarliestLocal,
    /// -5: the last offset in remote storage (KIP-1005).
    LatestTiered,
    /// -6: the first offset not yet in remote storage (KIP-1023).
    EarliestPendingUpload,
    /// ≥ 0: the first record with at least this timestamp, in milliseconds.
    AtOrAfter(i64),
}

impl OffsetSpec {
    /// Decodes the `timestamp` field. The caller checks that the request version supports it.
    ///
    /// # Errors
    /// [`ReplicaClientError::UnsupportedOffsetSpec`] for an undefined negative value.
    pub fn from_wire(timestamp: i64) -> Result<Self, ReplicaError> {
        Ok(match timestamp {
            -1 => Self::Latest,
            -2 => Self::Earliest,
            -3 => Self::MaxTimestamp,
            -4 => Self::EarliestLocal,
            -5 => Self::LatestTiered,
            -6 => Self::EarliestPendingUpload,
            0.. => Self::AtOrAfter(timestamp),
            _ => return Err(ReplicaClientError::UnsupportedOffsetSpec(timestamp).into()),
        })
    }
}

/// Who asks for an offset, which decides how much of the log is visible.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetRequester {
    Consumer(IsolationLevel),
    /// Another broker, which sees the leader's whole log.
    Replica,
    /// A tool with the replica id -2, which sees the whole log of any replica.
    Debugger,
}

impl From<IsolationLevel> for OffsetRequester {
    fn from(isolation: IsolationLevel) -> Self {
        Self::Consumer(isolation)
    }
}

/// The result of an offset lookup. All fields are -1 if no offset matches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ListedOffset {
    pub offset: Offset,
    /// The record's timestamp. Only lookups by timestamp set it.
    pub timestamp: i64,
    /// The leader epoch of the record, or the current epoch for [`OffsetSpec::Latest`].
    pub leader_epoch: LeaderEpoch,
}

impl ListedOffset {
    pub const NONE: Self =
        Self { offset: NO_OFFSET, timestamp: NO_TIMESTAMP, leader_epoch: LeaderEpoch::NONE };
}

/// The part of a lookup that can be done under the partition's lock.
enum OffsetLookup {
    Resolved(ListedOffset),
    /// A search through files. Offsets from `max_offset` on are not visible to the client.
    Search {
        plan: TimestampSearch,
        max_offset: Offset,
        is_lagging: bool,
    },
}

impl Partition {
    /// Looks up an offset. A lookup by timestamp may block on the disk.
    ///
    /// # Errors
    /// Leadership and epoch errors, and [`RetriableReplicaError::OffsetNotAvailable`] until the
    /// high watermark of a new leader has reached the start of its epoch.
    pub(crate) fn list_offset(
        &self,
        spec: OffsetSpec,
        requester: impl Into<OffsetRequester>,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<ListedOffset, ReplicaError> {
        let requester = requester.into();
        retry_if_segment_deleted(|| self.try_list_offset(spec, requester, current_leader_epoch))
    }

    fn try_list_offset(
        &self,
        spec: OffsetSpec,
        requester: OffsetRequester,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<ListedOffset, ReplicaError> {
        let lookup = self.with_state(|state, _| -> Result<OffsetLookup, ReplicaError> {
            let high_watermark = state.high_watermark();
            let epoch = state.role().leader_epoch;
            let is_consumer = matches!(requester, OffsetRequester::Consumer(_));
            let is_lagging = is_consumer && state.is_high_watermark_lagging();
            let log = if requester == OffsetRequester::Debugger {
                state.check_epoch(current_leader_epoch)?;
                state.online_log()?
            } else {
                state.leader_log_in_epoch(current_leader_epoch)?
            };
            let max_offset = match requester {
                OffsetRequester::Consumer(IsolationLevel::ReadUncommitted) => high_watermark,
                OffsetRequester::Consumer(IsolationLevel::ReadCommitted) => {
                    last_stable_offset(log, high_watermark)
                }
                OffsetRequester::Replica | OffsetRequester::Debugger => log.end_offset(),
            };
            let without_timestamp = |offset, leader_epoch| ListedOffset {
                offset,
                timestamp: NO_TIMESTAMP,
                leader_epoch,
            };
            Ok(OffsetLookup::Resolved(match spec {
                OffsetSpec::Latest if is_lagging => {
                    return Err(RetriableReplicaError::OffsetNotAvailable.into());
                }
                OffsetSpec::Latest => without_timestamp(max_offset, epoch),
                OffsetSpec::Earliest | OffsetSpec::EarliestLocal => {
                    let is_local = spec == OffsetSpec::EarliestLocal;
                    let offset =
                        if is_local { log.local_start_offset() } else { log.start_offset() };
                    without_timestamp(
                        offset,
                        log.epoch_for_offset(offset).unwrap_or(LeaderEpoch::NONE),
                    )
                }
                OffsetSpec::LatestTiered | OffsetSpec::EarliestPendingUpload => ListedOffset::NONE,
                OffsetSpec::MaxTimestamp => {
                    let plan = log.plan_max_timestamp();
                    return Ok(OffsetLookup::Search { plan, max_offset, is_lagging });
                }
                OffsetSpec::AtOrAfter(timestamp) => {
                    let plan = log.plan_timestamp_search(timestamp);
                    return Ok(OffsetLookup::Search { plan, max_offset, is_lagging });
                }
            }))
        })?;
        let (plan, max_offset, is_lagging) = match lookup {
            OffsetLookup::Resolved(listed) => return Ok(listed),
            OffsetLookup::Search { plan, max_offset, is_lagging } => (plan, max_offset, is_lagging),
        };
        let listed = match spec {
            OffsetSpec::MaxTimestamp => plan.find_max(),
            _ => plan.first_at_or_after(),
        };
        match listed.map_err(|error| ReplicaError::from_read_error(&error))? {
            Some(TimestampAndOffset { offset, timestamp, leader_epoch }) if offset < max_offset => {
                Ok(ListedOffset { offset, timestamp, leader_epoch })
            }
            _ if is_lagging => Err(RetriableReplicaError::OffsetNotAvailable.into()),
            _ => Ok(ListedOffset::NONE),
        }
    }

    /// Advances the log start offset to `before` (-1 means the high watermark) and returns
    /// it. Retention deletes the segments below it later.
    ///
    /// # Errors
    /// [`ReplicaClientError::NotDeletable`], [`ReplicaClientError::OffsetOutOfRange`], or a
    /// leadership error.
    pub fn delete_records(&self, before: Offset) -> Result<Offset, ReplicaError> {
        let config = self.config.load();
        self.with_state(|state, wakeups| {
            // Skipping records that cannot be repaired raises the high watermark.
            if state.followers().is_some() {
                state.waiters.wake_all(wakeups);
            }
            let high_watermark = state.high_watermark();
            let is_closed = state.mirror().is_some();
            let log = state.leader_log()?;
            if is_closed {
                return Err(ReplicaClientError::MirrorNotDeletable.into());
            }
            if config.cleanup_policy.compact && !config.cleanup_policy.delete {
                return Err(ReplicaClientError::NotDeletable.into());
            }
            let before = if before == NO_OFFSET { high_watermark } else { before };
            // No follower gets past records that cannot be repaired, so they may never be committed.
            let limit = if self.is_repair_overdue() { log.end_offset() } else { high_watermark };
            if before < 0 || before > limit {
                let start = log.start_offset();
                let end = high_watermark;
                return Err(
                    ReplicaClientError::OffsetOutOfRange { offset: before, start, end }.into()
                );
            }
            log.advance_start_offset(before).map_err(ReplicaError::from_storage_error)?;
            let start_offset = log.start_offset();
            state.set_high_watermark(high_watermark);
            Ok(start_offset)
        })
    }

    /// The lowest log start offset of the leader and of its followers on brokers that are alive.
    ///
    /// # Errors
    /// Leadership errors.
    pub fn low_watermark(
        &self,
        is_alive: impl Fn(BrokerId) -> bool,
    ) -> Result<Offset, ReplicaError> {
        self.with_state(|state, _| {
            let start_offset = state.leader_log()?.start_offset();
            let followers = state.followers().into_iter().flat_map(|followers| followers.iter());
            let alive = followers.filter(|follower| is_alive(follower.id));
            Ok(alive.map(|follower| follower.start_offset).fold(start_offset, Ord::min))
        })
    }

    /// Returns the largest known epoch that is at most `epoch`, with its end offset (KIP-320), or
    /// `None` if there is no such epoch.
    ///
    /// # Errors
    /// Leadership and epoch errors.
    pub fn offset_for_leader_epoch(
        &self,
        epoch: LeaderEpoch,
        requester: OffsetRequester,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<Option<(LeaderEpoch, Offset)>, ReplicaError> {
        self.with_state(|state, _| {
            let partition = &state.role().partition;
            let awaits_copy = partition.is_closed() && requester != OffsetRequester::Replica;
            let was_cut = partition.cut_after(LeaderEpoch::NONE).is_some();
            let log = state.leader_log_in_epoch(current_leader_epoch)?;
            // The epoch may go on at the source, and a consumer that has read there is not truncated. But
            // after a cut from 100 to 50, one that went on waiting at 100 would miss the new 50..100.
            if awaits_copy && epoch >= log.last_epoch().unwrap_or(LeaderEpoch(0)) {
                return Ok(Some((epoch, if was_cut { log.end_offset() } else { Offset::MAX })));
            }
            Ok(log.end_offset_for_epoch(epoch))
        })
    }

    /// The state of every producer that the log tracks. As in Kafka, a follower tells its own.
    ///
    /// # Errors
    /// Fails if the log is offline.
    pub fn active_producers(&self) -> Result<Vec<(ProducerId, ProducerEntry)>, ReplicaError> {
        self.with_state(|state, _| {
            let producers = state.online_log()?.producers().iter();
            Ok(producers.map(|(id, producer)| (id, producer.clone())).collect())
        })
    }
}

#[cfg(test)]
#[path = "offsets_tests.rs"]
mod tests;
