//! Serving file contents from the page cache without blocking connection threads.
//!
//! [`File::is_cached`] probes whether a read would wait for the disk, and [`DiskReaders`] runs the
//! reads that would. Nothing here interprets the bytes.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;

use super::{Disk, File, Tasks, is_unreadable, os, platform};
use crate::common::{SHARDS, Sharded};

/// The distance between two probes of [`File::is_cached`]. Each is a system call, and the kernel
/// evicts a log in long runs, in the order in which it was written or read.
const PROBE_INTERVAL_BYTES: usize = 512 << 10;
/// The size of the stack buffer for prefetching. Plain reads trigger readahead in large pages;
/// prefetching with `fadvise` uses smaller pages and costs three times the CPU.
const PREFETCH_CHUNK_BYTES: usize = 64 << 10;

/// An eighth of the memory for copies is divided among the threads, which mostly need no more.
const LOCAL_COPIES_DIVISOR: usize = 8;

impl File {
    /// Whether the range appears to be in the page cache, judged by sampling. Returns `None` if the
    /// file system does not support the probe (overlayfs, FUSE, NFS).
    pub fn is_cached(&self, position: u64, count: usize) -> Option<bool> {
        let (Self::Real(file) | Self::Unsynced(file)) = self else { return Some(true) };
        let last = position + count.saturating_sub(1) as u64;
        for file_position in
            (position..last).step_by(PROBE_INTERVAL_BYTES).chain([last]).take_while(|_| count > 0)
        {
            if !platform::is_cached(file, file_position)? {
                return Some(false);
            }
        }
        Some(true)
    }
}

/// The segment that a [`FileSlice`] is part of.
pub trait SliceSource: Send + Sync {
    fn disk(&self) -> &Arc<Disk>;
    fn data_path(&self) -> PathBuf;
    /// Marks the segment, so that it is checked and, if need be, repaired.
    fn request_check(&self);
}

/// A byte range of a file that can be sent without copying it into memory.
#[derive(Clone)]
pub struct FileSlice {
    pub file: Arc<File>,
    pub position: u64,
    pub size_bytes: usize,
    /// Whether the range has not been written or read recently, so that it may be on disk only.
    pub is_cold: bool,
    /// The pool that prefetches a cold range. With `None`, the sender itself blocks on the disk.
    pub readers: Option<Arc<DiskReaders>>,
    /// It also accounts for the file's open descriptor.
    pub source: Option<Arc<dyn SliceSource>>,
}

impl FileSlice {
    /// Creates a slice that is assumed to be in the page cache.
    pub fn new(file: Arc<File>, position: u64, size_bytes: usize) -> Self {
        Self { file, position, size_bytes, is_cold: false, readers: None, source: None }
    }

    pub fn disk(&self) -> Option<&Arc<Disk>> {
        self.source.as_ref().map(|source| source.disk())
    }

    /// Runs `read` as a call of the slice's disk. The response has begun and cannot name an error
    /// any more, so the disk is told.
    pub fn access<T>(&self, read: impl FnOnce(&File) -> io::Result<T>) -> io::Result<T> {
        let Some(source) = &self.source else { return read(&self.file) };
        source.disk().call(|| read(&self.file)).inspect_err(|error| {
            // Other errors of `sendfile` are the socket's.
            let is_lost =
                error.raw_os_error().is_some_and(|it| os::LOST_DEVICE_CODES.contains(&it));
            if is_lost || is_unreadable(error) {
                source.request_check();
                source.disk().report_read_error(&source.data_path(), error);
            }
        })
    }

    /// Copies the first `count` bytes.
    pub fn read_prefix(&self, count: usize) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.access(|file| file.read_append(&mut bytes, self.position, count))?;
        Ok(bytes)
    }

    /// Skips the first `count` bytes.
    pub fn advance(&mut self, count: usize) {
        let count = count.min(self.size_bytes);
        self.position += count as u64;
        self.size_bytes -= count;
    }

    /// See [`File::is_cached`].
    pub fn is_cached(&self) -> Option<bool> {
        self.access(|file| Ok(file.is_cached(self.position, self.size_bytes))).ok()?
    }
}

