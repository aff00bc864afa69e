//! What a schema or a record may cost.

use std::cell::Cell;

use super::{Result, invalid};

/// For blocks and the values of options together. protoc allows 31 levels of messages.
pub const DEPTH_MAX: usize = 64;
/// As in Protobuf's own libraries.
pub const RECORD_DEPTH_MAX: usize = 100;

/// An amount that runs out.
pub struct Budget {
    spent: Cell<usize>,
    limit: usize,
    unit: &'static str,
}

impl Budget {
    /// Bounds the memory for a schema and its imports.
    pub fn elements() -> Self {
        Self::new(250_000, "declarations and option values in a schema and its references")
    }

    /// Bounds the time and memory of one operation. A step is about one byte of a full name, since
    /// a short text can imply many long names.
    pub fn steps() -> Self {
        Self::new(128_000_000, "steps for one operation")
    }

    /// Bounds the memory for a descriptor.
    pub fn values() -> Self {
        Self::new(1_000_000, "values in a message")
    }

    fn new(limit: usize, unit: &'static str) -> Self {
        Self { spent: Cell::new(0), limit, unit }
    }

    pub fn spent(&self) -> usize {
        self.spent.get()
    }

    pub fn spend(&self, amount: usize) -> Result<()> {
        self.spent.set(self.spent.get().saturating_add(amount));
        if self.spent.get() > self.limit {
            return Err(invalid(format!("the limit is {} {}", self.limit, self.unit)));
        }
        Ok(())
    }
}

pub fn deeper(depth: usize, limit: usize) -> Result<usize> {
    if depth >= limit {
        return Err(invalid(format!("the limit is {limit} levels of nesting")));
    }
    Ok(depth + 1)
}
