//! The in-memory Raft log, and how it is loaded from the write-ahead log (WAL), recovered after a
//! crash, or created for a new cluster. The file format is in `frame.rs`.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;

use bytes::Bytes;
use openraft::{BasicNode, EntryPayload};

use super::checkpoint::CheckpointId;
use super::error::QuorumError;
use super::frame::{WalFrame, scan};
use super::origin::Origin;
use super::types::{
    LogId, Membership, Proposal, RaftEntry, ReplicaKey, SnapshotMeta, Vote, log_id,
};
use ottla_base::common::IntoBTree;
use ottla_base::env::{Files, OpenMode};

/// The name of the WAL file, which holds the entries, the vote and a pointer to the latest
/// snapshot.
pub const FILE_NAME: &str = "quorum.log";
/// The term of the first leader, and thus the epoch of the bootstrap records.
pub(super) const FIRST_TERM: u64 = 1;

/// The contents of the WAL in memory. Loaded payloads are slices of the buffer it was read into.
#[derive(Debug, Default)]
pub(super) struct RaftLog {
    /// Consecutive entries, starting directly after `last_purged`.
    pub entries: VecDeque<RaftEntry>,
    pub last_purged: Option<LogId>,
    pub vote: Option<Vote>,
    pub committed: Option<LogId>,
    pub snapshot: Option<SnapshotMeta>,
    /// See [`WalFrame::Origin`].
    pub origin: Option<Origin>,
    /// The total payload size of the entries loaded or appended since startup. It never decreases.
    pub appended_bytes: usize,
    /// Whether a purge is rewriting the file. Raft does nothing else until that is done.
    pub is_being_rewritten: bool,
}

impl RaftLog {
    /// Rebuilds the log from `frames`. The flag says whether they end with a clean shutdown.
    fn replay(frames: Vec<WalFrame>) -> (Self, bool) {
        let mut log = Self::default();
        let mut had_clean_shutdown = false;
        for frame in frames {
            had_clean_shutdown = matches!(frame, WalFrame::CleanShutdown);
            match frame {
                WalFrame::FileHeader { .. }
                | WalFrame::SyncMarker { .. }
                | WalFrame::CleanShutdown => {}
                WalFrame::Vote(vote) => log.vote = Some(vote),
                WalFrame::Entry(entry) => log.push(entry),
                WalFrame::Truncate(index) => log.truncate(index),
                WalFrame::Purged(id) => log.purge(id),
                WalFrame::Committed(id) => log.committed = Some(id),
                WalFrame::Snapshot(meta) => log.snapshot = Some(meta),
                WalFrame::Origin(origin) => log.origin = Some(origin),
            }
        }
        // A crash may have come between the pointer to a leader's snapshot and the purge.
        let covered = log.snapshot.as_ref().and_then(|meta| meta.last_log_id);
        let last_index = log.last_log_id().map(|id| id.index);
        if let Some(covered) = covered.filter(|covered| Some(covered.index) > last_index) {
            log.purge(covered);
        }
        // The commit hint is not synced and may refer to entries that a crash has lost.
        log.committed = log.committed.min(log.last_log_id());
        (log, had_clean_shutdown)
    }

    /// The index of the first retained entry, or 0 if there is none.
    fn first_index(&self) -> u64 {
        self.entries.front().map_or(0, |entry| entry.log_id.index)
    }

    pub fn last_log_id(&self) -> Option<LogId> {
        self.entries.back().map(|entry| entry.log_id).or(self.last_purged)
    }

    /// The latest membership, committed or not.
    pub fn membership(&self) -> Option<&Membership> {
        let in_entries = self.entries.iter().rev().find_map(|entry| match &entry.payload {
            EntryPayload::Membership(membership) => Some(membership),
            EntryPayload::Blank | EntryPayload::Normal(_) => None,
        });
        in_entries.or_else(|| self.snapshot.as_ref().map(|meta| meta.last_membership.membership()))
    }

