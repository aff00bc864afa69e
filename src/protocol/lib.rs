//! Kafka's wire protocol and record formats: what the bytes mean in each version, and which input
//! is rejected before it is decoded.
//!
//! A request frame passes through [`header`], then through the [`guard`], which validates the body
//! without allocating and estimates the memory needed to decode it, and then through its decoder in
//! [`messages`].
//!
//! - [`api`], [`error`]: the tables of API keys and error codes.
//! - [`feature_levels`], [`releases`]: Kafka's features, and what its older releases offer.
//! - [`removed_versions`]: rewrites the messages of the versions that Kafka 4 has removed.
//! - [`schema`]: the schema table, which describes every message as data. It is declared with the
//!   macros of `dsl.rs` in `messages/`, `schemas/` and `records/`.
//! - `codec.rs`, [`text`]: the encoding of primitive types, and the handling of invalid UTF-8.
//! - [`wire`]: the request and response traits, codec errors and output buffers.
//! - [`peer`]: encoding requests and decoding responses, for calls to other nodes.
//! - [`fetch_session`]: a follower's or a mirror's side of a fetch session.
//! - [`error_codes`]: finds the error codes in a response, for metrics.
//! - [`batch`]: record batches.
//! - [`records`]: the records of the metadata log and the internal topics.
//!
//! # Invariants
//!
//! - A body that the guard accepts decodes without error, within the memory that it was charged.
//! - Only [`messages`] decides whether a message uses Ottla's codec or that of the kafka-protocol
//!   library (decision D4). Both kinds have the same traits and `with_…` methods. The library's
//!   differ in that they wrap names and ids in newtypes, and cannot be written as struct literals.
//!
//! I/O, request handling and the mapping of errors to error codes do not belong here; see `net` and
//! `broker`.

pub mod api;
pub mod batch;
mod codec;
#[cfg(test)]
mod codec_tests;
mod dsl;
pub mod error;
pub mod error_codes;
pub mod feature_levels;
pub mod fetch_session;
#[cfg(any(test, feature = "testing"))]
pub mod fuzz;
pub mod guard;
#[cfg(test)]
mod guard_tests;
pub mod header;
pub mod messages;
pub mod peer;
pub mod records;
pub mod releases;
pub mod removed_versions;
#[cfg(test)]
mod sample;
pub mod schema;
#[cfg(any(test, feature = "testing"))]
mod schema_json;
mod schemas;
pub mod text;
pub mod wire;

pub use kafka_protocol::protocol::StrBytes;
