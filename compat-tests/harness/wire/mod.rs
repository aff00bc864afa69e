//! A Kafka protocol client driven by Kafka's own JSON schemas, so that it shares no code with
//! Ottla.
//!
//! `schema` loads the schemas, `codec` and `decode` convert between JSON and bytes, `batch` builds
//! record batches and `connection` sends requests. Expectations about responses do not belong here.

pub mod batch;
pub mod codec;
pub mod connection;
pub mod decode;
pub mod schema;
