//! Validation rules that a single row of a key table cannot express, mostly between several keys.
//! The messages are Kafka's if Kafka has the same rule.

use super::roles;
use crate::error::ConfigError;
use crate::keys::broker::BrokerConfig;

/// The lowest memory ceiling. Below it, a node could not hold its own state plus the largest
/// request of a producer with default settings.
pub const MEMORY_BYTES_MIN: i64 = 32 << 20;

/// Returns an error for the first rule that is violated.
pub(crate) fn check(config: &BrokerConfig) -> Result<(), ConfigError> {
    check_identity(config)?;
    check_logs(config)?;
    check_network(config)?;
    check_timeouts(config)?;
    check_groups(config)?;
    for name in
        ["offsets.topic.compression.codec", "share.coordinator.state.topic.compression.codec"]
    {
        if let Some(codec) = config.int_value(name).filter(|codec| !(0..=4).contains(codec)) {
            return reject(&format!("Unknown compression type id: {codec} ({name})"));
        }
    }
    // These values go into responses and records, whose strings have a 16-bit length.
    for name in ["broker.rack", "listeners", "advertised.listeners", "ottla.cluster.id"] {
        if config.raw_value(name).is_some_and(|text| i16::try_from(text.len()).is_err()) {
            return reject(&format!("{name} must not be longer than {} bytes", i16::MAX));
        }
    }
    if config.ottla.memory_max_bytes.is_some_and(|bytes| (0..MEMORY_BYTES_MIN).contains(&bytes)) {
        return reject(&format!(
            "ottla.memory.max.bytes must be at least {MEMORY_BYTES_MIN}, or -1"
        ));
    }
    if let Some(id) = &config.ottla.cluster_id
        && (id.is_empty() || !id.bytes().all(|byte| byte.is_ascii_graphic()))
    {
        return Err(ConfigError::invalid_value("ottla.cluster.id", id, "Not a cluster id"));
    }
    Ok(())
}

fn check_network(config: &BrokerConfig) -> Result<(), ConfigError> {
    let network = &config.network;
    let request_max_bytes = i64::from(network.socket_request_max_bytes);
    if network.queued_max_request_bytes > 0 && network.queued_max_request_bytes < request_max_bytes
    {
        return reject(
            "queued.max.request.bytes must be larger or equal to socket.request.max.bytes",
        );
    }
    let overrides = network.connection_overrides()?;
    if network.max_connections_per_ip == 0 && overrides.is_empty() {
        return reject(
            "max.connections.per.ip can be set to zero only if max.connections.per.ip.overrides \
             property is set.",
        );
    }
    let is_host_char = |c: char| c.is_ascii_alphanumeric() || "-%._:[]".contains(c);
    match overrides.iter().find(|(host, _)| !host.chars().all(is_host_char)) {
        Some((host, _)) => {
            reject(&format!("max.connections.per.ip.overrides contains invalid addresses : {host}"))
        }
        None => Ok(()),
    }
}

fn check_timeouts(config: &BrokerConfig) -> Result<(), ConfigError> {
    let fetch_wait = config.int_value("replica.fetch.wait.max.ms");
    if fetch_wait > config.int_value("replica.socket.timeout.ms") {
        return reject(
            "replica.socket.timeout.ms should always be at least replica.fetch.wait.max.ms to \
             prevent unnecessary socket timeouts",
        );
    }
    if fetch_wait > config.int_value("replica.lag.time.max.ms") {
        return reject(
            "replica.fetch.wait.max.ms should always be less than or equal to \
             replica.lag.time.max.ms to prevent frequent changes in ISR",
        );
    }
    let idle = config.network.connections_max_idle_ms;
    let delay = config.security.connection_failed_authentication_delay.as_millis() as i64;
    if (0..=delay).contains(&idle) {
        return reject(&format!(
            "connection.failed.authentication.delay.ms={delay} should always be less than \
             connections.max.idle.ms={idle} to prevent failed authentication responses from timing out"
        ));
    }
    Ok(())
}

fn check_identity(config: &BrokerConfig) -> Result<(), ConfigError> {
    let node = &config.node;
    if node.broker_id != -1 && node.broker_id != node.node_id {
        return reject(
            "`node.id` and `broker.id` must be set to the same value. `broker.id` is deprecated, \
             please use `node.id` instead.",
        );
    }
    if config.is_explicit("inter.broker.listener.name")
        && config.is_explicit("security.inter.broker.protocol")
    {
        return reject(
            "Only one of inter.broker.listener.name and security.inter.broker.protocol should be \
             set.",
        );
    }
    roles::check(config)
}

fn check_logs(config: &BrokerConfig) -> Result<(), ConfigError> {
    let topic = &config.topic_defaults;
    if topic.retention_ms == 0 {
        return reject("log.retention.ms must be unlimited (-1) or, greater than or equal to 1");
    }
    if topic.segment_ms < 1 {
        return reject("log.roll.ms must be greater than or equal to 1");
    }
    if topic.segment_jitter_ms < 0 {
        return reject("log.roll.jitter.ms must be greater than or equal to 0");
    }
    // Kafka starts with a negative value, but then rejects every change to any topic.
    if topic.flush_ms < 0 {
        let name = match config.log.flush_interval_ms {
            Some(_) => "log.flush.interval.ms",
            None => "log.flush.scheduler.interval.ms",
        };
        return reject(&format!("{name} must be greater than or equal to 0"));
    }
    check_cordoned_dirs(config)?;
    check_cleaner(config)
}

