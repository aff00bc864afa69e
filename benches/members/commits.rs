//! OffsetCommit workloads: pipelined commits, and groups that hold a single offset.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{GroupId, OffsetCommitRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use tokio::task::JoinSet;

use super::client::{BenchResult, Client, back_off, encode_frame, is_coordinator_unavailable};
use super::{MeasurementWindow, TOPIC, run_for};

const VERSION: i16 = 9;
/// The topic's partition count. Each pipelined request commits all of them.
const PARTITIONS: i32 = 10;
const WARM_UP: Duration = Duration::from_secs(2);

/// Builds a standalone consumer's commit of `offset` for the first `partitions` partitions.
pub fn request(group: GroupId, partitions: i32, offset: i64) -> OffsetCommitRequest {
    let partitions = (0..partitions).map(|index| {
        OffsetCommitRequestPartition::default()
            .with_partition_index(index)
            .with_committed_offset(offset)
    });
    let topic = OffsetCommitRequestTopic::default()
        .with_name(TopicName(StrBytes::from_static_str(TOPIC)))
        .with_partitions(partitions.collect());
    OffsetCommitRequest::default().with_group_id(group).with_topics(vec![topic])
}

pub async fn commit(client: &mut Client, request: &OffsetCommitRequest) -> BenchResult<()> {
    loop {
        let response = client.call(VERSION, request).await?;
        let mut codes = response
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .map(|partition| partition.error_code);
        match codes.find(|code| *code != 0) {
            None => return Ok(()),
            Some(code) if is_coordinator_unavailable(code) => back_off().await,
            Some(code) => return Err(format!("OffsetCommit: error {code}")),
        }
    }
}

/// Commits to one group per connection and reports the number of offsets committed.
pub async fn run(
    port: u16,
    connections: usize,
    depth: usize,
    duration: Duration,
) -> BenchResult<()> {
    let committed = Arc::new(AtomicU64::new(0));
    let mut tasks = JoinSet::new();
    for index in 0..connections {
        let mut client = Client::connect(port).await?;
        let request = request(GroupId(format!("commits-{index}").into()), PARTITIONS, 1);
        commit(&mut client, &request).await?;
        tasks.spawn(run_pipeline(
            client,
            encode_frame(VERSION, &request)?,
            depth,
            committed.clone(),
        ));
    }
    run_for(&mut tasks, WARM_UP).await?;
    let window = MeasurementWindow::begin()?;
    let before = committed.load(Ordering::Relaxed);
    run_for(&mut tasks, duration).await?;
    window.end(committed.load(Ordering::Relaxed) - before)
}

/// Keeps `depth` copies of a request in flight. Every response must equal the first.
async fn run_pipeline(
    mut client: Client,
    frame: Bytes,
    depth: usize,
    committed: Arc<AtomicU64>,
) -> BenchResult<()> {
    client.send(&frame).await?;
    let expected = client.receive().await?;
    client.send(&frame.repeat(depth)).await?;
    loop {
        if client.receive().await? != expected {
            return Err("an OffsetCommit was rejected".to_owned());
        }
        committed.fetch_add(PARTITIONS as u64, Ordering::Relaxed);
        client.send(&frame).await?;
    }
}

/// Creates groups that have one offset and never had a member.
pub async fn create_empty_groups(port: u16, groups: usize) -> BenchResult<()> {
    let mut client = Client::connect(port).await?;
    let window = MeasurementWindow::begin()?;
    for index in 0..groups {
        let id = GroupId(format!("empty-{index}").into());
        commit(&mut client, &request(id, 1, 1)).await?;
    }
    window.end(groups as u64)
}
