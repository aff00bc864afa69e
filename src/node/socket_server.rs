//! The node's open listeners, kept in step with `listeners` and the connection limits.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;
use tokio::task::JoinHandle;

use super::error::NodeError;
use super::listeners::{self, BoundListener};
use super::{MemoryBudget, descriptors, settings};
use crate::broker::{Broker, Dispatcher};
use crate::config::{BrokerConfig, EndPoint};
use crate::net::{self, ConnectionQuotas, MemoryPool, ShutdownSignal, WarningRateLimits};

/// The open listeners, and the quotas and memory pools that their connections share.
pub struct SocketServer {
    broker: Arc<Broker>,
    dispatcher: Arc<Dispatcher>,
    quotas: Arc<ConnectionQuotas>,
    budget: MemoryBudget,
    frame_pool: MemoryPool,
    decoded_request_pool: MemoryPool,
    response_pool: MemoryPool,
    /// Counts the connections of all listeners.
    shutdown: ShutdownSignal,
    /// The open listeners, or `None` after shutdown has begun.
    listeners: Mutex<Option<Vec<OpenListener>>>,
}

struct OpenListener {
    endpoint: EndPoint,
    is_controller: bool,
    shutdown: ShutdownSignal,
    acceptors: Vec<JoinHandle<()>>,
}

impl SocketServer {
    /// Starts accepting connections on the listeners of the static configuration.
    pub fn open(
        bound_listeners: Vec<BoundListener>,
        broker: &Arc<Broker>,
        budget: MemoryBudget,
        frame_pool: MemoryPool,
    ) -> Result<Arc<Self>, NodeError> {
        let config = broker.config.load_full();
        let server = Arc::new(Self {
            broker: broker.clone(),
            dispatcher: Arc::new(Dispatcher::new(broker.clone(), None)),
            quotas: ConnectionQuotas::new(settings::connection_limits(
                &config,
                &broker.env.net,
                budget,
            )),
            budget,
            frame_pool,
            decoded_request_pool: budget.decoded_request_pool(),
            response_pool: budget.response_pool(),
            shutdown: ShutdownSignal::default(),
            listeners: Mutex::new(Some(Vec::new())),
        });
        for listener in bound_listeners {
            if server.should_stay_open(&listener.endpoint, listener.info.is_controller, &config) {
                server.listen(listener, &config)?;
            }
        }
        Ok(server)
    }

    /// Opens the dynamically configured listeners, now and whenever `changes` is notified. Call it
    /// after all static ports are open, so that a stored listener cannot occupy one and fail every
    /// startup.
    pub fn open_dynamic(self: &Arc<Self>, changes: Arc<Notify>) {
        self.open_added(&self.broker.config.load_full());
        self.broker.env.tasks.spawn_data(self.clone().apply_config_changes(changes));
    }

    /// Closes all listeners. The caller can wait on the result for their connections to finish.
    pub fn close(&self) -> &ShutdownSignal {
        self.shutdown.trigger();
        self.listeners()
            .take()
            .into_iter()
            .flatten()
            .for_each(|listener| listener.shutdown.trigger());
        &self.shutdown
    }

    async fn apply_config_changes(self: Arc<Self>, changes: Arc<Notify>) {
        loop {
            tokio::select! {
                biased;
                () = self.shutdown.triggered() => return,
                () = changes.notified() => {}
            }
            let server = self.clone();
            let config = self.broker.config.load_full();
            for removed in self.close_removed(&config) {
                // Another listener may be about to take its port.
                for acceptor in removed.acceptors {
                    let _ = acceptor.await;
                }
                tracing::info!(listener = %removed.endpoint, "listener closed");
            }
            // Both look up host names, which may take seconds.
            let reconfigured = self.broker.env.tasks.spawn_blocking(move || {
                server.quotas.configure(settings::connection_limits(
                    &config,
                    &server.broker.env.net,
                    server.budget,
                ));
                server.open_added(&config);
            });
            if let Err(error) = reconfigured.await {
                tracing::error!(%error, "the listeners could not be reconfigured");
            }
        }
    }

