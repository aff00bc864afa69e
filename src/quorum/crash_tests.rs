//! Tests of the quorum on a simulated disk: power loss, kills, and failed writes and fsyncs.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::tests::{RecordingSink, append_all, batch, config, numbered_values, with_bootstrap};
use super::{Quorum, QuorumConfig, QuorumError, QuorumStorage, WalWriteMode};
use ottla_base::env::{Env, FileOp, Files, SimFiles};
use ottla_base::machine::testing::{on_virtual_time, simulated_env};
use ottla_base::machine::{Journal, NotReadyError};

pub(super) const DIR: &str = "/data/__ottla_metadata";
const EIO: i32 = 5;
const ENOSPC: i32 = 28;

/// Creates a disk on which the quorum's directory exists durably.
pub(super) fn new_disk() -> SimFiles {
    let disk = SimFiles::default();
    let files = Files::Sim(disk.clone());
    files.create_dir_all(Path::new(DIR)).expect("created");
    files.sync_dir(Path::new("/")).expect("synced");
    files.sync_dir(Path::new("/data")).expect("synced");
    disk
}

pub(super) fn env_with_disk(disk: &SimFiles) -> Env {
    Env { files: Files::Sim(disk.clone()), ..simulated_env(1) }
}

pub(super) async fn open(
    disk: &SimFiles,
    config: QuorumConfig,
) -> (Arc<Quorum>, Arc<RecordingSink>) {
    let sink = Arc::new(RecordingSink::default());
    let env = env_with_disk(disk);
    let storage = QuorumStorage::load(&env.files, &config.member.dir, sink.clone()).expect("read");
    let quorum = Quorum::open(config, storage, env).await.expect("opened");
    (quorum, sink)
}

#[test]
fn startup_performs_only_the_required_fsyncs() {
    let disk = new_disk();
    let count_syncs = |run: fn(SimFiles, bool), shuts_down| {
        let before = disk.counts().syncs;
        run(disk.clone(), shuts_down);
        disk.counts().syncs - before
    };
    let run = |disk: SimFiles, shuts_down: bool| {
        on_virtual_time(async {
            let (quorum, _) = open(&disk, config(Path::new(DIR))).await;
            if shuts_down {
                quorum.shutdown().await.expect("closed");
            }
        });
        if !shuts_down {
            disk.kill();
        }
    };
    assert_eq!(count_syncs(run, true), 2, "fresh");
    assert_eq!(count_syncs(run, true), 0, "after a clean shutdown");
    assert_eq!(count_syncs(run, false), 0, "after a clean shutdown, then nothing written");
    assert_eq!(count_syncs(run, true), 0, "killed before it wrote anything");
}

#[test]
fn a_failed_write_or_fsync_is_reported_once_and_ends_leadership() {
    for (on, after_calls) in [(FileOp::Sync, 0), (FileOp::Write, 0)] {
        let disk = new_disk();
        let fatal_errors = Arc::new(AtomicUsize::new(0));
        on_virtual_time(async {
            let counter = fatal_errors.clone();
            let on_fatal = Arc::new(move |error: &QuorumError| {
                let text = error.to_string();
                assert!(text.contains("quorum.log"), "{text}");
                counter.fetch_add(1, Ordering::Relaxed);
            });
            let config = QuorumConfig { on_fatal, ..config(Path::new(DIR)) };
            let (quorum, sink) = open(&disk, config).await;
            disk.inject_fault(on, after_calls, EIO);
            let mut leadership = quorum.leadership();
            quorum.append(1, 2, batch(&numbered_values(0..1))).expect("append accepted");
            leadership.wait_for(|current| !current.is_leader).await.expect("leadership changed");
            assert_eq!(quorum.check_ready(), Err(NotReadyError::NotLeader));
            assert_eq!(sink.values(), with_bootstrap(&[]), "never acknowledged");
        });
        assert_eq!(fatal_errors.load(Ordering::Relaxed), 1, "{on:?}");
        disk.crash(1);
        on_virtual_time(async {
            let (quorum, sink) = open(&disk, config(Path::new(DIR))).await;
            let recovered = sink.values();
            assert!(
                recovered == with_bootstrap(&[])
                    || recovered == with_bootstrap(&numbered_values(0..1)),
                "{recovered:?}"
            );
            append_all(&quorum, &numbered_values(5..6)).await;
        });
    }
}

