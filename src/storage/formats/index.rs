//! The offset index and the time index of a segment.
//!
//! - `.index` has one 8-byte entry per `index.interval.bytes`: a batch's relative last offset (u32)
//!   and its position (u32).
//! - `.timeindex` has 12-byte entries: the largest timestamp so far (i64) and the relative last
//!   offset of the batch that contains it (u32).
//!
//! Both are big-endian and ascending. They have no checksum, so recovery rebuilds them.

use std::path::Path;

use bytes::Buf;

use super::recovery_mark::IndexMark;
use crate::error::{DiskError, IoContext};
use crate::optional_files::remove_if_exists;
use ottla_base::env::{Files, OpenMode};

/// An active index is written to its file in chunks of this many entries.
const WRITE_CHUNK_ENTRIES: usize = 512;
/// At least this many of the latest entries stay in memory, for the readers near the end of the log.
const RECENT_ENTRIES_MIN: usize = 128;

/// One entry of an index file.
pub(crate) trait IndexEntry: Copy + PartialEq + std::fmt::Debug {
    const BYTES: usize;
    type Key: Ord + Copy;
    fn encode(&self, out: &mut Vec<u8>);
    /// `bytes` must be at least [`IndexEntry::BYTES`] long.
    fn decode(bytes: &[u8]) -> Self;
    /// The value by which entries are sorted.
    fn key(&self) -> Self::Key;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct OffsetEntry {
    /// Last offset of the batch, minus the segment's base offset.
    pub relative_offset: u32,
    pub position: u32,
}

impl IndexEntry for OffsetEntry {
    const BYTES: usize = 8;
    type Key = u32;

    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.relative_offset.to_be_bytes());
        out.extend_from_slice(&self.position.to_be_bytes());
    }

    fn decode(mut bytes: &[u8]) -> Self {
        Self { relative_offset: bytes.get_u32(), position: bytes.get_u32() }
    }

    fn key(&self) -> u32 {
        self.relative_offset
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TimeEntry {
    /// Milliseconds since the Unix epoch.
    pub timestamp: i64,
    pub relative_offset: u32,
}

impl IndexEntry for TimeEntry {
    const BYTES: usize = 12;
    type Key = i64;

    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.timestamp.to_be_bytes());
        out.extend_from_slice(&self.relative_offset.to_be_bytes());
    }

    fn decode(mut bytes: &[u8]) -> Self {
        Self { timestamp: bytes.get_i64(), relative_offset: bytes.get_u32() }
    }

    fn key(&self) -> i64 {
        self.timestamp
    }
}

/// The last entry of a sealed index whose key is ≤ `key`; `None` when the first is above.
/// Cost: one binary search over the mapped bytes.
pub(crate) fn lookup<E: IndexEntry>(bytes: &[u8], key: E::Key) -> Option<E> {
    count_up_to::<E>(bytes, key).checked_sub(1).map(|slot| entry_at(bytes, slot))
}

/// Counts the entries of a sealed index whose key is ≤ `key`.
pub(crate) fn count_up_to<E: IndexEntry>(bytes: &[u8], key: E::Key) -> usize {
    count_while::<E>(bytes, |entry| entry.key() <= key)
}

/// Counts the leading entries of a sealed index that satisfy `predicate`, by binary search.
fn count_while<E: IndexEntry>(bytes: &[u8], predicate: impl Fn(&E) -> bool) -> usize {
    let (mut low, mut high) = (0, bytes.len() / E::BYTES);
    while low < high {
        let middle = low + (high - low) / 2;
        if predicate(&entry_at(bytes, middle)) { low = middle + 1 } else { high = middle }
    }
    low
}

/// The first entry of a sealed index whose batch starts at or after `position`.
pub(crate) fn first_from_position(bytes: &[u8], position: u32) -> Option<OffsetEntry> {
    let before = count_while::<OffsetEntry>(bytes, |entry| entry.position < position);
    (before < bytes.len() / OffsetEntry::BYTES).then(|| entry_at(bytes, before))
}

/// Decodes one entry of a sealed index; `slot` must be in range.
pub(crate) fn entry_at<E: IndexEntry>(bytes: &[u8], slot: usize) -> E {
    E::decode(&bytes[slot * E::BYTES..])
}

pub(crate) fn last_entry<E: IndexEntry>(bytes: &[u8]) -> Option<E> {
    (bytes.len() / E::BYTES).checked_sub(1).map(|slot| E::decode(&bytes[slot * E::BYTES..]))
}

/// An index of the active segment, which is written to its file in chunks. Of each older chunk only
/// the first entry stays in memory, as a sample, so a search here may give an earlier position.
#[derive(Debug)]
pub(crate) struct ActiveIndex<E> {
    /// The samples, and then all later entries.
    entries: Vec<E>,
    sample_count: usize,
    /// The number of entries in the file, or `None` if the next write must recreate it.
    written_count: Option<usize>,
    /// The checksum of those entries.
    written_crc: u32,
}

