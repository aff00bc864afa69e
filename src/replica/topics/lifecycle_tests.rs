//! Tests of the replica lifecycle: topic creation and deletion, restarts and directory failures.

use std::time::Duration;

use uuid::Uuid;

use super::*;
use crate::housekeeping::HousekeepingIntervals;
use crate::produce::ProduceResult;
use crate::testing::*;
use ottla_base::common::NO_TIMESTAMP;
use ottla_protocol::records::metadata::RemoveTopicRecord;

#[tokio::test(start_paused = true)]
async fn a_recreated_topic_starts_empty() {
    let mut node = TestNode::with_topic(&[]);
    node.append(idempotent_batch(9, 5, 0, 3)).await;
    let old = node.replicas.topics.by_name("t").unwrap();
    node.delete_topic(1);
    assert!(old.is_deleted());
    assert_eq!(topic_ids(&node.replicas, &["t"])["t"], None);
    node.create_topic("t", 2, 1, &[]);
    assert_eq!(topic_ids(&node.replicas, &["t"])["t"], Some(TopicId(Uuid::from_u128(2))));
    assert_eq!(node.partition(0).offsets().unwrap().log_end, 0);
    assert_eq!(
        node.append(idempotent_batch(9, 1, 42, 1)).await,
        0,
        "the producer state is reset too (C003)"
    );
    assert!(node.replicas.topics.partition("t", 1).is_none());
}

#[tokio::test(start_paused = true)]
async fn a_remote_partition_is_rejected_with_not_leader() {
    let mut node = TestNode::with_topic(&[]);
    node.apply([partition_record(1, 2, 9, &[9])]);
    let lookup_error = |index| {
        let topic = node.replicas.topics.by_name("t").unwrap();
        topic.partition(index).err().map(|error| error_label(&error))
    };
    assert_eq!(
        [lookup_error(0), lookup_error(2), lookup_error(3), lookup_error(-1)],
        [None, Some("not leader"), Some("unknown"), Some("unknown")]
    );
}

