//! Reads a topic of transactional records at both isolation levels.

use std::collections::BTreeMap;

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{FetchRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use ottla_protocol::batch::batches;

use super::client::{BenchResult, Client, error_text};
use super::transactions::{PARTITIONS, fill_topic};
use super::{MeasurementWindow, TOPIC};

const VERSION: i16 = 12;
/// The Java consumer's defaults.
const PARTITION_BYTES_MAX: i32 = 1 << 20;
const RESPONSE_BYTES_MAX: i32 = 50 << 20;
const READ_COMMITTED: i8 = 1;

/// The totals of one pass over the topic.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
struct ReadTotals {
    bytes: u64,
    /// The number of aborted transactions that the responses listed.
    aborted: u64,
}

/// Measures two windows over the same bytes: `read_uncommitted`, then `read_committed`.
pub async fn run(port: u16, transactions: usize, records: usize, passes: usize) -> BenchResult<()> {
    fill_topic(port, transactions, records).await?;
    let mut client = Client::connect(port).await?;
    // The last markers may not have been written yet.
    let expected = read_topic(&mut client, 0).await?;
    while read_topic(&mut client, READ_COMMITTED).await?.bytes < expected.bytes {
        super::client::back_off().await;
    }
    for isolation in [0, READ_COMMITTED] {
        let window = MeasurementWindow::begin()?;
        let mut bytes = 0;
        for _ in 0..passes {
            let actual = read_topic(&mut client, isolation).await?;
            if actual.bytes != expected.bytes
                || (actual.aborted > 0) != (isolation == READ_COMMITTED)
            {
                return Err(format!("isolation {isolation}: {actual:?} of {expected:?}"));
            }
            bytes += actual.bytes;
        }
        window.end(bytes)?;
    }
    Ok(())
}

/// Reads all partitions from offset 0 until the high watermark or an empty response.
async fn read_topic(client: &mut Client, isolation: i8) -> BenchResult<ReadTotals> {
    let mut offsets: BTreeMap<i32, i64> = (0..PARTITIONS as i32).map(|index| (index, 0)).collect();
    let mut totals = ReadTotals::default();
    while !offsets.is_empty() {
        let response = client.call(VERSION, &request(&offsets, isolation)).await?;
        let before = totals.bytes;
        for part in response.responses.into_iter().flat_map(|topic| topic.partitions) {
            if part.error_code != 0 {
                return Err(format!("Fetch: error {}", part.error_code));
            }
            let records = part.records.unwrap_or_default();
            let offset = offsets.get_mut(&part.partition_index).ok_or("unexpected partition")?;
            for batch in batches(&records) {
                let (header, batch) = batch.map_err(error_text)?;
                *offset = header.next_offset();
                totals.bytes += batch.len() as u64;
            }
            totals.aborted += part.aborted_transactions.map_or(0, |aborted| aborted.len() as u64);
            if *offset >= part.high_watermark {
                offsets.remove(&part.partition_index);
            }
        }
        if totals.bytes == before {
            break;
        }
    }
    Ok(totals)
}

fn request(offsets: &BTreeMap<i32, i64>, isolation: i8) -> FetchRequest {
    let partitions = offsets.iter().map(|(partition, offset)| {
        FetchPartition::default()
            .with_partition(*partition)
            .with_fetch_offset(*offset)
            .with_partition_max_bytes(PARTITION_BYTES_MAX)
    });
    let topic = FetchTopic::default()
        .with_topic(TopicName(StrBytes::from_static_str(TOPIC)))
        .with_partitions(partitions.collect());
    FetchRequest::default()
        .with_max_wait_ms(0)
        .with_min_bytes(1)
        .with_max_bytes(RESPONSE_BYTES_MAX)
        .with_isolation_level(isolation)
        .with_session_epoch(-1)
        .with_topics(vec![topic])
}
