//! What is known of one partition, and the checks of its metadata and of what its clients are told.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use kafka_protocol::messages::fetch_response::PartitionData;
use uuid::Uuid;

use super::super::topology::NodeId;
use super::batch::Batch;
use super::bucket::BucketCopy;
use super::excuses::{Cause, Loss};
use super::history::{ExcusedKeys, Flaw, History, Outcome};
use super::replica::ReplicaModel;
use crate::sim::model::RecordValue;
use crate::sim::txns::{READ_COMMITTED, visit_committed};
use ottla_base::common::{LeaderEpoch, Offset, ProducerId};
use ottla_config::TopicConfig;
use ottla_metadata::{LOST_DIRECTORY_ID, PartitionRegistration};

#[derive(Clone, Default)]
pub struct PartitionModel {
    /// The name of its directories, such as `t-0`.
    pub name: String,
    /// The newest one that any node has had.
    pub registration: Arc<PartitionRegistration>,
    pub config: Option<Arc<TopicConfig>>,
    pub history: History,
    /// `None` unless the cluster has a bucket that only it writes to.
    pub bucket: Option<BucketCopy>,
    /// The copies that the bucket was seen to have, oldest first.
    pub(super) bucket_states: Vec<BucketCopy>,
    pub replicas: BTreeMap<NodeId, ReplicaModel>,
    /// No copy may start after this. Only deletions that were asked for, and retention, raise it.
    pub start_max: Offset,
    /// Where the history was cut, oldest first.
    pub losses: Vec<Loss>,
    /// The last of those, until all replicas are whole again.
    pub(super) unhealed_loss: Option<Cause>,
    pub(super) end_before_last_loss: Offset,
    /// The batches that faults have taken since the clients' expectations were last renewed.
    pub(super) recently_lost: BTreeMap<(Offset, LeaderEpoch), Batch>,
    /// A part of the history that was cut had gaps.
    pub has_lost_gaps: bool,
    /// The offsets for which a sole replica has no records since a fault, although it has later ones.
    pub(super) holes: Vec<Range<Offset>>,
    /// Where damaged leaders went on after the records that only the bucket still had.
    pub(super) skipped_ends: Vec<Offset>,
    /// What `start_max` was when each batch was committed.
    pub(super) start_at_commit: BTreeMap<Offset, Offset>,
    /// The batches that such a cut has taken, or has left without their marker.
    pub torn_batches: BTreeSet<RecordValue>,
    /// What faults have ever taken from a replica's files.
    pub(super) damaged_offsets: Vec<Range<Offset>>,
    /// The offsets at which batches had their markers, before a loss took those.
    pub(super) lost_markers: BTreeMap<RecordValue, Offset>,
    /// Since the partition was last whole, something may have changed its ISR.
    pub has_failovers: bool,
    /// How often a replica has left a directory for another, or for another broker.
    pub move_count: usize,
    /// Tiering may be turned off, which deletes what was evicted.
    pub may_leave_bucket: bool,
    /// A test's reset is deleting all that is committed.
    pub is_resetting: bool,
    pub(super) leader_by_epoch: BTreeMap<LeaderEpoch, NodeId>,
    /// The ISR and the ELR, when they last had a member.
    pub(super) electable: Vec<NodeId>,
    /// The electable replicas at the time of the first damage.
    pub(super) witnesses: Vec<NodeId>,
    pub(super) granted_loss: Option<Loss>,
    /// The batches that were committed and then lost.
    pub(super) discarded: BTreeMap<(Offset, LeaderEpoch), Batch>,
    pub(super) excused_keys: ExcusedKeys,
    /// Until a leader may have needed those excuses, no follower gets them.
    pub(super) has_had_incomplete_leader: bool,
    /// How far any replica has removed tombstones and markers.
    pub(super) purged_below: Offset,
    /// The records that have displaced others on any replica lie below this.
    pub(super) compacted_below: Offset,
    /// A log that has lost its state must take any tombstone below this for purged.
    pub unknown_purges_end: Offset,
}

