//! Transactional applications. Their coordinators and partitions are on different brokers, so
//! verification and markers cross the network.

use std::time::Duration;

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, TransactionalId,
    TxnOffsetCommitRequest,
};
use kafka_protocol::protocol::Request;

use super::super::client::{ClusterClient, Destination};
use super::super::model::{Decision, Transaction};
use super::super::offsets::group_id;
use super::super::pick;
use super::Target;
use super::producer::{Delivery, Producer};
use crate::sim::client::topic_name;

/// Methods that return `None` have met an error after which the producer must be initialised anew.
pub struct TxnProducer {
    producer: Producer,
    id: &'static str,
    targets: Vec<Target>,
    /// The model's index of the latest transaction.
    txn: usize,
}

/// Runs one transaction after another, as Kafka Streams does.
pub async fn process(mut writer: TxnProducer) {
    while writer.producer.client.think().await {
        writer.process_until_error().await;
    }
}

/// Commits each transaction only after the next has begun under another id, as Flink's sink does.
pub async fn sink(mut current: TxnProducer, mut previous: TxnProducer) {
    let env = current.producer.client.env.clone();
    let checkpoint_interval = Duration::from_millis(pick(&env.random, &[300, 4_000]));
    let mut is_previous_open = false;
    while current.producer.client.think().await {
        let is_open = current.init().await.is_some() && current.write().await.is_some();
        if is_previous_open {
            previous.end(true).await;
        }
        is_previous_open = is_open;
        env.clock.sleep(checkpoint_interval).await;
        std::mem::swap(&mut current, &mut previous);
    }
}

impl TxnProducer {
    pub fn new(client: ClusterClient, id: &'static str, targets: Vec<Target>) -> Self {
        Self { producer: Producer::new(client, Delivery::Transactional(id)), id, targets, txn: 0 }
    }

    async fn init(&mut self) -> Option<()> {
        self.producer.uses_txn_v2 = self.producer.client.below(2) == 0;
        self.producer.init().await
    }

    async fn process_until_error(&mut self) -> Option<()> {
        self.init().await?;
        let lost_responses = self.producer.client.lost_responses;
        // Before version 2, a request that arrives late would become part of the next transaction.
        while self.producer.uses_txn_v2 || self.producer.client.lost_responses == lost_responses {
            self.write().await?;
            if self.producer.client.below(2) == 0 {
                self.commit_offset().await?;
            }
            self.producer.client.think_until_burst().await;
            self.end(self.producer.client.below(4) > 0).await?;
            self.producer.client.think_until_burst().await?;
        }
        Some(())
    }

    fn note(&self, change: impl FnOnce(&mut Transaction)) {
        change(&mut self.producer.client.observer.lock().records.writes.transactions[self.txn]);
    }

    /// Begins a transaction, and writes to a few partitions.
    async fn write(&mut self) -> Option<()> {
        let txn = Transaction {
            id: self.id,
            producer_id: self.producer.id,
            producer_epoch: self.producer.epoch,
            decision: Decision::None,
            batches: Vec::new(),
            group_offset: None,
        };
        self.txn = self.producer.client.observer.lock().records.writes.transactions.len();
        self.producer.client.observer.lock().records.writes.transactions.push(txn);
        for _ in 0..2 + self.producer.client.below(4) {
            let target = self.targets[self.producer.client.below(self.targets.len())];
            if !self.producer.uses_txn_v2 {
                self.add_partition(target).await?;
            }
            let number = self.producer.enqueue(target);
            self.note(|txn| txn.batches.push((target.key, number)));
        }
        self.producer.flush().await
    }

    async fn end(&mut self, commit: bool) -> Option<()> {
        if commit {
            self.note(|txn| txn.decision = Decision::CommitRequested);
        }
        let request = EndTxnRequest::default()
            .with_transactional_id(TransactionalId(self.id.into()))
            .with_producer_id(self.producer.id.into())
            .with_producer_epoch(self.producer.epoch)
            .with_committed(commit);
        let version = if self.producer.uses_txn_v2 { 5 } else { 4 };
        let response =
            self.request(self.coordinator(), &request, version, |it| it.error_code).await?;
        if commit {
            self.note(|txn| txn.decision = Decision::Committed);
        }
        if self.producer.uses_txn_v2 {
            self.producer.begin_epoch(response.producer_id.0, response.producer_epoch);
        }
        Some(())
    }

    fn coordinator(&self) -> Destination {
        Destination::TxnCoordinator(self.id)
    }

    async fn request<R: Request>(
        &mut self,
        destination: Destination,
        request: &R,
        version: i16,
        error_code: fn(&R::Response) -> i16,
    ) -> Option<R::Response> {
        let response =
            self.producer.client.request(destination, request, version, error_code).await?;
        self.producer.check(error_code(&response))?;
        Some(response)
    }

    async fn add_partition(&mut self, target: Target) -> Option<()> {
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(topic_name(target.topic))
            .with_partitions(vec![target.key.index]);
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(TransactionalId(self.id.into()))
            .with_v3_and_below_producer_id(self.producer.id.into())
            .with_v3_and_below_producer_epoch(self.producer.epoch)
            .with_v3_and_below_topics(vec![topic]);
        let response = self.request(self.coordinator(), &request, 3, |response| {
            response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        });
        response.await.map(drop)
    }

    /// Commits a new offset for the first partition, in the group that is named like the producer.
    async fn commit_offset(&mut self) -> Option<()> {
        if !self.producer.uses_txn_v2 {
            let request = AddOffsetsToTxnRequest::default()
                .with_transactional_id(TransactionalId(self.id.into()))
                .with_producer_id(self.producer.id.into())
                .with_producer_epoch(self.producer.epoch)
                .with_group_id(group_id(self.id));
            self.request(self.coordinator(), &request, 3, |it| it.error_code).await?;
        }
        let offset = self.producer.client.model().next_value() as i64;
        let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(offset);
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(topic_name(self.targets[0].topic))
            .with_partitions(vec![partition]);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(TransactionalId(self.id.into()))
            .with_group_id(group_id(self.id))
            .with_producer_id(self.producer.id.into())
            .with_producer_epoch(self.producer.epoch)
            .with_topics(vec![topic]);
        let version = if self.producer.uses_txn_v2 { 5 } else { 4 };
        let coordinator = Destination::GroupCoordinator(self.id);
        self.request(coordinator, &request, version, |it| it.topics[0].partitions[0].error_code)
            .await?;
        self.note(|txn| txn.group_offset = Some(offset));
        Some(())
    }
}