/// After a failed fsync the page cache still serves the unsaved data. A startup that trusted it
/// would publish records that a power loss could then take back.
#[test]
fn unsynced_records_are_made_durable_at_startup() {
    let disk = new_disk();
    on_virtual_time(async {
        let config = QuorumConfig { on_fatal: Arc::new(|_| {}), ..config(Path::new(DIR)) };
        let (quorum, _) = open(&disk, config).await;
        disk.inject_fault(FileOp::Sync, 0, EIO);
        let mut leadership = quorum.leadership();
        quorum.append(1, 2, batch(&numbered_values(0..1))).expect("append accepted");
        leadership.wait_for(|current| !current.is_leader).await.expect("leadership changed");
    });
    disk.kill();
    for _ in 0..2 {
        on_virtual_time(async {
            let (_, sink) = open(&disk, config(Path::new(DIR))).await;
            assert_eq!(sink.values(), with_bootstrap(&numbered_values(0..1)));
        });
        disk.crash(1);
    }
}

/// The last write of a clean shutdown is not synced, so the next sync marker must not claim that it
/// is durable. Otherwise a power loss that tears that write would make the log look corrupt.
#[test]
fn a_power_loss_right_after_a_clean_restart_leaves_a_log_that_opens() {
    for seed in 0..128 {
        let disk = new_disk();
        on_virtual_time(async {
            let (quorum, _) = open(&disk, config(Path::new(DIR))).await;
            append_all(&quorum, &numbered_values(0..1)).await;
            quorum.shutdown().await.expect("closed");
        });
        disk.kill();
        on_virtual_time(async {
            let config = QuorumConfig { on_fatal: Arc::new(|_| {}), ..config(Path::new(DIR)) };
            let (quorum, _) = open(&disk, config).await;
            disk.lose_power_after(1); // between the write and its fsync
            let mut leadership = quorum.leadership();
            let epoch = leadership.borrow().epoch;
            let end = quorum.end_offset();
            quorum.append(epoch, end, batch(&numbered_values(1..2))).expect("append accepted");
            leadership.wait_for(|current| !current.is_leader).await.expect("leadership changed");
        });
        disk.crash(seed);
        on_virtual_time(async {
            let (_, sink) = open(&disk, config(Path::new(DIR))).await;
            assert!(
                sink.values().starts_with(&with_bootstrap(&numbered_values(0..1))),
                "seed {seed}"
            );
        });
    }
}

/// A sole voter previews its whole log, but applies only what is known to be committed until it has
/// won its election.
#[test]
fn no_snapshot_is_taken_before_the_previewed_entries_are_applied() {
    let disk = new_disk();
    let mut content = Vec::new();
    on_virtual_time(async {
        let (quorum, _) = open(&disk, config(Path::new(DIR))).await;
        for n in 0..5 {
            append_all(&quorum, &[format!("{n}{}", "x".repeat(1 << 20))]).await;
        }
        // This is the log of a crash in an election, while a snapshot is due.
        let mut log = quorum.member.log.lock();
        log.snapshot = None;
        log.committed = Some(super::types::log_id(1, 3));
        log.vote = Some(super::types::vote_for_nobody(2));
        content = log.encode_file(quorum.key());
    });
    disk.kill();
    let path = Path::new(DIR).join(super::LOG_FILE_NAME);
    Files::Sim(disk.clone()).write_atomic(&path, &content).expect("written");
    on_virtual_time(async {
        let (quorum, _) = open(&disk, config(Path::new(DIR))).await;
        quorum.member.env.clock.sleep(std::time::Duration::from_millis(10)).await;
        let snapshot = quorum.member.log.lock().checkpoint_id();
        assert_eq!(snapshot.map(|id| id.end_offset), Some(quorum.end_offset()));
    });
}

