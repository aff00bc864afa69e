//! The local member of the quorum: startup, the `Journal` implementation, and shutdown.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use openraft::{Config, SnapshotPolicy};
use tokio::sync::watch;
use uuid::Uuid;

use super::batches;
use super::error::QuorumError;
use super::frame::WalFrame;
use super::gate::{BATCH_BYTES_MAX, ProposalGate};
use super::log_store::{LogStore, SharedRaftLog};
use super::monitor::{ELECTION_TIMEOUT_MIN, LEADER_LEASE, RaftMonitor, SnapshotTrigger};
use super::network::QuorumNetwork;
use super::state::CommittedState;
use super::state_machine::{StateMachineStore, remove_stale_snapshots, restore_latest_snapshot};
use super::types::{Raft, ReplicaKey};
use super::wal;
use super::writer::{WalFile, WalWriteMode, WalWriter, WriteStall};
use crate::common::{BrokerId, Offset};
use crate::env::{Clock, Env, FileLock, Files};
use crate::machine::{
    CommitSink, Journal, JournalBatch, JournalEntry, JournalError, Leadership, NotReadyError,
};

/// Called at most once, when the quorum cannot continue. See [`super::exit_on_fatal_error`].
pub type FatalErrorHandler = Arc<dyn Fn(&QuorumError) + Send + Sync>;

/// This many entries stay in the log although a snapshot covers them, so that a slightly lagging
/// member can catch up without the snapshot.
const ENTRIES_RETAINED_BEFORE_SNAPSHOT: u64 = 100;
const HEARTBEAT_INTERVAL_MS: u64 = 200;
const LOCK_FILE_NAME: &str = ".lock";

/// The settings of the local quorum member.
pub struct QuorumConfig {
    /// The quorum's directory, which is created if it is missing. It becomes durable only when its
    /// parent is synced, so create it before writing the parent's `meta.properties`, which does
    /// that.
    pub dir: PathBuf,
    pub node_id: BrokerId,
    /// The id of the log directory that holds the log. A node with a wiped disk is a new member.
    pub directory_id: Uuid,
    /// The `host:port` at which other members would reach this one. It is stored in the membership.
    pub address: String,
    /// The first batches of a new log, starting at offset 0. They are ignored if a log exists.
    pub bootstrap_batches: Vec<JournalBatch>,
    pub write_mode: WalWriteMode,
    pub on_fatal: FatalErrorHandler,
}

/// A running quorum member, which for now is the only voter.
pub struct Quorum {
    raft: Raft,
    gate: Arc<ProposalGate>,
    state: Arc<CommittedState>,
    log: SharedRaftLog,
    writer: WalWriter,
    stall: WriteStall,
    clock: Clock,
}

/// A quorum directory that has been locked and read, ready for [`Quorum::open`]. Dropping it leaves
/// the directory unchanged.
pub struct QuorumStorage {
    /// `None` if the directory does not exist yet.
    lock: Option<FileLock>,
    /// `None` if there is no log yet.
    wal: Option<wal::LoadedWal>,
    state: Arc<CommittedState>,
}

impl QuorumStorage {
    /// Loads the directory and passes everything in it to `sink`: the snapshot, then all later
    /// entries, committed or not. [`Quorum::open`] delivers those later entries a second time.
    ///
    /// # Errors
    /// [`QuorumError`] if the directory is locked, corrupt or unreadable.
    pub fn load_and_preview(
        files: &Files,
        dir: &Path,
        sink: Arc<dyn CommitSink>,
    ) -> Result<Self, QuorumError> {
        let storage = Self::load(files, dir, sink)?;
        if let Some(wal) = &storage.wal {
            let snapshot_index = storage.state.applied_state().0.map_or(0, |id| id.index);
            let unapplied =
                wal.log.entries.iter().filter(|entry| entry.log_id.index > snapshot_index);
            let result = storage.state.preview(unapplied.cloned());
            result.map_err(|error| QuorumError::Corrupt {
                path: dir.join(wal::FILE_NAME),
                position: 0,
                reason: error.to_string(),
            })?;
        }
        Ok(storage)
    }

    /// Like [`QuorumStorage::load_and_preview`], but passes only the snapshot to `sink`.
    pub(super) fn load(
        files: &Files,
        dir: &Path,
        sink: Arc<dyn CommitSink>,
    ) -> Result<Self, QuorumError> {
        let lock = if files.exists(dir) { Some(lock_dir(files, dir)?) } else { None };
        let wal = wal::load(files, dir)?;
        let state = CommittedState::new(sink);
        if let Some(wal) = &wal {
            restore_latest_snapshot(files, dir, &wal.log, &state)?;
        }
        Ok(Self { lock, wal, state })
    }

