//! The coordinator's offset requests: topics are checked against the image, those that are there
//! go to the group's machine.

use std::future::ready;

use indexmap::map::{Entry, IndexMap};

use super::coordinator::{GroupCoordinator, to_group_error, validate_group_id};
use super::error::{GroupClientError, GroupError, RetriableGroupError};
use super::machine::{GroupAnswer, GroupRequest};
use super::state::{GroupMachine, OffsetKey};
use super::types::{
    FetchedOffset, FetchedTopicOffsets, OffsetCommitParams, OffsetCommitTopic, OffsetDeleteParams,
    OffsetFetchParams, OffsetFetchTopic, OffsetTopicResult, OffsetTransaction,
};
use crate::common::{TopicId, TopicName, TxnEnd};
use crate::coordinator::mismatched;
use crate::coordinator::txn::TxnCoordinatorError;
use crate::metadata::Image;

impl GroupCoordinator {
    /// OffsetCommit: an outcome for each partition; topics that are not there come first, as Kafka
    /// has it. What the group itself refuses, it refuses for every partition that is there.
    pub async fn commit_offsets(&self, ask: OffsetCommitParams) -> Vec<OffsetTopicResult> {
        self.report_commits(self.resolve_and_commit(ask, ready(Ok(None))).await)
    }

    /// TxnOffsetCommit, answered as [`Self::commit_offsets`]. What is committed counts once its
    /// transaction has ended.
    /// - `admitted`: awaited unless no partition is there.
    pub async fn commit_in_transaction(
        &self,
        ask: OffsetCommitParams,
        admitted: impl Future<Output = Result<OffsetTransaction, TxnCoordinatorError>> + Send,
    ) -> Vec<OffsetTopicResult> {
        let group_id = ask.group_id.clone();
        let admitted = async move {
            validate_group_id(&group_id)?;
            Ok(Some(admitted.await?))
        };
        self.report_commits(self.resolve_and_commit(ask, admitted).await)
    }

    async fn resolve_and_commit(
        &self,
        mut ask: OffsetCommitParams,
        transaction: impl Future<Output = Result<Option<OffsetTransaction>, GroupError>> + Send,
    ) -> Vec<OffsetTopicResult> {
        let image = self.image();
        let mut outcomes = Vec::new();
        let mut known = Vec::with_capacity(ask.topics.len());
        for topic in std::mem::take(&mut ask.topics) {
            match split_off_unknown_partitions(&image, topic, ask.by_topic_id) {
                Ok((is_there, None)) => known.push(is_there),
                Ok((is_there, Some(unknown))) => {
                    outcomes.push(unknown);
                    known.extend(Some(is_there).filter(|topic| !topic.partitions.is_empty()));
                }
                Err(unknown) => outcomes.push(unknown),
            }
        }
        if known.is_empty() {
            return merge_results(outcomes, Vec::new());
        }
        ask.topics = known;
        let sent: Vec<(TopicId, TopicName, Vec<i32>)> =
            ask.topics.iter().map(topic_partitions).collect();
        let committed = match transaction.await {
            Ok(transaction) => self.submit_commit(OffsetCommitParams { transaction, ..ask }).await,
            Err(error) => Err(error),
        };
        let committed = committed.unwrap_or_else(|error| {
            let refuse = |(id, name, partitions)| reject_partitions(id, name, partitions, &error);
            sent.into_iter().map(refuse).collect()
        });
        merge_results(outcomes, committed)
    }

    async fn submit_commit(
        &self,
        ask: OffsetCommitParams,
    ) -> Result<Vec<OffsetTopicResult>, GroupError> {
        self.check_memory(&ask.group_id, |groups| adds_offsets(groups, &ask))?;
        match self.submit(&ask.group_id.clone(), GroupRequest::Commit(ask)).await? {
            GroupAnswer::Commit(outcome) => outcome,
            other => mismatched(&other),
        }
    }

