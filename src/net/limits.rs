//! How many connections, how large a frame, how long idle: Kafka's settings of the network side.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;

use super::ListenerInfo;
use crate::common::{Quota, TokenBucket};
use crate::env::Clock;

/// Above what the memory ceiling allows, for the health check and tools on the broker's own host.
const LOCAL_RESERVE: usize = 8;

/// Settings of one connection.
#[derive(Debug, Clone, Copy)]
pub struct ConnectionSettings {
    /// `socket.request.max.bytes`, or less under a memory ceiling.
    pub frame_bytes_max: i32,
    /// What one request may take once it is decoded.
    pub decoded_bytes_max: usize,
    /// With more connections than this, each holds less that no account pays for. `None` without a
    /// memory ceiling.
    pub crowded_threshold: Option<usize>,
    /// With more connections than this, records are copied into sockets.
    pub sendfile_connections_max: Option<usize>,
    /// `connections.max.idle.ms`.
    pub idle_timeout: Duration,
}

/// `max.connections` and `max.connection.creation.rate`, of the broker or of one listener.
#[derive(Debug, Clone, Copy)]
pub struct ConnectionLimit {
    pub count: usize,
    pub rate: Quota,
}

/// All limits on connections. A change concerns new connections; those that are open stay.
#[derive(Debug, Clone)]
pub struct ConnectionLimits {
    /// How many the process has file descriptors for.
    pub descriptors: usize,
    /// How many the memory ceiling has room for. More are closed, because the health check would
    /// have to queue behind them if they waited.
    pub memory: usize,
    pub broker: ConnectionLimit,
    /// By name. A listener that is not here has the broker's limit as its own.
    pub listeners: HashMap<Arc<str>, ConnectionLimit>,
    /// The inter-broker listener, if there are others: clients must not be able to fill it up, so
    /// only its own limit holds for it (KIP-402).
    pub protected_listener: Option<Arc<str>>,
    pub per_ip: usize,
    pub per_ip_overrides: HashMap<IpAddr, usize>,
    /// The longest that a rate holds up one connection.
    pub delay_max: Duration,
}

/// Counts the connections of a node and keeps them within their [`ConnectionLimits`].
pub struct ConnectionQuotas {
    state: Mutex<ConnectionQuotaState>,
    /// A connection has ended, or the limits have changed.
    vacancy: Notify,
}

struct ConnectionQuotaState {
    limits: ConnectionLimits,
    /// The broker and the controller, by `is_controller`: in Kafka each counts for itself.
    roles: [ConnectionUsage; 2],
    by_ip: HashMap<(bool, IpAddr), usize>,
    listeners: HashMap<Arc<str>, ConnectionUsage>,
    /// The number of connections at which the log last said that no more fit.
    warned_at: Option<usize>,
}

#[derive(Default)]
struct ConnectionUsage {
    count: usize,
    creations: TokenBucket,
}

/// A connection's share of the limits; dropping frees it.
pub struct ConnectionSlot {
    quotas: Arc<ConnectionQuotas>,
    listener: Arc<ListenerInfo>,
    ip: IpAddr,
}

impl ConnectionQuotas {
    pub fn new(limits: ConnectionLimits) -> Arc<Self> {
        let (roles, by_ip, listeners) = Default::default();
        let state =
            Mutex::new(ConnectionQuotaState { limits, roles, by_ip, listeners, warned_at: None });
        Arc::new(Self { state, vacancy: Notify::new() })
    }

    pub fn configure(&self, limits: ConnectionLimits) {
        self.lock_state().limits = limits;
        self.vacancy.notify_waiters();
    }

    /// Whether the memory ceiling has room for another connection.
    pub fn has_memory(&self, is_local: bool) -> bool {
        let state = self.lock_state();
        state.total_connections()
            < state.limits.memory.saturating_add(if is_local { LOCAL_RESERVE } else { 0 })
    }

