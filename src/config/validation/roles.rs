//! A node's place in its cluster: its roles, the controllers that it knows of, and Kafka's rules
//! for both.
//!
//! A broker and controller that names no other node is exempt from most of these rules. Unlike
//! Kafka, it needs neither a controller listener nor an address for itself.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crate::error::ConfigError;
use crate::keys::broker::{BrokerConfig, NodeKeys};
use ottla_base::common::{HostAndPort, format_address};

const VOTERS_KEY: &str = "controller.quorum.voters";
pub(crate) const INITIAL_CONTROLLERS_KEY: &str = "ottla.initial.controllers";
pub(crate) const BOOTSTRAP_SERVERS_KEY: &str = "controller.quorum.bootstrap.servers";
/// The name of a controller listener on ZooKeeper's client port.
pub const ZOOKEEPER_LISTENER: &str = "ZOOKEEPER";

/// An entry of `controller.quorum.voters`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Voter {
    pub id: i32,
    /// The `host:port` of its first controller listener, with an IPv6 address in brackets.
    pub address: String,
}

/// Whether `host` stands for every address of a machine, so that nobody can connect to it.
pub(crate) fn is_wildcard(host: &str) -> bool {
    host.parse().is_ok_and(|address: IpAddr| address.is_unspecified())
}

impl NodeKeys {
    pub fn has_broker_role(&self) -> bool {
        self.process_roles.iter().any(|role| role == "broker")
    }

    pub fn has_controller_role(&self) -> bool {
        self.process_roles.iter().any(|role| role == "controller")
    }

    /// Whether the node stands in for ZooKeeper, or is a broker of such controllers. They have no
    /// settings for topics, so those of the brokers count.
    pub fn replaces_zookeeper(&self) -> bool {
        self.controller_listener_names.iter().any(|name| name == ZOOKEEPER_LISTENER)
    }

    /// The entries of `controller.quorum.voters`, in configured order.
    pub fn voters(&self) -> Vec<Voter> {
        self.controller_quorum_voters.iter().filter_map(|entry| parse_voter(entry).ok()).collect()
    }

    /// The entries of `ottla.initial.controllers`.
    pub fn initial_voters(&self) -> Vec<Voter> {
        self.initial_controllers.iter().filter_map(|entry| parse_initial_voter(entry)).collect()
    }

    /// This node's own entry among the static or the initial voters.
    pub(crate) fn own_voter(&self) -> Option<Voter> {
        self.voters()
            .into_iter()
            .chain(self.initial_voters())
            .find(|voter| voter.id == self.node_id)
    }

    /// Whether the settings describe a node that is of no use without others.
    pub(crate) fn needs_other_nodes(&self) -> bool {
        !(self.has_broker_role() && self.has_controller_role())
            || self.controller_quorum_voters.len() > 1
            || (self.controller_quorum_voters.is_empty()
                && self.initial_voters().iter().any(|voter| voter.id != self.node_id))
    }

    /// Rewrites each bootstrap server as the `host:port` that a connection takes.
    pub(crate) fn normalize_bootstrap_servers(&mut self) -> Result<(), ConfigError> {
        for server in &mut self.controller_quorum_bootstrap_servers {
            let parsed = HostAndPort::parse(server).filter(|address| address.has_valid_host());
            let address = parsed.ok_or_else(|| {
                ConfigError::rule(format!(
                    "Failed to parse host name from {server} for the configuration \
                     {BOOTSTRAP_SERVERS_KEY}. Each entry should be in the form \"{{host}}:{{port}}\""
                ))
            })?;
            *server = format_address(address.host, address.port);
        }
        Ok(())
    }
}

impl BrokerConfig {
    /// The `host:port` at which other nodes reach this controller, if there are any.
    pub fn own_quorum_address(&self) -> Option<String> {
        if !self.node.has_controller_role() || !self.node.needs_other_nodes() {
            return None;
        }
        let named = self.listeners.controller_advertised.iter().find(|it| !it.host.is_empty());
        let advertised = named.map(|it| format_address(&it.host, it.port));
        self.node.own_voter().map(|voter| voter.address).or(advertised)
    }
}

