//! openraft's state machine. It applies committed entries to [`CommittedState`], and builds,
//! installs and serves snapshots.

use std::io::{self, Cursor};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::storage::RaftStateMachine;
use openraft::{AnyError, OptionalSend, RaftSnapshotBuilder, Snapshot, StorageIOError};

use super::checkpoint::{self, CheckpointId};
use super::error::QuorumError;
use super::frame::WalFrame;
use super::log_store::SharedRaftLog;
use super::state::{CommittedState, StateCapture};
use super::types::{
    LogId, ProposalResult, RaftEntry, RaftStorageError, SnapshotMeta, StoredMembership, TypeConfig,
};
use super::wal::RaftLog;
use super::writer::{WalFile, WalWriter};
use ottla_base::env::{Clock, Files};
use ottla_base::machine::JournalRecord;

/// How often a snapshot that waits for disk space looks at it.
const ROOM_CHECK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(super) struct StateMachineStore {
    pub state: Arc<CommittedState>,
    pub log: SharedRaftLog,
    pub writer: WalWriter,
    pub dir: PathBuf,
    pub clock: Clock,
}

/// Builds one snapshot. The state is captured when the builder is created, so entries that are
/// applied later do not leak into it.
pub(super) struct SnapshotBuilder {
    store: StateMachineStore,
    capture: Option<StateCapture>,
}

type SavedSnapshot = (SnapshotMeta, Arc<Vec<u8>>);

impl StateMachineStore {
    async fn has_room_for(&self, records: &[JournalRecord]) -> bool {
        let size_bytes = records.iter().map(|record| record.size_bytes() as u64 + 30).sum();
        // A writer that has failed says so at the write.
        self.writer.run(move |file| Ok(file.has_room_for(size_bytes))).await.unwrap_or(true)
    }

    /// Stands in for a snapshot file that cannot be read. No entry is applied meanwhile, so a full disk
    /// is not waited for.
    async fn replace_snapshot(&self) -> io::Result<Snapshot<TypeConfig>> {
        let capture = self.state.capture();
        if self.has_room_for(&capture.records).await {
            return self.save_capture(capture).await;
        }
        let content = checkpoint::encode(capture.id, &capture.records, capture.last_timestamp_ms);
        Ok(to_raft_snapshot(meta_of(&capture), &content))
    }

    async fn save_capture(&self, capture: StateCapture) -> io::Result<Snapshot<TypeConfig>> {
        let meta = meta_of(&capture);
        let encode =
            move || checkpoint::encode(capture.id, &capture.records, capture.last_timestamp_ms);
        let (meta, content) = self.save_snapshot(meta, None, encode).await?;
        Ok(to_raft_snapshot(meta, &content))
    }

    /// Writes the snapshot file, points the WAL at it, and then deletes the previous snapshot. The
    /// entries up to `purged` are dropped from the WAL in the same write.
    async fn save_snapshot(
        &self,
        meta: SnapshotMeta,
        purged: Option<LogId>,
        encode: impl FnOnce() -> Vec<u8> + Send + 'static,
    ) -> io::Result<SavedSnapshot> {
        let id = CheckpointId::parse(&meta.snapshot_id);
        let id = id.ok_or_else(|| io::Error::other("the snapshot id is malformed"))?;
        let dir = self.dir.clone();
        let log = self.log.clone();
        let saving = self.writer.run(move |file: &mut WalFile| {
            let content = encode();
            let latest = log.lock().snapshot.as_ref().and_then(|latest| latest.last_log_id);
            if latest > meta.last_log_id {
                // A leader's snapshot has overtaken this one while it was being built.
                return Ok((meta, Arc::new(content)));
            }
            file.write_snapshot_file(&dir.join(id.file_name()), &content)?;
            let mut frames = Vec::new();
            WalFrame::Snapshot(meta.clone()).encode(&mut frames);
            if let Some(purged) = purged {
                WalFrame::Purged(purged).encode(&mut frames);
            }
            file.append(&frames, true)?;
            let previous = log.lock().snapshot.replace(meta.clone());
            let previous = previous.and_then(|meta| CheckpointId::parse(&meta.snapshot_id));
            if let Some(previous) = previous.filter(|previous| *previous != id) {
                // If this fails, the next startup removes the file.
                let _ = file.files.remove_file(&dir.join(previous.file_name()));
            }
            Ok((meta, Arc::new(content)))
        });
        saving.await
    }
}

/// Loads the snapshot that `log` points to, if any, into `state`.
///
/// # Errors
/// [`QuorumError::Corrupt`] or [`QuorumError::Io`] if the snapshot is corrupt or missing.
pub(super) fn restore_latest_snapshot(
    files: &Files,
    dir: &Path,
    log: &RaftLog,
    state: &CommittedState,
) -> Result<(), QuorumError> {
    let corrupt = |path: PathBuf, position, reason: &str| {
        Err(QuorumError::Corrupt { path, position, reason: reason.to_owned() })
    };
    match (&log.snapshot, log.checkpoint_id()) {
        (Some(meta), Some(id)) => {
            let path = dir.join(id.file_name());
            let file = Bytes::from(files.read(&path).map_err(QuorumError::io(&path))?);
            match checkpoint::decode(&file) {
                Ok(records) => {
                    let membership = meta.last_membership.clone();
                    state.install_snapshot(id, meta.last_log_id, membership, &records);
                    Ok(())
                }
                Err((position, reason)) => corrupt(path, position, &reason),
            }
        }
        (None, _) if log.last_purged.is_none() => Ok(()),
        _ => corrupt(dir.to_path_buf(), 0, "the log has no valid pointer to its snapshot"),
    }
}

