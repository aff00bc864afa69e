//! The highest id of each context of the schema registry, which outlives `_schemas` here (D38).
//!
//! It is stored as a config of the type BROKER_LOGGER, with the context as the resource's name. Log
//! levels are no metadata, so no client can reach such a record, and every release keeps it unread.

use std::sync::Arc;

use crate::{ConfigResource, ConfigResourceType, Image};
use ottla_protocol::records::metadata::ConfigRecord;

const KIND: ConfigResourceType = ConfigResourceType::BrokerLogger;
pub const HIGHEST_SCHEMA_ID_KEY: &str = "ottla.highest.schema.id";

impl Image {
    /// Returns 0 if the context has had no schema.
    pub fn highest_schema_id(&self, context: &str) -> i32 {
        let configs = self.configs(&ConfigResource { kind: KIND, name: context.into() });
        configs.and_then(|it| it.get(HIGHEST_SCHEMA_ID_KEY)?.parse().ok()).unwrap_or(0)
    }
}

pub fn highest_schema_id_record(context: Arc<str>, id: i32) -> ConfigRecord {
    ConfigRecord {
        resource_type: KIND as i8,
        resource_name: context,
        name: HIGHEST_SCHEMA_ID_KEY.into(),
        value: Some(id.to_string().into()),
    }
}
