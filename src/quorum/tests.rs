//! Black-box tests of the quorum: the journal contract, restarts, crashes and snapshots.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use tempfile::TempDir;
use uuid::Uuid;

use super::batches;
use super::config::FatalErrorHandler;
use super::types::{ReplicaKey, Vote};
use super::wal::FILE_NAME;
use super::{
    ConnectionEnd, Discovery, Founding, MemberConfig, Quorum, QuorumConfig, QuorumError,
    QuorumInbox, QuorumStorage, QuorumTransport, TransportFuture, VoterSource, WalWriteMode,
};
use ottla_base::common::Offset;
use ottla_base::env::{Files, Instant};
use ottla_base::machine::testing::adder::{Adder, AdderRequest};
use ottla_base::machine::testing::assert_journal_contract;
use ottla_base::machine::testing::{on_virtual_time, simulated_env};
use ottla_base::machine::{
    AppendMode, CommitSink, Journal, JournalBatch, JournalEntry, JournalError, JournalRecord,
    NotReadyError, Runtime,
};

/// A sink that stores the committed values in order and counts the snapshots it installs.
#[derive(Default)]
pub(super) struct RecordingSink {
    values: Mutex<Vec<(Offset, String)>>,
    snapshot_installs: AtomicUsize,
}

impl RecordingSink {
    pub(super) fn values(&self) -> Vec<String> {
        self.values.lock().expect("values").iter().map(|(_, value)| value.clone()).collect()
    }
}

impl CommitSink for RecordingSink {
    fn on_commit(&self, entries: &[JournalEntry]) {
        let mut values = self.values.lock().expect("values");
        for entry in entries {
            let record = entry.record.clone().expect("plain records");
            let offset = entry.position.0;
            assert!(
                values.last().is_none_or(|(last, _)| *last < offset),
                "{offset} delivered twice"
            );
            values.push((offset, record_value(&record)));
        }
    }

    fn snapshot(&self) -> Vec<JournalRecord> {
        let values = self.values.lock().expect("values");
        values.iter().map(|(_, value)| record(value)).collect()
    }

    fn install_snapshot(&self, records: &[JournalRecord], end: Offset) {
        self.snapshot_installs.fetch_add(1, Ordering::Relaxed);
        let first = end - records.len() as Offset;
        let numbered =
            (first..).zip(records).map(|(offset, record)| (offset, record_value(record)));
        *self.values.lock().expect("values") = numbered.collect();
    }
}

fn record_value(record: &JournalRecord) -> String {
    String::from_utf8_lossy(record.value.as_deref().unwrap_or_default()).into_owned()
}

fn record(value: &str) -> JournalRecord {
    JournalRecord { key: None, value: Some(Bytes::copy_from_slice(value.as_bytes())) }
}

pub(super) fn batch(values: &[String]) -> JournalBatch {
    let records = values.iter().map(|value| record(value)).collect();
    JournalBatch { mode: AppendMode::Plain, records, timestamp_ms: 1_700_000_000_000 }
}

pub(super) fn panic_on_fatal() -> FatalErrorHandler {
    Arc::new(|error| panic!("fatal: {error}"))
}

/// A sole voter has nobody to call.
struct ForbiddenTransport;

impl QuorumTransport for ForbiddenTransport {
    fn call<'a>(&'a self, address: &'a str, _: Bytes, _: Instant) -> TransportFuture<'a, Bytes> {
        panic!("a call to {address}")
    }

    fn hold<'a>(
        &'a self,
        address: &'a str,
        _: Bytes,
    ) -> TransportFuture<'a, (Bytes, ConnectionEnd)> {
        panic!("a connection to {address}")
    }
}

/// The settings of a sole voter.
pub(super) fn config(dir: &Path) -> QuorumConfig {
    let key = ReplicaKey { node_id: 1, directory_id: Uuid::from_u128(7) };
    QuorumConfig {
        member: MemberConfig {
            dir: dir.to_path_buf(),
            key,
            address: "localhost:9093".into(),
            cluster_id: None,
            voters: VoterSource::Static(Vec::new()),
            founding: Founding::Alone,
            replacement_delay: Duration::from_secs(9),
            timeouts: Default::default(),
            transport: Arc::new(ForbiddenTransport),
            inbox: QuorumInbox::default(),
        },
        cluster_id: "cluster".into(),
        discovery: Discovery::founder_alone(key, None),
        bootstrap_batches: vec![batch(&["first".into(), "second".into()])],
        write_mode: WalWriteMode::Inline,
        log_bytes_max: usize::MAX,
        expects_other_nodes: false,
        on_fatal: panic_on_fatal(),
    }
}

