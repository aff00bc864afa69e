//! Parses `listeners`, `advertised.listeners` and related keys, and validates them by Kafka's
//! rules.

use std::fmt;
use std::net::IpAddr;

use super::roles::is_wildcard;
use crate::error::ConfigError;
use crate::keys::broker::NodeKeys;
use ottla_base::common::{HostAndPort, format_address};

/// A listener's security protocol. The discriminant is Kafka's id, as used in registration records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i16)]
pub enum SecurityProtocol {
    Plaintext = 0,
    Ssl = 1,
    SaslPlaintext = 2,
    SaslSsl = 3,
}

impl SecurityProtocol {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Plaintext => "PLAINTEXT",
            Self::Ssl => "SSL",
            Self::SaslPlaintext => "SASL_PLAINTEXT",
            Self::SaslSsl => "SASL_SSL",
        }
    }

    pub fn uses_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }

    pub fn uses_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }

    pub(crate) fn with(uses_tls: bool, uses_sasl: bool) -> Self {
        match (uses_tls, uses_sasl) {
            (false, false) => Self::Plaintext,
            (true, false) => Self::Ssl,
            (false, true) => Self::SaslPlaintext,
            (true, true) => Self::SaslSsl,
        }
    }

    /// Parses the name in any case.
    pub fn from_name(protocol_name: &str) -> Option<Self> {
        let all = [Self::Plaintext, Self::Ssl, Self::SaslPlaintext, Self::SaslSsl];
        all.into_iter().find(|protocol| protocol.as_str().eq_ignore_ascii_case(protocol_name))
    }
}

/// The bind address or advertised address of a listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndPoint {
    /// The listener name, normalized to upper case as in Kafka.
    pub name: String,
    /// An empty host binds every address and advertises the machine's host name.
    pub host: String,
    /// Port 0 selects a free port.
    pub port: u16,
    pub protocol: SecurityProtocol,
}

impl EndPoint {
    /// The error for advertising a wildcard address.
    pub(crate) fn nonroutable_error(&self) -> ConfigError {
        let Self { name, host, port, .. } = self;
        ConfigError::rule_with_hint(
            format!(
                "advertised.listeners cannot use the nonroutable meta-address {host}. Use a \
                 routable IP address."
            ),
            format!(
                "set `advertised.listeners` to what clients can reach, such as \
                 {name}://localhost:{port}"
            ),
        )
    }
}

impl fmt::Display for EndPoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", self.name, format_address(&self.host, self.port))
    }
}

/// The listeners of the node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listeners {
    /// The listeners for clients and brokers, in configured order. Only a node without the broker
    /// role has none.
    pub client: Vec<EndPoint>,
    /// The controller listeners, in configured order. A single-node quorum may have none.
    pub controller: Vec<EndPoint>,
    /// The advertised addresses of some or all client listeners. Host and port may be unspecified;
    /// [`Listeners::advertised_for`] fills them in.
    pub advertised: Vec<EndPoint>,
    /// The advertised address of each controller listener, which defaults to its bind address, or
    /// to the node's address among the voters if that is a wildcard.
    pub controller_advertised: Vec<EndPoint>,
    /// The name of the advertised listener that other brokers use.
    pub inter_broker: String,
    /// The protocol of connections to brokers.
    pub inter_broker_protocol: SecurityProtocol,
    /// The name of the listener at which controllers are reached. This node need not have it.
    pub controller_name: String,
    /// The protocol of connections to controllers.
    pub controller_protocol: SecurityProtocol,
    /// Whether the node lacks the controller role.
    has_remote_controllers: bool,
}

