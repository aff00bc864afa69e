//! Questions about offsets of a partition, and DeleteRecords.

use std::sync::Arc;

use super::error::{ReplicaClientError, ReplicaError, RetriableReplicaError};
use super::fetch::{IsolationLevel, retry_if_segment_deleted};
use super::partition::{Partition, last_stable};
use super::replicas::Replicas;
use crate::common::{LeaderEpoch, NO_OFFSET, NO_TIMESTAMP, Offset, ProducerId};
use crate::storage::{ProducerEntry, TimestampAndOffset, TimestampSearch};

/// What ListOffsets asks for, by the number on the wire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetSpec {
    /// -1
    Latest,
    /// -2
    Earliest,
    /// -3: the first record with the largest timestamp (KIP-734).
    MaxTimestamp,
    /// -4: the first on local disk (KIP-405).
    EarliestLocal,
    /// -5: the last in remote storage (KIP-1005).
    LatestTiered,
    /// -6: the first not yet in remote storage (KIP-1023).
    EarliestPendingUpload,
    /// ≥ 0: the first record with at least this timestamp, in milliseconds.
    AtOrAfter(i64),
}

impl OffsetSpec {
    /// # Errors
    /// [`Refusal::Lookup`] for another number; which version knows which is not looked at.
    pub fn from_wire(number: i64) -> Result<Self, ReplicaError> {
        Ok(match number {
            -1 => Self::Latest,
            -2 => Self::Earliest,
            -3 => Self::MaxTimestamp,
            -4 => Self::EarliestLocal,
            -5 => Self::LatestTiered,
            -6 => Self::EarliestPendingUpload,
            0.. => Self::AtOrAfter(number),
            _ => return Err(ReplicaClientError::UnsupportedOffsetSpec(number).into()),
        })
    }
}

/// Where a lookup led; -1 everywhere when nowhere.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ListedOffset {
    pub offset: Offset,
    /// Of the record, for lookups by time.
    pub timestamp: i64,
    /// The epoch that wrote the record; the current one for [`Lookup::Latest`].
    pub leader_epoch: LeaderEpoch,
}

impl ListedOffset {
    pub const NONE: Self =
        Self { offset: NO_OFFSET, timestamp: NO_TIMESTAMP, leader_epoch: LeaderEpoch::NONE };
}

/// What a look under the lock gave: the answer, or a search to be done without it.
enum OffsetLookup {
    Resolved(ListedOffset),
    /// Plan, the first offset that may not be told, whether the high watermark lags.
    Search(TimestampSearch, Offset, bool),
}

/// One partition of a ListOffsets.
pub struct ListOffsetParams {
    pub partition: Arc<Partition>,
    pub spec: OffsetSpec,
    pub isolation: IsolationLevel,
    pub current_leader_epoch: Option<LeaderEpoch>,
}

impl Replicas {
    /// Answers ListOffsets: an outcome for each partition, in order. Lookups by time read files,
    /// the first one after a start the time index of every segment, so the disk readers do them.
    /// A request without any is answered at its first poll.
    pub async fn list_offsets(
        &self,
        asks: Vec<ListOffsetParams>,
    ) -> Vec<Result<ListedOffset, ReplicaError>> {
        let is_by_time = |ask: &ListOffsetParams| {
            matches!(ask.spec, OffsetSpec::MaxTimestamp | OffsetSpec::AtOrAfter(_))
        };
        let (count, reads_files) = (asks.len(), asks.iter().any(is_by_time));
        let one = |ask: ListOffsetParams| {
            ask.partition.list_offset(ask.spec, ask.isolation, ask.current_leader_epoch)
        };
        let all = move || asks.into_iter().map(one).collect();
        if !reads_files {
            return all();
        }
        let given_up = || (0..count).map(|_| Err(ReplicaError::Offline)).collect();
        self.disk_readers.run(all).await.unwrap_or_else(given_up)
    }
}

