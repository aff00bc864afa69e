//! Changing and storing a log's [`LogState`].
//!
//! A setter changes only memory. Whatever relies on the state stores it first: a cut, a swap of
//! compacted segments, and the append of another log's batches.

use super::log::Log;
use crate::clean::{CompactedAgainst, LogCopy, SourceOffsets};
use crate::error::{DiskError, IoContext};
use crate::formats::file_names::PARTITION_METADATA;
use crate::formats::partition_metadata::LogState;
use ottla_base::common::{LeaderEpoch, Offset, TopicId};
use ottla_base::env::OpenMode;

/// The content of a log's `partition.metadata`.
#[derive(Clone, Copy)]
pub(crate) struct StateFile {
    /// This is [`TopicId::NONE`] if the file has lost it.
    topic_id: TopicId,
    state: LogState,
    is_stored: bool,
}

impl StateFile {
    pub fn new(topic_id: TopicId, state: LogState) -> Self {
        Self { topic_id, state, is_stored: true }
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
    }
}

impl Log {
    pub fn is_never_compacted(&self) -> bool {
        self.state_file.state.is_never_compacted
    }

    /// For a log that has never had a record. Without a topic id, [`Self::set_topic_id`] stores this.
    pub(crate) fn note_never_compacted(&mut self) {
        assert_eq!(self.end_offset, 0, "only an empty log is known to have no gap");
        self.state_file.change(|state| {
            state.is_never_compacted = true;
            state.epochs_exact_from = Some(0);
        });
        self.state_file.is_stored |= self.state_file.topic_id == TopicId::NONE;
    }

    /// The records because of which earlier ones were removed, here or in the logs whose gaps this one has copied.
    #[inline]
    pub fn compacted_against(&self) -> CompactedAgainst {
        match self.state_file.state.compacted_against {
            Some(compacted_against) if self.start_offset < self.end_offset => compacted_against,
            _ => CompactedAgainst::NONE,
        }
    }

    pub fn set_compacted_against(&mut self, compacted_against: CompactedAgainst) {
        self.state_file.change(|state| {
            // A log that was never compacted keeps its short file.
            if state.compacted_against.is_some() || compacted_against != CompactedAgainst::NONE {
                state.compacted_against = Some(compacted_against);
            }
        });
    }

    /// Names the records below `until`, whose epoch a log that ends earlier does not know.
    pub(crate) fn records_below(&self, until: Offset) -> CompactedAgainst {
        let epoch = self.epoch_for_offset(until - 1).filter(|_| until <= self.end_offset);
        CompactedAgainst { until, epoch }
    }

    /// Gives a log of Kafka or of an earlier format the worst case. Its cleaner has used only records
    /// below `committed_end`.
    pub(crate) fn assume_compacted_against(&mut self, committed_end: Offset) {
        // Such a log does not know whether it was ever compacted.
        let may_be_compacted = self.config().compacted || self.first_dirty_offset() > 0;
        // After a downgrade, the cleaner goes on without noting what it compacts against.
        let stored = self.state_file.state.compacted_against;
        // A deletion of records takes the dirty offset along, without any pass.
        let is_known =
            stored.is_some_and(|it| it.until.max(self.start_offset) >= self.first_dirty_offset());
        if !is_known && !self.is_never_compacted() && may_be_compacted {
            self.set_compacted_against(CompactedAgainst::assumed(
                committed_end.max(self.first_dirty_offset()),
            ));
        }
    }

    /// For a log of Kafka or of an earlier format. This needs no write, since the next startup would
    /// only assume more.
    pub(super) fn assume_inexact_epochs(&mut self) {
        let offset = if self.is_never_compacted() { 0 } else { self.end_offset };
        self.state_file.state.epochs_exact_from.get_or_insert(offset);
    }

    /// Call this after a cut has taken the records from `offset` on.
    pub(super) fn lower_epochs_exact_from(&mut self, offset: Offset) {
        self.state_file.change(|state| {
            state.epochs_exact_from = state.epochs_exact_from.map(|it| it.min(offset));
        });
    }

    /// Call this before a gap is made. After an error, none may be made.
    pub(crate) fn allow_gaps(
        &mut self,
        compacted_against: CompactedAgainst,
    ) -> Result<(), DiskError> {
        if compacted_against.until > self.compacted_against().until {
            self.set_compacted_against(compacted_against);
        }
        self.state_file.change(|state| state.is_never_compacted = false);
        self.store_state()
    }

