//! Sorting, and collecting into B-trees, with little code for each caller.
//!
//! The standard library compiles about 5 KB of sorting for each closure, and for each type of
//! iterator that is collected into a `BTreeMap`. These methods give the same results somewhat more
//! slowly, so they are for code that does not run for each record.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

/// The stable sorts of a slice, which here share one copy of the algorithm.
pub trait CompactSort<T> {
    fn compact_sort_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    /// Computes each key once, as `sort_by_cached_key` does.
    fn compact_sort_by_key<K: Ord>(&mut self, key: impl FnMut(&T) -> K);
}

impl<T> CompactSort<T> for [T] {
    fn compact_sort_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        if self.len() < 2 {
            return;
        }
        let sources = sorted_indexes(self.len(), &mut |a, b| compare(&self[a], &self[b]));
        permute(self, sources);
    }

    fn compact_sort_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        sort_by_erased_key(self, &mut key);
    }
}

fn sort_by_erased_key<T, K: Ord>(items: &mut [T], key: &mut dyn FnMut(&T) -> K) {
    if items.len() < 2 {
        return;
    }
    let mut keys = Vec::with_capacity(items.len());
    for item in &*items {
        keys.push(key(item));
    }
    let sources = sorted_indexes(keys.len(), &mut |a, b| keys[a].cmp(&keys[b]));
    permute(items, sources);
}

fn sorted_indexes(count: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    let mut indexes = Vec::from_iter(0..count);
    indexes.sort_by(|a, b| compare(*a, *b));
    indexes
}

/// Moves the item at `sources[index]` to `index`, by following each cycle of the permutation.
fn permute<T>(items: &mut [T], mut sources: Vec<usize>) {
    for start in 0..sources.len() {
        let mut index = start;
        loop {
            // An index that is its own source is done.
            let source = std::mem::replace(&mut sources[index], index);
            if source == start {
                break;
            }
            items.swap(index, source);
            index = source;
        }
    }
}

/// Collects by inserting, which needs no sort. Ascending keys leave the nodes half empty, so
/// `collect` is better for a large tree that is kept.
pub trait IntoBTree: IntoIterator + Sized {
    /// A repeated key gets its last value.
    fn into_btree_map<K: Ord, V>(self) -> BTreeMap<K, V>
    where
        Self: IntoIterator<Item = (K, V)>,
    {
        let mut map = BTreeMap::new();
        for (key, value) in self {
            map.insert(key, value);
        }
        map
    }

    /// Stops at the first error.
    fn try_into_btree_map<K: Ord, V, E>(self) -> Result<BTreeMap<K, V>, E>
    where
        Self: IntoIterator<Item = Result<(K, V), E>>,
    {
        let mut map = BTreeMap::new();
        for entry in self {
            let (key, value) = entry?;
            map.insert(key, value);
        }
        Ok(map)
    }

    fn into_btree_set(self) -> BTreeSet<Self::Item>
    where
        Self::Item: Ord,
    {
        let mut set = BTreeSet::new();
        for item in self {
            set.insert(item);
        }
        set
    }
}

impl<I: IntoIterator> IntoBTree for I {}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::proptest;

    use super::*;

    proptest! {
        #[test]
        fn the_sorts_are_stable(pairs in vec((0..9_u8, 0..99_u8), 0..60)) {
            let mut expected = pairs.clone();
            expected.sort_by_key(|pair| pair.0);
            let mut by_key = pairs.clone();
            by_key.compact_sort_by_key(|pair| pair.0);
            assert_eq!(by_key, expected);
            let mut by_comparison = pairs;
            by_comparison.compact_sort_by(|a, b| a.0.cmp(&b.0));
            assert_eq!(by_comparison, expected);
        }

        #[test]
        fn the_trees_equal_collected_ones(pairs in vec((0..9_u8, 0..9_u8), 0..60)) {
            assert_eq!(pairs.clone().into_btree_map(), BTreeMap::from_iter(pairs.clone()));
            let checked = pairs.iter().map(|&(key, value)| if key == 0 { Err(value) } else { Ok((key, value)) });
            assert_eq!(checked.clone().try_into_btree_map(), checked.collect());
            assert_eq!(pairs.clone().into_btree_set(), BTreeSet::from_iter(pairs));
        }
    }
}