/// Deletes the snapshot files that `log` does not point to. They have either been superseded, or a
/// crash came before their pointer was written.
///
/// # Errors
/// [`QuorumError::Io`] if the directory cannot be listed or a file cannot be deleted.
pub(super) fn remove_stale_snapshots(
    files: &Files,
    dir: &Path,
    log: &RaftLog,
) -> Result<(), QuorumError> {
    let latest = log.checkpoint_id();
    for entry in files.list(dir).map_err(QuorumError::io(dir))? {
        let id = CheckpointId::from_file_name(&entry.name);
        if id.is_some() && id != latest {
            files.remove_file(&dir.join(&entry.name)).map_err(QuorumError::io(dir))?;
        }
    }
    Ok(())
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    async fn build_snapshot(&mut self) -> Result<Snapshot<TypeConfig>, RaftStorageError> {
        let already_built = || {
            StorageIOError::write_snapshot(None, AnyError::error("the snapshot was already built"))
        };
        let capture = self.capture.take().ok_or_else(already_built)?;
        // This waits outside the writer, which goes on appending.
        while !self.store.has_room_for(&capture.records).await {
            self.store.clock.sleep(ROOM_CHECK_INTERVAL).await;
        }
        self.store.save_capture(capture).await.map_err(snapshot_write_error)
    }
}

fn snapshot_write_error(error: io::Error) -> RaftStorageError {
    StorageIOError::write_snapshot(None, &error).into()
}

fn meta_of(capture: &StateCapture) -> SnapshotMeta {
    SnapshotMeta {
        last_log_id: capture.last_applied,
        last_membership: capture.membership.clone(),
        snapshot_id: capture.id.file_stem(),
    }
}

fn to_raft_snapshot(meta: SnapshotMeta, content: &[u8]) -> Snapshot<TypeConfig> {
    Snapshot { meta, snapshot: Box::new(Cursor::new(content.to_vec())) }
}

impl RaftStateMachine<TypeConfig> for StateMachineStore {
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<LogId>, StoredMembership), RaftStorageError> {
        Ok(self.state.applied_state())
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<ProposalResult>, RaftStorageError>
    where
        I: IntoIterator<Item = RaftEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let results = self.state.apply(entries);
        Ok(results.map_err(|error| StorageIOError::read_logs(&error))?)
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder { store: self.clone(), capture: Some(self.state.capture()) }
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<Cursor<Vec<u8>>>, RaftStorageError> {
        Ok(Box::default())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: Box<Cursor<Vec<u8>>>,
    ) -> Result<(), RaftStorageError> {
        let invalid = |reason: String| {
            StorageIOError::read_snapshot(Some(meta.signature()), AnyError::error(reason))
        };
        let content = Bytes::from(snapshot.into_inner());
        let id = CheckpointId::parse(&meta.snapshot_id)
            .ok_or_else(|| invalid(format!("`{}` is not a valid snapshot id", meta.snapshot_id)))?;
        let records: Vec<JournalRecord> = checkpoint::decode(&content)
            .map_err(|(position, reason)| invalid(format!("{position}: {reason}")))?;
        let result =
            self.save_snapshot(meta.clone(), meta.last_log_id, move || content.to_vec()).await;
        result.map_err(|error| StorageIOError::write_snapshot(Some(meta.signature()), &error))?;
        self.state.install_snapshot(id, meta.last_log_id, meta.last_membership.clone(), &records);
        Ok(())
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<Snapshot<TypeConfig>>, RaftStorageError> {
        let dir = self.dir.clone();
        let log = self.log.clone();
        let reading = self.writer.run(move |file| {
            // This runs as a writer job so that a newer snapshot cannot delete the file meanwhile.
            let Some(meta) = log.lock().snapshot.clone() else { return Ok(None) };
            let id = CheckpointId::parse(&meta.snapshot_id);
            let id = id.ok_or_else(|| io::Error::other("the snapshot id is malformed"))?;
            let path = dir.join(id.file_name());
            let content = file.read_snapshot_file(&path).and_then(checkpoint::verify);
            let content = content.map_err(|error| {
                io::Error::other(format!("cannot read `{}`: {error}", path.display()))
            })?;
            Ok(Some(to_raft_snapshot(meta, &content)))
        });
        match reading.await {
            Ok(snapshot) => Ok(snapshot),
            // A sole voter is starting, and has read this file a moment ago.
            Err(error) if self.state.is_previewing() => {
                Err(StorageIOError::read_snapshot(None, &error).into())
            }
            Err(error) => {
                tracing::error!(%error, "cannot read the metadata snapshot, writing it anew");
                self.replace_snapshot().await.map(Some).map_err(snapshot_write_error)
            }
        }
    }
}