    /// The node id and directory id that the log was created with, or `None` if there is no log.
    pub fn owner(&self) -> Option<(BrokerId, Uuid)> {
        let wal = self.wal.as_ref()?;
        Some((BrokerId(wal.member.node_id), wal.member.directory_id))
    }

    /// Recovers or creates the WAL, deletes stale snapshots, and starts the writer.
    fn into_log_store(
        self,
        config: &QuorumConfig,
        stall: WriteStall,
        env: &Env,
    ) -> Result<LogStore, QuorumError> {
        let QuorumConfig { dir, address, .. } = config;
        let files = &env.files;
        let member = ReplicaKey { node_id: config.node_id.0, directory_id: config.directory_id };
        let lock = match self.lock {
            Some(lock) => lock,
            None => {
                files.create_dir_all(dir).map_err(QuorumError::io(dir))?;
                lock_dir(files, dir)?
            }
        };
        let bootstrap = batches::encode_all(&config.bootstrap_batches, wal::FIRST_TERM as i32);
        let recovered = wal::recover_or_create(files, dir, self.wal, member, address, bootstrap)?;
        remove_stale_snapshots(files, dir, &recovered.log)?;

        let path = dir.join(wal::FILE_NAME);
        let lock = lock.keep_file();
        let on_fatal = config.on_fatal.clone();
        let writer = WalFile::open(files.clone(), path.clone(), lock, &recovered, stall, on_fatal)
            .and_then(|file| WalWriter::start(file, config.write_mode, &env.tasks))
            .map_err(QuorumError::io(&path))?;
        let last_hint_index = recovered.log.committed.map_or(0, |id| id.index);
        let log = SharedRaftLog::new(recovered.log);
        Ok(LogStore { member, log, state: self.state, writer, last_hint_index })
    }
}

impl Quorum {
    /// Opens or creates the log and waits until this node leads. By then the sink has received all
    /// committed records.
    ///
    /// This takes no fsync after a clean shutdown, and two for a new log or after a crash.
    ///
    /// # Errors
    /// [`QuorumError`] if the log cannot be opened or Raft fails to start. Nothing is left running.
    pub async fn open(
        config: QuorumConfig,
        storage: QuorumStorage,
        env: Env,
    ) -> Result<Arc<Self>, QuorumError> {
        // openraft spawns its tasks on the runtime that creates it; use the control runtime.
        let opening =
            env.tasks.clone().spawn_control(Self::open_on_current_runtime(config, storage, env));
        opening.await.map_err(QuorumError::raft)?
    }

    async fn open_on_current_runtime(
        mut config: QuorumConfig,
        storage: QuorumStorage,
        env: Env,
    ) -> Result<Arc<Self>, QuorumError> {
        config.on_fatal = report_first_error_only(config.on_fatal);
        let stall = WriteStall::new(config.write_mode);
        let log_store = storage.into_log_store(&config, stall.clone(), &env)?;
        let LogStore { member, log, state, writer, .. } = log_store.clone();
        let state_machine = StateMachineStore {
            state: state.clone(),
            log: log.clone(),
            writer: writer.clone(),
            dir: config.dir,
        };
        let raft =
            Raft::new(member, Arc::new(raft_config()), QuorumNetwork, log_store, state_machine)
                .await
                .map_err(QuorumError::raft)?;

        let gate = ProposalGate::new(stall.is_stalled.clone());
        let monitor = RaftMonitor {
            member,
            raft: raft.clone(),
            gate: gate.clone(),
            state: state.clone(),
            log: log.clone(),
            env: env.clone(),
            on_fatal: config.on_fatal,
            last_election: None,
            last_snapshot_trigger: SnapshotTrigger::default(),
        };
        env.tasks.spawn_control(gate.clone().run_proposer(raft.clone()));
        let mut monitor_task = env.tasks.spawn_control(monitor.run());
        let mut leadership = gate.leadership();
        tokio::select! {
            biased;
            result = leadership.wait_for(|leadership| leadership.is_leader) => {
                result.map_err(QuorumError::raft)?;
            }
            _ = &mut monitor_task => {
                gate.stop();
                return Err(QuorumError::raft("stopped before this node became the leader"));
            }
        }
        Ok(Arc::new(Self { raft, gate, state, log, writer, stall, clock: env.clock }))
    }

    /// Stops accepting batches, stops Raft and closes the WAL, so that the next startup needs no
    /// recovery. Batches that are appended but not yet committed may be lost.
    ///
    /// # Errors
    /// [`QuorumError`] if the WAL was not closed cleanly.
    pub async fn shutdown(&self) -> Result<(), QuorumError> {
        self.gate.stop();
        tokio::select! {
            biased;
            result = self.close() => result,
            // The writer waits for disk space indefinitely, but shutdown must not.
            () = self.stall.wait_until_persistent(&self.clock) => {
                let source = std::io::Error::other(
                    "out of disk space or resources during shutdown; the next startup will recover",
                );
                Err(QuorumError::Io { path: wal::FILE_NAME.into(), source })
            }
        }
    }

