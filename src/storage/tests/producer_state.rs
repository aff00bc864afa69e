//! Table-driven tests of the producer state rules of KIP-98 and KIP-890.

use crate::error::LogClientError;
use crate::testing::txn_end;
use crate::writing::producer_state::{AppendOrigin, ProducerTable, VerificationEntry};
use ottla_base::common::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, VerificationGuard};
use ottla_protocol::batch::{BatchBuilder, BatchHeader, BatchProducer as Writer, EndTxnMarker};

const DAY_MS: i64 = 24 * 3_600_000;

/// Builds the header of a batch with `count` records at offset `base`.
fn header(base: Offset, id: i64, epoch: i16, sequence: i32, count: i32, txn: bool) -> BatchHeader {
    let writer = Writer {
        id: ProducerId(id),
        epoch: ProducerEpoch(epoch),
        base_sequence: sequence,
        transactional: txn,
    };
    let mut builder = BatchBuilder::new(base).producer(writer);
    (0..count).for_each(|_| builder.push(1_000 + base, None, Some(b"v"), &[]));
    builder.build_checked().header
}

fn marker_header(
    base: Offset,
    id: i64,
    epoch: i16,
    commit: bool,
) -> (BatchHeader, Option<EndTxnMarker>) {
    let marker = EndTxnMarker { commit, coordinator_epoch: 3 };
    let end = txn_end(id, epoch, marker);
    let built = BatchBuilder::marker(base, &end, 1_000 + base).build_checked();
    (built.header, Some(marker))
}

/// Builds a table in which producer 1, epoch 5, has written sequence `last`.
fn table_with_sequence(last: i32) -> ProducerTable {
    let mut producers = ProducerTable::default();
    producers.apply(&header(0, 1, 5, last, 1, false), None);
    producers
}

fn label(result: Result<(), LogClientError>) -> &'static str {
    match result {
        Ok(()) => "ok",
        Err(LogClientError::OutOfOrderSequence { .. }) => "order",
        Err(LogClientError::StaleEpoch { .. }) => "epoch",
        Err(LogClientError::InsideTransaction { .. }) => "inside",
        Err(LogClientError::StaleCoordinator { .. }) => "coordinator",
        Err(LogClientError::NoTransaction { .. }) => "no transaction",
        Err(_) => "other",
    }
}

#[test]
fn sequences_follow_and_epochs_begin_at_zero() {
    #[rustfmt::skip]
    let table = [
        // last known  producer, epoch  sequence   client     coordinator
        (9,            (1, 5),          10,        "ok",      "ok"),
        (9,            (1, 5),          11,        "order",   "ok"),
        (9,            (1, 5),          9,         "order",   "ok"), // retries are detected earlier
        (9,            (1, 5),          0,         "order",   "ok"),
        (i32::MAX,     (1, 5),          0,         "ok",      "ok"), // it wraps
        (i32::MAX,     (1, 5),          1,         "order",   "ok"),
        (9,            (1, 6),          0,         "ok",      "ok"),
        (9,            (1, 6),          1,         "order",   "ok"), // C003
        (9,            (1, 4),          10,        "epoch",   "epoch"),
        (9,            (2, 0),          7,         "ok",      "ok"), // C003: no state, any sequence
    ];
    for (last, (id, epoch), sequence, client, coordinator) in table {
        let producers = table_with_sequence(last);
        let sent = header(1, id, epoch, sequence, 1, false);
        let row = (last, id, epoch, sequence);
        assert_eq!(
            label(producers.check(&sent, AppendOrigin::Client, VerificationGuard::NotRequired)),
            client,
            "{row:?}"
        );
        assert_eq!(
            label(producers.check(
                &sent,
                AppendOrigin::Coordinator,
                VerificationGuard::NotRequired
            )),
            coordinator,
            "{row:?}"
        );
    }
}

#[test]
fn a_retry_is_the_same_range_under_the_same_epoch() {
    let mut producers = ProducerTable::default();
    // Batches of three: 0..=2, 3..=5, ... of which the last five are kept.
    for at in 0..7 {
        producers.apply(&header(i64::from(at) * 3, 1, 5, at * 3, 3, false), None);
    }
    #[rustfmt::skip]
    let table = [
        // epoch sequence count  first offset of the original
        (5,      18,      3,     Some(18)),
        (5,      6,       3,     Some(6)),
        (5,      3,       3,     None), // the sixth back
        (5,      18,      2,     None),
        (5,      19,      3,     None),
        (6,      18,      3,     None),
        (4,      18,      3,     None),
    ];
    for (epoch, sequence, count, expected) in table {
        let sent = header(0, 1, epoch, sequence, count, false);
        let original = producers.find_duplicate(&sent).map(|batch| batch.base_offset());
        assert_eq!(original, expected, "{epoch} {sequence} {count}");
    }
}

