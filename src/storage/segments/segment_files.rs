//! The files of one segment: their names, and handles that are opened on demand.
//!
//! `fd_cache.rs` closes the handles again when too many segments are open.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, TryLockError};

use super::bad_blocks::reread;
use super::fd_cache::FdCache;
use super::mmap::MappedIndex;
use crate::error::{DiskError, IoContext};
use crate::formats::file_names::{
    CUT_SUFFIX, DELETED_SUFFIX, FileKind, LogLocation, segment_file_name,
};
use crate::formats::index::{OffsetEntry, lookup};
use crate::formats::txn_index::{self, AbortedTxn};
use crate::optional_files::{exists, remove_if_exists};
use crate::reading::crc_check::VerifiedRanges;
use crate::writing::flush::FlushPlan;
use ottla_base::common::{Offset, lock};
use ottla_base::env::{Disk, File, Files, OpenMode, SliceSource, if_found, too_many_open_files};

/// The files of one segment. Readers hold a reference, so they can continue while the log rolls,
/// deletes the segment or is renamed.
pub struct SegmentFiles {
    pub(super) files: Files,
    location: Arc<LogLocation>,
    pub(crate) base_offset: Offset,
    cache: Arc<FdCache>,
    /// Empty while the segment is part of the log, otherwise `.cleaned`, `.swap`, `.cut` or
    /// `.deleted`. It changes only under the `handles` lock, so no file is opened during a rename.
    suffix: RwLock<String>,
    handles: Mutex<SegmentHandles>,
    pub(crate) recently_used: AtomicBool,
    /// Corruption was met and logged, and no check has found the segment intact since.
    is_corrupt: AtomicBool,
    gap_reported: AtomicBool,
    corrupt_index_reported: AtomicBool,
    /// The byte ranges whose CRCs have been verified since startup.
    pub(crate) verified: VerifiedRanges,
}

#[derive(Default)]
struct SegmentHandles {
    /// Whether the segment is in the cache's queue.
    is_cached: bool,
    log: Option<Arc<File>>,
    offset_index: Option<Arc<MappedIndex>>,
    time_index: Option<Arc<MappedIndex>>,
    /// The decoded transaction index, 32 bytes per entry.
    aborted_txns: Option<Arc<Vec<AbortedTxn>>>,
}

impl SegmentHandles {
    fn index_mut(&mut self, kind: FileKind) -> &mut Option<Arc<MappedIndex>> {
        match kind {
            FileKind::OffsetIndex => &mut self.offset_index,
            FileKind::TimeIndex => &mut self.time_index,
            _ => unreachable!("only these two are mapped"),
        }
    }
}

impl SegmentFiles {
    /// The file names of a segment that is not part of its log end in a `suffix`.
    pub(crate) fn new(
        files: &Files,
        location: &Arc<LogLocation>,
        base_offset: Offset,
        cache: &Arc<FdCache>,
        suffix: &str,
    ) -> Arc<Self> {
        Arc::new(Self {
            files: files.clone(),
            location: location.clone(),
            base_offset,
            cache: cache.clone(),
            suffix: RwLock::new(suffix.to_owned()),
            handles: Mutex::default(),
            recently_used: AtomicBool::new(false),
            is_corrupt: AtomicBool::new(false),
            gap_reported: AtomicBool::new(false),
            verified: VerifiedRanges::default(),
            corrupt_index_reported: AtomicBool::new(false),
        })
    }

    pub(crate) fn path(&self, kind: FileKind) -> PathBuf {
        self.location.file_path(&self.file_name(kind))
    }

    pub(crate) fn file_name(&self, kind: FileKind) -> String {
        let suffix = self.suffix.read().unwrap_or_else(PoisonError::into_inner);
        segment_file_name(self.base_offset, kind) + suffix.as_str()
    }

