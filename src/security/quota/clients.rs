//! What clients have used of their quotas on one node, and how long that makes them wait (Kafka:
//! `ClientQuotaManager` and `ClientRequestQuotaManager`).

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::ArcSwap;

use super::mutations::MutationBucket;
use super::rate::{SampledRate, Windows};
use super::recent::RecentMap;
use super::table::{EntityType, QuotaKey, QuotaTable};
use ottla_base::common::lock;
use ottla_base::env::{Clock, Instant};

/// Unused usage is forgotten after once to twice this time. Kafka keeps it for an hour.
const USAGE_LIFETIME: Duration = Duration::from_secs(30 * 60);
/// The memory of one [`Usage`] with the default number of samples, without its names.
const USAGE_BYTES: usize = 1024;
/// The span of the average throttle time, which is that of Kafka's metrics by default.
const THROTTLE_WINDOWS: Windows = Windows { count: 2, size: Duration::from_secs(30) };

/// The sender of a request, as quotas know it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Client {
    /// The name of the principal.
    pub user: Arc<str>,
    /// Empty if the request has none.
    pub client_id: Arc<str>,
}

#[derive(Debug, Clone, Copy)]
pub struct QuotaSettings {
    pub windows: Windows,
    /// The windows of `controller_mutation_rate`.
    pub mutation_windows: Windows,
    /// The memory for the usage of all clients. Beyond it the least recent is forgotten.
    pub usage_bytes_max: usize,
}

/// All clients that use up one quota together. A name is empty if it makes no difference.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct UsageId {
    pub key: QuotaKey,
    pub sharers: Client,
}

#[derive(Debug, Default)]
pub(super) struct Usage {
    pub rate: SampledRate,
    /// Only for `controller_mutation_rate`.
    pub bucket: MutationBucket,
    /// Only for `consumer_byte_rate`: when a response last took more than half of a burst.
    last_large_fetch: Option<Instant>,
    /// Only for `request_percentage`: since when it has made fetches go without their records.
    withheld_since: Option<Instant>,
    throttle_count: SampledRate,
    throttle_ms: SampledRate,
}

/// The quota that a client's usage is measured against at one moment.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limit {
    pub per_second: f64,
    pub windows: Windows,
    pub now: Instant,
}

/// Measures the clients of one role of a node.
pub struct ClientQuotas {
    clock: Clock,
    settings: QuotaSettings,
    has_request_quotas: AtomicBool,
    table: ArcSwap<QuotaTable>,
    /// The usage of whole users, and that by client id. They are apart so that a user cannot make
    /// its own usage be forgotten by inventing ids.
    usages: [Mutex<RecentMap<UsageId, Usage>>; 2],
    /// The name that makes no difference in a [`UsageId`].
    any_name: Arc<str>,
}

impl ClientQuotas {
    pub fn new(settings: QuotaSettings, clock: Clock) -> Self {
        let lifetime =
            USAGE_LIFETIME.max(settings.windows.span()).max(settings.mutation_windows.span());
        let usages = || Mutex::new(RecentMap::new(settings.usage_bytes_max / 2, lifetime));
        Self {
            clock,
            settings,
            has_request_quotas: AtomicBool::new(false),
            table: ArcSwap::default(),
            usages: [usages(), usages()],
            any_name: "".into(),
        }
    }

    /// Replaces the quotas. What clients have used so far counts against the new ones.
    pub fn configure(&self, table: QuotaTable) {
        use QuotaKey::{ConsumerByteRate, ProducerByteRate, RequestPercentage};
        let has_request_quotas =
            [ProducerByteRate, ConsumerByteRate, RequestPercentage].iter().any(|it| table.has(*it));
        let has_any = has_request_quotas || table.has(QuotaKey::ControllerMutationRate);
        self.table.store(Arc::new(table));
        self.has_request_quotas.store(has_request_quotas, Ordering::Relaxed);
        if !has_any {
            self.usages.iter().for_each(|usages| lock(usages).clear());
        }
    }

