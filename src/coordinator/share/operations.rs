//! Decides the operations on one share partition. The checks come in Kafka's order.

use std::cmp::Ordering;
use std::sync::atomic::Ordering::Relaxed;

use super::batches::combine_batches;
use super::machine::{
    ShareContext, ShareMachine, ShareRecord, StoredPartition, apply_update, record_bytes_max,
};
use super::sweep::SweepSchedule;
use super::types::ShareStateError::{self, InvalidRequest};
use super::types::StateOperation::{Delete, Initialize, Read, ReadSummary, Write};
use super::types::{ShareStateParams, ShareStateResult, StoredShareState};
use ottla_base::common::NO_OFFSET;
use ottla_base::machine::{Decision, RequestHandler, Ticket};
use ottla_protocol::records::share_state::{
    SharePartitionKey, ShareSnapshotValue, ShareState, ShareUpdateValue,
};

impl RequestHandler<&ShareStateParams> for ShareMachine {
    type Response = ShareStateResult;

    fn decide(
        &self,
        params: &ShareStateParams,
        _: &mut SweepSchedule,
        ticket: Ticket<ShareStateResult>,
        cx: &ShareContext<'_>,
    ) -> Decision<Self> {
        let stored = self.partitions.get(&params.key);
        if let Err(error) = validate(params, stored).and_then(|()| check_room(params, stored, cx)) {
            return Decision::new(Vec::new(), ticket, Err(error));
        }
        let result = match (&params.operation, stored) {
            (&Read { leader_epoch }, Some(stored)) => {
                let state = ShareState { delivery_complete_count: -1, ..stored.state() };
                StoredShareState { leader_epoch, state }
            }
            (ReadSummary, Some(stored)) => StoredShareState {
                leader_epoch: stored.value.leader_epoch,
                state: stored.summary(),
            },
            _ => StoredShareState::default(),
        };
        Decision::new(Vec::from_iter(to_record(params, stored, cx)), ticket, Ok(result))
    }
}

fn validate(
    params: &ShareStateParams,
    stored: Option<&StoredPartition>,
) -> Result<(), ShareStateError> {
    let (leader_epoch, state_epoch) = match &params.operation {
        Initialize { state_epoch, .. } => (None, Some(*state_epoch)),
        Read { leader_epoch } => (Some(*leader_epoch), None),
        Write { leader_epoch, change } => (Some(*leader_epoch), Some(change.state_epoch)),
        Delete | ReadSummary => (None, None),
    };
    let is_below = |sent: Option<i32>, epoch| sent.is_some_and(|sent| sent < epoch);
    let message = match (&params.operation, stored) {
        _ if i16::try_from(params.key.group_id.len()).is_err() => "The group id is too long.",
        _ if params.key.partition < 0 => "The partition id cannot be a negative number.",
        _ if is_below(leader_epoch, 0) => "The leader epoch cannot be a negative number.",
        _ if is_below(state_epoch, 0) => "The state epoch cannot be a negative number.",
        (Read { .. }, None) => "Read operation on uninitialized share partition not allowed.",
        (Write { .. }, None) => "Write operation on uninitialized share partition not allowed.",
        (Initialize { keeps_state: true, .. }, _) => return Ok(()),
        (_, Some(stored)) if is_below(leader_epoch, stored.leader_epoch_max) => {
            return Err(ShareStateError::FencedLeaderEpoch);
        }
        (_, Some(stored)) if is_below(state_epoch, stored.value.state_epoch) => {
            return Err(ShareStateError::FencedStateEpoch);
        }
        _ => return Ok(()),
    };
    Err(InvalidRequest(message))
}

