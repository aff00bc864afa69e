//! Asks the leaders of partitions for their high watermarks.

use std::collections::BTreeMap;

use futures_util::future::join_all;

use crate::Broker;
use crate::convert::wire_str;
use crate::handlers::{Call, Handler};
use ottla_base::common::{BrokerId, Offset, TopicPartition};
use ottla_protocol::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};

const VERSION: i16 = 7;
const LATEST_TIMESTAMP: i64 = -1;
const CONSUMER_REPLICA_ID: i32 = -1;

/// Returns each offset or error code. A partition is left out if no leader answers for it.
pub async fn list_end_offsets(
    broker: &Broker,
    partitions: Vec<TopicPartition>,
) -> BTreeMap<TopicPartition, Result<Offset, i16>> {
    let image = broker.image();
    let mut by_leader: BTreeMap<BrokerId, Vec<ListOffsetsTopic>> = BTreeMap::new();
    for TopicPartition { topic, partition } in partitions {
        let leader = image.topic(&topic).and_then(|topic| topic.partition(partition)?.leader);
        let Some(leader) = leader else { continue };
        let entry = ListOffsetsPartition::default().with_partition_index(partition);
        let partitions = vec![entry.with_timestamp(LATEST_TIMESTAMP)];
        let topic = ListOffsetsTopic { name: wire_str(&topic), partitions };
        by_leader.entry(leader).or_default().push(topic);
    }
    let calls = Vec::from_iter(by_leader.into_iter().map(|(id, topics)| ask(broker, id, topics)));
    let mut offsets = BTreeMap::new();
    for topic in join_all(calls).await.into_iter().flatten().flat_map(|response| response.topics) {
        for entry in topic.partitions {
            let result =
                if entry.error_code == 0 { Ok(entry.offset) } else { Err(entry.error_code) };
            offsets.insert(TopicPartition::new(topic.name.as_str(), entry.partition_index), result);
        }
    }
    offsets
}

async fn ask(
    broker: &Broker,
    leader: BrokerId,
    topics: Vec<ListOffsetsTopic>,
) -> Option<ListOffsetsResponse> {
    let request =
        ListOffsetsRequest { replica_id: CONSUMER_REPLICA_ID, topics, ..Default::default() };
    match leader == broker.id {
        true => Some(ListOffsetsRequest::handle(broker, &Call::internal(request, VERSION)).await),
        false => broker.share_persister.peers().call(leader, &request, VERSION).await,
    }
}
