//! Damage to a sole replica or to the bucket costs no more than what it has hit.

use super::*;

const STATE: &str = "/data/t-0/partition.metadata";

#[tokio::test(start_paused = true)]
async fn a_lost_state_costs_no_consumer_its_position() {
    let it = TieredNode::with_history().await;
    it.set_down(true);
    let it = it.restart(|files| files.remove_file(Path::new(STATE)).unwrap()).await;
    let in_outage = it.consume(&mut [0], 20).await;
    it.set_down(false);
    assert_eq!((it.settle().await, it.consume(&mut [0], 20).await), ([0, 18, 20], Ok(())));
    assert_ne!(in_outage, Err("out of range"));
}

#[tokio::test(start_paused = true)]
async fn a_log_that_is_gone_or_has_lost_its_state_and_its_end_continues_the_bucket() {
    let remove: fn(&Files) = |files| files.remove_dir_all(Path::new("/data/t-0")).unwrap();
    let cut: fn(&Files) = |files| {
        edit(files, STATE, |state| state[100] ^= 1);
        shorten_segment(18, 1500)(files);
    };
    for damage in [remove, cut] {
        let it = TieredNode::with_history().await.restart(damage).await;
        assert_eq!((it.settle().await, it.in_bucket().await), ([0, 20, 20], 0..20));
        it.fill(1).await;
        assert_eq!(it.consume(&mut [0], 21).await, Ok(()));
    }
}

#[tokio::test(start_paused = true)]
async fn the_records_before_a_corrupt_batch_are_uploaded_once() {
    let it = TieredSetup::default().start().await;
    it.fill(20).await;
    let path = format!("/data/t-0/{:020}.log", 9);
    let it = it.restart(|files| edit(files, &path, |log| log[500] ^= 1)).await;
    it.settle().await;
    assert_eq!((it.in_bucket().await, it.keys(".chunk").len()), (0..9, 3));
}

#[tokio::test(start_paused = true)]
async fn a_lost_page_does_not_slow_the_uploads() {
    let it = TieredNode::with_history().await;
    it.lose_first(".page");
    let it = it.restart(|_| {}).await;
    it.fill(300).await;
    it.sleep(60).await;
    assert_eq!(it.in_bucket().await, 0..320);
}

#[tokio::test(start_paused = true)]
async fn a_lost_manifest_or_owner_stops_uploads_evictions_and_sweeps() {
    for name in ["manifest", "cluster"] {
        let it = TieredNode::with_history().await;
        it.lose_first(name);
        let keys = it.keys("");
        it.fill(9).await;
        assert_eq!((it.settle().await, it.keys("")), ([0, 18, 29], keys));
    }
}

#[tokio::test(start_paused = true)]
async fn uploads_go_on_after_lost_segments_unless_the_manifest_is_lost_too() {
    for (has_manifest, bucket_end) in [(true, 29), (false, 0)] {
        let it = TieredNode::with_history().await;
        it.set_down(true);
        it.fill(9).await;
        let it = it.restart(super::backup::lose_segment(18)).await;
        if !has_manifest {
            it.lose_first("manifest");
        }
        it.set_down(false);
        it.settle().await;
        assert_eq!(it.in_bucket().await, 0..bucket_end);
    }
}

#[tokio::test(start_paused = true)]
async fn a_manifest_that_is_lost_before_any_eviction_is_written_anew() {
    let it = TieredSetup::default().start().await;
    for _ in 0..3 {
        it.fill(1).await;
        it.settle().await;
    }
    it.lose_first("manifest");
    it.fill(17).await;
    assert_eq!((it.settle().await, it.consume(&mut [0], 20).await), ([0, 18, 20], Ok(())));
}

#[tokio::test(start_paused = true)]
async fn an_emptied_file_of_the_cache_is_downloaded_again() {
    let it = TieredNode::with_history().await;
    it.consume(&mut [0], 20).await.unwrap();
    let (files, cache) =
        (&it.node.env.files, Path::new("/data").join(ottla_storage::REMOTE_CACHE_DIR_NAME));
    for entry in files.list(&cache).unwrap() {
        files.write(&cache.join(entry.name), &[]).unwrap();
    }
    assert_eq!(it.consume(&mut [0], 20).await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn the_records_of_a_lost_segment_do_not_expire_with_the_segment_before_it() {
    let it = super::backup::setup("delete").start().await;
    for age_days in [[5; 3], [0; 3], [0; 3]].concat() {
        it.node.append(record_at(NOW_MS - age_days * DAY_MS)).await;
    }
    it.settle().await;
    it.set_down(true);
    let it = it.restart(super::backup::lose_segment(3)).await;
    it.expire(3 * DAY_MS).await;
    it.set_down(false);
    it.settle().await;
    assert!(it.in_bucket().await.start <= 3, "{:?}", it.in_bucket().await);
}
