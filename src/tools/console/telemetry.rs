//! Pushes the metrics that the cluster subscribes to (KIP-714), with `enable.metrics.push=true`.
//! It has a thread and connections of its own, and none of its failures reaches the tool.

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

use ottla_base::common::millis;
use ottla_protocol::messages::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, PushTelemetryRequest,
};
use ottla_security::client_metrics::{Reading, ReadingKind, encode_readings};
use uuid::Uuid;

use super::client::Client;
use super::spawn;
use crate::Exception;
use crate::admin::{AttemptError, NodeConnection, RequestTarget, address};
use crate::client::metrics::Timing;

/// How long an ending tool waits for its last push.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause after an error, as while the cluster has no subscription and so hides these APIs.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
const INTERVAL_MIN: Duration = Duration::from_millis(100);

/// Dropping it makes the last push.
pub struct Telemetry {
    stop: Sender<()>,
    end: Receiver<()>,
}

impl Telemetry {
    /// `role` is `producer` or `consumer`, as in the metrics' names.
    pub fn start(client: &Client, role: &'static str) -> Result<Option<Self>, Exception> {
        if !client.metrics.is_enabled() {
            return Ok(None);
        }
        let (stop, stop_requests) = channel();
        let (ended, end) = channel();
        let mut pusher = Pusher {
            client: client.duplicate(),
            role,
            stop_requests,
            instance_id: Uuid::nil(),
            last_push: Instant::now(),
            totals: BTreeMap::new(),
        };
        spawn(move || {
            while pusher.serve_subscription().is_err() && pusher.wait(RETRY_INTERVAL) {
                pusher.client.admin.forget_routes();
            }
            drop(ended);
        })?;
        Ok(Some(Self { stop, end }))
    }
}

impl Drop for Telemetry {
    fn drop(&mut self) {
        let _ = self.stop.send(());
        let _ = self.end.recv_timeout(CLOSE_TIMEOUT);
    }
}

struct Pusher {
    client: Client,
    role: &'static str,
    stop_requests: Receiver<()>,
    instance_id: Uuid,
    last_push: Instant,
    /// The counters, for a broker that wants no deltas.
    totals: BTreeMap<String, f64>,
}

impl Pusher {
    /// Returns `false` if the tool ends first.
    fn wait(&self, duration: Duration) -> bool {
        self.stop_requests.recv_timeout(duration) == Err(RecvTimeoutError::Timeout)
    }

    /// Pushes to one broker until the tool ends. A change of the subscription is an error too.
    fn serve_subscription(&mut self) -> Result<(), AttemptError> {
        let mut connection = self.client.admin.take_connection(RequestTarget::Any)?;
        let mut subscription = self.subscribe(&mut connection)?;
        loop {
            let goes_on = self.wait(millis(subscription.push_interval_ms).max(INTERVAL_MIN));
            match (subscription.requested_metrics.is_empty(), goes_on) {
                (true, true) => subscription = self.subscribe(&mut connection)?,
                (false, true) => self.push(&mut connection, &subscription, false)?,
                (true, false) => return Ok(()),
                (false, false) => {
                    return self.push(&mut connection, &subscription, true).or(Ok(()));
                }
            }
        }
    }

    fn subscribe(
        &mut self,
        connection: &mut NodeConnection,
    ) -> Result<GetTelemetrySubscriptionsResponse, AttemptError> {
        let request = GetTelemetrySubscriptionsRequest { client_instance_id: self.instance_id };
        connection.write(&request, 0..=0)?;
        let response = connection.read::<GetTelemetrySubscriptionsRequest>()?;
        Exception::check(response.error_code, None)?;
        if self.instance_id.is_nil() {
            self.instance_id = response.client_instance_id;
        }
        Ok(response)
    }

    fn push(
        &mut self,
        connection: &mut NodeConnection,
        subscription: &GetTelemetrySubscriptionsResponse,
        terminating: bool,
    ) -> Result<(), AttemptError> {
        let mut readings = self.take_readings()?;
        let prefixes = &subscription.requested_metrics;
        readings.retain(|reading| {
            prefixes.iter().any(|it| &**it == "*" || reading.name.starts_with(&**it))
        });
        if !subscription.delta_temporality {
            for reading in readings.iter_mut().filter(|it| it.kind == ReadingKind::Delta) {
                let total = self.totals.entry(reading.name.clone()).or_default();
                *total += reading.value;
                reading.value = *total;
                reading.kind = ReadingKind::Total;
            }
        }
        let request = PushTelemetryRequest {
            client_instance_id: self.instance_id,
            subscription_id: subscription.subscription_id,
            terminating,
            compression_type: 0,
            metrics: Some(encode_readings(
                &readings,
                jiff::Timestamp::now().as_nanosecond() as u64,
            )),
        };
        connection.write(&request, 0..=0)?;
        Ok(Exception::check(connection.read::<PushTelemetryRequest>()?.error_code, None)?)
    }

    fn take_readings(&mut self) -> Result<Vec<Reading>, AttemptError> {
        use ReadingKind::{Delta, Gauge};
        let nodes = self.client.admin.cached_cluster()?.nodes;
        let measured = self.client.metrics.take();
        let seconds =
            std::mem::replace(&mut self.last_push, Instant::now()).elapsed().as_secs_f64();
        let mut readings = Vec::new();
        let mut add = |name: &str, statistic: &str, kind, node_id, value| {
            let name = format!("org.apache.kafka.{}.{name}.{statistic}", self.role);
            readings.push(Reading { name, kind, node_id, value });
        };
        let connections = f64::from(measured.new_connections);
        add("connection.creation", "total", Delta, None, connections);
        add("connection.creation", "rate", Gauge, None, connections / seconds);
        if let Some(count) = measured.assigned_partitions {
            add("coordinator.assigned", "partitions", Gauge, None, count as f64);
        }
        for (timing, summary) in measured.timings {
            // As in Java, a bootstrap address has a negative id.
            let node_id = match &timing {
                Timing::Request { address: used } => Some(
                    nodes
                        .iter()
                        .find(|it| address(&it.host, it.port) == *used)
                        .map_or(-1, |it| it.id),
                ),
                _ => None,
            };
            let total_ms = summary.total.as_secs_f64() * 1000.0;
            add(timing.name(), "avg", Gauge, node_id, total_ms / f64::from(summary.count));
            add(timing.name(), "max", Gauge, node_id, summary.max.as_secs_f64() * 1000.0);
            if timing == Timing::Rebalance {
                add(timing.name(), "total", Delta, None, total_ms);
            }
        }
        Ok(readings)
    }
}
