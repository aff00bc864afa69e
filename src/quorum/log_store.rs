//! openraft's log storage on top of the WAL. Entries are readable as soon as they are appended, and
//! acknowledged once they are durable.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::{Arc, Mutex, MutexGuard};

use openraft::storage::{LogFlushed, RaftLogStorage};
use openraft::{LogState, OptionalSend, RaftLogReader, StorageIOError};
use ottla_base::common::lock;

use super::frame::WalFrame;
use super::state::CommittedState;
use super::types::{LogId, RaftEntry, RaftStorageError, ReplicaKey, TypeConfig, Vote};
use super::wal::RaftLog;
use super::writer::WalWriter;

/// The number of entries between two `Committed` frames of a log without other members. Any other
/// notes every commit: after a crash or a restore, only that tells its member which ACLs are in
/// force, and which entries no leader may lack.
const COMMIT_HINT_INTERVAL_ENTRIES: u64 = 256;
/// The payload limit of one replication message.
const READ_BYTES_MAX: usize = 1 << 20;

/// The in-memory log, shared by the log store, the state machine, the monitor and writer jobs.
#[derive(Clone, Default)]
pub(super) struct SharedRaftLog(Arc<Mutex<RaftLog>>);

impl SharedRaftLog {
    pub fn new(log: RaftLog) -> Self {
        Self(Arc::new(Mutex::new(log)))
    }

    pub fn lock(&self) -> MutexGuard<'_, RaftLog> {
        lock(&self.0)
    }
}

/// Applies each change both to the in-memory log and to the WAL file.
#[derive(Clone)]
pub(super) struct LogStore {
    pub member: ReplicaKey,
    pub log: SharedRaftLog,
    pub state: Arc<CommittedState>,
    pub writer: WalWriter,
    /// The index in the latest `Committed` frame.
    pub last_hint_index: u64,
    /// The vote that was loaded, unless this member is to resume its leadership.
    ///
    /// openraft is told that its election had not been won. Otherwise a restarted leader would lead
    /// again at once, with less applied than it had served before, and would have no way to tell
    /// its followers that they are released.
    pub vote_before_restart: Option<Vote>,
}

fn write_error(error: io::Error) -> RaftStorageError {
    StorageIOError::write_logs(&error).into()
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> Result<Vec<RaftEntry>, RaftStorageError> {
        let from = match range.start_bound() {
            Bound::Included(from) => *from,
            Bound::Excluded(before) => before + 1,
            Bound::Unbounded => 0,
        };
        let until = match range.end_bound() {
            Bound::Included(last) => last + 1,
            Bound::Excluded(until) => *until,
            Bound::Unbounded => u64::MAX,
        };
        Ok(self.log.lock().read_range(from, until, usize::MAX))
    }

    async fn limited_get_log_entries(
        &mut self,
        from: u64,
        until: u64,
    ) -> Result<Vec<RaftEntry>, RaftStorageError> {
        Ok(self.log.lock().read_range(from, until, READ_BYTES_MAX))
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, RaftStorageError> {
        let log = self.log.lock();
        Ok(LogState { last_purged_log_id: log.last_purged, last_log_id: log.last_log_id() })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), RaftStorageError> {
        let mut frames = Vec::new();
        WalFrame::Vote(*vote).encode(&mut frames);
        let result = self.writer.run(move |file| file.append(&frames, true)).await;
        result.map_err(|error| StorageIOError::write_vote(&error))?;
        self.log.lock().vote = Some(*vote);
        Ok(())
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, RaftStorageError> {
        let undecided = self.vote_before_restart.map(|vote| Vote { committed: false, ..vote });
        Ok(undecided.or(self.log.lock().vote))
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), RaftStorageError> {
        let interval = {
            let mut log = self.log.lock();
            log.committed = committed;
            if log.origin.is_some() { 1 } else { COMMIT_HINT_INTERVAL_ENTRIES }
        };
        let Some(id) = committed.filter(|id| id.index >= self.last_hint_index + interval) else {
            return Ok(());
        };
        self.last_hint_index = id.index;
        let mut frames = Vec::new();
        WalFrame::Committed(id).encode(&mut frames);
        // The result can be ignored: a failure is reported to `on_fatal` and fails the next write.
        self.writer.submit(move |file| drop(file.append(&frames, false)));
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, RaftStorageError> {
        Ok(self.log.lock().committed)
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: LogFlushed<TypeConfig>,
    ) -> Result<(), RaftStorageError>
    where
        I: IntoIterator<Item = RaftEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut frames = Vec::new();
        {
            let mut log = self.log.lock();
            for entry in entries {
                let frame = WalFrame::Entry(entry);
                frame.encode(&mut frames);
                if let WalFrame::Entry(entry) = frame {
                    log.push(entry);
                }
            }
        }
        let report = move |result| callback.log_io_completed(result);
        self.writer.submit_and_report(move |file| file.append(&frames, true), report);
        Ok(())
    }

    async fn truncate(&mut self, from: LogId) -> Result<(), RaftStorageError> {
        self.log.lock().truncate(from.index);
        let mut frames = Vec::new();
        WalFrame::Truncate(from.index).encode(&mut frames);
        self.writer.run(move |file| file.append(&frames, true)).await.map_err(write_error)
    }

    async fn purge(&mut self, up_to: LogId) -> Result<(), RaftStorageError> {
        let (mut content, snapshot) = {
            let mut log = self.log.lock();
            log.purge(up_to);
            let covered = log.snapshot.as_ref().and_then(|meta| meta.last_log_id);
            if covered.is_none_or(|covered| covered.index < up_to.index) {
                // openraft purges for a leader's snapshot before that is saved. The file must keep
                // the entries until then, so the state machine writes the purge.
                return Ok(());
            }
            log.is_being_rewritten = true;
            (log.encode_file(self.member), log.snapshot.clone())
        };
        let log = self.log.clone();
        let replacing = self.writer.run(move |file| {
            if !file.has_room_for(content.len() as u64) {
                // The entries stay in the file until the next purge.
                let mut frames = Vec::new();
                WalFrame::Purged(up_to).encode(&mut frames);
                return file.append(&frames, true);
            }
            // A snapshot may have been saved since the new file was encoded, and the one that this
            // points to is then deleted.
            let latest = log.lock().snapshot.clone();
            if let Some(meta) = latest.filter(|meta| snapshot.as_ref() != Some(meta)) {
                WalFrame::Snapshot(meta).encode(&mut content);
            }
            file.replace(&content)
        });
        let result = replacing.await;
        self.log.lock().is_being_rewritten = false;
        result.map_err(write_error)
    }
}
