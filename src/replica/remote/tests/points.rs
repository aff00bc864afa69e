//! What restore points cost a leader, and the lag that it takes over.

use std::sync::Arc;

use super::backup::setup;
use super::*;
use ottla_remote::{Bucket, Points, Precondition};

impl TieredNode {
    async fn keep_points(&self) {
        let bucket = Bucket(Arc::new(self.store.clone()));
        let mut owner = bucket.owner().await.unwrap().0.unwrap();
        owner.points = Points::renewed(None, 3 * DAY_MS, NOW_MS, 0);
        bucket.swap_owner(&owner, Precondition::None).await.unwrap();
    }

    fn lag_seconds(&self) -> u64 {
        self.node.replicas.reader.remote_storage().unwrap().lag().as_secs()
    }
}

#[tokio::test(start_paused = true)]
async fn the_points_of_a_log_that_is_compacted_again_and_again_take_at_most_twice_its_new_bytes() {
    let it = setup("compact").start().await;
    it.keep_points().await;
    it.write("abcdefghijklmnopqrst").await;
    it.compact().await;
    let before = it.manifest().await.past.retired_bytes;
    for _ in 0..15 {
        it.write("abc").await;
        it.compact().await;
    }
    let kept_bytes = it.manifest().await.past.retired_bytes - before;
    assert!((20_000..2 * 45 * 1_100).contains(&kept_bytes), "{kept_bytes}");
    let keys = std::collections::BTreeSet::from_iter(it.read_bucket().await.chars());
    assert_eq!(keys.len(), 20);
}

#[tokio::test(start_paused = true)]
async fn the_deletions_of_one_upload_interval_share_a_point() {
    let it = setup("delete").start().await;
    it.keep_points().await;
    it.fill(20).await;
    it.settle().await;
    let before = it.keys(".point").len();
    for offset in 1..=15 {
        it.node.partition(0).delete_records(offset).unwrap();
        it.sleep(2).await;
    }
    it.settle().await;
    assert_eq!(it.in_bucket().await, 15..20);
    assert!(it.keys(".point").len() - before <= 2, "{:?}", it.keys(".point"));
}

#[tokio::test(start_paused = true)]
async fn a_restarted_leader_knows_how_long_its_records_have_waited_for_a_full_store() {
    let it = setup("delete").start().await;
    it.fill(1).await;
    it.settle().await;
    it.store.set_faults(StoreFaults { is_full: true, ..StoreFaults::default() });
    it.fill(1).await;
    it.sleep(600).await;
    let (lag_seconds, now_ms) = (it.lag_seconds(), it.node.env.clock.wall_ms());
    let it = it.restart(|_| {}).await;
    it.node.env.clock.step_wall(now_ms - it.node.env.clock.wall_ms());
    it.sleep(5).await;
    assert!(lag_seconds >= 600 && it.lag_seconds() >= 600, "{}", it.lag_seconds());
    it.store.set_faults(StoreFaults::default());
    it.settle().await;
    assert_eq!(it.lag_seconds(), 0);
}