impl Partition {
    /// Answers ListOffsets of a consumer; by time it may wait for the disk.
    ///
    /// # Errors
    /// The leader's refusals; [`NotNow::OffsetNotAvailable`] while a new leader does not know yet
    /// what is committed.
    fn list_offset(
        &self,
        lookup: OffsetSpec,
        isolation: IsolationLevel,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<ListedOffset, ReplicaError> {
        retry_if_segment_deleted(|| self.try_list_offset(lookup, isolation, current_leader_epoch))
    }

    fn try_list_offset(
        &self,
        lookup: OffsetSpec,
        isolation: IsolationLevel,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<ListedOffset, ReplicaError> {
        let looked = self.with_state(|state, _| -> Result<OffsetLookup, ReplicaError> {
            let (high_watermark, epoch) = (state.high_watermark, state.role.epoch);
            let lagging = state.epoch_start > high_watermark;
            let log = state.fenced_log(current_leader_epoch)?;
            let until = match isolation {
                IsolationLevel::ReadUncommitted => high_watermark,
                IsolationLevel::ReadCommitted => last_stable(log, high_watermark),
            };
            let plain = |offset, leader_epoch| ListedOffset {
                offset,
                timestamp: NO_TIMESTAMP,
                leader_epoch,
            };
            Ok(OffsetLookup::Resolved(match lookup {
                OffsetSpec::Latest if lagging => {
                    return Err(RetriableReplicaError::OffsetNotAvailable.into());
                }
                OffsetSpec::Latest => plain(until, epoch),
                OffsetSpec::Earliest | OffsetSpec::EarliestLocal => {
                    let offset = log.start_offset();
                    plain(offset, log.epoch_for_offset(offset).unwrap_or(LeaderEpoch::NONE))
                }
                OffsetSpec::LatestTiered | OffsetSpec::EarliestPendingUpload => ListedOffset::NONE,
                OffsetSpec::MaxTimestamp => {
                    return Ok(OffsetLookup::Search(log.plan_max_timestamp(), until, lagging));
                }
                OffsetSpec::AtOrAfter(timestamp) => {
                    return Ok(OffsetLookup::Search(
                        log.plan_timestamp_search(timestamp),
                        until,
                        lagging,
                    ));
                }
            }))
        })?;
        let (plan, until, lagging) = match looked {
            OffsetLookup::Resolved(found) => return Ok(found),
            OffsetLookup::Search(plan, until, lagging) => (plan, until, lagging),
        };
        let found = match lookup {
            OffsetSpec::MaxTimestamp => plan.find_max(),
            _ => plan.first_at_or_after(),
        };
        match found.map_err(|error| ReplicaError::from_read_error(&error))? {
            Some(TimestampAndOffset { offset, timestamp, leader_epoch }) if offset < until => {
                Ok(ListedOffset { offset, timestamp, leader_epoch })
            }
            _ if lagging => Err(RetriableReplicaError::OffsetNotAvailable.into()),
            _ => Ok(ListedOffset::NONE),
        }
    }

    /// Moves the log start to `before` (-1: the high watermark); returns the low watermark. The
    /// segments below it go later.
    ///
    /// # Errors
    /// [`Refusal::NotDeletable`], [`Refusal::OutOfRange`], the leader's refusals.
    pub fn delete_records(&self, before: Offset) -> Result<Offset, ReplicaError> {
        let config = self.config.load();
        self.with_state(|state, _| {
            let high_watermark = state.high_watermark;
            let log = state.leader_log()?;
            if config.cleanup_policy.compact && !config.cleanup_policy.delete {
                return Err(ReplicaClientError::NotDeletable.into());
            }
            let before = if before == NO_OFFSET { high_watermark } else { before };
            if before < 0 || before > high_watermark {
                let (start, end) = (log.start_offset(), high_watermark);
                return Err(
                    ReplicaClientError::OffsetOutOfRange { offset: before, start, end }.into()
                );
            }
            log.advance_start_offset(before).map_err(ReplicaError::from_storage_error)?;
            Ok(log.start_offset())
        })
    }

    /// Where `epoch` ends here (KIP-320): the largest epoch ≤ it that is known, and the first
    /// offset after it. `None`: no such epoch.
    ///
    /// # Errors
    /// The leader's refusals.
    pub fn offset_for_leader_epoch(
        &self,
        epoch: LeaderEpoch,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<Option<(LeaderEpoch, Offset)>, ReplicaError> {
        self.with_state(|state, _| {
            Ok(state.fenced_log(current_leader_epoch)?.end_offset_for_epoch(epoch))
        })
    }

    /// The producers that are known here, by id.
    ///
    /// # Errors
    /// The leader's refusals.
    pub fn active_producers(&self) -> Result<Vec<(ProducerId, ProducerEntry)>, ReplicaError> {
        self.with_state(|state, _| {
            let all = state.leader_log()?.producers().iter();
            Ok(all.map(|(id, producer)| (id, producer.clone())).collect())
        })
    }
}

#[cfg(test)]
#[path = "offsets_tests.rs"]
mod tests;
