//! Binds the listeners' ports. This is the first step of startup, because the broker registers
//! their numbers. They begin to accept connections in the last step (`socket_server.rs`).

use std::collections::BTreeMap;
use std::fmt;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, Mutex};

use crate::NodeContext;
use crate::error::NodeError;
use ottla_base::common::{CompactSort, lock};
use ottla_base::env::{BoundSocket, Env};
use ottla_config::{BrokerConfig, EndPoint};
use ottla_metadata::Endpoint;
use ottla_net::{AdvertisedHost, ListenerInfo, ListenerSecurity};

/// A listener whose port is bound but not yet listening.
pub struct BoundListener {
    pub info: Arc<ListenerInfo>,
    /// One socket for each address of the host name, because some clients try IPv6 first.
    pub sockets: Vec<BoundSocket>,
    pub address: SocketAddr,
    pub endpoint: EndPoint,
    pub security: Option<ListenerSecurity>,
}

impl BoundListener {
    /// See [`ListenerSecurity::fetch_keys`].
    pub async fn fetch_keys(&self) -> Result<(), NodeError> {
        let Some(security) = &self.security else { return Ok(()) };
        Ok(security.fetch_keys().await?)
    }
}

/// The sockets of one port, and the address of the first.
type PortSockets = (Vec<BoundSocket>, SocketAddr);

/// Ports that were bound before their node starts, by host and number. Clones share them.
#[derive(Clone, Default)]
pub struct BoundPorts(Arc<Mutex<BTreeMap<(String, u16), PortSockets>>>);

impl BoundPorts {
    pub(crate) fn bind(&self, host: &str, port: u16, env: &Env) -> Result<SocketAddr, NodeError> {
        let (sockets, address) = bind(host, port, env)?;
        lock(&self.0).insert((host.to_owned(), address.port()), (sockets, address));
        Ok(address)
    }

    /// See [`BoundSocket::queue_connections`].
    pub(crate) fn queue_connections(&self, host: &str, port: u16) -> Result<(), NodeError> {
        let ports = lock(&self.0);
        let Some((sockets, address)) = ports.get(&(host.to_owned(), port)) else { return Ok(()) };
        let queued = sockets.iter().try_for_each(BoundSocket::queue_connections);
        queued.map_err(|source| NodeError::Bind { address: address.to_string(), source })
    }

    fn take(&self, endpoint: &EndPoint) -> Option<PortSockets> {
        lock(&self.0).remove(&(endpoint.host.clone(), endpoint.port))
    }
}

impl fmt::Debug for BoundPorts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(lock(&self.0).keys()).finish()
    }
}

/// Binds all listeners, or takes their sockets from `bound`. Client listeners come first in the
/// result.
pub fn bind_all(
    context: &NodeContext,
    bound: &BoundPorts,
) -> Result<Vec<BoundListener>, NodeError> {
    let config = &context.config;
    let all = config.listeners.client.iter().chain(&config.listeners.controller);
    all.map(|endpoint| bind_listener(endpoint, config, context, bound.take(endpoint))).collect()
}

pub fn bind_listener(
    endpoint: &EndPoint,
    config: &BrokerConfig,
    context: &NodeContext,
    bound: Option<PortSockets>,
) -> Result<BoundListener, NodeError> {
    let security = context.security.for_listener(endpoint, config)?;
    let env = &context.env;
    let listeners = &config.listeners;
    let port = endpoint.port;
    let mut all = listeners.client.iter().chain(&listeners.controller);
    // Two listeners may share a port, one for each family of addresses.
    let shares_port = port != 0 && all.any(|other| other != endpoint && other.port == port);
    // With this option Kafka's wildcard is closed to IPv6, which a firewall may rely on.
    let is_ipv4_only = config
        .java_property("java.net.preferIPv4Stack")
        .is_some_and(|it| it.eq_ignore_ascii_case("true"));
    let (sockets, address) = match shares_port || is_ipv4_only {
        true => {
            drop(bound);
            bind_each_address(&endpoint.host, port, env)?
        }
        false => bound.map_or_else(|| bind(&endpoint.host, port, env), Ok)?,
    };
    let is_controller = listeners.controller.contains(endpoint);
    let host =
        match config.ottla.advertise_per_client && listeners.advertises_no_host(&endpoint.name) {
            true => AdvertisedHost::PerClient,
            false => AdvertisedHost::Registered,
        };
    let info = ListenerInfo { name: endpoint.name.as_str().into(), is_controller, host };
    Ok(BoundListener {
        info: Arc::new(info),
        sockets,
        address,
        endpoint: endpoint.clone(),
        security,
    })
}

