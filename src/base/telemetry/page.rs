//! Renders a scrape in the Prometheus text format, version 0.0.4.
//!
//! A `prometheus::Registry` does not fit: Kafka's families mix labelled and unlabelled series or
//! embed a label in the name, and a registry would retain ten series per partition between scrapes.

use std::fmt::{Display, Write};

use super::scrape::{Scrape, ScrapePiece, SeriesBlock, SharedLabels};
use super::table::ScrapedMetric;

/// The labels whose values ACLs may hide.
const NAME_LABELS: [&str; 3] = ["group", "topic", "user"];

/// How much of the metrics a caller gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MetricsDetail {
    All,
    /// No series that names a topic, a group or a user, and none that clients have pushed.
    WithoutNames,
}

/// The description of a metric, from one row of `table.rs`.
#[derive(Debug, Clone, Copy)]
pub(super) struct MetricFamily {
    /// The metric name. A label that the JMX exporter embeds in the name appears in braces.
    pub name: &'static str,
    /// `counter` or `gauge`.
    pub kind: &'static str,
    /// The label names, in alphabetical order.
    pub labels: &'static [&'static str],
    pub help: &'static str,
    /// A second name and type that Kafka does not have, for dashboards built on earlier Ottla
    /// versions.
    pub alias: Option<(&'static str, &'static str)>,
}

/// The rendered lines of one metric family.
pub(super) struct FamilySection {
    family: &'static MetricFamily,
    lines: String,
    alias_lines: String,
    /// The series with shared labels, which follow `lines`.
    blocks: Vec<SeriesBlock>,
    /// The number of labelled series, if they are only counted.
    withheld_count: Option<usize>,
}

impl FamilySection {
    pub fn new(family: &'static MetricFamily, detail: MetricsDetail) -> Self {
        let withheld_count =
            (family.has_names() && detail == MetricsDetail::WithoutNames).then_some(0);
        Self {
            family,
            lines: String::new(),
            alias_lines: String::new(),
            blocks: Vec::new(),
            withheld_count,
        }
    }

    /// Adds a series. `labels` has a value for each of the family's labels, or is empty for the
    /// broker's total.
    pub fn put(&mut self, labels: &[&str], value: &dyn Display) {
        let family = self.family;
        debug_assert!(labels.is_empty() || labels.len() == family.labels.len(), "{}", family.name);
        if let Some(count) = self.withheld_count.as_mut().filter(|_| !labels.is_empty()) {
            *count += 1;
            return;
        }
        if let [label] = labels
            && let Some((prefix, rest)) = family.name.split_once('{')
            && let Some((_, suffix)) = rest.split_once('}')
        {
            let infix = label.to_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), "_");
            let name = format!("{prefix}{infix}{suffix}");
            let mut series = String::new();
            family.write(&mut series, &name, family.kind, &[], value);
            self.lines.push_str(&series);
        } else {
            family.write(&mut self.lines, family.name, family.kind, labels, value);
        }
        if let Some((name, kind)) = family.alias {
            family.write(&mut self.alias_lines, name, kind, labels, value);
        }
    }

    fn put_shared(&mut self, labels: &SharedLabels, value: i64) {
        let family = self.family;
        debug_assert!(family.alias.is_none(), "{}", family.name);
        if let Some(count) = &mut self.withheld_count {
            *count += 1;
            return;
        }
        if self.blocks.last().is_none_or(SeriesBlock::is_full) {
            family.write_header(&mut self.lines, family.name, family.kind);
            self.blocks.push(SeriesBlock::new(family.name));
        }
        if let Some(block) = self.blocks.last_mut() {
            block.push(labels, value);
        }
    }
}

impl MetricFamily {
    pub fn has_names(&self) -> bool {
        self.labels.iter().any(|label| NAME_LABELS.contains(label))
    }

    /// Appends a series to `out`, preceded by the `HELP` and `TYPE` lines if it is the first.
    /// Results are ignored because writing to a `String` cannot fail.
    fn write(
        &self,
        out: &mut String,
        name: &str,
        kind: &str,
        labels: &[&str],
        value: &dyn Display,
    ) {
        self.write_header(out, name, kind);
        out.push_str(name);
        self.write_labels(out, labels);
        let _ = writeln!(out, "{value}");
    }

