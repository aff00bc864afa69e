//! Distinguishes temporary resource shortages from disk failures. A shortage says nothing about the
//! health of the disk, and the caller should retry later.

use std::io::{self, ErrorKind};

use super::{Files, os};

/// Whether the call can succeed once other work has released resources.
pub fn is_resource_shortage(error: &io::Error) -> bool {
    match error.raw_os_error() {
        Some(code) => os::SHORTAGE_CODES.contains(&code),
        None => error.kind() == ErrorKind::OutOfMemory,
    }
}

/// Whether a read has met a bad sector or a wrong checksum, or else a disk that has failed.
pub fn is_unreadable(error: &io::Error) -> bool {
    error.raw_os_error().is_some_and(|code| os::UNREADABLE_CODES.contains(&code))
}

impl Files {
    /// Gives an outage of a real disk a second to pass.
    pub fn pause_before_retry(&self) {
        if !matches!(self, Self::Sim(_)) {
            std::thread::sleep(std::time::Duration::from_secs(1));
        }
    }
}

/// Converts an fsync error so that it is never classified as retriable.
///
/// The kernel may have dropped the dirty pages, and the next fsync would succeed without them. This
/// also applies to a full disk, which thin-provisioned volumes and file servers report at fsync.
pub(super) fn fatal_sync_error(error: io::Error) -> io::Error {
    let is_full = matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
    if is_full || is_resource_shortage(&error) {
        io::Error::other(error.to_string())
    } else {
        error
    }
}

/// Creates an `EMFILE` error.
pub fn too_many_open_files() -> io::Error {
    io::Error::from_raw_os_error(os::TOO_MANY_OPEN_FILES)
}
