//! An operator's requests. Those that give records up tell the model which.

use std::collections::BTreeMap;

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
    AlterReplicaLogDirsRequest, BrokerId, DeleteRecordsRequest, ElectLeadersRequest,
    ElectLeadersResponse, TopicName, WriteTxnMarkersRequest,
};

use super::client::{ClusterClient, Destination};
use super::model::{PartitionKey, PartitionModel};
use super::topology::NodeId;
use ottla_base::common::{Offset, ProducerId, TopicId};

/// With fewer replicas, a wiped broker could take the only copy with it.
const FACTOR_MIN: usize = 2;
/// Success, PREFERRED_LEADER_NOT_AVAILABLE and ELECTION_NOT_NEEDED.
const ELECTION_CODES: [i16; 3] = [0, 80, 84];
/// Success, INVALID_REPLICA_ASSIGNMENT (a broker has not registered yet, or a cancellation would
/// lose records) and NO_REASSIGNMENT_IN_PROGRESS.
const REASSIGNMENT_CODES: [i16; 3] = [0, 39, 85];

pub async fn move_any_partition(client: &mut ClusterClient) -> Option<()> {
    let via = client.brokers[client.below(client.brokers.len())];
    let topics = client.metadata(via).await?.topics;
    let topic = topics.get(client.below(topics.len().max(1)))?;
    let (name, index) = (topic.name.clone()?, client.below(topic.partitions.len().max(1)) as i32);
    if client.below(3) == 0 {
        return elect_preferred(client, name, index).await;
    }
    let mut candidates = client.brokers.clone();
    let factor_min = FACTOR_MIN.min(client.factor as usize);
    let factor = factor_min + client.below(candidates.len() - factor_min + 1);
    let replicas = (0..factor).map(|_| BrokerId(candidates.remove(client.below(candidates.len()))));
    let replicas: Vec<_> = replicas.collect();
    reassign(client, name.clone(), index, Some(replicas)).await?;
    match client.below(3) {
        0 => reassign(client, name, index, None).await,
        1 => elect_preferred(client, name, index).await,
        _ => Some(()),
    }
}

pub async fn elect_preferred(
    client: &mut ClusterClient,
    topic: TopicName,
    index: i32,
) -> Option<()> {
    let partitions = TopicPartitions::default().with_topic(topic).with_partitions(vec![index]);
    let request = ElectLeadersRequest::default()
        .with_topic_partitions(Some(vec![partitions]))
        .with_timeout_ms(30_000);
    let error_code = |response: &ElectLeadersResponse| match response.error_code {
        0 => response.replica_election_results[0].partition_result[0].error_code,
        code => code,
    };
    let response = client.request(Destination::AnyBroker, &request, 2, error_code).await?;
    assert!(ELECTION_CODES.contains(&error_code(&response)), "{request:?}: {response:?}");
    Some(())
}

/// Asks for an unclean election in all partitions that have no leader.
pub async fn elect_unclean(client: &mut ClusterClient) {
    request_unclean_election(client, None).await;
}

async fn request_unclean_election(client: &mut ClusterClient, only: Option<Vec<TopicPartitions>>) {
    let request = ElectLeadersRequest::default()
        .with_election_type(1)
        .with_topic_partitions(only)
        .with_timeout_ms(30_000);
    client.request(Destination::AnyBroker, &request, 2, |it| it.error_code).await;
}

/// Only an election that names its partition gives up a sole replica whose disk is gone.
pub async fn elect_unclean_in(client: &mut ClusterClient, topic: TopicName, index: i32) {
    let candidates = client.brokers.clone();
    with_model(client, &topic, index, |it| it.excuse_election(&candidates));
    let partitions = TopicPartitions::default().with_topic(topic).with_partitions(vec![index]);
    request_unclean_election(client, Some(vec![partitions])).await;
}

