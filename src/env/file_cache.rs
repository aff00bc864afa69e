//! The page cache between files and clients: what it holds of a file, and who waits for the disk
//! where it does not. May not live here: what the bytes mean.

use std::any::Any;
use std::io::{self, IoSliceMut};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use rustix::fs::fstatfs;
use rustix::io::{Errno, ReadWriteFlags};
use tokio::sync::Semaphore;

use super::{File, Tasks};

/// Bytes between two looks of [`File::is_cached`]: less than the kernel reads ahead.
const PROBE_INTERVAL_BYTES: usize = 64 << 10;
/// Read at a time to bring a file into the page cache; it is on the stack. The kernel reads ahead, in
/// larger pages than after `fadvise`, which costs three times the CPU.
const PREFETCH_CHUNK_BYTES: usize = 64 << 10;
/// Threads that read from disks for clients at once, which bounds what they take of memory.
const CONCURRENT_READS_MAX: usize = 16;
/// What `statfs` says of a tmpfs.
const TMPFS_MAGIC: u64 = 0x0102_1994;

impl File {
    /// Whether reading or sending these bytes will hardly wait for the disk; `None`: the file
    /// system cannot tell (overlayfs, FUSE, NFS).
    pub fn is_cached(&self, position: u64, count: usize) -> Option<bool> {
        let Self::Real(file) = self else { return Some(true) };
        let last = position + count.saturating_sub(1) as u64;
        for at in
            (position..last).step_by(PROBE_INTERVAL_BYTES).chain([last]).take_while(|_| count > 0)
        {
            let mut byte = [0];
            let buffers = &mut [IoSliceMut::new(&mut byte)];
            match rustix::io::preadv2(file, buffers, at, ReadWriteFlags::NOWAIT) {
                Ok(1) => {}
                Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => {
                    let is_memory =
                        fstatfs(file).is_ok_and(|found| found.f_type as u64 == TMPFS_MAGIC);
                    return is_memory.then_some(true);
                }
                _ => return Some(false),
            }
        }
        Some(true)
    }
}

/// Bytes of a file that are sent without being held in memory.
#[derive(Clone)]
pub struct FileSlice {
    pub file: Arc<File>,
    pub position: u64,
    pub size_bytes: usize,
    /// Nobody has written or read them lately: the disk may have to be waited for.
    pub is_cold: bool,
    /// Who waits for it then; `None`: the sender.
    pub readers: Option<Arc<DiskReaders>>,
    /// Who counts the file as open lives as long as this.
    pub owner: Option<Arc<dyn Any + Send + Sync>>,
}

impl FileSlice {
    /// Bytes that are in the page cache.
    pub fn new(file: Arc<File>, position: u64, size_bytes: usize) -> Self {
        Self { file, position, size_bytes, is_cold: false, readers: None, owner: None }
    }

    /// Drops `count` bytes at the front.
    pub fn advance(&mut self, count: usize) {
        let count = count.min(self.size_bytes);
        self.position += count as u64;
        self.size_bytes -= count;
    }

    /// See [`File::is_cached`].
    pub fn is_cached(&self) -> Option<bool> {
        self.file.is_cached(self.position, self.size_bytes)
    }
}

impl PartialEq for FileSlice {
    fn eq(&self, other: &Self) -> bool {
        let place = |slice: &Self| (slice.position, slice.size_bytes);
        Arc::ptr_eq(&self.file, &other.file) && place(self) == place(other)
    }
}

impl std::fmt::Debug for FileSlice {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "FileSlice({} + {})", self.position, self.size_bytes)
    }
}

/// Those who wait for disks so that clients are served: a few threads of the blocking pool, in the
/// order of asking, and an account of what answers hold in memory. One per node.
pub struct DiskReaders {
    tasks: Tasks,
    permits: Arc<Semaphore>,
    copied_bytes: AtomicUsize,
    copied_bytes_max: usize,
}

impl DiskReaders {
    /// - `copied_bytes_max`: what records that were copied for unsent answers may take together.
    pub fn new(tasks: Tasks, copied_bytes_max: usize) -> Arc<Self> {
        let turns = Arc::new(Semaphore::new(CONCURRENT_READS_MAX));
        Arc::new(Self {
            tasks,
            permits: turns,
            copied_bytes: AtomicUsize::new(0),
            copied_bytes_max,
        })
    }

