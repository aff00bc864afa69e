//! Reads the `SCHEMA_REGISTRY_*` variables. Each is honoured, stops the start, or is named in a
//! warning, unless it only concerns the JVM.

use std::collections::BTreeMap;

use super::{DEFAULT_LEVEL, RegistryService};
use crate::relay::Address;
use ottla_base::common::{Failure, IntoBTree};
use ottla_config::{StartupSources, strip_quotes};

const PREFIX: &str = "SCHEMA_REGISTRY_";
const BROKERS: &str = "KAFKASTORE_BOOTSTRAP_SERVERS";
const ZOOKEEPER: &str = "KAFKASTORE_CONNECTION_URL";
const DEFAULT_PORT: u16 = 8081;

/// A container with one of these is a broker that shares its `env_file` with the registry.
const BROKER_KEYS: [&str; 6] = [
    "NODE_ID",
    "BROKER_ID",
    "PROCESS_ROLES",
    "LISTENERS",
    "ADVERTISED_LISTENERS",
    "ZOOKEEPER_CONNECT",
];
/// Parts of the names of settings that keep somebody out, unless they are off.
const ACCESS_WORDS: [&str; 6] = [
    "AUTHENTICATION_METHOD",
    "AUTHORIZER",
    "EXTENSION_CLASS",
    "INITIALIZOR_CLASS",
    "DOS_FILTER_ENABLED",
    "RATE_LIMIT_ENABLE",
];
/// Parts of the names of settings that no client could notice.
const QUIET_WORDS: [&str; 6] = ["HOST_NAME", "DEBUG", "LOG4J", "OPTS", "JMX", "CUB_"];

/// The variables that are not empty, by their names without the prefix.
struct Variables(BTreeMap<String, String>);

impl RegistryService {
    /// Returns `None` unless the container has the variables of Confluent's registry.
    pub fn recognize(sources: &StartupSources) -> Result<Option<Self>, Failure> {
        let mut variables = Variables::of(sources);
        let is_broker = sources.variables.iter().any(|(name, _)| {
            let key = name.strip_prefix("KAFKA_CFG_").or(name.strip_prefix("KAFKA_"));
            key.is_some_and(|key| BROKER_KEYS.contains(&key))
        });
        let names_store = [BROKERS, ZOOKEEPER].iter().any(|key| variables.0.contains_key(*key));
        if !sources.is_image() || !names_store || is_broker {
            return Ok(None);
        }
        variables.check_restrictions()?;
        let is_set = |name: &&str| sources.variable(name).is_some_and(|value| !value.is_empty());
        if let Some(name) = ["OTTLA_SASL", "OTTLA_TLS"].into_iter().find(is_set) {
            let failure = Failure::usage(format!("`{name}` cannot secure the registry's service"));
            return Err(failure.hint("give it to the brokers"));
        }
        let brokers = variables.take_addresses(BROKERS)?;
        if brokers.is_empty() {
            let hint = format!("name the brokers in {PREFIX}{BROKERS}");
            return Err(refusal(ZOOKEEPER, "brokers cannot be found in ZooKeeper").hint(hint));
        }
        let port = sources.variable("OTTLA_REGISTRY_PORT").map(strip_quotes);
        let registry_port = port.map_or(Ok(DEFAULT_PORT), str::parse).map_err(|_| {
            Failure::usage("a port is a number from 0 to 65535").at("OTTLA_REGISTRY_PORT")
        })?;
        let (listeners, level) = (variables.take_listeners()?, variables.take_level()?);
        let unused = variables.0.keys().filter(|key| !has_any(key, &QUIET_WORDS));
        let unused = unused.map(|key| format!("{PREFIX}{key}")).collect();
        Ok(Some(Self { brokers, registry_port, listeners, level, unused }))
    }
}

impl Variables {
    fn of(sources: &StartupSources) -> Self {
        let entries = sources.variables.iter().filter_map(|(name, value)| {
            let key = name.trim().strip_prefix(PREFIX)?.to_uppercase().replace('.', "_");
            Some((key, strip_quotes(value.trim()).trim().to_owned()))
        });
        Self(entries.filter(|(_, value)| !value.is_empty()).into_btree_map())
    }

