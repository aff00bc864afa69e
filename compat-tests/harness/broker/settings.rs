//! Broker settings: defaults for every test broker, overridden by a suite's `broker.properties`.

use super::ports;
use std::collections::BTreeMap;
use std::path::Path;

/// A single node with small internal topics and no initial rebalance delay. These values are part
/// of every oracle's hash, so changing one makes all recordings stale.
const BASE: &[(&str, &str)] = &[
    ("node.id", "1"),
    ("num.partitions", "4"),
    ("default.replication.factor", "1"),
    ("offsets.topic.replication.factor", "1"),
    ("offsets.topic.num.partitions", "5"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
    ("transaction.state.log.num.partitions", "5"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
    ("share.coordinator.state.topic.num.partitions", "5"),
    ("group.initial.rebalance.delay.ms", "0"),
];

#[derive(Debug, Clone)]
pub struct Settings {
    pub properties: BTreeMap<String, String>,
}

impl Settings {
    pub fn base() -> Settings {
        let pairs = BASE.iter().map(|(k, v)| (k.to_string(), v.to_string()));
        Settings { properties: pairs.collect() }
    }

    /// Returns the base settings plus the directory's `broker.properties`, if it has one.
    pub fn from_dir(dir: &Path) -> Result<Settings, String> {
        let mut settings = Settings::base();
        let path = dir.join("broker.properties");
        if path.exists() {
            settings.add_file(&path)?;
        }
        Ok(settings)
    }

    /// Adds the settings of a properties file, replacing existing values.
    pub fn add_file(&mut self, path: &Path) -> Result<(), String> {
        let text = std::fs::read_to_string(path).map_err(|e| format!("{path:?}: {e}"))?;
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        for (key, value) in lines.filter_map(|line| line.split_once('=')) {
            self.properties.insert(key.trim().into(), value.trim().into());
        }
        Ok(())
    }

    /// Fills in two settings unless they are already set:
    ///
    /// - A listener on a free loopback port.
    /// - A one-day delay before retention first runs. Many tests write records dated 2023, which
    ///   retention would otherwise delete half a minute after startup.
    pub fn with_startup_defaults(&self) -> Result<Settings, String> {
        let mut settings = self.clone();
        let delay = settings.properties.entry("log.initial.task.delay.ms".into());
        delay.or_insert("86400000".into());
        if self.get("listeners").is_empty() {
            let listener = format!("PLAINTEXT://127.0.0.1:{}", ports::find_free()?);
            for key in ["listeners", "advertised.listeners"] {
                settings.properties.insert(key.into(), listener.clone());
            }
        }
        Ok(settings)
    }

    /// The port of the first listener.
    pub fn port(&self) -> Result<u16, String> {
        let listeners = self.get("listeners");
        let first = listeners
            .split(',')
            .next()
            .and_then(|listener| listener.rsplit(':').next()?.parse().ok());
        first.ok_or_else(|| format!("`{listeners}`: no port"))
    }

    pub fn get(&self, key: &str) -> &str {
        self.properties.get(key).map_or("", String::as_str)
    }

    /// Formats the settings as a properties file.
    pub fn to_properties(&self) -> String {
        self.properties.iter().map(|(key, value)| format!("{key}={value}\n")).collect()
    }
}
