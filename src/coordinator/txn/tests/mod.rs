//! Tests of the transaction state machine. KIP-98, KIP-360 and KIP-890 specify the expected
//! responses.

mod adopt;
mod fixture;
mod markers;
mod random;

use std::time::Duration;

use super::describe::{DescribeProducersParams, DescribeTxnParams};
use super::end_txn::MarkersWritten;
use super::machine::validate_request;
use super::*;
use TxnError::{
    ConcurrentTransactions, InvalidProducerIdMapping, InvalidTransactionTimeout, InvalidTxnState,
    ProducerFenced,
};
use TxnState::{CompleteAbort, CompleteCommit, Empty, Ongoing, PrepareAbort, PrepareCommit};
use fixture::{ID, TxnFixture};
use ottla_base::common::{ProducerId, TopicPartition, TransactionalId};

const LAST_EPOCH: i16 = i16::MAX - 1;

fn id_and_epoch(id: i64, epoch: i16) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch::new(id, epoch)
}

#[test]
fn a_producer_commits_one_transaction_and_aborts_the_next() {
    for version in [0, 1] {
        let mut fixture = TxnFixture::new(version);
        let producer = fixture.init().unwrap();
        assert_eq!((producer, fixture.state()), (id_and_epoch(1001, 0), Empty));
        fixture.add(producer, version, 0).unwrap();
        fixture.add(producer, version, 1).unwrap();
        assert_eq!(fixture.state(), Ongoing);
        assert_eq!(fixture.end(producer, version, true), Ok(None), "the epoch is unchanged");
        assert_eq!(fixture.state(), PrepareCommit);
        assert_eq!(fixture.add(producer, version, 2), Err(ConcurrentTransactions));
        assert_eq!(fixture.end(producer, version, true), Err(ConcurrentTransactions), "a retry");
        let markers = fixture.write_markers();
        assert_eq!(
            (markers.producer, markers.commit, markers.coordinator_epoch),
            (producer, true, 1)
        );
        let partitions = [TopicPartition::new("t", 0), TopicPartition::new("t", 1)];
        assert_eq!(markers.partitions, partitions.into_iter().collect());
        assert_eq!(fixture.state(), CompleteCommit);
        assert_eq!(fixture.end(producer, version, true), Ok(None), "a retry after completion");
        fixture.add(producer, version, 5).unwrap();
        fixture.end(producer, version, false).unwrap();
        let markers = fixture.write_markers();
        assert_eq!((markers.commit, markers.partitions.len()), (false, 1));
        assert_eq!(fixture.state(), CompleteAbort);
    }
}

#[test]
fn end_txn_v2_bumps_the_epoch_and_the_markers_carry_it() {
    let mut fixture = TxnFixture::new(2);
    let producer = fixture.init().unwrap();
    fixture.add(producer, 2, 0).unwrap();
    let next = fixture.end(producer, 2, true).unwrap().unwrap();
    assert_eq!(next, id_and_epoch(producer.id.0, 1));
    assert_eq!(fixture.end(producer, 2, true), Err(ConcurrentTransactions), "a retry");
    assert_eq!(fixture.write_markers().producer, next);
    assert_eq!(fixture.end(producer, 2, true), Ok(Some(next)), "a retry after completion");
    assert_eq!(fixture.end(producer, 2, false), Err(InvalidTxnState), "it was committed");
    assert_eq!(
        fixture.add(producer, 2, 1),
        Err(ProducerFenced),
        "the previous transaction's epoch"
    );
    fixture.add(next, 2, 1).unwrap();
    assert_eq!(
        fixture.end(producer, 2, false),
        Err(ProducerFenced),
        "a late EndTxn must not end the next transaction"
    );
    assert_eq!(fixture.state(), Ongoing);
}

#[test]
fn a_v2_client_may_abort_without_an_ongoing_transaction() {
    let mut fixture = TxnFixture::new(2);
    let producer = fixture.init().unwrap();
    assert_eq!(fixture.end(producer, 2, true), Err(InvalidTxnState));
    let next = fixture.end(producer, 2, false).unwrap().unwrap();
    assert_eq!(fixture.write_markers().partitions.len(), 0);
    assert_eq!((next, fixture.state()), (id_and_epoch(producer.id.0, 1), CompleteAbort));
    let again = fixture.end(next, 2, false).unwrap().unwrap();
    assert_eq!(again, id_and_epoch(producer.id.0, 2), "a new abort, not a retry");
    fixture.write_markers();
    let mut fixture = TxnFixture::new(0);
    let producer = fixture.init().unwrap();
    assert_eq!(fixture.end(producer, 0, false), Err(InvalidTxnState), "this requires version 2");
}

