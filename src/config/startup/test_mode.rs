//! `--test` (`ottla.test`): the defaults that spare tests their waits, and where it is refused.

use crate::error::ConfigError;
use crate::keys::broker::BrokerConfig;
use crate::keys::dialect::KeyDialect;
use crate::keys::table::RawConfig;
use crate::static_config::{ConfigOrigin, StaticConfig};

const TEST_KEY: &str = "ottla.test";

/// Each default with the key that it must agree with. It applies only if neither is given.
#[rustfmt::skip]
const DEFAULTS: &[(&str, &str, Option<&str>)] = &[
    ("ottla.registry",                           "true", None),
    ("ottla.log.cleaner.from.startup",           "true", Some("log.cleaner.backoff.ms")),
    ("ottla.log.retention.from.startup",         "true", Some("log.retention.check.interval.ms")),
    ("group.initial.rebalance.delay.ms",         "0",    None),
    ("group.consumer.assignment.interval.ms",    "0",    Some("group.consumer.min.assignment.interval.ms")),
    ("group.consumer.heartbeat.interval.ms",     "100",  Some("group.consumer.min.heartbeat.interval.ms")),
    ("group.consumer.min.heartbeat.interval.ms", "1",    None),
    ("offsets.topic.num.partitions",             "5",    None),
    ("transaction.state.log.num.partitions",     "5",    None),
    ("group.share.assignment.interval.ms",       "0",    Some("group.share.min.assignment.interval.ms")),
    ("group.share.heartbeat.interval.ms",        "100",  Some("group.share.min.heartbeat.interval.ms")),
    ("group.share.min.heartbeat.interval.ms",    "1",    None),
    ("share.coordinator.state.topic.num.partitions", "3", None),
    ("group.streams.initial.rebalance.delay.ms", "0",    None),
    ("group.streams.assignment.interval.ms",     "0",    Some("group.streams.min.assignment.interval.ms")),
    ("group.streams.heartbeat.interval.ms",      "100",  Some("group.streams.min.heartbeat.interval.ms")),
    ("group.streams.min.heartbeat.interval.ms",  "1",    None),
];

pub(crate) fn apply_defaults(statics: &mut StaticConfig) {
    // `OTTLA_TEST=1` is how people write a switch in the environment.
    for key in [TEST_KEY, "ottla.registry", "ottla.console"] {
        let Some((text, origin)) = statics.remove(key) else { continue };
        let text = match text.trim() {
            "1" | "True" | "TRUE" => "true",
            "0" | "False" | "FALSE" => "false",
            text => text,
        };
        statics.set(key, text, origin);
    }
    if !is_on(statics) {
        return;
    }
    if KeyDialect::of(statics) == KeyDialect::Kafka3 {
        statics.set_if_absent("ottla.removed.api.versions", "true", ConfigOrigin::OttlaDefault);
    }
    for (name, value, related) in DEFAULTS {
        if !related.is_some_and(|related| statics.is_explicit(related)) {
            statics.set_if_absent(name, value, ConfigOrigin::OttlaDefault);
        }
    }
}

pub(super) fn is_on(statics: &StaticConfig) -> bool {
    statics.raw_value(TEST_KEY).is_some_and(|text| text.eq_ignore_ascii_case("true"))
}

pub(crate) fn check(config: &BrokerConfig) -> Result<(), ConfigError> {
    let statics = &config.layers.statics;
    if config.ottla.test {
        return match config.node.needs_other_nodes() {
            true => Err(ConfigError::rule_with_hint(
                "`--test` controls one process, but the settings describe a node of several",
                "run all nodes in this process with `--brokers N`, or drop `--test`",
            )),
            false => Ok(()),
        };
    }
    match statics.iter().find(|(name, ..)| name.starts_with("ottla.test.")) {
        Some((name, _, origin)) => Err(ConfigError::rule_with_hint(
            format!("`{name}` is for tests only"),
            "add `--test`, or in a container OTTLA_TEST=true",
        )
        .with_origin(origin)),
        None => Ok(()),
    }
}
