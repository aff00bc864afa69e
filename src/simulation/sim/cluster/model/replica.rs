//! The checks of a replica that a step has changed:
//!
//! - A leader epoch has one leader, which has all that was committed. Only leaders commit.
//! - Below its high watermark, a replica has the batches of the history, or each key's last value.
//! - It keeps what it has had of those, also through a restart.
//! - Its start rises only as far as was asked for, and it evicts only what the bucket has.

use std::fmt;
use std::ops::Range;
use std::sync::{Arc, Weak};

use super::super::findings::report;
use super::super::topology::NodeId;
use super::batch::{Batch, has_bad_bytes, read_log};
use super::compaction::SealedFiles;
use super::excuses::{Cause, Damage};
use super::history::{ExcusedKeys, Flaw};
use super::partition::PartitionModel;
use ottla_base::common::{BrokerId, Offset};
use ottla_base::env::SimFiles;
use ottla_metadata::SHARE_TOPIC;
use ottla_replica::{Partition, ReplicaSnapshot};
use ottla_storage::Log;

/// A replica on one disk, through all the lives of its node.
#[derive(Clone, Default)]
pub struct ReplicaModel {
    /// Present while its process runs.
    pub(super) view: Option<ReplicaView>,
    /// It has had all committed records below this.
    pub held_end: Offset,
    /// From here on, it may still have records that the history has lost.
    pub stale_from: Option<Offset>,
    /// A restart must not raise this.
    pub last_high_watermark: Option<Offset>,
    /// It had deleted the records below this when it was last seen, so no cut can take them.
    last_start_offset: Offset,
    pub damage: Option<Damage>,
    /// Damage below the log's start, which no read meets. A recovery does, until its segment is deleted.
    buried_damage: Option<Damage>,
    /// The batches that damage has taken from its files. It may yet commit them.
    pub taken: Vec<Batch>,
    /// The CRCs of the batches whose commit marker it has found above the high watermark at its last start.
    pub(super) early_commits: Vec<u32>,
    /// It has been out of sync since all replicas were last whole.
    pub(super) has_lagged: bool,
    /// A reassignment has taken the replica away, so its log may begin anew.
    pub(super) was_unassigned: bool,
    pub(super) sealed_files: SealedFiles,
}

#[derive(Clone)]
pub(super) struct ReplicaView {
    pub partition: Weak<Partition>,
    snapshot: ReplicaSnapshot,
}

impl ReplicaModel {
    pub fn snapshot(&self) -> Option<ReplicaSnapshot> {
        self.view.as_ref().map(|view| view.snapshot)
    }
}

impl fmt::Display for ReplicaModel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { held_end, stale_from, damage, .. } = self;
        write!(f, "held {held_end}, stale {stale_from:?}, {damage:?}, {:?}", self.snapshot())
    }
}

/// How much of a replica's log is compared.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Extent {
    NewRecords,
    WholeLog,
}

/// A running replica, as it is now.
pub(super) struct Sighting<'a> {
    pub node: NodeId,
    pub partition: &'a Arc<Partition>,
    pub snapshot: ReplicaSnapshot,
    pub log: &'a Log,
    pub disk: &'a SimFiles,
    /// The latest time that any node's clock has shown.
    pub wall_ms: i64,
}

impl Sighting<'_> {
    /// The part of `offsets` that the replica has neither deleted nor evicted.
    pub fn local(&self, offsets: Range<Offset>) -> Range<Offset> {
        offsets.start.max(self.log.local_start_offset())..offsets.end.min(self.log.end_offset())
    }

    pub fn read(&self, offsets: Range<Offset>) -> Vec<Batch> {
        read_log(self.disk, self.log, self.local(offsets))
    }
}

impl PartitionModel {
    pub(super) fn replica_mut(&mut self, node: NodeId) -> &mut ReplicaModel {
        self.replicas.entry(node).or_default()
    }

