//! Tests of a temporary shortage of descriptors or memory: clients get retriable errors, deferred
//! work is retried, and no directory goes offline.

use std::time::Duration;

use super::partition::FlushScope;
use super::produce::{PartitionJournal, ProduceResult};
use crate::testing::*;
use ottla_base::env::fault_sweep::{FaultCase, sweep_shortage};
use ottla_base::env::{FileOp, Files, SimFiles};
use ottla_base::machine::testing::on_virtual_time;
use ottla_base::machine::{AppendMode, Journal, JournalBatch, JournalRecord};

const EMFILE: i32 = 24;
const ENOMEM: i32 = 12;
const ENOSPC: i32 = 28;
/// More consecutive faults than any internal retry loop absorbs.
const CONSECUTIVE_FAULTS: u64 = 4;

/// A node with topic `t` whose background work has finished, so that it cannot consume a fault.
async fn idle_node(configs: &[(&str, &str)]) -> TestNode {
    let node = TestNode::with_topic(configs);
    node.wait_until_idle().await;
    node
}

fn sim_disk(node: &TestNode) -> SimFiles {
    let Files::Sim(disk) = &node.env.files else { panic!("simulated") };
    disk.clone()
}

fn sweep(op: FileOp, errno: i32, test: impl AsyncFn(&FaultCase)) {
    sweep_shortage(op, errno, |case| on_virtual_time(test(case)));
}

fn inject_consecutive_faults(disk: &SimFiles, on: FileOp, skipped_calls: u64, errno: i32) {
    (0..CONSECUTIVE_FAULTS).for_each(|_| disk.inject_fault(on, skipped_calls, errno));
}

#[tokio::test(start_paused = true)]
async fn clients_get_a_retriable_error_and_nothing_goes_offline() {
    for (on, errno) in [(FileOp::Open, EMFILE), (FileOp::Write, ENOMEM)] {
        let node = idle_node(&[]).await;
        inject_consecutive_faults(&sim_disk(&node), on, 0, errno);
        let mut tries = 0;
        while summarize(&node.produce(vec![(0, batch(&["a"]))]).await[0]) != ("ok", 0) {
            tries += 1;
            assert!(tries <= CONSECUTIVE_FAULTS, "{on:?}: the batch was never accepted");
        }
        assert!(tries > 0, "{on:?}: no append hit the fault");
        assert!(node.failed_dirs.lock().unwrap().is_empty(), "{on:?}");
    }
    let node = TestNode::with_topic(&[]);
    node.append(batch(&["a"])).await;
    let mut node = TestNode::with_files(node.stop().await);
    node.create_topic("t", 1, 2, &[]);
    node.wait_until_idle().await;
    inject_consecutive_faults(&sim_disk(&node), FileOp::Open, 0, EMFILE);
    let mut labels = Vec::new();
    for _ in 0..CONSECUTIVE_FAULTS {
        let mut fetched = node.replicas.reader.fetch(node.fetch_params(&[(0, 0, 1_000)])).await;
        node.replicas.reader.prepare_records(&mut fetched).await;
        labels.push(match &fetched.partitions[0].result {
            Ok(read) if read.size_bytes() > 0 => "read",
            Ok(_) => "nothing",
            Err(error) => error_label(error),
        });
    }
    assert_eq!((labels[0], *labels.last().unwrap()), ("full", "read"), "{labels:?}");
    assert!(node.failed_dirs.lock().unwrap().is_empty());
}

#[test]
fn a_flush_that_fails_at_any_call_is_retried_and_acknowledged_later() {
    sweep(FileOp::Open, EMFILE, async |case| {
        let node = idle_node(&[("flush.messages", "1"), ("internal.segment.bytes", "1200")]).await;
        node.use_manual_flusher();
        let mut pending = Vec::new();
        for _ in 0..5 {
            let params = node.produce_params(-1, vec![(0, batch(&[&"v".repeat(500)]))]);
            let ProduceResult::Delayed(delayed) = node.replicas.writer.produce(params).await else {
                panic!("waits")
            };
            pending.push(delayed);
        }
        case.begin(&sim_disk(&node));
        node.run_flusher();
        case.end(&sim_disk(&node));
        let is_flushed = node.partition(0).offsets().unwrap().high_watermark == 5;
        assert_ne!(is_flushed, case.was_hit(), "a flush that has failed commits nothing");
        node.run_flusher();
        for (index, delayed) in pending.into_iter().enumerate() {
            assert_eq!(summarize(&delayed.wait().await[0]), ("ok", index as i64));
        }
        assert!(node.failed_dirs.lock().unwrap().is_empty());
        node.env.files.sync_dir("/".as_ref()).unwrap();
        case.restart(&sim_disk(&node));
        let mut node = TestNode::with_files(node.stop().await);
        node.create_topic("t", 1, 2, &[]);
        assert_eq!(node.partition(0).offsets().unwrap().log_end, 5);
    });
}

#[tokio::test(start_paused = true)]
async fn records_dropped_by_a_failed_fsync_are_never_acknowledged() {
    // EIO, ENOSPC (thin volume), EDQUOT (file server), ENOMEM and EINTR.
    for errno in [5, 28, 122, ENOMEM, 4] {
        let node = idle_node(&[("flush.messages", "1")]).await;
        node.use_manual_flusher();
        let params = node.produce_params(-1, vec![(0, batch(&["a"]))]);
        let ProduceResult::Delayed(delayed) = node.replicas.writer.produce(params).await else {
            panic!("waits")
        };
        sim_disk(&node).inject_fault(FileOp::SyncData, 0, errno);
        // The second fsync would succeed, although the first one dropped the dirty pages.
        for _ in 0..2 {
            node.replicas.log_dirs.schedule_flush(&node.partition(0), FlushScope::WholeLog);
            node.run_flusher();
        }
        assert_eq!(summarize(&delayed.wait().await[0]).0, "offline", "{errno}");
        assert_eq!(*node.failed_dirs.lock().unwrap(), [true], "{errno}");
    }
}

