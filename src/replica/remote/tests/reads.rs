//! Fetches and lookups of evicted records.

use std::path::Path;

use futures_util::future::join_all;

use super::*;
use crate::{ListOffsetParams, OffsetSpec};

/// Twelve partitions have 48 records in three chunks each, and the cache holds four chunks.
async fn wide_topic(mut setup: TieredSetup) -> TieredNode {
    (setup.partition_count, setup.config.remote.cache_bytes) = (12, 1 << 20);
    let (mut it, record) = (setup.start().await, batch(&[&"v".repeat(16_000)]));
    it.configure("internal.segment.bytes", "262144");
    for _ in 0..49 {
        it.node.produce((0..12).map(|index| (index, record.clone())).collect()).await;
    }
    assert_eq!(it.settle().await, [0, 48, 49]);
    it
}

/// Plain LRU would download each chunk eight times.
#[tokio::test(start_paused = true)]
async fn a_consumer_of_many_partitions_downloads_little_twice_through_a_small_cache() {
    let it = wide_topic(TieredSetup::default()).await;
    it.consume(&mut [0; 12], 48).await.unwrap();
    assert!(it.store.counts().get_bytes <= 12 * 48 * 16_000 * 13 / 10);
}

#[tokio::test(start_paused = true)]
async fn a_displaced_chunk_costs_no_position_when_descriptors_are_short() {
    let mut setup = TieredSetup::default();
    setup.options.open_segments_max = 2;
    let it = wide_topic(setup).await;
    it.consume(&mut [1; 4], 2).await.unwrap();
    let mut result = it.node.replicas.reader.fetch(it.params(&[15; 4])).await;
    it.consume(&mut [17; 4], 18).await.unwrap();
    it.node.replicas.reader.prepare_records(&mut result).await;
    for fetched in result.partitions {
        assert_ne!(fetched.result.as_ref().err().map(error_label), Some("deleted"));
    }
}

/// KAFKA-19763, Redpanda 6111
#[tokio::test(start_paused = true)]
async fn random_readers_queue_for_the_cache_and_are_all_served() {
    let it = &wide_topic(TieredSetup::default()).await;
    let reader = |offset| async move { it.consume(&mut [offset; 12], offset + 1).await.unwrap() };
    let cache = Path::new("/data").join(ottla_storage::REMOTE_CACHE_DIR_NAME);
    let mut readers = Box::pin(join_all([3, 20, 37, 9, 41].map(reader)));
    let (clock, step) = (&it.node.env.clock, Duration::from_millis(50));
    while clock.timeout_at(clock.deadline_in(step), &mut readers).await.is_none() {
        // A displaced file is removed while its successor is written.
        assert!(it.node.env.files.list(&cache).unwrap().len() <= 2 * 4);
    }
}

/// KAFKA-14915, Aiven 404 and 297
#[tokio::test(start_paused = true)]
async fn downloads_run_side_by_side_outlive_their_fetch_and_are_served_together() {
    let it = wide_topic(TieredSetup::default()).await;
    let (reader, gets) = (&it.node.replicas.reader, it.store.counts().gets);
    it.store.set_faults(StoreFaults { latency_max: Duration::from_secs(60), ..Default::default() });
    for has_records in [false, true] {
        let result = reader.fetch(it.params(&[1; 3])).await;
        let mut sizes = result.partitions.into_iter().map(|it| it.result.unwrap().size_bytes());
        assert!(sizes.all(|bytes| (bytes > 0) == has_records));
        assert_eq!(it.store.counts().gets, gets + 3);
        it.settle().await;
    }
}

/// KAFKA-16780, Redpanda 7819 and 8926
#[tokio::test(start_paused = true)]
async fn one_chunk_tells_of_an_abort_whose_marker_is_local() {
    let it = TieredSetup::default().start().await;
    it.fill(4).await;
    it.begin_txn(7).await;
    it.fill(15).await;
    assert_eq!((it.settle().await, it.in_bucket().await), ([0, 3, 20], 0..20));
    it.abort_txn(7).await;
    assert_eq!(it.settle().await, [0, 18, 21]);
    for (offset, expected) in [(1, None), (4, Some(4)), (16, Some(4)), (18, Some(4))] {
        let bytes_before = it.store.counts().get_bytes;
        let params = FetchParams { max_bytes: 1, ..it.params(&[offset]) };
        let read = it.node.replicas.reader.fetch(params).await.partitions.remove(0).result.unwrap();
        assert_eq!(read.aborted_transactions.unwrap().pop().map(|it| it.first_offset), expected);
        assert!(it.store.counts().get_bytes - bytes_before < 4000);
    }
}