pub(super) async fn open(
    config: QuorumConfig,
) -> Result<(Arc<Quorum>, Arc<RecordingSink>), QuorumError> {
    let sink = Arc::new(RecordingSink::default());
    let env = simulated_env(1);
    let storage = QuorumStorage::load(&env.files, &config.member.dir, sink.clone())?;
    let quorum = Quorum::open(config, storage, env).await?;
    Ok((quorum, sink))
}

async fn open_in(dir: &Path) -> (Arc<Quorum>, Arc<RecordingSink>) {
    open(config(dir)).await.expect("opened")
}

/// Appends each value as its own batch, then waits until all are committed.
pub(super) async fn append_all(quorum: &Quorum, values: &[String]) {
    let epoch = quorum.leadership().borrow().epoch;
    let mut end = quorum.end_offset();
    for value in values {
        let batch = batch(std::slice::from_ref(value));
        end = quorum.append(epoch, end, batch).expect("appended");
    }
    let mut committed = quorum.committed();
    committed.wait_for(|committed| *committed == end).await.expect("committed");
}

pub(super) fn numbered_values(range: std::ops::Range<usize>) -> Vec<String> {
    range.map(|n| format!("value {n}")).collect()
}

/// Returns the values of the bootstrap batch followed by `more`.
pub(super) fn with_bootstrap(more: &[String]) -> Vec<String> {
    [&["first".to_owned(), "second".to_owned()], more].concat()
}

/// Copies `dir`, which gives the files that a kill at this moment would leave.
fn copy_dir(dir: &Path) -> TempDir {
    let copy = tempfile::tempdir().expect("a directory");
    for entry in Files::Real.list(dir).expect("listed") {
        let content = Files::Real.read(&dir.join(&entry.name)).expect("read");
        Files::Real.write(&copy.path().join(&entry.name), &content).expect("copied");
    }
    copy
}

fn list_checkpoints(dir: &Path) -> Vec<String> {
    let names = Files::Real.list(dir).expect("listed").into_iter().map(|entry| entry.name);
    names.filter(|name| name.ends_with(".checkpoint")).collect()
}

#[test]
fn the_quorum_satisfies_the_journal_contract() {
    for write_mode in [WalWriteMode::Inline, WalWriteMode::DedicatedThread] {
        let dir = tempfile::tempdir().expect("a directory");
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.expect("a runtime").block_on(async {
            let config = QuorumConfig { write_mode, ..config(dir.path()) };
            let (quorum, _) = open(config).await.expect("opened");
            assert_journal_contract(quorum.clone()).await;
            quorum.shutdown().await.expect("closed");
        });
    }
}

#[test]
fn a_new_quorum_leads_immediately_with_its_bootstrap_records_committed() {
    let dir = tempfile::tempdir().expect("a directory");
    on_virtual_time(async {
        let (quorum, sink) = open_in(&dir.path().join("made/too")).await;
        assert_eq!(sink.values(), ["first", "second"]);
        assert_eq!(quorum.check_ready(), Ok(()));
        assert_eq!((quorum.end_offset(), quorum.start_offset()), (2, 0));
        assert_eq!(quorum.leadership().borrow().epoch, 1);
    });
}

#[test]
fn committed_records_survive_a_restart() {
    let dir = tempfile::tempdir().expect("a directory");
    let values = numbered_values(0..1_000);
    for (round, chunk) in values.chunks(250).enumerate() {
        on_virtual_time(async {
            let (quorum, sink) = open_in(dir.path()).await;
            assert_eq!(sink.values(), with_bootstrap(&values[..round * 250]));
            append_all(&quorum, chunk).await;
            let shuts_down = round % 2 == 0;
            if shuts_down {
                quorum.shutdown().await.expect("closed");
                assert_eq!(quorum.check_ready(), Err(NotReadyError::NotLeader));
            }
        });
    }
}

