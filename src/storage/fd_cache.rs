//! Segment files, opened on demand; how many are open at once is bounded.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, TryLockError, Weak};

use super::error::{DiskError, IoContext};
use super::flush::FlushPlan;
use super::mmap::MappedIndex;
use super::names::{DELETED_SUFFIX, FileKind, LogLocation, segment_file_name};
use super::sound::VerifiedRanges;
use super::txn_index::{self, AbortedTxn};
use crate::common::Offset;
use crate::env::{File, Files, OpenMode, is_resource_shortage, too_many_open_files};

/// More open segments than this would not make a log faster.
const CACHED_SEGMENTS_MAX: usize = 4096;
/// A short sweep looks at this many of the oldest files, and of the newest.
const SHORT_SWEEP_FILES: usize = 16;

/// Closes the segment files used least of late (CLOCK: a file used since the hand last passed is
/// spared once). One that somebody reads or sends from stays open, as closing it would free nothing.
///
/// Lock order: a file's own lock, then the hand, then other files' locks if they are free.
pub(super) struct FdCache {
    /// Open at once, those in use included. Beyond it a file is opened for a moment only, for which the
    /// process keeps some descriptors in reserve.
    open_max: usize,
    queue: Mutex<VecDeque<Weak<SegmentFiles>>>,
    /// How many are in `hand`.
    open_count: AtomicUsize,
    /// How many sweeps are still to be short ones, after a full one found all files in use.
    short_sweeps: AtomicUsize,
    shortage_reported: AtomicBool,
}

impl FdCache {
    pub(super) fn new(open_max: usize) -> Arc<Self> {
        let (hand, shortage_told) = (Mutex::default(), AtomicBool::new(false));
        let (open_max, open_now) = (open_max.max(1), AtomicUsize::new(0));
        Arc::new(Self {
            open_max,
            queue: hand,
            open_count: open_now,
            short_sweeps: AtomicUsize::new(0),
            shortage_reported: shortage_told,
        })
    }

    /// Runs `open`, which takes a descriptor for a moment; where there is none it closes some files
    /// and tries again.
    ///
    /// # Errors
    /// What the system says.
    pub(super) fn open_with_eviction<T>(&self, open: impl Fn() -> io::Result<T>) -> io::Result<T> {
        open().or_else(|error| {
            if !is_resource_shortage(&error) {
                return Err(error);
            }
            self.report_shortage(&error);
            let open_now = self.lock_queue().len();
            self.short_sweeps.store(0, Ordering::Relaxed);
            self.evict_until(open_now - open_now.div_ceil(4));
            open()
        })
    }

    /// Makes room for one file more, unless all that may be open are in use.
    fn evict_for_insert(&self) {
        self.evict_until(self.open_max.min(CACHED_SEGMENTS_MAX) - 1);
    }

    fn insert(&self, segment: &Arc<SegmentFiles>) {
        let mut hand = self.lock_queue();
        hand.push_back(Arc::downgrade(segment));
        self.open_count.store(hand.len(), Ordering::Relaxed);
    }

    /// Whether there is room for a file that is open now to stay so, however long its user takes.
    fn can_pin(&self) -> bool {
        let is_over = |open: usize| open > self.open_max;
        !is_over(self.open_count.load(Ordering::Relaxed))
            || !is_over(self.evict_until(self.open_max))
    }

    /// Closes files until `wanted` are left, or those in use; returns how many are.
    fn evict_until(&self, wanted: usize) -> usize {
        let mut hand = self.lock_queue();
        // A Fetch of thousands of partitions holds all their files. A full sweep for each further
        // one would take a time that grows with the square of their number.
        let short_sweeps = match self.short_sweeps.load(Ordering::Relaxed).checked_sub(1) {
            Some(remaining) => {
                sweep_ends(&mut hand, wanted);
                remaining
            }
            None => {
                sweep_all(&mut hand, wanted);
                if hand.len() > wanted { hand.len() / (2 * SHORT_SWEEP_FILES) } else { 0 }
            }
        };
        self.short_sweeps.store(short_sweeps, Ordering::Relaxed);
        self.open_count.store(hand.len(), Ordering::Relaxed);
        hand.len()
    }

    /// Once: with more to do than there are descriptors it is so all the time.
    fn report_shortage(&self, error: &io::Error) {
        if !self.shortage_reported.swap(true, Ordering::Relaxed) {
            tracing::warn!(%error, "not all segments in use can be open at once, some wait their turn");
        }
    }

