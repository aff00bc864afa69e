//! The open listeners of one role. The broker and the controller have separate memory pools, so
//! that clients at their limit cannot hold up the quorum (decision D11).

use std::sync::{Arc, Mutex};

use super::listeners::BoundListener;
use crate::error::NodeError;
use crate::{NodeContext, settings};
use ottla_base::common::lock;
use ottla_base::env::{Instant, JoinHandle};
use ottla_config::EndPoint;
use ottla_net::{self as net, MemoryPool, ShutdownSignal, WarningRateLimits};
use ottla_security::Authorizer;

/// Listeners that share their memory pools and close together.
pub struct ListenerGroup {
    context: Arc<NodeContext>,
    authorizer: Option<Arc<dyn Authorizer>>,
    frame_pool: MemoryPool,
    decoded_request_pool: MemoryPool,
    response_pool: MemoryPool,
    sendfile_seats: net::SendfileSeats,
    /// Counts the connections of all listeners.
    shutdown: ShutdownSignal,
    /// `None` after shutdown has begun.
    listeners: Mutex<Option<Vec<OpenListener>>>,
}

struct OpenListener {
    endpoint: EndPoint,
    shutdown: ShutdownSignal,
    acceptors: Vec<JoinHandle<()>>,
}

impl ListenerGroup {
    pub fn new(
        context: &Arc<NodeContext>,
        frame_pool: MemoryPool,
        authorizer: Option<Arc<dyn Authorizer>>,
    ) -> Self {
        Self {
            context: context.clone(),
            authorizer,
            frame_pool,
            decoded_request_pool: context.budget.decoded_request_pool(),
            response_pool: context.budget.response_pool(),
            sendfile_seats: Default::default(),
            shutdown: ShutdownSignal::default(),
            listeners: Mutex::new(Some(Vec::new())),
        }
    }

    /// Starts accepting connections, which `serve` takes on.
    pub fn listen<F: Future<Output = ()> + Send + 'static>(
        &self,
        bound_listener: BoundListener,
        serve: impl Fn(net::Acceptor) -> F,
    ) -> Result<(), NodeError> {
        let NodeContext { env, metrics, budget, connection_limits, live_config, .. } =
            &*self.context;
        let BoundListener { endpoint, info, sockets: bound, address, security } = bound_listener;
        let sockets: Result<Vec<_>, _> = bound.into_iter().map(|bound| bound.listen()).collect();
        let sockets =
            sockets.map_err(|source| NodeError::Bind { address: address.to_string(), source })?;
        let shutdown = self.shutdown.for_listener();
        let network = Arc::new(net::NetworkContext {
            env: env.clone(),
            limits: settings::per_connection_limits(&live_config.load(), *budget, &info),
            frame_memory: self.frame_pool.clone(),
            decoded_memory: self.decoded_request_pool.clone(),
            response_memory: self.response_pool.clone(),
            headroom: self.context.headroom.clone(),
            sendfile_seats: self.sendfile_seats.clone(),
            metrics: metrics.clone(),
            warn_limits: WarningRateLimits::default(),
            shutdown: shutdown.clone(),
            security,
            authorizer: self.authorizer.clone(),
        });
        let mut open = lock(&self.listeners);
        let Some(open) = open.as_mut() else { return Ok(()) };
        let accept = |socket| {
            let (limits, rates) =
                (connection_limits.clone(), self.context.connection_rates.clone());
            let serving =
                serve(net::Acceptor::new(socket, info.clone(), network.clone(), limits, rates));
            // The runtime that accepts a connection also watches its socket.
            match info.is_controller {
                true => env.tasks.spawn_control(serving),
                false => env.tasks.spawn_data(serving),
            }
        };
        let acceptors = sockets.into_iter().map(accept).collect();
        lock(&self.context.security.open_listeners).insert(endpoint.name.clone());
        open.push(OpenListener { endpoint, shutdown, acceptors });
        Ok(())
    }

    pub fn endpoints(&self) -> Vec<EndPoint> {
        lock(&self.listeners).iter().flatten().map(|listener| listener.endpoint.clone()).collect()
    }

    /// Closes the listeners that `is_removed` selects, and waits until their ports are free.
    pub async fn close_where(&self, is_removed: impl Fn(&EndPoint) -> bool) {
        let removed: Vec<_> = match lock(&self.listeners).as_mut() {
            Some(open) => open.extract_if(.., |listener| is_removed(&listener.endpoint)).collect(),
            None => Vec::new(),
        };
        let endpoints: Vec<_> = removed.iter().map(|listener| listener.endpoint.clone()).collect();
        release_ports(removed).await;
        let is_closed = |name: &String| endpoints.iter().any(|endpoint| endpoint.name == *name);
        lock(&self.context.security.open_listeners).retain(|name| !is_closed(name));
        endpoints.iter().for_each(|listener| tracing::info!(%listener, "listener closed"));
    }

    /// Closes all listeners, and waits until `deadline` for their requests in progress.
    pub async fn close(&self, deadline: Instant) {
        let open = lock(&self.listeners).take();
        release_ports(open.unwrap_or_default()).await;
        if self.context.env.clock.timeout_at(deadline, self.shutdown.drained()).await.is_none() {
            let connections = self.shutdown.connection_count();
            tracing::warn!(connections, "shutting down with requests still in progress");
        }
    }
}

impl Drop for ListenerGroup {
    fn drop(&mut self) {
        lock(&self.listeners).iter().flatten().for_each(|listener| listener.shutdown.trigger());
    }
}

/// Closes `listeners`, and waits until their ports are free.
async fn release_ports(listeners: Vec<OpenListener>) {
    listeners.iter().for_each(|listener| listener.shutdown.trigger());
    for acceptor in listeners.into_iter().flat_map(|listener| listener.acceptors) {
        let _ = acceptor.await;
    }
}
