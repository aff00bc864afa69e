//! The offset methods of [`GroupCoordinator`]. They resolve topics against the metadata image,
//! reject unknown partitions and pass the rest on to the group's shard.

use std::future::ready;

use indexmap::map::{Entry, IndexMap};

use crate::group::coordinator::{GroupCoordinator, to_group_error, validate_group_id};
use crate::group::error::{GroupClientError, GroupError, RetriableGroupError};
use crate::group::state::{GroupMachine, OffsetKey};
use crate::group::types::{
    FetchedOffset, FetchedTopicOffsets, OffsetCommitParams, OffsetCommitTopic, OffsetDeleteParams,
    OffsetFetchParams, OffsetFetchTopic, OffsetTopicResult, OffsetTransaction,
};
use crate::txn::TxnCoordinatorError;
use ottla_base::common::{TopicId, TopicName, TxnEnd};
use ottla_metadata::Image;

impl GroupCoordinator {
    /// Handles OffsetCommit. Returns one result per partition, with unknown topics first, as in
    /// Kafka. A group-level error is reported for every partition that exists.
    pub async fn commit_offsets(&self, params: OffsetCommitParams) -> Vec<OffsetTopicResult> {
        let results = self.resolve_and_commit(params, ready(Ok(None))).await;
        self.report_commits(&results);
        results
    }

    /// Handles TxnOffsetCommit, with results as for [`Self::commit_offsets`]. The offsets become
    /// visible when the transaction commits. `admission` is the transaction coordinator's approval;
    /// it is not awaited if none of the partitions exists.
    pub async fn commit_in_transaction(
        &self,
        params: OffsetCommitParams,
        admission: impl Future<Output = Result<OffsetTransaction, TxnCoordinatorError>> + Send,
    ) -> Vec<OffsetTopicResult> {
        let group_id = params.group_id.clone();
        let admission = async move {
            validate_group_id(&group_id)?;
            Ok(Some(admission.await?))
        };
        let results = self.resolve_and_commit(params, admission).await;
        self.report_commits(&results);
        results
    }

    async fn resolve_and_commit(
        &self,
        mut params: OffsetCommitParams,
        transaction: impl Future<Output = Result<Option<OffsetTransaction>, GroupError>> + Send,
    ) -> Vec<OffsetTopicResult> {
        let image = self.image();
        let mut rejected = Vec::new();
        let mut known = Vec::with_capacity(params.topics.len());
        for topic in std::mem::take(&mut params.topics) {
            match split_off_unknown_partitions(&image, topic, params.by_topic_id) {
                Ok((existing, unknown)) => {
                    rejected.extend(unknown);
                    known.extend(Some(existing).filter(|topic| !topic.partitions.is_empty()));
                }
                Err(unknown) => rejected.push(unknown),
            }
        }
        if known.is_empty() {
            return merge_results(rejected, Vec::new());
        }

        params.topics = known;
        let requested: Vec<(TopicId, TopicName, Vec<i32>)> =
            params.topics.iter().map(topic_partitions).collect();
        let committed = match transaction.await {
            Ok(transaction) => {
                self.submit_commit(OffsetCommitParams { transaction, ..params }).await
            }
            Err(error) => Err(error),
        };
        let committed = committed.unwrap_or_else(|error| {
            let reject = |(id, name, partitions)| reject_partitions(id, name, partitions, &error);
            requested.into_iter().map(reject).collect()
        });
        merge_results(rejected, committed)
    }

    async fn submit_commit(
        &self,
        params: OffsetCommitParams,
    ) -> Result<Vec<OffsetTopicResult>, GroupError> {
        self.check_memory(&params.group_id, |machine| adds_offsets(machine, &params))?;
        self.submit(&params.group_id.clone(), params).await?
    }

