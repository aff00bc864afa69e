//! The write-ahead log as a whole: what it says, how it is made, opened and rewritten.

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

/// The log of Raft: entries, vote, and what stands in the newest snapshot.
pub const FILE_NAME: &str = "quorum.log";
/// Term of the first leader; the epoch of the first records.
pub(super) const FIRST_TERM: u64 = 1;

/// What the log says, in memory. Payloads are slices of the file as it was read.
#[derive(Debug, Default)]
pub(super) struct RaftLog {
    /// Consecutive, the first one right behind `purged`.
    pub entries: VecDeque<RaftEntry>,
    pub last_purged: Option<LogId>,
    pub vote: Option<Vote>,
    pub committed: Option<LogId>,
    pub snapshot: Option<SnapshotMeta>,
    /// Of the payloads of all entries read and pushed since the start.
    pub appended_bytes: usize,
}

impl RaftLog {
    fn replay(frames: Vec<WalFrame>) -> (Self, bool) {
        let (mut content, mut closed) = (Self::default(), false);
        for frame in frames {
            closed = matches!(frame, WalFrame::CleanShutdown);
            match frame {
                WalFrame::FileHeader { .. }
                | WalFrame::SyncMarker { .. }
                | WalFrame::CleanShutdown => {}
                WalFrame::Vote(vote) => content.vote = Some(vote),
                WalFrame::Entry(entry) => content.push(entry),
                WalFrame::Truncate(index) => content.truncate(index),
                WalFrame::Purged(id) => content.purge(id),
                WalFrame::Committed(id) => content.committed = Some(id),
                WalFrame::Snapshot(meta) => content.snapshot = Some(meta),
            }
        }
        // The hint was not waited for and may be of entries that the crash took.
        content.committed = content.committed.min(content.last_log_id());
        (content, closed)
    }

    /// Index of the first entry kept.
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

    /// Entries with indexes in `from..until`, as far as they are kept and take at most
    /// `bytes_max`; at least one where there is one.
    pub fn read_range(&self, from: u64, until: u64, bytes_max: usize) -> Vec<RaftEntry> {
        let first = self.first_index();
        let skipped = from.saturating_sub(first) as usize;
        let end = (until.saturating_sub(first) as usize).min(self.entries.len());
        let (mut taken, mut bytes) = (Vec::new(), 0);
        for entry in self.entries.range(skipped.min(end)..end) {
            bytes += payload_bytes(entry);
            if bytes > bytes_max && !taken.is_empty() {
                break;
            }
            taken.push(entry.clone());
        }
        taken
    }

    /// Voids the entries from `index` on.
    pub fn truncate(&mut self, index: u64) {
        let kept = index.saturating_sub(self.first_index()) as usize;
        self.entries.truncate(kept);
    }

    /// Forgets the entries up to `id`.
    pub fn purge(&mut self, id: LogId) {
        while self.entries.front().is_some_and(|entry| entry.log_id.index <= id.index) {
            self.entries.pop_front();
        }
        self.last_purged = self.last_purged.max(Some(id));
    }

    /// A file that says the same, for [`Files::write_atomic`].
    pub fn encode_file(&self, member: ReplicaKey) -> Vec<u8> {
        let mut out = Vec::new();
        let mut head = WalFrame::FileHeader { member, durable_bytes: 0 };
        head.encode(&mut out);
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
        head = WalFrame::FileHeader { member, durable_bytes: out.len() as u64 };
        let mut front = Vec::new();
        head.encode(&mut front);
        out[..front.len()].copy_from_slice(&front);
        out
    }
}

fn payload_bytes(entry: &RaftEntry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(Proposal(batches)) => batches.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    }
}

/// A log file as it was read; nothing is changed by that.
pub(super) struct LoadedWal {
    pub member: ReplicaKey,
    pub log: RaftLog,
    valid_bytes: u64,
    durable_bytes: u64,
    /// Behind the last whole frame.
    torn_bytes: usize,
    had_clean_shutdown: bool,
}

/// A log that can be written to.
pub(super) struct RecoveredWal {
    pub log: RaftLog,
    /// Where the next write goes.
    pub valid_bytes: u64,
    /// Up to where the file is known to be on the disk.
    pub durable_bytes: u64,
}

