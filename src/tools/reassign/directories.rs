//! Finds the log directories of replicas, and starts and follows their moves.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::files::command_failure;
use super::{Directories, plural};
use crate::admin::{Admin, Replica};
use crate::{Output, ToolError, ToolResult, java};
use ottla_base::common::TopicPartition;
use ottla_protocol::messages::describe_log_dirs::DescribeLogDirsResult;

const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Where replicas are, and where those that are moving will be.
#[derive(Default)]
pub struct Locations {
    pub current: Directories,
    pub future: Directories,
}

impl Locations {
    /// Asks those of `brokers` that are up.
    pub fn fetch(admin: &mut Admin, brokers: &BTreeSet<i32>) -> ToolResult<Self> {
        let mut locations = Self::default();
        for node in admin.cluster()?.nodes {
            if brokers.contains(&node.id) {
                locations.add(node.id, &admin.log_dirs(node.id)?);
            }
        }
        Ok(locations)
    }

    /// Asks the brokers that `targets` names.
    pub fn fetch_for(admin: &mut Admin, targets: &Directories) -> ToolResult<Self> {
        let brokers: BTreeSet<i32> = targets.keys().map(|replica| replica.broker).collect();
        Self::fetch(admin, &brokers)
    }

    pub fn add(&mut self, broker: i32, directories: &[DescribeLogDirsResult]) {
        for directory in directories {
            for topic in &directory.topics {
                for row in &topic.partitions {
                    let partition = TopicPartition::new(topic.name.as_str(), row.partition_index);
                    let paths =
                        if row.is_future_key { &mut self.future } else { &mut self.current };
                    paths.insert(Replica { broker, partition }, directory.log_dir.to_string());
                }
            }
        }
    }

    /// The line of `--verify` for a replica that should be in `target`.
    pub fn status(&self, replica: &Replica, target: &str) -> String {
        let Replica { broker, partition } = replica;
        match (self.current.get(replica), self.future.get(replica)) {
            (None, _) => format!(
                "Partition {partition} is not found in any live log dir on broker {broker}. There \
                 is likely an offline log directory on the broker."
            ),
            (Some(current), None) if current == target => {
                format!("Reassignment of replica {replica} completed successfully.")
            }
            (Some(current), None) => format!(
                "Partition {partition} on broker {broker} is not being moved from log dir \
                 {current} to {target}."
            ),
            (_, Some(future)) if future == target => {
                format!("Reassignment of replica {replica} is still in progress.")
            }
            (_, Some(future)) => format!(
                "Partition {partition} on broker {broker} is being moved to log dir {future} \
                 instead of {target}."
            ),
        }
    }
}

/// Starts the moves, and waits up to `timeout` for replicas that their brokers do not have yet.
pub fn start_moves(
    admin: &mut Admin,
    mut pending: Directories,
    timeout: Duration,
    out: &mut Output,
) -> ToolResult {
    let start = Instant::now();
    loop {
        for (replica, path) in std::mem::take(&mut pending) {
            let has_started = admin.move_replica(&replica, &path).map_err(|error| {
                out.warn(error);
                command_failure(format!("Failed to alter dir for {replica}"))
            })?;
            if has_started {
                writeln!(
                    out,
                    "Successfully started moving log directory to {path} for replica {} with \
                     broker {} ",
                    replica.partition, replica.broker
                )?;
            } else {
                pending.insert(replica, path);
            }
        }
        if pending.is_empty() {
            return Ok(());
        }
        if start.elapsed() >= timeout {
            return Err(ToolError::message(format!(
                "Timed out before log directory move{} could be started for: {}",
                plural(pending.len()),
                java::join(pending.keys(), ",")
            )));
        }
        std::thread::sleep(RETRY_PAUSE);
    }
}
