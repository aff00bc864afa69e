//! What the producers have sent, and whether the histories agree with what they were told: no batch is
//! stored twice or out of order, and a transaction ends the same way everywhere.

use std::collections::{BTreeMap, HashMap};

use super::super::findings::report;
use super::history::{Entry, Outcome};
use super::{Cause, PartitionKey, RecordModel};
use crate::sim::model::RecordValue;
use ottla_base::common::{Offset, ProducerId};
use ottla_metadata::TXN_TOPIC;
use ottla_storage::Log;

/// What a producer knows of its transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision {
    /// It has not asked for a commit, so the transaction must not be committed.
    None,
    CommitRequested,
    Committed,
}

#[derive(Debug, Clone)]
pub struct Transaction {
    /// The transactional id, and also the group whose offset it may commit.
    pub id: &'static str,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub decision: Decision,
    pub batches: Vec<(PartitionKey, RecordValue)>,
    pub group_offset: Option<Offset>,
}

/// The writes since the last verification.
#[derive(Clone, Default)]
pub struct Writes {
    /// The batches of each partition that must be stored at most once.
    pub unique: BTreeMap<PartitionKey, Vec<RecordValue>>,
    pub transactions: Vec<Transaction>,
    pub transactional_ids: BTreeMap<ProducerId, &'static str>,
}

impl RecordModel {
    fn entries_by_number(&self, key: PartitionKey) -> HashMap<RecordValue, Vec<&Entry>> {
        let mut entries = HashMap::<_, Vec<_>>::new();
        for entry in self[key].history.entries().iter().filter(|it| it.outcome != Outcome::Marker) {
            entries.entry(entry.batch.number().unwrap_or(0)).or_default().push(entry);
        }
        entries
    }

    /// The outcome of each batch that was committed to its partition.
    fn outcomes(&self) -> HashMap<RecordValue, Outcome> {
        let entries = self.writes.unique.keys().flat_map(|key| self[*key].history.entries());
        entries.filter_map(|it| Some((it.batch.number()?, it.outcome))).collect()
    }

    /// Whether all transactions of the partition have ended. Compaction may have taken all of a torn one.
    pub fn is_stable(&self, key: PartitionKey) -> bool {
        let partition = &self[key];
        let is_ended = |Entry { batch, .. }: &Entry| {
            batch.offsets().end <= partition.start_max
                || partition.losses.iter().any(|it| batch.offsets().end <= it.from)
        };
        let leader = partition.leader().and_then(|node| self.replica(node, key));
        let has_none =
            |log: &Log| log.producers().iter().all(|(_, it)| it.txn_first_offset.is_none());
        partition.history.open_txns().all(is_ended)
            && leader.and_then(|it| it.peek_log(has_none)) == Some(true)
    }

    /// Whether a fault has taken the producer's marker from the partition, or its state from its coordinator.
    pub fn may_hang(&self, key: PartitionKey, producer_id: ProducerId) -> bool {
        let id = self.writes.transactional_ids.get(&producer_id);
        self[key].has_lost_batch_of(producer_id)
            || id.is_some_and(|id| self.has_coordinator_lost(TXN_TOPIC, id))
    }

    /// Whether the leader has an open transaction that may hang.
    pub fn has_orphan(&self, key: PartitionKey) -> bool {
        let leader = self[key].leader().and_then(|node| self.replica(node, key));
        let has_orphan =
            |log: &Log| log.producers().with_open_txns().any(|(id, _)| self.may_hang(key, id));
        leader.and_then(|it| it.peek_log(has_orphan)) == Some(true)
    }

    pub fn verify_unique_batches(&self) {
        for (key, numbers) in &self.writes.unique {
            let partition = &self[*key];
            let entries = self.entries_by_number(*key);
            let mut last_offsets = HashMap::new();
            for copies in numbers.iter().filter_map(|number| entries.get(number)) {
                let header = copies[0].batch.header;
                let offset = header.base_offset;
                let producer = (header.producer_id, header.producer_epoch);
                let previous = last_offsets.insert(producer, offset);
                if let [_, second, ..] = copies[..] {
                    let second = second.batch.header.base_offset;
                    let is_excused =
                        header.has_producer_id() && !partition.remembers(offset, second);
                    assert!(
                        is_excused,
                        "a batch is stored twice, at {offset} and {second}\n{partition}"
                    );
                }
                if let Some(previous) =
                    previous.filter(|it| *it > offset && header.has_producer_id())
                {
                    assert!(
                        !partition.remembers(offset, previous),
                        "the batch at {offset} has overtaken that at {previous}\n{partition}"
                    );
                }
            }
        }
    }

