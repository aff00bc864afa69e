//! The clean shutdown of the log directories, which lets the next startup skip recovery.

use std::sync::{Arc, MutexGuard};

use super::directories::LogDirectories;
use ottla_base::common::{Offset, TopicPartition};
use ottla_storage::{CheckpointRow, DiskError, FlushPlan, Log};

/// Collects closed logs, so that each directory can flush all of its logs together.
pub struct CleanShutdown<'a> {
    log_dirs: &'a LogDirectories,
    /// Per directory, the closed logs or the first error.
    closed: Vec<Result<ClosedLogs, DiskError>>,
    /// A log's last flush leaves out what a running one has taken on, such as its leader epochs.
    _flusher_pauses: Vec<MutexGuard<'a, ()>>,
}

#[derive(Default)]
struct ClosedLogs {
    flushes: Vec<FlushPlan>,
    checkpoints: Vec<CheckpointRow>,
}

impl<'a> CleanShutdown<'a> {
    pub fn new(log_dirs: &'a Arc<LogDirectories>) -> Self {
        log_dirs.reveal_stalls();
        let pauses =
            log_dirs.opened().iter().filter_map(|dir| dir.flusher()?.pause(dir.storage().disk()));
        let _flusher_pauses = pauses.collect();
        let closed = log_dirs.opened().iter().map(|dir| match dir.storage().disk().is_stalled() {
            true => Err(DiskError {
                operation: "close",
                path: dir.absolute_path().into(),
                source: std::io::Error::other("its disk does not answer"),
            }),
            false => Ok(ClosedLogs::default()),
        });
        Self { log_dirs, closed: closed.collect(), _flusher_pauses }
    }

    /// Whether the directory is stalled, and is left to the next startup's recovery.
    pub fn leaves_out(&self, dir_index: usize) -> bool {
        self.log_dirs.is_stalled(dir_index) && self.closed[dir_index].is_err()
    }

    pub fn close_log(
        &mut self,
        dir_index: usize,
        log: &mut Log,
        name: TopicPartition,
        high_watermark: Offset,
    ) {
        if self.log_dirs.is_offline(dir_index) {
            return;
        }
        let Ok(closed) = &mut self.closed[dir_index] else { return };
        match log.close() {
            Ok(plan) => {
                closed.flushes.push(plan);
                closed.checkpoints.push(log.checkpoint_row(name, high_watermark));
            }
            Err(error) => self.closed[dir_index] = Err(error),
        }
    }

    /// Flushes, checkpoints and marks every online directory, even if another one fails. Returns
    /// the first error.
    pub fn finish(self, broker_epoch: i64) -> Result<(), DiskError> {
        let mut result = Ok(());
        for (dir, closed) in self.log_dirs.opened().iter().zip(self.closed) {
            if !dir.is_offline() {
                let dir_result = closed.and_then(|logs| {
                    dir.storage().close_cleanly(&logs.flushes, &logs.checkpoints, broker_epoch)
                });
                result = result.and(dir_result);
            }
        }
        result
    }
}
