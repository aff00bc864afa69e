//! The cluster's `min.insync.replicas`. Unless an operator has set it, the controller keeps it at what
//! the nodes' files say, or else at the default (D19).
//!
//! All nodes go by the stored value, because eligible leader replicas need them to agree.

use super::bootstrap::ELR_FEATURE;
use super::machine::ControllerContext;
use ottla_base::common::BrokerId;
use ottla_config::{BrokerConfig, ConfigEntry};
use ottla_metadata::{
    ConfigResourceType, DEFAULT_MIN_ISR, DEFAULT_REPLICATION_FACTOR, FeatureRange, Image,
    MIN_ISR_KEY, MinIsrOrigin, Release, StatedSetting, TopicImage,
};
use ottla_protocol::records::metadata::{ClearElrRecord, ConfigRecord, MetadataRecord};

/// A record that sets `min.insync.replicas` for the broker `name`, or for all if that is empty.
fn config_record(name: &str, value: Option<i32>, origin: MinIsrOrigin) -> MetadataRecord {
    MetadataRecord::from(ConfigRecord {
        resource_type: ConfigResourceType::Broker as i8,
        resource_name: name.into(),
        name: MIN_ISR_KEY.into(),
        value: value.map(|it| it.to_string().into()),
        origin: origin as i8,
    })
}

/// Stores a value that no operator has set. A 1 is derived anew each time, and so needs no origin.
pub(super) fn derived_record(value: i32, origin: MinIsrOrigin) -> MetadataRecord {
    config_record("", Some(value), if value == 1 { MinIsrOrigin::Unknown } else { origin })
}

pub(super) fn removal_record(broker: &str) -> MetadataRecord {
    config_record(broker, None, MinIsrOrigin::Unknown)
}

/// Another minimum may let the high watermark pass the eligible replicas, so they are forgotten. An
/// empty `topic` stands for all.
pub(super) fn clear_elr(image: &Image, topic: &str) -> Option<MetadataRecord> {
    let may_have_elr = image.has_replication() && image.feature_level(ELR_FEATURE) > 0;
    may_have_elr.then(|| ClearElrRecord { topic_name: topic.into() }.into())
}

/// The records that bring the stored value in line with the registrations in `image`.
pub(super) fn pending_records(image: &Image, cx: &ControllerContext<'_>) -> Vec<MetadataRecord> {
    let stored = image.stored_min_isr().unwrap_or(1);
    let is_changed = |(value, origin): &(i32, MinIsrOrigin)| {
        *value != stored || (stored > 1 && *origin != image.min_isr_origin())
    };
    let Some((value, origin)) = derive(image, cx).filter(is_changed) else { return Vec::new() };
    tracing::info!(value, ?origin, "changing the cluster's {MIN_ISR_KEY}");
    [derived_record(value, origin)].into_iter().chain(clear_elr(image, "")).collect()
}

/// A node that still runs 0.5.0, as far as its registration tells.
pub(super) fn find_old_node(image: &Image, cx: &ControllerContext<'_>) -> Option<BrokerId> {
    let nodes = features_of_nodes(image, cx);
    nodes.iter().find(|(_, it)| Release::stated_in(it).is_none()).map(|(id, _)| *id)
}

/// Returns `None` if the stored value must stay.
fn derive(image: &Image, cx: &ControllerContext<'_>) -> Option<(i32, MinIsrOrigin)> {
    if !image.is_min_isr_derived() {
        return None;
    }
    let has_default = image.min_isr_origin() == MinIsrOrigin::Default;
    let nodes = features_of_nodes(image, cx);
    // 0.5.0 states nothing of its file, and would apply the default to every partition.
    if let Some(id) = find_old_node(image, cx) {
        tracing::info!(
            node = id.0,
            "the default {MIN_ISR_KEY} and that of the files wait until this node is upgraded or unregistered"
        );
        return has_default.then_some((1, MinIsrOrigin::Unknown));
    }
    let stated = nodes.iter().filter_map(|(_, features)| StatedSetting::MinIsr.value_in(features));
    if let Some(value) = stated.max().or_else(|| image.is_throwaway().then_some(1)) {
        return Some((value, MinIsrOrigin::Files));
    }
    // Without eligible leader replicas, a single broker may have a value of its own.
    let mut brokers = image.configs_of(ConfigResourceType::Broker);
    let has_override =
        brokers.any(|(it, set)| !it.name.is_empty() && set.contains_key(MIN_ISR_KEY));
    // A smaller cluster shows Kafka's value, which is the one that its partitions have.
    let lasting_count = image.brokers().filter(|it| !it.is_throwaway()).count();
    let is_large = has_default || lasting_count >= DEFAULT_REPLICATION_FACTOR as usize;
    Some((if is_large && !has_override { DEFAULT_MIN_ISR } else { 1 }, MinIsrOrigin::Default))
}

/// This node's own registration may be missing, or that of its last run.
fn features_of_nodes<'a>(
    image: &'a Image,
    cx: &'a ControllerContext<'_>,
) -> Vec<(BrokerId, &'a [FeatureRange])> {
    let brokers = image.brokers().map(|it| (it.id, &it.features[..]));
    let nodes = brokers.chain(image.controllers().map(|it| (it.id, &it.features[..])));
    let others = nodes.filter(|(id, _)| *id != cx.inputs.node_id);
    others.chain([(cx.inputs.node_id, &cx.inputs.features[..])]).collect()
}

/// Describes the `keys` of `topic`, or all if there are none. Its first partition stands for all.
pub fn describe_topic_configs(
    config: &BrokerConfig,
    image: &Image,
    topic: &TopicImage,
    keys: &[&str],
) -> Vec<ConfigEntry> {
    let overrides = image.topic_configs(&topic.name).cloned().unwrap_or_default();
    let mut entries = config.describe_topic(&overrides, keys);
    let is_exempt = topic.partition(0).is_some_and(|it| !it.takes_default_min_isr());
    if !image.has_default_min_isr(&topic.name) {
        return entries;
    }
    if is_exempt {
        ConfigEntry::show_default(&mut entries, MIN_ISR_KEY, 1);
    } else if let Some(entry) = entries.iter_mut().find(|it| it.name == MIN_ISR_KEY)
        && let Some(default) = entry.synonyms.last_mut()
    {
        // By this, a tool tells the default from a 2 that somebody has set.
        default.value.clone_from(&entry.value);
    }
    entries
}
