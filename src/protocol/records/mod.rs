//! Stored records: what the metadata log and `__consumer_offsets` hold, in Kafka's own formats.

pub mod consumer_group;
pub mod consumer_protocol;
pub mod control;
pub mod group;
#[cfg(feature = "tools")]
pub mod json;
#[cfg(test)]
mod kafka_tests;
pub mod metadata;
pub mod txn;

use super::schema::{HasMessageSchema, MessageSchema};

/// The schemas of one type of a coordinator's records.
pub struct RecordSchemas {
    pub key: MessageSchema,
    pub value: MessageSchema,
}

impl RecordSchemas {
    fn new<Key: HasMessageSchema, Value: HasMessageSchema>() -> Self {
        Self { key: Key::MESSAGE, value: Value::MESSAGE }
    }
}
