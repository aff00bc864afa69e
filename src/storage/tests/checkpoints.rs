//! Tests of checkpoint rows that are dropped, and of the fsyncs that this costs.

use crate::CompactedAgainst;
use crate::directory::log_dir::LogDir;
use crate::error::DiskError;
use crate::formats::checkpoint::{CheckpointOffsets, HIGH_WATERMARK_FILE, LOG_START_FILE};
use crate::testing::{NOW, TestDisk, fill, partition, row, small_config, topic_id};
use crate::writing::log::Log;
use ottla_base::common::TopicPartition;
use ottla_base::env::fault_sweep::{Ending, sweep_faults};

const RECORDS: i64 = 30;
const TOPICS: usize = 40;
/// One fsync for each of the three checkpoints, and one for the directory.
const SYNCS_PER_REWRITE: u64 = 4;

fn name(topic: usize) -> TopicPartition {
    TopicPartition::new(format!("topic-{topic}"), 0)
}

fn create_log(disk: &TestDisk, dir: &LogDir, topic: usize) -> Log {
    dir.create_log(&name(topic), topic_id(), disk.config.clone(), NOW).unwrap()
}

/// Creates logs of three records with a checkpointed start offset of 2.
fn create_checkpointed_logs(disk: &TestDisk, dir: &LogDir) -> Vec<Log> {
    let create = |topic| {
        let mut log = create_log(disk, dir, topic);
        fill(&mut log, 3);
        log.flush().unwrap();
        log.advance_start_offset(2).unwrap();
        log
    };
    let logs: Vec<Log> = (0..TOPICS).map(create).collect();
    write_checkpoints(dir, &logs);
    logs
}

fn write_checkpoints(dir: &LogDir, logs: &[Log]) {
    let row = |(topic, log): (usize, &Log)| log.checkpoint_row(name(topic), log.end_offset());
    dir.write_checkpoints(logs.iter().enumerate().map(row)).unwrap();
}

#[test]
fn recreating_many_topics_costs_one_rewrite_and_keeps_the_other_rows() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let logs = create_checkpointed_logs(&disk, &dir);
    let is_retained = |topic: usize| topic.is_multiple_of(4);
    for (topic, log) in logs.iter().enumerate().filter(|(topic, _)| !is_retained(*topic)) {
        dir.delete_log(&name(topic), log).unwrap();
    }
    let before = disk.sim.counts().syncs;
    let recreated: Vec<usize> = (0..TOPICS).filter(|topic| !is_retained(*topic)).collect();
    let mut created: Vec<Log> =
        recreated.iter().map(|topic| create_log(&disk, &dir, *topic)).collect();
    assert_eq!(disk.sim.counts().syncs - before, SYNCS_PER_REWRITE);
    dir.sync_entries().unwrap();
    for log in &mut created {
        fill(log, 1);
        log.flush().unwrap();
    }
    drop((dir, logs, created));
    disk.sim.crash(0);

    let dir = disk.open().unwrap();
    let loaded = disk.load(&dir, None).logs;
    for topic in 0..TOPICS {
        let entry = loaded.iter().find(|entry| entry.partition == name(topic)).unwrap();
        let start = if is_retained(topic) { 2 } else { 0 };
        assert_eq!(entry.log.start_offset(), start, "topic {topic}");
    }
}

#[test]
fn topics_with_new_names_cost_no_rewrite() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let _logs = create_checkpointed_logs(&disk, &dir);
    let before = disk.sim.counts().syncs;
    let _new: Vec<Log> = (TOPICS..2 * TOPICS).map(|topic| create_log(&disk, &dir, topic)).collect();
    assert_eq!(disk.sim.counts().syncs, before);
}

#[test]
fn stale_rows_are_found_in_an_unsorted_checkpoint() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    // Kafka writes the rows in hash map order.
    let text = "0\n3\ntopic-9 0 70\ntopic-1 0 50\ntopic-5 0 60\n";
    disk.files.write(&disk.path.join(LOG_START_FILE), text.as_bytes()).unwrap();
    disk.load(&dir, None);
    let created: Vec<Log> =
        [1, 5, 9].into_iter().map(|topic| create_log(&disk, &dir, topic)).collect();
    assert!(created.iter().all(|log| log.start_offset() == 0));
    assert_eq!(dir.read_checkpoint(LOG_START_FILE).unwrap(), CheckpointOffsets::new());
}

/// Lets `delete` take all records of a log, and loses power after the next checkpoint.
fn assert_start_survives_power_loss(delete: impl Fn(&TestDisk, LogDir, Log) -> (LogDir, Log)) {
    for seed in 0..10 {
        let (disk, dir, log) = checkpointed_log();
        let (dir, log) = delete(&disk, dir, log);
        dir.write_checkpoints([row(&log)]).unwrap();
        drop((dir, log));
        disk.sim.crash(seed);
        assert_eq!(disk.reopen(None).1.start_offset(), RECORDS, "seed {seed}");
    }
}

