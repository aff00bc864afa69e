//! The entry point for request handlers. [`GroupCoordinator`] routes each request to the shard that
//! owns the group: the runtime of one partition of `__consumer_offsets`. It also follows the
//! metadata, to start and stop shards and to delete the offsets of deleted topics.

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use indexmap::IndexSet;

use super::consumer::{
    ConsumerGroupDescription, ConsumerHeartbeatParams, ConsumerHeartbeatResult,
    DescribeConsumerGroup, StoreResolvedRegexes, resolve_regexes, validate_heartbeat,
};
use super::decider::{DeletionProgress, GroupResponse};
use super::delete::DeleteGroup;
use super::describe::DescribeClassicGroup;
use super::error::{GroupClientError, GroupError, RetriableGroupError};
use super::history::RebalanceHistory;
use super::machine::{GroupEffect, GroupInputs, RecordRetention};
use super::membership::{JOIN_EPOCH, Sender};
use super::metrics::GroupCounts;
use super::offsets::{BeginExpiry, DeleteTopicOffsets};
use super::share::{ResumeShareSyncs, ShareSyncs};
use super::state::GroupMachine;
use super::types::{
    ClassicGroupDescription, GroupId, GroupListing, HeartbeatParams, JoinGroupError, JoinParams,
    JoinResult, LeaveParams, ListGroupsParams, MemberLeaveResult, OffsetTopicResult, SyncParams,
    SyncResult,
};
use crate::hash::partition_for;
use crate::shards::{JournalProvider, ShardMap, Shards};
use ottla_base::common::{BrokerId, TopicName};
use ottla_base::env::{Env, Headroom};
use ottla_base::machine::{Journal, NotReadyError, RequestHandler, Runtime, SubmitError};
use ottla_base::telemetry::RateLimit;
use ottla_config::{GroupKeys, IgnoredSetting, ignored_group_settings};
use ottla_metadata::{ConfigResourceType, GROUP_TOPIC, Image, MetadataDelta, MetadataSubscriber};
use ottla_security::{AclOperation, Authorizer, ClientIdentity, Resource};

/// How often a shortage of memory starts the scan for expired offsets.
const EARLY_EXPIRY_INTERVAL: Duration = Duration::from_secs(60);

/// Receives each [`GroupEffect`] after the decision that produced it is committed.
pub type GroupEffectHandler = Arc<dyn Fn(GroupEffect) + Send + Sync>;

/// The group coordinator of one broker. Clones share the same coordinator.
#[derive(Clone)]
pub struct GroupCoordinator {
    inner: Arc<GroupCoordinatorInner>,
}

struct GroupCoordinatorInner {
    env: Env,
    config: Arc<ArcSwap<GroupKeys>>,
    inputs: Arc<ArcSwap<GroupInputs>>,
    on_effect: GroupEffectHandler,
    shards: Shards<GroupMachine>,
    headroom: Headroom,
    early_expiries: RateLimit,
    authorizer: OnceLock<Arc<dyn Authorizer>>,
    share_syncs: ShareSyncs,
    history: RebalanceHistory,
}

impl GroupCoordinator {
    /// Creates a coordinator without shards; they start as metadata is published. Each decision
    /// reloads `config`, so the caller may swap it at any time.
    pub fn new(
        env: Env,
        broker_id: BrokerId,
        config: Arc<ArcSwap<GroupKeys>>,
        journals: JournalProvider,
        on_effect: GroupEffectHandler,
        headroom: Headroom,
    ) -> Self {
        let inputs =
            Arc::new(ArcSwap::from_pointee(GroupInputs::new(config.clone(), headroom.clone())));
        let shards = Shards::new(GROUP_TOPIC, broker_id, journals);
        let authorizer = OnceLock::new();
        let inner = GroupCoordinatorInner {
            env,
            config,
            inputs,
            on_effect,
            shards,
            headroom,
            early_expiries: RateLimit::once_per(EARLY_EXPIRY_INTERVAL),
            share_syncs: ShareSyncs::default(),
            history: RebalanceHistory::default(),
            authorizer,
        };
        Self { inner: Arc::new(inner) }
    }

