//! Matches the partitions' holds with the coordinators' transactions.
//!
//! A coordinator knows of a partition before the first record there, and until after the marker. So a
//! hold hangs if it is there both before and after every coordinator has said that it knows nothing of it.

use std::cmp::Reverse;
use std::collections::HashMap;

use super::queries::{Hold, HoldsQuery, ShardsQuery, Transaction};
use crate::visit::Visit;
use ottla_base::common::{BrokerId, CompactSort};
use ottla_metadata::TXN_TOPIC;

pub struct Overview {
    /// The oldest comes first.
    pub transactions: Vec<Transaction>,
    /// The holds that no coordinator has claimed.
    pub orphans: Vec<Hold>,
    /// Whether every coordinator has answered, so that the orphans are sure to hang.
    pub is_complete: bool,
    pub silent_nodes: Vec<BrokerId>,
}

pub fn list_holds(visit: &Visit) -> Vec<Hold> {
    visit.ask_all(&HoldsQuery).by_node.into_iter().flat_map(|it| it.1).collect()
}

impl Overview {
    /// `holds` are what [`list_holds`] has returned before.
    pub fn new(visit: &Visit, holds: &[Hold]) -> Self {
        let (answers, image) = (visit.ask_all(&ShardsQuery), visit.image());
        let topic = image.topic(TXN_TOPIC);
        let mut is_complete = answers.silent_nodes.is_empty();
        let (mut transactions, mut shard_count) = (Vec::new(), 0);
        for (node, shards) in answers.by_node {
            for shard in shards {
                // A leader that was replaced may not know that yet.
                is_complete &= topic.and_then(|it| it.partition(shard.index)?.leader) == Some(node);
                shard_count += 1;
                transactions.extend(shard.transactions);
            }
        }
        is_complete &= shard_count == topic.map_or(0, |it| it.partition_count());
        transactions.compact_sort_by_key(|it| (Reverse(it.age_ms), it.producer_id));
        let orphans = match_holds(&mut transactions, holds, || list_holds(visit));
        Self { transactions, orphans, is_complete, silent_nodes: answers.silent_nodes }
    }
}

/// Enters the holds in their transactions, and returns the others if they are still there.
fn match_holds(
    transactions: &mut [Transaction],
    holds: &[Hold],
    list_again: impl FnOnce() -> Vec<Hold>,
) -> Vec<Hold> {
    let mut unclaimed: HashMap<_, _> = holds.iter().map(|it| (it.key(), it.first_offset)).collect();
    for txn in transactions {
        for partition in &mut txn.partitions {
            partition.first_offset =
                unclaimed.remove(&(txn.producer_id, &*partition.topic, partition.index));
        }
    }
    let mut orphans = if unclaimed.is_empty() { Vec::new() } else { list_again() };
    orphans.retain(|it| unclaimed.get(&it.key()) == Some(&it.first_offset));
    orphans.compact_sort_by_key(|it| Reverse(it.idle_ms));
    orphans
}

#[cfg(test)]
mod tests {
    use super::super::queries::TxnPartition;
    use super::*;

    #[test]
    fn only_an_unclaimed_hold_that_stays_at_its_offset_hangs() {
        let hold = |partition, first_offset| Hold { partition, first_offset, ..Hold::default() };
        let partitions = vec![TxnPartition { topic: String::new(), index: 0, first_offset: None }];
        let mut transactions = [Transaction { partitions, ..Transaction::default() }];
        let before = [hold(0, 5), hold(1, 5), hold(2, 5), hold(3, 5)];
        let after = || vec![hold(0, 5), hold(1, 5), hold(2, 9), hold(4, 5)];
        let orphans = match_holds(&mut transactions, &before, after);
        assert_eq!(Vec::from_iter(orphans.iter().map(|it| it.partition)), [1]);
        assert_eq!(transactions[0].partitions[0].first_offset, Some(5));
    }
}
