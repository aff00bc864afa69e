//! Has the share coordinator initialize and delete the share partitions that a group's record marks
//! for it, and then records that. A task does this, and repeats it until it succeeds.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use super::state::{Share, ShareDraft, StateTopic, StateTopics};
use crate::group::classic::ClassicGroups;
use crate::group::coordinator::{GroupCoordinator, to_group_error};
use crate::group::decider::{GroupDecider, GroupRequest};
use crate::group::error::{GroupError, RetriableGroupError};
use crate::group::machine::GroupEffect;
use crate::group::types::GroupId;
use crate::hash::partition_for;
use crate::shards::knows_leadership;
use crate::share::{ShareStateParams, ShareStateResult, StateOperation};
use ottla_base::common::{NO_OFFSET, TopicId, lock};
use ottla_base::machine::RuntimeState;
use ottla_metadata::{GROUP_TOPIC, Image};
use ottla_protocol::records::share_state::SharePartitionKey;

const RETRY_DELAY: Duration = Duration::from_millis(250);

type PendingResults = Pin<Box<dyn Future<Output = Vec<ShareStateResult>> + Send>>;
/// Takes operations to their share coordinators, and returns the results in the same order.
pub type ShareStateCaller = Box<dyn Fn(Vec<ShareStateParams>) -> PendingResults + Send + Sync>;

#[derive(Default)]
pub struct ShareSyncs {
    caller: OnceLock<ShareStateCaller>,
    /// A group takes the turn that its id hashes to.
    turns: [tokio::sync::Mutex<()>; 32],
    /// The groups for which a task has yet to begin.
    scheduled: Mutex<BTreeSet<GroupId>>,
}

fn is_pending(topic: &StateTopic) -> bool {
    topic.is_deleting() || !topic.initializing.is_empty()
}

impl ShareDraft {
    /// Records what `edit` changes, and has a task see to the work that remains.
    pub fn edit_state_topics(&mut self, edit: impl FnOnce(&mut StateTopics)) {
        let mut topics = self.group.state_topics().clone();
        edit(&mut topics);
        if topics == *self.group.state_topics() {
            return;
        }
        if topics.values().any(is_pending) {
            self.effects.push(GroupEffect::SyncShareState(self.id.clone()));
        }
        self.push_detail(Some(Arc::new(topics)));
    }
}

impl GroupDecider<'_> {
    /// Starts a task for each group that has unfinished work or a deleted topic.
    pub fn resume_share_syncs(&mut self) {
        for (group_id, _) in self.state.groups_from(GroupId::default()) {
            let Some(group) = self.state.group::<Share>(group_id) else { continue };
            let mut topics = group.state_topics().iter();
            if topics.any(|(id, it)| is_pending(it) || self.image.topics().by_id(*id).is_none()) {
                self.decision.effects.push(GroupEffect::SyncShareState(group_id.clone()));
            }
        }
    }
}

pub struct ResumeShareSyncs;

impl GroupRequest for ResumeShareSyncs {
    type Response = ();

    fn handle(self, decider: &mut GroupDecider<'_>, _: &mut ClassicGroups) {
        decider.resume_share_syncs();
    }
}

/// See [`GroupCoordinator::edit_share_group`].
struct ShareGroupEdit<'a, F>(&'a GroupId, F);

impl<T: Send + 'static, F> GroupRequest for ShareGroupEdit<'_, F>
where
    F: FnOnce(&mut ShareDraft, &Image) -> Result<T, GroupError>,
{
    type Response = Result<T, GroupError>;

    fn handle(self, decider: &mut GroupDecider<'_>, groups: &mut ClassicGroups) -> Self::Response {
        let Self(id, edit) = self;
        if !knows_leadership(&decider.image, GROUP_TOPIC, id, decider.cx.epoch) {
            return Err(RetriableGroupError::Loading.into());
        }
        let mut draft = decider.open_draft(id, true)?;
        let result = edit(&mut draft, &decider.image)?;
        decider.write_draft(groups, &mut draft)?;
        if let Some(watch) = decider.watches.get_mut(id) {
            // The next heartbeat is to look at the topics again.
            watch.checked_image_offset = None;
        }
        Ok(result)
    }
}

impl GroupCoordinator {
    /// Only the first call has an effect.
    pub fn connect_share_state(&self, caller: ShareStateCaller) {
        self.share_syncs().caller.get_or_init(|| caller);
    }

