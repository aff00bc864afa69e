//! What the process or its machine is short of for a moment. It passes, and says nothing of a disk:
//! whoever meets it tries again later.

use std::io::{self, ErrorKind};

use rustix::io::Errno;

/// Descriptors of the process and of the machine, memory, threads; and a signal that came between.
const TRANSIENT_ERRNOS: [Errno; 5] =
    [Errno::MFILE, Errno::NFILE, Errno::NOMEM, Errno::AGAIN, Errno::INTR];

/// Whether the same call can succeed once others have given something back.
pub fn is_resource_shortage(error: &io::Error) -> bool {
    match error.raw_os_error() {
        Some(code) => TRANSIENT_ERRNOS.iter().any(|errno| errno.raw_os_error() == code),
        None => error.kind() == ErrorKind::OutOfMemory,
    }
}

/// The error of an fsync, whatever it was short of: the kernel may have dropped what it should have
/// saved, so it must not pass for one that can be tried again. That goes for a full disk too: what a
/// thin volume or a server has no room for is dropped, and the next fsync knows nothing of it.
pub(super) fn fatal_sync_error(error: io::Error) -> io::Error {
    let is_full = matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
    if is_full || is_resource_shortage(&error) {
        io::Error::other(error.to_string())
    } else {
        error
    }
}

/// As the system says it when the process has no descriptor left.
pub fn too_many_open_files() -> io::Error {
    Errno::MFILE.into()
}