    /// Whether this log has the entry `id`, and then only memberships in which `member` is no voter.
    pub fn removes_after(&self, id: LogId, member: ReplicaKey) -> bool {
        let later = self.entries.iter().skip_while(|entry| entry.log_id != id).skip(1);
        let mut memberships = later
            .filter_map(|entry| match &entry.payload {
                EntryPayload::Membership(membership) => Some(membership),
                EntryPayload::Blank | EntryPayload::Normal(_) => None,
            })
            .peekable();
        memberships.peek().is_some() && memberships.all(|it| !super::types::is_voter(it, member))
    }

    pub fn checkpoint_id(&self) -> Option<CheckpointId> {
        self.snapshot.as_ref().and_then(|meta| CheckpointId::parse(&meta.snapshot_id))
    }

    /// The origin of the log of `owner`, or `None` if it is empty. A log that records none has
    /// never left the member that founded it.
    pub fn effective_origin(&self, owner: ReplicaKey) -> Option<Origin> {
        self.last_log_id().map(|_| self.origin.unwrap_or(Origin::of_founding(owner.directory_id)))
    }

    /// Whether the owner has a cluster. It may have no entries, as after its log was set aside.
    pub fn has_cluster(&self) -> bool {
        self.last_log_id().is_some() || self.origin.is_some_and(|it| it != Origin::default())
    }

    /// The last entry to purge so that those up to the index `up_to` fit into `bytes_max`.
    pub fn last_index_in_excess(&self, up_to: u64, bytes_max: usize) -> Option<u64> {
        let sizes = self.entries.iter().map(|entry| (entry.log_id.index, payload_bytes(entry)));
        last_index_in_excess(sizes, up_to, bytes_max)
    }

    pub fn push(&mut self, entry: RaftEntry) {
        self.appended_bytes += payload_bytes(&entry);
        self.entries.push_back(entry);
    }

    /// Returns the retained entries with indexes in `from..until`, up to `bytes_max` of payload.
    /// The first entry is returned even if it exceeds the limit.
    pub fn read_range(&self, from: u64, until: u64, bytes_max: usize) -> Vec<RaftEntry> {
        let first = self.first_index();
        let skipped = from.saturating_sub(first) as usize;
        let end = (until.saturating_sub(first) as usize).min(self.entries.len());
        let mut entries = Vec::new();
        let mut bytes = 0;
        for entry in self.entries.range(skipped.min(end)..end) {
            bytes += payload_bytes(entry);
            if bytes > bytes_max && !entries.is_empty() {
                break;
            }
            entries.push(entry.clone());
        }
        entries
    }

    /// Drops the entries from `index` on.
    pub fn truncate(&mut self, index: u64) {
        let retained_count = index.saturating_sub(self.first_index()) as usize;
        self.entries.truncate(retained_count);
    }

    /// Drops the entries up to and including `id`.
    pub fn purge(&mut self, id: LogId) {
        while self.entries.front().is_some_and(|entry| entry.log_id.index <= id.index) {
            self.entries.pop_front();
        }
        self.last_purged = self.last_purged.max(Some(id));
    }

    /// Encodes the log as a new WAL file. The header declares the whole file durable, so it must be
    /// written with [`Files::write_atomic`].
    pub fn encode_file(&self, member: ReplicaKey) -> Vec<u8> {
        let mut out = Vec::new();
        let mut header = WalFrame::FileHeader { member, durable_bytes: 0 };
        header.encode(&mut out);
        let frames = [
            self.origin.map(WalFrame::Origin),
            self.last_purged.map(WalFrame::Purged),
            self.snapshot.clone().map(WalFrame::Snapshot),
            self.vote.map(WalFrame::Vote),
        ];
        frames.iter().flatten().for_each(|frame| frame.encode(&mut out));
        for entry in &self.entries {
            WalFrame::Entry(entry.clone()).encode(&mut out);
        }
        if let Some(id) = self.committed {
            WalFrame::Committed(id).encode(&mut out);
        }
        // Now that the file size is known, overwrite the placeholder header.
        header = WalFrame::FileHeader { member, durable_bytes: out.len() as u64 };
        let mut header_bytes = Vec::new();
        header.encode(&mut header_bytes);
        out[..header_bytes.len()].copy_from_slice(&header_bytes);
        out
    }
}

