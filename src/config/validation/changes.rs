//! Rules that compare the configuration before and after a dynamic change.
//!
//! A running broker rejects these changes even though the result would be valid at startup. The
//! messages are Kafka's.

use super::listeners::EndPoint;
use crate::error::ConfigError;
use crate::keys::broker::BrokerConfig;
use crate::keys::known::LISTENER_KEYS;

/// Thread pools that Kafka resizes at run time, by at most a factor of two per change.
const THREAD_COUNT_KEYS: &[&str] = &[
    "background.threads",
    "num.io.threads",
    "num.recovery.threads.per.data.dir",
    "num.replica.fetchers",
    "remote.log.manager.copier.thread.pool.size",
    "remote.log.manager.expiration.thread.pool.size",
    "remote.log.manager.follower.thread.pool.size",
    "remote.log.reader.threads",
];

/// Returns an error for the first rule that the change from `before` to `after` violates.
pub(crate) fn check(before: &BrokerConfig, after: &BrokerConfig) -> Result<(), ConfigError> {
    if after.listeners.controller.is_empty() && !before.listeners.controller.is_empty() {
        return Err(ConfigError::rule(
            "requirement failed: controller.listener.names must contain at least one value \
             appearing in the 'listeners' configuration when running the KRaft controller role",
        ));
    }
    let checks = [check_each_listener, check_threads, check_advertised, check_local_retention];
    checks.iter().try_for_each(|check| check(before, after)).map_err(invalid_change)
}

/// The start of the message of [`invalid_change`].
pub(crate) const INVALID_CHANGE: &str =
    "Invalid value org.apache.kafka.common.config.ConfigException";

pub(crate) fn invalid_change(reason: String) -> ConfigError {
    ConfigError::rule(format!(
        "{INVALID_CHANGE}: {reason} for configuration Invalid dynamic configuration"
    ))
}

fn check_each_listener(before: &BrokerConfig, after: &BrokerConfig) -> Result<(), String> {
    after.listeners.check_same_protocols(&before.listeners)?;
    for listener in &before.listeners.client {
        let values =
            |name| [before, after].map(|config| config.listener_int_value(&listener.name, name));
        for name in LISTENER_KEYS {
            if let [Some(1..), Some(0)] = values(name) {
                return Err(format!("Invalid {name} 0"));
            }
        }
        let [current, requested] = values("num.network.threads");
        check_thread_count("num.network.threads", current, requested)?;
    }
    Ok(())
}

fn check_threads(before: &BrokerConfig, after: &BrokerConfig) -> Result<(), String> {
    let current = i64::from(before.cleaner.threads);
    let violation = match i64::from(after.cleaner.threads) {
        count if count < current / 2 => Some("reduced to less than half"),
        count if count > current * 2 => Some("increased to more than double"),
        _ => None,
    };
    if let Some(violation) = violation {
        return Err(format!(
            "Log cleaner threads cannot be {violation} the current value {current}"
        ));
    }
    let check =
        |name: &&str| check_thread_count(name, before.int_value(name), after.int_value(name));
    THREAD_COUNT_KEYS.iter().try_for_each(check)
}

fn check_thread_count(
    name: &str,
    current: Option<i64>,
    requested: Option<i64>,
) -> Result<(), String> {
    let (Some(current), Some(requested)) = (current, requested) else { return Ok(()) };
    let bound = match requested {
        count if count < current / 2 => "be at least half",
        count if count > current * 2 => "not be greater than double",
        _ => return Ok(()),
    };
    Err(format!(
        "Dynamic thread count update validation failed for {name}={requested}, value should \
         {bound} the current value {current}"
    ))
}

/// An advertised listener must not be removed, because clients would still be directed to it.
fn check_advertised(before: &BrokerConfig, after: &BrokerConfig) -> Result<(), String> {
    let name = |endpoint: &EndPoint| format!("ListenerName({})", endpoint.name);
    let advertised: Vec<_> = before.listeners.advertised.iter().map(name).collect();
    let listeners = &after.listeners;
    let configured: Vec<_> =
        listeners.client.iter().chain(&listeners.controller).map(name).collect();
    if advertised.iter().all(|name| configured.contains(name)) {
        return Ok(());
    }
    Err(format!(
        "Advertised listeners 'Set({})' must be a subset of listeners 'Set({})'",
        advertised.join(", "),
        configured.join(", ")
    ))
}

/// Kafka checks the tiered storage limits whenever the topic defaults change, even if tiered
/// storage is disabled.
fn check_local_retention(before: &BrokerConfig, after: &BrokerConfig) -> Result<(), String> {
    let topic = &after.topic_defaults;
    if *topic == before.topic_defaults {
        return Ok(());
    }
    for limits in [topic.time_limits(), topic.size_limits()] {
        let checked = limits.check_retention("log.").and_then(|()| limits.check_lag("log."));
        checked.map_err(|error| error.to_string())?;
    }
    Ok(())
}
