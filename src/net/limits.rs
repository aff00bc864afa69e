//! Connection limits: counts, creation rates, frame size and idle time.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;

use super::ListenerInfo;
use crate::common::{Quota, TokenBucket};
use crate::env::Clock;

/// Extra connections above the memory ceiling's limit, for the health check and local tools.
const LOCAL_RESERVE: usize = 8;
/// Extra connections above the limits of memory and descriptors, for the controller listeners, so
/// that clients cannot lock the other nodes out.
const CONTROLLER_RESERVE: usize = 32;

fn controller_reserve(listener: &ListenerInfo) -> usize {
    if listener.is_controller { CONTROLLER_RESERVE } else { 0 }
}

/// The limits that apply within each connection.
#[derive(Debug, Clone, Copy)]
pub struct ConnectionSettings {
    /// `socket.request.max.bytes`, or less under a memory ceiling.
    pub frame_bytes_max: i32,
    /// The memory that one decoded request may take.
    pub decoded_bytes_max: usize,
    /// Above this many connections, each buffers less without a reservation. `None` without a
    /// memory ceiling.
    pub crowded_threshold: Option<usize>,
    /// Above this many connections, records are copied into sockets instead of using `sendfile`.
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

/// The limits on accepting connections. A change does not close open connections.
#[derive(Debug, Clone)]
pub struct ConnectionLimits {
    /// The number of connections that the file descriptor limit allows.
    pub descriptors: usize,
    /// The number of connections that the memory ceiling allows. Further ones are closed, because
    /// the health check would queue behind them if they waited.
    pub memory: usize,
    pub broker: ConnectionLimit,
    /// Limits by listener name. A listener without an entry uses the broker's limit.
    pub listeners: HashMap<Arc<str>, ConnectionLimit>,
    /// The inter-broker listener, if there are other listeners. Only its own limit applies to it,
    /// so that clients cannot lock brokers out (KIP-402).
    pub protected_listener: Option<Arc<str>>,
    pub per_ip: usize,
    pub per_ip_overrides: HashMap<IpAddr, usize>,
    /// The longest that a rate limit delays one connection.
    pub delay_max: Duration,
}

/// Counts the connections of a node and keeps them within their [`ConnectionLimits`].
pub struct ConnectionQuotas {
    state: Mutex<ConnectionQuotaState>,
    /// Notified when a connection closes or the limits change.
    vacancy: Notify,
}

struct ConnectionQuotaState {
    limits: ConnectionLimits,
    /// Indexed by `is_controller`: as in Kafka, the broker and the controller count separately.
    roles: [ConnectionUsage; 2],
    by_ip: HashMap<(bool, IpAddr), usize>,
    listeners: HashMap<Arc<str>, ConnectionUsage>,
    /// The number of connections when the limit was last reported as reached.
    warned_at: Option<usize>,
}

#[derive(Default)]
struct ConnectionUsage {
    count: usize,
    creations: TokenBucket,
}

/// Counts a connection against the limits until it is dropped.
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

    /// Whether the memory ceiling allows another connection.
    pub fn has_memory(&self, listener: &ListenerInfo, is_local: bool) -> bool {
        let state = self.lock_state();
        let reserve = controller_reserve(listener) + if is_local { LOCAL_RESERVE } else { 0 };
        state.total_connections() < state.limits.memory.saturating_add(reserve)
    }

    /// Waits until the rates and counts allow another connection, as Kafka's acceptor does. Returns
    /// `None` if `ip` is at its limit, in which case the caller closes the connection.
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

    /// The counters that a connection on `listener` is added to, each with its limit.
    fn usages(
        &mut self,
        listener: &ListenerInfo,
    ) -> [(&mut ConnectionUsage, Option<ConnectionLimit>); 2] {
        let limits = &self.limits;
        let name = &listener.name;
        let listener_limit = limits.listeners.get(name).copied().unwrap_or(limits.broker);
        let broker_limit =
            (limits.protected_listener.as_ref() != Some(name)).then_some(limits.broker);
        [
            (&mut self.roles[usize::from(listener.is_controller)], broker_limit),
            (self.listeners.entry(name.clone()).or_default(), Some(listener_limit)),
        ]
    }

    fn record_creation(&mut self, listener: &ListenerInfo, now: Duration) -> Duration {
        let usages = self.usages(listener).into_iter();
        let delays =
            usages.filter_map(|(usage, limit)| Some(usage.creations.record(1.0, limit?.rate, now)));
        delays.max().unwrap_or_default().min(self.limits.delay_max)
    }

    /// Names the setting that currently prevents another connection, if any.
    fn limit_reached(&mut self, listener: &ListenerInfo) -> Option<&'static str> {
        if self.total_connections()
            >= self.limits.descriptors.saturating_add(controller_reserve(listener))
        {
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
                "connection limit reached, new connections wait until others close"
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
        // At the limit each closed connection admits a new one, so the warning is re-armed only
        // after the count has dropped by an eighth.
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
