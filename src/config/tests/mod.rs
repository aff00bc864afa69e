//! Compares the key tables and DescribeConfigs entries with `fixtures/`, which were recorded from
//! Apache Kafka 4.4.

mod access;
mod container_image;
mod image_aliases;
mod image_security;
mod local_cluster;
mod roles;
mod security;
mod sources;
mod startup;
mod switches;
mod test_mode;
mod values;
mod zookeeper;

use std::collections::BTreeMap;

use super::*;
use crate::keys::group;
use crate::keys::key::DefaultValue;
use crate::keys::known::{self, broker_keys};

fn parse_tsv(text: &str) -> impl Iterator<Item = Vec<&str>> {
    text.lines().filter(|line| !line.starts_with('#')).map(|line| line.split('\t').collect())
}

/// Kafka's tables print a list as `[a, b]`, a missing default as `(none)`.
fn format_default(key: &ConfigKey) -> String {
    match (key.default, key.config_type) {
        (DefaultValue::Required, _) => "(none)".to_owned(),
        (DefaultValue::Null, _) => "null".to_owned(),
        (DefaultValue::Text(text), ConfigType::List) => format!("[{}]", text.replace(',', ", ")),
        (DefaultValue::Text(text), _) => text.to_owned(),
    }
}

fn key_columns(key: &ConfigKey) -> (String, String, String, bool) {
    let kind = format!("{:?}", key.config_type).to_uppercase();
    (key.name.to_owned(), kind, format_default(key), key.is_internal)
}

/// Formats the valid values as Kafka's tables do.
fn format_validator(key: &ConfigKey) -> String {
    match key.validator {
        Validator::Any
        | Validator::ThrottledReplicas
        | Validator::NodeIds
        | Validator::ShareOffsetReset
        | Validator::NotEmptyList => String::new(),
        Validator::AtLeast(min) => format!("[{min},...]"),
        Validator::Between(min, max) => format!("[{min},...,{max}]"),
        Validator::BetweenDoubles(min, max) => format!("[{min},...,{max}]"),
        Validator::GzipLevel => "[1,...,9] or -1".to_owned(),
        Validator::OneOf(words) | Validator::ListOf(words) | Validator::SomeOf(words) => {
            format!("[{}]", words.join(", "))
        }
        Validator::OneOfAnyCase(words) => format!("(case insensitive) [{}]", words.join(", ")),
        Validator::NotEmpty => "non-empty string".to_owned(),
    }
}

#[test]
fn broker_keys_match_kafka_in_type_default_update_mode_and_validator() {
    let mode = |key: &ConfigKey| match key.update_mode {
        UpdateMode::ReadOnly => "",
        UpdateMode::PerBroker => "per-broker",
        UpdateMode::ClusterWide => "cluster-wide",
    };
    let is_apart = |key: &ConfigKey| {
        known::THROTTLE_KEYS.contains(&key.name) || known::AUTHORIZER_KEYS.contains(&key.name)
    };
    let ottla = broker_keys().filter(|key| !key.name.starts_with("ottla.") && !is_apart(key));
    let mut ottla: Vec<_> =
        ottla.map(|key| (key_columns(key), mode(key), format_validator(key))).collect();
    ottla.sort();
    let kafka: Vec<_> = parse_tsv(include_str!("../fixtures/broker-keys.tsv"))
        .map(|f| {
            let row = (f[0].to_owned(), f[1].to_owned(), f[2].to_owned(), f[3] == "internal");
            // Neither validator matters for a properties file: it cannot express null, and an empty
            // voter list means that the key is not set.
            let valid = f[5].replace("non-null string", "").replace("non-empty list", "");
            (row, f[4], valid)
        })
        .collect();
    for (ottla, kafka) in ottla.iter().zip(&kafka) {
        assert_eq!(ottla, kafka);
    }
    assert_eq!(ottla.len(), kafka.len());
}

#[test]
fn topic_keys_match_kafka_in_type_default_and_first_synonym() {
    let ottla: Vec<_> = TopicConfig::KEYS
        .iter()
        .map(|key| (key_columns(key), key.broker_synonym.unwrap_or("")))
        .collect();
    let kafka: Vec<_> = parse_tsv(include_str!("../fixtures/topic-keys.tsv"))
        .map(|f| {
            let first = f[4].split(',').next().unwrap();
            ((f[0].to_owned(), f[1].to_owned(), f[2].to_owned(), f[3] == "internal"), first)
        })
        .collect();
    assert_eq!(ottla, kafka);
}