    /// Has regular expressions match only topics that `authorizer` lets the member describe. Only
    /// the first call has an effect.
    pub fn restrict_regexes(&self, authorizer: Arc<dyn Authorizer>) {
        self.inner.authorizer.get_or_init(|| authorizer);
    }

    /// Has offsets last as long as their topics' records. Only the first call has an effect.
    pub fn keep_offsets_with_records(&self, retention: RecordRetention) {
        self.inner.inputs.load().record_retention.get_or_init(|| retention);
    }

    pub(super) fn env(&self) -> &Env {
        &self.inner.env
    }

    pub(super) fn share_syncs(&self) -> &ShareSyncs {
        &self.inner.share_syncs
    }

    pub(super) fn history(&self) -> &RebalanceHistory {
        &self.inner.history
    }

    pub(super) fn image(&self) -> Arc<Image> {
        self.inner.inputs.load().image.load_full()
    }

    /// The partition of `__consumer_offsets` that owns `group_id`. Until that topic exists, the
    /// configured partition count is used.
    pub fn coordinator_partition(&self, group_id: &str) -> i32 {
        let image = self.image();
        let partitions = image.topic(GROUP_TOPIC).map(|topic| topic.partition_count());
        let configured = self.inner.config.load().offsets_topic_num_partitions;
        partition_for(group_id, partitions.unwrap_or(configured))
    }

    pub(super) fn shards(&self) -> Arc<ShardMap<GroupMachine>> {
        self.inner.shards.all()
    }

    /// The shard that owns `group_id`, or `NotCoordinator` if it is not on this broker.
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

    /// Submits `request` to the shard that owns `group_id`. The decision is made before this
    /// returns. The future resolves to the response, which is often a `Result` itself, or fails if
    /// the shard cannot respond. Dropping the future abandons the response but not the decision.
    pub(super) fn submit<R>(
        &self,
        group_id: &str,
        request: R,
    ) -> impl Future<Output = Result<GroupResponse<R>, GroupError>> + Send + use<R>
    where
        GroupMachine: RequestHandler<R>,
    {
        self.submit_to_partition(self.coordinator_partition(group_id), request)
    }

    /// Like [`Self::submit`], for a given partition of `__consumer_offsets`.
    pub(super) fn submit_to_partition<R>(
        &self,
        partition: i32,
        request: R,
    ) -> impl Future<Output = Result<GroupResponse<R>, GroupError>> + Send + use<R>
    where
        GroupMachine: RequestHandler<R>,
    {
        let pending = self.shard_for_partition(partition).map(|shard| shard.submit(request));
        async move {
            match pending?.await {
                Ok((response, _)) => Ok(response),
                Err(error) => Err(to_group_error(&error)),
            }
        }
    }

    /// Enforces the memory ceiling (D12). New groups are rejected once the headroom is exhausted.
    /// When it is critical, so is a request that adds members or offsets to an existing group, as
    /// reported by `adds_state`.
    pub(super) fn check_memory(
        &self,
        group_id: &str,
        adds_state: impl FnOnce(&GroupMachine) -> bool,
    ) -> Result<(), GroupError> {
        if !self.inner.headroom.is_tight() {
            return Ok(());
        }
        // The offsets that are only kept for their records go before they can cause a refusal.
        if self.inner.early_expiries.try_acquire(self.env().clock.now().0).is_some() {
            self.shards().values().for_each(|shard| drop(shard.submit(BeginExpiry)));
        }
        if !self.inner.headroom.is_exhausted() {
            return Ok(());
        }
        let is_critical = self.inner.headroom.is_critical();
        let is_rejected = self
            .shard_for_group(group_id)?
            .peek(|machine, _| !machine.has_group(group_id) || is_critical && adds_state(machine));
        match is_rejected {
            Ok(true) => Err(RetriableGroupError::NotAvailable.into()),
            _ => Ok(()),
        }
    }

    /// [`Self::check_memory`] for a heartbeat, which may add its sender to a modern group.
    pub(super) fn check_memory_for_member(
        &self,
        group_id: &str,
        sender: Sender<'_>,
    ) -> Result<(), GroupError> {
        self.check_memory(group_id, |machine| {
            let group = machine.modern_group(group_id);
            sender.epoch == JOIN_EPOCH && !group.is_some_and(|it| it.has_member(sender.member_id))
        })
    }

