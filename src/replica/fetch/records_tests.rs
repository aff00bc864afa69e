//! Tests of how much memory unsent Fetch responses hold, and of checksum verification.

use std::path::Path;

use super::*;
use crate::fetch::planner::FetchParams;
use crate::testing::*;
use ottla_base::common::Offset;
use ottla_base::env::Files;
use ottla_protocol::batch::{batches, records};
use ottla_storage::LogDirOptions;

/// The limit for the whole node, however many responses are unsent.
const HELD_BYTES_MAX: usize = 16 << 20;

type FetchedRecords = Vec<Result<ResponseRecords, &'static str>>;

/// Restarts the node after a clean shutdown, which leaves all batches unverified.
async fn restart(node: TestNode, configs: &[(&str, &str)]) -> TestNode {
    node.replicas.lifecycle.close(7).unwrap();
    let mut node = TestNode::with_files(node.stop().await);
    node.create_topic("t", 1, 2, configs);
    node
}

async fn fetch_records(node: &TestNode, partitions: &[(i32, Offset, i32)]) -> FetchedRecords {
    let mut response = node
        .replicas
        .reader
        .fetch(FetchParams { max_bytes: 50 << 20, ..node.fetch_params(partitions) })
        .await;
    let records = node.replicas.reader.prepare_records(&mut response).await;
    let to_result = |(fetched, stored): (FetchedPartition, ResponseRecords)| match fetched.result {
        Ok(_) => Ok(stored),
        Err(error) => Err(error_label(&error)),
    };
    response.partitions.into_iter().zip(records).map(to_result).collect()
}

fn bytes_in_memory(responses: &[FetchedRecords]) -> usize {
    let held_bytes = |stored: &Result<ResponseRecords, _>| match stored {
        Ok(ResponseRecords::InMemory(bytes)) => bytes.len(),
        _ => 0,
    };
    responses.iter().flatten().map(held_bytes).sum()
}

/// The bytes that the client would receive.
fn read_bytes(stored: &ResponseRecords) -> Vec<u8> {
    match stored {
        ResponseRecords::InMemory(bytes) => bytes.to_vec(),
        ResponseRecords::InFile(slice) => {
            let mut bytes = vec![0; slice.size_bytes];
            slice.file.read_exact_at(&mut bytes, slice.position).unwrap();
            bytes
        }
    }
}

fn offsets(stored: &ResponseRecords) -> Vec<Offset> {
    let bytes = read_bytes(stored).into();
    let batches = batches(&bytes).map_while(Result::ok);
    batches
        .flat_map(|(_, batch)| {
            records(&batch).map(|record| record.unwrap().offset).collect::<Vec<_>>()
        })
        .collect()
}

async fn node_with_records(count: usize, value_bytes: usize) -> TestNode {
    let node = TestNode::with_topic(&[]);
    let batch = batch(&[&"v".repeat(value_bytes)]);
    for index in 0..count {
        let result = node.produce(vec![(index as i32 % 2, batch.clone())]).await.remove(0);
        result.result.unwrap();
    }
    node
}

#[tokio::test]
async fn large_responses_hold_no_memory_even_for_unverified_records() {
    let mut node = node_with_records(40, 100_000).await;
    for case in ["written now", "after a restart"] {
        let mut responses = Vec::new();
        for reader in 0..200 {
            let from = reader % 10;
            responses.push(fetch_records(&node, &[(0, from, 1 << 20), (1, from, 1 << 20)]).await);
            let last = responses[responses.len() - 1]
                .iter()
                .map(|fetched| offsets(fetched.as_ref().unwrap()));
            assert!(
                last.into_iter()
                    .all(|offsets| offsets[..5] == [0, 1, 2, 3, 4].map(|index| from + index))
            );
        }
        assert_eq!(bytes_in_memory(&responses), 0, "{case}");
        drop(responses);
        node = restart(node, &[]).await;
    }
}

#[tokio::test]
async fn small_responses_are_copied_up_to_the_node_wide_limit() {
    let node = restart(node_with_records(20, 1000).await, &[]).await;
    let whole = offsets(fetch_records(&node, &[(0, 0, 12_000)]).await[0].as_ref().unwrap());
    for _ in 0..2 {
        let mut responses = Vec::new();
        for _ in 0..3_000 {
            responses.push(fetch_records(&node, &[(0, 0, 12_000)]).await);
        }
        assert!((HELD_BYTES_MAX / 2..=HELD_BYTES_MAX).contains(&bytes_in_memory(&responses)));
        let all_are_whole =
            |response: &FetchedRecords| offsets(response[0].as_ref().unwrap()) == whole;
        assert!(responses.iter().all(all_are_whole), "every response is complete");
        // Dropping the responses frees their memory for the second iteration.
    }
}

#[tokio::test]
async fn a_few_batches_are_copied_but_unread_ones_do_not_use_up_the_limit() {
    let node = node_with_records(4, 16_000).await;
    let mut responses = Vec::new();
    for _ in 0..100 {
        responses.push(fetch_records(&node, &[(0, 0, 1 << 20)]).await);
    }
    assert!(bytes_in_memory(&responses[..1]) > 32_000);
    assert!(bytes_in_memory(&responses) < HELD_BYTES_MAX / 100);
}