    pub(super) fn check_replica(&mut self, seen: &Sighting<'_>, extent: Extent) {
        let Sighting { node, snapshot: now, .. } = *seen;
        let view = ReplicaView { partition: Arc::downgrade(seen.partition), snapshot: now };
        let replica = self.replica_mut(node);
        let earlier = replica.view.replace(view);
        let earlier = earlier.filter(|it| it.partition.as_ptr() == Arc::as_ptr(seen.partition));
        let known = replica.last_high_watermark.replace(now.high_watermark);
        let old_start = std::mem::replace(&mut replica.last_start_offset, now.start_offset);
        let before = earlier.map(|it| it.snapshot);
        if before.is_none() {
            self.check_opened_log(seen, known);
        }
        let is_within_log = now.high_watermark <= now.end_offset;
        assert!(is_within_log, "the high watermark of broker {node} is beyond its log\n{self}");
        let has_only_grown = before.is_some_and(|it| {
            it.end_offset <= now.end_offset
                && it.is_leader == now.is_leader
                && it.leader_epoch == now.leader_epoch
        });
        if now.is_leader {
            self.check_leader(seen, has_only_grown);
        }
        if before.is_none() {
            self.learn_early_commits(seen);
        }
        self.check_start(seen);
        self.check_end(seen, old_start);
        let has_new_isr = before.is_some_and(|it| it.partition_epoch != now.partition_epoch);
        let may_be_repaired = has_new_isr && self.replicas[&node].damage.is_some();
        let is_refreshed = self.end_staleness(seen);
        match before {
            Some(before)
                if extent == Extent::NewRecords
                    && has_only_grown
                    && !may_be_repaired
                    && !is_refreshed =>
            {
                self.check_batches(seen, before.high_watermark);
            }
            _ => self.check_whole_log(seen),
        }
        self.check_isr_is_complete();
    }

    /// A process has opened the replica's log. The one before it had `known_high_watermark`.
    fn check_opened_log(&mut self, seen: &Sighting<'_>, known_high_watermark: Option<Offset>) {
        let Sighting { node, snapshot: now, .. } = *seen;
        let replica = self.replica_mut(node);
        if replica.was_unassigned {
            replica.held_end = 0;
        }
        // A crash may take back the start that had buried it, and the deletion of its segment.
        let first_base = seen.log.segment_base_for(0);
        replica.buried_damage.take_if(|it| it.offsets.end <= first_base);
        let is_cut = now.end_offset < replica.held_end;
        let is_exposed = |it: &mut Damage| is_cut || now.start_offset <= it.offsets.start;
        if let Some(damage) = replica.buried_damage.take_if(is_exposed) {
            self.excuse_damage(node, damage);
        }
        if let Some(known) = known_high_watermark {
            self.check_restart(seen, known);
            self.check_deleted_start(seen);
        }
    }

    /// After a loss, a checkpoint from before it would pass new records off as committed.
    fn check_restart(&self, seen: &Sighting<'_>, known_high_watermark: Offset) {
        let Sighting { node, snapshot: now, .. } = *seen;
        let replica = &self.replicas[&node];
        if self.losses.is_empty()
            || now.is_leader
            || replica.was_unassigned
            || replica.damage.is_some()
        {
            return;
        }
        if now.high_watermark > known_high_watermark.max(seen.log.local_start_offset()) {
            report(format!(
                "a restart has raised the high watermark of broker {node}, {}\n{self}",
                self.circumstances()
            ));
        }
    }

    /// A startup must not ask for segments back that the replica had deleted itself.
    fn check_deleted_start(&self, seen: &Sighting<'_>) {
        let Sighting { node, log, .. } = *seen;
        let replica = &self.replicas[&node];
        if replica.damage.is_some() || replica.buried_damage.is_some() || self.is_compacted() {
            return;
        }
        let Some(first) = log.segments().first().copied() else { return };
        let has_stand_in = first.size_bytes == 0
            && (log.start_offset() + 1..=self.start_max).contains(&first.next_base_offset);
        // A sole replica asks its bucket instead.
        let is_whole = log.end_offset() >= self.history.end() && self.permitted_loss().is_none();
        let is_sole = self.registration.replicas.len() == 1;
        // Damage from the end on is about a torn write.
        let lacks_start = log.damaged_from().is_some_and(|from| from < log.end_offset());
        let has_deleted = first.base_offset > 0 && !self.is_in_hole(first.base_offset - 1);
        let is_marked = lacks_start && is_sole && is_whole && has_deleted;
        assert!(
            !has_stand_in && !is_marked,
            "broker {node} takes segments that it has deleted for lost\n{self}"
        );
    }

    pub(super) fn is_in_newest_epoch(&self, snapshot: ReplicaSnapshot) -> bool {
        self.leader_by_epoch.keys().next_back() <= Some(&snapshot.leader_epoch)
    }