impl fmt::Display for PartitionModel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, start_max, registration, losses, .. } = self;
        let PartitionRegistration { replicas, isr, elr, leader, leader_epoch, .. } =
            &**registration;
        writeln!(f, "  {name} has committed {start_max}..{}", self.history.end())?;
        writeln!(f, "  {leader:?} in {leader_epoch:?} of {replicas:?}, ISR {isr:?}, ELR {elr:?}")?;
        write!(f, "  lost {losses:?}, may lose {:?}", self.permitted_loss())?;
        if let Some(BucketCopy { manifest, .. }) = &self.bucket {
            write!(f, "\n  the bucket has {}..{}", manifest.start_offset, manifest.end_offset)?;
        }
        self.replicas.iter().try_for_each(|(node, it)| write!(f, "\n  broker {node}: {it}"))
    }
}

impl PartitionModel {
    pub fn is_compacted(&self) -> bool {
        self.config.as_ref().is_some_and(|it| it.cleanup_policy.compact)
    }

    pub fn is_in_bucket(&self) -> bool {
        self.config.as_ref().is_some_and(|it| it.bucket_mode().has_copy())
    }

    pub fn min_isr(&self) -> usize {
        self.config.as_ref().map_or(1, |it| it.min_insync_replicas as usize)
    }

    pub fn leader(&self) -> Option<NodeId> {
        self.registration.leader.map(|id| id.0)
    }

    /// What tells one known fault from others of the same symptom.
    pub(super) fn circumstances(&self) -> String {
        let backup = match (self.may_leave_bucket, self.is_in_bucket()) {
            (true, _) => "with tiering turned off and on",
            (false, true) => "with a backup",
            (false, false) => "without a backup",
        };
        let cause = self.unhealed_loss;
        format!(
            "{backup}, among {} replicas, after the loss {cause:?}",
            self.registration.replicas.len()
        )
    }

    pub(super) fn discard(&mut self, batch: Batch) {
        let place = (batch.header.base_offset, batch.header.leader_epoch);
        self.torn_batches.extend(batch.number());
        // The excuse of a source's cut may still stand when another fault takes records.
        let is_source_cut = self.unhealed_loss == Some(Cause::SourceCut)
            && self.registration.is_closed()
            && !self.is_damaged_everywhere();
        if !is_source_cut {
            self.recently_lost.entry(place).or_insert_with(|| batch.clone());
        }
        self.discarded.entry(place).or_insert(batch);
    }

    /// Whether a fault has lately taken a batch or a marker of the producer.
    pub fn has_lost_batch_of(&self, producer_id: ProducerId) -> bool {
        self.recently_lost.values().any(|it| it.header.producer_id == producer_id)
    }

    /// Whether the log may have forgotten the producer together with its last batch.
    pub fn may_have_forgotten(&self, producer_id: ProducerId) -> bool {
        let mut headers = self.history.entries().iter().map(|it| it.batch.header);
        let last = headers.rfind(|it| it.producer_id == producer_id && !it.is_control());
        let end = self.history.end();
        self.has_lost_batch_of(producer_id)
            || last.is_some_and(|it| !self.remembers(it.base_offset, end))
    }

    /// Whether the log still knew the producer of the batch at `offset` when it took that at `later`.
    /// It forgets those of the records that it has deleted, or has left to the bucket after a loss.
    pub(super) fn remembers(&self, offset: Offset, later: Offset) -> bool {
        let start = self.start_at_commit.get(&later).copied().unwrap_or(self.start_max);
        let mut breaks = self.losses.iter().map(|it| &it.from).chain(&self.skipped_ends);
        offset >= start && !breaks.any(|it| (offset..=later).contains(it))
    }

    pub(super) fn was_discarded(&self, batch: &Batch) -> bool {
        self.discarded_at(batch.header.base_offset).any(|it| batch.is_part_of(it))
    }

