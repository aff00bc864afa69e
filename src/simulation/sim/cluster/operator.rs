//! An operator who moves leaders and replicas while the other clients work.

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, BrokerId,
    DeleteRecordsRequest, ElectLeadersRequest, ElectLeadersResponse, TopicName,
};

use super::client::{ClusterClient, Destination};
use ottla_base::common::Offset;

/// With fewer replicas, a wiped broker could take the only copy with it.
const FACTOR_MIN: usize = 2;
/// Success, PREFERRED_LEADER_NOT_AVAILABLE and ELECTION_NOT_NEEDED.
const ELECTION_CODES: [i16; 3] = [0, 80, 84];
/// Success, INVALID_REPLICA_ASSIGNMENT (a broker has not registered yet, or a cancellation would
/// lose records) and NO_REASSIGNMENT_IN_PROGRESS.
const REASSIGNMENT_CODES: [i16; 3] = [0, 39, 85];

pub async fn run(mut client: ClusterClient) {
    while client.think().await && client.think().await {
        run_random_action(&mut client).await;
    }
}

async fn run_random_action(client: &mut ClusterClient) -> Option<()> {
    let via = client.brokers[client.below(client.brokers.len())];
    let topics = client.metadata(via).await?.topics;
    let topic = topics.get(client.below(topics.len().max(1)))?;
    let (name, index) = (topic.name.clone()?, client.below(topic.partitions.len().max(1)) as i32);
    if client.below(3) == 0 {
        return elect_preferred(client, name, index).await;
    }
    let mut candidates = client.brokers.clone();
    let factor = FACTOR_MIN + client.below(candidates.len() - FACTOR_MIN + 1);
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
