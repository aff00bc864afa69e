//! Segment files, opened on demand; how many are open at once is bounded.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, TryLockError, Weak};

use super::error::{At, DiskError};
use super::flush::FlushPlan;
use super::mmap::Mapped;
use super::names::{DELETED, Kind, Place, segment_file};
use super::sound::Sound;
use super::txn_index::{self, AbortedTxn};
use crate::common::Offset;
use crate::env::{File, Files, OpenMode, is_resource_shortage, too_many_open_files};

/// More open segments than this would not make a log faster.
const KEPT_OPEN_MAX: usize = 4096;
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
    hand: Mutex<VecDeque<Weak<SegmentFile>>>,
    /// How many are in `hand`.
    open_now: AtomicUsize,
    /// How many sweeps are still to be short ones, after a full one found all files in use.
    short_sweeps: AtomicUsize,
    shortage_told: AtomicBool,
}

impl FdCache {
    pub(super) fn new(open_max: usize) -> Arc<Self> {
        let (hand, shortage_told) = (Mutex::default(), AtomicBool::new(false));
        let (open_max, open_now) = (open_max.max(1), AtomicUsize::new(0));
        Arc::new(Self {
            open_max,
            hand,
            open_now,
            short_sweeps: AtomicUsize::new(0),
            shortage_told,
        })
    }

    /// Runs `open`, which takes a descriptor for a moment; where there is none it closes some files
    /// and tries again.
    ///
    /// # Errors
    /// What the system says.
    pub(super) fn opening<T>(&self, open: impl Fn() -> io::Result<T>) -> io::Result<T> {
        open().or_else(|error| {
            if !is_resource_shortage(&error) {
                return Err(error);
            }
            self.tell_shortage(&error);
            let open_now = self.hand().len();
            self.short_sweeps.store(0, Ordering::Relaxed);
            self.close_until(open_now - open_now.div_ceil(4));
            open()
        })
    }

    /// Makes room for one file more, unless all that may be open are in use.
    fn make_room(&self) {
        self.close_until(self.open_max.min(KEPT_OPEN_MAX) - 1);
    }

    fn add(&self, segment: &Arc<SegmentFile>) {
        let mut hand = self.hand();
        hand.push_back(Arc::downgrade(segment));
        self.open_now.store(hand.len(), Ordering::Relaxed);
    }

    /// Whether there is room for a file that is open now to stay so, however long its user takes.
    fn can_keep(&self) -> bool {
        let is_over = |open: usize| open > self.open_max;
        !is_over(self.open_now.load(Ordering::Relaxed)) || !is_over(self.close_until(self.open_max))
    }

    /// Closes files until `wanted` are left, or those in use; returns how many are.
    fn close_until(&self, wanted: usize) -> usize {
        let mut hand = self.hand();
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
        self.open_now.store(hand.len(), Ordering::Relaxed);
        hand.len()
    }

    /// Once: with more to do than there are descriptors it is so all the time.
    fn tell_shortage(&self, error: &io::Error) {
        if !self.shortage_told.swap(true, Ordering::Relaxed) {
            tracing::warn!(%error, "not all segments in use can be open at once, some wait their turn");
        }
    }

    fn hand(&self) -> MutexGuard<'_, VecDeque<Weak<SegmentFile>>> {
        self.hand.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn sweep_all(hand: &mut VecDeque<Weak<SegmentFile>>, wanted: usize) {
    // Whole rounds, so that the newest files are at the end again if both are fruitless.
    for _round in 0..2 {
        for _ in 0..hand.len() {
            if hand.len() <= wanted {
                return;
            }
            let Some(oldest) = hand.pop_front() else { return };
            let Some(segment) = oldest.upgrade() else { continue };
            if segment.used.swap(false, Ordering::Relaxed) || !segment.close_unused() {
                hand.push_back(oldest);
            }
        }
    }
}

/// The newest files may have been opened for a moment only, and the oldest are released first.
fn sweep_ends(hand: &mut VecDeque<Weak<SegmentFile>>, wanted: usize) {
    let newest = hand.len().saturating_sub(SHORT_SWEEP_FILES)..hand.len();
    for at in (0..SHORT_SWEEP_FILES.min(newest.start)).chain(newest).rev() {
        if hand.len() > wanted && hand[at].upgrade().is_none_or(|segment| segment.close_unused()) {
            hand.remove(at);
        }
    }
}

/// The files of one segment. Readers hold it, so that they can go on while the log rolls,
/// deletes or is renamed.
pub struct SegmentFile {
    files: Files,
    place: Arc<Place>,
    pub(super) base_offset: Offset,
    cache: Arc<FdCache>,
    /// What stands behind the names of the files: nothing, or one of Kafka's words for files that
    /// are not yet, or no longer, the log's. Changed under `open`, so that nobody opens a name
    /// that is just changing hands.
    suffix: RwLock<String>,
    open: Mutex<Open>,
    used: AtomicBool,
    damage_told: AtomicBool,
    index_told: AtomicBool,
    /// What of the data was found sound since the start.
    pub(super) sound: Sound,
}

#[derive(Default)]
struct Open {
    /// Whether the cache counts this segment.
    counted: bool,
    log: Option<Arc<File>>,
    offsets: Option<Arc<Mapped>>,
    times: Option<Arc<Mapped>>,
    /// 32 bytes for each aborted transaction of the segment.
    aborted: Option<Arc<Vec<AbortedTxn>>>,
}

impl SegmentFile {
    pub(super) fn new(
        files: Files,
        place: Arc<Place>,
        base_offset: Offset,
        cache: Arc<FdCache>,
    ) -> Arc<Self> {
        Self::suffixed(files, place, base_offset, cache, "")
    }

