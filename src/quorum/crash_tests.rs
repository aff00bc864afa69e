//! The quorum on a simulated disk: power loss, kill, failed writes and fsyncs.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::node::{Quorum, QuorumConfig, QuorumStorage};
use super::tests::{RecordingSink, append_all, batch, config, numbered_values, with_bootstrap};
use super::{QuorumError, WalWriteMode};
use crate::env::{Env, FileOp, Files, SimFiles};
use crate::machine::testing::{on_virtual_time, simulated_env};
use crate::machine::{Journal, NotReadyError};

const DIR: &str = "/data/__ottla_metadata";
const EIO: i32 = 5;
const ENOSPC: i32 = 28;

/// A disk on which the quorum's directory has been made and its name is durable.
fn new_disk() -> SimFiles {
    let disk = SimFiles::default();
    let files = Files::Sim(disk.clone());
    files.create_dir_all(Path::new(DIR)).expect("made");
    files.sync_dir(Path::new("/")).expect("synced");
    files.sync_dir(Path::new("/data")).expect("synced");
    disk
}

fn env_with_disk(disk: &SimFiles) -> Env {
    Env { files: Files::Sim(disk.clone()), ..simulated_env(1) }
}

async fn open(disk: &SimFiles, config: QuorumConfig) -> (Arc<Quorum>, Arc<RecordingSink>) {
    let book = Arc::new(RecordingSink::default());
    let env = env_with_disk(disk);
    let found = QuorumStorage::load(&env.files, &config.dir, book.clone()).expect("read");
    let quorum = Quorum::open(config, found, env).await.expect("opened");
    (quorum, book)
}

#[test]
fn startup_performs_only_the_required_fsyncs() {
    let disk = new_disk();
    let syncs_of = |life: fn(SimFiles, bool), close| {
        let before = disk.counts().syncs;
        life(disk.clone(), close);
        disk.counts().syncs - before
    };
    let life = |disk: SimFiles, close: bool| {
        on_virtual_time(async {
            let (quorum, _) = open(&disk, config(Path::new(DIR))).await;
            if close {
                quorum.shutdown().await.expect("closed");
            }
        });
        if !close {
            disk.kill();
        }
    };
    assert_eq!(syncs_of(life, true), 2, "fresh");
    assert_eq!(syncs_of(life, true), 0, "closed in order");
    assert_eq!(syncs_of(life, false), 0, "closed in order, then nothing written");
    assert_eq!(syncs_of(life, true), 0, "killed before it wrote anything");
}

#[test]
fn a_failed_write_or_fsync_is_reported_once_and_ends_leadership() {
    for (on, spare) in [(FileOp::Sync, 0), (FileOp::Write, 0)] {
        let (disk, told) = (new_disk(), Arc::new(AtomicUsize::new(0)));
        on_virtual_time(async {
            let teller = told.clone();
            let on_fatal = Arc::new(move |error: &QuorumError| {
                let text = error.to_string();
                assert!(text.contains("quorum.log"), "{text}");
                teller.fetch_add(1, Ordering::Relaxed);
            });
            let config = QuorumConfig { on_fatal, ..config(Path::new(DIR)) };
            let (quorum, book) = open(&disk, config).await;
            disk.inject_fault(on, spare, EIO);
            let mut leadership = quorum.leadership();
            quorum.append(1, 2, batch(&numbered_values(0..1))).expect("taken in");
            leadership.wait_for(|now| !now.is_leader).await.expect("told");
            assert_eq!(quorum.check_ready(), Err(NotReadyError::NotLeader));
            assert_eq!(book.values(), with_bootstrap(&[]), "never acknowledged");
        });
        assert_eq!(told.load(Ordering::Relaxed), 1, "{on:?}");
        disk.crash(1);
        on_virtual_time(async {
            let (quorum, book) = open(&disk, config(Path::new(DIR))).await;
            let found = book.values();
            assert!(
                found == with_bootstrap(&[]) || found == with_bootstrap(&numbered_values(0..1)),
                "{found:?}"
            );
            append_all(&quorum, &numbered_values(5..6)).await;
        });
    }
}

/// The kernel shows what a failed fsync did not save; a start that believed it would tell of
/// records that a power loss takes back.
#[test]
fn unsynced_records_are_made_durable_at_startup() {
    let disk = new_disk();
    on_virtual_time(async {
        let config = QuorumConfig { on_fatal: Arc::new(|_| {}), ..config(Path::new(DIR)) };
        let (quorum, _) = open(&disk, config).await;
        disk.inject_fault(FileOp::Sync, 0, EIO);
        let mut leadership = quorum.leadership();
        quorum.append(1, 2, batch(&numbered_values(0..1))).expect("taken in");
        leadership.wait_for(|now| !now.is_leader).await.expect("told");
    });
    disk.kill();
    for _ in 0..2 {
        on_virtual_time(async {
            let (_, book) = open(&disk, config(Path::new(DIR))).await;
            assert_eq!(book.values(), with_bootstrap(&numbered_values(0..1)));
        });
        disk.crash(1);
    }
}

