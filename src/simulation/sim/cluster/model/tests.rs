//! That the model can fail, and that an excuse covers only its partition and its offsets.

use std::panic::catch_unwind;

use super::super::hosts::SimCluster;
use super::super::scenarios::SECOND;
use super::super::topology::Topology;
use super::history::History;
use super::*;
use ottla_base::common::{ProducerEpoch, ProducerId, TxnEnd};
use ottla_protocol::batch::{BatchBuilder, BatchProducer};

const KEY: PartitionKey = PartitionKey { topic_id: Uuid::nil(), index: 0 };
const PRODUCER: BatchProducer = BatchProducer {
    id: ProducerId(1),
    epoch: ProducerEpoch(0),
    base_sequence: 0,
    transactional: true,
};

/// A batch for each sign, all of one key: a value `v`, a tombstone `-`, a transaction's value `t`, and the
/// markers `c` and `a`. A space is a gap. Each value is its offset.
fn log(signs: &str) -> Vec<Batch> {
    let mut batches = Vec::new();
    for (offset, sign) in (0_i64..).zip(signs.chars()).filter(|it| it.1 != ' ') {
        let end = TxnEnd {
            producer_id: PRODUCER.id,
            producer_epoch: PRODUCER.epoch,
            commit: sign == 'c',
            coordinator_epoch: 0,
            transaction_version: 0,
            expected_last_offset: None,
        };
        let mut builder = match sign {
            'c' | 'a' => BatchBuilder::marker(offset, &end, 0),
            't' => BatchBuilder::new(offset).producer(PRODUCER),
            _ => BatchBuilder::new(offset),
        };
        if builder.records_count() == 0 {
            builder.push(0, Some(b"key"), (sign != '-').then_some(&offset.to_be_bytes()), &[]);
        }
        batches.extend(Batch::split(&builder.build()));
    }
    batches
}

fn history(signs: &str) -> History {
    let mut history = History::default();
    log(signs).into_iter().for_each(|batch| history.push(batch));
    history
}

#[test]
fn a_compacted_copy_may_lack_only_what_it_has_displaced() {
    #[rustfmt::skip]
    let table = [
        ("vv",  " v",  ""),
        ("vv",  "v ",  "has lost the key of offset 1"),
        ("v-",  "  ",  ""),
        ("v-",  "v ",  "has the key that offset 1 deleted"),
        ("vtc", " tc", ""),
        ("vtc", " t",  "has lost the key of offset 0"),
        ("vta", " ta", "has lost the key of offset 0"),
        ("vta", "v  ", ""),
        ("vta", "vt ", "has records without their marker at 2"),
    ];
    for (committed, copy, expected) in table {
        let end = copy.len() as Offset;
        let flaws = history(committed).find_key_flaws(&log(copy), 0..end, end, &Default::default());
        assert_eq!(
            String::from_iter(flaws.iter().map(ToString::to_string)),
            expected,
            "{copy:?} of {committed}"
        );
    }
}

#[test]
fn a_transaction_must_end_as_its_producer_was_told() {
    #[rustfmt::skip]
    let table = [
        ("tctc", Decision::Committed,       true),
        ("tata", Decision::Committed,       false),
        ("tc",   Decision::Committed,       false),
        ("tata", Decision::CommitRequested, true),
        ("tcta", Decision::CommitRequested, false),
        ("tctc", Decision::None,            false),
    ];
    for (committed, decision, is_right) in table {
        let verdict = catch_unwind(|| {
            let mut model = RecordModel::default();
            model.entry("t", KEY).history = history(committed);
            model.writes.unique.insert(KEY, vec![0, 2]);
            let batches = vec![(KEY, 0), (KEY, 2)];
            model.writes.transactions.push(Transaction {
                producer_id: 1,
                producer_epoch: 0,
                id: "id",
                decision,
                batches,
                group_offset: None,
            });
            model.verify_transactions();
        });
        assert_eq!(verdict.is_ok(), is_right, "{committed} after {decision:?}");
    }
}

#[test]
#[should_panic(expected = "has lost its records from 1 on")]
fn an_excuse_covers_no_earlier_offset() {
    let mut partition = PartitionModel { history: history("vvv"), ..PartitionModel::default() };
    partition.excuse_loss(Loss { cause: Cause::UncleanElection, from: 2 });
    partition.fork(2, "a leader");
    partition.fork(1, "a leader");
}

#[test]
fn a_loss_in_a_second_partition_fails_during_each_excuse() {
    let excuses: [fn(&mut PartitionModel); 6] = [
        |it| {
            it.excuse_damage(1, Damage { cause: Cause::PowerLoss, offsets: 0..9, refetch_from: 0 })
        },
        |it| it.excuse_damage(1, it.refetch(1, 0)),
        |it| it.excuse_election(&[1]),
        |it| it.excuse_loss(Loss { cause: Cause::SourceCut, from: 0 }),
        |it| it.excuse_start(9),
        PartitionModel::excuse_leaving_bucket,
    ];
    for excuse in excuses {
        let failure = catch_unwind(|| {
            SimCluster::run(0, Topology::new(&[1], &[1]), async |cluster| {
                cluster.start_complete().await;
                cluster.fill_topic("t").await;
                let topic_id = cluster.fill_topic("excused").await;
                cluster.kill(&[1]).await;
                excuse(&mut cluster.observer().records[PartitionKey { topic_id, index: 0 }]);
                cluster.files(1).write(&cluster.segments(1, "t-0")[0], &[]).expect("emptied");
                cluster.start(1).await;
                cluster.clock.sleep(SECOND).await;
            })
        });
        let failure = failure.expect_err("a failure").downcast::<String>().expect("a message");
        assert!(failure.contains("t-0 has committed"), "{failure}");
    }
}
