//! Tests of Produce: results, the order of validation, and when appends are acknowledged.

use proptest::prelude::*;

use super::*;
use crate::testing::*;

#[tokio::test(start_paused = true)]
async fn each_partition_is_validated_in_kafkas_order() {
    let mut node = TestNode::with_topic(&[("max.message.bytes", "200")]);
    node.append(batch(&["first"])).await;
    node.partition(0).delete_records(1).unwrap();
    let good = || batch(&["a", "b"]);
    let mut corrupt = good().to_vec();
    corrupt[70] ^= 1;
    let large = batch(&[&"x".repeat(300)]);
    let mut old_magic = good().to_vec();
    let mut nonzero_base = good().to_vec();
    old_magic[16] = 1;
    nonzero_base[7] = 9;
    #[rustfmt::skip]
    let table = [
        // name           partition  acks  records              expected     base  log start
        ("good",          0,         -1,   good(),              "ok",        1,    1),
        ("unknown",       7,         -1,   good(),              "unknown",   -1,   -1),
        ("unknown first", 7,         2,    Bytes::new(),        "unknown",   -1,   -1),
        ("no batch",      0,         2,    Bytes::new(),        "invalid",   -1,   -1),
        ("acks",          0,         2,    good(),              "acks",      -1,   -1),
        ("magic 1",       0,         -1,   old_magic.into(),    "invalid",   -1,   -1),
        ("base offset",   0,         -1,   nonzero_base.into(), "invalid",   -1,   1),
        ("corrupt",       0,         -1,   corrupt.into(),      "corrupt",   -1,   -1),
        ("too large",     0,         -1,   large,               "too large", -1,   -1),
        ("still good",    0,         1,    good(),              "ok",        3,    1),
        ("acks=0",        0,         0,    good(),              "ok",        5,    1),
    ];
    for (name, partition, acks, records, label, base, log_start) in table {
        let params = node.produce_params(acks, vec![(partition, records)]);
        let ProduceResult::Complete(results) = node.replicas.writer.produce(params).await else {
            panic!("{name}")
        };
        let actual = (summarize(&results[0]), results[0].log_start_offset);
        assert_eq!(actual, ((label, base), log_start), "{name}");
    }
    node.apply([config_record("t", "max.message.bytes", None)]);
    assert_eq!(
        node.append(batch(&[&"x".repeat(300)])).await,
        7,
        "the new limit applies immediately"
    );
}

#[tokio::test(start_paused = true)]
async fn a_corrupt_batch_fails_its_partition_and_an_unreadable_one_the_request() {
    let node = TestNode::with_topic(&[]);
    let mut wrong = batch(&["a"]).to_vec();
    wrong[60] = 9;
    let results = node.produce(vec![(0, wrong.into()), (1, batch(&["b"]))]).await;
    assert_eq!(results.iter().map(summarize).collect::<Vec<_>>(), [("corrupt", -1), ("ok", 0)]);
    let mut unreadable = batch(&["a"]).to_vec();
    unreadable[16] = 3;
    let results = node.produce(vec![(0, unreadable.into()), (1, batch(&["b"]))]).await;
    let rejected = [("unreadable", -1), ("unreadable", -1)];
    assert_eq!(results.iter().map(summarize).collect::<Vec<_>>(), rejected);
    assert_eq!(node.partition(1).offsets().unwrap().log_end, 1);
}

#[tokio::test(start_paused = true)]
async fn retries_and_epochs_of_idempotent_producers_c001_c003() {
    let node = TestNode::with_topic(&[]);
    for sequence in 0..6 {
        node.append(idempotent_batch(9, 0, sequence, 1)).await;
    }
    #[rustfmt::skip]
    let table = [
        // batch                        expected        base
        (idempotent_batch(9, 0, 5, 1),  "ok",           5),
        (idempotent_batch(9, 0, 1, 1),  "ok",           1),
        (idempotent_batch(9, 0, 0, 1),  "out of order", -1),
        (idempotent_batch(9, 0, 4, 2),  "out of order", -1),
        (idempotent_batch(9, 1, 3, 1),  "out of order", -1),
        (idempotent_batch(9, 1, 0, 1),  "ok",           6),
        (idempotent_batch(9, 0, 6, 1),  "stale epoch",  -1),
        (idempotent_batch(8, 0, 42, 1), "ok",           7),
    ];
    for (index, (records, label, base)) in table.into_iter().enumerate() {
        let results = node.produce(vec![(0, records)]).await;
        assert_eq!(summarize(&results[0]), (label, base), "row {index}");
    }
    assert_eq!(node.partition(0).offsets().unwrap().log_end, 8);
}