#[test]
fn acknowledged_records_survive_a_kill() {
    let dir = tempfile::tempdir().expect("a directory");
    on_virtual_time(async {
        let (quorum, _) = open_in(dir.path()).await;
        let mut acknowledged = Vec::new();
        for chunk in numbered_values(0..60).chunks(20) {
            append_all(&quorum, chunk).await;
            acknowledged.extend_from_slice(chunk);
            let disk = copy_dir(dir.path());
            let (restarted, sink) = open_in(disk.path()).await;
            assert_eq!(sink.values(), with_bootstrap(&acknowledged));
            append_all(&restarted, &["goes on".into()]).await;
        }
    });
}

#[test]
fn a_torn_tail_is_truncated_and_appends_continue() {
    let dir = tempfile::tempdir().expect("a directory");
    on_virtual_time(async {
        let (quorum, _) = open_in(dir.path()).await;
        append_all(&quorum, &numbered_values(0..1)).await;
        let valid_bytes = Files::Real.read(&dir.path().join(FILE_NAME)).expect("read").len();
        append_all(&quorum, &numbered_values(1..2)).await;
        let file = Files::Real.read(&dir.path().join(FILE_NAME)).expect("read");
        for length in valid_bytes..file.len() {
            let disk = copy_dir(dir.path());
            Files::Real.write(&disk.path().join(FILE_NAME), &file[..length]).expect("truncated");
            let (restarted, sink) = open_in(disk.path()).await;
            assert_eq!(
                sink.values(),
                with_bootstrap(&numbered_values(0..1)),
                "truncated at {length}"
            );
            append_all(&restarted, &numbered_values(1..3)).await;
            assert_eq!(
                sink.values(),
                with_bootstrap(&numbered_values(0..3)),
                "truncated at {length}"
            );
        }
    });
}

#[test]
fn corruption_of_durable_data_fails_startup() {
    let dir = tempfile::tempdir().expect("a directory");
    on_virtual_time(async {
        let (quorum, _) = open_in(dir.path()).await;
        append_all(&quorum, &numbered_values(0..1)).await;
        append_all(&quorum, &numbered_values(1..2)).await;
        let disk = copy_dir(dir.path());
        let path = disk.path().join(FILE_NAME);
        let mut file = Files::Real.read(&path).expect("read");
        let position = file.windows(7).position(|window| window == b"value 0").expect("written");
        file[position] ^= 1;
        Files::Real.write(&path, &file).expect("corrupted");
        let error = open(config(disk.path())).await.err();
        assert!(matches!(error, Some(QuorumError::Corrupt { .. })), "{error:?}");
    });
}

#[test]
fn a_locked_directory_or_one_of_another_node_is_rejected() {
    let dir = tempfile::tempdir().expect("a directory");
    on_virtual_time(async {
        let (quorum, _) = open_in(dir.path()).await;
        let message = open(config(dir.path())).await.err();
        assert!(matches!(message, Some(QuorumError::InUse { .. })), "{message:?}");
        quorum.shutdown().await.expect("closed");
        let mut other = config(dir.path());
        other.discovery.key.node_id = 2;
        let message = open(other).await.err().map(|error| error.to_string());
        let expected = "belongs to node 1 with directory id AAAAAAAAAAAAAAAAAAAABw, \
                        this is node 2 with directory id AAAAAAAAAAAAAAAAAAAABw";
        assert!(message.as_ref().is_some_and(|text| text.ends_with(expected)), "{message:?}");
    });
}

