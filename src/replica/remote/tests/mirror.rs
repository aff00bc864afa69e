//! Closed mirrors, whose source may take back what is uploaded.

use super::backup::setup;
use super::*;
use crate::{FetchPosition, FollowerStep, MirrorAppendParams, Partition};
use crate::{PendingTruncation, Truncation};
use ottla_base::common::{EpochStarts, LeaderEpoch};
use ottla_base::env::FileOp;
use ottla_config::BucketUse;
use ottla_protocol::records::metadata::{
    MetadataRecord, MirrorCut, PartitionMirror, PartitionRecord, RegisterBrokerRecord, RestorePoint,
};
use std::sync::Arc;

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

pub(super) fn append_params(
    partition: Arc<Partition>,
    position: FetchPosition,
    batches: Bytes,
    source_end: Option<Offset>,
) -> MirrorAppendParams {
    let epoch_starts = EpochStarts::UNKNOWN;
    MirrorAppendParams { partition, position, batches, epoch_starts, source_start: 0, source_end }
}

fn add_cut(record: &mut PartitionRecord, offset: Offset) {
    let cuts = &mut record.mirror[0].cuts;
    cuts.retain(|it| it.offset < offset);
    cuts.push(MirrorCut { leader_epoch: record.leader_epoch, offset });
}

fn open(record: &mut PartitionRecord) {
    record.mirror[0].opening_epoch = record.leader_epoch;
}

impl TieredNode {
    /// Begins a leader epoch with this `change`, of which the node hears at its next start.
    fn commit_unheard(&mut self, change: impl FnOnce(&mut PartitionRecord)) -> MetadataRecord {
        let Some(MetadataRecord::Partition(last)) = self.setup.records.last() else { panic!() };
        let mut record = last.clone();
        record.leader_epoch += 1;
        record.partition_epoch += 1;
        change(&mut record);
        self.setup.records.push(MetadataRecord::Partition(record.clone()));
        MetadataRecord::Partition(record)
    }

    fn commit(&mut self, change: impl FnOnce(&mut PartitionRecord)) {
        let record = self.commit_unheard(change);
        self.node.apply([record]);
    }

