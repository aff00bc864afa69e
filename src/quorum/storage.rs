//! The quorum's directory before Raft runs: it is locked and read, given an identity if the node
//! has to look for its cluster, and finally prepared for appends.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use super::batches;
use super::config::{Founding, MemberConfig, QuorumConfig};
use super::discovery::{Discovery, Newcomer, find_cluster};
use super::error::QuorumError;
use super::history::check_founding;
use super::inbox::Recipient;
use super::log_store::{LogStore, SharedRaftLog};
use super::message::{HelloResponse, Sender};
use super::origin::Origin;
use super::peers::Peers;
use super::state::CommittedState;
use super::state_machine::{remove_stale_snapshots, restore_latest_snapshot};
use super::types::{ReplicaKey, Vote, has_sole_voter};
use super::wal::{self, LoadedWal};
use super::writer::{WalFile, WalWriter, WriteStall};
use ottla_base::common::BrokerId;
use ottla_base::env::{Env, FileLock, Files};
use ottla_base::machine::CommitSink;

const LOCK_FILE_NAME: &str = ".lock";

/// A quorum directory that has been locked and read, ready for [`QuorumStorage::discover`] and then
/// [`super::Quorum::open`]. Until then nothing in it is changed.
pub struct QuorumStorage {
    /// `None` if the directory does not exist yet.
    lock: Option<FileLock>,
    /// `None` if there is neither a log nor an identity yet.
    wal: Option<LoadedWal>,
    state: Arc<CommittedState>,
}

