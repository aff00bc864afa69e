//! A node that runs out of descriptors or memory for a moment: clients are told to come back, what
//! was put off is done later, and no directory goes offline.

use std::sync::Arc;
use std::time::Duration;

use super::flusher::{Flusher, Until};
use super::produce::ProduceResult;
use super::testing::*;
use crate::env::{FileOp, Files, SimFiles};
use crate::machine::{JournalBatch, Journal, JournalRecord, AppendMode};

const EMFILE: i32 = 24;
const ENOMEM: i32 = 12;
/// More in a row than anybody tries again by himself.
const IN_A_ROW: u64 = 4;

/// With one topic `t`.
async fn settled(configs: &[(&str, &str)]) -> Node {
    let node = Node::with_topic(configs);
    settle(&node).await;
    node
}

/// Waits for what the node does in the background, or that would meet the faults.
async fn settle(node: &Node) {
    while Arc::strong_count(&node.replicas) > 1 {
        tokio::task::yield_now().await;
    }
}

fn disk_of(node: &Node) -> SimFiles {
    let Files::Sim(disk) = &node.env.files else { panic!("simulated") };
    disk.clone()
}

fn fail_in_a_row(disk: &SimFiles, on: FileOp, spare: u64, errno: i32) {
    (0..IN_A_ROW).for_each(|_| disk.inject_fault(on, spare, errno));
}