/// The last write of a clean stop is not waited for: what stands behind it may not call it
/// durable, or a power loss that tears it leaves a log that nobody opens again.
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
            let (epoch, end) = (leadership.borrow().epoch, quorum.end_offset());
            quorum.append(epoch, end, batch(&numbered_values(1..2))).expect("taken in");
            leadership.wait_for(|now| !now.is_leader).await.expect("told");
        });
        disk.crash(seed);
        on_virtual_time(async {
            let (_, book) = open(&disk, config(Path::new(DIR))).await;
            assert!(
                book.values().starts_with(&with_bootstrap(&numbered_values(0..1))),
                "seed {seed}"
            );
        });
    }
}

#[test]
fn a_full_disk_delays_appends_without_losing_them() {
    let disk = new_disk();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(async {
        let config =
            QuorumConfig { write_mode: WalWriteMode::DedicatedThread, ..config(Path::new(DIR)) };
        let (quorum, book) = open(&disk, config).await;
        disk.inject_fault(FileOp::Write, 0, ENOSPC);
        append_all(&quorum, &numbered_values(0..3)).await;
        assert_eq!(book.values(), with_bootstrap(&numbered_values(0..3)));
        assert_eq!(quorum.check_ready(), Ok(()));
        quorum.shutdown().await.expect("closed");
    });
    on_virtual_time(async {
        let (_, book) = open(&disk, config(Path::new(DIR))).await;
        assert_eq!(book.values(), with_bootstrap(&numbered_values(0..3)));
    });
}

/// One life of a node, and how it ends.
#[derive(Debug, Clone)]
struct RunPlan {
    /// Each appended and waited for.
    acknowledged_count: usize,
    takes_snapshot: bool,
    /// Appended at the end and not waited for, with so many turns of the tasks after them.
    pending_count: usize,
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
    let end = prop_oneof![
        Just(Termination::Shutdown),
        Just(Termination::Kill),
        any::<u64>().prop_map(Termination::PowerLoss),
    ];
    (0..40_usize, any::<bool>(), 0..4_usize, 0..12_usize, end).prop_map(
        |(acknowledged, snapshot, pending, turns, end)| RunPlan {
            acknowledged_count: acknowledged,
            takes_snapshot: snapshot,
            pending_count: pending,
            yield_count: turns,
            termination: end,
        },
    )
}

/// Lives `life` on `disk`; returns what was there at its start, and all that was acknowledged in
/// it or appended without an answer.
fn run_node(
    disk: &SimFiles,
    life: &RunPlan,
    name: usize,
) -> (Vec<String>, Vec<String>, Vec<String>) {
    let values = |kind: &str, count: usize| -> Vec<String> {
        (0..count).map(|n| format!("{kind} {n} of life {name}")).collect()
    };
    let lived = Mutex::new((Vec::new(), Vec::new(), Vec::new()));
    on_virtual_time(async {
        let (quorum, book) = open(disk, config(Path::new(DIR))).await;
        lived.lock().expect("lived").0 = book.values();
        for value in values("acknowledged", life.acknowledged_count) {
            append_all(&quorum, std::slice::from_ref(&value)).await;
            lived.lock().expect("lived").1.push(value);
        }
        if life.takes_snapshot {
            quorum.trigger_snapshot().await.expect("asked for");
        }
        let epoch = quorum.leadership().borrow().epoch;
        for value in values("pending", life.pending_count) {
            let one = batch(std::slice::from_ref(&value));
            quorum.append(epoch, quorum.end_offset(), one).expect("taken in");
            lived.lock().expect("lived").2.push(value);
        }
        for _ in 0..life.yield_count {
            tokio::task::yield_now().await;
        }
        if matches!(life.termination, Termination::Shutdown) {
            quorum.shutdown().await.expect("closed");
        }
    });
    match life.termination {
        Termination::Shutdown | Termination::Kill => disk.kill(),
        Termination::PowerLoss(seed) => disk.crash(seed),
    }
    lived.into_inner().expect("lived")
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        max_shrink_iters: 60,
        failure_persistence: None,
        ..ProptestConfig::with_cases(64)
    })]
    /// What was acknowledged is there after any number of lives, in order; of what was not, a
    /// prefix.
    #[test]
    fn acknowledged_records_survive_any_termination(lives in prop::collection::vec(any_run_plan(), 1..6)) {
        let disk = new_disk();
        let mut certain = with_bootstrap(&[]);
        let mut doubtful: Vec<String> = Vec::new();
        for (name, life) in lives.iter().enumerate() {
            let (found, acknowledged, pending) = run_node(&disk, life, name);
            prop_assert!(found.starts_with(&certain), "life {name} lost something acknowledged");
            prop_assert!(doubtful.starts_with(&found[certain.len()..]), "life {name}: {found:?}");
            certain = [found, acknowledged].concat();
            doubtful = pending;
        }
    }
}