/// Checks that the partition exists, and that its next snapshot will fit into a batch.
fn check_room(
    params: &ShareStateParams,
    stored: Option<&StoredPartition>,
    cx: &ShareContext<'_>,
) -> Result<(), ShareStateError> {
    let (key, image) = (&params.key, cx.inputs.image.load());
    let partition = image.topics().by_id(key.topic_id).and_then(|it| it.partition(key.partition));
    partition.ok_or(ShareStateError::UnknownPartition)?;
    let stored_count = stored.map_or(0, |stored| stored.value.state_batches.len());
    let fits = |batch_count| record_bytes_max(key, batch_count) <= cx.batch_bytes_max;
    let batch_count = match &params.operation {
        // A new range can split another.
        Write { change, .. } if fits(stored_count + 2 * change.batches.len()) => return Ok(()),
        // But it may as well replace one, as all do when a leader repeats its whole state.
        Write { change, .. } => {
            let mut batches = change.batches.clone();
            combine_batches(&mut batches, change.start_offset);
            let update_count = batches.len();
            batches.extend(stored.iter().flat_map(|it| &it.value.state_batches));
            combine_batches(&mut batches, change.start_offset);
            batches.len().max(update_count)
        }
        Read { .. } => stored_count,
        Initialize { .. } | Delete | ReadSummary => 0,
    };
    if fits(batch_count) { Ok(()) } else { Err(ShareStateError::TooLarge) }
}

fn to_record(
    params: &ShareStateParams,
    stored: Option<&StoredPartition>,
    cx: &ShareContext<'_>,
) -> Option<ShareRecord> {
    let key = params.key.clone();
    match (&params.operation, stored) {
        (Initialize { keeps_state: true, .. }, Some(_)) => None,
        (&Initialize { state_epoch, start_offset, .. }, _) => {
            let value = ShareSnapshotValue {
                snapshot_epoch: stored.map_or(0, |it| it.value.snapshot_epoch.wrapping_add(1)),
                state_epoch,
                leader_epoch: 0,
                start_offset,
                delivery_complete_count: if start_offset == NO_OFFSET { -1 } else { 0 },
                create_timestamp: cx.now_ms,
                write_timestamp: cx.now_ms,
                state_batches: Vec::new(),
            };
            Some(ShareRecord::Snapshot(key, Some(value)))
        }
        (&Read { leader_epoch }, Some(stored)) if leader_epoch != stored.value.leader_epoch => {
            Some(stored.record_change(key, leader_epoch, &stored.summary(), cx))
        }
        (Write { change, .. }, Some(stored)) => {
            Some(stored.record_change(key, stored.value.leader_epoch, change, cx))
        }
        (Delete, Some(_)) => Some(ShareRecord::Snapshot(key, None)),
        _ => None,
    }
}

impl StoredPartition {
    /// An update, or a snapshot if there have been enough of those.
    fn record_change(
        &self,
        key: SharePartitionKey,
        leader_epoch: i32,
        change: &ShareState,
        cx: &ShareContext<'_>,
    ) -> ShareRecord {
        cx.inputs.write_count.fetch_add(1, Relaxed);
        let (old, new) = (self.value.delivery_complete_count, change.delivery_complete_count);
        let mut update = ShareUpdateValue {
            snapshot_epoch: self.value.snapshot_epoch,
            leader_epoch,
            start_offset: change.start_offset.max(self.value.start_offset),
            // Writes can overtake each other, and a count holds only for its own start offset.
            delivery_complete_count: match change.start_offset.cmp(&self.value.start_offset) {
                Ordering::Less => old,
                Ordering::Equal => old.max(new),
                Ordering::Greater => new,
            },
            state_batches: change.batches.clone(),
        };
        combine_batches(&mut update.state_batches, update.start_offset);
        if self.update_count < cx.inputs.config.updates_per_snapshot {
            return ShareRecord::Update(key, update);
        }
        let mut snapshot = self.next_snapshot(cx.now_ms).with_create_timestamp(cx.now_ms);
        apply_update(&mut snapshot, &update);
        ShareRecord::Snapshot(key, Some(snapshot))
    }
}
