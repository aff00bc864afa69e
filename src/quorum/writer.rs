//! The one writer of the log file: a thread with a queue, or inline where time is virtual.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::time::Duration;

use tokio::sync::oneshot;

use super::error::QuorumError;
use super::frame::WalFrame;
use super::node::FatalErrorHandler;
use crate::env::{Clock, File, FileLock, Files, OpenMode, Tasks, is_resource_shortage};

const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// A stop finds no room so many times in a row before it gives up.
const SHUTDOWN_STALL_CHECKS_MAX: u32 = 10;
/// Where writes are inline nothing can be waited for: how often one is tried that met a shortage.
const INLINE_ATTEMPTS_MAX: u32 = 10;

/// Where the log's bytes are written and synced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WalWriteMode {
    /// On a thread of their own: a slow disk delays proposals, never the tasks.
    DedicatedThread,
    /// In the task that asks. For simulated files, and for virtual time, which would run away
    /// while a thread works.
    Inline,
}

/// The open log file. After a failed write or fsync it refuses everything: what the disk holds
/// is unknown then.
pub(super) struct WalFile {
    pub files: Files,
    pub path: PathBuf,
    file: File,
    /// Where the next write goes.
    size_bytes: u64,
    /// Up to where the file is known to be on the disk.
    durable_bytes: u64,
    state: WalFileState,
    on_fatal: FatalErrorHandler,
    stall: WriteStall,
    /// Keeps other processes out while something may still be written.
    lock: Option<FileLock>,
}

/// A full disk is not a broken one, nor is a process that is short of descriptors or memory: what a
/// write left is cut off and the write is made again, until there is room.
#[derive(Clone)]
pub(super) struct WriteStall {
    pub is_stalled: Arc<AtomicBool>,
    /// Whether to wait for room; where writes are inline a full disk is an error like others.
    may_block: bool,
}

impl WriteStall {
    pub fn new(writes: WalWriteMode) -> Self {
        Self { is_stalled: Arc::default(), may_block: writes == WalWriteMode::DedicatedThread }
    }

