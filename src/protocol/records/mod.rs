//! The records of the metadata log and the internal topics. Kafka and its tools read the same
//! bytes, so the formats must match Kafka's exactly.
//!
//! - [`metadata`], [`control`]: the metadata log and its snapshots.
//! - [`group`], [`consumer_group`], [`share_group`], [`streams_group`]: the `__consumer_offsets` topic.
//! - [`share_state`]: the `__share_group_state` topic.
//! - [`consumer_protocol`]: the subscriptions and assignments embedded in classic groups.
//! - [`txn`]: the `__transaction_state` topic.
//! - `json`: the JSON form that the tools print. `table`: the macro that declares record types.
//!
//! The effect of a record on any state does not belong here; see `metadata` and `coordinator`.

pub mod consumer_group;
pub mod consumer_protocol;
pub mod control;
pub mod group;
pub mod json;
#[cfg(test)]
mod kafka_tests;
pub mod metadata;
pub mod share_group;
pub mod share_state;
pub mod streams_group;
mod table;
pub mod txn;

use super::schema::{HasMessageSchema, MessageSchema};

/// The key and value schemas of one coordinator record type.
pub struct RecordSchemas {
    pub key: MessageSchema,
    pub value: MessageSchema,
}

impl RecordSchemas {
    fn new<Key: HasMessageSchema, Value: HasMessageSchema>() -> Self {
        Self { key: Key::MESSAGE, value: Value::MESSAGE }
    }
}