    /// Handles JoinGroup. If the join takes part in a rebalance, this waits for the new generation.
    pub async fn join_group(&self, params: JoinParams) -> Result<JoinResult, JoinGroupError> {
        let group_id = params.group_id.clone();
        let member_id = params.member_id.clone();
        let reject = |error| JoinGroupError { member_id: member_id.clone(), error };
        self.validate_join(&params).map_err(|error| reject(error.into()))?;
        self.check_memory(&group_id, |_| member_id.is_empty()).map_err(reject)?;
        match self.submit(&group_id, params).await {
            Ok(result) => result,
            // Kafka omits the member id if the error does not come from the group itself.
            Err(error) => Err(JoinGroupError { member_id: "".into(), error }),
        }
    }

    fn validate_join(&self, params: &JoinParams) -> Result<(), GroupClientError> {
        validate_group_id(&params.group_id)?;
        let config = self.inner.config.load();
        let sent_ms = params.session_timeout_ms;
        let min_ms = config.min_session_timeout_ms;
        let max_ms = config.max_session_timeout_ms;
        if (min_ms..=max_ms).contains(&sent_ms) {
            Ok(())
        } else {
            Err(GroupClientError::InvalidSessionTimeout { sent_ms, min_ms, max_ms })
        }
    }

    /// Handles SyncGroup. A follower waits until the leader has sent the assignment.
    pub async fn sync_group(&self, params: SyncParams) -> Result<SyncResult, GroupError> {
        validate_group_id(&params.group_id)?;
        self.submit(&params.group_id.clone(), params).await?
    }

