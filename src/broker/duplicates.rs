//! Duplicate items in requests. Where Kafka reads a request into a map, a duplicate is processed
//! once and appears once in the response.

use std::collections::HashMap;
use std::hash::Hash;

use indexmap::IndexMap;
use indexmap::map::Entry;

/// Joins the entries of a message that are for the same topic, at the position of the first.
pub fn merge_topics<T, K: Hash + Eq, P>(
    topics: Vec<T>,
    key: impl Fn(&T) -> K,
    partitions: impl Fn(&mut T) -> &mut Vec<P>,
) -> Vec<T> {
    if topics.len() < 2 {
        return topics;
    }
    let mut merged: IndexMap<K, T> = IndexMap::new();
    for mut topic in topics {
        match merged.entry(key(&topic)) {
            Entry::Occupied(first) => partitions(first.into_mut()).append(partitions(&mut topic)),
            Entry::Vacant(entry) => _ = entry.insert(topic),
        }
    }
    merged.into_values().collect()
}

/// Like [`merge_topics`], but lists each partition once, and drops topics without partitions.
/// A duplicate keeps its first position and its last value.
pub fn merge_partitions<T, K: Hash + Eq, P>(
    topics: Vec<T>,
    key: impl Fn(&T) -> K,
    partitions: impl Fn(&mut T) -> &mut Vec<P>,
    index: impl Fn(&P) -> i32,
) -> Vec<T> {
    let mut merged = merge_topics(topics, key, &partitions);
    merged.retain_mut(|topic| {
        let partitions = partitions(topic);
        let by_index: IndexMap<i32, P> = partitions.drain(..).map(|it| (index(&it), it)).collect();
        partitions.extend(by_index.into_values());
        !partitions.is_empty()
    });
    merged
}

/// Whether any of `names` occurs exactly once.
pub fn any_occurs_once<T: Hash + Eq>(names: impl IntoIterator<Item = T>) -> bool {
    let mut counts: HashMap<T, usize> = HashMap::new();
    names.into_iter().for_each(|name| *counts.entry(name).or_default() += 1);
    counts.into_values().any(|count| count == 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duplicate_partition_keeps_its_first_position_and_last_value() {
        let topics = vec![
            ('u', vec![(1, 10), (0, 11), (1, 12)]),
            ('e', vec![]),
            ('t', vec![(0, 13)]),
            ('u', vec![(0, 14), (2, 15)]),
        ];
        let merged = merge_partitions(topics, |it| it.0, |it| &mut it.1, |it| it.0);
        assert_eq!(merged, [('u', vec![(1, 12), (0, 14), (2, 15)]), ('t', vec![(0, 13)])]);
    }

    #[test]
    fn the_entries_of_a_topic_are_joined_with_or_without_their_duplicates() {
        let topics = vec![('u', vec![1, 0]), ('e', vec![]), ('u', vec![1, 2])];
        let merged = merge_topics(topics.clone(), |it| it.0, |it| &mut it.1);
        assert_eq!(merged, [('u', vec![1, 0, 1, 2]), ('e', vec![])]);
        let merged = merge_partitions(topics, |it| it.0, |it| &mut it.1, |index| *index);
        assert_eq!(merged, [('u', vec![1, 0, 2])]);
    }

    #[test]
    fn a_unique_name_is_found_among_duplicates() {
        for (names, expected) in [("", false), ("a", true), ("aaa", false), ("aba", true)] {
            assert_eq!(any_occurs_once(names.chars()), expected, "{names}");
        }
    }
}
