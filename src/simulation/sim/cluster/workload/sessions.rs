//! A consumer with a fetch session, whose idle partitions the broker parks. Whatever records a fetch
//! without a session finds, the session's next fetch must find too, or a wakeup was lost.

use std::collections::BTreeMap;

use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use uuid::Uuid;

use super::super::client::ClusterClient;
use super::super::model::PartitionKey;
use super::super::topics::fetch_request;
use super::super::topology::NodeId;
use ottla_base::common::Offset;
use ottla_storage::Log;

type Positions = BTreeMap<(Uuid, i32), Offset>;

const MAX_WAIT_MS: i32 = 300;
/// The next session has the topics that were created meanwhile, and may be at another broker.
const FETCHES_PER_SESSION: i32 = 12;

pub async fn consume(mut client: ClusterClient) {
    while client.think().await {
        run_session(&mut client).await;
    }
}

/// Followers serve it too, and it stays with partitions that fail.
async fn run_session(client: &mut ClusterClient) -> Option<()> {
    let broker = client.brokers[client.below(client.brokers.len())];
    let isolation_level = client.below(2) as i8;
    let mut positions = Positions::new();
    for topic in client.metadata(broker).await?.topics.iter().filter(|it| !it.is_internal) {
        positions
            .extend(topic.partitions.iter().map(|it| ((topic.topic_id, it.partition_index), 0)));
    }
    let mut changes = positions.clone();
    let mut session_id = 0;
    for epoch in 0..FETCHES_PER_SESSION {
        let earlier_cuts = count_source_cuts(client, broker, &positions);
        let probe = client.call_broker(broker, &request(&positions, isolation_level), 13).await?;
        let in_session = request(&changes, isolation_level)
            .with_session_id(session_id)
            .with_session_epoch(epoch)
            .with_min_bytes(1)
            .with_max_wait_ms(MAX_WAIT_MS);
        let response = client.call_broker(broker, &in_session, 13).await?;
        session_id = Some(response.session_id).filter(|id| *id != 0)?;
        let news = BTreeMap::from_iter(partitions_of(response));
        let cuts = count_source_cuts(client, broker, &positions);
        for (key, data) in partitions_of(probe) {
            let partition = PartitionKey { topic_id: key.0, index: key.1 };
            let is_cut = cuts.get(&key) != earlier_cuts.get(&key);
            let is_missed = has_records(&data) && !news.contains_key(&key) && !is_cut;
            assert!(
                !is_missed || is_evicted(client, broker, partition, positions[&key]),
                "a session at broker {broker} has missed records of {key:?}"
            );
        }
        let end = |data: &PartitionData| {
            if isolation_level == 0 { data.high_watermark } else { data.last_stable_offset }
        };
        changes = news
            .iter()
            .filter(|(_, data)| has_records(data))
            .map(|(key, data)| (*key, end(data)))
            .collect();
        positions.extend(&changes);
        client.think().await.then_some(())?;
    }
    Some(())
}

/// How often each closed mirror was cut at `broker`. That may take the records that a probe has found.
fn count_source_cuts(
    client: &ClusterClient,
    broker: NodeId,
    positions: &Positions,
) -> BTreeMap<(Uuid, i32), u32> {
    let count = |&(topic_id, index): &(Uuid, i32)| {
        let replica =
            client.observer.lock().records.replica(broker, PartitionKey { topic_id, index });
        let count = replica.filter(|it| it.is_closed())?.peek_log(Log::truncation_count)?;
        Some(((topic_id, index), count))
    };
    positions.keys().filter_map(count).collect()
}

/// A fetch does not wait for a download if it has other records, or beyond its time.
fn is_evicted(client: &ClusterClient, broker: NodeId, key: PartitionKey, offset: Offset) -> bool {
    let replica = client.observer.lock().records.replica(broker, key);
    let evicted =
        replica.and_then(|it| it.peek_log(|log| log.start_offset()..log.local_start_offset()));
    evicted.is_some_and(|offsets| offsets.contains(&offset))
}

fn request(positions: &Positions, isolation_level: i8) -> FetchRequest {
    let topics = positions.iter().flat_map(|(&(topic_id, index), &offset)| {
        fetch_request(topic_id, index, offset, isolation_level).topics
    });
    FetchRequest::default().with_isolation_level(isolation_level).with_topics(topics.collect())
}

fn partitions_of(response: FetchResponse) -> impl Iterator<Item = ((Uuid, i32), PartitionData)> {
    response.responses.into_iter().flat_map(|topic| {
        topic.partitions.into_iter().map(move |data| ((topic.topic_id, data.partition_index), data))
    })
}

fn has_records(data: &PartitionData) -> bool {
    data.records.as_ref().is_some_and(|it| !it.is_empty())
}
