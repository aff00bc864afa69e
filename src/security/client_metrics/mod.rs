//! Client telemetry (KIP-714): which metrics a client should push, and what it has pushed.
//!
//! - `subscription.rs`: the operator's subscriptions, and what they ask of one client.
//! - `client.rs`: what is known of a client and its connection.
//! - `instance.rs`: when a client instance may send which request, and the table of instances.
//! - `otlp.rs`: the payload of a push. `series.rs`: its points as lines of `/metrics`.
//!
//! These requests need no permission, so all that they can make a broker keep is bounded, and
//! expires. Patterns are matched and payloads decoded outside the table's lock.

mod client;
mod instance;
mod otlp;
mod series;
mod subscription;
#[cfg(test)]
mod tests;

use std::sync::{Arc, Mutex};

use bytes::Bytes;

use instance::InstanceTable;
use ottla_base::common::lock;
use ottla_base::env::{Headroom, Instant};
use ottla_base::telemetry::MetricsPage;
use ottla_config::ConfigMap;
use ottla_protocol::batch::{Compression, decompress};
use series::PushedPoints;
use subscription::SubscriptionCache;

pub(crate) use client::ClientConnection;
pub use client::TelemetryClient;
pub use otlp::{Reading, ReadingKind, encode_readings};
pub use subscription::{ClientSubscription, Subscription, SubscriptionError};

/// One instance may have this fraction of all series.
const INSTANCE_SHARE: usize = 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TelemetryError {
    ReservedInstanceId,
    Terminated,
    TooEarly,
    UnknownSubscription,
    UnknownCompression,
    TooLarge,
    Undecodable,
}

pub struct PushParams {
    pub subscription_id: i32,
    pub is_terminating: bool,
    pub compression_type: i8,
    pub payload: Bytes,
}

/// The client instances of one broker (Kafka: `ClientMetricsManager`).
pub struct ClientMetrics {
    /// The limit on a payload, both before and after decompression.
    pub payload_bytes_max: usize,
    series_max: usize,
    headroom: Headroom,
    subscriptions: Mutex<SubscriptionCache>,
    table: Mutex<InstanceTable>,
}

impl ClientMetrics {
    pub fn new(payload_bytes_max: usize, series_max: usize, headroom: Headroom) -> Self {
        let table = Mutex::new(InstanceTable::new(series_max, headroom.clone()));
        Self { payload_bytes_max, series_max, headroom, subscriptions: Mutex::default(), table }
    }

    /// What the `stored` subscriptions ask of `client`.
    pub fn subscription_of(
        &self,
        client: &TelemetryClient<'_>,
        stored: Vec<Arc<ConfigMap>>,
    ) -> ClientSubscription {
        let subscriptions = lock(&self.subscriptions).parse(stored);
        ClientSubscription::new(client, &subscriptions)
    }

    /// Notes that `client` has asked for its `subscription`.
    ///
    /// # Errors
    /// It has asked or pushed within the interval.
    pub fn subscribe(
        &self,
        client: &TelemetryClient<'_>,
        subscription: &ClientSubscription,
        now: Instant,
    ) -> Result<(), TelemetryError> {
        lock(&self.table).admit(client, subscription, now, |state| state.subscribe(now))
    }

    /// Keeps the pushed metrics that `subscription` asks for, as far as there is room.
    ///
    /// # Errors
    /// The push is out of turn or its payload is invalid. Nothing of it is kept.
    pub fn push(
        &self,
        client: &TelemetryClient<'_>,
        subscription: &ClientSubscription,
        push: PushParams,
        now: Instant,
    ) -> Result<(), TelemetryError> {
        if client.instance_id.as_u128() <= 1 {
            return Err(TelemetryError::ReservedInstanceId);
        }
        let compression = lock(&self.table).admit(client, subscription, now, |state| {
            state.push(&push, self.payload_bytes_max, now)
        })?;
        if !push.payload.is_empty() && !subscription.metrics.is_empty() {
            let points = self.decode(compression, push.payload, subscription)?;
            lock(&self.table).store(client, points);
        }
        Ok(())
    }

    fn decode(
        &self,
        compression: Compression,
        payload: Bytes,
        subscription: &ClientSubscription,
    ) -> Result<PushedPoints, TelemetryError> {
        let payload = decompress(compression, payload, self.payload_bytes_max)
            .map_err(|_| TelemetryError::Undecodable)?
            .filter(|it| !self.headroom.is_critical_with(it.len() as u64 * otlp::GROWTH_MAX))
            .ok_or(TelemetryError::TooLarge)?;
        let points_max = self.series_max.div_ceil(INSTANCE_SHARE);
        otlp::decode(payload, &|name| subscription.includes(name), points_max)
            .map_err(|_| TelemetryError::Undecodable)
    }

    pub fn write_metrics(&self, page: &mut MetricsPage, now: Instant) {
        lock(&self.table).write_metrics(page, now);
    }
}

/// Fuzz target that decodes arbitrary bytes as the payload of a push.
#[cfg(any(test, feature = "testing"))]
pub fn fuzz_payload(data: &[u8]) {
    let Ok(pushed) = otlp::decode(Bytes::copy_from_slice(data), &|_| true, 100) else { return };
    for series::Point { key, .. } in pushed.points {
        assert!(key.name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_'));
        assert!(!key.labels.contains(char::is_control));
    }
}
