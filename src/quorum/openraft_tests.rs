//! Runs openraft's storage conformance suite against our log store and state machine.

use std::sync::Arc;

use openraft::testing::{StoreBuilder, Suite};
use tempfile::TempDir;
use uuid::Uuid;

use super::log_store::{LogStore, SharedRaftLog};
use super::state::CommittedState;
use super::state_machine::StateMachineStore;
use super::tests::{RecordingSink, panic_on_fatal};
use super::types::{RaftStorageError, ReplicaKey, TypeConfig};
use super::wal::{FILE_NAME, RaftLog, RecoveredWal};
use super::writer::{WalFile, WalWriteMode, WalWriter, WriteStall};
use ottla_base::env::Files;
use ottla_base::machine::testing::simulated_env;

impl From<u64> for ReplicaKey {
    fn from(node_id: u64) -> Self {
        Self { node_id: node_id as i32, directory_id: Uuid::nil() }
    }
}

struct TempDirStoreBuilder;

impl StoreBuilder<TypeConfig, LogStore, StateMachineStore, TempDir> for TempDirStoreBuilder {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachineStore), RaftStorageError> {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join(FILE_NAME);
        let member = ReplicaKey::from(0);
        let content = RaftLog::default().encode_file(member);
        Files::Real.write_atomic(&path, &content).expect("an empty log");
        let lock = Files::Real.lock(&dir.path().join(".lock")).expect("the lock");
        let valid_bytes = content.len() as u64;
        let recovered =
            RecoveredWal { log: RaftLog::default(), valid_bytes, durable_bytes: valid_bytes };
        let stall = WriteStall::new(WalWriteMode::Inline);
        let file = WalFile::open(Files::Real, path, lock, &recovered, stall, panic_on_fatal());
        let file = file.expect("the log");
        let tasks = simulated_env(1).tasks;
        let writer = WalWriter::start(file, WalWriteMode::Inline, &tasks).expect("a writer");
        let log = SharedRaftLog::default();
        let state = CommittedState::new(Arc::new(RecordingSink::default()));
        let state_machine = StateMachineStore {
            clock: ottla_base::env::Clock::real(),
            state: state.clone(),
            log: log.clone(),
            writer: writer.clone(),
            dir: dir.path().to_path_buf(),
        };
        let log_store =
            LogStore { member, log, state, writer, last_hint_index: 0, vote_before_restart: None };
        Ok((dir, log_store, state_machine))
    }
}

#[test]
fn storage_passes_openrafts_suite() {
    Suite::test_all(TempDirStoreBuilder).expect("every test of the suite");
}
