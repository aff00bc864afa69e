//! Applies dynamic broker settings while the node runs.
//!
//! To add a dynamic setting, mark its row `dynamic ClusterWide` or `dynamic PerBroker`. If a
//! component copies the value or builds something from it (see `settings.rs`), cover it in
//! [`Reconfigurable::is_affected`] and subscribe the component in `metadata_publisher.rs`. If the
//! value is read from the live configuration at each use, exempt it in the test below instead.

use std::sync::Arc;

use arc_swap::ArcSwap;

use super::settings;
use ottla_config::BrokerConfig;
use ottla_metadata::{Image, MetadataDelta};

/// A component that must be notified when its settings change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reconfigurable {
    Certificates,
    Cleaner,
    Directories,
    Groups,
    Replication,
    SocketServer,
    Transactions,
    TopicDefaults,
}

impl Reconfigurable {
    pub const ALL: &'static [Self] = &[
        Self::Certificates,
        Self::Cleaner,
        Self::Directories,
        Self::Groups,
        Self::Replication,
        Self::SocketServer,
        Self::Transactions,
        Self::TopicDefaults,
    ];

    /// Whether the change from `before` to `after` touches this component's settings.
    fn is_affected(self, before: &BrokerConfig, after: &BrokerConfig) -> bool {
        match self {
            // Setting the same location again is how Kafka's users have a store read anew, so even
            // a change that leaves all values as they are counts.
            Self::Certificates => {
                let mut listeners = before.listeners.in_use().chain(after.listeners.in_use());
                listeners.any(|(_, protocol)| protocol.uses_tls())
            }
            Self::Cleaner => before.cleaner != after.cleaner,
            Self::Directories => {
                settings::directory_settings(before) != settings::directory_settings(after)
            }
            Self::SocketServer => {
                before.network != after.network
                    || before.quota != after.quota
                    || before.listeners != after.listeners
                    || before.listener_limits().ne(after.listener_limits())
                    // The change may repair an added listener that has failed to open.
                    || after.listeners.client.iter().any(|it| after.is_added_listener(&it.name))
            }
            Self::Groups => before.group != after.group,
            Self::Replication => before.replication != after.replication,
            Self::Transactions => before.txn != after.txn,
            Self::TopicDefaults => before.topic_defaults != after.topic_defaults,
        }
    }
}

/// The configuration after a change.
pub struct ConfigUpdate<'a> {
    pub config: &'a BrokerConfig,
}

type ReconfigureFn = Box<dyn Fn(&ConfigUpdate<'_>) + Send + Sync>;

/// Replaces the live configuration when the metadata changes it, and notifies the components.
pub struct DynamicConfigPublisher {
    live_config: Arc<ArcSwap<BrokerConfig>>,
    subscribers: Vec<(Reconfigurable, ReconfigureFn)>,
}

impl DynamicConfigPublisher {
    pub fn new(live_config: Arc<ArcSwap<BrokerConfig>>) -> Self {
        Self { live_config, subscribers: Vec::new() }
    }

    /// Calls `configure` after each change that affects `component`. It runs on the thread that
    /// publishes metadata and must not block.
    pub fn subscribe(
        &mut self,
        component: Reconfigurable,
        configure: impl Fn(&ConfigUpdate<'_>) + Send + Sync + 'static,
    ) {
        self.subscribers.push((component, Box::new(configure)));
    }

    /// Checks that no component would miss a change of its settings.
    pub fn assert_all_subscribed(&self) {
        for component in Reconfigurable::ALL {
            let has_subscriber = self.subscribers.iter().any(|(other, _)| other == component);
            ottla_base::invariant!(has_subscriber, "{component:?} has no subscriber");
        }
    }

    pub fn on_metadata_update(&self, delta: &MetadataDelta) {
        if settings::has_broker_config_change(delta) {
            self.apply(&delta.after);
        }
    }

    fn apply(&self, image: &Image) {
        let before = self.live_config.load_full();
        let config = Arc::new(settings::with_dynamic(&before, image));
        self.live_config.store(config.clone());
        let update = ConfigUpdate { config: &config };
        for (component, configure) in &self.subscribers {
            if component.is_affected(&before, &config) {
                configure(&update);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_config::{
        ConfigKey, ConfigMap, ConfigType, StartupSources, UpdateMode, Validator, honoured_keys,
        load,
    };

    /// A valid value that differs from the default.
    fn non_default_value(key: &ConfigKey) -> String {
        let default = key.default_text().unwrap_or("100000");
        match (key.validator, key.config_type) {
            (Validator::OneOf(words), _) => {
                words.iter().find(|word| **word != default).unwrap().to_string()
            }
            (Validator::ListOf(words), _) if default != words[0] => words[0].to_owned(),
            (Validator::GzipLevel, _) => "3".to_owned(),
            (_, ConfigType::Boolean) => (default == "false").to_string(),
            (_, ConfigType::Double) => "0.25".to_owned(),
            (_, ConfigType::Int | ConfigType::Long | ConfigType::Short) => {
                match default.parse::<i64>().unwrap() {
                    large if large > 1 << 30 => (large / 2).to_string(),
                    small => (small + 1).to_string(),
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
            "ottla.balancer.excluded.topics"
            | "ottla.maintenance.nodes"
            | "ottla.retired.nodes" => "7",
            "errors.deadletterqueue.topic.name.prefix" => "dead.",
            name => panic!("which other value may {name} have?"),
        }
    }

    /// Other settings that must change together with `name`.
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
            // The first only defines listener names. The second is used in recovery, so it takes
            // effect at the next startup, as in Kafka.
            if matches!(
                key.name,
                "listener.security.protocol.map" | "num.recovery.threads.per.data.dir"
            ) {
                continue;
            }
            // These count only with the prefix of a listener; see the next test.
            if key.name.starts_with("ssl.") || key.name.starts_with("sasl.") {
                continue;
            }
            let required =
                prerequisites(key.name).into_iter().map(|(name, value)| (name, value.to_owned()));
            let overrides: ConfigMap = required
                .chain([(key.name, non_default_value(key))])
                .map(|(name, value)| (name.to_owned(), value))
                .collect();
            let (after, ignored) = before.with_dynamic(&ConfigMap::new(), &overrides);
            problems.extend(ignored.iter().map(ToString::to_string));
            // Tiered storage reads the live configuration at each use.
            if before.remote != after.remote {
                continue;
            }
            if !Reconfigurable::ALL.iter().any(|component| component.is_affected(&before, &after)) {
                problems.push(format!("{}: no `Reconfigurable` is affected by it", key.name));
            }
        }
        assert!(problems.is_empty(), "{problems:#?}");
    }

    #[test]
    fn setting_a_store_again_reaches_the_certificates_of_a_node_with_tls() {
        let file = Some(("server.properties".to_owned(), "ottla.tls=auto".into()));
        let (secured, _) = load(&StartupSources { file, ..StartupSources::default() }).unwrap();
        assert!(Reconfigurable::Certificates.is_affected(&secured, &secured));
        let plain = BrokerConfig::default();
        assert!(!Reconfigurable::Certificates.is_affected(&plain, &plain));
    }
}