impl Listeners {
    /// Parses and validates the listener keys. Errors have Kafka's messages.
    ///
    /// `is_map_explicit` says whether the operator has set `listener.security.protocol.map`. If
    /// not, controller listeners default to plaintext, provided that no other protocol is in use.
    pub(crate) fn from_keys(node: &NodeKeys, is_map_explicit: bool) -> Result<Self, ConfigError> {
        let mut protocols = parse_protocol_map(&node.listener_security_protocol_map)?;
        if !is_map_explicit
            && node.listeners.iter().all(|text| is_plaintext_or_controller(text, node))
        {
            let names = node.controller_listener_names.iter().map(|name| name.to_uppercase());
            protocols.extend(names.map(|name| (name, SecurityProtocol::Plaintext)));
        }
        let all = parse_endpoints(&node.listeners, &protocols)?;
        check_ports(&node.listeners, &all)?;
        let (controller, client): (Vec<_>, Vec<_>) =
            all.iter().cloned().partition(|endpoint| is_controller(&endpoint.name, node));
        let advertised = match &node.advertised_listeners {
            Some(entries) => parse_endpoints(entries, &protocols)?,
            None => client.clone(),
        };
        let (controller_overrides, mut advertised): (Vec<_>, Vec<_>) =
            advertised.into_iter().partition(|listener| is_controller(&listener.name, node));
        advertised.retain(|_| node.has_broker_role());
        let advertised_address = |listener: &EndPoint| {
            let explicit = controller_overrides.iter().find(|other| other.name == listener.name);
            explicit.cloned().unwrap_or_else(|| default_controller_address(listener, node))
        };
        let controller_advertised = controller.iter().map(advertised_address).collect();
        let inter_broker = match &node.inter_broker_listener_name {
            Some(name) => name.to_uppercase(),
            None => node.security_inter_broker_protocol.clone(),
        };
        check_inter_broker(node, &protocols, &inter_broker)?;
        let first_name = node.controller_listener_names.first();
        let controller_name = first_name.map(|name| name.to_uppercase()).unwrap_or_default();
        // The map may lack a name only if the node makes no such connection.
        let protocol =
            |name: &str| find_protocol(&protocols, name).unwrap_or(SecurityProtocol::Plaintext);
        let listeners = Self {
            inter_broker_protocol: protocol(&inter_broker),
            controller_protocol: protocol(&controller_name),
            client,
            controller,
            advertised,
            controller_advertised,
            inter_broker,
            controller_name,
            has_remote_controllers: !node.has_controller_role(),
        };
        if node.has_broker_role() {
            listeners.check_advertised(&all)?;
        }
        if !node.has_controller_role() {
            check_remote_controller_protocols(node, &protocols)?;
        }
        Ok(listeners)
    }

    /// The name and protocol of each listener whose settings the node uses: its own, and the
    /// controllers' listener if it only connects to that one.
    pub fn in_use(&self) -> impl Iterator<Item = (&str, SecurityProtocol)> {
        let own = self.client.iter().chain(&self.controller);
        let remote = (self.controller_name.as_str(), self.controller_protocol);
        own.map(|listener| (listener.name.as_str(), listener.protocol))
            .chain(self.has_remote_controllers.then_some(remote))
    }

    /// The protocol of the first client listener, or without one of the first controller listener.
    pub fn first_protocol(&self) -> SecurityProtocol {
        self.in_use().next().map_or(SecurityProtocol::Plaintext, |(_, protocol)| protocol)
    }

    /// The protocol of the listener `name`, in any case, if it is [in use](Self::in_use).
    pub fn protocol_of(&self, name: &str) -> Option<SecurityProtocol> {
        self.in_use().find(|(other, _)| other.eq_ignore_ascii_case(name)).map(|(_, found)| found)
    }

    /// The advertised host and port of listener `name`, which is bound to `port`. `default_host`,
    /// usually the machine's name, is used if the listener advertises no host.
    pub fn advertised_for(
        &self,
        name: &str,
        port: u16,
        default_host: &str,
    ) -> Option<(String, u16)> {
        let mut advertised = self.advertised.iter().chain(&self.controller_advertised);
        let endpoint = advertised.find(|endpoint| endpoint.name == name)?;
        let host = if endpoint.host.is_empty() { default_host } else { &endpoint.host };
        let port = if endpoint.port == 0 { port } else { endpoint.port };
        Some((host.to_owned(), port))
    }

    /// Whether the advertised host of listener `name` is unspecified.
    pub fn advertises_no_host(&self, name: &str) -> bool {
        let mut all = self.advertised.iter().chain(&self.controller_advertised);
        all.any(|endpoint| endpoint.name == name && endpoint.host.is_empty())
    }

    /// Rejects dynamic settings that give a listener of `before` another protocol.
    pub(crate) fn check_same_protocols(&self, before: &Self) -> Result<(), String> {
        let is_changed = |(name, protocol): &(&str, SecurityProtocol)| {
            self.protocol_of(name).is_some_and(|now| now != *protocol)
        };
        match before.in_use().find(is_changed) {
            Some((name, _)) => Err(format!(
                "Security protocol cannot be updated for existing listener ListenerName({name})"
            )),
            None => Ok(()),
        }
    }