fn check_cordoned_dirs(config: &BrokerConfig) -> Result<(), ConfigError> {
    let cordoned = config.log.cordoned_directories();
    let log_dirs = config.log.directories();
    let missing: Vec<_> = cordoned.iter().filter(|dir| !log_dirs.contains(dir)).cloned().collect();
    if missing.iter().any(|dir| dir == "*") {
        return reject("When cordoned.log.dirs is set to *, it must not contain other values");
    }
    if missing.is_empty() {
        return Ok(());
    }
    reject(&format!(
        "All entries in cordoned.log.dirs must be present in log.dirs or log.dir. Missing entries \
         : {}",
        missing.join(", ")
    ))
}

/// The required relation of the first key's value to the second key's value.
enum Relation {
    AtLeast,
    AtMost,
    LessThan,
}

type KeyRule = (&'static str, Relation, &'static str);

/// Rules for consumer, share and streams groups alike. The names omit the prefix `group.<type>.`.
const COMMON_GROUP_RULES: &[KeyRule] = &[
    ("max.heartbeat.interval.ms", Relation::AtLeast, "min.heartbeat.interval.ms"),
    ("heartbeat.interval.ms", Relation::AtLeast, "min.heartbeat.interval.ms"),
    ("heartbeat.interval.ms", Relation::AtMost, "max.heartbeat.interval.ms"),
    ("max.session.timeout.ms", Relation::AtLeast, "min.session.timeout.ms"),
    ("session.timeout.ms", Relation::AtLeast, "min.session.timeout.ms"),
    ("session.timeout.ms", Relation::AtMost, "max.session.timeout.ms"),
    ("heartbeat.interval.ms", Relation::LessThan, "session.timeout.ms"),
    ("max.assignment.interval.ms", Relation::AtLeast, "min.assignment.interval.ms"),
    ("assignment.interval.ms", Relation::AtLeast, "min.assignment.interval.ms"),
    ("assignment.interval.ms", Relation::AtMost, "max.assignment.interval.ms"),
];

const SHARE_GROUP_RULES: &[KeyRule] = &[
    ("max.delivery.count.limit", Relation::AtLeast, "delivery.count.limit"),
    ("delivery.count.limit", Relation::AtLeast, "min.delivery.count.limit"),
    ("max.partition.max.record.locks", Relation::AtLeast, "partition.max.record.locks"),
    ("partition.max.record.locks", Relation::AtLeast, "min.partition.max.record.locks"),
    ("record.lock.duration.ms", Relation::AtLeast, "min.record.lock.duration.ms"),
    ("max.record.lock.duration.ms", Relation::AtLeast, "record.lock.duration.ms"),
    ("max.share.sessions", Relation::AtLeast, "max.size"),
];

const STREAMS_GROUP_RULES: &[KeyRule] = &[
    ("num.standby.replicas", Relation::AtMost, "max.standby.replicas"),
    ("task.offset.interval.ms", Relation::AtLeast, "min.task.offset.interval.ms"),
    ("num.warmup.replicas", Relation::AtMost, "max.warmup.replicas"),
];

fn check_groups(config: &BrokerConfig) -> Result<(), ConfigError> {
    let builtin = ["uniform", "range"];
    let assignors = &config.group.consumer_assignors;
    if let Some(other) = assignors.iter().find(|name| !builtin.contains(&name.as_str())) {
        return Err(ConfigError::rule_with_hint(
            format!("Class {other} cannot be found (group.consumer.assignors)"),
            "the assignors `uniform` and `range` are built in, and Ottla loads no Java classes",
        ));
    }
    let group_types: [(&str, &[KeyRule]); 3] =
        [("consumer", &[]), ("share", SHARE_GROUP_RULES), ("streams", STREAMS_GROUP_RULES)];
    for (group_type, specific_rules) in group_types {
        for (left, relation, right) in COMMON_GROUP_RULES.iter().chain(specific_rules) {
            let [left, right] = [left, right].map(|name| format!("group.{group_type}.{name}"));
            let (Some(value), Some(other)) = (config.int_value(&left), config.int_value(&right))
            else {
                continue;
            };
            let (is_satisfied, description) = match relation {
                Relation::AtLeast => (value >= other, "greater than or equal to"),
                Relation::AtMost => (value <= other, "less than or equal to"),
                Relation::LessThan => (value < other, "less than"),
            };
            if !is_satisfied {
                return reject(&format!("{left} must be {description} {right}"));
            }
        }
    }
    Ok(())
}

/// Kafka has no such rule and fails with a division by zero.
pub(crate) const NO_CLEANER_THREAD: &str = "log.cleaner.threads must be at least 1";

fn check_cleaner(config: &BrokerConfig) -> Result<(), ConfigError> {
    let cleaner = &config.cleaner;
    let per_thread = cleaner.dedupe_buffer_size.checked_div(i64::from(cleaner.threads));
    let Some(per_thread_bytes) = per_thread else { return reject(NO_CLEANER_THREAD) };
    if per_thread_bytes <= 1 << 20 {
        return reject("log.cleaner.dedupe.buffer.size must be at least 1MB per cleaner thread.");
    }
    Ok(())
}

fn reject(reason: &str) -> Result<(), ConfigError> {
    Err(ConfigError::rule(reason))
}
