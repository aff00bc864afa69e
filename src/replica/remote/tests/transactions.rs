//! Transactions that are open when their records are uploaded.

use super::backup::{lose_segment, setup};
use super::*;
use ottla_config::BucketUse;

impl TieredNode {
    /// The producers whose records a consumer is told to skip, as it reads committed records at `offset`.
    pub(super) async fn aborted_producers_at(&self, offset: Offset) -> Vec<i64> {
        for _ in 0..30 {
            let params = FetchParams { max_bytes: 1, ..self.params(&[offset]) };
            let result = self.node.replicas.reader.fetch(params).await.partitions.remove(0).result;
            if let Some(read) = result.ok().filter(|it| it.slices.is_some()) {
                return read
                    .aborted_transactions
                    .unwrap()
                    .iter()
                    .map(|it| it.producer_id.0)
                    .collect();
            }
            self.sleep(1).await;
        }
        panic!("nothing is read at {offset}");
    }

    /// The first transaction commits after the second has begun, as at a checkpoint of Flink.
    async fn overlap_txns(&self) {
        self.begin_txn(1).await;
        self.begin_txn(2).await;
        self.commit_txn(1).await;
        self.settle().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_commit_behind_an_open_transaction_outlasts_the_disk_and_an_opened_bucket_agrees() {
    for (setup, bucket_use) in [
        (setup("delete"), None),
        (TieredSetup::default(), None),
        (setup("delete"), Some(BucketUse::Backup)),
        (setup("delete"), Some(BucketUse::ReadOnly)),
    ] {
        let owner = setup.start().await;
        owner.overlap_txns().await;
        let it = match bucket_use {
            Some(bucket_use) => owner.restore(bucket_use).await,
            None => {
                owner.restart(|files| files.remove_dir_all(Path::new("/data/t-0")).unwrap()).await
            }
        };
        assert_eq!(it.settle().await[2], 4);
        assert_eq!(it.aborted_producers_at(1).await, [2]);
        assert!(!it.aborted_producers_at(0).await.contains(&1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_log_that_has_lost_its_end_aborts_no_transaction_that_it_still_has_open() {
    for (setup, commit) in
        [(setup("compact"), true), (TieredSetup::default(), true), (TieredSetup::default(), false)]
    {
        let it = setup.start().await;
        it.begin_txn(1).await;
        it.write("abcd").await;
        let it = it.restart(shorten_segment(3, 1500)).await;
        assert_eq!(it.settle().await[2], 5);
        it.end_txn(1, commit).await;
        assert_eq!(it.aborted_producers_at(0).await.is_empty(), commit);
    }
}

#[tokio::test(start_paused = true)]
async fn an_opened_bucket_keeps_its_abort_when_the_owner_commits() {
    let owner = setup("delete").start().await;
    owner.overlap_txns().await;
    let it = owner.restore(BucketUse::ReadOnly).await;
    it.settle().await;
    owner.commit_txn(2).await;
    owner.write("ab").await;
    assert_eq!(it.aborted_producers_at(1).await, [2]);
}

#[tokio::test(start_paused = true)]
async fn an_abort_reaches_evicted_records_before_and_after_its_marker_is_uploaded() {
    let mut it = TieredSetup::default().start().await;
    it.begin_txn(7).await;
    it.fill(7).await;
    it.settle().await;
    it.configure("remote.log.copy.disable", "true");
    it.setup.records.push(config_record("t", "remote.log.copy.disable", Some("true")));
    // Only a loss takes the records of an open transaction from the disk.
    let mut it = it.restart(lose_segment(0)).await;
    assert_eq!(it.settle().await, [0, 3, 8]);
    let uncommitted = FetchParams { isolation: IsolationLevel::ReadUncommitted, ..it.params(&[0]) };
    it.node.replicas.reader.fetch(uncommitted).await;
    it.sleep(1).await;
    it.abort_txn(7).await;
    assert_eq!((it.aborted_producers_at(0).await, it.in_bucket().await), (vec![7], 0..8));

    it.configure("remote.log.copy.disable", "false");
    it.fill(12).await;
    assert!(it.settle().await[1] > 9);
    let it = it.restart(|_| {}).await;
    assert_eq!(it.aborted_producers_at(0).await, [7]);
}

#[tokio::test(start_paused = true)]
async fn an_abort_reaches_a_batch_inside_which_the_log_starts() {
    let it = TieredSetup::default().start().await;
    let (id, epoch) = (ProducerId(7), ProducerEpoch(0));
    let producer = BatchProducer { id, epoch, base_sequence: 0, transactional: true };
    let mut builder = BatchBuilder::new(0).producer(producer);
    (0..3).for_each(|_| builder.push(NOW_MS, None, Some(&[0; 1100]), &[]));
    it.node.append(builder.build()).await;
    it.node.partition(0).delete_records(1).unwrap();
    it.fill(1).await;
    it.settle().await;
    it.abort_txn(7).await;
    it.fill(9).await;
    assert!(it.settle().await[1] > 4);
    assert_eq!(it.aborted_producers_at(1).await, [7]);
}