    /// The names of the index files, relative to the partition directory. Some may not exist.
    pub(crate) fn index_file_names(&self) -> impl Iterator<Item = PathBuf> {
        let suffix = self.suffix.read().unwrap_or_else(PoisonError::into_inner).clone();
        let name =
            move |kind| format!("{}{suffix}", segment_file_name(self.base_offset, kind)).into();
        FileKind::LOG_AND_INDEXES.into_iter().skip(1).map(name)
    }

    /// Creates an empty flush plan for this segment's log.
    pub(crate) fn new_flush_plan(&self) -> FlushPlan {
        FlushPlan::for_log(&self.location)
    }

    fn path_with_suffix(&self, kind: FileKind, suffix: &str) -> PathBuf {
        self.location.file_path(&format!("{}{suffix}", segment_file_name(self.base_offset, kind)))
    }

    /// The path of the producer snapshot at the base offset, which a swap does not rename.
    pub(crate) fn snapshot_path(&self) -> PathBuf {
        self.path_with_suffix(FileKind::Snapshot, "")
    }

    /// Returns whether the files have their regular names, without a suffix.
    pub(crate) fn is_in_log(&self) -> bool {
        // This waits for a rename that is under way.
        let _handles = lock(&self.handles);
        self.suffix.read().unwrap_or_else(PoisonError::into_inner).is_empty()
    }

    /// Renames the data and index files; open handles are unaffected. As in Kafka the data file
    /// goes first, which lets recovery determine how far a swap got.
    ///
    /// # Errors
    /// [`DiskError`]; completed renames are rolled back. If that fails too, the data file
    /// keeps the new suffix, and so does `self`.
    pub(crate) fn change_suffix(&self, suffix: &str) -> Result<(), DiskError> {
        let _handles = lock(&self.handles);
        let old = self.suffix.read().unwrap_or_else(PoisonError::into_inner).clone();
        let mut renamed: Vec<(PathBuf, PathBuf)> = Vec::new();
        let result = FileKind::LOG_AND_INDEXES.into_iter().try_for_each(|kind| {
            let (from, to) =
                (self.path_with_suffix(kind, &old), self.path_with_suffix(kind, suffix));
            if exists(&self.files, &from)? {
                self.files.rename(&from, &to).context("rename", &from)?;
                renamed.push((from, to));
            }
            Ok(())
        });
        let roll_back =
            || renamed.iter().rev().all(|(from, to)| self.files.rename(to, from).is_ok());
        if result.is_ok() || !roll_back() {
            suffix.clone_into(&mut self.suffix.write().unwrap_or_else(PoisonError::into_inner));
        }
        result
    }

    /// Changes the suffix to `.deleted`, or to `.<n>.deleted` if an earlier segment with this base
    /// offset still awaits removal.
    ///
    /// # Errors
    /// The same as [`SegmentFiles::change_suffix`].
    pub(crate) fn mark_deleted(&self) -> Result<(), DiskError> {
        let (mut suffix, mut number) = (DELETED_SUFFIX.to_owned(), 0_u64);
        while self.is_suffix_taken(&suffix)? {
            number += 1;
            suffix = format!(".{number}{DELETED_SUFFIX}");
        }
        self.change_suffix(&suffix)
    }

