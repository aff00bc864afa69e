//! The background scan, which reads every segment from the disk now and then, so that corruption is
//! repaired before a reader meets it or the other copies go bad too.

use std::sync::Arc;
use std::time::Duration;

use super::{LogRepairer, RepairFailure, STEP_BYTES};
use crate::partition::Partition;
use ottla_base::common::Offset;

/// A broker that lives no longer than this does not scan, unless the interval is shorter.
const FIRST_ROUND_DELAY: Duration = Duration::from_secs(60);
/// The least that a step counts for against the rate, since it opens a file and seeks.
const STEP_BYTES_MIN: u32 = 64 << 10;

/// A segment that a round is going to check.
struct ScanTarget {
    partition: Arc<Partition>,
    base_offset: Offset,
    size_bytes: u64,
}

impl LogRepairer {
    /// Begins a round every `interval`, or when the previous one ends, until the future is dropped.
    /// Returns at once if `bytes_per_second` is 0.
    pub async fn run_scan(self: Arc<Self>, bytes_per_second: u64, interval: Duration) {
        if bytes_per_second == 0 {
            return;
        }
        let clock = &self.env.clock;
        clock.sleep(interval.min(FIRST_ROUND_DELAY)).await;
        loop {
            let started_at = clock.now();
            Box::pin(self.scan_all(bytes_per_second)).await;
            clock.sleep(interval.saturating_sub(clock.now() - started_at)).await;
        }
    }

    async fn scan_all(&self, bytes_per_second: u64) {
        let mut targets = Vec::new();
        for partition in self.topics.responsive_partitions() {
            let segments = partition.with_log(|log| log.segments()).unwrap_or_default();
            targets.extend(segments.into_iter().map(|segment| ScanTarget {
                partition: partition.clone(),
                base_offset: segment.base_offset,
                size_bytes: segment.size_bytes,
            }));
        }
        // A broker that restarts more often than a round takes must not always read the same part.
        let first = self.env.random.below(targets.len().max(1) as u64);
        targets.rotate_left(first as usize);
        let total_bytes = targets.iter().map(|target| target.size_bytes).sum::<u64>().max(1);
        let mut done_bytes = 0;
        for target in targets {
            let report = |bytes: u64| {
                let percent = (done_bytes + bytes.min(target.size_bytes)) * 100 / total_bytes;
                self.metrics.log_scan_percent.set(percent.min(99) as i64);
            };
            if let Err(RepairFailure::Disk(error)) =
                self.scan_segment(&target, bytes_per_second, report).await
            {
                tracing::warn!(%error, "the background scan skips a segment");
            }
            done_bytes += target.size_bytes;
        }
        self.metrics.log_scan_percent.set(100);
    }

    /// Calls `report` with the bytes checked so far.
    async fn scan_segment(
        &self,
        target: &ScanTarget,
        bytes_per_second: u64,
        report: impl Fn(u64),
    ) -> Result<(), RepairFailure> {
        if target.partition.disk().is_stalled() {
            return Ok(());
        }
        let now_ms = self.env.clock.wall_ms();
        let check = target.partition.with_log(|log| log.scan_segment(target.base_offset, now_ms));
        let Ok(Some(mut check)) = check else { return Ok(()) };
        let step_bytes = bytes_per_second.clamp(STEP_BYTES_MIN.into(), STEP_BYTES.into()) as u32;
        let mut checked_bytes = 0;
        while !check.is_done() {
            let bytes;
            (check, bytes) = self.run_blocking(check, move |it| it.step(step_bytes)).await?;
            checked_bytes += u64::from(bytes);
            self.metrics.log_scan_bytes.inc_by(bytes.into());
            report(checked_bytes);
            if check.is_done() && check.is_damaged() {
                self.log_dirs.report_corruption();
            }
            let seconds = f64::from(bytes.max(STEP_BYTES_MIN)) / bytes_per_second as f64;
            self.env.clock.sleep(Duration::from_secs_f64(seconds)).await;
        }
        Ok(())
    }
}