    /// Whether anybody has a quota of bytes or of request time. If not, requests need no measuring.
    #[inline]
    pub fn has_request_quotas(&self) -> bool {
        self.has_request_quotas.load(Ordering::Relaxed)
    }

    /// Counts a Produce request, and returns the throttle time.
    pub fn record_produce(&self, client: &Client, size_bytes: usize) -> Duration {
        let record = |usage: &mut Usage, limit: Limit| {
            usage.record(size_bytes as f64, limit);
            usage.throttle(0.0, limit, Duration::MAX)
        };
        self.with_usage(client, QuotaKey::ProducerByteRate, record).unwrap_or_default()
    }

    /// Counts time for which a thread has worked for `client`, and returns the throttle time. That
    /// is at most a window, because a stall of the whole node is counted too.
    pub fn record_request_time(&self, client: &Client, busy: Duration) -> Duration {
        let record = |usage: &mut Usage, limit: Limit| {
            usage.record(percent_seconds(busy), limit);
            usage.throttle(0.0, limit, limit.windows.size)
        };
        self.with_usage(client, QuotaKey::RequestPercentage, record).unwrap_or_default()
    }

    /// Counts work that was done after the response's throttle time was settled. It delays a later
    /// request.
    pub fn record_late_request_time(&self, client: &Client, busy: Duration) {
        let key = QuotaKey::RequestPercentage;
        self.with_usage(client, key, |usage, limit| usage.record(percent_seconds(busy), limit));
    }

    /// The most that one Fetch should read, since more would exceed the quota by itself.
    pub fn fetch_bytes_max(&self, client: &Client) -> Option<i32> {
        let (_, per_second) = self.applicable(client, QuotaKey::ConsumerByteRate)?;
        Some((per_second * self.settings.windows.burst().as_secs_f64()) as i32)
    }

    /// Counts a Fetch response that is about to be sent, and returns the throttle time. A response
    /// that exceeds the quota is withheld, unless it is so large that it might never fit: one such
    /// passes per span of the windows, if the client is within its quota until then.
    ///
    /// # Errors
    /// The throttle time of a response that must be withheld. It is not counted.
    pub fn admit_fetch(&self, client: &Client, size_bytes: usize) -> Result<Duration, Duration> {
        let size_bytes = size_bytes as f64;
        let admit = |usage: &mut Usage, limit: Limit| {
            let Limit { per_second, windows, now } = limit;
            let throttle = usage.throttle(size_bytes, limit, Duration::MAX);
            let is_large = size_bytes > per_second * windows.burst().as_secs_f64() / 2.0;
            let is_due = is_large
                && usage.last_large_fetch.is_none_or(|last| now - last >= windows.span())
                && usage.rate.measure(windows, now).throttle(per_second).is_zero();
            if !throttle.is_zero() && !is_due {
                return Err(throttle);
            }
            if is_large {
                usage.last_large_fetch = Some(now);
            }
            usage.record(size_bytes, limit);
            Ok(throttle)
        };
        self.with_usage(client, QuotaKey::ConsumerByteRate, admit).unwrap_or(Ok(Duration::ZERO))
    }

    /// Whether a Fetch gets its records although `client` exceeds its request quota. One does per
    /// span of the windows, because the empty ones cost time too and could keep it exceeded.
    pub fn is_fetch_overdue(&self, client: &Client) -> bool {
        let is_overdue = |usage: &mut Usage, limit: Limit| {
            usage.withheld_since.get_or_insert(limit.now);
            usage
                .withheld_since
                .take_if(|since| limit.now - *since >= limit.windows.span())
                .is_some()
        };
        self.with_usage(client, QuotaKey::RequestPercentage, is_overdue).unwrap_or(true)
    }

    /// The throttle time of a Fetch response that is withheld anyway. It is not counted.
    pub fn fetch_throttle(&self, client: &Client, size_bytes: usize) -> Duration {
        let throttle =
            |usage: &mut Usage, limit| usage.throttle(size_bytes as f64, limit, Duration::MAX);
        self.with_usage(client, QuotaKey::ConsumerByteRate, throttle).unwrap_or_default()
    }