impl<E: IndexEntry> ActiveIndex<E> {
    pub(crate) fn empty() -> Self {
        Self { entries: Vec::new(), sample_count: 0, written_count: None, written_crc: 0 }
    }

    /// Loads a complete index file. Returns `None` if it has partial or unordered entries.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let entries: Vec<E> = bytes.chunks_exact(E::BYTES).map(E::decode).collect();
        let ascending = entries.windows(2).all(|pair| pair[0].key() < pair[1].key());
        let is_complete = bytes.len() == entries.len() * E::BYTES;
        let written_count = Some(entries.len());
        let written_crc = crc32c::crc32c(bytes);
        (ascending && is_complete).then_some(Self {
            entries,
            sample_count: 0,
            written_count,
            written_crc,
        })
    }

    pub(crate) fn mark(&self) -> IndexMark {
        let count = self.written_count.unwrap_or(0);
        let (written_bytes, written_crc) = ((count * E::BYTES) as u32, self.written_crc);
        IndexMark { written_bytes, written_crc, unwritten: self.encode_from(count) }
    }

    /// The index as it was at `mark`, if its `file` still begins as it did. The next write recreates that.
    pub(crate) fn at_mark(mark: &IndexMark, file: &[u8]) -> Option<Self> {
        let written = file.get(..mark.written_bytes as usize)?;
        if crc32c::crc32c(written) != mark.written_crc {
            return None;
        }
        let entries = Self::decode(&[written, &mark.unwritten].concat())?.entries;
        Some(Self { entries, ..Self::empty() })
    }

    /// Encodes the entries after the first `count`, which include all that are sampled.
    fn encode_from(&self, count: usize) -> Vec<u8> {
        let entries = &self.entries[count - self.omitted_count()..];
        let mut bytes = Vec::with_capacity(entries.len() * E::BYTES);
        entries.iter().for_each(|entry| entry.encode(&mut bytes));
        bytes
    }

    pub(crate) fn entries(&self) -> &[E] {
        &self.entries
    }

    /// The number of all entries, including those that only the file has.
    pub(crate) fn count(&self) -> usize {
        self.omitted_count() + self.entries.len()
    }

    fn omitted_count(&self) -> usize {
        self.sample_count * (WRITE_CHUNK_ENTRIES - 1)
    }

    /// Whether the file may have a closer entry for `key` than [`Self::lookup`] gives.
    pub(crate) fn is_sampled_at(&self, key: E::Key) -> bool {
        self.sample_count > 0 && key < self.entries[self.sample_count].key()
    }

    pub(crate) fn last(&self) -> Option<E> {
        self.entries.last().copied()
    }

    /// The last entry whose key is ≤ `key`.
    pub(crate) fn lookup(&self, key: E::Key) -> Option<E> {
        self.count_up_to(key).checked_sub(1).map(|slot| self.entries[slot])
    }

    /// Counts the entries whose key is ≤ `key`.
    pub(crate) fn count_up_to(&self, key: E::Key) -> usize {
        self.entries.partition_point(|entry| entry.key() <= key)
    }

    pub(crate) fn push(&mut self, entry: E) {
        self.entries.push(entry);
    }

    /// Keeps only the leading entries that satisfy `retain`. The next write recreates the file at `path`.
    pub(crate) fn truncate(&mut self, files: &Files, path: &Path, retain: impl Fn(&E) -> bool) {
        // If the file is of no use, the samples are a valid index too.
        if self.sample_count > 0
            && let Some(older) = self.read_sampled_chunks(files, path)
        {
            self.entries.splice(..self.sample_count, older);
        }
        self.sample_count = 0;
        let count = self.entries.partition_point(|entry| retain(entry));
        self.entries.truncate(count);
        (self.written_count, self.written_crc) = (None, 0);
    }

    fn read_sampled_chunks(&self, files: &Files, path: &Path) -> Option<Vec<E>> {
        let count = self.sample_count * WRITE_CHUNK_ENTRIES;
        let bytes = files.read(path).ok()?;
        let mut entries = Self::decode(bytes.get(..(count + 1) * E::BYTES)?)?.entries;
        let next = entries.pop()?;
        (next == self.entries[self.sample_count]).then_some(entries)
    }

    pub(crate) fn is_written(&self) -> bool {
        self.written_count == Some(self.count())
    }

    pub(crate) fn has_full_chunk(&self) -> bool {
        self.entries.len() - self.sample_count >= WRITE_CHUNK_ENTRIES + RECENT_ENTRIES_MIN
    }

    /// Like [`Self::write`], and then keeps only samples of the older chunks.
    pub(crate) fn write_and_sample(&mut self, files: &Files, path: &Path) -> Result<(), DiskError> {
        self.write(files, path)?;
        let (samples, later) = self.entries.split_at(self.sample_count);
        let chunk_count = later.len().saturating_sub(RECENT_ENTRIES_MIN) / WRITE_CHUNK_ENTRIES;
        let (older, recent) = later.split_at(chunk_count * WRITE_CHUNK_ENTRIES);
        self.sample_count += chunk_count;
        let mut entries =
            Vec::with_capacity(self.sample_count + WRITE_CHUNK_ENTRIES + RECENT_ENTRIES_MIN);
        entries.extend_from_slice(samples);
        entries.extend(older.iter().step_by(WRITE_CHUNK_ENTRIES));
        entries.extend_from_slice(recent);
        self.entries = entries;
        Ok(())
    }

    /// Writes the unwritten entries to the file, without syncing it.
    ///
    /// # Errors
    /// [`DiskError`]; the next call retries.
    pub(crate) fn write(&mut self, files: &Files, path: &Path) -> Result<(), DiskError> {
        let written_count = match self.written_count {
            Some(written_count) if written_count == self.count() => return Ok(()),
            Some(written_count) => written_count,
            None => {
                // Unlink rather than truncate, because a reader may have the old file mapped.
                remove_if_exists(files, path)?;
                0
            }
        };
        let file = files.open(path, OpenMode::Create).context("open", path)?;
        let bytes = self.encode_from(written_count);
        file.write_all_at(&[&bytes], (written_count * E::BYTES) as u64).context("write", path)?;
        self.written_count = Some(self.count());
        self.written_crc = crc32c::crc32c_append(self.written_crc, &bytes);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn encoding_matches_kafka() {
        let mut out = Vec::new();
        OffsetEntry { relative_offset: 300, position: 0x0102_0304 }.encode(&mut out);
        assert_eq!(out, [0, 0, 1, 0x2c, 1, 2, 3, 4]);
        let mut out = Vec::new();
        TimeEntry { timestamp: 1_700_000_000_000, relative_offset: 7 }.encode(&mut out);
        assert_eq!(out, [0, 0, 1, 0x8b, 0xcf, 0xe5, 0x68, 0, 0, 0, 0, 7]);
    }

    #[test]
    fn partial_or_unordered_entries_are_rejected() {
        assert!(ActiveIndex::<OffsetEntry>::decode(&[0; 12]).is_none());
        assert!(ActiveIndex::<OffsetEntry>::decode(&[0; 16]).is_none());
        assert!(ActiveIndex::<OffsetEntry>::decode(&[]).is_some());
    }

    #[test]
    fn writing_in_chunks_produces_the_complete_file() {
        let files = Files::Sim(Default::default());
        let path = Path::new("/0.timeindex");
        files.write(path, b"left over from before").unwrap();
        let mut index = ActiveIndex::empty();
        let mut whole = Vec::new();
        let entry_at = |slot| TimeEntry { timestamp: i64::from(slot) * 10, relative_offset: slot };
        let entries = Vec::from_iter((0..1_500).map(entry_at));
        for entry in entries.iter().copied() {
            index.push(entry);
            entry.encode(&mut whole);
            if index.has_full_chunk() {
                index.write_and_sample(&files, path).unwrap();
            }
        }
        index.write(&files, path).unwrap();
        assert_eq!(files.read(path).unwrap(), whole);
        assert_eq!(ActiveIndex::<TimeEntry>::decode(&whole).unwrap().entries(), entries);
        assert_eq!((index.count(), index.entries().len()), (1_500, 2 + 476));
        index.truncate(&files, path, |entry| entry.relative_offset < 700);
        index.write(&files, path).unwrap();
        assert_eq!(files.read(path).unwrap(), whole[..700 * TimeEntry::BYTES]);
    }

    proptest! {
        #[test]
        fn sealed_and_active_lookups_agree(mut keys in proptest::collection::vec(0u32..1_000, 0..50), target in 0u32..1_100) {
            keys.sort_unstable();
            keys.dedup();
            let (mut index, mut bytes) = (ActiveIndex::empty(), Vec::new());
            for (slot, key) in keys.iter().enumerate() {
                let entry = OffsetEntry { relative_offset: *key, position: slot as u32 };
                index.push(entry);
                entry.encode(&mut bytes);
            }
            let expected = keys.iter().rposition(|key| *key <= target).map(|slot| slot as u32);
            prop_assert_eq!(index.lookup(target).map(|entry| entry.position), expected);
            prop_assert_eq!(lookup::<OffsetEntry>(&bytes, target).map(|entry| entry.position), expected);
            prop_assert_eq!(last_entry::<OffsetEntry>(&bytes), index.last());
        }
    }
}
