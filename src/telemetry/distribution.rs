//! Quantiles of recent values, as Kafka's histograms show them.

use std::collections::BTreeMap;
use std::time::Duration;

/// The quantiles that Kafka has, with the exporter's labels for them.
const QUANTILES: [(&str, f64); 6] = [
    ("0.50", 0.5),
    ("0.75", 0.75),
    ("0.95", 0.95),
    ("0.98", 0.98),
    ("0.99", 0.99),
    ("0.999", 0.999),
];
/// A value counts half after this time. Kafka's samples decay as fast, by 1.5 % a second.
const HALF_LIFE: Duration = Duration::from_secs(46);
/// Values are rounded down to so many bits, by less than 1.6 %, which bounds the memory.
const SIGNIFICANT_BITS: u32 = 7;

/// Values with weights that fade as newer ones come. Without new ones the quantiles stay.
#[derive(Debug, Default, Clone)]
pub struct Distribution {
    weights: BTreeMap<u64, f64>,
    half_lives: u64,
}

impl Distribution {
    /// - `count`: how many events the value stands for.
    /// - `now`: monotonic time.
    pub fn record(&mut self, value: u64, count: u64, now: Duration) {
        let passed = (now.as_secs() / HALF_LIFE.as_secs()).saturating_sub(self.half_lives);
        if passed > 0 {
            self.half_lives += passed;
            let left = 0.5_f64.powf(passed as f64);
            self.weights.values_mut().for_each(|weight| *weight *= left);
        }
        let dropped = (u64::BITS - value.leading_zeros()).saturating_sub(SIGNIFICANT_BITS);
        *self.weights.entry(value >> dropped << dropped).or_default() += count as f64;
    }

    /// By label; zero while nothing was recorded, as in Kafka.
    pub fn quantiles(&self) -> [(&'static str, u64); 6] {
        let all: f64 = self.weights.values().sum();
        QUANTILES.map(|(label, share)| {
            let mut below = 0.0;
            let reached = self.weights.iter().find(|(_, weight)| {
                below += **weight;
                below >= all * share
            });
            (label, reached.map_or(0, |(value, _)| *value))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_close_at_every_scale_in_bounded_memory() {
        for scale in [1, 7, 1_000, u64::MAX / 10_000] {
            let mut values = Distribution::default();
            (1..=10_000).for_each(|value| values.record(value * scale, 1, Duration::ZERO));
            for ((label, found), (_, share)) in values.quantiles().into_iter().zip(QUANTILES) {
                let ratio = found as f64 / (share * 10_000.0 * scale as f64);
                assert!((0.984..1.001).contains(&ratio), "{label} at scale {scale}: {found}");
            }
            assert!(values.weights.len() < 1_000);
        }
    }

    #[test]
    fn values_are_weighted_and_decay_within_minutes() {
        let mut values = Distribution::default();
        let shown = |values: &Distribution| values.quantiles().map(|(_, value)| value);
        assert_eq!(shown(&values), [0; 6]);
        values.record(100, 1, Duration::ZERO);
        values.record(5, 9, Duration::ZERO);
        assert_eq!(shown(&values), [5, 5, 100, 100, 100, 100]);
        values.record(1, 10, Duration::from_secs(600));
        assert_eq!(shown(&values), [1; 6]);
    }
}