/// In every row, the current producer has id 1001 and epoch 5.
#[test]
fn the_end_txn_response_depends_on_state_and_epoch() {
    type FixtureSetup = fn(&mut TxnFixture, ProducerIdAndEpoch);
    let setups: [(&str, FixtureSetup); 4] = [
        ("empty", |_, _| {}),
        ("ongoing", |fixture, producer| fixture.add(producer, 0, 0).unwrap()),
        ("prepared to commit", |fixture, producer| {
            fixture.add(producer, 0, 0).unwrap();
            fixture.end(producer, 0, true).unwrap();
        }),
        ("aborted", |fixture, producer| {
            fixture.add(producer, 0, 0).unwrap();
            fixture.end(producer, 0, false).unwrap();
            fixture.write_markers();
        }),
    ];
    let mapping = Err(InvalidProducerIdMapping);
    let fenced = Err(ProducerFenced);
    let state = Err(InvalidTxnState);
    let concurrent = Err(ConcurrentTransactions);
    let done = Ok(None);
    #[rustfmt::skip]
    let table = [
        // index of the state, producer id, epoch, commit, expected result
        (0, 1001, 5, true,  state),
        (0, 1001, 5, false, state),
        (0, 1001, 4, true,  fenced),
        (0, 1001, 6, true,  fenced),
        (0, 1002, 5, true,  mapping),
        (1, 1001, 5, true,  done),
        (1, 1001, 5, false, done),
        (1, 1001, 4, true,  fenced),
        (1, 1001, 6, false, fenced),
        (1, 7,    5, false, mapping),
        (2, 1001, 5, true,  concurrent),
        (2, 1001, 5, false, concurrent),
        (2, 1001, 4, true,  fenced),
        (3, 1001, 5, true,  state),
        (3, 1001, 5, false, done),
        (3, 1001, 6, false, fenced),
    ];
    for (setup_index, id, epoch, commit, expected) in table {
        let mut fixture = TxnFixture::new(0);
        fixture.init().unwrap();
        let producer = fixture.set_producer_epoch(5);
        setups[setup_index].1(&mut fixture, producer);
        let actual = fixture.end(id_and_epoch(id, epoch), 0, commit);
        assert_eq!(
            actual, expected,
            "{}, ({id}, {epoch}), commit: {commit}",
            setups[setup_index].0
        );
    }
}

#[test]
fn a_new_producer_fences_the_old_one_and_aborts_its_transaction() {
    for (version, late) in [(0, ProducerFenced), (2, ConcurrentTransactions)] {
        let mut fixture = TxnFixture::new(version);
        let old = fixture.init().unwrap();
        fixture.add(old, version, 0).unwrap();
        assert_eq!(fixture.init(), Err(ConcurrentTransactions), "the transaction is aborted first");
        assert_eq!(fixture.state(), PrepareAbort);
        assert_eq!(fixture.init(), Err(ConcurrentTransactions), "the markers are still pending");
        assert_eq!(fixture.end(old, version, true), Err(late));
        let markers = fixture.write_markers();
        assert_eq!((markers.commit, markers.producer.epoch.0), (false, 1));
        let new = fixture.init().unwrap();
        assert_eq!(new, id_and_epoch(old.id.0, 2));
        assert_eq!(fixture.end(old, version, true), Err(ProducerFenced));
        assert_eq!(fixture.add(old, version, 0), Err(ProducerFenced));
        fixture.add(new, version, 0).unwrap();
    }
}

#[test]
fn a_client_can_bump_its_own_epoch_and_retry_the_bump() {
    let mut fixture = TxnFixture::new(0);
    let producer = fixture.init_as(Some(id_and_epoch(55, 3)), 60_000).unwrap();
    assert_eq!(producer, id_and_epoch(1001, 0), "an unknown id gets a new producer id");
    let next = fixture.init_as(Some(producer), 60_000).unwrap();
    assert_eq!(next, id_and_epoch(1001, 1));
    assert_eq!(fixture.init_as(Some(producer), 60_000), Ok(next), "a retry after a lost response");
    fixture.init().unwrap();
    assert_eq!(
        fixture.init_as(Some(next), 60_000),
        Err(ProducerFenced),
        "another producer took over"
    );
    assert_eq!(fixture.init_as(Some(id_and_epoch(7, 0)), 60_000), Err(ProducerFenced));
}

