//! A transactional producer. Its coordinator, its group's coordinator and its partitions are on
//! different brokers, so verification and markers cross the network.

use std::collections::BTreeMap;

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::produce_request::TopicProduceData;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest,
    TransactionalId, TxnOffsetCommitRequest,
};
use kafka_protocol::protocol::{Request, StrBytes};
use uuid::Uuid;

use super::super::client::topic_name;
use super::super::txns::{READ_COMMITTED, TXN_ENDED_ERRORS, TxnNumber, visit_committed_records};
use super::client::{ClusterClient, Destination};
use super::offsets::{fetch_offset, group_id};
use super::{LEDGER_PARTITION_COUNT, LEDGER_TOPIC, topics};
use ottla_base::common::{ProducerEpoch, ProducerId};
use ottla_protocol::batch::{BatchBuilder, BatchProducer};

const TRANSACTIONAL_ID: &str = "writer";
const GROUP: &str = "writers";
const COORDINATOR: Destination = Destination::TxnCoordinator(TRANSACTIONAL_ID);

fn transactional_id() -> TransactionalId {
    TransactionalId(StrBytes::from_static_str(TRANSACTIONAL_ID))
}

/// Methods that return `None` have met an error after which the producer must be initialised anew.
pub struct TxnProducer {
    client: ClusterClient,
    ledger_id: Uuid,
    id: i64,
    epoch: i16,
    /// Whether the producer uses transaction version 2 (KIP-890).
    uses_txn_v2: bool,
    sequences: BTreeMap<i32, i32>,
}

impl TxnProducer {
    pub fn new(client: ClusterClient) -> Self {
        let sequences = BTreeMap::new();
        Self { client, ledger_id: Uuid::nil(), id: -1, epoch: -1, uses_txn_v2: false, sequences }
    }

    pub async fn run(mut self) -> Self {
        while self.client.think().await {
            self.run_until_error().await;
        }
        self
    }

    async fn run_until_error(&mut self) -> Option<()> {
        self.init().await?;
        let lost_responses = self.client.lost_responses;
        // Before version 2, a request that arrives late would become part of the next transaction.
        while self.uses_txn_v2 || self.client.lost_responses == lost_responses {
            let number = self.client.model().txns.begin(0);
            let result = self.run_txn(number).await;
            self.client.model().txns.record_abort(number);
            result?;
            self.client.think().await.then_some(())?;
            self.read_committed(self.client.below(LEDGER_PARTITION_COUNT as usize) as i32).await;
        }
        Some(())
    }

    /// Asserts that a cluster without faults ends all transactions, and that each was atomic.
    pub async fn verify(mut self) {
        self.client.insist();
        self.init().await.expect("initialised");
        for index in 0..LEDGER_PARTITION_COUNT {
            let is_stable = self.read_committed(index).await.expect("read");
            assert!(is_stable, "a transaction hangs in partition {index}");
        }
        let offset = fetch_offset(&mut self.client, GROUP).await.filter(|offset| *offset >= 0);
        self.client.model().txns.verify_final_state(&[offset]);
    }

    /// Returns whether the partition has no open transaction.
    async fn read_committed(&mut self, index: i32) -> Option<bool> {
        let data = topics::fetch(&mut self.client, self.ledger_id, index, READ_COMMITTED).await?;
        let txns = &mut self.client.model().txns;
        let end = visit_committed_records(&data, 0, |offset, value| {
            txns.observe_record(index, offset, value)
        });
        Some(end == data.high_watermark)
    }

    async fn request<R: Request>(
        &mut self,
        destination: Destination,
        request: &R,
        version: i16,
        error_code: impl Fn(&R::Response) -> i16 + Sync,
    ) -> Option<R::Response> {
        let response = self.client.request(destination, request, version, &error_code).await?;
        let code = error_code(&response);
        assert!(code == 0 || TXN_ENDED_ERRORS.contains(&code), "key {}: error {code}", R::KEY);
        (code == 0).then_some(response)
    }

