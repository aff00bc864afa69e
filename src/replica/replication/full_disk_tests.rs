//! What a leader or a follower does when its disk is full.

use std::time::Duration;

use super::tests::*;
use crate::CompactedAgainst;
use crate::partition::{FollowerStep, LeaderRecords};
use crate::testing::{TestNode, partition_change};
use ottla_base::env::{Files, SimFiles};
use ottla_storage::LogDirOptions;

/// What is free on `disk` is below the reserve, but enough for a follower.
fn node_on_full_disk(disk: &SimFiles, leader: i32, isr: &[i32]) -> TestNode {
    let options = LogDirOptions { reserve_bytes: Some(32 << 20), ..LogDirOptions::default() };
    let node = TestNode::with_options(Files::Sim(disk.clone()), &["/data"], &[], &options);
    let node = add_replica(node, leader, isr, &[]);
    disk.set_free_bytes(20 << 20);
    node
}

/// A leader that has rejected a record for lack of space.
async fn full_leader(isr: &[i32]) -> TestNode {
    let node = node_on_full_disk(&SimFiles::default(), 1, isr);
    drop(produce(&node).await);
    node
}

fn is_idle(node: &TestNode) -> bool {
    node.replicas.follower.next_step(&node.partition(0)) == FollowerStep::Idle
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_never_leaves_a_partition_to_a_single_replica() {
    let node = full_leader(&[1, 2]).await;
    assert!(!node.partition(0).resign_if_disk_full(node.env.clock.now()));

    let mut node = full_leader(&[1, 2, 3]).await;
    assert!(node.partition(0).resign_if_disk_full(node.env.clock.now()));
    node.apply([partition_change(1, 0, 2, Some(&[2, 3]))]);
    assert!(is_idle(&node));
    node.apply([partition_change(1, 0, UNCHANGED, Some(&[2]))]);
    assert!(!is_idle(&node));
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_has_no_room_to_create_its_log_hands_over() {
    let disk = SimFiles::default();
    let node = TestNode::with_files(Files::Sim(disk.clone()));
    disk.set_full(true);
    let node = add_replica(node, 1, &[1, 2], &[]);
    assert!(node.partition(0).needs_log());
    assert!(node.partition(0).resign_if_disk_full(node.env.clock.now()));
    assert_eq!(members(&proposal(&node).unwrap()), [(2, -1)]);
}

#[tokio::test(start_paused = true)]
async fn a_follower_with_a_full_disk_takes_over_the_log_start_offset() {
    let disk = SimFiles::default();
    let node = node_on_full_disk(&disk, 2, &[1, 2]);
    assert!(replicate(&node, position(&node), &[stored(0, 0), stored(1, 0)], 2));
    disk.set_free_bytes(1 << 20);
    let (before, batches) = (position(&node), stored(2, 0));
    let records = LeaderRecords {
        batches: &batches,
        high_watermark: 3,
        start_offset: 1,
        gaps: CompactedAgainst::NONE.into(),
    };
    assert!(!node.replicas.follower.append(&node.partition(0), &mut { before }, &records));
    let expected = FollowerStep::Fetch {
        position: before,
        start_offset: 1,
        high_watermark: 2,
        awaited: CompactedAgainst::NONE,
    };
    assert_eq!(node.replicas.follower.next_step(&node.partition(0)), expected);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_has_resigned_follows_in_the_end_although_its_disk_stays_full() {
    let mut node = full_leader(&[1, 2, 3]).await;
    let start = node.env.clock.now();
    assert!(node.partition(0).resign_if_disk_full(start));
    node.apply([partition_change(1, 0, 2, Some(&[2, 3]))]);
    for (seconds, expected) in [(10, true), (3_600, false)] {
        assert!(!node.partition(0).resign_if_disk_full(start + Duration::from_secs(seconds)));
        assert_eq!(is_idle(&node), expected, "after {seconds} s");
    }
}
