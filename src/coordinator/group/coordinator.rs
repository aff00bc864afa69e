//! All groups of this broker: finds the partition of `__consumer_offsets` that keeps a group and
//! asks its machine. Follows the metadata: partitions that come and go, deleted topics.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use indexmap::IndexSet;

use super::census::GroupCounts;
use super::consumer::{
    self, ConsumerGroupDescription, ConsumerHeartbeatParams, ConsumerHeartbeatResult,
};
use super::describe::ListGroupsFilter;
use super::error::{GroupClientError, GroupError, RetriableGroupError};
use super::machine::{
    DeletionProgress, GroupAnswer, GroupConfig, GroupEffect, GroupRequest, GroupWorld,
};
use super::state::GroupMachine;
use super::types::{
    ClassicGroupDescription, GroupId, GroupListing, HeartbeatParams, JoinGroupError, JoinParams,
    JoinResult, LeaveParams, ListGroupsParams, MemberLeaveResult, OffsetTopicResult, SyncParams,
    SyncResult,
};
use crate::common::{BrokerId, TopicName};
use crate::config::{IgnoredSetting, ignored_group_settings};
use crate::coordinator::hash::partition_for;
use crate::coordinator::mismatched;
use crate::coordinator::shards::{JournalProvider, ShardMap, Shards};
use crate::env::{Env, Headroom};
use crate::machine::{Journal, NotReadyError, Runtime, SubmitError};
use crate::metadata::{ConfigResourceType, GROUP_TOPIC, Image, MetadataDelta, MetadataSubscriber};

/// Told what has happened in groups, after it is committed.
pub type GroupEffectHandler = Arc<dyn Fn(GroupEffect) + Send + Sync>;

/// The group coordinator of one broker. Cloning shares it.
#[derive(Clone)]
pub struct GroupCoordinator {
    inner: Arc<GroupCoordinatorInner>,
}

pub(super) struct GroupCoordinatorInner {
    env: Env,
    config: Arc<ArcSwap<GroupConfig>>,
    world: Arc<ArcSwap<GroupWorld>>,
    on_effect: GroupEffectHandler,
    shards: Shards<GroupMachine>,
    headroom: Headroom,
}

impl GroupCoordinator {
    /// - `config`: looked at afresh by each decision, so that it can be swapped.
    pub fn new(
        env: Env,
        broker_id: BrokerId,
        config: Arc<ArcSwap<GroupConfig>>,
        journals: JournalProvider,
        on_effect: GroupEffectHandler,
        headroom: Headroom,
    ) -> Self {
        let world = Arc::new(ArcSwap::from_pointee(GroupWorld::new(config.clone())));
        let shards = Shards::new(GROUP_TOPIC, broker_id, journals);
        let shared = GroupCoordinatorInner { env, config, world, on_effect, shards, headroom };
        Self { inner: Arc::new(shared) }
    }

    pub(super) fn image(&self) -> Arc<Image> {
        self.inner.world.load().image.load_full()
    }

    /// The partition of `__consumer_offsets` that keeps `group_id`, whether or not the topic is
    /// there yet.
    pub fn coordinator_partition(&self, group_id: &str) -> i32 {
        let image = self.image();
        let partitions = image.topic(GROUP_TOPIC).map(|topic| topic.partition_count());
        let planned = self.inner.config.load().offsets_topic_num_partitions;
        partition_for(group_id, partitions.unwrap_or(planned))
    }

    /// The machine that keeps `group_id`, if this broker has it.
    pub(super) fn shard_for_group(
        &self,
        group_id: &str,
    ) -> Result<Arc<Runtime<GroupMachine>>, GroupError> {
        self.shard_for_partition(self.coordinator_partition(group_id))
    }

    fn shard_for_partition(
        &self,
        partition: i32,
    ) -> Result<Arc<Runtime<GroupMachine>>, GroupError> {
        let shard = self.inner.shards.get(partition);
        shard.ok_or_else(|| RetriableGroupError::NotCoordinator.into())
    }

    /// Decides before this returns; the future is the answer. Dropping it gives a parked join or
    /// sync up.
    pub(super) fn submit(
        &self,
        group_id: &str,
        request: GroupRequest,
    ) -> impl Future<Output = Result<GroupAnswer, GroupError>> + Send + use<> {
        self.submit_to_partition(self.coordinator_partition(group_id), request)
    }

