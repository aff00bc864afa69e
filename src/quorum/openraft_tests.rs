//! Runs openraft's storage conformance suite against our log store and state machine.

use std::sync::Arc;

use openraft::testing::{StoreBuilder, Suite};
use tempfile::TempDir;
use uuid::Uuid;

use super::log_store::{LogStore, SharedRaftLog};
use super::state::CommittedState;
use super::state_machine::StateMachineStore;
use super::tests::{RecordingSink, panic_on_fatal};
use super::types::{RaftStorageError, ReplicaKey, Types};
use super::wal::{FILE_NAME, RaftLog};
use super::writer::{WalFile, WalWriteMode, WalWriter, WriteStall};
use crate::env::Files;
use crate::machine::testing::simulated_env;

impl From<u64> for ReplicaKey {
    fn from(node_id: u64) -> Self {
        Self { node_id: node_id as i32, directory_id: Uuid::nil() }
    }
}

struct TempDirStoreBuilder;

impl StoreBuilder<Types, LogStore, StateMachineStore, TempDir> for TempDirStoreBuilder {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachineStore), RaftStorageError> {
        let dir = tempfile::tempdir().expect("a directory");
        let (path, member) = (dir.path().join(FILE_NAME), ReplicaKey::from(0));
        let content = RaftLog::default().encode_file(member);
        Files::Real.write_atomic(&path, &content).expect("an empty log");
        let lock = Files::Real.lock(&dir.path().join(".lock")).expect("the lock");
        let known = (content.len() as u64, content.len() as u64);
        let stall = WriteStall::new(WalWriteMode::Inline);
        let file = WalFile::open(Files::Real, path, lock, known, stall, panic_on_fatal());
        let file = file.expect("the log");
        let tasks = simulated_env(1).tasks;
        let writer = WalWriter::start(file, WalWriteMode::Inline, &tasks).expect("a writer");
        let (log, state) =
            (SharedRaftLog::default(), CommittedState::new(Arc::new(RecordingSink::default())));
        let (inner, own) = (state.clone(), writer.clone());
        let log_store = LogStore { member, log: log.clone(), state, writer, last_hint_index: 0 };
        let dir_path = dir.path().to_path_buf();
        let state_store = StateMachineStore { state: inner, log, writer: own, dir: dir_path };
        Ok((dir, log_store, state_store))
    }
}

#[test]
fn storage_passes_openrafts_suite() {
    Suite::test_all(TempDirStoreBuilder).expect("every test of the suite");
}