/// Builds a table in which producer 1, epoch 5, has written sequences 0 to 6 through one leader,
/// and 7 to 19 through the next.
fn table_after_failover() -> ProducerTable {
    let mut producers = ProducerTable::default();
    for at in 0..20 {
        let leader_epoch = LeaderEpoch(i32::from(at >= 7));
        let written = BatchHeader { leader_epoch, ..header(i64::from(at), 1, 5, at, 1, false) };
        producers.apply(&written, None);
    }
    producers
}

#[test]
fn the_last_batches_of_the_previous_leader_are_recognized_behind_any_number_of_new_ones() {
    let producers = table_after_failover();
    let originals: Vec<Offset> = (0..21)
        .filter_map(|sequence| producers.find_duplicate(&header(0, 1, 5, sequence, 1, false)))
        .map(|batch| batch.base_offset())
        .collect();
    assert_eq!(originals, [2, 3, 4, 5, 6, 15, 16, 17, 18, 19]);
}

#[test]
fn the_batches_of_the_previous_leader_are_forgotten_before_their_sequences_recur() {
    for (offset, epoch, sequence) in [(20, 6, 0), (1 << 31, 5, 20)] {
        let mut producers = table_after_failover();
        let later = header(offset, 1, epoch, sequence, 1, false);
        producers.apply(&BatchHeader { leader_epoch: LeaderEpoch(1), ..later }, None);
        assert_eq!(producers.find_duplicate(&header(0, 1, epoch, 6, 1, false)), None, "{epoch}");
    }
}

#[test]
fn a_retry_over_the_wrap_of_sequences_is_found() {
    let mut producers = ProducerTable::default();
    let sent = header(0, 1, 0, i32::MAX - 1, 4, false); // MAX-1, MAX, 0, 1
    producers.apply(&sent, None);
    assert!(producers.find_duplicate(&sent).is_some());
    assert_eq!(
        label(producers.check(
            &header(4, 1, 0, 2, 1, false),
            AppendOrigin::Client,
            VerificationGuard::NotRequired
        )),
        "ok"
    );
}

#[test]
fn a_transaction_is_open_until_its_marker_is_committed() {
    let mut producers = ProducerTable::default();
    producers.apply(&header(0, 1, 0, 0, 2, true), None);
    producers.apply(&header(2, 2, 0, 0, 1, true), None);
    producers.apply(&header(3, 1, 0, 2, 1, true), None);
    let plain = header(4, 1, 0, 3, 1, false);
    assert_eq!(
        label(producers.check(&plain, AppendOrigin::Client, VerificationGuard::NotRequired)),
        "inside"
    );
    assert_eq!(producers.first_unstable_offset(4), Some(0));
    let (end, marker) = marker_header(4, 1, 0, false);
    let aborted = producers.apply(&end, marker).expect("a transaction was open");
    assert_eq!((aborted.first_offset, aborted.last_offset), (0, 4));
    assert_eq!(aborted.last_stable_offset, 2, "the other one is still open");
    assert_eq!(producers.first_unstable_offset(4), Some(0), "the marker is not committed");
    assert_eq!(producers.first_unstable_offset(5), Some(2));
    let (end, marker) = marker_header(5, 2, 0, true);
    assert_eq!(producers.apply(&end, marker), None, "it is committed");
    assert_eq!(producers.first_unstable_offset(6), None);
    let (end, marker) = marker_header(6, 2, 0, false);
    assert_eq!(producers.apply(&end, marker), None, "none was open");
}

#[test]
fn a_marker_with_a_newer_epoch_resets_the_sequence() {
    let mut producers = table_with_sequence(9);
    let (end, marker) = marker_header(1, 1, 6, true);
    producers.apply(&end, marker);
    let next = |sequence| header(2, 1, 6, sequence, 1, true);
    assert_eq!(
        label(producers.check(&next(0), AppendOrigin::Client, VerificationGuard::NotRequired)),
        "ok"
    );
    assert_eq!(
        label(producers.check(&next(10), AppendOrigin::Client, VerificationGuard::NotRequired)),
        "order"
    );
    let (old, marker) = marker_header(2, 1, 5, true);
    assert_eq!(label(producers.check_marker(&old, marker.expect("a marker"), 0)), "epoch");
    let late = EndTxnMarker { commit: true, coordinator_epoch: 2 };
    assert_eq!(label(producers.check_marker(&end, late, 0)), "coordinator");
}