fn parse_voter(entry: &str) -> Result<Voter, ConfigError> {
    let Some((id, address)) = entry.split_once('@') else {
        return Err(ConfigError::rule(format!(
            "Invalid configuration value for {VOTERS_KEY}. Each entry should be in the form \
             `{{id}}@{{host}}:{{port}}`."
        )));
    };
    let Some(id) = id.trim().parse().ok().filter(|id| *id >= 0) else {
        return Err(ConfigError::rule(format!(
            "Failed to parse voter ID as an integer from {id} in {VOTERS_KEY}"
        )));
    };
    if address.contains('@') {
        return Err(ConfigError::rule_with_hint(
            format!("{VOTERS_KEY} has several voters in the entry `{entry}`"),
            "separate voters with commas",
        ));
    }
    let address = HostAndPort::parse(address).ok_or_else(|| voter_host_error(entry))?;
    Ok(Voter { id, address: format_address(address.host, address.port) })
}

/// The directory id is dropped, because each node tells its own.
fn parse_initial_voter(entry: &str) -> Option<Voter> {
    let (head, tail) = entry.rsplit_once(':')?;
    let voter = parse_voter(if tail.parse::<u16>().is_ok() { entry } else { head }).ok()?;
    let address = HostAndPort::parse(&voter.address)?;
    address.has_valid_host().then_some(voter)
}

fn check_initial_voters(node: &NodeKeys) -> Result<(), ConfigError> {
    let mut ids = BTreeSet::new();
    for entry in &node.initial_controllers {
        if !parse_initial_voter(entry).is_some_and(|voter| ids.insert(voter.id)) {
            let reason = "Each entry needs an id of its own and the form id@host:port[:directory]";
            return Err(ConfigError::invalid_value(INITIAL_CONTROLLERS_KEY, entry, reason));
        }
    }
    Ok(())
}

fn voter_host_error(entry: &str) -> ConfigError {
    ConfigError::rule(format!(
        "Failed to parse host name from entry {entry} for the configuration {VOTERS_KEY}. Each \
         entry should be in the form `{{id}}@{{host}}:{{port}}`."
    ))
}

/// Returns an error for the first rule that is violated.
pub(crate) fn check(config: &BrokerConfig) -> Result<(), ConfigError> {
    let node = &config.node;
    let voters = node.controller_quorum_voters.iter().map(|entry| parse_voter(entry));
    let voters = voters.collect::<Result<Vec<_>, _>>()?;
    check_membership(node, &voters)?;
    check_initial_voters(node)?;
    if voters.iter().any(|voter| voter.id != node.node_id) {
        check_voter_addresses(&voters)?;
    }
    match node.has_controller_role() {
        true => check_controller(config),
        false => check_broker_only(config),
    }
}

fn check_membership(node: &NodeKeys, voters: &[Voter]) -> Result<(), ConfigError> {
    for (index, voter) in voters.iter().enumerate() {
        if voters[..index].iter().any(|earlier| earlier.id == voter.id) {
            return Err(ConfigError::rule(format!("{VOTERS_KEY} has the id {} twice", voter.id)));
        }
    }
    let id = node.node_id;
    let is_voter = voters.iter().any(|voter| voter.id == id);
    let rule = match node.has_controller_role() {
        true if !is_voter && !voters.is_empty() => {
            format!("the 'controller' role, the node id {id} must")
        }
        false if is_voter => format!("just the 'broker' role, the node id {id} must not"),
        _ => return Ok(()),
    };
    let ids = voters.iter().map(|voter| voter.id.to_string()).collect::<Vec<_>>().join(", ");
    Err(ConfigError::rule(format!(
        "If process.roles contains {rule} be included in the set of voters {VOTERS_KEY}=Set({ids})"
    )))
}

fn check_voter_addresses(voters: &[Voter]) -> Result<(), ConfigError> {
    for (index, Voter { id, address }) in voters.iter().enumerate() {
        let parsed = HostAndPort::parse(address).filter(|parsed| parsed.has_valid_host());
        let HostAndPort { host, port } =
            parsed.ok_or_else(|| voter_host_error(&format!("{id}@{address}")))?;
        let reason = if is_wildcard(host) {
            format!("Host string ({host}) is not routeable ({VOTERS_KEY})")
        } else if port == 0 {
            format!("{VOTERS_KEY} has the port 0 for voter {id}")
        } else if voters[..index].iter().any(|earlier| earlier.address == *address) {
            format!("{VOTERS_KEY} has the address {address} twice")
        } else {
            continue;
        };
        let hint = "give each voter the address at which the other nodes reach it";
        return Err(ConfigError::rule_with_hint(reason, hint));
    }
    Ok(())
}

