//! Bounds what connections may hold before their TLS handshake and SASL login are complete.
//!
//! Anybody can open such a connection, so it never keeps out another: at a limit, the oldest that has
//! had [`GRACE`] to log in is closed. Their buffers have a budget of their own, at whose limit the
//! largest is closed, since that of a real login is small.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;

use ottla_base::common::lock;
use ottla_base::env::{Clock, Instant};

/// How long a connection is safe from being closed for the sake of a newer one.
pub(super) const GRACE: Duration = Duration::from_secs(1);
/// The number of logins in progress on one listener.
pub(super) const COUNT_MAX: usize = 4096;
/// How many of a connection's waits for this node do not count against its grace. A handshake has
/// two, or three if its first message arrives in pieces.
const EXCUSED_WAITS_MAX: u8 = 3;
/// How soon to look again while every login is waiting for this node.
const BUSY_RETRY: Duration = Duration::from_millis(50);
/// A buffer of up to this size is not charged to the budget.
const FREE_BYTES: usize = 8 << 10;

/// The connections of a node that have not logged in yet.
pub struct PendingLogins {
    bytes_max: usize,
    state: Mutex<PendingLoginsState>,
    /// Notified when a login has ended.
    vacancy: Notify,
}

#[derive(Default)]
struct PendingLoginsState {
    by_listener: BTreeMap<Arc<str>, BTreeMap<u64, Entry>>,
    next_id: u64,
    charged_bytes: usize,
}

struct Entry {
    grace_end: Instant,
    /// Since when the connection has been waiting for this node. It is safe meanwhile.
    waiting_since: Option<Instant>,
    wait_count: u8,
    charged_bytes: usize,
    eviction: Arc<Notify>,
}

/// The outcome of an attempt to make room.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Eviction {
    /// A connection is about to close.
    Started,
    /// The oldest is safe until then.
    NotBefore(Instant),
    NoCandidate,
}

/// Counts a connection as not logged in until it is dropped.
pub struct PendingLogin {
    logins: Arc<PendingLogins>,
    listener: Arc<str>,
    id: u64,
    eviction: Arc<Notify>,
}

impl PendingLogins {
    /// `bytes_max` is the budget for buffers.
    pub fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self { bytes_max, state: Mutex::default(), vacancy: Notify::new() })
    }

    /// Waits until `listener` has room for another login.
    pub(super) async fn register(
        self: &Arc<Self>,
        listener: &Arc<str>,
        clock: &Clock,
    ) -> PendingLogin {
        loop {
            let vacancy = self.vacancy.notified();
            if let Some(login) = self.try_register(listener, clock.now()) {
                return login;
            }
            if let Eviction::NotBefore(time) = self.evict_oldest(Some(listener), clock.now()) {
                clock.timeout_at(time, vacancy).await;
            }
        }
    }

    fn try_register(self: &Arc<Self>, listener: &Arc<str>, now: Instant) -> Option<PendingLogin> {
        let state = &mut *lock(&self.state);
        let entries = state.by_listener.entry(listener.clone()).or_default();
        if entries.len() >= COUNT_MAX {
            return None;
        }
        state.next_id += 1;
        let (id, eviction) = (state.next_id, Arc::new(Notify::new()));
        let entry = Entry {
            grace_end: now + GRACE,
            waiting_since: None,
            wait_count: 0,
            charged_bytes: 0,
            eviction: eviction.clone(),
        };
        entries.insert(id, entry);
        Some(PendingLogin { logins: self.clone(), listener: listener.clone(), id, eviction })
    }

    pub(super) fn is_empty(&self) -> bool {
        lock(&self.state).by_listener.is_empty()
    }

    /// Closes the oldest connection of `listener`, or without one of any listener.
    pub(super) fn evict_oldest(&self, listener: Option<&str>, now: Instant) -> Eviction {
        let mut state = lock(&self.state);
        let listeners = state.by_listener.iter();
        let oldest = listeners
            .filter(|(name, _)| listener.is_none_or(|listener| listener == &***name))
            .flat_map(|(name, entries)| entries.iter().map(move |(id, entry)| (name, id, entry)))
            .min_by_key(|(_, _, entry)| entry.safe_until(now));
        let Some((name, id, entry)) = oldest else { return Eviction::NoCandidate };
        if now < entry.safe_until(now) {
            return Eviction::NotBefore(entry.safe_until(now));
        }
        let (name, id) = (name.clone(), *id);
        state.evict(&name, id);
        Eviction::Started
    }
}

impl Entry {
    fn safe_until(&self, now: Instant) -> Instant {
        if self.waiting_since.is_some() { now + BUSY_RETRY } else { self.grace_end }
    }
}

