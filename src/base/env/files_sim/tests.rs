//! Tests of the simulated file system, and of its agreement with the real one.

use super::*;
use crate::env::{File, Files, is_resource_shortage};

const DIR: &str = "/data";

fn sim_disk() -> (SimFiles, Files) {
    let sim = SimFiles::default();
    let files = Files::Sim(sim.clone());
    files.create_dir_all(Path::new(DIR)).unwrap();
    files.sync_dir(Path::new("/")).unwrap();
    (sim, files)
}

fn path(name: &str) -> PathBuf {
    Path::new(DIR).join(name)
}

fn create_file(files: &Files, name: &str, content: &[u8]) -> File {
    let file = files.open(&path(name), OpenMode::CreateNew).unwrap();
    file.write_all_at(&[content], 0).unwrap();
    file
}

#[test]
fn synced_file_in_a_synced_directory_survives_every_crash() {
    for seed in 0..64 {
        let (sim, files) = sim_disk();
        let file = create_file(&files, "a", b"safe");
        file.sync_data().unwrap();
        files.sync_dir(Path::new(DIR)).unwrap();
        file.write_all_at(&[b"more"], 4).unwrap();
        sim.crash(seed);
        assert_eq!(&files.read(&path("a")).unwrap()[..4], b"safe", "seed {seed}");
    }
}

#[test]
fn unsynced_writes_may_be_lost_torn_or_retained() {
    let outcomes = (0..64).map(|seed| {
        let (sim, files) = sim_disk();
        create_file(&files, "a", &[7; 2_000]);
        files.sync_dir(Path::new(DIR)).unwrap();
        sim.crash(seed);
        files.read(&path("a")).unwrap()
    });
    let outcomes: std::collections::BTreeSet<Vec<u8>> = outcomes.collect();
    assert!(outcomes.contains(&vec![]) && outcomes.contains(&vec![7; 2_000]));
    assert!(outcomes.len() > 4, "some are torn: {}", outcomes.len());
}

#[test]
fn an_overwritten_header_is_old_or_new() {
    let outcomes = (0..64).map(|seed| {
        let (sim, files) = sim_disk();
        files.write_atomic(&path("a"), b"old, rest").unwrap();
        let file = files.open(&path("a"), OpenMode::ReadWrite).unwrap();
        file.write_all_at(&[b"new"], 0).unwrap();
        sim.inject_fault(FileOp::Write, 0, 5);
        assert!(file.write_all_at(&[b"bad"], 0).is_err());
        sim.crash(seed);
        String::from_utf8(files.read(&path("a")).unwrap()).unwrap()
    });
    let outcomes: std::collections::BTreeSet<String> = outcomes.collect();
    assert_eq!(Vec::from_iter(outcomes), ["new, rest", "old, rest"]);
}

#[test]
fn a_kill_keeps_the_page_cache_and_frees_the_lock() {
    let (sim, files) = sim_disk();
    let lock = files.lock(&path(".lock")).unwrap();
    assert!(files.lock(&path(".lock")).is_err());
    let file = create_file(&files, "a", b"cached");
    sim.kill();
    assert_eq!(files.read(&path("a")).unwrap(), b"cached");
    assert!(file.write_all_at(&[b"x"], 0).is_err(), "the old handle is stale");
    let new_lock = files.lock(&path(".lock")).unwrap();
    drop(lock);
    assert!(files.lock(&path(".lock")).is_err(), "the old guard does not free the new lock");
    drop(new_lock);
    assert!(files.lock(&path(".lock")).is_ok());
}

#[test]
fn atomic_replacement_leaves_old_or_new() {
    let contents = (0..64).map(|seed| {
        let (sim, files) = sim_disk();
        files.write_atomic(&path("a"), b"old").unwrap();
        // Fail the directory's fsync, so that the rename may be lost.
        sim.inject_fault(FileOp::Sync, 1, 5);
        assert!(files.write_atomic(&path("a"), b"new").is_err());
        sim.crash(seed);
        files.read(&path("a")).unwrap()
    });
    for content in contents {
        assert!(content == b"old" || content == b"new", "{content:?}");
    }
}

