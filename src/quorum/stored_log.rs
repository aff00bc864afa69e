//! Reads the log of a member that is not running, for tools.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use super::error::QuorumError;
use super::state::CommittedState;
use super::state_machine::restore_latest_snapshot;
use super::storage::lock_dir;
use super::types::{LogId, ReplicaKey, term_to_epoch};
use super::wal;
use ottla_base::common::{IntoBTree, Offset};
use ottla_base::env::{FileLock, Files};
use ottla_base::machine::CommitSink;

/// A member's log up to its last entry, committed or not. The directory stays locked.
pub struct StoredLog {
    pub owner: ReplicaKey,
    /// `None` if the member has never received an entry.
    pub position: Option<LogPosition>,
    /// During a change of the voters, this has both the old and the new ones.
    pub voters: Vec<ReplicaKey>,
    /// The `host:port` of each voter and learner.
    pub members: BTreeMap<ReplicaKey, String>,
    pub(super) log: wal::RaftLog,
    pub(super) end_offset: Offset,
    _lock: FileLock,
}

/// The end of a log. Positions are ordered as an election orders the logs of its candidates.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogPosition(LogId);

impl LogPosition {
    pub fn epoch(self) -> i32 {
        term_to_epoch(self.0.leader_id.term)
    }
}

impl StoredLog {
    /// Passes all records in `dir` to `sink`. Returns `None` if there is no log file.
    ///
    /// # Errors
    /// [`QuorumError`] if the directory is locked, corrupt or unreadable.
    pub fn read(
        files: &Files,
        dir: &Path,
        sink: Arc<dyn CommitSink>,
    ) -> Result<Option<Self>, QuorumError> {
        let _lock = lock_dir(files, dir)?;
        let Some(wal) = wal::load(files, dir)? else { return Ok(None) };
        let state = CommittedState::new(sink);
        restore_latest_snapshot(files, dir, &wal.log, &state)?;
        let snapshot_index = state.applied_state().0.map(|id| id.index);
        let entries = wal.log.entries.iter().filter(|it| Some(it.log_id.index) > snapshot_index);
        state.apply(entries.cloned()).map_err(|error| QuorumError::Corrupt {
            path: dir.join(wal::FILE_NAME),
            position: 0,
            reason: error.to_string(),
        })?;
        let (last_applied, membership) = state.applied_state();
        Ok(Some(Self {
            owner: wal.member,
            position: last_applied.map(LogPosition),
            voters: membership.voter_ids().collect(),
            members: membership
                .nodes()
                .map(|(key, node)| (*key, node.addr.clone()))
                .into_btree_map(),
            log: wal.log,
            end_offset: state.high_watermark(),
            _lock,
        }))
    }

    /// Writes a log of `owner` with an entry for each of `batches`, none known to be committed.
    #[cfg(any(test, feature = "testing"))]
    pub fn write_for_test(
        files: &Files,
        dir: &Path,
        owner: ReplicaKey,
        voters: &BTreeMap<ReplicaKey, String>,
        batches: &[ottla_base::machine::JournalBatch],
    ) {
        use openraft::{BasicNode, EntryPayload};

        use super::types::{Membership, Proposal, RaftEntry, log_id};

        let nodes: BTreeMap<_, _> =
            voters.iter().map(|(key, address)| (*key, BasicNode::new(address))).collect();
        let membership = Membership::new(vec![voters.keys().copied().collect()], nodes);
        let mut log = wal::RaftLog::default();
        log.push(RaftEntry { log_id: log_id(0, 0), payload: EntryPayload::Membership(membership) });
        let encoded = super::batches::encode_all(batches, 1);
        for (index, (_, bytes)) in (1..).zip(super::batches::split(&encoded).unwrap()) {
            let payload = EntryPayload::Normal(Proposal(bytes));
            log.push(RaftEntry { log_id: log_id(1, index), payload });
        }
        files.create_dir_all(dir).unwrap();
        files.write_atomic(&dir.join(wal::FILE_NAME), &log.encode_file(owner)).unwrap();
    }
}
