//! The settings of a local cluster (`ottla.brokers`), whose nodes share one process.
//!
//! The operator's settings describe the cluster as if it were a single node. Each node's own are
//! derived from them, with its id, roles, ports and directory.

use std::ops::Range;
use std::path::Path;

use super::switches::{SASL_KEY, TLS_KEY};
use crate::error::ConfigError;
use crate::keys::broker::BrokerConfig;
use crate::keys::known;
use crate::keys::table::RawConfig;
use crate::lookup::is_visible;
use crate::per_listener::{is_security_key, listener_key};
use crate::static_config::{ConfigOrigin, StaticConfig};
use crate::validation::listeners::EndPoint;
use ottla_base::env::Files;

pub(crate) const BROKERS_KEY: &str = "ottla.brokers";

/// The host of the listeners that only the cluster's own nodes use.
pub const LOCAL_PEER_HOST: &str = "127.0.0.1";

/// A node's directory in the data directory is named with this prefix and its id.
const NODE_DIR_PREFIX: &str = "node-";

/// The keys that differ from node to node, with the values that are as good as not setting them.
const PER_NODE_KEYS: &[(&str, &[&str])] = &[
    ("node.id", &["1"]),
    ("broker.id", &["1", "-1"]),
    ("process.roles", &["broker,controller", "controller,broker"]),
    ("controller.quorum.voters", &[""]),
    ("controller.quorum.bootstrap.servers", &[""]),
    ("controller.quorum.auto.join.enable", &["false"]),
    ("ottla.initial.controllers", &[""]),
    ("metadata.log.dir", &[]),
    ("cordoned.log.dirs", &[""]),
];

/// The ports of one node of a local cluster.
#[derive(Debug, Clone, Copy)]
pub struct LocalNodePorts {
    pub client: u16,
    /// The port for other brokers, which may be unable to reach the address that clients are told.
    pub inter_broker: u16,
    /// Only voters have one.
    pub controller: Option<u16>,
}

impl BrokerConfig {
    /// The number of nodes that share this process and its limits.
    pub fn process_node_count(&self) -> usize {
        self.ottla.brokers.map_or(1, |count| count as usize)
    }

    /// The ids of those nodes.
    pub fn process_node_ids(&self) -> Range<i32> {
        match self.ottla.brokers {
            Some(count) => self.ottla.brokers_first_id..self.ottla.brokers_first_id + count,
            None => self.node.node_id..self.node.node_id.saturating_add(1),
        }
    }

    /// The port at which each node of the local cluster is to listen for clients. 0 is any.
    pub fn local_client_ports(&self) -> Result<Vec<u16>, ConfigError> {
        let count = self.process_node_count();
        // It is text, because a list loses repeated items such as 0.
        if let Some(list) = &self.ottla.brokers_ports {
            let ports: Option<Vec<u16>> =
                list.split(',').map(|it| it.trim().parse().ok()).collect();
            let is_distinct = |ports: &Vec<u16>| {
                ports.iter().enumerate().all(|(at, port)| *port == 0 || !ports[..at].contains(port))
            };
            return ports.filter(|it| it.len() == count && is_distinct(it)).ok_or_else(|| {
                ConfigError::rule_with_hint(
                    format!("`ottla.brokers.ports` must be {count} different ports"),
                    "give each node a number up to 65535, or 0 for a free port",
                )
            });
        }
        let first = self.listeners.client[0].port;
        let highest = first.max(self.listeners.advertised[0].port);
        if usize::from(highest) + count - 1 > usize::from(u16::MAX) {
            return Err(ConfigError::rule_with_hint(
                format!("{count} consecutive ports from {highest} would exceed {}", u16::MAX),
                "give a lower `--port`, or 0 for free ones",
            ));
        }
        Ok((0..count as u16).map(|index| if first == 0 { 0 } else { first + index }).collect())
    }

    /// How many nodes of the local cluster are voters. Two would survive no more than one does.
    pub fn local_voter_count(&self) -> usize {
        if self.process_node_count() < 3 { 1 } else { 3 }
    }