#[tokio::test]
async fn a_response_with_many_small_partitions_copies_at_most_a_megabyte() {
    let node = node_with_records(20, 1000).await;
    let mut response = node.replicas.reader.fetch(node.fetch_params(&[(0, 0, 10_000)])).await;
    let fetched = response.partitions.remove(0);
    let read = fetched.result.unwrap();
    for _ in 0..500 {
        let result = Ok(LogReadInfo {
            slices: read.slices.clone(),
            aborted_transactions: None,
            compaction: None,
            ..read
        });
        response.partitions.push(FetchedPartition {
            position: 0,
            topic: fetched.topic.clone(),
            partition: 0,
            result,
        });
    }
    let records = node.replicas.reader.prepare_records(&mut response).await;
    let held_bytes = bytes_in_memory(&[records.into_iter().map(Ok).collect()]);
    assert!((COPIED_BYTES_MAX * 9 / 10..=COPIED_BYTES_MAX).contains(&held_bytes), "{held_bytes}");
}

#[tokio::test]
async fn records_are_copied_when_slow_readers_hold_all_descriptors() {
    let options = LogDirOptions { open_segments_max: 1, ..LogDirOptions::default() };
    let files = Files::Sim(Default::default());
    let mut node = TestNode::with_options(files, &["/data"], &[], &options);
    node.create_topic("t", 1, 2, &[]);
    for index in 0..20 {
        let result = node.produce(vec![(index % 2, batch(&[&"v".repeat(30_000)]))]).await.remove(0);
        result.result.unwrap();
    }
    let in_file = |stored: &ResponseRecords| matches!(stored, ResponseRecords::InFile(_));
    let slow = fetch_records(&node, &[(0, 0, 1 << 20)]).await;
    assert!(in_file(slow[0].as_ref().unwrap()));
    let mut next = 0;
    while next < 10 {
        let response = fetch_records(&node, &[(1, next, 1 << 20), (0, next, 1 << 20)]).await;
        assert!(in_file(response[1].as_ref().unwrap()), "the segment is already open");
        let stored = response[0].as_ref().unwrap();
        let read = offsets(stored);
        assert!(!in_file(stored) && (1..=2).contains(&read.len()) && read[0] == next, "{read:?}");
        next += read.len() as Offset;
    }
    let mut response = node.replicas.reader.fetch(node.fetch_params(&[(1, 0, 40_000)])).await;
    let fetched = response.partitions.remove(0);
    let read = fetched.result.unwrap();
    for _ in 0..100 {
        let result = Ok(LogReadInfo {
            slices: read.slices.clone(),
            aborted_transactions: None,
            compaction: None,
            ..read
        });
        response.partitions.push(FetchedPartition {
            position: 0,
            topic: fetched.topic.clone(),
            partition: 1,
            result,
        });
    }
    let records = node.replicas.reader.prepare_records(&mut response).await;
    let held_bytes = bytes_in_memory(&[records.into_iter().map(Ok).collect()]);
    assert!((COPIED_BYTES_MAX * 9 / 10..=COPIED_BYTES_MAX).contains(&held_bytes), "{held_bytes}");
    assert!(
        response.partitions.iter().all(|fetched| fetched.result.is_ok()),
        "omitted records are not an error"
    );
    drop(slow);
    assert!(in_file(fetch_records(&node, &[(1, 0, 1 << 20)]).await[0].as_ref().unwrap()));
}

#[tokio::test]
async fn a_compacted_topic_is_also_served_from_its_files() {
    let configs = [("cleanup.policy", "compact"), ("internal.segment.bytes", "250000")];
    let node = TestNode::with_topic(&configs);
    for _ in 0..10 {
        node.append(batch(&[&"v".repeat(100_000)])).await;
    }
    for partition in node.replicas.topics.local_partitions() {
        partition.with_log_mut(|log| log.flush().unwrap());
    }
    let cleaner = node.manual_cleaner();
    assert!(cleaner.clean_filthiest(0));
    drop(cleaner);
    let node = restart(node, &configs).await;
    let responses = [fetch_records(&node, &[(0, 0, 1 << 20)]).await];
    assert!(offsets(responses[0][0].as_ref().unwrap())[0] > 0, "the first ones were superseded");
    assert_eq!(bytes_in_memory(&responses), 0);
}

#[tokio::test]
async fn a_corrupt_batch_ends_the_read_of_its_partition_only() {
    let node = node_with_records(20, 30_000).await;
    node.replicas.lifecycle.close(7).unwrap();
    let files = node.stop().await;
    let path = Path::new("/data/t-0/00000000000000000000.log");
    let mut log = files.read(path).unwrap();
    let batch_bytes = log.len() / 10;
    log[4 * batch_bytes + 20_000] ^= 1;
    files.write(path, &log).unwrap();
    let mut node = TestNode::with_files(files);
    node.create_topic("t", 1, 2, &[]);
    for _ in 0..2 {
        let response = fetch_records(&node, &[(0, 1, 1 << 20), (1, 1, 1 << 20)]).await;
        assert_eq!(offsets(response[0].as_ref().unwrap()), [1, 2, 3]);
        assert_eq!(offsets(response[1].as_ref().unwrap()), (1..10).collect::<Vec<_>>());
        let response =
            fetch_records(&node, &[(0, 4, 1 << 20), (0, 5, 1 << 20), (1, 4, 1 << 20)]).await;
        assert_eq!(response[0], Err("corrupt on disk"));
        assert_eq!(
            offsets(response[1].as_ref().unwrap()),
            [5, 6, 7, 8, 9],
            "later batches are readable"
        );
        assert_eq!(offsets(response[2].as_ref().unwrap()), (4..10).collect::<Vec<_>>());
    }
    assert!(node.metrics.render().contains("failedfetchrequests_total{topic=\"t\"} 2\n"));
}
