//! Dynamic settings of this broker, while it runs: who takes up a change.
//!
//! Rooms read the live configuration at each use, and there is no other. What holds something that
//! was made of it, such as threads, open ports or the settings of each log, subscribes here to its
//! [`Part`].

use std::sync::Arc;

use arc_swap::ArcSwap;

use super::settings;
use crate::config::BrokerConfig;
use crate::metadata::{Image, MetadataDelta, Publisher};

/// What somebody holds a copy of, or has made something of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reconfigurable {
    Cleaner,
    Directories,
    Groups,
    SocketServer,
    Transactions,
    TopicDefaults,
}

impl Reconfigurable {
    pub const ALL: &'static [Self] = &[
        Self::Cleaner,
        Self::Directories,
        Self::Groups,
        Self::SocketServer,
        Self::Transactions,
        Self::TopicDefaults,
    ];

    /// Whether the two configurations differ in it.
    fn is_affected(self, one: &BrokerConfig, other: &BrokerConfig) -> bool {
        match self {
            Self::Cleaner => one.cleaner != other.cleaner,
            Self::Directories => {
                settings::directory_settings(one) != settings::directory_settings(other)
            }
            Self::SocketServer => {
                one.network != other.network
                    || one.listeners != other.listeners
                    || one.listener_limits().ne(other.listener_limits())
            }
            Self::Groups => one.group != other.group,
            Self::Transactions => one.txn != other.txn,
            Self::TopicDefaults => one.topic_defaults != other.topic_defaults,
        }
    }
}

/// The configuration after a change, and the metadata that brought it.
pub struct ConfigUpdate<'a> {
    pub config: &'a BrokerConfig,
    pub image: &'a Image,
}

type ReconfigureFn = Box<dyn Fn(&ConfigUpdate<'_>) + Send + Sync>;

/// Keeps the live configuration, and those who hold something made of it.
pub struct DynamicConfigPublisher {
    live_config: Arc<ArcSwap<BrokerConfig>>,
    subscribers: Vec<(Reconfigurable, ReconfigureFn)>,
}

impl DynamicConfigPublisher {
    /// - `live`: what all rooms read.
    pub fn new(live: Arc<ArcSwap<BrokerConfig>>) -> Self {
        Self { live_config: live, subscribers: Vec::new() }
    }

    /// `configure` is called with each configuration that differs in `part` from the one before, on
    /// the thread that publishes metadata: it must not wait.
    pub fn subscribe(
        &mut self,
        part: Reconfigurable,
        configure: impl Fn(&ConfigUpdate<'_>) + Send + Sync + 'static,
    ) {
        self.subscribers.push((part, Box::new(configure)));
    }

    /// Takes up all changes from here on. Whoever subscribes to the metadata afterwards finds the
    /// configuration changed already.
    pub fn begin(self, publisher: &Publisher) {
        for part in Reconfigurable::ALL {
            let is_taken_up = self.subscribers.iter().any(|(of, _)| of == part);
            crate::invariant!(is_taken_up, "nobody takes up {part:?}");
        }
        publisher.subscribe(move |delta: &MetadataDelta| {
            if settings::has_broker_config_change(delta) {
                self.apply(&delta.after);
            }
        });
    }

    fn apply(&self, image: &Image) {
        let before = self.live_config.load_full();
        let config = Arc::new(settings::with_dynamic(&before, image));
        self.live_config.store(config.clone());
        let changed = ConfigUpdate { config: &config, image };
        for (part, configure) in &self.subscribers {
            if part.is_affected(&before, &config) {
                configure(&changed);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{ConfigKey, ConfigMap, ConfigType, UpdateMode, Validator, honoured_keys};

    /// A value that is right, and not the one that holds.
    fn non_default_value(key: &ConfigKey) -> String {
        let now = key.default_text().unwrap_or("100000");
        match (key.validator, key.config_type) {
            (Validator::OneOf(words), _) => {
                words.iter().find(|word| **word != now).unwrap().to_string()
            }
            (Validator::ListOf(words), _) if now != words[0] => words[0].to_owned(),
            (Validator::GzipLevel, _) => "3".to_owned(),
            (_, ConfigType::Boolean) => (now == "false").to_string(),
            (_, ConfigType::Double) => "0.25".to_owned(),
            (_, ConfigType::Int | ConfigType::Long | ConfigType::Short) => {
                match now.parse::<i64>().unwrap() {
                    most if most > 1 << 30 => (most / 2).to_string(),
                    few => (few + 1).to_string(),
                }
            }
            _ => non_default_text(key.name).to_owned(),
        }
    }

    fn non_default_text(name: &str) -> &'static str {
        match name {
            "listeners" => "PLAINTEXT://localhost:9092,OTHER://localhost:9094",
            "max.connections.per.ip.overrides" => "127.0.0.1:7",
            "cordoned.log.dirs" => "*",
            name => panic!("which other value may {name} have?"),
        }
    }

    /// With it goes what it cannot stand without.
    fn prerequisites(name: &str) -> Vec<(&'static str, &'static str)> {
        let map = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,OTHER:PLAINTEXT";
        match name {
            "listeners" => vec![("listener.security.protocol.map", map)],
            _ => Vec::new(),
        }
    }

    #[test]
    fn every_honoured_dynamic_setting_reconfigures_a_component() {
        let before = BrokerConfig::default();
        let mut problems = Vec::new();
        for key in honoured_keys().filter(|key| key.update_mode != UpdateMode::ReadOnly) {
            // The first only says what the names of listeners mean. The second is for recoveries, so
            // the next start takes it up, as in Kafka.
            if matches!(
                key.name,
                "listener.security.protocol.map" | "num.recovery.threads.per.data.dir"
            ) {
                continue;
            }
            let beside =
                prerequisites(key.name).into_iter().map(|(name, value)| (name, value.to_owned()));
            let own: ConfigMap = beside
                .chain([(key.name, non_default_value(key))])
                .map(|(name, value)| (name.to_owned(), value))
                .collect();
            let (after, left_out) = before.with_dynamic(&ConfigMap::new(), &own);
            problems.extend(left_out.iter().map(ToString::to_string));
            if !Reconfigurable::ALL.iter().any(|part| part.is_affected(&before, &after)) {
                problems.push(format!("{}: nobody is told of it", key.name));
            }
        }
        assert!(problems.is_empty(), "{problems:#?}");
    }
}
