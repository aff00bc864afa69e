//! One member of the quorum: opening, the `Journal` over it, shutting down.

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
use super::network::QuorumNetwork;
use super::snapshots::{StateMachineStore, remove_stale_snapshots, restore_latest_snapshot};
use super::state::CommittedState;
use super::types::{Raft, ReplicaKey};
use super::wal;
use super::watch::{ELECTION_TIMEOUT_MIN, LEADER_LEASE, RaftMonitor};
use super::writer::{WalFile, WalWriteMode, WalWriter, WriteStall};
use crate::common::{BrokerId, Offset};
use crate::env::{Clock, Env, FileLock, Files};
use crate::machine::{
    CommitSink, Journal, JournalBatch, JournalEntry, JournalError, Leadership, NotReadyError,
};

/// Told once, by name, when the quorum cannot go on; see [`super::end_process`].
pub type FatalErrorHandler = Arc<dyn Fn(&QuorumError) + Send + Sync>;

/// Entries behind a snapshot that stay in the log, for members that are a little late.
const ENTRIES_RETAINED_BEFORE_SNAPSHOT: u64 = 100;
const HEARTBEAT_INTERVAL_MS: u64 = 200;
const LOCK_FILE_NAME: &str = ".lock";

/// What a member needs to know of itself.
pub struct QuorumConfig {
    /// The quorum's own directory, made if missing. Its name is durable once its parent is
    /// synced: make it before the parent's `meta.properties` is written, which does that.
    pub dir: PathBuf,
    pub node_id: BrokerId,
    /// Of the disk that the log is on: a wiped disk is another member.
    pub directory_id: Uuid,
    /// Where other members would reach this one, `host:port`; kept in the membership.
    pub address: String,
    /// What a fresh log begins with, from offset 0 on. Not looked at when there is a log.
    pub bootstrap_batches: Vec<JournalBatch>,
    pub write_mode: WalWriteMode,
    pub on_fatal: FatalErrorHandler,
}

/// A running member. In this version it is the only voter.
pub struct Quorum {
    raft: Raft,
    gate: Arc<ProposalGate>,
    state: Arc<CommittedState>,
    log: SharedRaftLog,
    writer: WalWriter,
    stall: WriteStall,
    clock: Clock,
}

/// The log of a directory, held and read; dropped, the directory is as it was.
pub struct QuorumStorage {
    /// `None`: there is no directory yet.
    lock: Option<FileLock>,
    wal: Option<wal::LoadedWal>,
    state: Arc<CommittedState>,
}

impl QuorumStorage {
    /// Reads the log in `dir` and tells `sink` all that it says. Whoever opens the log with it is
    /// told of the entries behind the snapshot once more.
    ///
    /// # Errors
    /// [`QuorumError`].
    pub fn load_and_preview(
        files: &Files,
        dir: &Path,
        sink: Arc<dyn CommitSink>,
    ) -> Result<Self, QuorumError> {
        let found = Self::load(files, dir, sink)?;
        if let Some(read) = &found.wal {
            let applied = found.state.applied_state().0.map_or(0, |id| id.index);
            let behind = read.log.entries.iter().filter(|entry| entry.log_id.index > applied);
            let told = found.state.preview(behind.cloned());
            told.map_err(|error| QuorumError::Corrupt {
                path: dir.join(wal::FILE_NAME),
                position: 0,
                reason: error.to_string(),
            })?;
        }
        Ok(found)
    }

    /// As [`Found::look`], but of what is in the snapshot only.
    pub(super) fn load(
        files: &Files,
        dir: &Path,
        sink: Arc<dyn CommitSink>,
    ) -> Result<Self, QuorumError> {
        let lock = if files.exists(dir) { Some(lock_dir(files, dir)?) } else { None };
        let (read, state) = (wal::load(files, dir)?, CommittedState::new(sink));
        if let Some(read) = &read {
            restore_latest_snapshot(files, dir, &read.log, &state)?;
        }
        Ok(Self { lock, wal: read, state })
    }

    /// Whose log it is: a node, and the directory whose disk it was made on. `None`: there is none.
    pub fn owner(&self) -> Option<(BrokerId, Uuid)> {
        let read = self.wal.as_ref()?;
        Some((BrokerId(read.member.node_id), read.member.directory_id))
    }
}

impl Quorum {
    /// Opens the log, or makes one, and returns when this node leads it: what was committed has
    /// been told to the sink by then. A fresh directory costs two fsyncs, a log closed in order
    /// none, any other two.
    ///
    /// # Errors
    /// [`QuorumError`]; nothing runs then.
    pub async fn open(
        config: QuorumConfig,
        found: QuorumStorage,
        env: Env,
    ) -> Result<Arc<Self>, QuorumError> {
        // openraft spawns where it is made.
        let opening =
            env.tasks.clone().spawn_control(Self::open_on_current_runtime(config, found, env));
        opening.await.map_err(|error| QuorumError::Raft(error.to_string()))?
    }

