//! Faults of the simulated files: which call fails, when, and with what.

use std::io;

/// What a fault meets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileOp {
    Write,
    /// fsync of a file or a directory.
    Sync,
    /// fsync of a file.
    SyncData,
    /// Making, renaming or removing a name.
    DirChange,
    /// What needs a descriptor: opening a file, or a directory to list or sync it.
    Open,
}

impl FileOp {
    fn matches(self, call: Self) -> bool {
        self == call || (self == Self::Sync && call == Self::SyncData)
    }
}

struct InjectedFault {
    op: FileOp,
    /// Calls that still succeed before this one fails, once.
    calls_to_skip: u64,
    errno: i32,
}

/// Those that are still to come.
#[derive(Default)]
pub(super) struct FaultInjector {
    pending: Vec<InjectedFault>,
    /// Since the last crash or kill.
    pub hit_count: u64,
}

impl FaultInjector {
    pub fn add(&mut self, on: FileOp, spare: u64, errno: i32) {
        self.pending.push(InjectedFault { op: on, calls_to_skip: spare, errno });
    }

    /// A call is made.
    ///
    /// # Errors
    /// It fails.
    pub fn intercept(&mut self, call: FileOp) -> io::Result<()> {
        let mut hit = None;
        for (at, fault) in self.pending.iter_mut().enumerate().filter(|(_, f)| f.op.matches(call)) {
            match fault.calls_to_skip.checked_sub(1) {
                Some(spare) => fault.calls_to_skip = spare,
                None => hit = Some(at),
            }
        }
        let Some(at) = hit else { return Ok(()) };
        self.hit_count += 1;
        Err(io::Error::from_raw_os_error(self.pending.remove(at).errno))
    }
}
