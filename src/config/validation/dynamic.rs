//! Rules for which broker keys can be changed at run time, and in which scope.

use super::changes::INVALID_CHANGE;
use super::rules::NO_CLEANER_THREAD;
use crate::error::ConfigError;
use crate::keys::dialect::KeyDialect;
use crate::keys::key::{ConfigKey, ConfigType, ConfigValue, KeySupport, UpdateMode};
use crate::keys::known;
use crate::per_listener::is_store_key;
use crate::{ConfigMap, access};

/// The brokers that a dynamic value applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DynamicScope {
    /// All brokers. On the wire this is the broker resource with an empty name.
    Cluster,
    /// One broker.
    Broker,
}

/// Validates all dynamic values of one scope, with Kafka's messages and order of checks. As in
/// Kafka, unknown keys are accepted, because a plug-in might read them.
pub(crate) fn check(
    scope: DynamicScope,
    values: &ConfigMap,
    dialect: KeyDialect,
) -> Result<(), ConfigError> {
    let known = || {
        let look_up = |name: &'_ String| known::broker_key(name);
        values.iter().filter_map(move |(name, value)| Some((name, value, look_up(name)?)))
    };
    let reject_if = |message: &str, is_invalid: &dyn Fn(&str, &ConfigKey) -> bool| {
        let invalid: Vec<_> = known()
            .filter(|(name, _, key)| is_invalid(name, key))
            .map(|(name, _, _)| name.as_str())
            .collect();
        match invalid.as_slice() {
            [] => Ok(()),
            names => Err(ConfigError::rule(format!("{message}: [{}]", names.join(", ")))),
        }
    };
    reject_if("Cannot update these configs dynamically", &|name, key| {
        name == key.name && !key.is_dynamic()
    })?;
    reject_if(
        "These security configs can be dynamically updated only per-listener using the listener \
         prefix",
        &|name, _| is_store_key(name),
    )?;
    reject_if(
        "Config providers can be set only at the start, since any client could read the broker's \
         files through them",
        &|name, _| name == known::PROVIDERS_KEY,
    )?;
    for (name, value, key) in known() {
        access::check_resolved(name, value)?;
        dialect.adapt(key).parse(value)?;
        if let KeySupport::Rejected(reason) = key.support
            && Some(value.trim()) != key.default_text()
        {
            return Err(ConfigError::invalid_value(name, value, reason));
        }
    }
    let per_broker: Vec<_> =
        values.keys().map(String::as_str).filter(|name| is_per_broker(name)).collect();
    if scope == DynamicScope::Broker || per_broker.is_empty() {
        return Ok(());
    }
    Err(ConfigError::rule(format!(
        "Cannot update these configs at default cluster level, broker id must be specified: [{}]",
        per_broker.join(", ")
    )))
}

fn is_per_broker(name: &str) -> bool {
    match known::strip_listener_prefix(name) {
        unprefixed if unprefixed != name => {
            !known::LISTENER_KEYS.contains(&unprefixed) && unprefixed != "num.network.threads"
        }
        _ => known::broker_key(name).is_some_and(|key| key.update_mode == UpdateMode::PerBroker),
    }
}

/// Kafka tolerates duplicate list entries when parsing, but rejects them in a dynamic change.
pub(crate) fn check_duplicates(before: &ConfigMap, after: &ConfigMap) -> Result<(), ConfigError> {
    for (name, text) in after.iter().filter(|(name, text)| before.get(*name) != Some(*text)) {
        if let Some(key) = known::broker_key(name).filter(|key| key.config_type == ConfigType::List)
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
    /// Validates a single stored value, regardless of other keys.
    pub fn check_stored_value(
        self,
        name: &str,
        value: &str,
        dialect: KeyDialect,
    ) -> Result<(), ConfigError> {
        // An earlier release could store a limit of 0, which would keep the operator from
        // connecting to remove it.
        if known::LISTENER_KEYS.contains(&known::strip_listener_prefix(name))
            && value.trim().parse() == Ok(0)
        {
            return Err(ConfigError::invalid_value(name, value, "Value must be at least 1"));
        }
        // A trust store with a variable then fails to load, which closes its listener. If the
        // setting were ignored, the listener would trust another store.
        let is_trust_store = known::split_listener_prefix(name).is_some_and(|(_, key)| {
            matches!(key, "ssl.truststore.location" | "ssl.truststore.certificates")
        });
        if is_trust_store && self == Self::Broker {
            return Ok(());
        }
        check(self, &ConfigMap::from([(name.to_owned(), value.to_owned())]), dialect)
    }
}

/// Rewords the violation of a cross-key rule the way Kafka reports it for a dynamic change.
pub(crate) fn to_alter_error(error: ConfigError) -> ConfigError {
    // Kafka does not add "requirement failed" to messages that start like this.
    let verbatim = ["group.", "Error ", "max.connections.per.ip.overrides", INVALID_CHANGE];
    match error {
        ConfigError::Rule { reason, hint } if reason == NO_CLEANER_THREAD => {
            ConfigError::Rule { reason: "/ by zero".to_owned(), hint }
        }
        ConfigError::Rule { reason, hint }
            if !verbatim.iter().any(|start| reason.starts_with(start)) =>
        {
            ConfigError::Rule { reason: format!("requirement failed: {reason}"), hint }
        }
        other => other,
    }
}
