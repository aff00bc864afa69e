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
    /// Reading the content of a file.
    Read,
    /// Asking whether a file exists, how large it is, or how much space is free.
    Stat,
    /// A write or a change of a directory, which are the calls that can run out of space.
    Change,
    Any,
}

impl FileOp {
    fn matches(self, call: Self) -> bool {
        let is_change = matches!(call, Self::Write | Self::DirChange);
        self == call
            || self == Self::Any
            || (self == Self::Change && is_change)
            || (self == Self::Sync && call == Self::SyncData)
    }
}

pub(super) struct InjectedFault {
    pub op: FileOp,
    /// How many matching calls succeed before the fault fires.
    pub calls_to_skip: u64,
    /// How many matching calls fail from then on.
    pub calls_to_fail: u64,
    pub errno: i32,
}

/// The faults that have been injected and have not ended yet.
#[derive(Default)]
pub(super) struct FaultInjector {
    pending: Vec<InjectedFault>,
    /// The number of faults that have fired since the last crash or kill.
    pub hit_count: u64,
}

impl FaultInjector {
    #[cfg(any(test, feature = "testing"))]
    pub fn add(&mut self, fault: InjectedFault) {
        self.pending.push(fault);
    }

    #[cfg(any(test, feature = "testing"))]
    pub fn clear(&mut self) {
        self.pending.clear();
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
        let error = super::os::simulated_error(self.pending[index].errno);
        self.pending[index].calls_to_fail -= 1;
        self.pending.retain(|fault| fault.calls_to_fail > 0);
        Err(error)
    }
}
