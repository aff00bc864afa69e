//! Requests to other brokers, for replication and transactions. They go to the inter-broker listener.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;

use ottla_base::common::BrokerId;
use ottla_base::env::{Clock, Env};
use ottla_base::telemetry::RateLimit;
use ottla_config::BrokerConfig;
use ottla_metadata::Publisher;
use ottla_net::{LongPoll, PeerPool};
use ottla_protocol::peer::PeerRequest;

/// The connections to other brokers for one purpose.
pub struct BrokerPeers {
    clock: Clock,
    config: Arc<ArcSwap<BrokerConfig>>,
    publisher: Arc<Publisher>,
    pool: PeerPool,
    warnings: RateLimit,
}

impl BrokerPeers {
    pub fn new(
        env: &Env,
        config: Arc<ArcSwap<BrokerConfig>>,
        publisher: Arc<Publisher>,
        pool: PeerPool,
    ) -> Self {
        let warnings = RateLimit::once_per(Duration::from_secs(10));
        Self { clock: env.clock.clone(), config, publisher, pool, warnings }
    }

    /// Sends `request` once. Returns `None`, and logs why, if there is no response; the request may
    /// have taken effect then.
    pub async fn call<R: PeerRequest>(
        &self,
        id: BrokerId,
        request: &R,
        version: i16,
    ) -> Option<R::Response> {
        let timeout_ms = self.config.load().network.request_timeout_ms;
        let timeout = Duration::from_millis(timeout_ms.max(1) as u64);
        let result = self.try_call(id, request, version, timeout).await;
        result.inspect_err(|error| self.warn(id, &format_args!("{}: {error}", R::KEY))).ok()
    }

    /// Like [`Self::call`], but returns why there is no response within `timeout`.
    pub async fn try_call<R: PeerRequest>(
        &self,
        id: BrokerId,
        request: &R,
        version: i16,
        timeout: Duration,
    ) -> Result<R::Response, String> {
        let (address, epoch) = self.find_broker(id)?;
        let deadline = self.clock.deadline_in(timeout);
        let call = pin!(self.pool.call(&address, request, version, deadline));
        self.unless_gone(id, epoch, call).await?.map_err(|error| format!("{address}: {error}"))
    }

    pub(crate) fn is_fenced(&self, id: BrokerId) -> bool {
        self.publisher.borrow_image().broker(id).is_none_or(|broker| broker.is_fenced)
    }

    /// See [`PeerPool::long_poll`].
    pub(crate) async fn long_poll<R: PeerRequest>(
        &self,
        id: BrokerId,
        poll: LongPoll<'_, R>,
        interruption: impl Future<Output = ()>,
    ) -> Result<Vec<R::Response>, String> {
        let (address, epoch) = self.find_broker(id)?;
        let poll = pin!(self.pool.long_poll(&address, poll, interruption));
        self.unless_gone(id, epoch, poll).await?.map_err(|error| format!("{address}: {error}"))
    }

    /// A host that has vanished closes no connection.
    async fn unless_gone<T>(
        &self,
        id: BrokerId,
        epoch: i64,
        call: Pin<&mut impl Future<Output = T>>,
    ) -> Result<T, String> {
        tokio::select! {
            biased;
            result = call => Ok(result),
            () = self.wait_until_gone(id, epoch) => Err("it was fenced or has restarted".to_owned()),
        }
    }

    /// Call this if a response says that the broker is not the right one to ask. Its name may have
    /// led to another broker, which has taken over an IP address, and is then looked up again.
    pub fn disconnect(&self, id: BrokerId) {
        if let Ok((address, _)) = self.find_broker(id) {
            self.pool.disconnect(&address);
        }
    }

    /// Returns the address and the epoch of an unfenced broker.
    fn find_broker(&self, id: BrokerId) -> Result<(String, i64), String> {
        let image = self.publisher.borrow_image();
        let broker = image.broker(id).filter(|broker| !broker.is_fenced).ok_or("it is fenced")?;
        let config = self.config.load();
        let listener = config.listeners.inter_broker.as_str();
        match broker.endpoints.iter().find(|endpoint| *endpoint.name == *listener) {
            Some(endpoint) => Ok((endpoint.address(), broker.epoch)),
            None => Err(format!(
                "it advertises no listener {listener}; all brokers need the same \
                 `inter.broker.listener.name`"
            )),
        }
    }

    async fn wait_until_gone(&self, id: BrokerId, epoch: i64) {
        let mut applied = self.publisher.applied_offset();
        let is_alive = || {
            let image = self.publisher.borrow_image();
            image.broker(id).is_some_and(|broker| broker.epoch == epoch && !broker.is_fenced)
        };
        // The sender lives in `self`, so waiting cannot fail.
        while is_alive() && applied.changed().await.is_ok() {}
    }

    pub fn warn(&self, broker: BrokerId, error: &dyn std::fmt::Display) {
        if self.warnings.try_acquire(self.clock.now().0).is_some() {
            tracing::warn!(broker = broker.0, %error, "a request to another broker has to be repeated");
        }
    }
}
