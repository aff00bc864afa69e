//! The calls of a transactional producer to its coordinator.
//!
//! It speaks the first protocol of transactions, which every broker serves: the producer adds each
//! partition itself, and keeps its epoch from one transaction to the next.

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::{AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest};
use kafka_protocol::protocol::{Request, StrBytes};
use ottla_base::common::{ProducerEpoch, ProducerId};
use ottla_protocol::batch::BatchProducer;
use ottla_protocol::error::ErrorCode;

use super::queue::PartitionQueue;
use crate::Exception;
use crate::admin::{Admin, AttemptError, RequestTarget, str_bytes, topic_name};

/// Later versions of AddPartitionsToTxn are for brokers, and of EndTxn for the second protocol.
const VERSION_MAX: i16 = 3;

pub struct Transaction {
    pub id: StrBytes,
    pub producer: BatchProducer,
    /// It has connections of its own, because those of the sender have requests in flight.
    admin: Admin,
    /// By partition, whether the open transaction has it. It is empty while none is open.
    has_partition: Vec<bool>,
}

#[derive(PartialEq, Eq)]
pub enum Outcome {
    Commit,
    Abort,
}

impl Transaction {
    /// Fences any earlier producer with this id.
    pub fn init(mut admin: Admin, id: &str, timeout_ms: i32) -> Result<Self, Exception> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(str_bytes(id).into()))
            .with_transaction_timeout_ms(timeout_ms);
        let response = call(&mut admin, id, &request, |it| it.error_code)?;
        let producer = BatchProducer {
            id: ProducerId(response.producer_id.0),
            epoch: ProducerEpoch(response.producer_epoch),
            base_sequence: 0,
            transactional: true,
        };
        Ok(Self { id: str_bytes(id), producer, admin, has_partition: Vec::new() })
    }

    /// Adds the partitions that have records, before these are sent.
    pub fn add_partitions(
        &mut self,
        topic: &str,
        queues: &[PartitionQueue],
    ) -> Result<(), Exception> {
        let mut topic = AddPartitionsToTxnTopic::default().with_name(topic_name(topic));
        for (index, queue) in queues.iter().enumerate() {
            if queue.size_bytes > 0 && self.has_partition.get(index) != Some(&true) {
                topic.partitions.push(index as i32);
            }
        }
        if topic.partitions.is_empty() {
            return Ok(());
        }
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.id.clone().into())
            .with_v3_and_below_producer_id(self.producer.id.0.into())
            .with_v3_and_below_producer_epoch(self.producer.epoch.0)
            .with_v3_and_below_topics(vec![topic]);
        call(&mut self.admin, &self.id, &request, |response| {
            let rows = response.results_by_topic_v3_and_below.iter();
            let codes =
                rows.flat_map(|it| &it.results_by_partition).map(|it| it.partition_error_code);
            let mut causes = codes.filter(|code| *code != ErrorCode::OperationNotAttempted as i16);
            causes.find(|code| *code != 0).unwrap_or(0)
        })?;
        self.has_partition.resize(queues.len(), false);
        for index in &request.v3_and_below_topics[0].partitions {
            self.has_partition[*index as usize] = true;
        }
        Ok(())
    }

    /// Before a commit, all records must have been acknowledged.
    pub fn end(&mut self, outcome: Outcome) -> Result<(), Exception> {
        if std::mem::take(&mut self.has_partition).is_empty() {
            return Ok(());
        }
        let request = EndTxnRequest::default()
            .with_transactional_id(self.id.clone().into())
            .with_producer_id(self.producer.id.0.into())
            .with_producer_epoch(self.producer.epoch.0)
            .with_committed(outcome == Outcome::Commit);
        call(&mut self.admin, &self.id, &request, |it| it.error_code).map(drop)
    }
}

fn call<R: Request>(
    admin: &mut Admin,
    id: &str,
    request: &R,
    error_code: fn(&R::Response) -> i16,
) -> Result<R::Response, Exception> {
    admin.retry("TransactionCoordinator", |admin| {
        let target = RequestTarget::TransactionCoordinator(id);
        let response = admin.on_node(target, |it| it.send(request, VERSION_MAX))?;
        Exception::check(error_code(&response), None).map_err(AttemptError::by_code)?;
        Ok(response)
    })
}