    fn check_restrictions(&mut self) -> Result<(), Failure> {
        if self.0.remove("KAFKASTORE_TOPIC").is_some_and(|topic| topic != "_schemas") {
            return Err(refusal("KAFKASTORE_TOPIC", "the brokers' registry uses `_schemas`")
                .hint("remove it; if that topic has schemas, copy its records to `_schemas`"));
        }
        if self.0.remove("MODE_MUTABILITY").is_some_and(|it| !it.eq_ignore_ascii_case("true")) {
            return Err(refusal("MODE_MUTABILITY", "the ACLs of `_schemas` decide on modes")
                .hint("remove it, and grant nobody ALTER on that topic"));
        }
        let is_off = |value: &str| ["none", "false"].contains(&value.to_lowercase().as_str());
        match self.0.iter().find(|(key, value)| has_any(key, &ACCESS_WORDS) && !is_off(value)) {
            Some((key, _)) => Err(refusal(key, "the brokers decide who may use their registry")
                .hint(
                    "remove it; with SASL they ask for logins, and apply the ACLs of `_schemas`",
                )),
            None => Ok(()),
        }
    }

    fn take_addresses(&mut self, key: &str) -> Result<Vec<Address>, Failure> {
        let list = self.0.remove(key).unwrap_or_default();
        let parse = |entry: &str| {
            Address::parse(entry.trim_end_matches('/'))
                .ok_or_else(|| refusal(key, &format!("`{entry}` is not of the form HOST:PORT")))
        };
        entries(&list).map(parse).collect()
    }

    fn take_listeners(&mut self) -> Result<Vec<Address>, Failure> {
        let protocols = self.0.remove("LISTENER_PROTOCOL_MAP").unwrap_or_default().to_lowercase();
        let is_plain = |entry: &str| {
            let name = entry.split("://").next().unwrap_or_default().to_lowercase();
            name == "http" || entries(&protocols).any(|it| it == format!("{name}:http"))
        };
        if self.0.get("LISTENERS").is_some_and(|list| !entries(list).all(is_plain)) {
            return Err(refusal("LISTENERS", "this service listens only on http://HOST:PORT")
                .hint("for TLS, remove the service, and let clients use the brokers' registry"));
        }
        let mut listeners = self.take_addresses("LISTENERS")?;
        // Kubernetes puts a URL there if a service has this name.
        let port = self.0.remove("PORT").and_then(|port| port.parse().ok());
        if listeners.is_empty() {
            listeners.extend(Address::new("", port.unwrap_or(DEFAULT_PORT)));
        }
        Ok(listeners)
    }

    fn take_level(&mut self) -> Result<Option<String>, Failure> {
        let mut result = None;
        // The old name overrides the new one.
        for key in ["SCHEMA_COMPATIBILITY_LEVEL", "AVRO_COMPATIBILITY_LEVEL"] {
            let Some(level) = self.0.remove(key).map(|it| it.to_uppercase()) else { continue };
            let direction = level.strip_suffix("_TRANSITIVE").unwrap_or(&level);
            if level != "NONE" && !["BACKWARD", "FORWARD", "FULL"].contains(&direction) {
                return Err(refusal(key, &format!("`{level}` is no compatibility level"))
                    .hint("write NONE, or BACKWARD, FORWARD or FULL with or without _TRANSITIVE"));
            }
            result = Some(level);
        }
        Ok(result.filter(|level| level != DEFAULT_LEVEL))
    }
}

fn entries(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|entry| !entry.is_empty())
}

fn has_any(key: &str, words: &[&str]) -> bool {
    words.iter().any(|word| key.contains(word))
}

fn refusal(key: &str, reason: &str) -> Failure {
    Failure::usage(format!("`{PREFIX}{key}` cannot be honoured: {reason}"))
}