    /// Waits until the rates and counts allow another connection, as Kafka's acceptor does. Returns
    /// `None` when `ip` has as many as it may have: that one is to be closed at once.
    pub async fn acquire(
        self: &Arc<Self>,
        listener: &Arc<ListenerInfo>,
        ip: IpAddr,
        clock: &Clock,
    ) -> Option<ConnectionSlot> {
        let delay = self.lock_state().record_creation(listener, clock.now().0);
        if !delay.is_zero() {
            clock.sleep(delay).await;
        }
        loop {
            let vacancy = self.vacancy.notified();
            {
                let mut state = self.lock_state();
                let Some(set_by) = state.limit_reached(listener) else {
                    let slot =
                        || ConnectionSlot { quotas: self.clone(), listener: listener.clone(), ip };
                    return state.try_register(listener, ip).then(slot);
                };
                state.warn_once(set_by);
            }
            vacancy.await;
        }
    }

    fn lock_state(&self) -> MutexGuard<'_, ConnectionQuotaState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ConnectionQuotaState {
    fn total_connections(&self) -> usize {
        self.roles.iter().map(|role| role.count).sum()
    }

    /// What a connection of this listener is counted in, each with the limit that it has to keep.
    fn usages(
        &mut self,
        listener: &ListenerInfo,
    ) -> [(&mut ConnectionUsage, Option<ConnectionLimit>); 2] {
        let (limits, name) = (&self.limits, &listener.name);
        let own = limits.listeners.get(name).copied().unwrap_or(limits.broker);
        let shared = (limits.protected_listener.as_ref() != Some(name)).then_some(limits.broker);
        [
            (&mut self.roles[usize::from(listener.is_controller)], shared),
            (self.listeners.entry(name.clone()).or_default(), Some(own)),
        ]
    }

    fn record_creation(&mut self, listener: &ListenerInfo, now: Duration) -> Duration {
        let usages = self.usages(listener).into_iter();
        let delays =
            usages.filter_map(|(usage, limit)| Some(usage.creations.record(1.0, limit?.rate, now)));
        delays.max().unwrap_or_default().min(self.limits.delay_max)
    }

    /// The setting that allows no further connection now, if there is one.
    fn limit_reached(&mut self, listener: &ListenerInfo) -> Option<&'static str> {
        if self.total_connections() >= self.limits.descriptors {
            return Some("ulimit -n");
        }
        let mut usages = self.usages(listener).into_iter();
        usages
            .any(|(usage, limit)| limit.is_some_and(|limit| usage.count >= limit.count))
            .then_some("max.connections")
    }

    fn warn_once(&mut self, set_by: &str) {
        let connections = self.total_connections();
        if self.warned_at.replace(connections).is_none() {
            tracing::warn!(
                connections,
                set_by,
                "no more connections fit, new ones wait for others to end"
            );
        }
    }

    fn try_register(&mut self, listener: &ListenerInfo, ip: IpAddr) -> bool {
        let max = self.limits.per_ip_overrides.get(&ip).copied().unwrap_or(self.limits.per_ip);
        let count = self.by_ip.get(&(listener.is_controller, ip)).copied().unwrap_or_default();
        if count >= max {
            return false;
        }
        self.by_ip.insert((listener.is_controller, ip), count + 1);
        self.usages(listener).into_iter().for_each(|(usage, _)| usage.count += 1);
        // At the limit each one that ends lets one in, so the warning waits until many have gone.
        let total = self.total_connections();
        self.warned_at.take_if(|full| total < *full - *full / 8);
        true
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut state = self.quotas.lock_state();
        let key = (self.listener.is_controller, self.ip);
        if let Some(count @ 2..) = state.by_ip.remove(&key) {
            state.by_ip.insert(key, count - 1);
        }
        state.usages(&self.listener).into_iter().for_each(|(usage, _)| usage.count -= 1);
        drop(state);
        self.quotas.vacancy.notify_waiters();
    }
}
