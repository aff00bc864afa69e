//! The data of the parts that many pages have. `templates/parts.html` shows them.

use serde::{Deserialize, Serialize};

use crate::text::NumberText;
use ottla_lag::History;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Severity {
    Fault,
    Warning,
    Note,
}

/// What a finding is about. Pages have it in the attribute `data-kind`, for scripts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum FindingKind {
    Node,
    Controller,
    Disk,
    Memory,
    Certificate,
    Corruption,
    Replication,
    Registry,
    Mirror,
    InjectedFault,
    Transaction,
    ClientError,
    /// A client never came to the address that it was told.
    Address,
    Subscription,
    Assignment,
    Rebalance,
    MemberRemoval,
    /// Where a group stands, or will begin.
    Position,
    OffsetRange,
    Retention,
    Slowness,
    /// A member commits nothing, and the cause is a guess.
    Stall,
    /// It stands for the findings that a page has no room for.
    Remainder,
    /// It comes from a broker of another release.
    #[default]
    #[serde(other)]
    Unknown,
}

/// Something that the broker has found out, in plain sentences.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    pub severity: Severity,
    pub kind: FindingKind,
    pub fact: String,
    /// What to do about it.
    pub advice: String,
    /// Where to see more, unless it is empty.
    pub link: String,
}

impl Severity {
    pub fn finding(
        self,
        kind: FindingKind,
        fact: impl Into<String>,
        advice: impl Into<String>,
    ) -> Finding {
        Finding {
            severity: self,
            kind,
            fact: fact.into(),
            advice: advice.into(),
            link: String::new(),
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Fault => "fault",
            Self::Warning => "warning",
            Self::Note => "note",
        }
    }
}

impl Finding {
    #[must_use]
    pub fn at(self, link: impl Into<String>) -> Self {
        Self { link: link.into(), ..self }
    }
}

/// A small line chart whose floor is zero, in a box of 100 by 24.
#[derive(Default)]
pub struct Chart {
    pub points: String,
    /// What it shows, for those who cannot see it and as a tooltip.
    pub label: String,
    /// The value at the upper edge.
    pub top: i64,
    pub step_count: usize,
}

impl Chart {
    /// Draws the sum of `histories`, unless it has always been zero.
    pub fn of<'a>(histories: impl IntoIterator<Item = &'a History>, subject: &str) -> Self {
        let sums = History::sum(histories);
        let peak = sums.iter().copied().fold(0.0, f64::max).ceil() as i64;
        if peak == 0 || sums.len() < 2 {
            return Self::default();
        }
        let top = round_up(peak);
        let step_count = sums.len() - 1;
        let points = sums.iter().enumerate().map(|(step, value)| {
            let x = 100.0 * step as f64 / step_count as f64;
            let y = 24.0 * (1.0 - value.max(0.0) / top as f64);
            format!("{x:.1},{y:.2} ")
        });
        let label = format!("{subject} in the last minutes, on a scale up to {}", top.count_text());
        Self { points: points.collect(), label, top, step_count }
    }

    pub fn middle(&self) -> i64 {
        self.top / 2
    }

    /// `20k`
    pub fn short_top(&self) -> String {
        let power = self.top.max(1).ilog(1000).min(3);
        format!("{}{}", self.top / 1000_i64.pow(power), ["", "k", "M", "G"][power as usize])
    }
}

/// The next of 2, 4, 6, 8, 10, 20, 40 and so on, whose halves are round too.
fn round_up(peak: i64) -> i64 {
    let step = 2 * 10_i64.pow((peak - 1).max(1).ilog10());
    ((peak - 1) / step + 1).saturating_mul(step)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chart_is_drawn_to_a_round_scale() {
        assert_eq!(
            [1, 2, 9, 10, 11, 1000, i64::MAX].map(round_up),
            [2, 2, 10, 10, 20, 1000, i64::MAX]
        );
        let chart = Chart::of([&History::default().with(0.0).with(3000.0)], "Lag");
        assert_eq!(chart.short_top(), "4k");
        assert_eq!(chart.points, "0.0,24.00 100.0,6.00 ");
    }

    #[test]
    fn the_findings_of_other_releases_are_read() {
        let json = r#"{"kind":"Weather","severity":"Fault","fact":"","advice":"","link":""}"#;
        assert_eq!(serde_json::from_str::<Finding>(json).unwrap().kind, FindingKind::Unknown);
    }
}
