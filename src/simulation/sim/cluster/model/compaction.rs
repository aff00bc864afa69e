//! How far a partition has been compacted, judged by what its segment files lack of the history.

use std::collections::HashSet;
use std::path::PathBuf;

use super::super::topology::NodeId;
use super::batch::{Batch, read_files, segment_base, segment_paths};
use super::history::{Entry, Outcome};
use super::partition::PartitionModel;
use ottla_base::common::{BrokerId, Offset};
use ottla_base::env::SimFiles;

/// The path and size of each segment of a replica but the last. No cleaner has run while they stay the same.
pub(super) type SealedFiles = Vec<(PathBuf, usize)>;

fn has_record(copy: Option<&Batch>, offset: Offset) -> bool {
    copy.is_some_and(|it| it.records().iter().any(|record| record.offset == offset))
}

impl PartitionModel {
    /// Looks at the files of `node`, which need not run.
    pub(super) fn check_compaction(&mut self, node: NodeId, disk: &SimFiles) {
        let mut paths = segment_paths(disk, &self.name);
        let Some(active_base) = paths.pop().and_then(|it| segment_base(&it)) else { return };
        let with_size = |path: PathBuf| (path.clone(), disk.peek(&path, <[u8]>::len).unwrap_or(0));
        let files = Vec::from_iter(paths.into_iter().map(with_size));
        let replica = self.replica_mut(node);
        if files == replica.sealed_files {
            return;
        }
        let first_base = files.first().and_then(|it| segment_base(&it.0)).unwrap_or(active_base);
        replica.sealed_files = files;
        let end = active_base.min(replica.stale_from.unwrap_or(Offset::MAX));
        let mut batches = read_files(disk, &self.name, first_base..end);
        batches.retain(Batch::is_intact);
        let copy_of = |entry: &Entry| batches.iter().find(|it| it.is_form_of(&entry.batch));
        let entries = self.history.range(first_base.max(self.start_max)..end).iter();
        let shrunk =
            Vec::from_iter(entries.filter(|it| !self.may_be_damaged(it)).filter(|entry| {
                copy_of(entry)
                    .is_none_or(|it| it.header.records_count < entry.batch.header.records_count)
            }));
        let last_tombstones = self.last_tombstones();
        let is_purged = |entry: &&&Entry| {
            let mut tombstones =
                entry.writes.iter().filter(|it| last_tombstones.contains(&it.offset));
            entry.outcome == Outcome::Marker
                || tombstones.any(|it| !has_record(copy_of(entry), it.offset))
        };
        let last_purged = shrunk.iter().rfind(is_purged);
        let purged_end = last_purged.map_or(0, |it| it.batch.offsets().end);
        let was_displaced = last_purged.is_some_and(|it| self.may_have_lost_successor(it));
        if !shrunk.is_empty() {
            self.compacted_below = self.compacted_below.max(active_base);
        }
        if purged_end > self.purged_below {
            if !was_displaced {
                self.check_purge(node, purged_end);
            }
            self.purged_below = purged_end;
        }
    }

    /// A tombstone looks purged once a fault has taken the record that had displaced it.
    fn may_have_lost_successor(&self, entry: &Entry) -> bool {
        entry.writes.iter().filter(|it| it.is_tombstone).any(|write| {
            self.excused_keys
                .get(&write.key)
                .into_iter()
                .flatten()
                .any(|it| it.contains(&write.offset))
        })
    }

    fn may_be_damaged(&self, entry: &Entry) -> bool {
        let offsets = entry.batch.offsets();
        self.damaged_offsets.iter().any(|it| it.start < offsets.end && offsets.start < it.end)
    }

    /// The offsets of the tombstones that nothing has displaced.
    fn last_tombstones(&self) -> HashSet<Offset> {
        let mut later_keys = HashSet::new();
        let visible = self.history.entries().iter().filter(|it| it.is_visible_below(Offset::MAX));
        let writes = visible.flat_map(|it| &it.writes).rev();
        writes
            .filter(|it| later_keys.insert(&it.key) && it.is_tombstone)
            .map(|it| it.offset)
            .collect()
    }

    /// A sole replica refills its log from the bucket, where a key would outlive its tombstone.
    fn check_purge(&self, node: NodeId, purged_end: Offset) {
        let is_sole = self.registration.replicas == [BrokerId(node)] && self.replicas.len() == 1;
        if is_sole && self.bucket.is_some() && self.is_in_bucket() {
            assert!(
                purged_end <= self.backed_up_end(),
                "a sole replica has purged tombstones below {purged_end} that its backup lacks\n{self}"
            );
        }
    }

    /// Whether a log that ends at `end` may lack values, and tombstones that lie beyond `bucket_end`.
    pub(super) fn may_give_way_to_bucket(&self, end: Offset, bucket_end: Offset) -> bool {
        end < self.compacted_below && self.purged_below.max(self.unknown_purges_end) > bucket_end
    }
}
