//! Which bytes of a segment had right checksums when they were read: those need no second look.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::common::Offset;

/// Ranges remembered beside the front; each is a reader that began in the middle.
const RANGES_MAX: usize = 32;

/// Of one segment, since the start.
#[derive(Debug, Default)]
pub(super) struct VerifiedRanges {
    /// Bytes from the front whose checksums were found right: all, in the end.
    prefix_bytes: AtomicU64,
    ranges: Mutex<RangeList>,
    verify_lock: Mutex<()>,
}

#[derive(Debug, Default)]
struct RangeList {
    /// What follows the front has no smaller offset.
    prefix_end_offset: Offset,
    /// Others, in order; none touches the front or the next one.
    islands: Vec<VerifiedRange>,
}

/// Batches whose checksums are right.
#[derive(Debug, Clone)]
pub(super) struct VerifiedRange {
    pub bytes: Range<u64>,
    /// What follows them has no smaller offset.
    pub end_offset: Offset,
}

impl VerifiedRanges {
    /// Whether all checksums in these bytes were found right.
    pub(super) fn covers(&self, bytes: &Range<u64>) -> bool {
        bytes.end <= self.prefix_bytes.load(Ordering::Relaxed)
            || self.range_at(bytes.start).is_some_and(|known| bytes.end <= known.bytes.end)
    }

    /// What is known of the bytes from `position` on.
    pub(super) fn range_at(&self, position: u64) -> Option<VerifiedRange> {
        let ranges = lock(&self.ranges);
        let front = 0..self.prefix_bytes.load(Ordering::Relaxed);
        if front.contains(&position) {
            return Some(VerifiedRange { bytes: front, end_offset: ranges.prefix_end_offset });
        }
        ranges.islands.iter().find(|known| known.bytes.contains(&position)).cloned()
    }

    /// Notes that the checksums in these bytes are right. Where there is no room for one more range
    /// the smallest is forgotten, which costs a second look; never the new one, whose reader goes on.
    pub(super) fn insert(&self, mut new: VerifiedRange) {
        if new.bytes.is_empty() {
            return;
        }
        let mut ranges = lock(&self.ranges);
        let RangeList { prefix_end_offset: front_end, islands: others } = &mut *ranges;
        others.retain(|known| {
            let touches = known.bytes.start <= new.bytes.end && new.bytes.start <= known.bytes.end;
            if touches {
                new.bytes.start = new.bytes.start.min(known.bytes.start);
                if known.bytes.end > new.bytes.end {
                    (new.bytes.end, new.end_offset) = (known.bytes.end, known.end_offset);
                }
            }
            !touches
        });
        let front = self.prefix_bytes.load(Ordering::Relaxed);
        if new.bytes.start <= front {
            if new.bytes.end > front {
                *front_end = new.end_offset;
                self.prefix_bytes.store(new.bytes.end, Ordering::Relaxed);
            }
            if others.is_empty() {
                others.shrink_to_fit();
            }
            return;
        }
        if others.len() >= RANGES_MAX {
            let size = |at: &usize| others[*at].bytes.end - others[*at].bytes.start;
            if let Some(smallest) = (0..others.len()).min_by_key(size) {
                others.remove(smallest);
            }
        }
        let place = others.partition_point(|known| known.bytes.start < new.bytes.start);
        others.insert(place, new);
    }

    /// The segment was cut to `size_bytes` and ends at `end_offset`: what follows will be other batches.
    pub(super) fn truncate(&self, size_bytes: u64, end_offset: Offset) {
        let mut ranges = lock(&self.ranges);
        let RangeList { prefix_end_offset: front_end, islands: others } = &mut *ranges;
        others.retain(|known| known.bytes.start < size_bytes);
        for known in others.iter_mut().filter(|known| known.bytes.end > size_bytes) {
            (known.bytes.end, known.end_offset) = (size_bytes, end_offset);
        }
        if self.prefix_bytes.load(Ordering::Relaxed) > size_bytes {
            *front_end = end_offset;
            self.prefix_bytes.store(size_bytes, Ordering::Relaxed);
        }
    }

    /// One looks at a time, so that those who want the same bytes do not all read them.
    pub(super) fn lock_verification(&self) -> MutexGuard<'_, ()> {
        lock(&self.verify_lock)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::Random;

    const SIZE: u64 = 500;

    /// Each byte is a batch, with an offset that is ten times its place.
    fn insert(sound: &VerifiedRanges, bytes: Range<u64>) {
        let end_offset = bytes.end as Offset * 10;
        sound.insert(VerifiedRange { bytes, end_offset });
    }

    fn covered(sound: &VerifiedRanges) -> Vec<bool> {
        (0..SIZE).map(|at| sound.covers(&(at..at + 1))).collect()
    }

    #[test]
    fn exactly_the_inserted_ranges_are_covered_in_any_order() {
        for seed in 0..200 {
            let (random, sound) = (Random::seeded(seed), VerifiedRanges::default());
            let mut known = vec![false; SIZE as usize];
            for _ in 0..RANGES_MAX {
                let start = random.below(SIZE);
                let end = start + random.below(SIZE - start).min(40);
                insert(&sound, start..end);
                known[start as usize..end as usize].fill(true);
                assert_eq!(covered(&sound), known, "seed {seed}");
                for at in 0..SIZE {
                    let end = known[at as usize..].iter().position(|known| !known);
                    let end = end.map_or(SIZE, |length| at + length as u64);
                    let found = sound.range_at(at).map(|known| (known.bytes.end, known.end_offset));
                    assert_eq!(found, (end > at).then_some((end, end as Offset * 10)));
                }
            }
            insert(&sound, 0..SIZE);
            assert!(sound.covers(&(0..SIZE)));
            assert_eq!(
                lock(&sound.ranges).islands.capacity(),
                0,
                "a segment that is sound costs nothing"
            );
        }
    }

    #[test]
    fn truncated_bytes_are_no_longer_covered() {
        let sound = VerifiedRanges::default();
        for bytes in [0..100, 150..250, 300..400] {
            insert(&sound, bytes);
        }
        for (size_bytes, at) in [(200, 150), (50, 0)] {
            sound.truncate(size_bytes, 7);
            assert_eq!(
                covered(&sound).iter().rposition(|known| *known),
                Some(size_bytes as usize - 1)
            );
            let known = sound.range_at(at).unwrap();
            assert_eq!((known.bytes.end, known.end_offset), (size_bytes, 7));
        }
    }

    #[test]
    fn the_range_count_is_bounded_and_the_newest_range_is_never_evicted() {
        let sound = VerifiedRanges::default();
        for place in 1..10_000 {
            insert(&sound, place * 100..place * 100 + 50);
            assert!(lock(&sound.ranges).islands.len() <= RANGES_MAX);
        }
        for at in (0..1000).step_by(10) {
            insert(&sound, 7_000_001 + at..7_000_001 + at + 10);
        }
        assert!(sound.covers(&(7_000_001..7_001_001)));
    }
}
