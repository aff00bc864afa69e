//! What injected faults excuse in one partition. Nothing that a node says of itself counts.
//!
//! A [`Damage`] lets one replica lack what the fault took from its disk, until it has that again.
//! Committed records may go only if enough replicas are damaged, or by a [`Loss`]. The history is then
//! cut where the next leader's log leaves it.

use std::ops::Range;

use super::super::topology::NodeId;
use super::history::{Entry, Outcome};
use super::partition::PartitionModel;
use super::replica::ReplicaModel;
use ottla_base::common::Offset;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    PowerLoss,
    /// Files were changed, removed or replaced.
    FileDamage,
    UncleanElection,
    /// All disks are gone, and the bucket is restored.
    ClusterLoss,
    /// The source of a mirror has lost records.
    SourceCut,
}

#[derive(Debug, Clone)]
pub struct Damage {
    pub cause: Cause,
    pub offsets: Range<Offset>,
    /// A repair replaces whole segments, or a whole compacted log.
    pub refetch_from: Offset,
}

/// The committed records from an offset on may be lost.
#[derive(Debug, Clone, Copy)]
pub struct Loss {
    pub cause: Cause,
    pub from: Offset,
}

impl Loss {
    fn join(self, other: Self) -> Self {
        Self { cause: self.cause.max(other.cause), from: self.from.min(other.from) }
    }
}

impl PartitionModel {
    /// What lets the replica be replaced from `refetch_from` on, although it has lost no batch.
    pub fn refetch(&self, node: NodeId, refetch_from: Offset) -> Damage {
        let end = self.history.end();
        let known = self.damages().find(|it| it.0 == node).map(|it| it.1.offsets.clone());
        Damage { cause: Cause::FileDamage, offsets: known.unwrap_or(end..end), refetch_from }
    }

    pub fn excuse_damage(&mut self, node: NodeId, mut damage: Damage) {
        tracing::info!(self.name, node, ?damage, "excuse");
        if self.is_compacted() {
            damage.refetch_from = 0;
        }
        self.damaged_offsets.push(damage.offsets.clone());
        let hole_end = damage.offsets.end;
        if self.damages().next().is_none() {
            self.witnesses = self.electable.clone();
        }
        let replica = self.replicas.entry(node).or_default();
        if let Some(earlier) = &replica.damage {
            damage.cause = damage.cause.max(earlier.cause);
            damage.refetch_from = damage.refetch_from.min(earlier.refetch_from);
            damage.offsets.start = damage.offsets.start.min(earlier.offsets.start);
            damage.offsets.end = damage.offsets.end.max(earlier.offsets.end);
        }
        replica.held_end = replica.held_end.min(damage.refetch_from);
        // Without any segment, a log no longer knows the producers of those that it has deleted.
        if damage.offsets.start <= self.start_max && damage.offsets.end >= self.history.end() {
            self.damaged_offsets.push(0..damage.offsets.start);
        }
        replica.damage = Some(damage);
        if let Some(Loss { cause: Cause::FileDamage, from }) = self.loss_by_damage() {
            self.has_had_incomplete_leader = true;
            // A sole replica keeps the records behind a hole, whose own keys are then gone too.
            let is_sole = self.registration.replicas.len() == 1;
            self.excuse_keys(from..if is_sole { hole_end.max(from) } else { from });
        }
    }

    /// A follower that is catching up has records before it has flushed them. Nobody relies on those.
    pub fn excuse_unflushed_copy(&mut self, node: NodeId, from: Offset) {
        if !self.electable.contains(&node) {
            self.replicas.entry(node).and_modify(|it| it.held_end = it.held_end.min(from));
        }
    }

    /// Whether a fault may make the replica lead with records that it has copied and not yet flushed.
    pub fn may_lead_unflushed(&self, node: NodeId) -> bool {
        let is_copying =
            self.replicas.get(&node).is_none_or(|it| it.has_lagged || it.damage.is_some());
        self.permitted_loss().is_some_and(|it| is_copying || it.cause == Cause::ClusterLoss)
    }

    /// All replicas are whole and in sync.
    pub fn end_excuses(&mut self) {
        self.unhealed_loss = None;
        self.replicas.values_mut().for_each(|it| it.has_lagged = false);
    }

    /// The excuse ends when the partition is next whole, and a mirror's when it is also open.
    pub fn excuse_loss(&mut self, loss: Loss) {
        tracing::info!(self.name, ?loss, "excuse");
        self.granted_loss = Some(self.granted_loss.map_or(loss, |it| it.join(loss)));
    }

    /// An unclean election may lose what any of the `candidates` lacks. An incomplete one gives way to a
    /// backup that ends before its purges.
    pub fn excuse_election(&mut self, candidates: &[NodeId]) {
        let ids = self.registration.replicas.iter().filter(|id| candidates.contains(&id.0));
        let bucket_end = self.backed_up_end();
        let gives_way = |it: &ReplicaModel| {
            bucket_end > 0 && self.may_give_way_to_bucket(it.held_end, bucket_end)
        };
        let kept_end = |it: &ReplicaModel| if gives_way(it) { bucket_end } else { it.held_end };
        let ends = ids.map(|id| self.replicas.get(&id.0).map_or(0, kept_end));
        if let Some(from) = ends.min() {
            self.excuse_loss(Loss { cause: Cause::UncleanElection, from });
        }
    }