#[test]
fn a_snapshot_replaces_the_log_prefix() {
    let dir = tempfile::tempdir().expect("a directory");
    let values = numbered_values(0..400);
    on_virtual_time(async {
        let (quorum, _) = open_in(dir.path()).await;
        for value in &values[..300] {
            append_all(&quorum, std::slice::from_ref(value)).await;
        }
        let size = || Files::Real.read(&dir.path().join(FILE_NAME)).expect("read").len();
        let before = size();
        quorum.trigger_snapshot().await.expect("snapshot triggered");
        let clock = simulated_env(1).clock;
        clock.sleep(Duration::from_secs(1)).await;
        assert!(size() < before / 2, "the log before the snapshot is still there");
        assert_eq!(list_checkpoints(dir.path()), ["00000000000000000302-0000000001.checkpoint"]);
        let start = quorum.start_offset();
        assert!(start > 100 && start < 302, "starts at {start}");
        assert_eq!(quorum.read(start, 1).expect("read")[0].position.0, start);
        let purged = quorum.read(start - 1, 1);
        assert!(matches!(purged, Err(JournalError::Storage(_))), "{purged:?}");
        append_all(&quorum, &values[300..]).await;
    });
    on_virtual_time(async {
        let (quorum, sink) = open_in(dir.path()).await;
        assert_eq!(sink.values(), with_bootstrap(&values));
        assert_eq!(sink.snapshot_installs.load(Ordering::Relaxed), 1);
        assert_eq!((quorum.start_offset(), quorum.end_offset()), (302, 402));
        quorum.trigger_snapshot().await.expect("snapshot triggered");
        simulated_env(1).clock.sleep(Duration::from_secs(1)).await;
        assert_eq!(list_checkpoints(dir.path()), ["00000000000000000402-0000000001.checkpoint"]);
        quorum.shutdown().await.expect("closed");
    });
    on_virtual_time(async {
        let (quorum, sink) = open_in(dir.path()).await;
        assert_eq!(sink.values(), with_bootstrap(&values));
        assert_eq!(quorum.end_offset(), 402);
    });
}

#[test]
fn a_missing_snapshot_or_log_fails_startup_and_an_orphan_snapshot_is_removed() {
    let dir = tempfile::tempdir().expect("a directory");
    on_virtual_time(async {
        let (quorum, _) = open_in(dir.path()).await;
        append_all(&quorum, &numbered_values(0..5)).await;
        let disk = copy_dir(dir.path());
        let orphan = disk.path().join("00000000000000000099-0000000001.checkpoint");
        Files::Real.write(&orphan, b"never referred to").expect("written");
        let (_, sink) = open_in(disk.path()).await;
        assert_eq!(sink.values(), with_bootstrap(&numbered_values(0..5)));
        assert!(list_checkpoints(disk.path()).is_empty());

        quorum.trigger_snapshot().await.expect("snapshot triggered");
        simulated_env(1).clock.sleep(Duration::from_secs(1)).await;
        let disk = copy_dir(dir.path());
        let snapshot_name = list_checkpoints(disk.path()).remove(0);
        Files::Real.remove_file(&disk.path().join(snapshot_name)).expect("removed");
        let error = open(config(disk.path())).await.err();
        assert!(matches!(error, Some(QuorumError::Io { .. })), "{error:?}");

        let disk = copy_dir(dir.path());
        Files::Real.remove_file(&disk.path().join(FILE_NAME)).expect("removed");
        let error = open(config(disk.path())).await.err();
        assert!(matches!(error, Some(QuorumError::Corrupt { .. })), "{error:?}");
    });
}

#[test]
fn queued_appends_share_a_raft_entry() {
    let dir = tempfile::tempdir().expect("a directory");
    on_virtual_time(async {
        let (quorum, sink) = open_in(dir.path()).await;
        append_all(&quorum, &numbered_values(0..500)).await;
        assert_eq!(sink.values(), with_bootstrap(&numbered_values(0..500)));
        let entries = quorum.last_index();
        assert!(entries <= 4, "{entries} entries for 500 appends");
        assert_eq!(quorum.read(250, 1).expect("read").len(), 1);
    });
}

#[test]
fn an_empty_append_changes_nothing() {
    let dir = tempfile::tempdir().expect("a directory");
    on_virtual_time(async {
        let (quorum, _) = open_in(dir.path()).await;
        assert_eq!(quorum.append(1, 2, batch(&[])), Ok(2));
        append_all(&quorum, &numbered_values(0..1)).await;
        assert_eq!(quorum.end_offset(), 3);
    });
}