/// KAFKA-19599, AutoMQ 3177, Redpanda 7601
#[tokio::test(start_paused = true)]
async fn a_broker_restarts_in_an_outage_and_only_evicted_records_fail_after_a_wait() {
    let it = TieredNode::with_history().await;
    it.set_down(true);
    let it = it.restart(|_| {}).await;
    it.fill(9).await;
    assert_eq!(it.consume(&mut [18], 29).await, Ok(()));
    let earliest = it.node.env.clock.deadline_in(Duration::from_secs(1));
    assert_eq!(it.consume(&mut [0], 29).await, Err("remote"));
    assert!(it.node.env.clock.now() > earliest);
    assert_eq!(it.settle().await, [0, 18, 29]);
    it.set_down(false);
    assert_eq!(it.consume(&mut [0], 29).await, Ok(()));
}

/// Redpanda 12437
#[tokio::test(start_paused = true)]
async fn a_replaced_chunk_is_found_and_a_lost_one_is_not_skipped() {
    let it = TieredNode::with_history().await;
    let remote = it.node.replicas.reader.remote_storage().unwrap();
    let log = remote.log_of(&it.node.partition(0)).unwrap();
    let stale = log.manifest();
    it.fill(3).await;
    assert_eq!((it.settle().await, it.keys(".chunk").len()), ([0, 21, 23], 8));
    *log.manifest.lock().unwrap() = stale;
    assert_eq!(it.consume(&mut [18], 23).await, Ok(()));
    it.lose_first(".chunk");
    assert_eq!(it.consume(&mut [0], 23).await, Err("remote"));
}

#[tokio::test(start_paused = true)]
async fn lookups_give_what_a_local_topic_gives() {
    let (it, local) = (TieredSetup::default().start().await, TestNode::with_topic(&[]));
    let list = async |node: &TestNode, timestamp| {
        let (partition, spec) = (node.partition(0), OffsetSpec::from_wire(timestamp).unwrap());
        let requester = IsolationLevel::ReadCommitted.into();
        let params = ListOffsetParams { partition, spec, requester, current_leader_epoch: None };
        node.replicas.reader.list_offsets(vec![params]).await.remove(0).unwrap()
    };
    for node in [&it.node, &local] {
        for offset in 0..20 {
            node.append(record_at(NOW_MS + offset * 7 % 23)).await;
        }
        node.partition(0).delete_records(4).unwrap();
    }
    assert_eq!(it.settle().await, [4, 18, 20]);
    for timestamp in (-3..=0).chain(NOW_MS..NOW_MS + 24) {
        assert_eq!(list(&it.node, timestamp).await, list(&local, timestamp).await, "{timestamp}");
    }
    assert_eq!(list(&it.node, -6).await.offset, -1);
    it.set_down(true);
    it.node.append(record_at(NOW_MS + 50)).await;
    for (timestamp, offset) in [(-3, 20), (-4, 18), (-5, 19), (-6, 20), (NOW_MS + 30, 20)] {
        assert_eq!(list(&it.node, timestamp).await.offset, offset, "{timestamp}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_uploaded_offset_outlasts_its_record() {
    let it = TieredNode::with_history().await;
    assert_eq!(it.expire(30 * DAY_MS).await, [20, 20, 20]);
    let (remote, partition) =
        (it.node.replicas.reader.remote_storage().unwrap(), it.node.partition(0));
    let listed = remote
        .list_offset(&partition, crate::OffsetSpec::LatestTiered, crate::ListedOffset::NONE)
        .await;
    assert_eq!(listed.unwrap().offset, 19);
}

#[tokio::test(start_paused = true)]
async fn the_cache_takes_no_more_than_its_disk_has_room_for() {
    let it = TieredNode::with_history().await;
    let cache = crate::remote::cache::ChunkCache::new(&it.node.env, 1 << 30);
    let mut chunk = ottla_remote::Entry::default();
    chunk.size_bytes = 8 << 20;
    cache.trim(20 << 20);
    assert_eq!(
        [1, 2, 3].map(|log_id| cache.reserve(log_id, &chunk).is_some()),
        [true, true, false]
    );
}
