//! The cleaner's map from each key in the dirty range to its latest offset.
//!
//! To bound its memory, the map stores only a 128-bit hash of each key, keyed with a random secret.

use siphasher::sip128::SipHasher24;

use ottla_base::common::Offset;
use ottla_base::env::heap;

/// Two words of hash, then the offset plus one. A zero in the last word marks a free slot.
type OffsetSlot = [u64; 3];
const SLOT_BYTES: u64 = size_of::<OffsetSlot>() as u64;

/// A fixed-size hash table with linear probing.
pub(super) struct OffsetMap {
    slots: Vec<OffsetSlot>,
    key_count: usize,
    keys_max: usize,
    /// The number of slots that the memory limit would allow.
    slots_max: u64,
    hasher: SipHasher24,
    /// The map covers all keys up to and including this offset.
    latest_offset: Offset,
}

impl OffsetMap {
    /// Creates a map for `keys_max` keys within `bytes_max` of memory, of which the fraction
    /// `load_factor` may be filled. Returns `None` if not even one key fits.
    pub(super) fn new(
        bytes_max: u64,
        load_factor: f64,
        keys_max: u64,
        secret: [u64; 2],
    ) -> Option<Self> {
        let slots_max = bytes_max / SLOT_BYTES;
        // One slot must stay free so that probing terminates.
        let capacity = ((slots_max as f64 * load_factor) as u64).min(slots_max.saturating_sub(1));
        if capacity == 0 {
            return None;
        }
        let needed = (keys_max.max(1) as f64 / load_factor) as u64 + 2;
        let mut slots = needed.clamp(2, slots_max.max(2));
        // If the system is short of memory, a smaller map still cleans part of the log.
        while !can_allocate_twice(slots) {
            slots /= 2;
        }
        if slots < 2 {
            return None;
        }
        Some(Self {
            slots: vec![[0; 3]; slots as usize],
            key_count: 0,
            keys_max: capacity.min(slots - 1) as usize,
            slots_max,
            hasher: SipHasher24::new_with_keys(secret[0], secret[1]),
            latest_offset: -1,
        })
    }

    pub(super) fn is_full(&self) -> bool {
        self.key_count >= self.keys_max
    }

    /// The fraction of the memory limit that is in use.
    pub(super) fn utilization(&self) -> f64 {
        self.key_count as f64 / self.slots_max as f64
    }

    pub(super) fn latest_offset(&self) -> Offset {
        self.latest_offset
    }

    pub(super) fn set_latest_offset(&mut self, offset: Offset) {
        self.latest_offset = offset;
    }

    /// Records the latest offset of `key`. The map must not be full.
    pub(super) fn put(&mut self, key: &[u8], offset: Offset) {
        ottla_base::invariant!(!self.is_full(), "the caller must check `is_full` first");
        let (index, hash) = self.find_slot(key);
        if self.slots[index][2] == 0 {
            self.key_count += 1;
        }
        self.slots[index] = [hash.0, hash.1, offset as u64 + 1];
        self.latest_offset = offset;
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<Offset> {
        let (index, _) = self.find_slot(key);
        self.slots[index][2].checked_sub(1).map(|offset| offset as Offset)
    }

    /// Returns the index of the key's slot, or of the free slot where it belongs, and its hash.
    fn find_slot(&self, key: &[u8]) -> (usize, (u64, u64)) {
        let hash = self.hasher.hash(key);
        let mut index = (hash.h1 % self.slots.len() as u64) as usize;
        loop {
            let slot = &self.slots[index];
            if slot[2] == 0 || (slot[0], slot[1]) == (hash.h1, hash.h2) {
                return (index, (hash.h1, hash.h2));
            }
            index = if index + 1 == self.slots.len() { 0 } else { index + 1 };
        }
    }
}

/// Returns whether the system has memory for twice this many slots. The second half is headroom for
/// the rest of the process, where a failed allocation aborts.
fn can_allocate_twice(slots: u64) -> bool {
    heap::can_allocate((slots * 2 * SLOT_BYTES) as usize)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::HashMap;

    #[test]
    fn memory_is_bounded_and_no_more_is_taken_than_keys_need() {
        let slots = |bytes, keys| OffsetMap::new(bytes, 0.9, keys, [1, 2]).map(|m| m.slots.len());
        assert_eq!(slots(24_000, 1 << 40), Some(1_000));
        assert_eq!(slots(24_000, 90), Some(102));
        assert_eq!(slots(24, 90), None, "no key fits");
        let full = OffsetMap::new(24_000, 0.9, 1 << 40, [1, 2]).unwrap();
        assert_eq!(full.keys_max, 900);
        let overloaded = OffsetMap::new(24_000, 7.0, 1 << 40, [1, 2]).unwrap();
        assert_eq!(overloaded.keys_max, 999, "a load factor over 1");
        let oversized = OffsetMap::new(u64::MAX, 0.9, 1 << 55, [1, 2]).unwrap();
        assert!(oversized.keys_max < 1 << 50);
        assert!(OffsetMap::new(24_000, f64::NAN, 5, [1, 2]).is_none());
        assert!(OffsetMap::new(24_000, -1.0, 5, [1, 2]).is_none());
    }

    proptest! {
        #[test]
        fn the_map_holds_the_latest_offset_of_each_key(keys in proptest::collection::vec(0u16..80, 0..200)) {
            let mut map = OffsetMap::new(1 << 20, 0.9, 200, [3, 4]).unwrap();
            let mut model = HashMap::new();
            for (offset, key) in keys.iter().enumerate() {
                map.put(&key.to_be_bytes(), offset as Offset);
                model.insert(*key, offset as Offset);
            }
            for key in 0..100u16 {
                prop_assert_eq!(map.get(&key.to_be_bytes()), model.get(&key).copied());
            }
            prop_assert_eq!(map.key_count, model.len());
        }
    }
}
