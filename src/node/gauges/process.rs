//! Metrics of the process and its threads. A value that cannot be read from `/proc` is omitted.

use std::path::Path;

use super::idle::IdleTracker;
use ottla_base::env::platform::{IS_PORTABLE, read_kernel_file};
use ottla_base::env::{Env, Files, descriptors};
use ottla_base::telemetry::{Metrics, MetricsPage, ScrapedMetric};

/// The unit of times in `/proc` (`USER_HZ`).
const TICKS_PER_SECOND: f64 = 100.0;

pub fn register_process(metrics: &Metrics, env: &Env) {
    let env = env.clone();
    let started_ms = env.clock.wall_ms() - env.clock.now().0.as_millis() as i64;
    let mut idle_tracker = IdleTracker::default();
    metrics.on_scrape(move |page| {
        page.put(ScrapedMetric::StartTimeMs, started_ms);
        page.put(ScrapedMetric::StartTime, started_ms as f64 / 1e3);
        idle_tracker.measure(page, env.clock.now().0, env.tasks.busy_times());
        measure(page, &env.files);
    });
}

fn measure(page: &mut MetricsPage, files: &Files) {
    let proc_dir = Path::new("/proc/self");
    let [stat, status, io] =
        ["stat", "status", "io"].map(|name| read_kernel_file(files, proc_dir.join(name)));
    for (reading, text, key, unit) in [
        (ScrapedMetric::ResidentMemory, &status, "VmRSS:", 1_024),
        (ScrapedMetric::VirtualMemory, &status, "VmSize:", 1_024),
        (ScrapedMetric::DiskReadBytes, &io, "read_bytes:", 1),
        (ScrapedMetric::DiskWriteBytes, &io, "write_bytes:", 1),
    ] {
        let line = text.lines().find_map(|line| line.strip_prefix(key));
        if let Some(count) = line.and_then(|line| nth_number(line, 0)) {
            page.put(reading, count * unit);
        }
    }
    // Fields are counted from the end of the program's name, which may contain spaces.
    if let Some((_, fields)) = stat.rsplit_once(')')
        && let Some((user, system)) = nth_number(fields, 11).zip(nth_number(fields, 12))
    {
        page.put(ScrapedMetric::CpuTime, (user + system) as f64 / TICKS_PER_SECOND);
    }
    if !IS_PORTABLE && let Ok(open) = files.list(&proc_dir.join("fd")) {
        page.put(ScrapedMetric::OpenDescriptors, open.len());
    }
    page.put(ScrapedMetric::DescriptorLimit, descriptors::limit());
}

fn nth_number(words: &str, index: usize) -> Option<u64> {
    words.split_whitespace().nth(index)?.parse().ok()
}