    fn lock_queue(&self) -> MutexGuard<'_, VecDeque<Weak<SegmentFiles>>> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn sweep_all(hand: &mut VecDeque<Weak<SegmentFiles>>, wanted: usize) {
    // Whole rounds, so that the newest files are at the end again if both are fruitless.
    for _round in 0..2 {
        for _ in 0..hand.len() {
            if hand.len() <= wanted {
                return;
            }
            let Some(oldest) = hand.pop_front() else { return };
            let Some(segment) = oldest.upgrade() else { continue };
            if segment.recently_used.swap(false, Ordering::Relaxed) || !segment.close_if_unused() {
                hand.push_back(oldest);
            }
        }
    }
}

/// The newest files may have been opened for a moment only, and the oldest are released first.
fn sweep_ends(hand: &mut VecDeque<Weak<SegmentFiles>>, wanted: usize) {
    let newest = hand.len().saturating_sub(SHORT_SWEEP_FILES)..hand.len();
    for at in (0..SHORT_SWEEP_FILES.min(newest.start)).chain(newest).rev() {
        if hand.len() > wanted && hand[at].upgrade().is_none_or(|segment| segment.close_if_unused())
        {
            hand.remove(at);
        }
    }
}

/// The files of one segment. Readers hold it, so that they can go on while the log rolls,
/// deletes or is renamed.
pub struct SegmentFiles {
    files: Files,
    location: Arc<LogLocation>,
    pub(super) base_offset: Offset,
    cache: Arc<FdCache>,
    /// What stands behind the names of the files: nothing, or one of Kafka's words for files that
    /// are not yet, or no longer, the log's. Changed under `open`, so that nobody opens a name
    /// that is just changing hands.
    suffix: RwLock<String>,
    handles: Mutex<SegmentHandles>,
    recently_used: AtomicBool,
    corruption_reported: AtomicBool,
    corrupt_index_reported: AtomicBool,
    /// What of the data was found sound since the start.
    pub(super) verified: VerifiedRanges,
}

#[derive(Default)]
struct SegmentHandles {
    /// Whether the cache counts this segment.
    is_cached: bool,
    log: Option<Arc<File>>,
    offset_index: Option<Arc<MappedIndex>>,
    time_index: Option<Arc<MappedIndex>>,
    /// 32 bytes for each aborted transaction of the segment.
    aborted_txns: Option<Arc<Vec<AbortedTxn>>>,
}

impl SegmentFiles {
    pub(super) fn new(
        files: Files,
        place: Arc<LogLocation>,
        base_offset: Offset,
        cache: Arc<FdCache>,
    ) -> Arc<Self> {
        Self::with_suffix(files, place, base_offset, cache, "")
    }

    /// The files of a segment that is no part of the log: `suffix` stands behind their names.
    pub(super) fn with_suffix(
        files: Files,
        place: Arc<LogLocation>,
        base_offset: Offset,
        cache: Arc<FdCache>,
        suffix: &str,
    ) -> Arc<Self> {
        let (open, used) = (Mutex::default(), AtomicBool::new(false));
        let suffix = RwLock::new(suffix.to_owned());
        let (damage_told, index_told) = (AtomicBool::new(false), AtomicBool::new(false));
        Arc::new(Self {
            files,
            location: place,
            base_offset,
            cache,
            suffix,
            handles: open,
            recently_used: used,
            corruption_reported: damage_told,
            verified: VerifiedRanges::default(),
            corrupt_index_reported: index_told,
        })
    }

    pub(super) fn path(&self, kind: FileKind) -> PathBuf {
        let suffix = self.suffix.read().unwrap_or_else(PoisonError::into_inner);
        self.path_with_suffix(kind, &suffix)
    }

    /// Within the log's directory; there need not be all of them.
    pub(super) fn index_file_names(&self) -> impl Iterator<Item = PathBuf> {
        let suffix = self.suffix.read().unwrap_or_else(PoisonError::into_inner).clone();
        let name =
            move |kind| format!("{}{suffix}", segment_file_name(self.base_offset, kind)).into();
        FileKind::LOG_AND_INDEXES.into_iter().skip(1).map(name)
    }

    /// An empty plan for the log that this is of.
    pub(super) fn new_flush_plan(&self) -> FlushPlan {
        FlushPlan::for_log(&self.location)
    }

