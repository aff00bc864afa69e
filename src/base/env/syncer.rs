//! Makes many files durable together: with one sync of their volume where that is safe and
//! cheaper, and otherwise with concurrent syncs on threads that last.
//!
//! A sync of the volume takes two flushes of the device, where separate syncs take one for every
//! other file. A journal of Ottla's own would instead write each record twice.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use super::platform::Volume;
use super::{File, Files};
use crate::common::lock;

/// A sync of the volume costs about as much as those of a few files.
const VOLUME_FILES_MIN: usize = 4;
/// The sync of a file takes at least as long as writing this much.
const BYTES_PER_SYNC: u64 = 64 << 10;

/// The index of a file whose sync has failed, and the error.
type SyncFailure = (usize, io::Error);

pub struct Syncer {
    files: Files,
    volume: Option<Volume>,
    has_volume_failed: AtomicBool,
    /// They start when they are first needed.
    helpers: Mutex<Vec<Helper>>,
}

struct Helper {
    rounds: Sender<(Arc<Round>, Sender<Option<SyncFailure>>)>,
    thread: JoinHandle<()>,
}

struct Round {
    files: Vec<Arc<File>>,
    next_index: AtomicUsize,
}

impl Round {
    /// Syncs files until none is left, and returns the first failure.
    fn work(&self) -> Option<SyncFailure> {
        let mut failure = None;
        loop {
            let index = self.next_index.fetch_add(1, Relaxed);
            let Some(file) = self.files.get(index) else { return failure };
            failure = failure.or(file.sync_data().err().map(|error| (index, error)));
        }
    }
}

impl Syncer {
    /// One that syncs each file.
    pub fn new(files: &Files) -> Self {
        let (has_volume_failed, helpers) = Default::default();
        Self { files: files.clone(), volume: None, has_volume_failed, helpers }
    }

    /// One that may also sync the whole volume of `dir`.
    pub fn for_dir(files: &Files, dir: &Path) -> Self {
        let mut syncer = Self::new(files);
        if matches!(files, Files::Real) {
            syncer.volume = Volume::open(dir);
        }
        syncer
    }

    pub fn files(&self) -> &Files {
        &self.files
    }

    /// Syncs the volume, if that is cheaper than syncing `file_count` files with `size_bytes` to write.
    /// It would not be if others have left much to write.
    pub fn try_sync_volume(&self, file_count: usize, size_bytes: u64) -> Option<SyncedVolume<'_>> {
        let volume = self.volume.as_ref().filter(|_| !self.has_volume_failed.load(Relaxed))?;
        if file_count < VOLUME_FILES_MIN
            || Volume::dirty_bytes()?
                > size_bytes.saturating_add(file_count as u64 * BYTES_PER_SYNC)
        {
            return None;
        }
        if let Err(error) = volume.sync() {
            // The error may be that of any file on the volume. Our own still report theirs.
            tracing::warn!(%error, "cannot sync a whole volume; its files are synced one by one from now on");
            self.has_volume_failed.store(true, Relaxed);
            return None;
        }
        Some(SyncedVolume(volume))
    }

    /// Calls fdatasync on every file, even after a failure. More than two are synced concurrently.
    ///
    /// # Errors
    /// Returns the first error with its index in `files`. A failed sync must not be retried.
    pub fn sync_each(&self, files: Vec<Arc<File>>) -> Result<(), SyncFailure> {
        let thread_count = if files.len() <= 2 { 1 } else { self.files.sync_threads() };
        let helper_count = thread_count.min(files.len()).saturating_sub(1);
        let round = Arc::new(Round { files, next_index: AtomicUsize::new(0) });
        if helper_count == 0 {
            return round.work().map_or(Ok(()), Err);
        }
        let mut helpers = lock(&self.helpers);
        // If a thread cannot be started, the others take over its share.
        let missing_count = helper_count.saturating_sub(helpers.len());
        helpers.extend((0..missing_count).map_while(|_| Helper::start()));
        let (sender, outcomes) = channel();
        for helper in helpers.iter().take(helper_count) {
            helper
                .rounds
                .send((round.clone(), sender.clone()))
                .expect("a helper outlasts its channel");
        }
        drop(sender);
        let failures = round.work().into_iter().chain(outcomes.into_iter().flatten());
        failures.min_by_key(|(index, _)| *index).map_or(Ok(()), Err)
    }
}

