//! The highest id of each context of the schema registry, which outlives `_schemas` here (D38).
//!
//! It is stored as a config of the type BROKER_LOGGER, with the context as the resource's name. Log
//! levels are no metadata, so no client can reach such a record, and every release keeps it unread.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::{ConfigResource, ConfigResourceType, Image, SCHEMAS_TOPIC};
use ottla_base::common::IntoBTree;
use ottla_protocol::records::metadata::ConfigRecord;

const KIND: ConfigResourceType = ConfigResourceType::BrokerLogger;
pub const HIGHEST_SCHEMA_ID_KEY: &str = "ottla.highest.schema.id";
/// After a loss, this many ids are skipped. Clients may have cached some that were lost.
pub const SCHEMA_ID_GAP: i32 = 1_000;
/// Entries are never removed, so only this many contexts get one of their own.
const CONTEXTS_MAX: usize = 1000;
/// The entry that all further contexts share. Their ids have gaps.
const OTHER_CONTEXTS: &str = "*";

impl Image {
    /// Returns 0 if the context has had no schema.
    pub fn highest_schema_id(&self, context: &str) -> i32 {
        self.saved_schema_id(context).or_else(|| self.saved_schema_id(OTHER_CONTEXTS)).unwrap_or(0)
    }

    fn saved_schema_id(&self, entry: &str) -> Option<i32> {
        let configs = self.configs(&ConfigResource { kind: KIND, name: entry.into() })?;
        configs.get(HIGHEST_SCHEMA_ID_KEY)?.parse().ok()
    }

    /// The highest id of each context that has had a schema.
    pub fn highest_schema_ids(&self) -> impl Iterator<Item = (Arc<str>, i32)> {
        self.configs_of(KIND).map(|(it, _)| (it.name.clone(), self.highest_schema_id(&it.name)))
    }

    /// The topic of the registry, if one has ever had a schema in this cluster.
    pub fn schemas_topic(&self) -> Option<&'static str> {
        self.configs_of(KIND).next().map(|_| SCHEMAS_TOPIC)
    }

    /// The records that make a [`SCHEMA_ID_GAP`] in every context, also in those that are unknown.
    pub fn schema_id_gap_records(&self) -> Vec<ConfigRecord> {
        let mut ids = self.highest_schema_ids().into_btree_map();
        ids.entry(OTHER_CONTEXTS.into()).or_default();
        let skip = |(entry, id): (_, i32)| {
            highest_schema_id_record(entry, id.saturating_add(SCHEMA_ID_GAP))
        };
        ids.into_iter().map(skip).collect()
    }

    /// The records after which no context has a lower id than in `ids`.
    pub fn schema_id_records(&self, ids: &BTreeMap<Arc<str>, i32>) -> Vec<ConfigRecord> {
        let has_room = LazyCell::new(|| self.configs_of(KIND).nth(CONTEXTS_MAX - 1).is_none());
        let mut entries = BTreeMap::<&str, i32>::new();
        for (context, id) in ids.iter().filter(|(it, id)| **id > self.highest_schema_id(it)) {
            let has_own = self.saved_schema_id(context).is_some() || *has_room;
            let highest =
                entries.entry(if has_own { context } else { OTHER_CONTEXTS }).or_default();
            *highest = (*highest).max(*id);
        }
        entries.into_iter().map(|(name, id)| highest_schema_id_record(name.into(), id)).collect()
    }
}

fn highest_schema_id_record(context: Arc<str>, id: i32) -> ConfigRecord {
    ConfigRecord {
        resource_type: KIND as i8,
        resource_name: context,
        name: HIGHEST_SCHEMA_ID_KEY.into(),
        value: Some(id.to_string().into()),
        ..Default::default()
    }
}
