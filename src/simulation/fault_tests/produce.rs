//! Faults of Produce: by partition, before and after the append, and with batches in flight.

use super::*;
use ottla_base::common::{ProducerEpoch, ProducerId};
use ottla_protocol::batch::BatchProducer;

const OUT_OF_ORDER: i16 = ErrorCode::OutOfOrderSequenceNumber as i16;

/// Sends batches of two records to partition 0, and returns their error codes.
async fn send_batches(bench: &Bench<'_>, epoch: i16, sequences: &[i32]) -> Vec<i16> {
    let mut codes = Vec::new();
    for &base_sequence in sequences {
        let (id, epoch) = (ProducerId(7), ProducerEpoch(epoch));
        let producer = BatchProducer { id, epoch, base_sequence, transactional: false };
        let request =
            bench.produce_request(&[0], two_records(BatchBuilder::new(0).producer(producer)));
        codes.push(
            bench.client.call(&request, 13).await.responses[0].partition_responses[0].error_code,
        );
    }
    codes
}

#[test]
fn only_the_partition_that_matches_fails_whether_its_topic_has_a_name_or_an_id() {
    for (version, is_after) in [(12, false), (13, false), (12, true), (13, true)] {
        with_bench(async |bench| {
            let fault = Fault::error(produces().topic("t").partition(1), "NOT_LEADER_OR_FOLLOWER");
            bench.inject(Fault { after: is_after, ..fault });
            let request = bench.produce_request(&[0, 1, 2], two_records(BatchBuilder::new(0)));
            let response = bench.client.call(&request, version).await;
            let [topic] = &response.responses[..] else { panic!("{response:?}") };
            let results = topic.partition_responses.iter();
            let mut results =
                Vec::from_iter(results.map(|it| (it.index, it.error_code, it.base_offset)));
            results.sort_unstable();
            assert_eq!(results, [(0, 0, 0), (1, NOT_LEADER, -1), (2, 0, 0)]);
            let written = [0, 1, 2].map(|partition| bench.end_offset(partition));
            assert_eq!(written, [2, if is_after { 2 } else { 0 }, 2]);
        });
    }
}

#[test]
fn a_disconnect_loses_the_request_or_with_after_only_its_response() {
    with_bench(async |bench| {
        let request = bench.produce_request(&[0], two_records(BatchBuilder::new(0)));
        for (after, end_offset) in [(false, 0), (true, 2)] {
            bench.inject(Fault { after, ..Fault::disconnect(produces()) });
            assert!(matches!(bench.client.send(&request, 13).await, Reply::Close(_)));
            assert_eq!(bench.end_offset(0), end_offset);
        }
    });
}

#[test]
fn without_acknowledgements_an_error_closes_the_connection() {
    with_bench(async |bench| {
        let request = bench.produce_request(&[0], two_records(BatchBuilder::new(0))).with_acks(0);
        for (after, end_offset) in [(false, 0), (true, 2)] {
            let id = bench.inject(Fault { after, ..Fault::error(produces(), "INVALID_RECORD") });
            assert!(matches!(bench.client.send(&request, 13).await, Reply::Close(_)));
            assert_eq!(bench.end_offset(0), end_offset);
            let entries = bench.entries(JournalQuery::fault(id)).await;
            assert_eq!(entries[0].items[0].error.as_deref(), Some("INVALID_RECORD"));
        }
    });
}

#[test]
fn the_batches_behind_a_failed_first_one_wait_for_its_retry() {
    with_bench(async |bench| {
        let id = bench.inject(Fault::error(produces(), "NOT_LEADER_OR_FOLLOWER"));
        assert_eq!(send_batches(&bench, 0, &[0, 2, 4, 6, 8]).await, [NOT_LEADER; 5]);
        assert_eq!(bench.produce().await, 0, "another producer is not held");
        assert_eq!(send_batches(&bench, 0, &[0, 2, 4, 6, 8]).await, [0; 5]);
        assert_eq!(bench.end_offset(0), 12);
        assert_eq!(bench.entries(JournalQuery::fault(id)).await.len(), 1);
    });
}

#[test]
fn held_batches_use_no_budget_but_meet_a_rule_that_has_none() {
    with_bench(async |bench| {
        bench.inject(Fault::error(produces(), "NOT_LEADER_OR_FOLLOWER").times(2));
        bench.inject(Fault::error(produces(), "REQUEST_TIMED_OUT").after_work());
        let timed_out = ErrorCode::RequestTimedOut as i16;
        for codes in [[NOT_LEADER; 3], [NOT_LEADER; 3], [timed_out, 0, 0]] {
            assert_eq!(send_batches(&bench, 0, &[0, 2, 4]).await, codes);
        }
        bench.inject(Fault::error(produces(), "INVALID_RECORD").forever());
        assert_eq!(send_batches(&bench, 0, &[6, 8]).await, [ErrorCode::InvalidRecord as i16; 2]);
    });
}

#[test]
fn a_producer_that_gives_up_the_failed_batch_learns_of_the_gap_and_may_start_anew() {
    let invalid = ErrorCode::InvalidRecord as i16;
    let table = [
        ("NOT_LEADER_OR_FOLLOWER", [NOT_LEADER, NOT_LEADER, OUT_OF_ORDER]),
        ("INVALID_RECORD", [invalid, OUT_OF_ORDER, OUT_OF_ORDER]),
    ];
    for (error, codes) in table {
        with_bench(async |bench| {
            bench.inject(Fault::error(produces(), error));
            assert_eq!(send_batches(&bench, 0, &[0, 2, 2]).await, codes);
            assert_eq!(send_batches(&bench, 1, &[0, 2]).await, [0, 0]);
        });
    }
}

#[test]
fn a_denial_comes_before_an_injected_error() {
    with_bench(async |bench| {
        bench.inject(Fault::error(produces(), "NOT_LEADER_OR_FOLLOWER").forever());
        let denied = ErrorCode::TopicAuthorizationFailed as i16;
        for (is_allowed, code) in [(false, denied), (true, NOT_LEADER)] {
            let client = DispatchClient::with_rule(bench.node, move |_, _| is_allowed);
            assert_eq!(Bench { client, ..bench }.produce().await, code);
        }
    });
}
