//! Model-based tests of compaction. After any sequence of appends, rolls, passes, truncations and
//! restarts, a reader must see the latest committed record of each key, no record that was never
//! written, and no superseded or aborted record in the cleaned range.

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::tests::{
    DAY_MS, KeyedBatch, all_batches, config, limits, plain_batch, retained_records, run_pass_with,
};
use super::{CleanError, CleanLimits};
use crate::testing::{EPOCH, NOW, TestDisk, append, marker, row};
use crate::{Log, LogDir};
use ottla_base::common::{Offset, ProducerEpoch, ProducerId};
use ottla_protocol::batch::{BatchProducer, Compression};

#[derive(Debug, Clone)]
enum CleanerAction {
    /// Appends (key, is tombstone) records, compressed with the codec at the given index.
    Append(Vec<(u8, bool)>, usize),
    /// Appends one record as the idempotent producer.
    Produce(u8),
    /// Appends a one-batch transaction and commits (`true`) or aborts it.
    Transact(Vec<u8>, bool),
    Roll,
    /// Advances the clock by some hours, then cleans with the given number of offset map slots.
    Clean(u8, u8),
    /// Advances the log start offset by this many 512ths of the log.
    Trim(u8),
    Truncate(u8),
    Stop,
    Kill,
    Crash(u64),
}

fn any_action() -> impl Strategy<Value = CleanerAction> {
    let record = (0u8..12, prop::bool::weighted(0.2));
    prop_oneof![
        8 => (prop::collection::vec(record, 1..5), 0usize..5).prop_map(|(r, c)| CleanerAction::Append(r, c)),
        3 => (0u8..12).prop_map(CleanerAction::Produce),
        2 => (prop::collection::vec(0u8..12, 1..3), any::<bool>()).prop_map(|(k, c)| CleanerAction::Transact(k, c)),
        3 => Just(CleanerAction::Roll),
        5 => (0u8..40, 2u8..40).prop_map(|(hours, keys)| CleanerAction::Clean(hours, keys)),
        1 => any::<u8>().prop_map(CleanerAction::Trim),
        1 => any::<u8>().prop_map(CleanerAction::Truncate),
        1 => Just(CleanerAction::Stop),
        1 => Just(CleanerAction::Kill),
        2 => any::<u64>().prop_map(CleanerAction::Crash),
    ]
}

#[derive(Debug, Clone)]
struct ModelRecord {
    key: String,
    value: Option<String>,
    aborted: bool,
    /// The delete horizon, set by the first pass that copies the record.
    horizon: Option<i64>,
}

struct CleanerHarness {
    disk: TestDisk,
    open: Option<(LogDir, Log)>,
    /// The expected records by offset, without markers.
    model: BTreeMap<Offset, ModelRecord>,
    clean_until: Option<Offset>,
    now_ms: i64,
    sequence: i32,
    epochs: i16,
}

impl CleanerHarness {
    fn new() -> Self {
        let disk = TestDisk::new(config());
        let dir = disk.open().unwrap();
        let mut log = disk.create(&dir);
        append(&mut log, &plain_batch(&[("k0", Some("first"))])).unwrap();
        let mut harness = Self {
            disk,
            open: Some((dir, log)),
            model: BTreeMap::new(),
            clean_until: None,
            now_ms: NOW,
            sequence: 0,
            epochs: 0,
        };
        harness.add_to_model(0, &[(0, false)], &["first".to_owned()], false);
        harness
    }

    fn log(&mut self) -> &mut Log {
        &mut self.open.as_mut().expect("open").1
    }

    fn add_to_model(
        &mut self,
        base: Offset,
        keys: &[(u8, bool)],
        values: &[String],
        aborted: bool,
    ) {
        for (index, ((key, deleted), value)) in keys.iter().zip(values).enumerate() {
            let value = (!deleted).then(|| value.clone());
            let written = ModelRecord { key: format!("k{key}"), value, aborted, horizon: None };
            self.model.insert(base + index as Offset, written);
        }
    }