fn check_controller(config: &BrokerConfig) -> Result<(), ConfigError> {
    let BrokerConfig { node, listeners, .. } = config;
    if !node.has_broker_role() {
        check_controller_only(config)?;
    }
    let has_bootstrap_servers = !node.controller_quorum_bootstrap_servers.is_empty();
    if (node.needs_other_nodes() || has_bootstrap_servers) && listeners.controller.is_empty() {
        let name = node.controller_listener_names.first().map_or("CONTROLLER", String::as_str);
        let address = node.own_voter().map_or("HOST:9093".to_owned(), |voter| voter.address);
        return Err(ConfigError::rule_with_hint(
            "controller.listener.names must contain at least one value appearing in the \
             'listeners' configuration when running the KRaft controller role",
            format!("add `{name}://{address}` to `listeners`"),
        ));
    }
    if !node.needs_other_nodes() {
        return Ok(());
    }
    let is_listener =
        |name: &String| listeners.controller.iter().any(|it| it.name.eq_ignore_ascii_case(name));
    if !node.controller_listener_names.iter().all(is_listener) {
        return Err(ConfigError::rule(
            "controller.listener.names must only contain values appearing in the 'listeners' \
             configuration when running the KRaft controller role",
        ));
    }
    match listeners.controller_advertised.iter().find(|endpoint| is_wildcard(&endpoint.host)) {
        Some(endpoint) => Err(endpoint.nonroutable_error()),
        None => Ok(()),
    }
}

fn check_controller_only(config: &BrokerConfig) -> Result<(), ConfigError> {
    if let Some(listener) = config.listeners.client.first() {
        return Err(ConfigError::rule_with_hint(
            "The listeners config must only contain KRaft controller listeners from \
             controller.listener.names when process.roles=controller",
            format!("remove `{listener}` from `listeners`"),
        ));
    }
    let inter_broker = config.node.inter_broker_listener_name.as_deref();
    if inter_broker.is_some_and(|name| super::listeners::is_controller(name, &config.node)) {
        return Err(ConfigError::rule(
            "controller.listener.names must not contain an explicitly set \
             inter.broker.listener.name configuration value when process.roles=controller",
        ));
    }
    Ok(())
}

fn check_broker_only(config: &BrokerConfig) -> Result<(), ConfigError> {
    let node = &config.node;
    if node.controller_quorum_voters.is_empty()
        && node.controller_quorum_bootstrap_servers.is_empty()
        && node.initial_controllers.is_empty()
    {
        return Err(ConfigError::rule_with_hint(
            format!(
                "If using process.roles, either {BOOTSTRAP_SERVERS_KEY} must contain the set of \
                 bootstrap controllers or {VOTERS_KEY} must contain a parseable set of controllers."
            ),
            "name the controllers, or set `process.roles=broker,controller` for a single node",
        ));
    }
    if let Some(listener) = config.listeners.controller.first() {
        return Err(ConfigError::rule_with_hint(
            "controller.listener.names must not contain a value appearing in the 'listeners' \
             configuration when running KRaft with just the broker role",
            format!("remove `{listener}` from `listeners`"),
        ));
    }
    if node.controller_quorum_auto_join_enable {
        return Err(ConfigError::rule(
            "controller.quorum.auto.join.enable is only supported when process.roles contains the \
             'controller' role.",
        ));
    }
    Ok(())
}

/// Describes the settings of a node among several that Kafka accepts but that will not work.
pub(crate) fn warnings(config: &BrokerConfig) -> Vec<String> {
    let node = &config.node;
    let mut warnings = Vec::new();
    if !node.needs_other_nodes() && config.process_node_count() == 1 {
        return warnings;
    }
    let (interval, timeout) = (node.broker_heartbeat_interval, node.broker_session_timeout);
    if interval * 2 > timeout {
        let (interval, timeout) = (interval.as_millis(), timeout.as_millis());
        warnings.push(format!(
            "broker.heartbeat.interval.ms ({interval} ms) must be less than or equal to half of \
             the broker.session.timeout.ms ({timeout} ms), or brokers may be fenced while they run"
        ));
    }
    warnings
}
