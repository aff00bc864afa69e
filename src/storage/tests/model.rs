//! Model-based tests of a log against a list of records. After any sequence of actions, the log
//! must hold a prefix of the model at the same offsets: all flushed records after a crash, and all
//! records after a kill or a clean shutdown.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use crate::testing::{
    EPOCH, NOW, TestDisk, append, batch, contents, producer_batch, row, small_config,
};
use crate::writing::log::LogConfig;
use crate::{Log, LogDir};
use ottla_base::common::{LeaderEpoch, Offset, VerificationGuard};
use ottla_base::env::FileOp;

#[derive(Debug, Clone)]
enum LogAction {
    /// Appends one batch with records of these sizes.
    Append(Vec<u8>),
    /// Appends one record as the idempotent producer.
    Produce,
    Retry(u8),
    Roll,
    Flush,
    FlushRolled,
    Checkpoint,
    Epoch,
    Trim(u8),
    Truncate(u8),
    FailedWrite(u8),
    Stop,
    Kill,
    Crash(u64),
}

fn any_action() -> impl Strategy<Value = LogAction> {
    prop_oneof![
        8 => proptest::collection::vec(0u8..60, 1..4).prop_map(LogAction::Append),
        4 => Just(LogAction::Produce),
        2 => any::<u8>().prop_map(LogAction::Retry),
        1 => Just(LogAction::Roll),
        2 => Just(LogAction::Flush),
        2 => Just(LogAction::FlushRolled),
        2 => Just(LogAction::Checkpoint),
        1 => Just(LogAction::Epoch),
        1 => any::<u8>().prop_map(LogAction::Trim),
        1 => any::<u8>().prop_map(LogAction::Truncate),
        1 => (0u8..6).prop_map(LogAction::FailedWrite),
        1 => Just(LogAction::Stop),
        2 => Just(LogAction::Kill),
        2 => any::<u64>().prop_map(LogAction::Crash),
    ]
}

/// The expected state of the log.
#[derive(Default)]
struct LogModel {
    /// The record values, indexed by offset.
    records: Vec<String>,
    start: Offset,
    /// All records below this offset must survive a crash.
    synced: Offset,
    /// Lower bound of the log start after a restart without a checkpoint.
    saved_start: Offset,
    /// (sequence, offset) of the idempotent producer.
    produced: Vec<(i32, Offset)>,
    epoch: i32,
}

impl LogModel {
    fn end(&self) -> Offset {
        self.records.len() as Offset
    }

    fn truncate(&mut self, end: Offset) {
        self.records.truncate(end as usize);
        self.produced.retain(|(_, offset)| *offset < end);
        self.start = self.start.min(end);
        self.synced = self.synced.min(end);
        self.saved_start = self.saved_start.min(end);
    }
}

struct LogHarness {
    disk: TestDisk,
    /// `None` only during a restart.
    open: Option<(LogDir, Log)>,
    model: LogModel,
}

impl LogHarness {
    fn new() -> Self {
        let disk = TestDisk::new(small_config());
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        // The directory of the partition is durable from here on.
        append(&mut log, &batch(&[(NOW, "first")])).unwrap();
        log.flush().unwrap();
        dir.write_checkpoints([]).unwrap();
        let model =
            LogModel { records: vec!["first".to_owned()], synced: 1, ..LogModel::default() };
        Self { disk, open: Some((dir, log)), model }
    }

    fn log(&mut self) -> &mut Log {
        &mut self.open.as_mut().expect("open").1
    }

