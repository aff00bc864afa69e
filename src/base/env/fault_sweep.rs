//! Takes an operation through a fault at each of its file calls, followed by each kind of ending.
//!
//! A test prepares a simulated disk, runs its operation between [`FaultCase::begin`] and
//! [`FaultCase::end`], calls [`FaultCase::restart`], and compares what it finds with its model.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::{FileOp, SimFiles, seeds};

const EIO: i32 = 5;
const ENOMEM: i32 = 12;
const ENOSPC: i32 = 28;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    Once(FileOp, i32),
    Lasting(FileOp, i32),
    PowerCut,
}

/// A lack of memory stands for all shortages, because any call can meet it.
const FAULTS: [Fault; 7] = [
    Fault::Once(FileOp::Any, EIO),
    Fault::Lasting(FileOp::Any, EIO),
    Fault::Once(FileOp::Any, ENOMEM),
    Fault::Lasting(FileOp::Any, ENOMEM),
    Fault::Once(FileOp::Change, ENOSPC),
    Fault::Lasting(FileOp::Change, ENOSPC),
    Fault::PowerCut,
];

/// What follows the operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    /// The process does more work if it can, and then loses power.
    Continuation,
    Kill,
    PowerLoss,
}

#[derive(Debug)]
pub struct FaultCase {
    fault: Fault,
    calls_to_skip: u64,
    pub ending: Ending,
    was_hit: Cell<bool>,
}

impl FaultCase {
    pub fn begin(&self, disk: &SimFiles) {
        assert_eq!(disk.faults_hit(), 0, "the sweep must be the only source of faults");
        match self.fault {
            Fault::Once(op, errno) => disk.inject_fault(op, self.calls_to_skip, errno),
            Fault::Lasting(op, errno) => disk.inject_lasting_fault(op, self.calls_to_skip, errno),
            Fault::PowerCut => disk.lose_power_after(self.calls_to_skip),
        }
    }

    pub fn end(&self, disk: &SimFiles) {
        self.was_hit.set(disk.faults_hit() > 0 || !disk.has_power());
        disk.clear_faults();
    }

    /// Whether the operation has made enough calls to meet the fault.
    pub fn was_hit(&self) -> bool {
        self.was_hit.get()
    }

    /// Whether the fault is one lack of memory or space, after which the disk is sound.
    pub fn is_brief_shortage(&self) -> bool {
        matches!(self.fault, Fault::Once(_, ENOMEM | ENOSPC))
    }

    /// Ends the process, and makes the disk ready for the next.
    pub fn restart(&self, disk: &SimFiles) {
        match self.ending {
            Ending::Kill => disk.kill(),
            Ending::Continuation | Ending::PowerLoss => disk.crash(self.calls_to_skip),
        }
    }
}

/// Runs `test` for each fault, call and ending, or for a [sample](seeds::stride) of the calls.
pub fn sweep_faults(test: impl Fn(&FaultCase)) {
    let endings = [Ending::Continuation, Ending::Kill, Ending::PowerLoss];
    let kinds = FAULTS.into_iter().flat_map(|fault| endings.map(|ending| (fault, ending)));
    let kinds = kinds.filter(|kind| *kind != (Fault::PowerCut, Ending::Continuation));
    sweep(kinds, seeds::stride(), test);
}

/// Runs `test` with a shortage that begins at each call of class `op`, and lasts until
/// [`FaultCase::end`]. The process goes on.
pub fn sweep_shortage(op: FileOp, errno: i32, test: impl Fn(&FaultCase)) {
    sweep([(Fault::Lasting(op, errno), Ending::Continuation)].into_iter(), 1, test);
}

fn sweep(kinds: impl Iterator<Item = (Fault, Ending)>, stride: u32, test: impl Fn(&FaultCase)) {
    let mut hit_count = 0;
    // Each kind begins at another call, so that a sample still reaches all calls.
    for ((fault, ending), first_call) in kinds.zip((0..u64::from(stride)).cycle()) {
        for calls_to_skip in (first_call..).step_by(stride as usize) {
            let case = FaultCase { fault, calls_to_skip, ending, was_hit: Cell::new(false) };
            let result = catch_unwind(AssertUnwindSafe(|| test(&case)));
            assert!(result.is_ok(), "{case:?} failed, see above");
            if !case.was_hit() {
                break;
            }
            hit_count += 1;
        }
    }
    assert!(hit_count > 0, "the operation has made no file call");
}
