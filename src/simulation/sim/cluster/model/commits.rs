//! What a leader's log adds to the history, and what a new leader's takes from it.

use std::collections::BTreeMap;
use std::ops::Range;

use super::super::topology::NodeId;
use super::batch::{Batch, read_log};
use super::excuses::Cause;
use super::history::{Entry, ExcusedKeys, Outcome};
use super::partition::PartitionModel;
use super::replica::Sighting;
use ottla_base::common::Offset;

impl PartitionModel {
    pub(super) fn check_leader(&mut self, seen: &Sighting<'_>, has_only_grown: bool) {
        let Sighting { node, snapshot: now, .. } = *seen;
        self.check_cuts(seen);
        let first = *self.leader_by_epoch.entry(now.leader_epoch).or_insert(node);
        assert_eq!(first, node, "an epoch has two leaders\n{self}");
        if !has_only_grown && self.is_in_newest_epoch(now) {
            let hole = self.find_hole(seen);
            let hole_start = hole.as_ref().map_or(Offset::MAX, |it| it.start);
            let shared_end = self.find_shared_end(seen).min(hole_start);
            // After an unclean election, the old leader may go on committing by itself.
            if shared_end < self.history.end()
                || self.granted_loss.is_some_and(|it| it.cause == Cause::UncleanElection)
            {
                self.fork(shared_end, &format!("the leader {node}"));
            }
            self.holes.extend(hole);
            self.note_skip(seen);
            self.replica_mut(node).stale_from = None;
            self.has_had_incomplete_leader |= self.may_need_excused_keys(seen);
        }
        // Retention may have passed batches in the step that committed them.
        let read = |offsets| read_log(seen.disk, seen.log, offsets);
        self.learn_commits(node, now.high_watermark, read);
    }

    /// The first leader after a mirror's cut has nothing of what was cut, wherever it was meanwhile.
    fn check_cuts(&self, seen: &Sighting<'_>) {
        let Some(mirror) = &self.registration.mirror else { return };
        let Some(last_led) = self.leader_by_epoch.keys().next_back() else { return };
        let new_epochs = last_led.0 + 1..=seen.snapshot.leader_epoch.0;
        for cut in mirror.cuts.iter().filter(|it| new_epochs.contains(&it.leader_epoch)) {
            let is_old = |it: &Batch| it.header.leader_epoch.0 < cut.leader_epoch;
            let has_evicted =
                seen.log.has_evicted_records() && seen.log.local_start_offset() > cut.offset;
            assert!(
                !has_evicted && !seen.read(cut.offset..Offset::MAX).iter().any(is_old),
                "broker {} leads with records that were cut at {}\n{self}",
                seen.node,
                cut.offset
            );
        }
    }

    fn note_skip(&mut self, seen: &Sighting<'_>) {
        let local_start = seen.log.local_start_offset();
        let damage = self.replicas[&seen.node].damage.as_ref();
        if seen.log.has_evicted_records() && damage.is_some_and(|it| it.offsets.start < local_start)
        {
            self.skipped_ends.push(local_start);
        }
    }

    /// The records of an open transaction count only once it commits, and a damaged log may get worse.
    fn may_need_excused_keys(&self, seen: &Sighting<'_>) -> bool {
        if self.excused_keys.is_empty() || !self.is_compacted() {
            return false;
        }
        if self.history.open_txns().next().is_some() || self.replicas[&seen.node].damage.is_some() {
            return true;
        }
        let offsets = seen.local(self.start_max..self.history.end());
        let copy = seen.read(offsets.clone());
        !self.history.find_key_flaws(&copy, offsets, Offset::MAX, &ExcusedKeys::new()).is_empty()
    }

    /// Learns what `node` has committed below `high_watermark` from its files, which `read` shows.
    pub(super) fn learn_commits(
        &mut self,
        node: NodeId,
        high_watermark: Offset,
        read: impl Fn(Range<Offset>) -> Vec<Batch>,
    ) {
        let replica = &self.replicas[&node];
        if let Some(from) = replica.stale_from {
            return read(from..high_watermark).into_iter().for_each(|it| self.discard(it));
        }
        let offsets = self.history.end()..high_watermark;
        let mut batches = read(offsets.clone());
        batches.retain(Batch::is_intact);
        // The followers have what a fault has taken from the leader before it could commit that.
        for taken in replica.taken.iter().rev() {
            let base_offset = taken.header.base_offset;
            let index = batches.partition_point(|it| it.offsets().end <= base_offset);
            let is_missing =
                batches.get(index).is_none_or(|it| taken.offsets().end <= it.header.base_offset);
            if is_missing && offsets.contains(&base_offset) && !self.is_in_hole(base_offset) {
                batches.insert(index, taken.clone());
            }
        }
        batches.retain(|it| it.offsets().end <= high_watermark);
        batches.into_iter().for_each(|it| self.commit(it));
    }

