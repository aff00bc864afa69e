//! Transactional ids that come from another cluster.

use super::*;

fn adoption(epoch: i16, state: TxnState) -> AdoptTxnParams {
    let producer = id_and_epoch(7, epoch);
    AdoptTxnParams {
        transactional_id: ID.into(),
        producer,
        timeout_ms: 60_000,
        state,
        replaces_before_ms: -1,
    }
}

#[test]
fn a_client_repeats_its_last_commit_and_goes_on_with_a_producer_id_of_this_cluster() {
    for (version, epoch_after_commit) in [(0, 4), (2, 5)] {
        let mut fixture = TxnFixture::new(2);
        fixture.submit(adoption(1, CompleteAbort)).unwrap();
        fixture.submit(adoption(epoch_after_commit, CompleteCommit)).unwrap();
        fixture.fail_over();
        fixture.end(id_and_epoch(7, 4), version, true).unwrap();
        assert!(fixture.pending_markers.is_empty());
        assert_eq!(fixture.init(), Ok(id_and_epoch(1001, 0)));
    }
}

#[test]
fn an_id_that_has_been_used_here_stays_as_it_is() {
    for version in 0..=2 {
        let [mut created, mut adopted] = [version; 2].map(TxnFixture::new);
        created.init().unwrap();
        adopted.submit(adoption(4, Empty)).unwrap();
        adopted.add(id_and_epoch(7, 4), version, 0).unwrap();
        adopted.end(id_and_epoch(7, 4), version, true).unwrap();
        adopted.write_markers();
        for mut fixture in [created, adopted] {
            fixture.fail_over();
            let response = fixture.submit(adoption(4, Empty));
            assert_eq!(response, Err(InvalidProducerIdMapping), "{version} {:?}", fixture.state());
        }
    }
}

#[test]
fn a_rehearsal_is_given_up_unless_its_transaction_is_open() {
    let replacement =
        || AdoptTxnParams { replaces_before_ms: i64::MAX, ..adoption(4, CompleteCommit) };
    let mut fixture = TxnFixture::new(1);
    let rehearsed = fixture.init().unwrap();
    fixture.add(rehearsed, 1, 0).unwrap();
    assert_eq!(fixture.submit(replacement()), Err(InvalidProducerIdMapping));
    fixture.end(rehearsed, 1, true).unwrap();
    fixture.write_markers();
    fixture.submit(replacement()).unwrap();
    fixture.end(id_and_epoch(7, 4), 1, true).unwrap();
}

#[test]
fn only_a_finished_transaction_of_a_real_producer_is_adopted() {
    use super::super::machine::TxnRequest;
    for request in [adoption(4, Ongoing), adoption(4, PrepareCommit), adoption(-1, Empty)] {
        assert_eq!(request.validate(&fixture::config()), Err(TxnError::InvalidRequest));
    }
}