    /// Writes the end of a transaction into a partition of `__consumer_offsets` before this
    /// returns; it is committed when the future is done.
    ///
    /// # Errors
    /// [`NotNow`]: tried again it may succeed; [`GroupError::Producer`]: it never will.
    pub fn end_transaction(
        &self,
        partition: i32,
        end: TxnEnd,
    ) -> impl Future<Output = Result<(), GroupError>> + Send + use<> {
        let ended = self.submit_to_partition(partition, GroupRequest::EndTransaction(end));
        async move {
            match ended.await? {
                GroupAnswer::EndTransaction => Ok(()),
                other => mismatched(&other),
            }
        }
    }

    /// OffsetFetch for one group: an entry for each partition asked for, unknown topic ids last.
    pub async fn fetch_offsets(
        &self,
        ask: OffsetFetchParams,
    ) -> Result<Vec<FetchedTopicOffsets>, GroupError> {
        let image = self.image();
        let (mut asked, mut unknown) = (None, Vec::new());
        if let Some(topics) = ask.topics {
            let mut known = Vec::with_capacity(topics.len());
            for topic in topics {
                match resolve_topic_name(&image, topic.id, &topic.name, ask.by_topic_id) {
                    Some(name) => known.push(OffsetFetchTopic { name, ..topic }),
                    None => unknown.push(reject_unknown_topic_id(topic)),
                }
            }
            asked = Some(known);
        }
        let shard = self.shard_for_group(&ask.group_id)?;
        let fetch = shard.read(|groups| {
            if let Some(group) = groups.consumer_group(&ask.group_id) {
                group.validate_offset_fetch(
                    &ask.group_id,
                    ask.member_id.as_ref(),
                    ask.member_epoch,
                )?;
            }
            Ok(groups.fetch_offsets(&ask.group_id, asked.as_deref(), ask.require_stable))
        });
        let fetched: Result<_, GroupError> =
            fetch.await.map_err(|error| match to_group_error(&error) {
                // Consumers before 3.9 do not know the other code here and would give up.
                GroupError::Retriable(RetriableGroupError::NotAvailable) => {
                    RetriableGroupError::NotCoordinator.into()
                }
                error => error,
            })?;
        let mut fetched = fetched?;
        if ask.by_topic_id && asked.is_none() {
            // What has no id cannot be said.
            fetched.retain_mut(|topic| {
                topic.id = image.topics().id(&topic.name).unwrap_or(TopicId::NONE);
                topic.id != TopicId::NONE
            });
        }
        fetched.extend(unknown);
        Ok(fetched)
    }

    /// OffsetDelete: an outcome for each partition; those that are not there come first.
    pub async fn delete_offsets(
        &self,
        mut ask: OffsetDeleteParams,
    ) -> Result<Vec<OffsetTopicResult>, GroupError> {
        validate_group_id(&ask.group_id)?;
        let image = self.image();
        let (mut outcomes, mut known) = (Vec::new(), Vec::new());
        for (name, partitions) in std::mem::take(&mut ask.topics) {
            let topic = image.topic(&name);
            let is_there = |index: &i32| topic.is_some_and(|t| t.partition(*index).is_some());
            let (there, missing): (Vec<i32>, Vec<i32>) = partitions.into_iter().partition(is_there);
            if !missing.is_empty() {
                let error = GroupClientError::UnknownTopicOrPartition.into();
                outcomes.push(reject_partitions(TopicId::NONE, name.clone(), missing, &error));
            }
            if !there.is_empty() {
                known.push((name, there));
            }
        }
        ask.topics = known;
        match self.submit(&ask.group_id.clone(), GroupRequest::DeleteOffsets(ask)).await? {
            GroupAnswer::DeleteOffsets(deleted) => Ok(merge_results(outcomes, deleted?)),
            other => mismatched(&other),
        }
    }
}