#[test]
fn a_full_disk_delays_appends_without_losing_them() {
    let disk = new_disk();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(async {
        let config =
            QuorumConfig { write_mode: WalWriteMode::DedicatedThread, ..config(Path::new(DIR)) };
        let (quorum, sink) = open(&disk, config).await;
        disk.inject_fault(FileOp::Write, 0, ENOSPC);
        append_all(&quorum, &numbered_values(0..3)).await;
        assert_eq!(sink.values(), with_bootstrap(&numbered_values(0..3)));
        assert_eq!(quorum.check_ready(), Ok(()));
        quorum.shutdown().await.expect("closed");
    });
    on_virtual_time(async {
        let (_, sink) = open(&disk, config(Path::new(DIR))).await;
        assert_eq!(sink.values(), with_bootstrap(&numbered_values(0..3)));
    });
}

/// What a node does between startup and termination.
#[derive(Debug, Clone)]
struct RunPlan {
    /// The number of records that are appended and awaited one by one.
    acknowledged_count: usize,
    takes_snapshot: bool,
    /// The number of records that are appended at the end without being awaited.
    pending_count: usize,
    /// How often the test yields to other tasks after the pending appends.
    yield_count: usize,
    termination: Termination,
}

#[derive(Debug, Clone, Copy)]
enum Termination {
    Shutdown,
    Kill,
    PowerLoss(u64),
}

fn any_run_plan() -> impl Strategy<Value = RunPlan> {
    let termination = prop_oneof![
        Just(Termination::Shutdown),
        Just(Termination::Kill),
        any::<u64>().prop_map(Termination::PowerLoss),
    ];
    (0..40_usize, any::<bool>(), 0..4_usize, 0..12_usize, termination).prop_map(
        |(acknowledged_count, takes_snapshot, pending_count, yield_count, termination)| RunPlan {
            acknowledged_count,
            takes_snapshot,
            pending_count,
            yield_count,
            termination,
        },
    )
}

/// The record values involved in one run of a node.
#[derive(Default)]
struct RunHistory {
    /// The values in the log at startup.
    recovered: Vec<String>,
    acknowledged: Vec<String>,
    /// The values that were appended without waiting for their commit.
    pending: Vec<String>,
}

/// Runs a node on `disk` according to `plan`.
fn run_node(disk: &SimFiles, plan: &RunPlan, run: usize) -> RunHistory {
    let values = |kind: &str, count: usize| -> Vec<String> {
        (0..count).map(|n| format!("{kind} {n} of run {run}")).collect()
    };
    let mut history = RunHistory::default();
    on_virtual_time(async {
        let (quorum, sink) = open(disk, config(Path::new(DIR))).await;
        history.recovered = sink.values();
        for value in values("acknowledged", plan.acknowledged_count) {
            append_all(&quorum, std::slice::from_ref(&value)).await;
            history.acknowledged.push(value);
        }
        if plan.takes_snapshot {
            quorum.trigger_snapshot().await.expect("snapshot triggered");
        }
        let epoch = quorum.leadership().borrow().epoch;
        for value in values("pending", plan.pending_count) {
            let single = batch(std::slice::from_ref(&value));
            quorum.append(epoch, quorum.end_offset(), single).expect("append accepted");
            history.pending.push(value);
        }
        for _ in 0..plan.yield_count {
            tokio::task::yield_now().await;
        }
        if matches!(plan.termination, Termination::Shutdown) {
            quorum.shutdown().await.expect("closed");
        }
    });
    match plan.termination {
        Termination::Shutdown | Termination::Kill => disk.kill(),
        Termination::PowerLoss(seed) => disk.crash(seed),
    }
    history
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        max_shrink_iters: 60,
        failure_persistence: None,
        ..ProptestConfig::with_cases(64)
    })]
    /// Acknowledged records survive in order, followed by some prefix of the unacknowledged ones.
    #[test]
    fn acknowledged_records_survive_any_termination(plans in prop::collection::vec(any_run_plan(), 1..6)) {
        let disk = new_disk();
        let mut durable = with_bootstrap(&[]);
        let mut in_doubt: Vec<String> = Vec::new();
        for (run, plan) in plans.iter().enumerate() {
            let RunHistory { recovered, acknowledged, pending } = run_node(&disk, plan, run);
            prop_assert!(recovered.starts_with(&durable), "run {run} lost acknowledged records");
            prop_assert!(in_doubt.starts_with(&recovered[durable.len()..]), "run {run}: {recovered:?}");
            durable = [recovered, acknowledged].concat();
            in_doubt = pending;
        }
    }
}