    /// Does what may wait for a disk, when it is its turn. `None`: it panicked, or the node stops.
    pub async fn run<R: Send + 'static>(
        &self,
        work: impl FnOnce() -> R + Send + 'static,
    ) -> Option<R> {
        let turn = self.permits.clone().acquire_owned().await.ok()?;
        let in_turn = move || {
            let done = work();
            drop(turn);
            done
        };
        self.tasks.spawn_blocking(in_turn).await.ok()
    }

    /// Brings `slices` into the page cache.
    ///
    /// # Errors
    /// What the system says of the first that cannot be read.
    pub async fn prefetch(self: Arc<Self>, slices: Vec<FileSlice>) -> io::Result<()> {
        self.run(move || read_into_page_cache(&slices)).await.unwrap_or(Ok(()))
    }

    /// Room for a copy of so many bytes, which an answer holds until it is sent; `None`: answers
    /// hold as much as they may.
    pub fn try_reserve(self: &Arc<Self>, size_bytes: usize) -> Option<CopyReservation> {
        let fits =
            |held: usize| Some(held + size_bytes).filter(|held| *held <= self.copied_bytes_max);
        self.copied_bytes.fetch_update(Ordering::Relaxed, Ordering::Relaxed, fits).ok()?;
        Some(CopyReservation { readers: self.clone(), size_bytes })
    }

    /// Bytes that answers hold now.
    pub fn copied_bytes(&self) -> usize {
        self.copied_bytes.load(Ordering::Relaxed)
    }
}

/// Memory that an answer may take; dropping it gives it back.
pub struct CopyReservation {
    readers: Arc<DiskReaders>,
    size_bytes: usize,
}

impl CopyReservation {
    /// The same bytes; the room is taken until the last clone of them is dropped.
    pub fn attach(self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(ReservedBytes { bytes, _reservation: self })
    }
}

impl Drop for CopyReservation {
    fn drop(&mut self) {
        self.readers.copied_bytes.fetch_sub(self.size_bytes, Ordering::Relaxed);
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
        for at in (slice.position..end).step_by(PREFETCH_CHUNK_BYTES) {
            let count = (end - at).min(PREFETCH_CHUNK_BYTES as u64) as usize;
            // A file that has become shorter is found out when it is sent.
            slice.file.read_at(&mut buffer[..count], at)?;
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
    use crate::env::{Files, OpenMode};

    const COPIED_BYTES_MAX: usize = 16 << 20;

    fn open(path: &Path) -> Arc<File> {
        Arc::new(Files::Real.open(path, OpenMode::Read).unwrap())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn all_reads_complete_within_the_concurrency_limit() {
        let readers = DiskReaders::new(Tasks::current(), COPIED_BYTES_MAX);
        let (running, most) = (Arc::new(AtomicUsize::new(0)), Arc::new(Mutex::new(0)));
        let reads = (0..500).map(|number| {
            let (readers, running, most) = (readers.clone(), running.clone(), most.clone());
            tokio::task::spawn(async move {
                let read = readers.run(move || {
                    let now = running.fetch_add(1, Ordering::SeqCst) + 1;
                    let mut most = most.lock().unwrap();
                    *most = now.max(*most);
                    running.fetch_sub(1, Ordering::SeqCst);
                    number
                });
                read.await
            })
        });
        for (number, read) in reads.collect::<Vec<_>>().into_iter().enumerate() {
            assert_eq!(read.await.unwrap(), Some(number));
        }
        assert!((1..=CONCURRENT_READS_MAX).contains(&*most.lock().unwrap()));
        assert_eq!(readers.run(|| panic!("a read breaks")).await, None::<()>);
        assert_eq!(readers.permits.available_permits(), CONCURRENT_READS_MAX);
    }

    #[tokio::test]
    async fn copies_are_counted_until_their_last_clone_is_dropped() {
        let readers = DiskReaders::new(Tasks::current(), COPIED_BYTES_MAX);
        let kept =
            readers.try_reserve(COPIED_BYTES_MAX - 10).unwrap().attach(Bytes::from_static(b"kept"));
        assert!(readers.try_reserve(11).is_none());
        let (small, part) = (readers.try_reserve(10), kept.slice(1..2));
        assert!(small.is_some() && readers.try_reserve(1).is_none());
        drop(kept);
        assert_eq!((&part[..], readers.try_reserve(1).is_none()), (&b"e"[..], true));
        drop((part, small));
        assert_eq!(readers.copied_bytes(), 0);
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
        assert_eq!(open(Path::new("/proc/version")).is_cached(0, 10), None);
        // Shorter than it was when it was planned: found out by who sends it.
        let readers = DiskReaders::new(Tasks::current(), COPIED_BYTES_MAX);
        readers.prefetch(vec![FileSlice::new(written, 200_000, 200_000)]).await.unwrap();
    }
}
