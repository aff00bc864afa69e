//! What is left of a sole replica that an operator gives up as lost.

use uuid::Uuid;

use super::moves::MoveProgress;
use super::tests::{topic_record, values};
use crate::testing::*;
use ottla_base::common::TopicPartition;
use ottla_base::env::Files;
use ottla_metadata::{LOST_DIRECTORY_ID, PartitionRegistration};
use ottla_protocol::records::metadata::{MetadataRecord, PartitionRecord};

fn partition_with(replicas: &[i32], change: impl FnOnce(&mut PartitionRecord)) -> MetadataRecord {
    let MetadataRecord::Partition(mut record) = partition_record(1, 0, 1, replicas) else {
        unreachable!()
    };
    change(&mut record);
    MetadataRecord::Partition(record)
}

/// `t-0` has lost `/a` while it moved to `/b`, and has been given up.
async fn restarted_node() -> TestNode {
    let mut node = TestNode::with_dirs(Files::Sim(Default::default()), &["/a", "/b"]);
    node.create_topic("t", 1, 1, &[]);
    node.append(batch(&["old"])).await;
    node.replicas.lifecycle.move_replica(&TopicPartition::new("t", 0), "/b").unwrap();
    assert_eq!(node.replicas.mover.advance_move(&node.partition(0)), MoveProgress::Copying);
    node.replicas.lifecycle.close(7).unwrap();

    let mut node = TestNode::with_dirs(node.stop().await, &["/b"]);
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
