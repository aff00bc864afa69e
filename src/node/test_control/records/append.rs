//! Creates the topics of staged records, and appends their batches at the leaders with `acks=all`.

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::staging::{StagedBatch, StagedRecords};
use super::{SeedResult, TestControl, TestError};
use crate::test_control::brokers::RunningBrokers;
use crate::{TopicSpec, topics};
use ottla_base::common::{ProducerEpoch, TopicPartition, TxnEnd, VerificationGuard};
use ottla_broker::Broker;
use ottla_replica::{
    PartitionAppend, ProduceParams, ProduceResult, ReplicaError, RetriableReplicaError,
};

/// How much a leader appends before it waits for its followers.
const WINDOW_BYTES: usize = 4 << 20;
/// Any version would do, since the batches are not compressed.
const PRODUCE_VERSION: i16 = 9;
const ACK_TIMEOUT: Duration = Duration::from_secs(60);

impl TestControl {
    /// Creates the file `mark` just before the first record is written.
    pub(super) async fn write_records(
        &self,
        staged: StagedRecords,
        mark: Option<&Path>,
    ) -> Result<SeedResult, TestError> {
        let StagedRecords { count, topics, mut batches, has_gaps } = staged;
        let running = self.running_brokers().await?;
        let image = running.image();
        if !running.has_majority()
            && let Some(name) = topics.keys().find(|name| image.topic(name).is_none())
        {
            let reason = format!("cannot create topic `{name}`; start a majority of the nodes");
            return Err(TestError::Conflict(reason));
        }
        let existing = batches.iter().filter(|it| image.topic(&it.partition.topic).is_some());
        let existing = existing.map(|it| &it.partition).collect();
        wait_for_leaders(&running, existing).await.map_err(TestError::Conflict)?;
        let gap = if has_gaps { Some(gap_marker(&running).await?) } else { None };
        create_missing_topics(&running, &topics).await?;
        if let Some(mark) = mark {
            let written = self.env.files.write_atomic(mark, b"");
            written.map_err(|error| TestError::Failure(format!("{}: {error}", mark.display())))?;
        }
        let failure = |reason| TestError::Failure(format!("{reason}; some records may be written"));
        // A second round follows only if a leader has changed meanwhile.
        while !batches.is_empty() {
            let partitions = batches.iter().map(|it| &it.partition).collect();
            wait_for_leaders(&running, partitions).await.map_err(failure)?;
            for broker in &running.brokers {
                let rest =
                    broker.env.tasks.spawn_data(append_as_leader(broker.clone(), batches, gap));
                batches =
                    rest.await.unwrap_or_else(|error| Err(error.to_string())).map_err(failure)?;
            }
        }
        Ok(SeedResult { count })
    }
}

/// A marker of a producer that never writes a record, and so ends no transaction.
async fn gap_marker(running: &RunningBrokers<'_>) -> Result<TxnEnd, TestError> {
    let broker = &running.brokers[0];
    let ids = broker.producer_ids.clone();
    let allocated = broker.env.tasks.spawn_data(async move { ids.allocate().await }).await;
    let allocated = allocated.map_err(|error| TestError::Failure(error.to_string()))?;
    let explain = |error| TestError::Conflict(format!("gaps need a producer id: {error}"));
    Ok(TxnEnd {
        producer_id: allocated.map_err(explain)?,
        producer_epoch: ProducerEpoch(0),
        commit: true,
        coordinator_epoch: 0,
        transaction_version: 0,
        expected_last_offset: None,
    })
}

async fn wait_for_leaders(
    running: &RunningBrokers<'_>,
    mut waiting: BTreeSet<&TopicPartition>,
) -> Result<(), String> {
    let brokers = &running.brokers;
    let attempt = || {
        waiting.retain(|partition| !brokers.iter().any(|it| can_append(it, partition)));
        let Some(partition) = waiting.first() else { return ready(Ok(Ok(()))) };
        let reason =
            format!("{partition} has no leader, or too few replicas in sync; start its nodes");
        let reason =
            running.explain_missing_log(&partition.topic, partition.partition).unwrap_or(reason);
        // No election helps a partition whose replicas are all stopped.
        let may_pass = brokers.iter().any(|broker| may_have_replica(broker, partition));
        ready(if may_pass { Err(reason) } else { Ok(Err(reason)) })
    };
    running.retry(attempt).await?
}

