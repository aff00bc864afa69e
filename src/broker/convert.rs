//! Conversions between wire types and the types of the lower crates.

use std::sync::Arc;

use ottla_base::common::LeaderEpoch;
use ottla_metadata::{Endpoint, FeatureRange};
use ottla_protocol::StrBytes;
use ottla_protocol::messages::registration::{Feature, Listener};
pub use ottla_protocol::text::wire_str;

/// The value of an `authorized_operations` field that the client did not request (KIP-430).
pub const AUTHORIZED_OPERATIONS_OMITTED: i32 = i32::MIN;
/// The operations that apply to each resource type, with bit n set for ACL operation n. Handlers
/// report all of them, and authorization clears those that the client is denied.
pub const TOPIC_OPERATIONS: i32 = 0x0df8;
pub const GROUP_OPERATIONS: i32 = 0x0d48;
pub const CLUSTER_OPERATIONS: i32 = 0x1fa0;

pub fn arc_str(text: &str) -> Arc<str> {
    Arc::from(text)
}

pub fn optional_arc_str(text: Option<&StrBytes>) -> Option<Arc<str>> {
    text.map(|text| Arc::from(&**text))
}

pub fn optional_wire_str(text: Option<&Arc<str>>) -> Option<StrBytes> {
    text.map(|text| wire_str(text))
}

/// The leader epoch that a client sent. Only -1 means unknown; a lower value is just stale. Fetch
/// differs: it treats every negative epoch as unknown.
pub fn current_epoch(wire_epoch: i32) -> Option<LeaderEpoch> {
    Some(LeaderEpoch(wire_epoch)).filter(|epoch| *epoch != LeaderEpoch::NONE)
}

/// The value of an `authorized_operations` field, given `all` operations of the resource type.
pub fn authorized_operations(is_requested: bool, all: i32) -> i32 {
    if is_requested { all } else { AUTHORIZED_OPERATIONS_OMITTED }
}

pub fn to_endpoint(listener: &Listener) -> Endpoint {
    Endpoint {
        name: arc_str(&listener.name),
        host: arc_str(&listener.host),
        port: listener.port,
        security_protocol: listener.security_protocol,
    }
}

pub fn to_feature_range(feature: &Feature) -> FeatureRange {
    FeatureRange {
        name: arc_str(&feature.name),
        min: feature.min_supported_version,
        max: feature.max_supported_version,
    }
}