    /// Appends a batch of epoch 1 from a source that ends at `source_end`.
    async fn copy_batch(&self, batch: impl Fn(Offset) -> BatchBuilder, source_end: Offset) {
        let partition = self.node.partition(0);
        let (position, source_end) = (partition.copy_position().unwrap().end, Some(source_end));
        let batches = batch(position.end_offset).leader_epoch(LeaderEpoch(1)).build();
        partition.record_mirror_report(source_end, None, self.node.env.clock.now());
        let params = append_params(partition, position, batches, source_end);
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
    async fn cut_at(&mut self, offset: Offset) -> Offset {
        let (partition, truncation) = (self.node.partition(0), Truncation::DivergedAt(offset));
        let position = partition.copy_position().unwrap().end;
        let cut = PendingTruncation { partition, position, truncation };
        let requested = self.node.replicas.follower.plan_mirror_cuts(vec![cut]).await;
        self.commit(|it| add_cut(it, requested[0].offset));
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
        let mut it = closed(it).await;
        assert_eq!(it.cut_at(offset).await, offset);
        assert_eq!(it.offsets_set_aside(), Vec::from_iter(offset..20));
        it.copy("vwxyz", offset + 5).await;
        let expected = format!("{}vwxyz", &keys[..offset as usize]);
        assert_eq!([it.read(0).await, it.read_bucket().await], [&*expected; 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_transaction_whose_evicted_commit_is_cut_ends_as_its_source_says() {
    let it = TieredSetup::default().start().await;
    it.begin_txn(7).await;
    it.fill(9).await;
    it.commit_txn(7).await;
    it.fill(9).await;
    it.settle().await;
    let mut it = closed(it).await;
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
    let mut it = closed(it).await;
    assert_eq!(it.cut_at(8).await, 8);
    it.copy_batch(marker(7, true), 18).await;
    assert_eq!(it.aborted_producers_at(0).await, [0; 0]);
    it.copy("abcdefghi", 18).await;
    assert_eq!(it.restart(|_| {}).await.aborted_producers_at(0).await, [0; 0]);
}

#[tokio::test(start_paused = true)]
async fn so_can_one_whose_first_records_are_deleted() {
    let it = TieredSetup::default().start().await;
    for base_sequence in [0, 1] {
        it.write_in_txn(7, base_sequence).await;
        it.fill(9).await;
    }
    it.abort_txn(7).await;
    it.fill(9).await;
    it.settle().await;
    it.node.partition(0).delete_records(10).unwrap();
    it.settle().await;
    let mut it = closed(it).await;
    assert_eq!(it.cut_at(18).await, 18);
    it.copy_batch(marker(7, true), 28).await;
    it.copy("abcdefghi", 28).await;
    assert_eq!(it.restart(|_| {}).await.aborted_producers_at(10).await, [0; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_gap_does_not_hide_the_cut_from_the_backup() {
    let mut it = closed(setup("delete").start().await).await;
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
async fn a_backup_is_cut_with_its_log_and_keeps_the_rest_aside() {
    let mut it = backed_up_mirror().await;
    assert_eq!(it.cut_at(1).await, 1);
    assert_eq!((it.read_bucket().await, it.offsets_set_aside()), ("a".into(), vec![1, 2, 3, 4]));
    it.copy("xy", 3).await;
    assert_eq!(it.read_bucket().await, "axy");
}

#[tokio::test(start_paused = true)]
async fn a_consumer_beyond_a_cut_is_sent_back_before_the_source_has_new_records() {
    let mut it = backed_up_mirror().await;
    let (partition, consumer) = (it.node.partition(0), crate::OffsetRequester::Debugger);
    let epoch_end = || partition.offset_for_leader_epoch(LeaderEpoch(1), consumer, None).unwrap();
    assert_eq!(epoch_end(), Some((LeaderEpoch(1), Offset::MAX)));
    it.cut_at(2).await;
    assert_eq!(epoch_end(), Some((LeaderEpoch(1), 2)));
    let fetched = it.node.replicas.reader.fetch(it.params(&[5])).await.partitions.remove(0);
    assert!(fetched.result.is_err_and(|it| it.to_string().contains("is outside")));
}

#[tokio::test(start_paused = true)]
async fn a_backup_that_has_missed_a_cut_brings_nothing_back_in_an_unclean_election() {
    for is_opened in [false, true] {
        let mut it = backed_up_mirror().await;
        it.set_down(true);
        assert_eq!(it.cut_at(3).await, 3);
        if is_opened {
            it.commit(open);
        }
        it.commit_unheard(|it| it.leader_recovery_state = 1);
        let it = it.restart_after_kill(|_| {});
        it.set_down(false);
        it.sleep(60).await;
        assert_eq!([it.read(0).await, it.read_bucket().await], ["abc", "abc"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_was_away_makes_the_cuts_that_it_has_missed_before_it_leads() {
    for (offsets, kept) in [(&[3][..], "abc"), (&[1, 4], "a"), (&[4, 2], "ab"), (&[7], "abcde")] {
        let mut it = backed_up_mirror().await;
        for offset in offsets {
            it.commit_unheard(|it| add_cut(it, *offset));
        }
        it.commit_unheard(open);
        let it = it.restart_after_kill(|_| {});
        it.settle().await;
        assert_eq!([it.read(0).await, it.read_bucket().await], [kept; 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_cut_is_made_only_once() {
    let mut it = backed_up_mirror().await;
    assert_eq!(it.cut_at(2).await, 2);
    it.copy("xyz", 5).await;
    let it = it.restart_after_kill(|_| {});
    it.settle().await;
    assert_eq!([it.read(0).await, it.read_bucket().await], ["abxyz"; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_cut_among_evicted_records_waits_for_the_store_and_serves_nothing_meanwhile() {
    let mut it = closed(TieredNode::with_history().await).await;
    it.set_down(true);
    assert_eq!(it.cut_at(5).await, 20);
    assert!(!it.node.partition(0).is_leading());
    it.set_down(false);
    it.sleep(60).await;
    assert_eq!((it.settle().await, it.in_bucket().await), ([0, 5, 5], 0..5));
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_is_cut_among_its_evicted_records_waits_for_the_bucket_to_be_cut() {
    let mut it = closed(TieredNode::with_history().await).await;
    it.commit(|it| (it.leader, it.replicas, it.isr) = (2, vec![1, 2], vec![1, 2]));
    it.commit(|it| add_cut(it, 5));
    it.sleep(60).await;
    let step = it.node.replicas.follower.next_step(&it.node.partition(0));
    assert!(matches!(step, FollowerStep::Idle));
    it.commit(|it| (it.leader, it.isr) = (1, vec![1]));
    it.sleep(60).await;
    assert_eq!((it.settle().await, it.in_bucket().await), ([0, 5, 5], 0..5));
    assert!(it.node.partition(0).is_leading());
}

#[tokio::test(start_paused = true)]
async fn a_lost_chunk_among_the_cut_ones_does_not_hold_the_cut_up() {
    let it = setup("delete").start().await;
    it.write("abcdefghi").await;
    it.lose_chunk(3);
    let mut it = closed(it).await;
    assert_eq!(it.cut_at(2).await, 2);
    it.copy("x", 3).await;
    assert_eq!(it.read_bucket().await, "abx");
}

#[tokio::test(start_paused = true)]
async fn a_tiered_log_that_was_once_compacted_keeps_its_evicted_records_through_a_cut() {
    let mut it = closed(TieredNode::with_history().await).await;
    it.settle().await;
    let mut manifest = it.manifest().await;
    manifest.compaction.purged_below = 4;
    assert_eq!(manifest.cut_offset_for(19), 19);
    assert_eq!(it.cut_at(19).await, 19);
}

#[tokio::test(start_paused = true)]
async fn a_corrupt_line_of_the_state_does_not_have_a_cut_made_again() {
    let mut it = backed_up_mirror().await;
    assert_eq!(it.cut_at(2).await, 2);
    it.copy("xyz", 5).await;
    let flip = |state: &mut Vec<u8>| {
        *state = String::from_utf8_lossy(state).replace("cut_epoch: 0", "cut_epoch: 1").into();
    };
    let it = it.restart(|files| edit(files, "/data/t-0/partition.metadata", flip)).await;
    assert_eq!(it.read(0).await, "abxyz");
}
