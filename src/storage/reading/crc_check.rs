//! Verifying batches on their first read (decision D7).
//!
//! Startup does not read flushed data, so batches from before startup have their CRCs and offsets
//! checked before they are first served. Each segment has one [`VerifiedRanges`], shared by all
//! readers, which survives eviction from the descriptor cache.
//!
//! Batches that this process wrote or recovered are not tracked here. One offset per log,
//! `Log::verified_from`, covers them all, which keeps this bookkeeping off the append path.

use std::io;
use std::ops::Range;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::segments::batch_reader::FileWindow;
use ottla_base::common::{LeaderEpoch, Offset, lock};
use ottla_base::env::{File, is_unreadable};
use ottla_protocol::batch::{BatchHeader, HEADER_BYTES};

/// The maximum number of ranges besides the prefix. Each stems from a reader starting mid-segment.
const RANGES_MAX: usize = 32;

/// The byte ranges of one segment that have been verified since startup.
#[derive(Debug, Default)]
pub(crate) struct VerifiedRanges {
    /// The length of the verified prefix, readable without the lock.
    prefix_bytes: AtomicU64,
    ranges: Mutex<RangeList>,
    /// Serializes verification, so that concurrent readers do not all check the same bytes.
    verify_lock: Mutex<()>,
}

#[derive(Debug, Default)]
struct RangeList {
    /// Batches after the prefix must start at or above this offset.
    prefix_end_offset: Offset,
    /// The other verified ranges, in order. None touches the prefix or its neighbour.
    islands: Vec<VerifiedRange>,
}

/// A run of verified batches.
#[derive(Debug, Clone)]
struct VerifiedRange {
    bytes: Range<u64>,
    /// Batches after this range must start at or above this offset.
    end_offset: Offset,
}

/// The limits that every batch of a segment must respect.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SegmentBounds {
    /// The segment's end offset (exclusive).
    pub end_offset: Offset,
    pub size_bytes: u64,
    pub allows_gaps: bool,
    pub epoch_max: LeaderEpoch,
}

/// A batch that failed verification.
pub(crate) struct CorruptBatch {
    pub position: u64,
    pub flaw: BatchFlaw,
}

pub(crate) enum BatchFlaw {
    Content(String),
    /// A block within these bytes cannot be read.
    Unreadable(Range<u64>, io::Error),
}

impl VerifiedRanges {
    /// Returns whether all of `bytes` has been verified.
    pub(crate) fn covers(&self, bytes: &Range<u64>) -> bool {
        bytes.end <= self.prefix_bytes.load(Ordering::Relaxed)
            || self.range_at(bytes.start).is_some_and(|range| bytes.end <= range.bytes.end)
    }

    /// Verifies the batches that start within `bytes` of `file`, skipping a verified beginning, and
    /// records the result. Returns the first corrupt one, if any.
    pub(crate) fn verify(
        &self,
        file: &File,
        bytes: Range<u64>,
        bounds: &SegmentBounds,
    ) -> io::Result<Option<CorruptBatch>> {
        let _guard = lock(&self.verify_lock);
        if self.covers(&bytes) {
            return Ok(None);
        }
        let empty = VerifiedRange { bytes: bytes.start..bytes.start, end_offset: 0 };
        let start = self.range_at(bytes.start).unwrap_or(empty);
        let (mut verified, mut window) = (start, FileWindow::new(file));
        let flaw = match verify_batches(&mut window, &mut verified, bytes.end, bounds) {
            Err(error) if is_unreadable(&error) => {
                Some(BatchFlaw::Unreadable(window.failed_range(), error))
            }
            result => result?.map(BatchFlaw::Content),
        };
        let position = verified.bytes.end;
        self.insert(verified);
        Ok(flaw.filter(|_| position < bytes.end).map(|flaw| CorruptBatch { position, flaw }))
    }

