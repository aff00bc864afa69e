//! The settings that stand for Redpanda's properties, apart from addresses and logins, and the
//! verdict on the properties that have no equivalent.

use std::collections::BTreeSet;
use std::path::Path;

use super::options::Options;
use super::properties::Properties;
use super::refusal;
use ottla_base::common::Failure;
use ottla_base::env::container;
use ottla_config::StartupSources;
use ottla_config::lookup::is_visible;

const DATA_DIR: &str = "/var/lib/redpanda/data";
const DELETE_SCHEMAS_KEY: &str = "ottla.registry.delete.topic.enable";

/// What differs from Kafka in the development mode, which is the default of Redpanda's image.
const DEFAULTS: [[&str; 2]; 4] = [
    ["group.initial.rebalance.delay.ms", "0"],
    ["offsets.topic.num.partitions", "3"],
    ["ottla.registry", "true"],
    [DELETE_SCHEMAS_KEY, "false"],
];

/// The properties whose values mean the same under Kafka's key.
#[rustfmt::skip]
const EQUIVALENTS: &[[&str; 2]] = &[
    ["auto_create_topics_enabled",         "auto.create.topics.enable"],
    ["default_topic_partitions",           "num.partitions"],
    ["default_topic_replications",         "default.replication.factor"],
    ["delete_retention_ms",                "log.retention.ms"],
    ["delete_topic_enable",                "delete.topic.enable"],
    ["group_initial_rebalance_delay",      "group.initial.rebalance.delay.ms"],
    ["group_max_session_timeout_ms",       "group.max.session.timeout.ms"],
    ["group_min_session_timeout_ms",       "group.min.session.timeout.ms"],
    ["group_topic_partitions",             "offsets.topic.num.partitions"],
    ["kafka_batch_max_bytes",              "message.max.bytes"],
    ["kafka_connections_max",              "max.connections"],
    ["kafka_connections_max_per_ip",       "max.connections.per.ip"],
    ["kafka_request_max_bytes",            "socket.request.max.bytes"],
    ["kafka_sasl_max_reauth_ms",           "connections.max.reauth.ms"],
    ["log_cleanup_policy",                 "log.cleanup.policy"],
    ["log_message_timestamp_type",         "log.message.timestamp.type"],
    ["log_retention_ms",                   "log.retention.ms"],
    ["log_segment_ms",                     "log.roll.ms"],
    ["log_segment_size",                   "log.segment.bytes"],
    ["rack",                               "broker.rack"],
    ["retention_bytes",                    "log.retention.bytes"],
    ["transaction_coordinator_partitions", "transaction.state.log.num.partitions"],
    ["transaction_max_timeout_ms",         "transaction.max.timeout.ms"],
];

/// Parts of the names of properties that keep somebody out, unless they are off.
const ACCESS_WORDS: &str = "auth sasl tls acl oidc principal nodelete noproduce connections_max \
    connection_rate schema_id_validation audit_enabled fips_mode recovery_mode";
/// The beginnings of the properties for connections that Redpanda makes itself.
const OUTGOING_PREFIXES: &str = "redpanda.cloud_storage_ redpanda.iceberg_ audit_log_client.";
/// The beginnings of the properties whose loss no client could notice. Redpanda too ignores the last
/// one, which Testcontainers for Go writes outside its section.
const QUIET_PREFIXES: &str = "rpk. pandaproxy. pandaproxy_client. schema_registry_client. \
    config_file redpanda.empty_seed_starts_cluster auto_create_topics_enabled";

#[derive(Default)]
pub(super) struct Settings {
    /// What each setting stands for, its key and its value.
    entries: Vec<(String, String, String)>,
    pub warnings: Vec<String>,
}

impl Settings {
    pub fn set(&mut self, origin: &str, key: &str, value: impl ToString) {
        self.entries.push((origin.to_owned(), key.to_owned(), value.to_string()));
    }

    /// The settings as arguments. Those would override Ottla's own variables, so they yield here.
    pub fn arguments(&self, sources: &StartupSources) -> Vec<(String, String, String)> {
        let is_overridden = |key: &str| {
            let variable = sources.variable(&key.to_uppercase().replace('.', "_"));
            key.starts_with("ottla.") && variable.is_some_and(|value| !value.is_empty())
        };
        self.entries.iter().filter(|entry| !is_overridden(&entry.1)).cloned().collect()
    }