    async fn open_on_current_runtime(
        config: QuorumConfig,
        found: QuorumStorage,
        env: Env,
    ) -> Result<Arc<Self>, QuorumError> {
        let member = ReplicaKey { node_id: config.node_id.0, directory_id: config.directory_id };
        let files = env.files.clone();
        let (dir, QuorumStorage { lock: held, wal: read, state }) = (config.dir, found);
        let lock = match held {
            Some(lock) => lock,
            None => {
                files.create_dir_all(&dir).map_err(QuorumError::io(&dir))?;
                lock_dir(&files, &dir)?
            }
        };
        let first = batches::encode_all(&config.bootstrap_batches, wal::FIRST_TERM as i32);
        let opened = wal::recover_or_create(&files, &dir, read, member, &config.address, first)?;
        remove_stale_snapshots(&files, &dir, &opened.log)?;
        let log = SharedRaftLog::new(opened.log);

        let path = dir.join(wal::FILE_NAME);
        let on_fatal = report_first_error_only(config.on_fatal);
        let full = WriteStall::new(config.write_mode);
        let known = (opened.valid_bytes, opened.durable_bytes);
        let file = WalFile::open(
            files,
            path.clone(),
            lock.keep_file(),
            known,
            full.clone(),
            on_fatal.clone(),
        );
        let file = file.map_err(QuorumError::io(&path))?;
        let writer = WalWriter::start(file, config.write_mode, &env.tasks)
            .map_err(QuorumError::io(&path))?;
        let hinted = log.lock().committed.map_or(0, |id| id.index);
        let log_store = LogStore {
            member,
            log: log.clone(),
            state: state.clone(),
            writer: writer.clone(),
            last_hint_index: hinted,
        };
        let state_store = StateMachineStore {
            state: state.clone(),
            log: log.clone(),
            writer: writer.clone(),
            dir,
        };
        let engine = |error: String| QuorumError::Raft(error);
        let raft =
            Raft::new(member, Arc::new(raft_config()), QuorumNetwork, log_store, state_store);
        let raft = raft.await.map_err(|error| engine(error.to_string()))?;

        let gate = ProposalGate::new(full.is_stalled.clone());
        let watch = RaftMonitor {
            member,
            raft: raft.clone(),
            gate: gate.clone(),
            state: state.clone(),
            log: log.clone(),
            env: env.clone(),
            on_fatal,
            last_election: None,
            last_snapshot_trigger: (0, 0),
        };
        env.tasks.spawn_control(gate.clone().run_proposer(raft.clone()));
        let mut watching = env.tasks.spawn_control(watch.run());
        let mut leadership = gate.leadership();
        tokio::select! {
            biased;
            led = leadership.wait_for(|leadership| leadership.is_leader) => {
                led.map_err(|error| engine(error.to_string()))?;
            }
            _ = &mut watching => {
                gate.stop();
                return Err(engine("it ended at its start".into()));
            }
        }
        Ok(Arc::new(Self { raft, gate, state, log, writer, stall: full, clock: env.clock }))
    }

    /// Stops taking batches, ends the engine, and closes the log in order, so that the next start
    /// believes it as it is. What was appended and is not committed yet may be lost.
    ///
    /// # Errors
    /// [`QuorumError`]: the log was not closed in order.
    pub async fn shutdown(&self) -> Result<(), QuorumError> {
        self.gate.stop();
        tokio::select! {
            biased;
            closed = self.close() => closed,
            // The writer waits for room for as long as it takes, which a stop cannot.
            () = self.stall.wait_until_persistent(&self.clock) => {
                let source = std::io::Error::other("there is no room to close it, the next start recovers");
                Err(QuorumError::Io { path: wal::FILE_NAME.into(), source })
            }
        }
    }

    async fn close(&self) -> Result<(), QuorumError> {
        self.raft.shutdown().await.map_err(|error| QuorumError::Raft(error.to_string()))?;
        let mut frames = Vec::new();
        if let Some(id) = self.log.lock().committed {
            WalFrame::Committed(id).encode(&mut frames);
        }
        let closing = self.writer.run(move |file| file.close(frames));
        closing.await.map_err(|source| QuorumError::Io { path: wal::FILE_NAME.into(), source })
    }

    /// Makes a snapshot of what is committed now, and lets the log before it go; both happen in
    /// the background.
    ///
    /// # Errors
    /// [`QuorumError::Engine`]: it has ended.
    pub async fn trigger_snapshot(&self) -> Result<(), QuorumError> {
        let asked = self.raft.trigger().snapshot().await;
        asked.map_err(|error| QuorumError::Raft(error.to_string()))
    }
}

/// What tests of this room see and do beside the seam.
#[cfg(test)]
impl Quorum {
    /// A log file like ours, but of a node that asked for `vote` and fell before the answer.
    pub(super) fn encode_log_with_vote(
        &self,
        vote: super::types::Vote,
        member: ReplicaKey,
    ) -> Vec<u8> {
        let mut content = self.log.lock();
        content.vote = Some(vote);
        content.encode_file(member)
    }

    /// Proposes whole batches past the gate.
    pub(super) async fn propose_bypassing_gate(
        &self,
        batches: bytes::Bytes,
    ) -> super::types::ProposalResult {
        let proposed = self.raft.client_write(super::types::Proposal(batches)).await;
        proposed.expect("committed").data
    }

    /// Index of the newest Raft entry.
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

/// A failed write ends the engine as well; the first reason is the one to tell.
fn report_first_error_only(on_fatal: FatalErrorHandler) -> FatalErrorHandler {
    let told = AtomicBool::new(false);
    Arc::new(move |error| {
        if !told.swap(true, Ordering::Relaxed) {
            on_fatal(error);
        }
    })
}

/// A literal, since `Config::default` runs a command-line parser.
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
        // By bytes and entries, which `Watch` looks at.
        snapshot_policy: SnapshotPolicy::Never,
        snapshot_max_chunk_size: 3 << 20,
        max_in_snapshot_log_to_keep: ENTRIES_RETAINED_BEFORE_SNAPSHOT,
        purge_batch_size: 1,
        enable_tick: true,
        enable_heartbeat: true,
        // The election timer is `Watch`'s.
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
