//! The tables in which each key is declared once, with its type, default, bounds and documentation.
//!
//! - `broker/`, `topic` and `group` declare the keys that have an effect. `known/` declares the
//!   remaining broker keys, grouped by why they have none. `group_settings` resolves a group's values.
//! - `subscription` declares the keys of a subscription to clients' metrics, and `dialect` those
//!   in which Kafka 3 differs.
//! - `tiering` has the rules of a topic's remote storage, and `moment` names a state of the bucket.
//! - `table` has the macros, `key` and `duration` parse values, and `value` converts them to field
//!   types.
//! - `reference` generates the reference in `docs/reference/settings.md`.

pub(crate) mod broker;
pub(crate) mod dialect;
pub(crate) mod duration;
pub(crate) mod group;
pub(crate) mod group_settings;
pub(crate) mod key;
pub(crate) mod known;
pub(crate) mod moment;
#[cfg(test)]
mod reference;
pub(crate) mod share_settings;
pub(crate) mod streams_settings;
pub(crate) mod subscription;
pub(crate) mod table;
pub(crate) mod tiering;
pub mod topic;
pub(crate) mod value;
