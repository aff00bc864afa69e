//! The [`Machine`] implementation for one partition of `__consumer_offsets`, with its inputs, soft
//! state and effects.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;

use super::consumer::{
    ConsumerGroupDescription, ConsumerHeartbeatParams, ConsumerHeartbeatResult, ResolvedRegex,
    TopicWatches,
};
use super::describe::ListGroupsFilter;
use super::error::{GroupClientError, GroupError};
use super::events::{RebalanceReason, RebalanceStart};
use super::live::ClassicGroup;
use super::record::GroupRecord;
use super::state::{GroupMachine, StoredGroup};
use super::timers::{GroupTimer, GroupTimers};
use super::types::{
    ClassicGroupDescription, GroupId, GroupListing, HeartbeatParams, JoinGroupError, JoinParams,
    JoinResult, LeaveParams, MemberLeaveResult, OffsetCommitParams, OffsetDeleteParams,
    OffsetTopicResult, SyncParams, SyncResult,
};
use crate::common::{Offset, TopicName, TxnEnd};
use crate::env::Instant;
use crate::machine::{Context, Decision, JournalBatch, Machine, Position, ReplayEntry};
use crate::metadata::Image;

/// The maximum number of expired timers handled in one round; the next round follows immediately.
const DUE_TIMERS_MAX: usize = 256;

/// The broker's group settings.
pub use crate::config::GroupKeys as GroupConfig;

/// The inputs of a decision other than the machine's own state. They are updated concurrently.
#[derive(Debug)]
pub struct GroupWorld {
    pub config: Arc<ArcSwap<GroupConfig>>,
    pub image: ArcSwap<Image>,
    /// The end offset of the latest image that created a topic.
    pub last_topic_creation_offset: AtomicI64,
}

impl GroupWorld {
    pub fn new(config: Arc<ArcSwap<GroupConfig>>) -> Self {
        let (image, last_topic_creation_offset) = (ArcSwap::default(), AtomicI64::new(0));
        Self { config, image, last_topic_creation_offset }
    }
}

/// What one partition's machine is asked.
#[derive(Debug, Clone)]
pub enum GroupRequest {
    Join(JoinParams),
    Sync(SyncParams),
    Heartbeat(HeartbeatParams),
    ConsumerHeartbeat(ConsumerHeartbeatParams),
    /// What [`GroupEffect::ResolveRegexes`] came to; nobody waits for an answer.
    RegexesResolved(GroupId, Vec<(Arc<str>, Arc<ResolvedRegex>)>),
    Leave(LeaveParams),
    Commit(OffsetCommitParams),
    EndTransaction(TxnEnd),
    DeleteOffsets(OffsetDeleteParams),
    /// To be asked again until it is answered with [`Progress::Done`].
    Delete(GroupId),
    /// Topics that are gone; to be asked again until it is answered with [`Progress::Done`].
    TopicsDeleted(Vec<TopicName>),
    Describe(GroupId),
    DescribeConsumer(GroupId),
    List(ListGroupsFilter),
    /// A deadline passed; nobody waits for an answer.
    TimerFired(GroupTimer, Instant),
}

/// The progress of a deletion whose tombstones may need several batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeletionProgress {
    Partial,
    Done,
}

/// What one partition's machine answers, variant by variant as it is asked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GroupAnswer {
    Join(Result<JoinResult, JoinGroupError>),
    Sync(Result<SyncResult, GroupError>),
    Heartbeat(Result<(), GroupError>),
    ConsumerHeartbeat(Result<ConsumerHeartbeatResult, GroupError>),
    Leave(Vec<MemberLeaveResult>),
    Commit(Result<Vec<OffsetTopicResult>, GroupError>),
    EndTransaction,
    DeleteOffsets(Result<Vec<OffsetTopicResult>, GroupError>),
    Delete(Result<DeletionProgress, GroupError>),
    TopicsDeleted(DeletionProgress),
    Describe(Result<ClassicGroupDescription, GroupError>),
    DescribeConsumer(Result<ConsumerGroupDescription, GroupError>),
    List(Vec<GroupListing>),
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
    pub(super) classic_groups: BTreeMap<GroupId, Box<ClassicGroup>>,
    pub(super) timers: GroupTimers,
    pub(super) topic_watches: TopicWatches,
    /// The group at which the current expiry scan resumes.
    pub(super) expiry_cursor: Option<GroupId>,
}

pub(super) type GroupContext<'a> = Context<'a, GroupWorld>;

pub(super) type Ticket = crate::machine::Ticket<GroupAnswer>;

impl crate::machine::Request<GroupMachine> for GroupRequest {
    type Response = GroupAnswer;

