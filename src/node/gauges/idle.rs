//! Measures how idle the data runtime's threads are. They do the work of both Kafka's network
//! threads and its request handlers, so both idle ratios come from them. Tokio already accumulates
//! busy time, and each scrape compares it with an earlier one, so no timer is needed.

use std::time::Duration;

use ottla_base::telemetry::{MetricsPage, ScrapedMetric};

/// As in Kafka, the recent ratio covers at least this long, however frequent the scrapes are.
const WINDOW: Duration = Duration::from_secs(30);

#[derive(Default)]
pub struct IdleTracker {
    older: BusyTimes,
    newer: BusyTimes,
    /// A thread reports its busy time late, and the idle counter must not decrease when it does.
    reported_idle_time: Duration,
}

#[derive(Default)]
struct BusyTimes {
    at: Duration,
    busy: Vec<Duration>,
}

impl IdleTracker {
    /// `now` is the time since startup, and `busy` is how much of it each thread has worked.
    pub fn measure(&mut self, page: &mut MetricsPage, now: Duration, busy: Vec<Duration>) {
        if now >= self.newer.at + WINDOW {
            let snapshot = BusyTimes { at: now, busy: busy.clone() };
            self.older = std::mem::replace(&mut self.newer, snapshot);
        }
        let threads = busy.len().max(1) as u32;
        let mut shares = 0.0;
        for (thread, busy) in busy.iter().enumerate() {
            let before = self.older.busy.get(thread).copied().unwrap_or_default();
            let share = idle_share(busy.saturating_sub(before), now.saturating_sub(self.older.at));
            page.put_labelled(ScrapedMetric::ThreadIdle, &[&thread.to_string()], share);
            shares += share;
        }
        page.put(ScrapedMetric::NetworkIdle, shares / f64::from(threads));
        let mean_busy = busy.iter().sum::<Duration>() / threads;
        self.reported_idle_time = self.reported_idle_time.max(now.saturating_sub(mean_busy));
        page.put(ScrapedMetric::HandlerIdle, idle_share(mean_busy, now));
        page.put(ScrapedMetric::HandlerIdleTime, self.reported_idle_time.as_nanos());
    }
}

fn idle_share(busy: Duration, total: Duration) -> f64 {
    if total.is_zero() { 1.0 } else { total.saturating_sub(busy).div_duration_f64(total) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::telemetry::Metrics;

    #[test]
    fn one_ratio_follows_the_recent_load_and_the_other_all_time() {
        // Seconds since the start, busy seconds of two threads, recent ratio, ratio since the start.
        let table = [
            (0, [0, 0], 1.0, 1.0),
            (40, [40, 0], 0.5, 0.5),
            (80, [40, 0], 1.0, 0.75),
            (100, [55, 15], 0.75, 0.65),
            (120, [90, 60], 0.0, 0.375),
        ];
        let metrics = Metrics::new();
        let mut idleness = IdleTracker::default();
        let mut rows = table.into_iter();
        metrics.on_scrape(move |page| {
            let (now, busy, ..) = rows.next().unwrap();
            idleness.measure(
                page,
                Duration::from_secs(now),
                busy.map(Duration::from_secs).to_vec(),
            );
        });
        for (now, _, recent, ever) in table {
            let text = metrics.render();
            assert!(text.contains(&format!("networkprocessoravgidlepercent {recent}\n")), "{now}");
            assert!(text.contains(&format!("requesthandleravgidle_percent {ever}\n")), "{now}");
            assert_eq!(text.contains("percent_count_total 65000000000\n"), now >= 100, "{now}");
        }
    }
}