#[tokio::test(start_paused = true)]
async fn logs_survive_a_clean_shutdown_and_a_crash() {
    for clean in [true, false] {
        let node = TestNode::with_topic(&[]);
        node.append(batch(&["a"; 4])).await;
        node.partition(0).delete_records(2).unwrap();
        match clean {
            true => node.replicas.lifecycle.close(7).unwrap(),
            false => assert!(node.replicas.log_dirs.write_checkpoints()),
        }
        if clean {
            assert_eq!(summarize(&node.produce(vec![(0, batch(&["b"]))]).await[0]).0, "not leader");
        }
        let mut node = TestNode::with_files(node.stop().await);
        node.create_topic("t", 1, 2, &[]);
        let offsets = node.partition(0).offsets().unwrap();
        assert_eq!((offsets.log_start, offsets.high_watermark), (2, 4), "clean: {clean}");
        assert_eq!(node.append(batch(&["b"])).await, 4);
        node.apply([partition_change(1, 0, 1, None)]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_log_with_another_topic_id_is_replaced() {
    let node = TestNode::with_topic(&[]);
    node.append(batch(&["a"; 4])).await;
    node.replicas.lifecycle.close(7).unwrap();
    let mut node = TestNode::with_files(node.stop().await);
    node.create_topic("t", 99, 2, &[]);
    assert_eq!(node.partition(0).offsets().unwrap().log_end, 0);
}

#[tokio::test(start_paused = true)]
async fn a_failed_directory_takes_its_partitions_offline_and_is_reported_once() {
    let mut node = TestNode::with_topic(&[]);
    node.append(batch(&["a"])).await;
    node.replicas.log_dirs.take_offline(0, "test");
    node.replicas.log_dirs.take_offline(0, "test");
    assert_eq!(*node.failed_dirs.lock().unwrap(), [true], "reported once, as the last directory");
    let result = node.produce(vec![(0, batch(&["b"]))]).await.remove(0);
    assert_eq!(summarize(&result), ("offline", -1));
    let fetched = node.replicas.reader.fetch(node.fetch_params(&[(0, 0, 100)])).await;
    assert_eq!(error_label(fetched.partitions[0].result.as_ref().unwrap_err()), "offline");
    assert!(node.online_directory_ids().is_empty());
    node.create_topic("later", 5, 1, &[]);
    let later = node.replicas.topics.partition("later", 0).unwrap();
    assert_eq!(error_label(&later.offsets().unwrap_err()), "offline");
}

/// The case's name, the topic's configs, the elapsed milliseconds, and the expected log start.
type RetentionCase = (&'static str, &'static [(&'static str, &'static str)], i64, i64);

#[tokio::test(start_paused = true)]
async fn retention_by_time_and_size_follows_the_config() {
    let day_ms = 24 * 3_600_000;
    #[rustfmt::skip]
    let table: [RetentionCase; 12] = [
        // case             configs                                                       later       log start
        ("young",           &[],                                                          day_ms,     0),
        ("all old",         &[],                                                          8 * day_ms, 6),
        ("unlimited",       &[("retention.ms", "-1")],                                    8 * day_ms, 0),
        ("over the size",   &[("retention.bytes", "1300"), ("retention.ms", "-1")],       day_ms,     2),
        ("down to nothing", &[("retention.bytes", "0"), ("retention.ms", "-1")],          day_ms,     6),
        ("at the size",     &[("retention.bytes", "3500"), ("retention.ms", "-1")],       day_ms,     0),
        ("compacted",       &[("cleanup.policy", "compact")],                             8 * day_ms, 0),
        ("no policy",       &[("cleanup.policy", "")],                                    8 * day_ms, 0),
        // Obsolete Kafka 3 settings do not affect the others. An invalid value stops retention.
        ("obsolete key",    &[("retention.ms", "-1"), ("message.format.version", "3.0")], 8 * day_ms, 0),
        ("obsolete value",  &[("segment.bytes", "14"), ("retention.ms", "-1")],           8 * day_ms, 0),
        ("invalid value",   &[("retention.ms", "a week")],                                8 * day_ms, 0),
        ("invalid policy",  &[("retention.bytes", "0"), ("cleanup.policy", "x")],         8 * day_ms, 0),
    ];
    for (name, configs, later_ms, start) in table {
        let segments = [("internal.segment.bytes", "1200")];
        let configs: Vec<_> = segments.iter().chain(configs).copied().collect();
        let node = TestNode::with_topic(&configs);
        for _ in 0..6 {
            node.append(batch(&[&"v".repeat(500)])).await;
        }
        node.replicas.housekeeper.delete_old_segments(0, NOW_MS + later_ms, Duration::MAX);
        let offsets = node.partition(0).offsets().unwrap();
        assert_eq!((offsets.log_start, offsets.log_end), (start, 6), "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_segment_without_timestamps_is_as_old_as_its_file() {
    let node =
        TestNode::with_topic(&[("internal.segment.bytes", "1200"), ("retention.ms", "1000")]);
    for _ in 0..6 {
        node.append(timestamped_batch(&[(NO_TIMESTAMP, &"v".repeat(500))])).await;
    }
    let ottla_base::env::Files::Sim(sim) = &node.env.files else { panic!("simulated") };
    let start = || node.partition(0).offsets().unwrap().log_start;
    node.replicas.housekeeper.delete_old_segments(0, NOW_MS, Duration::MAX);
    assert_eq!(start(), 0, "the segments' age is unknown");
    for (base, written_ms) in [(0, NOW_MS - 2000), (2, NOW_MS - 500), (4, NOW_MS - 9000)] {
        let path = format!("/data/t-0/{base:020}.log");
        sim.set_modified(std::path::Path::new(&path), written_ms).unwrap();
    }
    node.replicas.housekeeper.delete_old_segments(0, NOW_MS, Duration::MAX);
    assert_eq!(start(), 2, "deletion stops at the first young segment");
}

#[tokio::test(start_paused = true)]
async fn the_default_week_counts_from_the_arrival_of_an_old_record() {
    const WEEK_MS: i64 = 604_800_000;
    for (configs, start) in [(&[][..], 0), (&[("retention.ms", "604800000")], 1)] {
        let node = TestNode::with_topic(configs);
        node.append(timestamped_batch(&[(NOW_MS - 2 * WEEK_MS, "replayed")])).await;
        let path = std::path::Path::new("/data/t-0/00000000000000000000.log");
        node.env.files.set_modified_ms(path, NOW_MS).unwrap();
        let start_at = |now_ms| {
            node.replicas.housekeeper.delete_old_segments(0, now_ms, Duration::MAX);
            node.partition(0).offsets().unwrap().log_start
        };
        assert_eq!([NOW_MS + WEEK_MS, NOW_MS + WEEK_MS + 1].map(start_at), [start, 1]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_restart_deletes_the_logs_of_a_deleted_topic_but_not_those_of_an_unknown_one() {
    for is_deleted in [true, false] {
        let node = TestNode::with_topic(&[]);
        node.append(batch(&["a"])).await;
        node.replicas.lifecycle.close(7).unwrap();
        let mut node = TestNode::with_files(node.stop().await);
        let deletion = RemoveTopicRecord { topic_id: Uuid::from_u128(1) }.into();
        node.apply([topic_record(), deletion].into_iter().filter(|_| is_deleted));
        node.wait_until_idle().await;
        let entries = node.env.files.list(std::path::Path::new("/data")).unwrap();
        let is_kept =
            entries.iter().any(|it| it.name.starts_with("t-0") && !it.name.ends_with("-delete"));
        assert_eq!(is_kept, !is_deleted);
    }
}

#[tokio::test(start_paused = true)]
async fn housekeeping_begins_after_its_delay_and_removes_files_when_they_are_due() {
    let configs = [
        ("internal.segment.bytes", "1200"),
        ("retention.bytes", "1300"),
        ("file.delete.delay.ms", "7000"),
    ];
    let node = TestNode::with_topic(&configs);
    for _ in 0..6 {
        node.append(batch(&[&"v".repeat(500)])).await;
    }
    let intervals = HousekeepingIntervals {
        retains_from_startup: false,
        initial_delay: Duration::from_secs(10),
        retention: Duration::from_secs(300),
        checkpoints: Duration::from_secs(60),
        producer_expiration: Duration::from_secs(600),
        flush: None,
    };
    let files = node.env.files.clone();
    let deleted_files = || {
        let names = files.list(std::path::Path::new("/data/t-0")).unwrap();
        names.iter().filter(|entry| entry.name.ends_with(".log.deleted")).count()
    };
    let housekeeping =
        node.env.tasks.spawn_data(node.replicas.housekeeper.clone().run_housekeeping(intervals));
    #[rustfmt::skip]
    let table = [
        // seconds later  log start  pending removals
        (9,               0,         0),
        (2,               2,         1),
        (5,               2,         1),
        (2,               2,         0),
    ];
    for (seconds, start, deleted) in table {
        node.env.clock.sleep(Duration::from_secs(seconds)).await;
        let offsets = node.partition(0).offsets().unwrap();
        assert_eq!((offsets.log_start, deleted_files()), (start, deleted), "{seconds} s later");
    }
    housekeeping.abort();
}

#[tokio::test(start_paused = true)]
async fn segments_below_the_log_start_are_deleted_under_every_policy() {
    for policy in ["delete", "compact,delete", ""] {
        let configs = [("internal.segment.bytes", "1200"), ("cleanup.policy", policy)];
        let node = TestNode::with_topic(&configs);
        for _ in 0..6 {
            node.append(batch(&[&"v".repeat(500)])).await;
        }
        node.partition(0).delete_records(5).unwrap();
        node.replicas.housekeeper.delete_old_segments(0, NOW_MS, Duration::MAX);
        let segments = node.partition(0).with_log(|log| log.segment_count()).unwrap();
        assert_eq!(segments, 1, "`{policy}`");
        assert_eq!(node.partition(0).offsets().unwrap().log_start, 5);
    }
}

#[tokio::test(start_paused = true)]
async fn housekeeping_writes_checkpoints_and_removes_deleted_logs_in_time() {
    let mut node = TestNode::with_topic(&[("file.delete.delay.ms", "60000")]);
    node.append(batch(&["a"])).await;
    let intervals = HousekeepingIntervals {
        retains_from_startup: false,
        initial_delay: Duration::from_secs(30),
        retention: Duration::from_secs(300),
        checkpoints: Duration::from_secs(5),
        producer_expiration: Duration::from_secs(600),
        flush: None,
    };
    let files = node.env.files.clone();
    let path = |name: &str| std::path::Path::new("/data").join(name);
    let has_deleted = || {
        let names = files.list(std::path::Path::new("/data")).unwrap();
        names.iter().any(|entry| entry.name.ends_with("-delete"))
    };
    let housekeeping =
        node.env.tasks.spawn_data(node.replicas.housekeeper.clone().run_housekeeping(intervals));
    node.env.clock.sleep(Duration::from_secs(6)).await;
    assert!(files.try_exists(&path("replication-offset-checkpoint")).unwrap());
    node.delete_topic(1);
    node.env.clock.sleep(Duration::from_secs(30)).await;
    assert!(has_deleted());
    node.env.clock.sleep(Duration::from_secs(60)).await;
    assert!(!has_deleted());
    housekeeping.abort();
}

#[tokio::test(start_paused = true)]
async fn a_scrape_reports_only_existing_logs() {
    let mut node = TestNode::with_topic(&[]);
    node.append(batch(&["a", "b"])).await;
    let text = node.metrics.render();
    let line = "kafka_log_log_logendoffset{partition=\"0\",topic=\"t\"} 2";
    assert!(text.contains(line), "{text}");
    assert!(text.contains("kafka_server_replicamanager_leadercount 2"), "{text}");
    node.delete_topic(1);
    assert!(!node.metrics.render().contains("topic=\"t\""));
}

#[tokio::test(start_paused = true)]
async fn futures_can_move_between_threads() {
    fn is_send<T: Send>(value: T) -> T {
        value
    }
    let node = TestNode::with_topic(&[]);
    let _ = is_send(node.replicas.reader.fetch(node.fetch_params(&[]))).await;
    let produced = is_send(node.replicas.writer.produce(node.produce_params(-1, vec![]))).await;
    let ProduceResult::Complete(results) = is_send(produced) else { panic!("nothing to wait for") };
    assert!(results.is_empty());
}

#[tokio::test(start_paused = true)]
async fn log_creation_is_retried_after_a_full_disk() {
    let mut node = TestNode::new();
    let ottla_base::env::Files::Sim(disk) = node.env.files.clone() else { panic!("simulated") };
    // The log is tried with its batch, and then alone.
    (0..2).for_each(|_| disk.inject_fault(ottla_base::env::FileOp::DirChange, 0, 28));
    node.create_topic("t", 1, 2, &[]);
    let first = || async { summarize(&node.produce(vec![(0, batch(&["a"]))]).await[0]) };
    assert_eq!(first().await.0, "offline");
    assert!(node.failed_dirs.lock().unwrap().is_empty());
    node.replicas.lifecycle.create_missing_logs(0);
    assert_eq!(first().await, ("ok", 0));
}

#[tokio::test(start_paused = true)]
async fn a_partition_that_comes_during_a_stall_gets_its_log_when_that_ends() {
    const SECOND: Duration = Duration::from_secs(1);
    let mut node = TestNode::new();
    let minute = 60 * SECOND;
    node.run_housekeeping_every(minute);
    for watchdog in node.replicas.log_dirs.watchdogs(SECOND) {
        node.env.tasks.spawn_control(watchdog);
    }
    let disk = node.replicas.log_dirs.opened()[0].storage().disk().clone();
    let hang = disk.begin_call();
    node.env.clock.sleep(3 * SECOND).await;
    node.create_topic("t", 1, 1, &[]);
    assert!(disk.is_stalled());
    drop(hang);
    node.env.clock.sleep(3 * SECOND).await;
    assert_eq!(node.append(batch(&["a"])).await, 0);
}
