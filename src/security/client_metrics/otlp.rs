//! Reads and writes the gauges and sums in OpenTelemetry's `MetricsData`. Other fields are skipped.
//!
//! Repeated messages are declared as bytes, which is the same on the wire, and decoded one by one.
//! A whole tree of empty messages would take many times more memory.

use bytes::Bytes;
use prost::{DecodeError, Message};

use super::series::{Labels, Point, PushedPoints, SeriesKey};

/// How much larger than a payload its decoded lists can be. An empty element takes two bytes.
pub(super) const GROWTH_MAX: u64 = size_of::<Bytes>() as u64 / 2;
pub(super) const DELTA_TEMPORALITY: i32 = 1;
const CUMULATIVE_TEMPORALITY: i32 = 2;

#[derive(Message)]
pub(super) struct MetricsData {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub resource_metrics: Vec<Bytes>,
}

#[derive(Message)]
pub(super) struct ResourceMetrics {
    #[prost(message, required, tag = "1")]
    pub resource: Resource,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub scope_metrics: Vec<Bytes>,
}

#[derive(Message)]
pub(super) struct Resource {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub attributes: Vec<Bytes>,
}

#[derive(Message)]
pub(super) struct ScopeMetrics {
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub metrics: Vec<Bytes>,
}

#[derive(Message)]
pub(super) struct Metric {
    #[prost(string, tag = "1")]
    pub name: String,
    /// A gauge has only the first field of a sum.
    #[prost(message, optional, tag = "5")]
    pub gauge: Option<Sum>,
    #[prost(message, optional, tag = "7")]
    pub sum: Option<Sum>,
}

#[derive(Message)]
pub(super) struct Sum {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub data_points: Vec<Bytes>,
    #[prost(int32, tag = "2")]
    pub aggregation_temporality: i32,
    #[prost(bool, tag = "3")]
    pub is_monotonic: bool,
}

#[derive(Message)]
pub(super) struct NumberDataPoint {
    #[prost(fixed64, tag = "3")]
    pub time_unix_nano: u64,
    #[prost(double, optional, tag = "4")]
    pub as_double: Option<f64>,
    #[prost(sfixed64, optional, tag = "6")]
    pub as_int: Option<i64>,
    #[prost(bytes = "bytes", repeated, tag = "7")]
    pub attributes: Vec<Bytes>,
}

#[derive(Message)]
pub(super) struct KeyValue {
    #[prost(string, tag = "1")]
    pub key: String,
    #[prost(message, required, tag = "2")]
    pub value: AnyValue,
}

#[derive(Message)]
pub(super) struct AnyValue {
    #[prost(string, optional, tag = "1")]
    pub text: Option<String>,
    #[prost(bool, optional, tag = "2")]
    pub flag: Option<bool>,
    #[prost(int64, optional, tag = "3")]
    pub integer: Option<i64>,
    #[prost(double, optional, tag = "4")]
    pub double: Option<f64>,
}

/// Returns the first `points_max` points of the metrics whose names are requested.
pub(super) fn decode(
    payload: Bytes,
    is_requested: &dyn Fn(&str) -> bool,
    points_max: usize,
) -> Result<PushedPoints, DecodeError> {
    let mut pushed = PushedPoints::default();
    for bytes in MetricsData::decode(payload)?.resource_metrics {
        let ResourceMetrics { resource, scope_metrics } = Message::decode(bytes)?;
        let labels = with_attributes(Labels::default(), resource.attributes)?;
        for bytes in scope_metrics {
            for bytes in ScopeMetrics::decode(bytes)?.metrics {
                let metric = Metric::decode(bytes)?;
                if is_requested(&metric.name) {
                    add_points(&mut pushed, metric, &labels, points_max)?;
                }
            }
        }
    }
    Ok(pushed)
}

fn add_points(
    pushed: &mut PushedPoints,
    metric: Metric,
    resource_labels: &Labels,
    points_max: usize,
) -> Result<(), DecodeError> {
    let Some(sum) = metric.sum.or(metric.gauge) else { return Ok(()) };
    let is_delta = sum.aggregation_temporality == DELTA_TEMPORALITY;
    for bytes in sum.data_points {
        let point = NumberDataPoint::decode(bytes)?;
        let value = point.as_double.or(point.as_int.map(|value| value as f64));
        // Java sends NaN for an average of no samples.
        // Prometheus would take a counter that falls for one that has started again.
        let is_valid = |value: &f64| value.is_finite() && (*value >= 0.0 || !sum.is_monotonic);
        let Some(value) = value.filter(is_valid) else { continue };
        // Dropped points count too, because their labels cost as much time.
        let mut key = None;
        if pushed.points.len() + pushed.dropped_count < points_max {
            let labels = with_attributes(resource_labels.clone(), point.attributes)?;
            key = SeriesKey::new(&metric.name, sum.is_monotonic, &labels);
        }
        match key {
            Some(key) => pushed.points.push(Point { key, value, is_delta }),
            None => pushed.dropped_count += 1,
        }
    }
    Ok(())
}

fn with_attributes(mut labels: Labels, attributes: Vec<Bytes>) -> Result<Labels, DecodeError> {
    for bytes in attributes {
        let KeyValue { key, value: AnyValue { text, flag, integer, double } } =
            Message::decode(bytes)?;
        let text = text
            .or(flag.map(|it| it.to_string()))
            .or(integer.map(|it| it.to_string()))
            .or(double.map(|it| format!("{it:?}")));
        labels.insert(&key, &text.unwrap_or_default());
    }
    Ok(labels)
}

/// One value that a tool pushes.
#[derive(Debug, Clone, PartialEq)]
pub struct Reading {
    pub name: String,
    pub kind: ReadingKind,
    pub node_id: Option<i32>,
    pub value: f64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadingKind {
    Gauge,
    /// The growth of a counter since the last push.
    Delta,
    Total,
}

/// The payload of a PushTelemetry request.
pub fn encode_readings(readings: &[Reading], time_unix_nano: u64) -> Bytes {
    let metrics = readings.iter().map(|it| encoded(&it.to_metric(time_unix_nano))).collect();
    let scope_metrics = vec![encoded(&ScopeMetrics { metrics })];
    let resource = ResourceMetrics { resource: Resource::default(), scope_metrics };
    encoded(&MetricsData { resource_metrics: vec![encoded(&resource)] })
}

fn encoded(message: &impl Message) -> Bytes {
    message.encode_to_vec().into()
}

impl Reading {
    fn to_metric(&self, time_unix_nano: u64) -> Metric {
        let attributes = Vec::from_iter(self.node_id.map(|id| {
            let value = AnyValue { integer: Some(id.into()), ..AnyValue::default() };
            encoded(&KeyValue { key: "node.id".to_owned(), value })
        }));
        let point = NumberDataPoint {
            time_unix_nano,
            as_double: Some(self.value),
            as_int: None,
            attributes,
        };
        let gauge = Sum { data_points: vec![encoded(&point)], ..Sum::default() };
        let name = self.name.clone();
        let aggregation_temporality = match self.kind {
            ReadingKind::Gauge => return Metric { name, gauge: Some(gauge), sum: None },
            ReadingKind::Delta => DELTA_TEMPORALITY,
            ReadingKind::Total => CUMULATIVE_TEMPORALITY,
        };
        let sum = Sum { aggregation_temporality, is_monotonic: true, ..gauge };
        Metric { name, gauge: None, sum: Some(sum) }
    }
}
