//! The quorum where the process is short of descriptors or memory: it waits, and nothing ends.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use super::WalWriteMode;
use super::node::{Quorum, QuorumConfig, QuorumStorage};
use super::tests::{RecordingSink, append_all, config, numbered_values, with_bootstrap};
use crate::env::{Clock, Env, FileOp, Files, SimFiles};
use crate::machine::testing::{on_virtual_time, simulated_env};

const DIR: &str = "/data/__ottla_metadata";

async fn open(disk: &SimFiles, writes: WalWriteMode) -> (Arc<Quorum>, Arc<RecordingSink>) {
    let book = Arc::new(RecordingSink::default());
    let env = Env { files: Files::Sim(disk.clone()), ..simulated_env(1) };
    let config = QuorumConfig { write_mode: writes, ..config(Path::new(DIR)) };
    let found = QuorumStorage::load(&env.files, &config.dir, book.clone()).expect("read");
    (Quorum::open(config, found, env).await.expect("opened"), book)
}

/// Records and a snapshot, whose file replaces the log before it.
async fn run_workload(disk: &SimFiles, writes: WalWriteMode, faults: impl Fn()) {
    let (quorum, book) = open(disk, writes).await;
    faults();
    append_all(&quorum, &numbered_values(0..200)).await;
    quorum.trigger_snapshot().await.expect("asked for");
    for at in 200..220 {
        append_all(&quorum, &numbered_values(at..at + 1)).await;
    }
    assert_eq!(book.values(), with_bootstrap(&numbered_values(0..220)));
    quorum.shutdown().await.expect("closed");
}

#[test]
fn a_shortage_at_any_call_is_retried_without_data_loss() {
    let mut hit = 0;
    // EMFILE, ENOMEM, EINTR.
    for (on, errno) in [(FileOp::Open, 24), (FileOp::Write, 12), (FileOp::Write, 4)] {
        for (writes, spare) in [0, 1, 2, 3, 4, 5, 9, 15].map(|spare| (WalWriteMode::Inline, spare))
        {
            let disk = SimFiles::default();
            on_virtual_time(run_workload(&disk, writes, || disk.inject_fault(on, spare, errno)));
            hit += disk.faults_hit();
            disk.kill();
            let (_, book) = on_virtual_time(open(&disk, writes));
            assert_eq!(book.values(), with_bootstrap(&numbered_values(0..220)), "{on:?} {spare}");
        }
    }
    assert!(hit > 12, "{hit} faults were met");
}

#[test]
fn the_writer_retries_until_a_shortage_ends() {
    let disk = SimFiles::default();
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build().expect("a runtime");
    let faults = || (0..5).for_each(|_| disk.inject_fault(FileOp::Write, 1, 12));
    let lived = runtime.block_on(async {
        let clock = Clock::real();
        let deadline = clock.deadline_in(Duration::from_secs(60));
        clock.timeout_at(deadline, run_workload(&disk, WalWriteMode::DedicatedThread, faults)).await
    });
    lived.expect("it went on");
    assert_eq!(disk.faults_hit(), 5);
}

#[test]
fn shutdown_gives_up_if_the_disk_stays_full() {
    let disk = SimFiles::default();
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().build().expect("a runtime").block_on(async {
        let (quorum, _) = open(&disk, WalWriteMode::DedicatedThread).await;
        append_all(&quorum, &numbered_values(0..3)).await;
        disk.set_full(true);
        let clock = Clock::real();
        let stopped =
            clock.timeout_at(clock.deadline_in(Duration::from_secs(60)), quorum.shutdown());
        let said = stopped.await.expect("it ended").expect_err("not closed").to_string();
        assert!(said.contains("no room"), "{said}");
        // Lets the writer's thread end.
        disk.set_full(false);
    });
}