    pub fn excuse_start(&mut self, offset: Offset) {
        self.start_max = self.start_max.max(offset);
    }

    /// Tiering may be turned off from now on, which deletes what was evicted.
    pub fn excuse_leaving_bucket(&mut self) {
        self.may_leave_bucket = true;
        self.excuse_start(self.bucket.as_ref().map_or(0, |it| it.manifest.end_offset));
    }

    /// Whether faults may have left some records on no replica.
    pub fn is_damaged_everywhere(&self) -> bool {
        self.loss_by_damage().is_some()
    }

    pub fn has_been_damaged(&self) -> bool {
        !self.damaged_offsets.is_empty()
    }

    pub fn damages(&self) -> impl Iterator<Item = (NodeId, &Damage)> {
        self.replicas.iter().filter_map(|(node, it)| Some((*node, it.damage.as_ref()?)))
    }

    /// What the damaged replicas may cost, by the table of `docs/concepts/durability.md`.
    fn loss_by_damage(&self) -> Option<Loss> {
        let cause = self.damages().map(|(_, it)| it.cause).max()?;
        let from = if self.has_failovers {
            let copies_min = self.min_isr().min(self.registration.replicas.len());
            if self.damages().count() < copies_min {
                return None;
            }
            self.damages().map(|(_, it)| it.offsets.start).min()?
        } else {
            // Nothing else has happened, so the best of the replicas that were in sync must win.
            let end = |node| Some(self.replicas.get(node)?.damage.as_ref()?.offsets.start);
            self.witnesses.iter().try_fold(0, |best, node| Some(best.max(end(node)?)))?
        };
        Some(Loss { cause, from })
    }

    /// What may be lost now. That is never what the bucket has, unless a mirror's source says so.
    pub fn permitted_loss(&self) -> Option<Loss> {
        let mut loss =
            self.granted_loss.into_iter().chain(self.loss_by_damage()).reduce(Loss::join)?;
        if loss.cause != Cause::SourceCut {
            loss.from = loss.from.max(self.backed_up_end());
        }
        Some(loss)
    }

    /// Cuts the history at `offset`, where `holder` leaves it.
    pub(super) fn fork(&mut self, offset: Offset, holder: &str) {
        let first = self.history.range(offset.max(self.start_max)..Offset::MAX).first();
        let needed_end = first.map_or(Offset::MAX, |it| it.batch.offsets().end);
        let Some(loss) = self.permitted_loss().filter(|it| it.from < needed_end) else {
            panic!("{holder} has lost its records from {offset} on\n{self}");
        };
        tracing::info!(self.name, offset, end = self.history.end(), holder, "fork");
        // A cleaner relies only on what is flushed, so a power loss alone costs no older value.
        if loss.cause != Cause::PowerLoss {
            self.excuse_keys(offset..offset);
        }
        // A log that has lost what had displaced some of its records cannot continue a shorter one.
        if offset < self.compacted_below {
            self.unknown_purges_end = self.unknown_purges_end.max(offset);
        }
        self.unhealed_loss = Some(loss.cause);
        self.end_before_last_loss = self.history.end();
        self.has_lost_gaps |= self.history.has_gaps();
        self.holes.iter_mut().for_each(|it| it.end = it.end.min(offset));
        for entry in self.history.range(0..offset) {
            if let Outcome::Committed { marker } | Outcome::Aborted { marker } = entry.outcome
                && marker >= offset
            {
                self.lost_markers.extend(entry.batch.number().map(|it| (it, marker)));
            }
        }
        let removed = self.history.truncate(offset);
        self.start_at_commit.split_off(&self.history.end());
        let open = self.history.entries().iter().filter(|it| it.outcome == Outcome::Open);
        for entry in open {
            self.torn_batches.extend(entry.batch.number());
            // A cleaner may have removed these records for their lost abort marker.
            for write in &entry.writes {
                self.excused_keys.entry(write.key.clone()).or_default().push(entry.batch.offsets());
            }
        }
        removed.into_iter().for_each(|entry| self.discard(entry.batch));
        for replica in self.replicas.values_mut() {
            replica.held_end = replica.held_end.min(offset);
            replica.stale_from = Some(offset.min(replica.stale_from.unwrap_or(offset)));
        }
        self.losses.push(Loss { cause: loss.cause, from: offset });
    }

    /// The records and markers from the start of `hole` on may be lost. Their keys may then lack the values in
    /// it, and the older ones that they had displaced, unless the bucket gives them back. It gives nothing to
    /// a log that may have purged tombstones which the bucket lacks.
    pub(super) fn excuse_keys(&mut self, hole: Range<Offset>) {
        let is_refilled = hole.is_empty() || self.unknown_purges_end <= self.backed_up_end();
        let gone = if is_refilled { self.backed_up_stable_offset() } else { 0 }..hole.end;
        let is_lost = |it: &&Entry| match it.outcome {
            Outcome::Open => hole.contains(&it.batch.header.base_offset),
            _ => it.is_visible_below(Offset::MAX) && !it.is_visible_below(hole.start),
        };
        for write in self.history.entries().iter().filter(is_lost).flat_map(|it| &it.writes) {
            self.excused_keys.entry(write.key.clone()).or_default().push(gone.clone());
        }
    }
}