/// Reads the log in `dir`; `None`: the directory is fresh.
///
/// # Errors
/// [`QuorumError::Damaged`], [`QuorumError::Io`].
pub(super) fn load(files: &Files, dir: &Path) -> Result<Option<LoadedWal>, QuorumError> {
    let path = dir.join(FILE_NAME);
    if !files.exists(&path) {
        return ensure_no_snapshots(files, dir, &path).map(|()| None);
    }
    let file = Bytes::from(files.read(&path).map_err(QuorumError::io(&path))?);
    let damaged = |at, reason: &str| QuorumError::Corrupt {
        path: path.clone(),
        position: at,
        reason: reason.to_owned(),
    };
    let scanned = scan(&file).map_err(|damage| damaged(damage.position, damage.reason))?;
    let Some(WalFrame::FileHeader { member, .. }) = scanned.frames.first() else {
        return Err(damaged(0, "the file does not begin as Ottla's log"));
    };
    let (member, whole_bytes) = (*member, scanned.valid_bytes);
    // The end of a file that was closed in order was not waited for.
    let durable_bytes = scanned.frames.iter().rev().find_map(WalFrame::durable_bytes).unwrap_or(0);
    let (content, is_closed) = RaftLog::replay(scanned.frames);
    ensure_consecutive(&path, &content)?;
    let (torn_bytes, whole_bytes) = (file.len() - whole_bytes, whole_bytes as u64);
    Ok(Some(LoadedWal {
        member,
        log: content,
        valid_bytes: whole_bytes,
        durable_bytes,
        torn_bytes,
        had_clean_shutdown: is_closed,
    }))
}

/// Goes on with the log that was `read` in `dir`, or makes one that has `member` as its only voter
/// and leader and holds `first` (batches, or nothing) as committed records: two fsyncs, and no
/// election afterwards.
///
/// A log that was not closed in order is written anew before it is believed (two fsyncs): what
/// was read may be in the page cache only, and its end may be torn.
///
/// # Errors
/// [`QuorumError::Foreign`], [`QuorumError::Io`].
pub(super) fn recover_or_create(
    files: &Files,
    dir: &Path,
    read: Option<LoadedWal>,
    member: ReplicaKey,
    address: &str,
    first: Bytes,
) -> Result<RecoveredWal, QuorumError> {
    let path = dir.join(FILE_NAME);
    let Some(read) = read else {
        return rewrite(files, &path, member, bootstrap_log(member, address, first));
    };
    if read.member != member {
        let (found, expected) = (read.member.to_string(), member.to_string());
        return Err(QuorumError::WrongOwner { path, actual: found, expected });
    }
    let LoadedWal {
        log: content,
        valid_bytes: whole_bytes,
        durable_bytes,
        torn_bytes,
        had_clean_shutdown: is_closed,
        ..
    } = read;
    if is_closed && torn_bytes == 0 {
        return Ok(RecoveredWal { log: content, valid_bytes: whole_bytes, durable_bytes });
    }
    tracing::info!(torn_bytes, "metadata log was not closed in order");
    rewrite(files, &path, member, content)
}

/// A directory with snapshots is not fresh: its log is missing, and a new one would be another,
/// empty cluster.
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
            reason: format!("the file is missing, but its snapshot `{}` is there", entry.name),
        }),
    }
}

fn rewrite(
    files: &Files,
    path: &Path,
    member: ReplicaKey,
    content: RaftLog,
) -> Result<RecoveredWal, QuorumError> {
    let file = content.encode_file(member);
    files.write_atomic(path, &file).map_err(QuorumError::io(path))?;
    let whole_bytes = file.len() as u64;
    Ok(RecoveredWal { log: content, valid_bytes: whole_bytes, durable_bytes: whole_bytes })
}

/// Raft relies on entries without a hole; the file is ours, so a hole is damage.
fn ensure_consecutive(path: &Path, content: &RaftLog) -> Result<(), QuorumError> {
    let expected = content.last_purged.map_or(0, |purged| purged.index + 1)..;
    let is_wrong = |(entry, expected): (&RaftEntry, u64)| entry.log_id.index != expected;
    if content.entries.iter().zip(expected).any(is_wrong) {
        let reason = "the entries are not consecutive".to_owned();
        return Err(QuorumError::Corrupt { path: path.to_path_buf(), position: 0, reason });
    }
    Ok(())
}

/// A quorum of one that has elected itself and committed `first`.
fn bootstrap_log(member: ReplicaKey, address: &str, first: Bytes) -> RaftLog {
    let nodes = [(member, openraft::BasicNode::new(address))];
    let membership = Membership::new(
        vec![[member].into()],
        nodes.into_iter().collect::<std::collections::BTreeMap<_, _>>(),
    );
    let mut content = RaftLog::default();
    let payload = EntryPayload::Membership(membership);
    content.push(RaftEntry { log_id: log_id(0, 0), payload });
    content.push(RaftEntry { log_id: log_id(FIRST_TERM, 1), payload: EntryPayload::Blank });
    if !first.is_empty() {
        let payload = EntryPayload::Normal(Proposal(first));
        content.push(RaftEntry { log_id: log_id(FIRST_TERM, 2), payload });
    }
    content.vote = Some(Vote::new_committed(FIRST_TERM, member));
    content
}