    fn path_with_suffix(&self, kind: FileKind, suffix: &str) -> PathBuf {
        self.location.file_path(&format!("{}{suffix}", segment_file_name(self.base_offset, kind)))
    }

    /// Of the producers at the segment's base; it keeps its name through a swap.
    pub(super) fn snapshot_path(&self) -> PathBuf {
        self.path_with_suffix(FileKind::Snapshot, "")
    }

    /// Whether the files have the names of a log's segment.
    pub(super) fn is_in_log(&self) -> bool {
        self.suffix.read().unwrap_or_else(PoisonError::into_inner).is_empty()
    }

    /// Gives all files of the segment but its snapshot another suffix, the data first, as Kafka
    /// does: recovery tells by that how far a swap has come. Who has them open does not notice.
    ///
    /// # Errors
    /// [`DiskError`]; what was renamed has its old name again, unless that failed too.
    pub(super) fn change_suffix(&self, suffix: &str) -> Result<(), DiskError> {
        let _nobody_opens = self.lock_handles();
        let old = self.suffix.read().unwrap_or_else(PoisonError::into_inner).clone();
        let mut renamed: Vec<(PathBuf, PathBuf)> = Vec::new();
        for kind in FileKind::LOG_AND_INDEXES {
            let (from, to) =
                (self.path_with_suffix(kind, &old), self.path_with_suffix(kind, suffix));
            if !self.files.exists(&from) {
                continue;
            }
            if let Err(source) = self.files.rename(&from, &to) {
                for (from, to) in renamed.iter().rev() {
                    self.files.rename(to, from).context("rename back", to)?;
                }
                return Err(source).context("rename", &from);
            }
            renamed.push((from, to));
        }
        suffix.clone_into(&mut self.suffix.write().unwrap_or_else(PoisonError::into_inner));
        Ok(())
    }

    /// [`SegmentFile::rename`] to `.deleted`, or to a name like it where an earlier segment of this
    /// offset still has that.
    ///
    /// # Errors
    /// [`DiskError`], as there.
    pub(super) fn mark_deleted(&self) -> Result<(), DiskError> {
        let is_free = |suffix: &String| {
            let taken = |kind| self.files.exists(&self.path_with_suffix(kind, suffix));
            !FileKind::LOG_AND_INDEXES.into_iter().any(taken)
        };
        let others = (1_u64..).map(|number| format!(".{number}{DELETED_SUFFIX}"));
        let free = std::iter::once(DELETED_SUFFIX.to_owned()).chain(others).find(is_free);
        self.change_suffix(&free.unwrap_or_else(|| DELETED_SUFFIX.to_owned()))
    }

    /// Gives the snapshot at the segment's base the name that deleted files wait under.
    ///
    /// # Errors
    /// [`DiskError`].
    pub(super) fn mark_snapshot_deleted(&self) -> Result<(), DiskError> {
        let (from, to) =
            (self.snapshot_path(), self.path_with_suffix(FileKind::Snapshot, DELETED_SUFFIX));
        match self.files.exists(&from) {
            true => self.files.rename(&from, &to).context("rename", &from),
            false => Ok(()),
        }
    }

    /// Removes all files of a segment that was set aside, and a snapshot that was; those that are
    /// not there (any more) do no harm.
    ///
    /// # Errors
    /// [`DiskError`].
    pub(super) fn remove(&self) -> Result<(), DiskError> {
        let snapshot = self.path_with_suffix(FileKind::Snapshot, DELETED_SUFFIX);
        let paths = FileKind::LOG_AND_INDEXES.into_iter().map(|kind| self.path(kind));
        for path in paths.chain([snapshot]) {
            match self.files.remove_file(&path) {
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                outcome => outcome.context("remove", &path)?,
            }
        }
        Ok(())
    }

    fn is_deleted(&self) -> bool {
        let suffix = self.suffix.read().unwrap_or_else(PoisonError::into_inner);
        suffix.ends_with(DELETED_SUFFIX) || self.location.is_deleted()
    }

    /// Opening a file failed: is it because the segment's files are gone for good?
    fn classify_open_error(&self, error: DiskError) -> DiskError {
        match error.source.kind() == ErrorKind::NotFound && self.is_deleted() {
            true => DiskError::deleted(&error.path),
            false => error,
        }
    }

    /// Says once that a file of this segment is damaged: whoever reads it may ask again and again.
    pub(super) fn report_corruption(&self, error: &DiskError) {
        if !self.corruption_reported.swap(true, Ordering::Relaxed) {
            tracing::error!(%error, "segment is damaged");
        }
    }

