//! What is left of a replica after an interrupted move, a missing directory or a lost segment.

use std::time::Duration;

use uuid::Uuid;

use super::moves::MoveProgress;
use super::tests::{commit_assignments, values};
use crate::testing::*;
use crate::{CompactedAgainst, FollowerStep, PendingTruncation, Truncation};
use ottla_base::common::TopicPartition;
use ottla_base::env::Files;
use ottla_metadata::{LOST_DIRECTORY_ID, PartitionRegistration};
use ottla_protocol::records::metadata::{MetadataRecord, PartitionRecord};
use ottla_storage::{Cut, CutCause, CutOutcome};

fn partition_with(replicas: &[i32], change: impl FnOnce(&mut PartitionRecord)) -> MetadataRecord {
    let MetadataRecord::Partition(mut record) = partition_record(1, 0, 1, replicas) else {
        unreachable!()
    };
    change(&mut record);
    MetadataRecord::Partition(record)
}

async fn interrupted_move() -> Files {
    let mut node = TestNode::with_dirs(Files::Sim(Default::default()), &["/a", "/b"]);
    node.create_topic("t", 1, 1, &[]);
    node.append(batch(&["old"])).await;
    node.replicas.lifecycle.move_replica(&TopicPartition::new("t", 0), "/b").unwrap();
    assert_eq!(node.replicas.mover.advance_move(&node.partition(0)), MoveProgress::Copying);
    node.replicas.lifecycle.close(7).unwrap();
    node.stop().await
}

/// `t-0` has lost `/a` while it moved to `/b`, and has been given up.
async fn restarted_node() -> TestNode {
    let mut node = TestNode::with_dirs(interrupted_move().await, &["/b"]);
    node.apply([
        topic_record(),
        partition_with(&[1], |it| it.directories = vec![LOST_DIRECTORY_ID]),
    ]);
    node.apply([partition_with(&[1], |it| {
        it.leader_epoch = PartitionRegistration::RESTART_EPOCH_STEP;
        it.partition_epoch = 1;
        it.leader_recovery_state = 1;
    })]);
    node
}