    /// Returns once the writer has waited for room for longer than a stop does.
    pub async fn wait_until_persistent(&self, clock: &Clock) {
        let mut looks = 0;
        while looks < SHUTDOWN_STALL_CHECKS_MAX {
            clock.sleep(RETRY_INTERVAL).await;
            looks = if self.is_stalled.load(Ordering::Relaxed) { looks + 1 } else { 0 };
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
    /// Opens a file of which so many bytes are whole, and so many of these durable; the rest is
    /// void.
    pub fn open(
        files: Files,
        path: PathBuf,
        lock: FileLock,
        (whole_bytes, durable_bytes): (u64, u64),
        full: WriteStall,
        on_fatal: FatalErrorHandler,
    ) -> io::Result<Self> {
        let file = files.open(&path, OpenMode::ReadWrite)?;
        let (end, durable) = (whole_bytes, durable_bytes);
        let (state, lock) = (WalFileState::Open, Some(lock));
        Ok(Self {
            files,
            path,
            file,
            size_bytes: end,
            durable_bytes: durable,
            state,
            on_fatal,
            stall: full,
            lock,
        })
    }

    /// Appends `frames` as one write.
    ///
    /// # Errors
    /// What the system says; `on_fatal` has been told.
    pub fn append(&mut self, frames: &[u8], sync: bool) -> io::Result<()> {
        self.write_or_poison(|log| {
            let mut mark = Vec::with_capacity(17);
            WalFrame::SyncMarker { durable_bytes: log.durable_bytes }.encode(&mut mark);
            log.retry_on_shortage(|log| {
                let written = log.file.write_all_at(&[&mark, frames], log.size_bytes);
                written.or_else(|error| log.file.set_len(log.size_bytes).and(Err(error)))
            })?;
            log.size_bytes += (mark.len() + frames.len()) as u64;
            if sync {
                log.file.sync_data()?;
                log.durable_bytes = log.size_bytes;
            }
            Ok(())
        })
    }

    /// Puts a new file in the place of the old one, durably.
    ///
    /// # Errors
    /// As for [`LogFile::append`].
    pub fn replace(&mut self, content: &[u8]) -> io::Result<()> {
        self.write_or_poison(|log| {
            log.retry_on_shortage(|log| log.files.write_atomic(&log.path, content))?;
            log.file =
                log.retry_on_shortage(|log| log.files.open(&log.path, OpenMode::ReadWrite))?;
            log.size_bytes = content.len() as u64;
            log.durable_bytes = log.size_bytes;
            Ok(())
        })
    }

    /// Writes a file beside the log, durably.
    ///
    /// # Errors
    /// As for [`LogFile::append`].
    pub fn write_snapshot_file(&mut self, path: &Path, content: &[u8]) -> io::Result<()> {
        self.write_or_poison(|log| {
            log.retry_on_shortage(|log| log.files.write_atomic(path, content))
        })
    }

    /// What a file beside the log holds.
    ///
    /// # Errors
    /// What the system says; `on_fatal` is not told.
    pub fn read_snapshot_file(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.retry_on_shortage(|log| log.files.read(path))
    }

    /// Marks the file as closed in order and lets others in. Not waited for to be durable: a
    /// lost mark costs the next start a rewrite.
    ///
    /// # Errors
    /// As for [`LogFile::append`].
    pub fn close(&mut self, mut frames: Vec<u8>) -> io::Result<()> {
        WalFrame::CleanShutdown.encode(&mut frames);
        let closed = self.append(&frames, false);
        self.state = WalFileState::Closed;
        self.lock = None;
        closed
    }

    fn retry_on_shortage<T>(&self, mut work: impl FnMut(&Self) -> io::Result<T>) -> io::Result<T> {
        let mut tries = 0;
        loop {
            tries += 1;
            let error = match work(self) {
                Ok(done) => {
                    self.stall.is_stalled.store(false, Ordering::Relaxed);
                    return Ok(done);
                }
                Err(error) => error,
            };
            let is_full = matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
            let is_short = is_resource_shortage(&error);
            let was_full = self.stall.is_stalled.swap(is_full || is_short, Ordering::Relaxed);
            if !self.stall.may_block && is_short && tries < INLINE_ATTEMPTS_MAX {
                continue;
            }
            if !self.stall.may_block || !(is_full || is_short) {
                return Err(error);
            }
            if !was_full {
                let path = self.path.display();
                tracing::error!(%path, %error, "metadata cannot be written now, waiting");
            }
            std::thread::park_timeout(RETRY_INTERVAL);
        }
    }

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

type WalJob = Box<dyn FnOnce(&mut WalFile) + Send>;

/// Hands work to the writer, in order. Cloning shares it; when all are dropped the thread ends.
#[derive(Clone)]
pub(super) enum WalWriter {
    Thread(mpsc::Sender<WalJob>),
    Inline(Arc<Mutex<WalFile>>),
}

impl WalWriter {
    /// # Errors
    /// What the system says when it cannot start a thread.
    pub fn start(mut log: WalFile, writes: WalWriteMode, tasks: &Tasks) -> io::Result<Self> {
        match writes {
            WalWriteMode::Inline => Ok(Self::Inline(Arc::new(Mutex::new(log)))),
            WalWriteMode::DedicatedThread => {
                let (sender, work) = mpsc::channel::<WalJob>();
                tasks.spawn_thread("quorum-log", move || {
                    while let Ok(work) = work.recv() {
                        work(&mut log);
                    }
                })?;
                Ok(Self::Thread(sender))
            }
        }
    }

    /// Runs `work` after all that was handed over before.
    pub fn submit(&self, work: impl FnOnce(&mut WalFile) + Send + 'static) {
        match self {
            // The thread ends with the last sender, and we hold one.
            Self::Thread(sender) => drop(sender.send(Box::new(work))),
            Self::Inline(log) => work(&mut log.lock().unwrap_or_else(PoisonError::into_inner)),
        }
    }

    /// Runs `work` in its turn and waits for what it returns.
    ///
    /// # Errors
    /// What `work` says.
    pub async fn run<R: Send + 'static>(
        &self,
        work: impl FnOnce(&mut WalFile) -> io::Result<R> + Send + 'static,
    ) -> io::Result<R> {
        let (sender, done) = oneshot::channel();
        self.submit(move |log| {
            // Whoever waited may be gone; the work is done either way.
            let _ = sender.send(work(log));
        });
        done.await.unwrap_or_else(|_| Err(io::Error::other("the metadata log's writer ended")))
    }
}