impl PartialEq for FileSlice {
    fn eq(&self, other: &Self) -> bool {
        let range = |slice: &Self| (slice.position, slice.size_bytes);
        Arc::ptr_eq(&self.file, &other.file) && range(self) == range(other)
    }
}

impl std::fmt::Debug for FileSlice {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "FileSlice({} + {})", self.position, self.size_bytes)
    }
}

/// Runs disk reads for clients on a few threads per disk, in FIFO order, and limits the memory that
/// copied records occupy in unsent responses. Each node has one.
pub struct DiskReaders {
    tasks: Tasks,
    common_copies: Arc<CopyAccount>,
    local_copies: Sharded<Arc<CopyAccount>>,
    copied_bytes_max: usize,
}

impl DiskReaders {
    /// `copied_bytes_max` limits the total size of the records copied into unsent responses.
    pub fn new(tasks: Tasks, copied_bytes_max: usize) -> Arc<Self> {
        let (common_copies, local_copies) = Default::default();
        Arc::new(Self { tasks, common_copies, local_copies, copied_bytes_max })
    }

    /// Runs `work` on the blocking pool once `disk` has a permit free. Returns `None` if it
    /// panicked, the disk is stalled or the node is shutting down.
    pub async fn run<R: Send + 'static>(
        &self,
        disk: &Disk,
        work: impl FnOnce() -> R + Send + 'static,
    ) -> Option<R> {
        let permit = disk.unless_stalled(disk.read_permits.clone().acquire_owned()).await?;
        let job = move || {
            let result = work();
            drop(permit);
            result
        };
        disk.unless_stalled(self.tasks.spawn_blocking(job)).await?.ok()
    }

    /// Reads `slices` of one disk into the page cache, stopping at the first I/O error.
    pub async fn prefetch(self: Arc<Self>, slices: Vec<FileSlice>) -> io::Result<()> {
        let disk = slices.first().and_then(FileSlice::disk).cloned().unwrap_or_default();
        let result = self.run(&disk, move || read_into_page_cache(&slices)).await;
        result.unwrap_or_else(|| Err(io::Error::other("the disk does not answer")))
    }

    /// Reserves memory for records that are copied into a response. Returns `None` if that would
    /// exceed the limit.
    pub fn try_reserve(&self, size_bytes: usize) -> Option<CopyReservation> {
        let common_bytes_max = self.copied_bytes_max - self.local_bytes_max() * SHARDS;
        self.try_reserve_locally(size_bytes)
            .or_else(|| self.common_copies.try_reserve(size_bytes, common_bytes_max))
    }

    /// Like [`Self::try_reserve`], but only from the small part of the limit that is this thread's.
    pub fn try_reserve_locally(&self, size_bytes: usize) -> Option<CopyReservation> {
        self.local_copies.local().try_reserve(size_bytes, self.local_bytes_max())
    }

    fn local_bytes_max(&self) -> usize {
        self.copied_bytes_max / LOCAL_COPIES_DIVISOR / SHARDS
    }
}

/// The reserved bytes of one part of the limit, on a cache line of their own.
#[derive(Default)]
#[repr(align(64))]
struct CopyAccount(AtomicUsize);

impl CopyAccount {
    fn try_reserve(
        self: &Arc<Self>,
        size_bytes: usize,
        bytes_max: usize,
    ) -> Option<CopyReservation> {
        let add_if_fits =
            |reserved: usize| Some(reserved + size_bytes).filter(|it| *it <= bytes_max);
        self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, add_if_fits).ok()?;
        Some(CopyReservation { account: self.clone(), size_bytes })
    }
}

/// Memory reserved for copied records. Dropping the reservation releases it.
pub struct CopyReservation {
    account: Arc<CopyAccount>,
    size_bytes: usize,
}

impl CopyReservation {
    /// Ties the reservation to `bytes`, so that it is released with their last clone.
    pub fn attach(self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(ReservedBytes { bytes, _reservation: self })
    }
}

impl Drop for CopyReservation {
    fn drop(&mut self) {
        self.account.0.fetch_sub(self.size_bytes, Ordering::Relaxed);
    }
}

struct ReservedBytes {
    bytes: Bytes,
    _reservation: CopyReservation,
}

