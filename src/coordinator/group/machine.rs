//! The machine: which request goes where, and what a decision works with.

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

/// Due timers that one look handles; the rest follow at once.
const DUE_TIMERS_MAX: usize = 256;

/// The broker's settings for groups.
pub use crate::config::GroupKeys as GroupConfig;

/// What decisions look at beside the groups; swapped while they are made.
#[derive(Debug)]
pub struct GroupWorld {
    pub config: Arc<ArcSwap<GroupConfig>>,
    pub image: ArcSwap<Image>,
    /// End offset of the last image that brought new topics.
    pub last_topic_creation_offset: AtomicI64,
}

impl GroupWorld {
    pub fn new(config: Arc<ArcSwap<GroupConfig>>) -> Self {
        let (image, topics_made_at) = (ArcSwap::default(), AtomicI64::new(0));
        Self { config, image, last_topic_creation_offset: topics_made_at }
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

/// How far a request has come whose records may not fit one batch.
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

/// What has happened, for those who count it, and what is to be done aside.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GroupEffect {
    RebalanceStarted(RebalanceStart),
    RebalanceCompleted,
    /// A consumer group's epoch went up; as in Kafka, not counted where a member went.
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
    /// To be answered with [`GroupRequest::RegexesResolved`].
    ResolveRegexes {
        group_id: GroupId,
        regexes: Vec<Arc<str>>,
    },
}

/// What a failover loses: members of a rebalance under way, who waits for it, and all deadlines.
#[derive(Debug, Default)]
pub struct GroupSoftState {
    pub(super) classic_groups: BTreeMap<GroupId, Box<ClassicGroup>>,
    pub(super) timers: GroupTimers,
    pub(super) topic_watches: TopicWatches,
    /// Where the running search for expired offsets goes on.
    pub(super) expiry_cursor: Option<GroupId>,
}

pub(super) type GroupContext<'a> = Context<'a, GroupWorld>;

impl Machine for GroupMachine {
    type Inputs = GroupWorld;
    type Request = GroupRequest;
    type Response = GroupAnswer;
    type Record = GroupRecord;
    type Effect = GroupEffect;
    type SoftState = GroupSoftState;

    /// Members of the last finished generations get a whole session timeout to be heard of.
    fn on_elected(&self, cx: &GroupContext<'_>) -> (GroupSoftState, Decision<Self>) {
        let mut soft = GroupSoftState::default();
        let mut turn = GroupDecider::new(self, &mut soft.timers, &mut soft.topic_watches, cx);
        turn.arm_expiry_timer();
        for (id, kept) in self.groups_from(GroupId::default()) {
            let metadata = match kept {
                StoredGroup::Classic(metadata) => metadata,
                StoredGroup::Consumer(group) => {
                    turn.arm_consumer_group_timers(id, group);
                    continue;
                }
                StoredGroup::Unsupported(_) => continue,
            };
            if metadata.members.is_empty() {
                continue;
            }
            let mut group = Box::new(ClassicGroup::from_metadata(id.clone(), metadata));
            turn.renew_all_sessions(&group);
            if group.members.len() > turn.classic_size_max() {
                // The limit was lowered: whoever rejoins first stays.
                turn.prepare_rebalance(&mut group, RebalanceReason::GroupTooLarge.into());
            }
            soft.classic_groups.insert(id.clone(), group);
        }
        let decision = turn.decision;
        (soft, decision)
    }

    fn decide(
        &self,
        soft: &mut GroupSoftState,
        request: GroupRequest,
        cx: &GroupContext<'_>,
    ) -> Decision<Self> {
        let GroupSoftState {
            classic_groups: groups,
            timers,
            topic_watches: watches,
            expiry_cursor: expiry_from,
        } = soft;
        let mut turn = GroupDecider::new(self, timers, watches, cx);
        match request {
            GroupRequest::Join(ask) => turn.decide_join(groups, ask),
            GroupRequest::Sync(ask) => turn.decide_sync(groups, ask),
            GroupRequest::Heartbeat(ask) => turn.decide_heartbeat(groups, &ask),
            GroupRequest::ConsumerHeartbeat(ask) => turn.decide_consumer_heartbeat(groups, &ask),
            GroupRequest::RegexesResolved(id, resolved) => {
                turn.store_resolved_regexes(groups, &id, resolved);
            }
            GroupRequest::DescribeConsumer(id) => turn.decide_describe_consumer(&id),
            GroupRequest::Leave(ask) => turn.decide_leave(groups, ask),
            GroupRequest::Commit(ask) => turn.decide_commit(groups, ask),
            GroupRequest::EndTransaction(end) => turn.decide_end_transaction(end),
            GroupRequest::DeleteOffsets(ask) => turn.decide_delete_offsets(groups, ask),
            GroupRequest::Delete(group_id) => turn.decide_delete(groups, &group_id),
            GroupRequest::TopicsDeleted(topics) => turn.decide_topics_deleted(topics),
            GroupRequest::Describe(id) => turn.decide_describe(groups, &id),
            GroupRequest::List(filter) => turn.decide_list(groups, &filter),
            GroupRequest::TimerFired(timer, at) => {
                if turn.timers.fire(&timer, at) {
                    if timer == GroupTimer::OffsetExpiry {
                        turn.expire_offsets(groups, expiry_from);
                    } else {
                        turn.handle_group_timer(groups, timer);
                    }
                }
            }
        }
        turn.decision
    }

