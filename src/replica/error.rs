//! Why a partition says no, by who has to act.

use crate::common::{BrokerId, LeaderEpoch, Offset};
use crate::protocol::batch::BatchError;
use crate::storage::{DiskError, LogClientError, StorageError};

/// Why a partition, or a request for one, is refused.
#[derive(Debug, thiserror::Error)]
pub enum ReplicaError {
    /// The client did wrong; the same request will fail again.
    #[error(transparent)]
    Client(#[from] ReplicaClientError),
    /// Nobody did wrong; the same request can succeed later, here or elsewhere.
    #[error(transparent)]
    Retriable(#[from] RetriableReplicaError),
    /// We failed: the log's directory does. Logged where it was taken offline.
    #[error("the partition's log is offline")]
    Offline,
    /// What was asked for cannot be read any more; the rest of the log can. Told where it was found.
    #[error("the records are damaged on the disk")]
    Corrupt,
}

/// What a client asked that will not be done.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReplicaClientError {
    #[error("there is no topic with this id")]
    UnknownTopicId,
    #[error("acks={0} is none of -1, 0, 1")]
    InvalidRequiredAcks(i16),
    #[error("an internal topic is written by its coordinator only")]
    InternalTopic,
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// Offsets out of range, sequences, producer epochs, segment size.
    #[error(transparent)]
    Log(#[from] LogClientError),
    #[error("offset {offset} is outside {start}..={end}")]
    OffsetOutOfRange { offset: Offset, start: Offset, end: Offset },
    #[error("the topic of this name has another id now")]
    InconsistentTopicId,
    #[error("the records were deleted while they were looked for")]
    SegmentDeleted,
    #[error("records of a compacted topic cannot be deleted")]
    NotDeletable,
    #[error("this lookup is not supported for offset {0}")]
    UnsupportedOffsetSpec(i64),
    #[error("the request may not name partition {0} twice")]
    DuplicatePartition(i32),
    #[error("the topic's name is too long for a move between log directories")]
    NameTooLong,
    #[error("`{0}` is not one of this node's log directories")]
    UnknownDirectory(String),
    #[error("Log directory {0} is cordoned")]
    CordonedDirectory(String),
    /// A size that is none, in bytes.
    #[error("{0} is no size")]
    NegativeFetchSize(i32),
}

/// Why the partition cannot do it now.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RetriableReplicaError {
    /// May exist soon: clients ask for metadata and come back.
    #[error("there is no such topic or partition")]
    UnknownPartition,
    #[error("the leader is {leader:?} in epoch {epoch}")]
    NotLeader { leader: Option<BrokerId>, epoch: LeaderEpoch },
    #[error("the request knows leader epoch {asked}, the current one is {current}")]
    FencedLeaderEpoch { asked: LeaderEpoch, current: LeaderEpoch },
    #[error("the request knows leader epoch {asked}, this replica only {current}")]
    UnknownLeaderEpoch { asked: LeaderEpoch, current: LeaderEpoch },
    #[error("{in_sync} replicas are in sync, {needed} are needed")]
    NotEnoughReplicas { in_sync: usize, needed: usize },
    #[error("written, but only {in_sync} of {needed} replicas needed are in sync now")]
    NotEnoughReplicasAfterAppend { in_sync: usize, needed: usize },
    #[error("not acknowledged in time")]
    TimedOut,
    #[error("the high watermark has not reached the leader's own epoch")]
    OffsetNotAvailable,
    /// Or the process is short of descriptors or memory: see [`DiskError::passes`].
    #[error("the disk is full, or the process short of descriptors or memory")]
    ResourceExhausted,
}

impl ReplicaError {
    pub(super) fn unknown_partition() -> Self {
        RetriableReplicaError::UnknownPartition.into()
    }

    /// What a reader is told of a file that could not be read.
    pub fn from_read_error(error: &DiskError) -> Self {
        match error.is_deleted() {
            true => ReplicaClientError::SegmentDeleted.into(),
            false if error.is_transient() => RetriableReplicaError::ResourceExhausted.into(),
            false if error.is_corruption() => Self::Corrupt,
            false => Self::Offline,
        }
    }

    /// Splits what storage says into the client's fault and ours.
    pub(super) fn from_storage_error(error: StorageError) -> Self {
        match error {
            StorageError::Client(LogClientError::OffsetOutOfRange {
                offset: asked,
                start,
                end,
            }) => ReplicaClientError::OffsetOutOfRange { offset: asked, start, end }.into(),
            StorageError::Client(fault) => ReplicaClientError::Log(fault).into(),
            StorageError::Disk(error) if error.is_transient() => {
                RetriableReplicaError::ResourceExhausted.into()
            }
            StorageError::Disk(error) if error.is_deleted() => {
                ReplicaClientError::SegmentDeleted.into()
            }
            StorageError::Disk(_)
            | StorageError::EndOffsetMismatch { .. }
            | StorageError::LogDir(_) => Self::Offline,
        }
    }
}

impl From<BatchError> for ReplicaError {
    fn from(error: BatchError) -> Self {
        ReplicaClientError::Batch(error).into()
    }
}