    /// Makes the log's records the partition's history, as those of a new leader are. What it lacks of
    /// the records that it was compacted against will not come anymore.
    pub fn give_up_missing_records(&mut self) {
        let (end, compacted_until) = (self.end_offset, self.compacted_against().until);
        self.limit_compacted_against();
        if compacted_until > end {
            tracing::warn!(
                dir = %self.location.dir().display(), end, compacted_until,
                "a compacted log leads without records that had displaced earlier ones; keys that \
                 were written between `end` and `compacted_until` may have no value or an older one"
            );
            self.note_lost_records();
        }
    }

    /// Ends the damage of a log that leads, since no other copy is going to fill it.
    pub fn give_up_damage(&mut self) {
        let hole = self.damaged_from().filter(|from| *from < self.end_offset);
        self.set_damaged_from(None);
        if let Some(from) = hole.filter(|_| self.config().compacted) {
            tracing::warn!(
                dir = %self.location.dir().display(), from,
                "a compacted log leads although it has lost records; keys that were written after \
                 `from` may have no value or an older one"
            );
            self.note_lost_records();
        }
    }

    /// The gaps now hide records that nothing replaces, so no shorter copy can be continued.
    fn note_lost_records(&mut self) {
        self.set_purged_below(self.end_offset);
        // Housekeeping tries again, and deals with a disk that fails.
        drop(self.store_state());
    }

    /// Whether this log or its source has noted lost records as it began to lead. A purge hardly ever
    /// ends where an epoch begins, and none follows while a replica is outside the ISR.
    pub(super) fn has_lost_records(&self) -> bool {
        let offset = self.purged_below();
        let begins_epoch = self.epoch_for_offset(offset) != self.epoch_for_offset(offset - 1);
        offset > 0 && (offset == self.end_offset || begins_epoch)
    }

    /// Has the log count as compacted against its own records only.
    pub fn limit_compacted_against(&mut self) {
        self.set_compacted_against(
            self.records_below(self.compacted_against().until.min(self.end_offset)),
        );
    }

    /// The log, as the rules of completeness see it.
    pub fn as_copy(&self) -> LogCopy {
        LogCopy {
            start_offset: if self.is_blank() { self.end_offset } else { self.start_offset },
            end_offset: self.end_offset,
            compacted_until: self.compacted_against().until,
            purged_below: self.purged_below(),
        }
    }

    /// Whether the log lacks records that it was compacted against.
    #[inline]
    pub fn is_incomplete(&self) -> bool {
        // Followers ask before each fetch, and the first condition needs no look at the segments.
        self.compacted_against().until > self.end_offset
            && self.as_copy().completeness(SourceOffsets::NONE).is_lacking()
    }

    /// What a copy can get from this log, if it was compacted against these records.
    pub fn as_source(&self, compacted_against: CompactedAgainst) -> SourceOffsets {
        let CompactedAgainst { until, epoch } = compacted_against;
        let epochs = self.epoch_for_offset(until - 1).zip(epoch);
        let has_all = until <= self.end_offset && epochs.is_none_or(|(own, other)| own == other);
        let end_offset = if has_all { until } else { 0 };
        SourceOffsets { end_offset, purged_below: self.purged_below() }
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

    /// The log has made all cuts that its mirror has had up to this leader epoch. A record of that epoch
    /// proves it too, since only a log that has made them can get one.
    pub fn cut_epoch(&self) -> LeaderEpoch {
        self.state_file.state.cut_epoch.max(self.last_epoch()).unwrap_or(LeaderEpoch::NONE)
    }

    pub fn set_cut_epoch(&mut self, epoch: Option<LeaderEpoch>) {
        self.state_file.change(|state| state.cut_epoch = epoch);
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
        let stored_bytes = file.size_bytes().context("stat", &path)?;
        // Only a write that needs no space is done wholly or not at all, so new lines get their own.
        let (replaced, added) =
            content.as_bytes().split_at(content.len().min(stored_bytes as usize));
        file.write_all_at(&[replaced], 0).context("write", &path)?;
        if !added.is_empty() {
            file.write_all_at(&[added], stored_bytes).context("write", &path)?;
        } else if stored_bytes > content.len() as u64 {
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
