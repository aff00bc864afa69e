//! The in-memory Raft log, and how it is loaded from the write-ahead log (WAL), recovered after a
//! crash, or created for a new cluster. The file format is in `frame.rs`.

use std::collections::VecDeque;
use std::path::Path;

use bytes::Bytes;
use openraft::EntryPayload;

use super::checkpoint::CheckpointId;
use super::error::QuorumError;
use super::frame::{WalFrame, scan};
use super::types::{
    LogId, Membership, Proposal, RaftEntry, ReplicaKey, SnapshotMeta, Vote, log_id,
};
use crate::env::Files;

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
    /// The total payload size of the entries loaded or appended since startup. It never decreases.
    pub appended_bytes: usize,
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
            }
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

fn payload_bytes(entry: &RaftEntry) -> usize {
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
    if !files.exists(&path) {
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

/// Prepares the `loaded` WAL for appends, or creates one if there is none.
///
/// A new WAL has `member` as its only voter and elected leader, and holds `bootstrap_batches`,
/// which may be empty. Creating it takes two fsyncs, and no election is needed afterwards.
///
/// A WAL that was not closed cleanly is rewritten, which also takes two fsyncs: its tail may be
/// torn, and the data that was read may exist only in the page cache.
///
/// # Errors
/// [`QuorumError::WrongOwner`] or [`QuorumError::Io`].
pub(super) fn recover_or_create(
    files: &Files,
    dir: &Path,
    loaded: Option<LoadedWal>,
    member: ReplicaKey,
    address: &str,
    bootstrap_batches: Bytes,
) -> Result<RecoveredWal, QuorumError> {
    let path = dir.join(FILE_NAME);
    let Some(loaded) = loaded else {
        return rewrite(files, &path, member, bootstrap_log(member, address, bootstrap_batches));
    };
    if loaded.member != member {
        let actual = loaded.member.to_string();
        let expected = member.to_string();
        return Err(QuorumError::WrongOwner { path, actual, expected });
    }
    let LoadedWal { log, valid_bytes, durable_bytes, torn_bytes, had_clean_shutdown, .. } = loaded;
    if had_clean_shutdown && torn_bytes == 0 {
        return Ok(RecoveredWal { log, valid_bytes, durable_bytes });
    }
    tracing::info!(torn_bytes, "recovering the metadata log after an unclean shutdown");
    rewrite(files, &path, member, log)
}

/// Fails if `dir` has a snapshot although the WAL is missing. The WAL has then been lost, and
/// creating a new one would silently start a different, empty cluster.
fn ensure_no_snapshots(files: &Files, dir: &Path, path: &Path) -> Result<(), QuorumError> {
    if !files.exists(dir) {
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

/// Creates the log of a single voter that has elected itself and appended `bootstrap_batches`.
fn bootstrap_log(member: ReplicaKey, address: &str, bootstrap_batches: Bytes) -> RaftLog {
    let nodes = [(member, openraft::BasicNode::new(address))];
    let membership = Membership::new(
        vec![[member].into()],
        nodes.into_iter().collect::<std::collections::BTreeMap<_, _>>(),
    );
    let mut log = RaftLog::default();
    let payload = EntryPayload::Membership(membership);
    log.push(RaftEntry { log_id: log_id(0, 0), payload });
    log.push(RaftEntry { log_id: log_id(FIRST_TERM, 1), payload: EntryPayload::Blank });
    if !bootstrap_batches.is_empty() {
        let payload = EntryPayload::Normal(Proposal(bootstrap_batches));
        log.push(RaftEntry { log_id: log_id(FIRST_TERM, 2), payload });
    }
    log.vote = Some(Vote::new_committed(FIRST_TERM, member));
    log
}
