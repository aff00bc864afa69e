//! ShareFetch and ShareAcknowledge, which the leaders of partitions serve.
//!
//! - `serving.rs` takes both through their steps, which share a session and the acknowledgements.
//! - `responses.rs` builds the responses, with Kafka's error codes.
//! - `host.rs` gives the share partitions their settings, and writes their dead letters.

mod host;
mod responses;
mod serving;

pub(crate) use serving::{forgotten_partitions, session_key};