    /// Says once that an index file holds what cannot be; it is not believed, or made anew.
    pub(super) fn report_corrupt_index(&self, kind: FileKind) {
        if !self.corrupt_index_reported.swap(true, Ordering::Relaxed) {
            let file = self.path(kind);
            tracing::warn!(file = %file.display(), "index is damaged, it is not believed");
        }
    }

    /// [`SegmentFile::log`] for who may hold it for as long as a slow client takes: there is an end to
    /// those.
    ///
    /// # Errors
    /// [`DiskError`]; a shortage where as many files as may be open are held.
    pub(super) fn pin_log(self: &Arc<Self>) -> Result<Arc<File>, DiskError> {
        let file = self.open_log()?;
        // The cache has one, and we do: with a third somebody holds it already.
        if Arc::strong_count(&file) > 2 || self.cache.can_pin() {
            return Ok(file);
        }
        let error = too_many_open_files();
        self.cache.report_shortage(&error);
        Err(error).context("keep open", &self.path(FileKind::Log))
    }

    /// The data, opened if it is not; to be let go of in a moment.
    ///
    /// # Errors
    /// [`DiskError`].
    pub(super) fn open_log(self: &Arc<Self>) -> Result<Arc<File>, DiskError> {
        let open = self.lock_handles();
        if let Some(file) = &open.log {
            self.recently_used.store(true, Ordering::Relaxed);
            return Ok(file.clone());
        }
        self.open_handle(open, |open| {
            let path = self.path(FileKind::Log);
            let file =
                self.cache.open_with_eviction(|| self.files.open(&path, OpenMode::ReadWrite));
            Ok(open.log.insert(Arc::new(file.context("open", &path)?)).clone())
        })
    }

    /// The offset index of a sealed segment.
    pub(super) fn offset_index(self: &Arc<Self>) -> Result<Arc<MappedIndex>, DiskError> {
        let open = self.lock_handles();
        if let Some(map) = &open.offset_index {
            self.recently_used.store(true, Ordering::Relaxed);
            return Ok(map.clone());
        }
        self.open_handle(open, |open| {
            Ok(open.offset_index.insert(self.map_index(FileKind::OffsetIndex)?).clone())
        })
    }

    /// The time index of a sealed segment.
    pub(super) fn time_index(self: &Arc<Self>) -> Result<Arc<MappedIndex>, DiskError> {
        let open = self.lock_handles();
        if let Some(map) = &open.time_index {
            self.recently_used.store(true, Ordering::Relaxed);
            return Ok(map.clone());
        }
        self.open_handle(open, |open| {
            Ok(open.time_index.insert(self.map_index(FileKind::TimeIndex)?).clone())
        })
    }

    /// The aborted transactions whose marker is in a sealed segment, by ascending markers.
    /// - `anew`: finds them in the batches, for a damaged index; it is written anew.
    ///
    /// # Errors
    /// [`DiskError`].
    pub(super) fn aborted_txns(
        self: &Arc<Self>,
        anew: impl FnOnce(&Files) -> Result<Vec<AbortedTxn>, DiskError>,
    ) -> Result<Arc<Vec<AbortedTxn>>, DiskError> {
        let open = self.lock_handles();
        if let Some(aborted) = &open.aborted_txns {
            self.recently_used.store(true, Ordering::Relaxed);
            return Ok(aborted.clone());
        }
        let read = self.open_handle(open, |open| {
            let path = self.path(FileKind::TxnIndex);
            let bytes = match self.cache.open_with_eviction(|| self.files.read(&path)) {
                // There is a file only where there is an entry.
                Err(error) if error.kind() == ErrorKind::NotFound && !self.is_deleted() => {
                    Vec::new()
                }
                read => read.context("read", &path)?,
            };
            let read = txn_index::decode(&bytes).map(Arc::new);
            open.aborted_txns.clone_from(&read);
            Ok(read)
        })?;
        if let Some(aborted) = read {
            return Ok(aborted);
        }
        self.report_corrupt_index(FileKind::TxnIndex);
        let aborted = Arc::new(anew(&self.files)?);
        self.open_handle(self.lock_handles(), |open| {
            if !self.is_deleted() {
                txn_index::append(&self.files, &self.path(FileKind::TxnIndex), &aborted, 0)?;
            }
            Ok(open.aborted_txns.insert(aborted).clone())
        })
    }

