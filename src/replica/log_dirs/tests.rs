//! Tests with several log directories: placement, moves, failures, and recovery from crashes.

use std::sync::{Arc, Mutex};

use futures_util::FutureExt;
use uuid::Uuid;

use super::directories::DirectorySettings;
use super::load::initial_log_config;
use super::moves::{AssignDirsCallback, MoveProgress, ReportFailedDirsCallback};
use crate::partition::FutureLogRead;
use crate::partition::{FollowerStep, LogDescription, Partition, Truncation};
use crate::replication::PendingTruncation;
use crate::testing::*;
use ottla_base::common::{Offset, TopicPartition};
use ottla_base::env::{FileOp, Files, SimFiles};
use ottla_config::TopicConfig;
use ottla_metadata::{Image, LOST_DIRECTORY_ID};
use ottla_protocol::records::metadata::{ConfigRecord, MetadataRecord, PartitionChangeRecord};
use ottla_storage::CompactedAgainst;

const DIRS: [&str; 2] = ["/a", "/b"];

fn two_dirs() -> TestNode {
    TestNode::with_dirs(Files::Sim(Default::default()), &DIRS)
}

fn name(index: i32) -> TopicPartition {
    TopicPartition::new("t", index)
}

/// The record that the controller writes for a directory assignment.
fn assignment_record(topic: u128, index: i32, directory: Uuid) -> MetadataRecord {
    MetadataRecord::PartitionChange(PartitionChangeRecord {
        partition_id: index,
        topic_id: Uuid::from_u128(topic),
        directories: Some(vec![directory]),
        ..Default::default()
    })
}

/// Acts as the controller: commits all pending assignments and returns the last one's directory.
pub(super) fn commit_assignments(node: &mut TestNode) -> Option<Uuid> {
    let assignments = node.replicas.mover.pending_assignments();
    node.apply(
        assignments
            .iter()
            .map(|(topic, index, dir)| assignment_record(topic.0.as_u128(), *index, *dir)),
    );
    assignments.last().map(|(_, _, directory)| *directory)
}

/// Every log: (directory, partition, is future, lag).
fn describe_logs(node: &TestNode) -> Vec<(String, i32, bool, Offset)> {
    let row = |path: &str, log: &LogDescription| {
        (path.to_owned(), log.partition.partition, log.is_future, log.offset_lag)
    };
    let dirs = node.replicas.log_dirs.describe(None).into_iter().flat_map(|dir| {
        let logs = dir.online.map(|online| online.logs).unwrap_or_default();
        logs.iter().map(|log| row(&dir.path, log)).collect::<Vec<_>>()
    });
    dirs.collect()
}

fn dir_index(node: &TestNode, index: i32) -> usize {
    node.partition(index).dir_index()
}

pub(super) fn values(partition: &Partition) -> Vec<String> {
    let bytes = partition
        .with_log(|log| log.read(log.start_offset(), log.end_offset(), 1 << 20, true).unwrap())
        .unwrap()
        .read()
        .unwrap();
    let mut rest = bytes;
    let mut values = Vec::new();
    while let Ok(header) = ottla_protocol::batch::BatchHeader::parse(&rest) {
        let batch = rest.split_to(header.size_bytes());
        for record in ottla_protocol::batch::records(&batch) {
            values.push(String::from_utf8_lossy(&record.unwrap().value.unwrap()).into_owned());
        }
    }
    values
}

#[tokio::test(start_paused = true)]
async fn new_partitions_go_to_the_directory_with_the_fewest_logs() {
    let mut node = two_dirs();
    node.create_topic("t", 1, 5, &[]);
    let dirs: Vec<_> = (0..5).map(|index| dir_index(&node, index)).collect();
    assert_eq!(dirs, [0, 1, 0, 1, 0]);
    assert_eq!(node.replicas.mover.pending_assignments().len(), 5);
    commit_assignments(&mut node);
    assert_eq!(node.replicas.mover.pending_assignments(), []);
}

