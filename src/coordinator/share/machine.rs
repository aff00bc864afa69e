//! The replicated state of one partition of `__share_group_state`, and the records that change it.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;

use arc_swap::ArcSwap;

use super::batches::combine_batches;
use super::sweep::{ShareTimer, SweepSchedule};
use crate::expect_encoded;
use ottla_base::common::{NO_OFFSET, Offset, TopicId};
use ottla_base::env::Instant;
use ottla_base::machine::{
    Context, Decision, JournalRecord, Machine, Position, Record, ReplayEntry,
};
use ottla_config::ShareCoordinatorKeys;
use ottla_metadata::Image;
use ottla_protocol::records::share_state::{
    SharePartitionKey, ShareSnapshotKey, ShareSnapshotValue, ShareState, ShareStateRecord,
    ShareUpdateKey, ShareUpdateValue,
};

#[derive(Debug, Clone, Default)]
pub struct ShareMachine {
    pub partitions: BTreeMap<SharePartitionKey, StoredPartition>,
}

#[derive(Debug, Clone)]
pub struct StoredPartition {
    /// The latest snapshot, with the updates since.
    pub value: ShareSnapshotValue,
    pub snapshot_position: Position,
    pub update_count: i32,
    /// Unlike the epoch in `value`, this outlasts a reset of the offsets.
    pub leader_epoch_max: i32,
}

pub struct ShareInputs {
    pub config: ShareCoordinatorKeys,
    pub image: ArcSwap<Image>,
    /// For the metrics. An effect would wake the shard's task for every write.
    pub write_count: AtomicU64,
}

pub type ShareContext<'a> = Context<'a, ShareInputs>;

#[derive(Debug, Clone, PartialEq)]
pub enum ShareRecord {
    /// `None` deletes the share partition.
    Snapshot(SharePartitionKey, Option<ShareSnapshotValue>),
    Update(SharePartitionKey, ShareUpdateValue),
}

impl StoredPartition {
    pub fn summary(&self) -> ShareState {
        let ShareSnapshotValue { state_epoch, start_offset, delivery_complete_count, .. } =
            self.value;
        ShareState { state_epoch, start_offset, delivery_complete_count, batches: Vec::new() }
    }

    pub fn state(&self) -> ShareState {
        ShareState { batches: self.value.state_batches.clone(), ..self.summary() }
    }

    pub fn next_snapshot(&self, write_timestamp: i64) -> ShareSnapshotValue {
        let snapshot_epoch = self.value.snapshot_epoch.wrapping_add(1);
        ShareSnapshotValue { snapshot_epoch, write_timestamp, ..self.value.clone() }
    }
}

pub fn apply_update(value: &mut ShareSnapshotValue, update: &ShareUpdateValue) {
    if update.start_offset != NO_OFFSET {
        value.start_offset = update.start_offset;
    }
    if update.leader_epoch != -1 {
        value.leader_epoch = update.leader_epoch;
    }
    value.delivery_complete_count = update.delivery_complete_count;
    value.state_batches.extend(&update.state_batches);
    combine_batches(&mut value.state_batches, value.start_offset);
}

/// An upper bound on the size of a journal's batch with one record of that many state batches.
pub fn record_bytes_max(key: &SharePartitionKey, batch_count: usize) -> usize {
    const OVERHEAD_BYTES: usize = 180;
    const STATE_BATCH_BYTES: usize = 20;
    OVERHEAD_BYTES + key.group_id.len() + STATE_BATCH_BYTES * batch_count
}

impl Machine for ShareMachine {
    type Inputs = ShareInputs;
    type Record = ShareRecord;
    /// The offset below which the journal is to be pruned.
    type Effect = Offset;
    type SoftState = SweepSchedule;
    type Timer = ShareTimer;

    fn on_elected(&self, cx: &ShareContext<'_>) -> (SweepSchedule, Decision<Self>) {
        (SweepSchedule::new(cx.now), Decision::default())
    }

    fn replay(&mut self, entry: ReplayEntry<&ShareRecord>, position: Position) {
        match entry.record {
            Some(ShareRecord::Snapshot(key, Some(value))) => {
                let earlier_epoch = self.partitions.get(key).map_or(-1, |it| it.leader_epoch_max);
                let stored = StoredPartition {
                    value: value.clone(),
                    snapshot_position: position,
                    update_count: 0,
                    leader_epoch_max: earlier_epoch.max(value.leader_epoch),
                };
                self.partitions.insert(key.clone(), stored);
            }
            Some(ShareRecord::Snapshot(key, None)) => drop(self.partitions.remove(key)),
            Some(ShareRecord::Update(key, update)) => {
                // If its snapshot was pruned, a later snapshot or a tombstone follows.
                let Some(stored) = self.partitions.get_mut(key) else { return };
                apply_update(&mut stored.value, update);
                stored.update_count += 1;
                stored.leader_epoch_max = stored.leader_epoch_max.max(update.leader_epoch);
            }
            None => {}
        }
    }

    fn expired_timers(&self, soft: &mut SweepSchedule, cx: &ShareContext<'_>) -> Vec<ShareTimer> {
        Vec::from_iter(soft.deadlines().filter(|(due, _)| *due <= cx.now).map(|(_, timer)| timer))
    }

    fn on_timer(
        &self,
        soft: &mut SweepSchedule,
        timer: ShareTimer,
        cx: &ShareContext<'_>,
    ) -> Decision<Self> {
        match timer {
            ShareTimer::Sweep => self.sweep(soft, cx),
            ShareTimer::Prune => self.prune(soft, cx),
        }
    }

    fn next_deadline(&self, soft: &SweepSchedule) -> Option<Instant> {
        soft.deadlines().map(|(due, _)| due).min()
    }
}

impl Record for ShareRecord {
    fn encode(&self) -> JournalRecord {
        let (Self::Snapshot(key, _) | Self::Update(key, _)) = self;
        let SharePartitionKey { group_id, topic_id: TopicId(topic_id), partition } = key.clone();
        let record = match self {
            Self::Snapshot(_, value) => {
                let key = ShareSnapshotKey { group_id, topic_id, partition };
                ShareStateRecord::Snapshot(key, value.clone())
            }
            Self::Update(_, value) => {
                let key = ShareUpdateKey { group_id, topic_id, partition };
                ShareStateRecord::Update(key, Some(value.clone()))
            }
        };
        expect_encoded(record.encode())
    }

    fn decode(record: &JournalRecord) -> Result<Option<Self>, String> {
        let Some(key) = &record.key else { return Err("the record has no key".to_owned()) };
        let decoded = ShareStateRecord::decode(key, record.value.as_deref());
        let to_key = |group_id, id, partition| SharePartitionKey {
            group_id,
            topic_id: TopicId(id),
            partition,
        };
        Ok(match decoded.map_err(|error| error.to_string())? {
            Some(ShareStateRecord::Snapshot(key, value)) => {
                Some(Self::Snapshot(to_key(key.group_id, key.topic_id, key.partition), value))
            }
            Some(ShareStateRecord::Update(key, Some(value))) => {
                Some(Self::Update(to_key(key.group_id, key.topic_id, key.partition), value))
            }
            Some(ShareStateRecord::Update(_, None)) | None => None,
        })
    }
}