    /// Whether retention by size may delete a batch that `later_bytes` follow.
    pub fn is_oversized_with(&self, later_bytes: usize) -> bool {
        let config = self.config.as_ref().filter(|it| it.cleanup_policy.delete);
        config.is_some_and(|it| (0..=later_bytes as i64).contains(&it.retention_bytes))
    }

    /// Whether retention by time may delete `batch`.
    pub fn is_too_old(&self, batch: &Batch, wall_ms: i64) -> bool {
        let config = self.config.as_ref().filter(|it| it.cleanup_policy.delete);
        config
            .is_some_and(|it| (0..wall_ms - batch.header.max_timestamp).contains(&it.retention_ms))
    }

    /// Whether retention may delete all below `start`, if `pending_bytes` follow the history.
    pub(super) fn has_expired(&self, start: Offset, pending_bytes: usize, wall_ms: i64) -> bool {
        if !self.config.as_ref().is_some_and(|it| it.cleanup_policy.delete) {
            return false;
        }
        let kept = self.history.range(start..Offset::MAX).iter().map(|it| it.batch.bytes.len());
        let mut deleted = self.history.range(self.start_max..start).iter();
        self.is_oversized_with(kept.sum::<usize>() + pending_bytes)
            || deleted.all(|it| self.is_too_old(&it.batch, wall_ms))
    }

    fn has_expired_below_start(&self, seen: &Sighting<'_>) -> bool {
        let replica = &self.replicas[&seen.node];
        // A deposed leader counts the records that it has taken since, even after a restart.
        let shared_end = match seen.snapshot.is_leader {
            true => seen.snapshot.high_watermark.min(self.history.end()),
            false => replica.held_end.min(self.history.end()),
        };
        let mut pending = seen.read(replica.stale_from.unwrap_or(shared_end)..Offset::MAX);
        pending.retain(|it| !self.history.contains(it, false));
        let pending_bytes = pending.iter().map(|it| it.bytes.len()).sum();
        self.has_expired(seen.log.start_offset(), pending_bytes, seen.wall_ms)
    }

    fn check_start(&mut self, seen: &Sighting<'_>) {
        let Sighting { node, log, .. } = *seen;
        let start = log.start_offset();
        let replica = &self.replicas[&node];
        // Retention may have gone on in the part of the history that was lost.
        if replica.stale_from.is_some_and(|from| from < start) {
            return;
        }
        let damage = replica.damage.as_ref().filter(|it| it.cause == Cause::FileDamage);
        if damage.is_some_and(|it| start <= it.offsets.end) {
            let is_lost = self.permitted_loss().is_some_and(|it| it.from < start);
            // Retention deletes only committed records, while damage can take later ones too.
            let is_raised = start > self.start_max;
            let is_committed = start <= self.history.end();
            let has_expired = || is_raised && is_committed && self.has_expired_below_start(seen);
            if seen.snapshot.is_leader && (is_lost || has_expired()) {
                self.excuse_start(start);
            }
            return;
        }
        if start > self.start_max {
            // The share coordinator deletes what it no longer needs, and its workers judge that.
            let is_pruned = self.name.starts_with(SHARE_TOPIC);
            if !is_pruned && !self.is_resetting && !self.has_expired_below_start(seen) {
                let kind = if self.is_compacted() { "compacted" } else { "plain" };
                report(format!(
                    "broker {node} has raised the start of a {kind} log to {start} unasked\n{self}"
                ));
            }
            self.start_max = start;
        }
        if let Some(bucket) = &self.bucket {
            let evicted = bucket.manifest.end_offset.max(self.start_max)..log.local_start_offset();
            // A tiered mirror has the bucket cut before its replicas.
            let cut = self.permitted_loss().filter(|it| it.cause == Cause::SourceCut);
            let stale_from =
                cut.map(|it| it.from).into_iter().chain(self.replicas[&node].stale_from);
            let is_cut = self.registration.mirror.is_some()
                && stale_from.min().is_some_and(|it| it <= evicted.start);
            assert!(
                is_cut || evicted.into_iter().all(|offset| self.is_in_hole(offset)),
                "broker {node} has evicted records that the bucket lacks\n{self}"
            );
        }
    }