    pub(super) fn discarded_at(&self, offset: Offset) -> impl DoubleEndedIterator<Item = &Batch> {
        let keys = (offset, LeaderEpoch(i32::MIN))..=(offset, LeaderEpoch(i32::MAX));
        self.discarded.range(keys).map(|(_, batch)| batch)
    }

    pub(super) fn check_registration(&mut self, registration: &Arc<PartitionRegistration>) {
        let is_first = self.registration.replicas.is_empty();
        if !is_first && registration.partition_epoch <= self.registration.partition_epoch {
            return;
        }
        let before = std::mem::replace(&mut self.registration, registration.clone());
        let PartitionRegistration { replicas, isr, elr, leader, leader_epoch, .. } =
            &**registration;
        assert!(
            is_first || *leader_epoch >= before.leader_epoch,
            "a leader epoch has fallen\n{self}"
        );
        let is_leader_in_sync = leader.is_none_or(|leader| isr.contains(&leader));
        assert!(is_leader_in_sync, "the leader is outside the ISR\n{self}");
        let are_replicas = isr.iter().chain(elr).all(|id| replicas.contains(id));
        assert!(are_replicas, "the ISR or the ELR is beyond the replicas\n{self}");
        let is_left = |id: &Uuid| {
            !id.is_nil() && *id != LOST_DIRECTORY_ID && !registration.directories.contains(id)
        };
        let has_lost_dir = registration.directories.contains(&LOST_DIRECTORY_ID);
        self.move_count += usize::from(!has_lost_dir && before.directories.iter().any(is_left));
        if !isr.is_empty() || !elr.is_empty() {
            self.electable = isr.iter().chain(elr).map(|id| id.0).collect();
        }
        for id in replicas.iter().filter(|id| !self.electable.contains(&id.0)) {
            self.replicas.entry(id.0).or_default().has_lagged = true;
        }
        for id in before.replicas.iter().filter(|id| !replicas.contains(id)) {
            self.replicas.entry(id.0).or_default().was_unassigned = true;
        }
    }

    pub(super) fn check_isr_is_complete(&self) {
        let end = self.history.end();
        let needed_end = self.permitted_loss().map_or(end, |loss| loss.from.min(end));
        for id in &self.registration.isr {
            let Some(replica) = self.replicas.get(&id.0) else { continue };
            let Some(snapshot) = replica.snapshot() else { continue };
            // An elected replica takes what it lacks from the bucket before it leads.
            let awaits_bucket = self.permitted_loss().is_some() && !snapshot.is_leader;
            // A follower may hear of a mirror's cut after the opening. It then knows that it must not lead.
            let is_damaged =
                replica.damage.is_some() || (snapshot.is_damaged && self.unhealed_loss.is_some());
            assert!(
                snapshot.end_offset >= needed_end || is_damaged || awaits_bucket,
                "broker {id} is in the ISR and lacks committed records\n{self}"
            );
        }
    }