    /// Asserts that the transactions, which must all have ended, were atomic. Returns the offset that
    /// each group must have.
    pub fn verify_transactions(&self) -> BTreeMap<&'static str, Option<Offset>> {
        let outcomes = self.outcomes();
        let mut group_offsets = BTreeMap::new();
        for txn in &self.writes.transactions {
            let batches =
                txn.batches.iter().filter(|(key, it)| !self[*key].torn_batches.contains(it));
            let found = Vec::from_iter(batches.map(|(_, number)| outcomes.get(number)));
            let is_committed =
                |it: &&Option<&Outcome>| matches!(it, Some(Outcome::Committed { .. }));
            let count = found.iter().filter(is_committed).count();
            let is_right = match txn.decision {
                Decision::None => count == 0,
                Decision::CommitRequested => count == 0 || count == found.len(),
                Decision::Committed => count == found.len(),
            };
            let is_forgotten = self.has_coordinator_lost(TXN_TOPIC, txn.id);
            assert!(
                is_right || is_forgotten,
                "a transaction is not atomic\n  {txn:?} has {found:?}"
            );
            if txn.decision == Decision::Committed && !is_forgotten {
                self.verify_refills(txn, &outcomes);
            }
            if is_forgotten || found.is_empty() && txn.decision != Decision::None {
                group_offsets.insert(txn.id, None);
            } else if count > 0 && txn.group_offset.is_some() {
                group_offsets.insert(txn.id, txn.group_offset);
            }
        }
        group_offsets
    }

    /// Damage that has taken nothing of a committed transaction must not abort it.
    fn verify_refills(&self, txn: &Transaction, outcomes: &HashMap<RecordValue, Outcome>) {
        for (key, number) in &txn.batches {
            let partition = &self[*key];
            let Some(Outcome::Aborted { marker }) = outcomes.get(number) else { continue };
            let abort = partition.history.at(*marker).expect("a marker");
            let has_only_damage = partition.losses.iter().all(|it| it.cause == Cause::FileDamage);
            // A log that no longer knows the transaction cannot tell that the bucket has all of it.
            let is_forgotten = partition.damaged_offsets.iter().any(|offsets| {
                let mut batches = partition.history.range(offsets.clone()).iter();
                batches.any(|it| txn.batches.iter().any(|own| it.batch.number() == Some(own.1)))
            });
            let has_lost_batch = partition.has_lost_batch_of(abort.batch.header.producer_id);
            if has_only_damage && !has_lost_batch && !is_forgotten {
                report(format!(
                    "a refill has aborted a transaction at {marker} that was then committed, {}\n{partition}",
                    partition.circumstances()
                ));
            }
        }
    }

    /// The batches of committed transactions that a restore must bring back, if uploads keep up.
    pub fn committed_txn_batches(&self) -> Vec<CommittedBatch> {
        let outcomes = self.outcomes();
        let mut batches = Vec::new();
        for (key, number) in self.writes.transactions.iter().flat_map(|it| it.batches.clone()) {
            let partition = &self[key];
            if let Some(&Outcome::Committed { marker }) = outcomes.get(&number)
                && partition.is_in_bucket()
            {
                batches.push(CommittedBatch { key, number, marker });
            }
        }
        batches
    }

    /// The acknowledged commits that an EndTxn can name, each with whether all its batches are still committed.
    pub fn repeatable_commits(&self) -> Vec<(Transaction, bool)> {
        let (all, outcomes) = (&self.writes.transactions, self.outcomes());
        let producer = |txn: &Transaction| (txn.producer_id, txn.producer_epoch);
        let is_alone =
            |txn: &Transaction| all.iter().filter(|it| producer(it) == producer(txn)).count() == 1;
        let is_whole = |txn: &Transaction| {
            txn.batches
                .iter()
                .all(|it| matches!(outcomes.get(&it.1), Some(Outcome::Committed { .. })))
        };
        let commits = all.iter().filter(|it| it.decision == Decision::Committed && is_alone(it));
        commits.map(|txn| (txn.clone(), is_whole(txn))).collect()
    }

    pub fn verify_restored(&self, batches: &[CommittedBatch]) {
        let outcomes = self.outcomes();
        for CommittedBatch { key, number, marker } in batches {
            let partition = &self[*key];
            let verb = match outcomes.get(number) {
                Some(Outcome::Committed { .. }) => continue,
                _ if *marker < partition.start_max => continue,
                Some(_) => "aborted",
                None => "lost",
            };
            report(format!(
                "a restore has {verb} the transaction that was committed at {marker}\n{partition}"
            ));
        }
    }
}

pub struct CommittedBatch {
    key: PartitionKey,
    number: RecordValue,
    marker: Offset,
}
