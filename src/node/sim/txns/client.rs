//! A client that writes in transactions, at random, and tells the model what it asked and heard.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest,
    ProduceRequest, TransactionalId, TxnOffsetCommitRequest,
};

use super::super::Lab;
use super::super::wire::Wire;
use super::model::Number;
use super::read::read;
use super::{LATER, OVER, PARTITIONS, TRIES, group_of, prepare, topic_of, transactional_id};
use crate::common::{Offset, ProducerEpoch, ProducerId};
use crate::env::Random;
use crate::protocol::batch::{BatchBuilder, BatchProducer};

type Owner = (i64, i16);

/// What survives the node's lives.
pub struct Writer {
    id: usize,
    random: Random,
    generation: u64,
    owner: Option<Owner>,
    /// Transactions end with a new epoch, partitions join by their first batch (KIP-890).
    is_new: bool,
    sequences: BTreeMap<i32, i32>,
    open: Option<Number>,
    /// Something was sent into it and not answered: it can only be given up.
    is_unsure: bool,
    /// An end that was asked for and not answered.
    ending: Option<bool>,
    /// Who this client was once: its requests come late.
    zombie: Option<(Owner, bool)>,
    next_offset: Offset,
}

impl Writer {
    pub fn new(id: usize, seed: u64) -> Self {
        Self {
            id,
            random: Random::seeded(seed),
            generation: 0,
            owner: None,
            is_new: false,
            sequences: BTreeMap::new(),
            open: None,
            is_unsure: false,
            ending: None,
            zombie: None,
            next_offset: 1,
        }
    }

    /// Whether this life begins with the end of all transactions.
    pub fn settles(&self) -> bool {
        self.random.below(2) == 0
    }

    /// Lives for `steps`, or until the node is gone.
    pub async fn run(&mut self, lab: &Lab, steps: u64) -> Option<()> {
        let mut wire = Wire::open(lab).await?;
        self.follow(lab);
        if !prepare(lab, &mut wire, self.generation).await? {
            return Some(());
        }
        for _ in 0..steps {
            let done = self.step(lab, &mut wire).await;
            if lab.is_down() {
                return None;
            }
            if done.is_none() {
                wire = Wire::open(lab).await?;
            }
        }
        Some(())
    }

    /// Power took what was not synced: this is another client, of another topic.
    fn follow(&mut self, lab: &Lab) {
        let generation = lab.model().txns.generation;
        if self.generation != generation {
            let seed = self.random.next_u64();
            *self = Self { generation, ..Self::new(self.id, seed) };
        }
    }

    async fn step(&mut self, lab: &Lab, wire: &mut Wire) -> Option<()> {
        if self.owner.is_none() || self.is_unsure {
            return self.take_over(lab, wire).await.map(drop);
        }
        if let Some(commit) = self.ending {
            return self.end(lab, wire, commit).await;
        }
        match self.random.below(16) {
            0..6 => self.write(lab, wire).await,
            6..8 => self.commit_offset(lab, wire).await,
            8..11 if self.open.is_some() => self.end(lab, wire, self.random.below(4) > 0).await,
            11 => self.come_late(lab, wire).await,
            12 => {
                // Somebody else begins with the same id; this one does not know yet.
                self.zombie = self.owner.map(|owner| (owner, self.is_new));
                self.take_over(lab, wire).await.map(drop)
            }
            13 => {
                let most_ms = if self.random.below(5) == 0 { 20_000 } else { 200 };
                let pause = Duration::from_millis(self.random.below(most_ms));
                lab.env().clock.sleep(pause).await;
                Some(())
            }
            _ => {
                let part = self.random.below(PARTITIONS as u64) as i32;
                read(lab, wire, (part, 0), 2_000).await.map(drop)
            }
        }
    }

    fn name(&self) -> TransactionalId {
        transactional_id(self.generation, self.id)
    }

