//! The errors of the storage layer, grouped by the party that has to act.

use std::io;
use std::path::{Path, PathBuf};

use ottla_base::common::{Offset, ProducerEpoch, ProducerId, TopicPartition};
use ottla_base::env::is_resource_shortage;

/// Any error of the storage layer.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// The client's request is invalid and will fail again if repeated.
    #[error(transparent)]
    Client(#[from] LogClientError),
    /// The batch was built for a different log end offset. The writer must reload and decide again.
    #[error("the log ends at {actual}, but the batch was built for {expected}")]
    EndOffsetMismatch { expected: Offset, actual: Offset },
    /// This node cannot use the directory; the operator has to intervene.
    #[error(transparent)]
    LogDir(#[from] LogDirError),
    /// A file operation failed. Acknowledged data is intact, and the failed write is not in the
    /// log.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

/// A read or append that the log rejects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum LogClientError {
    #[error("the batch at offset {offset} {problem}")]
    InvalidCopy { offset: Offset, problem: &'static str },
    #[error("offset {offset} is not within {start}..={end}")]
    OffsetOutOfRange { offset: Offset, start: Offset, end: Offset },
    #[error("offset {0} is only in remote storage")]
    Evicted(Offset),
    #[error("a batch of {size_bytes} bytes is over the segment size of {segment_bytes}")]
    BatchExceedsSegment { size_bytes: usize, segment_bytes: usize },
    #[error("producer {producer_id}: sequence {sent} does not follow {last} (epoch {epoch})")]
    OutOfOrderSequence {
        producer_id: ProducerId,
        epoch: ProducerEpoch,
        sent: i32,
        /// The last sequence appended in that epoch, or -1 if there is none.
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
        "`{}` holds files (`{file_name}`) but no meta.properties: it is not a log directory; \
         choose an empty or new directory", dir.display()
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

/// A failed file operation, or corrupt file content.
#[derive(Debug, thiserror::Error)]
#[error("cannot {operation} `{}`: {source}", path.display())]
pub struct DiskError {
    pub operation: &'static str,
    pub path: PathBuf,
    pub source: io::Error,
}

impl DiskError {
    /// The disk is out of space. The directory is healthy and resumes when space is freed.
    pub fn is_full(&self) -> bool {
        matches!(self.source.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
    }

    /// The process or the host ran out of file descriptors, memory or threads, or a signal
    /// interrupted the call. The operation had no effect and says nothing about the disk's health.
    pub fn is_shortage(&self) -> bool {
        is_resource_shortage(&self.source)
    }

    /// The caller should retry the operation later.
    pub fn is_transient(&self) -> bool {
        self.is_full() || self.is_shortage()
    }

    /// Decides whether this error takes the log directory offline. Transient errors do not, and
    /// neither does a single file that is corrupt, deleted or in use.
    pub fn fails_directory(&self) -> bool {
        !(self.is_transient() || self.is_corruption() || self.is_deleted() || self.is_in_use())
    }

    /// NFS, FUSE and Windows keep a removed file in its directory for as long as it is open.
    fn is_in_use(&self) -> bool {
        self.source.kind() == io::ErrorKind::DirectoryNotEmpty
    }

    /// Creates the error for a new log whose path leads to that of another topic.
    pub(crate) fn namesake(path: &Path) -> Self {
        let reason = "this file system ignores case, and has the log of a topic whose name differs \
            only in that; delete one of the topics";
        let source = io::Error::new(io::ErrorKind::DirectoryNotEmpty, reason);
        Self { operation: "create", path: path.to_owned(), source }
    }

    /// Windows also reports this for the renaming of a directory in which a file is open.
    pub fn is_denied(&self) -> bool {
        self.source.kind() == io::ErrorKind::PermissionDenied
    }

    /// For the renaming of a directory whose files a reader may still have open.
    pub(crate) fn take_denial_for_use(self) -> Self {
        if !self.is_denied() {
            return self;
        }
        Self { source: io::Error::new(io::ErrorKind::DirectoryNotEmpty, self.source), ..self }
    }

    /// Takes the directory offline whatever the cause, since only a startup can repair the files.
    pub(crate) fn into_fatal(self) -> Self {
        Self { source: io::Error::other(self.source.to_string()), ..self }
    }

    /// Creates the error for invalid file content.
    pub fn corrupt(path: &Path, reason: impl Into<String>) -> Self {
        let source = io::Error::new(io::ErrorKind::InvalidData, reason.into());
        Self { operation: "use", path: path.to_owned(), source }
    }

    /// Creates the error for a segment that was deleted while a reader still referred to it.
    pub(super) fn deleted(path: &Path) -> Self {
        let source = io::Error::new(io::ErrorKind::NotFound, "the segment was deleted");
        Self { operation: "use", path: path.to_owned(), source }
    }

    /// The segment was deleted on purpose. A file that is missing for any other reason carries an
    /// OS error code.
    pub fn is_deleted(&self) -> bool {
        self.source.kind() == io::ErrorKind::NotFound && self.source.raw_os_error().is_none()
    }

    pub fn is_corruption(&self) -> bool {
        self.source.kind() == io::ErrorKind::InvalidData
    }
}

/// Turns corruption, which the reads and the repair deal with, into `None`.
pub(crate) fn unless_corrupt<T>(result: Result<T, DiskError>) -> Result<Option<T>, DiskError> {
    match result {
        Err(error) if error.is_corruption() => Ok(None),
        result => result.map(Some),
    }
}

/// Adds the operation and the path to an I/O error.
pub(super) trait IoContext<T> {
    fn context(self, operation: &'static str, path: &Path) -> Result<T, DiskError>;

    /// Like `context`, for a path that is worth building only after a failure.
    fn with_context(
        self,
        operation: &'static str,
        path: impl FnOnce() -> PathBuf,
    ) -> Result<T, DiskError>;
}

impl<T> IoContext<T> for io::Result<T> {
    fn context(self, operation: &'static str, path: &Path) -> Result<T, DiskError> {
        self.with_context(operation, || path.to_owned())
    }

    fn with_context(
        self,
        operation: &'static str,
        path: impl FnOnce() -> PathBuf,
    ) -> Result<T, DiskError> {
        self.map_err(|source| DiskError { operation, path: path(), source })
    }
}
