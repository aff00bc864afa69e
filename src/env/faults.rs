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
    fn meets(self, call: Self) -> bool {
        self == call || (self == Self::Sync && call == Self::SyncData)
    }
}

struct Fault {
    on: FileOp,
    /// Calls that still succeed before this one fails, once.
    spare: u64,
    errno: i32,
}

/// Those that are still to come.
#[derive(Default)]
pub(super) struct Faults {
    coming: Vec<Fault>,
    /// Since the last crash or kill.
    pub hit: u64,
}

impl Faults {
    pub fn add(&mut self, on: FileOp, spare: u64, errno: i32) {
        self.coming.push(Fault { on, spare, errno });
    }

    /// A call is made.
    ///
    /// # Errors
    /// It fails.
    pub fn meet(&mut self, call: FileOp) -> io::Result<()> {
        let mut hit = None;
        for (at, fault) in self.coming.iter_mut().enumerate().filter(|(_, f)| f.on.meets(call)) {
            match fault.spare.checked_sub(1) {
                Some(spare) => fault.spare = spare,
                None => hit = Some(at),
            }
        }
        let Some(at) = hit else { return Ok(()) };
        self.hit += 1;
        Err(io::Error::from_raw_os_error(self.coming.remove(at).errno))
    }
}