    pub fn add_options(&mut self, options: &Options<'_>) -> Result<(), Failure> {
        if options.value("--mode").is_some_and(|mode| mode != "dev-container") {
            return Err(refusal("--mode", "the only mode is dev-container"));
        }
        for [key, value] in DEFAULTS {
            self.set("redpanda start", key, value);
        }
        if let Some(size) = options.value("--memory") {
            let invalid = || refusal("--memory", "it is no size, such as 512M or 1G");
            self.set("--memory", "ottla.memory.max.bytes", parse_size(size).ok_or_else(invalid)?);
        }
        if let Some(level) = options.value("--default-log-level") {
            self.set("--default-log-level", "ottla.log.filter", level);
        }
        Ok(())
    }

    pub fn add_properties(
        &mut self,
        properties: &mut Properties,
        sources: &StartupSources,
    ) -> Result<(), Failure> {
        for [name, key] in EQUIVALENTS {
            let path = format!("redpanda.{name}");
            if let Some(value) = properties.take_text(&path)? {
                self.set(&path, key, value);
            }
        }
        self.add_protected_topics(properties)?;
        let path = "schema_registry.mode_mutability";
        if properties.take_switch(path)? == Some(false) {
            return Err(refusal(path, "the ACLs of `_schemas` decide on modes"));
        }
        // Without a mount there, the image's own volume keeps the data.
        let path = "redpanda.data_directory";
        let mounts = container::mount_points(&sources.files);
        let is_mounted =
            mounts.iter().any(|it| it.parent().is_some() && Path::new(DATA_DIR).starts_with(it));
        let dir = properties.take_text(path)?.unwrap_or(DATA_DIR.to_owned());
        if is_visible(&sources.files, &Path::new(&dir).join("redpanda/controller"))? {
            return Err(Failure::runtime("Ottla cannot open the data that Redpanda has written")
                .at(dir)
                .hint("give it a new volume, and copy the topics that you need with a client"));
        }
        if is_mounted || dir != DATA_DIR {
            self.set(path, "log.dirs", dir);
        }
        Ok(())
    }

    /// Only `_schemas` can be protected. Redpanda's other defaults must not stop the start.
    fn add_protected_topics(&mut self, properties: &mut Properties) -> Result<(), Failure> {
        let path = "redpanda.kafka_nodelete_topics";
        if !properties.contains(path) {
            return Ok(());
        }
        let names = properties.take_texts(path)?;
        for name in &names {
            match name.as_str() {
                "_schemas" | "_redpanda.audit_log" | "__audit" => {}
                "__consumer_offsets" => {
                    self.warnings.push(format!("`{path}` does not protect {name}"))
                }
                _ => {
                    return Err(refusal(path, format!("it cannot protect the topic {name:?}"))
                        .hint("deny the right DELETE on it with an ACL"));
                }
            }
        }
        self.set(path, DELETE_SCHEMAS_KEY, names.iter().all(|name| name != "_schemas"));
        Ok(())
    }

    /// Refuses the properties that are left if they restrict access, and warns of the others.
    pub fn check_remainder(
        &mut self,
        properties: &Properties,
        sources: &StartupSources,
    ) -> Result<(), Failure> {
        let mut unused = BTreeSet::new();
        for (path, value) in properties.remainder() {
            let begins_with = |list: &str| list.split(' ').any(|start| path.starts_with(start));
            if begins_with(QUIET_PREFIXES) {
                continue;
            }
            let is_off = ["false", "none", "disabled"].contains(&value.to_lowercase().as_str());
            let is_about_access = ACCESS_WORDS.split(' ').any(|word| path.contains(word));
            if is_about_access && !is_off && !begins_with(OUTGOING_PREFIXES) {
                if !path.contains('.') {
                    let hint = format!("write `redpanda.{path}`");
                    return Err(refusal(&path, "it is outside its section").hint(hint));
                }
                return Err(refusal(&path, "it restricts access, and Ottla has no equivalent")
                    .hint("remove it, or start Ottla with Kafka's settings for security"));
            }
            unused.insert(path);
        }
        let names = sources.variables.iter().map(|variable| &variable.0);
        unused.extend(names.filter(|name| name.starts_with("KAFKA_")).cloned());
        if !unused.is_empty() {
            let names = Vec::from_iter(unused).join(", ");
            self.warnings.push(format!("these have no effect under `redpanda start`: {names}"));
        }
        Ok(())
    }
}

fn parse_size(text: &str) -> Option<u64> {
    let text = text.to_uppercase();
    let text = text.trim_end_matches(['B', 'I']);
    let number = text.trim_end_matches(['K', 'M', 'G', 'T']);
    let power = ["", "K", "M", "G", "T"].iter().position(|unit| *unit == &text[number.len()..])?;
    Some((number.parse::<f64>().ok()? * 1024_f64.powi(power as i32)) as u64)
}
