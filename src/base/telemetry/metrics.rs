//! Storage for the counted metrics of `table.rs`, and the rendering of a scrape.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use prometheus::core::Collector;
use prometheus::proto::MetricType;
use prometheus::{IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts};

use super::distribution::Distribution;
use super::page::{FamilySection, MetricsDetail, MetricsPage};
use super::scrape::Scrape;
use super::table::Metrics;
use crate::common::{CompactSort, ShardedCounter, lock};

pub(super) type ScrapeCallbacks = Mutex<Vec<Box<dyn FnMut(&mut MetricsPage) + Send>>>;

impl Metrics {
    /// Registers a callback that runs on every [`Metrics::scrape`]. Use it for values that are
    /// cheaper to compute on demand than to maintain, such as log sizes and group counts.
    pub fn on_scrape(&self, callback: impl FnMut(&mut MetricsPage) + Send + 'static) {
        lock(&self.scrape_callbacks).push(Box::new(callback));
    }

    /// Removes the series of a deleted topic. Its counts remain in the broker's totals.
    pub fn remove_topic(&self, topic: &str) {
        let counters = [
            &self.messages_in,
            &self.bytes_in,
            &self.bytes_out,
            &self.bytes_rejected,
            &self.produce_requests,
            &self.fetch_requests,
            &self.failed_produce_requests,
            &self.failed_fetch_requests,
            &self.share_fetches,
            &self.failed_share_fetches,
            &self.share_acknowledgements,
            &self.failed_share_acknowledgements,
        ];
        counters.into_iter().for_each(|counter| counter.remove(topic));
    }

    /// Renders all metrics in the Prometheus text format, version 0.0.4.
    pub fn render(&self) -> String {
        self.scrape(MetricsDetail::All).render()
    }

    /// Reads the current values of all metrics.
    pub fn scrape(&self, detail: MetricsDetail) -> Scrape {
        let mut page = MetricsPage::new(detail);
        lock(&self.scrape_callbacks).iter_mut().for_each(|callback| callback(&mut page));
        page.finish(self.sections(detail))
    }
}

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}

/// Stores a counted metric: a single value, or one for each value of a label.
pub(super) trait MetricHandle {
    fn zeroed() -> prometheus::Result<Self>
    where
        Self: Sized;

    fn render_into(&self, section: &mut FamilySection);
}

/// It returns no error, because each `?` in [`Metrics::new`] would need code to drop all earlier
/// fields.
#[inline(never)]
pub(super) fn new_handle<H: MetricHandle>() -> H {
    H::zeroed().unwrap_or_else(|error| {
        crate::common::broken_invariant(
            concat!(file!(), ":", line!()),
            "the metric definitions are valid",
            &error.to_string(),
        )
    })
}

/// The `prometheus` crate requires a name for each handle, but the exposed names come from the
/// table.
fn placeholder_opts() -> Opts {
    Opts::new("unnamed", "unnamed")
}

macro_rules! handles {
    ($($plain:ty, $labelled:ty;)+) => {$(
        impl MetricHandle for $plain {
            fn zeroed() -> prometheus::Result<Self> {
                Self::with_opts(placeholder_opts())
            }

            fn render_into(&self, section: &mut FamilySection) {
                section.put(&[], &self.get());
            }
        }

        impl MetricHandle for $labelled {
            fn zeroed() -> prometheus::Result<Self> {
                Self::new(placeholder_opts(), &["label"])
            }

            fn render_into(&self, section: &mut FamilySection) {
                for (label, value) in &values_by_label(self) {
                    section.put(&[label], value);
                }
            }
        }
    )+};
}

handles! {
    IntCounter, IntCounterVec;
    IntGauge, IntGaugeVec;
}

