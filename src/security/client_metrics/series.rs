//! Turns pushed points into series of the Prometheus text format. Whatever a client sends, it can
//! write only names under one prefix, and only with the labels that identify it.

use std::collections::BTreeMap;
use std::fmt::Write;

use ottla_base::common::{CompactSort, truncate_chars};
use ottla_base::env::Instant;
use ottla_base::telemetry::push_label;

const NAME_PREFIX: &str = "kafka_client_";
const COUNTER_SUFFIX: &str = "_total";
/// The name of any topic fits.
const TEXT_CHARS_MAX: usize = 255;
/// The limit on the name of a series together with the labels that its client has sent.
const KEY_BYTES_MAX: usize = 1024;
/// The labels that the broker or Prometheus sets or interprets.
#[rustfmt::skip]
const RESERVED_LABELS: &[&str] = &[
    "client_id", "client_instance_id", "client_software", "user", "node_id",
    "instance", "job", "le", "quantile",
];

fn identifier(text: &str) -> String {
    truncate_chars(text, TEXT_CHARS_MAX).replace(|it: char| !it.is_ascii_alphanumeric(), "_")
}

pub(super) fn format_label(name: &str, text: &str) -> String {
    let text = truncate_chars(text, TEXT_CHARS_MAX).replace(char::is_control, " ");
    let mut label = String::new();
    push_label(&mut label, name, &text);
    label
}

/// Formatted labels by name.
#[derive(Clone, Default)]
pub(super) struct Labels {
    by_name: BTreeMap<String, String>,
    size_bytes: usize,
}

impl Labels {
    pub fn insert(&mut self, name: &str, text: &str) {
        // To Prometheus, an empty label is the same as none.
        if text.is_empty() || self.size_bytes > KEY_BYTES_MAX {
            return;
        }
        let mut name = identifier(name);
        if RESERVED_LABELS.contains(&&*name) || !name.starts_with(char::is_alphabetic) {
            name.insert_str(0, "exported_");
        }
        let label = format_label(&name, text);
        self.size_bytes += label.len();
        self.by_name.insert(name, label);
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SeriesKey {
    pub name: Box<str>,
    /// Each label follows a comma.
    pub labels: Box<str>,
}

impl SeriesKey {
    /// Returns `None` if it is too long.
    pub fn new(metric: &str, is_counter: bool, labels: &Labels) -> Option<Self> {
        let name = identifier(metric.strip_prefix("org.apache.kafka.").unwrap_or(metric));
        let lacks_suffix = is_counter && !name.ends_with(COUNTER_SUFFIX);
        let name = [NAME_PREFIX, &name, if lacks_suffix { COUNTER_SUFFIX } else { "" }].concat();
        (name.len() + labels.size_bytes <= KEY_BYTES_MAX).then(|| Self {
            name: name.into(),
            labels: labels.by_name.values().flat_map(|label| [",", label.as_str()]).collect(),
        })
    }
}

pub(super) struct Point {
    pub key: SeriesKey,
    pub value: f64,
    pub is_delta: bool,
}

#[derive(Default)]
pub(super) struct PushedPoints {
    pub points: Vec<Point>,
    pub dropped_count: usize,
}

struct SeriesValue {
    value: f64,
    is_sum_of_deltas: bool,
    expiry: Instant,
}

/// The series of one client instance.
#[derive(Default)]
pub(super) struct InstanceSeries {
    client_labels: String,
    values: BTreeMap<SeriesKey, SeriesValue>,
}

impl InstanceSeries {
    pub fn count(&self) -> usize {
        self.values.len()
    }

    /// Applies a push, and returns the number of its points that found no room.
    pub fn update(
        &mut self,
        client_labels: String,
        mut points: Vec<Point>,
        count_max: usize,
        expiry: Instant,
    ) -> usize {
        self.client_labels = client_labels;
        // At the limit, a new series must not take the place of one that goes on.
        points.compact_sort_by_key(|point| !self.values.contains_key(&point.key));
        // A missing delta is zero. A missing gauge is gone, like the lag of a revoked partition.
        self.values.retain(|_, series| series.is_sum_of_deltas);
        let mut dropped_count = 0;
        for Point { key, value, is_delta } in points {
            let before = self.values.get(&key).map(|series| series.value);
            if before.is_none() && self.count() >= count_max {
                dropped_count += 1;
                continue;
            }
            let value =
                (value + before.filter(|_| is_delta).unwrap_or(0.0)).clamp(f64::MIN, f64::MAX);
            self.values.insert(key, SeriesValue { value, is_sum_of_deltas: is_delta, expiry });
        }
        dropped_count
    }

    pub fn expire(&mut self, now: Instant) {
        self.values.retain(|_, series| now < series.expiry);
    }
}

/// The lines of each family, with its header.
pub(super) fn render<'a>(instances: impl Iterator<Item = &'a InstanceSeries>) -> Vec<String> {
    let mut families = BTreeMap::<&str, String>::new();
    for InstanceSeries { client_labels, values } in instances {
        for (SeriesKey { name, labels }, SeriesValue { value, .. }) in values {
            let lines = families.entry(name).or_insert_with(|| {
                // The name decides, because clients may disagree on a metric's type.
                let kind = if name.ends_with(COUNTER_SUFFIX) { "counter" } else { "gauge" };
                format!("# HELP {name} Pushed by clients.\n# TYPE {name} {kind}\n")
            });
            // Writing to a `String` cannot fail. `Debug` gives extreme numbers an exponent.
            let _ = writeln!(lines, "{name}{{{client_labels}{labels}}} {value:?}");
        }
    }
    families.into_values().collect()
}
