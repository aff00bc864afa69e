//! The bounds on the work that an Avro or JSON schema may cause.

use crate::{Result, SchemaError, TEXT_BYTES_MAX};

/// The deepest nesting of JSON, and the longest chain of types that is followed by recursion.
pub const DEPTH_MAX: usize = 500;
const STEPS_MAX: usize = 20_000_000;
/// The price of a value that stays in memory, so that steps bound memory too.
pub const ENTRY_STEPS: usize = 32;

/// The steps that one operation has taken.
#[derive(Default)]
pub struct Budget(usize);

impl Budget {
    pub fn spend(&mut self, steps: usize) -> Result<()> {
        self.0 = self.0.saturating_add(steps);
        if self.0 > STEPS_MAX {
            return Err(SchemaError::new(format!("too complex: the limit is {STEPS_MAX} steps")));
        }
        Ok(())
    }

    /// Pays for hashing or copying a text.
    pub fn spend_on(&mut self, text: &str) -> Result<()> {
        self.spend(2 + text.len() / 8)
    }
}

/// The level below `depth`.
pub fn deeper(depth: usize) -> Result<usize> {
    if depth >= DEPTH_MAX {
        return Err(SchemaError::new(format!(
            "nested too deeply: the limit is {DEPTH_MAX} levels"
        )));
    }
    Ok(depth + 1)
}

pub fn check_output(bytes: usize) -> Result<()> {
    if bytes > TEXT_BYTES_MAX {
        return Err(SchemaError::new(format!(
            "too long to print: the limit is {TEXT_BYTES_MAX} bytes"
        )));
    }
    Ok(())
}

/// As much of a text as a message should quote.
pub fn excerpt(text: &str) -> String {
    match text.char_indices().nth(200) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