#[test]
fn faults_hit_the_nth_call_once_and_tear_writes() {
    let (sim, files) = sim_disk();
    let file = create_file(&files, "a", b"");
    sim.inject_fault(FileOp::Write, 1, 28);
    file.write_all_at(&[b"ab", b"cd"], 0).unwrap();
    let error = file.write_all_at(&[b"efgh"], 4).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    assert_eq!(files.read(&path("a")).unwrap(), b"abcdef");
    file.write_all_at(&[b"efgh"], 4).unwrap();
    assert_eq!(files.read(&path("a")).unwrap(), b"abcdefgh");
}

#[test]
fn failed_fsync_drops_the_pending_writes() {
    let (sim, files) = sim_disk();
    let file = create_file(&files, "a", b"lost");
    files.sync_dir(Path::new(DIR)).unwrap();
    sim.inject_fault(FileOp::Sync, 0, 5);
    assert!(file.sync_data().is_err());
    file.sync_data().unwrap();
    sim.crash(0);
    assert_eq!(files.read(&path("a")).unwrap(), b"");
}

#[test]
fn failed_open_is_a_resource_shortage_but_failed_fsync_is_not() {
    let (sim, files) = sim_disk();
    let file = create_file(&files, "a", b"whole");
    for errno in [24, 12, 4] {
        sim.inject_fault(FileOp::Open, 0, errno);
        assert!(is_resource_shortage(&files.open(&path("b"), OpenMode::Create).err().unwrap()));
        assert!(!files.try_exists(&path("b")).unwrap());
        // `sync_dir` retries only a limited number of times.
        (0..7).for_each(|_| sim.inject_fault(FileOp::Open, 0, errno));
        assert!(is_resource_shortage(&files.sync_dir(Path::new(DIR)).unwrap_err()));
        files.sync_dir(Path::new(DIR)).unwrap();
        sim.inject_fault(FileOp::SyncData, 0, errno);
        assert!(!is_resource_shortage(&file.sync_data().unwrap_err()), "not retriable");
    }
    // fsync reports ENOSPC or EDQUOT on thin-provisioned volumes and network file systems.
    for errno in [28, 122] {
        sim.inject_fault(FileOp::SyncData, 0, errno);
        assert_eq!(file.sync_data().unwrap_err().kind(), io::ErrorKind::Other, "{errno}");
    }
}

#[test]
fn real_and_simulated_files_behave_alike() {
    let real = tempfile::tempdir().unwrap();
    let (_, sim) = sim_disk();
    for (files, dir) in [(Files::Real, real.path()), (sim, Path::new(DIR))] {
        let file = files.open(&dir.join("b"), OpenMode::Create).unwrap();
        file.write_all_at(&[b"01", b"", b"2345", b"67", b"89"], 0).unwrap();
        let mut out = vec![b'>'];
        file.read_append(&mut out, 2, 3).unwrap();
        assert_eq!(out, b">234");
        assert_eq!(
            file.read_append(&mut out, 8, 3).unwrap_err().kind(),
            io::ErrorKind::UnexpectedEof
        );
        assert_eq!(out, b">234");
        let mut buffer = [0; 4];
        assert_eq!(file.read_at(&mut buffer, 8).unwrap(), 2);
        assert_eq!(&buffer, b"89\0\0");
        file.set_len(5).unwrap();
        assert_eq!(files.file_size(&dir.join("b")).unwrap(), 5);
        file.sync_data().unwrap();
        files.create_dir_all(&dir.join("d/e")).unwrap();
        files.write(&dir.join("d/e/f"), b"x").unwrap();
        files.rename(&dir.join("d"), &dir.join("g")).unwrap();
        assert_eq!(files.read(&dir.join("g/e/f")).unwrap(), b"x");
        let names: Vec<String> = files.list(dir).unwrap().into_iter().map(|e| e.name).collect();
        assert_eq!(names, ["b", "g"]);
        files.remove_dir_all(&dir.join("g")).unwrap();
        assert!(
            !files.try_exists(&dir.join("g/e/f")).unwrap()
                && files.try_exists(&dir.join("b")).unwrap()
        );
        assert!(files.open(&dir.join("b"), OpenMode::CreateNew).is_err());
        assert!(files.open(&dir.join("c"), OpenMode::Read).is_err());
    }
}