#[test]
fn an_exhausted_epoch_rotates_the_producer_id() {
    let mut fixture = TxnFixture::new(0);
    fixture.init().unwrap();
    let last = fixture.set_producer_epoch(LAST_EPOCH);
    let new = fixture.init_as(Some(last), 60_000).unwrap();
    assert_eq!(new, id_and_epoch(1002, 0));
    assert_eq!(fixture.add(last, 0, 0), Err(InvalidProducerIdMapping));
    assert_eq!(fixture.init_as(Some(last), 60_000), Ok(new), "a retry after a lost response");

    let mut fixture = TxnFixture::new(2);
    fixture.init().unwrap();
    let last = fixture.set_producer_epoch(LAST_EPOCH);
    fixture.add(last, 2, 0).unwrap();
    let next = fixture.end(last, 2, true).unwrap().unwrap();
    assert_eq!(next, id_and_epoch(1002, 0));
    assert_eq!(
        fixture.write_markers().producer,
        id_and_epoch(1001, i16::MAX),
        "the markers carry the old producer id"
    );
    assert_eq!(fixture.end(last, 2, true), Ok(Some(next)), "a retry after completion");
    fixture.add(next, 2, 0).unwrap();
}

/// The client learns its new producer id before the transaction under the old one has completed.
#[test]
fn a_rotated_producer_id_waits_for_the_previous_transaction() {
    let mut fixture = TxnFixture::new(2);
    fixture.init().unwrap();
    let last = fixture.set_producer_epoch(LAST_EPOCH);
    fixture.add(last, 2, 0).unwrap();
    let next = fixture.end(last, 2, true).unwrap().unwrap();
    assert_eq!(fixture.add(next, 2, 0), Err(ConcurrentTransactions));
    assert_eq!(fixture.end(next, 2, false), Err(ConcurrentTransactions));
    assert_eq!(fixture.init_as(Some(next), 60_000), Err(ConcurrentTransactions));
    fixture.write_markers();
    fixture.add(next, 2, 0).unwrap();
}

/// The epoch above the last is reserved for fencing: a client that used it could not be fenced.
#[test]
fn a_producer_fenced_in_its_last_epoch_gets_a_new_id() {
    let recoveries: [fn(&mut TxnFixture, ProducerIdAndEpoch) -> ProducerIdAndEpoch; 2] = [
        |fixture, producer| fixture.init_as(Some(producer), 15_000).unwrap(),
        |fixture, producer| fixture.end(producer, 2, false).unwrap().unwrap(),
    ];
    for recover in recoveries {
        let mut fixture = TxnFixture::new(2);
        fixture.init_as(None, 15_000).unwrap();
        let last = fixture.set_producer_epoch(LAST_EPOCH);
        fixture.add(last, 2, 0).unwrap();
        fixture.advance(Duration::from_secs(30));
        assert_eq!(fixture.write_markers().producer, id_and_epoch(1001, i16::MAX));
        let new = recover(&mut fixture, last);
        assert_eq!(new, id_and_epoch(1002, 0));
        while !fixture.pending_markers.is_empty() {
            fixture.write_markers();
        }
        assert_eq!(recover(&mut fixture, last), new, "a retry after a lost response");
        fixture.add(new, 2, 0).unwrap();
    }
}

#[test]
fn an_open_transaction_of_the_last_epoch_can_be_fenced() {
    for version in [0, 2] {
        let mut fixture = TxnFixture::new(version);
        fixture.init().unwrap();
        let last = fixture.set_producer_epoch(LAST_EPOCH);
        fixture.add(last, version, 0).unwrap();
        assert_eq!(fixture.init(), Err(ConcurrentTransactions));
        assert_eq!(fixture.write_markers().producer, id_and_epoch(1001, i16::MAX));
        assert_eq!(fixture.init(), Ok(id_and_epoch(1002, 0)));
    }
}

#[test]
fn a_transaction_that_is_open_for_too_long_is_aborted() {
    let mut fixture = TxnFixture::new(2);
    let producer = fixture.init_as(None, 15_000).unwrap();
    fixture.advance(Duration::from_secs(3600));
    assert_eq!(fixture.state(), Empty, "no transaction is ongoing");
    fixture.add(producer, 2, 0).unwrap();
    fixture.advance(Duration::from_secs(10));
    fixture.add(producer, 2, 1).unwrap();
    fixture.advance(Duration::from_secs(5));
    assert_eq!(fixture.state(), Ongoing);
    fixture.advance(Duration::from_secs(11));
    assert_eq!(fixture.state(), PrepareAbort, "the timeout runs from the first partition");
    assert_eq!(fixture.write_markers().partitions.len(), 2);
    assert_eq!(fixture.end(producer, 2, true), Err(InvalidTxnState));
}

