//! Tests of a log directory: ownership, the cost of startup and shutdown, and log creation.

use std::sync::Arc;

use crate::LockedDir;
use crate::startup::load_dir::LoadedLog;
use crate::testing::{
    EPOCH, NOW, TestDisk, append, batch, fill, partition, producer_batch, row, small_config,
    topic_id,
};
use crate::{
    CheckpointRow, LogConfig, LogDir, LogDirError, LogDirOptions, LogDirOwner, StorageError,
};
use ottla_base::common::{BrokerId, TopicPartition, VerificationGuard};
use ottla_base::env::Random;
use ottla_base::env::fault_sweep::sweep_faults;

fn open_error(disk: &TestDisk, cluster: &str, node: i32) -> LogDirError {
    let cluster_id = Some(cluster.to_owned());
    let owner = LogDirOwner { cluster_id, node_id: BrokerId(node) };
    let options = LogDirOptions::default();
    match LockedDir::acquire(&disk.files, &disk.path, &owner)
        .and_then(|it| it.open(&Random::seeded(1), &owner, &options))
    {
        Err(StorageError::LogDir(rejection)) => rejection,
        Err(error) => panic!("{error}"),
        Ok(_) => panic!("opened"),
    }
}

#[test]
fn a_foreign_or_locked_directory_is_rejected_with_a_clear_message() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    assert_eq!(
        open_error(&disk, "cluster", 1).to_string(),
        "log directory `/data` is used by another process"
    );
    drop(dir);
    assert_eq!(
        open_error(&disk, "other", 1).to_string(),
        "log directory `/data` belongs to cluster `cluster`, not `other`"
    );
    assert_eq!(
        open_error(&disk, "cluster", 2).to_string(),
        "log directory `/data` belongs to node 1, not 2"
    );
    disk.files.write(&disk.path.join("meta.properties"), b"node.id=x\n").unwrap();
    assert_eq!(
        open_error(&disk, "cluster", 1).to_string(),
        "`/data/meta.properties`, line 1: the node id is not a number"
    );
}

#[test]
fn an_unformatted_directory_with_foreign_files_is_rejected() {
    let disk = TestDisk::new(small_config());
    disk.files.write(&disk.path.join("thesis.tex"), b"years of work").unwrap();
    let rejection = open_error(&disk, "cluster", 1);
    assert_eq!(
        rejection,
        LogDirError::NotALogDirectory { dir: disk.path.clone(), file_name: "thesis.tex".into() }
    );
    disk.files.remove_file(&disk.path.join("thesis.tex")).unwrap();
    disk.files.create_dir_all(&disk.path.join("lost+found")).unwrap();
    disk.open().unwrap();
}

#[test]
fn identity_survives_restarts() {
    let disk = TestDisk::new(small_config());
    let fresh = LogDirOwner { cluster_id: None, node_id: BrokerId(1) };
    let open = || {
        let random = Random::seeded(5);
        LockedDir::acquire(&disk.files, &disk.path, &fresh)
            .and_then(|it| it.open(&random, &fresh, &LogDirOptions::default()))
            .unwrap()
    };
    let dir = open();
    let cluster = dir.cluster_id().to_owned();
    let directory = dir.directory_id();
    assert_eq!(cluster.len(), 22);
    drop(dir);
    disk.sim.crash(3);
    let dir = open();
    assert_eq!((dir.cluster_id(), dir.directory_id()), (&*cluster, directory));
}

#[test]
fn a_directory_that_the_broker_creates_survives_a_power_loss() {
    for seed in 0..20 {
        let disk = TestDisk { path: "/var/lib/data".into(), ..TestDisk::new(small_config()) };
        disk.open().unwrap();
        disk.sim.crash(seed);
        assert!(disk.files.try_exists(&disk.path.join("meta.properties")).unwrap(), "seed {seed}");
    }
}

#[test]
fn a_fresh_start_costs_two_fsyncs_and_a_warm_one_none() {
    let disk = TestDisk::new(LogConfig::default());
    let before = disk.sim.counts().syncs;
    let dir = disk.open().unwrap();
    disk.load(&dir, None);
    assert_eq!(disk.sim.counts().syncs - before, 2, "meta.properties, atomically");
    for number in 0..50 {
        let name = TopicPartition::new("t", number);
        dir.create_log(&name, topic_id(), disk.config.clone(), NOW).unwrap();
    }
    dir.sync_entries().unwrap();
    dir.sync_entries().unwrap();
    assert_eq!(disk.sim.counts().syncs - before, 3, "one for all partitions");
    let mut logs = disk.load(&dir, None).logs;
    for entry in &mut logs[..10] {
        fill(&mut entry.log, 100);
    }
    let stop = |dir: LogDir, logs: &mut Vec<LoadedLog>| {
        let plans: Vec<_> = logs.iter_mut().map(|entry| entry.log.close().unwrap()).collect();
        let rows: Vec<_> =
            logs.iter().map(|entry| entry.log.checkpoint_row(entry.partition.clone(), 0)).collect();
        dir.close_cleanly(&plans, &rows, 7).unwrap();
    };
    stop(dir, &mut logs);
    let before = disk.sim.counts().syncs;
    let dir = disk.open().unwrap();
    let mut loaded = disk.load(&dir, Some(7));
    assert!(loaded.had_clean_shutdown);
    assert_eq!(disk.sim.counts().syncs, before, "a warm start");
    stop(dir, &mut loaded.logs);
    assert_eq!(disk.sim.counts().syncs - before, 2, "a stop with nothing to save");
}

