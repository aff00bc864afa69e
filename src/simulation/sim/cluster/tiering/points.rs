//! An operator's mistakes, and a restore to a time before them.

use std::ops::Range;

use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{ListOffsetsRequest, TopicName};

use super::super::client::{ClusterClient, Destination};
use super::super::hosts::SimCluster;
use super::super::model::{Batch, BucketCopy, PartitionKey};
use super::super::scenarios::SECOND;
use super::super::{RECOVERY_TIME, operator, topics};
use super::{bucket, set_generation, store};
use crate::sim::client::topic_name;
use crate::sim::cluster::invariants::Rewind;
use ottla_base::common::{Offset, TopicId};
use ottla_config::Moment;
use ottla_protocol::records::metadata::MetadataRecord;
use ottla_remote::{Owner, SnapshotFolder};

pub const POINTS_KEY: &str = "ottla.remote.points.retention.ms";
pub const POINT_KEY: &str = "ottla.remote.restore.point";

pub async fn owner(cluster: &SimCluster) -> Owner {
    bucket(cluster).owner().await.expect("intact").0.expect("an owner")
}

/// From when on the bucket's metadata has had the topics of all `keys`.
pub async fn first_time_with(cluster: &SimCluster, keys: &[PartitionKey]) -> i64 {
    let (bucket, owner) = (bucket(cluster), owner(cluster).await);
    let mut time_ms = owner.written_ms;
    let mut owners = Vec::new();
    for state in bucket.kept_states(&owner).await.expect("listed") {
        if matches!(state.moment, Moment::Time(_)) {
            owners.push(bucket.owner_of(&state).await.expect("a point"));
        }
    }
    for earlier in owners.iter().chain([&owner]).rev() {
        let records = bucket.read_snapshot(&earlier.snapshot, SnapshotFolder::Metadata).await;
        let records = records.expect("intact");
        let has = |key: &PartitionKey| {
            records
                .iter()
                .any(|it| matches!(it, MetadataRecord::Topic(it) if it.topic_id == key.topic_id))
        };
        if !keys.iter().all(has) || earlier.is_half_restored() {
            break;
        }
        time_ms = earlier.since_ms;
    }
    time_ms
}

fn name_of(cluster: &SimCluster, key: PartitionKey) -> TopicName {
    let name =
        cluster.image().topics().by_id(TopicId(key.topic_id)).expect("a topic").name.to_string();
    topic_name(name.leak())
}

pub async fn delete_records(cluster: &SimCluster, key: PartitionKey) {
    let (leader, end) = (
        Destination::Leader { topic_id: key.topic_id, index: key.index },
        cluster.observer().records.committed_end(key),
    );
    operator::delete_records(
        &mut cluster.insisting_client(),
        leader,
        name_of(cluster, key),
        key.index,
        end,
    )
    .await;
}

/// Deletes the records of the first partition, and the topic of the last.
pub async fn make_mistakes(cluster: &SimCluster, keys: &[PartitionKey]) {
    let (first, last) = (keys[0], keys[keys.len() - 1]);
    if !cluster.observer().records[first].is_compacted() {
        delete_records(cluster, first).await;
    }
    cluster.clock.sleep(3 * SECOND).await;
    topics::delete(&mut cluster.insisting_client(), Destination::AnyBroker, last.topic_id).await;
    cluster.clock.sleep(3 * SECOND).await;
}

/// A cluster with empty disks, which restores the bucket of `old` to `moment` when it starts.
pub async fn successor(old: &SimCluster, moment: Moment) -> SimCluster {
    let mut new = old.neighbour();
    new.excuse_rewind(Rewind::Records);
    new.expects_storage_errors = true;
    set_generation(&mut new, owner(old).await.generation);
    new.topology.settings.retain(|it| it.0 != POINT_KEY);
    new.topology.settings.push((POINT_KEY, moment.to_string().leak()));
    new
}

pub fn states_at(cluster: &SimCluster, keys: &[PartitionKey], moment: Moment) -> Vec<BucketCopy> {
    let read =
        |key| BucketCopy::read_at(&store(cluster), key, Some(moment), &BucketCopy::default());
    keys.iter().copied().map(read).collect()
}

