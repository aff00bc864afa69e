//! Generates the reference in `docs/reference/settings.md` from the key tables, and tests that it is
//! current.

use std::collections::{BTreeMap, BTreeSet};

use super::broker::BrokerConfig;
use super::key::{ConfigKey, KeySupport, UpdateMode};
use super::topic::{self, TopicConfig};
use super::{group, known};
use crate::per_listener::{is_security_key, is_store_key};
use ottla_base::env::generated_docs::assert_current;

const PAGE: &str = "docs/reference/settings.md";

/// At least this many keys must share a prefix for them to be abbreviated as `prefix.*`.
const WILDCARD_KEYS_MIN: usize = 4;

/// Formats a Markdown table with its rows sorted.
fn format_table<const N: usize>(
    header: [&str; N],
    rows: impl Iterator<Item = [String; N]>,
) -> String {
    let rows: BTreeSet<_> = rows.map(|cells| format!("| {} |\n", cells.join(" | "))).collect();
    format!("| {} |\n|{}\n{}", header.join(" | "), "---|".repeat(N), String::from_iter(rows))
}

fn format_code(text: &str) -> String {
    format!("`{text}`")
}

fn format_value(value: Option<&str>) -> String {
    match value {
        None => "not set".to_owned(),
        Some("") => "empty".to_owned(),
        Some("2147483647" | "9223372036854775807" | "1.7976931348623157E308") => "max".to_owned(),
        // Spaces let a long list wrap inside its cell.
        Some(text) => format_code(&text.replace(',', ", ")),
    }
}

/// Lists the names of `keys`. A prefix replaces several names if every key of `all_keys` with that
/// prefix is in the list.
fn format_names(keys: &[&ConfigKey], all_keys: &[&ConfigKey]) -> String {
    let is_wildcard = |prefix: &&str| {
        let count =
            |keys: &[&ConfigKey]| keys.iter().filter(|key| key.name.starts_with(prefix)).count();
        count(keys) >= WILDCARD_KEYS_MIN && count(keys) == count(all_keys)
    };
    let abbreviate = |name: &str| {
        let mut prefixes = name.match_indices('.').map(|(dot, _)| &name[..=dot]);
        prefixes.find(is_wildcard).map_or(format_code(name), |prefix| format!("`{prefix}*`"))
    };
    let names: BTreeSet<_> = keys.iter().map(|key| abbreviate(key.name)).collect();
    Vec::from_iter(names).join(", ")
}

/// A group key takes effect if the broker key that supplies its default does.
fn is_used_group_key(key: &ConfigKey) -> bool {
    let synonym = key.broker_synonym.and_then(known::broker_key);
    synonym.is_none_or(|synonym| synonym.support == KeySupport::Honoured)
}

fn ottla_keys_table() -> String {
    let row = |key: &ConfigKey| {
        [format_code(key.name), format_value(key.default_text()), key.doc.trim().to_owned()]
    };
    format_table(["key", "default", "meaning"], ottla_keys().map(row))
}

fn ottla_keys() -> impl Iterator<Item = &'static ConfigKey> {
    known::broker_keys().filter(|key| key.name.starts_with("ottla."))
}

fn broker_keys_table() -> String {
    let defaults = BrokerConfig::default();
    let row = |key: &ConfigKey| {
        let kafka_default = format_value(key.default_text());
        let default = match defaults.raw_value(key.name) {
            Some(value) => format!("`{value}` (Kafka: {kafka_default})"),
            None => kafka_default,
        };
        let update_mode = match key.update_mode {
            // Described as dynamic like in Kafka, but `dynamic::check` rejects every change.
            _ if key.name == known::PROVIDERS_KEY => "",
            _ if is_store_key(key.name) => "per-listener",
            _ if is_security_key(key.name) => "",
            UpdateMode::ReadOnly => "",
            UpdateMode::PerBroker => "per-broker",
            UpdateMode::ClusterWide => "cluster-wide",
        };
        [format_code(key.name), default, update_mode.to_owned(), key.doc.trim().to_owned()]
    };
    let listed_elsewhere: Vec<_> =
        topic::broker_keys().chain(ottla_keys()).map(|key| key.name).collect();
    let keys = known::broker_keys()
        .filter(|key| key.support == KeySupport::Honoured && !listed_elsewhere.contains(&key.name));
    format_table(["key", "default", "dynamic", "meaning"], keys.map(row))
}

/// The table of topic keys or of group keys.
fn resource_keys_table(keys: &[ConfigKey], is_used: fn(&ConfigKey) -> bool) -> String {
    let row = |key: &ConfigKey| {
        let synonym = match key.broker_synonym {
            Some(name) if name == key.name => "same name".to_owned(),
            synonym => synonym.map(format_code).unwrap_or_default(),
        };
        [format_code(key.name), format_value(key.default_text()), synonym, key.doc.trim().into()]
    };
    let rows = keys.iter().filter(|key| is_used(key)).map(row);
    format_table(["key", "default", "broker default", "meaning"], rows)
}

fn keys_without_effect_table() -> String {
    let broker_keys: Vec<_> = known::broker_keys().collect();
    let mut by_reason = BTreeMap::<&str, Vec<&ConfigKey>>::new();
    for key in &broker_keys {
        if matches!(key.support, KeySupport::NoEffect | KeySupport::NotImplemented) {
            by_reason.entry(key.doc.trim()).or_default().push(key);
        }
    }
    let broker_rows = by_reason.into_iter().map(|(reason, keys)| {
        ["broker".to_owned(), reason.to_owned(), format_names(&keys, &broker_keys)]
    });
    let unused: Vec<_> = group::KEYS.iter().filter(|key| !is_used_group_key(key)).collect();
    let group_row = [
        "group".to_owned(),
        "There are no warm-up tasks, other assignors or assignor threads.".to_owned(),
        format_names(&unused, &Vec::from_iter(group::KEYS)),
    ];
    format_table(["resource", "reason", "keys"], broker_rows.chain([group_row]))
}

fn rejected_keys_table() -> String {
    let rows = known::broker_keys().filter_map(|key| match key.support {
        KeySupport::Rejected(reason) => Some([format_code(key.name), reason.to_owned()]),
        _ => None,
    });
    format_table(["key", "reason"], rows)
}

#[test]
fn configuration_docs_are_current() {
    assert_current(PAGE, "ottla-keys", &ottla_keys_table());
    assert_current(PAGE, "broker-keys", &broker_keys_table());
    assert_current(PAGE, "topic-keys", &resource_keys_table(TopicConfig::KEYS, |_| true));
    assert_current(PAGE, "group-keys", &resource_keys_table(group::KEYS, is_used_group_key));
    assert_current(PAGE, "keys-without-effect", &keys_without_effect_table());
    assert_current(PAGE, "rejected-keys", &rejected_keys_table());
}
