//! The single writer of the WAL and snapshot files. It runs jobs in order, on a dedicated thread
//! or, in simulations, inline.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use tokio::sync::oneshot;

use super::config::FatalErrorHandler;
use super::error::QuorumError;
use super::frame::WalFrame;
use super::types::ReplicaKey;
use super::wal::RecoveredWal;
use ottla_base::common::lock;
use ottla_base::env::{Clock, File, FileLock, Files, OpenMode, Tasks, is_resource_shortage};

const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// Shutdown gives up after finding the writer stalled this many times in a row.
const SHUTDOWN_STALL_CHECKS_MAX: u32 = 10;
/// An inline writer cannot sleep, so after a resource shortage it retries immediately, up to this
/// many attempts.
const INLINE_ATTEMPTS_MAX: u32 = 10;
/// The room for new entries that is preallocated, again whenever half of it is used.
const ROOM_BYTES_MIN: u64 = 32 << 10;
/// The same in a cluster, whose leaders and ISRs keep changing while its disks are full.
const ROOM_BYTES_IN_CLUSTER: u64 = 1 << 20;

/// Where the WAL's writes and fsyncs run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WalWriteMode {
    /// On a thread of their own, so that a slow disk delays proposals but never blocks async tasks.
    DedicatedThread,
    /// In the calling task. This is for simulated files and for virtual time, which would jump
    /// ahead while another thread works.
    Inline,
}

/// The open WAL file. After a failed write or fsync its contents are unknown, so it rejects all
/// further writes.
pub(super) struct WalFile {
    pub files: Files,
    pub path: PathBuf,
    file: File,
    /// The file position of the next write.
    size_bytes: u64,
    /// The length of the file prefix that is known to be on disk.
    durable_bytes: u64,
    /// The file position at which the preallocated space ends.
    allocated_bytes: u64,
    /// The owner of the file, once other members count on it. See [`WalFile::update_header`].
    pub header_owner: Option<ReplicaKey>,
    state: WalFileState,
    on_fatal: FatalErrorHandler,
    stall: WriteStall,
    /// The directory lock, held for as long as a write is possible.
    lock: Option<FileLock>,
}

/// Tracks whether the writer is waiting for disk space, file descriptors or memory.
///
/// Such shortages are not fatal: the partial write is truncated and retried until it succeeds.
#[derive(Clone)]
pub(super) struct WriteStall {
    pub is_stalled: Arc<AtomicBool>,
    /// A disk of this node's broker does not answer, and may be this log's too.
    pub is_disk_suspect: Arc<AtomicBool>,
    /// Whether the writer may sleep between retries. If it may not, a full disk is fatal.
    may_block: bool,
}

impl WriteStall {
    pub fn new(write_mode: WalWriteMode) -> Self {
        Self {
            is_stalled: Arc::default(),
            is_disk_suspect: Arc::default(),
            may_block: write_mode == WalWriteMode::DedicatedThread,
        }
    }