    /// Appends a transaction marker to a partition of `__consumer_offsets`. The append happens
    /// before this returns; the future resolves when it is committed.
    ///
    /// # Errors
    /// [`GroupError::Retriable`] if a retry may succeed, [`GroupError::Producer`] if it never will.
    pub fn end_transaction(
        &self,
        partition: i32,
        end: TxnEnd,
    ) -> impl Future<Output = Result<(), GroupError>> + Send + use<> {
        self.submit_to_partition(partition, end)
    }

    /// Handles OffsetFetch for one group. Returns one entry per requested partition, with unknown
    /// topic ids last.
    pub async fn fetch_offsets(
        &self,
        params: OffsetFetchParams,
    ) -> Result<Vec<FetchedTopicOffsets>, GroupError> {
        let image = self.image();
        let mut requested = None;
        let mut unknown = Vec::new();
        if let Some(topics) = params.topics {
            let mut known = Vec::with_capacity(topics.len());
            for topic in topics {
                match resolve_topic_name(&image, topic.id, &topic.name, params.by_topic_id) {
                    Some(name) => known.push(OffsetFetchTopic { name, ..topic }),
                    None => unknown.push(reject_unknown_topic_id(topic)),
                }
            }
            requested = Some(known);
        }

        let shard = self.shard_for_group(&params.group_id)?;
        let query = |machine: &GroupMachine| {
            if let Some(group) = machine.modern_group(&params.group_id)
                && !machine.is_share_group(&params.group_id)
            {
                group.validate_offset_fetch(
                    &params.group_id,
                    params.member_id.as_ref(),
                    params.member_epoch,
                )?;
            }
            let group_id = &params.group_id;
            let mut fetched =
                machine.fetch_offsets(group_id, requested.as_deref(), params.require_stable);
            for topic in &mut fetched {
                let current_id = image.topics().id(&topic.name).unwrap_or(TopicId::NONE);
                machine.hide_offsets_of_predecessor(
                    group_id,
                    topic,
                    current_id,
                    requested.is_none(),
                );
            }
            fetched.retain(|topic| requested.is_some() || !topic.partitions.is_empty());
            Ok(fetched)
        };
        let fetch = shard.read_last_committed(query, |record| {
            record.is_none_or(|record| record.affects_offset_fetch(&params.group_id))
        });
        let fetched: Result<_, GroupError> =
            fetch.await.map_err(|error| match to_group_error(&error) {
                // Consumers before 3.9 treat COORDINATOR_NOT_AVAILABLE as fatal here.
                GroupError::Retriable(RetriableGroupError::NotAvailable) => {
                    RetriableGroupError::NotCoordinator.into()
                }
                error => error,
            })?;
        let mut fetched = fetched?;

        if params.by_topic_id && requested.is_none() {
            // The response identifies topics by id, so topics without one are omitted.
            fetched.retain_mut(|topic| {
                topic.id = image.topics().id(&topic.name).unwrap_or(TopicId::NONE);
                topic.id != TopicId::NONE
            });
        }
        fetched.extend(unknown);
        Ok(fetched)
    }

    /// Handles OffsetDelete. Returns one result per partition, with unknown partitions first.
    pub async fn delete_offsets(
        &self,
        mut params: OffsetDeleteParams,
    ) -> Result<Vec<OffsetTopicResult>, GroupError> {
        validate_group_id(&params.group_id)?;
        let image = self.image();
        let mut rejected = Vec::new();
        let mut known = Vec::new();
        for (name, partitions) in std::mem::take(&mut params.topics) {
            let topic = image.topic(&name);
            let exists = |index: &i32| topic.is_some_and(|t| t.partition(*index).is_some());
            let (existing, missing): (Vec<i32>, Vec<i32>) =
                partitions.into_iter().partition(exists);
            if topic.is_none() || !missing.is_empty() {
                let error = GroupClientError::UnknownTopicOrPartition.into();
                rejected.push(reject_partitions(TopicId::NONE, name.clone(), missing, &error));
            }
            if !existing.is_empty() {
                known.push((name, existing));
            }
        }
        params.topics = known;
        let deleted = self.submit(&params.group_id.clone(), params).await??;
        Ok(merge_results(rejected, deleted))
    }
}

