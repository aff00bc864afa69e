//! Which broker keys may be changed while the node runs, and at which level.

use super::ConfigMap;
use super::error::ConfigError;
use super::key::{ConfigKey, ConfigValue, KeySupport, UpdateMode};
use super::known;
use super::providers::PROVIDERS_KEY;
use super::rules::NO_CLEANER_THREAD;

/// Whom dynamic broker values are for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DynamicScope {
    /// All brokers: the resource with the empty name.
    Cluster,
    /// One broker.
    Broker,
}

/// Checks all dynamic values of one level, in Kafka's order of rules. A name that nobody knows is
/// accepted, as by Kafka: a plug-in may read it.
///
/// # Errors
/// [`ConfigError`] with Kafka's text.
pub(super) fn check(level: DynamicScope, values: &ConfigMap) -> Result<(), ConfigError> {
    let known = || {
        let row = |name: &'_ String| known::broker_key(name);
        values.iter().filter_map(move |(name, value)| Some((name, value, row(name)?)))
    };
    let refuse = |because: &str, is_wrong: &dyn Fn(&str, &ConfigKey) -> bool| {
        let wrong: Vec<_> = known()
            .filter(|(name, _, key)| is_wrong(name, key))
            .map(|(name, _, _)| name.as_str())
            .collect();
        match wrong.as_slice() {
            [] => Ok(()),
            names => Err(ConfigError::rule(format!("{because}: [{}]", names.join(", ")))),
        }
    };
    refuse("Cannot update these configs dynamically", &|name, key| {
        name == key.name && !key.is_dynamic()
    })?;
    refuse(
        "These security configs can be dynamically updated only per-listener using the listener \
         prefix",
        &|name, _| {
            ["ssl.key.", "ssl.keystore.", "ssl.truststore."].iter().any(|it| name.starts_with(it))
        },
    )?;
    refuse(
        "Config providers can be set only at the start, since any client could read the broker's \
         files through them",
        &|name, _| name == PROVIDERS_KEY,
    )?;
    for (name, value, key) in known() {
        key.parse(value)?;
        if let KeySupport::Refused(reason) = key.support
            && Some(value.trim()) != key.default_text()
        {
            return Err(ConfigError::invalid_value(name, value, reason));
        }
    }
    let per_broker: Vec<_> =
        values.keys().map(String::as_str).filter(|name| is_per_broker(name)).collect();
    if level == DynamicScope::Broker || per_broker.is_empty() {
        return Ok(());
    }
    Err(ConfigError::rule(format!(
        "Cannot update these configs at default cluster level, broker id must be specified: [{}]",
        per_broker.join(", ")
    )))
}

fn is_per_broker(name: &str) -> bool {
    match known::strip_listener_prefix(name) {
        plain if plain != name => {
            !known::LISTENER_KEYS.contains(&plain) && plain != "num.network.threads"
        }
        _ => known::broker_key(name).is_some_and(|key| key.update_mode == UpdateMode::PerBroker),
    }
}

/// Kafka reads a list with a repeated entry, but does not let a broker be given one while it runs.
pub(super) fn check_duplicates(before: &ConfigMap, after: &ConfigMap) -> Result<(), ConfigError> {
    for (name, text) in after.iter().filter(|(name, text)| before.get(*name) != Some(*text)) {
        if let Some(key) = known::broker_key(name)
            && let ConfigValue::List(distinct) = key.parse(text)?
            && (1..text.split(',').count()).contains(&distinct.len())
        {
            let reason = format!("Configuration '{}' values must not be duplicated.", key.name);
            return Err(ConfigError::rule(reason));
        }
    }
    Ok(())
}

impl DynamicScope {
    /// Checks a stored value by itself.
    ///
    /// # Errors
    /// [`ConfigError`] with Kafka's text.
    pub fn check_stored_value(self, name: &str, value: &str) -> Result<(), ConfigError> {
        // An earlier release stored such limits. Nobody could connect to take one back.
        if known::LISTENER_KEYS.contains(&known::strip_listener_prefix(name))
            && value.trim().parse() == Ok(0)
        {
            return Err(ConfigError::invalid_value(name, value, "Value must be at least 1"));
        }
        check(self, &ConfigMap::from([(name.to_owned(), value.to_owned())]))
    }
}

/// A rule between keys as a dynamic change is told of it.
pub(super) fn to_alter_error(error: ConfigError) -> ConfigError {
    // Kafka's messages that begin like this have no other words before them.
    let bare = ["group.", "Error ", "max.connections.per.ip.overrides"];
    match error {
        ConfigError::Rule { reason, hint } if reason == NO_CLEANER_THREAD => {
            ConfigError::Rule { reason: "/ by zero".to_owned(), hint }
        }
        ConfigError::Rule { reason, hint }
            if !bare.iter().any(|start| reason.starts_with(start)) =>
        {
            ConfigError::Rule { reason: format!("requirement failed: {reason}"), hint }
        }
        other => other,
    }
}