    /// Returns the verified range that contains `position`.
    fn range_at(&self, position: u64) -> Option<VerifiedRange> {
        let ranges = lock(&self.ranges);
        let prefix = 0..self.prefix_bytes.load(Ordering::Relaxed);
        if prefix.contains(&position) {
            return Some(VerifiedRange { bytes: prefix, end_offset: ranges.prefix_end_offset });
        }
        ranges.islands.iter().find(|range| range.bytes.contains(&position)).cloned()
    }

    /// Adds a range, merging it with those it touches. At the limit, the smallest old range is
    /// dropped and must be verified again; the new one stays, because its reader will extend it.
    fn insert(&self, mut new: VerifiedRange) {
        if new.bytes.is_empty() {
            return;
        }
        let mut ranges = lock(&self.ranges);
        let RangeList { prefix_end_offset, islands } = &mut *ranges;
        islands.retain(|range| {
            let touches = range.bytes.start <= new.bytes.end && new.bytes.start <= range.bytes.end;
            if touches {
                new.bytes.start = new.bytes.start.min(range.bytes.start);
                if range.bytes.end > new.bytes.end {
                    new.bytes.end = range.bytes.end;
                    new.end_offset = range.end_offset;
                }
            }
            !touches
        });
        let prefix = self.prefix_bytes.load(Ordering::Relaxed);
        if new.bytes.start <= prefix {
            if new.bytes.end > prefix {
                *prefix_end_offset = new.end_offset;
                self.prefix_bytes.store(new.bytes.end, Ordering::Relaxed);
            }
            if islands.is_empty() {
                islands.shrink_to_fit();
            }
            return;
        }
        if islands.len() >= RANGES_MAX {
            let size = |index: &usize| islands[*index].bytes.end - islands[*index].bytes.start;
            if let Some(smallest) = (0..islands.len()).min_by_key(size) {
                islands.remove(smallest);
            }
        }
        let slot = islands.partition_point(|range| range.bytes.start < new.bytes.start);
        islands.insert(slot, new);
    }

    /// Forgets everything past `size_bytes`, after the segment was truncated to `end_offset`.
    pub(crate) fn truncate(&self, size_bytes: u64, end_offset: Offset) {
        let mut ranges = lock(&self.ranges);
        let RangeList { prefix_end_offset, islands } = &mut *ranges;
        islands.retain(|range| range.bytes.start < size_bytes);
        for range in islands.iter_mut().filter(|range| range.bytes.end > size_bytes) {
            range.bytes.end = size_bytes;
            range.end_offset = end_offset;
        }
        if self.prefix_bytes.load(Ordering::Relaxed) > size_bytes {
            *prefix_end_offset = end_offset;
            self.prefix_bytes.store(size_bytes, Ordering::Relaxed);
        }
    }
}

