//! Crashes around a purge. The WAL must always have either the entries or a pointer to a snapshot
//! that covers them.

use std::path::Path;
use std::sync::Arc;

use openraft::storage::RaftLogStorage;

use super::crash_tests::{DIR, env_with_disk, new_disk, open};
use super::frame::WalFrame;
use super::log_store::LogStore;
use super::tests::{RecordingSink, append_all, config, numbered_values};
use super::types::{LogId, SnapshotMeta, StoredMembership, log_id};
use super::wal::{self, RaftLog};
use super::writer::WriteStall;
use super::{CheckpointId, QuorumConfig, QuorumStorage, WalWriteMode};
use ottla_base::common::Offset;
use ottla_base::env::{Files, SimFiles};
use ottla_base::machine::testing::on_virtual_time;

/// Founds a log, whose last entry has the index 2, and opens it without Raft.
fn new_store(disk: &SimFiles, write_mode: WalWriteMode) -> LogStore {
    let (env, config) = (env_with_disk(disk), config(Path::new(DIR)));
    let sink = Arc::new(RecordingSink::default());
    let storage = QuorumStorage::load(&env.files, Path::new(DIR), sink).expect("read");
    let config = QuorumConfig { write_mode, ..config };
    storage.into_log_store(&config, WriteStall::new(write_mode), &env).expect("opened")
}

fn snapshot_up_to(store: &LogStore, last: LogId) -> SnapshotMeta {
    let membership = store.log.lock().membership().cloned().expect("a membership");
    SnapshotMeta {
        last_log_id: Some(last),
        last_membership: StoredMembership::new(Some(log_id(0, 0)), membership),
        snapshot_id: CheckpointId { end_offset: last.index as Offset, epoch: 1 }.file_stem(),
    }
}

fn log_after_power_loss(disk: &SimFiles) -> RaftLog {
    disk.crash(1);
    wal::load(&Files::Sim(disk.clone()), Path::new(DIR)).expect("read").expect("a log").log
}

/// openraft purges for a leader's snapshot while the state machine is still saving that.
#[test]
fn a_purge_ahead_of_its_snapshot_leaves_the_entries_in_the_file() {
    let disk = new_disk();
    on_virtual_time(async {
        let mut store = new_store(&disk, WalWriteMode::Inline);
        store.purge(log_id(2, 50)).await.expect("purged");
    });
    let log = log_after_power_loss(&disk);
    assert_eq!((log.last_purged, log.entries.len()), (None, 3));
}

/// The pointer and the purge share a write, of which a power loss may keep only the beginning.
#[test]
fn a_pointer_to_a_leaders_snapshot_implies_the_purge() {
    let disk = new_disk();
    on_virtual_time(async {
        let store = new_store(&disk, WalWriteMode::Inline);
        let mut frames = Vec::new();
        WalFrame::Snapshot(snapshot_up_to(&store, log_id(2, 50))).encode(&mut frames);
        store.writer.run(move |file| file.append(&frames, true)).await.expect("written");
    });
    let log = log_after_power_loss(&disk);
    assert_eq!((log.last_purged, log.entries.len()), (Some(log_id(2, 50)), 0));
}

/// Saving a snapshot deletes the previous one, so the rewritten file must not point to that.
#[test]
fn a_purge_that_waits_behind_a_newer_snapshot_points_to_it() {
    let disk = new_disk();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let newer = runtime.expect("a runtime").block_on(async {
        let mut store = new_store(&disk, WalWriteMode::DedicatedThread);
        let [older, newer] = [1, 2].map(|index| snapshot_up_to(&store, log_id(1, index)));
        store.log.lock().snapshot = Some(older);
        let (release, blocked) = std::sync::mpsc::channel::<()>();
        let (log, saved) = (store.log.clone(), newer.clone());
        store.writer.submit(move |_| {
            let _ = blocked.recv();
            log.lock().snapshot = Some(saved);
        });
        // The purge is polled first, so it has encoded its file when the writer goes on.
        let (result, ()) = tokio::join!(store.purge(log_id(1, 1)), async { drop(release) });
        result.expect("purged");
        newer
    });
    assert_eq!(log_after_power_loss(&disk).snapshot, Some(newer));
}

#[test]
fn a_memory_ceiling_limits_the_retained_log() {
    let disk = new_disk();
    on_virtual_time(async {
        let config = QuorumConfig { log_bytes_max: 512, ..config(Path::new(DIR)) };
        let (quorum, _) = open(&disk, config).await;
        for index in 0..90 {
            append_all(&quorum, &numbered_values(index..index + 1)).await;
            quorum.member.env.clock.sleep(std::time::Duration::from_millis(10)).await;
        }
        assert!(quorum.committed_batches(0).len() < 45);
        assert!(quorum.member.log.lock().entries.len() < 45);
    });
}
