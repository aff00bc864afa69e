//! Fault injection for the simulated file system.

use std::io;

/// A class of file system calls that a fault can be injected into.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileOp {
    Write,
    /// fsync of a file or a directory.
    Sync,
    /// fsync of a file only.
    SyncData,
    /// Creating, renaming or removing a directory entry.
    DirChange,
    /// Any call that needs a new descriptor: opening a file, or listing or syncing a directory.
    Open,
}

impl FileOp {
    fn matches(self, call: Self) -> bool {
        self == call || (self == Self::Sync && call == Self::SyncData)
    }
}

struct InjectedFault {
    op: FileOp,
    /// How many matching calls succeed before the fault fires. It fires once.
    calls_to_skip: u64,
    errno: i32,
}

/// The faults that have been injected but have not fired yet.
#[derive(Default)]
pub(super) struct FaultInjector {
    pending: Vec<InjectedFault>,
    /// The number of faults that have fired since the last crash or kill.
    pub hit_count: u64,
}

impl FaultInjector {
    #[cfg(any(test, feature = "testing"))]
    pub fn add(&mut self, op: FileOp, calls_to_skip: u64, errno: i32) {
        self.pending.push(InjectedFault { op, calls_to_skip, errno });
    }

    /// Counts `call` against the pending faults and returns the error of one that is due.
    pub fn intercept(&mut self, call: FileOp) -> io::Result<()> {
        let mut due = None;
        for (index, fault) in
            self.pending.iter_mut().enumerate().filter(|(_, f)| f.op.matches(call))
        {
            match fault.calls_to_skip.checked_sub(1) {
                Some(calls_to_skip) => fault.calls_to_skip = calls_to_skip,
                None => due = Some(index),
            }
        }
        let Some(index) = due else { return Ok(()) };
        self.hit_count += 1;
        Err(io::Error::from_raw_os_error(self.pending.remove(index).errno))
    }
}