/// Returns when all brokers know each topic with the given number of partitions.
async fn create_missing_topics(
    running: &RunningBrokers<'_>,
    topics: &BTreeMap<Arc<str>, i32>,
) -> Result<(), TestError> {
    let brokers = &running.brokers;
    let specs = topics.iter().map(|(name, count)| TopicSpec {
        name: name.to_string(),
        partitions: Some(*count),
        replicas: None,
        configs: Default::default(),
    });
    let (creator, specs) = (brokers[0].clone(), specs.collect());
    let created =
        brokers[0].env.tasks.spawn_data(async move { topics::create(&creator, specs).await });
    let created = created.await.map_err(|error| TestError::Failure(error.to_string()))?;
    created.map_err(|error| TestError::Conflict(error.to_string()))?;
    let knows_all = |broker: &Arc<Broker>| {
        let image = broker.image();
        topics.keys().all(|name| image.topic(name).is_some())
    };
    let attempt = || ready(brokers.iter().all(knows_all).then_some(()).ok_or_else(String::new));
    // A topic that does not come has been deleted, which the next step says.
    drop(running.retry(attempt).await);
    let image = running.image();
    for (name, count) in topics {
        if image.topic(name).map(|topic| topic.partition_count()) != Some(*count) {
            let reason = format!("topic `{name}` was changed while the records were read");
            return Err(TestError::Conflict(reason));
        }
    }
    Ok(())
}

/// A broker that has not heard of the partition yet may still get a replica.
fn may_have_replica(broker: &Broker, partition: &TopicPartition) -> bool {
    let image = broker.image();
    let known = image.topic(&partition.topic).and_then(|it| it.partition(partition.partition));
    known.is_none_or(|it| it.replicas.contains(&broker.id))
}

fn can_append(broker: &Broker, partition: &TopicPartition) -> bool {
    let replica = broker.replicas.topics.partition(&partition.topic, partition.partition);
    replica.is_some_and(|replica| replica.is_writable())
}

/// Appends the batches of the partitions that `broker` leads, and returns the others.
async fn append_as_leader(
    broker: Arc<Broker>,
    batches: Vec<StagedBatch>,
    gap: Option<TxnEnd>,
) -> Result<Vec<StagedBatch>, String> {
    // Once a batch is left to another round, the later ones of its partition must follow it.
    let (mut rest, mut skipped) = (Vec::new(), BTreeSet::new());
    let mut batches = batches.into_iter().peekable();
    while batches.peek().is_some() {
        let (mut window, mut window_bytes) = (Vec::new(), 0);
        while window_bytes < WINDOW_BYTES
            && let Some(batch) = batches.next()
        {
            let partition = batch.partition.clone();
            if !skipped.contains(&partition) && can_append(&broker, &partition) {
                let bytes =
                    batch.load().map_err(|error| format!("cannot read a batch: {error}"))?;
                window_bytes += bytes.len();
                if let Some(result) = append(&broker, &partition, bytes).await? {
                    let marked = gap.map(|marker| append_marker(&broker, &partition, marker));
                    window.extend(
                        [result].into_iter().chain(marked).map(|it| (partition.clone(), it)),
                    );
                    continue;
                }
            }
            skipped.insert(partition);
            rest.push(batch);
        }
        for (partition, result) in window {
            for appended in result.wait().await {
                appended.result.map_err(|error| format!("{partition}: {error}"))?;
            }
        }
        tokio::task::yield_now().await;
    }
    Ok(rest)
}

fn append_marker(broker: &Broker, partition: &TopicPartition, marker: TxnEnd) -> ProduceResult {
    let replica = broker.replicas.topics.partition(&partition.topic, partition.partition);
    let replica = replica.ok_or(RetriableReplicaError::UnknownPartition.into());
    broker.replicas.writer.append_markers(vec![(replica, marker)], ACK_TIMEOUT)
}

/// Returns `None` if nothing was written because the leader or the ISR has just changed.
async fn append(
    broker: &Broker,
    partition: &TopicPartition,
    records: Bytes,
) -> Result<Option<ProduceResult>, String> {
    use RetriableReplicaError::{NotEnoughReplicas, NotLeader, UnknownPartition};
    let topic = broker.replicas.topics.by_name(&partition.topic).ok_or(UnknownPartition.into());
    let verification_guard = VerificationGuard::NotRequired;
    let params = ProduceParams {
        acks: -1,
        timeout: ACK_TIMEOUT,
        version: PRODUCE_VERSION,
        internal_topics_allowed: false,
        partitions: vec![PartitionAppend {
            topic,
            partition: partition.partition,
            records,
            verification_guard,
        }],
        heavy_check_time: None,
    };
    let result = broker.replicas.writer.produce(params).await;
    let ProduceResult::Complete(results) = &result else { return Ok(Some(result)) };
    match &results[0].result {
        Ok(()) => Ok(Some(result)),
        Err(ReplicaError::Retriable(NotLeader { .. } | NotEnoughReplicas { .. })) => Ok(None),
        Err(error) => Err(format!("{partition}: {error}")),
    }
}