impl AsRef<[u8]> for ReservedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

fn read_into_page_cache(slices: &[FileSlice]) -> io::Result<()> {
    let mut buffer = [0; PREFETCH_CHUNK_BYTES];
    for slice in slices {
        let end = slice.position + slice.size_bytes as u64;
        for file_position in (slice.position..end).step_by(PREFETCH_CHUNK_BYTES) {
            let count = (end - file_position).min(PREFETCH_CHUNK_BYTES as u64) as usize;
            // A short read is ignored here: the sender detects a truncated file.
            slice.access(|file| file.read_at(&mut buffer[..count], file_position))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Mutex;
    use std::sync::atomic::AtomicUsize;

    use super::*;
    use crate::env::disk::CONCURRENT_READS_MAX;
    use crate::env::{Files, OpenMode};

    const COPIED_BYTES_MAX: usize = 16 << 20;

    fn open(path: &Path) -> Arc<File> {
        Arc::new(Files::Real.open(path, OpenMode::Read).unwrap())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn all_reads_complete_within_the_concurrency_limit() {
        let readers = DiskReaders::new(Tasks::current(), COPIED_BYTES_MAX);
        let disk = Arc::<Disk>::default();
        let running = Arc::new(AtomicUsize::new(0));
        let peak = Arc::new(Mutex::new(0));
        let reads = (0..500).map(|number| {
            let (readers, disk) = (readers.clone(), disk.clone());
            let running = running.clone();
            let peak = peak.clone();
            tokio::task::spawn(async move {
                let read = readers.run(&disk, move || {
                    let now = running.fetch_add(1, Ordering::SeqCst) + 1;
                    let mut peak = peak.lock().unwrap();
                    *peak = now.max(*peak);
                    running.fetch_sub(1, Ordering::SeqCst);
                    number
                });
                read.await
            })
        });
        for (number, read) in reads.collect::<Vec<_>>().into_iter().enumerate() {
            assert_eq!(read.await.unwrap(), Some(number));
        }
        assert!((1..=CONCURRENT_READS_MAX).contains(&*peak.lock().unwrap()));
        assert_eq!(readers.run(&disk, || panic!("simulated read panic")).await, None::<()>);
        assert_eq!(disk.read_permits.available_permits(), CONCURRENT_READS_MAX);
    }

    #[tokio::test]
    async fn copies_are_counted_until_their_last_clone_is_dropped() {
        let readers = DiskReaders::new(Tasks::current(), COPIED_BYTES_MAX);
        let common_bytes = COPIED_BYTES_MAX - COPIED_BYTES_MAX / LOCAL_COPIES_DIVISOR;
        let copy = readers.try_reserve(common_bytes).unwrap().attach(Bytes::from_static(b"kept"));
        assert!(readers.try_reserve(readers.local_bytes_max() + 1).is_none());
        let small = readers.try_reserve(readers.local_bytes_max());
        let part = copy.slice(1..2);
        assert!(small.is_some() && readers.try_reserve(1).is_none());
        drop(copy);
        assert_eq!((&part[..], readers.try_reserve(1).is_none()), (&b"e"[..], true));
        drop((part, small));
        assert!(
            readers.try_reserve(common_bytes).is_some() && readers.try_reserve_locally(1).is_some()
        );
    }

    #[tokio::test]
    async fn unsupported_cache_probe_is_not_reported_as_a_miss() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("written");
        Files::Real.write(&path, &[7; 300_000]).unwrap();
        let written = open(&path);
        for (position, count) in [(0, 0), (0, 1), (0, 300_000), (299_999, 1), (65_536, 65_536)] {
            assert_ne!(written.is_cached(position, count), Some(false), "{position} + {count}");
        }
        if !platform::IS_PORTABLE {
            assert_eq!(open(Path::new("/proc/version")).is_cached(0, 10), None);
        }
        // Prefetching past the end of the file succeeds; the sender detects the truncation.
        let readers = DiskReaders::new(Tasks::current(), COPIED_BYTES_MAX);
        readers.prefetch(vec![FileSlice::new(written, 200_000, 200_000)]).await.unwrap();
    }
}