    /// Derives the settings of the local cluster's nodes, in the order of their ids.
    pub fn local_nodes(&self, ports: &[LocalNodePorts]) -> Result<Vec<Self>, ConfigError> {
        let nodes = self.process_node_ids().zip(ports);
        let voters = nodes.clone().filter_map(|(id, ports)| {
            ports.controller.map(|port| format!("{id}@{LOCAL_PEER_HOST}:{port}"))
        });
        let voters = voters.collect::<Vec<_>>().join(",");
        nodes.map(|(id, ports)| self.local_node(id, *ports, &voters)).collect()
    }

    fn local_node(
        &self,
        id: i32,
        ports: LocalNodePorts,
        voters: &str,
    ) -> Result<Self, ConfigError> {
        let client = EndPoint { port: ports.client, ..self.listeners.client[0].clone() };
        let mut advertised = self.listeners.advertised[0].clone();
        advertised.port = match advertised.port == 0 || self.ottla.brokers_ports.is_some() {
            true => client.port,
            false => advertised.port + (id - self.ottla.brokers_first_id) as u16,
        };
        let peers = format!("PEERS://{LOCAL_PEER_HOST}:{}", ports.inter_broker);
        let (roles, controller) = match ports.controller {
            Some(port) => ("broker,controller", format!(",CONTROLLER://{LOCAL_PEER_HOST}:{port}")),
            None => ("broker", String::new()),
        };
        let node_dir = |dir: &String| {
            Path::new(dir).join(format!("{NODE_DIR_PREFIX}{id}")).to_string_lossy().into_owned()
        };
        let dirs: Vec<_> = self.log.directories().iter().map(node_dir).collect();
        let protocol = client.protocol.as_str();
        let protocols =
            format!("{}:{protocol},PEERS:{protocol},CONTROLLER:{protocol}", client.name);

        let mut statics = StaticConfig::clone(&self.layers.statics);
        statics.remove("security.inter.broker.protocol");
        statics.remove("log.dir");
        self.secure_peer_listeners(&mut statics);
        for (name, value) in [
            ("node.id", id.to_string()),
            ("broker.id", id.to_string()),
            ("process.roles", roles.to_owned()),
            ("listeners", format!("{client},{peers}{controller}")),
            ("advertised.listeners", format!("{advertised},{peers}")),
            ("listener.security.protocol.map", protocols),
            ("inter.broker.listener.name", "PEERS".to_owned()),
            ("controller.listener.names", "CONTROLLER".to_owned()),
            ("controller.quorum.voters", voters.to_owned()),
            ("log.dirs", dirs.join(",")),
            ("ottla.http.port", "-1".to_owned()),
        ] {
            statics.set(name, value, ConfigOrigin::Argument("--brokers".to_owned()));
        }
        if self.ottla.registry {
            statics.set(
                "ottla.registry.port",
                "-1",
                ConfigOrigin::Argument("--brokers".to_owned()),
            );
        }
        Self::from_statics(statics)
    }

    /// The nodes' own listeners are secured like the one for clients, so that they are no way
    /// around it.
    fn secure_peer_listeners(&self, statics: &mut StaticConfig) {
        let origin = ConfigOrigin::Argument("--brokers".to_owned());
        let client = &self.listeners.client[0];
        // The switches are expanded already, and their files belong to the whole cluster.
        statics.remove(SASL_KEY);
        statics.remove(TLS_KEY);
        let prefix = listener_key(&client.name, "");
        for listener in ["PEERS", "CONTROLLER"] {
            for (name, value, origin) in self.layers.statics.iter() {
                if let Some(rest) = name.strip_prefix(&prefix)
                    && is_security_key(known::strip_listener_prefix(name))
                {
                    statics.set(listener_key(listener, rest), value, origin.clone());
                }
            }
            if client.protocol.uses_tls() {
                // The certificate need not bear the loopback address, where these listen.
                let key = listener_key(listener, "ssl.endpoint.identification.algorithm");
                statics.set(key, "", origin.clone());
            }
        }
        if client.protocol.uses_sasl() {
            let mechanism = &self.sasl.mechanism_inter_broker_protocol;
            statics.set("sasl.mechanism.controller.protocol", mechanism, origin);
        }
    }
}