/// Given the indexes and sizes of entries, returns the last one to drop so that those up to the
/// index `up_to` fit into `bytes_max`.
pub(super) fn last_index_in_excess(
    sizes: impl DoubleEndedIterator<Item = (u64, usize)>,
    up_to: u64,
    bytes_max: usize,
) -> Option<u64> {
    let mut total = 0;
    sizes.rev().filter(|(index, _)| *index <= up_to).find_map(|(index, bytes)| {
        total += bytes;
        (total > bytes_max).then_some(index)
    })
}

pub(super) fn payload_bytes(entry: &RaftEntry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(Proposal(batches)) => batches.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    }
}

/// A WAL that has been read but not yet recovered.
pub(super) struct LoadedWal {
    pub member: ReplicaKey,
    pub log: RaftLog,
    valid_bytes: u64,
    durable_bytes: u64,
    /// The number of bytes after the last valid frame.
    torn_bytes: usize,
    had_clean_shutdown: bool,
}

/// A WAL that is ready for appends.
pub(super) struct RecoveredWal {
    pub log: RaftLog,
    /// The file position of the next write.
    pub valid_bytes: u64,
    /// The length of the file prefix that is known to be on disk.
    pub durable_bytes: u64,
}

/// Reads the WAL in `dir` without modifying it. Returns `None` if there is none yet.
///
/// # Errors
/// [`QuorumError::Corrupt`] or [`QuorumError::Io`].
pub(super) fn load(files: &Files, dir: &Path) -> Result<Option<LoadedWal>, QuorumError> {
    let path = dir.join(FILE_NAME);
    if !files.try_exists(&path).map_err(QuorumError::io(&path))? {
        return ensure_no_snapshots(files, dir, &path).map(|()| None);
    }
    let file = Bytes::from(files.read(&path).map_err(QuorumError::io(&path))?);
    let corrupt = |position, reason: &str| QuorumError::Corrupt {
        path: path.clone(),
        position,
        reason: reason.to_owned(),
    };
    let scanned = scan(&file).map_err(|error| corrupt(error.position, error.reason))?;
    let Some(WalFrame::FileHeader { member, .. }) = scanned.frames.first() else {
        return Err(corrupt(0, "the file header is missing or invalid"));
    };
    let member = *member;
    let valid_bytes = scanned.valid_bytes;
    // Even a clean shutdown does not sync its last write, so rely on the last marker only.
    let durable_bytes = scanned.frames.iter().rev().find_map(WalFrame::durable_bytes).unwrap_or(0);
    let (log, had_clean_shutdown) = RaftLog::replay(scanned.frames);
    ensure_consecutive(&path, &log)?;
    let torn_bytes = file.len() - valid_bytes;
    let valid_bytes = valid_bytes as u64;
    Ok(Some(LoadedWal { member, log, valid_bytes, durable_bytes, torn_bytes, had_clean_shutdown }))
}

impl LoadedWal {
    /// # Errors
    /// [`QuorumError::WrongOwner`] unless the WAL in `dir` is that of `member`.
    pub fn check_owner(&self, dir: &Path, member: ReplicaKey) -> Result<(), QuorumError> {
        if self.member == member {
            return Ok(());
        }
        let (actual, expected) = (self.member.to_string(), member.to_string());
        Err(QuorumError::WrongOwner { path: dir.join(FILE_NAME), actual, expected })
    }

    /// Prepares the WAL for appends. One that was not closed cleanly is rewritten, which takes two
    /// fsyncs: its tail may be torn, and the data that was read may exist only in the page cache.
    ///
    /// # Errors
    /// [`QuorumError::Io`].
    pub fn recover(self, files: &Files, dir: &Path) -> Result<RecoveredWal, QuorumError> {
        let Self { member, log, valid_bytes, durable_bytes, torn_bytes, had_clean_shutdown } = self;
        if had_clean_shutdown && torn_bytes == 0 {
            return Ok(RecoveredWal { log, valid_bytes, durable_bytes });
        }
        tracing::info!(torn_bytes, "recovering the metadata log after an unclean shutdown");
        let path = dir.join(FILE_NAME);
        // On a full disk, the copy needs the blocks that are preallocated past the file's end.
        let release = files.open(&path, OpenMode::ReadWrite).and_then(|it| it.set_len(valid_bytes));
        release.map_err(QuorumError::io(&path))?;
        rewrite(files, &path, member, log)
    }
}