    fn apply(&mut self, action: &LogAction) {
        match action {
            LogAction::Append(sizes) => self.append(sizes),
            LogAction::Produce => self.produce(),
            LogAction::Retry(which) => self.retry(*which),
            LogAction::Roll => self.log().roll(NOW).unwrap(),
            LogAction::Flush => {
                self.log().flush().unwrap();
                self.model.synced = self.model.end();
            }
            LogAction::FlushRolled => {
                let files = self.disk.files.clone();
                let log = self.log();
                let plan = log.plan_flush(log.active_base_offset()).unwrap();
                plan.run(&files).unwrap();
                log.complete_flush(&plan);
                self.model.synced = self.model.synced.max(plan.until);
            }
            LogAction::Checkpoint => {
                let (dir, log) = self.open.as_mut().expect("open");
                log.store_recovery_mark();
                dir.write_checkpoints([row(log)]).unwrap();
                self.model.saved_start = self.model.start;
            }
            LogAction::Epoch => {
                self.model.epoch += 1;
                let epoch = LeaderEpoch(self.model.epoch);
                self.log().assign_epoch(epoch);
            }
            LogAction::Trim(at) => {
                let end = self.model.end();
                let to = self.model.start + Offset::from(*at) % (end - self.model.start + 1);
                self.log().advance_start_offset(to).unwrap();
                self.log().delete_segments_below(to).unwrap();
                self.model.start = to;
                // Deleted segments cannot return, but records merely below the start offset can.
                let first = self.log().segments();
                let first = first.first().map(|s| s.base_offset);
                let first = first.unwrap_or(self.log().active_base_offset());
                self.model.saved_start = self.model.saved_start.max(first.min(to));
            }
            LogAction::Truncate(at) => {
                let to = self.model.end() - Offset::from(*at) % 5;
                // Truncation never goes below the log start offset; a batch has up to three
                // records.
                if to >= self.model.start + 3 {
                    self.log().truncate_to(to, NOW).unwrap();
                    let end = self.log().end_offset();
                    self.model.truncate(end);
                    self.apply(&LogAction::Checkpoint);
                }
            }
            LogAction::FailedWrite(skipped_calls) => {
                self.disk.sim.inject_fault(FileOp::Write, u64::from(*skipped_calls), 28);
                for _ in 0..=*skipped_calls {
                    let value = format!("at {}", self.model.end());
                    if append(self.log(), &batch(&[(NOW, &value)])).is_ok() {
                        self.model.records.push(value);
                    }
                }
            }
            LogAction::Stop | LogAction::Kill | LogAction::Crash(_) => self.restart(action),
        }
    }

    fn append(&mut self, sizes: &[u8]) {
        let base = self.model.records.len();
        let value =
            |(at, size): (usize, &u8)| format!("{} {}", base + at, "x".repeat(*size as usize));
        let values: Vec<String> = sizes.iter().enumerate().map(value).collect();
        let records: Vec<(i64, &str)> = values.iter().map(|value| (NOW, value.as_str())).collect();
        let sent = batch(&records);
        let epoch = LeaderEpoch(self.model.epoch);
        let appended =
            self.log().append(&sent, VerificationGuard::NotRequired, epoch, NOW, None).unwrap();
        assert_eq!(appended.base_offset, base as Offset);
        self.model.records.extend(values);
    }

    fn produce(&mut self) {
        let sequence = self.model.produced.last().map_or(0, |(sequence, _)| sequence + 1);
        let base = append(self.log(), &producer_batch(1, 0, sequence, 1, false)).unwrap();
        assert_eq!(base, self.model.end());
        self.model.produced.push((sequence, base));
        self.model.records.push("v".to_owned());
    }

    /// A retry of the newest batch must be recognized; an older one is recognized or rejected.
    fn retry(&mut self, which: u8) {
        let back = usize::from(which) % 7;
        let Some(at) = self.model.produced.len().checked_sub(back + 1) else { return };
        let (sequence, offset) = self.model.produced[at];
        let end = self.model.end();
        match self.log().append(
            &producer_batch(1, 0, sequence, 1, false),
            VerificationGuard::NotRequired,
            EPOCH,
            NOW,
            None,
        ) {
            Ok(appended) => {
                assert_eq!((appended.is_duplicate, appended.base_offset), (true, offset))
            }
            Err(error) => assert!(back > 0, "the newest batch is forgotten: {error}"),
        }
        assert_eq!(self.log().end_offset(), end);
    }

