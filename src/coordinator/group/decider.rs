//! [`GroupRequest`], the trait of the requests to a shard, and [`GroupDecider`], which collects the
//! records, responses and effects of one decision.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::classic::{ClassicGroup, ClassicGroups};
use super::error::GroupError;
use super::machine::{GroupContext, GroupSoftState};
use super::membership::GroupWatches;
use super::record::GroupRecord;
use super::state::GroupMachine;
use super::timers::{GroupTimer, GroupTimers};
use super::types::GroupId;
use ottla_base::common::{Offset, millis};
use ottla_base::machine::{Decision, JournalBatch, RequestHandler, Ticket};
use ottla_config::GroupKeys;
use ottla_metadata::Image;

/// A request whose own decision always produces its response.
///
/// JoinGroup and SyncGroup may be parked until a later decision, so they have a [`RequestHandler`]
/// of their own.
pub trait GroupRequest {
    type Response: Send + 'static;

    /// Adds the request's records and effects to `decider` and returns the response, which the
    /// runtime releases after the commit.
    fn handle(self, decider: &mut GroupDecider<'_>, groups: &mut ClassicGroups) -> Self::Response;
}

pub type GroupResponse<R> = <GroupMachine as RequestHandler<R>>::Response;

impl<R: GroupRequest> RequestHandler<R> for GroupMachine {
    type Response = R::Response;

    fn decide(
        &self,
        request: R,
        soft: &mut GroupSoftState,
        ticket: Ticket<R::Response>,
        cx: &GroupContext<'_>,
    ) -> Decision<Self> {
        let mut decider = GroupDecider::new(self, &mut soft.timers, &mut soft.watches, cx);
        let response = request.handle(&mut decider, &mut soft.classic_groups);
        decider.decision.respond(ticket, response);
        decider.decision
    }
}

/// Builds one [`Decision`]. Its methods are spread over the files that implement each request. The
/// loaded [`ClassicGroups`] are passed alongside as `groups`, so that a method can borrow one of
/// them and the decider mutably at the same time.
pub struct GroupDecider<'a> {
    /// The replicated state before this decision; it does not reflect the records added so far.
    pub state: &'a GroupMachine,
    pub timers: &'a mut GroupTimers,
    pub watches: &'a mut GroupWatches,
    pub config: Arc<GroupKeys>,
    pub image: Arc<Image>,
    pub regex_refresh_offset: Offset,
    pub cx: &'a GroupContext<'a>,
    pub decision: Decision<GroupMachine>,
    /// An upper bound on the size of the batch that holds the decision's records.
    batch_bytes: usize,
}

impl<'a> GroupDecider<'a> {
    pub fn new(
        state: &'a GroupMachine,
        timers: &'a mut GroupTimers,
        watches: &'a mut GroupWatches,
        cx: &'a GroupContext<'a>,
    ) -> Self {
        Self {
            state,
            timers,
            watches,
            config: cx.inputs.config.load_full(),
            image: cx.inputs.image.load_full(),
            regex_refresh_offset: cx.inputs.regex_refresh_offset.load(Ordering::Relaxed),
            cx,
            decision: Decision::default(),
            batch_bytes: JournalBatch::HEADER_BYTES,
        }
    }

    /// Starts or restarts `timer`.
    pub fn arm_timer(&mut self, timer: GroupTimer, timeout_ms: i32) {
        self.timers.arm(timer, self.cx.now + millis(timeout_ms));
    }

    /// The value of `group.max.size`.
    pub fn classic_size_max(&self) -> usize {
        usize::try_from(self.config.max_size).unwrap_or(0)
    }

    /// Returns the classic group, loading it from its record if it is not in memory.
    pub fn load_classic_group<'g>(
        &self,
        groups: &'g mut ClassicGroups,
        id: &GroupId,
    ) -> Option<&'g mut ClassicGroup> {
        if !groups.contains_key(id) {
            let metadata = self.state.classic_metadata(id)?;
            groups.insert(id.clone(), Box::new(ClassicGroup::from_metadata(id.clone(), metadata)));
        }
        groups.get_mut(id).map(|group| &mut **group)
    }

    /// Drops the group from memory if its record describes it completely.
    pub fn unload_if_idle(&self, groups: &mut ClassicGroups, id: &GroupId) {
        if groups.get(id).is_some_and(|group| group.is_idle()) {
            groups.remove(id);
        }
    }

    /// Adds a record without a size check. Use it only for small records.
    pub fn add_record(&mut self, record: GroupRecord) {
        self.batch_bytes += record.size_bytes_max();
        self.decision.records.push(record);
    }

    /// Adds all of `records` if they fit in this decision's batch.
    ///
    /// # Errors
    /// [`GroupError::TooLarge`] if they do not; nothing is added.
    pub fn try_add_records(&mut self, records: Vec<GroupRecord>) -> Result<(), GroupError> {
        let bytes_max = self.cx.batch_bytes_max;
        let added: usize = records.iter().map(GroupRecord::size_bytes_max).sum();
        let bytes = self.batch_bytes + added;
        let count = self.decision.records.len() + records.len();
        if bytes > bytes_max || count > Decision::<GroupMachine>::RECORDS_MAX {
            return Err(GroupError::TooLarge { bytes, bytes_max });
        }
        records.into_iter().for_each(|record| self.add_record(record));
        Ok(())
    }

    /// Adds as many of `records` as fit in this decision's batch, and returns whether any remain.
    ///
    /// # Errors
    /// [`GroupError::TooLarge`] if a record does not even fit in an empty batch.
    pub fn add_records_that_fit(
        &mut self,
        records: impl IntoIterator<Item = GroupRecord>,
    ) -> Result<DeletionProgress, GroupError> {
        for record in records {
            let bytes_max = self.cx.batch_bytes_max;
            let bytes = self.batch_bytes + record.size_bytes_max();
            let count = self.decision.records.len() + 1;
            if bytes > bytes_max || count > Decision::<GroupMachine>::RECORDS_MAX {
                let has_records = !self.decision.records.is_empty();
                let too_large = GroupError::TooLarge { bytes, bytes_max };
                return if has_records { Ok(DeletionProgress::Partial) } else { Err(too_large) };
            }
            self.add_record(record);
        }
        Ok(DeletionProgress::Done)
    }
}

/// The progress of a deletion whose tombstones may need several batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeletionProgress {
    Partial,
    Done,
}
