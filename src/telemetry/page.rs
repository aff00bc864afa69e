//! One scrape in Prometheus' text form, version 0.0.4. The lines are written here and not by a
//! registry, because Kafka's families mix series with and without labels or have a label in their
//! name, and because a registry would keep ten series for every partition between scrapes.

use std::fmt::{Display, Write};

use super::table::ScrapedMetric;

/// A row of the table.
#[derive(Debug, Clone, Copy)]
pub(super) struct MetricFamily {
    /// Where the exporter makes a label part of the name, it stands there in braces.
    pub name: &'static str,
    /// `counter` or `gauge`.
    pub kind: &'static str,
    /// In alphabetical order.
    pub labels: &'static [&'static str],
    pub help: &'static str,
    /// A second name and its kind, which earlier versions gave it and Kafka does not have.
    pub alias: Option<(&'static str, &'static str)>,
}

/// The lines of one family so far.
pub(super) struct FamilySection {
    family: &'static MetricFamily,
    lines: String,
    alias_lines: String,
}

impl FamilySection {
    pub fn new(family: &'static MetricFamily) -> Self {
        Self { family, lines: String::new(), alias_lines: String::new() }
    }

    /// - `labels`: a value for each of the family's labels, or none for the broker's total.
    pub fn put(&mut self, labels: &[&str], value: &dyn Display) {
        let family = self.family;
        debug_assert!(labels.is_empty() || labels.len() == family.labels.len(), "{}", family.name);
        if let [label] = labels
            && let Some((before, rest)) = family.name.split_once('{')
            && let Some((_, after)) = rest.split_once('}')
        {
            let word = label.to_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), "_");
            let mut own = String::new();
            family.write(&mut own, (&format!("{before}{word}{after}"), family.kind), &[], value);
            self.lines.push_str(&own);
        } else {
            family.write(&mut self.lines, (family.name, family.kind), labels, value);
        }
        if let Some(alias) = family.alias {
            family.write(&mut self.alias_lines, alias, labels, value);
        }
    }

    pub fn finish(self) -> String {
        self.lines + &self.alias_lines
    }
}

impl MetricFamily {
    /// Appends a series to the lines of one name. Writing to a `String` cannot fail.
    fn write(
        &self,
        out: &mut String,
        (name, kind): (&str, &str),
        labels: &[&str],
        value: &dyn Display,
    ) {
        if out.is_empty() {
            let _ = writeln!(out, "# HELP {name} {}\n# TYPE {name} {kind}", self.help.trim());
        }
        out.push_str(name);
        for (at, (label, text)) in self.labels.iter().zip(labels).enumerate() {
            out.extend([if at == 0 { "{" } else { "," }, *label, "=\""]);
            for character in text.chars() {
                match character {
                    '\n' => out.push_str("\\n"),
                    '"' | '\\' => out.extend(['\\', character]),
                    _ => out.push(character),
                }
            }
            out.push('"');
        }
        let _ = writeln!(out, "{} {value}", if labels.is_empty() { "" } else { "}" });
    }
}

/// Takes what is read at a scrape, in any order. Nothing of it is kept for the next one.
pub struct MetricsPage(pub(super) Vec<FamilySection>);

impl MetricsPage {
    pub(super) fn new() -> Self {
        Self(ScrapedMetric::FAMILIES.iter().map(FamilySection::new).collect())
    }

    pub fn put(&mut self, reading: ScrapedMetric, number: impl Display) {
        self.put_labelled(reading, &[], number);
    }

    /// - `labels`: their values, in the order of the table's row.
    pub fn put_labelled(&mut self, reading: ScrapedMetric, labels: &[&str], number: impl Display) {
        self.0[reading as usize].put(labels, &number);
    }
}