impl QuorumStorage {
    /// Loads the directory and passes to `sink` the snapshot and the later entries that are sure to
    /// be committed, which for a sole voter are all. [`super::Quorum::open`] delivers those later
    /// entries a second time.
    ///
    /// # Errors
    /// [`QuorumError`] if the directory is locked, corrupt or unreadable.
    pub fn load_and_preview(
        files: &Files,
        dir: &Path,
        sink: Arc<dyn CommitSink>,
    ) -> Result<Self, QuorumError> {
        let storage = Self::load(files, dir, sink)?;
        if let Some(LoadedWal { log, .. }) = &storage.wal {
            let first = storage.state.last_applied().map_or(0, |id| id.index) + 1;
            let last = if storage.is_sole_voter() { log.last_log_id() } else { log.committed };
            let indexes = first..=last.map_or(0, |id| id.index);
            let unapplied =
                log.entries.iter().filter(|entry| indexes.contains(&entry.log_id.index));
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
        let lock = if files.try_exists(dir).map_err(QuorumError::io(dir))? {
            Some(lock_dir(files, dir)?)
        } else {
            None
        };
        let wal = wal::load(files, dir)?;
        let state = CommittedState::new(sink);
        if let Some(wal) = &wal {
            restore_latest_snapshot(files, dir, &wal.log, &state)?;
        }
        Ok(Self { lock, wal, state })
    }

    /// Passes to `sink` all entries after the snapshot, even those that may never be committed. It
    /// stops at a corrupt batch, which is reported when the log is applied.
    pub fn preview_whole_log(&self, sink: Arc<dyn CommitSink>) {
        let applied = self.state.last_applied().map_or(0, |id| id.index);
        let entries = self.wal.iter().flat_map(|wal| &wal.log.entries);
        let later = entries.filter(|entry| entry.log_id.index > applied);
        let _ = self.state.preview_into(sink, later.cloned());
    }

    /// The node id and directory id that the log or the identity was created with.
    pub fn owner(&self) -> Option<(BrokerId, uuid::Uuid)> {
        let wal = self.wal.as_ref()?;
        Some((BrokerId(wal.member.node_id), wal.member.directory_id))
    }

    /// Whether this node is a member of some cluster, and has more than an identity.
    pub fn has_log(&self) -> bool {
        self.wal.as_ref().is_some_and(|wal| wal.log.has_cluster())
    }

    /// Whether the log names this node as the only voter.
    pub fn is_sole_voter(&self) -> bool {
        self.wal.as_ref().is_some_and(|wal| {
            wal.log.membership().is_some_and(|membership| has_sole_voter(membership, wal.member))
        })
    }

    /// Finds out which cluster this node belongs to, and attaches the inbox.
    ///
    /// With a log or with [`Founding::Alone`] this writes nothing. Otherwise it says hello to the
    /// contacts for as long as it takes, and makes the member's key durable before any of them relies
    /// on it.
    ///
    /// # Errors
    /// [`QuorumError`] if the directory belongs to another member or another founding than the
    /// other voters, or cannot be written.
    pub async fn discover(
        &mut self,
        config: &MemberConfig,
        env: &Env,
    ) -> Result<Discovery, QuorumError> {
        if let Some(wal) = &self.wal {
            wal.check_owner(&config.dir, config.key)?;
        }
        let has_log = self.has_log();
        let is_settled = has_log || config.founding == Founding::Alone;
        let local = Sender {
            key: config.key,
            address: config.address.clone(),
            cluster_id: config.cluster_id.clone(),
            origin: None,
        };
        let may_found = !is_settled && config.founding != Founding::Never;
        let has_identity = self.wal.is_some();
        let hello = HelloResponse { has_log, has_identity, may_found, ..HelloResponse::default() };
        let newcomer = Newcomer::new(local, hello);
        config.inbox.attach(Recipient::Newcomer(newcomer.clone()));
        if has_log {
            self.check_founding(config, &newcomer.local, env).await?;
            Ok(Discovery::member_of(config.key, config.cluster_id.clone()))
        } else if is_settled {
            Ok(Discovery::founder_alone(config.key, config.cluster_id.clone()))
        } else {
            find_cluster(self, config, &newcomer, env).await
        }
    }

    /// The running member checks this too, but by then it may have rewritten its file.
    async fn check_founding(
        &self,
        config: &MemberConfig,
        local: &Sender,
        env: &Env,
    ) -> Result<(), QuorumError> {
        let Some(LoadedWal { log, .. }) = &self.wal else { return Ok(()) };
        let Some(membership) = log.membership().filter(|_| !self.is_sole_voter()) else {
            return Ok(());
        };
        let local = Sender { origin: log.effective_origin(config.key), ..local.clone() };
        let peers = Peers::new(config, local, env.clone());
        peers.set_membership(membership);
        let result = check_founding(&peers, membership).await;
        result.map_err(|conflict| conflict.into_founding_error(&config.dir))
    }

    /// Makes `key` the durable owner of the directory.
    pub(super) fn write_identity(
        &mut self,
        files: &Files,
        dir: &Path,
        key: ReplicaKey,
    ) -> Result<(), QuorumError> {
        self.lock = Some(self.take_lock(files, dir)?);
        self.wal = Some(wal::create_identity(files, dir, key)?);
        dir.parent()
            .map_or(Ok(()), |parent| files.sync_dir(parent).map_err(QuorumError::io(parent)))
    }

    fn take_lock(&mut self, files: &Files, dir: &Path) -> Result<FileLock, QuorumError> {
        if let Some(lock) = self.lock.take() {
            return Ok(lock);
        }
        files.create_dir_all(dir).map_err(QuorumError::io(dir))?;
        lock_dir(files, dir)
    }

    /// Recovers or creates the WAL, deletes stale snapshots, and starts the writer.
    pub(super) fn into_log_store(
        mut self,
        config: &QuorumConfig,
        stall: WriteStall,
        env: &Env,
    ) -> Result<LogStore, QuorumError> {
        let MemberConfig { dir, address, .. } = &config.member;
        let (files, member) = (&env.files, config.discovery.key);
        let lock = self.take_lock(files, dir)?;
        let is_founder = config.discovery.is_founder && !self.has_log();
        let is_restorable = is_founder || self.is_sole_voter();
        if let Some(wal) = &self.wal {
            wal.check_owner(dir, member)?;
        }
        // The log holds credentials and passwords. Some file systems have no modes, and a directory
        // may belong to another user of the same group, so a failure does not stop the node.
        if let Err(error) = files.restrict_to_owner(dir) {
            let dir = dir.display();
            tracing::warn!(%dir, %error, "cannot keep other users out of the metadata log");
        }
        let recovered = if is_founder {
            let mut voters = config.discovery.cofounders.clone();
            voters.insert(member, address.clone());
            let bootstrap = batches::encode_all(&config.bootstrap_batches, wal::FIRST_TERM as i32);
            let is_shared = voters.len() > 1 || config.expects_other_nodes;
            let origin = is_shared.then(|| Origin::of_founding(env.random.uuid()));
            wal::found(files, dir, member, voters, origin, bootstrap)?
        } else {
            let loaded = self.wal.map_or_else(|| wal::create_identity(files, dir, member), Ok)?;
            loaded.recover(files, dir)?
        };
        remove_stale_snapshots(files, dir, &recovered.log)?;

        let path = dir.join(wal::FILE_NAME);
        let lock = lock.keep_file();
        let on_fatal = config.on_fatal.clone();
        let writer = WalFile::open(files.clone(), path.clone(), lock, &recovered, stall, on_fatal)
            .and_then(|mut file| {
                file.header_owner = recovered.log.origin.map(|_| member);
                WalWriter::start(file, config.write_mode, &env.tasks)
            })
            .map_err(QuorumError::io(&path))?;
        let last_hint_index = recovered.log.committed.map_or(0, |id| id.index);
        let resumes = |vote: &Vote| is_restorable && vote.leader_id.voted_for == Some(member);
        let vote_before_restart = recovered.log.vote.filter(|vote| !resumes(vote));
        let log = SharedRaftLog::new(recovered.log);
        Ok(LogStore {
            member,
            log,
            state: self.state,
            writer,
            last_hint_index,
            vote_before_restart,
        })
    }
}

pub(super) fn lock_dir(files: &Files, dir: &Path) -> Result<FileLock, QuorumError> {
    let lock = files.lock(&dir.join(LOCK_FILE_NAME));
    lock.map_err(|source| match source.kind() {
        ErrorKind::WouldBlock => QuorumError::InUse { path: dir.to_path_buf(), source },
        _ => QuorumError::Io { path: dir.join(LOCK_FILE_NAME), source },
    })
}