#[test]
fn an_uncommitted_vote_causes_an_election_in_a_new_epoch() {
    let dir = tempfile::tempdir().expect("a directory");
    on_virtual_time(async {
        let (quorum, _) = open_in(dir.path()).await;
        append_all(&quorum, &numbered_values(0..3)).await;
        let member = ReplicaKey { node_id: 1, directory_id: Uuid::from_u128(7) };
        let file = quorum.encode_log_with_vote(Vote::new(4, member), member);
        let disk = tempfile::tempdir().expect("a directory");
        Files::Real.write(&disk.path().join(FILE_NAME), &file).expect("written");
        let (restarted, sink) = open_in(disk.path()).await;
        assert_eq!(restarted.leadership().borrow().epoch, 5);
        assert_eq!(sink.values(), with_bootstrap(&numbered_values(0..3)));
        append_all(&restarted, &numbered_values(3..5)).await;
        assert_eq!(sink.values(), with_bootstrap(&numbered_values(0..5)));
        assert_eq!(sink.snapshot_installs.load(Ordering::Relaxed), 0);
    });
}

/// Another batch is committed first, as can happen with an earlier in-doubt proposal.
#[test]
fn a_stale_batch_is_skipped_and_briefly_closes_the_gate() {
    let dir = tempfile::tempdir().expect("a directory");
    on_virtual_time(async {
        let (quorum, sink) = open_in(dir.path()).await;
        let mut leadership = quorum.leadership();
        leadership.borrow_and_update();
        let ahead = quorum.propose_bypassing_gate(batches::encode(&[record("ahead")], 0, 1, 2));
        let end = async { quorum.append(1, 2, batch(&["late".into()])) };
        let (ahead, end) = tokio::join!(ahead, end);
        assert!(ahead.is_fully_applied);
        leadership.changed().await.expect("leadership changed");
        quorum.leadership().wait_for(|current| current.is_leader).await.expect("leads again");
        assert_eq!(sink.values(), with_bootstrap(&["ahead".into()]));
        assert_eq!((end, quorum.end_offset()), (Ok(3), 3));
        append_all(&quorum, &numbered_values(0..1)).await;
    });
}

#[test]
fn an_in_doubt_proposal_that_commits_late_advances_the_end_offset() {
    let dir = tempfile::tempdir().expect("a directory");
    on_virtual_time(async {
        let (quorum, sink) = open_in(dir.path()).await;
        let mut leadership = quorum.leadership();
        leadership.borrow_and_update();
        let late = quorum.propose_bypassing_gate(batches::encode(&[record("late")], 0, 1, 2)).await;
        assert!(late.is_fully_applied);
        leadership.changed().await.expect("a notification, so that the machine reloads");
        assert_eq!(quorum.end_offset(), 3);
        append_all(&quorum, &numbered_values(0..1)).await;
        let old_epoch = batches::encode(&[record("of another epoch")], 0, 2, 4);
        assert!(!quorum.propose_bypassing_gate(old_epoch).await.is_fully_applied);
        let other_base = batches::encode(&[record("of another state")], 0, 1, 5);
        assert!(!quorum.propose_bypassing_gate(other_base).await.is_fully_applied);
        assert_eq!(sink.values(), with_bootstrap(&["late".into(), "value 0".into()]));
    });
}

#[test]
fn a_machine_on_the_quorum_recovers_its_state_after_a_restart() {
    let dir = tempfile::tempdir().expect("a directory");
    for start in [0, 30] {
        on_virtual_time(async {
            let config = QuorumConfig { bootstrap_batches: Vec::new(), ..config(dir.path()) };
            let (quorum, _) = open(config).await.expect("opened");
            let env = simulated_env(1);
            let world = Arc::new(ArcSwap::from_pointee(1));
            let ignore = Box::new(|_, _| {});
            let runtime =
                Runtime::new(Adder::default(), quorum.clone(), env.clone(), world, ignore);
            env.tasks.spawn_control(runtime.run());
            runtime.wait_until_leading().await.expect("leads");
            assert_eq!(runtime.read(|tally| tally.sum).await, Ok(start));
            let first = runtime.submit(AdderRequest::Add(10));
            let second = runtime.submit(AdderRequest::Add(20));
            assert_eq!(second.await.map(|(sum, _)| sum), Ok(start + 30));
            assert_eq!(first.await.map(|(sum, _)| sum), Ok(start + 10));
        });
    }
}
