//! Writes the metadata of a restore from the bucket. That takes many batches, and may be repeated.

use std::cell::LazyCell;

use super::brokers::ControllerSoftState;
use super::machine::{ControllerContext, ControllerRequest, ControllerResult};
use super::placement::is_active;
use ottla_base::common::{BrokerId, IntoBTree, TopicId};
use ottla_metadata::Image;
use ottla_protocol::records::metadata::{MetadataRecord, PartitionRecord};

const BATCH_RECORDS_MAX: usize = 2_000;

/// Writes the first of `records`, and returns how many are done. A topic that exists stays, and a
/// partition that exists only gets its restore point and a new epoch.
pub struct RestoreMetadataParams<'a> {
    pub records: &'a [MetadataRecord],
}

impl ControllerRequest for RestoreMetadataParams<'_> {
    const IS_FROM_NODE: bool = true;
    type Response = usize;

    fn plan(
        &self,
        image: &Image,
        soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> ControllerResult<usize> {
        let acls = LazyCell::new(|| image.acls().iter().map(|(id, _)| id).into_btree_set());
        let (mut plan, mut after) =
            (ControllerResult::without_records(self.records.len()), image.clone());
        let mut indexes = Vec::new();
        for (index, record) in self.records.iter().enumerate() {
            let record = match record {
                MetadataRecord::AccessControlEntry(it) if acls.contains(&it.id) => None,
                _ => adapt(record, &after),
            };
            let Some(record) = record else { continue };
            indexes.push(index);
            // No image may have a topic without partitions.
            if plan.records.len() >= BATCH_RECORDS_MAX
                && !matches!(plan.records.last(), Some(MetadataRecord::Topic(_)))
            {
                break;
            }
            after.apply_record(&record);
            plan.records.push(record);
        }
        plan.keep_first_batch(cx);
        plan.response = indexes.get(plan.records.len()).copied().unwrap_or(self.records.len());
        soft.is_unsettled = true;
        plan
    }
}

/// Returns `None` for a record that `image` has no use for.
fn adapt(record: &MetadataRecord, image: &Image) -> Option<MetadataRecord> {
    let has_topic = |id| image.topics().by_id(TopicId(id)).is_some();
    let is_wanted = match record {
        MetadataRecord::Partition(it) => return adapt_partition(it, image).map(Into::into),
        MetadataRecord::Topic(it) => !has_topic(it.topic_id) && image.topic(&it.name).is_none(),
        MetadataRecord::RemoveTopic(it) => has_topic(it.topic_id),
        MetadataRecord::ProducerIds(it) => it.next_producer_id > image.next_producer_id(),
        // The new nodes may be logging in to each other with the users that they were formatted with.
        MetadataRecord::UserScramCredential(_) => image.is_enlarged_by(record),
        _ => true,
    };
    is_wanted.then(|| record.clone())
}

fn adapt_partition(record: &PartitionRecord, image: &Image) -> Option<PartitionRecord> {
    let topic = image.topics().by_id(TopicId(record.topic_id))?;
    if let Some(current) = topic.partition(record.partition_id) {
        return Some(PartitionRecord {
            leader_epoch: record.leader_epoch.max(current.leader_epoch.0 + 1),
            partition_epoch: current.partition_epoch + 1,
            restore_point: record.restore_point.clone(),
            ..current.to_record(record.topic_id, record.partition_id)
        });
    }
    // As after a quorum's recovery, the brokers that come compare their logs.
    Some(match record.replicas[..] {
        [id] if is_active(image, BrokerId(id)) => {
            PartitionRecord { leader: id, isr: vec![id], ..record.clone() }
        }
        _ => PartitionRecord {
            last_known_elr: Some(record.replicas.clone()),
            awaits_second_replica: record.replicas.len() > 1,
            ..record.clone()
        },
    })
}