impl PendingLoginsState {
    fn entry(&mut self, login: &PendingLogin) -> Option<&mut Entry> {
        self.by_listener.get_mut(&login.listener)?.get_mut(&login.id)
    }

    fn remove(&mut self, listener: &str, id: u64) -> Option<Entry> {
        let entries = self.by_listener.get_mut(listener)?;
        let entry = entries.remove(&id)?;
        if entries.is_empty() {
            self.by_listener.remove(listener);
        }
        self.charged_bytes -= entry.charged_bytes;
        Some(entry)
    }

    fn evict(&mut self, listener: &str, id: u64) {
        if let Some(entry) = self.remove(listener, id) {
            entry.eviction.notify_one();
        }
    }

    fn largest(&self) -> Option<(Arc<str>, u64)> {
        let all = self.by_listener.iter().flat_map(|(listener, entries)| {
            entries.iter().map(move |(id, entry)| (listener, *id, entry.charged_bytes))
        });
        all.max_by_key(|(_, _, bytes)| *bytes).map(|(listener, id, _)| (listener.clone(), id))
    }
}

impl PendingLogin {
    /// Completes when the connection has to close.
    pub async fn evicted(&self) {
        self.eviction.notified().await;
    }

    /// Awaits this node's `work` on the login. If that time counted against the grace, a crowd of
    /// clients that outpaces the node would all be closed just before their turn.
    pub async fn excuse<T>(&self, clock: &Clock, work: impl Future<Output = T>) -> T {
        if let Some(entry) = lock(&self.logins.state).entry(self)
            && entry.wait_count < EXCUSED_WAITS_MAX
        {
            entry.wait_count += 1;
            entry.waiting_since = Some(clock.now());
        }
        let output = work.await;
        if let Some(entry) = lock(&self.logins.state).entry(self)
            && let Some(since) = entry.waiting_since.take()
        {
            entry.grace_end = entry.grace_end + (clock.now() - since);
        }
        output
    }

    /// Takes note that the connection's buffers have reached `bytes`.
    pub fn charge(&self, bytes: usize) {
        if bytes <= FREE_BYTES {
            return;
        }
        let state = &mut *lock(&self.logins.state);
        let Some(entry) = state.entry(self) else { return };
        let growth = bytes.saturating_sub(entry.charged_bytes);
        entry.charged_bytes += growth;
        state.charged_bytes += growth;
        while state.charged_bytes > self.logins.bytes_max
            && let Some((listener, id)) = state.largest()
        {
            state.evict(&listener, id);
        }
    }
}

impl Drop for PendingLogin {
    fn drop(&mut self) {
        lock(&self.logins.state).remove(&self.listener, self.id);
        self.logins.vacancy.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn is_evicted(login: &PendingLogin, clock: &Clock) -> bool {
        clock.timeout_at(clock.now(), login.evicted()).await.is_some()
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_listener_closes_its_oldest_login_after_the_grace_and_delays_no_other() {
        let (logins, clock) = (PendingLogins::new(0), Clock::simulated(0));
        let mut waiting = Vec::new();
        for _ in 0..COUNT_MAX {
            waiting.push(logins.register(&"A".into(), &clock).await);
        }
        let other = logins.register(&"B".into(), &clock).await;
        assert_eq!(clock.now().0, Duration::ZERO);
        logins.register(&"A".into(), &clock).await;
        assert_eq!(clock.now().0, GRACE);
        assert!(is_evicted(&waiting[0], &clock).await);
        assert!(!is_evicted(&waiting[1], &clock).await && !is_evicted(&other, &clock).await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_few_waits_for_the_node_do_not_count_against_the_grace() {
        let (logins, clock) = (PendingLogins::new(0), Clock::simulated(0));
        let login = logins.register(&"A".into(), &clock).await;
        for round in 0..=EXCUSED_WAITS_MAX {
            let work = async {
                clock.sleep(GRACE * 2).await;
                logins.evict_oldest(None, clock.now())
            };
            let is_evicted = login.excuse(&clock, work).await == Eviction::Started;
            assert_eq!(is_evicted, round == EXCUSED_WAITS_MAX);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_largest_buffer_is_given_up_when_the_budget_is_spent() {
        let (logins, clock) = (PendingLogins::new(100_000), Clock::simulated(0));
        let mut waiting = Vec::new();
        for bytes in [FREE_BYTES, 30_000, 60_000, 20_000] {
            let login = logins.register(&"A".into(), &clock).await;
            login.charge(bytes);
            waiting.push(login);
        }
        for (index, login) in waiting.iter().enumerate() {
            assert_eq!(is_evicted(login, &clock).await, index == 2);
        }
        drop(waiting);
        assert!(logins.is_empty() && lock(&logins.state).charged_bytes == 0);
    }
}