#[tokio::test(start_paused = true)]
async fn log_append_time_is_stored_and_returned() {
    let node = TestNode::with_topic(&[("message.timestamp.type", "LogAppendTime")]);
    tokio::time::advance(Duration::from_secs(3)).await;
    let results = node.produce(vec![(0, timestamped_batch(&[(5, "a"), (6, "b")]))]).await;
    assert_eq!((summarize(&results[0]), results[0].log_append_time_ms), (("ok", 0), NOW_MS + 3000));
    let fetched = node.replicas.reader.fetch(node.fetch_params(&[(0, 0, 1000)])).await;
    let read =
        fetched.partitions[0].result.as_ref().unwrap().slices.as_ref().unwrap().read().unwrap();
    let records: Result<Vec<_>, _> = batch::records(&read).collect();
    let stamps: Vec<i64> = records.unwrap().iter().map(|record| record.timestamp).collect();
    assert_eq!(stamps, [NOW_MS + 3000; 2]);
    let header = batch::BatchHeader::parse(&read).unwrap();
    assert_eq!(header.crc, batch::compute_crc(&read));
}

#[tokio::test(start_paused = true)]
async fn min_insync_replicas_is_enforced_up_to_the_replication_factor() {
    let mut node = TestNode::with_topic(&[("min.insync.replicas", "2")]);
    assert_eq!(node.append(batch(&["alone"])).await, 0, "min ISR is capped at the replica count");
    node.apply([partition_record(1, 2, 1, &[1, 2])]);
    let params = |acks| node.produce_params(acks, vec![(2, batch(&["a"]))]);
    let ProduceResult::Delayed(delayed) = node.replicas.writer.produce(params(-1)).await else {
        panic!("follower")
    };
    assert_eq!(summarize(&delayed.wait().await[0]), ("timed out", 0));
    let ProduceResult::Complete(results) = node.replicas.writer.produce(params(1)).await else {
        panic!("leader only")
    };
    assert_eq!(summarize(&results[0]), ("ok", 1));
    let ProduceResult::Delayed(delayed) = node.replicas.writer.produce(params(-1)).await else {
        panic!("follower")
    };
    node.apply([partition_change(1, 2, -2, Some(&[1]))]);
    let ProduceResult::Complete(rejected) =
        node.replicas.writer.produce(node.produce_params(-1, vec![(2, batch(&["a"]))])).await
    else {
        panic!("expected an immediate rejection")
    };
    assert_eq!(summarize(&rejected[0]), ("few replicas", -1));
    assert_eq!(
        summarize(&delayed.wait().await[0]),
        ("timed out", 2),
        "below min ISR nothing commits"
    );
}

