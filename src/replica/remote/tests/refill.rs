//! A repair from the backup leaves no less to read than there was, and no more than was not deleted.

use super::backup::{lose_segment, setup};
use super::mirror::{append_params, closed};
use super::*;
use crate::{CompactedAgainst, FollowerStep, LeaderRecords, PendingTruncation, Truncation};
use ottla_base::common::LeaderEpoch;
use ottla_metadata::LOST_DIRECTORY_ID;
use ottla_protocol::records::metadata::{MetadataRecord, PartitionChangeRecord, RestorePoint};
use uuid::Uuid;

impl TieredNode {
    async fn aborted_producers_in_chunk(&self, offset: Offset) -> Vec<i64> {
        let bucket = &self.node.replicas.reader.remote_storage().unwrap().bucket;
        let folder = bucket.partition(self.node.partition(0).topic_id, 0);
        let manifest = self.manifest().await;
        let entry = folder.find_chunk(&manifest, offset, i64::MIN).await.unwrap().unwrap();
        let chunk = folder.read(&manifest, &entry).await.unwrap();
        chunk.aborted_txns.iter().map(|it| it.producer_id).collect()
    }

    pub(super) fn lose_chunk(&self, offset: Offset) {
        let has_offset = |bytes: &Bytes| bytes.starts_with(&offset.to_be_bytes());
        let count = self.keys("").len();
        self.store.with_objects(|all| all.retain(|_, bytes| !has_offset(bytes)));
        assert_eq!(self.keys("").len(), count - 1);
    }
}

/// Disk and bucket have "bcdefghia" at the offsets 1 to 9, in segments and chunks of three offsets.
async fn compacted() -> TieredNode {
    let it = setup("compact,delete").start().await;
    it.write("abcdefghia").await;
    it.compact().await;
    it
}

