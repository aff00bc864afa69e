//! The status line. A terminal has it rewritten in place, and a log gets it now and then.

use std::fmt::{Display, Write as _};
use std::io::{IsTerminal, stderr, stdout};
use std::time::{Duration, Instant};

use super::count_of;
use crate::output::warn;
use crate::{Output, ToolResult};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
const LOG_INTERVAL: Duration = Duration::from_secs(30);
/// The weight of the latest second in the rate at which the lag falls.
const SMOOTHING: f64 = 0.3;
const ERASE_LINE: &str = "\r\x1b[K";

pub fn print_warning(text: impl Display) {
    let erase = if stderr().is_terminal() { ERASE_LINE } else { "" };
    warn(format!("{erase}Warning: {text}"));
}

/// Makes room for lines that stay.
pub fn erase_status(out: &mut Output) -> ToolResult {
    if stdout().is_terminal() {
        write!(out, "{ERASE_LINE}")?;
    }
    out.flush()
}

#[derive(Clone, Copy, Default, PartialEq)]
pub struct Status {
    pub partition_count: usize,
    pub failed_count: usize,
    /// The partitions whose lag is unknown, although they have not failed.
    pub waiting_count: usize,
    /// The topics that the target does not take.
    pub refused_count: usize,
    /// The groups' offsets could not be copied.
    pub has_stale_groups: bool,
    pub lag: i64,
    pub copied_bytes: u64,
}

impl Status {
    fn counts(&self) -> [usize; 4] {
        [self.partition_count, self.failed_count, self.waiting_count, self.refused_count]
    }
}

pub struct ProgressLine {
    last: Status,
    last_time: Instant,
    logged: Status,
    next_log: Instant,
    /// Offsets per second.
    gain: Option<f64>,
}

impl ProgressLine {
    pub fn new() -> Self {
        let (status, now) = (Status::default(), Instant::now());
        Self { last: status, last_time: now, logged: status, next_log: now, gain: None }
    }

    pub fn is_due(&self) -> bool {
        self.last_time.elapsed() >= SAMPLE_INTERVAL
    }

    pub fn print(&mut self, status: Status, out: &mut Output) -> ToolResult {
        let now = Instant::now();
        let has_settled = status == self.last || (status.lag == 0 && self.logged.lag > 0);
        let text = self.describe(status, (now - self.last_time).as_secs_f64());
        self.last_time = now;
        if stdout().is_terminal() {
            write!(out, "{ERASE_LINE}{text}")?;
        } else if status != self.logged
            && (has_settled || self.next_log <= now || status.counts() != self.logged.counts())
        {
            writeln!(out, "{text}")?;
            self.logged = status;
            self.next_log = now + LOG_INTERVAL;
        }
        out.flush()
    }

    fn describe(&mut self, status: Status, seconds: f64) -> String {
        let last = std::mem::replace(&mut self.last, status);
        let gain = (last.lag - status.lag) as f64 / seconds;
        let smoothed = self.gain.map_or(gain, |earlier| earlier + SMOOTHING * (gain - earlier));
        self.gain = (last.counts() == status.counts()).then_some(smoothed);
        let megabytes = (status.copied_bytes - last.copied_bytes) as f64 / 1e6;
        let is_known = status.failed_count + status.waiting_count == 0 && !status.has_stale_groups;
        let lag = match status.lag {
            lag if is_known => lag.to_string(),
            0 => "unknown".to_owned(),
            lag => format!("at least {lag}"),
        };
        let mut text = format!(
            "{}: lag {lag}, {:.1} MB/s",
            count_of(status.partition_count, "partition"),
            megabytes / seconds
        );
        if let Some(gain) = self.gain.filter(|gain| *gain >= 1.0 && status.lag > 0) {
            let left = (status.lag as f64 / gain).ceil() as u64;
            let _ = write!(text, ", {}:{:02}:{:02} left", left / 3600, left / 60 % 60, left % 60);
        }
        for (count, state) in [(status.waiting_count, "waiting"), (status.failed_count, "FAILED")] {
            if count > 0 {
                let _ = write!(text, ", {count} {state}");
            }
        }
        if status.refused_count > 0 {
            let _ = write!(text, ", {} REFUSED", count_of(status.refused_count, "topic"));
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_follows_from_how_fast_the_lag_falls() {
        let mut line = ProgressLine::new();
        let status = Status { partition_count: 2, lag: 7_300, ..Status::default() };
        assert_eq!(line.describe(status, 1.0), "2 partitions: lag 7300, 0.0 MB/s");
        let later = Status { lag: 7_100, copied_bytes: 3_000_000, ..status };
        assert_eq!(line.describe(later, 2.0), "2 partitions: lag 7100, 1.5 MB/s, 0:01:11 left");
        let failed = Status { lag: 0, failed_count: 1, ..later };
        assert_eq!(line.describe(failed, 1.0), "2 partitions: lag unknown, 0.0 MB/s, 1 FAILED");
    }
}
