//! Changing and storing a log's [`LogState`].
//!
//! A setter changes only memory. Whatever relies on the state stores it first: a cut, a swap of
//! compacted segments, and the append of another log's batches.

use super::log::Log;
use crate::error::{DiskError, IoContext};
use crate::formats::file_names::PARTITION_METADATA;
use crate::formats::partition_metadata::LogState;
use ottla_base::common::{Offset, TopicId};
use ottla_base::env::OpenMode;

/// The content of a log's `partition.metadata`.
#[derive(Clone, Copy)]
pub(crate) struct StateFile {
    /// This is [`TopicId::NONE`] if the file has lost it.
    topic_id: TopicId,
    state: LogState,
    is_stored: bool,
    /// The file may be longer than its next content.
    has_shrunk: bool,
}

impl StateFile {
    pub fn new(topic_id: TopicId, state: LogState) -> Self {
        Self { topic_id, state, is_stored: true, has_shrunk: false }
    }

    #[inline]
    pub fn state(&self) -> LogState {
        self.state
    }

    pub fn encode(&self) -> String {
        self.state.encode(self.topic_id)
    }

    pub fn change(&mut self, change: impl FnOnce(&mut LogState)) {
        let before = self.state;
        change(&mut self.state);
        self.is_stored &= self.state == before;
        self.has_shrunk |= before.history.is_some() && self.state.history.is_none();
    }
}

impl Log {
    pub(crate) fn is_never_compacted(&self) -> bool {
        self.state_file.state.is_never_compacted
    }

    /// Whether compaction, here or in a log that this one has copied, may have removed records in
    /// favour of later ones. A cut of any committed record or marker can then lose a key.
    pub fn may_have_displaced_records(&self) -> bool {
        // A log of Kafka or of an early format does not know whether it was ever compacted.
        !self.is_never_compacted() && (self.config().compacted || self.first_dirty_offset() > 0)
    }

    /// Call this before a gap is made on purpose. After an error, none may be made.
    pub(crate) fn allow_gaps(&mut self) -> Result<(), DiskError> {
        self.state_file.change(|state| state.is_never_compacted = false);
        self.store_state()
    }

    /// Where the last pass of the cleaner ended, or where the log was cut since. It is 0 at first.
    pub fn first_dirty_offset(&self) -> Offset {
        self.state_file.state.first_dirty_offset
    }

    pub fn set_first_dirty_offset(&mut self, offset: Offset) {
        self.state_file.change(|state| state.first_dirty_offset = offset);
    }

    /// The leader may not have compacted what is fetched after a cut. If that counted as clean,
    /// its tombstones would expire without removing the values before them.
    pub(super) fn store_cut(&mut self, offset: Offset) -> Result<(), DiskError> {
        if offset < self.first_dirty_offset() {
            // A cut takes the whole batch of its offset, which is not known yet.
            self.set_first_dirty_offset(self.segment_base_for(offset).min(offset));
        }
        self.store_state()
    }

    /// Tombstones or markers below this offset have expired and were removed, here or in the log
    /// that this one was copied from. An older copy that ends earlier cannot be continued from it.
    #[inline]
    pub fn purged_below(&self) -> Offset {
        self.state_file.state.purged_below
    }

    pub fn set_purged_below(&mut self, offset: Offset) {
        self.state_file.change(|state| state.purged_below = offset);
    }

    /// From this offset on, records that the log once had are missing or corrupt.
    pub fn damaged_from(&self) -> Option<Offset> {
        self.state_file.state.damaged_from.map(|offset| offset.min(self.end_offset))
    }

    pub fn set_damaged_from(&mut self, offset: Option<Offset>) {
        let mark = offset.map(|it| if it < self.end_offset { it } else { Offset::MAX });
        self.state_file.change(|state| state.damaged_from = mark);
    }

    /// A mirror that is deleted and copied again has the same topic id, but another one of these.
    pub fn copy_id(&self) -> Option<i64> {
        self.state_file.state.copy_id
    }

    pub fn set_copy_id(&mut self, id: i64) {
        self.state_file.change(|state| state.copy_id = Some(id));
    }

    pub fn is_state_stored(&self) -> bool {
        self.state_file.is_stored
    }

    pub(crate) fn distrust_stored_state(&mut self) {
        self.state_file.is_stored = false;
    }

    /// Makes a changed state durable, with one fsync and without free space.
    ///
    /// # Errors
    /// [`DiskError`]; the file then has the old state or the new one.
    pub fn store_state(&mut self) -> Result<(), DiskError> {
        if self.is_state_stored() {
            return Ok(());
        }
        let path = self.location.file_path(PARTITION_METADATA);
        // A copy by `cp -al` keeps its own state, unless there is no room for that.
        match self.dir.files.unshare(&path).context("copy", &path) {
            Err(error)
                if error.is_full() && self.dir.files.is_shared(&path).context("stat", &path)? => {}
            result => result?,
        }
        let open = || self.dir.files.open(&path, OpenMode::Create);
        let file = self.dir.fd_cache.open_with_eviction(open).context("open", &path)?;
        let content = self.state_file.encode();
        file.write_all_at(&[content.as_bytes()], 0).context("write", &path)?;
        if self.state_file.has_shrunk {
            file.set_len(content.len() as u64).context("truncate", &path)?;
        }
        file.sync_data().context("sync", &path)?;
        self.state_file.is_stored = true;
        Ok(())
    }

    /// Writes the topic id of a log whose `partition.metadata` is missing or unusable.
    ///
    /// # Errors
    /// [`DiskError`] if a file operation fails.
    pub fn set_topic_id(&mut self, topic_id: TopicId) -> Result<(), DiskError> {
        self.state_file.topic_id = topic_id;
        let (path, content) =
            (self.location.file_path(PARTITION_METADATA), self.state_file.encode());
        // The write must be atomic: recovery takes a torn file to mean the log was never flushed.
        self.dir.files.write_atomic(&path, content.as_bytes()).context("write", &path)?;
        self.durability.note_metadata_change();
        Ok(())
    }
}
