//! The process's limit on open file descriptors (`RLIMIT_NOFILE`).

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::platform;

/// Raises the soft limit to the hard limit, as a JVM does at startup, and returns the resulting
/// limit. Shells and services default to 1024, which a thousand connections exhaust.
pub fn raise_limit() -> u64 {
    let before = getrlimit(Resource::Nofile);
    let current = before.maximum.into_iter().chain(platform::descriptors_max()).min();
    if current.unwrap_or(u64::MAX) > limit() {
        // This fails if another process has just lowered the hard limit; the soft limit then stays.
        let _ = setrlimit(Resource::Nofile, Rlimit { current, ..before });
    }
    limit()
}

/// The current soft limit.
pub fn limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Grows the kernel's table of descriptors ahead of need. Call this before any thread starts:
/// afterwards Linux stalls each doubling, from 64 on, for several milliseconds.
pub fn grow_table() {
    const HIGHEST_DESCRIPTOR: i32 = 1023;
    drop(rustix::io::fcntl_dupfd_cloexec(std::io::stderr(), HIGHEST_DESCRIPTOR));
}
