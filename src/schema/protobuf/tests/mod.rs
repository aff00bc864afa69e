//! Tests of Protobuf schemas.
//!
//! # Files
//! - `recorded.rs`: the answers of Confluent's registry.
//! - `texts.rs`, `descriptors.rs`, `changes.rs`, `records.rs`, `editions.rs`: what those leave out.
//! - `limits.rs`: inputs that are large, deep or costly.

mod changes;
mod descriptors;
mod editions;
mod limits;
mod recorded;
mod records;
mod texts;

use crate::{Import, Origin, Policy, Result, Schema, SchemaType::Protobuf};

fn parse(text: &str, imports: &[[&str; 2]]) -> Result<Schema> {
    let imports =
        imports.iter().map(|&[name, text]| Import { name: name.into(), text: text.into() });
    Schema::parse(Protobuf, text, &imports.collect::<Vec<_>>(), Origin::New)
}

fn schema(text: &str) -> Schema {
    parse(text, &[]).unwrap()
}

fn proto3(text: &str) -> Schema {
    schema(&format!("syntax = 'proto3'; {text}"))
}

fn faults(reader: &Schema, writer: &Schema) -> Result<Vec<String>> {
    reader.incompatibilities(writer, Policy::Strict)
}

fn serialized(schema: &Schema) -> String {
    schema.formatted_text("serialized").unwrap().unwrap()
}

/// For tests that are not about the layout.
fn one_line(text: Result<String>) -> String {
    text.unwrap().split_whitespace().collect::<Vec<_>>().join(" ")
}

#[track_caller]
fn assert_refused<T>(result: Result<T>, reason: &str) {
    let error = result.err().expect(reason).to_string();
    assert!(error.contains(reason), "{error}");
}
