//! Compares two texts line by line.

use std::time::Duration;

use similar::DiffOp;
use similar::algorithms::{Capture, Compact, Replace, myers};

use ottla_base::env::real_deadline_in;

/// After this long, a difference is no longer the shortest one.
const TIME_MAX: Duration = Duration::from_millis(200);
/// What comparing takes for each line of either text.
pub const DIFF_LINE_BYTES: usize = 128;

/// The library's shorter calls choose the algorithm at run time, and so link all of them: 800 KB.
pub fn diff_lines(old: &[&str], new: &[&str]) -> Vec<DiffOp> {
    let deadline = Some(real_deadline_in(TIME_MAX));
    let mut steps = Compact::new(Replace::new(Capture::new()), old, new);
    let Ok(()) = myers::diff_deadline(&mut steps, old, 0..old.len(), new, 0..new.len(), deadline);
    steps.into_inner().into_inner().into_ops()
}
