//! All that a partition has committed, and the comparison of a copy with that.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::fmt;
use std::ops::Range;

use bytes::Bytes;

use super::batch::Batch;
use ottla_base::common::{Offset, ProducerId};

/// What a `read_committed` consumer makes of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Plain,
    Marker,
    Open,
    Committed { marker: Offset },
    Aborted { marker: Offset },
}

#[derive(Clone)]
pub struct KeyWrite {
    pub offset: Offset,
    pub key: Bytes,
    pub is_tombstone: bool,
}

#[derive(Clone)]
pub struct Entry {
    pub batch: Batch,
    pub outcome: Outcome,
    pub writes: Vec<KeyWrite>,
}

impl Entry {
    /// Whether consumers of a log that ends at `end` get the records.
    pub fn is_visible_below(&self, end: Offset) -> bool {
        match self.outcome {
            Outcome::Plain => self.batch.header.base_offset < end,
            Outcome::Committed { marker } => marker < end,
            Outcome::Marker | Outcome::Open | Outcome::Aborted { .. } => false,
        }
    }
}

/// Where each key may lack values, because what had displaced them was lost.
pub type ExcusedKeys = BTreeMap<Bytes, Vec<Range<Offset>>>;

/// What is wrong with a copy.
#[derive(Debug)]
pub enum Flaw {
    OtherBatch(Offset),
    MissingBatch(Offset),
    MissingMarker(Offset),
    /// The last value of the key, which is at `offset`, is not there.
    LostKey {
        key: Bytes,
        offset: Offset,
    },
    /// An older value has outlived the tombstone at `offset`.
    RevivedKey {
        key: Bytes,
        offset: Offset,
    },
}

impl fmt::Display for Flaw {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OtherBatch(offset) => write!(f, "has committed another batch at {offset}"),
            Self::MissingBatch(offset) => write!(f, "lacks the committed batch at {offset}"),
            Self::MissingMarker(offset) => {
                write!(f, "has records without their marker at {offset}")
            }
            Self::LostKey { offset, .. } => write!(f, "has lost the key of offset {offset}"),
            Self::RevivedKey { offset, .. } => {
                write!(f, "has the key that offset {offset} deleted")
            }
        }
    }
}

#[derive(Clone, Default)]
pub struct History {
    /// Of a history that was put together from replicas, whose cleaners had left other records of a batch.
    pub other_forms: Vec<Batch>,
    entries: Vec<Entry>,
    /// The indexes of the entries of each open transaction.
    open: BTreeMap<ProducerId, Vec<usize>>,
}

impl History {
    pub fn end(&self) -> Offset {
        self.entries.last().map_or(0, |it| it.batch.offsets().end)
    }

    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// The entries that overlap `offsets`.
    pub fn range(&self, offsets: Range<Offset>) -> &[Entry] {
        if offsets.is_empty() {
            return &[];
        }
        let first = self.entries.partition_point(|it| it.batch.offsets().end <= offsets.start);
        let end = self.entries.partition_point(|it| it.batch.offsets().start < offsets.end);
        &self.entries[first..end]
    }

    pub fn at(&self, offset: Offset) -> Option<&Entry> {
        self.range(offset..offset.saturating_add(1)).first()
    }

    /// The last entry of each open transaction.
    pub fn open_txns(&self) -> impl Iterator<Item = &Entry> {
        self.open.values().map(|indexes| &self.entries[indexes[indexes.len() - 1]])
    }

    pub fn has_gaps(&self) -> bool {
        self.entries.iter().map(|it| it.batch.offsets().count()).sum::<usize>()
            < self.end() as usize
    }

    /// The base offsets of the batches that have anything but last values.
    pub fn cleanable_batches(&self) -> BTreeSet<Offset> {
        let mut later_keys = HashSet::new();
        let mut cleanable = BTreeSet::new();
        for entry in self.entries.iter().rev() {
            let mut is_needed = entry.is_visible_below(Offset::MAX);
            // An open transaction may yet displace a value.
            let writes =
                if let Outcome::Aborted { .. } = entry.outcome { &[][..] } else { &entry.writes };
            for write in writes {
                is_needed &= later_keys.insert(&write.key) && !write.is_tombstone;
            }
            if !is_needed {
                cleanable.insert(entry.batch.header.base_offset);
            }
        }
        cleanable
    }

    pub fn stable_offset(&self) -> Offset {
        let first = self.open.values().map(|indexes| indexes[0]).min();
        first.map_or(self.end(), |index| self.entries[index].batch.header.base_offset)
    }