    fn append(
        &mut self,
        keys: &[(u8, bool)],
        codec: usize,
        producer: Option<BatchProducer>,
    ) -> Offset {
        let end = self.log().end_offset();
        let values: Vec<String> =
            (0..keys.len()).map(|index| format!("value {end} {index}")).collect();
        let names: Vec<String> = keys.iter().map(|(key, _)| format!("k{key}")).collect();
        let record = |index: usize| {
            let value = (!keys[index].1).then_some(values[index].as_str());
            (names[index].as_str(), value)
        };
        let records: Vec<(&str, Option<&str>)> = (0..keys.len()).map(record).collect();
        let batch =
            KeyedBatch { records: &records, producer, codec: Compression::ALL[codec] }.build();
        let base = append(self.log(), &batch).unwrap();
        assert_eq!(base, end);
        self.add_to_model(base, keys, &values, false);
        base
    }

    fn producer(id: i64, epoch: i16, base_sequence: i32, transactional: bool) -> BatchProducer {
        let (id, epoch) = (ProducerId(id), ProducerEpoch(epoch));
        BatchProducer { id, epoch, base_sequence, transactional }
    }

    fn apply(&mut self, action: &CleanerAction) {
        match action {
            CleanerAction::Append(keys, codec) => drop(self.append(keys, *codec, None)),
            CleanerAction::Produce(key) => {
                let producer = Self::producer(1, 0, self.sequence, false);
                self.append(&[(*key, false)], 0, Some(producer));
                self.sequence += 1;
            }
            CleanerAction::Transact(keys, commit) => {
                let keys: Vec<(u8, bool)> = keys.iter().map(|key| (*key, false)).collect();
                let producer = Self::producer(2, self.epochs, 0, true);
                let base = self.append(&keys, 0, Some(producer));
                let epoch = self.epochs;
                let end = self.log().end_offset();
                let ending = marker(2, epoch, *commit, 0);
                self.log().append_marker(&ending, Some(end), 0, EPOCH, NOW).unwrap();
                self.model.range_mut(base..).for_each(|(_, record)| record.aborted = !commit);
                self.epochs += 1;
            }
            CleanerAction::Roll => self.log().roll(NOW).unwrap(),
            CleanerAction::Clean(hours, keys) => self.clean(*hours, *keys),
            CleanerAction::Trim(part) => {
                let (start, end) = (self.log().start_offset(), self.log().end_offset());
                let to = start + (end - start) * Offset::from(*part) / 512;
                self.log().advance_start_offset(to).unwrap();
                self.log().delete_segments_below(to).unwrap();
                self.model = self.model.split_off(&to);
            }
            CleanerAction::Truncate(back) => {
                let end = self.log().end_offset();
                let floor = self.clean_until.unwrap_or(0).max(self.log().start_offset()) + 5;
                let to = end - Offset::from(*back) % 8;
                // Real truncation removes only uncommitted records; this model also avoids
                // transactions.
                let open = self.model.range(to..).next().is_none_or(|(_, r)| !r.aborted);
                if to > floor && self.epochs == 0 && open {
                    self.log().truncate_to(to, NOW).unwrap();
                    let end = self.log().end_offset();
                    drop(self.model.split_off(&end));
                    // `truncate_to` requires a checkpoint before the next append.
                    let (dir, log) = self.open.as_ref().expect("open");
                    dir.write_checkpoints([row(log)]).unwrap();
                    let state = self.log().producers().get(ProducerId(1));
                    self.sequence = state.map_or(0, |producer| producer.last_sequence() + 1);
                }
            }
            CleanerAction::Stop | CleanerAction::Kill | CleanerAction::Crash(_) => {
                self.restart(action)
            }
        }
    }