#[tokio::test(start_paused = true)]
async fn producers_and_readers_are_told_to_come_back_and_nothing_goes_offline() {
    for (on, errno) in [(FileOp::Open, EMFILE), (FileOp::Write, ENOMEM)] {
        let node = settled(&[]).await;
        fail_in_a_row(&disk_of(&node), on, 0, errno);
        let mut tries = 0;
        while short(&node.produce(vec![(0, batch(&["a"]))]).await[0]) != ("ok", 0) {
            tries += 1;
            assert!(tries <= IN_A_ROW, "{on:?}: never taken");
        }
        assert!(tries > 0, "{on:?}: nobody was told");
        assert!(node.failed_dirs.lock().unwrap().is_empty(), "{on:?}");
    }
    let node = Node::with_topic(&[]);
    node.put(batch(&["a"])).await;
    let mut node = Node::on(node.stop().await);
    node.create("t", 1, 2, &[]);
    settle(&node).await;
    fail_in_a_row(&disk_of(&node), FileOp::Open, 0, EMFILE);
    let mut told = Vec::new();
    for _ in 0..IN_A_ROW {
        let mut answer = node.replicas.fetch(node.fetch_ask(&[(0, 0, 1_000)])).await;
        node.replicas.prepare_records(&mut answer).await;
        told.push(match &answer.partitions[0].result {
            Ok(read) if read.size_bytes() > 0 => "read",
            Ok(_) => "nothing",
            Err(error) => word(error),
        });
    }
    assert_eq!((told[0], *told.last().unwrap()), ("full", "read"), "{told:?}");
    assert!(node.failed_dirs.lock().unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_flush_is_put_off_at_any_call_and_acknowledged_later() {
    let mut put_off = 0;
    for spare in 0..12 {
        let node = settled(&[("flush.messages", "1"), ("internal.segment.bytes", "1200")]).await;
        let flusher = node.replicas.dirs[0].flusher.get_or_init(Flusher::by_hand);
        let value = "v".repeat(500);
        let mut waits = Vec::new();
        for _ in 0..5 {
            let ask = node.produce_ask(-1, vec![(0, batch(&[&value]))]);
            let ProduceResult::Delayed(wait) = node.replicas.produce(ask).await else { panic!("waits") };
            waits.push(wait);
        }
        fail_in_a_row(&disk_of(&node), FileOp::Open, spare, EMFILE);
        while node.partition(0).offsets().unwrap().high_watermark < 5 {
            flusher.run_once(&node.env.files, &node.replicas.on_failure());
            put_off += 1;
            assert!(put_off < 100, "never flushed");
        }
        for (at, wait) in waits.into_iter().enumerate() {
            assert_eq!(short(&wait.wait().await[0]), ("ok", at as i64));
        }
        assert!(node.failed_dirs.lock().unwrap().is_empty(), "call {spare}");
        disk_of(&node).crash(spare);
        drop(node);
    }
    assert!(put_off > 12, "no flush was put off");
}

#[tokio::test(start_paused = true)]
async fn what_a_failed_fsync_dropped_is_never_acknowledged() {
    // EIO, ENOSPC of a thin volume, EDQUOT of a server, ENOMEM, EINTR.
    for errno in [5, 28, 122, ENOMEM, 4] {
        let node = settled(&[("flush.messages", "1")]).await;
        let flusher = node.replicas.dirs[0].flusher.get_or_init(Flusher::by_hand);
        let ask = node.produce_ask(-1, vec![(0, batch(&["a"]))]);
        let ProduceResult::Delayed(wait) = node.replicas.produce(ask).await else { panic!("waits") };
        disk_of(&node).inject_fault(FileOp::SyncData, 0, errno);
        // The second fsync succeeds, and knows nothing of what the first one dropped.
        for _ in 0..2 {
            flusher.flush(&node.partition(0), Until::End);
            flusher.run_once(&node.env.files, &node.replicas.on_failure());
        }
        assert_eq!(short(&wait.wait().await[0]).0, "offline", "{errno}");
        assert_eq!(*node.failed_dirs.lock().unwrap(), [true], "{errno}");
    }
}

#[tokio::test(start_paused = true)]
async fn housekeeping_goes_on_after_a_shortage_at_any_call() {
    for (on, errno) in [(FileOp::Open, EMFILE), (FileOp::Write, ENOMEM), (FileOp::DirChange, ENOMEM)]
    {
        for spare in 0..12 {
            let configs = [("internal.segment.bytes", "1200"), ("retention.bytes", "1500")];
            let node = settled(&configs).await;
            for _ in 0..8 {
                node.put(batch(&[&"v".repeat(500)])).await;
            }
            fail_in_a_row(&disk_of(&node), on, spare, errno);
            for _ in 0..6 {
                node.replicas.write_checkpoints();
                node.replicas.delete_old_segments(NOW_MS);
                node.env.clock.sleep(Duration::from_secs(61)).await;
                node.replicas.remove_deleted();
            }
            let what = format!("{on:?}, call {spare}");
            assert!(node.failed_dirs.lock().unwrap().is_empty(), "{what}");
            assert!(node.partition(0).offsets().unwrap().log_start > 0, "{what}: all is kept");
            // No fault that is still to come meets the look.
            disk_of(&node).kill();
            let left = node.env.files.list("/data/t-0".as_ref()).unwrap();
            let deleted: Vec<_> = left.iter().filter(|e| e.name.ends_with(".deleted")).collect();
            assert!(on == FileOp::DirChange || deleted.is_empty(), "{what}: {deleted:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_coordinators_journal_takes_its_batch_after_a_shortage() {
    let node = settled(&[]).await;
    let journal = super::PartitionJournal::new(node.replicas.clone(), node.partition(0));
    fail_in_a_row(&disk_of(&node), FileOp::Open, 0, EMFILE);
    let batch = || JournalBatch {
        mode: AppendMode::Plain,
        records: vec![JournalRecord { key: Some("k".into()), value: Some("v".into()) }],
        timestamp_ms: NOW_MS,
    };
    let refused = (0..IN_A_ROW).take_while(|_| journal.append(0, 0, batch()).is_err()).count();
    assert!(refused > 0, "no append met it");
    assert_eq!(journal.check_ready(), Ok(()));
    assert_eq!(journal.end_offset(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_long_shortage_at_any_call_of_making_a_topic_takes_nothing_offline() {
    for spare in 0..12 {
        let mut node = Node::new();
        (0..20).for_each(|_| disk_of(&node).inject_fault(FileOp::Open, spare, EMFILE));
        node.create("t", 1, 1, &[]);
        settle(&node).await;
        (0..20).for_each(|_| node.replicas.make_missing_logs());
        assert!(node.failed_dirs.lock().unwrap().is_empty(), "call {spare}");
        assert!(node.partition(0).offsets().is_ok(), "call {spare}");
    }
}

#[tokio::test(start_paused = true)]
async fn records_of_a_topic_whose_deletion_was_put_off_are_not_in_the_next_of_its_name() {
    for errno in [28, ENOMEM] {
        let mut node = settled(&[]).await;
        node.put(batch(&["deleted"])).await;
        disk_of(&node).inject_fault(FileOp::DirChange, 0, errno);
        node.delete(1);
        node.create("t", 2, 1, &[]);
        assert_eq!(node.put(batch(&["new"])).await, 0, "{errno}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_directory_that_is_full_at_a_stop_keeps_no_other_from_being_closed() {
    for spare in 0..10 {
        let mut node = Node::on_dirs(Files::Sim(SimFiles::default()), &["/a", "/b"]);
        node.create("t", 1, 2, &[]);
        node.produce(vec![(0, batch(&["a"])), (1, batch(&["b"]))]).await;
        settle(&node).await;
        disk_of(&node).inject_fault(FileOp::Write, spare, 28);
        assert!(node.replicas.close(7).unwrap_err().is_full(), "call {spare}");
        let marks = ["/a/.kafka_cleanshutdown", "/b/.kafka_cleanshutdown"];
        let [a, b] = marks.map(|mark| node.env.files.exists(mark.as_ref()));
        assert_ne!(a, b, "call {spare}");
    }
}