    /// The files of a segment that is no part of the log: `suffix` stands behind their names.
    pub(super) fn suffixed(
        files: Files,
        place: Arc<Place>,
        base_offset: Offset,
        cache: Arc<FdCache>,
        suffix: &str,
    ) -> Arc<Self> {
        let (open, used) = (Mutex::default(), AtomicBool::new(false));
        let suffix = RwLock::new(suffix.to_owned());
        let (damage_told, index_told) = (AtomicBool::new(false), AtomicBool::new(false));
        Arc::new(Self {
            files,
            place,
            base_offset,
            cache,
            suffix,
            open,
            used,
            damage_told,
            sound: Sound::default(),
            index_told,
        })
    }

    pub(super) fn path(&self, kind: Kind) -> PathBuf {
        let suffix = self.suffix.read().unwrap_or_else(PoisonError::into_inner);
        self.path_with(kind, &suffix)
    }

    /// Within the log's directory; there need not be all of them.
    pub(super) fn names_of_indexes(&self) -> impl Iterator<Item = PathBuf> {
        let suffix = self.suffix.read().unwrap_or_else(PoisonError::into_inner).clone();
        let name = move |kind| format!("{}{suffix}", segment_file(self.base_offset, kind)).into();
        Kind::OF_SEGMENT.into_iter().skip(1).map(name)
    }

    /// An empty plan for the log that this is of.
    pub(super) fn plan(&self) -> FlushPlan {
        FlushPlan::of(&self.place)
    }

    fn path_with(&self, kind: Kind, suffix: &str) -> PathBuf {
        self.place.file(&format!("{}{suffix}", segment_file(self.base_offset, kind)))
    }