/// The values of a handle that has one label, sorted by label.
fn values_by_label(handle: &dyn Collector) -> Vec<(String, i64)> {
    let mut values = Vec::new();
    for family in handle.collect() {
        for series in family.get_metric() {
            let value = match family.get_field_type() {
                MetricType::COUNTER => series.get_counter().get_value(),
                _ => series.get_gauge().get_value(),
            };
            let label = series.get_label().first();
            values.extend(label.map(|label| (label.value().to_owned(), value as i64)));
        }
    }
    values.compact_sort_by(Ord::cmp);
    values
}

/// A counter per topic. The broker's total, a series without a label, is summed at scrape time.
#[derive(Default)]
pub struct TopicCounter(Mutex<TopicCounts>);

#[derive(Default)]
struct TopicCounts {
    by_topic: BTreeMap<Box<str>, Arc<ShardedCounter>>,
    /// The sum of the counts of deleted topics.
    removed_total: u64,
}

impl TopicCounter {
    pub fn for_topic(&self, topic: &str) -> Arc<ShardedCounter> {
        lock(&self.0).by_topic.entry(topic.into()).or_default().clone()
    }

    pub fn remove(&self, topic: &str) {
        let counts = &mut *lock(&self.0);
        counts.removed_total += counts.by_topic.remove(topic).map_or(0, |counter| counter.get());
    }
}

impl MetricHandle for TopicCounter {
    fn zeroed() -> prometheus::Result<Self> {
        Ok(Self::default())
    }

    fn render_into(&self, section: &mut FamilySection) {
        let TopicCounts { by_topic, removed_total } = &*lock(&self.0);
        let counts: Vec<u64> = by_topic.values().map(|counter| counter.get()).collect();
        section.put(&[], &(removed_total + counts.iter().sum::<u64>()));
        by_topic.keys().zip(&counts).for_each(|(topic, count)| section.put(&[topic], count));
    }
}

impl MetricHandle for ShardedCounter {
    fn zeroed() -> prometheus::Result<Self> {
        Ok(Self::default())
    }

    fn render_into(&self, section: &mut FamilySection) {
        section.put(&[], &self.get());
    }
}

/// Quantiles of a duration, exposed in milliseconds.
pub struct LatencyHistogram(Mutex<Distribution>);

impl LatencyHistogram {
    /// See [`Distribution::record`].
    pub fn record(&self, duration: Duration, count: u64, now: Duration) {
        lock(&self.0).record(duration.as_micros() as u64, count, now);
    }
}

impl MetricHandle for LatencyHistogram {
    fn zeroed() -> prometheus::Result<Self> {
        Ok(Self(Mutex::default()))
    }