/// Reads from `offset` on, or from the log's start if that is later. Also returns the start and the end.
/// No model knows this cluster's evicted records, so a consumer of the workload cannot do that.
pub async fn read_partition(
    cluster: &SimCluster,
    key: PartitionKey,
    mut offset: Offset,
) -> (Range<Offset>, Vec<Batch>) {
    const OFFSET_OUT_OF_RANGE: i16 = 1;
    let (mut client, mut batches) = (cluster.client(), Vec::new());
    client.expects_full_disks = true;
    client.insist_until(cluster.clock.deadline_in(6 * RECOVERY_TIME));
    let leader = Destination::Leader { topic_id: key.topic_id, index: key.index };
    loop {
        let request = topics::fetch_request(key.topic_id, key.index, offset, 0);
        let response =
            client.request(leader, &request, 13, |it| it.responses[0].partitions[0].error_code);
        let data = response.await.expect("an answer").responses.remove(0).partitions.remove(0);
        if data.error_code == OFFSET_OUT_OF_RANGE {
            let start = start_offset(&mut client, name_of(cluster, key), key).await;
            assert!(
                start > offset,
                "a restored partition ends before {offset}, and starts at {start}"
            );
            offset = start;
            continue;
        }
        assert_eq!(data.error_code, 0, "a fetch after a restore");
        batches.extend(Batch::split(&data.records.unwrap_or_default()));
        // Retention may have passed the batches so far, and left no others.
        offset = batches.last().map_or(offset, |it| offset.max(it.offsets().end));
        if offset >= data.high_watermark {
            return (data.log_start_offset..data.high_watermark, batches);
        }
    }
}

async fn start_offset(client: &mut ClusterClient, topic: TopicName, key: PartitionKey) -> Offset {
    const EARLIEST_TIMESTAMP: i64 = -2;
    let partition = ListOffsetsPartition::default()
        .with_partition_index(key.index)
        .with_timestamp(EARLIEST_TIMESTAMP);
    let topic = ListOffsetsTopic::default().with_name(topic).with_partitions(vec![partition]);
    let request =
        ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
    let leader = Destination::Leader { topic_id: key.topic_id, index: key.index };
    let response = client.request(leader, &request, 7, |it| it.topics[0].partitions[0].error_code);
    response.await.expect("an answer").topics[0].partitions[0].offset
}

/// Starts a restore, and asserts that the partitions have those `states`, and after them only the markers
/// that abort what was open. Retention and compaction may have gone on since.
pub async fn verify_states(new: &mut SimCluster, keys: &[PartitionKey], states: &[BucketCopy]) {
    new.start_all().await;
    let is_restored = |it: &SimCluster| it.image().remote().generation > 1;
    new.wait_until(6 * RECOVERY_TIME, "the metadata is restored", is_restored).await;
    for (key, state) in keys.iter().zip(states) {
        let Some(cleanup) = state.manifest.cleanup else { continue };
        let (start, end) = (state.manifest.start_offset, state.manifest.end_offset);
        let log_end = end + state.manifest.open_txns().len() as Offset;
        // As in Kafka, a leader that has just restarted serves with a high watermark that lags.
        let deadline = new.clock.deadline_in(RECOVERY_TIME);
        let (offsets, mut found) = loop {
            let (offsets, found) = read_partition(new, *key, start).await;
            if offsets.end >= log_end || new.clock.now() >= deadline {
                break (offsets, found);
            }
            new.clock.sleep(SECOND).await;
        };
        assert_eq!(offsets.end, log_end, "a restore to a point has another end");
        let may_expire =
            cleanup.retention_bytes >= 0 || (0..3_600_000).contains(&cleanup.retention_ms);
        assert!(
            may_expire || offsets.start == start,
            "a restore has {offsets:?}, not the start {start}"
        );
        let is_wanted = |it: &Batch| it.offsets().end > offsets.start && it.offsets().start < end;
        found.retain(is_wanted);
        let expected = Vec::from_iter(state.batches().filter(|it| is_wanted(it)));
        let is_same = match cleanup.is_compacted {
            true => {
                found.iter().all(|it| expected.iter().any(|other| other.offsets() == it.offsets()))
            }
            false => found.iter().map(|it| &it.bytes).eq(expected.iter().map(|it| &it.bytes)),
        };
        assert!(is_same, "a restore to a point has other records in {offsets:?}");
    }
}
