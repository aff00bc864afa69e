//! The [`Machine`] implementation for one partition of `__consumer_offsets`, with its inputs, soft
//! state and effects.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;

use super::consumer::TopicWatches;
use super::error::{GroupClientError, GroupError};
use super::events::{RebalanceReason, RebalanceStart};
use super::live::ClassicGroup;
use super::record::GroupRecord;
use super::state::{GroupMachine, StoredGroup};
use super::timers::{GroupTimer, GroupTimers, TimerFired};
use super::types::GroupId;
use crate::common::Offset;
use crate::env::Instant;
use crate::machine::{
    Context, Decision, JournalBatch, Machine, Position, ReplayEntry, Request, Ticket,
};
use crate::metadata::Image;

/// The maximum number of expired timers handled in one round; the next round follows immediately.
const DUE_TIMERS_MAX: usize = 256;

/// The broker's group settings.
pub use crate::config::GroupKeys as GroupConfig;

/// The inputs of a decision other than the machine's own state. They are updated concurrently.
#[derive(Debug)]
pub struct GroupInputs {
    pub config: Arc<ArcSwap<GroupConfig>>,
    pub image: ArcSwap<Image>,
    /// The end offset of the latest image that created a topic.
    pub last_topic_creation_offset: AtomicI64,
}

impl GroupInputs {
    pub fn new(config: Arc<ArcSwap<GroupConfig>>) -> Self {
        let (image, last_topic_creation_offset) = (ArcSwap::default(), AtomicI64::new(0));
        Self { config, image, last_topic_creation_offset }
    }
}

/// The progress of a deletion whose tombstones may need several batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeletionProgress {
    Partial,
    Done,
}

/// A side effect of a decision, delivered after the commit: telemetry or background work.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GroupEffect {
    RebalanceStarted(RebalanceStart),
    RebalanceCompleted,
    /// A consumer group's epoch was bumped. As in Kafka, bumps for removed members are not counted.
    ConsumerEpochBumped,
    OffsetsCommitted {
        count: usize,
    },
    OffsetsDeleted {
        count: usize,
    },
    OffsetsExpired {
        count: usize,
    },
    /// The coordinator must resolve these regular expressions and submit the result to the group.
    ResolveRegexes {
        group_id: GroupId,
        regexes: Vec<Arc<str>>,
    },
}

/// The state that a failover loses: rebalances in progress, parked requests and all timers.
#[derive(Debug, Default)]
pub struct GroupSoftState {
    pub(super) classic_groups: ClassicGroups,
    pub(super) timers: GroupTimers,
    pub(super) topic_watches: TopicWatches,
    /// The group at which the current expiry scan resumes.
    pub(super) expiry_cursor: Option<GroupId>,
}

pub type GroupContext<'a> = Context<'a, GroupInputs>;

impl Machine for GroupMachine {
    type Inputs = GroupInputs;
    type Timer = TimerFired;
    type Record = GroupRecord;
    type Effect = GroupEffect;
    type SoftState = GroupSoftState;

    /// Rebuilds the soft state. Every stored member gets a full session timeout to reach the new
    /// coordinator.
    fn on_elected(&self, cx: &GroupContext<'_>) -> (GroupSoftState, Decision<Self>) {
        let mut soft = GroupSoftState::default();
        let mut decider = GroupDecider::new(self, &mut soft.timers, &mut soft.topic_watches, cx);
        decider.arm_expiry_timer();
        for (id, stored) in self.groups_from(GroupId::default()) {
            let metadata = match stored {
                StoredGroup::Classic(metadata) => metadata,
                StoredGroup::Consumer(group) => {
                    decider.arm_consumer_group_timers(id, group);
                    continue;
                }
                StoredGroup::Unsupported(_) => continue,
            };
            if metadata.members.is_empty() {
                continue;
            }
            let mut group = Box::new(ClassicGroup::from_metadata(id.clone(), metadata));
            decider.renew_all_sessions(&group);
            if group.members.len() > decider.classic_size_max() {
                // `group.max.size` was lowered. The members that rejoin first stay.
                decider.prepare_rebalance(&mut group, RebalanceReason::GroupTooLarge.into());
            }
            soft.classic_groups.insert(id.clone(), group);
        }
        let decision = decider.decision;
        (soft, decision)
    }

