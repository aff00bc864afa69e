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

/// Marks the findings that a page treats differently from the others.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum FindingKind {
    #[default]
    Ordinary,
    /// A member commits nothing, and the cause is a guess.
    Stall,
}

/// Something that the broker has found out, in plain sentences.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    pub severity: Severity,
    /// The findings that brokers send each other are all ordinary.
    #[serde(skip)]
    pub kind: FindingKind,
    pub fact: String,
    /// What to do about it.
    pub advice: String,
    /// Where to see more, unless it is empty.
    pub link: String,
}

impl Severity {
    pub fn finding(self, fact: impl Into<String>, advice: impl Into<String>) -> Finding {
        Finding {
            severity: self,
            kind: FindingKind::Ordinary,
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
}

impl Chart {
    /// Draws the sum of `histories`, unless it has always been zero.
    pub fn of<'a>(histories: impl IntoIterator<Item = &'a History>, subject: &str) -> Self {
        let sums = History::sum(histories);
        match sums.iter().copied().fold(0.0, f64::max).ceil() as i64 {
            0 => Self::default(),
            top => Self::new(
                &sums,
                format!("{subject} in the last minutes, on a scale up to {}", top.count_text()),
            ),
        }
    }

    /// `values` are evenly spaced, and end with the newest.
    pub fn new(values: &[f64], label: String) -> Self {
        if values.len() < 2 {
            return Self::default();
        }
        let (top, step) =
            (values.iter().copied().fold(1e-9, f64::max), 100.0 / (values.len() - 1) as f64);
        let point = |(at, value): (usize, &f64)| {
            format!("{:.1},{:.1} ", at as f64 * step, 23.0 - 21.0 * value.max(0.0) / top)
        };
        Self { points: values.iter().enumerate().map(point).collect(), label }
    }
}
