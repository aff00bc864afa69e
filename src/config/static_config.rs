//! The merged static settings, each with its origin, and Ottla's defaults.

use std::collections::BTreeMap;
use std::fmt;

use super::per_listener::HTTP_LISTENER;
use crate::keys::broker::NodeKeys;
use crate::keys::table::RawConfig;
use crate::startup::throwaway::ThrowawayReason;
use crate::validation::listeners::Listeners;

/// Where a static value was set. Error messages show this to the operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConfigOrigin {
    /// A default that Ottla supplies instead of Kafka's.
    OttlaDefault,
    File {
        path: String,
        line: usize,
    },
    Variable(String),
    /// A command-line argument, as written: `--set num.partitions=0`.
    Argument(String),
}

impl fmt::Display for ConfigOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OttlaDefault => f.write_str("Ottla's defaults"),
            Self::File { path, line } => write!(f, "{path}, line {line}"),
            Self::Variable(name) => write!(f, "environment variable {name}"),
            Self::Argument(argument) => {
                write!(f, "command line, {}", ottla_base::common::hide_in_value(argument))
            }
        }
    }
}

/// See [`StaticConfig::apply_ottla_defaults`]. The internal topics need only one replica, so that a
/// single node works. Unless their factor is set, they get up to three where there are the brokers.
const OTTLA_DEFAULTS: &[(&str, &str)] = &[
    ("node.id", "1"),
    ("process.roles", "broker,controller"),
    ("controller.listener.names", "CONTROLLER"),
    ("offsets.topic.replication.factor", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
];

/// Static values by key. Setting a key again overrides its value.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct StaticConfig {
    values: BTreeMap<String, (String, ConfigOrigin)>,
    /// The system and security properties that Kafka's JVM would have been started with.
    java_properties: BTreeMap<String, (String, ConfigOrigin)>,
    pub(crate) throwaway: Option<ThrowawayReason>,
}

/// Shows only names, because the values include passwords.
impl fmt::Debug for StaticConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.values.keys()).finish()
    }
}

impl StaticConfig {
    pub fn set(&mut self, name: impl Into<String>, value: impl Into<String>, origin: ConfigOrigin) {
        self.values.insert(name.into(), (value.into(), origin));
    }

    pub fn set_if_absent(&mut self, name: &str, value: &str, origin: ConfigOrigin) {
        if !self.contains(name) {
            self.set(name, value, origin);
        }
    }

    /// Fills in Ottla's defaults, which on their own give a broker on `localhost:9092`.
    /// DescribeConfigs reports them as static values, as Kafka does for the settings file in its
    /// image.
    pub fn apply_ottla_defaults(&mut self) {
        self.apply_constant_defaults();
        if !self.contains("listeners") {
            self.set("listeners", self.default_listeners(), ConfigOrigin::OttlaDefault);
        }
        if !self.contains("log.dirs") && !self.contains("log.dir") {
            self.set("log.dirs", "data", ConfigOrigin::OttlaDefault);
        }
        self.sync_aliases("node.id", "broker.id");
    }

    fn apply_constant_defaults(&mut self) {
        self.sync_aliases("node.id", "broker.id");
        for (name, value) in OTTLA_DEFAULTS {
            self.set_if_absent(name, value, ConfigOrigin::OttlaDefault);
        }
    }

    /// The node's roles and quorum, for deriving other defaults from them. Returns `None` if they
    /// are invalid, which validation reports later.
    pub(super) fn preview_node(&self) -> Option<NodeKeys> {
        let mut statics = self.clone();
        statics.apply_constant_defaults();
        NodeKeys::read(&statics).ok()
    }

    /// The listeners of settings that have their defaults, or `None` if they are invalid.
    pub(super) fn preview_listeners(&self) -> Option<Listeners> {
        let is_map_explicit = self.is_explicit("listener.security.protocol.map");
        Listeners::from_keys(&self.preview_node()?, is_map_explicit).ok()
    }

    /// Whether the node has or connects to `listener` from its start.
    pub(super) fn has_listener(&self, listener: &str) -> bool {
        let lists = ["listeners", "controller.listener.names"].map(|key| self.raw_value(key));
        let mut entries = lists.into_iter().flatten().flat_map(|list| list.split(','));
        listener == HTTP_LISTENER
            || entries.any(|entry| {
                entry.split("://").next().unwrap_or(entry).trim().eq_ignore_ascii_case(listener)
            })
    }

    /// A controller gets a listener only if other nodes must reach it, at its address as a voter.
    fn default_listeners(&self) -> String {
        const CLIENT: &str = "PLAINTEXT://localhost:9092";
        let node = self.preview_node();
        let Some(node) = node.filter(|node| node.has_controller_role() && node.needs_other_nodes())
        else {
            return CLIENT.to_owned();
        };
        let name = node.controller_listener_names.first().map_or("CONTROLLER", String::as_str);
        let address = node.own_voter().map_or("localhost:9093".to_owned(), |voter| voter.address);
        match node.has_broker_role() {
            true => format!("{CLIENT},{name}://{address}"),
            false => format!("{name}://{address}"),
        }
    }

    /// If only one of two equivalent keys is set, copies its value to the other.
    fn sync_aliases(&mut self, name: &str, alias: &str) {
        for (from, to) in [(name, alias), (alias, name)] {
            if let (Some(entry), false) = (self.values.get(from).cloned(), self.contains(to)) {
                self.values.insert(to.to_owned(), entry);
            }
        }
    }

    /// Copies `name` from `other`, or removes it if `other` does not set it.
    pub(super) fn copy_from(&mut self, other: &Self, name: &str) {
        match other.values.get(name) {
            Some(entry) => self.values.insert(name.to_owned(), entry.clone()),
            None => self.values.remove(name),
        };
    }

    pub(super) fn remove(&mut self, name: &str) -> Option<(String, ConfigOrigin)> {
        self.values.remove(name)
    }

    pub(super) fn set_java_property(&mut self, name: &str, value: &str, origin: ConfigOrigin) {
        self.java_properties.insert(name.to_owned(), (value.to_owned(), origin));
    }

    pub(super) fn remove_java_property(&mut self, name: &str) {
        self.java_properties.remove(name);
    }

    pub(super) fn java_property(&self, name: &str) -> Option<&str> {
        self.java_properties.get(name).map(|(value, _)| value.as_str())
    }

    /// Yields the name, value and origin of each property of the JVM, sorted by name.
    pub(super) fn java_properties(&self) -> impl Iterator<Item = (&str, &str, &ConfigOrigin)> {
        let properties = self.java_properties.iter();
        properties.map(|(name, (value, origin))| (name.as_str(), value.as_str(), origin))
    }

    pub fn contains(&self, name: &str) -> bool {
        self.values.contains_key(name)
    }

    /// Whether the operator has set `name`, as opposed to a default applying.
    pub fn is_explicit(&self, name: &str) -> bool {
        self.origin(name).is_some_and(|origin| *origin != ConfigOrigin::OttlaDefault)
    }

    pub fn origin(&self, name: &str) -> Option<&ConfigOrigin> {
        self.values.get(name).map(|(_, origin)| origin)
    }

    /// Yields the name, value and origin of each setting, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str, &ConfigOrigin)> {
        self.values.iter().map(|(name, (value, origin))| (name.as_str(), value.as_str(), origin))
    }
}

impl RawConfig for StaticConfig {
    fn raw_value(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(|(value, _)| value.as_str())
    }
}
