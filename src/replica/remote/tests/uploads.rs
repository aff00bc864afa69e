//! What a leader puts into the bucket and deletes there, and when.

use uuid::Uuid;

use super::epoch_gap::{follow_records, in_epoch_0, replicated};
use super::*;
use ottla_protocol::records::metadata::PartitionChangeRecord;

#[tokio::test(start_paused = true)]
async fn an_idle_partition_costs_no_request_and_a_slow_one_two_puts() {
    let it = TieredNode::with_history().await;
    let before = it.store.counts();
    it.settle().await;
    assert_eq!(it.store.counts(), before);
    let it = it.restart(|_| {}).await;
    it.expire(0).await;
    assert_eq!(it.store.counts().puts, before.puts);
    it.fill(1).await;
    it.sleep(60).await;
    assert_eq!((it.in_bucket().await, it.store.counts().puts), (0..21, before.puts + 2));
}

/// KAFKA-19530
#[tokio::test(start_paused = true)]
async fn the_lag_is_measured_in_an_outage() {
    let it = TieredNode::with_history().await;
    it.set_down(true);
    it.fill(1).await;
    it.sleep(100).await;
    let page = it.node.metrics.render();
    let line = page.lines().find(|line| line.starts_with("ottla_remote_lag_seconds")).unwrap();
    assert!(line.rsplit(' ').next().unwrap().parse::<f64>().unwrap() >= 99.0, "{line}");
}

#[tokio::test(start_paused = true)]
async fn old_timestamps_after_newer_ones_do_not_expire_them() {
    let mut it = TieredSetup::default().start().await;
    it.configure("retention.ms", &(7 * DAY_MS).to_string());
    for age_days in [[5; 3], [0; 3], [6; 3], [6; 3]].concat() {
        it.node.append(record_at(NOW_MS - age_days * DAY_MS)).await;
    }
    assert_eq!(it.settle().await, [0, 9, 12]);
    assert_eq!((it.expire(3 * DAY_MS).await, it.in_bucket().await), ([3, 9, 12], 3..12));
}

#[tokio::test(start_paused = true)]
async fn the_default_week_counts_from_the_upload_of_old_records() {
    let it = TieredSetup::default().start().await;
    for _ in 0..12 {
        it.node.append(record_at(NOW_MS - 6 * DAY_MS)).await;
    }
    assert_eq!(it.settle().await, [0, 9, 12]);
    let local = format!("/data/t-0/{:020}.log", 9);
    it.node.env.files.set_modified_ms(local.as_ref(), NOW_MS).unwrap();
    assert_eq!((it.expire(3 * DAY_MS).await[0], it.in_bucket().await), (0, 0..12));
    assert_eq!(it.expire(8 * DAY_MS).await, [12; 3]);
}

#[tokio::test(start_paused = true)]
async fn retention_by_size_counts_each_record_once() {
    let mut it = TieredNode::with_history().await;
    it.configure("retention.bytes", &(11 * record_at(0).len()).to_string());
    assert_eq!((it.expire(0).await, it.in_bucket().await), ([9, 18, 20], 9..20));
}

/// Redpanda 7460
#[tokio::test(start_paused = true)]
async fn retention_in_an_outage_frees_the_disk_and_leaks_no_object() {
    let it = TieredNode::with_history().await;
    it.store.set_faults(StoreFaults { lost_reply_percent: 40, ..StoreFaults::default() });
    it.fill(9).await;
    it.settle().await;
    it.set_down(true);
    assert_eq!(it.expire(8 * DAY_MS).await, [29; 3]);
    it.set_down(false);
    it.settle().await;
    assert_eq!((it.in_bucket().await, it.keys("").len()), (29..29, 2));
}