fn assert_set_aside(node: &TestNode) {
    assert!(
        node.replicas.log_dirs.usage(0).cut_records_bytes >= Some(batch(&["old"]).len() as u64)
    );
    assert!(values(&node.partition(0)).is_empty());
    assert!(node.replicas.mover.moving_partitions().is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_copy_of_an_unfinished_move_is_set_aside() {
    assert_set_aside(&restarted_node().await);
}

#[tokio::test(start_paused = true)]
async fn a_log_that_returns_after_replicas_were_added_is_set_aside() {
    let node = restarted_node().await;
    node.replicas.lifecycle.close(7).unwrap();
    let mut node = TestNode::with_dirs(node.stop().await, &["/a", "/b"]);
    let partition = partition_with(&[1, 2], |it| {
        it.leader_epoch = PartitionRegistration::RESTART_EPOCH_STEP;
        it.directories = vec![node.replicas.log_dirs.opened()[1].id(), Uuid::nil()];
    });
    node.apply([topic_record(), partition]);
    assert_set_aside(&node);
}

#[tokio::test(start_paused = true)]
async fn a_log_that_was_copied_anew_stays_although_its_records_have_old_epochs() {
    let mut node = TestNode::with_dirs(Files::Sim(Default::default()), &["/a"]);
    node.create_topic("t", 1, 1, &[]);
    node.append(batch(&["copied"])).await;
    node.partition(0).with_log_mut(|log| log.set_copy_id(1));
    node.replicas.lifecycle.close(7).unwrap();

    let mut node = TestNode::with_dirs(node.stop().await, &["/a"]);
    let partition = partition_with(&[1], |it| {
        it.leader_epoch = PartitionRegistration::RESTART_EPOCH_STEP;
        it.leader_recovery_state = 1;
        it.directories = vec![node.replicas.log_dirs.opened()[0].id()];
    });
    node.apply([topic_record(), partition]);
    assert_eq!(values(&node.partition(0)), ["copied"]);
}

/// Starts without `/b`, to which `t-0` is assigned, and returns whether that partition is served.
async fn is_served_without_its_dir(node: TestNode) -> bool {
    let assigned_id = node.replicas.log_dirs.opened()[1].id();
    let mut node = TestNode::with_dirs(node.stop().await, &["/a"]);
    node.apply([topic_record(), partition_with(&[1], |it| it.directories = vec![assigned_id])]);
    node.partition(0).offsets().is_ok()
}

#[tokio::test(start_paused = true)]
async fn the_empty_log_of_an_abandoned_creation_does_not_stand_in_for_a_missing_one() {
    let mut node = TestNode::with_dirs(Files::Sim(Default::default()), &["/a", "/b"]);
    node.replicas.log_dirs.disks.get(0).set_stalled(true);
    node.create_topic("t", 1, 1, &[]);
    node.append(batch(&["real"])).await;
    node.replicas.log_dirs.disks.get(0).set_stalled(false);
    node.replicas.log_dirs.create_log(0, super::NewLog::of(&node.partition(0))).unwrap();
    assert!(!is_served_without_its_dir(node).await);
}

#[tokio::test(start_paused = true)]
async fn an_empty_log_that_was_moved_by_hand_is_served() {
    let mut node = TestNode::with_dirs(Files::Sim(Default::default()), &["/a", "/b"]);
    node.replicas.lifecycle.move_replica(&TopicPartition::new("t", 0), "/b").unwrap_err();
    node.create_topic("t", 1, 1, &[]);
    node.replicas.lifecycle.close(7).unwrap();
    node.env.files.rename("/b/t-0".as_ref(), "/a/t-0".as_ref()).unwrap();
    assert!(is_served_without_its_dir(node).await);
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_has_lost_its_topic_id_is_not_continued() {
    let files = interrupted_move().await;
    let copy = files.list("/b".as_ref()).unwrap().into_iter().find(|it| it.is_dir).unwrap();
    files.remove_file(format!("/b/{}/partition.metadata", copy.name).as_ref()).unwrap();

    let mut node = TestNode::with_dirs(files, &["/a", "/b"]);
    node.create_topic("t", 1, 1, &[]);
    assert!(node.replicas.mover.moving_partitions().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_move_goes_on_after_a_clean_restart() {
    let mut node = TestNode::with_dirs(Files::Sim(Default::default()), &["/a", "/b"]);
    node.create_topic("t", 1, 1, &[]);
    node.append(batch(&["copied"])).await;
    node.replicas.lifecycle.move_replica(&TopicPartition::new("t", 0), "/b").unwrap();
    assert_eq!(node.replicas.mover.advance_move(&node.partition(0)), MoveProgress::Copying);
    node.append(batch(&["later"])).await;
    node.replicas.lifecycle.close(7).unwrap();

    let mut node = TestNode::with_dirs(node.stop().await, &["/a", "/b"]);
    node.create_topic("t", 1, 1, &[]);
    assert_eq!(node.replicas.mover.moving_partitions().len(), 1);
}

/// A follower of a compacted topic, with two records.
fn follower() -> TestNode {
    let mut node = TestNode::new();
    let compaction = config_record("t", "cleanup.policy", Some("compact"));
    node.apply([topic_record(), compaction, partition_record(1, 0, 2, &[1, 2])]);
    node.partition(0).with_log_mut(|log| {
        log.append_copied(&batch(&["a", "b"]), &CompactedAgainst::NONE.into(), NOW_MS).unwrap();
    });
    node
}

#[tokio::test(start_paused = true)]
async fn a_damaged_compacted_log_that_leads_lets_no_shorter_copy_continue() {
    let mut node = follower();
    node.partition(0).with_log_mut(|log| log.set_damaged_from(Some(0)));
    node.apply([partition_with(&[1], |it| (it.leader_epoch, it.partition_epoch) = (1, 1))]);
    let marks = node.partition(0).with_log(|log| (log.damaged_from(), log.purged_below()));
    assert_eq!(marks.unwrap(), (None, 2));
}

#[tokio::test(start_paused = true)]
async fn the_records_that_are_not_back_outlive_their_replica() {
    let mut node = follower();
    let partition = node.partition(0);
    let FollowerStep::Fetch { position, .. } = partition.next_follower_step() else { panic!() };
    let cut = PendingTruncation { partition, position, truncation: Truncation::Refetch(0) };
    assert!(node.replicas.follower.truncate(vec![cut]).await);
    node.apply([partition_with(&[2], |it| (it.leader, it.partition_epoch) = (2, 1))]);
    node.run_housekeeping_every(Duration::from_secs(1));
    node.env.clock.sleep(Duration::from_secs(120)).await;
    assert!(node.env.files.try_exists("/data/__ottla_cut_records/t-0".as_ref()).unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_sole_replica_moves_only_when_the_records_that_it_has_cut_are_back() {
    let mut node = TestNode::with_dirs(Files::Sim(Default::default()), &["/a", "/b"]);
    node.create_topic("t", 1, 1, &[]);
    node.append(batch(&["a"])).await;
    let partition = node.partition(0);
    let cut = Cut::End { offset: 0, cause: CutCause::Refetch };
    let outcome = partition.with_log_mut(|log| log.cut(&cut, NOW_MS).unwrap());
    assert!(matches!(outcome, CutOutcome::Done));
    assert!(partition.awaits_own_records());
    node.replicas.lifecycle.move_replica(&TopicPartition::new("t", 0), "/b").unwrap();
    for expected_dir in [0, 1] {
        for _ in 0..2 {
            while node.replicas.mover.advance_move(&partition) == MoveProgress::Copying {}
            commit_assignments(&mut node);
        }
        assert_eq!(partition.dir_index(), expected_dir);
        node.append(batch(&["a"])).await;
    }
}
