//! Records of the share coordinator in `__share_group_state`, in Kafka 4.4's format.

use std::sync::Arc;

use super::table::coordinator_records;
use crate::dsl::messages;
use ottla_base::common::{Offset, TopicId};

/// Names one group's state of one partition.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SharePartitionKey {
    pub group_id: Arc<str>,
    pub topic_id: TopicId,
    pub partition: i32,
}

/// The state of a share partition, or a change to it. -1 means unknown or unchanged. The start offset
/// never falls, and the count of a change is taken only if its start offset is up to date.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareState {
    pub state_epoch: i32,
    pub start_offset: Offset,
    /// How many records above the start offset are finished. A leader's read gives -1.
    pub delivery_complete_count: i32,
    pub batches: Vec<StateBatch>,
}

coordinator_records! {
    ShareStateRecord;
    0 Snapshot(ShareSnapshotKey, ShareSnapshotValue);
    1 Update(ShareUpdateKey, ShareUpdateValue);
}

messages! {
    struct ShareSnapshotKey "0" flexible "none" {
        group_id: text, "0";
        topic_id: uuid, "0";
        partition: int32, "0";
    }

    struct ShareSnapshotValue "0" flexible "0+" {
        snapshot_epoch: int32, "0+";
        state_epoch: int32, "0+";
        leader_epoch: int32, "0+";
        start_offset: int64, "0+";
        delivery_complete_count: int32, "0+", tag 0 = -1;
        create_timestamp: int64, "0+";
        write_timestamp: int64, "0+";
        state_batches: [StateBatch], "0+";
    }

    #[derive(Copy, Eq)]
    struct StateBatch {
        first_offset: int64, "0+";
        last_offset: int64, "0+";
        delivery_state: int8, "0+";
        delivery_count: int16, "0+";
    }

    struct ShareUpdateKey "0" flexible "none" {
        group_id: text, "0";
        topic_id: uuid, "0";
        partition: int32, "0";
    }

    struct ShareUpdateValue "0" flexible "0+" {
        snapshot_epoch: int32, "0+";
        leader_epoch: int32, "0+";
        start_offset: int64, "0+";
        delivery_complete_count: int32, "0+", tag 0 = -1;
        state_batches: [StateBatch], "0+";
    }
}
