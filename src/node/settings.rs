//! Translates the broker's configuration into the settings types of the lower crates.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

use super::{MemoryBudget, descriptors};
use ottla_base::common::{BrokerId, Quota, millis};
use ottla_base::env::Net;
use ottla_config::{BrokerConfig, ConfigMap};
use ottla_metadata::{ConfigResource, Image, MIN_ISR_KEY, MetadataDelta};
use ottla_net::{ConnectionLimit, ConnectionLimits, ConnectionSettings, ListenerInfo};
use ottla_replica::{DirectorySettings, HousekeepingIntervals};

/// A timeout that no connection will reach.
const NO_IDLE_TIMEOUT: Duration = Duration::from_secs(i32::MAX as u64);

/// A controller listener takes frames of this size whatever the limit for clients is, because a
/// message of the quorum may hold the largest batch of metadata.
const CONTROLLER_FRAME_BYTES_MIN: i32 = 10 << 20;

pub fn per_connection_limits(
    config: &BrokerConfig,
    budget: MemoryBudget,
    listener: &ListenerInfo,
) -> ConnectionSettings {
    let frame_bytes_min = if listener.is_controller { CONTROLLER_FRAME_BYTES_MIN } else { 0 };
    ConnectionSettings {
        frame_bytes_max: budget.frame_bytes(config).max(frame_bytes_min),
        sendfile_connections_max: budget.sendfile_connections(),
        crowded_threshold: budget.crowding_threshold(),
        decoded_bytes_max: budget.decoded_request_bytes(),
        serves_removed_versions: config.ottla.removed_api_versions,
        idle_timeout: match u64::try_from(config.network.connections_max_idle_ms) {
            Ok(idle_ms) => Duration::from_millis(idle_ms),
            Err(_) => NO_IDLE_TIMEOUT,
        },
    }
}

pub fn connection_limits(
    config: &BrokerConfig,
    net: &Net,
    budget: MemoryBudget,
) -> ConnectionLimits {
    let network = &config.network;
    let overrides = network.connection_overrides().unwrap_or_default();
    let resolved = overrides.into_iter().flat_map(|(host, max)| {
        let addresses = net.resolve(host.trim_matches(['[', ']']), 0).inspect_err(|error| {
            tracing::warn!(host, %error, "a host of max.connections.per.ip.overrides is unknown");
        });
        let addresses = addresses.into_iter().flatten();
        addresses.map(move |address| (address.ip(), max.max(0) as usize)).collect::<Vec<_>>()
    });
    let per_ip_overrides: HashMap<IpAddr, usize> = resolved.collect();
    let windows = config.quota.quota_window_num;
    let seconds = config.quota.quota_window_size_seconds;
    let limit = |[count, rate]: [i64; 2]| ConnectionLimit {
        count: count as usize,
        rate: quota(rate, windows, seconds),
    };
    let listeners = &config.listeners;
    ConnectionLimits {
        descriptors: descriptors::connections_max(config),
        memory: budget.connections_max(),
        broker: limit(
            [network.max_connections, config.quota.max_connection_creation_rate].map(i64::from),
        ),
        listeners: config.listener_limits().map(|(name, own)| (name.into(), limit(own))).collect(),
        protected_listener: (listeners.client.len() > 1)
            .then(|| listeners.inter_broker.as_str().into()),
        inter_broker_listener: config
            .node
            .has_broker_role()
            .then(|| listeners.inter_broker.as_str().into()),
        has_controller_listener: !listeners.controller.is_empty(),
        configured_nodes: config.process_node_count().max(config.node.voters().len()),
        per_ip: network.max_connections_per_ip as usize,
        per_ip_overrides,
        delay_max: Duration::from_secs(seconds as u64),
    }
}

pub fn directory_settings(config: &BrokerConfig) -> DirectorySettings {
    let log = &config.log;
    let windows = log.move_quota_window_num;
    let seconds = log.move_quota_window_size_seconds;
    DirectorySettings {
        cordoned: log.cordoned_directories().iter().map(Into::into).collect(),
        move_quota: quota(log.move_bytes_per_second, windows, seconds),
        producer_expiration_ms: log.producer_id_expiration_ms.into(),
    }
}

/// Kafka averages a rate over all windows but one, which allows a burst of that length.
fn quota(per_second: i64, windows: i32, window_seconds: i32) -> Quota {
    let burst = Duration::from_secs((windows - 1).max(1) as u64 * window_seconds as u64);
    Quota { per_second: per_second as f64, burst }
}

/// Replaces the dynamic values in `config` with those of `image`. Invalid ones are logged and
/// ignored.
pub fn with_dynamic(config: &BrokerConfig, image: &Image) -> BrokerConfig {
    let values = |resource| -> ConfigMap {
        image.configs(&resource).map(|overrides| (**overrides).clone()).unwrap_or_default()
    };
    let overrides = values(ConfigResource::broker(BrokerId(config.node.node_id)));
    let (updated, ignored) =
        config.with_dynamic(&values(ConfigResource::all_brokers()), &overrides);
    for error in ignored {
        tracing::warn!(%error, "ignoring an invalid dynamic setting");
    }
    updated.warnings_since(config).log();
    updated
}

/// Names the operator's values that stored ones override. A node does this once, at its start.
pub fn warn_about_overridden(live_config: &BrokerConfig, image: &Image) {
    let derived = image.is_min_isr_derived().then_some(MIN_ISR_KEY);
    for sentence in live_config.describe_overridden(derived) {
        tracing::warn!("{sentence}");
    }
}

pub fn has_broker_config_change(delta: &MetadataDelta) -> bool {
    delta
        .changed_configs()
        .any(|resource| resource.kind == ottla_metadata::ConfigResourceType::Broker)
}

/// Kafka splits the slots evenly over eight cache shards and leaves the remainder unused.
pub fn session_slots(config: &BrokerConfig) -> usize {
    let slots = config.network.max_incremental_fetch_session_cache_slots;
    usize::try_from(slots).unwrap_or(0) / 8 * 8
}

pub fn housekeeping_intervals(config: &BrokerConfig) -> HousekeepingIntervals {
    let interval = |ms: i64| millis(ms.max(1));
    let flush = config.log.flush_scheduler_interval_ms;
    // Kafka does not repeat a task whose interval is not positive. Here one task writes all three
    // checkpoints and also creates missing logs, so it always runs.
    let checkpoints = [
        config.topics.replica_high_watermark_checkpoint_interval_ms,
        config.log.flush_offset_checkpoint_interval_ms.into(),
        config.log.flush_start_offset_checkpoint_interval_ms.into(),
    ];
    let checkpoints = checkpoints.into_iter().filter(|ms| *ms > 0).min().unwrap_or(60_000);
    HousekeepingIntervals {
        initial_delay: interval(config.log.initial_task_delay_ms),
        retention: interval(config.log.retention_check_interval_ms),
        retains_from_startup: config.ottla.log_retention_from_startup,
        checkpoints: interval(checkpoints),
        producer_expiration: interval(i64::from(
            config.log.producer_id_expiration_check_interval_ms,
        )),
        flush: (1..i64::MAX).contains(&flush).then(|| interval(flush)),
    }
}
