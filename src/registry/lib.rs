//! The schema registry: Confluent's REST API on the records of `_schemas` (docs/reference/registry.md, D38).
//!
//! A route is a pure function from the state and a request to a response and the records to write.
//! It runs on a copy of the state, and its records are appended only if the state has not moved.
//!
//! # Files
//! - `request.rs`: a request's route and parameters. `error.rs`: the errors with their codes.
//! - `api/`: the routes. `client/`: what their callers share. `imports.rs`: the walk through references.
//! - `subject.rs`, `content.rs`, `config.rs`: names and contexts; a schema's identity; configs and modes.
//! - `record.rs`: the records. `state.rs`: what they add up to. `size.rs`: its memory.
//! - `repairs.rs`: the records that make it outlast compaction.
//! - `machine.rs`: the state as a machine. `store.rs`: that on its partition's leader. `fuzz.rs`, `tests/`.
//!
//! # Invariants
//! - An id names one schema of its context, and is not given out again after a deletion.
//! - Replay parses no schema and applies no rule, because compaction leaves any part of a history.
//!
//! HTTP, logins, the way to the leader and the meaning of schemas do not belong here.

mod api;
mod client;
mod config;
mod content;
mod error;
#[cfg(feature = "testing")]
pub mod fuzz;
mod imports;
mod machine;
mod record;
mod repairs;
mod request;
mod size;
mod state;
mod store;
mod subject;
#[cfg(test)]
mod tests;

pub use api::{Limits, RouteKind};
pub use client::definition::{Definition, referenced_subject, subject_route};
pub use client::framing::{SchemaId, Side, message_path_bytes};
pub use error::{ApiError, Code};
pub use request::{RegistryRequest, RegistryResponse};
pub use store::{Evaluator, Store};
pub use subject::context_of;
