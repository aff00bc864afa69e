//! What a run has reached, and the one list of the product's known faults.
//!
//! A run has a thread to itself, so its counts are that thread's and outlast a failure.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use regex::Regex;

/// The faults that await their mend: a name, and a pattern for the first line of the failure. The
/// search counts and prints them. Keep each pattern so narrow that no other fault fits it.
pub const KNOWN_FAULTS: &[(&str, &str)] = &[];

#[derive(Default)]
pub struct Findings {
    pub branches: BTreeMap<&'static str, u64>,
    pub known_faults: BTreeSet<&'static str>,
}

thread_local! {
    static FINDINGS: RefCell<Findings> = RefCell::default();
}

pub fn count_branch(name: &'static str) {
    FINDINGS.with_borrow_mut(|it| *it.branches.entry(name).or_default() += 1);
}

/// Notes the known fault that `failure` shows. Returns `false` if there is none.
pub fn note_if_known(failure: &str) -> bool {
    static PATTERNS: LazyLock<Vec<Regex>> = LazyLock::new(|| {
        KNOWN_FAULTS.iter().map(|it| Regex::new(it.1).expect("a pattern")).collect()
    });
    let line = failure.lines().next().unwrap_or_default();
    let Some(index) = PATTERNS.iter().position(|it| it.is_match(line)) else { return false };
    tracing::info!("known fault: {failure}");
    let name = KNOWN_FAULTS[index].0;
    FINDINGS.with_borrow_mut(|it| it.known_faults.insert(name));
    true
}

/// Fails the run, unless the fault is known.
#[track_caller]
pub fn report(failure: String) {
    assert!(note_if_known(&failure), "{failure}");
}

/// The findings of this thread since the last call.
pub fn take() -> Findings {
    FINDINGS.take()
}