    fn clean(&mut self, hours: u8, keys: u8) {
        self.now_ms += i64::from(hours) * 3_600_000;
        let now_ms = self.now_ms;
        let from = self.clean_until;
        let limits = CleanLimits { map_bytes: 24 * u64::from(keys), ..limits(now_ms) };
        let mut segments = self.log().segments();
        segments.retain(|segment| !segment.is_active);
        let until = match run_pass_with(self.log(), from, &limits) {
            Ok(stats) => stats.clean_until,
            Err(CleanError::OffsetMapTooSmall) => return,
            Err(error) => panic!("{error}"),
        };
        self.clean_until = Some(until);
        // The last segment is copied to its end even if the offset map covers only part of it.
        let copied = segments.iter().filter(|segment| segment.base_offset < until);
        let copied_until = copied.map(|segment| segment.next_base_offset).max().unwrap_or(until);
        for (_, record) in self.model.range_mut(..copied_until) {
            record.horizon.get_or_insert(now_ms + DAY_MS);
        }
        let mut newest: BTreeMap<String, Offset> = BTreeMap::new();
        for (offset, record) in self.model.range(..until).filter(|(_, record)| !record.aborted) {
            newest.insert(record.key.clone(), *offset);
        }
        // Everything that the pass was allowed to remove must be gone.
        self.model.retain(|offset, record| {
            if *offset >= until {
                return true;
            }
            let is_expired =
                record.value.is_none() && record.horizon.is_some_and(|horizon| now_ms >= horizon);
            newest.get(&record.key) == Some(offset) && !is_expired
        });
    }

    fn restart(&mut self, action: &CleanerAction) {
        let (dir, mut log) = self.open.take().expect("open");
        let mut last = None;
        match action {
            CleanerAction::Stop => {
                self.disk.shut_down(dir, log);
                last = Some(7);
            }
            CleanerAction::Kill => {
                drop((dir, log));
                self.disk.sim.kill();
            }
            CleanerAction::Crash(seed) => {
                log.flush().unwrap();
                dir.write_checkpoints([row(&log)]).unwrap();
                drop((dir, log));
                self.disk.sim.crash(*seed);
            }
            _ => unreachable!("not a restart"),
        }
        let start = self.model_start();
        self.open = Some(self.disk.reopen(last));
        // Restore a log start offset that was not checkpointed.
        if self.log().start_offset() < start {
            self.log().advance_start_offset(start).unwrap();
        }
    }

    fn model_start(&self) -> Offset {
        self.model.keys().next().copied().unwrap_or(0)
    }

    fn check(&mut self) {
        let until = self.clean_until.unwrap_or(0);
        let start = self.model_start().max(self.log().start_offset());
        let records = retained_records(self.log());
        let read: BTreeMap<Offset, (String, Option<String>)> = records
            .into_iter()
            // Aborted records outside the cleaned range may or may not be present.
            .filter(|(index, ..)| {
                *index >= start && !self.model.get(index).is_some_and(|r| r.aborted)
            })
            .map(|(offset, key, value)| (offset, (key, value)))
            .collect();
        let expected: BTreeMap<Offset, (String, Option<String>)> = self
            .model
            .iter()
            .filter(|(_, record)| !record.aborted)
            .map(|(offset, record)| (*offset, (record.key.clone(), record.value.clone())))
            .collect();
        assert_eq!(read, expected, "cleaned until {until}");
        let batches = all_batches(self.log());
        let ordered = |pair: &[(ottla_protocol::batch::BatchHeader, _)]| {
            pair[0].0.last_offset() < pair[1].0.base_offset
        };
        assert!(batches.windows(2).all(ordered), "offsets ascend");
        let state = self.log().producers().get(ProducerId(1)).map(|p| p.last_sequence());
        if let Some(last) = self.sequence.checked_sub(1).filter(|last| *last >= 0) {
            assert_eq!(state, Some(last), "the producer state survives");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(5),
        failure_persistence: None,
        ..ProptestConfig::with_cases(256 / ottla_base::env::seeds::stride())
    })]

    #[test]
    fn the_compacted_log_matches_the_model(actions in prop::collection::vec(any_action(), 1..60)) {
        let mut harness = CleanerHarness::new();
        for action in &actions {
            harness.apply(action);
            let is_append = matches!(action, CleanerAction::Append(..) | CleanerAction::Produce(_) | CleanerAction::Transact(..));
            if !is_append {
                harness.check();
            }
        }
        harness.check();
    }
}