    /// Decides `edit` on the group, or on an empty one that any record then creates.
    pub(super) async fn edit_share_group<T: Send + 'static>(
        &self,
        id: &GroupId,
        edit: impl FnOnce(&mut ShareDraft, &Image) -> Result<T, GroupError>,
    ) -> Result<T, GroupError> {
        let shard = self.shard_for_group(id)?;
        let pending = shard.submit(ShareGroupEdit(id, edit));
        pending.await.map_err(|error| to_group_error(&error))?.0
    }

    pub(super) async fn call_share_state(
        &self,
        operations: Vec<ShareStateParams>,
    ) -> Result<Vec<ShareStateResult>, GroupError> {
        let caller = self.share_syncs().caller.get().ok_or(RetriableGroupError::NotAvailable)?;
        Ok(caller(operations).await)
    }

    pub(in crate::group) async fn take_share_turn(&self, id: &str) -> ShareTurn<'_> {
        let turns = &self.share_syncs().turns;
        turns[partition_for(id, turns.len() as i32) as usize].lock().await
    }

    pub(in crate::group) fn spawn_share_sync(self, id: GroupId) {
        self.env().tasks.clone().spawn_data(async move {
            let (scheduled, mut is_retry) = (&self.share_syncs().scheduled, false);
            while lock(scheduled).insert(id.clone()) {
                if is_retry {
                    self.env().clock.sleep(RETRY_DELAY).await;
                }
                let turn = self.take_share_turn(&id).await;
                lock(scheduled).remove(&id);
                let result = self.sync_share_state(&id, &turn).await;
                // A shard that is elected starts its own tasks. One that has lost replicas also
                // interrupts its requests, but stays loaded.
                let is_loaded = self
                    .shard_for_group(&id)
                    .is_ok_and(|it| matches!(*it.state().borrow(), RuntimeState::Leading { .. }));
                is_retry = is_loaded && matches!(result, Err(GroupError::Retriable(_)));
                if !is_retry {
                    break;
                }
            }
        });
    }

    /// Makes one attempt. A topic advances only as a whole, because the start offset of a partition
    /// depends on whether others are initialized.
    pub(in crate::group) async fn sync_share_state(
        &self,
        id: &GroupId,
        _turn: &ShareTurn<'_>,
    ) -> Result<(), GroupError> {
        let mut operations = self.edit_share_group(id, |it, image| Ok(plan(it, image))).await?;
        if operations.is_empty() {
            return Ok(());
        }
        let results = self.call_share_state(operations.clone()).await?;
        let failures = operations.iter().zip(results).filter(|(_, result)| result.is_err());
        let failed_topics: BTreeSet<TopicId> = failures.map(|(it, _)| it.key.topic_id).collect();
        operations.retain(|params| !failed_topics.contains(&params.key.topic_id));
        let completion = self.edit_share_group(id, |draft, _| {
            draft.edit_state_topics(|topics| operations.iter().for_each(|it| complete(topics, it)));
            Ok(())
        });
        completion.await?;
        if failed_topics.is_empty() {
            Ok(())
        } else {
            Err(RetriableGroupError::NotAvailable.into())
        }
    }
}

type ShareTurn<'a> = tokio::sync::MutexGuard<'a, ()>;

/// Forgets deleted topics, whose state the share coordinator drops by itself, and lists the work.
fn plan(draft: &mut ShareDraft, image: &Image) -> Vec<ShareStateParams> {
    draft.edit_state_topics(|topics| topics.retain(|id, _| image.topics().by_id(*id).is_some()));
    let mut operations = Vec::new();
    for (&topic_id, topic) in draft.group.state_topics() {
        let operation = match topic.is_deleting() {
            true => StateOperation::Delete,
            false => StateOperation::Initialize {
                state_epoch: draft.group.epoch.epoch,
                // All records of a partition that a known topic gains are new to the group.
                start_offset: if topic.initialized.is_empty() { NO_OFFSET } else { 0 },
                keeps_state: true,
            },
        };
        let count = image.topics().by_id(topic_id).map_or(0, |it| it.partition_count());
        for partition in
            (0..count).filter(|it| topic.is_deleting() || topic.initializing.contains(it))
        {
            let key = SharePartitionKey { group_id: draft.id.clone(), topic_id, partition };
            operations.push(ShareStateParams { key, operation: operation.clone() });
        }
    }
    operations
}

fn complete(topics: &mut StateTopics, params: &ShareStateParams) {
    let SharePartitionKey { topic_id, partition, .. } = params.key;
    let Some(topic) = topics.get_mut(&topic_id) else { return };
    match params.operation {
        StateOperation::Delete if topic.is_deleting() => drop(topics.remove(&topic_id)),
        StateOperation::Initialize { .. } if topic.initializing.remove(&partition) => {
            topic.initialized.insert(partition);
        }
        _ => {}
    }
}
