//! What the bucket gets of the metadata. Nodes and leaders are left out, so that a restart changes nothing.

use uuid::Uuid;

use ottla_config::may_be_secret;
use ottla_metadata::{ConfigResourceType, Image};
use ottla_protocol::records::metadata::{MetadataRecord, PartitionRecord, RemoteStateRecord};

/// A restore skips far more epochs than this.
const EPOCH_STEP: i32 = 100;

pub fn snapshot_records(image: &Image) -> impl Iterator<Item = MetadataRecord> {
    image.to_records().filter_map(|record| match record {
        MetadataRecord::RegisterBroker(_) | MetadataRecord::RegisterController(_) => None,
        // A deleted topic may come back later, and a restore of this snapshot must not cost its logs.
        MetadataRecord::NoOp(_) => None,
        MetadataRecord::Config(it)
            if it.resource_type == ConfigResourceType::Broker as i8 && may_be_secret(&it.name) =>
        {
            None
        }
        MetadataRecord::Partition(it) => Some(without_leader(it).into()),
        MetadataRecord::RemoteState(RemoteStateRecord { deleted_topics, .. }) => {
            Some(RemoteStateRecord { deleted_topics, ..Default::default() }.into())
        }
        record => Some(record),
    })
}

/// A reassignment counts as finished.
fn without_leader(record: PartitionRecord) -> PartitionRecord {
    let PartitionRecord { topic_id, partition_id, mut replicas, mut mirror, leader_epoch, .. } =
        record;
    replicas.retain(|id| !record.removing_replicas.contains(id));
    // This is an offset in the metadata log, which a restored cluster begins anew.
    mirror.iter_mut().for_each(|it| it.creation_offset = 0);
    PartitionRecord {
        topic_id,
        partition_id,
        directories: vec![Uuid::nil(); replicas.len()],
        replicas,
        leader: -1,
        leader_epoch: leader_epoch - leader_epoch % EPOCH_STEP,
        partition_epoch: 0,
        mirror,
        wanted_replicas: record.wanted_replicas,
        ..Default::default()
    }
}
