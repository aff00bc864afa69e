//! The process on Windows, which has no numbers for users, no core dumps and no SIGTERM.

use std::ffi::OsString;
use std::io;
use std::os::windows::io::AsRawHandle;
use std::os::windows::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use super::os;
use super::signal_source::request_termination;

pub fn user_and_group() -> (u32, u32) {
    (0, 0)
}

pub fn foreign_owner_if_unwritable(_: &Path) -> Option<u32> {
    None
}

pub fn forbid_core_dumps() -> io::Result<()> {
    Ok(())
}

/// Requests a shutdown when stdin ends, and once more after `patience`, as on Unix.
///
/// # Errors
/// Fails if the system refuses a thread.
pub fn terminate_at_end_of_stdin(patience: Duration) -> io::Result<()> {
    let watch = move || {
        // A stdin that cannot be read has ended too.
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        request_termination();
        std::thread::sleep(patience);
        request_termination();
    };
    std::thread::Builder::new().name("ottla-stdin".to_owned()).spawn(watch).map(drop)
}

/// Starts this program without a console, with its output appended to `log`.
///
/// # Errors
/// Fails if `log` cannot be opened or the process cannot be spawned.
pub fn spawn_daemon(arguments: &[OsString], log: &Path) -> io::Result<()> {
    const DETACHED_PROCESS: u32 = 0x8;
    log.parent().map_or(Ok(()), std::fs::create_dir_all)?;
    let log = std::fs::File::options().create(true).append(true).open(log)?;
    // A child gets every handle that can be inherited, and would keep the caller's pipes open.
    for handle in
        [io::stdin().as_raw_handle(), io::stdout().as_raw_handle(), io::stderr().as_raw_handle()]
    {
        os::forbid_inheritance(handle);
    }
    let mut command = Command::new(std::env::current_exe()?);
    command.args(arguments).creation_flags(DETACHED_PROCESS);
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn().map(drop)
}
