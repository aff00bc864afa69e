//! Names what fills the memory when the ceiling refuses something.

use std::cmp::Reverse;
use std::sync::Arc;

use crate::Broker;
use crate::partition_memory::PARTITION_BYTES;
use ottla_base::common::CompactSort;

/// One kind of state. Its size is a rough estimate, which only orders the kinds.
struct StateKind {
    name: &'static str,
    count: usize,
    item_bytes: usize,
}

impl Broker {
    /// Runs until the future is dropped. A refusal cannot count by itself, because it may hold any lock.
    pub async fn explain_memory_refusals(self: Arc<Self>) {
        loop {
            self.headroom.next_warning().await;
            let census = self.census();
            if !census.is_empty() {
                tracing::warn!("the memory holds, roughly from most to least: {census}");
            }
        }
    }

    fn census(&self) -> String {
        let (mut replicas, mut producers, mut segments) = (0, 0, 0);
        for partition in self.replicas.topics.responsive_partitions() {
            replicas += 1;
            // A log that is offline holds nothing.
            let _ = partition.with_log(|log| {
                producers += log.producers().entry_count();
                segments += log.segments().len();
            });
        }
        let groups = self.groups.count_groups();
        let kind = |name, count, item_bytes| StateKind { name, count, item_bytes };
        let mut kinds = [
            kind("replicas", replicas, PARTITION_BYTES as usize),
            kind("segments", segments, 500),
            kind("producers in partitions (kept for producer.id.expiration.ms)", producers, 300),
            kind(
                "transactional ids (kept for transactional.id.expiration.ms)",
                self.txns.count_ids(),
                50,
            ),
            kind("groups", groups.total(), 2_000),
            kind("committed offsets (kept for offsets.retention.minutes)", groups.offsets, 200),
            kind("KiB of group members' metadata", groups.member_bytes >> 10, 1 << 10),
            kind("KiB of schemas", self.registry.size_bytes() >> 10, 1 << 10),
        ];
        kinds.compact_sort_by_key(|it| Reverse(it.count * it.item_bytes));
        let present = kinds.iter().filter(|it| it.count > 0);
        Vec::from_iter(present.map(|it| format!("{} {}", it.count, it.name))).join(", ")
    }
}
