//! Confluent's console tools for Avro, Protobuf and JSON Schema, which are Kafka's with another
//! line reader or formatter.
//!
//! `encoder` makes records of JSON, and `decoder` JSON of records. Both get their schemas from
//! `definition`.

mod decoder;
mod definition;
mod encoder;
#[cfg(test)]
mod tests;

use ottla_schema::SchemaType;

use crate::options::Options;
pub use decoder::RecordDecoder;
pub use encoder::RecordEncoder;
pub use ottla_registry::Side;

const TYPES: [SchemaType; 3] = [SchemaType::Avro, SchemaType::Json, SchemaType::Protobuf];

/// `role` is `Reader` or `Formatter`.
pub fn class_name(schema_type: SchemaType, role: &str) -> String {
    let name = match schema_type {
        SchemaType::Avro => "Avro",
        SchemaType::Json => "json.JsonSchema",
        SchemaType::Protobuf => "protobuf.Protobuf",
    };
    format!("io.confluent.kafka.formatter.{name}Message{role}")
}

pub fn type_of_class(class: &str, role: &str) -> Option<SchemaType> {
    TYPES.into_iter().find(|it| class_name(*it, role) == class)
}

/// Whether `class` is one of Confluent's serializers or deserializers.
pub fn uses_registry(class: &str) -> bool {
    let names = ["KafkaAvro", "json.KafkaJsonSchema", "protobuf.KafkaProtobuf"];
    let name = class.strip_prefix("io.confluent.kafka.serializers.").unwrap_or_default();
    names.iter().any(|it| matches!(name.strip_prefix(it), Some("Serializer" | "Deserializer")))
}

/// Confluent's manuals use the old names of options, and notices about them would spoil the JSON
/// on stdout. `client` is `producer` or `consumer`, and `property` the new name of `--property`.
pub fn accept_old_names(options: &mut Options, client: &str, property: &'static str) {
    options.rename("property", property);
    options.rename(&format!("{client}-property"), "command-property");
    options.rename(&format!("{client}.config"), "command-config");
}