/// Whether the commit names a partition for which its group has no offset yet.
fn adds_offsets(groups: &GroupMachine, ask: &OffsetCommitParams) -> bool {
    ask.topics.iter().any(|topic| {
        let key = |partition| OffsetKey::new(ask.group_id.clone(), topic.name.clone(), partition);
        topic.partitions.iter().any(|sent| groups.committed_offset(&key(sent.partition)).is_none())
    })
}

/// The name of a topic that was asked for by id or by name; `None` for an id that no topic has.
fn resolve_topic_name(
    image: &Image,
    id: TopicId,
    name: &TopicName,
    by_id: bool,
) -> Option<TopicName> {
    if !by_id {
        return Some(name.clone());
    }
    image.topics().by_id(id).map(|topic| topic.name.clone())
}

/// Parts the partitions that are there from those that are not. An error: none is.
fn split_off_unknown_partitions(
    image: &Image,
    topic: OffsetCommitTopic,
    by_id: bool,
) -> Result<(OffsetCommitTopic, Option<OffsetTopicResult>), OffsetTopicResult> {
    let (id, _, all) = topic_partitions(&topic);
    let Some(name) = resolve_topic_name(image, id, &topic.name, by_id) else {
        return Err(reject_partitions(
            id,
            topic.name,
            all,
            &GroupClientError::UnknownTopicId(id).into(),
        ));
    };
    let error = GroupClientError::UnknownTopicOrPartition.into();
    let Some(found) = image.topic(&name) else {
        return Err(reject_partitions(id, name, all, &error));
    };
    let (there, missing): (Vec<_>, Vec<_>) =
        topic.partitions.into_iter().partition(|sent| found.partition(sent.partition).is_some());
    let missing: Vec<i32> = missing.iter().map(|sent| sent.partition).collect();
    let unknown =
        (!missing.is_empty()).then(|| reject_partitions(id, name.clone(), missing, &error));
    // Kafka 4.4 keeps the id with an offset that is committed by name, too.
    Ok((OffsetCommitTopic { id: found.id, name, partitions: there }, unknown))
}

fn topic_partitions(topic: &OffsetCommitTopic) -> (TopicId, TopicName, Vec<i32>) {
    let partitions = topic.partitions.iter().map(|sent| sent.partition).collect();
    (topic.id, topic.name.clone(), partitions)
}

fn reject_partitions(
    id: TopicId,
    name: TopicName,
    partitions: Vec<i32>,
    error: &GroupError,
) -> OffsetTopicResult {
    let refuse = |partition| (partition, Err(error.clone()));
    OffsetTopicResult { id, name, partitions: partitions.into_iter().map(refuse).collect() }
}

fn reject_unknown_topic_id(topic: OffsetFetchTopic) -> FetchedTopicOffsets {
    let partitions = topic.partitions.iter().map(|partition| FetchedOffset {
        result: Err(GroupClientError::UnknownTopicId(topic.id).into()),
        ..FetchedOffset::new(*partition, None)
    });
    FetchedTopicOffsets { id: topic.id, partitions: partitions.collect(), name: topic.name }
}

/// One entry for each topic, with its refused partitions first. Where none was refused Kafka leaves
/// the entries as they were asked for, even two of the same topic.
fn merge_results(
    refused: Vec<OffsetTopicResult>,
    decided: Vec<OffsetTopicResult>,
) -> Vec<OffsetTopicResult> {
    if refused.is_empty() {
        return decided;
    }
    let mut merged: IndexMap<_, OffsetTopicResult> = IndexMap::new();
    for outcome in refused.into_iter().chain(decided) {
        // An id that no topic has comes without a name.
        match merged.entry((outcome.name.clone(), outcome.name.is_empty().then_some(outcome.id))) {
            Entry::Occupied(topic) => topic.into_mut().partitions.extend(outcome.partitions),
            Entry::Vacant(place) => _ = place.insert(outcome),
        }
    }
    merged.into_values().collect()
}