impl Drop for Syncer {
    fn drop(&mut self) {
        for Helper { rounds, thread } in lock(&self.helpers).drain(..) {
            drop(rounds);
            drop(thread.join());
        }
    }
}

impl Helper {
    fn start() -> Option<Self> {
        let (rounds, receiver) = channel::<(Arc<Round>, Sender<_>)>();
        let work = move || {
            for (round, outcomes) in receiver {
                let failure = round.work();
                // The caller counts on the descriptors being free when it has all outcomes.
                drop(round);
                drop(outcomes.send(failure));
            }
        };
        let builder = std::thread::Builder::new().name("sync".to_owned()).stack_size(128 << 10);
        Some(Self { rounds, thread: builder.spawn(work).ok()? })
    }
}

/// Proof that all earlier changes on a volume have been written. They are durable only after a sync
/// of one of its regular files: without a journal, ext4 writes its inodes after it has flushed the device.
#[derive(Clone, Copy)]
pub struct SyncedVolume<'a>(&'a Volume);

impl SyncedVolume<'_> {
    /// A link or a mount may have led to another volume.
    pub fn has(self, file: &File) -> bool {
        matches!(file, File::Real(file) if self.0.has(file))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::OpenMode;

    fn create(dir: &Path, count: usize) -> Vec<Arc<File>> {
        let create = |index| Files::Real.open(&dir.join(format!("{index}")), OpenMode::Create);
        (0..count).map(|index| Arc::new(create(index).unwrap())).collect()
    }

    #[test]
    fn the_same_threads_serve_every_round_and_keep_no_file_open() {
        let dir = tempfile::tempdir().unwrap();
        let (syncer, files) = (Syncer::new(&Files::Real), create(dir.path(), 20));
        let threads =
            || Vec::from_iter(lock(&syncer.helpers).iter().map(|it| it.thread.thread().id()));
        syncer.sync_each(files[..2].to_vec()).unwrap();
        assert_eq!(threads(), []);
        syncer.sync_each(files.clone()).unwrap();
        let first = threads();
        syncer.sync_each(files.clone()).unwrap();
        assert_eq!((first.len(), &first), (Files::Real.sync_threads() - 1, &threads()));
        assert!(files.iter().all(|file| Arc::strong_count(file) == 1));
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_failure_on_any_thread_names_its_file() {
        let dir = tempfile::tempdir().unwrap();
        let syncer = Syncer::new(&Files::Real);
        // The kernel refuses to sync a device without storage.
        let device = Arc::new(Files::Real.open("/dev/null".as_ref(), OpenMode::Read).unwrap());
        for index in 0..20 {
            let mut files = create(dir.path(), 20);
            files[index] = device.clone();
            assert_eq!(syncer.sync_each(files).unwrap_err().0, index);
        }
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_volume_is_not_synced_for_few_files_or_of_an_unknown_kind_and_has_only_its_own() {
        let dir = tempfile::tempdir().unwrap();
        assert!(Syncer::for_dir(&Files::Real, "/proc".as_ref()).volume.is_none());
        assert!(Syncer::for_dir(&Files::Unsynced, dir.path()).volume.is_none());
        let syncer = Syncer::for_dir(&Files::Real, dir.path());
        assert!(syncer.try_sync_volume(VOLUME_FILES_MIN - 1, 1 << 50).is_none());
        if let Some(volume) = syncer.volume.as_ref().map(SyncedVolume) {
            let foreign = Files::Real.open("/proc/meminfo".as_ref(), OpenMode::Read).unwrap();
            assert!(volume.has(&create(dir.path(), 1)[0]) && !volume.has(&foreign));
        }
    }
}