#[test]
fn an_idle_transactional_id_expires() {
    let week = Duration::from_secs(7 * 86_400);
    let mut fixture = TxnFixture::new(0);
    let producer = fixture.init().unwrap();
    fixture.add(producer, 0, 0).unwrap();
    fixture.end(producer, 0, true).unwrap();
    fixture.advance(2 * week);
    assert_eq!(fixture.state(), PrepareCommit, "a prepared transaction never expires");
    fixture.write_markers();
    fixture.advance(week - Duration::from_secs(1));
    assert_eq!(fixture.txns.count(), 1);
    fixture.advance(Duration::from_secs(3601));
    assert_eq!(fixture.txns.count(), 0);
    assert_eq!(fixture.add(producer, 0, 0), Err(InvalidProducerIdMapping));
    assert_eq!(fixture.init(), Ok(id_and_epoch(1002, 0)));
}

#[test]
fn the_last_commit_of_a_replaced_producer_outlasts_failovers_until_it_expires() {
    let mut fixture = TxnFixture::new(2);
    let old = fixture.init().unwrap();
    fixture.add(old, 2, 0).unwrap();
    fixture.end(old, 2, true).unwrap();
    fixture.write_markers();
    let request = InitProducerIdParams {
        outdated_producer: Some(fixture.producer()),
        transactional_id: ID.into(),
        timeout_ms: 60_000,
        expected_producer: None,
        new_producer_id: Some(ProducerId(7)),
    };
    fixture.submit(request).unwrap();
    let ids = &[old.id].into();
    for (days, expected) in [(6, vec![old]), (2, vec![])] {
        fixture.advance(Duration::from_secs(days * 86_400));
        fixture.init().unwrap();
        fixture.fail_over();
        assert_eq!(
            Vec::from_iter(fixture.submit(DescribeProducersParams { ids }).commits),
            expected
        );
    }
}

#[test]
fn the_commit_that_uses_up_a_producer_id_is_known_under_that_id() {
    let mut fixture = TxnFixture::new(2);
    fixture.init().unwrap();
    let last = fixture.set_producer_epoch(LAST_EPOCH);
    fixture.add(last, 2, 0).unwrap();
    fixture.end(last, 2, true).unwrap();
    fixture.write_markers();
    for _ in 0..2 {
        let outcomes = fixture.submit(DescribeProducersParams { ids: &[last.id].into() });
        assert_eq!(Vec::from_iter(outcomes.commits), [last]);
        fixture.init().unwrap();
    }
}

/// With a failover in every state, a prepared transaction still completes exactly once, as
/// prepared.
#[test]
fn a_new_leader_resends_the_markers_of_prepared_transactions() {
    for version in [0, 2] {
        let mut fixture = TxnFixture::new(version);
        fixture.fail_over();
        let producer = fixture.init().unwrap();
        fixture.fail_over();
        fixture.add(producer, version, 0).unwrap();
        fixture.fail_over();
        assert_eq!((fixture.state(), fixture.pending_markers.len()), (Ongoing, 0));
        fixture.end(producer, version, true).unwrap();
        let before = fixture.pending_markers.clone();
        fixture.fail_over();
        let again: Vec<TxnMarkers> = before
            .into_iter()
            .map(|markers| TxnMarkers { coordinator_epoch: 5, ..markers })
            .collect();
        assert_eq!(fixture.pending_markers, again);
        let written = fixture.write_markers();
        fixture.fail_over();
        assert_eq!((fixture.state(), fixture.pending_markers.len()), (CompleteCommit, 0));
        fixture.complete(ID.into(), written.prepare_position);
        assert_eq!(fixture.log.len(), 4, "a repeated completion writes nothing");
    }
}

#[test]
fn the_markers_of_an_earlier_coordinator_epoch_complete_nothing() {
    let mut fixture = TxnFixture::new(0);
    let producer = fixture.init().unwrap();
    fixture.add(producer, 0, 0).unwrap();
    fixture.end(producer, 0, true).unwrap();
    let TxnMarkers { transactional_id, prepare_position, coordinator_epoch, .. } =
        fixture.pending_markers.remove(0);
    fixture.fail_over();
    fixture.submit(MarkersWritten {
        transactional_id,
        prepare_position,
        coordinator_epoch,
        marker_ends: Vec::new(),
    });
    assert_eq!(fixture.state(), PrepareCommit);
    fixture.write_markers();
    assert_eq!(fixture.state(), CompleteCommit);
}

