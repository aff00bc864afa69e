//! Future logs, for moves between log directories (KIP-113). A future log receives a byte-for-byte
//! copy of the current log and then replaces it by a rename.

use std::path::Path;
use std::sync::Arc;

use arc_swap::ArcSwap;

use super::log_dir::LogDir;
use crate::error::{DiskError, IoContext, LogDirError, StorageError};
use crate::formats::file_names::{DirName, future_dir_name, parse_dir};
use crate::writing::log::{Log, LogConfig};
use ottla_base::common::{Offset, TopicId, TopicPartition};

impl LogDir {
    /// Creates an empty future log at `start_offset`. It is durable after [`LogDir::sync_entries`].
    ///
    /// # Errors
    /// [`LogDirError::NameTooLong`] (see [`LogDir::is_future_name_valid`]) or [`DiskError`].
    pub fn create_future(
        &self,
        partition: &TopicPartition,
        topic_id: TopicId,
        config: Arc<ArcSwap<LogConfig>>,
        start_offset: Offset,
        now_ms: i64,
    ) -> Result<Log, StorageError> {
        let Some(name) = future_dir_name(partition, self.context.random.uuid()) else {
            return Err(LogDirError::NameTooLong { partition: partition.clone() }.into());
        };
        let dir = self.path().join(name);
        let created = self.create_log_in(dir.clone(), topic_id, config, start_offset, now_ms);
        let mut log = created.inspect_err(|error| self.undo_creation(&dir, error))?;
        log.note_new_name();
        // The copy of an emptied log gets no records, whose flush would sync its topic id.
        if start_offset > 0 {
            log.distrust_stored_state();
        }
        Ok(log)
    }

    /// Returns whether the directory name of a future log for `partition` fits the length limit.
    pub fn is_future_name_valid(partition: &TopicPartition) -> bool {
        future_dir_name(partition, uuid::Uuid::nil()).is_some()
    }

    pub fn is_future_dir_name(name: &str) -> bool {
        matches!(parse_dir(name), DirName::Future(_))
    }

    /// Renames a future log to the partition's regular directory name. Readers are unaffected.
    ///
    /// # Errors
    /// [`DiskError`]; the log then keeps its old name.
    pub fn promote_future(
        &self,
        partition: &TopicPartition,
        log: &mut Log,
    ) -> Result<(), DiskError> {
        let to = self.vacate_partition_dir(partition)?;
        self.remove_partition_dir(&to)?;
        let rename = |from: &Path| self.context.files.rename(from, &to).context("rename", from);
        log.close_files();
        log.location().relocate(&to, false, rename)?;
        // Until the new name is durable, a startup would prefer the old log and cut what follows here.
        log.note_new_name();
        self.unsynced.store(true, std::sync::atomic::Ordering::Relaxed);
        Ok(())
    }
}