    /// Of the producers at the segment's base; it keeps its name through a swap.
    pub(super) fn path_of_snapshot(&self) -> PathBuf {
        self.path_with(Kind::Snapshot, "")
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
    pub(super) fn rename(&self, suffix: &str) -> Result<(), DiskError> {
        let _nobody_opens = self.open();
        let old = self.suffix.read().unwrap_or_else(PoisonError::into_inner).clone();
        let mut renamed: Vec<(PathBuf, PathBuf)> = Vec::new();
        for kind in Kind::OF_SEGMENT {
            let (from, to) = (self.path_with(kind, &old), self.path_with(kind, suffix));
            if !self.files.exists(&from) {
                continue;
            }
            if let Err(source) = self.files.rename(&from, &to) {
                for (from, to) in renamed.iter().rev() {
                    self.files.rename(to, from).at("rename back", to)?;
                }
                return Err(source).at("rename", &from);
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
    pub(super) fn set_aside(&self) -> Result<(), DiskError> {
        let is_free = |suffix: &String| {
            let taken = |kind| self.files.exists(&self.path_with(kind, suffix));
            !Kind::OF_SEGMENT.into_iter().any(taken)
        };
        let others = (1_u64..).map(|number| format!(".{number}{DELETED}"));
        let free = std::iter::once(DELETED.to_owned()).chain(others).find(is_free);
        self.rename(&free.unwrap_or_else(|| DELETED.to_owned()))
    }

    /// Gives the snapshot at the segment's base the name that deleted files wait under.
    ///
    /// # Errors
    /// [`DiskError`].
    pub(super) fn set_snapshot_aside(&self) -> Result<(), DiskError> {
        let (from, to) = (self.path_of_snapshot(), self.path_with(Kind::Snapshot, DELETED));
        match self.files.exists(&from) {
            true => self.files.rename(&from, &to).at("rename", &from),
            false => Ok(()),
        }
    }

    /// Removes all files of a segment that was set aside, and a snapshot that was; those that are
    /// not there (any more) do no harm.
    ///
    /// # Errors
    /// [`DiskError`].
    pub(super) fn remove(&self) -> Result<(), DiskError> {
        let snapshot = self.path_with(Kind::Snapshot, DELETED);
        let paths = Kind::OF_SEGMENT.into_iter().map(|kind| self.path(kind));
        for path in paths.chain([snapshot]) {
            match self.files.remove_file(&path) {
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                outcome => outcome.at("remove", &path)?,
            }
        }
        Ok(())
    }

    fn is_deleted(&self) -> bool {
        let suffix = self.suffix.read().unwrap_or_else(PoisonError::into_inner);
        suffix.ends_with(DELETED) || self.place.is_deleted()
    }

    /// Opening a file failed: is it because the segment's files are gone for good?
    fn missing(&self, error: DiskError) -> DiskError {
        match error.source.kind() == ErrorKind::NotFound && self.is_deleted() {
            true => DiskError::deleted(&error.path),
            false => error,
        }
    }

    /// Says once that a file of this segment is damaged: whoever reads it may ask again and again.
    pub(super) fn tell_damage(&self, error: &DiskError) {
        if !self.damage_told.swap(true, Ordering::Relaxed) {
            tracing::error!(%error, "segment is damaged");
        }
    }

    /// Says once that an index file holds what cannot be; it is not believed, or made anew.
    pub(super) fn tell_index_damage(&self, kind: Kind) {
        if !self.index_told.swap(true, Ordering::Relaxed) {
            let file = self.path(kind);
            tracing::warn!(file = %file.display(), "index is damaged, it is not believed");
        }
    }

    /// [`SegmentFile::log`] for who may hold it for as long as a slow client takes: there is an end to
    /// those.
    ///
    /// # Errors
    /// [`DiskError`]; a shortage where as many files as may be open are held.
    pub(super) fn log_to_keep(self: &Arc<Self>) -> Result<Arc<File>, DiskError> {
        let file = self.log()?;
        // The cache has one, and we do: with a third somebody holds it already.
        if Arc::strong_count(&file) > 2 || self.cache.can_keep() {
            return Ok(file);
        }
        let error = too_many_open_files();
        self.cache.tell_shortage(&error);
        Err(error).at("keep open", &self.path(Kind::Log))
    }

    /// The data, opened if it is not; to be let go of in a moment.
    ///
    /// # Errors
    /// [`DiskError`].
    pub(super) fn log(self: &Arc<Self>) -> Result<Arc<File>, DiskError> {
        let open = self.open();
        if let Some(file) = &open.log {
            self.used.store(true, Ordering::Relaxed);
            return Ok(file.clone());
        }
        self.fill(open, |open| {
            let path = self.path(Kind::Log);
            let file = self.cache.opening(|| self.files.open(&path, OpenMode::ReadWrite));
            Ok(open.log.insert(Arc::new(file.at("open", &path)?)).clone())
        })
    }

    /// The offset index of a sealed segment.
    pub(super) fn offset_index(self: &Arc<Self>) -> Result<Arc<Mapped>, DiskError> {
        let open = self.open();
        if let Some(map) = &open.offsets {
            self.used.store(true, Ordering::Relaxed);
            return Ok(map.clone());
        }
        self.fill(open, |open| Ok(open.offsets.insert(self.map(Kind::OffsetIndex)?).clone()))
    }

    /// The time index of a sealed segment.
    pub(super) fn time_index(self: &Arc<Self>) -> Result<Arc<Mapped>, DiskError> {
        let open = self.open();
        if let Some(map) = &open.times {
            self.used.store(true, Ordering::Relaxed);
            return Ok(map.clone());
        }
        self.fill(open, |open| Ok(open.times.insert(self.map(Kind::TimeIndex)?).clone()))
    }

    /// The aborted transactions whose marker is in a sealed segment, by ascending markers.
    /// - `anew`: finds them in the batches, for a damaged index; it is written anew.
    ///
    /// # Errors
    /// [`DiskError`].
    pub(super) fn aborted(
        self: &Arc<Self>,
        anew: impl FnOnce(&Files) -> Result<Vec<AbortedTxn>, DiskError>,
    ) -> Result<Arc<Vec<AbortedTxn>>, DiskError> {
        let open = self.open();
        if let Some(aborted) = &open.aborted {
            self.used.store(true, Ordering::Relaxed);
            return Ok(aborted.clone());
        }
        let read = self.fill(open, |open| {
            let path = self.path(Kind::TxnIndex);
            let bytes = match self.cache.opening(|| self.files.read(&path)) {
                // There is a file only where there is an entry.
                Err(error) if error.kind() == ErrorKind::NotFound && !self.is_deleted() => {
                    Vec::new()
                }
                read => read.at("read", &path)?,
            };
            let read = txn_index::decode(&bytes).map(Arc::new);
            open.aborted.clone_from(&read);
            Ok(read)
        })?;
        if let Some(aborted) = read {
            return Ok(aborted);
        }
        self.tell_index_damage(Kind::TxnIndex);
        let aborted = Arc::new(anew(&self.files)?);
        self.fill(self.open(), |open| {
            if !self.is_deleted() {
                txn_index::append(&self.files, &self.path(Kind::TxnIndex), &aborted, 0)?;
            }
            Ok(open.aborted.insert(aborted).clone())
        })
    }

    fn map(&self, kind: Kind) -> Result<Arc<Mapped>, DiskError> {
        let path = self.path(kind);
        let file = self.cache.opening(|| self.files.open(&path, OpenMode::Read));
        let file = file.at("open", &path)?;
        Mapped::new(&file).at("map", &path).map(Arc::new)
    }

    fn fill<T>(
        self: &Arc<Self>,
        mut open: MutexGuard<'_, Open>,
        with: impl FnOnce(&mut Open) -> Result<T, DiskError>,
    ) -> Result<T, DiskError> {
        if !open.counted {
            self.cache.make_room();
        }
        let filled = with(&mut open).map_err(|error| self.missing(error))?;
        self.used.store(true, Ordering::Relaxed);
        if !std::mem::replace(&mut open.counted, true) {
            self.cache.add(self);
        }
        Ok(filled)
    }

    /// False: somebody opens it just now, or holds its data.
    fn close_unused(&self) -> bool {
        let mut open = match self.open.try_lock() {
            Ok(open) => open,
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
            Err(TryLockError::WouldBlock) => return false,
        };
        let is_held = open.log.as_ref().is_some_and(|file| Arc::strong_count(file) > 1);
        if !is_held {
            *open = Open::default();
        }
        !is_held
    }

    /// Drops descriptors and maps; those in use live on with their users. The cache goes on counting,
    /// or a segment that is opened again would be counted twice.
    pub(super) fn close(&self) {
        let mut open = self.open();
        *open = Open { counted: open.counted, ..Open::default() };
    }

    /// Drops the maps only, before an index is written anew. The cache goes on counting.
    pub(super) fn forget_indexes(&self) {
        let mut open = self.open();
        (open.offsets, open.times, open.aborted) = (None, None, None);
    }

    fn open(&self) -> MutexGuard<'_, Open> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl std::fmt::Debug for SegmentFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("SegmentFile").field(&self.path(Kind::Log)).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn segments(count: Offset, open_max: usize) -> Vec<Arc<SegmentFile>> {
        let (files, cache) = (Files::Sim(Default::default()), FdCache::new(open_max));
        let place = Arc::new(Place::new("/t-0".into()));
        files.create_dir_all(&place.dir()).unwrap();
        let make = |base| {
            files.write(&place.segment(base, Kind::Log), &[base as u8]).unwrap();
            SegmentFile::new(files.clone(), place.clone(), base, cache.clone())
        };
        (0..count).map(make).collect()
    }

    #[test]
    fn while_all_files_are_held_further_ones_cost_few_sweeps_and_one_descriptor() {
        let segments = segments(900, 640);
        let (first, further) = segments.split_at(640);
        let held: Vec<_> = first.iter().map(|segment| segment.log_to_keep().unwrap()).collect();
        let mut full_sweeps = 0;
        for segment in further {
            first[320].used.store(true, Ordering::Relaxed);
            assert!(segment.log_to_keep().is_err());
            full_sweeps += usize::from(!first[320].used.load(Ordering::Relaxed));
            assert_eq!(segments.iter().filter(|it| it.open().log.is_some()).count(), 641);
        }
        assert!(full_sweeps < further.len() / 8, "{full_sweeps}");
        drop(held);
        let held: Result<Vec<_>, _> = further.iter().map(SegmentFile::log_to_keep).collect();
        assert!(held.is_ok());
    }

    #[test]
    fn no_more_files_are_open_than_allowed_and_all_stay_readable() {
        let segments = segments(10, 3);
        for _ in 0..3 {
            for segment in &segments {
                let mut byte = [0];
                segment.log().unwrap().read_exact_at(&mut byte, 0).unwrap();
                assert_eq!(byte[0], segment.base_offset as u8);
                let open = segments.iter().filter(|s| s.open().log.is_some()).count();
                assert!(open <= 3, "{open} are open");
            }
        }
        segments[0].log().unwrap();
        segments[1].log().unwrap();
        for segment in &segments[2..] {
            segment.log().unwrap();
            segments[0].log().unwrap();
        }
        assert!(segments[0].open().log.is_some(), "what is in use stays open");
    }
}
