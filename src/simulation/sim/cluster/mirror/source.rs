//! The one partition of the other cluster.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::super::pick;
use ottla_base::common::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, TxnEnd};
use ottla_base::env::Env;
use ottla_protocol::batch::{BatchBuilder, BatchHeader, BatchProducer};
use ottla_protocol::messages::fetch::EpochStart;
use ottla_protocol::messages::ottla_mirror::MirrorResult;

/// The target has given these out too. At the source, odd ids are transactional.
pub const SHARED_IDS: [i64; 2] = [0, 1];
pub const FOREIGN_ID: i64 = 1_000_000;

pub type Batch = (BatchHeader, Bytes);

#[derive(Default)]
pub struct Source {
    /// With those below the start.
    pub batches: Vec<Batch>,
    pub start: Offset,
    pub epoch: i32,
    epoch_ends: BTreeMap<i32, Offset>,
    /// All that a copy may hold, with what was truncated.
    pub history: BTreeSet<Bytes>,
    /// The target has reported the batches below this as committed.
    pub acknowledged_end: Offset,
    /// The target's last answer was that it has committed exactly this log.
    pub is_copied: bool,
    /// It is never compacted then.
    pub is_tiered: bool,
}

impl Source {
    pub fn end(&self) -> Offset {
        self.batches.last().map_or(0, |it| it.0.next_offset())
    }

    pub fn batches_from(&self, offset: Offset) -> &[Batch] {
        &self.batches[self.batches.partition_point(|it| it.0.last_offset() < offset)..]
    }

    pub fn last_batch_of(&self, id: i64) -> Option<&Batch> {
        self.batches.iter().rfind(|it| it.0.producer_id.0 == id && !it.0.is_control())
    }

    /// The `diverging_epoch` of a Fetch from the end of `copy`.
    pub fn divergence(&self, copy: &MirrorResult) -> Option<(i32, Offset)> {
        let (epoch, end) = match copy.last_epoch < self.epoch {
            true => self.epoch_ends.range(..=copy.last_epoch).last().map(|it| (*it.0, *it.1))?,
            false => (self.epoch, self.end()),
        };
        (epoch < copy.last_epoch || end < copy.end_offset).then_some((epoch, end))
    }

    /// What its answers to OffsetForLeaderEpoch add up to.
    pub fn epoch_starts(&self) -> Vec<EpochStart> {
        let ends =
            self.epoch_ends.iter().map(|it| (*it.0, *it.1)).chain([(self.epoch, self.end())]);
        let mut start_offset = 0;
        let mut starts = Vec::new();
        for (epoch, end_offset) in ends {
            if start_offset < end_offset {
                starts.push(EpochStart { epoch, start_offset });
            }
            start_offset = end_offset;
        }
        starts
    }

    /// Only with `has_cuts` does the log lose what the copy has, or has yet to get.
    pub fn change(&mut self, env: &Env, has_cuts: bool) {
        match env.random.below(16) {
            0 | 1 => self.elect(if self.epoch == 2 { 600 } else { 1 }),
            2 => {
                let limit = if has_cuts { self.end() } else { self.acknowledged_end };
                self.start = self.start.max(limit - pick(&env.random, &[0, 1, 2, 9, 30]));
            }
            3 if has_cuts => {
                let spare_count = self.batches_from(self.start).len().min(6);
                let count = env.random.below(spare_count.max(1) as u64) as usize;
                self.truncate(count);
            }
            _ => self.write(env),
        }
        tracing::debug!(self.start, end = self.end(), self.epoch, "source");
    }

    pub fn truncate(&mut self, count: usize) {
        self.batches.truncate(self.batches.len() - count);
        self.acknowledged_end = self.acknowledged_end.min(self.end());
        self.elect(1);
    }

    fn elect(&mut self, epoch_step: i32) {
        let end = self.end();
        self.epoch_ends.values_mut().for_each(|it| *it = end.min(*it));
        self.epoch_ends.insert(self.epoch, end);
        self.epoch += epoch_step;
    }

    pub fn write(&mut self, env: &Env) {
        self.write_after_gap(env, if self.is_tiered { &[0] } else { &[0, 0, 0, 0, 0, 3] });
    }

    /// Skips one of the `gaps`, as compaction does.
    pub fn write_after_gap(&mut self, env: &Env, gaps: &[Offset]) {
        let id = pick(&env.random, &[SHARED_IDS[0], SHARED_IDS[1], FOREIGN_ID, FOREIGN_ID + 1]);
        let offset = self.end() + pick(&env.random, gaps);
        let base_sequence = self.last_batch_of(id).map_or(0, |it| it.0.last_sequence() + 1);
        let (id, epoch, transactional) =
            (ProducerId(id), ProducerEpoch((id % 2) as i16), id % 2 == 1);
        let builder = if transactional && env.random.below(3) == 0 {
            let end = TxnEnd {
                producer_id: id,
                producer_epoch: epoch,
                commit: env.random.below(2) == 0,
                coordinator_epoch: 9,
                transaction_version: 0,
                expected_last_offset: None,
            };
            BatchBuilder::marker(offset, &end, env.clock.wall_ms())
        } else {
            let producer = BatchProducer { id, epoch, base_sequence, transactional };
            random_batch(env, offset, pick(&env.random, &[1, 1, 3])).producer(producer)
        };
        let batch = builder.leader_epoch(LeaderEpoch(self.epoch)).build();
        self.history.insert(batch.clone());
        self.batches.push((BatchHeader::parse(&batch).expect("a header"), batch));
    }
}

pub fn random_batch(env: &Env, offset: Offset, record_count: usize) -> BatchBuilder {
    let mut builder = BatchBuilder::new(offset);
    for _ in 0..record_count {
        builder.push(env.clock.wall_ms(), None, Some(&env.random.next_u64().to_be_bytes()), &[]);
    }
    builder
}
