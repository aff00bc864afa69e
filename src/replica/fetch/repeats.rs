//! A full Fetch that names a partition more than once.

use hashbrown::HashMap;

use super::planner::FetchPartition;
use super::session::partition_key;

/// As in Kafka, a repeated partition keeps its first position and its last parameters.
pub(super) fn deduplicate(
    partitions: Vec<FetchPartition>,
    by_topic_id: bool,
    hasher: &ahash::RandomState,
) -> Vec<FetchPartition> {
    if is_free_of_repeats(&partitions, by_topic_id) {
        return partitions;
    }
    let mut indexes = HashMap::with_capacity_and_hasher(partitions.len(), hasher.clone());
    let mut unique: Vec<FetchPartition> = Vec::with_capacity(partitions.len());
    for request in partitions {
        let index = *indexes
            .entry(partition_key(&request.topic, request.partition, by_topic_id))
            .or_insert(unique.len());
        match unique.get_mut(index) {
            Some(earlier) => *earlier = FetchPartition { position: earlier.position, ..request },
            None => unique.push(request),
        }
    }
    unique
}

/// A quick test that most requests pass, because they list a topic's partitions in ascending runs.
fn is_free_of_repeats(partitions: &[FetchPartition], by_topic_id: bool) -> bool {
    let continues = |a: &FetchPartition, b: &FetchPartition| {
        a.partition < b.partition && a.topic.is_same(&b.topic)
    };
    if partitions.is_sorted_by(continues) {
        return true;
    }
    let key = |it: &FetchPartition| partition_key(&it.topic, it.partition, by_topic_id);
    let runs = partitions.chunk_by(continues).map(|run| key(&run[0])..=key(&run[run.len() - 1]));
    let mut runs = Vec::from_iter(runs);
    runs.sort_unstable_by(|a, b| a.start().cmp(b.start()));
    runs.is_sorted_by(|a, b| a.end() < b.start())
}
