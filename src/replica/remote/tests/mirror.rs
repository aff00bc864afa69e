//! Closed mirrors, whose source may take back what is uploaded.

use super::backup::setup;
use super::*;
use crate::{FollowerStep, MirrorAppendParams, PendingTruncation, Truncation};
use ottla_base::common::LeaderEpoch;
use ottla_base::env::FileOp;
use ottla_config::BucketUse;
use ottla_protocol::records::metadata::{
    MetadataRecord, PartitionMirror, RegisterBrokerRecord, RestorePoint,
};

fn closed_role(leader_epoch: i32, restore_point: Option<RestorePoint>) -> MetadataRecord {
    let mut record = partition_record(1, 0, 1, &[1]);
    if let MetadataRecord::Partition(it) = &mut record {
        it.leader_epoch = leader_epoch;
        it.mirror.push(PartitionMirror::default());
        it.restore_point.extend(restore_point);
    }
    record
}

/// Its records so far are of epoch 0.
pub(super) async fn closed(mut it: TieredNode) -> TieredNode {
    it.setup.records.push(closed_role(2, None));
    it.restart(|_| {}).await
}

fn key_batch(key: u8) -> impl Fn(Offset) -> BatchBuilder {
    move |offset| {
        let mut batch = BatchBuilder::new(offset);
        batch.push(NOW_MS, Some(&[key]), Some(&[0; 1000]), &[]);
        batch
    }
}

fn marker(producer_id: i64, commit: bool) -> impl Fn(Offset) -> BatchBuilder {
    let end = TxnEnd {
        producer_id: ProducerId(producer_id),
        producer_epoch: ProducerEpoch(0),
        commit,
        coordinator_epoch: 0,
        transaction_version: 0,
        expected_last_offset: None,
    };
    move |offset| BatchBuilder::marker(offset, &end, NOW_MS)
}

impl TieredNode {
    /// Appends a batch of epoch 1 from a source that ends at `source_end`.
    async fn copy_batch(&self, batch: impl Fn(Offset) -> BatchBuilder, source_end: Offset) {
        let partition = self.node.partition(0);
        let (position, source_end) = (partition.copy_position().unwrap().end, Some(source_end));
        let batches = batch(position.end_offset).leader_epoch(LeaderEpoch(1)).build();
        partition.record_mirror_report(source_end, None, self.node.env.clock.now());
        let params =
            MirrorAppendParams { partition, position, batches, source_start: 0, source_end };
        let results = self.node.replicas.writer.append_mirrored(&[params], Duration::ZERO).await;
        assert!(results[0].result.is_ok());
    }

    async fn copy(&self, keys: &str, source_end: Offset) {
        for key in keys.bytes() {
            self.copy_batch(key_batch(key), source_end).await;
        }
        self.settle().await;
    }

    /// Returns where the log ends afterwards.
    async fn cut_at(&self, offset: Offset) -> Offset {
        let (partition, truncation) = (self.node.partition(0), Truncation::DivergedAt(offset));
        let position = partition.copy_position().unwrap().end;
        let cut = PendingTruncation { partition, position, truncation };
        self.node.replicas.cut_mirrors(vec![cut]).await;
        self.settle().await[2]
    }