    /// As in Kafka, a restarted replica takes each marker of its log for replicated. The coordinator
    /// has stored the outcome before it sent that, so only the time is wrong.
    pub(super) fn learn_early_commits(&mut self, seen: &Sighting<'_>) {
        let mut first_markers = BTreeMap::new();
        for batch in seen.read(self.history.end()..Offset::MAX).iter().filter(|it| it.is_intact()) {
            if let Some(marker) = batch.marker() {
                first_markers.entry(batch.header.producer_id).or_insert(marker.commit);
            }
        }
        let is_committed =
            |it: &&Entry| first_markers.get(&it.batch.header.producer_id) == Some(&true);
        let open = self.history.entries().iter().filter(|it| it.outcome == Outcome::Open);
        let crcs = open.filter(is_committed).map(|it| it.batch.header.crc).collect();
        self.replica_mut(seen.node).early_commits = crcs;
    }

    /// A sole replica keeps the records behind those that it has lost, if it cannot tell the loss from
    /// eviction. Returns the offsets from the first lost one to the end of the damage.
    fn find_hole(&self, seen: &Sighting<'_>) -> Option<Range<Offset>> {
        let damage = self.replicas[&seen.node].damage.as_ref()?;
        let bucket = self.bucket.as_ref()?;
        if self.registration.replicas.len() > 1 || !seen.log.has_evicted_records() {
            return None;
        }
        let start = bucket.manifest.end_offset.max(self.start_max).max(damage.offsets.start);
        let end = seen.log.local_start_offset().min(damage.offsets.end);
        (start < end).then_some(start..end)
    }

    pub(super) fn is_in_hole(&self, offset: Offset) -> bool {
        self.holes.iter().any(|it| it.contains(&offset))
    }

    /// Up to where a leader's log is the history. What a fault has changed says nothing about that.
    fn find_shared_end(&self, seen: &Sighting<'_>) -> Offset {
        // A power loss changes no header, so a batch with a known checksum is then a producer's retry.
        let damage = self.replicas[&seen.node].damage.as_ref();
        let damage = damage.filter(|it| it.cause != Cause::PowerLoss);
        let is_stale = self.replicas[&seen.node].stale_from.is_some();
        let mut shared_end = seen.log.local_start_offset();
        for batch in seen.read(0..self.history.end()) {
            let is_same_batch = |it: &Entry| it.batch.header.crc == batch.header.crc;
            if self.history.contains(&batch, self.is_compacted()) {
                shared_end = batch.offsets().end;
            } else if damage.is_none()
                || batch.is_intact() && !self.history.entries().iter().any(is_same_batch)
            {
                let has_gaps = is_stale || self.registration.mirror.is_some();
                return if has_gaps {
                    shared_end.min(batch.header.base_offset)
                } else {
                    batch.header.base_offset
                };
            }
        }
        self.history.end().min(seen.snapshot.end_offset)
    }

    /// A second election can bring lost batches back, which the leader may have compacted since.
    pub(super) fn commit(&mut self, batch: Batch) {
        let base_offset = batch.header.base_offset;
        while self.registration.mirror.is_none() && !self.is_in_hole(self.history.end()) {
            let precedes = |it: &&Batch| {
                it.header.leader_epoch <= batch.header.leader_epoch
                    && it.offsets().end <= base_offset
            };
            let Some(lost) = self.discarded_at(self.history.end()).rfind(precedes).cloned() else {
                break;
            };
            self.extend_history(lost);
        }
        self.extend_history(batch);
    }

    fn extend_history(&mut self, batch: Batch) {
        let base_offset = batch.header.base_offset;
        let original = self.discarded_at(base_offset).find(|it| batch.is_part_of(it)).cloned();
        self.start_at_commit.insert(base_offset, self.start_max);
        self.history.push(original.unwrap_or(batch));
    }
}