#[test]
fn silent_producers_expire_unless_a_transaction_is_open() {
    let mut producers = ProducerTable::default();
    producers.apply(&header(0, 1, 0, 0, 1, false), None); // at 1000
    producers.apply(&header(1, 2, 0, 0, 1, true), None); // at 1001
    producers.apply(&header(2, 3, 0, 0, 1, false), None); // at 1002
    producers.expire(1_001 + DAY_MS, DAY_MS, i64::MAX);
    let remaining: Vec<i64> = producers.iter().map(|(id, _)| id.0).collect();
    assert_eq!(remaining, [2, 3]);
}

#[test]
fn a_verification_holds_until_the_transaction_begins() {
    let mut producers = ProducerTable::default();
    let new = |guard, sequence| VerificationEntry {
        guard,
        epoch: ProducerEpoch(0),
        lowest_sequence: sequence,
        started_ms: 0,
        bumps_epoch: true,
    };
    assert_eq!(producers.start_verification(ProducerId(1), new(11, 5)), 11);
    assert_eq!(
        producers.start_verification(ProducerId(1), new(12, 0)),
        11,
        "the first guard is shared"
    );
    let first = header(0, 1, 0, 0, 1, true);
    assert_eq!(
        label(producers.check(
            &header(0, 1, 0, 1, 1, true),
            AppendOrigin::Client,
            VerificationGuard::NotRequired
        )),
        "order"
    );
    assert_eq!(
        label(producers.check(&first, AppendOrigin::Client, VerificationGuard::NotRequired)),
        "ok"
    );
    producers.apply(&first, None);
    assert_eq!(producers.verifications.get(&ProducerId(1)), None);
}

fn verification(guard: u64, epoch: i16, sequence: i32) -> VerificationEntry {
    VerificationEntry {
        guard,
        epoch: ProducerEpoch(epoch),
        lowest_sequence: sequence,
        started_ms: 0,
        bumps_epoch: true,
    }
}

#[test]
fn a_new_epoch_gets_past_its_first_batch_although_an_older_transaction_hangs() {
    let mut producers = ProducerTable::default();
    producers.apply(&header(0, 1, 5, 0, 1, true), None);
    producers.start_verification(ProducerId(1), verification(11, 6, 0));
    producers.apply(&header(1, 1, 6, 0, 1, true), None);
    let (second, guard) = (header(2, 1, 6, 1, 1, true), VerificationGuard::Required(None));
    assert_eq!(label(producers.check(&second, AppendOrigin::Client, guard)), "ok");
}

#[test]
fn another_epoch_does_not_disturb_a_pending_verification() {
    let mut producers = ProducerTable::default();
    let id = ProducerId(1);
    assert_eq!(producers.start_verification(id, verification(11, 6, 0)), 11);
    producers.start_verification(id, verification(12, 5, 9));
    let first = header(0, 1, 6, 0, 1, true);
    assert_eq!(
        label(producers.check(&first, AppendOrigin::Client, VerificationGuard::Required(Some(11)))),
        "ok"
    );
    producers.start_verification(id, verification(13, 7, 4));
    assert_eq!(
        label(producers.check(&first, AppendOrigin::Client, VerificationGuard::Required(Some(11)))),
        "ok"
    );
    let next = |sequence| header(0, 1, 7, sequence, 1, true);
    let checked =
        producers.check(&next(5), AppendOrigin::Client, VerificationGuard::Required(Some(11)));
    assert_eq!(label(checked), "order", "a newer epoch resets the lowest sequence");
}

/// Clients recover from a stale epoch, but treat an unknown transaction as fatal.
#[test]
fn a_stale_epoch_is_reported_before_a_missing_transaction() {
    let mut producers = ProducerTable::default();
    producers.apply(&header(0, 1, 5, 0, 1, true), None);
    let (end, marker) = marker_header(1, 1, 6, false);
    producers.apply(&end, marker);
    for (epoch, expected) in [(5, "epoch"), (6, "no transaction")] {
        let sent = header(2, 1, epoch, 0, 1, true);
        assert_eq!(
            label(producers.check(&sent, AppendOrigin::Client, VerificationGuard::Required(None))),
            expected
        );
    }
}

/// Such a producer's epoch cannot be bumped, but its transaction must still end.
#[test]
fn a_marker_with_the_maximum_epoch_ends_a_transaction_of_the_same_epoch() {
    for (epoch, expected) in [(5, "epoch"), (i16::MAX, "ok")] {
        let mut producers = ProducerTable::default();
        producers.apply(&header(0, 1, epoch, 0, 1, true), None);
        let (end, marker) = marker_header(1, 1, epoch, false);
        assert_eq!(
            label(producers.check_marker(&end, marker.expect("a marker"), 2)),
            expected,
            "{epoch}"
        );
    }
}