/// Creates a WAL that names its owner and has no entries.
///
/// # Errors
/// [`QuorumError::Io`].
pub(super) fn create_identity(
    files: &Files,
    dir: &Path,
    member: ReplicaKey,
) -> Result<LoadedWal, QuorumError> {
    let log = RaftLog { origin: Some(Origin::default()), ..RaftLog::default() };
    let RecoveredWal { log, valid_bytes, durable_bytes } =
        rewrite(files, &dir.join(FILE_NAME), member, log)?;
    Ok(LoadedWal {
        member,
        log,
        valid_bytes,
        durable_bytes,
        torn_bytes: 0,
        had_clean_shutdown: true,
    })
}

/// Creates the WAL of a new cluster, with `voters` at their addresses. In it, `founder` has been
/// elected and has appended `bootstrap_batches`, which may be empty. This takes two fsyncs, and no
/// election is needed afterwards.
///
/// # Errors
/// [`QuorumError::Io`].
pub(super) fn found(
    files: &Files,
    dir: &Path,
    founder: ReplicaKey,
    voters: BTreeMap<ReplicaKey, String>,
    origin: Option<Origin>,
    bootstrap_batches: Bytes,
) -> Result<RecoveredWal, QuorumError> {
    let mut log = RaftLog {
        vote: Some(Vote::new_committed(FIRST_TERM, founder)),
        origin,
        ..RaftLog::default()
    };
    let nodes = voters.into_iter().map(|(key, addr)| (key, BasicNode { addr })).into_btree_map();
    log.push(RaftEntry { log_id: log_id(0, 0), payload: EntryPayload::Membership(nodes.into()) });
    log.push(RaftEntry { log_id: log_id(FIRST_TERM, 1), payload: EntryPayload::Blank });
    if !bootstrap_batches.is_empty() {
        let payload = EntryPayload::Normal(Proposal(bootstrap_batches));
        log.push(RaftEntry { log_id: log_id(FIRST_TERM, 2), payload });
    }
    rewrite(files, &dir.join(FILE_NAME), founder, log)
}

/// Fails if `dir` has a snapshot although the WAL is missing. The WAL has then been lost, and
/// creating a new one would silently start a different, empty cluster.
fn ensure_no_snapshots(files: &Files, dir: &Path, path: &Path) -> Result<(), QuorumError> {
    if !files.try_exists(dir).map_err(QuorumError::io(dir))? {
        return Ok(());
    }
    let names = files.list(dir).map_err(QuorumError::io(dir))?;
    match names.iter().find(|entry| CheckpointId::from_file_name(&entry.name).is_some()) {
        None => Ok(()),
        Some(entry) => Err(QuorumError::Corrupt {
            path: path.to_path_buf(),
            position: 0,
            reason: format!("the file is missing, but its snapshot `{}` exists", entry.name),
        }),
    }
}

fn rewrite(
    files: &Files,
    path: &Path,
    member: ReplicaKey,
    log: RaftLog,
) -> Result<RecoveredWal, QuorumError> {
    let file = log.encode_file(member);
    files.write_atomic(path, &file).map_err(QuorumError::io(path))?;
    let valid_bytes = file.len() as u64;
    Ok(RecoveredWal { log, valid_bytes, durable_bytes: valid_bytes })
}

/// Fails if the entry indexes have a gap. Raft never writes one, so it means corruption.
fn ensure_consecutive(path: &Path, log: &RaftLog) -> Result<(), QuorumError> {
    let expected = log.last_purged.map_or(0, |purged| purged.index + 1)..;
    let is_misplaced = |(entry, expected): (&RaftEntry, u64)| entry.log_id.index != expected;
    if log.entries.iter().zip(expected).any(is_misplaced) {
        let reason = "the entries are not consecutive".to_owned();
        return Err(QuorumError::Corrupt { path: path.to_path_buf(), position: 0, reason });
    }
    Ok(())
}
