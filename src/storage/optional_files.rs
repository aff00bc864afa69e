//! Calls on files that may be missing. Any other error is returned, since it says nothing of that.

use std::path::Path;

use crate::error::{DiskError, IoContext};
use ottla_base::env::{Dir, Files, if_found};

pub(crate) fn exists(files: &Files, path: &Path) -> Result<bool, DiskError> {
    files.try_exists(path).context("stat", path)
}

pub(crate) fn read_if_exists(files: &Files, path: &Path) -> Result<Option<Vec<u8>>, DiskError> {
    if_found(files.read(path)).context("read", path)
}

/// Like [`read_if_exists`], for the file `name` in `dir`.
pub(crate) fn read_entry(dir: &Dir, name: &str) -> Result<Option<Vec<u8>>, DiskError> {
    if_found(dir.read(name)).with_context("read", || dir.path().join(name))
}

pub(crate) fn remove_if_exists(files: &Files, path: &Path) -> Result<(), DiskError> {
    if_found(files.remove_file(path)).map(drop).context("remove", path)
}