    fn check_advertised(&self, all: &[EndPoint]) -> Result<(), ConfigError> {
        let names = |endpoints: &[EndPoint]| {
            endpoints.iter().map(|endpoint| endpoint.name.as_str()).collect::<Vec<_>>().join(",")
        };
        if self.advertised.is_empty() {
            return Err(ConfigError::rule(
                "There must be at least one broker advertised listener. Perhaps all listeners \
                 appear in controller.listener.names?",
            ));
        }
        if !self.advertised.iter().any(|endpoint| endpoint.name == self.inter_broker) {
            return Err(ConfigError::rule_with_hint(
                format!(
                    "inter.broker.listener.name must be a listener name defined in \
                     advertised.listeners. The valid options based on currently configured \
                     listeners are {}",
                    names(&self.advertised)
                ),
                format!("set `inter.broker.listener.name={}`", self.advertised[0].name),
            ));
        }
        let is_unknown = |endpoint: &EndPoint| all.iter().all(|known| known.name != endpoint.name);
        if self.advertised.iter().any(is_unknown) {
            return Err(ConfigError::rule(format!(
                "advertised.listeners listener names must be equal to or a subset of the ones \
                 defined in listeners. Found {}. The valid options based on the current \
                 configuration are {}",
                names(&self.advertised),
                names(all)
            )));
        }
        match self.advertised.iter().find(|endpoint| is_wildcard(&endpoint.host)) {
            Some(endpoint) => Err(endpoint.nonroutable_error()),
            None => Ok(()),
        }
    }
}

pub(crate) fn is_controller(name: &str, node: &NodeKeys) -> bool {
    node.controller_listener_names
        .iter()
        .any(|controller_name| controller_name.eq_ignore_ascii_case(name))
}

/// What a controller listener advertises if `advertised.listeners` does not mention it.
fn default_controller_address(listener: &EndPoint, node: &NodeKeys) -> EndPoint {
    // A single node leaves an empty host as it is, so that it can be chosen for each client.
    let needs_host = listener.host.is_empty() && node.needs_other_nodes();
    if !needs_host && !is_wildcard(&listener.host) {
        return listener.clone();
    }
    let first_name = node.controller_listener_names.first();
    let is_first = first_name.is_some_and(|name| name.eq_ignore_ascii_case(&listener.name));
    let voter = node.own_voter().filter(|_| is_first);
    match voter.as_ref().and_then(|voter| HostAndPort::parse(&voter.address)) {
        Some(HostAndPort { host, port }) if !is_wildcard(host) => {
            EndPoint { host: host.to_owned(), port, ..listener.clone() }
        }
        _ => EndPoint { host: String::new(), ..listener.clone() },
    }
}

/// A node without the controller role takes the protocol for reaching the controllers from the map.
fn check_remote_controller_protocols(
    node: &NodeKeys,
    protocols: &SecurityProtocolMap,
) -> Result<(), ConfigError> {
    for name in node.controller_listener_names.iter().map(|name| name.to_uppercase()) {
        if find_protocol(protocols, &name).is_some() {
            continue;
        }
        let reason = format!(
            "Controller listener with name {name} defined in controller.listener.names not found \
             in listener.security.protocol.map"
        );
        let hint = format!("write `{name}:PLAINTEXT` in `listener.security.protocol.map`");
        return Err(ConfigError::rule_with_hint(reason, hint));
    }
    Ok(())
}

fn is_plaintext_or_controller(text: &str, node: &NodeKeys) -> bool {
    let name = text.split("://").next().unwrap_or(text);
    name.eq_ignore_ascii_case("PLAINTEXT") || is_controller(name, node)
}

fn check_inter_broker(
    node: &NodeKeys,
    protocols: &SecurityProtocolMap,
    inter_broker: &str,
) -> Result<(), ConfigError> {
    if node.inter_broker_listener_name.is_some()
        && !protocols.iter().any(|(name, _)| name == inter_broker)
    {
        return Err(ConfigError::rule(format!(
            "Listener with name {inter_broker} defined in inter.broker.listener.name not found \
             in listener.security.protocol.map."
        )));
    }
    Ok(())
}

type SecurityProtocolMap = Vec<(String, SecurityProtocol)>;

fn find_protocol(protocols: &SecurityProtocolMap, name: &str) -> Option<SecurityProtocol> {
    protocols.iter().find(|(known, _)| known == name).map(|(_, protocol)| *protocol)
}