    /// Counts the part of a Fetch response that was not known to [`Self::admit_fetch`].
    pub fn record_late_fetch_bytes(&self, client: &Client, size_bytes: usize) {
        let key = QuotaKey::ConsumerByteRate;
        self.with_usage(client, key, |usage, limit| usage.record(size_bytes as f64, limit));
    }

    /// The usage that `client` adds to, and the quota of that usage. A default gives each user or
    /// client id a quota of its own.
    pub(super) fn applicable(&self, client: &Client, key: QuotaKey) -> Option<(UsageId, f64)> {
        let table = self.table.load();
        if !table.has(key) {
            return None;
        }
        let (entity, per_second) = table.applicable(&client.user, &client.client_id, key)?;
        let name = |entity_type, own: &Arc<str>| {
            entity.part(entity_type).map_or(&self.any_name, |_| own).clone()
        };
        let user = name(EntityType::User, &client.user);
        let client_id = name(EntityType::ClientId, &client.client_id);
        Some((UsageId { key, sharers: Client { user, client_id } }, per_second))
    }

    /// Calls `measure` unless no quota for `key` applies to `client`.
    pub(super) fn with_usage<T>(
        &self,
        client: &Client,
        key: QuotaKey,
        measure: impl FnOnce(&mut Usage, Limit) -> T,
    ) -> Option<T> {
        let (id, per_second) = self.applicable(client, key)?;
        let Client { user, client_id } = &id.sharers;
        let size_bytes = USAGE_BYTES + user.len() + client_id.len();
        let mut usages = lock(&self.usages[usize::from(!client_id.is_empty())]);
        let limit = Limit { per_second, windows: self.windows(key), now: self.clock.now() };
        Some(measure(usages.touch(id, size_bytes, limit.now), limit))
    }

    /// Calls `visit` for all usage that still has a quota, in no particular order.
    pub(super) fn for_each_usage(&self, mut visit: impl FnMut(&UsageId, &mut Usage, Limit)) {
        for usages in &self.usages {
            let mut usages = lock(usages);
            let now = self.clock.now();
            for (id, usage) in usages.iter_mut(now) {
                if let Some((current, per_second)) = self.applicable(&id.sharers, id.key)
                    && current == *id
                {
                    visit(id, usage, Limit { per_second, windows: self.windows(id.key), now });
                }
            }
        }
    }

    pub(super) fn now(&self) -> Instant {
        self.clock.now()
    }

    fn windows(&self, key: QuotaKey) -> Windows {
        match key {
            QuotaKey::ControllerMutationRate => self.settings.mutation_windows,
            _ => self.settings.windows,
        }
    }
}

impl Usage {
    pub fn record(&mut self, amount: f64, limit: Limit) {
        self.rate.record(amount, limit.windows, limit.now);
    }

    /// The throttle time if `pending` is added to what has been recorded.
    fn throttle(&mut self, pending: f64, limit: Limit, throttle_max: Duration) -> Duration {
        let measurement = self.rate.measure(limit.windows, limit.now).plus(pending);
        let throttle = measurement.throttle(limit.per_second).min(throttle_max);
        self.record_throttle(throttle, limit.now);
        throttle
    }

    pub fn record_throttle(&mut self, throttle: Duration, now: Instant) {
        if !throttle.is_zero() {
            self.throttle_count.record(1.0, THROTTLE_WINDOWS, now);
            self.throttle_ms.record(throttle.as_millis() as f64, THROTTLE_WINDOWS, now);
        }
    }

    /// The average of the recent throttle times that were not zero.
    pub fn average_throttle_ms(&mut self, now: Instant) -> f64 {
        let count = self.throttle_count.measure(THROTTLE_WINDOWS, now).amount;
        self.throttle_ms.measure(THROTTLE_WINDOWS, now).amount / count.max(1.0)
    }
}

/// A second of one thread counts 100, so that the rate is a percentage.
fn percent_seconds(busy: Duration) -> f64 {
    busy.as_secs_f64() * 100.0
}
