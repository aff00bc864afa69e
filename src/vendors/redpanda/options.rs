//! The options of `redpanda start`, and the order in which its sources override each other.

use std::ffi::OsString;
use std::path::Path;

use serde_json::{Value, json};

use super::properties::{Properties, into_items, parse_switch};
use super::{read_text, refusal};
use ottla_base::common::{Failure, hide_argument};
use ottla_config::{StartupSources, strip_quotes};

const NODE_FILE: &str = "/etc/redpanda/redpanda.yaml";
const CLUSTER_FILE_NAME: &str = ".bootstrap.yaml";

/// Each option with its variable and its property.
#[rustfmt::skip]
const ADDRESS_OPTIONS: &[[&str; 3]] = &[
    ["--kafka-addr",           "REDPANDA_KAFKA_ADDRESS",           "redpanda.kafka_api"],
    ["--advertise-kafka-addr", "REDPANDA_ADVERTISE_KAFKA_ADDRESS", "redpanda.advertised_kafka_api"],
    ["--rpc-addr",             "REDPANDA_RPC_ADDRESS",             "redpanda.rpc_server"],
    ["--advertise-rpc-addr",   "REDPANDA_ADVERTISE_RPC_ADDRESS",   "redpanda.advertised_rpc_api"],
    ["--seeds",                "REDPANDA_SEEDS",                   "redpanda.seed_servers"],
    ["--schema-registry-addr", "REDPANDA_SCHEMA_REGISTRY_ADDRESS", "schema_registry.schema_registry_api"],
    ["--pandaproxy-addr",      "REDPANDA_PANDAPROXY_ADDRESS",      "pandaproxy.pandaproxy_api"],
];
/// The other options with a value. From `--smp` on, they tune what Ottla does not have.
const VALUE_OPTIONS: &str = "--config --set --mode --node-id --memory --default-log-level \
    --smp -c --reserve-memory --cpuset --hugepages --install-dir --timeout --well-known-io \
    --advertise-pandaproxy-addr --logger-log-level --reactor-backend --io-properties \
    --io-properties-file --num-io-queues --max-io-requests --max-networking-io-control-blocks \
    --blocked-reactor-notify-ms --idle-poll-time-us --node-tuner-state-path";
/// None of these has an effect.
const SWITCHES: &str = "--overprovisioned --check --tune --lock-memory --unsafe-bypass-fsync \
    --thread-affinity --mbind --kernel-page-cache --poll-aio --abort-on-seastar-bad-alloc \
    --verbose -v";

pub(super) struct Options<'a> {
    values: Vec<(&'a str, &'a str)>,
    /// The arguments that are Ottla's own, beginning with a program name.
    pub own: Vec<OsString>,
}

impl<'a> Options<'a> {
    pub fn parse(all: &[&'a str]) -> Result<Self, Failure> {
        let mut options = Self { values: Vec::new(), own: vec!["ottla".into()] };
        let mut words = all.iter().copied().peekable();
        while let Some(word) = words.next() {
            let (name, attached) = word.split_once('=').unzip();
            let name = match name.unwrap_or(word) {
                "-s" => "--seeds",
                "-m" => "--memory",
                name => name,
            };
            let is_in = |list: &str| list.split(' ').any(|known| known == name);
            let mut value = || {
                let value = attached.or_else(|| words.next_if(|next| !next.starts_with("--")));
                let missing = || Failure::usage(format!("`{name}` needs a value"));
                value.map(strip_quotes).ok_or_else(missing)
            };
            if is_in(VALUE_OPTIONS) || ADDRESS_OPTIONS.iter().any(|row| row[0] == name) {
                options.values.push((name, value()?));
            } else if name == "--override" {
                options.own.extend([name.into(), value()?.into()]);
            } else if name == "--print-config" {
                options.own.push(name.into());
            } else if is_in(SWITCHES) {
                words.next_if(|next| parse_switch(next).is_some());
            } else if !["", "--", "\\"].contains(&word) {
                let word = hide_argument(name, all);
                return Err(Failure::usage(format!("`redpanda start` has no `{word}` in Ottla"))
                    .hint("remove it; `--override KEY=VALUE` gives one of Kafka's settings"));
            }
        }
        Ok(options)
    }

    fn all(&self, name: &str) -> impl Iterator<Item = &'a str> {
        self.values.iter().filter(move |entry| entry.0 == name).map(|entry| entry.1)
    }