    async fn close(&self) -> Result<(), QuorumError> {
        self.raft.shutdown().await.map_err(QuorumError::raft)?;
        let mut frames = Vec::new();
        if let Some(id) = self.log.lock().committed {
            WalFrame::Committed(id).encode(&mut frames);
        }
        let closing = self.writer.run(move |file| file.close(frames));
        closing.await.map_err(|source| QuorumError::Io { path: wal::FILE_NAME.into(), source })
    }
}

/// Test access to internals that the `Journal` trait hides.
#[cfg(test)]
impl Quorum {
    /// Starts a snapshot. It is written, and the log is purged, in the background.
    pub(super) async fn trigger_snapshot(&self) -> Result<(), QuorumError> {
        self.raft.trigger().snapshot().await.map_err(QuorumError::raft)
    }

    /// Encodes this log as if the node had saved `vote` and crashed before the election ended.
    pub(super) fn encode_log_with_vote(
        &self,
        vote: super::types::Vote,
        member: ReplicaKey,
    ) -> Vec<u8> {
        let mut log = self.log.lock();
        log.vote = Some(vote);
        log.encode_file(member)
    }

    pub(super) async fn propose_bypassing_gate(
        &self,
        batches: bytes::Bytes,
    ) -> super::types::ProposalResult {
        let proposed = self.raft.client_write(super::types::Proposal(batches)).await;
        proposed.expect("committed").data
    }

    /// The index of the last Raft entry.
    pub(super) fn last_index(&self) -> u64 {
        self.log.lock().last_log_id().map_or(0, |id| id.index)
    }
}

impl Drop for Quorum {
    fn drop(&mut self) {
        self.gate.stop();
    }
}

fn lock_dir(files: &Files, dir: &Path) -> Result<FileLock, QuorumError> {
    let lock = files.lock(&dir.join(LOCK_FILE_NAME));
    lock.map_err(|source| match source.kind() {
        ErrorKind::WouldBlock => QuorumError::InUse { path: dir.to_path_buf(), source },
        _ => QuorumError::Io { path: dir.join(LOCK_FILE_NAME), source },
    })
}

/// Wraps `on_fatal` so that it runs only once. A failed write also stops Raft, and the first error
/// is the root cause.
fn report_first_error_only(on_fatal: FatalErrorHandler) -> FatalErrorHandler {
    let has_reported = AtomicBool::new(false);
    Arc::new(move |error| {
        if !has_reported.swap(true, Ordering::Relaxed) {
            on_fatal(error);
        }
    })
}

/// Builds the config as a struct literal, because `Config::default` runs a command-line parser.
#[expect(deprecated, reason = "a literal names every field, `send_snapshot_timeout` included")]
fn raft_config() -> Config {
    Config {
        cluster_name: "ottla".to_owned(),
        election_timeout_min: ELECTION_TIMEOUT_MIN.as_millis() as u64,
        election_timeout_max: LEADER_LEASE.as_millis() as u64,
        heartbeat_interval: HEARTBEAT_INTERVAL_MS,
        install_snapshot_timeout: 10_000,
        send_snapshot_timeout: 0,
        max_payload_entries: 64,
        replication_lag_threshold: 20_000,
        // `RaftMonitor` triggers snapshots, by size as well as by entry count.
        snapshot_policy: SnapshotPolicy::Never,
        snapshot_max_chunk_size: 3 << 20,
        max_in_snapshot_log_to_keep: ENTRIES_RETAINED_BEFORE_SNAPSHOT,
        purge_batch_size: 1,
        enable_tick: true,
        enable_heartbeat: true,
        // `RaftMonitor` runs the election timer.
        enable_elect: false,
    }
}

impl Journal for Quorum {
    fn leadership(&self) -> watch::Receiver<Leadership> {
        self.gate.leadership()
    }

    fn check_ready(&self) -> Result<(), NotReadyError> {
        self.gate.check_ready()
    }

    fn append(
        &self,
        epoch: i32,
        expected_base: Offset,
        batch: JournalBatch,
    ) -> Result<Offset, JournalError> {
        self.gate.append(epoch, expected_base, &batch)
    }

    fn committed(&self) -> watch::Receiver<Offset> {
        self.state.committed()
    }

    fn end_offset(&self) -> Offset {
        self.gate.end_offset()
    }

    fn start_offset(&self) -> Offset {
        self.state.start_offset()
    }

    fn batch_bytes_max(&self) -> usize {
        BATCH_BYTES_MAX
    }

    fn read(&self, from: Offset, bytes_max: usize) -> Result<Vec<JournalEntry>, JournalError> {
        self.state.read(from, bytes_max)
    }
}
