//! Who this process is to the system, and how it starts a copy of itself.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::fs::{Access, access, stat};
use rustix::io::Errno;

pub fn user_and_group() -> (u32, u32) {
    (rustix::process::getuid().as_raw(), rustix::process::getgid().as_raw())
}

/// The owner of `path`, if that is another user and this one may not write to it.
pub fn foreign_owner_if_unwritable(path: &Path) -> Option<u32> {
    let is_denied = access(path, Access::WRITE_OK) == Err(Errno::ACCESS);
    let owner = stat(path).ok()?.st_uid;
    (is_denied && owner != user_and_group().0).then_some(owner)
}

/// Starts this program in the background, out of reach of the terminal's signals.
///
/// # Errors
/// `log` cannot be created, or the system starts no process.
pub fn spawn_daemon(arguments: &[OsString], log: &Path) -> io::Result<()> {
    log.parent().map_or(Ok(()), std::fs::create_dir_all)?;
    let log = std::fs::File::options().create(true).append(true).open(log)?;
    let mut command = Command::new(std::env::current_exe()?);
    command.arg0("ottla").args(arguments).process_group(0);
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn().map(drop)
}
