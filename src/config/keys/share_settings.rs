//! The settings by which the leader of a partition delivers its records to one share group.

use super::broker::GroupKeys;
use super::duration;
use super::group_settings::{GroupType, OwnSettings};
use crate::ConfigMap;

/// Where a share group begins in a partition that it has not read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShareOffsetReset {
    Earliest,
    Latest,
    ByDuration { age_ms: i64 },
}

/// A share group's own values, within the broker's bounds, or else the broker's.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareSettings {
    pub record_lock_duration_ms: i32,
    pub delivery_count_limit: i32,
    pub partition_max_record_locks: i32,
    pub offset_reset: ShareOffsetReset,
    pub is_read_committed: bool,
    pub allows_renewal: bool,
    pub dead_letter_topic: Option<String>,
    /// Whether a dead letter has the key, the value and the headers of its record.
    pub copies_dead_letters: bool,
}

impl ShareSettings {
    /// Applies a group's `overrides` from the metadata image, if any, to the broker's defaults.
    pub fn resolve(overrides: Option<&ConfigMap>, keys: &GroupKeys) -> Self {
        #[rustfmt::skip]
        let [duration, count, locks] = [
            [keys.share_record_lock_duration_ms, keys.share_min_record_lock_duration_ms, keys.share_max_record_lock_duration_ms],
            [keys.share_delivery_count_limit, keys.share_min_delivery_count_limit, keys.share_max_delivery_count_limit],
            [keys.share_partition_max_record_locks, keys.share_min_partition_max_record_locks, keys.share_max_partition_max_record_locks],
        ];
        let own = OwnSettings(GroupType::Share, overrides);
        let text = |name: &str| overrides.and_then(|it| it.get(name)).map_or("", |it| it.trim());
        let is = |name: &str, value: &str| text(name).eq_ignore_ascii_case(value);
        let topic = text("errors.deadletterqueue.topic.name");
        Self {
            record_lock_duration_ms: own.bounded("record.lock.duration.ms", duration),
            delivery_count_limit: own.bounded("delivery.count.limit", count),
            partition_max_record_locks: own.bounded("partition.max.record.locks", locks),
            offset_reset: parse_offset_reset(text("share.auto.offset.reset")),
            is_read_committed: is("share.isolation.level", "read_committed"),
            allows_renewal: !is("share.renew.acknowledge.enable", "false"),
            dead_letter_topic: (!topic.is_empty()).then(|| topic.to_owned()),
            copies_dead_letters: is("errors.deadletterqueue.copy.record.enable", "true"),
        }
    }
}

fn parse_offset_reset(text: &str) -> ShareOffsetReset {
    match text.strip_prefix("by_duration:").and_then(duration::parse) {
        Some(age) => {
            ShareOffsetReset::ByDuration { age_ms: age.as_millis().try_into().unwrap_or(i64::MAX) }
        }
        None if text == "earliest" => ShareOffsetReset::Earliest,
        None => ShareOffsetReset::Latest,
    }
}