    /// Whether the replica may give up committed records that it has, to get them anew.
    fn may_start_over(&self, node: NodeId) -> bool {
        let replica = &self.replicas[&node];
        let is_behind = !self.registration.isr.contains(&BrokerId(node));
        let follows_loss = replica.stale_from.is_some()
            || self.permitted_loss().is_some()
            || (is_behind && self.unhealed_loss.is_some());
        // A leader cannot continue a log that ends among evicted or purged records.
        let purged_below = self.purged_below.max(self.unknown_purges_end);
        let is_outrun = replica.held_end <= purged_below.max(self.backed_up_end());
        let may_have_gaps = self.is_compacted() || self.registration.mirror.is_some();
        (is_outrun && is_behind) || (follows_loss && (is_outrun || may_have_gaps))
    }

    fn check_end(&mut self, seen: &Sighting<'_>, old_start: Offset) {
        let Sighting { node, snapshot: now, .. } = *seen;
        let replica = &self.replicas[&node];
        let is_cut =
            now.end_offset < replica.held_end && old_start.max(self.start_max) < replica.held_end;
        assert!(
            !is_cut || self.may_start_over(node),
            "broker {node} has cut its log below its high watermark, {}\n{self}",
            self.circumstances()
        );
        let committed_end = self.history.end();
        // The cut of a mirror can leave its end in a gap of the source.
        let is_cut_mirror = self.has_lost_gaps && self.registration.mirror.is_some();
        let ends_in_gap = || {
            (is_cut_mirror || self.is_in_hole(committed_end))
                && seen.read(committed_end..now.high_watermark).is_empty()
        };
        assert!(
            now.high_watermark <= committed_end.max(self.start_max)
                || replica.stale_from.is_some()
                || ends_in_gap(),
            "broker {node} takes records for committed that no leader has committed\n{self}"
        );
        let damaged_from = replica.damage.as_ref().map(|it| it.refetch_from);
        let limits = [replica.stale_from, damaged_from, Some(committed_end), Some(now.end_offset)];
        let held_end = replica.held_end.max(now.high_watermark);
        self.replica_mut(node).held_end = limits.into_iter().flatten().fold(held_end, Offset::min);
    }

    /// Returns the offset of the first batch from `from` on that the history has lost. Nothing of the
    /// new history may follow it.
    fn check_lost_batches(&self, seen: &Sighting<'_>, from: Offset) -> Option<Offset> {
        let is_in_history = |batch: &Batch| self.history.contains(batch, self.is_compacted());
        let mut batches = seen.read(from..Offset::MAX).into_iter();
        let lost = batches.find(|it| !is_in_history(it) && self.was_discarded(it))?;
        let offset = lost.header.base_offset;
        let is_continued = batches.any(|it| is_in_history(&it) && !self.was_discarded(&it));
        assert!(
            !is_continued || self.is_in_hole(offset),
            "broker {} has continued the history after the lost batch at {offset}\n{self}",
            seen.node
        );
        Some(offset)
    }

    /// Returns whether the replica has just got rid of the records that the history has lost.
    fn end_staleness(&mut self, seen: &Sighting<'_>) -> bool {
        let Sighting { node, snapshot: now, .. } = *seen;
        let Some(from) = self.replicas[&node].stale_from else { return false };
        let first_lost = self.check_lost_batches(seen, from);
        let has_caught_up = self.registration.isr.contains(&BrokerId(node))
            && !now.is_damaged
            && now.high_watermark == self.history.end()
            && now.start_offset < now.end_offset;
        let is_fresh = !now.is_leader
            && self.is_in_newest_epoch(now)
            && now.high_watermark <= self.history.end().max(self.start_max)
            // A start among the lost records is as stale as they are, until the replica has compared its log.
            && (now.start_offset <= from.max(self.start_max) || has_caught_up)
            && first_lost.is_none();
        if is_fresh {
            self.replica_mut(node).stale_from = None;
        }
        is_fresh
    }

    /// Compares the committed batches from `from` on, except those that a fault has touched.
    fn check_batches(&self, seen: &Sighting<'_>, from: Offset) {
        let replica = &self.replicas[&seen.node];
        let end = seen.snapshot.high_watermark.min(replica.stale_from.unwrap_or(Offset::MAX));
        let hole = replica.damage.as_ref().map_or(end..end, |it| it.refetch_from..it.offsets.end);
        for offsets in [from..hole.start.min(end), hole.end.max(from)..end] {
            let offsets = seen.local(offsets.start.max(self.start_max)..offsets.end);
            let mut copy = seen.read(offsets.clone());
            // A flipped count makes a batch seem to reach beyond the hole.
            copy.retain(|it| it.is_intact() || !hole.contains(&it.header.base_offset));
            if let Some(flaw) = self.history.find_flaw(&copy, offsets, self.is_compacted()) {
                panic!("broker {} {flaw}\n{self}", seen.node);
            }
        }
    }

