//! The port of the schema registry. A local cluster has one, which outlives its nodes.

use std::net::SocketAddr;

use super::http_port::HttpSocket;
use crate::http::registry::{self, BackendSource};
use crate::http::{HttpServer, TlsSource};
use crate::{MemoryBudget, NodeError, descriptors};
use ottla_base::env::Env;
use ottla_config::BrokerConfig;

/// The port, bound but not yet listening.
pub struct RegistryPort(HttpSocket);

fn failure(error: NodeError) -> NodeError {
    NodeError::Registry(Box::new(error))
}

impl RegistryPort {
    /// Returns `None` where the registry is off, or this node has no port for it.
    pub fn reserve(config: &BrokerConfig, env: &Env) -> Result<Option<Self>, NodeError> {
        let port = u16::try_from(config.ottla.registry_port).ok();
        let Some(port) = port.filter(|_| config.registry_listener().is_some()) else {
            return Ok(None);
        };
        // Whoever has asked for a registry would otherwise send schemas to some other program.
        let may_move =
            !["ottla.registry", "ottla.registry.port"].iter().any(|key| config.is_explicit(key));
        let socket = HttpSocket::bind(config.registry_host(), port, may_move, env);
        socket.map(|socket| Some(Self(socket))).map_err(failure)
    }

    /// Returns the server and its URL. A node must be running.
    pub fn open(
        self,
        config: &BrokerConfig,
        env: &Env,
        backends: BackendSource,
    ) -> Result<(HttpServer, String), NodeError> {
        let (listener, address) = self.0.listen(env).map_err(failure)?;
        let source = backends.clone();
        let current_tls = move || source()?.access.tls.clone();
        let tls = current_tls().map(|first| -> TlsSource {
            Box::new(move || current_tls().as_ref().unwrap_or(&first).server_config())
        });
        let url = url_of(address, tls.is_some(), config);
        tracing::info!(url, listener = config.registry_listener(), "the schema registry is open");
        let of_memory = MemoryBudget::from_config(config, &env.files).connections_max() / 4;
        let connections_max = descriptors::registry_connections_max(config).min(of_memory);
        Ok((registry::serve(listener, connections_max, config, env, backends, tls), url))
    }
}

/// A certificate has names, but without one the address spares clients an attempt at IPv6.
fn url_of(address: SocketAddr, has_tls: bool, config: &BrokerConfig) -> String {
    let scheme = if has_tls { "https" } else { "http" };
    let mut advertised = config.listeners.advertised.iter();
    let advertised =
        advertised.find(|it| Some(&*it.name) == config.registry_listener() && !it.host.is_empty());
    let host = match address.ip().is_unspecified() {
        true => advertised.map_or("localhost", |it| &it.host),
        false if has_tls => config.registry_host(),
        false => return format!("{scheme}://{address}"),
    };
    match host.trim_matches(['[', ']']) {
        host if host.contains(':') => format!("{scheme}://[{host}]:{}", address.port()),
        host => format!("{scheme}://{host}:{}", address.port()),
    }
}
