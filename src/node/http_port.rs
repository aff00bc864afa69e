//! The port of `/health` and `/metrics`. A configured port must be free. The default port falls
//! back to a free one, so that several brokers can start on one host.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::error::NodeError;
use super::listeners;
use super::startup::Servers;
use crate::cluster::ControllerClient;
use crate::config::BrokerConfig;
use crate::env::{BoundSocket, Env, Listener};
use crate::http;
use crate::telemetry::Metrics;

/// Kubernetes gives a probe one second by default.
const QUORUM_PROBE_TIMEOUT: Duration = Duration::from_millis(800);

/// Asks the quorum's leader through `client`. A local cluster has none while no node runs.
pub async fn probe_quorum(client: Option<ControllerClient>) -> http::QuorumHealth {
    let Some(client) = client else { return http::QuorumHealth::Unreachable };
    let deadline = client.clock().deadline_in(QUORUM_PROBE_TIMEOUT);
    match client.can_spare_voter(deadline).await {
        Ok(true) => http::QuorumHealth::Ready,
        Ok(false) => http::QuorumHealth::Degraded,
        Err(_) => http::QuorumHealth::Unreachable,
    }
}

/// The HTTP port, bound but not yet listening.
pub struct HttpPort {
    socket: BoundSocket,
    address: SocketAddr,
}

impl HttpPort {
    /// Returns `None` where HTTP is switched off.
    pub fn reserve(config: &BrokerConfig, env: &Env) -> Result<Option<Self>, NodeError> {
        let Ok(port) = u16::try_from(config.ottla.http_port) else { return Ok(None) };
        let reservation = Self::bind(port, config, env)
            .or_else(|error| Self::fall_back_to_free_port(error, config, env));
        reservation.map(Some)
    }

    /// Serves the health and the metrics of one node.
    pub fn open(
        self,
        config: &BrokerConfig,
        env: &Env,
        metrics: &Arc<Metrics>,
        draining: &Arc<AtomicBool>,
        servers: &Servers,
    ) -> Result<(http::HttpServer, SocketAddr), NodeError> {
        let (metrics, draining) = (metrics.clone(), draining.clone());
        let probe = Arc::new(move || match draining.load(Ordering::Relaxed) {
            false => http::Health { is_ready: true, phase: "running" },
            true => http::Health { is_ready: false, phase: "draining" },
        });
        let metrics = Arc::new(move || metrics.render());
        let (publisher, client) = (servers.publisher(), servers.controller_client());
        let under_replicated =
            Arc::new(move || publisher.image().topics().under_replicated_count());
        let quorum: http::QuorumProbe = Arc::new(move || Box::pin(probe_quorum(client.clone())));
        let routes = http::HttpRoutes { metrics, probe, under_replicated, quorum, nodes: None };
        self.serve(config, env, routes)
    }

    pub fn serve(
        self,
        config: &BrokerConfig,
        env: &Env,
        routes: http::HttpRoutes,
    ) -> Result<(http::HttpServer, SocketAddr), NodeError> {
        // Two nodes that start together can both bind a port, but only one can listen on it.
        let (listener, address) = self
            .listen()
            .or_else(|error| Self::fall_back_to_free_port(error, config, env)?.listen())?;
        Ok((http::serve(listener, env, routes), address))
    }

    fn bind(port: u16, config: &BrokerConfig, env: &Env) -> Result<Self, NodeError> {
        let (mut sockets, address) = listeners::bind(&config.ottla.http_host, port, env)?;
        Ok(Self { socket: sockets.swap_remove(0), address })
    }

    fn listen(self) -> Result<(Listener, SocketAddr), NodeError> {
        let failure = |source| NodeError::Bind { address: self.address.to_string(), source };
        Ok((self.socket.listen().map_err(failure)?, self.address))
    }

    fn fall_back_to_free_port(
        error: NodeError,
        config: &BrokerConfig,
        env: &Env,
    ) -> Result<Self, NodeError> {
        let is_in_use = matches!(&error, NodeError::Bind { source, .. } if source.kind() == ErrorKind::AddrInUse);
        if !is_in_use || config.is_explicit("ottla.http.port") {
            return Err(NodeError::Http(Box::new(error)));
        }
        let free = Self::bind(0, config, env)?;
        let default = config.ottla.http_port;
        let address = free.address;
        tracing::warn!(default, %address, "the default HTTP port is in use, using a free one");
        Ok(free)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{StartupSources, load};
    use crate::node::testing::TestHost;

    #[test]
    fn only_the_default_port_falls_back_to_a_free_one() {
        let scenario = async |node: &crate::node::Node| {
            let reserve =
                |config| HttpPort::reserve(&config, &node.context.env).map(Option::unwrap);
            let [first, second] = [(); 2].map(|()| reserve(BrokerConfig::default()).unwrap());
            assert_eq!(first.address.port(), 9664);
            assert_ne!(second.address.port(), 9664);
            let variables = vec![("KAFKA_OTTLA_HTTP_PORT".into(), "9664".into())];
            let (explicit, _) =
                load(&StartupSources { variables, ..StartupSources::default() }).unwrap();
            let message = reserve(explicit).err().unwrap().into_failure().to_string();
            assert!(
                message.contains("`--http-port`") && !message.contains("`--port`"),
                "{message}"
            );
        };
        TestHost::new().start(&[("log.dirs", "/a")], scenario, false).unwrap();
    }
}
