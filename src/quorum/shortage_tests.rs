//! Tests that the quorum retries instead of failing when file descriptors, memory or disk space run
//! out, and that it loses nothing when a read fails.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use super::tests::{RecordingSink, append_all, config, numbered_values, with_bootstrap};
use super::{Quorum, QuorumConfig, QuorumStorage, WalWriteMode};
use ottla_base::env::{Clock, Env, FileOp, Files, SimFiles};
use ottla_base::machine::testing::{on_virtual_time, simulated_env};

const DIR: &str = "/data/__ottla_metadata";

async fn open(disk: &SimFiles, write_mode: WalWriteMode) -> (Arc<Quorum>, Arc<RecordingSink>) {
    let sink = Arc::new(RecordingSink::default());
    let env = Env { files: Files::Sim(disk.clone()), ..simulated_env(1) };
    let config = QuorumConfig { write_mode, ..config(Path::new(DIR)) };
    let storage = QuorumStorage::load(&env.files, &config.member.dir, sink.clone()).expect("read");
    (Quorum::open(config, storage, env).await.expect("opened"), sink)
}

/// Appends records and takes a snapshot, which also rewrites the WAL file.
async fn run_workload(disk: &SimFiles, write_mode: WalWriteMode, inject_faults: impl Fn()) {
    let (quorum, sink) = open(disk, write_mode).await;
    inject_faults();
    append_all(&quorum, &numbered_values(0..200)).await;
    quorum.trigger_snapshot().await.expect("snapshot triggered");
    for index in 200..220 {
        append_all(&quorum, &numbered_values(index..index + 1)).await;
    }
    assert_eq!(sink.values(), with_bootstrap(&numbered_values(0..220)));
    quorum.shutdown().await.expect("closed");
}

#[test]
fn a_shortage_at_any_call_is_retried_without_data_loss() {
    let mut faults_hit = 0;
    // EMFILE, ENOMEM, EINTR.
    for (on, errno) in [(FileOp::Open, 24), (FileOp::Write, 12), (FileOp::Write, 4)] {
        for (write_mode, after_calls) in
            [0, 1, 2, 3, 4, 5, 9, 15].map(|after_calls| (WalWriteMode::Inline, after_calls))
        {
            let disk = SimFiles::default();
            on_virtual_time(run_workload(&disk, write_mode, || {
                disk.inject_fault(on, after_calls, errno)
            }));
            faults_hit += disk.faults_hit();
            disk.kill();
            let (_, sink) = on_virtual_time(open(&disk, write_mode));
            assert_eq!(
                sink.values(),
                with_bootstrap(&numbered_values(0..220)),
                "{on:?} {after_calls}"
            );
        }
    }
    assert!(faults_hit > 12, "{faults_hit} faults were hit");
}

#[test]
fn the_writer_retries_until_a_shortage_ends() {
    let disk = SimFiles::default();
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build().expect("a runtime");
    let inject_faults = || (0..5).for_each(|_| disk.inject_fault(FileOp::Write, 1, 12));
    let result = runtime.block_on(async {
        let clock = Clock::real();
        let deadline = clock.deadline_in(Duration::from_secs(60));
        clock
            .timeout_at(deadline, run_workload(&disk, WalWriteMode::DedicatedThread, inject_faults))
            .await
    });
    result.expect("the workload finished");
    assert_eq!(disk.faults_hit(), 5);
}

/// The inline writer fails at once without room. The rounds add up to several preallocations.
#[test]
fn a_few_appends_succeed_whenever_the_disk_fills_up() {
    let disk = SimFiles::default();
    disk.support_preallocation();
    on_virtual_time(async {
        let (quorum, _) = open(&disk, WalWriteMode::Inline).await;
        for _ in 0..20 {
            append_all(&quorum, &["x".repeat(5000)]).await;
            disk.set_full(true);
            append_all(&quorum, &numbered_values(0..10)).await;
            disk.set_full(false);
        }
        quorum.shutdown().await.expect("closed");
    });
    assert_eq!(disk.faults_hit(), 0);
}

#[test]
fn a_snapshot_that_waits_for_space_holds_up_no_entry() {
    let disk = SimFiles::default();
    disk.support_preallocation();
    let log_bytes =
        || Files::Sim(disk.clone()).file_size(&Path::new(DIR).join("quorum.log")).expect("a log");
    let has_snapshot = || {
        let entries = Files::Sim(disk.clone()).list(Path::new(DIR)).expect("listed");
        entries.iter().any(|entry| entry.name.ends_with(".checkpoint"))
    };
    on_virtual_time(async {
        let (quorum, _) = open(&disk, WalWriteMode::Inline).await;
        let clock = quorum.member.env.clock.clone();
        for index in 0..200 {
            append_all(&quorum, &numbered_values(index..index + 1)).await;
        }
        disk.set_full(true);
        quorum.trigger_snapshot().await.expect("snapshot triggered");
        clock.sleep(Duration::from_secs(5)).await;
        append_all(&quorum, &numbered_values(200..210)).await;
        assert!(!has_snapshot());

        // This is enough for the snapshot, but not for the rewrite of the log after it.
        append_all(&quorum, &["x".repeat(9000)]).await;
        disk.set_full(false);
        disk.set_free_bytes(44 << 10);
        let size_before = log_bytes();
        clock.sleep(Duration::from_secs(2)).await;
        assert!(has_snapshot() && quorum.member.log.lock().last_purged.is_some());
        assert!(log_bytes() > size_before);
        quorum.shutdown().await.expect("closed");
    });
    let (_, sink) = on_virtual_time(open(&disk, WalWriteMode::Inline));
    assert_eq!(sink.values().len(), with_bootstrap(&numbered_values(0..211)).len());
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
        let message =
            stopped.await.expect("shutdown returned").expect_err("not closed").to_string();
        assert!(message.contains("out of disk space"), "{message}");
        // Let the writer thread exit.
        disk.set_full(false);
    });
}

#[test]
fn a_snapshot_that_turns_unreadable_during_a_start_is_not_replaced_by_a_later_state() {
    let disk = SimFiles::default();
    on_virtual_time(async {
        let (quorum, _) = open(&disk, WalWriteMode::Inline).await;
        quorum.compact().await;
        append_all(&quorum, &numbered_values(0..3)).await;
    });
    disk.kill();
    on_virtual_time(async {
        let env = Env { files: Files::Sim(disk.clone()), ..simulated_env(1) };
        let (dir, sink) = (Path::new(DIR), Arc::new(RecordingSink::default()));
        let storage = QuorumStorage::load_and_preview(&env.files, dir, sink).expect("read");
        disk.inject_fault(FileOp::Read, 0, 5);
        let error = Quorum::open(config(dir), storage, env).await.err().expect("an error");
        assert!(error.to_string().contains(".checkpoint"), "{error}");
    });
    disk.kill();
    let (_, sink) = on_virtual_time(open(&disk, WalWriteMode::Inline));
    assert_eq!(sink.values(), with_bootstrap(&numbered_values(0..3)));
}