    /// Says why the partition does not serve all its records, or has a replica out of sync.
    pub(super) fn find_defect(&self) -> Option<&'static str> {
        let registration = &self.registration;
        let leader = self.leader().and_then(|node| self.replicas.get(&node)?.snapshot());
        let leader =
            leader.filter(|it| it.is_leader && it.leader_epoch == registration.leader_epoch);
        let Some(leader) = leader else { return Some("a partition has no leader") };
        if registration.isr.len() < registration.replicas.len() {
            return Some("a replica is out of sync");
        }
        if registration.is_reassigning() {
            return Some("a reassignment has not ended");
        }
        (leader.high_watermark < self.history.end()).then_some("a high watermark lags")
    }

    pub fn may_need_election(&self) -> bool {
        let PartitionRegistration { replicas, adding_replicas, .. } = &*self.registration;
        let was_sole = replicas.len() > 1 && replicas.len() == adding_replicas.len() + 1;
        // A controller cannot tell a log without records from one on a missing volume.
        let is_blank = self.history.end() == 0 && self.is_in_bucket();
        // Brokers that are killed together are fenced in turn, and the last may have committed alone.
        let is_damaged = |node: &NodeId| self.damages().any(|it| it.0 == *node);
        let has_no_candidate = !self.electable.is_empty() && self.electable.iter().all(is_damaged);
        self.permitted_loss().is_some() || has_no_candidate || (was_sole && is_blank)
    }

    pub(super) fn end_granted_loss(&mut self) {
        let is_closed = self.registration.is_closed();
        self.granted_loss.take_if(|loss| loss.cause != Cause::SourceCut || !is_closed);
    }

    /// Asserts that the batch whose first value is `number` was committed at `offset`.
    pub fn check_acknowledgement(&self, offset: Offset, number: RecordValue) {
        let committed = self.history.at(offset).map(|it| &it.batch);
        let mut batches = committed.into_iter().chain(self.discarded_at(offset));
        assert!(
            batches.any(|it| it.header.base_offset == offset && it.number() == Some(number)),
            "a batch was acknowledged at {offset}, where it was not committed\n{self}"
        );
    }

    /// Asserts that a consumer that has read the whole log has each key's last value.
    pub fn check_consumed_keys(&self, batches: &[Batch]) {
        let offsets = self.start_max..self.history.end();
        let flaws = self.history.find_key_flaws(batches, offsets, Offset::MAX, &self.excused_keys);
        // The cleaner may overtake a consumer, which then misses tombstones and markers.
        if let Some(flaw) = flaws.iter().find(|it| matches!(it, Flaw::LostKey { .. })) {
            panic!("a consumer {flaw}\n{self}");
        }
    }

    /// Checks the answer of `node` to a fetch at `from`, during which the history was not cut.
    pub fn check_fetch(
        &self,
        node: NodeId,
        data: &PartitionData,
        from: Offset,
        isolation_level: i8,
    ) {
        let batches = Batch::split(&data.records.clone().unwrap_or_default());
        let end = batches.last().map_or(from, |it| it.offsets().end);
        let offsets = from.max(self.start_max)..end;
        if let Some(flaw) = self.history.find_flaw(&batches, offsets, self.is_compacted()) {
            panic!("the answer to a fetch at {from} {flaw}\n{self}");
        }
        if isolation_level != READ_COMMITTED {
            return;
        }
        let mut delivered = Vec::new();
        visit_committed(data, from, |record| delivered.push(record.offset));
        for offset in
            batches.iter().flat_map(Batch::records).map(|it| it.offset).filter(|it| *it >= from)
        {
            let entry = self.history.at(offset).expect("compared");
            let is_early = entry.outcome == Outcome::Open
                && self.replicas[&node].early_commits.contains(&entry.batch.header.crc);
            // A log that goes on after a hole may still know the outcome of a marker there.
            let lost_marker = entry.batch.number().and_then(|it| self.lost_markers.get(&it));
            if lost_marker.is_some_and(|marker| self.is_in_hole(*marker)) {
                continue;
            }
            assert!(
                (entry.is_visible_below(Offset::MAX) || is_early) == delivered.contains(&offset),
                "a read_committed fetch at {from} mistakes offset {offset}, which is {:?}\n{self}",
                entry.outcome
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::common::BrokerId;

    fn check(isr: i32, leader: i32) {
        PartitionModel::default().check_registration(&Arc::new(PartitionRegistration {
            replicas: vec![BrokerId(1), BrokerId(2)],
            isr: vec![BrokerId(isr)],
            leader: Some(BrokerId(leader)),
            ..PartitionRegistration::default()
        }));
    }

    #[test]
    #[should_panic(expected = "the leader is outside the ISR")]
    fn the_checks_catch_a_leader_outside_the_isr() {
        check(1, 2);
    }

    #[test]
    #[should_panic(expected = "is beyond the replicas")]
    fn the_checks_catch_an_isr_beyond_the_replicas() {
        check(3, 3);
    }
}