    fn offsets_set_aside(&self) -> Vec<Offset> {
        let objects = self.store.objects().into_iter().filter(|it| it.0.starts_with("cut/"));
        let offsets = |bytes| Vec::from_iter(batches(&bytes).flatten().map(|it| it.0.base_offset));
        objects.flat_map(|(_, bytes)| offsets(bytes)).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn a_closed_mirror_is_uploaded_and_evicted() {
    let it = closed(TieredSetup::default().start().await).await;
    it.copy("abcdefghijk", 11).await;
    assert_eq!((it.settle().await, it.in_bucket().await), ([0, 9, 11], 0..11));
    assert_eq!(it.read(0).await, "abcdefghijk");
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_is_cut_among_its_evicted_records_does_not_lead_without_them() {
    let mut it = closed(TieredSetup::default().start().await).await;
    it.copy("abcdefghijk", 11).await;
    let role = |leader, leader_epoch| {
        let mut record = partition_record(1, 0, leader, &[1, 2]);
        if let MetadataRecord::Partition(it) = &mut record {
            (it.leader_epoch, it.partition_epoch) = (leader_epoch, leader_epoch);
            it.mirror.push(PartitionMirror::default());
        }
        record
    };
    it.node.apply([role(2, 3)]);
    let (partition, follower) = (it.node.partition(0), it.node.replicas.follower.clone());
    let FollowerStep::Fetch { position, .. } = follower.next_step(&partition) else { panic!() };
    let truncation = Truncation::DivergedAt(5);
    assert!(follower.truncate(vec![PendingTruncation { partition, position, truncation }]).await);
    it.node.apply([role(1, 4)]);
    let replica = it.node.partition(0).snapshot().unwrap();
    assert_eq!((replica.end_offset, replica.is_leader), (0, false));
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_cut_among_its_evicted_records_needs_no_second_visit_to_the_store() {
    let it = closed(TieredSetup::default().start().await).await;
    it.copy("abcdefghijk", 11).await;
    let (partition, truncation) = (it.node.partition(0), Truncation::DivergedAt(5));
    let position = partition.copy_position().unwrap().end;
    it.node.replicas.cut_mirrors(vec![PendingTruncation { partition, position, truncation }]).await;
    it.set_down(true);
    let it = it.restart_after_kill(|_| {});
    assert!(it.node.partition(0).snapshot().unwrap().is_leader);
    assert_eq!(it.settle().await, [0, 5, 5]);
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_disk_fails_inside_a_cut_serves_nothing_of_what_is_left() {
    for calls_to_skip in 0..3 {
        let it = closed(TieredSetup::default().start().await).await;
        it.copy("abcdefghijk", 11).await;
        let (partition, truncation) = (it.node.partition(0), Truncation::DivergedAt(5));
        let position = partition.copy_position().unwrap().end;
        let progress = partition.truncate(position, &truncation, NOW_MS).unwrap();
        assert!(!progress.is_done);
        it.node.replicas.log_dirs.write_checkpoints();
        it.setup.sim.inject_fault(FileOp::Sync, calls_to_skip, 5);
        assert!(partition.truncate(position, &truncation, NOW_MS).is_err());
        assert!(partition.copy_position().is_err());
    }
}

/// Cuts only the bucket, as an earlier leader has done of whom this replica has heard nothing.
async fn miss_cut(it: &TieredNode, offset: Offset) {
    let partition = it.node.partition(0);
    let (position, truncation) =
        (partition.copy_position().unwrap().end, Truncation::DivergedAt(offset));
    it.setup.sim.set_full(true);
    it.node.replicas.cut_mirrors(vec![PendingTruncation { partition, position, truncation }]).await;
    it.setup.sim.set_full(false);
    assert_eq!(it.in_bucket().await.end, offset);
}

fn opened_role(leader_epoch: i32) -> MetadataRecord {
    let mut record = closed_role(leader_epoch, None);
    if let MetadataRecord::Partition(it) = &mut record {
        it.partition_epoch = leader_epoch;
        it.mirror[0].opening_epoch = leader_epoch;
    }
    record
}

#[tokio::test(start_paused = true)]
async fn a_topic_that_is_opened_between_the_cuts_of_its_bucket_and_its_log_keeps_its_records() {
    let keys = "abcdefghijklmnopqrst";
    for offsets in [&[0][..], &[1], &[10], &[16], &[12, 3]] {
        let it = TieredSetup::default().start().await;
        it.write(keys).await;
        let mut it = closed(it).await;
        it.settle().await;
        for offset in offsets {
            miss_cut(&it, *offset).await;
        }
        it.node.apply([opened_role(3)]);
        it.write("vwxyz").await;
        it.sleep(60).await;
        let expected = format!("{keys}vwxyz");
        assert_eq!([it.read(0).await, it.read_bucket().await], [&*expected; 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_records_that_the_bucket_takes_back_keep_their_aborts() {
    let it = TieredSetup::default().start().await;
    it.begin_txn(7).await;
    it.fill(3).await;
    it.begin_txn(8).await;
    it.abort_txn(8).await;
    it.abort_txn(7).await;
    it.fill(9).await;
    it.settle().await;
    let mut it = closed(it).await;
    miss_cut(&it, 2).await;
    it.node.apply([opened_role(3)]);
    assert!(it.settle().await[1] > 7);
    assert_eq!(it.aborted_producers_at(0).await, [7]);
    let mut aborted = it.aborted_producers_at(4).await;
    aborted.sort();
    assert_eq!(aborted, [7, 8]);
}

#[tokio::test(start_paused = true)]
async fn a_crowded_disk_evicts_an_open_transaction_whose_marker_is_yet_to_be_copied() {
    let mut it = TieredSetup::default().start().await;
    it.begin_txn(7).await;
    it.fill(9).await;
    it.setup.options.reserve_bytes = Some((1 << 39) - (1 << 20));
    let it = closed(it).await;
    assert_eq!(it.settle().await, [0, 10, 10]);
    it.copy_batch(marker(7, false), 11).await;
    assert_eq!(it.aborted_producers_at(0).await, [7]);
    assert_eq!((it.settle().await, it.aborted_producers_at(0).await), ([0, 11, 11], vec![7]));
}

#[tokio::test(start_paused = true)]
async fn a_tiered_log_is_cut_at_any_offset_and_the_bucket_keeps_the_rest_aside() {
    let keys = "abcdefghijklmnopqrst";
    for offset in [0, 1, 3, 10, 12, 17, 18, 19] {
        let it = TieredSetup::default().start().await;
        it.write(keys).await;
        let it = closed(it).await;
        assert_eq!(it.cut_at(offset).await, offset);
        assert_eq!(it.offsets_set_aside(), Vec::from_iter(offset..20));
        it.copy("vwxyz", offset + 5).await;
        let expected = format!("{}vwxyz", &keys[..offset as usize]);
        assert_eq!([it.read(0).await, it.read_bucket().await], [&*expected; 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_tiered_log_is_not_cut_while_its_store_is_away() {
    let it = closed(TieredNode::with_history().await).await;
    it.set_down(true);
    assert_eq!(it.cut_at(19).await, 20);
}

#[tokio::test(start_paused = true)]
async fn a_log_that_was_emptied_for_a_cut_goes_on_where_the_bucket_ends() {
    let it = closed(TieredNode::with_history().await).await;
    let (partition, truncation) = (it.node.partition(0), Truncation::DivergedAt(0));
    let position = partition.copy_position().unwrap().end;
    let cut = PendingTruncation { partition, position, truncation };
    assert!(it.node.replicas.follower.truncate(vec![cut]).await);
    assert_eq!(it.restart_after_kill(|_| {}).settle().await, [0, 20, 20]);
}

#[tokio::test(start_paused = true)]
async fn a_transaction_whose_evicted_commit_is_cut_ends_as_its_source_says() {
    let it = TieredSetup::default().start().await;
    it.begin_txn(7).await;
    it.fill(9).await;
    it.commit_txn(7).await;
    it.fill(9).await;
    it.settle().await;
    let it = closed(it).await;
    assert_eq!(it.cut_at(8).await, 8);
    it.copy_batch(marker(7, false), 18).await;
    it.copy("abcdefghi", 18).await;
    assert!(it.settle().await[1] > 8);
    assert_eq!(it.aborted_producers_at(0).await, [7]);
}

#[tokio::test(start_paused = true)]
async fn a_transaction_whose_abort_is_cut_can_commit() {
    let it = TieredSetup::default().start().await;
    it.begin_txn(7).await;
    it.fill(9).await;
    it.abort_txn(7).await;
    it.fill(9).await;
    it.settle().await;
    let it = closed(it).await;
    assert_eq!(it.cut_at(8).await, 8);
    it.copy_batch(marker(7, true), 18).await;
    assert_eq!(it.aborted_producers_at(0).await, [0; 0]);
    it.copy("abcdefghi", 18).await;
    assert_eq!(it.restart(|_| {}).await.aborted_producers_at(0).await, [0; 0]);
}

#[tokio::test(start_paused = true)]
async fn the_backup_of_a_cut_mirror_stays_until_the_copy_has_caught_up() {
    let it = setup("delete").start().await;
    it.write("abcde").await;
    let it = closed(it).await;
    assert_eq!(it.cut_at(1).await, 1);
    it.copy("x", 3).await;
    assert_eq!(it.read_bucket().await, "abcde");
    it.copy("y", 3).await;
    it.sleep(60).await;
    assert_eq!(it.read_bucket().await, "axy");
}

#[tokio::test(start_paused = true)]
async fn a_gap_does_not_hide_the_cut_from_the_backup() {
    let it = closed(setup("delete").start().await).await;
    it.copy("abcde", 5).await;
    it.sleep(60).await;
    it.set_down(true);
    assert_eq!(it.cut_at(2).await, 2);
    it.copy_batch(|_| key_batch(b'x')(7), 8).await;
    it.set_down(false);
    it.sleep(60).await;
    assert_eq!(it.read_bucket().await, "abx");
}

#[tokio::test(start_paused = true)]
async fn a_restored_mirror_has_its_records_and_leaves_its_transactions_to_the_source() {
    let old = setup("delete").start().await;
    old.write("ab").await;
    old.begin_txn(7).await;
    old.settle().await;
    let mut new = setup("delete");
    let point = RestorePoint { end_offset: 3, last_epoch: 0, next_epoch: 9 };
    new.records.push(closed_role(9, Some(point)));
    new.config.topic_defaults.bucket_use = BucketUse::Backup;
    let it = new.start_on(old.store.clone());
    assert_eq!(it.settle().await[2], 3);
    it.copy_batch(marker(7, true), 4).await;
    assert_eq!(it.read(0).await, "abt\0");
}

/// A role of the topic that was opened in epoch 3.
fn role_after_opening(epoch: i32, replicas: &[i32]) -> MetadataRecord {
    let mut record = opened_role(3);
    if let MetadataRecord::Partition(it) = &mut record {
        (it.leader_epoch, it.partition_epoch) = (epoch, epoch);
        (it.replicas, it.isr) = (replicas.to_vec(), replicas.to_vec());
    }
    record
}

/// A sole replica among two brokers, with `abcde` in its backup.
async fn backed_up_mirror() -> TieredNode {
    let mut setup = setup("delete");
    let brokers = [1, 2].map(|broker_id| RegisterBrokerRecord { broker_id, ..Default::default() });
    setup.records.extend(brokers.map(Into::into));
    let it = closed(setup.start().await).await;
    it.copy("abcde", 5).await;
    assert_eq!(it.in_bucket().await, 0..5);
    it
}

#[tokio::test(start_paused = true)]
async fn a_crash_after_the_opening_brings_no_cut_records_back_from_the_backup() {
    for is_paused in ["false", "true"] {
        let mut it = backed_up_mirror().await;
        it.set_down(true);
        it.configure("remote.log.copy.disable", is_paused);
        assert_eq!(it.cut_at(3).await, 3);
        it.node.apply([opened_role(3)]);
        it.setup.records.push(opened_role(3));
        let it = it.restart_after_kill(|_| {});
        it.set_down(false);
        it.settle().await;
        assert_eq!([it.read(0).await, it.read_bucket().await], ["abc", "abc"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_mirror_that_was_cut_and_has_had_company_since_reads_its_bucket_after_a_crash() {
    let cut_and_opened = async |replicas: &[i32]| {
        let mut it = backed_up_mirror().await;
        assert_eq!(it.cut_at(3).await, 3);
        it.node.apply([role_after_opening(3, replicas)]);
        it.settle().await;
        it
    };
    // This one stands for the next leader, which has the same records and uploads them.
    let successor = cut_and_opened(&[1]).await;
    successor.write("xy").await;
    let mut it = cut_and_opened(&[1, 2]).await;
    for key in *b"xy" {
        let params = it.node.produce_params(1, vec![(0, key_batch(key)(0).build())]);
        assert!(it.node.replicas.writer.produce(params).await.wait().await[0].result.is_ok());
    }
    it.setup.records.push(role_after_opening(5, &[1]));
    it.store = successor.store.clone();
    drop(successor);
    // A power loss takes the two unflushed batches, and leaves no torn one.
    let lost_bytes = 2 * key_batch(b'x')(0).build().len();
    let it = it.restart_after_kill(|files| {
        let names = files.list("/data/t-0".as_ref()).unwrap().into_iter().map(|it| it.name);
        let last = names.filter(|it| it.ends_with(".log")).max().unwrap();
        edit(files, &format!("/data/t-0/{last}"), |log| log.truncate(log.len() - lost_bytes));
    });
    assert_eq!(it.read(0).await, "abcxy");
}
