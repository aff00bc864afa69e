//! The errors of this crate, grouped by whether the client, a retry or the operator can fix them.

use bytes::Bytes;

use ottla_base::common::{BrokerId, LeaderEpoch, Offset};
use ottla_protocol::batch::BatchError;
use ottla_storage::{DiskError, LogClientError, StorageError};

/// Why an operation on a partition failed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ReplicaError {
    /// The request is invalid and will fail again if it is retried.
    #[error(transparent)]
    Client(#[from] ReplicaClientError),
    /// The same request may succeed later, on this broker or on another.
    #[error(transparent)]
    Retriable(#[from] RetriableReplicaError),
    /// The partition's log directory has failed. The cause was logged when it went offline.
    #[error("the partition's log is offline")]
    Offline,
    /// The requested records are corrupt, but the rest of the log is readable. The corruption was
    /// logged when it was detected.
    #[error("the records are corrupt on disk")]
    Corrupt,
    /// Another replica asks for evicted records. A follower gets an encoded `LocalBase` to go on from.
    #[error("the records are only in remote storage")]
    MovedToTieredStorage(Box<Bytes>),
}

/// An error caused by the client's request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReplicaClientError {
    #[error("there is no topic with this id")]
    UnknownTopicId,
    /// Set by the broker's authorization step, so that the fetch session records the error.
    #[error("the client is not authorized to read this topic")]
    TopicAuthorizationFailed,
    /// Set by the same step. The number means nothing to this crate.
    #[error("a test has injected the error {0}")]
    Injected(i16),
    #[error("acks={0} is invalid; use -1, 0 or 1")]
    InvalidRequiredAcks(i16),
    #[error("clients may not write to an internal topic")]
    InternalTopic,
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// The log rejected the batch, for example for its sequence number, producer epoch or size.
    #[error(transparent)]
    Log(#[from] LogClientError),
    #[error("offset {offset} is outside {start}..={end}")]
    OffsetOutOfRange { offset: Offset, start: Offset, end: Offset },
    #[error("the topic was recreated and has a different id")]
    InconsistentTopicId,
    #[error("the records were deleted during the read")]
    SegmentDeleted,
    #[error("records of a compacted topic cannot be deleted")]
    NotDeletable,
    #[error("records of a mirror are deleted only at its source")]
    MirrorNotDeletable,
    #[error("the topic is open for writing on the target")]
    NotClosed,
    #[error("this broker serves a bucket read-only")]
    ReadOnly,
    #[error("timestamp {0} is not a supported offset lookup")]
    UnsupportedOffsetSpec(i64),
    #[error("the topic's name is too long for a move between log directories")]
    NameTooLong,
    #[error("`{0}` is not one of this node's log directories")]
    UnknownDirectory(String),
    #[error("Log directory {0} is cordoned")]
    CordonedDirectory(String),
    #[error("the fetch size of {0} bytes is negative")]
    NegativeFetchSize(i32),
}

/// A temporary condition that prevents an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RetriableReplicaError {
    /// The partition may exist soon, so clients refresh their metadata and retry.
    #[error("there is no such topic or partition")]
    UnknownPartition,
    #[error("the leader is {leader:?} in epoch {epoch}")]
    NotLeader { leader: Option<BrokerId>, epoch: LeaderEpoch },
    #[error("the request's leader epoch {requested} is older than the current epoch {current}")]
    FencedLeaderEpoch { requested: LeaderEpoch, current: LeaderEpoch },
    #[error("the request's leader epoch {requested} is newer than the current epoch {current}")]
    UnknownLeaderEpoch { requested: LeaderEpoch, current: LeaderEpoch },
    #[error("{in_sync} replicas are in sync, {needed} are needed")]
    NotEnoughReplicas { in_sync: usize, needed: usize },
    #[error("the batch was written, but only {in_sync} of {needed} required replicas are in sync")]
    NotEnoughReplicasAfterAppend { in_sync: usize, needed: usize },
    #[error(
        "The topic is a mirror. It takes writes after `ottla tools mirror --cut-over` or `--fail-over`."
    )]
    ClosedMirror,
    #[error("the batch was not acknowledged in time")]
    TimedOut,
    #[error("the high watermark has not reached the leader's own epoch")]
    OffsetNotAvailable,
    /// A transient [`DiskError`], which does not take the directory offline.
    #[error("the disk is full, or the process is out of descriptors or memory")]
    ResourceExhausted,
    /// The cause was logged.
    #[error("the records cannot be read from remote storage")]
    RemoteUnavailable,
}

impl ReplicaError {
    pub(super) fn unknown_partition() -> Self {
        RetriableReplicaError::UnknownPartition.into()
    }

    /// Converts the failure to read a segment file into the error for the reader.
    pub fn from_read_error(error: &DiskError) -> Self {
        match error.is_deleted() {
            true => ReplicaClientError::SegmentDeleted.into(),
            false if error.is_transient() => RetriableReplicaError::ResourceExhausted.into(),
            false if error.is_corruption() => Self::Corrupt,
            false => Self::Offline,
        }
    }

    /// Classifies a storage error as a client error, a transient error or a broker failure.
    pub(super) fn from_storage_error(error: StorageError) -> Self {
        match error {
            StorageError::Client(LogClientError::OffsetOutOfRange {
                offset: asked,
                start,
                end,
            }) => ReplicaClientError::OffsetOutOfRange { offset: asked, start, end }.into(),
            StorageError::Client(client_error) => ReplicaClientError::Log(client_error).into(),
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
