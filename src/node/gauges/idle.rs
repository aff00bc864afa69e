//! How idle the threads are that serve clients. They do the work of Kafka's network threads and of
//! its request handlers, so that both of its ratios come from them. The runtime adds up their busy
//! time anyway, and scrapes compare it with what earlier scrapes saw: no timer runs for this.

use std::time::Duration;

use crate::telemetry::{MetricsPage, ScrapedMetric};

/// The recent time is at least this long, as in Kafka, however many scrape.
const WINDOW: Duration = Duration::from_secs(30);

#[derive(Default)]
pub struct IdleTracker {
    older: BusyTimes,
    newer: BusyTimes,
    /// A thread tells its busy time late, and a counter may not fall when it does.
    reported_idle_time: Duration,
}

#[derive(Default)]
struct BusyTimes {
    at: Duration,
    busy: Vec<Duration>,
}

impl IdleTracker {
    /// - `now`, `busy`: the time since the start, and how much of it each thread has worked.
    pub fn measure(&mut self, page: &mut MetricsPage, now: Duration, busy: Vec<Duration>) {
        if now >= self.newer.at + WINDOW {
            let snapshot = BusyTimes { at: now, busy: busy.clone() };
            self.older = std::mem::replace(&mut self.newer, snapshot);
        }
        let (threads, mut shares) = (busy.len().max(1) as u32, 0.0);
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

fn idle_share(busy: Duration, of: Duration) -> f64 {
    if of.is_zero() { 1.0 } else { of.saturating_sub(busy).div_duration_f64(of) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::telemetry::Metrics;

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
        let (metrics, mut idleness, mut rows) =
            (Metrics::new(), IdleTracker::default(), table.into_iter());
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
