//! The log that the sweep works on, and what a broker does with it after an error.

use super::model::{Model, Promise};
use crate::clean::tests::{config, plain_batch, producer_batch};
use crate::testing::{NOW, TestDisk, marker, row};
use crate::{Log, LogDir, StorageError};
use ottla_base::common::{LeaderEpoch, Offset, VerificationGuard};
use ottla_base::env::fault_sweep::{Ending, FaultCase, sweep_faults};
use ottla_protocol::batch::CheckedBatch;

pub type Outcome = Result<(), StorageError>;

pub struct Subject {
    pub disk: TestDisk,
    pub dir: LogDir,
    pub log: Log,
    pub model: Model,
}

impl Subject {
    /// A flushed log with the segments 0, 3 and 6. The transaction at 2 is aborted at 4, and the
    /// record at 3 has the key of the first.
    pub fn new() -> Self {
        let disk = TestDisk::new(config());
        let dir = disk.open().unwrap();
        let log = disk.create(&dir);
        let mut subject = Self { disk, dir, log, model: Model::default() };
        for (offset, key) in ["a", "b", "", "a", "", "c", "d", "e"].into_iter().enumerate() {
            let batch = match offset {
                2 => producer_batch(1, 0, true, &[("b", Some("aborted"))]),
                4 => marker(1, 0, false, 0),
                _ => plain_batch(&[(key, Some("value"))]),
            };
            subject.append_batch(&batch).unwrap();
            if offset % 3 == 2 {
                subject.log.roll(NOW).unwrap();
            }
        }
        subject.flush().unwrap();
        subject.checkpoint().unwrap();
        subject
    }

    pub fn append(&mut self) -> Outcome {
        let key = self.log.end_offset().to_string();
        self.append_batch(&plain_batch(&[(&key, Some("later"))]))
    }

    pub fn append_batch(&mut self, batch: &CheckedBatch) -> Outcome {
        let offset = self.log.end_offset();
        let epoch = epoch_at(offset);
        self.model.add(offset, batch);
        match batch.header.is_control() {
            true => self.log.append_marker(batch, None, 0, epoch, NOW)?,
            false => self.log.append(batch, VerificationGuard::NotRequired, epoch, NOW, None)?,
        };
        self.model.promise(offset..=offset, Promise::Unflushed);
        Ok(())
    }

    pub fn flush(&mut self) -> Outcome {
        self.log.flush()?;
        self.model.replace(Promise::Unflushed, Promise::Durable);
        Ok(())
    }

    pub fn checkpoint(&mut self) -> Outcome {
        self.log.store_recovery_mark();
        Ok(self.dir.write_checkpoints([row(&self.log)])?)
    }

    fn check(&self) {
        self.model.check(&self.disk, &self.log);
    }

    fn go_on(&mut self) {
        self.append().unwrap();
        self.log.roll(NOW).unwrap();
        self.flush().unwrap();
        self.checkpoint().unwrap();
    }
}

pub fn epoch_at(offset: Offset) -> LeaderEpoch {
    LeaderEpoch(offset as i32 / 4)
}

/// Sweeps an operation on an open log. After a transient error it is repeated, and must succeed.
pub fn sweep(operation: fn(&mut Subject) -> Outcome) {
    sweep_after(|_| Ok(()), operation);
}

pub fn sweep_after(
    preparation: fn(&mut Subject) -> Outcome,
    operation: impl Fn(&mut Subject) -> Outcome,
) {
    sweep_faults(|case| {
        let mut subject = Subject::new();
        preparation(&mut subject).unwrap();
        case.begin(&subject.disk.sim);
        let result = operation(&mut subject);
        case.end(&subject.disk.sim);
        match result {
            Err(error) if !case.was_hit() => panic!("{error}"),
            Err(StorageError::Disk(error)) if error.fails_directory() => {
                subject.dir.write_failure_marker();
            }
            _ if case.ending == Ending::Continuation => {
                subject.check();
                result.or_else(|_| operation(&mut subject)).unwrap();
                subject.go_on();
            }
            _ => {}
        }
        check_after_restart(case, subject.disk, subject.model);
    });
}

/// Sweeps the startup that follows `history`. It may fail, but must not open less than the model has.
pub fn sweep_startup(history: fn(&mut Subject) -> Outcome) {
    sweep_faults(|case| {
        let mut subject = Subject::new();
        history(&mut subject).unwrap();
        let Subject { disk, model, .. } = subject;
        disk.sim.kill();
        case.begin(&disk.sim);
        let result = disk.open().and_then(|dir| Ok((disk.try_load(&dir, Some(7))?, dir)));
        case.end(&disk.sim);
        match result {
            Err(error) if !case.was_hit() => panic!("{error}"),
            Ok((mut loaded, dir)) if case.ending == Ending::Continuation => {
                let entry = loaded.logs.remove(0);
                assert_eq!(entry.damaged_from, None);
                let mut subject = Subject { disk, dir, log: *entry.log, model };
                subject.check();
                subject.go_on();
                check_after_restart(case, subject.disk, subject.model);
            }
            _ => check_after_restart(case, disk, model),
        }
    });
}

fn check_after_restart(case: &FaultCase, disk: TestDisk, mut model: Model) {
    case.restart(&disk.sim);
    if case.ending != Ending::Kill {
        model.replace(Promise::Unflushed, Promise::Nothing);
    }
    // A process that has gone on has registered anew, which voids the mark of a clean shutdown.
    let (_dir, log) = disk.reopen((case.ending != Ending::Continuation).then_some(7));
    model.check(&disk, &log);
}