#[tokio::test(start_paused = true)]
async fn tiering_can_be_paused_ended_and_begun_again() {
    let mut it = TieredNode::with_history().await;
    it.configure("remote.log.copy.disable", "true");
    it.configure("remote.log.delete.on.disable", "true");
    it.fill(6).await;
    assert_eq!((it.settle().await, it.in_bucket().await), ([0, 18, 26], 0..20));
    it.configure("remote.storage.enable", "false");
    assert_eq!((it.settle().await, it.keys("").len()), ([18, 18, 26], 2));
    let it = it.restart(|_| {}).await;
    assert_eq!((it.settle().await, it.consume(&mut [18], 26).await), ([18, 24, 26], Ok(())));
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_was_never_tiered_finishes_the_deletion() {
    let old = TieredNode::with_history().await;
    let records = vec![
        config_record("t", "remote.storage.enable", Some("false")),
        config_record("t", "remote.log.delete.on.disable", Some("true")),
    ];
    let it = TieredSetup { records, ..TieredSetup::default() }.start_on(old.store.clone());
    drop(old);
    it.settle().await;
    assert_eq!(it.keys(".chunk").len(), 0);
}

#[tokio::test(start_paused = true)]
async fn quotas_pace_uploads_and_downloads() {
    let mut setup = TieredSetup::default();
    setup.config.remote.copy_bytes_per_second = 200;
    setup.config.remote.fetch_bytes_per_second = 200;
    let it = setup.start().await;
    it.fill(20).await;
    it.sleep(40).await;
    assert_eq!((it.in_bucket().await, it.settle().await), (0..9, [0, 18, 20]));
    let start = it.node.env.clock.now();
    it.consume(&mut [0], 20).await.unwrap();
    assert!((75..100).contains(&(it.node.env.clock.now() - start).as_secs()));
}

#[tokio::test(start_paused = true)]
async fn a_crowded_disk_evicts_all_that_the_bucket_has_and_no_more() {
    let mut it = TieredNode::with_history().await;
    it.setup.options.reserve_bytes = Some((1 << 39) - (1 << 20));
    it.set_down(true);
    let it = it.restart(|_| {}).await;
    it.fill(2).await;
    assert_eq!(it.settle().await, [0, 18, 22]);
    it.set_down(false);
    assert_eq!((it.settle().await, it.consume(&mut [0], 22).await), ([0, 22, 22], Ok(())));
}

#[tokio::test(start_paused = true)]
async fn a_topic_that_is_no_longer_tiered_has_no_lag_in_an_outage() {
    let mut it = TieredNode::with_history().await;
    it.set_down(true);
    it.configure("remote.log.delete.on.disable", "true");
    it.configure("remote.storage.enable", "false");
    assert_eq!(it.settle().await, [18, 18, 20]);
    assert!(it.node.metrics.render().contains("\nottla_remote_lag_seconds 0\n"));
}

#[tokio::test(start_paused = true)]
async fn a_deletion_frees_a_bucket_that_takes_no_chunk() {
    let it = TieredNode::with_history().await;
    it.store.set_faults(StoreFaults { is_full: true, ..StoreFaults::default() });
    it.fill(9).await;
    it.node.partition(0).delete_records(12).unwrap();
    it.settle().await;
    assert_eq!((it.in_bucket().await, it.keys(".chunk").len()), (12..20, 3));
}

#[tokio::test(start_paused = true)]
async fn no_chunk_shows_a_transaction_as_committed_before_its_marker_is_durable() {
    let it = TieredSetup::default().start().await;
    it.begin_txn(1).await;
    it.begin_txn(2).await;
    it.node.partition(0).with_log_mut(|log| log.flush().unwrap());
    it.commit_txn(1).await;
    it.settle().await;
    assert_eq!(it.in_bucket().await, 0..3);
    assert_eq!(it.node.partition(0).with_log(|log| log.durable_until()).unwrap(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_replica_flushes_when_one_that_may_have_uploaded_has_left() {
    let mut it = TieredSetup::default().start().await;
    it.set_down(true);
    it.fill(1).await;
    let durable_until = |it: &TieredNode| it.node.partition(0).with_log(|log| log.durable_until());
    let assign = |replicas: &[i32]| PartitionChangeRecord {
        partition_id: 0,
        topic_id: Uuid::from_u128(1),
        replicas: Some(replicas.to_vec()),
        directories: Some(vec![Uuid::nil(); replicas.len()]),
        ..Default::default()
    };
    it.node.apply([assign(&[1, 2]).into()]);
    it.settle().await;
    assert_eq!(durable_until(&it).unwrap(), 0);
    it.node.apply([assign(&[1]).into()]);
    it.settle().await;
    assert_eq!(durable_until(&it).unwrap(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_slow_partition_puts_each_byte_a_few_times_and_keeps_few_chunks() {
    let mut it = TieredSetup::default().start().await;
    it.configure("internal.segment.bytes", "9999999");
    let mut put_bytes = 0;
    for _ in 0..7 {
        let before = it.keys(".chunk");
        it.fill(1).await;
        it.settle().await;
        let new = it
            .store
            .objects()
            .into_iter()
            .filter(|it| it.0.ends_with(".chunk") && !before.contains(&it.0));
        put_bytes += new.map(|it| it.1.len()).sum::<usize>();
    }
    // The chunks have had 1, 2, 1, 4, 1, 2 and 1 records.
    assert_eq!((put_bytes / record_at(NOW_MS).len(), it.keys(".chunk").len()), (12, 3));
}

#[tokio::test(start_paused = true)]
async fn a_follower_evicts_nothing_while_it_has_other_records_than_the_bucket() {
    let mut uploader = replicated(TieredSetup::default()).start().await;
    follow_records(&mut uploader, &in_epoch_0(b"abcdefgh"), 8);
    uploader.node.apply([partition_change(1, 0, 1, Some(&[1]))]);
    uploader.settle().await;
    assert_eq!(uploader.in_bucket().await, 0..8);
    for (last_epoch, evicts) in [(0, true), (1, false)] {
        let mut it = replicated(TieredSetup::default()).start_on(uploader.store.clone());
        let records = [in_epoch_0(b"abcdefg"), vec![(7, last_epoch, b'h')]].concat();
        follow_records(&mut it, &records, 8);
        let [_, local_start, _] = it.settle().await;
        assert_eq!(local_start > 0, evicts, "epoch {last_epoch}");
    }
}
