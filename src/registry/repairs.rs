//! The records that keep compaction from changing what other writers' records have come to mean.

use std::sync::Arc;

use crate::api::Limits;
use crate::record::{Key, RegistryRecord, Value};
use crate::state::{Deleted, State};
use crate::subject::context_of;
use ottla_base::common::IntoBTree;

/// What must be written ahead of `planned`.
pub fn repairs(state: &State, limits: &Limits, planned: &[RegistryRecord]) -> Vec<RegistryRecord> {
    let mut contexts = state.unrecorded_contexts.clone();
    // A backup has only the topic.
    if (limits.saved_highest_id)("") > state.highest_id("") {
        contexts.insert(Arc::default());
    }
    let mut records = Vec::new();
    for context in contexts {
        let id = limits.highest_id(state, &context);
        records.push(RegistryRecord::new(Key::HighestId(context), Value::Number(id)));
    }
    // A skipped record would replace the version with its key, and would take its id once the
    // owner's record has moved behind it.
    let changed = planned
        .iter()
        .filter_map(|it| if let Key::Schema(key) = &it.key { Some(key) } else { None });
    let moved =
        changed.chain(state.skipped.keys()).filter_map(|key| state.version(key, Deleted::Include));
    let moved_ids = moved.map(|it| (it.context(), it.id)).into_btree_set();
    for (skipped, id) in &state.skipped {
        let key = Key::Schema(skipped.clone());
        match state.version(skipped, Deleted::Include) {
            Some(own) => records.push(RegistryRecord::new(key, own.to_value(own.is_deleted))),
            None if moved_ids.contains(&(context_of(&skipped.subject), *id)) => {
                records.extend(state.tombstones_of(&key));
            }
            None => {}
        }
    }
    records
}
