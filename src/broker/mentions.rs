//! Requests that name a thing more than once. Where Kafka reads a request into a map, the thing is
//! dealt with and answered once.

use std::collections::HashMap;
use std::hash::Hash;

use indexmap::IndexMap;

/// What a request asks of each partition, under its topic, in the order of first mention. Of several
/// mentions the last counts, and a topic without partitions is left out.
pub fn last_by_partition<T: Hash + Eq, V>(
    topics: impl IntoIterator<Item = (T, impl IntoIterator<Item = (i32, V)>)>,
) -> IndexMap<T, IndexMap<i32, V>> {
    let mut merged: IndexMap<T, IndexMap<i32, V>> = IndexMap::new();
    for (topic, partitions) in topics {
        merged.entry(topic).or_default().extend(partitions);
    }
    merged.retain(|_, partitions| !partitions.is_empty());
    merged
}

/// Whether any of `names` comes exactly once.
pub fn has_single<T: Hash + Eq>(names: impl IntoIterator<Item = T>) -> bool {
    let mut counts: HashMap<T, usize> = HashMap::new();
    names.into_iter().for_each(|name| *counts.entry(name).or_default() += 1);
    counts.into_values().any(|count| count == 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_mention_of_a_partition_counts_in_the_place_of_the_first() {
        let merged = last_by_partition([
            ('u', vec![(1, 10), (0, 11), (1, 12)]),
            ('e', vec![]),
            ('t', vec![(0, 13)]),
            ('u', vec![(0, 14), (2, 15)]),
        ]);
        assert_eq!(format!("{merged:?}"), "{'u': {1: 12, 0: 14, 2: 15}, 't': {0: 13}}");
    }

    #[test]
    fn a_name_that_comes_once_is_found_among_those_that_come_more_often() {
        for (names, expected) in [("", false), ("a", true), ("aaa", false), ("aba", true)] {
            assert_eq!(has_single(names.chars()), expected, "{names}");
        }
    }
}
