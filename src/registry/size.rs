//! Estimates of the memory that the state's parts take, with the allocator's and the trees' share.

use serde_json::Value as Json;

use crate::config::ConfigMembers;

/// An entry in one of the state's maps, with its places in the index, but without its texts.
pub const ENTRY_BYTES: usize = 1000;
/// A text in a list or a map, besides its characters.
pub const TEXT_BYTES: usize = 80;
/// The first node of a map has room for eleven entries.
pub const MAP_BYTES: usize = 700;

pub fn json_bytes(json: &Json) -> usize {
    TEXT_BYTES
        + match json {
            Json::String(text) => text.len(),
            Json::Array(items) => TEXT_BYTES + items.iter().map(json_bytes).sum::<usize>(),
            Json::Object(members) => members_bytes(members),
            Json::Null | Json::Bool(_) | Json::Number(_) => 0,
        }
}

pub fn members_bytes(members: &ConfigMembers) -> usize {
    let sizes = members.iter().map(|(name, value)| TEXT_BYTES + name.len() + json_bytes(value));
    MAP_BYTES + sizes.sum::<usize>()
}