    fn is_suffix_taken(&self, suffix: &str) -> Result<bool, DiskError> {
        for kind in FileKind::LOG_AND_INDEXES {
            if exists(&self.files, &self.path_with_suffix(kind, suffix))? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Adds the `.deleted` suffix to the producer snapshot at the base offset, if there is one.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub(crate) fn mark_snapshot_deleted(&self) -> Result<(), DiskError> {
        let (from, to) =
            (self.snapshot_path(), self.path_with_suffix(FileKind::Snapshot, DELETED_SUFFIX));
        match exists(&self.files, &from)? {
            true => self.files.rename(&from, &to).context("rename", &from),
            false => Ok(()),
        }
    }

    /// Removes the data and index files, and the snapshot if it is marked deleted. Missing files
    /// are ignored.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub(crate) fn remove(&self) -> Result<(), DiskError> {
        let snapshot = self.path_with_suffix(FileKind::Snapshot, DELETED_SUFFIX);
        let paths = FileKind::LOG_AND_INDEXES.into_iter().map(|kind| self.path(kind));
        paths.chain([snapshot]).try_for_each(|path| remove_if_exists(&self.files, &path))
    }

    /// Removes the data and index files at once, whereas Kafka delays this for readers. They are
    /// marked deleted first, so that a reader that has not opened them yet retries.
    pub(crate) fn delete_now(&self) -> Result<(), DiskError> {
        self.mark_deleted()?;
        self.remove()
    }

    /// Call this before a write to a segment that was sealed, whose files a snapshot may share.
    ///
    /// # Errors
    /// [`DiskError`]; nothing may be written then.
    pub(crate) fn unshare(&self) -> Result<(), DiskError> {
        let path = self.path(FileKind::Log);
        if !self.files.is_shared(&path).context("stat", &path)? {
            return Ok(());
        }
        // The data file goes last, since it tells whether the indexes may be shared.
        for path in FileKind::LOG_AND_INDEXES.map(|kind| self.path(kind)).iter().rev() {
            self.files.unshare(path).inspect_err(|_| self.close()).context("copy", path)?;
        }
        self.close();
        Ok(())
    }

    fn is_deleted(&self) -> bool {
        let suffix = self.suffix.read().unwrap_or_else(PoisonError::into_inner);
        suffix.ends_with(DELETED_SUFFIX)
            || suffix.ends_with(CUT_SUFFIX)
            || self.location.is_deleted()
    }

    /// Turns "not found" into [`DiskError::deleted`] if the segment or its log was deleted.
    fn classify_open_error(&self, error: DiskError) -> DiskError {
        match error.source.kind() == ErrorKind::NotFound && self.is_deleted() {
            true => DiskError::deleted(&error.path),
            false => error,
        }
    }

    /// Turns the error of a read into [`DiskError::deleted`] if the log has been cut since the read
    /// was planned at `truncation_count`. The missing bytes then say nothing about the disk.
    pub(crate) fn classify_read_error(&self, truncation_count: u32, error: DiskError) -> DiskError {
        match self.location.truncation_count() == truncation_count {
            true => error,
            false => DiskError::deleted(&error.path),
        }
    }

    /// Like [`Self::report_corruption`], and returns the error for a reader.
    pub(crate) fn mark_corrupt(&self, reason: String) -> DiskError {
        let error = DiskError::corrupt(&self.path(FileKind::Log), reason);
        self.report_corruption(&error);
        error
    }

    /// Marks the segment for a repair. It is logged once, since clients may retry indefinitely.
    pub(crate) fn report_corruption(&self, error: &DiskError) {
        if !self.is_corrupt.swap(true, Ordering::Relaxed) {
            tracing::error!(%error, "segment is corrupt");
        }
    }

    pub(crate) fn is_corrupt(&self) -> bool {
        self.is_corrupt.load(Ordering::Relaxed)
    }

    pub(crate) fn clear_corruption(&self) {
        self.is_corrupt.store(false, Ordering::Relaxed);
    }

    /// Logs, once per segment, a gap that may or may not be compaction's.
    pub(crate) fn report_gap(&self, gap: Range<Offset>) {
        if !self.gap_reported.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                file = %self.path(FileKind::Log).display(), from = gap.start, to = gap.end,
                "a log has an offset gap; unless its topic was once compacted, records are missing"
            );
        }
    }

    /// Logs a corrupt index once per segment. The caller ignores or rebuilds the index.
    pub(crate) fn report_corrupt_index(&self, kind: FileKind) {
        if !self.corrupt_index_reported.swap(true, Ordering::Relaxed) {
            let file = self.path(kind);
            tracing::warn!(file = %file.display(), "ignoring a corrupt index");
        }
    }

    /// Like [`SegmentFiles::open_log`], for a caller that may hold the file for as long as a slow
    /// client takes to read it.
    ///
    /// # Errors
    /// [`DiskError`], which is a shortage if the maximum number of files is already pinned.
    pub(crate) fn pin_log(self: &Arc<Self>) -> Result<Arc<File>, DiskError> {
        let file = self.open_log()?;
        // The cache and this function hold one reference each; a third means it is already pinned.
        if Arc::strong_count(&file) > 2 || self.cache.can_pin() {
            return Ok(file);
        }
        let error = too_many_open_files();
        self.cache.report_shortage(&error);
        Err(error).context("keep open", &self.path(FileKind::Log))
    }

    /// Returns the data file, opening it if necessary. The caller must release it promptly.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub(crate) fn open_log(self: &Arc<Self>) -> Result<Arc<File>, DiskError> {
        let handles = lock(&self.handles);
        if let Some(file) = &handles.log {
            self.recently_used.store(true, Ordering::Relaxed);
            return Ok(file.clone());
        }
        self.open_handle(handles, |handles| {
            let path = self.path(FileKind::Log);
            let file =
                self.cache.open_with_eviction(|| self.files.open(&path, OpenMode::ReadWrite));
            Ok(handles.log.insert(Arc::new(file.context("open", &path)?)).clone())
        })
    }

    /// Runs `search` on the file of the offset or time index. Returns `None` if the disk
    /// cannot supply that. The caller then scans the data, which shows whether the whole disk has failed.
    pub(crate) fn search_index<T>(
        self: &Arc<Self>,
        kind: FileKind,
        search: impl FnOnce(&[u8]) -> T,
    ) -> Result<Option<T>, DiskError> {
        let result = self.index(kind)?.search(search);
        if result.is_none() {
            self.report_corrupt_index(kind);
        }
        Ok(result)
    }

    /// Looks up a position at or before the batch that contains `offset` in the index file.
    pub(crate) fn indexed_position(self: &Arc<Self>, offset: Offset) -> Result<u32, DiskError> {
        let relative = (offset - self.base_offset).clamp(0, i64::from(u32::MAX)) as u32;
        let entry =
            self.search_index(FileKind::OffsetIndex, |it| lookup::<OffsetEntry>(it, relative))?;
        Ok(entry.flatten().map_or(0, |entry| entry.position))
    }

    fn index(self: &Arc<Self>, kind: FileKind) -> Result<Arc<MappedIndex>, DiskError> {
        let mut handles = lock(&self.handles);
        if let Some(map) = handles.index_mut(kind) {
            self.recently_used.store(true, Ordering::Relaxed);
            return Ok(map.clone());
        }
        self.open_handle(handles, |handles| {
            Ok(handles.index_mut(kind).insert(self.map_index(kind)?).clone())
        })
    }

    /// The content of the producer snapshot at the base offset, if there is one.
    pub(crate) fn read_snapshot(&self) -> Result<Option<Vec<u8>>, DiskError> {
        let path = self.path(FileKind::Snapshot);
        if_found(self.read_whole(&path)).context("read", &path)
    }

    fn read_whole(&self, path: &Path) -> io::Result<Vec<u8>> {
        let read = self.cache.open_with_eviction(|| self.files.read(path));
        read.or_else(|error| reread(&self.files, path, error))
    }

    /// Returns the transaction index of a sealed segment, ordered by marker offset. If the file is
    /// corrupt, `rebuild` derives the entries from the batches and the file is rewritten.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub(crate) fn aborted_txns(
        self: &Arc<Self>,
        rebuild: impl FnOnce() -> Result<Vec<AbortedTxn>, DiskError>,
    ) -> Result<Arc<Vec<AbortedTxn>>, DiskError> {
        let handles = lock(&self.handles);
        if let Some(aborted) = &handles.aborted_txns {
            self.recently_used.store(true, Ordering::Relaxed);
            return Ok(aborted.clone());
        }
        let read = self.open_handle(handles, |handles| {
            let path = self.path(FileKind::TxnIndex);
            let bytes = match self.read_whole(&path) {
                // A segment without aborted transactions has no index file.
                Err(error) if error.kind() == ErrorKind::NotFound && !self.is_deleted() => {
                    Vec::new()
                }
                read => read.context("read", &path)?,
            };
            let read = txn_index::decode(&bytes).map(Arc::new);
            handles.aborted_txns.clone_from(&read);
            Ok(read)
        })?;
        if let Some(aborted) = read {
            return Ok(aborted);
        }
        self.report_corrupt_index(FileKind::TxnIndex);
        let aborted = Arc::new(rebuild()?);
        self.open_handle(lock(&self.handles), |handles| {
            if !self.is_deleted() {
                txn_index::replace(&self.files, &self.path(FileKind::TxnIndex), &aborted)?;
            }
            Ok(handles.aborted_txns.insert(aborted).clone())
        })
    }

    fn map_index(&self, kind: FileKind) -> Result<Arc<MappedIndex>, DiskError> {
        let path = self.path(kind);
        let file = self.cache.open_with_eviction(|| self.files.open(&path, OpenMode::Read));
        let file = file.context("open", &path)?;
        MappedIndex::new(&file).context("map", &path).map(Arc::new)
    }

    /// Runs `open` to fill one of the handles, and registers the segment with the cache.
    fn open_handle<T>(
        self: &Arc<Self>,
        mut handles: MutexGuard<'_, SegmentHandles>,
        open: impl FnOnce(&mut SegmentHandles) -> Result<T, DiskError>,
    ) -> Result<T, DiskError> {
        if !handles.is_cached {
            self.cache.evict_for_insert();
        }
        let handle = open(&mut handles).map_err(|error| self.classify_open_error(error))?;
        self.recently_used.store(true, Ordering::Relaxed);
        if !std::mem::replace(&mut handles.is_cached, true) {
            self.cache.insert(self);
        }
        Ok(handle)
    }

    /// Evicts the segment. Returns `false` if it is being opened or its data file is in use.
    pub(crate) fn close_if_unused(&self) -> bool {
        let mut handles = match self.handles.try_lock() {
            Ok(handles) => handles,
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
            Err(TryLockError::WouldBlock) => return false,
        };
        let is_held = handles.log.as_ref().is_some_and(|file| Arc::strong_count(file) > 1);
        if !is_held {
            *handles = SegmentHandles::default();
        }
        !is_held
    }

    /// Drops the cached descriptor and mappings; readers keep the ones they hold. The segment stays
    /// in the cache's queue, because reopening would otherwise add it a second time.
    pub(crate) fn close(&self) {
        let mut handles = lock(&self.handles);
        *handles = SegmentHandles { is_cached: handles.is_cached, ..SegmentHandles::default() };
    }

    /// Drops only the cached indexes, before they are rewritten.
    pub(crate) fn close_indexes(&self) {
        let mut handles = lock(&self.handles);
        handles.offset_index = None;
        handles.time_index = None;
        handles.aborted_txns = None;
    }

    #[cfg(test)]
    pub(crate) fn is_log_open(&self) -> bool {
        lock(&self.handles).log.is_some()
    }
}

impl SliceSource for SegmentFiles {
    #[inline]
    fn disk(&self) -> &Arc<Disk> {
        &self.cache.disk
    }

    fn request_check(&self) {
        self.is_corrupt.store(true, Ordering::Relaxed);
    }

    fn data_path(&self) -> PathBuf {
        self.path(FileKind::Log)
    }
}

impl std::fmt::Debug for SegmentFiles {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("SegmentFiles").field(&self.path(FileKind::Log)).finish()
    }
}