    /// Completes once the writer has been stalled for longer than a shutdown is willing to wait.
    pub async fn wait_until_persistent(&self, clock: &Clock) {
        let mut stalled_checks = 0;
        while stalled_checks < SHUTDOWN_STALL_CHECKS_MAX {
            clock.sleep(RETRY_INTERVAL).await;
            stalled_checks =
                if self.is_stalled.load(Ordering::Relaxed) { stalled_checks + 1 } else { 0 };
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WalFileState {
    Open,
    Failed,
    Closed,
}

impl WalFile {
    /// Opens a recovered WAL file for appends.
    pub fn open(
        files: Files,
        path: PathBuf,
        lock: FileLock,
        recovered: &RecoveredWal,
        stall: WriteStall,
        on_fatal: FatalErrorHandler,
    ) -> io::Result<Self> {
        let file = files.open(&path, OpenMode::ReadWrite)?;
        Ok(Self {
            files,
            path,
            file,
            size_bytes: recovered.valid_bytes,
            durable_bytes: recovered.durable_bytes,
            allocated_bytes: 0,
            header_owner: None,
            state: WalFileState::Open,
            on_fatal,
            stall,
            lock: Some(lock),
        })
    }

    /// Appends a sync marker and the encoded `frames` in one write, then syncs if `sync` is set.
    ///
    /// # Errors
    /// Any I/O error, after reporting it to `on_fatal`.
    pub fn append(&mut self, frames: &[u8], sync: bool) -> io::Result<()> {
        self.write_or_poison(|wal| {
            let mut marker = Vec::with_capacity(17);
            WalFrame::SyncMarker { durable_bytes: wal.durable_bytes }.encode(&mut marker);
            wal.retry_on_shortage(|wal| {
                let written = wal.file.write_all_at(&[&marker, frames], wal.size_bytes);
                written.or_else(|error| wal.file.set_len(wal.size_bytes).and(Err(error)))
            })?;
            wal.size_bytes += (marker.len() + frames.len()) as u64;
            wal.preallocate();
            if sync {
                wal.file.sync_data()?;
                wal.durable_bytes = wal.size_bytes;
                wal.update_header()?;
            }
            Ok(())
        })
    }

    /// Owns the blocks for further entries, because a topic's deletion must be written before it can
    /// free a full disk. The file's own size comes on top, for the rewrite after a crash. A disk
    /// that is short of that gives only the least room, and the next append tries again.
    fn preallocate(&mut self) {
        let room = if self.header_owner.is_some() { ROOM_BYTES_IN_CLUSTER } else { ROOM_BYTES_MIN };
        let size = self.size_bytes;
        if self.allocated_bytes >= 2 * size + room / 2 {
            return;
        }
        let missing = 2 * size + room - self.allocated_bytes.max(size);
        if self.file.allocate(size, ROOM_BYTES_MIN).is_ok()
            && self.has_room_for(2 * missing)
            && self.file.allocate(size, size + room).is_ok()
        {
            self.allocated_bytes = 2 * size + room;
        }
    }

    /// Whether a file of `size_bytes` fits beside the WAL. Waiting for space for a snapshot or a
    /// rewrite would hold up the entries, which have their own.
    pub fn has_room_for(&self, size_bytes: u64) -> bool {
        let dir = self.path.parent().unwrap_or(&self.path);
        // If a write is impossible anyway, it is left to report that.
        self.state != WalFileState::Open
            || !self.files.free_bytes(dir).is_ok_and(|free| free < size_bytes + ROOM_BYTES_MIN)
    }

    /// Records in the header how much is durable. A cut takes the sync markers with it and would
    /// pass for a torn write, and a voter that has forgotten entries or a vote can undo commits.
    ///
    /// The next fsync covers this write. It lies within one sector, so a crash leaves either the
    /// old header or the new one, and both are true.
    fn update_header(&self) -> io::Result<()> {
        let Some(member) = self.header_owner else { return Ok(()) };
        let mut header = Vec::new();
        WalFrame::FileHeader { member, durable_bytes: self.durable_bytes }.encode(&mut header);
        self.retry_on_shortage(|wal| wal.file.write_all_at(&[&header], 0))
    }

    /// Replaces the file with `content`, atomically and durably.
    ///
    /// # Errors
    /// The same as [`WalFile::append`].
    pub fn replace(&mut self, content: &[u8]) -> io::Result<()> {
        self.write_or_poison(|wal| {
            wal.retry_on_shortage(|wal| wal.files.write_atomic(&wal.path, content))?;
            wal.file =
                wal.retry_on_shortage(|wal| wal.files.open(&wal.path, OpenMode::ReadWrite))?;
            wal.size_bytes = content.len() as u64;
            wal.durable_bytes = wal.size_bytes;
            wal.allocated_bytes = 0;
            wal.preallocate();
            Ok(())
        })
    }

    /// Writes a snapshot file, atomically and durably.
    ///
    /// # Errors
    /// The same as [`WalFile::append`].
    pub fn write_snapshot_file(&mut self, path: &Path, content: &[u8]) -> io::Result<()> {
        self.write_or_poison(|wal| {
            wal.retry_on_shortage(|wal| wal.files.write_atomic(path, content))
        })
    }

    /// Reads a snapshot file, retrying during a resource shortage.
    ///
    /// # Errors
    /// Any other I/O error. It is not reported to `on_fatal`.
    pub fn read_snapshot_file(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.retry_on_shortage(|wal| wal.files.read(path))
    }

    /// Appends `frames` and the clean shutdown frame, and releases the directory lock. The write is
    /// not synced, because losing it only costs the next startup a rewrite.
    ///
    /// # Errors
    /// The same as [`WalFile::append`].
    pub fn close(&mut self, mut frames: Vec<u8>) -> io::Result<()> {
        WalFrame::CleanShutdown.encode(&mut frames);
        let result = self.append(&frames, false);
        self.state = WalFileState::Closed;
        self.lock = None;
        result
    }

    /// Runs `operation`, retrying it while disk space or other resources are exhausted.
    fn retry_on_shortage<T>(
        &self,
        mut operation: impl FnMut(&Self) -> io::Result<T>,
    ) -> io::Result<T> {
        let mut attempts = 0;
        loop {
            attempts += 1;
            let error = match operation(self) {
                Ok(value) => {
                    self.stall.is_stalled.store(false, Ordering::Relaxed);
                    return Ok(value);
                }
                Err(error) => error,
            };
            let is_disk_full =
                matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
            let is_shortage = is_resource_shortage(&error);
            let was_stalled =
                self.stall.is_stalled.swap(is_disk_full || is_shortage, Ordering::Relaxed);
            if !self.stall.may_block && is_shortage && attempts < INLINE_ATTEMPTS_MAX {
                continue;
            }
            if !self.stall.may_block || !(is_disk_full || is_shortage) {
                return Err(error);
            }
            if !was_stalled {
                let path = self.path.display();
                tracing::error!(%path, %error, "cannot write the metadata log, retrying");
            }
            std::thread::park_timeout(RETRY_INTERVAL);
        }
    }

    /// Runs `write` if the file is still usable. A failure makes it unusable and calls `on_fatal`.
    fn write_or_poison(
        &mut self,
        write: impl FnOnce(&mut Self) -> io::Result<()>,
    ) -> io::Result<()> {
        match self.state {
            WalFileState::Open => {}
            WalFileState::Failed => {
                return Err(io::Error::other("an earlier write to the metadata log failed"));
            }
            WalFileState::Closed => return Err(io::Error::other("the metadata log is closed")),
        }
        write(self).inspect_err(|error| {
            self.state = WalFileState::Failed;
            let source = io::Error::new(error.kind(), error.to_string());
            (self.on_fatal)(&QuorumError::Io { path: self.path.clone(), source });
        })
    }
}

/// A job returns the step that tells its result.
type WalJob = Box<dyn FnOnce(&mut WalFile) -> Box<dyn FnOnce() + Send> + Send>;

/// A cloneable handle that submits jobs to the writer. The thread exits when the last handle is
/// dropped.
#[derive(Clone)]
pub(super) enum WalWriter {
    Thread(mpsc::Sender<WalJob>),
    Inline(Arc<Mutex<WalFile>>),
    /// Stands for the thread in a simulated process, whose disk takes time.
    #[cfg(feature = "testing")]
    Task(tokio::sync::mpsc::UnboundedSender<WalJob>),
}

impl WalWriter {
    /// Starts a writer that owns `file`.
    ///
    /// # Errors
    /// The OS error if the thread cannot be spawned.
    pub fn start(mut file: WalFile, write_mode: WalWriteMode, tasks: &Tasks) -> io::Result<Self> {
        match write_mode {
            #[cfg(feature = "testing")]
            WalWriteMode::Inline if ottla_base::env::SimProcess::current().is_some() => {
                let (sender, mut receiver) = tokio::sync::mpsc::unbounded_channel::<WalJob>();
                tasks.spawn_data(async move {
                    while let Some(job) = receiver.recv().await {
                        let report = job(&mut file);
                        // The time of the job's calls passes here.
                        tokio::task::yield_now().await;
                        report();
                    }
                });
                Ok(Self::Task(sender))
            }
            WalWriteMode::Inline => Ok(Self::Inline(Arc::new(Mutex::new(file)))),
            WalWriteMode::DedicatedThread => {
                let (sender, receiver) = mpsc::channel::<WalJob>();
                tasks.spawn_thread("quorum-log", move || {
                    while let Ok(job) = receiver.recv() {
                        job(&mut file)();
                    }
                })?;
                Ok(Self::Thread(sender))
            }
        }
    }

    /// Schedules `job` to run after all previously submitted jobs.
    pub fn submit(&self, job: impl FnOnce(&mut WalFile) + Send + 'static) {
        self.submit_and_report(job, drop);
    }

    /// Like [`Self::submit`], and passes the job's result to `report`.
    pub fn submit_and_report<R: Send + 'static>(
        &self,
        job: impl FnOnce(&mut WalFile) -> R + Send + 'static,
        report: impl FnOnce(R) + Send + 'static,
    ) {
        let job: WalJob = Box::new(move |file| {
            let result = job(file);
            Box::new(move || report(result))
        });
        match self {
            // The thread keeps receiving while any sender exists, and this is one.
            Self::Thread(sender) => drop(sender.send(job)),
            Self::Inline(file) => job(&mut lock(file))(),
            #[cfg(feature = "testing")]
            Self::Task(sender) => drop(sender.send(job)),
        }
    }

    /// Submits `job` and waits for its result.
    ///
    /// # Errors
    /// The job's error, or an error if the writer thread has exited.
    pub async fn run<R: Send + 'static>(
        &self,
        job: impl FnOnce(&mut WalFile) -> io::Result<R> + Send + 'static,
    ) -> io::Result<R> {
        let (sender, receiver) = oneshot::channel();
        // The caller may have been cancelled; the job has run regardless.
        self.submit_and_report(job, move |result| drop(sender.send(result)));
        receiver.await.unwrap_or_else(|_| Err(io::Error::other("the metadata log writer exited")))
    }
}