#[test]
fn only_a_clean_shutdown_marker_of_the_last_broker_epoch_is_trusted() {
    #[rustfmt::skip]
    let table = [
        // last registered epoch  trusted
        (Some(7),                 true),
        (Some(8),                 false), // a crash undid the marker's removal
        (None,                    false),
    ];
    for (last_epoch, trusted) in table {
        let disk = TestDisk::new(small_config());
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        fill(&mut log, 20);
        disk.shut_down(dir, log);
        let dir = disk.open().unwrap();
        let loaded = disk.load(&dir, last_epoch);
        assert_eq!(
            (loaded.had_clean_shutdown, loaded.logs[0].log.end_offset()),
            (trusted, 20),
            "{last_epoch:?}"
        );
        assert_eq!(loaded.logs[0].high_watermark, 20);
        drop(dir);
        let again = disk.open().unwrap();
        assert!(!disk.load(&again, Some(7)).had_clean_shutdown, "the marker counts only once");
    }
}

#[test]
fn a_clean_start_reads_the_tail_only_and_scans_nothing() {
    let disk = TestDisk::new(LogConfig { segment_bytes: 100_000, ..LogConfig::default() });
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    for at in 0..2_000 {
        append(&mut log, &producer_batch(1, 0, at, 1, false)).unwrap();
    }
    assert!(log.segment_count() > 1);
    let corrupt = disk.path.join("orders-0/00000000000000000000.log");
    disk.shut_down(dir, log);
    let file = disk.files.open(&corrupt, ottla_base::env::OpenMode::ReadWrite).unwrap();
    file.write_all_at(&[&[0xff; 100]], 1_000).unwrap();
    let (_dir, mut log) = disk.reopen(Some(7));
    assert_eq!((log.end_offset(), log.durable_until()), (2_000, 2_000));
    // The producer came from the snapshot at the end.
    let retry = log
        .append(
            &producer_batch(1, 0, 1_999, 1, false),
            VerificationGuard::NotRequired,
            EPOCH,
            NOW,
            None,
        )
        .unwrap();
    assert!(retry.is_duplicate && retry.base_offset == 1_999);
}

#[test]
fn loading_ignores_other_directories_and_reports_deleted_logs() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    for name in ["__ottla_metadata", "__cluster_metadata-0", "lost+found", "a-0.x-stray"] {
        disk.files.create_dir_all(&disk.path.join(name)).unwrap();
    }
    let foreign = disk.path.join("backup-2024/server.tmp");
    disk.files.create_dir_all(foreign.parent().unwrap()).unwrap();
    disk.files.write(&foreign, b"").unwrap();
    let log = disk.create(&dir);
    dir.delete_log(&partition(), &log).unwrap();
    drop(log);
    let loaded = disk.load(&dir, None);
    assert_eq!((loaded.logs.len(), loaded.deleted.len()), (0, 1));
    dir.remove_deleted(&loaded.deleted[0]).unwrap();
    assert_eq!(disk.load(&dir, None).deleted, []);
    assert!(disk.files.try_exists(&foreign).unwrap());
    let again = disk.create(&dir);
    assert_eq!(again.end_offset(), 0, "a recreated topic starts at 0");
}

#[test]
fn a_log_that_lost_its_topic_id_becomes_stray_only_if_it_was_never_flushed() {
    #[rustfmt::skip]
    let table = [
        // flushed  partition.metadata         loaded
        (false,     &b""[..],                  false),
        (false,     b"version: 0\ntopic_id: T", false),
        (false,     &[0; 43],                  false),
        (false,     &[b'?'; 43],               true), // corrupt rather than torn
        (true,      b"",                       true),
    ];
    for (flushed, metadata, is_loaded) in table {
        let disk = TestDisk::new(small_config());
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        fill(&mut log, 3);
        if flushed {
            log.flush().unwrap();
            dir.write_checkpoints([row(&log)]).unwrap();
        }
        disk.files.write(&disk.path.join("orders-0/partition.metadata"), metadata).unwrap();
        drop(log);
        let mut loaded = disk.load(&dir, None);
        let counts = (loaded.logs.len(), loaded.deleted.len());
        assert_eq!(counts, (usize::from(is_loaded), 0), "{flushed} {metadata:?}");
        let names = disk.files.list(&disk.path).unwrap();
        let strays = names.iter().filter(|entry| entry.name.ends_with("-stray"));
        assert_eq!(strays.count(), usize::from(!is_loaded), "{flushed} {metadata:?}");
        if is_loaded {
            assert_eq!(loaded.logs[0].topic_id, None);
            loaded.logs[0].log.set_topic_id(topic_id()).unwrap();
            assert_eq!(disk.load(&dir, None).logs[0].topic_id, Some(topic_id()));
        }
    }
}