pub(crate) fn parse_protocol_map(text: &str) -> Result<SecurityProtocolMap, ConfigError> {
    let mut protocols = SecurityProtocolMap::new();
    for entry in text.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
        let (name, protocol_name) = entry.rsplit_once(':').ok_or_else(|| {
            ConfigError::rule_with_hint(
                format!(
                    "Error parsing configuration property 'listener.security.protocol.map': \
                     `{entry}` has no protocol"
                ),
                format!("write `{entry}:PLAINTEXT`"),
            )
        })?;
        let protocol = SecurityProtocol::from_name(protocol_name.trim()).ok_or_else(|| {
            ConfigError::rule_with_hint(
                format!(
                    "Invalid security protocol `{}` defined in listener.security.protocol.map",
                    protocol_name.trim()
                ),
                "PLAINTEXT, SSL, SASL_PLAINTEXT and SASL_SSL are security protocols",
            )
        })?;
        protocols.push((name.trim().to_uppercase(), protocol));
    }
    Ok(protocols)
}

fn listener_error_message(entries: &[String], reason: &str) -> String {
    format!("Error creating broker listeners from '[{}]': {reason}", entries.join(", "))
}

fn parse_endpoints(
    entries: &[String],
    protocols: &SecurityProtocolMap,
) -> Result<Vec<EndPoint>, ConfigError> {
    let mut endpoints: Vec<EndPoint> = Vec::new();
    for text in entries {
        let endpoint = parse_endpoint(entries, text, protocols)?;
        if endpoints.iter().any(|other| other.name == endpoint.name) {
            let list = entries.join(", ");
            let reason = format!("Each listener must have a different name, listeners: [{list}]");
            return Err(ConfigError::rule(listener_error_message(entries, &reason)));
        }
        endpoints.push(endpoint);
    }
    Ok(endpoints)
}

fn parse_endpoint(
    entries: &[String],
    text: &str,
    protocols: &SecurityProtocolMap,
) -> Result<EndPoint, ConfigError> {
    let parse_error = || {
        ConfigError::rule_with_hint(
            listener_error_message(
                entries,
                &format!("Unable to parse {text} to a broker endpoint"),
            ),
            "write NAME://host:port, such as PLAINTEXT://localhost:9092",
        )
    };
    let (name, address) = text.split_once("://").ok_or_else(parse_error)?;
    let (host, port) = address.rsplit_once(':').ok_or_else(parse_error)?;
    let bracketed = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    let host = bracketed.unwrap_or(host);
    let is_host_byte =
        |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte) || byte == b'%';
    let is_host = host.bytes().all(|byte| is_host_byte(byte) || byte == b':');
    let port: u16 = port.parse().map_err(|_| parse_error())?;
    if name.is_empty() || !is_host {
        return Err(parse_error());
    }
    let name = name.to_uppercase();
    let protocol = find_protocol(protocols, &name).ok_or_else(|| {
        ConfigError::rule_with_hint(
            listener_error_message(
                entries,
                &format!("No security protocol defined for listener {name}"),
            ),
            format!("add `{name}:PLAINTEXT` to `listener.security.protocol.map`"),
        )
    })?;
    Ok(EndPoint { name, host: host.to_owned(), port, protocol })
}

/// Two listeners may share a port only when one is on an IPv4 and one on an IPv6 address.
fn check_ports(entries: &[String], all: &[EndPoint]) -> Result<(), ConfigError> {
    let list = entries.join(", ");
    for (index, listener) in all.iter().enumerate() {
        let same_port: Vec<_> = all[index..]
            .iter()
            .filter(|other| other.port == listener.port && listener.port != 0)
            .collect();
        let addresses: Vec<IpAddr> =
            same_port.iter().filter_map(|endpoint| endpoint.host.parse().ok()).collect();
        let reason = match (same_port.as_slice(), addresses.as_slice()) {
            ([] | [_], _) => continue,
            ([_, _], [a, b]) if a.is_ipv4() != b.is_ipv4() => continue,
            (_, []) => format!("Each listener must have a different port, listeners: [{list}]"),
            _ => format!(
                "If you have two listeners on the same port then one needs to be IPv4 and the \
                 other IPv6, listeners: [{list}], port: {}",
                listener.port
            ),
        };
        return Err(ConfigError::rule(listener_error_message(entries, &reason)));
    }
    Ok(())
}
