//! One log directory, and the directory ids that have a special meaning.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use tokio::sync::Notify;
use uuid::Uuid;

use super::flusher::Flusher;
use super::watchdog::DiskFindings;
use ottla_base::common::lock;
use ottla_base::env::{Files, Instant, Syncer};
use ottla_metadata::LOST_DIRECTORY_ID;
use ottla_storage::{DeletedLog, DeletedSegments, DiskError, LogDir};

/// Kafka reserves the directory ids below this value (`DirectoryId`).
const RESERVED_DIRECTORY_IDS: u128 = 100;

/// Whether this id in the image means that the replica has a log in some directory. Otherwise its
/// directory has not been chosen or not been reported yet.
pub fn is_assigned_directory(id: Uuid) -> bool {
    id == LOST_DIRECTORY_ID || id.as_u128() >= RESERVED_DIRECTORY_IDS
}

/// A log or segments that are no longer in use, but whose files are still on disk.
pub enum DeletedFiles {
    Log(DeletedLog),
    Segments(DeletedSegments),
}

/// A log directory that was opened at startup, with its runtime state.
pub struct ManagedLogDir {
    storage: LogDir,
    absolute_path: String,
    /// The number of logs, including future logs.
    log_count: AtomicUsize,
    is_offline: AtomicBool,
    pub(crate) syncer: Arc<Syncer>,
    /// Started by the first flush.
    flusher: OnceLock<Flusher>,
    /// Deleted files, each with the time at which to remove them.
    pending_removals: Mutex<Vec<(Instant, DeletedFiles)>>,
    pub(super) removal_scheduled: Notify,
    pub(crate) stall_ended: Notify,
    /// Partition directories were created or renamed since the last sync was scheduled.
    pub(super) has_unsynced_entries: AtomicBool,

    pub(super) findings: Mutex<DiskFindings>,
    /// The balancer counts on this directory for the replicas that it moves here.
    pub(super) takes_moves: AtomicBool,
}

impl ManagedLogDir {
    pub(super) fn new(
        files: &Files,
        storage: LogDir,
        absolute_path: String,
        log_count: usize,
    ) -> Self {
        Self {
            syncer: Arc::new(Syncer::for_dir(files, storage.path())),
            storage,
            absolute_path,
            log_count: AtomicUsize::new(log_count),
            is_offline: AtomicBool::new(false),
            flusher: OnceLock::new(),
            pending_removals: Mutex::default(),
            removal_scheduled: Notify::new(),
            stall_ended: Notify::new(),
            has_unsynced_entries: AtomicBool::new(false),

            findings: Mutex::default(),
            takes_moves: AtomicBool::new(false),
        }
    }

    pub fn id(&self) -> Uuid {
        self.storage.directory_id()
    }

    pub fn storage(&self) -> &LogDir {
        &self.storage
    }

    /// The path by which clients refer to the directory.
    pub fn absolute_path(&self) -> &str {
        &self.absolute_path
    }

    pub fn is_offline(&self) -> bool {
        self.is_offline.load(Ordering::Acquire)
    }

    /// Returns `false` if the directory was already offline.
    pub(super) fn mark_offline(&self) -> bool {
        !self.is_offline.swap(true, Ordering::AcqRel)
    }

    pub(super) fn log_count(&self) -> usize {
        self.log_count.load(Ordering::Relaxed)
    }

    pub(super) fn increment_log_count(&self) {
        self.log_count.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn decrement_log_count(&self) {
        self.log_count.fetch_sub(1, Ordering::Relaxed);
    }

    pub fn flusher_or_init(&self, start: impl FnOnce() -> Flusher) -> &Flusher {
        self.flusher.get_or_init(start)
    }

    pub(super) fn flusher(&self) -> Option<&Flusher> {
        self.flusher.get()
    }

    pub(super) fn schedule_removal(&self, deadline: Instant, files: DeletedFiles) {
        lock(&self.pending_removals).push((deadline, files));
    }

    pub(super) fn next_removal(&self) -> Option<Instant> {
        lock(&self.pending_removals).iter().map(|(deadline, _)| *deadline).min()
    }

    /// Removes the files that are due. A removal that fails is rescheduled.
    pub(super) fn remove_due_files(&self, now: Instant, on_error: impl Fn(&DiskError)) {
        const RETRY_BACKOFF: Duration = Duration::from_secs(1);
        let due: Vec<_> =
            lock(&self.pending_removals).extract_if(.., |(deadline, _)| *deadline <= now).collect();
        for (_, files) in due {
            let result = match &files {
                DeletedFiles::Log(log) => self.storage.remove_deleted(log),
                DeletedFiles::Segments(segments) => segments.remove(),
            };
            if let Err(error) = result {
                on_error(&error);
                self.schedule_removal(now + RETRY_BACKOFF, files);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::testing::*;
    use ottla_base::env::{FileOp, Files, SimFiles};

    const EACCES: i32 = 13;
    const EBUSY: i32 = 16;

    #[tokio::test(start_paused = true)]
    async fn a_topic_is_deleted_although_its_renaming_or_its_first_removal_fails() {
        for (calls_to_skip, errno) in [(0, EACCES), (1, EBUSY)] {
            let disk = SimFiles::default();
            let mut node = TestNode::with_dirs(Files::Sim(disk.clone()), &["/a", "/b"]);
            node.create_topic("t", 1, 1, &[]);
            node.wait_until_idle().await;
            disk.inject_fault(FileOp::DirChange, calls_to_skip, errno);
            node.delete_topic(1);
            for _ in 0..2 {
                node.env.clock.sleep(Duration::from_secs(60)).await;
                node.replicas.log_dirs.remove_due_files(0);
            }
            assert_eq!((disk.faults_hit(), node.online_directory_ids().len()), (1, 2));
            assert!(
                !node.env.files.has_entry("/a".as_ref(), |it| it.name.starts_with("t-0")).unwrap()
            );
        }
    }
}
