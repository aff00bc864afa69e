//! A transactional producer that performs random actions and reports them to the model.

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

use super::super::SimContext;
use super::super::connection::SimConnection;
use super::model::TxnNumber;
use super::read::read_committed;
use super::{
    ATTEMPTS_MAX, PARTITION_COUNT, RETRIABLE_ERRORS, TXN_ENDED_ERRORS, ensure_topics, group_id,
    topic_name, transactional_id,
};
use ottla_base::common::{Offset, ProducerEpoch, ProducerId};
use ottla_base::env::Random;
use ottla_protocol::batch::{BatchBuilder, BatchProducer};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct IdAndEpoch {
    id: i64,
    epoch: i16,
}

/// The state of a transactional producer, which persists across broker restarts.
pub struct SimTxnProducer {
    id: usize,
    random: Random,
    generation: u64,
    identity: Option<IdAndEpoch>,
    /// Whether the producer uses transaction version 2 (KIP-890), in which each transaction bumps
    /// the epoch and the first batch adds its partition implicitly.
    uses_txn_v2: bool,
    sequences: BTreeMap<i32, i32>,
    open_txn: Option<TxnNumber>,
    /// A write in the open transaction was not acknowledged, so the transaction must be abandoned.
    is_in_doubt: bool,
    /// The commit flag of an EndTxn request that has to be retried.
    pending_end: Option<bool>,
    /// A fenced earlier identity of this producer, with its `uses_txn_v2`, for sending late
    /// requests.
    zombie: Option<(IdAndEpoch, bool)>,
    next_offset: Offset,
}

impl SimTxnProducer {
    pub fn new(id: usize, seed: u64) -> Self {
        Self {
            id,
            random: Random::seeded(seed),
            generation: 0,
            identity: None,
            uses_txn_v2: false,
            sequences: BTreeMap::new(),
            open_txn: None,
            is_in_doubt: false,
            pending_end: None,
            zombie: None,
            next_offset: 1,
        }
    }

    /// Randomly decides whether this boot starts by ending all transactions.
    pub fn should_end_transactions(&self) -> bool {
        self.random.below(2) == 0
    }

    /// Performs `steps` random actions, or fewer if the node goes down.
    pub async fn run(&mut self, context: &SimContext, steps: u64) -> Option<()> {
        let mut connection = SimConnection::open(context).await?;
        self.sync_generation(context);
        if !ensure_topics(context, &mut connection, self.generation).await? {
            return Some(());
        }
        for _ in 0..steps {
            let result = self.run_random_action(context, &mut connection).await;
            if context.is_down() {
                return None;
            }
            if result.is_none() {
                connection = SimConnection::open(context).await?;
            }
        }
        Some(())
    }

    /// Starts over as a new producer on a new topic if a power loss has begun a new generation.
    fn sync_generation(&mut self, context: &SimContext) {
        let generation = context.model().txns.generation;
        if self.generation != generation {
            let seed = self.random.next_u64();
            *self = Self { generation, ..Self::new(self.id, seed) };
        }
    }

    async fn run_random_action(
        &mut self,
        context: &SimContext,
        connection: &mut SimConnection,
    ) -> Option<()> {
        if self.identity.is_none() || self.is_in_doubt {
            return self.init_producer_id(context, connection).await.map(drop);
        }
        if let Some(commit) = self.pending_end {
            return self.end_txn(context, connection, commit).await;
        }
        match self.random.below(16) {
            0..6 => self.produce(context, connection).await,
            6..8 => self.commit_offset(context, connection).await,
            8..11 if self.open_txn.is_some() => {
                self.end_txn(context, connection, self.random.below(4) > 0).await
            }
            11 => self.send_zombie_end_txn(context, connection).await,
            12 => {
                // A new instance takes over the transactional id and turns this one into a zombie.
                self.zombie = self.identity.map(|identity| (identity, self.uses_txn_v2));
                self.init_producer_id(context, connection).await.map(drop)
            }
            13 => {
                let pause_ms_max = if self.random.below(5) == 0 { 20_000 } else { 200 };
                let pause = Duration::from_millis(self.random.below(pause_ms_max));
                context.env.clock.sleep(pause).await;
                Some(())
            }
            _ => {
                let partition = self.random.below(PARTITION_COUNT as u64) as i32;
                read_committed(context, connection, partition, 0, 2_000).await.map(drop)
            }
        }
    }

    fn transactional_id(&self) -> TransactionalId {
        transactional_id(self.generation, self.id)
    }

