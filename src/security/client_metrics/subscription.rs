//! Validates subscriptions, and merges those that match a client.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fancy_regex::{Regex, RegexBuilder};

use super::client::{ATTRIBUTE_NAMES, TelemetryClient};
use crate::ClientLibrary;
use crate::tls::java_regex;
use ottla_base::common::{java_hash, sort_in_hash_order};
use ottla_config::{ConfigError, ConfigMap, SubscriptionConfig};

const ALL_METRICS: &str = "*";
/// As in Kafka, no client gets a longer interval, whatever its subscriptions say.
const CLIENT_INTERVAL_MS_MAX: i32 = 300_000;
const PATTERN_BYTES_MAX: usize = 1 << 20;
/// Clients choose the text that patterns run on.
const BACKTRACKS_MAX: usize = 10_000;

/// The messages are Kafka's.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum SubscriptionError {
    #[error("Unknown client metrics configuration: {0}")]
    UnknownKey(String),
    #[error("Invalid value {0} for interval.ms, interval must be between 100 and 3600000 (1 hour)")]
    Interval(i32),
    #[error("Illegal client matching pattern: {0}")]
    Pattern(String),
    #[error(transparent)]
    Value(#[from] ConfigError),
}

pub struct Subscription {
    metrics: Vec<String>,
    interval_ms: i32,
    /// The key is a position in [`ATTRIBUTE_NAMES`].
    patterns: BTreeMap<usize, Regex>,
}

impl Subscription {
    /// # Errors
    /// A key is unknown or has an invalid value.
    pub fn parse(settings: &ConfigMap) -> Result<Self, SubscriptionError> {
        if let Some(name) = settings.keys().find(|name| !SubscriptionConfig::has_key(name)) {
            return Err(SubscriptionError::UnknownKey(name.clone()));
        }
        let SubscriptionConfig { metrics, interval_ms, conditions } =
            SubscriptionConfig::read(settings)?;
        if !(100..=3_600_000).contains(&interval_ms) {
            return Err(SubscriptionError::Interval(interval_ms));
        }
        // An attribute's last pattern counts, so at most six are compiled.
        let illegal = |condition: &String| SubscriptionError::Pattern(condition.clone());
        let mut texts = BTreeMap::new();
        for condition in &conditions {
            let (attribute, text) = split_condition(condition).ok_or_else(|| illegal(condition))?;
            texts.insert(attribute, (text, condition));
        }
        let mut patterns = BTreeMap::new();
        for (attribute, (text, condition)) in texts {
            patterns.insert(attribute, compile(text).ok_or_else(|| illegal(condition))?);
        }
        Ok(Self { metrics, interval_ms, patterns })
    }

    fn matches(&self, attributes: &[String]) -> bool {
        let mut patterns = self.patterns.iter();
        patterns.all(|(index, it)| it.is_match(attributes[*index].as_str()).unwrap_or(false))
    }
}

fn split_condition(condition: &str) -> Option<(usize, &str)> {
    // Java's `split` drops empty parts at the end.
    let (name, pattern) = condition.trim_end_matches('=').split_once('=')?;
    let attribute = ATTRIBUTE_NAMES.iter().position(|known| *known == name.trim())?;
    (!pattern.contains('=')).then_some((attribute, pattern.trim()))
}

fn compile(pattern: &str) -> Option<Regex> {
    let pattern = java_regex::translate(pattern).ok()?.pattern;
    // The group around it would make `a)(b` valid.
    fancy_regex::Expr::parse_tree(&pattern).ok()?;
    RegexBuilder::new(&format!(r"\A(?:{pattern})\z"))
        .delegate_size_limit(PATTERN_BYTES_MAX)
        .backtrack_limit(BACKTRACKS_MAX)
        .build()
        .ok()
}

/// The subscriptions that were parsed last, with their settings.
#[derive(Default)]
pub(super) struct SubscriptionCache {
    stored: Vec<Arc<ConfigMap>>,
    subscriptions: Arc<[Subscription]>,
}

impl SubscriptionCache {
    /// Leaves out the invalid ones, which Kafka or another release may have stored.
    pub fn parse(&mut self, stored: Vec<Arc<ConfigMap>>) -> Arc<[Subscription]> {
        if stored != self.stored {
            let valid = stored.iter().filter_map(|settings| {
                let parsed = Subscription::parse(settings).map_err(|error| error.to_string());
                parsed.inspect_err(|error| tracing::warn!(?error, "{IGNORED}")).ok()
            });
            self.subscriptions = valid.collect();
            self.stored = stored;
        }
        self.subscriptions.clone()
    }
}

const IGNORED: &str = "ignoring an invalid subscription; correct it with kafka-client-metrics";

/// Each client of librdkafka has one of these.
const LIBRDKAFKA_METRICS: [&str; 2] = [
    "org.apache.kafka.producer.connection.creation.total",
    "org.apache.kafka.consumer.connection.creation.total",
];

/// What all subscriptions together ask of one client.
#[derive(Debug, PartialEq, Eq)]
pub struct ClientSubscription {
    /// Kafka's checksum of the other fields and the instance id, so that any broker can verify it.
    pub id: i32,
    pub metrics: Vec<String>,
    pub interval_ms: i32,
}

impl ClientSubscription {
    pub(super) fn new(client: &TelemetryClient<'_>, subscriptions: &[Subscription]) -> Self {
        let attributes = client.attributes();
        let mut prefixes = BTreeSet::new();
        let mut interval_ms = CLIENT_INTERVAL_MS_MAX;
        for subscription in subscriptions.iter().filter(|it| it.matches(&attributes)) {
            prefixes.extend(subscription.metrics.iter().map(String::as_str));
            interval_ms = interval_ms.min(subscription.interval_ms);
        }
        if prefixes.contains(ALL_METRICS) {
            prefixes = [ALL_METRICS].into();
        }
        let mut metrics: Vec<_> = prefixes.into_iter().map(str::to_owned).collect();
        sort_in_hash_order(&mut metrics, |prefix| java_hash(prefix));
        let checksum = crc32c::crc32c(format!("[{}]{interval_ms}", metrics.join(", ")).as_bytes());
        let (high, low) = client.instance_id.as_u64_pair();
        let id = checksum ^ ((high ^ low) >> 32) as u32 ^ (high ^ low) as u32;
        Self { id: id as i32, metrics, interval_ms }
    }

    /// The prefixes as `library` must get them. What it pushes beyond the subscription is ignored.
    pub fn prefixes_for(&self, library: ClientLibrary) -> Vec<&str> {
        let mut prefixes = Vec::from_iter(self.metrics.iter().map(String::as_str));
        match library {
            // It takes the star for a prefix like any other.
            ClientLibrary::FranzGo if prefixes == [ALL_METRICS] => prefixes = vec![""],
            // It aborts its process if it has none of the metrics.
            ClientLibrary::Librdkafka2_5 if !prefixes.is_empty() => {
                prefixes.extend(LIBRDKAFKA_METRICS.into_iter().filter(|it| !self.includes(it)));
            }
            _ => {}
        }
        prefixes
    }

    pub(super) fn includes(&self, name: &str) -> bool {
        self.metrics.iter().any(|prefix| prefix == ALL_METRICS || name.starts_with(prefix))
    }
}
