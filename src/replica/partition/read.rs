//! Plans reads from a partition. The lock is held only to validate the position and to choose
//! segments. The caller accesses the files afterwards.

use std::sync::Arc;

use tokio::sync::Notify;
use tokio::sync::futures::Notified;

use super::Partition;
use super::state::{PartitionState, last_stable_offset};
use super::waiters::{WaitCondition, WaiterRegistration};
use crate::common::{LeaderEpoch, Offset};
use crate::replica::error::{ReplicaClientError, ReplicaError};
use crate::storage::{AbortedTxn, LogSlices, ReadPlan};

/// How often a read is attempted if its segment keeps being deleted before it is opened.
pub const READ_ATTEMPTS_MAX: usize = 4;

/// Which records a consumer may read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IsolationLevel {
    /// Records below the high watermark.
    ReadUncommitted,
    /// Records below the last stable offset. The response lists the aborted transactions.
    ReadCommitted,
}

impl IsolationLevel {
    /// Decodes the `isolation_level` field. Returns `None` for a value that Kafka does not define.
    pub fn from_wire(value: i8) -> Option<Self> {
        match value {
            0 => Some(Self::ReadUncommitted),
            1 => Some(Self::ReadCommitted),
            _ => None,
        }
    }
}

/// The position and the size limit of a consumer's read.
pub struct PartitionReadParams {
    pub isolation: IsolationLevel,
    pub fetch_offset: Offset,
    pub max_bytes: usize,
    pub current_leader_epoch: Option<LeaderEpoch>,
    pub last_fetched_epoch: Option<LeaderEpoch>,
}

/// A partition's offsets and the location of the fetched records, which have not been read yet.
#[derive(Debug)]
pub struct LogReadInfo {
    pub high_watermark: Offset,
    pub last_stable_offset: Offset,
    pub log_start_offset: Offset,
    /// Present for [`IsolationLevel::ReadCommitted`] only.
    pub aborted_transactions: Option<Vec<AbortedTxn>>,
    /// Set if the client's log diverges from the leader's before `fetch_offset`: the largest common
    /// epoch and its end offset (KIP-320). No records are returned in that case.
    pub diverging_epoch: Option<(LeaderEpoch, Offset)>,
    /// The batches, starting with the one that contains `fetch_offset`. The last one may be
    /// truncated. `None` if there are no records.
    pub slices: Option<LogSlices>,
    /// The records are far from the log end, so they may not be in the page cache.
    pub is_cold: bool,
}

impl LogReadInfo {
    pub fn size_bytes(&self) -> usize {
        self.slices.as_ref().map_or(0, LogSlices::size_bytes)
    }
}

/// A waiting fetch. It stays registered with each of its partitions until it is dropped.
#[derive(Default)]
pub struct FetchWaiter {
    notify: Arc<Notify>,
    registrations: Vec<WaiterRegistration>,
}

impl FetchWaiter {
    /// Completes when one of the partitions has new readable records, or loses its leader or log.
    pub fn notified(&self) -> Notified<'_> {
        self.notify.notified()
    }
}

impl Partition {
    /// Plans a consumer's read. If `waiter` is given, it is registered in the same critical
    /// section, so that it is woken by any record that this read does not see.
    #[inline]
    pub(in crate::replica) fn plan_read(
        self: &Arc<Self>,
        params: &PartitionReadParams,
        waiter: Option<&mut FetchWaiter>,
    ) -> Result<(LogReadInfo, Option<ReadPlan>), ReplicaError> {
        self.with_state(|state, _| {
            let planned = plan_read_locked(state, params)?;
            if let Some(waiter) = waiter {
                let (read, _) = &planned;
                let condition = match params.isolation {
                    IsolationLevel::ReadUncommitted => WaitCondition::HighWatermark {
                        above: read.high_watermark.max(params.fetch_offset),
                    },
                    IsolationLevel::ReadCommitted => WaitCondition::LastStable {
                        above: read.last_stable_offset.max(params.fetch_offset),
                    },
                };
                let notify = waiter.notify.clone();
                waiter.registrations.push(WaiterRegistration::new(self, state, condition, notify));
            }
            Ok(planned)
        })
    }
}

/// Validates the fetch position under the partition's lock. Returns the partition's offsets and, if
/// there are records to read, a plan for locating them after the lock is released.
fn plan_read_locked(
    state: &mut PartitionState,
    params: &PartitionReadParams,
) -> Result<(LogReadInfo, Option<ReadPlan>), ReplicaError> {
    let PartitionReadParams { isolation, fetch_offset, max_bytes, .. } = *params;
    let high_watermark = state.high_watermark();
    let log = state.leader_log_in_epoch(params.current_leader_epoch)?;
    let start = log.start_offset();
    let end = log.end_offset();
    let last_stable_offset = last_stable_offset(log, high_watermark);
    let mut read = LogReadInfo {
        high_watermark,
        last_stable_offset,
        log_start_offset: start,
        aborted_transactions: (isolation == IsolationLevel::ReadCommitted).then(Vec::new),
        diverging_epoch: None,
        slices: None,
        is_cold: false,
    };
    let out_of_range = || ReplicaClientError::OffsetOutOfRange { offset: fetch_offset, start, end };
    if let Some(last_fetched_epoch) = params.last_fetched_epoch {
        let (epoch, epoch_end) =
            log.end_offset_for_epoch(last_fetched_epoch).ok_or_else(out_of_range)?;
        if fetch_offset < start {
            return Err(out_of_range().into());
        }
        if epoch < last_fetched_epoch || epoch_end < fetch_offset {
            read.diverging_epoch = Some((epoch, epoch_end));
            return Ok((read, None));
        }
    }
    if fetch_offset < start || fetch_offset > end {
        return Err(out_of_range().into());
    }
    let max_offset = match isolation {
        IsolationLevel::ReadUncommitted => high_watermark,
        IsolationLevel::ReadCommitted => last_stable_offset,
    };
    if fetch_offset >= max_offset {
        return Ok((read, None));
    }
    let plan = match isolation {
        IsolationLevel::ReadUncommitted => log.plan_read(fetch_offset, max_offset),
        IsolationLevel::ReadCommitted => {
            log.plan_read_committed(fetch_offset, max_offset, max_bytes)
        }
    };
    let plan = plan.map_err(ReplicaError::from_storage_error)?;
    Ok((read, Some(plan)))
}

/// Retries a read whose segment files were deleted before they could be opened. The next attempt
/// finds out whether the records are gone or were rewritten by the cleaner or a directory move.
pub fn retry_if_segment_deleted<T>(
    mut read: impl FnMut() -> Result<T, ReplicaError>,
) -> Result<T, ReplicaError> {
    let mut result = read();
    for _ in 1..READ_ATTEMPTS_MAX {
        if !matches!(result, Err(ReplicaError::Client(ReplicaClientError::SegmentDeleted))) {
            break;
        }
        result = read();
    }
    result
}
