//! Read-only memory mapping of indexes. This is the only `unsafe` code in the crate.
//!
//! A mapped page that the disk cannot supply raises SIGBUS. The handler here puts zeros in the place
//! of the mapping, so that the search runs to its end, and its result is then discarded.
#![expect(unsafe_code, reason = "mapping a file is unsafe")]

use std::cell::Cell;
use std::ffi::{c_int, c_void};
use std::sync::OnceLock;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, compiler_fence, fence};
use std::{io, ptr};

use ottla_base::env::File;

/// The bytes of an index file.
pub(crate) enum MappedIndex {
    Map(Mapping),
    /// A copy, used for simulated files, for empty files and when `mmap` fails.
    Owned(Vec<u8>),
}

pub(crate) struct Mapping {
    bytes: memmap2::Mmap,
    has_failed: AtomicBool,
}

thread_local! {
    /// The mapping that this thread is searching, or null.
    static SEARCHED: Cell<*const Mapping> = const { Cell::new(ptr::null()) };
}

/// What the process did on SIGBUS before, or `None` if the handler could not be installed.
static PREVIOUS_ACTION: OnceLock<Option<libc::sigaction>> = OnceLock::new();

/// Clears [`SEARCHED`], also after a panic.
struct SearchGuard;

impl Drop for SearchGuard {
    fn drop(&mut self) {
        SEARCHED.set(ptr::null());
    }
}

impl MappedIndex {
    /// Maps the whole of `file`.
    ///
    /// # Errors
    /// Any I/O error from reading the file.
    pub(crate) fn new(file: &File) -> io::Result<Self> {
        let size_bytes = file.size_bytes()? as usize;
        if let Some(fd) = file.as_fd()
            && size_bytes > 0
            && PREVIOUS_ACTION.get_or_init(install_handler).is_some()
        {
            // SAFETY: this process, which holds the directory lock, only appends to an index. It
            // replaces or deletes one by unlinking, which keeps the mapped pages valid.
            if let Ok(bytes) = unsafe { memmap2::Mmap::map(&fd) } {
                return Ok(Self::Map(Mapping { bytes, has_failed: AtomicBool::new(false) }));
            }
        }
        let mut bytes = Vec::new();
        file.read_append(&mut bytes, 0, size_bytes)?;
        Ok(Self::Owned(bytes))
    }

    /// Returns `None` if a page has turned out to be unreadable. `search` must accept any content.
    pub(crate) fn search<T>(&self, search: impl FnOnce(&[u8]) -> T) -> Option<T> {
        let mapping = match self {
            Self::Map(mapping) => mapping,
            Self::Owned(bytes) => return Some(search(bytes)),
        };
        let _guard = SearchGuard;
        SEARCHED.set(mapping);
        compiler_fence(SeqCst);
        // The compiler must not put the reads off until the result is used.
        let result = std::hint::black_box(search(&mapping.bytes));
        fence(SeqCst);
        (!mapping.has_failed.load(SeqCst)).then_some(result)
    }
}

impl Mapping {
    /// Returns `false` if `address` is not in this mapping, or if that cannot be replaced.
    fn absorb_fault(&self, address: *const u8) -> bool {
        if !self.bytes.as_ptr_range().contains(&address) {
            return false;
        }
        // This comes first, because other threads may be about to see the zeros.
        self.has_failed.store(true, SeqCst);
        let start = self.bytes.as_ptr().cast_mut().cast();
        let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_FIXED;
        // SAFETY: the range is exactly that of this mapping, which unmaps the new pages in its turn.
        unsafe { libc::mmap(start, self.bytes.len(), libc::PROT_READ, flags, -1, 0) == start }
    }
}

fn install_handler() -> Option<libc::sigaction> {
    // SAFETY: all zeros are a valid `sigaction`, and the handler has the signature of `SA_SIGINFO`.
    unsafe {
        let mut previous: libc::sigaction = std::mem::zeroed();
        let mut action = previous;
        action.sa_sigaction = handle_bus_error as *const () as usize;
        action.sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK;
        (libc::sigaction(libc::SIGBUS, &action, &mut previous) == 0).then_some(previous)
    }
}

/// The access is repeated when this returns. One that is no search's then meets the previous action.
extern "C" fn handle_bus_error(_: c_int, info: *mut libc::siginfo_t, _: *mut c_void) {
    // SAFETY: the kernel passes a valid `info`, and a search borrows its mapping while that is noted.
    unsafe {
        let address = (*info).si_addr().cast_const().cast();
        let is_absorbed = SEARCHED.get().as_ref().is_some_and(|it| it.absorb_fault(address));
        if !is_absorbed && let Some(Some(previous)) = PREVIOUS_ACTION.get() {
            libc::sigaction(libc::SIGBUS, previous, ptr::null_mut());
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::formats::file_names::FileKind;
    use crate::testing::*;
    use ottla_base::env::{Files, OpenMode};

    /// A page beyond the end of its file raises SIGBUS, as one on a dead disk does.
    #[test]
    fn a_segment_is_scanned_if_its_mapped_indexes_become_unreadable() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().to_owned();
        let config = crate::LogConfig { index_interval_bytes: 0, ..small_config() };
        let disk = TestDisk { files: Files::Unsynced, path, ..TestDisk::new(config) };
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        fill(&mut log, 3);
        log.roll(NOW).unwrap();
        let max_timestamp = log.sealed()[0].max_timestamp().unwrap();
        disk.shut_down(dir, log);

        let (_dir, log) = disk.reopen(Some(7));
        let segment = &log.sealed()[0];
        for kind in [FileKind::OffsetIndex, FileKind::TimeIndex] {
            assert!(segment.file.search_index(kind, <[u8]>::len).unwrap() > Some(0));
            disk.files
                .open(&segment.file.path(kind), OpenMode::ReadWrite)
                .unwrap()
                .set_len(0)
                .unwrap();
        }
        assert_eq!(contents(&log, 1).len(), 2);
        assert_eq!(segment.max_timestamp().unwrap(), max_timestamp);
    }
}
