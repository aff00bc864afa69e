//! Why the log engine says no, by who has to act.

use std::io;
use std::path::{Path, PathBuf};

use crate::common::{Offset, ProducerEpoch, ProducerId, TopicPartition};
use crate::env::is_resource_shortage;

/// Why the log engine says no.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// The client did wrong; the same request will fail again.
    #[error(transparent)]
    Client(#[from] LogClientError),
    /// The writer decided on another end than the log's: it must read and decide again.
    #[error("the log ends at {actual}, the batch was made for {expected}")]
    EndOffsetMismatch { expected: Offset, actual: Offset },
    /// The directory is not this node's to use; a person must choose.
    #[error(transparent)]
    LogDir(#[from] LogDirError),
    /// The disk failed. Nothing that was answered before is lost; what failed is not in the log.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

/// What a client asked that this log cannot do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum LogClientError {
    #[error("offset {offset} is not within {start}..={end}")]
    OffsetOutOfRange { offset: Offset, start: Offset, end: Offset },
    #[error("a batch of {size_bytes} bytes is over the segment size of {segment_bytes}")]
    BatchExceedsSegment { size_bytes: usize, segment_bytes: usize },
    #[error("producer {producer_id}: sequence {sent} does not follow {last} (epoch {epoch})")]
    OutOfOrderSequence {
        producer_id: ProducerId,
        epoch: ProducerEpoch,
        sent: i32,
        /// Last sequence known under that epoch; -1 when there is none.
        last: i32,
    },
    #[error("producer {producer_id}: epoch {sent} is below {current}")]
    StaleEpoch { producer_id: ProducerId, sent: ProducerEpoch, current: ProducerEpoch },
    #[error("producer {producer_id}: the partition is in no open transaction of it")]
    NoTransaction { producer_id: ProducerId },
    #[error("producer {producer_id}: a plain write inside its open transaction")]
    InsideTransaction { producer_id: ProducerId },
    #[error("producer {producer_id}: marker of coordinator epoch {sent}, known is {current}")]
    StaleCoordinator { producer_id: ProducerId, sent: i32, current: i32 },
}

/// Why a directory cannot be used as a log directory.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LogDirError {
    #[error("log directory `{}` is used by another process", dir.display())]
    InUse { dir: PathBuf },
    #[error(
        "`{}` holds files (`{file_name}`) but no meta.properties: it is not a log directory, and an \
         empty one is needed to make one", dir.display()
    )]
    NotALogDirectory { dir: PathBuf, file_name: String },
    #[error("log directory `{}` belongs to cluster `{stored}`, not `{expected}`", dir.display())]
    ClusterIdMismatch { dir: PathBuf, stored: String, expected: String },
    #[error("log directory `{}` belongs to node {stored}, not {expected}", dir.display())]
    NodeIdMismatch { dir: PathBuf, stored: i32, expected: i32 },
    #[error("the topic name of {partition} is too long for a move between log directories")]
    NameTooLong { partition: TopicPartition },
    #[error("`{}`, line {line}: {reason}", file.display())]
    MalformedFile { file: PathBuf, line: usize, reason: String },
}

/// The system refused a file operation, or a file holds what cannot be.
#[derive(Debug, thiserror::Error)]
#[error("cannot {operation} `{}`: {source}", path.display())]
pub struct DiskError {
    pub operation: &'static str,
    pub path: PathBuf,
    pub source: io::Error,
}

impl DiskError {
    /// No space is left: the directory is sound, and goes on when space returns.
    pub fn is_full(&self) -> bool {
        matches!(self.source.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
    }

    /// The process or its machine is short of descriptors, memory or threads, or a signal came
    /// between. Nothing was done, and nothing is said of the disk.
    pub fn is_shortage(&self) -> bool {
        is_resource_shortage(&self.source)
    }

    /// What could not be done is to be tried again later, by whoever wanted it.
    pub fn is_transient(&self) -> bool {
        self.is_full() || self.is_shortage()
    }

    /// The one rule for when a log directory goes offline: neither for what passes nor for a single
    /// file that is damaged or deleted.
    pub fn fails_directory(&self) -> bool {
        !(self.is_transient() || self.is_corruption() || self.is_deleted())
    }

    /// The file holds what this engine never writes.
    pub fn corrupt(path: &Path, what: impl Into<String>) -> Self {
        let source = io::Error::new(io::ErrorKind::InvalidData, what.into());
        Self { operation: "use", path: path.to_owned(), source }
    }

    /// The segment was deleted while a reader still held it.
    pub(super) fn deleted(path: &Path) -> Self {
        let source = io::Error::new(io::ErrorKind::NotFound, "the segment was deleted meanwhile");
        Self { operation: "use", path: path.to_owned(), source }
    }

    /// See [`DiskError::deleted`]; a file that is missing for another reason has a system's error.
    pub fn is_deleted(&self) -> bool {
        self.source.kind() == io::ErrorKind::NotFound && self.source.raw_os_error().is_none()
    }

    pub fn is_corruption(&self) -> bool {
        self.source.kind() == io::ErrorKind::InvalidData
    }
}

/// Says which file an I/O error is about.
pub(super) trait IoContext<T> {
    fn context(self, doing: &'static str, path: &Path) -> Result<T, DiskError>;
}

impl<T> IoContext<T> for io::Result<T> {
    fn context(self, doing: &'static str, path: &Path) -> Result<T, DiskError> {
        self.map_err(|source| DiskError { operation: doing, path: path.to_owned(), source })
    }
}