    async fn init(&mut self) -> Option<()> {
        if self.ledger_id.is_nil() {
            self.ledger_id = topics::create_ledger(&mut self.client).await?;
        }
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(transactional_id()))
            .with_transaction_timeout_ms(60_000);
        let response = self.request(COORDINATOR, &request, 4, |it| it.error_code).await?;
        (self.id, self.epoch) = (response.producer_id.0, response.producer_epoch);
        self.uses_txn_v2 = self.client.below(2) == 0;
        self.sequences.clear();
        Some(())
    }

    async fn run_txn(&mut self, number: TxnNumber) -> Option<()> {
        let first = self.client.below(LEDGER_PARTITION_COUNT as usize) as i32;
        for index in [first, (first + 1) % LEDGER_PARTITION_COUNT] {
            self.produce(number, index).await?;
        }
        if self.client.below(2) == 0 {
            self.commit_offset(number).await?;
        }
        self.client.think().await;
        let commit = self.client.below(4) > 0;
        if commit {
            self.client.model().txns.record_commit_request(number);
        }
        let request = EndTxnRequest::default()
            .with_transactional_id(transactional_id())
            .with_producer_id(self.id.into())
            .with_producer_epoch(self.epoch)
            .with_committed(commit);
        let version = if self.uses_txn_v2 { 5 } else { 4 };
        let response = self.request(COORDINATOR, &request, version, |it| it.error_code).await?;
        if commit {
            self.client.model().txns.record_commit(number);
        }
        if self.uses_txn_v2 {
            (self.id, self.epoch) = (response.producer_id.0, response.producer_epoch);
            self.sequences.clear();
        }
        Some(())
    }

    async fn produce(&mut self, number: TxnNumber, index: i32) -> Option<()> {
        if !self.uses_txn_v2 {
            self.add_partition(index).await?;
        }
        let sequence = self.sequences.entry(index).or_default();
        let mut batch = BatchBuilder::new(0).producer(BatchProducer {
            id: ProducerId(self.id),
            epoch: ProducerEpoch(self.epoch),
            base_sequence: *sequence,
            transactional: true,
        });
        *sequence += 1;
        let value = self.client.model().next_value();
        self.client.model().txns.record_send(number, value);
        batch.push(self.client.env.clock.wall_ms(), None, Some(&value.to_be_bytes()), &[]);
        let topic = TopicProduceData::default().with_name(topic_name(LEDGER_TOPIC));
        let request = topics::produce_request(topic, index, batch.build())
            .with_transactional_id(Some(transactional_id()));
        let leader = Destination::Leader { topic_id: self.ledger_id, index };
        let version = if self.uses_txn_v2 { 12 } else { 11 };
        let response = self.request(leader, &request, version, |response| {
            response.responses[0].partition_responses[0].error_code
        });
        response.await.map(drop)
    }

    async fn add_partition(&mut self, index: i32) -> Option<()> {
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(topic_name(LEDGER_TOPIC))
            .with_partitions(vec![index]);
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(transactional_id())
            .with_v3_and_below_producer_id(self.id.into())
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(vec![topic]);
        let response = self.request(COORDINATOR, &request, 3, |response| {
            response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        });
        response.await.map(drop)
    }

    /// Commits the transaction's number as the group's offset.
    async fn commit_offset(&mut self, number: TxnNumber) -> Option<()> {
        if !self.uses_txn_v2 {
            let request = AddOffsetsToTxnRequest::default()
                .with_transactional_id(transactional_id())
                .with_producer_id(self.id.into())
                .with_producer_epoch(self.epoch)
                .with_group_id(group_id(GROUP));
            self.request(COORDINATOR, &request, 3, |it| it.error_code).await?;
        }
        let offset = number as i64;
        let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(offset);
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(topic_name(LEDGER_TOPIC))
            .with_partitions(vec![partition]);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(transactional_id())
            .with_group_id(group_id(GROUP))
            .with_producer_id(self.id.into())
            .with_producer_epoch(self.epoch)
            .with_topics(vec![topic]);
        let version = if self.uses_txn_v2 { 5 } else { 4 };
        let coordinator = Destination::GroupCoordinator(GROUP);
        self.request(coordinator, &request, version, |it| it.topics[0].partitions[0].error_code)
            .await?;
        self.client.model().txns.get_mut(number)?.offset = Some(offset);
        Some(())
    }
}