/// Returns the new log start offset.
pub async fn delete_records(
    client: &mut ClusterClient,
    leader: Destination,
    topic: TopicName,
    index: i32,
    before: Offset,
) -> Option<Offset> {
    with_model(client, &topic, index, |it| it.excuse_start(before));
    let partition =
        DeleteRecordsPartition::default().with_partition_index(index).with_offset(before);
    let topic = DeleteRecordsTopic::default().with_name(topic).with_partitions(vec![partition]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    let response = client.request(leader, &request, 2, |it| it.topics[0].partitions[0].error_code);
    let result = response.await?.topics.remove(0).partitions.remove(0);
    (result.error_code == 0).then_some(result.low_watermark)
}

/// Without `replicas`, this cancels the partition's reassignment.
pub async fn reassign(
    client: &mut ClusterClient,
    topic: TopicName,
    index: i32,
    replicas: Option<Vec<BrokerId>>,
) -> Option<()> {
    tracing::info!(?topic, index, ?replicas, "reassign");
    let partition =
        ReassignablePartition::default().with_partition_index(index).with_replicas(replicas);
    let topic = ReassignableTopic::default().with_name(topic).with_partitions(vec![partition]);
    let request = AlterPartitionReassignmentsRequest::default()
        .with_allow_replication_factor_change(true)
        .with_topics(vec![topic])
        .with_timeout_ms(30_000);
    let error_code = |response: &AlterPartitionReassignmentsResponse| match response.error_code {
        0 => response.responses[0].partitions[0].error_code,
        code => code,
    };
    let response = client.request(Destination::AnyBroker, &request, 1, error_code).await?;
    assert!(REASSIGNMENT_CODES.contains(&error_code(&response)), "{request:?}: {response:?}");
    Some(())
}

fn with_model(
    client: &ClusterClient,
    topic: &str,
    index: i32,
    grant: impl FnOnce(&mut PartitionModel),
) {
    let records = &mut client.observer.lock().records;
    if let Some(key) = records.keys_of(topic).get(index as usize) {
        grant(&mut records[*key]);
    }
}

/// Moves the broker's replicas of `topic`.
pub async fn move_to_directory(
    client: &mut ClusterClient,
    broker: NodeId,
    topic: &'static str,
    dir: &'static str,
) -> Option<()> {
    tracing::info!(broker, topic, dir, "move");
    let indexes = client.observer.lock().records.keys_of(topic).iter().map(|it| it.index).collect();
    let topic = AlterReplicaLogDirTopic::default()
        .with_name(TopicName(topic.into()))
        .with_partitions(indexes);
    let dir = AlterReplicaLogDir::default().with_path(dir.into()).with_topics(vec![topic]);
    let request = AlterReplicaLogDirsRequest::default().with_dirs(vec![dir]);
    client.call_broker(broker, &request, 2).await.map(drop)
}

/// Does what `transactions abort` does, for the partition's open transactions that `may_hang`.
pub async fn abort_transactions(
    client: &mut ClusterClient,
    key: PartitionKey,
    may_hang: &dyn Fn(ProducerId) -> bool,
) {
    let image = client.observer.lock().newest_image();
    let Some(topic) = image.topics().by_id(TopicId(key.topic_id)) else { return };
    let topic = WritableTxnMarkerTopic::default()
        .with_name(TopicName(topic.name.to_string().into()))
        .with_partition_indexes(vec![key.index]);
    let registration = client.observer.lock().records[key].registration.clone();
    let Some(leader) = registration.leader else { return };
    // A transaction from below the log start may be known only to a follower, which can lead next.
    let mut markers = BTreeMap::new();
    for node in [leader].iter().chain(&registration.isr) {
        let Some(replica) = client.observer.lock().records.replica(node.0, key) else { continue };
        replica.peek_log(|log| {
            let is_open = |first: Offset| *node == leader || first < log.start_offset();
            let open =
                log.producers().iter().filter(|(_, it)| it.txn_first_offset.is_some_and(is_open));
            for (id, producer) in open {
                let marker = WritableTxnMarker::default()
                    .with_producer_id(id.0.into())
                    .with_producer_epoch(producer.epoch.0)
                    .with_coordinator_epoch(producer.coordinator_epoch)
                    .with_topics(vec![topic.clone()]);
                markers.entry(id.0).or_insert(marker);
            }
        });
    }
    for marker in markers.into_values().filter(|it| may_hang(ProducerId(it.producer_id.0))) {
        tracing::info!(?marker, "abort a hanging transaction");
        let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
        client
            .request(key.leader(), &request, 1, |it| {
                it.markers[0].topics[0].partitions[0].error_code
            })
            .await;
    }
}