    fn check_whole_log(&mut self, seen: &Sighting<'_>) {
        let Sighting { node, snapshot: now, .. } = *seen;
        let replica = &self.replicas[&node];
        let is_in_sync = self.registration.isr.contains(&BrokerId(node))
            && self.leader_by_epoch.contains_key(&self.registration.leader_epoch)
            && now.leader_epoch == self.registration.leader_epoch
            && now.end_offset >= self.history.end();
        // A replica that has noticed a fault serves nobody, and is judged when it does again.
        if !is_in_sync
            || (now.is_damaged && (replica.damage.is_some() || self.unhealed_loss.is_some()))
            || replica.stale_from.is_some()
        {
            return self.check_batches(seen, 0);
        }
        let offsets = seen.local(
            replica
                .damage
                .as_ref()
                .map_or(self.start_max, |it| it.offsets.start.min(self.start_max))
                ..self.history.end(),
        );
        let copy = seen.read(offsets.clone());
        let mut flaws =
            Vec::from_iter(self.history.find_flaw(&copy, offsets.clone(), self.is_compacted()));
        let is_unreadable = !flaws.is_empty();
        if self.is_compacted() && !is_unreadable {
            let excused = if self.has_had_incomplete_leader {
                &self.excused_keys
            } else {
                &ExcusedKeys::new()
            };
            flaws = self.history.find_key_flaws(&copy, offsets, Offset::MAX, excused);
        }

        // Corruption shows only when it is read, and is then repaired in place.
        let awaits_repair = replica.damage.as_ref().is_some_and(|it| it.cause == Cause::FileDamage);
        let has_whole_peer =
            self.registration.isr.iter().any(|id| self.damages().all(|it| it.0 != id.0));
        let can_be_repaired = || {
            self.permitted_loss().is_none()
                || has_whole_peer
                || seen.log.segment_to_repair_before_gaps().is_some()
        };
        // A lost segment is repaired even if later records have displaced all of its own.
        let has_hole = !flaws.is_empty() || !seen.log.corrupt_segments().is_empty();
        if awaits_repair
            && (is_unreadable
                || has_bad_bytes(seen.disk, seen.log)
                || !self.has_whole_tail(seen)
                || now.start_offset > self.start_max
                || has_hole && can_be_repaired())
        {
            return self.check_batches(seen, 0);
        }
        let role = if now.is_leader { "leader" } else { "follower" };
        self.report_flaws(&format!("the {role} {node}"), flaws);
        let replica = self.replica_mut(node);
        if let Some(damage) = replica.damage.take()
            && awaits_repair
            && damage.offsets.start < now.start_offset
        {
            replica.buried_damage = Some(damage);
        }
        replica.taken.clear();
        replica.was_unassigned = false;
    }

    /// Whether the replica has all of its uncommitted batches, and intact.
    fn has_whole_tail(&self, seen: &Sighting<'_>) -> bool {
        let offsets = seen.local(self.history.end()..Offset::MAX);
        let tail = seen.read(offsets.clone());
        let is_replaced = |taken: &Batch| {
            let offset = taken.header.base_offset;
            !offsets.contains(&offset)
                || self.is_in_hole(offset)
                || tail.iter().any(|it| it.is_intact() && it.offsets().contains(&offset))
        };
        self.replicas[&seen.node].taken.iter().all(is_replaced)
    }

    /// After a known fault the run goes on, without the keys that it has cost.
    pub(super) fn report_flaws(&mut self, holder: &str, flaws: Vec<Flaw>) {
        let Some(first) = flaws.first() else { return };
        report(format!("{holder} {first}, {}\n{self}", self.circumstances()));
        for flaw in flaws {
            if let Flaw::LostKey { key, offset } | Flaw::RevivedKey { key, offset } = flaw {
                self.excused_keys.entry(key).or_default().push(0..offset + 1);
            }
        }
    }
}
