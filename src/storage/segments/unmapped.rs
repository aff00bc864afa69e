//! What Windows has in the place of `mmap.rs`. It refuses to cut or replace a mapped file.

use std::io;

use ottla_base::env::File;

/// A copy of an index file.
pub(crate) struct MappedIndex(Vec<u8>);

impl MappedIndex {
    pub(crate) fn new(file: &File) -> io::Result<Self> {
        let mut bytes = Vec::new();
        file.read_append(&mut bytes, 0, file.size_bytes()? as usize)?;
        Ok(Self(bytes))
    }

    pub(crate) fn search<T>(&self, search: impl FnOnce(&[u8]) -> T) -> Option<T> {
        Some(search(&self.0))
    }
}