    /// As [`Self::ask`], of a partition.
    pub(super) fn submit_to_partition(
        &self,
        partition: i32,
        request: GroupRequest,
    ) -> impl Future<Output = Result<GroupAnswer, GroupError>> + Send + use<> {
        let asked = self.shard_for_partition(partition).map(|shard| shard.submit(request));
        async move {
            match asked?.await {
                Ok((answer, _)) => Ok(answer),
                Err(error) => Err(to_group_error(&error)),
            }
        }
    }

    /// Refuses what the memory ceiling has no room for: first new groups, and last a request that
    /// `adds` members or offsets to a group that exists.
    pub(super) fn check_memory(
        &self,
        group_id: &str,
        adds: impl FnOnce(&GroupMachine) -> bool,
    ) -> Result<(), GroupError> {
        if !self.inner.headroom.is_exhausted() {
            return Ok(());
        }
        let is_critical = self.inner.headroom.is_critical();
        let is_refused = self
            .shard_for_group(group_id)?
            .peek(|groups, _| !groups.has_group(group_id) || is_critical && adds(groups));
        match is_refused {
            Ok(true) => Err(RetriableGroupError::NotAvailable.into()),
            _ => Ok(()),
        }
    }

    /// JoinGroup: waits until the group has a new generation, or for the refusal.
    pub async fn join_group(&self, ask: JoinParams) -> Result<JoinResult, JoinGroupError> {
        let (group_id, member_id) = (ask.group_id.clone(), ask.member_id.clone());
        let refused = |error| JoinGroupError { member_id: member_id.clone(), error };
        self.validate_join(&ask).map_err(|fault| refused(fault.into()))?;
        self.check_memory(&group_id, |_| member_id.is_empty()).map_err(refused)?;
        match self.submit(&group_id, GroupRequest::Join(ask)).await {
            Ok(GroupAnswer::Join(outcome)) => outcome,
            Ok(other) => mismatched(&other),
            // Kafka leaves the member id out where the coordinator itself did not answer.
            Err(error) => Err(JoinGroupError { member_id: "".into(), error }),
        }
    }

    fn validate_join(&self, ask: &JoinParams) -> Result<(), GroupClientError> {
        validate_group_id(&ask.group_id)?;
        let (config, sent_ms) = (self.inner.config.load(), ask.session_timeout_ms);
        let (min_ms, max_ms) = (config.min_session_timeout_ms, config.max_session_timeout_ms);
        if (min_ms..=max_ms).contains(&sent_ms) {
            Ok(())
        } else {
            Err(GroupClientError::InvalidSessionTimeout { sent_ms, min_ms, max_ms })
        }
    }

    /// SyncGroup: a follower waits for its leader's assignment.
    pub async fn sync_group(&self, ask: SyncParams) -> Result<SyncResult, GroupError> {
        validate_group_id(&ask.group_id)?;
        match self.submit(&ask.group_id.clone(), GroupRequest::Sync(ask)).await? {
            GroupAnswer::Sync(outcome) => outcome,
            other => mismatched(&other),
        }
    }