#[test]
fn verification_reports_whether_a_partition_is_in_the_transaction() {
    let mut fixture = TxnFixture::new(2);
    let producer = fixture.init().unwrap();
    let verify = |fixture: &mut TxnFixture, producer| {
        let partitions = vec![TopicPartition::new("t", 0), TopicPartition::new("t", 9)];
        let request = VerifyPartitionsParams { transactional_id: ID.into(), producer, partitions };
        let results = fixture.submit(request)?;
        Ok(results.into_iter().map(|(_, is_included)| is_included).collect::<Vec<_>>())
    };
    assert_eq!(verify(&mut fixture, producer), Ok(vec![false, false]));
    fixture.add(producer, 2, 0).unwrap();
    assert_eq!(verify(&mut fixture, producer), Ok(vec![true, false]));
    assert_eq!(verify(&mut fixture, producer.with_bumped_epoch()), Err(ProducerFenced));
    assert_eq!(verify(&mut fixture, id_and_epoch(7, 0)), Err(InvalidProducerIdMapping));
    let next = fixture.end(producer, 2, true).unwrap().unwrap();
    assert_eq!(verify(&mut fixture, next), Err(ConcurrentTransactions));
}

#[test]
fn transactions_are_listed_by_state_producer_and_age() {
    let mut fixture = TxnFixture::new(0);
    let producer = fixture.init().unwrap();
    fixture.add(producer, 0, 3).unwrap();
    fixture.advance(Duration::from_secs(1));
    let count_matches =
        |fixture: &mut TxnFixture, states: Option<&[TxnState]>, ids: &[i64], longer_than_ms| {
            let producer_ids = ids.iter().copied().map(ProducerId).collect();
            let filter = TxnFilter {
                states: states.map(|states| states.iter().copied().collect()),
                producer_ids,
                longer_than_ms,
                pattern: None,
            };
            fixture.submit(&filter).len()
        };
    let any: Option<&[TxnState]> = None;
    #[rustfmt::skip]
    let table: [(_, &[i64], i64, usize); 8] = [
        (any,                &[],     -1,   1),
        (Some(&[Ongoing][..]), &[1001], -1,   1),
        (Some(&[Empty][..]),   &[],     -1,   0),
        (Some(&[][..]),        &[],     -1,   0),
        (any,                &[7],    -1,   0),
        (any,                &[],     0,    1),
        (any,                &[],     999,  1),
        (any,                &[],     1000, 0),
    ];
    for (states, ids, longer_than_ms, count) in table {
        let actual = count_matches(&mut fixture, states, ids, longer_than_ms);
        assert_eq!(actual, count, "{states:?} {ids:?} {longer_than_ms}");
    }
    let describe = |id: &str| DescribeTxnParams { transactional_id: id.into() };
    let description = fixture.submit(describe(ID)).unwrap();
    assert_eq!(
        (description.producer, description.state, description.timeout_ms),
        (producer, Ongoing, 60_000)
    );
    assert_eq!((description.start_ms, description.partitions.len()), (fixture::START_MS, 1));
    assert_eq!(fixture.submit(describe("other")), Err(TxnError::TransactionalIdNotFound));
}

#[test]
fn empty_ids_and_invalid_timeouts_are_rejected_before_routing() {
    let config = fixture::config();
    let init = |id: &str, timeout_ms| {
        let request = InitProducerIdParams {
            outdated_producer: None,
            transactional_id: id.into(),
            timeout_ms,
            expected_producer: None,
            new_producer_id: None,
        };
        validate_request(id, &request, &config)
    };
    for (timeout_ms, expected) in [
        (0, Err(InvalidTransactionTimeout)),
        (1, Ok(())),
        (900_000, Ok(())),
        (900_001, Err(InvalidTransactionTimeout)),
    ] {
        assert_eq!(init(ID, timeout_ms), expected, "{timeout_ms}");
    }
    assert_eq!(init("", 0), Err(TxnError::InvalidRequest));
    let describe = DescribeTxnParams { transactional_id: "".into() };
    assert_eq!(validate_request("", &describe, &config), Err(TxnError::InvalidRequest));
}

#[test]
fn an_oversized_transaction_is_rejected_and_changes_nothing() {
    let mut fixture = TxnFixture::new(2);
    let producer = fixture.init().unwrap();
    fixture.add(producer, 2, 0).unwrap();
    let id: TransactionalId = ID.into();
    let partitions = (0..100_000).map(|index| TopicPartition::new("t", index)).collect();
    let version = TransactionVersion(2);
    let request =
        AddPartitionsParams { transactional_id: id, producer, partitions, client_version: version };
    let response = fixture.submit(request);
    assert!(matches!(response, Err(TxnError::TooLarge { .. })), "{response:?}");
    fixture.end(producer, 2, true).unwrap();
    assert_eq!(fixture.write_markers().partitions.len(), 1);
}
