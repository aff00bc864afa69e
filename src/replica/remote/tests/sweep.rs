//! A leader finds the objects that the bucket has lost.

use super::backup::setup;
use super::*;
use ottla_base::common::lock;

impl TieredNode {
    fn has_lost_objects(&self) -> bool {
        let remote = self.node.replicas.reader.remote_storage().unwrap();
        lock(&remote.known_log(&self.node.partition(0)).unwrap().progress).has_lost_objects
    }
}

#[tokio::test(start_paused = true)]
async fn a_backup_gets_a_lost_chunk_or_page_again_after_a_start() {
    for (policy, suffix) in [("delete", ".chunk"), ("delete", ".page"), ("compact", ".chunk")] {
        let it = setup(policy).start().await;
        it.write("abcdefghijklmnopqr").await;
        let count = it.keys("").len();
        it.lose_first(suffix);
        let it = it.restart(|_| {}).await;
        it.settle().await;
        assert_eq!((it.keys("").len(), it.has_lost_objects()), (count, false));
        assert_eq!(it.read_bucket().await, "abcdefghijklmnopqr");
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_lost_chunk_is_put_again_and_an_evicted_one_raises_the_alert_until_it_is_back() {
    let it = TieredNode::with_history().await;
    let objects = it.store.objects();
    it.store.with_objects(|all| all.retain(|key, _| !key.ends_with(".chunk")));
    let it = it.restart(|_| {}).await;
    it.settle().await;
    let [local] = &it.keys(".chunk")[..] else { panic!("one chunk has local records") };
    assert!(it.store.objects()[local] == objects[local] && it.has_lost_objects());
    it.store.with_objects(|all| all.clone_from(&objects));
    it.sleep(700).await;
    assert!(!it.has_lost_objects());
}

#[tokio::test(start_paused = true)]
async fn a_lost_chunk_waits_for_the_outcome_of_its_transactions() {
    let it = setup("delete").start().await;
    it.begin_txn(1).await;
    it.settle().await;
    let key = it.keys(".chunk").remove(0);
    it.lose_first(".chunk");
    let it = it.restart(|_| {}).await;
    it.settle().await;
    assert!(it.has_lost_objects() && !it.store.objects().contains_key(&key));
    it.abort_txn(1).await;
    it.settle().await;
    assert!(!it.has_lost_objects() && it.store.objects().contains_key(&key));
}