#[tokio::test(start_paused = true)]
async fn a_log_supplies_what_its_backup_has_lost_and_the_backup_what_the_log_has() {
    for (lost_chunk, expected) in [(1, "bcdefghia"), (9, "bcdefghia"), (3, "bcghia")] {
        let it = compacted().await;
        it.lose_chunk(lost_chunk);
        let it = it.restart(lose_segment(3)).await;
        assert_eq!(it.read(0).await, expected, "{lost_chunk}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_log_whose_end_is_lost_on_both_sides_goes_on_after_those_offsets() {
    let it = setup("delete").start().await;
    it.write("abcdefgh").await;
    it.lose_chunk(6);
    let it = it.restart(shorten_segment(6, 1500)).await;
    it.settle().await;
    it.write("i").await;
    assert_eq!((it.read(0).await.as_str(), it.in_bucket().await), ("abcdefgi", 0..9));
}

#[tokio::test(start_paused = true)]
async fn a_repair_undoes_no_deletion_that_the_bucket_has_missed() {
    for policy in ["delete", "compact,delete"] {
        for (start, lost_segment) in [(4, 3), (4, 6), (3, 3), (3, 6)] {
            let it = setup(policy).start().await;
            it.write("abcdefghia").await;
            it.compact().await;
            it.set_down(true);
            it.node.partition(0).delete_records(start).unwrap();
            it.expire(0).await;
            let it = it.restart(lose_segment(lost_segment)).await;
            it.set_down(false);
            it.node.env.tasks.spawn_data(
                it.node.replicas.repairer.clone().run(Box::new(|_| unreachable!("it has no peer"))),
            );
            assert_eq!(it.settle().await[0], start, "{policy} {start} {lost_segment}");
            assert_eq!(it.read(start).await, "abcdefghia"[start as usize..]);
        }
    }
}

/// Broker 1 has copied "bcde" from a leader that has displaced the first "a" by a later one. The bucket has "abc".
async fn elected_while_copying(purged_below: Offset) -> TieredNode {
    let owner = setup("compact").start().await;
    owner.write("abc").await;
    let mut setup = setup("compact");
    setup.records.push(partition_record(1, 0, 2, &[1, 2]));
    let mut it = setup.start_on(owner.store.clone());
    let (partition, follower) = (it.node.partition(0), &it.node.replicas.follower);
    for (offset, key) in (1..).zip(*b"bcde") {
        let FollowerStep::Fetch { position, .. } = follower.next_step(&partition) else { panic!() };
        let mut batch = BatchBuilder::new(offset).leader_epoch(LeaderEpoch(0));
        batch.push(NOW_MS, Some(&[key]), Some(&[0; 1000]), &[]);
        let compacted_against = CompactedAgainst { until: 9, epoch: Some(LeaderEpoch(0)) };
        let records = LeaderRecords {
            batches: &batch.build(),
            high_watermark: 9,
            start_offset: 0,
            gaps: compacted_against.into(),
        };
        assert!(follower.append(&partition, &mut { position }, &records));
    }
    partition.with_log_mut(|log| log.set_purged_below(purged_below));
    let mut election = partition_change(1, 0, 1, Some(&[1]));
    if let MetadataRecord::PartitionChange(it) = &mut election {
        it.leader_recovery_state = 1;
    }
    it.node.apply([election]);
    it
}

#[tokio::test(start_paused = true)]
async fn an_uncleanly_elected_copy_gets_the_values_back_that_lost_records_had_displaced() {
    let it = elected_while_copying(0).await;
    assert_eq!([it.read(0).await, it.read_bucket().await], ["abcde", "abcde"]);
    assert_eq!(it.node.partition(0).with_log(|log| log.purged_below()).unwrap(), 5);
}

#[tokio::test(start_paused = true)]
async fn the_backup_alone_wins_if_such_a_copy_lacks_tombstones_that_the_backup_never_got() {
    assert_eq!(elected_while_copying(5).await.read(0).await, "abc");
    let refetching = elected_while_copying(5).await;
    refetching.node.partition(0).with_log_mut(|log| log.set_damaged_from(Some(5)));
    assert_eq!(refetching.read(0).await, "abc");
}

#[tokio::test(start_paused = true)]
async fn a_transaction_stays_open_through_a_repair_and_the_bucket_learns_its_outcome() {
    for commit in [true, false] {
        let it = compacted().await;
        it.begin_txn(1).await;
        it.write("jkl").await;
        let it = it.restart(lose_segment(3)).await;
        assert_eq!(it.settle().await, [0, 0, 14]);
        it.end_txn(1, commit).await;
        assert_eq!(it.read(0).await, "bcdefghiatjkl\0");
        assert_eq!(it.aborted_producers_in_chunk(10).await.is_empty(), commit);
    }
}

#[tokio::test(start_paused = true)]
async fn a_repair_goes_on_when_the_partition_gets_a_second_replica() {
    let it = compacted().await;
    it.set_down(true);
    let mut it = it.restart(lose_segment(3)).await;
    it.node.apply([MetadataRecord::PartitionChange(PartitionChangeRecord {
        topic_id: Uuid::from_u128(1),
        partition_id: 0,
        replicas: Some(vec![1, 2]),
        directories: Some(vec![Uuid::nil(); 2]),
        ..Default::default()
    })]);
    assert!(!it.node.partition(0).placement().unwrap().is_damaged);
    it.set_down(false);
    assert_eq!(it.read(0).await, "bcdefghia");
}

async fn elected_with_a_hole() -> TieredNode {
    let mut it = compacted().await;
    it.setup.records.push(partition_record(1, 0, 2, &[1, 2]));
    let mut it = it.restart(lose_segment(3)).await;
    for (leader, directory) in [(-1, LOST_DIRECTORY_ID), (1, Uuid::nil())] {
        it.node.apply([MetadataRecord::PartitionChange(PartitionChangeRecord {
            topic_id: Uuid::from_u128(1),
            partition_id: 0,
            leader,
            isr: Some(vec![1]),
            leader_recovery_state: 1,
            directories: Some(vec![directory, Uuid::nil()]),
            ..Default::default()
        })]);
    }
    it
}

#[tokio::test(start_paused = true)]
async fn a_damaged_replica_that_is_elected_uncleanly_fills_its_hole_from_the_backup() {
    assert_eq!(elected_with_a_hole().await.read(0).await, "bcdefghia");
}

#[tokio::test(start_paused = true)]
async fn such_a_replica_leads_if_its_backup_is_turned_off_just_before_another_change() {
    let mut it = elected_with_a_hole().await;
    it.configure("remote.log.copy.disable", "true");
    it.node.apply([partition_change(1, 0, -2, Some(&[1]))]);
    assert_eq!(it.read(0).await, "bcghia");
}

#[tokio::test(start_paused = true)]
async fn a_chunk_that_is_missing_for_a_moment_is_not_skipped() {
    let it = compacted().await;
    let mut chunks = it.store.objects();
    chunks.retain(|key, _| key.ends_with(".chunk"));
    it.lose_chunk(3);
    let it = it.restart(lose_segment(3)).await;
    it.sleep(4).await;
    it.store.with_objects(|all| all.extend(chunks));
    assert_eq!(it.read(0).await, "bcdefghia");
}

#[tokio::test(start_paused = true)]
async fn a_transaction_keeps_its_outcome_if_its_marker_is_lost_on_both_sides() {
    for commit in [true, false] {
        let it = setup("delete").start().await;
        it.write("a").await;
        it.begin_txn(1).await;
        it.write("bc").await;
        it.end_txn(1, commit).await;
        it.settle().await;
        it.lose_chunk(3);
        let it = it.restart(shorten_segment(3, 0)).await;
        assert_eq!(it.read(0).await, "atb\0\0");
        let plan = it.node.partition(0).with_log(|log| log.plan_read_committed(0, 5, 1 << 20));
        let read = plan.unwrap().unwrap().read_checked(1 << 20).unwrap();
        assert_eq!(read.aborted_txns.is_empty(), commit);
    }
}

#[tokio::test(start_paused = true)]
async fn segments_that_vanish_with_their_indexes_after_a_crash_come_back() {
    for offsets in [&[0][..], &[3, 9, 10, 13]] {
        let it = compacted().await;
        it.write("jkl").await;
        it.compact().await;
        let it = it.restart_after_kill(|files| {
            let dir = Path::new("/data/t-0");
            for entry in files.list(dir).unwrap() {
                if offsets.iter().any(|it| entry.name.starts_with(&format!("{it:020}"))) {
                    files.remove_file(&dir.join(entry.name)).unwrap();
                }
            }
        });
        assert_eq!(it.settle().await[0], 0);
        assert_eq!(it.read(0).await, "bcdefghiajkl", "{offsets:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_crash_does_not_bring_back_from_the_backup_what_was_cut_from_a_mirror() {
    let it = setup("delete").start().await;
    it.write("abcde").await;
    let it = closed(it).await;
    let partition = it.node.partition(0);
    let position = partition.copy_position().unwrap().end;
    let cut = PendingTruncation { partition, position, truncation: Truncation::DivergedAt(2) };
    assert!(it.node.replicas.follower.truncate(vec![cut]).await);
    assert_eq!(it.restart_after_kill(|_| {}).read(0).await, "ab");
}

#[tokio::test(start_paused = true)]
async fn a_mirror_remembers_its_hole_until_its_disk_has_room_to_cut_it() {
    let mut it = compacted().await;
    it.setup.records.push(config_record("t", "remote.log.copy.disable", Some("true")));
    let it = closed(it).await;
    let Files::Sim(disk) = it.node.env.files.clone() else { unreachable!() };
    let damage = |files: &Files| {
        lose_segment(3)(files);
        disk.set_full(true);
    };
    let it = it.restart(damage).await;
    assert!(!it.node.partition(0).is_leading());
    disk.set_full(false);
    it.node.run_housekeeping_every(Duration::from_secs(1));
    it.sleep(2).await;
    assert_eq!(it.node.partition(0).copy_position().unwrap().end.end_offset, 0);
}

#[tokio::test(start_paused = true)]
async fn a_lost_marker_costs_no_later_transaction() {
    let it = setup("compact").start().await;
    it.write("t").await;
    it.set_down(true);
    it.begin_txn(1).await;
    it.write("a").await;
    it.begin_txn(2).await;
    it.commit_txn(1).await;
    it.settle().await;
    assert!(it.node.manual_cleaner().clean_filthiest(0));
    let it = it.restart(shorten_segment(3, 1100)).await;
    it.set_down(false);
    assert_eq!(it.settle().await, [0, 0, 5], "one transaction is aborted");
    assert_eq!(
        it.node.partition(0).with_log(|it| it.producers().with_open_txns().count()).unwrap(),
        1
    );
}

#[tokio::test(start_paused = true)]
async fn a_repair_that_loses_its_bucket_waits_and_takes_its_own_records_back_if_it_is_called_off() {
    for restarts in [false, true] {
        let it = compacted().await;
        it.lose_chunk(1);
        let mut it = it.restart(lose_segment(3)).await;
        it.sleep(4).await;
        // This is how the directory of a `file://` bucket looks while it is not mounted.
        it.store.with_objects(|all| all.clear());
        assert_eq!(it.settle().await, [0, 0, 0]);
        if restarts {
            it.setup.records.push(config_record("t", "remote.log.copy.disable", Some("true")));
            it = it.restart_after_kill(|_| {});
        }
        it.configure("remote.log.copy.disable", "true");
        assert_eq!(it.read(0).await, "bcghia");
    }
}

#[tokio::test(start_paused = true)]
async fn a_compacted_segment_comes_back_if_only_its_indexes_show_the_loss() {
    let it = compacted().await.restart(shorten_segment(3, 1500)).await;
    assert_eq!(it.read(0).await, "bcdefghia");
    let it = compacted().await.restart_after_kill(|files| {
        let dir = Path::new("/data/t-0");
        for entry in files.list(dir).unwrap().iter().filter(|it| it.name.ends_with(".deleted")) {
            files.remove_file(&dir.join(&entry.name)).unwrap();
        }
        lose_segment(3)(files);
    });
    assert_eq!(it.read(0).await, "bcdefghia");
}

#[tokio::test(start_paused = true)]
async fn a_transaction_is_aborted_if_neither_side_knows_its_outcome() {
    let it = setup("delete").start().await;
    it.set_down(true);
    it.write("abc").await;
    it.begin_txn(1).await;
    it.abort_txn(1).await;
    it.set_down(false);
    it.settle().await;
    it.lose_chunk(3);
    let it = it.restart(shorten_segment(3, 1100)).await;
    assert_eq!(it.read(0).await, "abct\0");
}

#[tokio::test(start_paused = true)]
async fn a_transaction_that_has_outlasted_one_repair_is_aborted_when_the_log_loses_its_end() {
    let it = compacted().await;
    it.begin_txn(1).await;
    it.write("j").await;
    let it = it.restart(lose_segment(3)).await;
    it.settle().await;
    let active = it.node.partition(0).with_log(|log| log.active_base_offset()).unwrap();
    let it = it.restart(shorten_segment(active, 0)).await;
    assert_eq!(it.read(0).await, "bcdefghiatj\0");
}

#[tokio::test(start_paused = true)]
async fn a_sole_replica_asks_its_backup_if_another_directory_has_served_in_its_place() {
    let mut it = compacted().await;
    let mut record = partition_record(1, 0, 1, &[1]);
    if let MetadataRecord::Partition(it) = &mut record {
        it.directories = vec![Uuid::from_u128(u128::MAX)];
    }
    it.setup.records.push(record);
    let it = it.restart(|_| {}).await;
    assert!(!it.node.partition(0).is_leading());
    assert_eq!(it.read(0).await, "bcdefghia");
}

#[tokio::test(start_paused = true)]
async fn the_repair_of_a_partition_that_was_once_restored_waits_for_no_lost_chunk() {
    let mut it = compacted().await;
    let mut record = partition_record(1, 0, 1, &[1]);
    if let MetadataRecord::Partition(it) = &mut record {
        it.restore_point = vec![RestorePoint { end_offset: 10, last_epoch: 0, next_epoch: 1 }];
    }
    it.setup.records.push(record);
    it.lose_chunk(1);
    assert_eq!(
        it.restart(|files| [9, 10].into_iter().for_each(|base| lose_segment(base)(files)))
            .await
            .read(0)
            .await,
        "bcdefghia"
    );
}

#[tokio::test(start_paused = true)]
async fn a_repair_takes_its_own_records_back_if_the_partitions_folder_is_moved_away() {
    let it = compacted().await;
    it.lose_chunk(1);
    let it = it.restart(lose_segment(3)).await;
    it.sleep(4).await;
    it.store.with_objects(|all| all.retain(|key, _| !key.starts_with("topics/")));
    assert_eq!([it.read(0).await, it.read_bucket().await], ["bcghia", "bcghia"]);
}

/// A lost abort marker would let its records displace committed ones.
#[tokio::test(start_paused = true)]
async fn a_log_is_not_compacted_while_it_awaits_its_backup() {
    let it = compacted().await;
    it.write("bbbbbbbbbbbbbbbb").await;
    it.set_down(true);
    let it = it.restart(lose_segment(3)).await;
    assert!(!it.node.manual_cleaner().clean_filthiest(0));
}

#[tokio::test(start_paused = true)]
async fn the_bucket_learns_of_an_abort_in_the_place_of_a_lost_commit() {
    let it = setup("delete").start().await;
    it.write("ab").await;
    it.set_down(true);
    it.begin_txn(1).await;
    it.begin_txn(2).await;
    it.commit_txn(1).await;
    it.upload_stable_records().await;
    let it = it.restart(shorten_segment(3, 1100)).await;
    it.set_down(false);
    assert_eq!((it.settle().await, it.in_bucket().await), ([0, 0, 4], 0..4));
    it.abort_txn(1).await;
    it.abort_txn(2).await;
    it.settle().await;
    assert_eq!(it.aborted_producers_in_chunk(2).await, [1]);
}

#[tokio::test(start_paused = true)]
async fn a_sole_mirror_with_a_removed_segment_is_copied_again_when_its_source_has_a_gap() {
    let mut setup = setup("compact");
    setup.records.push(config_record("t", "remote.log.copy.disable", Some("true")));
    let it = setup.start().await;
    it.write("abcdefghij").await;
    let it = closed(it).await.restart(lose_segment(3)).await;
    let partition = it.node.partition(0);
    let position = partition.copy_position().unwrap().end;
    let mut batch = BatchBuilder::new(12).leader_epoch(LeaderEpoch(0));
    batch.push(NOW_MS, Some(b"z"), None, &[]);
    let (batches, source_end) = (batch.build(), Some(20));
    let params = append_params(partition, position, batches, source_end);
    it.node.replicas.writer.append_mirrored(&[params], Duration::ZERO).await;
    assert!(!it.node.partition(0).is_leading());
    it.node.run_housekeeping_every(Duration::from_secs(1));
    it.sleep(2).await;
    assert_eq!(it.node.partition(0).copy_position().unwrap().end.end_offset, 0);
}

#[tokio::test(start_paused = true)]
async fn a_download_that_bridges_a_lost_chunk_also_fills_an_earlier_gap() {
    let it = setup("delete").start().await;
    it.write("abcdefghijkl").await;
    it.lose_chunk(9);
    let damage = |files: &Files| {
        lose_segment(3)(files);
        shorten_segment(9, 1500)(files);
    };
    assert_eq!(it.restart(damage).await.read(0).await, "abcdefghij");
}

#[tokio::test(start_paused = true)]
async fn a_busy_cleaner_makes_way_for_a_backup_that_has_to_be_replaced() {
    let it = setup("compact").start().await;
    it.write("ab").await;
    let partition = it.node.partition(0);
    let mut pass = partition.try_rewrite();
    // So does a log that has lost records.
    partition.with_log_mut(|log| log.set_purged_below(3));
    it.write("c").await;
    for _ in 0..10 {
        it.sleep(3).await;
        drop(pass);
        pass = if partition.is_rewrite_awaited() { None } else { partition.try_rewrite() };
    }
    assert_eq!(it.read_bucket().await, "abc");
}
