//! The counts and latencies of acknowledged records, and the lines that report them.

use crate::console::MEGABYTE;
use crate::console::producer::queue::Stamp;

pub struct Stats {
    whole: Period,
    window: Period,
    /// By latency in rounded milliseconds. Its size follows the longest latency, not the number of records.
    counts: Vec<u64>,
}

#[derive(Default, Clone, Copy)]
struct Period {
    start_us: u64,
    count: u64,
    bytes: u64,
    latency_us_sum: u64,
    latency_us_max: u64,
}

impl Period {
    /// The records and megabytes a second, and the average and longest latency in milliseconds.
    /// The longest is whole as in Kafka's tool, and rounded up so that no other figure exceeds it.
    fn figures(&self, end_us: u64) -> [f64; 4] {
        let seconds = (end_us - self.start_us).max(1) as f64 / 1e6;
        let count = self.count as f64;
        let average = self.latency_us_sum as f64 / 1000.0 / count;
        [
            count / seconds,
            self.bytes as f64 / MEGABYTE / seconds,
            average,
            self.latency_us_max.div_ceil(1000) as f64,
        ]
    }
}

impl Stats {
    pub fn new(start_us: u64) -> Self {
        let period = Period { start_us, ..Period::default() };
        Self { whole: period, window: period, counts: Vec::new() }
    }

    pub fn add(&mut self, stamp: &Stamp, now_us: u64) {
        let latency_us = now_us - stamp.start_us;
        for period in [&mut self.whole, &mut self.window] {
            period.count += 1;
            period.bytes += u64::from(stamp.value_bytes);
            period.latency_us_sum += latency_us;
            period.latency_us_max = period.latency_us_max.max(latency_us);
        }
        let index = (latency_us as usize + 500) / 1000;
        if self.counts.len() <= index {
            self.counts.resize(index + 1, 0);
        }
        self.counts[index] += 1;
    }

    pub fn is_in_first_window(&self) -> bool {
        self.window.count == self.whole.count
    }

    /// Returns the window's line and begins another, if the window has lasted for `interval_ms`.
    pub fn end_window(&mut self, now_us: u64, interval_ms: u64) -> Option<String> {
        let count = self.window.count;
        if count == 0 || now_us.saturating_sub(self.window.start_us) / 1000 < interval_ms {
            return None;
        }
        let [rate, megabytes, average, max] = self.window.figures(now_us);
        self.window = Period { start_us: now_us, ..Period::default() };
        Some(format!(
            "{count} records sent, {rate:.1} records/sec ({megabytes:.2} MB/sec), \
             {average:.1} ms avg latency, {max:.1} ms max latency."
        ))
    }

    pub fn summary(&self, label: &str, end_us: u64) -> String {
        let count = self.whole.count;
        let [rate, megabytes, average, max] = self.whole.figures(end_us);
        let [p50, p95, p99, p999] = [500, 950, 990, 999].map(|it| self.quantile_ms(it));
        format!(
            "{count}{label} records sent, {rate:.6} records/sec ({megabytes:.2} MB/sec), \
             {average:.2} ms avg latency, {max:.2} ms max latency, \
             {p50} ms 50th, {p95} ms 95th, {p99} ms 99th, {p999} ms 99.9th."
        )
    }

    fn quantile_ms(&self, thousandths: u64) -> usize {
        let (rank, mut sum) = (self.whole.count * thousandths / 1000, 0);
        let index = self.counts.iter().position(|count| {
            sum += count;
            sum > rank
        });
        index.unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_has_its_own_records_and_the_summary_has_all() {
        let mut stats = Stats::new(0);
        let stamp = Stamp { start_us: 0, value_bytes: 1 << 20, is_steady: false };
        let mut lines = Vec::new();
        for now_us in (1..=1000).map(|ms| ms * 1000 - 250) {
            stats.add(&stamp, now_us);
            lines.extend(stats.end_window(now_us, 399));
        }
        let second = "399 records sent, 1000.0 records/sec (1000.00 MB/sec), 599.8 ms avg latency, \
                      799.0 ms max latency.";
        assert_eq!(lines[1..], [second]);
        let summary = "1000 records sent, 500.000000 records/sec (500.00 MB/sec), 500.25 ms avg \
                       latency, 1000.00 ms max latency, 501 ms 50th, 951 ms 95th, 991 ms 99th, \
                       1000 ms 99.9th.";
        assert_eq!(stats.summary("", 2_000_000), summary);
    }
}