fn checkpointed_log() -> (TestDisk, LogDir, Log) {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    // Recovery would flush a log that was never compacted.
    log.allow_gaps(CompactedAgainst::NONE).unwrap();
    fill(&mut log, RECORDS as _);
    log.roll(NOW).unwrap();
    log.flush().unwrap();
    dir.write_checkpoints([row(&log)]).unwrap();
    (disk, dir, log)
}

#[test]
fn deleted_segments_are_synced_once_before_their_start_row_goes() {
    assert_start_survives_power_loss(|disk, dir, mut log| {
        log.advance_start_offset(RECORDS).unwrap();
        dir.write_checkpoints([row(&log)]).unwrap();
        log.delete_segments_below(RECORDS).unwrap();
        dir.write_checkpoints([row(&log)]).unwrap();
        let before = disk.sim.counts().syncs;
        dir.write_checkpoints([row(&log)]).unwrap();
        assert_eq!(disk.sim.counts().syncs, before);
        (dir, log)
    });
}

#[test]
fn a_failed_sync_of_deleted_segments_is_repeated() {
    assert_start_survives_power_loss(|disk, dir, mut log| {
        log.delete_segments_below(RECORDS).unwrap();
        disk.run_out_of_descriptors(0);
        assert!(dir.write_checkpoints([row(&log)]).unwrap_err().is_transient());
        (dir, log)
    });
}

#[test]
fn segments_that_a_killed_broker_deleted_are_synced_by_the_next() {
    assert_start_survives_power_loss(|disk, dir, mut log| {
        log.delete_segments_below(RECORDS).unwrap();
        drop((dir, log));
        disk.sim.kill();
        disk.reopen(None)
    });
}

#[test]
fn a_start_that_retention_has_raised_is_durable_after_a_checkpoint() {
    assert_start_survives_power_loss(|_, dir, mut log| {
        log.delete_segments_below(RECORDS).unwrap();
        (dir, log)
    });
}

#[test]
fn the_sweep_of_a_deletion_hides_the_segments_that_stay_and_deletes_them_later() {
    sweep_faults(|case| {
        let (disk, dir, mut log) = checkpointed_log();
        let sealed_count = log.segments().len();
        case.begin(&disk.sim);
        let result = log.delete_segments_below(RECORDS);
        case.end(&disk.sim);
        if result.as_ref().is_err_and(DiskError::fails_directory) || !disk.sim.has_power() {
            return;
        }
        if case.ending == Ending::Continuation {
            let rest = log.delete_segments_below(RECORDS).unwrap();
            assert_eq!(result.map_or(0, |it| it.count()) + rest.count(), sealed_count);
        }
        dir.write_checkpoints([row(&log)]).unwrap();
        drop((dir, log));
        case.restart(&disk.sim);
        assert_eq!(disk.reopen(None).1.start_offset(), RECORDS);
    });
}

/// Leaves a start offset of 20 in the file, although the checkpoint fails.
fn fail_checkpoint_after_its_rename(disk: &TestDisk, dir: &LogDir, log: &mut Log) {
    log.advance_start_offset(20).unwrap();
    disk.run_out_of_descriptors(2);
    dir.write_checkpoints([row(log)]).unwrap_err();
    assert!(disk.files.read(&disk.path.join(LOG_START_FILE)).unwrap().ends_with(b" 20\n"));
}

#[test]
fn a_recreated_log_does_not_inherit_the_row_of_a_failed_checkpoint() {
    let (disk, dir, mut log) = checkpointed_log();
    fail_checkpoint_after_its_rename(&disk, &dir, &mut log);
    dir.delete_log(&partition(), &log).unwrap();
    fill(&mut disk.create(&dir), 25);
    drop((dir, log));
    disk.sim.kill();
    assert_eq!(disk.reopen(None).1.start_offset(), 0);
}

#[test]
fn rows_are_written_again_if_a_failed_checkpoint_came_between() {
    let (disk, dir, mut log) = checkpointed_log();
    let before = row(&log);
    fail_checkpoint_after_its_rename(&disk, &dir, &mut log);
    dir.write_checkpoints([before]).unwrap();
    assert_eq!(dir.read_checkpoint(LOG_START_FILE).unwrap(), CheckpointOffsets::new());
}

#[test]
fn records_in_the_place_of_lost_ones_are_not_committed_after_another_crash() {
    let disk = TestDisk::new(small_config());
    fill(&mut disk.create(&disk.open().unwrap()), 3);
    disk.write_checkpoint(HIGH_WATERMARK_FILE, 5);
    fill(&mut disk.reopen(None).1, 2);
    let loaded = disk.load(&disk.open().unwrap(), None);
    assert_eq!((loaded.logs[0].log.end_offset(), loaded.logs[0].high_watermark), (5, 3));
}
