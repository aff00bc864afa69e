//! A finished scrape, whose text is produced piece by piece.
//!
//! Each partition has ten series that differ only in name and value, 750 bytes in all. So its labels
//! are rendered once, and the lines are put together only while the page is being sent.

use std::fmt::Write;
use std::ops::Range;

use bytes::Bytes;

/// The text of this many series stays in the processor's cache until it has been sent.
const BLOCK_SERIES_MAX: usize = 2048;

/// Labels that several series share, from [`super::MetricsPage::share_labels`].
#[derive(Clone)]
pub struct SharedLabels(pub(super) Range<u32>);

/// Consecutive series of one family.
pub(super) struct SeriesBlock {
    name: &'static str,
    series: Vec<(SharedLabels, i64)>,
    text_bytes: usize,
}

impl SeriesBlock {
    pub fn new(name: &'static str) -> Self {
        Self { name, series: Vec::new(), text_bytes: 0 }
    }

    pub fn is_full(&self) -> bool {
        self.series.len() == BLOCK_SERIES_MAX
    }

    pub fn push(&mut self, labels: &SharedLabels, value: i64) {
        let digits = value.unsigned_abs().checked_ilog10().unwrap_or(0) as usize + 1;
        let value_bytes = usize::from(value < 0) + digits;
        self.text_bytes += self.name.len() + labels.0.len() + value_bytes + "\n".len();
        self.series.push((labels.clone(), value));
    }

    fn render(&self, label_text: &str) -> String {
        let mut text = String::with_capacity(self.text_bytes);
        for (SharedLabels(labels), value) in &self.series {
            text.push_str(self.name);
            text.push_str(&label_text[labels.start as usize..labels.end as usize]);
            match *value {
                // Most values are flags and small counts, for which `write!` would double the cost.
                digit @ 0..=9 => text.push(char::from(b'0' + digit as u8)),
                _ => _ = write!(text, "{value}"),
            }
            text.push('\n');
        }
        text
    }
}

pub(super) enum ScrapePiece {
    Text(Bytes),
    Series(SeriesBlock),
}

/// The values of all metrics at one time.
pub struct Scrape {
    pub(super) pieces: Vec<ScrapePiece>,
    /// What the [`SharedLabels`] point into.
    pub(super) label_text: String,
}

impl Scrape {
    /// The size of all pieces together.
    pub fn size_bytes(&self) -> usize {
        let size = |piece: &ScrapePiece| match piece {
            ScrapePiece::Text(text) => text.len(),
            ScrapePiece::Series(block) => block.text_bytes,
        };
        self.pieces.iter().map(size).sum()
    }

    /// Renders some whole lines, or returns `None` if `index` is past the last piece.
    pub fn render_piece(&self, index: usize) -> Option<Bytes> {
        self.pieces.get(index).map(|piece| match piece {
            ScrapePiece::Text(text) => text.clone(),
            ScrapePiece::Series(block) => block.render(&self.label_text).into(),
        })
    }

    pub fn render(&self) -> String {
        let mut text = String::with_capacity(self.size_bytes());
        for piece in (0..).map_while(|index| self.render_piece(index)) {
            text.push_str(&String::from_utf8_lossy(&piece));
        }
        text
    }
}

impl From<String> for Scrape {
    fn from(text: String) -> Self {
        Self { pieces: vec![ScrapePiece::Text(text.into())], label_text: String::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::telemetry::{Metrics, MetricsDetail, ScrapedMetric};

    #[test]
    fn shared_labels_give_the_same_page_and_its_size_is_known_beforehand() {
        let [plain, shared] = [false, true].map(|is_shared| {
            let metrics = Metrics::new();
            metrics.on_scrape(move |page| {
                for value in (-11..BLOCK_SERIES_MAX as i64).chain([i64::MIN, i64::MAX]) {
                    let texts = [&*value.to_string(), "é\"\n"];
                    let labels = page.share_labels(ScrapedMetric::LogSize, &texts);
                    for metric in [ScrapedMetric::LogEndOffset, ScrapedMetric::LogSize] {
                        match is_shared {
                            true => page.put_shared(metric, &labels, value),
                            false => page.put_labelled(metric, &texts, value),
                        }
                    }
                }
            });
            metrics.scrape(MetricsDetail::All)
        });
        assert_eq!(shared.render(), plain.render());
        assert_eq!(shared.size_bytes(), plain.render().len());
    }
}
