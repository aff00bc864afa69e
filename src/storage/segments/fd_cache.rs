//! The cache that limits how many segments of a log directory are open at once.

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};

use super::segment_files::SegmentFiles;
use ottla_base::common::lock;
use ottla_base::env::{Disk, is_resource_shortage};

/// Caching more open segments than this brings no speedup.
const CACHED_SEGMENTS_MAX: usize = 4096;
/// A short sweep examines this many segments at each end of the queue.
const SHORT_SWEEP_FILES: usize = 16;

/// Closes the least recently used segments, by the CLOCK algorithm: a segment used since the last
/// sweep is spared once. A file that is being read or sent is never evicted, because that would not
/// free its descriptor.
///
/// Lock order: a segment's own lock, then `queue`, then other segments' locks with `try_lock`.
#[derive(Default)]
pub(crate) struct FdCache {
    /// The disk that has the segments.
    pub(crate) disk: Arc<Disk>,
    /// The limit on open segments, including pinned ones. Beyond it, files are opened only briefly,
    /// using descriptors that the process keeps in reserve.
    open_max: usize,
    queue: Mutex<VecDeque<Weak<SegmentFiles>>>,
    /// The length of `queue`, readable without the lock.
    open_count: AtomicUsize,
    /// The number of short sweeps before the next full one; set when a full sweep falls short.
    short_sweeps: AtomicUsize,
    shortage_reported: AtomicBool,
}

impl FdCache {
    pub(crate) fn new(open_max: usize) -> Arc<Self> {
        Arc::new(Self { open_max: open_max.max(1), ..Self::default() })
    }

    /// Runs `open`, which needs a file descriptor. On a shortage, evicts a quarter of the cache and
    /// retries once.
    ///
    /// # Errors
    /// The error of the last attempt.
    pub(crate) fn open_with_eviction<T>(&self, open: impl Fn() -> io::Result<T>) -> io::Result<T> {
        open().or_else(|error| {
            if !is_resource_shortage(&error) {
                return Err(error);
            }
            self.report_shortage(&error);
            let open_count = lock(&self.queue).len();
            self.short_sweeps.store(0, Ordering::Relaxed);
            self.evict_until(open_count - open_count.div_ceil(4));
            open()
        })
    }

    /// Frees a slot for one more segment, unless all open segments are in use.
    pub(crate) fn evict_for_insert(&self) {
        self.evict_until(self.open_max.min(CACHED_SEGMENTS_MAX) - 1);
    }

    pub(crate) fn insert(&self, segment: &Arc<SegmentFiles>) {
        let mut queue = lock(&self.queue);
        queue.push_back(Arc::downgrade(segment));
        self.open_count.store(queue.len(), Ordering::Relaxed);
    }

    /// Returns whether an open file may stay open indefinitely without exceeding the limit.
    pub(crate) fn can_pin(&self) -> bool {
        let is_over = |open: usize| open > self.open_max;
        !is_over(self.open_count.load(Ordering::Relaxed))
            || !is_over(self.evict_until(self.open_max))
    }

    /// Evicts unused segments until `target` remain. Returns the number still open.
    fn evict_until(&self, target: usize) -> usize {
        let mut queue = lock(&self.queue);
        // A Fetch of thousands of partitions pins all their files. A full sweep for each additional
        // file would take quadratic time.
        let short_sweeps = match self.short_sweeps.load(Ordering::Relaxed).checked_sub(1) {
            Some(remaining) => {
                sweep_ends(&mut queue, target);
                remaining
            }
            None => {
                sweep_all(&mut queue, target);
                if queue.len() > target { queue.len() / (2 * SHORT_SWEEP_FILES) } else { 0 }
            }
        };
        self.short_sweeps.store(short_sweeps, Ordering::Relaxed);
        self.open_count.store(queue.len(), Ordering::Relaxed);
        queue.len()
    }

    /// Logs only once, because a workload that exceeds the descriptor limit does so constantly.
    pub(crate) fn report_shortage(&self, error: &io::Error) {
        if !self.shortage_reported.swap(true, Ordering::Relaxed) {
            tracing::warn!(%error, "too many segments in use to keep open; raise `ulimit -n`");
        }
    }
}

fn sweep_all(queue: &mut VecDeque<Weak<SegmentFiles>>, target: usize) {
    // Whole rounds preserve the order of the queue if nothing can be evicted.
    for _round in 0..2 {
        for _ in 0..queue.len() {
            if queue.len() <= target {
                return;
            }
            let Some(oldest) = queue.pop_front() else { return };
            let Some(segment) = oldest.upgrade() else { continue };
            if segment.recently_used.swap(false, Ordering::Relaxed) || !segment.close_if_unused() {
                queue.push_back(oldest);
            }
        }
    }
}

/// Tries only the likeliest candidates: the newest files, which may have been opened just briefly,
/// and the oldest, which are released first.
fn sweep_ends(queue: &mut VecDeque<Weak<SegmentFiles>>, target: usize) {
    let newest = queue.len().saturating_sub(SHORT_SWEEP_FILES)..queue.len();
    for index in (0..SHORT_SWEEP_FILES.min(newest.start)).chain(newest).rev() {
        if queue.len() > target
            && queue[index].upgrade().is_none_or(|segment| segment.close_if_unused())
        {
            queue.remove(index);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::file_names::{FileKind, LogLocation};
    use ottla_base::common::Offset;
    use ottla_base::env::Files;

    fn segments(count: Offset, open_max: usize) -> Vec<Arc<SegmentFiles>> {
        let files = Files::Sim(Default::default());
        let cache = FdCache::new(open_max);
        let location = Arc::new(LogLocation::new("/t-0".into()));
        files.create_dir_all(&location.dir()).unwrap();
        let create = |base| {
            files.write(&location.segment_path(base, FileKind::Log), &[base as u8]).unwrap();
            SegmentFiles::new(&files, &location, base, &cache, "")
        };
        (0..count).map(create).collect()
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
            assert_eq!(segments.iter().filter(|other| other.is_log_open()).count(), 641);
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
                let open = segments.iter().filter(|s| s.is_log_open()).count();
                assert!(open <= 3, "{open} are open");
            }
        }
        segments[0].open_log().unwrap();
        segments[1].open_log().unwrap();
        for segment in &segments[2..] {
            segment.open_log().unwrap();
            segments[0].open_log().unwrap();
        }
        assert!(segments[0].is_log_open(), "a recently used file stays open");
    }
}
