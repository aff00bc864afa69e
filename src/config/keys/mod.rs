//! The tables in which each key is declared once, with its type, default, bounds and documentation.
//!
//! - `broker/`, `topic` and `group` declare the keys that have an effect. `known/` declares the
//!   remaining broker keys, grouped by why they have none.
//! - `table` has the macros, `key` and `duration` parse values, and `value` converts them to field
//!   types.
//! - `reference` generates the reference in `docs/settings.md`.

pub(crate) mod broker;
pub(crate) mod duration;
pub(crate) mod group;
pub(crate) mod key;
pub(crate) mod known;
#[cfg(test)]
mod reference;
pub(crate) mod table;
pub mod topic;
pub(crate) mod value;
