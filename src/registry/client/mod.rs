//! What the registry's clients share, which are the console and the tools. They send the requests.
//!
//! `framing.rs` has the place of a schema's id in a record, and `definition.rs` the schema that the
//! registry answers with.

pub(crate) mod definition;
pub(crate) mod framing;
