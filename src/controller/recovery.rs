//! The first records after a quorum has been recovered on one survivor. They withdraw what lost
//! changes may have made untrue.

use super::log_reports::EPOCH_MARGIN;
use ottla_base::common::{BrokerId, CompactSort, LeaderEpoch};
use ottla_metadata::{Image, PartitionRegistration};
use ottla_protocol::records::metadata::{MetadataRecord, ProducerIdsRecord};

/// More than any cluster hands out. The ids still stay below 2⁵³, which JavaScript can hold.
const PRODUCER_IDS_PER_MS: i64 = 1_000;

/// Skips the ids that changes after `image` may have handed out.
pub fn skip_producer_ids(image: &Image, survivor: BrokerId, now_ms: i64) -> MetadataRecord {
    // The same metadata may be recovered twice, and only the time tells those histories apart.
    let used_ids = image.next_producer_id().max(now_ms.saturating_mul(PRODUCER_IDS_PER_MS));
    let producer_ids = ProducerIdsRecord {
        broker_id: survivor.0,
        broker_epoch: -1,
        next_producer_id: used_ids.saturating_add(Image::RECOVERY_PRODUCER_ID_GAP),
        skipped: image.skipped_producer_ids(),
    };
    producer_ids.into()
}

/// Skips the producer ids and the leader epochs that may have been used, and has each replicated
/// partition wait for its most complete log. Its ISR may be outdated, or newer than the copies on the
/// brokers' disks, and a leader from it would have the others cut committed records.
pub fn recovery_records(image: &Image, survivor: BrokerId, now_ms: i64) -> Vec<MetadataRecord> {
    let mut records = vec![skip_producer_ids(image, survivor, now_ms)];
    for (topic, index, partition) in image.topics().partitions() {
        // A sole replica's too, or a mirror would take its new records for those that it has copied.
        let mut recovered = PartitionRegistration {
            leader_epoch: LeaderEpoch(partition.leader_epoch.0 + EPOCH_MARGIN),
            partition_epoch: partition.partition_epoch + 1,
            ..partition.clone()
        };
        if partition.replicas.len() > 1 {
            recovered.last_known_elr = partition.replicas.clone();
            recovered.last_known_elr.compact_sort_by_key(|id| {
                (Some(*id) != partition.leader, !partition.isr.contains(id))
            });
            recovered.leader = None;
            recovered.isr.clear();
            recovered.elr.clear();
        }
        records.push(recovered.to_record(topic.id.0, index).into());
    }
    records
}
