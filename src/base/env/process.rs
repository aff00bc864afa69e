//! The process's user and group, its core dumps, its end with its parent, and restarting the program as a daemon.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::fs::{Access, access, stat};
use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, Signal, getpid, kill_process, setrlimit};

pub fn user_and_group() -> (u32, u32) {
    (rustix::process::getuid().as_raw(), rustix::process::getgid().as_raw())
}

/// The owner of `path`, if it is another user and this process lacks write permission.
pub fn foreign_owner_if_unwritable(path: &Path) -> Option<u32> {
    let is_denied = access(path, Access::WRITE_OK) == Err(Errno::ACCESS);
    let owner = stat(path).ok()?.st_uid;
    (is_denied && owner != user_and_group().0).then_some(owner)
}

/// Keeps the process's memory out of core dumps. Marking it as not dumpable would also do, but then
/// it could no longer read its own `/proc/self/io`.
///
/// # Errors
/// Fails if the system refuses to lower the limit.
pub fn forbid_core_dumps() -> io::Result<()> {
    // Linux ignores the limit if dumps go to a program, but not this filter. Other systems lack it.
    let _ = std::fs::write("/proc/self/coredump_filter", "0");
    Ok(setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) })?)
}

/// Sends this process SIGTERM when its stdin ends, as a pipe does however its writer dies. Nobody
/// is left then to end a shutdown that hangs, so a second signal follows after `patience`.
///
/// # Errors
/// Fails if the system refuses a thread.
pub fn terminate_at_end_of_stdin(patience: Duration) -> io::Result<()> {
    let watch = move || {
        // The parent may have made the pipe non-blocking.
        let is_only_empty = |error: io::Error| error.kind() == io::ErrorKind::WouldBlock;
        while io::copy(&mut io::stdin(), &mut io::sink()).is_err_and(is_only_empty) {
            let _ = poll(&mut [PollFd::new(&io::stdin(), PollFlags::IN)], None);
        }
        let _ = kill_process(getpid(), Signal::TERM);
        std::thread::sleep(patience);
        let _ = kill_process(getpid(), Signal::TERM);
    };
    std::thread::Builder::new().name("ottla-stdin".to_owned()).spawn(watch).map(drop)
}

/// Starts this program in the background with its output appended to `log`. It gets its own process
/// group, so that it does not receive the terminal's signals.
///
/// # Errors
/// Fails if `log` cannot be opened or the process cannot be spawned.
pub fn spawn_daemon(arguments: &[OsString], log: &Path) -> io::Result<()> {
    log.parent().map_or(Ok(()), |dir| super::Files::Real.create_dir_all(dir))?;
    let log = super::os::file_options().create(true).append(true).open(log)?;
    let mut command = Command::new(std::env::current_exe()?);
    command.arg0("ottla").args(arguments).process_group(0);
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn().map(drop)
}
