//! Faults of Fetch, whose partitions may be in a session and whose request may already wait.

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::messages::{FetchRequest, FetchResponse};

use super::*;
use crate::testing::produce;

/// Opens a session for the partitions 0 and 1.
fn full_fetch(bench: &Bench<'_>) -> FetchRequest {
    let partition = FetchPartition::default().with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default()
        .with_topic_id(topic_id(bench.node, "t"))
        .with_partitions([0, 1].map(|index| partition.clone().with_partition(index)).to_vec());
    FetchRequest::default().with_session_epoch(0).with_topics(vec![topic])
}

/// Names no partition, and waits a minute for records.
fn incremental_fetch(session_id: i32, epoch: i32) -> FetchRequest {
    let request = FetchRequest::default().with_session_id(session_id).with_session_epoch(epoch);
    request.with_min_bytes(1).with_max_wait_ms(60_000)
}

/// Each partition with its error code, and whether it has records.
fn summarize(response: &FetchResponse) -> Vec<(i32, i16, bool)> {
    assert_eq!(response.error_code, 0);
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions
        .map(|it| (it.partition_index, it.error_code, it.records != Some(Bytes::new())))
        .collect()
}

fn fail_partition_1() -> Fault {
    Fault::error(RequestMatch::api("Fetch").topic("t").partition(1), "NOT_LEADER_OR_FOLLOWER")
}

#[test]
fn a_failing_partition_of_a_session_ends_the_wait_and_is_served_again_afterwards() {
    with_bench(async |bench| {
        let session_id = bench.client.call(&full_fetch(&bench), 13).await.session_id;
        bench.inject(fail_partition_1());
        let start = bench.clock.now();
        let response = bench.client.call(&incremental_fetch(session_id, 1), 13).await;
        assert_eq!(summarize(&response), [(1, NOT_LEADER, false)]);
        assert!(bench.clock.now() - start < SECOND);
        produce(bench.node, 1, 1).await;
        let response = bench.client.call(&incremental_fetch(session_id, 2), 13).await;
        assert_eq!(summarize(&response), [(1, 0, true)]);
    });
}

#[test]
fn a_partition_that_the_request_forgets_meets_no_rule() {
    with_bench(async |bench| {
        let session_id = bench.client.call(&full_fetch(&bench), 13).await.session_id;
        let id = bench.inject(fail_partition_1());
        let topic = ForgottenTopic::default().with_topic_id(topic_id(bench.node, "t"));
        let forgotten = vec![topic.with_partitions(vec![1])];
        let request = incremental_fetch(session_id, 1).with_forgotten_topics_data(forgotten);
        assert_eq!(summarize(&bench.client.call(&request, 13).await), []);
        assert_eq!(bench.entries(JournalQuery::fault(id)).await, []);
    });
}

#[test]
fn a_fetch_that_waits_returns_no_records_in_spite_of_a_new_rule() {
    let during_a_fault = async |bench: &Bench<'_>, request: FetchRequest| {
        let interfere = async {
            bench.clock.sleep(SECOND).await;
            bench.inject(fail_partition_1());
            produce(bench.node, 1, 1).await;
        };
        tokio::join!(biased; bench.client.call(&request, 13), interfere).0
    };
    with_bench(async |bench| {
        let request = full_fetch(&bench).with_min_bytes(1).with_max_wait_ms(60_000);
        let response = during_a_fault(&bench, request).await;
        assert_eq!(summarize(&response), [(0, 0, false), (1, NOT_LEADER, false)]);
    });
    with_bench(async |bench| {
        let session_id = bench.client.call(&full_fetch(&bench), 13).await.session_id;
        let response = during_a_fault(&bench, incremental_fetch(session_id, 1)).await;
        assert_eq!((summarize(&response), response.session_id), (Vec::new(), session_id));
        for (epoch, partition) in [(2, (1, NOT_LEADER, false)), (3, (1, 0, true))] {
            let response = bench.client.call(&incremental_fetch(session_id, epoch), 13).await;
            assert_eq!(summarize(&response), [partition]);
        }
    });
}

#[test]
fn the_error_of_a_session_fails_the_whole_fetch() {
    with_bench(async |bench| {
        bench.inject(Fault::error(RequestMatch::api("Fetch"), "FETCH_SESSION_ID_NOT_FOUND"));
        let response = bench.client.call(&full_fetch(&bench), 13).await;
        assert_eq!(response.error_code, ErrorCode::FetchSessionIdNotFound as i16);
    });
}

#[test]
fn the_journal_has_only_the_partitions_of_a_fetch_that_return_records() {
    with_bench(async |bench| {
        let session_id = bench.client.call(&full_fetch(&bench), 13).await.session_id;
        // So many records are a chunk of their own in the response, or stay in their file.
        for (epoch, count) in [(1, 1), (2, 200), (3, 20_000)] {
            produce(bench.node, 0, count).await;
            produce(bench.node, 1, count).await;
            bench.client.send(&incremental_fetch(session_id, epoch), 13).await;
        }
        produce(bench.node, 2, 1).await;
        let entries = bench.entries(JournalQuery::new(RequestMatch::api("Fetch"))).await;
        assert_eq!(entries.len(), 3);
        for JournalEntry { items, .. } in entries {
            let places = Vec::from_iter(items.iter().map(|it| (it.partition, it.offset)));
            assert_eq!(places, [(Some(0), Some(0)), (Some(1), Some(0))]);
            assert!(items[0].bytes > Some(0) && items[0].bytes == items[1].bytes, "{items:?}");
        }
    });
}
