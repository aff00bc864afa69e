//! Runs an idempotent producer (`load.py`) through broker outages, then verifies every acknowledged
//! record.

use super::commands::{capture_stdout, script_command};
use super::history;
use crate::broker::Broker;
use crate::context::RunContext;
use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::process::{Child, Command};
use std::time::Duration;

const PRODUCER_SCRIPT: &str = "support/load/load.py";
/// Writes all records of a topic to a file, in the form that `history` parses.
pub const READER_SCRIPT: &str = "support/load/read_all.py";

/// The parameters of one run of the producer.
pub struct Load<'a> {
    /// The name of an existing topic. It also names the scratch directory.
    pub name: &'a str,
    pub outages: usize,
    /// The minimum number of acknowledged records between two outages.
    pub records_between_outages: usize,
    /// The producer's rate, or 0 for unlimited.
    pub records_per_second: usize,
}

/// How long the producer may take to reach the next outage, including recovery from the last.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Load<'_> {
    /// Runs the load. `outage` must stop and restart the broker. Returns the number of acknowledged
    /// records.
    ///
    /// # Errors
    /// Records were lost, moved, duplicated or reordered, or the producer gave up.
    pub fn run(
        &self,
        context: &RunContext,
        broker: &mut Broker,
        outage: impl FnMut(&mut Broker, usize) -> Result<(), String>,
    ) -> Result<usize, String> {
        let work_dir = context.scratch_dir(&format!("{}-load", self.name))?;
        let path = |name: &str| work_dir.join(name).display().to_string();
        let acked = path("acked");
        let stored = path("found");
        let bootstrap = broker.bootstrap();
        let log = File::create(work_dir.join("load.log")).map_err(|e| e.to_string())?;
        let rate = self.records_per_second.to_string();
        let mut producer =
            script_command(context, PRODUCER_SCRIPT, &[&bootstrap, self.name, &acked, &rate])?;
        let mut producer = producer.stderr(log).spawn().map_err(|e| e.to_string())?;
        let result = self.run_outages(broker, &mut producer, acked.as_ref(), outage);
        let _ = Command::new("kill").arg(producer.id().to_string()).status();
        let status = producer.wait().map_err(|e| e.to_string())?;
        let result = result.and_then(|()| match status.success() {
            true => Ok(()),
            false => Err(format!("the producer failed to deliver records; see {work_dir:?}")),
        });
        // Acknowledged records must be present regardless of how the producer exited.
        let stored = capture_stdout(script_command(
            context,
            READER_SCRIPT,
            &[&bootstrap, self.name, &stored],
        )?)
        .and_then(|_| compare(&acked, &stored));
        match (result, stored) {
            (Err(reason), Err(lost)) => Err(format!("{reason}; {lost}")),
            (Err(reason), Ok(_)) => Err(format!("{reason}; nothing acknowledged is missing")),
            (Ok(()), stored) => stored,
        }
    }

    fn run_outages(
        &self,
        broker: &mut Broker,
        producer: &mut Child,
        acked: &Path,
        mut outage: impl FnMut(&mut Broker, usize) -> Result<(), String>,
    ) -> Result<(), String> {
        let mut ack_file = None;
        for round in 0..=self.outages {
            self.wait_for_progress(producer, acked, &mut ack_file)?;
            if round < self.outages {
                outage(broker, round)?;
            }
        }
        Ok(())
    }

    /// Waits for enough new acknowledgements, so that the next outage hits a producer at full
    /// speed. `ack_file` stays open between calls, positioned after the lines already counted.
    fn wait_for_progress(
        &self,
        producer: &mut Child,
        acked: &Path,
        ack_file: &mut Option<File>,
    ) -> Result<(), String> {
        let mut count = 0;
        let mut buffer = Vec::new();
        for _ in 0..PROGRESS_TIMEOUT.as_millis() / POLL_INTERVAL.as_millis() {
            std::thread::sleep(POLL_INTERVAL);
            if ack_file.is_none() {
                *ack_file = File::open(acked).ok();
            }
            if let Some(ack_file) = ack_file {
                buffer.clear();
                ack_file.read_to_end(&mut buffer).map_err(|e| format!("{acked:?}: {e}"))?;
                count += buffer.iter().filter(|byte| **byte == b'\n').count();
            }
            if count > self.records_between_outages {
                return Ok(());
            }
            if !matches!(producer.try_wait(), Ok(None)) {
                return Err("the producer exited early".into());
            }
        }
        Err(format!("only {count} records were acknowledged in {PROGRESS_TIMEOUT:?}"))
    }
}

/// Returns how many records were acknowledged.
fn compare(acked: &str, stored: &str) -> Result<usize, String> {
    let read = |path: &str| std::fs::read_to_string(path).map_err(|e| format!("{path}: {e}"));
    let acked = history::parse(&read(acked)?)?;
    history::check(&acked, &history::parse(&read(stored)?)?)?;
    Ok(acked.len())
}