#[tokio::test(start_paused = true)]
async fn leadership_and_isr_errors_take_precedence_over_an_invalid_batch() {
    let mut node =
        TestNode::with_topic(&[("min.insync.replicas", "2"), ("max.message.bytes", "100")]);
    node.apply([partition_record(1, 2, 1, &[1, 2]), partition_record(1, 3, 2, &[1, 2])]);
    node.apply([partition_change(1, 2, -2, Some(&[1]))]);
    let oversized = batch(&[&"x".repeat(300)]);
    for (index, label, log_start) in
        [(0, "too large", -1), (2, "few replicas", 0), (3, "not leader", -1)]
    {
        let result = node.produce(vec![(index, oversized.clone())]).await.remove(0);
        assert_eq!((summarize(&result).0, result.log_start_offset), (label, log_start));
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_leadership_ends_the_wait_for_acknowledgement() {
    let mut node = TestNode::with_topic(&[]);
    node.apply([partition_record(1, 2, 1, &[1, 2])]);
    let params = node.produce_params(-1, vec![(2, batch(&["a"])), (0, batch(&["b"]))]);
    let ProduceResult::Delayed(delayed) = node.replicas.writer.produce(params).await else {
        panic!("waits")
    };
    let started = node.env.clock.now();
    node.apply([partition_change(1, 2, 2, None)]);
    let results = delayed.wait().await;
    assert_eq!(results.iter().map(summarize).collect::<Vec<_>>(), [("not leader", 0), ("ok", 0)]);
    assert_eq!(node.env.clock.now(), started);
    let results = node.produce(vec![(2, batch(&["c"]))]).await;
    assert_eq!(summarize(&results[0]), ("not leader", -1));
}

#[tokio::test(start_paused = true)]
async fn with_flush_messages_one_nothing_is_acknowledged_before_it_is_durable() {
    let node = TestNode::with_topic(&[("flush.messages", "1")]);
    node.use_manual_flusher();
    for acks in [1, -1] {
        let before = node.partition(0).offsets().unwrap();
        let params = node.produce_params(acks, vec![(0, batch(&["a"]))]);
        let ProduceResult::Delayed(delayed) = node.replicas.writer.produce(params).await else {
            panic!("acks={acks}: waits for the disk")
        };
        let high_watermark = node.partition(0).offsets().unwrap().high_watermark;
        assert_eq!(high_watermark, before.high_watermark);
        node.run_flusher();
        assert_eq!(summarize(&delayed.wait().await[0]), ("ok", before.log_end), "acks={acks}");
        let now = node.partition(0).offsets().unwrap();
        assert_eq!(now.high_watermark, before.log_end + 1);
    }
}

#[tokio::test(start_paused = true)]
async fn the_timeout_of_a_producer_is_for_replicas_and_not_for_the_disk() {
    let node = TestNode::with_topic(&[("flush.messages", "1")]);
    node.use_manual_flusher();
    for acks in [1, -1] {
        let params = node.produce_params(acks, vec![(0, batch(&["a"]))]);
        let params = ProduceParams { timeout: Duration::ZERO, ..params };
        let ProduceResult::Delayed(delayed) = node.replicas.writer.produce(params).await else {
            panic!("acks={acks}: waits for the disk")
        };
        let flush = async {
            node.env.clock.sleep(Duration::from_secs(3)).await;
            node.run_flusher();
        };
        let (results, ()) = tokio::join!(delayed.wait(), flush);
        assert_eq!(summarize(&results[0]).0, "ok", "acks={acks}");
    }
}

/// Appends two records to `t`, kills the node, and restarts it with `flush.messages=1`.
async fn restart_with_unflushed_records() -> TestNode {
    let node = TestNode::with_topic(&[]);
    node.append(batch(&["a", "b"])).await;
    let mut node = TestNode::with_files(node.stop().await);
    node.use_manual_flusher();
    node.create_topic("t", 1, 2, &[("flush.messages", "1")]);
    node
}

#[tokio::test(start_paused = true)]
async fn recovered_records_are_flushed_without_a_new_append() {
    let node = restart_with_unflushed_records().await;
    assert_eq!(node.partition(0).offsets().unwrap().high_watermark, 0);
    node.run_flusher();
    assert_eq!(node.partition(0).offsets().unwrap().high_watermark, 2);
}

#[tokio::test(start_paused = true)]
async fn recovered_records_are_flushed_before_the_ports_open() {
    let node = restart_with_unflushed_records().await;
    node.replicas.log_dirs.flush_recovered_logs().await;
    assert_eq!(node.partition(0).offsets().unwrap().high_watermark, 2);
}

#[tokio::test(start_paused = true)]
async fn a_sole_replica_flushes_its_recovered_records_before_it_is_elected() {
    let mut node = restart_with_unflushed_records().await;
    node.apply([partition_change(1, 0, -1, None)]);
    node.replicas.log_dirs.flush_recovered_logs().await;
    node.apply([partition_change(1, 0, 1, None)]);
    assert_eq!(node.partition(0).offsets().unwrap().high_watermark, 2);
}

#[tokio::test(start_paused = true)]
async fn a_flush_on_a_full_disk_is_retried_and_takes_nothing_offline() {
    let node = TestNode::with_topic(&[("flush.messages", "1")]);
    node.use_manual_flusher();
    let params = node.produce_params(-1, vec![(0, batch(&["a"]))]);
    let ProduceResult::Delayed(delayed) = node.replicas.writer.produce(params).await else {
        panic!("waits")
    };
    let ottla_base::env::Files::Sim(disk) = &node.env.files else { panic!("simulated") };
    disk.inject_fault(ottla_base::env::FileOp::Write, 0, 28);
    for high_watermark in [0, 1] {
        node.run_flusher();
        assert_eq!(node.partition(0).offsets().unwrap().high_watermark, high_watermark);
    }
    assert_eq!(summarize(&delayed.wait().await[0]), ("ok", 0));
    assert!(node.failed_dirs.lock().unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_sealed_segment_is_flushed_automatically() {
    let node = TestNode::with_topic(&[("internal.segment.bytes", "1200")]);
    node.use_manual_flusher();
    for _ in 0..5 {
        node.append(batch(&[&"v".repeat(500)])).await;
    }
    node.run_flusher();
    let points = node.partition(0).with_log(|log| (log.durable_until(), log.active_base_offset()));
    assert_eq!(points.unwrap(), (4, 4));
}

#[tokio::test(start_paused = true)]
async fn internal_topics_are_closed_to_producers() {
    let mut node = TestNode::new();
    node.create_topic("__consumer_offsets", 5, 1, &[]);
    let topic = node.replicas.topics.by_name("__consumer_offsets").unwrap();
    for (internal_allowed, label) in [(false, "internal"), (true, "ok")] {
        let append = PartitionAppend {
            topic: Ok(topic.clone()),
            partition: 0,
            records: batch(&["a"]),
            verification_guard: VerificationGuard::NotRequired,
        };
        let params = ProduceParams {
            internal_topics_allowed: internal_allowed,
            partitions: vec![append],
            ..node.produce_params(1, vec![])
        };
        let ProduceResult::Complete(results) = node.replicas.writer.produce(params).await else {
            panic!("done")
        };
        assert_eq!(summarize(&results[0]).0, label);
    }
}

#[tokio::test(start_paused = true)]
async fn a_heavy_batch_is_validated_on_another_thread_and_stored_as_sent() {
    let node = TestNode::with_topic(&[]);
    let mut builder =
        batch::BatchBuilder::new(0).codec(Codec::with_default_level(Compression::Zstd));
    builder.push(NOW_MS, None, Some(&vec![0; CheckBudget::PER_REQUEST.work_bytes]), &[]);
    let sent = builder.build();
    let semaphore = &node.replicas.writer.heavy_check_permits;
    let permits = semaphore.try_acquire_many(semaphore.available_permits() as u32).unwrap();
    let mut append = std::pin::pin!(node.append(sent.clone()));
    let clock = &node.env.clock;
    assert_eq!(
        clock.timeout_at(clock.deadline_in(Duration::from_secs(1)), &mut append).await,
        None
    );
    drop(permits);
    assert_eq!(append.await, 0);
    let fetched = node.replicas.reader.fetch(node.fetch_params(&[(0, 0, 1)])).await;
    let read =
        fetched.partitions[0].result.as_ref().unwrap().slices.as_ref().unwrap().read().unwrap();
    assert_eq!(read[batch::HEADER_BYTES..], sent[batch::HEADER_BYTES..]);
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::with_cases(64)
    })]

    /// Offsets are assigned once, in order and without gaps, even when batches are rejected.
    #[test]
    fn offsets_are_dense(steps in proptest::collection::vec((0_i32..2, 1_usize..4, any::<bool>()), 1..30)) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        runtime.block_on(async {
            let node = TestNode::with_topic(&[]);
            let mut ends = [0, 0];
            for (partition, count, is_valid) in steps {
                let mut records = batch(&vec!["v"; count]).to_vec();
                if !is_valid {
                    records[65] ^= 0xff;
                }
                let appended = node.produce(vec![(partition, records.into())]).await.remove(0);
                let end = &mut ends[partition as usize];
                match appended.result {
                    Ok(()) => {
                        assert_eq!(appended.base_offset, *end);
                        *end += count as i64;
                    }
                    Err(_) => assert!(!is_valid),
                }
                let offsets = node.partition(partition).offsets().unwrap();
                assert_eq!((offsets.log_end, offsets.high_watermark), (*end, *end));
            }
        });
    }
}
