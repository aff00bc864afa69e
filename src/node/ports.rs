//! The open listeners of a node, which follow `listeners` and the connection limits as they change.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;
use tokio::task::JoinHandle;

use super::error::NodeError;
use super::listeners::{self, BoundListener};
use super::{MemoryBudget, descriptors, settings};
use crate::broker::{Broker, Dispatcher};
use crate::config::{BrokerConfig, EndPoint};
use crate::net::{self, ConnectionQuotas, MemoryPool, ShutdownSignal, WarningRateLimits};

/// The listeners that are open, and what their connections share.
pub struct SocketServer {
    broker: Arc<Broker>,
    dispatch: Arc<Dispatcher>,
    quotas: Arc<ConnectionQuotas>,
    budget: MemoryBudget,
    frame_pool: MemoryPool,
    decoded_request_pool: MemoryPool,
    response_pool: MemoryPool,
    /// Counts the connections of all listeners.
    stop: ShutdownSignal,
    /// `None` once the node stops.
    listeners: Mutex<Option<Vec<OpenListener>>>,
}

struct OpenListener {
    endpoint: EndPoint,
    is_controller: bool,
    stop: ShutdownSignal,
    acceptors: Vec<JoinHandle<()>>,
}

impl SocketServer {
    /// Opens the ports: from here on a client that connects is served.
    /// - `taken`: the listeners of the static configuration.
    pub fn open(
        taken: Vec<BoundListener>,
        broker: &Arc<Broker>,
        budget: MemoryBudget,
        frames: MemoryPool,
    ) -> Result<Arc<Self>, NodeError> {
        let config = broker.config.load_full();
        let ports = Arc::new(Self {
            broker: broker.clone(),
            dispatch: Arc::new(Dispatcher::new(broker.clone())),
            quotas: ConnectionQuotas::new(settings::connection_limits(
                &config,
                &broker.env.net,
                budget,
            )),
            budget,
            frame_pool: frames,
            decoded_request_pool: budget.decoded_request_pool(),
            response_pool: budget.response_pool(),
            stop: ShutdownSignal::default(),
            listeners: Mutex::new(Some(Vec::new())),
        });
        for listener in taken {
            if ports.should_stay_open(&listener.endpoint, listener.info.is_controller, &config) {
                ports.listen(listener, &config)?;
            }
        }
        Ok(ports)
    }

    /// Opens the listeners of the dynamic configuration, now and as it changes. This comes after all
    /// static ports are open, so that a stored listener cannot take one and stop every start.
    /// - `changes`: notified when the listeners or limits of the live configuration have changed.
    pub fn open_dynamic(self: &Arc<Self>, changes: Arc<Notify>) {
        self.open_added(&self.broker.config.load_full());
        self.broker.env.tasks.spawn_data(self.clone().apply_config_changes(changes));
    }

    /// Ends all listeners. The result tells when their connections have ended too.
    pub fn close(&self) -> &ShutdownSignal {
        self.stop.trigger();
        self.listeners().take().into_iter().flatten().for_each(|listener| listener.stop.trigger());
        &self.stop
    }

    async fn apply_config_changes(self: Arc<Self>, changes: Arc<Notify>) {
        loop {
            tokio::select! {
                biased;
                () = self.stop.triggered() => return,
                () = changes.notified() => {}
            }
            let (ports, config) = (self.clone(), self.broker.config.load_full());
            for removed in self.close_removed(&config) {
                // Another listener may be about to take its port.
                for acceptor in removed.acceptors {
                    let _ = acceptor.await;
                }
                tracing::info!(listener = %removed.endpoint, "listener closed");
            }
            // Both look up host names, which may take seconds.
            let reconfigured = self.broker.env.tasks.spawn_blocking(move || {
                ports.quotas.configure(settings::connection_limits(
                    &config,
                    &ports.broker.env.net,
                    ports.budget,
                ));
                ports.open_added(&config);
            });
            if let Err(error) = reconfigured.await {
                tracing::error!(%error, "the listeners could not be reconfigured");
            }
        }
    }

    /// A node registers its addresses once, at its start. As in Kafka, a listener that others are
    /// sent to therefore keeps its static address, whatever is set later.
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
        let mut registered = image.broker(self.broker.id).into_iter().flat_map(|it| &it.endpoints);
        let is_advertised = is_controller || registered.any(|it| *it.name == *endpoint.name);
        if is_advertised {
            tracing::warn!(
                listener = %endpoint,
                "an advertised listener stays as it is; change it in the static settings and restart"
            );
        }
        is_advertised
    }

    fn close_removed(&self, config: &BrokerConfig) -> Vec<OpenListener> {
        let mut open = self.listeners();
        let Some(open) = open.as_mut() else { return Vec::new() };
        let removed = open
            .extract_if(.., |it| !self.should_stay_open(&it.endpoint, it.is_controller, config));
        removed.inspect(|listener| listener.stop.trigger()).collect()
    }

    /// A listener that cannot be opened costs only itself: the setting is stored by now, and a node
    /// that stopped over it could not be reached to take it back.
    fn open_added(&self, config: &BrokerConfig) {
        let most = descriptors::listeners_max(config.log.directories().len());
        for endpoint in &config.listeners.client {
            if self.listeners().iter().flatten().any(|open| open.endpoint.name == endpoint.name) {
                continue;
            }
            if self.listeners().iter().flatten().count() >= most {
                tracing::error!(
                    listener = %endpoint,
                    most,
                    "this listener and those after it are not opened: `ulimit -n` allows no more"
                );
                return;
            }
            let taken = listeners::bind_listener(endpoint, config, &self.broker.env);
            match taken.and_then(|taken| self.listen(taken, config)) {
                Ok(()) => tracing::info!(listener = %endpoint, "listener opened"),
                Err(error) => tracing::error!(listener = %endpoint, %error, "listener not opened"),
            }
        }
    }

    fn listen(&self, taken: BoundListener, config: &BrokerConfig) -> Result<(), NodeError> {
        let BoundListener { endpoint, info, sockets: bound, address } = taken;
        let sockets: Result<Vec<_>, _> = bound.into_iter().map(|bound| bound.listen()).collect();
        let sockets =
            sockets.map_err(|source| NodeError::Bind { address: address.to_string(), source })?;
        let stop = self.stop.for_listener();
        let shared = Arc::new(net::NetworkContext {
            env: self.broker.env.clone(),
            limits: settings::per_connection_limits(config, self.budget),
            frame_memory: self.frame_pool.clone(),
            decoded_memory: self.decoded_request_pool.clone(),
            response_memory: self.response_pool.clone(),
            metrics: self.broker.metrics.clone(),
            warn_limits: WarningRateLimits::default(),
            shutdown: stop.clone(),
        });
        let mut open = self.listeners();
        let Some(open) = open.as_mut() else { return Ok(()) };
        let accept = |socket| {
            let (info, service) = (info.clone(), self.dispatch.clone());
            let serving = net::serve(socket, info, service, shared.clone(), self.quotas.clone());
            self.broker.env.tasks.spawn_data(serving)
        };
        let acceptors = sockets.into_iter().map(accept).collect();
        open.push(OpenListener { endpoint, is_controller: info.is_controller, stop, acceptors });
        Ok(())
    }

    fn listeners(&self) -> MutexGuard<'_, Option<Vec<OpenListener>>> {
        self.listeners.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