#[tokio::test(start_paused = true)]
async fn a_directory_can_be_requested_before_the_topic_exists() {
    let mut node = two_dirs();
    let request_move = |node: &TestNode, index, path| {
        node.replicas
            .lifecycle
            .move_replica(&name(index), path)
            .map_err(|error| error_label(&error))
    };
    assert_eq!(request_move(&node, 0, "/b"), Err("unknown"));
    assert_eq!(request_move(&node, 1, "/b"), Err("unknown"));
    assert_eq!(request_move(&node, 0, "/c"), Err("unknown dir"));
    let long = TopicPartition::new("x".repeat(249).as_str(), 0);
    let rejected =
        node.replicas.lifecycle.move_replica(&long, "/c").map_err(|error| error_label(&error));
    assert_eq!(rejected, Err("name"));
    node.create_topic("t", 1, 3, &[]);
    assert_eq!([dir_index(&node, 0), dir_index(&node, 1), dir_index(&node, 2)], [1, 1, 0]);
    assert_eq!(request_move(&node, 0, "/b"), Ok(()));
    assert!(node.replicas.mover.moving_partitions().is_empty(), "the replica is already in /b");
}

#[tokio::test(start_paused = true)]
async fn a_replica_moves_while_it_is_written_to() {
    let mut node = two_dirs();
    node.create_topic("t", 1, 1, &[("segment.bytes", "1048576")]);
    commit_assignments(&mut node);
    node.append(idempotent_batch(9, 1, 0, 3)).await;
    node.append(batch(&["a"; 4])).await;
    node.partition(0).delete_records(2).unwrap();
    node.replicas.lifecycle.move_replica(&name(0), "/b").unwrap();
    assert_eq!(describe_logs(&node), [("/a".into(), 0, false, 0), ("/b".into(), 0, true, 5)]);
    let partition = node.partition(0);
    assert_eq!(node.replicas.mover.advance_move(&partition), MoveProgress::Copying);
    assert_eq!(describe_logs(&node)[1], ("/b".into(), 0, true, 0));
    node.append(batch(&["b"])).await;
    assert_eq!(node.replicas.mover.advance_move(&partition), MoveProgress::Copying);
    assert_eq!(node.replicas.mover.advance_move(&partition), MoveProgress::AwaitingAssignment);
    commit_assignments(&mut node);
    assert_eq!(node.replicas.mover.advance_move(&partition), MoveProgress::Finished);
    assert_eq!(describe_logs(&node), [("/b".into(), 0, false, 0)]);
    let offsets = partition.offsets().unwrap();
    assert_eq!((offsets.log_start, offsets.high_watermark, offsets.log_end), (2, 8, 8));
    assert_eq!(node.append(idempotent_batch(9, 1, 3, 1)).await, 8, "the producer state has moved");
    assert_eq!(node.append(idempotent_batch(9, 1, 3, 1)).await, 8, "duplicates are still detected");
    assert_eq!(node.replicas.mover.pending_assignments(), []);
    let replica = node.replicas.topics.by_name("t").unwrap().partition(0).unwrap();
    assert_eq!(replica.dir_index(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_failed_directory_is_reported_after_its_assignments_and_stays_offline() {
    let mut node = two_dirs();
    node.create_topic("t", 1, 2, &[]);
    let reports: Arc<Mutex<Vec<String>>> = Arc::default();
    let assigned = reports.clone();
    let failed = reports.clone();
    let assign: AssignDirsCallback = Box::new(move |replicas| {
        assigned.lock().unwrap().push(format!("{} replicas", replicas.len()));
        Box::pin(std::future::ready(true))
    });
    let report_failed: ReportFailedDirsCallback = Box::new(move |dirs| {
        let mut reports = failed.lock().unwrap();
        reports.push(format!("{} failed", dirs.len()));
        // The controller is unavailable the first time.
        let is_accepted = reports.iter().filter(|line| line.ends_with("failed")).count() > 1;
        Box::pin(std::future::ready(is_accepted))
    });
    node.replicas.log_dirs.take_offline(dir_index(&node, 0), "test");
    let moves = node.replicas.mover.clone().run(assign, report_failed);
    let minute = std::time::Duration::from_secs(60);
    let clock = &node.env.clock;
    assert!(
        clock.timeout_at(clock.deadline_in(minute), moves).await.is_none(),
        "the mover keeps running"
    );
    let reports = reports.lock().unwrap().clone();
    assert_eq!(reports, ["2 replicas", "1 failed", "2 replicas", "1 failed"]);
    node.apply([partition_change(1, 0, -1, None)]);
    let results = node.produce(vec![(0, batch(&["a"])), (1, batch(&["b"]))]).await;
    let results: Vec<_> = results.iter().map(|result| summarize(result).0).collect();
    assert_eq!(results, ["offline", "ok"]);
    let fetched = node.replicas.reader.fetch(node.fetch_params(&[(0, 0, 100)])).await;
    assert_eq!(error_label(fetched.partitions[0].result.as_ref().unwrap_err()), "offline");
}

#[tokio::test(start_paused = true)]
async fn a_move_that_is_restarted_during_a_step_loses_no_records() {
    let mut node = two_dirs();
    node.create_topic("t", 1, 1, &[]);
    commit_assignments(&mut node);
    let partition = node.partition(0);
    node.append(batch(&["a"])).await;
    node.replicas.lifecycle.move_replica(&name(0), "/b").unwrap();
    assert_eq!(node.replicas.mover.advance_move(&partition), MoveProgress::Copying);
    node.append(batch(&["b"])).await;

    let Ok(FutureLogRead::Chunk(stale)) = partition.read_for_future(1 << 20, NOW_MS) else {
        panic!("no move")
    };
    for path in ["/a", "/b"] {
        node.replicas.lifecycle.move_replica(&name(0), path).unwrap();
    }
    assert!(partition.append_to_future(&stale, NOW_MS).is_ok());
    let swapped = partition.promote_future(NOW_MS, |_| Ok(()), drop);
    assert!(matches!(swapped, Ok(None)), "the new future log has not caught up");

    while node.replicas.mover.advance_move(&partition) != MoveProgress::Finished {
        commit_assignments(&mut node);
    }
    assert_eq!(partition.dir_index(), 1);
    assert_eq!(values(&partition), ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_move_deletes_the_future_log() {
    let mut node = two_dirs();
    node.create_topic("t", 1, 1, &[]);
    commit_assignments(&mut node);
    node.append(batch(&["a"])).await;
    node.replicas.lifecycle.move_replica(&name(0), "/b").unwrap();
    let partition = node.partition(0);
    while node.replicas.mover.advance_move(&partition) == MoveProgress::Copying {}
    commit_assignments(&mut node);
    node.replicas.lifecycle.move_replica(&name(0), "/a").unwrap();
    assert_eq!(describe_logs(&node), [("/a".into(), 0, false, 0)]);
    assert_eq!(
        node.replicas.mover.pending_assignments().len(),
        1,
        "the original directory is reported again"
    );
}

#[tokio::test(start_paused = true)]
async fn a_replica_whose_directory_fails_before_the_swap_is_reported_in_that_directory() {
    let mut node = two_dirs();
    node.create_topic("t", 1, 1, &[]);
    let source = commit_assignments(&mut node).unwrap();
    node.replicas.lifecycle.move_replica(&name(0), "/b").unwrap();
    while node.replicas.mover.advance_move(&node.partition(0)) == MoveProgress::Copying {}
    assert_ne!(commit_assignments(&mut node).unwrap(), source);
    node.append(batch(&["only in the source"])).await;
    node.replicas.log_dirs.take_offline(0, "gone");
    assert_eq!(commit_assignments(&mut node), Some(source));
}

#[tokio::test(start_paused = true)]
async fn a_move_waits_until_its_target_has_stored_the_logs_offsets() {
    let sim = SimFiles::default();
    let mut node = TestNode::with_dirs(Files::Sim(sim.clone()), &DIRS);
    node.create_topic("t", 1, 1, &[]);
    commit_assignments(&mut node);
    node.append(batch(&["a"])).await;
    node.replicas.lifecycle.move_replica(&name(0), "/b").unwrap();
    let partition = node.partition(0);
    while node.replicas.mover.advance_move(&partition) == MoveProgress::Copying {}
    commit_assignments(&mut node);
    sim.inject_fault(FileOp::Write, 0, 28);
    for expected in [(MoveProgress::Postponed, 0), (MoveProgress::Finished, 1)] {
        assert_eq!((node.replicas.mover.advance_move(&partition), partition.dir_index()), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_is_longer_than_a_replicated_log_is_not_continued_after_a_restart() {
    for is_cut in [false, true] {
        let records = || [topic_record(), partition_record(1, 0, 2, &[1, 2])];
        let mut node = two_dirs();
        node.apply(records());
        node.partition(0).with_log_mut(|log| {
            log.append_copied(&batch(&["a"]), &CompactedAgainst::NONE.into(), NOW_MS).unwrap()
        });
        node.replicas.lifecycle.move_replica(&name(0), "/b").unwrap();
        assert_eq!(node.replicas.mover.advance_move(&node.partition(0)), MoveProgress::Copying);
        if is_cut {
            node.partition(0).with_log_mut(|log| log.lose_records_from(0, NOW_MS).unwrap());
        }
        node.replicas.lifecycle.close(7).unwrap();

        let mut node = TestNode::with_dirs(node.stop().await, &DIRS);
        node.apply(records());
        assert_eq!(node.replicas.mover.moving_partitions().is_empty(), is_cut);
    }
}

#[tokio::test(start_paused = true)]
async fn a_compacted_copy_with_a_hole_from_a_power_loss_is_not_continued() {
    let configs = [("cleanup.policy", "compact"), ("internal.segment.bytes", "100")];
    let mut node = two_dirs();
    node.create_topic("t", 1, 1, &configs);
    for offset in [0_i64, 2, 3, 4] {
        let moved = [&offset.to_be_bytes(), &batch(&["a"])[8..]].concat().into();
        node.partition(0).with_log_mut(|log| {
            log.append_copied(&moved, &CompactedAgainst::NONE.into(), NOW_MS).unwrap()
        });
    }
    node.replicas.lifecycle.move_replica(&name(0), "/b").unwrap();
    for _ in 0..4 {
        assert_eq!(node.replicas.mover.advance_move(&node.partition(0)), MoveProgress::Copying);
    }
    let files = node.stop().await;
    let Files::Sim(disk) = &files else { unreachable!("a simulated disk") };
    disk.kill();
    let dirs = disk.peek_dir("/b".as_ref());
    let copy = dirs.iter().find(|it| it.to_string_lossy().ends_with("-future")).unwrap();
    files.write(&copy.join(format!("{:020}.log", 3)), &[]).unwrap();

    let mut node = TestNode::with_dirs(files, &DIRS);
    node.create_topic("t", 1, 1, &configs);
    assert!(node.replicas.mover.moving_partitions().is_empty());
    assert!(node.env.files.has_entry("/b".as_ref(), |it| it.name.ends_with("-stray")).unwrap());
}

/// A follower of `t-0` with one record, which it has copied from `/a` to a future log in `/b`.
fn moving_follower() -> TestNode {
    let mut node = two_dirs();
    node.apply([topic_record(), partition_record(1, 0, 2, &[1, 2])]);
    node.partition(0).with_log_mut(|log| {
        log.append_copied(&batch(&["a"]), &CompactedAgainst::NONE.into(), NOW_MS).unwrap()
    });
    node.replicas.lifecycle.move_replica(&name(0), "/b").unwrap();
    assert_eq!(node.replicas.mover.advance_move(&node.partition(0)), MoveProgress::Copying);
    node
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_has_outlived_its_replicated_log_counts_as_damaged() {
    let node = moving_follower();
    node.replicas.lifecycle.close(7).unwrap();
    let mut node = TestNode::with_dirs(node.stop().await, &["/b"]);
    node.apply([topic_record(), partition_record(1, 0, 2, &[1, 2])]);
    assert_eq!(values(&node.partition(0)), ["a"]);
    assert_eq!(node.replicas.mover.pending_assignments()[0].2, LOST_DIRECTORY_ID);
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_cannot_be_cut_takes_only_its_own_directory_offline() {
    let node = moving_follower();
    let (files, target) = (&node.env.files, std::path::Path::new("/b"));
    let mut entries = files.list(target).unwrap().into_iter();
    let copy = entries.find(|entry| entry.name.ends_with("-future")).unwrap();
    files.remove_dir_all(&target.join(&copy.name)).unwrap();

    let partition = node.partition(0);
    let FollowerStep::Fetch { position, .. } = node.replicas.follower.next_step(&partition) else {
        panic!("the follower does not fetch")
    };
    let pending = PendingTruncation { partition, position, truncation: Truncation::DivergedAt(0) };
    assert!(node.replicas.follower.truncate(vec![pending]).await);
    assert_eq!([0, 1].map(|index| node.replicas.log_dirs.is_offline(index)), [false, true]);
}

#[tokio::test(start_paused = true)]
async fn a_replica_stays_damaged_across_restarts_until_it_is_repaired() {
    let start = |files| {
        let mut node = TestNode::with_files(files);
        node.apply([topic_record(), partition_record(1, 0, 2, &[1, 2])]);
        node
    };
    let mut node = start(Files::Sim(Default::default()));
    node.partition(0).with_log_mut(|log| {
        log.append_copied(&batch(&["a", "b"]), &CompactedAgainst::NONE.into(), NOW_MS).unwrap()
    });
    for _ in 0..2 {
        node.replicas.lifecycle.close(7).unwrap();
        let files = node.stop().await;
        files.write("/data/t-0/00000000000000000000.log".as_ref(), b"").unwrap();
        node = start(files);
        assert!(
            node.partition(0).with_log(|log| log.damaged_from() == Some(log.end_offset())).unwrap()
        );
    }

    // A sole replica has all the records that are left.
    node.apply([MetadataRecord::PartitionChange(PartitionChangeRecord {
        partition_id: 0,
        topic_id: Uuid::from_u128(1),
        leader: 1,
        isr: Some(vec![1]),
        replicas: Some(vec![1]),
        directories: Some(vec![Uuid::nil()]),
        ..Default::default()
    })]);
    assert!(node.replicas.mover.store_damage().await);
    node.replicas.lifecycle.close(7).unwrap();
    assert_eq!(
        start(node.stop().await).partition(0).with_log(|log| log.damaged_from()).unwrap(),
        None
    );
}

#[tokio::test(start_paused = true)]
async fn a_replica_is_not_reported_as_whole_before_its_state_is_stored() {
    let disk = SimFiles::default();
    let mut node = TestNode::with_dirs(Files::Sim(disk.clone()), &DIRS);
    node.create_topic("t", 1, 3, &[]);
    node.apply([0, 1].map(|index| assignment_record(1, index, LOST_DIRECTORY_ID)));
    assert_eq!([0, 1, 2].map(|index| dir_index(&node, index)), [0, 1, 0]);
    node.wait_until_idle().await;
    node.partition(0).with_log_mut(|log| log.set_first_dirty_offset(1));
    disk.inject_fault(FileOp::Write, 0, 28);

    let (sender, reports) = std::sync::mpsc::channel();
    let assign: AssignDirsCallback = Box::new(move |replicas| {
        sender.send(Vec::from_iter(replicas.iter().map(|(_, index, _)| *index))).unwrap();
        Box::pin(std::future::ready(true))
    });
    let moves = node.replicas.mover.clone().run(assign, Box::new(|_| unreachable!()));
    let clock = &node.env.clock;
    clock.timeout_at(clock.deadline_in(std::time::Duration::from_secs(60)), moves).await;
    assert_eq!(Vec::from_iter(reports.try_iter())[..2], [vec![1, 2], vec![0, 1, 2]]);
}

/// It may be damaged, which only the controller of a replicated partition is told.
#[tokio::test(start_paused = true)]
async fn the_mover_looks_again_at_a_sole_replica_that_gets_a_second_one() {
    let mut node = two_dirs();
    node.create_topic("t", 1, 1, &[]);
    let directory = commit_assignments(&mut node).unwrap();
    let is_woken = |node: &TestNode| node.replicas.log_dirs.placement_changed().now_or_never();
    assert_eq!([is_woken(&node), is_woken(&node)], [Some(()), None]);
    node.apply([MetadataRecord::PartitionChange(PartitionChangeRecord {
        topic_id: Uuid::from_u128(1),
        partition_id: 0,
        replicas: Some(vec![1, 2]),
        directories: Some(vec![directory, Uuid::nil()]),
        ..Default::default()
    })]);
    assert_eq!(is_woken(&node), Some(()));
}

pub(super) fn first_partition_record() -> MetadataRecord {
    partition_record(1, 0, 1, &[1])
}

#[tokio::test(start_paused = true)]
async fn a_directory_that_fails_goes_offline_alone() {
    let mut node = two_dirs();
    node.create_topic("t", 1, 2, &[]);
    commit_assignments(&mut node);
    node.replicas.log_dirs.take_offline(1, "gone");
    assert_eq!(*node.failed_dirs.lock().unwrap(), [false]);
    let results = node.produce(vec![(0, batch(&["a"])), (1, batch(&["b"]))]).await;
    assert_eq!(
        results.iter().map(|result| summarize(result).0).collect::<Vec<_>>(),
        ["ok", "offline"]
    );
    let dirs = node.replicas.log_dirs.describe(None);
    assert_eq!(dirs.iter().map(|dir| dir.online.is_some()).collect::<Vec<_>>(), [true, false]);
    let request_move = |path| {
        node.replicas.lifecycle.move_replica(&name(0), path).map_err(|error| error_label(&error))
    };
    assert_eq!((request_move("/b"), request_move("/a")), (Err("offline"), Ok(())));
    node.create_topic("u", 2, 2, &[]);
    let dir_indexes =
        [0, 1].map(|index| node.replicas.topics.partition("u", index).unwrap().dir_index());
    assert_eq!(dir_indexes, [0, 0], "new logs go to the online directory");
    node.replicas.log_dirs.take_offline(0, "second failure");
    assert_eq!(*node.failed_dirs.lock().unwrap(), [false, true]);
}

#[tokio::test(start_paused = true)]
async fn a_log_in_a_directory_that_is_offline_at_startup_is_not_recreated() {
    let mut node = two_dirs();
    node.create_topic("t", 1, 2, &[]);
    let ids = node.online_directory_ids();
    commit_assignments(&mut node);
    node.append(batch(&["a"])).await;
    let files = node.stop().await;
    let Files::Sim(sim) = &files else { unreachable!() };
    sim.kill();
    let mut node = TestNode::with_unopened_dirs(files, &["/b"], &["/a"]);
    let assigned = |index: i32| {
        let MetadataRecord::Partition(mut record) = partition_record(1, index, 1, &[1]) else {
            unreachable!()
        };
        record.directories = vec![ids[index as usize]];
        MetadataRecord::Partition(record)
    };
    node.apply([topic_record(), assigned(0), assigned(1)]);
    let state = |index| {
        node.partition(index).offsets().map(|offsets| offsets.log_end).map_err(|e| error_label(&e))
    };
    assert_eq!([state(0), state(1)], [Err("offline"), Ok(0)]);
}

/// The files of a log of `t-0` with these records, each in a batch of its own.
async fn log_files(values: &[&str]) -> Vec<(String, Vec<u8>)> {
    let mut node = TestNode::new();
    node.create_topic("t", 1, 1, &[]);
    for value in values {
        node.append(batch(&[value])).await;
    }
    let dir = std::path::Path::new("/data/t-0");
    let names = node.env.files.list(dir).unwrap().into_iter().map(|entry| entry.name);
    names.map(|name| (name.clone(), node.env.files.read(&dir.join(name)).unwrap())).collect()
}

/// The records in `/a` and in `/b`, the assigned directory, the records that are served, and the
/// suffix that the other log is renamed to.
type DuplicateLogCase<'a> = (&'a [&'a str], &'a [&'a str], Option<usize>, &'a [&'a str], &'a str);

#[tokio::test(start_paused = true)]
async fn a_duplicate_log_is_deleted_only_if_no_records_are_lost() {
    const ABC: &[&str] = &["a", "b", "c"];
    #[rustfmt::skip]
    let table: [DuplicateLogCase<'_>; 8] = [
        // in /a      in /b        assigned  served       other log
        (ABC,         ABC,         Some(0),  ABC,         "-delete"),
        (ABC,         &["a", "b"], Some(0),  ABC,         "-delete"),
        (&["a", "b"], ABC,         Some(0),  &["a", "b"], "-stray"),
        (ABC,         &["x", "y"], Some(0),  ABC,         "-stray"),
        (ABC,         &["x", "y"], Some(1),  &["x", "y"], "-stray"),
        (ABC,         ABC,         None,     ABC,         "-stray"),
        // The empty log was created by a startup that did not find the other one.
        (&[],         ABC,         Some(0),  ABC,         "-delete"),
        (ABC,         &[],         None,     ABC,         "-delete"),
    ];
    for (in_a, in_b, assigned, served, other) in table {
        let files = two_dirs().stop().await;
        for (dir, records) in DIRS.iter().zip([in_a, in_b]) {
            let dir = std::path::Path::new(dir).join("t-0");
            files.create_dir_all(&dir).unwrap();
            for (name, content) in log_files(records).await {
                files.write(&dir.join(name), &content).unwrap();
            }
        }
        let mut node = TestNode::with_dirs(files, &DIRS);
        let MetadataRecord::Partition(mut record) = first_partition_record() else {
            unreachable!()
        };
        let id = |index: usize| node.replicas.log_dirs.opened()[index].id();
        record.directories = vec![assigned.map_or(Uuid::nil(), id)];
        node.apply([topic_record(), MetadataRecord::Partition(record)]);
        let case = format!("{in_a:?} {in_b:?} {assigned:?}");
        assert_eq!(values(&node.partition(0)), served, "{case}");
        let list = |dir: &&str| node.env.files.list(dir.as_ref()).unwrap();
        let names = DIRS.iter().flat_map(list).map(|entry| entry.name);
        let logs: Vec<String> = names.filter(|name| name.starts_with("t-0")).collect();
        assert_eq!(logs.len(), 2, "{case}: {logs:?}");
        assert!(logs.iter().any(|name| name.ends_with(other)), "{case}: {logs:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_log_assigned_to_an_unconfigured_directory_is_not_recreated() {
    #[rustfmt::skip]
    let table = [
        // assigned to         is offline
        (Uuid::nil(),          false),
        (Uuid::from_u128(1),   false),
        (LOST_DIRECTORY_ID,    true),
        (Uuid::from_u128(700), true),
    ];
    for (directory, is_offline) in table {
        let mut node = two_dirs();
        let MetadataRecord::Partition(mut record) = first_partition_record() else {
            unreachable!()
        };
        record.directories = vec![directory];
        node.apply([topic_record(), MetadataRecord::Partition(record)]);
        assert_eq!(node.partition(0).offsets().is_err(), is_offline, "{directory}");
    }
}

/// Otherwise recovery would mistake its offset gaps for a torn write and truncate the log there.
#[test]
fn an_invalid_setting_does_not_hide_that_a_log_is_compacted() {
    let overrides = [("cleanup.policy", "compact"), ("message.format.version", "3.0-IV1")];
    let mut image = Image::default();
    image.apply_record(&topic_record());
    for (key, value) in overrides {
        let record = ConfigRecord {
            resource_type: 2,
            resource_name: "t".into(),
            name: key.into(),
            value: Some(value.into()),
            ..Default::default()
        };
        image.apply_record(&record.into());
    }
    assert!(initial_log_config(&TopicConfig::default(), &image, &name(0)).compacted);
}

#[tokio::test(start_paused = true)]
async fn idle_producers_expire_according_to_the_current_setting() {
    let node = TestNode::with_topic(&[]);
    node.append(idempotent_batch(9, 1, 0, 3)).await;
    for (producer_expiration_ms, remembered) in [(60_001, 1), (60_000, 0)] {
        let mut settings = DirectorySettings::clone(&node.replicas.log_dirs.settings());
        settings.producer_expiration_ms = producer_expiration_ms;
        node.replicas.log_dirs.configure(settings);
        node.partition(0).with_log_mut(|log| {
            log.expire_producers(NOW_MS + 60_000);
            assert_eq!(log.producers().iter().count(), remembered);
        });
    }
}