    fn write_header(&self, out: &mut String, name: &str, kind: &str) {
        if out.is_empty() {
            let _ = writeln!(out, "# HELP {name} {}\n# TYPE {name} {kind}", self.help.trim());
        }
    }

    /// Appends all that stands between the name of a series and its value.
    fn write_labels(&self, out: &mut String, labels: &[&str]) {
        for (index, (label, text)) in self.labels.iter().zip(labels).enumerate() {
            out.push(if index == 0 { '{' } else { ',' });
            push_label(out, label, text);
        }
        out.push_str(if labels.is_empty() { " " } else { "} " });
    }
}

/// Appends `name="text"`, with the text escaped.
pub fn push_label(out: &mut String, name: &str, text: &str) {
    out.extend([name, "=\""]);
    for character in text.chars() {
        match character {
            '\n' => out.push_str("\\n"),
            '"' | '\\' => out.extend(['\\', character]),
            _ => out.push(character),
        }
    }
    out.push('"');
}

/// Collects the scraped metrics of one scrape, in any order. Nothing carries over to the next
/// scrape.
pub struct MetricsPage {
    detail: MetricsDetail,
    sections: Vec<FamilySection>,
    other_families: Vec<String>,
    label_text: String,
}

impl MetricsPage {
    pub(super) fn new(detail: MetricsDetail) -> Self {
        let sections =
            ScrapedMetric::FAMILIES.iter().map(|it| FamilySection::new(it, detail)).collect();
        Self { detail, sections, other_families: Vec::new(), label_text: String::new() }
    }

    /// Adds rendered families that are not in the table, each with its header.
    pub fn put_families(&mut self, families: Vec<String>) {
        self.other_families.extend(families);
    }

    pub fn put(&mut self, metric: ScrapedMetric, value: impl Display) {
        self.put_labelled(metric, &[], value);
    }

    /// Adds a series. `labels` holds the label values in the order of the metric's row in the
    /// table.
    pub fn put_labelled(&mut self, metric: ScrapedMetric, labels: &[&str], value: impl Display) {
        self.sections[metric as usize].put(labels, &value);
    }

    /// Renders `labels` once, for `metric` and all others that have the same label names.
    pub fn share_labels(&mut self, metric: ScrapedMetric, labels: &[&str]) -> SharedLabels {
        let start = self.label_text.len() as u32;
        self.sections[metric as usize].family.write_labels(&mut self.label_text, labels);
        SharedLabels(start..self.label_text.len() as u32)
    }

    /// Like [`Self::put_labelled`], for a metric that has very many series and no alias.
    pub fn put_shared(&mut self, metric: ScrapedMetric, labels: &SharedLabels, value: i64) {
        self.sections[metric as usize].put_shared(labels, value);
    }

    /// Completes the scrape, with the `counted` metrics first.
    pub(super) fn finish(mut self, counted: Vec<FamilySection>) -> Scrape {
        let sections = counted.iter().chain(&self.sections);
        let mut withheld_count: usize = sections.filter_map(|it| it.withheld_count).sum();
        if self.detail == MetricsDetail::WithoutNames {
            let is_series = |line: &&str| !line.starts_with('#');
            for family in self.other_families.drain(..) {
                withheld_count += family.lines().filter(is_series).count();
            }
        }
        self.put(ScrapedMetric::WithheldSeries, withheld_count);
        let (mut pieces, mut text) = (Vec::new(), String::new());
        for section in counted.into_iter().chain(self.sections) {
            text.extend([section.lines, section.alias_lines]);
            if !section.blocks.is_empty() {
                pieces.push(ScrapePiece::Text(std::mem::take(&mut text).into()));
                pieces.extend(section.blocks.into_iter().map(ScrapePiece::Series));
            }
        }
        text.extend(self.other_families);
        pieces.push(ScrapePiece::Text(text.into()));
        Scrape { pieces, label_text: self.label_text }
    }
}