    fn render_into(&self, section: &mut FamilySection) {
        for (quantile, micros) in lock(&self.0).quantiles() {
            section.put(&[quantile], &(micros as f64 / 1e3));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::ScrapedMetric;
    use super::super::page::MetricFamily;
    use super::*;
    use crate::env::generated_docs::assert_current;

    fn lines_containing(metrics: &Metrics, word: &str) -> Vec<String> {
        let is_match = |line: &&str| line.contains(word) && !line.starts_with("# HELP");
        metrics.render().lines().filter(is_match).map(str::to_owned).collect()
    }

    #[test]
    fn broker_total_does_not_decrease_when_a_topic_is_removed() {
        let metrics = Metrics::new();
        let name = "kafka_server_brokertopicmetrics_bytesin_total";
        let series = || lines_containing(&metrics, name)[1..].concat().replace(name, ";");
        metrics.bytes_in.for_topic("a").inc_by(7);
        metrics.bytes_in.for_topic("b").inc_by(2);
        assert_eq!(series(), r#"; 9;{topic="a"} 7;{topic="b"} 2"#);
        ["a", "a", "never"].into_iter().for_each(|topic| metrics.remove_topic(topic));
        assert_eq!(series(), r#"; 9;{topic="b"} 2"#);
        metrics.bytes_in.for_topic("a").inc();
        assert_eq!(series(), r#"; 10;{topic="a"} 1;{topic="b"} 2"#);
    }

    #[test]
    fn scrape_does_not_repeat_series_from_earlier_scrapes() {
        let metrics = Metrics::new();
        let mut scrapes = 0;
        metrics.on_scrape(move |page| {
            scrapes += 1;
            page.put_labelled(ScrapedMetric::LogSize, &[&scrapes.to_string(), "t"], scrapes);
        });
        for count in 1..3 {
            let line = format!("kafka_log_log_size{{partition=\"{count}\",topic=\"t\"}} {count}");
            assert_eq!(
                lines_containing(&metrics, "log_size"),
                ["# TYPE kafka_log_log_size gauge", &line]
            );
        }
    }

    #[test]
    fn a_page_without_names_keeps_the_totals_and_counts_what_it_withholds() {
        let metrics = Metrics::new();
        metrics.bytes_in.for_topic("secret").inc_by(7);
        metrics.dead_letters.with_label_values(&["secret"]).inc();
        metrics.on_scrape(|page| {
            let labels = page.share_labels(ScrapedMetric::LogSize, &["0", "secret"]);
            page.put_shared(ScrapedMetric::LogSize, &labels, 1);
            page.put_labelled(ScrapedMetric::QuotaTokens, &["app", "Produce", "secret"], 1);
            page.put_families(vec!["# TYPE pushed gauge\npushed{any=\"secret\"} 1\n".to_owned()]);
        });
        let page = metrics.scrape(MetricsDetail::WithoutNames).render();
        assert!(!page.contains("secret"), "{page}");
        assert!(page.contains("_bytesin_total 7\n") && page.contains("_withheld_series 5\n"));
        assert_eq!(lines_containing(&metrics, "secret").len(), 5);
        assert!(metrics.render().contains("_withheld_series 0\n"));
    }

    /// A new label must be judged, or its values would reach callers without a login.
    #[test]
    fn the_series_for_everybody_have_only_harmless_labels() {
        let harmless = "ackType broker clientId delayedOperation error follower listener \
                        logDirectory networkProcessor protocol quantile request state version";
        for family in Metrics::FAMILIES.iter().chain(ScrapedMetric::FAMILIES) {
            let is_harmless = |label: &&str| harmless.split(' ').any(|it| it == *label);
            assert!(family.has_names() || family.labels.iter().all(is_harmless), "{}", family.name);
        }
    }

    #[test]
    fn arbitrary_text_is_escaped_in_names_and_labels() {
        let metrics = Metrics::new();
        metrics.connections.with_label_values(&["A\"b\\c\ndÉ1"]).inc();
        let name = "kafka_server_socket_server_metrics_listener_a_b_c_d_1_networkprocessor_0";
        let alias = "kafka_server_socketservermetrics";
        let expected = [
            format!("# TYPE {name}_connection_count gauge"),
            format!("{name}_connection_count 1"),
            format!("# TYPE {alias}_connection_count gauge"),
            format!(r#"{alias}_connection_count{{listener="A\"b\\c\ndÉ1"}} 1"#),
        ];
        assert_eq!(lines_containing(&metrics, "connection_count"), expected);
    }

    #[test]
    fn metrics_docs_are_current() {
        let mut families = Vec::from_iter(Metrics::FAMILIES.iter().chain(ScrapedMetric::FAMILIES));
        families.sort_unstable_by_key(|family| family.name);
        let mut metrics = "| name | type | labels | meaning |\n|---|---|---|---|\n".to_owned();
        let mut aliases =
            "| alias | type | labels | same value as |\n|---|---|---|---|\n".to_owned();
        for MetricFamily { name, kind, labels, help, alias } in families {
            let labels = labels.join(", ");
            let exposed_labels = if name.contains('{') { "" } else { &labels };
            metrics += &format!("| `{name}` | {kind} | {exposed_labels} | {} |\n", help.trim());
            if let Some((alias, kind)) = alias {
                aliases += &format!("| `{alias}` | {kind} | {labels} | `{name}` |\n");
            }
        }
        assert_current("docs/reference/metrics.md", "metrics", &metrics);
        assert_current("docs/reference/metrics.md", "aliases", &aliases);
    }
}
