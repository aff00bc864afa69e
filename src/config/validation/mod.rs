//! The rules that no single row of a table can express. `rules`, `roles`, `listeners` and
//! `security_rules` hold for every configuration. `dynamic` and `changes` say what may change at
//! run time.

pub(crate) mod changes;
pub(crate) mod dynamic;
pub(crate) mod listeners;
pub(crate) mod roles;
pub(crate) mod rules;
pub(crate) mod security_rules;
