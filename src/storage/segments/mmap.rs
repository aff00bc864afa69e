//! Read-only memory mapping of sealed indexes. This is the only `unsafe` code in the crate.
#![expect(unsafe_code, reason = "mapping a file is unsafe")]

use std::io;
use std::ops::Deref;

use ottla_base::env::File;

/// The bytes of a sealed index.
pub(crate) enum MappedIndex {
    Map(memmap2::Mmap),
    /// A copy, used for simulated files, for empty files and when `mmap` fails.
    Owned(Vec<u8>),
}

impl MappedIndex {
    /// Maps the whole of `file`.
    ///
    /// # Errors
    /// Any I/O error from reading the file.
    pub(crate) fn new(file: &File) -> io::Result<Self> {
        let size_bytes = file.size_bytes()? as usize;
        let (Some(fd), 1..) = (file.as_fd(), size_bytes) else {
            return Self::read(file, size_bytes);
        };
        // SAFETY: the mapping is sound as long as the file is not modified or truncated. The file
        // is a sealed segment's index, and this process, which holds the directory lock, never
        // changes one in place: it replaces or deletes it by unlinking, which keeps the mapped
        // pages valid. A bad sector could still raise SIGBUS, so only small, rebuildable indexes
        // are mapped, never data.
        let map = unsafe { memmap2::Mmap::map(&fd) };
        map.map(Self::Map).or_else(|_| Self::read(file, size_bytes))
    }

    fn read(file: &File, size_bytes: usize) -> io::Result<Self> {
        let mut bytes = Vec::new();
        file.read_append(&mut bytes, 0, size_bytes)?;
        Ok(Self::Owned(bytes))
    }
}

impl Deref for MappedIndex {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Map(map) => map,
            Self::Owned(bytes) => bytes,
        }
    }
}
