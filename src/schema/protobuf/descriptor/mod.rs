//! A file as a `FileDescriptorProto`.
//!
//! # Files
//! - `reader.rs`, `writer.rs`: the two directions.
//! - `options.rs`: the options that pass, in both directions.
//! - `tags.rs`: the numbers of the descriptor's fields.

mod options;
mod reader;
mod tags;
mod writer;

pub use reader::read;
pub use writer::write;
