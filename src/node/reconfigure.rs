//! Dynamic settings of this broker, while it runs: who takes up a change.
//!
//! Rooms read the live configuration at each use, and there is no other. What holds something that
//! was made of it, such as threads, open ports or the settings of each log, subscribes here to its
//! [`Part`].

use std::sync::Arc;

use arc_swap::ArcSwap;

use super::settings;
use crate::config::BrokerConfig;
use crate::metadata::{MetadataDelta, Image, Publisher};

/// What somebody holds a copy of, or has made something of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    Cleaner,
    Directories,
    Groups,
    Ports,
    Transactions,
    TopicDefaults,
}

impl Part {
    pub const ALL: &'static [Self] = &[
        Self::Cleaner,
        Self::Directories,
        Self::Groups,
        Self::Ports,
        Self::Transactions,
        Self::TopicDefaults,
    ];

    /// Whether the two configurations differ in it.
    fn differs(self, one: &BrokerConfig, other: &BrokerConfig) -> bool {
        match self {
            Self::Cleaner => one.cleaner != other.cleaner,
            Self::Directories => settings::directories(one) != settings::directories(other),
            Self::Ports => {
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
pub struct Changed<'a> {
    pub config: &'a BrokerConfig,
    pub image: &'a Image,
}

type Configure = Box<dyn Fn(&Changed<'_>) + Send + Sync>;

/// Keeps the live configuration, and those who hold something made of it.
pub struct Reconfiguration {
    live: Arc<ArcSwap<BrokerConfig>>,
    subscribers: Vec<(Part, Configure)>,
}

impl Reconfiguration {
    /// - `live`: what all rooms read.
    pub fn new(live: Arc<ArcSwap<BrokerConfig>>) -> Self {
        Self { live, subscribers: Vec::new() }
    }

    /// `configure` is called with each configuration that differs in `part` from the one before, on
    /// the thread that publishes metadata: it must not wait.
    pub fn subscribe(
        &mut self,
        part: Part,
        configure: impl Fn(&Changed<'_>) + Send + Sync + 'static,
    ) {
        self.subscribers.push((part, Box::new(configure)));
    }

    /// Takes up all changes from here on. Whoever subscribes to the metadata afterwards finds the
    /// configuration changed already.
    pub fn begin(self, publisher: &Publisher) {
        for part in Part::ALL {
            let is_taken_up = self.subscribers.iter().any(|(of, _)| of == part);
            crate::invariant!(is_taken_up, "nobody takes up {part:?}");
        }
        publisher.subscribe(move |delta: &MetadataDelta| {
            if settings::changes_brokers(delta) {
                self.take_up(&delta.after);
            }
        });
    }

    fn take_up(&self, image: &Image) {
        let before = self.live.load_full();
        let config = Arc::new(settings::with_dynamic(&before, image));
        self.live.store(config.clone());
        let changed = Changed { config: &config, image };
        for (part, configure) in &self.subscribers {
            if part.differs(&before, &config) {
                configure(&changed);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{UpdateMode, ConfigKey, ConfigType, Validator, ConfigMap, honoured_keys};

    /// A value that is right, and not the one that holds.
    fn another(key: &ConfigKey) -> String {
        let now = key.default_text().unwrap_or("100000");
        match (key.validator, key.config_type) {
            (Validator::OneOf(words), _) => {
                words.iter().find(|word| **word != now).unwrap().to_string()
            }
            (Validator::ListOf(words), _) if now != words[0] => words[0].to_owned(),
            (Validator::GzipLevel, _) => "3".to_owned(),
            (_, ConfigType::Boolean) => (now == "false").to_string(),
            (_, ConfigType::Double) => "0.25".to_owned(),
            (_, ConfigType::Int | ConfigType::Long | ConfigType::Short) => match now.parse::<i64>().unwrap() {
                most if most > 1 << 30 => (most / 2).to_string(),
                few => (few + 1).to_string(),
            },
            _ => special(key.name).to_owned(),
        }
    }

    fn special(name: &str) -> &'static str {
        match name {
            "listeners" => "PLAINTEXT://localhost:9092,OTHER://localhost:9094",
            "max.connections.per.ip.overrides" => "127.0.0.1:7",
            "cordoned.log.dirs" => "*",
            name => panic!("which other value may {name} have?"),
        }
    }

    /// With it goes what it cannot stand without.
    fn beside(name: &str) -> Vec<(&'static str, &'static str)> {
        let map = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,OTHER:PLAINTEXT";
        match name {
            "listeners" => vec![("listener.security.protocol.map", map)],
            _ => Vec::new(),
        }
    }

    #[test]
    fn every_dynamic_setting_that_is_honoured_is_taken_up_by_somebody() {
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
            let beside = beside(key.name).into_iter().map(|(name, value)| (name, value.to_owned()));
            let own: ConfigMap = beside
                .chain([(key.name, another(key))])
                .map(|(name, value)| (name.to_owned(), value))
                .collect();
            let (after, left_out) = before.with_dynamic(&ConfigMap::new(), &own);
            problems.extend(left_out.iter().map(ToString::to_string));
            if !Part::ALL.iter().any(|part| part.differs(&before, &after)) {
                problems.push(format!("{}: nobody is told of it", key.name));
            }
        }
        assert!(problems.is_empty(), "{problems:#?}");
    }
}