    /// InitProducerId until it is answered; what was open before is aborted, or was committed.
    /// The inner value: whether it was.
    pub async fn take_over(&mut self, lab: &Lab, wire: &mut Wire) -> Option<bool> {
        self.follow(lab);
        self.forget(lab);
        let timeout_ms = if self.random.below(3) == 0 { 2_000 } else { 60_000 };
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(self.name()))
            .with_transaction_timeout_ms(timeout_ms)
            .with_producer_id((-1).into())
            .with_producer_epoch(-1);
        for _ in 0..TRIES {
            let response = wire.ask(&request, 4).await?;
            match response.error_code {
                0 => {
                    self.owner = Some((response.producer_id.0, response.producer_epoch));
                    self.is_new = self.random.below(2) == 0;
                    return Some(true);
                }
                code if LATER.contains(&code) => {
                    lab.env().clock.sleep(Duration::from_millis(100)).await;
                }
                code => {
                    lab.allows("take an id over", code);
                    return Some(false);
                }
            }
        }
        lab.allows("take an id over in time", 14);
        Some(false)
    }

    /// What this client was about to do it will not do.
    fn forget(&mut self, lab: &Lab) {
        if let Some(number) = self.open.take() {
            lab.model().txns.is_over(number);
        }
        (self.owner, self.ending, self.is_unsure) = (None, None, false);
        self.sequences.clear();
    }

    /// The transaction that is open, or a new one.
    fn number(&mut self, lab: &Lab) -> Number {
        *self.open.get_or_insert_with(|| lab.model().txns.begin(self.id))
    }

    /// What a request came to that could not be done: later again, or never.
    async fn refused(&mut self, lab: &Lab, what: &str, code: i16) {
        match code {
            code if LATER.contains(&code) => {
                lab.env().clock.sleep(Duration::from_millis(50)).await;
            }
            code if OVER.contains(&code) => self.forget(lab),
            code => {
                lab.allows(what, code);
                self.forget(lab);
            }
        }
    }

    async fn write(&mut self, lab: &Lab, wire: &mut Wire) -> Option<()> {
        let Some((id, epoch)) = self.owner else { return Some(()) };
        let number = self.number(lab);
        let part = self.random.below(PARTITIONS as u64) as i32;
        if !self.is_new {
            let code = self.add_partition(wire, (id, epoch), part).await?;
            if code != 0 {
                self.refused(lab, "add a partition", code).await;
                return Some(());
            }
        }
        let base_sequence = *self.sequences.entry(part).or_default();
        let producer = BatchProducer {
            id: ProducerId(id),
            epoch: ProducerEpoch(epoch),
            base_sequence,
            transactional: true,
        };
        let mut builder = BatchBuilder::new(0).producer(producer);
        let count = 1 + self.random.below(3) as i32;
        for _ in 0..count {
            let mut model = lab.model();
            let value = model.value();
            model.txns.sends(number, value);
            builder.push(lab.env().clock.wall_ms(), None, Some(&value.to_be_bytes()), &[]);
        }
        let data =
            PartitionProduceData::default().with_index(part).with_records(Some(builder.build()));
        let topic = TopicProduceData::default()
            .with_name(topic_of(self.generation))
            .with_partition_data(vec![data]);
        let request = ProduceRequest::default()
            .with_transactional_id(Some(self.name()))
            .with_acks(-1)
            .with_timeout_ms(30_000)
            .with_topic_data(vec![topic]);
        let version = if self.is_new { 12 } else { 9 };
        self.is_unsure = true;
        for _ in 0..TRIES {
            let response = wire.ask(&request, version).await?;
            match response.responses[0].partition_responses[0].error_code {
                0 => {
                    self.sequences.insert(part, base_sequence + count);
                    self.is_unsure = false;
                    return Some(());
                }
                code if LATER.contains(&code) => {
                    lab.env().clock.sleep(Duration::from_millis(50)).await;
                }
                code => {
                    self.refused(lab, "write", code).await;
                    return Some(());
                }
            }
        }
        lab.allows("write in time", LATER[0]);
        Some(())
    }

    async fn add_partition(&self, wire: &mut Wire, owner: Owner, part: i32) -> Option<i16> {
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(topic_of(self.generation))
            .with_partitions(vec![part]);
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.name())
            .with_v3_and_below_producer_id(owner.0.into())
            .with_v3_and_below_producer_epoch(owner.1)
            .with_v3_and_below_topics(vec![topic]);
        let response = wire.ask(&request, 3).await?;
        let topic = &response.results_by_topic_v3_and_below[0];
        Some(topic.results_by_partition[0].partition_error_code)
    }

    async fn commit_offset(&mut self, lab: &Lab, wire: &mut Wire) -> Option<()> {
        let Some((id, epoch)) = self.owner else { return Some(()) };
        let number = self.number(lab);
        let group = group_of(self.generation, self.id);
        if !self.is_new {
            let request = AddOffsetsToTxnRequest::default()
                .with_transactional_id(self.name())
                .with_producer_id(id.into())
                .with_producer_epoch(epoch)
                .with_group_id(group.clone());
            let code = wire.ask(&request, 3).await?.error_code;
            if code != 0 {
                self.refused(lab, "add offsets", code).await;
                return Some(());
            }
        }
        let offset = self.next_offset;
        self.next_offset += 1;
        let part = TxnOffsetCommitRequestPartition::default()
            .with_partition_index(0)
            .with_committed_offset(offset);
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(topic_of(self.generation))
            .with_partitions(vec![part]);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(self.name())
            .with_group_id(group)
            .with_producer_id(id.into())
            .with_producer_epoch(epoch)
            .with_topics(vec![topic]);
        self.is_unsure = true;
        let answer = wire.ask(&request, if self.is_new { 5 } else { 3 }).await?;
        self.is_unsure = false;
        match answer.topics[0].partitions[0].error_code {
            0 => {
                if let Some(txn) = lab.model().txns.get(number) {
                    txn.offset = Some(offset);
                }
            }
            code => self.refused(lab, "commit an offset", code).await,
        }
        Some(())
    }

    async fn end(&mut self, lab: &Lab, wire: &mut Wire, commit: bool) -> Option<()> {
        let (Some(owner), Some(number)) = (self.owner, self.open) else { return Some(()) };
        if commit {
            lab.model().txns.asks_commit(number);
        }
        let is_retry = self.ending.replace(commit).is_some();
        let response = self.ask_end(wire, owner, (self.is_new, commit)).await?;
        match response.error_code {
            0 => {
                match commit {
                    true => lab.model().txns.is_committed(number),
                    false => lab.model().txns.is_over(number),
                }
                (self.open, self.ending) = (None, None);
                if self.is_new {
                    let next = (response.producer_id.0, response.producer_epoch);
                    assert_ne!(next, owner, "an end without a new epoch");
                    self.owner = Some(next);
                    self.sequences.clear();
                }
            }
            // Nothing had been added: there is no transaction to end.
            48 if !is_retry => self.forget(lab),
            code => self.refused(lab, "end", code).await,
        }
        Some(())
    }

    async fn ask_end(
        &self,
        wire: &mut Wire,
        owner: Owner,
        (is_new, commit): (bool, bool),
    ) -> Option<kafka_protocol::messages::EndTxnResponse> {
        let request = EndTxnRequest::default()
            .with_transactional_id(self.name())
            .with_producer_id(owner.0.into())
            .with_producer_epoch(owner.1)
            .with_committed(commit);
        wire.ask(&request, if is_new { 5 } else { 4 }).await
    }

    /// Who this client was once ends its transaction: nobody's transaction may end by it.
    async fn come_late(&mut self, lab: &Lab, wire: &mut Wire) -> Option<()> {
        let Some((owner, is_new)) = self.zombie else { return Some(()) };
        let commit = self.random.below(2) == 0;
        let code = self.ask_end(wire, owner, (is_new, commit)).await?.error_code;
        if code != 0 && !LATER.contains(&code) && !OVER.contains(&code) {
            lab.allows("a late end", code);
        }
        Some(())
    }
}