    /// Handles a Heartbeat of the classic protocol, which is decided in `classic/heartbeat.rs`. It
    /// succeeds while the shard is loading, because session timers only start after that.
    pub async fn heartbeat(&self, params: HeartbeatParams) -> Result<(), GroupError> {
        validate_group_id(&params.group_id)?;
        match self.submit(&params.group_id.clone(), params).await {
            Ok(result) => result,
            Err(GroupError::Retriable(RetriableGroupError::Loading)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Handles ConsumerGroupHeartbeat (KIP-848), which is decided in `consumer/heartbeat.rs`.
    ///
    /// # Errors
    /// The errors carry Kafka's messages. A fenced or unknown member must rejoin with epoch 0.
    pub async fn consumer_heartbeat(
        &self,
        params: ConsumerHeartbeatParams,
    ) -> Result<ConsumerHeartbeatResult, GroupError> {
        validate_heartbeat(&params, &self.inner.config.load())?;
        self.check_memory_for_member(&params.group_id, params.sender())?;
        self.submit(&params.group_id.clone(), params).await?
    }

    /// Handles ConsumerGroupDescribe for one group.
    pub async fn describe_consumer_group(
        &self,
        id: GroupId,
    ) -> Result<ConsumerGroupDescription, GroupError> {
        validate_group_id(&id)?;
        self.submit(&id, DescribeConsumerGroup { group_id: id.clone() }).await.unwrap_or_else(Err)
    }

    /// Handles LeaveGroup. Returns one result per member, in request order.
    pub async fn leave_group(
        &self,
        params: LeaveParams,
    ) -> Result<Vec<MemberLeaveResult>, GroupError> {
        validate_group_id(&params.group_id)?;
        self.submit(&params.group_id.clone(), params).await
    }

    /// Handles DescribeGroups. Results are in request order. An unknown group yields
    /// [`GroupClientError::GroupNotFound`], which versions before 6 report as state `Dead`.
    pub async fn describe_groups(
        &self,
        ids: Vec<GroupId>,
    ) -> Vec<(GroupId, Result<ClassicGroupDescription, GroupError>)> {
        let submit =
            |id: GroupId| (self.submit(&id, DescribeClassicGroup { group_id: id.clone() }), id);
        let pending: Vec<_> = ids.into_iter().map(submit).collect();
        let mut described = Vec::with_capacity(pending.len());
        for (response, id) in pending {
            described.push((id, response.await.unwrap_or_else(Err)));
        }
        described
    }

    /// Handles ListGroups for the groups that this broker coordinates.
    pub async fn list_groups(
        &self,
        params: &ListGroupsParams,
    ) -> Result<Vec<GroupListing>, GroupError> {
        let shards = self.inner.shards.all();
        let pending: Vec<_> = shards.values().map(|shard| shard.submit(params.clone())).collect();
        drop(shards);
        let mut listed = Vec::new();
        for response in pending {
            match response.await {
                Ok((groups, _)) => listed.extend(groups),
                Err(SubmitError::NotReady(NotReadyError::DiskStalled)) => {
                    return Err(RetriableGroupError::NotAvailable.into());
                }
                Err(error) => match to_group_error(&error) {
                    GroupError::Retriable(RetriableGroupError::NotCoordinator) => {}
                    error => return Err(error),
                },
            }
        }
        Ok(listed)
    }

    /// Handles DeleteGroups. Returns one result per distinct group id, in request order.
    pub async fn delete_groups(&self, ids: Vec<GroupId>) -> Vec<(GroupId, Result<(), GroupError>)> {
        let mut deleted = Vec::with_capacity(ids.len());
        for id in ids.into_iter().collect::<IndexSet<_>>() {
            let result = self.delete_group(&id).await;
            deleted.push((id, result));
        }
        deleted
    }

    pub(super) async fn delete_group(&self, group_id: &GroupId) -> Result<(), GroupError> {
        let request = || DeleteGroup { group_id: group_id.clone() };
        while self.submit(group_id, request()).await?? == DeletionProgress::Partial {
            if self.read_share_group(group_id).await?.is_ok() {
                self.sync_share_state(group_id, &self.take_share_turn(group_id).await).await?;
            }
        }
        self.history().forget(group_id);
        Ok(())
    }

    /// Counts all groups and offsets, locking one shard at a time.
    pub fn count_groups(&self) -> GroupCounts {
        let mut counts = GroupCounts::default();
        self.inner.shards.all().values().for_each(|shard| counts.add_shard(shard));
        counts
    }

    /// Counts the successful commits for the metrics. This is done from the results, because an
    /// effect in the decision would wake the shard's task for every commit.
    pub(super) fn report_commits(&self, results: &[OffsetTopicResult]) {
        let partitions = results.iter().flat_map(|topic| &topic.partitions);
        let count = partitions.filter(|(_, result)| result.is_ok()).count();
        (self.inner.on_effect)(GroupEffect::OffsetsCommitted { count });
    }

    /// Stops all shards. No request is decided afterwards.
    pub fn stop(&self) {
        self.inner.shards.stop();
    }
}

impl MetadataSubscriber for GroupCoordinator {
    fn on_metadata_update(&self, delta: &MetadataDelta) {
        let inputs = self.inner.inputs.load();
        inputs.image.store(delta.after.clone());
        if delta.created_topics().next().is_some() || delta.has_acl_changes() {
            inputs.regex_refresh_offset.store(delta.after.end_offset, Ordering::Relaxed);
        }
        warn_about_ignored_configs(delta);
        self.inner.shards.apply_delta(delta, |journal| self.inner.start_shard(journal));
        let is_not_offsets_topic = |name: &TopicName| **name != *GROUP_TOPIC;
        let deleted: Vec<TopicName> = delta
            .deleted_topics()
            .map(|topic| topic.name.clone())
            .filter(is_not_offsets_topic)
            .collect();
        if !deleted.is_empty() {
            // Each shard has its own task, because its disk may hang.
            for shard in self.inner.shards.all().values() {
                self.inner
                    .env
                    .tasks
                    .spawn_data(delete_offsets_of_topics(shard.clone(), deleted.clone()));
            }
        }
    }
}

/// Warns about group configs that another version wrote and this one cannot apply. Each is logged
/// once, when it appears or changes.
fn warn_about_ignored_configs(delta: &MetadataDelta) {
    for resource in
        delta.changed_configs().filter(|resource| resource.kind == ConfigResourceType::Group)
    {
        let ignored_configs = |image: &Image| {
            image
                .configs(resource)
                .map(|configs| ignored_group_settings(configs))
                .unwrap_or_default()
        };
        let before = ignored_configs(&delta.before);
        let is_new = |ignored: &IgnoredSetting| !before.contains(ignored);
        for ignored in ignored_configs(&delta.after).into_iter().filter(is_new) {
            let IgnoredSetting { name: key, value, reason, fallback } = ignored;
            let group = &*resource.name;
            tracing::warn!(group, key, value, reason, %fallback, "group setting ignored");
        }
    }
}

impl GroupCoordinatorInner {
    fn start_shard(self: &Arc<Self>, journal: Arc<dyn Journal>) -> Runtime<GroupMachine> {
        let env = self.env.clone();
        let inputs = self.inputs.clone();
        let report = self.on_effect.clone();
        let inner = Arc::downgrade(self);
        let on_effect = Box::new(move |effect, _epoch| match effect {
            GroupEffect::ResolveRegexes { group_id, regexes, client } => {
                spawn_regex_resolution(&inner, group_id, regexes, client);
            }
            GroupEffect::SyncShareState(group_id) => {
                if let Some(inner) = inner.upgrade() {
                    GroupCoordinator { inner }.spawn_share_sync(group_id);
                }
            }
            GroupEffect::RebalanceStarted(ref start) | GroupEffect::MemberLost(ref start) => {
                if let Some(inner) = inner.upgrade() {
                    inner.history.record(start, inner.env.clock.wall_ms());
                }
                report(effect);
            }
            effect => report(effect),
        });
        let runtime = Runtime::new(GroupMachine::default(), journal, env, inputs, on_effect);
        self.env.tasks.spawn_data(runtime.run());
        runtime
    }
}

/// Matches a group's regular expressions against all topics on the blocking pool, then submits the
/// result to the group's shard.
fn spawn_regex_resolution(
    inner: &Weak<GroupCoordinatorInner>,
    group_id: GroupId,
    regexes: Vec<Arc<str>>,
    client: ClientIdentity,
) {
    let Some(inner) = inner.upgrade() else { return };
    let env = inner.env.clone();
    env.tasks.clone().spawn_data(async move {
        let coordinator = GroupCoordinator { inner };
        let image = coordinator.image();
        let now_ms = env.clock.wall_ms();
        let authorizer = coordinator.inner.authorizer.get().cloned();
        let is_visible = move |name: &str| {
            let (operation, topic) = (AclOperation::Describe, Resource::Topic(name));
            authorizer.as_ref().is_none_or(|it| it.allows(&client, operation, topic))
        };
        let resolve = move || resolve_regexes(&regexes, &image, now_ms, is_visible);
        let Ok(resolved) = env.tasks.spawn_blocking(resolve).await else { return };
        let request = StoreResolvedRegexes { group_id: group_id.clone(), resolved };
        // Errors can be ignored: the next leader of the shard requests its own resolution.
        drop(coordinator.submit(&group_id, request));
    });
}

/// Writes tombstones for the offsets of deleted topics. If a shard fails or is not led by this
/// broker, its offsets remain until they expire, as in Kafka.
async fn delete_offsets_of_topics(shard: Arc<Runtime<GroupMachine>>, topics: Vec<TopicName>) {
    shard.wait_for_disk().await;
    drop(shard.submit(ResumeShareSyncs));
    let request = || DeleteTopicOffsets { topics: topics.clone() };
    while let Ok((DeletionProgress::Partial, _)) = shard.submit(request()).await {}
}

pub(super) fn validate_group_id(group_id: &str) -> Result<(), GroupClientError> {
    if group_id.is_empty() { Err(GroupClientError::InvalidGroupId) } else { Ok(()) }
}

/// Maps a runtime failure to a group error. As in Kafka, the client is sent to another broker if
/// this one's storage has failed or its leadership has ended.
pub(super) fn to_group_error(error: &SubmitError) -> GroupError {
    let retriable = match error {
        SubmitError::NotReady(NotReadyError::NotEnoughReplicas | NotReadyError::DiskFull) => {
            RetriableGroupError::NotAvailable
        }
        SubmitError::NotReady(
            NotReadyError::NotLeader | NotReadyError::Storage | NotReadyError::DiskStalled,
        )
        | SubmitError::Interrupted => RetriableGroupError::NotCoordinator,
        SubmitError::Loading => RetriableGroupError::Loading,
        SubmitError::ProducerRejected(error) => return (*error).into(),
    };
    retriable.into()
}
