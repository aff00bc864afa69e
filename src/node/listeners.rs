//! The node's ports: taken first, so that they are known and registered, opened last.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use super::error::NodeError;
use crate::config::{BrokerConfig, EndPoint};
use crate::env::{BoundSocket, Env};
use crate::metadata::Endpoint;
use crate::net::{AdvertisedHost, ListenerInfo};

/// A port that is taken but not open.
pub struct BoundListener {
    pub info: Arc<ListenerInfo>,
    /// One per address of the host's name: some clients try IPv6 first.
    pub sockets: Vec<BoundSocket>,
    pub address: SocketAddr,
    pub endpoint: EndPoint,
}

/// Takes the ports of all listeners, the clients' first.
pub fn bind_all(config: &BrokerConfig, env: &Env) -> Result<Vec<BoundListener>, NodeError> {
    let all = config.listeners.client.iter().chain(&config.listeners.controller);
    all.map(|endpoint| bind_listener(endpoint, config, env)).collect()
}

/// Takes the port of one of the listeners of `config`.
pub fn bind_listener(
    endpoint: &EndPoint,
    config: &BrokerConfig,
    env: &Env,
) -> Result<BoundListener, NodeError> {
    let (listeners, port) = (&config.listeners, endpoint.port);
    let mut all = listeners.client.iter().chain(&listeners.controller);
    // Two listeners may share a port, one for each family of addresses.
    let (bound, address) = match port != 0 && all.any(|it| it != endpoint && it.port == port) {
        true => bind_each_address(&endpoint.host, port, env)?,
        false => bind(&endpoint.host, port, env)?,
    };
    let is_controller = listeners.controller.contains(endpoint);
    let host =
        match config.ottla.advertise_per_client && listeners.advertises_no_host(&endpoint.name) {
            true => AdvertisedHost::PerClient,
            false => AdvertisedHost::Registered,
        };
    let info = ListenerInfo { name: endpoint.name.as_str().into(), is_controller, host };
    Ok(BoundListener { info: Arc::new(info), sockets: bound, address, endpoint: endpoint.clone() })
}

/// Takes `host:port` with one socket at least. As in Java, `0.0.0.0` and the empty host are every
/// address of the machine, those of IPv6 too where it has any. Port 0 is a free one.
pub fn bind(host: &str, port: u16, env: &Env) -> Result<(Vec<BoundSocket>, SocketAddr), NodeError> {
    if matches!(host, "" | "0.0.0.0")
        && let Ok(bound) = env.net.bind((Ipv6Addr::UNSPECIFIED, port).into())
        && let Ok(address) = bound.local_addr()
    {
        return Ok((vec![bound], (Ipv4Addr::UNSPECIFIED, address.port()).into()));
    }
    bind_each_address(host, port, env)
}

/// Takes the same port on every address that the name has.
fn bind_each_address(
    host: &str,
    port: u16,
    env: &Env,
) -> Result<(Vec<BoundSocket>, SocketAddr), NodeError> {
    let shown = format!("{}:{port}", if host.is_empty() { "0.0.0.0" } else { host });
    let wrong = |source| NodeError::Bind { address: shown.clone(), source };
    let (mut taken, mut first, mut failed) = (Vec::new(), None::<SocketAddr>, None);
    for mut address in resolve(host, port, env)? {
        address.set_port(first.map_or(port, |first| first.port()));
        match env.net.bind(address) {
            Ok(bound) => {
                first.get_or_insert(bound.local_addr().map_err(wrong)?);
                taken.push(bound);
            }
            // A machine without IPv6 still resolves names to it.
            Err(error) if error.kind() != ErrorKind::AddrInUse => failed = Some(error),
            Err(error) => return Err(wrong(error)),
        }
    }
    match first {
        Some(first) => Ok((taken, first)),
        None => Err(wrong(failed.unwrap_or_else(|| ErrorKind::AddrNotAvailable.into()))),
    }
}

/// IPv4 first: that is what clients of a name without an IPv6 stack reach.
fn resolve(host: &str, port: u16, env: &Env) -> Result<Vec<SocketAddr>, NodeError> {
    if host.is_empty() {
        return Ok(vec![SocketAddr::from((Ipv4Addr::UNSPECIFIED, port))]);
    }
    let resolved = env.net.resolve(host, port);
    let mut addresses = resolved
        .map_err(|source| NodeError::Resolve { address: format!("{host}:{port}"), source })?;
    addresses.sort_by_key(SocketAddr::is_ipv6);
    addresses.dedup();
    Ok(addresses)
}

/// What is told of the listeners, by name.
pub struct AdvertisedEndpoints {
    pub broker: Vec<Endpoint>,
    /// To those who ask the controllers.
    pub controller: Vec<Endpoint>,
}

/// What is told of the listeners. The machine's own name is looked up once: that may take a while.
pub fn advertised_endpoints(
    config: &BrokerConfig,
    taken: &[BoundListener],
    env: &Env,
) -> AdvertisedEndpoints {
    let own_host = resolvable_host_name(env);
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
    let of = |is_controller: bool| {
        let listeners = taken.iter().filter(|one| one.info.is_controller == is_controller);
        listeners.filter_map(endpoint).collect()
    };
    AdvertisedEndpoints { broker: of(false), controller: of(true) }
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
    use crate::env::{Clock, Files, Net, Random, Tasks};

    #[tokio::test]
    async fn the_wildcard_serves_both_families_and_shows_each_peer_in_its_own() {
        let (clock, random, files) = (Clock::real(), Random::seeded(1), Files::Real);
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