/// Whether the commit includes a partition for which the group has no offset yet.
fn adds_offsets(machine: &GroupMachine, params: &OffsetCommitParams) -> bool {
    params.topics.iter().any(|topic| {
        let key =
            |partition| OffsetKey::new(params.group_id.clone(), topic.name.clone(), partition);
        topic
            .partitions
            .iter()
            .any(|commit| machine.committed_offset(&key(commit.partition)).is_none())
    })
}

/// Returns the name of a topic requested by id or by name, or `None` for an unknown id.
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

/// Splits `topic` into the partitions that exist and the errors for those that do not. Returns
/// `Err` if the topic itself is unknown.
fn split_off_unknown_partitions(
    image: &Image,
    topic: OffsetCommitTopic,
    by_id: bool,
) -> Result<(OffsetCommitTopic, Option<OffsetTopicResult>), OffsetTopicResult> {
    let (id, _, indexes) = topic_partitions(&topic);
    let Some(name) = resolve_topic_name(image, id, &topic.name, by_id) else {
        let error = GroupClientError::UnknownTopicId(id).into();
        return Err(reject_partitions(id, topic.name, indexes, &error));
    };
    let error = GroupClientError::UnknownTopicOrPartition.into();
    let Some(image_topic) = image.topic(&name) else {
        return Err(reject_partitions(id, name, indexes, &error));
    };
    let (existing, missing): (Vec<_>, Vec<_>) = topic
        .partitions
        .into_iter()
        .partition(|commit| image_topic.partition(commit.partition).is_some());
    let missing: Vec<i32> = missing.iter().map(|commit| commit.partition).collect();
    let unknown =
        (!missing.is_empty()).then(|| reject_partitions(id, name.clone(), missing, &error));
    // Kafka 4.4 stores the topic id even if the offset was committed by name.
    Ok((OffsetCommitTopic { id: image_topic.id, name, partitions: existing }, unknown))
}

fn topic_partitions(topic: &OffsetCommitTopic) -> (TopicId, TopicName, Vec<i32>) {
    let partitions = topic.partitions.iter().map(|commit| commit.partition).collect();
    (topic.id, topic.name.clone(), partitions)
}

fn reject_partitions(
    id: TopicId,
    name: TopicName,
    partitions: Vec<i32>,
    error: &GroupError,
) -> OffsetTopicResult {
    let reject = |partition| (partition, Err(error.clone()));
    OffsetTopicResult { id, name, partitions: partitions.into_iter().map(reject).collect() }
}

fn reject_unknown_topic_id(topic: OffsetFetchTopic) -> FetchedTopicOffsets {
    let partitions = topic.partitions.iter().map(|partition| FetchedOffset {
        result: Err(GroupClientError::UnknownTopicId(topic.id).into()),
        ..FetchedOffset::new(*partition, None)
    });
    FetchedTopicOffsets { id: topic.id, partitions: partitions.collect(), name: topic.name }
}

/// Merges the results into one entry per topic, with rejected partitions first. If nothing was
/// rejected, the entries stay as requested, including duplicate topics, as in Kafka.
fn merge_results(
    rejected: Vec<OffsetTopicResult>,
    decided: Vec<OffsetTopicResult>,
) -> Vec<OffsetTopicResult> {
    if rejected.is_empty() {
        return decided;
    }
    let mut merged: IndexMap<_, OffsetTopicResult> = IndexMap::new();
    for result in rejected.into_iter().chain(decided) {
        // Entries for unknown topic ids have no name, so they are keyed by id.
        match merged.entry((result.name.clone(), result.name.is_empty().then_some(result.id))) {
            Entry::Occupied(topic) => topic.into_mut().partitions.extend(result.partitions),
            Entry::Vacant(entry) => _ = entry.insert(result),
        }
    }
    merged.into_values().collect()
}