/// Extends `verified` over the batches that begin before byte `until`, and returns why the next is
/// corrupt, if it is. The CRC does not cover the base offset, so the following header is read too.
fn verify_batches(
    window: &mut FileWindow<'_>,
    verified: &mut VerifiedRange,
    until: u64,
    bounds: &SegmentBounds,
) -> io::Result<Option<String>> {
    // This holds the range without its last batch while that batch's offset is unconfirmed.
    let mut confirmed: Option<VerifiedRange> = None;
    while verified.bytes.end + HEADER_BYTES as u64 <= bounds.size_bytes {
        let position = verified.bytes.end;
        let header =
            match BatchHeader::parse(window.get(position, HEADER_BYTES, bounds.size_bytes)?) {
                Ok(header) => header,
                Err(error) => return Ok(Some(error.to_string())),
            };
        let (base, next) = (header.base_offset, header.next_offset());
        if base < verified.end_offset {
            // One of the two offsets is wrong. Blame the previous batch if it is unconfirmed.
            let reason = format!("offset {base} follows {}", verified.end_offset - 1);
            if let Some(confirmed) = confirmed {
                *verified = confirmed;
            }
            return Ok(Some(reason));
        }
        if base > verified.end_offset && !bounds.allows_gaps && !verified.bytes.is_empty() {
            let reason = format!("offset {base} follows {}", verified.end_offset - 1);
            return Ok(Some(reason));
        }
        if header.last_offset_delta < 0 || next > bounds.end_offset {
            return Ok(Some(format!("offsets {base} to {} are out of range", next - 1)));
        }
        let end = position + header.size_bytes() as u64;
        if position >= until || end > bounds.size_bytes {
            break;
        }
        if window.batch_crc(position..end)? != header.crc {
            return Ok(Some("the CRC is wrong".to_owned()));
        }
        if header.leader_epoch > bounds.epoch_max && !bounds.allows_gaps {
            return Ok(Some("its leader epoch has not begun".to_owned()));
        }
        confirmed =
            (base != verified.end_offset || verified.bytes.is_empty()).then(|| verified.clone());
        verified.bytes.end = end;
        verified.end_offset = next;
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::env::Random;

    const SIZE: u64 = 500;

    /// Treats each byte as a batch whose offset is ten times its position.
    fn insert(verified: &VerifiedRanges, bytes: Range<u64>) {
        let end_offset = bytes.end as Offset * 10;
        verified.insert(VerifiedRange { bytes, end_offset });
    }

    fn covered(verified: &VerifiedRanges) -> Vec<bool> {
        (0..SIZE).map(|position| verified.covers(&(position..position + 1))).collect()
    }

    #[test]
    fn exactly_the_inserted_ranges_are_covered_in_any_order() {
        for seed in ottla_base::env::seeds::sample(200) {
            let random = Random::seeded(seed);
            let verified = VerifiedRanges::default();
            let mut expected = vec![false; SIZE as usize];
            for _ in 0..RANGES_MAX {
                let start = random.below(SIZE);
                let end = start + random.below(SIZE - start).min(40);
                insert(&verified, start..end);
                expected[start as usize..end as usize].fill(true);
                assert_eq!(covered(&verified), expected, "seed {seed}");
                for position in 0..SIZE {
                    let end = expected[position as usize..].iter().position(|expected| !expected);
                    let end = end.map_or(SIZE, |length| position + length as u64);
                    let actual = verified
                        .range_at(position)
                        .map(|expected| (expected.bytes.end, expected.end_offset));
                    assert_eq!(actual, (end > position).then_some((end, end as Offset * 10)));
                }
            }
            insert(&verified, 0..SIZE);
            assert!(verified.covers(&(0..SIZE)));
            assert_eq!(
                lock(&verified.ranges).islands.capacity(),
                0,
                "a fully verified segment allocates nothing"
            );
        }
    }

    #[test]
    fn truncated_bytes_are_no_longer_covered() {
        let verified = VerifiedRanges::default();
        for bytes in [0..100, 150..250, 300..400] {
            insert(&verified, bytes);
        }
        for (size_bytes, position) in [(200, 150), (50, 0)] {
            verified.truncate(size_bytes, 7);
            assert_eq!(
                covered(&verified).iter().rposition(|entry| *entry),
                Some(size_bytes as usize - 1)
            );
            let entry = verified.range_at(position).unwrap();
            assert_eq!((entry.bytes.end, entry.end_offset), (size_bytes, 7));
        }
    }

    #[test]
    fn the_range_count_is_bounded_and_the_newest_range_is_never_evicted() {
        let verified = VerifiedRanges::default();
        for slot in 1..10_000 {
            insert(&verified, slot * 100..slot * 100 + 50);
            assert!(lock(&verified.ranges).islands.len() <= RANGES_MAX);
        }
        for position in (0..1000).step_by(10) {
            insert(&verified, 7_000_001 + position..7_000_001 + position + 10);
        }
        assert!(verified.covers(&(7_000_001..7_001_001)));
    }
}
