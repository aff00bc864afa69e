//! Consumers of one share group, each of which accepts a fetch's records with its next fetch, as the
//! Java client does. Leaders check no membership, so they send no heartbeats.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic,
};
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, GroupId, ProduceRequest, ShareFetchRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use ottla_base::env::Clock;
use ottla_protocol::batch::BatchBuilder;

use super::client::{BenchResult, Client, back_off, is_coordinator_unavailable};
use super::{MeasurementWindow, TOPIC, run_concurrently};

const NAME: TopicName = TopicName(StrBytes::from_static_str(TOPIC));
const RECORD: [u8; 100] = [b'v'; 100];
/// A fetch gets whole batches, so they are no larger than it asks for.
const BATCH_RECORDS_MAX: usize = 100;
const ACCEPT: i8 = 1;
/// UNKNOWN_TOPIC_OR_PARTITION and NOT_LEADER_OR_FOLLOWER.
const NOT_CREATED_CODES: [i16; 2] = [3, 6];
/// Ends the fetches that find nothing once all records are accepted.
const WAIT_MS: i32 = 100;

/// Fills an empty topic with `records` in each partition, and measures until all are accepted.
pub async fn run(
    port: u16,
    consumers: usize,
    fetch_records: usize,
    partitions: usize,
    records: usize,
) -> BenchResult<()> {
    let mut client = Client::connect(port).await?;
    let batch_records = fetch_records.min(BATCH_RECORDS_MAX);
    let batches = records / batch_records;
    fill(&mut client, partitions, batches, batch_records).await?;
    let group_id = GroupId(format!("shares-{}", Clock::real().wall_ms()).into());
    let topic = start_at_zero(&mut client, &group_id, partitions).await?;
    let total = (partitions * batches * batch_records) as u64;
    let remaining = Arc::new(AtomicU64::new(total));
    let window = MeasurementWindow::begin()?;
    let consuming = run_concurrently(0..consumers, |member| {
        let own = (member % partitions..partitions).step_by(consumers);
        let own = own.map(|index| FetchPartition::default().with_partition_index(index as i32));
        let request = ShareFetchRequest::default()
            .with_group_id(Some(group_id.clone()))
            .with_member_id(Some(format!("member-{member}").into()))
            .with_max_wait_ms(WAIT_MS)
            .with_min_bytes(1)
            .with_max_bytes(50 << 20)
            .with_max_records(fetch_records as i32)
            .with_batch_size(fetch_records as i32)
            .with_topics(vec![topic.clone().with_partitions(own.collect())]);
        consume(port, request, remaining.clone())
    });
    consuming.await?;
    window.end(total)
}

fn check(api: &str, codes: impl IntoIterator<Item = i16>) -> BenchResult<()> {
    let error = codes.into_iter().find(|code| *code != 0);
    error.map_or(Ok(()), |code| Err(format!("{api}: error {code}")))
}

async fn fill(
    client: &mut Client,
    partitions: usize,
    batches: usize,
    batch_records: usize,
) -> BenchResult<()> {
    let mut batch = BatchBuilder::new(0);
    (0..batch_records).for_each(|_| batch.push(Clock::real().wall_ms(), None, Some(&RECORD), &[]));
    let data = PartitionProduceData::default().with_records(Some(batch.build()));
    let data = (0..partitions as i32).map(|index| data.clone().with_index(index));
    let topic = TopicProduceData::default().with_name(NAME).with_partition_data(data.collect());
    let request = ProduceRequest::default().with_acks(1).with_topic_data(vec![topic]);
    for _ in 0..batches {
        produce(client, request.clone()).await?;
    }
    Ok(())
}

/// Repeats the request for the partitions that the broker has not created yet.
async fn produce(client: &mut Client, mut request: ProduceRequest) -> BenchResult<()> {
    loop {
        let response = client.call(12, &request).await?;
        let results = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        let (missing, others): (Vec<_>, Vec<_>) =
            results.partition(|result| NOT_CREATED_CODES.contains(&result.error_code));
        check("Produce", others.iter().map(|result| result.error_code))?;
        if missing.is_empty() {
            return Ok(());
        }
        let data = &mut request.topic_data[0].partition_data;
        data.retain(|data| missing.iter().any(|result| result.index == data.index));
        back_off().await;
    }
}

/// Creates the group, and returns the topic as a fetch names it.
async fn start_at_zero(
    client: &mut Client,
    group_id: &GroupId,
    partitions: usize,
) -> BenchResult<FetchTopic> {
    let start =
        |index| AlterShareGroupOffsetsRequestPartition::default().with_partition_index(index);
    let topic = AlterShareGroupOffsetsRequestTopic::default()
        .with_topic_name(NAME)
        .with_partitions((0..partitions as i32).map(start).collect());
    let request = AlterShareGroupOffsetsRequest::default()
        .with_group_id(group_id.clone())
        .with_topics(vec![topic]);
    loop {
        let response = client.call(0, &request).await?;
        if !is_coordinator_unavailable(response.error_code) {
            check("AlterShareGroupOffsets", [response.error_code])?;
            return Ok(FetchTopic::default().with_topic_id(response.responses[0].topic_id));
        }
        back_off().await;
    }
}

async fn consume(
    port: u16,
    mut request: ShareFetchRequest,
    remaining: Arc<AtomicU64>,
) -> BenchResult<()> {
    let mut client = Client::connect(port).await?;
    let mut held_count = 0;
    while remaining.load(Ordering::Relaxed) > 0 {
        let response = client.call(1, &request).await?;
        check("ShareFetch", [response.error_code])?;
        let count = std::mem::take(&mut held_count);
        if remaining.fetch_sub(count, Ordering::Relaxed) < count {
            return Err("more records were accepted than written".to_owned());
        }
        request.share_session_epoch += 1;
        request.topics[0].partitions.clear();
        for data in response.responses.iter().flat_map(|topic| &topic.partitions) {
            check("ShareFetch", [data.error_code, data.acknowledge_error_code])?;
            let batches = Vec::from_iter(data.acquired_records.iter().map(|range| {
                held_count += range.last_offset.abs_diff(range.first_offset) + 1;
                AcknowledgementBatch::default()
                    .with_first_offset(range.first_offset)
                    .with_last_offset(range.last_offset)
                    .with_acknowledge_types(vec![ACCEPT])
            }));
            if !batches.is_empty() {
                let partition =
                    FetchPartition::default().with_partition_index(data.partition_index);
                request.topics[0].partitions.push(partition.with_acknowledgement_batches(batches));
            }
        }
    }
    Ok(())
}