    fn map_index(&self, kind: FileKind) -> Result<Arc<MappedIndex>, DiskError> {
        let path = self.path(kind);
        let file = self.cache.open_with_eviction(|| self.files.open(&path, OpenMode::Read));
        let file = file.context("open", &path)?;
        MappedIndex::new(&file).context("map", &path).map(Arc::new)
    }

    fn open_handle<T>(
        self: &Arc<Self>,
        mut open: MutexGuard<'_, SegmentHandles>,
        with: impl FnOnce(&mut SegmentHandles) -> Result<T, DiskError>,
    ) -> Result<T, DiskError> {
        if !open.is_cached {
            self.cache.evict_for_insert();
        }
        let filled = with(&mut open).map_err(|error| self.classify_open_error(error))?;
        self.recently_used.store(true, Ordering::Relaxed);
        if !std::mem::replace(&mut open.is_cached, true) {
            self.cache.insert(self);
        }
        Ok(filled)
    }

    /// False: somebody opens it just now, or holds its data.
    fn close_if_unused(&self) -> bool {
        let mut open = match self.handles.try_lock() {
            Ok(open) => open,
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
            Err(TryLockError::WouldBlock) => return false,
        };
        let is_held = open.log.as_ref().is_some_and(|file| Arc::strong_count(file) > 1);
        if !is_held {
            *open = SegmentHandles::default();
        }
        !is_held
    }

    /// Drops descriptors and maps; those in use live on with their users. The cache goes on counting,
    /// or a segment that is opened again would be counted twice.
    pub(super) fn close(&self) {
        let mut open = self.lock_handles();
        *open = SegmentHandles { is_cached: open.is_cached, ..SegmentHandles::default() };
    }

    /// Drops the maps only, before an index is written anew. The cache goes on counting.
    pub(super) fn close_indexes(&self) {
        let mut open = self.lock_handles();
        (open.offset_index, open.time_index, open.aborted_txns) = (None, None, None);
    }

    fn lock_handles(&self) -> MutexGuard<'_, SegmentHandles> {
        self.handles.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl std::fmt::Debug for SegmentFiles {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("SegmentFile").field(&self.path(FileKind::Log)).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn segments(count: Offset, open_max: usize) -> Vec<Arc<SegmentFiles>> {
        let (files, cache) = (Files::Sim(Default::default()), FdCache::new(open_max));
        let place = Arc::new(LogLocation::new("/t-0".into()));
        files.create_dir_all(&place.dir()).unwrap();
        let make = |base| {
            files.write(&place.segment_path(base, FileKind::Log), &[base as u8]).unwrap();
            SegmentFiles::new(files.clone(), place.clone(), base, cache.clone())
        };
        (0..count).map(make).collect()
    }

    #[test]
    fn with_all_files_pinned_more_opens_cost_few_sweeps_and_one_descriptor() {
        let segments = segments(900, 640);
        let (first, further) = segments.split_at(640);
        let held: Vec<_> = first.iter().map(|segment| segment.pin_log().unwrap()).collect();
        let mut full_sweeps = 0;
        for segment in further {
            first[320].recently_used.store(true, Ordering::Relaxed);
            assert!(segment.pin_log().is_err());
            full_sweeps += usize::from(!first[320].recently_used.load(Ordering::Relaxed));
            assert_eq!(segments.iter().filter(|it| it.lock_handles().log.is_some()).count(), 641);
        }
        assert!(full_sweeps < further.len() / 8, "{full_sweeps}");
        drop(held);
        let held: Result<Vec<_>, _> = further.iter().map(SegmentFiles::pin_log).collect();
        assert!(held.is_ok());
    }

    #[test]
    fn no_more_files_are_open_than_allowed_and_all_stay_readable() {
        let segments = segments(10, 3);
        for _ in 0..3 {
            for segment in &segments {
                let mut byte = [0];
                segment.open_log().unwrap().read_exact_at(&mut byte, 0).unwrap();
                assert_eq!(byte[0], segment.base_offset as u8);
                let open = segments.iter().filter(|s| s.lock_handles().log.is_some()).count();
                assert!(open <= 3, "{open} are open");
            }
        }
        segments[0].open_log().unwrap();
        segments[1].open_log().unwrap();
        for segment in &segments[2..] {
            segment.open_log().unwrap();
            segments[0].open_log().unwrap();
        }
        assert!(segments[0].lock_handles().log.is_some(), "what is in use stays open");
    }
}
