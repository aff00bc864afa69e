//! An exhaustive model of the rules of completeness: two keys, a transaction, two replicas and a bucket.
//!
//! A copy remembers the records that compaction has taken from it. It is right if its keys have the
//! values that they would have with those.

use std::collections::HashSet;

use super::{LogCopy, SourceOffsets};
use ottla_base::common::Offset;

/// `a` and `b` write their keys and `A` deletes one. `t` and `T` do the same to `a` in the transaction,
/// which `c` commits and `x` aborts.
const SCRIPTS: [&[u8]; 7] = [b"abab", b"aAbb", b"abaA", b"atbc", b"aTbc", b"atbx", b"tcab"];
const LENGTH: usize = 4;
/// What a leader has where it has given up a record.
const NOTHING: u8 = b'-';

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rule {
    CompactsAgainstMarkers,
    GapsBringCompactedAgainst,
    LeadersConfirmTheEpoch,
    FollowersCheckPurges,
    PurgesWaitForAFirstCopy,
    UploadsAreComplete,
    UploadsCheckPurges,
    ElectedCopiesAskTheBucket,
    LostRecordsCountAsPurged,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Slot {
    record: u8,
    epoch: u8,
    is_present: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Replica {
    slots: [Slot; LENGTH],
    end: usize,
    compacted_until: usize,
    compacted_epoch: u8,
    purged_below: usize,
    /// How far its leader had purged when its first copy began, until that is in sync.
    known_purges: usize,
}

/// For each key, the offset of its value.
type Values = [Option<usize>; 2];

fn is_marker(record: u8) -> bool {
    matches!(record, b'c' | b'x')
}

fn is_transactional(record: u8) -> bool {
    matches!(record, b't' | b'T')
}

fn key_of(record: u8) -> Option<usize> {
    (record != NOTHING && !is_marker(record)).then_some(usize::from(record == b'b'))
}

impl Replica {
    fn present(&self) -> impl Iterator<Item = (usize, u8)> {
        let slots = self.slots[..self.end].iter().enumerate();
        slots.filter(|(_, it)| it.is_present).map(|(offset, it)| (offset, it.record))
    }

    fn has(&self, wanted: fn(u8) -> bool) -> Option<usize> {
        self.present().find(|(_, record)| wanted(*record)).map(|(offset, _)| offset)
    }

    fn values(&self) -> Values {
        let is_committed = self.has(|it| it == b'c').is_some();
        let mut values = Values::default();
        for (offset, record) in self.present().filter(|it| is_committed || !is_transactional(it.1))
        {
            if let Some(key) = key_of(record) {
                values[key] = record.is_ascii_lowercase().then_some(offset);
            }
        }
        values
    }

    fn uncompacted(mut self) -> Self {
        self.slots.iter_mut().for_each(|it| it.is_present = true);
        self
    }

    fn is_right(&self) -> bool {
        self.values() == self.uncompacted().values()
            && self.stable_end() == self.uncompacted().stable_end()
    }

    fn stable_end(&self) -> usize {
        if self.has(is_marker).is_some() {
            self.end
        } else {
            self.has(is_transactional).unwrap_or(self.end)
        }
    }

    fn is_lacking(&self, source: SourceOffsets) -> bool {
        let copy = LogCopy {
            start_offset: 0,
            end_offset: self.end as Offset,
            compacted_until: self.compacted_until as Offset,
            purged_below: self.known_purges as Offset,
        };
        copy.completeness(source).is_lacking()
    }

    fn cut(mut self, end: usize) -> Self {
        self.slots[end..].fill(Slot::default());
        if end == 0 { Self::default() } else { Self { end, ..self } }
    }

    fn push(&mut self, slot: Slot) {
        self.slots[self.end] = slot;
        self.end += 1;
    }

    fn rely_on(&mut self, until: usize, epoch: u8) {
        if until > self.compacted_until {
            self.compacted_until = until;
            self.compacted_epoch = epoch;
        }
    }

    fn purges(&self) -> SourceOffsets {
        SourceOffsets::of_same_log(self.purged_below as Offset)
    }

    /// What `copy` can get from this one of the records that it was compacted against.
    fn as_source_for(&self, copy: &Self) -> SourceOffsets {
        let until = copy.compacted_until;
        let has_all =
            (1..=self.end).contains(&until) && self.slots[until - 1].epoch == copy.compacted_epoch;
        SourceOffsets { end_offset: if has_all { until as Offset } else { 0 }, purged_below: 0 }
    }

    fn common_end(&self, other: &Self) -> usize {
        (0..self.end.min(other.end))
            .take_while(|it| self.slots[*it].epoch == other.slots[*it].epoch)
            .count()
    }

    /// Removes the tombstones and markers below `end` that no earlier record needs.
    fn purge(mut self, end: usize) -> Self {
        for (offset, record) in Vec::from_iter(self.present().take_while(|it| it.0 < end)) {
            let is_expired = matches!(record, b'A' | b'T')
                || is_marker(record) && self.has(is_transactional).is_none();
            if is_expired {
                self.slots[offset].is_present = false;
                self.purged_below = self.purged_below.max(offset + 1);
            }
        }
        self
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
struct World {
    leader: Replica,
    follower: Replica,
    bucket: Replica,
    epoch: u8,
    /// The election has left a key with a value from before the bucket's.
    has_lost_backup: bool,
}

struct Model {
    script: &'static [u8],
    broken_rule: Option<Rule>,
}

impl Model {
    fn keeps(&self, rule: Rule) -> bool {
        self.broken_rule != Some(rule)
    }

    fn compact(&self, mut copy: Replica, end: usize) -> Replica {
        let is_aborted = copy.has(|it| it == b'x').is_some();
        let records = Vec::from_iter(copy.present().take_while(|it| it.0 < end));
        let counts = |record| !(is_aborted && is_transactional(record));
        for &(offset, record) in records.iter().filter(|it| key_of(it.1).is_some()) {
            let is_displaced = records
                .iter()
                .any(|it| it.0 > offset && key_of(it.1) == key_of(record) && counts(it.1));
            copy.slots[offset].is_present = counts(record) && !is_displaced;
        }
        let has_open_txn = records.iter().any(|it| is_transactional(it.1))
            && !records.iter().any(|it| is_marker(it.1));
        let until =
            if has_open_txn && self.keeps(Rule::CompactsAgainstMarkers) { copy.end } else { end };
        copy.rely_on(until, copy.slots[until - 1].epoch);
        copy
    }

    fn passes(&self, copy: Replica, may_purge: bool) -> impl Iterator<Item = Replica> {
        let passes = (1..=copy.stable_end()).map(move |end| (self.compact(copy, end), end));
        passes.flat_map(move |(it, end)| [it, it.purge(if may_purge { end } else { 0 })])
    }

    /// One response: a cut, or the next record with the gap before it.
    fn fetch(&self, leader: &Replica, mut copy: Replica) -> Replica {
        let common_end = copy.common_end(leader);
        if common_end < copy.end {
            let rest = copy.cut(common_end);
            return if rest.is_lacking(SourceOffsets::NONE) { Replica::default() } else { rest };
        }
        if self.keeps(Rule::LeadersConfirmTheEpoch) && copy.is_lacking(leader.as_source_for(&copy))
            || self.keeps(Rule::FollowersCheckPurges) && copy.is_lacking(leader.purges())
        {
            return Replica::default();
        }
        if copy.end == 0 {
            copy.known_purges = leader.purged_below;
        }
        copy.purged_below = copy.purged_below.max(leader.purged_below);
        for slot in &leader.slots[copy.end..leader.end] {
            copy.push(*slot);
            if slot.is_present {
                break;
            }
            if self.keeps(Rule::GapsBringCompactedAgainst) {
                copy.rely_on(leader.compacted_until, leader.compacted_epoch);
            }
        }
        if copy.end == leader.end {
            copy.known_purges = 0;
        }
        copy
    }

    /// The bucket after its records from `from` on were replaced by the leader's below `end`.
    fn upload(&self, world: &World, from: usize, end: usize) -> Option<Replica> {
        let leader = &world.leader;
        let mut bucket = world.bucket.cut(from);
        if from == 0 {
            bucket.purged_below = leader.purged_below.max(world.bucket.purged_below);
            bucket.known_purges = bucket.purged_below;
        }
        let misses_purges =
            self.keeps(Rule::UploadsCheckPurges) && bucket.is_lacking(leader.purges());
        leader.slots[from..end].iter().for_each(|slot| bucket.push(*slot));
        let is_torn =
            self.keeps(Rule::UploadsAreComplete) && leader.cut(end).is_lacking(SourceOffsets::NONE);
        (!misses_purges && !is_torn).then_some(bucket)
    }

    /// The follower wins an unclean election, and makes its log continue the bucket.
    fn elect(&self, world: &World) -> World {
        let World { follower: own, bucket, .. } = *world;
        let source = SourceOffsets {
            purged_below: bucket.purged_below as Offset,
            ..bucket.as_source_for(&own)
        };
        let is_lacking =
            bucket.end > 0 && self.keeps(Rule::ElectedCopiesAskTheBucket) && own.is_lacking(source);
        let mut leader = if is_lacking { Replica::default() } else { own };
        bucket.slots[leader.end.min(bucket.end)..bucket.end]
            .iter()
            .for_each(|slot| leader.push(*slot));
        if is_lacking && !bucket.is_lacking(own.purges()) {
            own.slots[bucket.end.min(own.end)..own.end].iter().for_each(|slot| leader.push(*slot));
        }
        let has_lost_records = own.end > bucket.end && own.is_lacking(SourceOffsets::NONE);
        if has_lost_records && self.keeps(Rule::LostRecordsCountAsPurged) {
            leader.purged_below = own.end;
        }
        let is_recent = |key: usize| {
            let value_at = |end| leader.cut(end).uncompacted().values()[key];
            (bucket.end..=leader.end).any(|end| value_at(end) == leader.values()[key])
        };
        let has_lost_backup = !is_recent(0) || !is_recent(1);
        leader.purged_below = leader.purged_below.max(bucket.purged_below).min(leader.end);
        // The worst case for what was downloaded, and no more than there is.
        let until = leader.compacted_until.max(bucket.end).min(leader.end);
        leader.compacted_until = until;
        leader.compacted_epoch = until.checked_sub(1).map_or(0, |it| leader.slots[it].epoch);
        if !leader.is_right() {
            leader.slots.iter_mut().filter(|it| !it.is_present).for_each(|it| it.record = NOTHING);
        }
        let follower = Replica { known_purges: 0, ..world.leader };
        World { leader, follower, bucket, epoch: 1, has_lost_backup }
    }

    fn successors(&self, world: &World) -> Vec<World> {
        let World { leader, follower, bucket, epoch, .. } = *world;
        let may_purge = follower.known_purges == 0 || !self.keeps(Rule::PurgesWaitForAFirstCopy);
        let mut leaders = Vec::from_iter(self.passes(leader, may_purge));
        if leader.end < LENGTH {
            let later = if leader.stable_end() < leader.end { b'x' } else { b'b' };
            let record = if epoch == 0 { self.script[leader.end] } else { later };
            let mut longer = leader;
            longer.push(Slot { record, epoch, is_present: true });
            leaders.push(longer);
        }
        let mut followers = Vec::from_iter(self.passes(follower, true));
        followers.push(self.fetch(&leader, follower));
        // Damage makes it fetch its end again.
        followers.extend((0..follower.end).map(|end| follower.cut(end)));
        let ends = bucket.end.max(1)..=leader.stable_end();
        let uploads =
            ends.flat_map(|end| [0, bucket.end].map(|from| self.upload(world, from, end)));
        let mut worlds =
            Vec::from_iter(leaders.into_iter().map(|leader| World { leader, ..*world }));
        worlds.extend(followers.into_iter().map(|follower| World { follower, ..*world }));
        if epoch == 0 {
            worlds.extend(uploads.flatten().map(|bucket| World { bucket, ..*world }));
            worlds.push(self.elect(world));
        }
        worlds
    }

    /// Returns the number of worlds, or one in which a copy that counts as complete is not.
    fn explore(&self) -> Result<usize, Box<World>> {
        let mut seen = HashSet::from([World::default()]);
        let mut open = vec![World::default()];
        while let Some(world) = open.pop() {
            let is_follower_sound =
                world.follower.is_lacking(SourceOffsets::NONE) || world.follower.is_right();
            if world.has_lost_backup || !is_follower_sound || !world.bucket.is_right() {
                return Err(Box::new(world));
            }
            open.extend(self.successors(&world).into_iter().filter(|it| seen.insert(*it)));
        }
        Ok(seen.len())
    }
}

#[test]
fn no_key_vanishes_or_returns_in_a_copy_that_counts_as_complete() {
    for script in SCRIPTS {
        let worlds = Model { script, broken_rule: None }.explore();
        assert!(
            worlds.as_ref().is_ok_and(|count| *count > 1_000),
            "{}: {worlds:?}",
            script.escape_ascii()
        );
    }
}

#[test]
fn each_rule_is_needed() {
    use Rule::*;
    let rules = [
        CompactsAgainstMarkers,
        GapsBringCompactedAgainst,
        LeadersConfirmTheEpoch,
        FollowersCheckPurges,
        PurgesWaitForAFirstCopy,
        UploadsAreComplete,
        UploadsCheckPurges,
        ElectedCopiesAskTheBucket,
        LostRecordsCountAsPurged,
    ];
    for rule in rules.into_iter().step_by(ottla_base::env::seeds::stride() as usize) {
        let fails = |script| Model { script, broken_rule: Some(rule) }.explore().is_err();
        assert!(SCRIPTS.into_iter().any(fails), "{rule:?}");
    }
}
