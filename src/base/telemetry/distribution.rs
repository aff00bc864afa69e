//! Quantiles of recent values, equivalent to Kafka's histograms.

use std::collections::BTreeMap;
use std::time::Duration;

/// The quantiles that Kafka reports, with the JMX exporter's labels.
const QUANTILES: [(&str, f64); 6] = [
    ("0.50", 0.5),
    ("0.75", 0.75),
    ("0.95", 0.95),
    ("0.98", 0.98),
    ("0.99", 0.99),
    ("0.999", 0.999),
];
/// A value's weight halves in this time. Kafka's samples decay at the same rate, 1.5 % per second.
const HALF_LIFE: Duration = Duration::from_secs(46);
/// Values are rounded down to this many bits, which bounds memory use. The error is below 1.6 %.
const SIGNIFICANT_BITS: u32 = 7;

/// A histogram with exponentially decaying weights. The quantiles change only when a value is
/// recorded.
#[derive(Debug, Default, Clone)]
pub struct Distribution {
    weights: BTreeMap<u64, f64>,
    half_lives: u64,
}

impl Distribution {
    /// Records `value` as a sample that represents `count` events. `now` is monotonic time.
    pub fn record(&mut self, value: u64, count: u64, now: Duration) {
        let elapsed_half_lives =
            (now.as_secs() / HALF_LIFE.as_secs()).saturating_sub(self.half_lives);
        if elapsed_half_lives > 0 {
            self.half_lives += elapsed_half_lives;
            let decay = 0.5_f64.powf(elapsed_half_lives as f64);
            self.weights.values_mut().for_each(|weight| *weight *= decay);
        }
        let low_bits = (u64::BITS - value.leading_zeros()).saturating_sub(SIGNIFICANT_BITS);
        *self.weights.entry(value >> low_bits << low_bits).or_default() += count as f64;
    }

    /// Returns the label and value of each quantile. As in Kafka, the values are zero until the
    /// first sample.
    pub fn quantiles(&self) -> [(&'static str, u64); 6] {
        let total_weight: f64 = self.weights.values().sum();
        QUANTILES.map(|(label, quantile)| {
            let mut cumulative = 0.0;
            let bucket = self.weights.iter().find(|(_, weight)| {
                cumulative += **weight;
                cumulative >= total_weight * quantile
            });
            (label, bucket.map_or(0, |(value, _)| *value))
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
            for ((label, actual), (_, quantile)) in values.quantiles().into_iter().zip(QUANTILES) {
                let ratio = actual as f64 / (quantile * 10_000.0 * scale as f64);
                assert!((0.984..1.001).contains(&ratio), "{label} at scale {scale}: {actual}");
            }
            assert!(values.weights.len() < 1_000);
        }
    }

    #[test]
    fn values_are_weighted_and_decay_within_minutes() {
        let mut values = Distribution::default();
        let quantiles = |values: &Distribution| values.quantiles().map(|(_, value)| value);
        assert_eq!(quantiles(&values), [0; 6]);
        values.record(100, 1, Duration::ZERO);
        values.record(5, 9, Duration::ZERO);
        assert_eq!(quantiles(&values), [5, 5, 100, 100, 100, 100]);
        values.record(1, 10, Duration::from_secs(600));
        assert_eq!(quantiles(&values), [1; 6]);
    }
}
