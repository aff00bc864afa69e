//! Tests of log selection, checkpoints and error handling in the cleaner.

use super::*;
use crate::testing::*;
use crate::{FollowerStep, PendingTruncation, Truncation};
use ottla_base::common::Offset;
use ottla_base::env::{FileOp, Files, SimFiles};
use ottla_config::BrokerConfig;
use ottla_protocol::batch::{BatchBuilder, records};

fn default_settings() -> CleanerKeys {
    BrokerConfig::default().cleaner
}

const SMALL_SEGMENTS: (&str, &str) = ("internal.segment.bytes", "1200");

fn keyed_batch(key: &str, value: &str) -> bytes::Bytes {
    let mut builder = BatchBuilder::new(0);
    builder.push(NOW_MS, Some(key.as_bytes()), Some(value.as_bytes()), &[]);
    builder.build()
}

async fn node_with_dirty_logs(configs: &[(&str, &str)]) -> TestNode {
    with_dirty_logs(TestNode::with_topic(configs)).await
}

/// Fills both partitions with flushed, superseded records. Partition 1 gets more of them.
async fn with_dirty_logs(node: TestNode) -> TestNode {
    node.use_manual_flusher();
    for (partition, count) in [(0, 6), (1, 12)] {
        for index in 0..count {
            let value = format!("{index} {}", "v".repeat(500));
            let appended =
                node.produce(vec![(partition, keyed_batch("k", &value))]).await.remove(0);
            appended.result.expect("produced");
        }
    }
    flush(&node);
    node
}

fn flush(node: &TestNode) {
    for partition in node.replicas.topics.local_partitions() {
        partition.with_log_mut(|log| log.flush().unwrap());
        // Its write would take the fault that a test has meant for a checkpoint.
        partition.with_log_mut(ottla_storage::Log::store_recovery_mark);
    }
}

/// The offsets of all records in a partition.
fn offsets(node: &TestNode, partition: i32) -> Vec<Offset> {
    let collect_offsets = |log: &ottla_storage::Log| {
        let mut offsets = Vec::new();
        let mut next = log.start_offset();
        while next < log.end_offset() {
            let bytes = log.read(next, log.end_offset(), 1 << 20, true).unwrap().read().unwrap();
            for batch in ottla_protocol::batch::batches(&bytes) {
                let (header, batch) = batch.unwrap();
                next = header.next_offset();
                offsets.extend(records(&batch).map(|record| record.unwrap().offset));
            }
        }
        offsets
    };
    node.partition(partition).with_log(collect_offsets).unwrap()
}

#[tokio::test(start_paused = true)]
async fn dirty_logs_are_cleaned_and_progress_is_checkpointed() {
    let node = node_with_dirty_logs(&[SMALL_SEGMENTS, ("cleanup.policy", "compact")]).await;
    let cleaner = node.manual_cleaner();
    // Both logs are entirely dirty, so both have a ratio of 1.
    assert!(cleaner.clean_filthiest(0) && cleaner.clean_filthiest(0));
    assert!(!cleaner.clean_filthiest(0), "nothing is left to do");
    assert_eq!((offsets(&node, 0), offsets(&node, 1)), (vec![3, 4, 5], vec![9, 10, 11]));
    let path = std::path::Path::new("/data/cleaner-offset-checkpoint");
    let text = node.env.files.read(path).unwrap();
    assert_eq!(String::from_utf8(text).unwrap(), "0\n2\nt 0 4\nt 1 10\n");
    // A restarted cleaner resumes from the checkpoint.
    let restarted = node.manual_cleaner();
    assert!(!restarted.clean_filthiest(0));
    drop(restarted);
    let text = node.metrics.render();
    for line in [
        "kafka_log_logcleaner_cleaner_recopy_percent 10\n",
        "kafka_log_logcleanermanager_max_dirty_percent 0\n",
        "kafka_log_logcleanermanager_uncleanable_partitions_count{logDirectory=\"/data\"} 0\n",
    ] {
        assert!(text.contains(line), "{line} in {text}");
    }
}