    fn restart(&mut self, action: &LogAction) {
        let (dir, log) = self.open.take().expect("open");
        let mut last = None;
        match action {
            LogAction::Stop => {
                self.disk.shut_down(dir, log);
                last = Some(7);
                self.model.synced = self.model.end();
                self.model.saved_start = self.model.start;
            }
            LogAction::Kill => {
                drop((dir, log));
                self.disk.sim.kill();
            }
            LogAction::Crash(seed) => {
                drop((dir, log));
                self.disk.sim.crash(*seed);
            }
            _ => unreachable!("not a restart"),
        }
        self.open = Some(self.disk.reopen(last));
        let end = self.log().end_offset();
        let min_end = match action {
            LogAction::Crash(_) => self.model.synced,
            _ => self.model.end(),
        };
        assert!(
            (min_end..=self.model.end()).contains(&end),
            "{min_end} ≤ {end} ≤ {}",
            self.model.end()
        );
        let start = self.log().start_offset();
        let (low, high) = (self.model.saved_start, self.model.start.max(self.model.saved_start));
        let low = if matches!(action, LogAction::Crash(_)) { 0 } else { low };
        assert!((low..=high).contains(&start), "{low} ≤ {start} ≤ {high}");
        self.model.truncate(end);
        self.model.start = start;
        self.model.saved_start = self.model.saved_start.min(start);
        // A log that lost all records above its start offset also loses its producer state.
        let forgotten = self.log().producers().iter().next().is_none() && start == end;
        if matches!(action, LogAction::Crash(_)) && forgotten {
            self.model.produced.clear();
        }
    }

    fn check(&mut self, check_records: bool) {
        let (start, end) = (self.model.start, self.model.end());
        assert_eq!((self.log().start_offset(), self.log().end_offset()), (start, end));
        if !check_records {
            return;
        }
        let read = contents(self.log(), start);
        let expected = self.model.records[start as usize..].iter().cloned();
        let expected: Vec<(Offset, String)> = (start..).zip(expected).collect();
        assert_eq!(read, expected);
        let last_sequence = self.log().producers().iter().next().map(|(_, p)| p.last_sequence());
        assert_eq!(last_sequence, self.model.produced.last().map(|(sequence, _)| *sequence));
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::with_cases(256 / ottla_base::env::seeds::stride())
    })]

    #[test]
    fn the_log_matches_the_model(actions in proptest::collection::vec(any_action(), 1..60)) {
        let mut harness = LogHarness::new();
        for action in &actions {
            harness.apply(action);
            harness.check(!matches!(action, LogAction::Append(_) | LogAction::Produce | LogAction::Retry(_)));
        }
        harness.check(true);
    }

    /// Tearing the tail at any byte, or flipping any bit, loses that batch and the later ones only.
    #[test]
    fn a_torn_tail_is_truncated_at_the_first_invalid_batch(
        count in 1usize..12,
        cut in any::<prop::sample::Index>(),
        flip in proptest::option::of(0u8..8),
    ) {
        let disk = TestDisk::new(LogConfig::default());
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        for at in 0..count {
            append(&mut log, &batch(&[(NOW, &format!("record {at:02}"))])).unwrap();
        }
        dir.write_checkpoints([row(&log)]).unwrap();
        let (size, expected) = (log.size_bytes() as usize, contents(&log, 0));
        drop((dir, log));
        disk.sim.kill();
        let path = disk.path.join("orders-0/00000000000000000000.log");
        let mut bytes = disk.files.read(&path).unwrap();
        let at = cut.index(size);
        match flip {
            Some(bit) => bytes[at] ^= 1 << bit,
            None => bytes.truncate(at),
        }
        disk.files.write(&path, &bytes).unwrap();
        let intact_count = at / (size / count);
        let (_dir, mut log) = disk.reopen(None);
        // The leader epoch (bytes 12 to 16) is outside the CRC, in Kafka's format as in ours.
        let in_epoch = flip.is_some() && (12..16).contains(&(at % (size / count)));
        let end = if in_epoch { count } else { intact_count };
        prop_assert_eq!(contents(&log, 0), &expected[..end]);
        prop_assert_eq!(append(&mut log, &batch(&[(NOW, "next")])).unwrap(), end as Offset);
    }
}