    /// A node registers its addresses only at startup. As in Kafka, an advertised listener
    /// therefore keeps its static address, whatever is configured later.
    fn should_stay_open(
        &self,
        endpoint: &EndPoint,
        is_controller: bool,
        config: &BrokerConfig,
    ) -> bool {
        let listeners = &config.listeners;
        if listeners.client.contains(endpoint) || listeners.controller.contains(endpoint) {
            return true;
        }
        let image = self.broker.image();
        let mut registered =
            image.broker(self.broker.id).into_iter().flat_map(|broker| &broker.endpoints);
        let is_advertised = is_controller || registered.any(|other| *other.name == *endpoint.name);
        if is_advertised {
            tracing::warn!(
                listener = %endpoint,
                "an advertised listener cannot change dynamically; edit the settings and restart"
            );
        }
        is_advertised
    }

    fn close_removed(&self, config: &BrokerConfig) -> Vec<OpenListener> {
        let mut open = self.listeners();
        let Some(open) = open.as_mut() else { return Vec::new() };
        let removed = open.extract_if(.., |listener| {
            !self.should_stay_open(&listener.endpoint, listener.is_controller, config)
        });
        removed.inspect(|listener| listener.shutdown.trigger()).collect()
    }

    /// Only logs a listener that cannot be opened. The setting is already stored, and if the node
    /// stopped, the operator could not reach it to undo the change.
    fn open_added(&self, config: &BrokerConfig) {
        let listeners_max = descriptors::listeners_max(config.log.directories().len());
        for endpoint in &config.listeners.client {
            if self.listeners().iter().flatten().any(|open| open.endpoint.name == endpoint.name) {
                continue;
            }
            if self.listeners().iter().flatten().count() >= listeners_max {
                tracing::error!(
                    listener = %endpoint,
                    listeners_max,
                    "this listener and those after it are not opened: `ulimit -n` allows no more"
                );
                return;
            }
            let bound_listener = listeners::bind_listener(endpoint, config, &self.broker.env);
            match bound_listener.and_then(|bound_listener| self.listen(bound_listener, config)) {
                Ok(()) => tracing::info!(listener = %endpoint, "listener opened"),
                Err(error) => tracing::error!(listener = %endpoint, %error, "listener not opened"),
            }
        }
    }

    fn listen(
        &self,
        bound_listener: BoundListener,
        config: &BrokerConfig,
    ) -> Result<(), NodeError> {
        let BoundListener { endpoint, info, sockets: bound, address } = bound_listener;
        let sockets: Result<Vec<_>, _> = bound.into_iter().map(|bound| bound.listen()).collect();
        let sockets =
            sockets.map_err(|source| NodeError::Bind { address: address.to_string(), source })?;
        let shutdown = self.shutdown.for_listener();
        let context = Arc::new(net::NetworkContext {
            env: self.broker.env.clone(),
            limits: settings::per_connection_limits(config, self.budget),
            frame_memory: self.frame_pool.clone(),
            decoded_memory: self.decoded_request_pool.clone(),
            response_memory: self.response_pool.clone(),
            metrics: self.broker.metrics.clone(),
            warn_limits: WarningRateLimits::default(),
            shutdown: shutdown.clone(),
        });
        let mut open = self.listeners();
        let Some(open) = open.as_mut() else { return Ok(()) };
        let accept = |socket| {
            let info = info.clone();
            let service = self.dispatcher.clone();
            let serving = net::serve(socket, info, service, context.clone(), self.quotas.clone());
            self.broker.env.tasks.spawn_data(serving)
        };
        let acceptors = sockets.into_iter().map(accept).collect();
        open.push(OpenListener {
            endpoint,
            is_controller: info.is_controller,
            shutdown,
            acceptors,
        });
        Ok(())
    }

    fn listeners(&self) -> MutexGuard<'_, Option<Vec<OpenListener>>> {
        self.listeners.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
