//! `.ottla_registration`, which says under which broker epoch a directory was last used in a
//! cluster, and of which topics that process flushed every record before it acknowledged it.
//!
//! It is a checkpoint whose first row is the epoch, and whose others are topic ids.

use std::collections::BTreeSet;

use super::checkpoint;
use crate::directory::log_dir::LogDir;
use crate::error::{DiskError, IoContext};
use crate::optional_files::{read_if_exists, remove_if_exists};
use ottla_base::common::{IntoBTree, TopicId, format_uuid, parse_uuid};

const REGISTRATION_FILE: &str = ".ottla_registration";

/// The content of `.ottla_registration`.
pub struct StoredRegistration {
    pub broker_epoch: i64,
    pub flushed_topics: BTreeSet<TopicId>,
}

impl LogDir {
    /// # Errors
    /// [`DiskError`] if a file operation fails. The previous content may then still be there.
    pub fn write_registration(
        &self,
        broker_epoch: i64,
        flushed_topics: &BTreeSet<TopicId>,
    ) -> Result<(), DiskError> {
        let path = self.path.join(REGISTRATION_FILE);
        let ids = flushed_topics.iter().map(|id| format_uuid(id.0));
        let rows: Vec<String> = std::iter::once(broker_epoch.to_string()).chain(ids).collect();
        let content = checkpoint::encode(rows.iter());
        self.context.files.write_atomic(&path, &content).context("write", &path)
    }

    /// Unlike a write, this works on a full disk.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub fn remove_registration(&self) -> Result<(), DiskError> {
        let (files, path) = (&self.context.files, self.path.join(REGISTRATION_FILE));
        remove_if_exists(files, &path)?;
        files.sync_dir(&self.path).context("sync", &self.path)
    }

    /// Returns `None` if the file is missing or corrupt.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub fn read_registration(&self) -> Result<Option<StoredRegistration>, DiskError> {
        let bytes = read_if_exists(&self.context.files, &self.path.join(REGISTRATION_FILE))?;
        Ok(bytes.and_then(|bytes| StoredRegistration::decode(&bytes)))
    }
}

impl StoredRegistration {
    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut rows = checkpoint::decode(bytes).ok()?.into_iter().map(|row| row.1);
        let broker_epoch = rows.next()?.parse().ok()?;
        let flushed_topics =
            rows.filter_map(|id| parse_uuid(id).ok()).map(TopicId).into_btree_set();
        Some(Self { broker_epoch, flushed_topics })
    }
}
