//! The settings of the log directories that may change while the node runs.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use uuid::Uuid;

use super::replicas::{Replicas, lock};
use crate::common::Quota;

#[derive(Debug, Clone, PartialEq)]
pub struct DirectorySettings {
    /// `cordoned.log.dirs`, as they are written in `log.dirs`.
    pub cordoned: Vec<PathBuf>,
    /// `replica.alter.log.dirs.io.max.bytes.per.second`
    pub move_quota: Quota,
    /// `producer.id.expiration.ms`
    pub producer_expiration_ms: i64,
}

impl Replicas {
    pub fn configure_directories(&self, settings: DirectorySettings) {
        for dir in &self.dirs {
            dir.logs.set_producer_expiration(settings.producer_expiration_ms);
        }
        self.directory_settings.store(Arc::new(settings));
        // A move that pauses for its throttle may go on sooner now.
        self.moves_due.notify_one();
    }

    /// Ids of the directories that take no new replicas.
    pub fn cordoned_directory_ids(&self) -> Vec<Uuid> {
        let cordoned = (0..self.dirs.len()).filter(|dir| self.is_cordoned(*dir));
        cordoned.map(|dir| self.dirs[dir].logs.directory_id()).collect()
    }

    pub(super) fn is_cordoned(&self, dir: usize) -> bool {
        let path = self.dirs[dir].logs.path();
        self.directory_settings.load().cordoned.iter().any(|cordoned| cordoned == path)
    }

    /// Counts what a move has copied, and returns how long all moves have to pause.
    pub(super) fn throttle_moves(&self, copied_bytes: usize) -> Duration {
        let (quota, now) = (self.directory_settings.load().move_quota, self.env().clock.now());
        lock(&self.moved_bytes).record(copied_bytes as f64, quota, now.0)
    }
}
