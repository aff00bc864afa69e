//! A restore lowers the groups' offsets in the bucket (`crate::rewind`). `--open` writes nothing there, so each
//! shard lowers its own when it has loaded them.

use crate::group::decider::{DeletionProgress, GroupDecider};
use crate::group::record::GroupRecord;
use crate::group::state::{CommittedOffset, OffsetKey};
use crate::group::timers::GroupTimer;
use crate::group::types::GroupId;
use crate::rewind::restored_end;

impl GroupDecider<'_> {
    /// Writes one batch, and arms a timer for the rest.
    pub fn rewind_offsets(&mut self) {
        let (state, image) = (self.state, self.image.clone());
        let lower = |(key, committed): (&OffsetKey, &CommittedOffset)| {
            let offset = restored_end(image.topic(&key.topic).map(AsRef::as_ref), key.partition);
            (committed.offset > offset).then(|| GroupRecord::Offset {
                key: key.clone(),
                value: Some(CommittedOffset { offset, leader_epoch: -1, ..committed.clone() }),
            })
        };
        let groups = state.groups_from(GroupId::default());
        let offsets = groups.flat_map(|(id, _)| state.group_offsets(id));
        if self.add_records_that_fit(offsets.filter_map(lower)) == Ok(DeletionProgress::Partial) {
            self.timers.arm(GroupTimer::OffsetRewind, self.cx.now);
        }
    }
}
