//! When a leader hands over, and when it does not acknowledge `acks=1` by itself.

use std::pin::pin;
use std::time::Duration;

use super::tests::{UNCHANGED, fetch_as, node, proposal};
use crate::testing::{NOW_MS, TestNode, batch, partition_change, summarize};
use ottla_base::common::{BrokerId, Offset};
use ottla_protocol::records::metadata::{MetadataRecord, PartitionChangeRecord};

async fn within_a_moment<T>(node: &TestNode, future: impl Future<Output = T>) -> Option<T> {
    let clock = &node.env.clock;
    clock.timeout_at(clock.deadline_in(Duration::from_millis(10)), future).await
}

async fn produce_to_leader(node: &TestNode) -> (&'static str, Offset) {
    let params = node.produce_params(1, vec![(0, batch(&["v"]))]);
    summarize(&node.replicas.writer.produce(params).await.wait().await[0])
}

/// A leader with one record that no follower has, which is asked to hand over to broker 2 or 3.
async fn leaving_leader() -> TestNode {
    let mut node = node(1, &[1, 2, 3], &[]);
    assert_eq!(produce_to_leader(&node).await, ("ok", 0));
    let MetadataRecord::PartitionChange(change) = partition_change(1, 0, UNCHANGED, None) else {
        unreachable!("it is a change")
    };
    node.apply([PartitionChangeRecord { successors: vec![2, 3], ..change }.into()]);
    node
}

fn next_leader(node: &TestNode) -> Option<BrokerId> {
    proposal(node)?.next_leader
}

#[tokio::test(start_paused = true)]
async fn a_successor_is_named_once_it_has_all_records_and_nothing_is_appended_meanwhile() {
    let node = leaving_leader().await;
    let mut write = pin!(produce_to_leader(&node));
    assert_eq!(within_a_moment(&node, &mut write).await, None);
    fetch_as(&node, 2, 0).await;
    assert_eq!(next_leader(&node), None);
    fetch_as(&node, 2, 1).await;
    assert_eq!(next_leader(&node), Some(BrokerId(2)));
    assert_eq!(node.partition(0).offsets().unwrap().log_end, 1);
}

#[tokio::test(start_paused = true)]
async fn another_successor_will_do_if_the_first_is_slow() {
    let node = leaving_leader().await;
    fetch_as(&node, 3, 1).await;
    assert_eq!(next_leader(&node), None);
    node.env.clock.sleep(Duration::from_millis(200)).await;
    assert_eq!(next_leader(&node), Some(BrokerId(3)));
}

#[tokio::test(start_paused = true)]
async fn writing_resumes_if_no_successor_catches_up_within_a_second() {
    let node = leaving_leader().await;
    node.env.clock.sleep(Duration::from_secs(1)).await;
    assert_eq!(next_leader(&node), Some(BrokerId(1)));
    assert_eq!(produce_to_leader(&node).await, ("ok", 1));
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_successor_may_be_elected_acknowledges_nothing_by_itself() {
    let node = leaving_leader().await;
    fetch_as(&node, 2, 1).await;
    assert_eq!(next_leader(&node), Some(BrokerId(2)));
    assert_eq!(produce_to_leader(&node).await.0, "timed out");
}

#[tokio::test(start_paused = true)]
async fn after_a_pause_the_followers_or_a_controller_must_confirm_the_leader() {
    let node = node(1, &[1, 2], &[]);
    let leaders = &node.replicas.isr_manager;
    leaders.trust_leaderships_until(NOW_MS - 1);
    let mut write = pin!(produce_to_leader(&node));
    assert_eq!(within_a_moment(&node, &mut write).await, None);
    fetch_as(&node, 2, 1).await;
    assert_eq!(write.await, ("ok", 0));

    let mut write = pin!(produce_to_leader(&node));
    assert_eq!(within_a_moment(&node, &mut write).await, None);
    leaders.trust_leaderships_until(i64::MAX);
    leaders.wake_unconfirmed_writes();
    assert_eq!(within_a_moment(&node, write).await, Some(("ok", 1)));
}

#[tokio::test(start_paused = true)]
async fn a_sole_replica_needs_no_confirmation_after_a_pause() {
    let node = TestNode::with_topic(&[]);
    node.replicas.isr_manager.trust_leaderships_until(NOW_MS - 1);
    assert_eq!(produce_to_leader(&node).await, ("ok", 0));
}
