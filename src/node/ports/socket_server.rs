//! The broker's listeners, kept in step with `listeners` and the connection limits.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;

use super::listener_group::ListenerGroup;
use super::listeners::{self, BoundListener};
use crate::error::NodeError;
use crate::{NodeContext, descriptors};
use ottla_base::env::AbortOnDropHandle;
use ottla_broker::{Broker, Dispatcher};
use ottla_config::{BrokerConfig, EndPoint};
use ottla_security::Authorizer;

/// How long an identity provider may hold up the ready line or the next change of settings.
const OPENING_WAIT: Duration = Duration::from_secs(2);
/// The pause before a listener asks a failed identity provider again.
const PROVIDER_PAUSE: Duration = Duration::from_secs(2);

/// The tasks of the added listeners that still wait for their identity provider.
type WaitingListeners = Vec<AbortOnDropHandle<()>>;

/// The listeners for clients and other brokers.
pub struct SocketServer {
    context: Arc<NodeContext>,
    broker: Arc<Broker>,
    dispatcher: Arc<Dispatcher>,
    pub listeners: ListenerGroup,
}

impl SocketServer {
    pub fn new(
        context: &Arc<NodeContext>,
        broker: &Arc<Broker>,
        authorizer: Option<Arc<dyn Authorizer>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: context.clone(),
            broker: broker.clone(),
            dispatcher: Arc::new(Dispatcher::new(broker.clone(), authorizer.clone())),
            listeners: ListenerGroup::new(context, context.frame_pool.clone(), authorizer),
        })
    }

    /// Starts accepting connections on the listeners of the static configuration.
    pub fn open(&self, bound_listeners: Vec<BoundListener>) -> Result<(), NodeError> {
        let config = self.broker.config.load_full();
        if config.network != self.context.config.network
            || config.quota != self.context.config.quota
            || config.listener_limits().ne(self.context.config.listener_limits())
        {
            self.context.configure_quotas();
        }
        for listener in bound_listeners {
            if self.should_stay_open(&listener.endpoint, &config) {
                self.listeners
                    .listen(listener, |it| ottla_hot::serve(it, self.dispatcher.clone()))?;
            }
        }
        Ok(())
    }

    /// Opens the dynamically configured listeners. Call it after all static ports are open, so that a
    /// stored listener cannot occupy one and fail every startup.
    pub async fn open_dynamic(self: &Arc<Self>) -> WaitingListeners {
        self.open_added(self.bind_added(&self.broker.config.load_full())).await
    }

    /// Opens and closes listeners whenever `changes` is notified.
    pub async fn apply_config_changes(
        self: Arc<Self>,
        changes: Arc<Notify>,
        mut waiting: WaitingListeners,
    ) {
        let mut previous = self.broker.config.load_full();
        loop {
            changes.notified().await;
            // They release their ports and begin anew, since the change may mend or remove them.
            for task in waiting.drain(..) {
                task.abort();
                let _ = task.await;
            }
            let server = self.clone();
            let config = self.broker.config.load_full();
            // Another listener may be about to take the port of a removed one.
            self.listeners.close_where(|endpoint| !self.should_stay_open(endpoint, &config)).await;
            // One that has opened while it was being repaired begins anew with the stored settings.
            let is_stale =
                |it: &EndPoint| previous.check_added_listeners(&config, &[&it.name]).is_err();
            self.listeners.close_where(is_stale).await;
            previous = config.clone();
            // Both look up host names, which may take seconds.
            let reconfigured = self.broker.env.tasks.spawn_blocking(move || {
                server.context.configure_quotas();
                server.bind_added(&config)
            });
            match reconfigured.await {
                Ok(added) => waiting = self.open_added(added).await,
                Err(error) => tracing::error!(%error, "the listeners could not be reconfigured"),
            }
        }
    }

    /// A node registers its addresses only at startup. As in Kafka, an advertised listener
    /// therefore keeps its static address, whatever is configured later.
    fn should_stay_open(&self, endpoint: &EndPoint, config: &BrokerConfig) -> bool {
        if config.listeners.client.contains(endpoint) {
            return true;
        }
        let image = self.broker.image();
        let mut registered =
            image.broker(self.broker.id).into_iter().flat_map(|broker| &broker.endpoints);
        let is_advertised = registered.any(|other| *other.name == *endpoint.name);
        if is_advertised {
            tracing::warn!(
                listener = %endpoint,
                "an advertised listener cannot change dynamically; edit the settings and restart"
            );
        }
        is_advertised
    }

    /// Only logs a listener that cannot be opened. The setting is already stored, and if the node
    /// stopped, the operator could not reach it to undo the change.
    fn bind_added(&self, config: &BrokerConfig) -> Vec<BoundListener> {
        let mut added = Vec::new();
        let listeners_max = descriptors::listeners_max(config);
        for endpoint in &config.listeners.client {
            let open = self.listeners.endpoints();
            if open.iter().any(|open| open.name == endpoint.name) {
                continue;
            }
            let controller_count = self.context.config.listeners.controller.len();
            if open.len() + added.len() + controller_count >= listeners_max {
                tracing::error!(
                    listener = %endpoint,
                    listeners_max,
                    "this listener and those after it are not opened: `ulimit -n` allows no more"
                );
                break;
            }
            match listeners::bind_listener(endpoint, config, &self.context, None) {
                Ok(listener) => added.push(listener),
                Err(error) => {
                    tracing::error!(listener = %endpoint, %error, "listener not opened");
                    self.context.security.certificates.forget_added(&endpoint.name, config);
                }
            }
        }
        added
    }

    async fn open_added(self: &Arc<Self>, added: Vec<BoundListener>) -> WaitingListeners {
        let env = &self.context.env;
        let spawn = |listener| env.tasks.spawn_data(self.clone().open_with_keys(listener));
        let tasks: Vec<_> = added.into_iter().map(spawn).map(AbortOnDropHandle::new).collect();
        let (deadline, mut waiting) = (env.clock.deadline_in(OPENING_WAIT), Vec::new());
        for mut task in tasks {
            if env.clock.timeout_at(deadline, &mut task).await.is_none() {
                waiting.push(task);
            }
        }
        waiting
    }

    async fn open_with_keys(self: Arc<Self>, listener: BoundListener) {
        let endpoint = listener.endpoint.clone();
        let mut last_error = String::new();
        while let Err(error) = listener.fetch_keys().await.map_err(|error| error.to_string()) {
            if error != last_error {
                tracing::error!(listener = %endpoint, %error, "listener not opened until its keys arrive");
            }
            last_error = error;
            self.context.env.clock.sleep(PROVIDER_PAUSE).await;
        }
        match self.listeners.listen(listener, |it| ottla_hot::serve(it, self.dispatcher.clone())) {
            Ok(()) => tracing::info!(listener = %endpoint, "listener opened"),
            Err(error) => tracing::error!(listener = %endpoint, %error, "listener not opened"),
        }
    }
}