    /// Retries InitProducerId, which aborts or completes any previous transaction. Returns
    /// `Some(true)` on success.
    pub async fn init_producer_id(
        &mut self,
        context: &SimContext,
        connection: &mut SimConnection,
    ) -> Option<bool> {
        self.sync_generation(context);
        self.abandon_txn(context);
        let timeout_ms = if self.random.below(3) == 0 { 2_000 } else { 60_000 };
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(self.transactional_id()))
            .with_transaction_timeout_ms(timeout_ms)
            .with_producer_id((-1).into())
            .with_producer_epoch(-1);
        for _ in 0..ATTEMPTS_MAX {
            let response = connection.call(&request, 4).await?;
            match response.error_code {
                0 => {
                    self.identity = Some(IdAndEpoch {
                        id: response.producer_id.0,
                        epoch: response.producer_epoch,
                    });
                    self.uses_txn_v2 = self.random.below(2) == 0;
                    return Some(true);
                }
                code if RETRIABLE_ERRORS.contains(&code) => {
                    context.env.clock.sleep(Duration::from_millis(100)).await;
                }
                code => {
                    context.assert_error_allowed("InitProducerId", code);
                    return Some(false);
                }
            }
        }
        context.assert_error_allowed("InitProducerId retries exhausted", 14);
        Some(false)
    }

    /// Gives up the open transaction and the current identity.
    fn abandon_txn(&mut self, context: &SimContext) {
        if let Some(number) = self.open_txn.take() {
            context.model().txns.record_abort(number);
        }
        self.identity = None;
        self.pending_end = None;
        self.is_in_doubt = false;
        self.sequences.clear();
    }

    fn ensure_open_txn(&mut self, context: &SimContext) -> TxnNumber {
        *self.open_txn.get_or_insert_with(|| context.model().txns.begin(self.id))
    }

    /// Backs off after a retriable error, and abandons the transaction after any other.
    async fn handle_error(&mut self, context: &SimContext, action: &str, code: i16) {
        match code {
            code if RETRIABLE_ERRORS.contains(&code) => {
                context.env.clock.sleep(Duration::from_millis(50)).await;
            }
            code if TXN_ENDED_ERRORS.contains(&code) => self.abandon_txn(context),
            code => {
                context.assert_error_allowed(action, code);
                self.abandon_txn(context);
            }
        }
    }

    async fn produce(
        &mut self,
        context: &SimContext,
        connection: &mut SimConnection,
    ) -> Option<()> {
        let Some(IdAndEpoch { id, epoch }) = self.identity else { return Some(()) };
        let number = self.ensure_open_txn(context);
        let partition = self.random.below(PARTITION_COUNT as u64) as i32;
        if !self.uses_txn_v2 {
            let code = self.add_partition(connection, IdAndEpoch { id, epoch }, partition).await?;
            if code != 0 {
                self.handle_error(context, "AddPartitionsToTxn", code).await;
                return Some(());
            }
        }
        let base_sequence = *self.sequences.entry(partition).or_default();
        let producer = BatchProducer {
            id: ProducerId(id),
            epoch: ProducerEpoch(epoch),
            base_sequence,
            transactional: true,
        };
        let mut builder = BatchBuilder::new(0).producer(producer);
        let count = 1 + self.random.below(3) as i32;
        for _ in 0..count {
            let mut model = context.model();
            let value = model.next_value();
            model.txns.record_send(number, value);
            builder.push(context.env.clock.wall_ms(), None, Some(&value.to_be_bytes()), &[]);
        }
        let data = PartitionProduceData::default()
            .with_index(partition)
            .with_records(Some(builder.build()));
        let topic = TopicProduceData::default()
            .with_name(topic_name(self.generation))
            .with_partition_data(vec![data]);
        let request = ProduceRequest::default()
            .with_transactional_id(Some(self.transactional_id()))
            .with_acks(-1)
            .with_timeout_ms(30_000)
            .with_topic_data(vec![topic]);
        let version = if self.uses_txn_v2 { 12 } else { 9 };
        self.is_in_doubt = true;
        for _ in 0..ATTEMPTS_MAX {
            let response = connection.call(&request, version).await?;
            match response.responses[0].partition_responses[0].error_code {
                0 => {
                    self.sequences.insert(partition, base_sequence + count);
                    self.is_in_doubt = false;
                    return Some(());
                }
                code if RETRIABLE_ERRORS.contains(&code) => {
                    context.env.clock.sleep(Duration::from_millis(50)).await;
                }
                code => {
                    self.handle_error(context, "Produce", code).await;
                    return Some(());
                }
            }
        }
        context.assert_error_allowed("Produce retries exhausted", RETRIABLE_ERRORS[0]);
        Some(())
    }

    async fn add_partition(
        &self,
        connection: &mut SimConnection,
        identity: IdAndEpoch,
        partition: i32,
    ) -> Option<i16> {
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(topic_name(self.generation))
            .with_partitions(vec![partition]);
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.transactional_id())
            .with_v3_and_below_producer_id(identity.id.into())
            .with_v3_and_below_producer_epoch(identity.epoch)
            .with_v3_and_below_topics(vec![topic]);
        let response = connection.call(&request, 3).await?;
        let topic = &response.results_by_topic_v3_and_below[0];
        Some(topic.results_by_partition[0].partition_error_code)
    }

    async fn commit_offset(
        &mut self,
        context: &SimContext,
        connection: &mut SimConnection,
    ) -> Option<()> {
        let Some(IdAndEpoch { id, epoch }) = self.identity else { return Some(()) };
        let number = self.ensure_open_txn(context);
        let group = group_id(self.generation, self.id);
        if !self.uses_txn_v2 {
            let request = AddOffsetsToTxnRequest::default()
                .with_transactional_id(self.transactional_id())
                .with_producer_id(id.into())
                .with_producer_epoch(epoch)
                .with_group_id(group.clone());
            let code = connection.call(&request, 3).await?.error_code;
            if code != 0 {
                self.handle_error(context, "AddOffsetsToTxn", code).await;
                return Some(());
            }
        }
        let offset = self.next_offset;
        self.next_offset += 1;
        let partition = TxnOffsetCommitRequestPartition::default()
            .with_partition_index(0)
            .with_committed_offset(offset);
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(topic_name(self.generation))
            .with_partitions(vec![partition]);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(self.transactional_id())
            .with_group_id(group)
            .with_producer_id(id.into())
            .with_producer_epoch(epoch)
            .with_topics(vec![topic]);
        self.is_in_doubt = true;
        let response = connection.call(&request, if self.uses_txn_v2 { 5 } else { 3 }).await?;
        self.is_in_doubt = false;
        match response.topics[0].partitions[0].error_code {
            0 => {
                if let Some(txn) = context.model().txns.get_mut(number) {
                    txn.offset = Some(offset);
                }
            }
            code => self.handle_error(context, "TxnOffsetCommit", code).await,
        }
        Some(())
    }

    async fn end_txn(
        &mut self,
        context: &SimContext,
        connection: &mut SimConnection,
        commit: bool,
    ) -> Option<()> {
        let (Some(identity), Some(number)) = (self.identity, self.open_txn) else {
            return Some(());
        };
        if commit {
            context.model().txns.record_commit_request(number);
        }
        let is_retry = self.pending_end.replace(commit).is_some();
        let response = self.send_end_txn(connection, identity, self.uses_txn_v2, commit).await?;
        match response.error_code {
            0 => {
                match commit {
                    true => context.model().txns.record_commit(number),
                    false => context.model().txns.record_abort(number),
                }
                self.open_txn = None;
                self.pending_end = None;
                if self.uses_txn_v2 {
                    let next =
                        IdAndEpoch { id: response.producer_id.0, epoch: response.producer_epoch };
                    assert_ne!(next, identity, "EndTxn did not bump the epoch");
                    self.identity = Some(next);
                    self.sequences.clear();
                }
            }
            // INVALID_TXN_STATE: nothing had been added, so there is no transaction to end.
            48 if !is_retry => self.abandon_txn(context),
            code => self.handle_error(context, "EndTxn", code).await,
        }
        Some(())
    }

    async fn send_end_txn(
        &self,
        connection: &mut SimConnection,
        identity: IdAndEpoch,
        uses_txn_v2: bool,
        commit: bool,
    ) -> Option<kafka_protocol::messages::EndTxnResponse> {
        let request = EndTxnRequest::default()
            .with_transactional_id(self.transactional_id())
            .with_producer_id(identity.id.into())
            .with_producer_epoch(identity.epoch)
            .with_committed(commit);
        connection.call(&request, if uses_txn_v2 { 5 } else { 4 }).await
    }

    /// Sends EndTxn with a fenced identity, which must not end the current transaction.
    async fn send_zombie_end_txn(
        &mut self,
        context: &SimContext,
        connection: &mut SimConnection,
    ) -> Option<()> {
        let Some((identity, uses_txn_v2)) = self.zombie else { return Some(()) };
        let commit = self.random.below(2) == 0;
        let code = self.send_end_txn(connection, identity, uses_txn_v2, commit).await?.error_code;
        if code != 0 && !RETRIABLE_ERRORS.contains(&code) && !TXN_ENDED_ERRORS.contains(&code) {
            context.assert_error_allowed("zombie EndTxn", code);
        }
        Some(())
    }
}