    pub fn push(&mut self, batch: Batch) {
        let header = batch.header;
        assert!(header.base_offset >= self.end(), "{header:?} overlaps the batch before it");
        if header.is_control() {
            let marker = header.base_offset;
            let outcome = match batch.marker().is_some_and(|it| it.commit) {
                true => Outcome::Committed { marker },
                false => Outcome::Aborted { marker },
            };
            for index in self.open.remove(&header.producer_id).unwrap_or_default() {
                self.entries[index].outcome = outcome;
            }
            return self.entries.push(Entry {
                batch,
                outcome: Outcome::Marker,
                writes: Vec::new(),
            });
        }
        let mut outcome = Outcome::Plain;
        if header.is_transactional() {
            outcome = Outcome::Open;
            self.open.entry(header.producer_id).or_default().push(self.entries.len());
        }
        let writes = batch.records().into_iter().filter_map(|it| {
            Some(KeyWrite { offset: it.offset, key: it.key?, is_tombstone: it.value.is_none() })
        });
        self.entries.push(Entry { writes: writes.collect(), batch, outcome });
    }

    /// Removes and returns the entries from `offset` on, which may open transactions again.
    pub fn truncate(&mut self, offset: Offset) -> Vec<Entry> {
        let mut kept = std::mem::take(self).entries;
        let removed = kept.split_off(kept.partition_point(|it| it.batch.offsets().end <= offset));
        kept.into_iter().for_each(|entry| self.push(entry.batch));
        removed
    }

    pub fn contains(&self, batch: &Batch, is_compacted: bool) -> bool {
        self.at(batch.header.base_offset).is_some_and(|entry| {
            let others = self.other_forms.iter().filter(|it| it.is_form_of(&entry.batch));
            let mut forms = [&entry.batch].into_iter().chain(others);
            batch.bytes == entry.batch.bytes
                || (is_compacted && forms.any(|it| batch.is_part_of(it)))
        })
    }

    /// Compares the batches that a copy has of `offsets`. A compacted copy may lack any.
    pub fn find_flaw(
        &self,
        copy: &[Batch],
        offsets: Range<Offset>,
        is_compacted: bool,
    ) -> Option<Flaw> {
        if let Some(other) = copy.iter().find(|it| !self.contains(it, is_compacted)) {
            return Some(Flaw::OtherBatch(other.header.base_offset));
        }
        if is_compacted {
            return None;
        }
        let mut bases = self.range(offsets).iter().map(|it| it.batch.header.base_offset);
        bases.find(|base| batch_at(copy, *base).is_none()).map(Flaw::MissingBatch)
    }

    /// Finds what a compacted copy of `offsets` lacks, although nothing below `horizon` displaces it.
    pub fn find_key_flaws(
        &self,
        copy: &[Batch],
        offsets: Range<Offset>,
        horizon: Offset,
        excused: &ExcusedKeys,
    ) -> Vec<Flaw> {
        let mut flaws = Vec::new();
        let mut seen_keys = HashSet::new();
        let mut purged_tombstones = HashMap::new();
        for entry in self.range(offsets.start..horizon).iter().rev() {
            let own = batch_at(copy, entry.batch.header.base_offset);
            if let Outcome::Committed { marker } | Outcome::Aborted { marker } = entry.outcome
                && marker < offsets.end
                && own.is_some_and(|it| it.header.records_count > 0)
                && batch_at(copy, marker).and_then(Batch::marker).is_none()
            {
                flaws.push(Flaw::MissingMarker(marker));
            }
            if !entry.is_visible_below(horizon) {
                continue;
            }
            let has = |offset| {
                own.is_some_and(|own| {
                    own.header == entry.batch.header
                        || own.records().iter().any(|it| it.offset == offset)
                })
            };
            for KeyWrite { offset, key, is_tombstone } in entry.writes.iter().rev() {
                // Without an excused value, the one before it counts.
                let mut ranges = excused.get(key).into_iter().flatten();
                if ranges.any(|it| it.contains(offset)) && !has(*offset) {
                    if *is_tombstone {
                        seen_keys.insert(key);
                    }
                    continue;
                }
                let is_last = seen_keys.insert(key);
                if !offsets.contains(offset) {
                    continue;
                }
                if has(*offset) {
                    if let Some(offset) = purged_tombstones.remove(key)
                        && !is_tombstone
                    {
                        flaws.push(Flaw::RevivedKey { key: key.clone(), offset });
                    }
                } else if is_last && *is_tombstone {
                    purged_tombstones.insert(key, *offset);
                } else if is_last {
                    flaws.push(Flaw::LostKey { key: key.clone(), offset: *offset });
                }
            }
        }
        flaws
    }
}

fn batch_at(copy: &[Batch], base_offset: Offset) -> Option<&Batch> {
    copy.get(copy.binary_search_by_key(&base_offset, |it| it.header.base_offset).ok()?)
}