/// Binds at least one socket to `host:port`. As in Java, `0.0.0.0` and the empty host mean every
/// address of the machine, including IPv6. Port 0 picks a free port.
pub fn bind(host: &str, port: u16, env: &Env) -> Result<(Vec<BoundSocket>, SocketAddr), NodeError> {
    if matches!(host, "" | "0.0.0.0")
        && let Ok(bound) = env.net.bind((Ipv6Addr::UNSPECIFIED, port).into())
        && let Ok(address) = bound.local_addr()
    {
        return Ok((vec![bound], (Ipv4Addr::UNSPECIFIED, address.port()).into()));
    }
    bind_each_address(host, port, env)
}

/// Binds the same port on every address that `host` resolves to.
fn bind_each_address(
    host: &str,
    port: u16,
    env: &Env,
) -> Result<(Vec<BoundSocket>, SocketAddr), NodeError> {
    let display_address = format!("{}:{port}", if host.is_empty() { "0.0.0.0" } else { host });
    let bind_error = |source| NodeError::Bind { address: display_address.clone(), source };
    let mut sockets = Vec::new();
    let mut first = None::<SocketAddr>;
    let mut last_error = None;
    for mut address in resolve(host, port, env)? {
        address.set_port(first.map_or(port, |first| first.port()));
        match env.net.bind(address) {
            Ok(socket) => {
                first.get_or_insert(socket.local_addr().map_err(bind_error)?);
                sockets.push(socket);
            }
            // A machine without IPv6 still resolves names to it.
            Err(error) if error.kind() != ErrorKind::AddrInUse => last_error = Some(error),
            Err(error) => return Err(bind_error(error)),
        }
    }
    match first {
        Some(first) => Ok((sockets, first)),
        None => Err(bind_error(last_error.unwrap_or_else(|| ErrorKind::AddrNotAvailable.into()))),
    }
}

/// Sorts IPv4 addresses first, because every client can reach those.
fn resolve(host: &str, port: u16, env: &Env) -> Result<Vec<SocketAddr>, NodeError> {
    if host.is_empty() {
        return Ok(vec![SocketAddr::from((Ipv4Addr::UNSPECIFIED, port))]);
    }
    let resolved = env.net.resolve(host, port);
    let mut addresses = resolved
        .map_err(|source| NodeError::Resolve { address: format!("{host}:{port}"), source })?;
    addresses.compact_sort_by_key(SocketAddr::is_ipv6);
    addresses.dedup();
    Ok(addresses)
}

/// The addresses that the node gives to clients.
pub struct AdvertisedEndpoints {
    pub broker: Vec<Endpoint>,
    /// The addresses for clients that connect to the controller directly.
    pub controller: Vec<Endpoint>,
}

/// Resolves the machine's own name at most once, and only if a listener advertises it, because
/// that can be slow.
pub fn advertised_endpoints(
    config: &BrokerConfig,
    bound: &[BoundListener],
    env: &Env,
) -> AdvertisedEndpoints {
    let needs_name = bound.iter().any(|it| config.listeners.advertises_no_host(&it.info.name));
    let own_host = if needs_name { resolvable_host_name(env) } else { String::new() };
    let endpoint = |listener: &BoundListener| {
        let port = listener.address.port();
        let (host, port) = config.listeners.advertised_for(&listener.info.name, port, &own_host)?;
        Some(Endpoint {
            name: listener.info.name.clone(),
            host: host.into(),
            port,
            security_protocol: listener.endpoint.protocol as i16,
        })
    };
    let endpoints = |is_controller: bool| {
        let listeners =
            bound.iter().filter(|listener| listener.info.is_controller == is_controller);
        listeners.filter_map(endpoint).collect()
    };
    AdvertisedEndpoints { broker: endpoints(false), controller: endpoints(true) }
}

/// The machine's name, if the machine itself can resolve it.
fn resolvable_host_name(env: &Env) -> String {
    let name = env.net.host_name();
    match env.net.resolve(&name, 0) {
        Ok(addresses) if !addresses.is_empty() => name,
        _ => "localhost".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::env::{Clock, Files, Net, Random, Tasks};

    #[tokio::test]
    async fn the_wildcard_serves_both_families_and_shows_each_peer_in_its_own() {
        let clock = Clock::real();
        let random = Random::seeded(1);
        let files = Files::Real;
        let env =
            Env { clock, random, files, net: Net::Real { backlog: 8 }, tasks: Tasks::current() };
        // Not every machine has IPv6.
        let loopbacks = ["127.0.0.1:0", "[::1]:0"].map(|text| text.parse::<SocketAddr>().unwrap());
        for mut loopback in loopbacks.into_iter().filter(|address| env.net.bind(*address).is_ok()) {
            for host in ["", "0.0.0.0"] {
                let (mut bound, address) = bind(host, 0, &env).unwrap();
                let listener = bound.remove(0).listen().unwrap();
                loopback.set_port(address.port());
                let _client = env.net.connect(&loopback.to_string()).await.unwrap();
                assert_eq!(listener.accept().await.unwrap().1.ip(), loopback.ip());
            }
        }
    }
}
