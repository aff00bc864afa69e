//! The client instances that a broker knows, and the order and pace of their requests.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use uuid::Uuid;

use super::series::{self, InstanceSeries, PushedPoints};
use super::{ClientSubscription, INSTANCE_SHARE, PushParams, TelemetryClient, TelemetryError};
use crate::Principal;
use ottla_base::common::millis;
use ottla_base::env::{Headroom, Instant};
use ottla_base::telemetry::{MetricsPage, ScrapedMetric};
use ottla_protocol::batch::Compression;

/// Kafka's limit.
pub(super) const INSTANCES_MAX: usize = 16_384;
/// Long enough for a scrape to see the last push.
const LIFETIME_MIN: Duration = Duration::from_secs(60);
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// How far an instance is with one subscription on one connection.
pub(super) struct RequestState {
    peer: SocketAddr,
    subscription_id: i32,
    interval: Duration,
    next_subscribe: Instant,
    next_push: Instant,
    /// The last push failed in a way that only a new subscription can mend.
    is_outdated: bool,
    is_terminated: bool,
}

impl RequestState {
    fn new(peer: SocketAddr, subscription: &ClientSubscription) -> Self {
        Self {
            peer,
            subscription_id: subscription.id,
            interval: millis(subscription.interval_ms),
            next_subscribe: Instant::default(),
            next_push: Instant::default(),
            is_outdated: false,
            is_terminated: false,
        }
    }

    /// A client's timer may be a little early, and it does not repeat the deltas of a refused push.
    fn next_turn(&self, now: Instant) -> Instant {
        now + self.interval * 9 / 10
    }

    fn lifetime(&self) -> Duration {
        if self.is_terminated { LIFETIME_MIN } else { LIFETIME_MIN.max(self.interval * 3) }
    }

    pub fn subscribe(&mut self, now: Instant) -> Result<(), TelemetryError> {
        if !std::mem::take(&mut self.is_outdated) && now < self.next_subscribe {
            return Err(TelemetryError::TooEarly);
        }
        // Clients spread their first push at random.
        (self.next_subscribe, self.next_push) = (self.next_turn(now), now);
        Ok(())
    }

    /// Makes Kafka's checks in Kafka's order.
    pub fn push(
        &mut self,
        push: &PushParams,
        bytes_max: usize,
        now: Instant,
    ) -> Result<Compression, TelemetryError> {
        self.is_outdated = false;
        if self.is_terminated {
            return Err(TelemetryError::Terminated);
        }
        self.is_terminated = push.is_terminating;
        if now < self.next_push && !push.is_terminating {
            return Err(TelemetryError::TooEarly);
        }
        self.next_push = self.next_turn(now);
        self.next_subscribe = self.next_push;
        let compression = match Compression::from_id(push.compression_type as u8) {
            _ if push.subscription_id != self.subscription_id => {
                Err(TelemetryError::UnknownSubscription)
            }
            known => known.map_err(|_| TelemetryError::UnknownCompression),
        };
        let compression = compression.inspect_err(|_| self.is_outdated = true)?;
        if push.payload.len() > bytes_max {
            return Err(TelemetryError::TooLarge);
        }
        Ok(compression)
    }
}

struct Instance {
    state: RequestState,
    expiry: Instant,
    series: InstanceSeries,
}

/// Instance ids are no secret, so a user reaches only the instances of its own.
type InstanceKey = (Uuid, Principal);

fn key_of(client: &TelemetryClient<'_>) -> InstanceKey {
    (client.instance_id, client.session.principal().clone())
}

#[derive(Default)]
pub(super) struct InstanceTable {
    series_max: usize,
    headroom: Headroom,
    instances: BTreeMap<InstanceKey, Instance>,
    series_count: usize,
    next_sweep: Instant,
    dropped_points: usize,
    unknown_subscriptions: usize,
}

impl InstanceTable {
    pub fn new(series_max: usize, headroom: Headroom) -> Self {
        Self { series_max, headroom, ..Self::default() }
    }

    /// Runs `check` on the state of `client`. One that finds no room is always treated as new.
    pub fn admit<T>(
        &mut self,
        client: &TelemetryClient<'_>,
        subscription: &ClientSubscription,
        now: Instant,
        check: impl FnOnce(&mut RequestState) -> Result<T, TelemetryError>,
    ) -> Result<T, TelemetryError> {
        if now >= self.next_sweep {
            self.sweep(now);
        }
        let key = key_of(client);
        let known = self.instances.remove(&key);
        let has_room = known.is_some() || self.make_room(client);
        let (state, series) = known.map(|it| (it.state, it.series)).unzip();
        let mut state = state
            .filter(|it| it.peer == client.peer && it.subscription_id == subscription.id)
            .unwrap_or_else(|| RequestState::new(client.peer, subscription));
        let result = check(&mut state);
        if let Err(TelemetryError::UnknownSubscription) = result {
            self.unknown_subscriptions += 1;
        }
        if has_room {
            let (expiry, series) = (now + state.lifetime(), series.unwrap_or_default());
            self.instances.insert(key, Instance { state, expiry, series });
        }
        result
    }

    fn make_room(&mut self, client: &TelemetryClient<'_>) -> bool {
        let oldest = client.session.connection().add_instance(client.instance_id);
        if let Some(id) = oldest
            && let Some(instance) = self.instances.remove(&(id, client.session.principal().clone()))
        {
            self.series_count -= instance.series.count();
        }
        self.instances.len() < INSTANCES_MAX && !self.headroom.is_exhausted()
    }

    pub fn store(&mut self, client: &TelemetryClient<'_>, pushed: PushedPoints) {
        let has_dropped = self.dropped_points > 0;
        self.update_series(client, pushed);
        if !has_dropped && self.dropped_points > 0 {
            tracing::warn!(
                "metrics that clients push are dropped; subscribe to fewer, or raise \
                 ottla.client.metrics.max.series"
            );
        }
    }

    fn update_series(&mut self, client: &TelemetryClient<'_>, pushed: PushedPoints) {
        self.dropped_points += pushed.dropped_count;
        let Some(Instance { series, expiry, .. }) = self.instances.get_mut(&key_of(client)) else {
            self.dropped_points += pushed.points.len();
            return;
        };
        let others = self.series_count - series.count();
        let count_max = match self.headroom.is_exhausted() {
            true => series.count(),
            false => (self.series_max - others).min(self.series_max.div_ceil(INSTANCE_SHARE)),
        };
        self.dropped_points += series.update(client.labels(), pushed.points, count_max, *expiry);
        self.series_count = others + series.count();
    }

    fn sweep(&mut self, now: Instant) {
        self.instances.retain(|_, instance| {
            instance.series.expire(now);
            now < instance.expiry
        });
        self.series_count = self.instances.values().map(|it| it.series.count()).sum();
        self.next_sweep = now + SWEEP_INTERVAL;
    }

    pub fn write_metrics(&mut self, page: &mut MetricsPage, now: Instant) {
        self.sweep(now);
        page.put(ScrapedMetric::ClientInstances, self.instances.len());
        page.put(ScrapedMetric::UnknownSubscriptions, self.unknown_subscriptions);
        page.put(ScrapedMetric::ClientSeries, self.series_count);
        page.put(ScrapedMetric::DroppedClientPoints, self.dropped_points);
        page.put_families(series::render(self.instances.values().map(|it| &it.series)));
    }
}
