//! What threads share when each serves a partition of its own. Two cores cannot show that by timing.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::pin;

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{FetchRequest, ProduceRequest, TopicName};

use super::test_client::DispatchClient;
use super::testing::{Ending, NOW_MS, TestHost};
use ottla_base::common::locks_of;
use ottla_base::env::Files;
use ottla_node::Node;
use ottla_protocol::batch::BatchBuilder;

const PARTITION_COUNT: i32 = 64;

async fn produce_and_fetch(client: &DispatchClient, index: i32) {
    let mut batch = BatchBuilder::new(0);
    batch.push(NOW_MS, None, Some(&[0; 1000]), &[]);
    let partition =
        PartitionProduceData::default().with_index(index).with_records(Some(batch.build()));
    let name = TopicName("t".into());
    let topic =
        TopicProduceData::default().with_name(name.clone()).with_partition_data(vec![partition]);
    let request = ProduceRequest::default().with_acks(-1).with_topic_data(vec![topic]);
    let response = client.call(&request, 9).await;
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    let partition =
        FetchPartition::default().with_partition(index).with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default().with_topic(name).with_partitions(vec![partition]);
    let response = client.call(&FetchRequest::default().with_topics(vec![topic]), 12).await;
    assert!(response.responses[0].partitions[0].records.as_ref().is_some_and(|it| !it.is_empty()));
}

#[test]
fn requests_to_different_partitions_take_no_common_lock() {
    let dir = tempfile::tempdir().unwrap();
    // The simulated files have one lock for all.
    let mut host = TestHost::new();
    (host.files, host.topic) = (Files::Unsynced, "t:64");
    let scenario = async |node: &Node| {
        let client = DispatchClient::unrestricted(node);
        let mut indexes_by_lock = BTreeMap::<_, (BTreeSet<i32>, _)>::new();
        for index in 0..PARTITION_COUNT {
            // The first requests open files, and enter the topic's counters.
            produce_and_fetch(&client, index).await;
            let mut requests = pin!(produce_and_fetch(&client, index));
            // The node's other tasks run between the polls.
            let tracing = poll_fn(|cx| {
                let (poll, locks) = locks_of(|| requests.as_mut().poll(cx));
                for (lock, place) in locks {
                    indexes_by_lock.entry(lock).or_insert((BTreeSet::new(), place)).0.insert(index);
                }
                poll
            });
            tracing.await;
        }
        assert!(
            indexes_by_lock.len() >= PARTITION_COUNT as usize,
            "the partitions' own are missed"
        );
        let common = indexes_by_lock.into_values().filter(|(indexes, place)| {
            // The metrics sample requests at a bounded rate.
            indexes.len() > 1 && !place.file().ends_with("request_metrics.rs")
        });
        Vec::from_iter(common.map(|(indexes, place)| format!("{} at {place}", indexes.len())))
    };
    // Flushes have one queue for each directory.
    let settings =
        [("log.dirs", dir.path().to_str().unwrap()), ("log.flush.interval.messages", "1000")];
    assert_eq!(host.start(&settings, scenario, Ending::Shutdown), Ok(Vec::new()));
}