    /// Heartbeat. While the groups are being loaded it is well: nobody has missed anything yet.
    pub async fn heartbeat(&self, ask: HeartbeatParams) -> Result<(), GroupError> {
        validate_group_id(&ask.group_id)?;
        match self.submit(&ask.group_id.clone(), GroupRequest::Heartbeat(ask)).await {
            Ok(GroupAnswer::Heartbeat(outcome)) => outcome,
            Ok(other) => mismatched(&other),
            Err(GroupError::Retriable(RetriableGroupError::Loading)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// ConsumerGroupHeartbeat (KIP-848).
    ///
    /// # Errors
    /// Kafka's codes and sentences; a member that is fenced or unknown joins anew with epoch 0.
    pub async fn consumer_heartbeat(
        &self,
        ask: ConsumerHeartbeatParams,
    ) -> Result<ConsumerHeartbeatResult, GroupError> {
        consumer::validate_heartbeat(&ask, &self.inner.config.load())?;
        self.check_memory(&ask.group_id, |groups| {
            let group = groups.consumer_group(&ask.group_id);
            ask.member_epoch == consumer::JOIN_EPOCH
                && !group.is_some_and(|group| group.members.contains_key(&ask.member_id))
        })?;
        match self.submit(&ask.group_id.clone(), GroupRequest::ConsumerHeartbeat(ask)).await? {
            GroupAnswer::ConsumerHeartbeat(outcome) => outcome,
            other => mismatched(&other),
        }
    }

    /// ConsumerGroupDescribe: in the order asked for.
    pub async fn describe_consumer_groups(
        &self,
        ids: Vec<GroupId>,
    ) -> Vec<(GroupId, Result<ConsumerGroupDescription, GroupError>)> {
        let mut described = Vec::with_capacity(ids.len());
        for id in ids {
            let outcome = match validate_group_id(&id) {
                Err(fault) => Err(fault.into()),
                Ok(()) => {
                    match self.submit(&id, GroupRequest::DescribeConsumer(id.clone())).await {
                        Ok(GroupAnswer::DescribeConsumer(outcome)) => outcome,
                        Ok(other) => mismatched(&other),
                        Err(error) => Err(error),
                    }
                }
            };
            described.push((id, outcome));
        }
        described
    }

    /// LeaveGroup: an outcome for each member, in the order asked for.
    pub async fn leave_group(
        &self,
        ask: LeaveParams,
    ) -> Result<Vec<MemberLeaveResult>, GroupError> {
        validate_group_id(&ask.group_id)?;
        match self.submit(&ask.group_id.clone(), GroupRequest::Leave(ask)).await? {
            GroupAnswer::Leave(left) => Ok(left),
            other => mismatched(&other),
        }
    }

    /// DescribeGroups: in the order asked for. An unknown group is [`ClientFault::GroupNotFound`],
    /// which versions before 6 show as a group in state [`GroupState::DEAD`](super::GroupState).
    pub async fn describe_groups(
        &self,
        ids: Vec<GroupId>,
    ) -> Vec<(GroupId, Result<ClassicGroupDescription, GroupError>)> {
        let ask = |id: GroupId| (self.submit(&id, GroupRequest::Describe(id.clone())), id);
        let asked: Vec<_> = ids.into_iter().map(ask).collect();
        let mut described = Vec::with_capacity(asked.len());
        for (answer, id) in asked {
            match answer.await {
                Ok(GroupAnswer::Describe(outcome)) => described.push((id, outcome)),
                Ok(other) => mismatched(&other),
                Err(error) => described.push((id, Err(error))),
            }
        }
        described
    }

    /// ListGroups: the groups that this broker coordinates.
    pub async fn list_groups(
        &self,
        ask: &ListGroupsParams,
    ) -> Result<Vec<GroupListing>, GroupError> {
        let filter = ListGroupsFilter::from(ask);
        let asked: Vec<_> = {
            let shards = self.inner.shards.all();
            shards.values().map(|shard| shard.submit(GroupRequest::List(filter.clone()))).collect()
        };
        let mut listed = Vec::new();
        for answer in asked {
            match answer.await {
                Ok((GroupAnswer::List(groups), _)) => listed.extend(groups),
                Ok((other, _)) => mismatched(&other),
                Err(error) => match to_group_error(&error) {
                    GroupError::Retriable(RetriableGroupError::NotCoordinator) => {}
                    error => return Err(error),
                },
            }
        }
        Ok(listed)
    }

    /// DeleteGroups: an outcome for each group, however often it is named, in the order asked for.
    pub async fn delete_groups(&self, ids: Vec<GroupId>) -> Vec<(GroupId, Result<(), GroupError>)> {
        let mut deleted = Vec::with_capacity(ids.len());
        for id in ids.into_iter().collect::<IndexSet<_>>() {
            let outcome = loop {
                match self.submit(&id, GroupRequest::Delete(id.clone())).await {
                    Ok(GroupAnswer::Delete(Ok(DeletionProgress::Partial))) => {}
                    Ok(GroupAnswer::Delete(outcome)) => break outcome.map(|_| ()),
                    Ok(other) => mismatched(&other),
                    Err(error) => break Err(error),
                }
            };
            deleted.push((id, outcome));
        }
        deleted
    }

    /// Walks all groups, holding one partition's lock at a time.
    pub fn count_groups(&self) -> GroupCounts {
        let mut census = GroupCounts::default();
        self.inner.shards.all().values().for_each(|shard| census.add_shard(shard));
        census
    }

    /// Commits are counted from their answers: an effect would wake the machine's task for each.
    pub(super) fn report_commits(&self, commits: Vec<OffsetTopicResult>) -> Vec<OffsetTopicResult> {
        let partitions = commits.iter().flat_map(|topic| &topic.partitions);
        let count = partitions.filter(|(_, outcome)| outcome.is_ok()).count();
        (self.inner.on_effect)(GroupEffect::OffsetsCommitted { count });
        commits
    }

    /// No decision after this.
    pub fn stop(&self) {
        self.inner.shards.stop();
    }
}

impl MetadataSubscriber for GroupCoordinator {
    fn on_metadata_update(&self, delta: &MetadataDelta) {
        let world = self.inner.world.load();
        world.image.store(delta.after.clone());
        if delta.created_topics().next().is_some() {
            world.last_topic_creation_offset.store(delta.after.end_offset, Ordering::Relaxed);
        }
        warn_about_ignored_configs(delta);
        self.inner.shards.apply_delta(delta, |journal| self.inner.start_shard(journal));
        let is_other = |name: &TopicName| **name != *GROUP_TOPIC;
        let deleted: Vec<TopicName> =
            delta.deleted_topics().map(|topic| topic.name.clone()).filter(is_other).collect();
        if !deleted.is_empty() {
            let shards = self.inner.shards.all();
            self.inner.env.tasks.spawn_data(delete_offsets_of_topics(shards, deleted));
        }
    }
}

/// Settings of groups that another version wrote: each is told when it comes or changes.
fn warn_about_ignored_configs(delta: &MetadataDelta) {
    for resource in
        delta.changed_configs().filter(|resource| resource.kind == ConfigResourceType::Group)
    {
        let left_out = |image: &Image| {
            image.configs(resource).map(|own| ignored_group_settings(own)).unwrap_or_default()
        };
        let before = left_out(&delta.before);
        let is_new = |left: &IgnoredSetting| !before.contains(left);
        for left in left_out(&delta.after).into_iter().filter(is_new) {
            let IgnoredSetting { name: key, value, reason, fallback: instead } = left;
            let group = &*resource.name;
            tracing::warn!(group, key, value, reason, %instead, "group setting left out");
        }
    }
}

impl GroupCoordinatorInner {
    fn start_shard(self: &Arc<Self>, journal: Arc<dyn Journal>) -> Runtime<GroupMachine> {
        let (env, world, tell) = (self.env.clone(), self.world.clone(), self.on_effect.clone());
        let shared = Arc::downgrade(self);
        let on_effect = Box::new(move |effect, _epoch| match effect {
            GroupEffect::ResolveRegexes { group_id, regexes } => {
                spawn_regex_resolution(&shared, group_id, regexes);
            }
            effect => tell(effect),
        });
        let runtime = Runtime::new(GroupMachine::default(), journal, env, world, on_effect);
        self.env.tasks.spawn_data(runtime.run());
        runtime
    }
}

/// Looks the topics of a group's regular expressions up, and tells the group.
fn spawn_regex_resolution(
    shared: &Weak<GroupCoordinatorInner>,
    group_id: GroupId,
    regexes: Vec<Arc<str>>,
) {
    let Some(shared) = shared.upgrade() else { return };
    let env = shared.env.clone();
    env.tasks.clone().spawn_data(async move {
        let coordinator = GroupCoordinator { inner: shared };
        let (image, now_ms) = (coordinator.image(), env.clock.wall_ms());
        let resolve = move || consumer::resolve_regexes(&regexes, &image, now_ms);
        let Ok(resolved) = env.tasks.spawn_blocking(resolve).await else { return };
        let resolved = GroupRequest::RegexesResolved(group_id.clone(), resolved);
        // Nobody waits: a coordinator that is gone takes the question with it.
        drop(coordinator.submit(&group_id, resolved));
    });
}

/// Writes tombstones for the offsets of topics that are gone. What a partition misses (it is not
/// led here, or fails) its next leader keeps until it expires, as in Kafka.
async fn delete_offsets_of_topics(shards: Arc<ShardMap<GroupMachine>>, topics: Vec<TopicName>) {
    for shard in shards.values() {
        let request = || GroupRequest::TopicsDeleted(topics.clone());
        while let Ok((GroupAnswer::TopicsDeleted(DeletionProgress::Partial), _)) =
            shard.submit(request()).await
        {}
    }
}

pub(super) fn validate_group_id(group_id: &str) -> Result<(), GroupClientError> {
    if group_id.is_empty() { Err(GroupClientError::InvalidGroupId) } else { Ok(()) }
}

/// What it means that a machine gave no answer. Kafka sends the client to another broker where
/// this one's storage failed or its leadership ended.
pub(super) fn to_group_error(error: &SubmitError) -> GroupError {
    let not_now = match error {
        SubmitError::NotReady(NotReadyError::NotEnoughReplicas) => {
            RetriableGroupError::NotAvailable
        }
        SubmitError::NotReady(NotReadyError::NotLeader | NotReadyError::Storage)
        | SubmitError::Interrupted => RetriableGroupError::NotCoordinator,
        SubmitError::Loading => RetriableGroupError::Loading,
        SubmitError::ProducerRejected(fault) => return (*fault).into(),
    };
    not_now.into()
}