/// The case's name, the topic's configs, and whether the log is cleaned.
type CleaningCase = (&'static str, &'static [(&'static str, &'static str)], bool);

#[tokio::test(start_paused = true)]
async fn dirty_ratio_lag_and_policy_decide_whether_a_log_is_cleaned() {
    #[rustfmt::skip]
    let table: [CleaningCase; 7] = [
        ("compact",             &[("cleanup.policy", "compact")],                                            true),
        ("both",                &[("cleanup.policy", "compact,delete")],                                     true),
        ("delete",              &[("cleanup.policy", "delete")],                                             false),
        ("neither",             &[("cleanup.policy", "")],                                                   false),
        ("never dirty enough",  &[("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "1")],       false),
        ("but overdue",         &[("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "1"), ("max.compaction.lag.ms", "1000")], true),
        ("too young",           &[("cleanup.policy", "compact"), ("min.compaction.lag.ms", "60000")],       false),
    ];
    for (name, configs, cleaned) in table {
        let configs: Vec<_> = std::iter::once(&SMALL_SEGMENTS).chain(configs).copied().collect();
        let node = node_with_dirty_logs(&configs).await;
        tokio::time::advance(Duration::from_secs(30)).await;
        let cleaner = node.manual_cleaner();
        assert_eq!(cleaner.clean_filthiest(0), cleaned, "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_corrupt_log_is_marked_uncleanable_and_others_are_still_cleaned() {
    let mut node = node_with_dirty_logs(&[SMALL_SEGMENTS, ("cleanup.policy", "compact")]).await;
    let path = std::path::Path::new("/data/t-1/00000000000000000000.log");
    let mut bytes = node.env.files.read(path).unwrap();
    bytes[700] ^= 1;
    node.env.files.write(path, &bytes).unwrap();
    let cleaner = node.manual_cleaner();
    let cleaned = (0..4).filter(|_| cleaner.clean_filthiest(0)).count();
    assert_eq!(cleaned, 1, "partition 0");
    assert_eq!(offsets(&node, 0), [3, 4, 5]);
    let count = "uncleanable_partitions_count{logDirectory=\"/data\"} 1\n";
    let text = node.metrics.render();
    assert!(text.contains(count), "{text}");
    assert!(!text.contains("uncleanable_bytes{logDirectory=\"/data\"} 0\n"));
    assert!(node.failed_dirs.lock().unwrap().is_empty(), "the directory stays online");
    node.delete_topic(1);
    cleaner.clean_filthiest(0);
    let none = "uncleanable_partitions_count{logDirectory=\"/data\"} 0\n";
    assert!(node.metrics.render().contains(none));
}

#[tokio::test(start_paused = true)]
async fn a_log_whose_gap_awaits_its_repair_keeps_no_other_from_being_cleaned() {
    let configs = [SMALL_SEGMENTS, ("cleanup.policy", "compact")];
    let node = node_with_dirty_logs(&configs).await;
    node.replicas.lifecycle.close(7).unwrap();
    node.env.files.remove_file("/data/t-0/00000000000000000002.log".as_ref()).unwrap();
    let mut node = TestNode::with_files(node.stop().await);
    node.create_topic("t", 1, 2, &configs);
    assert_eq!(node.partition(0).corrupt_segments(), [0]);
    let cleaner = node.manual_cleaner();
    assert!(cleaner.clean_filthiest(0));
    assert_eq!(offsets(&node, 1), [9, 10, 11]);
    let count = "uncleanable_partitions_count{logDirectory=\"/data\"} 1\n";
    assert!(node.metrics.render().contains(count));
}

#[tokio::test(start_paused = true)]
async fn a_corrupt_log_is_cleaned_again_once_it_has_been_cut() {
    let mut node = node_with_dirty_logs(&[SMALL_SEGMENTS, ("cleanup.policy", "compact")]).await;
    let path = std::path::Path::new("/data/t-1/00000000000000000008.log");
    let mut bytes = node.env.files.read(path).unwrap();
    bytes[700] ^= 1;
    node.env.files.write(path, &bytes).unwrap();
    let cleaner = node.manual_cleaner();
    assert_eq!((0..4).filter(|_| cleaner.clean_filthiest(0)).count(), 1);

    node.apply([partition_record(1, 1, 2, &[1, 2])]);
    let (partition, follower) = (node.partition(1), &node.replicas.follower);
    let FollowerStep::Fetch { position, .. } = follower.next_step(&partition) else { panic!() };
    let cut = PendingTruncation { partition, position, truncation: Truncation::Refetch(8) };
    assert!(follower.truncate(vec![cut]).await);
    flush(&node);
    assert!(cleaner.clean_filthiest(0));
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_defers_cleaning_and_a_failed_disk_goes_offline() {
    let node = node_with_dirty_logs(&[SMALL_SEGMENTS, ("cleanup.policy", "compact")]).await;
    let Files::Sim(sim) = node.env.files.clone() else { panic!("simulated") };
    let cleaner = node.manual_cleaner();
    let before = offsets(&node, 1);
    sim.inject_fault(FileOp::Write, 0, 28);
    assert!(!cleaner.clean_filthiest(0), "the recovery points are not stored");
    node.replicas.log_dirs.write_checkpoints();
    sim.inject_fault(FileOp::Write, 0, 28);
    assert!(!cleaner.clean_filthiest(0));
    assert!(node.failed_dirs.lock().unwrap().is_empty());
    assert_eq!(offsets(&node, 1), before);
    assert!(cleaner.clean_filthiest(0) && cleaner.clean_filthiest(0));
    assert_eq!(offsets(&node, 1), [9, 10, 11]);
    let node = node_with_dirty_logs(&[SMALL_SEGMENTS, ("cleanup.policy", "compact")]).await;
    let Files::Sim(sim) = node.env.files.clone() else { panic!("simulated") };
    let cleaner = node.manual_cleaner();
    node.replicas.log_dirs.write_checkpoints();
    sim.inject_fault(FileOp::Sync, 0, 5);
    assert!(!cleaner.clean_filthiest(0));
    assert_eq!(*node.failed_dirs.lock().unwrap(), [true]);
}

#[tokio::test(start_paused = true)]
async fn a_full_directory_does_not_keep_the_logs_of_another_from_being_cleaned() {
    let disk = SimFiles::default();
    let mut node = TestNode::with_dirs(Files::Sim(disk.clone()), &["/a", "/b"]);
    node.create_topic("t", 1, 2, &[SMALL_SEGMENTS, ("cleanup.policy", "compact")]);
    let node = with_dirty_logs(node).await;
    node.wait_until_idle().await;
    let cleaner = node.manual_cleaner();
    disk.inject_fault(FileOp::Write, 0, 28);
    assert!(!cleaner.clean_filthiest(0));
    assert!(cleaner.clean_filthiest(0));
    assert_eq!((offsets(&node, 0).len(), offsets(&node, 1).len()), (6, 3));
    assert!(cleaner.clean_filthiest(0), "the failed log is tried when no other is due");
    assert_eq!(offsets(&node, 0).len(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_recreated_topic_does_not_inherit_the_cleaner_checkpoint() {
    let configs = [SMALL_SEGMENTS, ("cleanup.policy", "compact")];
    let mut node = node_with_dirty_logs(&configs).await;
    let cleaner = node.manual_cleaner();
    while cleaner.clean_filthiest(0) {}
    node.delete_topic(1);
    node.create_topic("t", 2, 2, &configs);
    for index in 0..12 {
        node.append(keyed_batch("k", &format!("{index} {}", "v".repeat(500)))).await;
    }
    flush(&node);
    assert!(cleaner.clean_filthiest(0));
    assert_eq!(offsets(&node, 0), [9, 10, 11]);
}

#[tokio::test(start_paused = true)]
async fn workers_clean_in_the_background_and_follow_the_configuration() {
    let node = node_with_dirty_logs(&[SMALL_SEGMENTS, ("cleanup.policy", "compact")]).await;
    let cleaner = LogCleaner::start(&node.env, &node.metrics, &node.replicas, default_settings());
    let cleaned = || offsets(&node, 0).len() + offsets(&node, 1).len() == 6;
    node.env.clock.sleep(Duration::from_millis(14_900)).await;
    assert!(!cleaned(), "workers start with a backoff");
    cleaner.configure(CleanerKeys { backoff_ms: 10, threads: 2, ..default_settings() });
    for _ in 0..1_000 {
        node.env.clock.sleep(Duration::from_millis(10)).await;
        if cleaned() {
            break;
        }
    }
    assert!(cleaned());
    assert_eq!(cleaner.state().workers.values().filter(|worker| worker.is_running).count(), 2);
    cleaner.configure(CleanerKeys { backoff_ms: 10, threads: 1, ..default_settings() });
    node.env.clock.sleep(Duration::from_secs(1)).await;
    assert_eq!(cleaner.state().workers.values().filter(|worker| worker.is_running).count(), 1);
    assert!(node.metrics.render().contains("kafka_log_logcleaner_deadthreadcount 0\n"));
    let disabled = LogCleaner::start(
        &node.env,
        &node.metrics,
        &node.replicas,
        CleanerKeys { enable: false, ..default_settings() },
    );
    node.env.clock.sleep(Duration::from_secs(60)).await;
    assert!(disabled.state().workers.is_empty(), "log.cleaner.enable=false");
}

#[tokio::test(start_paused = true)]
async fn old_files_are_removed_after_their_delay() {
    let node = node_with_dirty_logs(&[
        SMALL_SEGMENTS,
        ("cleanup.policy", "compact"),
        ("file.delete.delay.ms", "5000"),
    ])
    .await;
    let cleaner = node.manual_cleaner();
    assert!(cleaner.clean_filthiest(0) && cleaner.clean_filthiest(0));
    let deleted_files = || {
        let list = node.env.files.list(std::path::Path::new("/data/t-1")).unwrap();
        list.iter().filter(|entry| entry.name.ends_with(".deleted")).count()
    };
    assert!(deleted_files() > 0);
    tokio::time::advance(Duration::from_millis(4_999)).await;
    node.replicas.log_dirs.remove_due_files(0);
    assert!(deleted_files() > 0);
    tokio::time::advance(Duration::from_millis(1)).await;
    node.replicas.log_dirs.remove_due_files(0);
    assert_eq!(deleted_files(), 0);
}

#[tokio::test(start_paused = true)]
async fn an_invalid_compaction_setting_suspends_compaction() {
    let configs = [SMALL_SEGMENTS, ("cleanup.policy", "compact"), ("delete.retention.ms", "a day")];
    let mut node = node_with_dirty_logs(&configs).await;
    let cleaner = node.manual_cleaner();
    assert!(!cleaner.clean_filthiest(0));
    node.apply([config_record("t", "delete.retention.ms", Some("1"))]);
    assert!(cleaner.clean_filthiest(0), "the setting is valid now");
}

#[tokio::test(start_paused = true)]
async fn records_that_replace_those_of_a_truncation_are_cleaned() {
    let mut node = node_with_dirty_logs(&[SMALL_SEGMENTS, ("cleanup.policy", "compact")]).await;
    let cleaner = node.manual_cleaner();
    assert!(cleaner.clean_filthiest(0) && cleaner.clean_filthiest(0));
    node.apply([partition_change(1, 0, 2, None)]);
    let partition = node.partition(0);
    let FollowerStep::Fetch { position, .. } = node.replicas.follower.next_step(&partition) else {
        panic!("the replica does not follow")
    };
    let cut = PendingTruncation { partition, position, truncation: Truncation::DivergedAt(0) };
    assert!(node.replicas.follower.truncate(vec![cut]).await);
    node.apply([partition_change(1, 0, 1, None)]);
    for index in 0..6 {
        node.append(keyed_batch("k", &format!("{index} {}", "v".repeat(500)))).await;
    }
    flush(&node);
    assert!(cleaner.clean_filthiest(0));
    assert_eq!(offsets(&node, 0), [3, 4, 5]);
}