    fn replay(&mut self, entry: ReplayEntry<&GroupRecord>, at: Position) {
        self.apply(entry, at);
    }

    fn expired_timers(
        &self,
        soft: &mut GroupSoftState,
        cx: &GroupContext<'_>,
    ) -> Vec<GroupRequest> {
        let passed = soft.timers.expired(cx.now, DUE_TIMERS_MAX).into_iter();
        passed.map(|(timer, at)| GroupRequest::TimerFired(timer, at)).collect()
    }

    fn next_deadline(&self, soft: &GroupSoftState) -> Option<Instant> {
        soft.timers.next_deadline()
    }
}

/// The live groups of a partition.
pub(super) type ClassicGroups = BTreeMap<GroupId, Box<ClassicGroup>>;

/// One decision in the making.
pub(super) struct GroupDecider<'a> {
    pub state: &'a GroupMachine,
    pub timers: &'a mut GroupTimers,
    pub topic_watches: &'a mut TopicWatches,
    pub config: Arc<GroupConfig>,
    pub image: Arc<Image>,
    pub last_topic_creation_offset: Offset,
    pub cx: &'a GroupContext<'a>,
    pub decision: Decision<GroupMachine>,
    /// Upper bound of the batch that the decision's records make.
    batch_bytes: usize,
}

impl<'a> GroupDecider<'a> {
    fn new(
        state: &'a GroupMachine,
        timers: &'a mut GroupTimers,
        watches: &'a mut TopicWatches,
        cx: &'a GroupContext<'a>,
    ) -> Self {
        Self {
            state,
            timers,
            topic_watches: watches,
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

    /// `group.max.size`.
    pub fn classic_size_max(&self) -> usize {
        usize::try_from(self.config.max_size).unwrap_or(0)
    }

    /// The next search for expired offsets.
    pub fn arm_expiry_timer(&mut self) {
        let interval_ms = self.config.offsets_retention_check_interval_ms;
        let interval = Duration::from_millis(u64::try_from(interval_ms).unwrap_or(0));
        self.timers.arm(GroupTimer::OffsetExpiry, self.cx.now + interval);
    }

    /// The group in memory, brought there from its record if it has one.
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

    /// Forgets the group if its record says all there is to know.
    pub fn unload_if_idle(&self, groups: &mut ClassicGroups, id: &GroupId) {
        if groups.get(id).is_some_and(|group| group.is_idle()) {
            groups.remove(id);
        }
    }

    /// Answers the one who asks.
    pub fn respond(&mut self, answer: GroupAnswer) {
        self.decision.responses.push((self.cx.ticket, answer));
    }

    /// Adds a small record that always fits.
    pub fn add_record(&mut self, record: GroupRecord) {
        self.batch_bytes += record.size_bytes_max();
        self.decision.records.push(record);
    }

    /// Adds records if they still fit this decision's batch.
    ///
    /// # Errors
    /// [`GroupError::TooLarge`]: nothing was added.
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

    /// As many of `records` as still fit this decision's batch; says whether some are left.
    ///
    /// # Errors
    /// [`GroupError::TooLarge`]: there is one that fits no batch at all.
    pub fn add_records_that_fit(
        &mut self,
        records: impl IntoIterator<Item = GroupRecord>,
    ) -> Result<DeletionProgress, GroupError> {
        for record in records {
            let bytes_max = self.cx.batch_bytes_max;
            let bytes = self.batch_bytes + record.size_bytes_max();
            let count = self.decision.records.len() + 1;
            if bytes > bytes_max || count > Decision::<GroupMachine>::RECORDS_MAX {
                let has_some = !self.decision.records.is_empty();
                let too_large = GroupError::TooLarge { bytes, bytes_max };
                return if has_some { Ok(DeletionProgress::Partial) } else { Err(too_large) };
            }
            self.add_record(record);
        }
        Ok(DeletionProgress::Done)
    }
}

pub(super) fn group_not_found(group_id: &GroupId) -> GroupError {
    GroupClientError::GroupNotFound(group_id.to_string()).into()
}