    fn on_timer(
        &self,
        soft: &mut GroupSoftState,
        fired: TimerFired,
        cx: &GroupContext<'_>,
    ) -> Decision<Self> {
        let mut decider = GroupDecider::new(self, &mut soft.timers, &mut soft.topic_watches, cx);
        let groups = &mut soft.classic_groups;
        if decider.timers.fire(&fired.timer, fired.deadline) {
            match fired.timer {
                GroupTimer::OffsetExpiry => decider.expire_offsets(groups, &mut soft.expiry_cursor),
                timer => decider.handle_group_timer(groups, timer),
            }
        }
        decider.decision
    }

    fn replay(&mut self, entry: ReplayEntry<&GroupRecord>, position: Position) {
        self.apply(entry, position);
    }

    fn expired_timers(&self, soft: &mut GroupSoftState, cx: &GroupContext<'_>) -> Vec<TimerFired> {
        let expired = soft.timers.expired(cx.now, DUE_TIMERS_MAX).into_iter();
        expired.map(|(timer, deadline)| TimerFired { timer, deadline }).collect()
    }

    fn next_deadline(&self, soft: &GroupSoftState) -> Option<Instant> {
        soft.timers.next_deadline()
    }
}

/// The classic groups of a shard that are loaded into memory.
pub type ClassicGroups = BTreeMap<GroupId, Box<ClassicGroup>>;

/// A request whose own decision always produces its response.
///
/// JoinGroup and SyncGroup may be parked until a later decision, so they implement [`Request`]
/// directly.
pub trait GroupRequest {
    type Response: Send + 'static;

    /// Adds the request's records and effects to `decider` and returns the response, which the
    /// runtime releases after the commit.
    fn handle(self, decider: &mut GroupDecider<'_>, groups: &mut ClassicGroups) -> Self::Response;
}

impl<R: GroupRequest> Request<GroupMachine> for R {
    type Response = R::Response;

    fn decide(
        self,
        machine: &GroupMachine,
        soft: &mut GroupSoftState,
        ticket: Ticket<R::Response>,
        cx: &GroupContext<'_>,
    ) -> Decision<GroupMachine> {
        let mut decider = GroupDecider::new(machine, &mut soft.timers, &mut soft.topic_watches, cx);
        let response = self.handle(&mut decider, &mut soft.classic_groups);
        decider.decision.respond(ticket, response);
        decider.decision
    }
}

/// Builds one [`Decision`]. Its methods are spread over the files that implement each request.
pub struct GroupDecider<'a> {
    pub state: &'a GroupMachine,
    pub timers: &'a mut GroupTimers,
    pub topic_watches: &'a mut TopicWatches,
    pub config: Arc<GroupConfig>,
    pub image: Arc<Image>,
    pub last_topic_creation_offset: Offset,
    pub cx: &'a GroupContext<'a>,
    pub decision: Decision<GroupMachine>,
    /// An upper bound on the size of the batch that holds the decision's records.
    batch_bytes: usize,
}

impl<'a> GroupDecider<'a> {
    pub fn new(
        state: &'a GroupMachine,
        timers: &'a mut GroupTimers,
        topic_watches: &'a mut TopicWatches,
        cx: &'a GroupContext<'a>,
    ) -> Self {
        Self {
            state,
            timers,
            topic_watches,
            config: cx.inputs.config.load_full(),
            image: cx.inputs.image.load_full(),
            last_topic_creation_offset: cx
                .inputs
                .last_topic_creation_offset
                .load(Ordering::Relaxed),
            cx,
            decision: Decision::default(),
            batch_bytes: JournalBatch::HEADER_BYTES,
        }
    }

    /// The value of `group.max.size`.
    pub fn classic_size_max(&self) -> usize {
        usize::try_from(self.config.max_size).unwrap_or(0)
    }

    /// Schedules the next scan for expired offsets.
    pub fn arm_expiry_timer(&mut self) {
        let interval_ms = self.config.offsets_retention_check_interval_ms;
        let interval = Duration::from_millis(u64::try_from(interval_ms).unwrap_or(0));
        self.timers.arm(GroupTimer::OffsetExpiry, self.cx.now + interval);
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

pub fn group_not_found(group_id: &GroupId) -> GroupError {
    GroupClientError::GroupNotFound(group_id.to_string()).into()
}
