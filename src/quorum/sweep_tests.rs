//! Each operation of the quorum's log meets a fault at each of its file calls.

use std::cell::Cell;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use super::crash_tests::{DIR, env_with_disk, new_disk, open};
use super::tests::{RecordingSink, append_all, batch, config, numbered_values, with_bootstrap};
use super::{Quorum, QuorumConfig, QuorumStorage};
use ottla_base::env::SimFiles;
use ottla_base::env::fault_sweep::{Ending, FaultCase, sweep_faults};
use ottla_base::machine::Journal;
use ottla_base::machine::testing::on_virtual_time;

/// An operation may wait for as long as its fault lasts.
const PATIENCE: Duration = Duration::from_secs(2);

fn tolerant_config() -> QuorumConfig {
    QuorumConfig { on_fatal: Arc::new(|_| {}), ..config(Path::new(DIR)) }
}

/// The log must have the first `committed` values, and no more than the first `appended`.
struct Model {
    appended: Cell<usize>,
    committed: Cell<usize>,
}

impl Model {
    fn new(count: usize) -> Self {
        Self { appended: Cell::new(count), committed: Cell::new(count) }
    }

    async fn append(&self, quorum: &Quorum) {
        let (epoch, number) = (quorum.leadership().borrow().epoch, self.appended.get());
        let batch = batch(&numbered_values(number..number + 1));
        let Ok(end) = quorum.append(epoch, quorum.end_offset(), batch) else { return };
        self.appended.set(number + 1);
        if quorum.committed().wait_for(|committed| *committed >= end).await.is_ok() {
            self.committed.set(number + 1);
        }
    }

    fn check_after_restart(&self, case: &FaultCase, disk: &SimFiles) {
        assert!(case.was_hit() || self.committed == self.appended);
        case.restart(disk);
        let values = |count: &Cell<usize>| with_bootstrap(&numbered_values(0..count.get()));
        on_virtual_time(async {
            let (quorum, sink) = open(disk, config(Path::new(DIR))).await;
            let found = sink.values();
            assert!(found.starts_with(&values(&self.committed)), "{found:?}");
            assert!(values(&self.appended).starts_with(&found), "{found:?}");
            append_all(&quorum, &["later".to_owned()]).await;
        });
    }
}

async fn with_patience<T>(disk: &SimFiles, work: impl Future<Output = T>) -> Option<T> {
    let clock = env_with_disk(disk).clock;
    clock.timeout_at(clock.deadline_in(PATIENCE), work).await
}

fn sweep(operation: impl AsyncFn(&Quorum, &Model)) {
    sweep_faults(|case| {
        let (disk, model) = (new_disk(), Model::new(3));
        on_virtual_time(async {
            let (quorum, _) = open(&disk, tolerant_config()).await;
            append_all(&quorum, &numbered_values(0..3)).await;
            case.begin(&disk);
            with_patience(&disk, operation(&quorum, &model)).await;
            case.end(&disk);
            if case.ending == Ending::Continuation && case.was_hit() {
                with_patience(&disk, model.append(&quorum)).await;
            }
        });
        model.check_after_restart(case, &disk);
    });
}

#[test]
fn appends() {
    sweep(async |quorum, model| {
        model.append(quorum).await;
        model.append(quorum).await;
    });
}

#[test]
fn a_snapshot_and_its_purge() {
    sweep(async |quorum, model| {
        quorum.compact().await;
        model.append(quorum).await;
    });
}

#[test]
fn a_shutdown() {
    sweep(async |quorum, _| drop(quorum.shutdown().await));
}

#[test]
fn a_startup_after_a_kill() {
    sweep_faults(|case| {
        let (disk, model) = (new_disk(), Model::new(3));
        on_virtual_time(async {
            let (quorum, _) = open(&disk, tolerant_config()).await;
            append_all(&quorum, &numbered_values(0..2)).await;
            quorum.compact().await;
            append_all(&quorum, &numbered_values(2..3)).await;
        });
        disk.kill();
        on_virtual_time(async {
            let (env, sink) = (env_with_disk(&disk), Arc::new(RecordingSink::default()));
            case.begin(&disk);
            let startup = async {
                let storage = QuorumStorage::load(&env.files, Path::new(DIR), sink)?;
                Quorum::open(tolerant_config(), storage, env).await
            };
            let result = with_patience(&disk, startup).await;
            case.end(&disk);
            if let (Some(Ok(quorum)), Ending::Continuation) = (result, case.ending) {
                with_patience(&disk, model.append(&quorum)).await;
            }
        });
        model.check_after_restart(case, &disk);
    });
}
