//! Warnings about a configuration that is usable but does not take effect exactly as written.

use std::collections::BTreeMap;

use crate::keys::broker::BrokerConfig;
use crate::keys::key::{ConfigKey, KeySupport};
use crate::keys::known;
use crate::per_listener::{MECHANISM_ONLY_KEYS, is_security_key};

/// Configuration problems that do not prevent the node from running.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConfigWarnings {
    /// Kafka keys that have no effect in Ottla, grouped by reason.
    pub no_effect: BTreeMap<&'static str, Vec<String>>,
    /// Unknown keys, each with the closest known key if there is one.
    pub unknown: Vec<(String, Option<&'static str>)>,
    /// The places of lines that are no settings. They may be parts of a key or a password.
    pub stray_lines: Vec<String>,
    /// Environment variables whose value is not UTF-8.
    pub non_utf8_variables: Vec<String>,
    /// Keys whose value has a variable that its provider could not resolve.
    pub unresolved: Vec<String>,
    /// Warnings about the data directories found in the container.
    pub container: Vec<String>,
    /// Warnings about the settings that concern other nodes.
    pub cluster: Vec<String>,
}

/// Whether `key` is read only behind the prefix of a mechanism, which `name` does not have.
fn lacks_mechanism(name: &str, key: &ConfigKey) -> bool {
    MECHANISM_ONLY_KEYS.contains(&key.name)
        && known::split_listener_prefix(name).is_none_or(|(_, rest)| rest == key.name)
}

impl ConfigWarnings {
    /// Records a warning for `name` unless it is honoured. `key` is its definition, if it has one.
    pub(crate) fn add_unless_honoured(&mut self, name: &str, key: Option<&'static ConfigKey>) {
        let reason = match key {
            Some(key) if key.support != KeySupport::Honoured => {
                key.doc.trim().trim_end_matches('.')
            }
            Some(_) if name.contains(char::is_uppercase) => {
                "The names in a prefix must be in lower case"
            }
            Some(key) if lacks_mechanism(name, key) => {
                "Needs the prefix listener.name.NAME.MECHANISM"
            }
            Some(key) if name == key.name || known::LISTENER_KEYS.contains(&key.name) => return,
            Some(key) if is_security_key(key.name) && !key.name.starts_with("sasl.mechanism.") => {
                return;
            }
            Some(_) => "Cannot be set per listener",
            None if known::is_plugin_key(name) => "Ottla loads no Java plug-ins",
            None if name.starts_with("zookeeper.")
                || matches!(name, "enable.kraft" | "kraft.mode") =>
            {
                "Ottla needs no ZooKeeper"
            }
            None if name.starts_with("confluent.") || name.starts_with("rest.") => {
                "Confluent's additions are not part of Kafka"
            }
            None => return self.unknown.push((name.to_owned(), known::nearest_broker_key(name))),
        };
        self.no_effect.entry(reason).or_default().push(name.to_owned());
    }

    /// Records the static settings whose prefix names no listener.
    pub(crate) fn add_undefined_listeners(&mut self, config: &BrokerConfig) {
        for (name, _, _) in config.layers.statics.iter() {
            if let Some((listener, _)) = known::split_listener_prefix(name)
                && known::broker_key(name).is_some()
                && !config.defines_listener(listener)
            {
                self.no_effect.entry("No listener has that name").or_default().push(name.into());
            }
        }
    }

    /// Logs one line for each category that has warnings.
    pub fn log(&self) {
        self.container.iter().chain(&self.cluster).for_each(|warning| tracing::warn!(warning));
        if !self.no_effect.is_empty() {
            let groups = self.no_effect.iter();
            let groups = groups.map(|(reason, names)| format!("{reason}: {}", names.join(", ")));
            let names = groups.collect::<Vec<_>>().join(". ");
            tracing::warn!(names, "these Kafka settings have no effect in Ottla");
        }
        if !self.unknown.is_empty() {
            let names = self.unknown.iter().map(|(name, suggestion)| match suggestion {
                Some(suggestion) => format!("{name} (did you mean {suggestion}?)"),
                None => name.clone(),
            });
            let names = names.collect::<Vec<_>>().join(", ");
            tracing::warn!(names, "ignoring unknown settings");
        }
        if !self.stray_lines.is_empty() {
            tracing::warn!(
                lines = self.stray_lines.join("; "),
                "ignoring lines that are no settings; a value that goes on needs `\\` at the line's end"
            );
        }
        if !self.non_utf8_variables.is_empty() {
            let names = self.non_utf8_variables.join(", ");
            tracing::warn!(names, "ignoring environment variables that are not UTF-8");
        }
        if !self.unresolved.is_empty() {
            let names = self.unresolved.join(", ");
            tracing::warn!(names, "no config provider resolves the variables in these settings");
        }
    }
}