#[test]
fn group_keys_match_kafka_in_type_default_and_synonym() {
    let ottla: Vec<_> = group::KEYS
        .iter()
        .map(|key| (key_columns(key), key.broker_synonym.unwrap_or("")))
        .collect();
    let kafka: Vec<_> = parse_tsv(include_str!("../fixtures/group-keys.tsv"))
        .map(|f| ((f[0].to_owned(), f[1].to_owned(), f[2].to_owned(), f[3] == "internal"), f[4]))
        .collect();
    assert_eq!(ottla, kafka);
    for broker in group::KEYS.iter().filter_map(|key| key.broker_synonym) {
        assert!(broker_key(broker).is_some(), "{broker}");
    }
}

#[test]
fn every_key_has_documentation_and_a_valid_default() {
    for key in broker_keys().chain(TopicConfig::KEYS).chain(group::KEYS) {
        assert!(!key.doc.trim().is_empty(), "{}", key.name);
        if let Some(text) = key.default_text()
            && !matches!(key.support, KeySupport::Rejected(_))
        {
            assert!(key.parse(text).is_ok(), "{}: {:?}", key.name, key.parse(text));
        }
    }
}

/// The configuration of the Kafka node that the fixtures were recorded from.
fn fixture_config() -> BrokerConfig {
    let file =
        ("server.properties".to_owned(), include_str!("../fixtures/server.properties").into());
    let sources = StartupSources { file: Some(file), ..StartupSources::default() };
    let values = |pairs: &[(&str, &str)]| -> ConfigMap {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    };
    let cluster = values(&[
        ("log.retention.ms", "5000"),
        ("min.insync.replicas", "2"),
        ("log.cleanup.policy", ""),
        ("foo.bar", "5000"),
    ]);
    let per_broker = values(&[
        ("num.io.threads", "10"),
        ("listener.name.plaintext.ssl.keystore.type", "PKCS12"),
        ("sasl.jaas.config", "abc"),
        ("message.max.bytes", "2000000"),
    ]);
    let (config, ignored) = load(&sources).unwrap().0.with_dynamic(&cluster, &per_broker);
    assert_eq!(ignored, []);
    config
}

fn format_entry(row: &ConfigEntry) -> String {
    let source = |source: ConfigSource| match source {
        ConfigSource::DynamicClientMetrics => "DYNAMIC_CLIENT_METRICS_CONFIG",
        ConfigSource::DynamicTopic => "DYNAMIC_TOPIC_CONFIG",
        ConfigSource::DynamicBroker => "DYNAMIC_BROKER_CONFIG",
        ConfigSource::DynamicDefaultBroker => "DYNAMIC_DEFAULT_BROKER_CONFIG",
        ConfigSource::StaticBroker => "STATIC_BROKER_CONFIG",
        ConfigSource::Default => "DEFAULT_CONFIG",
        ConfigSource::DynamicGroup => "DYNAMIC_GROUP_CONFIG",
    };
    let value = |value: &Option<String>| value.clone().unwrap_or("null".to_owned());
    let synonyms: Vec<_> = row
        .synonyms
        .iter()
        .map(|synonym| {
            format!("{}:{}={}", source(synonym.source), synonym.name, value(&synonym.value))
        })
        .collect();
    let kind =
        row.config_type.map_or("UNKNOWN".to_owned(), |kind| format!("{kind:?}").to_uppercase());
    [
        row.name.clone(),
        value(&row.value),
        source(row.source).to_owned(),
        kind,
        if row.is_read_only { "ro" } else { "rw" }.to_owned(),
        if row.is_sensitive { "sens" } else { "" }.to_owned(),
        format!("[{}]", synonyms.join(" | ")),
    ]
    .join("\t")
}

