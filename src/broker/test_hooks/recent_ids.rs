//! A set that keeps the newest ids, since each test may bring new ones whose clients never return.

use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;

/// An id stays until later calls have added this many bytes.
const GENERATION_BYTES: usize = 4 << 20;
const ENTRY_BYTES: usize = 64;

#[derive(Default)]
pub(super) struct RecentIds {
    young: BTreeSet<Arc<str>>,
    old: BTreeSet<Arc<str>>,
    young_bytes: usize,
}

impl RecentIds {
    /// The ids of one call are all kept, however many they are.
    pub fn extend(&mut self, ids: impl IntoIterator<Item = Arc<str>>) {
        if self.young_bytes >= GENERATION_BYTES {
            self.old = mem::take(&mut self.young);
            self.young_bytes = 0;
        }
        for id in ids {
            self.young_bytes += id.len() + ENTRY_BYTES;
            self.young.insert(id);
        }
    }

    pub fn contains(&self, id: &str) -> bool {
        self.young.contains(id) || self.old.contains(id)
    }

    pub fn remove(&mut self, id: &str) {
        self.young.remove(id);
        self.old.remove(id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_ids_of_long_past_calls_are_forgotten() {
        let id = |call: usize, index: usize| format!("{call}-{index:030000}");
        let mut ids = RecentIds::default();
        for call in 0..3 {
            ids.extend((0..300).map(|index| id(call, index).into()));
        }
        assert_eq!([0, 1, 2].map(|call| ids.contains(&id(call, 0))), [false, true, true]);
        ids.remove(&id(1, 0));
        assert!(!ids.contains(&id(1, 0)));
    }
}