/// Rejects the settings that a local cluster would have to override.
pub(crate) fn check_per_node_keys(statics: &StaticConfig) -> Result<(), ConfigError> {
    if !statics.contains(BROKERS_KEY) {
        let Some((name, _, origin)) = statics.iter().find(|it| it.0.starts_with("ottla.brokers."))
        else {
            return Ok(());
        };
        let reason = format!("`{name}` describes a local cluster");
        return Err(ConfigError::rule_with_hint(reason, "add `--brokers N`").with_origin(origin));
    }
    for (name, harmless) in PER_NODE_KEYS {
        if let (Some(value), Some(origin)) = (statics.raw_value(name), statics.origin(name))
            && !harmless.contains(&value.trim())
        {
            let reason = format!("`{name}` cannot be set with `--brokers`: each node has its own");
            let hint = format!("remove `{name}`, or start each node as a process of its own");
            return Err(ConfigError::rule_with_hint(reason, hint).with_origin(origin));
        }
    }
    Ok(())
}

/// Checks the listeners of a local cluster, and that no data would be hidden by starting this many
/// nodes on the configured directories.
pub(crate) fn check(config: &BrokerConfig, files: &Files) -> Result<(), ConfigError> {
    if config.ottla.brokers.is_some() {
        check_listeners(config)?;
    }
    config.log.directories().iter().try_for_each(|dir| check_directory(dir, config, files))
}

fn check_listeners(config: &BrokerConfig) -> Result<(), ConfigError> {
    let listeners = &config.listeners;
    let ([_], []) = (&listeners.client[..], &listeners.controller[..]) else {
        return Err(ConfigError::rule_with_hint(
            "`--brokers` needs `listeners` to be one listener for clients, that of node 1",
            "remove the others; the nodes get their own listeners for talking to each other",
        ));
    };
    config.local_client_ports().map(drop)
}

fn check_directory(dir: &str, config: &BrokerConfig, files: &Files) -> Result<(), ConfigError> {
    let path = Path::new(dir);
    let is_formatted = match is_visible(files, &path.join("meta.properties")) {
        // A single node opens the directory itself, and may be able to start without it.
        Err(_) if config.ottla.brokers.is_none() => return Ok(()),
        result => result?,
    };
    let (reason, hint) = if is_formatted {
        if config.ottla.brokers.is_none() {
            return Ok(());
        }
        (
            format!("`{dir}` has the data of a single node, which `--brokers` would hide"),
            format!(
                "give another `--data-dir`, or move everything in it to `{}` to make it node 1",
                path.join(format!("{NODE_DIR_PREFIX}1")).display()
            ),
        )
    } else {
        let (stored, ids) = (stored_node_ids(path, files), config.process_node_ids());
        let (Some(&lowest), Some(&last)) = (stored.iter().min(), stored.iter().max()) else {
            return Ok(());
        };
        if config.ottla.brokers.is_some() && ids.contains(&lowest) && ids.contains(&last) {
            return Ok(());
        }
        let first = lowest.min(config.ottla.brokers_first_id);
        let mut arguments = format!("--brokers {}", last - first + 1);
        if first != 1 {
            arguments += &format!(" --set ottla.brokers.first.id={first}");
        }
        (
            format!("`{dir}` has the data of a local cluster with the nodes {first} to {last}"),
            format!("start it with `{arguments}`, or give another `--data-dir`"),
        )
    };
    Err(ConfigError::rule_with_hint(reason, hint))
}

/// The ids of the nodes that have or may have run in `dir`.
fn stored_node_ids(dir: &Path, files: &Files) -> Vec<i32> {
    let id_of = |name: String| {
        let id = name.strip_prefix(NODE_DIR_PREFIX)?.parse().ok()?;
        is_visible(files, &dir.join(name).join("meta.properties")).unwrap_or(true).then_some(id)
    };
    files.list(dir).into_iter().flatten().filter_map(|entry| id_of(entry.name)).collect()
}