#[test]
fn topic_description_matches_kafka() {
    let pairs = [
        ("retention.ms", " 5 "),
        ("cleanup.policy", " compact , delete "),
        ("preallocate", "TRUE"),
        ("min.cleanable.dirty.ratio", "1"),
        ("leader.replication.throttled.replicas", "1:1,2:2"),
        ("internal.segment.bytes", "1000"),
        ("remote.log.copy.disable", "true"),
    ];
    let overrides = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let entries = fixture_config().describe_topic(&overrides, &[]);
    let mut ottla: Vec<_> = entries.iter().map(format_entry).collect();
    ottla.sort();
    let kafka: Vec<_> = parse_tsv(include_str!("../fixtures/describe-topic.tsv"))
        .map(|fields| fields.join("\t"))
        .collect();
    assert_eq!(ottla, kafka);
}

#[test]
fn group_description_matches_kafka() {
    let values = |pairs: &[(&str, &str)]| -> ConfigMap {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    };
    let cluster = values(&[
        ("group.consumer.assignment.interval.ms", "2000"),
        ("group.share.assignor.offload.enable", "FALSE"),
    ]);
    let overrides = values(&[
        ("consumer.session.timeout.ms", " 50000 "),
        ("consumer.assignor.offload.enable", " TRUE "),
        ("streams.rack.aware.assignment.tags", " a , b "),
        ("share.auto.offset.reset", "earliest"),
        ("streams.assignor.name", "sticky"),
        ("share.renew.acknowledge.enable", "FALSE"),
        ("streams.acceptable.recovery.lag", "5"),
    ]);
    let (config, ignored) = fixture_config().with_dynamic(&cluster, &ConfigMap::new());
    assert_eq!(ignored, []);
    let mut lines: Vec<_> =
        config.describe_group(&overrides, &[]).iter().map(format_entry).collect();
    lines.sort();
    let kafka: Vec<_> = parse_tsv(include_str!("../fixtures/describe-group.tsv"))
        .map(|fields| fields.join("\t"))
        .collect();
    assert_eq!(lines, kafka);
}

#[test]
fn broker_description_matches_kafka() {
    let entries = fixture_config().describe_broker(&[]);
    let ottla: BTreeMap<_, _> =
        entries.iter().map(|row| (row.name.as_str(), format_entry(row))).collect();
    let kafka: BTreeMap<_, _> = parse_tsv(include_str!("../fixtures/describe-broker.tsv"))
        .map(|fields| (fields[0], fields.join("\t")))
        .collect();
    for (name, line) in &ottla {
        // Kafka forgets the static hours once milliseconds are set dynamically.
        if *name != "log.retention.hours" {
            assert_eq!(Some(line), kafka.get(name), "{name}");
        }
    }
    let missing: Vec<_> = kafka.keys().filter(|name| !ottla.contains_key(**name)).collect();
    assert!(missing.is_empty(), "not described: {missing:?}");
}

#[test]
fn cluster_default_description_matches_kafka() {
    let config = fixture_config();
    let mut ottla: Vec<_> =
        describe_cluster_default(&config.layers.cluster, &[]).iter().map(format_entry).collect();
    ottla.sort();
    let kafka: Vec<_> = parse_tsv(include_str!("../fixtures/describe-default.tsv"))
        .map(|fields| fields.join("\t"))
        .collect();
    assert_eq!(ottla, kafka);
}

#[test]
fn public_keys_are_described_in_the_order_of_kafka() {
    let (config, overrides) = (BrokerConfig::default(), ConfigMap::new());
    for fields in parse_tsv(include_str!("../fixtures/describe-order.tsv")) {
        let entries = match fields[0] {
            "topic" => config.describe_topic(&overrides, &[]),
            "group" => config.describe_group(&overrides, &[]),
            _ => config.describe_broker(&[]),
        };
        assert_eq!(Vec::from_iter(entries.iter().map(|entry| &entry.name)), fields[1..]);
    }
}

#[test]
fn requested_names_filter_the_entries() {
    let config = BrokerConfig::default();
    let names = ["retention.ms", "no.such.key", "segment.bytes"];
    let entries = config.describe_topic(&ConfigMap::new(), &names);
    let actual: Vec<_> = entries.iter().map(|row| row.name.as_str()).collect();
    assert_eq!(actual, ["segment.bytes", "retention.ms"]);
    let entries = config.describe_broker(&["node.id", "no.such.key", "ottla.http.port"]);
    let actual: Vec<_> = entries.iter().map(|row| row.name.as_str()).collect();
    assert_eq!(actual, ["node.id"]);
}
