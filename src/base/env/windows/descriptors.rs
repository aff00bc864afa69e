//! Windows has no limit on a process's handles that a node could reach.

/// The budgets of connections and segments need some number to divide.
const LIMIT: u64 = 1 << 16;

pub fn raise_limit() -> u64 {
    LIMIT
}

pub fn limit() -> u64 {
    LIMIT
}

pub fn grow_table() {}