#[test]
fn housekeeping_recovers_from_a_shortage_at_any_call() {
    for (op, errno) in
        [(FileOp::Open, EMFILE), (FileOp::Write, ENOMEM), (FileOp::DirChange, ENOMEM)]
    {
        sweep(op, errno, async |case| {
            let node =
                idle_node(&[("internal.segment.bytes", "1200"), ("retention.bytes", "1500")]).await;
            node.use_manual_flusher();
            for _ in 0..8 {
                node.append(batch(&[&"v".repeat(500)])).await;
            }
            let keep_house = async || {
                node.replicas.log_dirs.write_checkpoints();
                node.replicas.housekeeper.delete_old_segments(0, NOW_MS, Duration::MAX);
                node.env.clock.sleep(Duration::from_secs(61)).await;
                node.replicas.log_dirs.remove_due_files(0);
            };
            case.begin(&sim_disk(&node));
            keep_house().await;
            case.end(&sim_disk(&node));
            keep_house().await;
            assert!(node.failed_dirs.lock().unwrap().is_empty());
            assert!(node.partition(0).offsets().unwrap().log_start > 0, "retention never ran");
            let entries = node.env.files.list("/data/t-0".as_ref()).unwrap();
            let deleted: Vec<_> = entries.iter().filter(|e| e.name.ends_with(".deleted")).collect();
            assert!(op == FileOp::DirChange || deleted.is_empty(), "{deleted:?}");
        });
    }
}

#[tokio::test(start_paused = true)]
async fn a_journal_append_succeeds_after_a_shortage() {
    let node = idle_node(&[]).await;
    let journal = PartitionJournal::new(node.replicas.writer.clone(), node.partition(0));
    inject_consecutive_faults(&sim_disk(&node), FileOp::Open, 0, EMFILE);
    let batch = || JournalBatch {
        mode: AppendMode::Plain,
        records: vec![JournalRecord { key: Some("k".into()), value: Some("v".into()) }],
        timestamp_ms: NOW_MS,
    };
    let rejected =
        (0..CONSECUTIVE_FAULTS).take_while(|_| journal.append(0, 0, batch()).is_err()).count();
    assert!(rejected > 0, "no append hit the fault");
    assert_eq!(journal.check_ready(), Ok(()));
    assert_eq!(journal.end_offset(), 1);
}

#[test]
fn a_long_shortage_during_topic_creation_takes_nothing_offline() {
    sweep(FileOp::Open, EMFILE, async |case| {
        let mut node = TestNode::new();
        case.begin(&sim_disk(&node));
        node.create_topic("t", 1, 1, &[]);
        node.wait_until_idle().await;
        node.replicas.lifecycle.create_missing_logs(0);
        case.end(&sim_disk(&node));
        node.replicas.lifecycle.create_missing_logs(0);
        assert!(node.failed_dirs.lock().unwrap().is_empty());
        assert!(node.partition(0).offsets().is_ok());
    });
}

#[tokio::test(start_paused = true)]
async fn a_recreated_topic_is_empty_even_if_deleting_the_old_log_failed() {
    for errno in [28, ENOMEM] {
        let mut node = idle_node(&[]).await;
        node.append(batch(&["deleted"])).await;
        sim_disk(&node).inject_fault(FileOp::DirChange, 0, errno);
        node.delete_topic(1);
        node.create_topic("t", 2, 1, &[]);
        assert_eq!(node.append(batch(&["new"])).await, 0, "{errno}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_deleted_log_is_removed_if_the_disk_is_too_full_to_rename_it() {
    let mut node = idle_node(&[]).await;
    node.append(batch(&["deleted"])).await;
    sim_disk(&node).inject_fault(FileOp::DirChange, 0, 28);
    node.delete_topic(1);
    let entries = node.env.files.list("/data".as_ref()).unwrap();
    assert!(!entries.iter().any(|entry| entry.name.starts_with("t-0")));
}

#[tokio::test(start_paused = true)]
async fn a_full_directory_does_not_prevent_the_clean_shutdown_of_others() {
    for skipped_calls in 0..10 {
        let mut node = TestNode::with_dirs(Files::Sim(SimFiles::default()), &["/a", "/b"]);
        node.create_topic("t", 1, 2, &[]);
        node.produce(vec![(0, batch(&["a"])), (1, batch(&["b"]))]).await;
        node.wait_until_idle().await;
        sim_disk(&node).inject_fault(FileOp::Write, skipped_calls, 28);
        assert!(node.replicas.lifecycle.close(7).unwrap_err().is_full(), "call {skipped_calls}");
        let marks = ["/a/.kafka_cleanshutdown", "/b/.kafka_cleanshutdown"];
        let [a, b] = marks.map(|mark| node.env.files.try_exists(mark.as_ref()).unwrap());
        assert_ne!(a, b, "call {skipped_calls}");
    }
}

#[tokio::test(start_paused = true)]
async fn retention_deletes_although_a_roll_finds_no_space() {
    for (record_count, log_start) in [(6, 4), (2, 2)] {
        let node =
            TestNode::with_topic(&[("internal.segment.bytes", "1200"), ("retention.ms", "1")]);
        for _ in 0..record_count {
            node.append(batch(&[&"v".repeat(500)])).await;
        }
        sim_disk(&node).inject_fault(FileOp::Write, 0, ENOSPC);
        node.replicas.housekeeper.delete_old_segments(0, NOW_MS + 2, Duration::MAX);
        assert_eq!(node.partition(0).offsets().unwrap().log_start, log_start);
    }
}