    fn decide(
        self,
        machine: &GroupMachine,
        soft: &mut GroupSoftState,
        ticket: Ticket,
        cx: &GroupContext<'_>,
    ) -> Decision<GroupMachine> {
        machine.dispatch(soft, self, Some(ticket), cx)
    }
}

impl GroupMachine {
    fn dispatch(
        &self,
        soft: &mut GroupSoftState,
        request: GroupRequest,
        ticket: Option<Ticket>,
        cx: &GroupContext<'_>,
    ) -> Decision<Self> {
        let GroupSoftState {
            classic_groups: groups,
            timers,
            topic_watches,
            expiry_cursor: expiry_from,
        } = soft;
        let mut decider = GroupDecider::new(self, timers, topic_watches, cx);
        decider.ticket = ticket;
        match request {
            GroupRequest::Join(params) => decider.decide_join(groups, params),
            GroupRequest::Sync(params) => decider.decide_sync(groups, params),
            GroupRequest::Heartbeat(params) => decider.decide_heartbeat(groups, &params),
            GroupRequest::ConsumerHeartbeat(params) => {
                decider.decide_consumer_heartbeat(groups, &params)
            }
            GroupRequest::RegexesResolved(id, resolved) => {
                decider.store_resolved_regexes(groups, &id, resolved);
            }
            GroupRequest::DescribeConsumer(id) => decider.decide_describe_consumer(&id),
            GroupRequest::Leave(params) => decider.decide_leave(groups, params),
            GroupRequest::Commit(params) => decider.decide_commit(groups, params),
            GroupRequest::EndTransaction(end) => decider.decide_end_transaction(end),
            GroupRequest::DeleteOffsets(params) => decider.decide_delete_offsets(groups, params),
            GroupRequest::Delete(group_id) => decider.decide_delete(groups, &group_id),
            GroupRequest::TopicsDeleted(topics) => decider.decide_topics_deleted(topics),
            GroupRequest::Describe(id) => decider.decide_describe(groups, &id),
            GroupRequest::List(filter) => decider.decide_list(groups, &filter),
            GroupRequest::TimerFired(timer, at) => {
                if decider.timers.fire(&timer, at) {
                    if timer == GroupTimer::OffsetExpiry {
                        decider.expire_offsets(groups, expiry_from);
                    } else {
                        decider.handle_group_timer(groups, timer);
                    }
                }
            }
        }
        decider.decision
    }
}

impl Machine for GroupMachine {
    type Inputs = GroupWorld;
    type Timer = GroupRequest;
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
        timer: GroupRequest,
        cx: &GroupContext<'_>,
    ) -> Decision<Self> {
        self.dispatch(soft, timer, None, cx)
    }

    fn replay(&mut self, entry: ReplayEntry<&GroupRecord>, at: Position) {
        self.apply(entry, at);
    }

    fn expired_timers(
        &self,
        soft: &mut GroupSoftState,
        cx: &GroupContext<'_>,
    ) -> Vec<GroupRequest> {
        let expired = soft.timers.expired(cx.now, DUE_TIMERS_MAX).into_iter();
        expired.map(|(timer, at)| GroupRequest::TimerFired(timer, at)).collect()
    }

    fn next_deadline(&self, soft: &GroupSoftState) -> Option<Instant> {
        soft.timers.next_deadline()
    }
}

/// The classic groups of a shard that are loaded into memory.
pub(super) type ClassicGroups = BTreeMap<GroupId, Box<ClassicGroup>>;

/// Builds one [`Decision`]. Its methods are spread over the files that implement each request.
pub(super) struct GroupDecider<'a> {
    pub state: &'a GroupMachine,
    pub timers: &'a mut GroupTimers,
    pub topic_watches: &'a mut TopicWatches,
    pub config: Arc<GroupConfig>,
    pub image: Arc<Image>,
    pub last_topic_creation_offset: Offset,
    pub cx: &'a GroupContext<'a>,
    pub decision: Decision<GroupMachine>,
    ticket: Option<Ticket>,
    /// An upper bound on the size of the batch that holds the decision's records.
    batch_bytes: usize,
}

impl<'a> GroupDecider<'a> {
    pub fn ticket(&self) -> Ticket {
        self.ticket.unwrap_or_else(|| {
            crate::common::broken_invariant(file!(), "only requests have tickets", "")
        })
    }

    fn new(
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
            ticket: None,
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

    /// Responds to the request that is being decided.
    pub fn respond(&mut self, answer: GroupAnswer) {
        self.decision.respond(self.ticket(), answer);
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

pub(super) fn group_not_found(group_id: &GroupId) -> GroupError {
    GroupClientError::GroupNotFound(group_id.to_string()).into()
}