#[test]
fn an_empty_log_without_a_topic_id_is_deleted_unless_kafka_wrote_it() {
    for (records, written_by_kafka, counts) in
        [(0, false, (0, 1)), (0, true, (1, 0)), (3, true, (1, 0))]
    {
        let disk = TestDisk::new(small_config());
        let mut dir = disk.open().unwrap();
        fill(&mut disk.create(&dir), records);
        disk.files.remove_file(&disk.path.join("orders-0/partition.metadata")).unwrap();
        dir.written_by_kafka = written_by_kafka;
        let loaded = disk.load(&dir, None);
        assert_eq!(
            (loaded.logs.len(), loaded.deleted.len()),
            counts,
            "{records} {written_by_kafka}"
        );
    }
}

#[test]
fn a_log_that_was_empty_at_shutdown_becomes_durable_with_its_first_flush() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let log = dir.create_log(&partition(), topic_id(), disk.config.clone(), NOW).unwrap();
    disk.shut_down(dir, log);
    let (dir, mut log) = disk.reopen(Some(7));
    fill(&mut log, 3);
    log.flush().unwrap();
    drop((dir, log));
    disk.sim.crash(0);
    let (_dir, log) = disk.reopen(Some(7));
    assert_eq!(log.end_offset(), 3);
}

#[test]
fn the_sweep_of_a_first_startup_leaves_an_id_that_the_next_makes_durable() {
    sweep_faults(|case| {
        let disk = TestDisk::new(small_config());
        case.begin(&disk.sim);
        drop(disk.open());
        case.end(&disk.sim);
        // What a failed fsync has dropped, no later one brings back.
        let keeps_changes = !disk.sim.has_power();
        case.restart(&disk.sim);
        let id = disk.open().unwrap().directory_id();
        disk.sim.crash(0);
        assert!(disk.open().unwrap().directory_id() == id || !keeps_changes);
    });
}

/// The log's creator syncs the parent directory separately, and possibly later.
#[test]
fn the_first_flush_of_a_log_makes_its_directory_entry_durable() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let mut log = dir.create_log(&partition(), topic_id(), disk.config.clone(), NOW).unwrap();
    fill(&mut log, 3);
    log.flush().unwrap();
    drop((dir, log));
    disk.sim.crash(0);
    let (_dir, log) = disk.reopen(None);
    assert_eq!(log.end_offset(), 3);
}

/// Housekeeping, the cleaner, directory moves and log creation all write checkpoints independently.
#[test]
fn checkpoints_can_be_written_concurrently() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let log = disk.create(&dir);
    let barrier = std::sync::Barrier::new(3);
    let write = |from: i64| {
        barrier.wait();
        for at in from..from + 3_000 {
            let row = CheckpointRow { recovery_point: at, high_watermark: at, ..row(&log) };
            dir.write_checkpoints([row]).unwrap();
        }
    };
    let recreate = || {
        barrier.wait();
        for _ in 0..3_000 {
            dir.delete_log(&partition(), &disk.create(&dir)).unwrap();
        }
    };
    std::thread::scope(|scope| {
        scope.spawn(|| write(0));
        scope.spawn(|| write(10_000));
        scope.spawn(recreate);
    });
}

#[test]
fn a_recreated_log_does_not_inherit_old_checkpoints() {
    let disk = TestDisk::new(small_config());
    let dir = disk.open().unwrap();
    let mut old = disk.create(&dir);
    fill(&mut old, 30);
    old.flush().unwrap();
    old.advance_start_offset(20).unwrap();
    dir.write_checkpoints([row(&old)]).unwrap();
    dir.delete_log(&partition(), &old).unwrap();
    let mut new = disk.create(&dir);
    fill(&mut new, 2);
    new.flush().unwrap();
    drop((dir, old, new));
    disk.sim.crash(0);
    let (_dir, log) = disk.reopen(None);
    assert_eq!((log.start_offset(), log.end_offset()), (0, 2));
}

#[test]
fn a_changed_config_reaches_running_logs() {
    let disk = TestDisk::new(LogConfig::default());
    let dir = disk.open().unwrap();
    let mut log = disk.create(&dir);
    fill(&mut log, 20);
    assert_eq!(log.segment_count(), 1);
    disk.config.store(Arc::new(small_config()));
    append(&mut log, &batch(&[(NOW, "x")])).unwrap();
    assert_eq!(log.segment_count(), 2);
}

#[test]
fn a_log_is_not_created_over_one_whose_name_differs_in_case() {
    for record_count in [0, 3] {
        let disk = TestDisk::new(small_config());
        disk.sim.ignore_case();
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        fill(&mut log, record_count);
        let namesake =
            dir.create_log(&TopicPartition::new("ORDERS", 0), topic_id(), disk.config.clone(), NOW);
        assert!(namesake.is_err_and(|error| !error.fails_directory()));
        disk.shut_down(dir, log);
        assert_eq!(disk.reopen(Some(7)).1.end_offset(), record_count as i64);
    }
}
