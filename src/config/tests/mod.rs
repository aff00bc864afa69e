//! The tables and the answers made of them, compared with what Apache Kafka 4.4 has and says
//! (`fixtures/`, recorded from it).

mod image;
mod sources;
mod start;
mod values;

use std::collections::BTreeMap;

use super::key::KeySupport;
use super::*;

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

/// The values allowed, as Kafka's tables print them.
fn format_validator(key: &ConfigKey) -> String {
    match key.validator {
        Validator::Any
        | Validator::ThrottledReplicas
        | Validator::ShareOffsetReset
        | Validator::NotEmptyList => String::new(),
        Validator::AtLeast(least) => format!("[{least},...]"),
        Validator::Between(least, most) => format!("[{least},...,{most}]"),
        Validator::BetweenDoubles(least, most) => format!("[{least},...,{most}]"),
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
    let is_throttle = |key: &ConfigKey| known::THROTTLE_KEYS.contains(&key.name);
    let own = broker_keys().filter(|key| !key.name.starts_with("ottla.") && !is_throttle(key));
    let mut own: Vec<_> =
        own.map(|key| (key_columns(key), mode(key), format_validator(key))).collect();
    own.sort();
    let kafka: Vec<_> = parse_tsv(include_str!("../fixtures/broker-keys.tsv"))
        .map(|f| {
            let row = (f[0].to_owned(), f[1].to_owned(), f[2].to_owned(), f[3] == "internal");
            // Of what is written in a file neither can be told: there is no null in it, and an empty
            // list of voters is none.
            let valid = f[5].replace("non-null string", "").replace("non-empty list", "");
            (row, f[4], valid)
        })
        .collect();
    for (own, kafka) in own.iter().zip(&kafka) {
        assert_eq!(own, kafka);
    }
    assert_eq!(own.len(), kafka.len());
}

#[test]
fn topic_keys_match_kafka_in_type_default_and_first_synonym() {
    let own: Vec<_> = TopicConfig::KEYS
        .iter()
        .map(|key| (key_columns(key), key.broker_synonym.unwrap_or("")))
        .collect();
    let kafka: Vec<_> = parse_tsv(include_str!("../fixtures/topic-keys.tsv"))
        .map(|f| {
            let first = f[4].split(',').next().unwrap();
            ((f[0].to_owned(), f[1].to_owned(), f[2].to_owned(), f[3] == "internal"), first)
        })
        .collect();
    assert_eq!(own, kafka);
}

#[test]
fn group_keys_match_kafka_in_type_default_and_synonym() {
    let own: Vec<_> = group::KEYS
        .iter()
        .map(|key| (key_columns(key), key.broker_synonym.unwrap_or("")))
        .collect();
    let kafka: Vec<_> = parse_tsv(include_str!("../fixtures/group-keys.tsv"))
        .map(|f| ((f[0].to_owned(), f[1].to_owned(), f[2].to_owned(), f[3] == "internal"), f[4]))
        .collect();
    assert_eq!(own, kafka);
    for broker in group::KEYS.iter().filter_map(|key| key.broker_synonym) {
        assert!(broker_key(broker).is_some(), "{broker}");
    }
}

#[test]
fn every_key_has_documentation_and_a_valid_default() {
    for key in broker_keys().chain(TopicConfig::KEYS).chain(group::KEYS) {
        assert!(!key.doc.trim().is_empty(), "{}", key.name);
        if let Some(text) = key.default_text()
            && !matches!(key.support, KeySupport::Refused(_))
        {
            assert!(key.parse(text).is_ok(), "{}: {:?}", key.name, key.parse(text));
        }
    }
}

/// The node that the answers were recorded from.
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
    let own = values(&[
        ("num.io.threads", "10"),
        ("listener.name.plaintext.ssl.keystore.type", "PKCS12"),
        ("sasl.jaas.config", "abc"),
        ("message.max.bytes", "2000000"),
    ]);
    let (config, refused) = load(&sources).unwrap().0.with_dynamic(&cluster, &own);
    assert_eq!(refused, []);
    config
}

fn format_entry(row: &ConfigEntry) -> String {
    let source = |source: ConfigSource| match source {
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
        .map(|one| format!("{}:{}={}", source(one.source), one.name, value(&one.value)))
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
    let rows = fixture_config().describe_topic(&overrides, &[]);
    let own: Vec<_> = rows.iter().map(format_entry).collect();
    let kafka: Vec<_> = parse_tsv(include_str!("../fixtures/describe-topic.tsv"))
        .map(|fields| fields.join("\t"))
        .collect();
    assert_eq!(own, kafka);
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
    let own = values(&[
        ("consumer.session.timeout.ms", " 50000 "),
        ("consumer.assignor.offload.enable", " TRUE "),
        ("streams.rack.aware.assignment.tags", " a , b "),
        ("share.auto.offset.reset", "earliest"),
        ("streams.assignor.name", "sticky"),
        ("share.renew.acknowledge.enable", "FALSE"),
        ("streams.acceptable.recovery.lag", "5"),
    ]);
    let (config, refused) = fixture_config().with_dynamic(&cluster, &ConfigMap::new());
    assert_eq!(refused, []);
    let mut lines: Vec<_> = config.describe_group(&own, &[]).iter().map(format_entry).collect();
    lines.sort();
    let kafka: Vec<_> = parse_tsv(include_str!("../fixtures/describe-group.tsv"))
        .map(|fields| fields.join("\t"))
        .collect();
    assert_eq!(lines, kafka);
}

#[test]
fn broker_description_matches_kafka() {
    let rows = fixture_config().describe_broker(&[]);
    let own: BTreeMap<_, _> =
        rows.iter().map(|row| (row.name.as_str(), format_entry(row))).collect();
    let kafka: BTreeMap<_, _> = parse_tsv(include_str!("../fixtures/describe-broker.tsv"))
        .map(|fields| (fields[0], fields.join("\t")))
        .collect();
    for (name, line) in &own {
        // Kafka forgets the static hours once milliseconds are set dynamically.
        if *name != "log.retention.hours" {
            assert_eq!(Some(line), kafka.get(name), "{name}");
        }
    }
    let missing: Vec<_> = kafka.keys().filter(|name| !own.contains_key(**name)).collect();
    assert!(missing.is_empty(), "not described: {missing:?}");
}

#[test]
fn cluster_default_description_matches_kafka() {
    let config = fixture_config();
    let own: Vec<_> =
        describe_cluster_default(&config.layers.cluster, &[]).iter().map(format_entry).collect();
    let kafka: Vec<_> = parse_tsv(include_str!("../fixtures/describe-default.tsv"))
        .map(|fields| fields.join("\t"))
        .collect();
    assert_eq!(own, kafka);
}

#[test]
fn requested_names_filter_the_entries() {
    let config = BrokerConfig::default();
    let names = ["retention.ms", "no.such.key", "segment.bytes"];
    let rows = config.describe_topic(&ConfigMap::new(), &names);
    let got: Vec<_> = rows.iter().map(|row| row.name.as_str()).collect();
    assert_eq!(got, ["retention.ms", "segment.bytes"]);
    let rows = config.describe_broker(&["node.id", "no.such.key", "ottla.http.port"]);
    let got: Vec<_> = rows.iter().map(|row| row.name.as_str()).collect();
    assert_eq!(got, ["node.id"]);
}