    pub fn value(&self, name: &str) -> Option<&'a str> {
        self.all(name).last()
    }

    /// Merges the two files, the addresses and `--set`, of which the later ones override.
    pub fn properties(&self, sources: &StartupSources) -> Result<Properties, Failure> {
        let mut properties = Properties::default();
        properties.merge("redpanda", json!({})).map_err(Failure::usage)?;
        let node_file = self.value("--config").unwrap_or(NODE_FILE);
        let cluster_file = Path::new(node_file).with_file_name(CLUSTER_FILE_NAME);
        for (path, file) in [("", node_file), ("redpanda", &cluster_file.to_string_lossy())] {
            // A file that cannot be seen for lack of a right may still hold restrictions.
            let probe = sources.files.read_bounded(file.as_ref(), 0);
            let is_absent = probe.is_err_and(|it| it.kind() == std::io::ErrorKind::NotFound);
            if !is_absent || (path.is_empty() && file != NODE_FILE) {
                let merged = properties.merge_yaml(path, &read_text(file, sources)?);
                merged.map_err(|reason| Failure::usage(reason).at(file))?;
            }
        }
        for [option, variable, path] in ADDRESS_OPTIONS {
            let variable = sources.variable(variable).filter(|_| self.value(option).is_none());
            let mut lists: Vec<&str> = self.all(option).collect();
            lists.extend(variable.map(strip_quotes));
            let list = lists.join(",");
            let texts = list.split(',').map(str::trim).filter(|text| !text.is_empty());
            let texts: Vec<_> = texts.collect();
            if !texts.is_empty() {
                let before = into_items(properties.take(path));
                let entries: Vec<_> =
                    texts.iter().map(|text| address_entry(text, &before)).collect();
                let is_lost = |old: &Value| {
                    old["authentication_method"].as_str().is_some_and(|method| method != "none")
                        && entries.iter().all(|entry| entry["name"] != old["name"])
                };
                if before.iter().any(is_lost) {
                    return Err(refusal(option, "it would replace a listener that has logins")
                        .hint(format!("use the names that `{path}` has in {node_file}")));
                }
                properties.merge(path, entries.into()).map_err(|reason| refusal(option, reason))?;
            }
        }
        for assignment in self.all("--set") {
            let Some((path, text)) = assignment.split_once('=') else {
                return Err(refusal("--set", "its value is not of the form NAME=VALUE"));
            };
            properties.merge_yaml(path, strip_quotes(text)).map_err(|it| refusal(path, it))?;
        }
        if let Some(id) = self.value("--node-id") {
            properties.merge("redpanda.node_id", id.into()).map_err(Failure::usage)?;
        }
        Ok(properties)
    }
}

/// Turns `[NAME://]HOST[:PORT][|METHOD]` into an entry of the file. A listener that had logins
/// `before` keeps them.
fn address_entry(text: &str, before: &[Value]) -> Value {
    let (head, method) = text.split_once('|').unzip();
    let text = head.unwrap_or(text);
    let (name, address) = text.split_once("://").unzip();
    let address = address.unwrap_or(text);
    let (host, port) = address.rsplit_once(':').filter(|_| !address.ends_with(']')).unzip();
    let namesake = before.iter().find(|entry| entry["name"].as_str() == name);
    json!({
        "name": name,
        "address": host.unwrap_or(address).trim_matches(['[', ']']),
        "port": port,
        "authentication_method": method.or(namesake.and_then(|it| it["authentication_method"].as_str())),
    })
}
