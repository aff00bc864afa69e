//! Why a part of one schema does not read a part of another, and the messages that say so.
//!
//! A pair of parts is compared once, however many paths lead to it. So its faults know only the last
//! step of their path, and whole paths are put together at the end.

use std::collections::{HashMap, HashSet};

use crate::limits::{ENTRY_STEPS, excerpt};

const MESSAGES_MAX: usize = 100;
const PATH_BYTES_MAX: usize = 2000;

/// Indexes into the parts of the two schemas.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Pair {
    pub reader: usize,
    pub writer: usize,
}

enum Cause {
    Rule { error_type: String, description: String },
    Part(Pair),
}

/// The faults of one pair, each with the path from there.
#[derive(Default)]
pub struct Faults(Vec<(String, Cause)>);

impl Faults {
    /// `description` continues the words "the reader's schema".
    pub fn add(&mut self, path: &[&str], error_type: &str, description: &str) {
        let (error_type, description) = (error_type.to_owned(), description.to_owned());
        self.push(path, Cause::Rule { error_type, description });
    }

    /// Blames another pair, which has faults of its own.
    pub fn add_part(&mut self, path: &[&str], part: Pair) {
        self.push(path, Cause::Part(part));
    }

    fn push(&mut self, path: &[&str], cause: Cause) {
        if self.0.len() < MESSAGES_MAX {
            let steps = path.iter().flat_map(|step| ["/".to_owned(), excerpt(step)]);
            self.0.push((steps.collect(), cause));
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The price of remembering the pair.
    pub fn steps(&self) -> usize {
        ENTRY_STEPS * (1 + self.0.len())
    }
}

pub fn messages(faults: &HashMap<Pair, Faults>, root: Pair) -> Vec<String> {
    let (mut messages, mut seen, mut path) = (Vec::new(), HashSet::new(), String::new());
    let root = (String::new(), Cause::Part(root));
    let mut pending = vec![(0, &root)];
    while messages.len() < MESSAGES_MAX
        && let Some((parent_length, (step, cause))) = pending.pop()
    {
        path.truncate(parent_length);
        if path.len() < PATH_BYTES_MAX {
            path.push_str(step);
        }
        match cause {
            Cause::Rule { error_type, description } => messages.push(format!(
                "{{errorType:'{error_type}', description:'At #/{}, the reader's schema {description}'}}",
                path.get(1..).unwrap_or_default()
            )),
            Cause::Part(pair) => {
                let parts = faults.get(pair).filter(|_| seen.insert(*pair));
                let parts = parts.into_iter().flat_map(|faults| faults.0.iter().rev());
                pending.extend(parts.map(|fault| (path.len(), fault)));
            }
        }
    }
    messages
}
