//! The settings that only a streams group has.

use super::broker::GroupKeys;
use super::group_settings::{GroupType, OwnSettings};
use crate::ConfigMap;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamsSettings {
    pub initial_rebalance_delay_ms: i32,
    pub standby_replicas: i32,
    pub task_offset_interval_ms: i32,
    pub acceptable_recovery_lag: i64,
    /// The client tags that every member is expected to have.
    pub rack_tags: Vec<String>,
}

impl StreamsSettings {
    /// Applies a group's `overrides` from the metadata image, if any, to the broker's defaults.
    pub fn resolve(overrides: Option<&ConfigMap>, keys: &GroupKeys) -> Self {
        let own = OwnSettings(GroupType::Streams, overrides);
        let delay = [keys.streams_initial_rebalance_delay_ms, 0, i32::MAX];
        let standbys = [keys.streams_num_standby_replicas, 0, keys.streams_max_standby_replicas];
        let interval_ms_min = keys.streams_min_task_offset_interval_ms;
        let interval = [keys.streams_task_offset_interval_ms, interval_ms_min, i32::MAX];
        let lag = own.get("acceptable.recovery.lag");
        let tags = own.get("rack.aware.assignment.tags").map(|text: String| {
            text.split_terminator(',').map(|tag| tag.trim().to_owned()).collect()
        });
        Self {
            initial_rebalance_delay_ms: own.bounded("initial.rebalance.delay.ms", delay),
            standby_replicas: own.bounded("num.standby.replicas", standbys),
            task_offset_interval_ms: own.bounded("task.offset.interval.ms", interval),
            acceptable_recovery_lag: lag.unwrap_or(keys.streams_acceptable_recovery_lag),
            rack_tags: tags.unwrap_or_else(|| keys.streams_rack_aware_assignment_tags.clone()),
        }
    }
}
