//! The gate of transactional writes (KIP-890): before a batch begins a transaction in a partition,
//! the transaction coordinator is asked whether the partition is part of it; with clients that
//! leave that to the broker it is added.

use std::sync::Arc;
use std::time::Duration;

use super::Broker;
use crate::common::{TopicPartition, TransactionalId, VerificationGuard};
use crate::coordinator::txn::{
    AddPartitionsParams, ProducerIdAndEpoch, TransactionVersion, TxnCoordinatorError, TxnError,
    VerifyPartitionsParams,
};
use crate::replica::{Partition, VerificationParams};

/// How a client's partitions come into its transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PartitionEnrollment {
    /// It has added them before.
    Explicit { supports_abortable: bool },
    /// They are added when it first writes to them (transaction version 2).
    Implicit,
}

impl PartitionEnrollment {
    /// Of a Produce request.
    pub fn for_produce(version: i16) -> Self {
        if version >= 12 {
            Self::Implicit
        } else {
            Self::Explicit { supports_abortable: version >= 11 }
        }
    }

    /// Of a TxnOffsetCommit request.
    pub fn for_offset_commit(version: i16) -> Self {
        if version >= 5 {
            Self::Implicit
        } else {
            Self::Explicit { supports_abortable: version >= 4 }
        }
    }
}

/// Who writes in which transaction.
#[derive(Debug, Clone)]
pub struct TransactionalWriter {
    pub transactional_id: TransactionalId,
    pub producer: ProducerIdAndEpoch,
    pub enrollment: PartitionEnrollment,
}

/// Where something is about to be written.
pub struct EnrollmentTarget {
    pub partition: Arc<Partition>,
    pub base_sequence: i32,
}

/// What each target is written with, or why it may not be.
pub type EnrollmentResults = Vec<Result<VerificationGuard, TxnCoordinatorError>>;

/// Asks the coordinator for all targets at once, again for a while where the transaction before is
/// not complete yet; clients that add partitions themselves have waited for that. A partition whose
/// transaction is open needs nobody's word.
pub async fn enroll_partitions(
    broker: &Broker,
    writer: &TransactionalWriter,
    targets: &[EnrollmentTarget],
) -> EnrollmentResults {
    let config = broker.config.load_full();
    let config = &config.txn;
    if writer.enrollment != PartitionEnrollment::Implicit && !config.partition_verification_enable {
        return targets.iter().map(|_| Ok(VerificationGuard::NotRequired)).collect();
    }
    let millis = |ms: i32| Duration::from_millis(ms.max(0) as u64);
    let most_ms = config.add_retry_backoff_max_ms.min(broker.request_timeout_ms());
    let deadline = broker.env.clock.deadline_in(millis(most_ms));
    loop {
        let admitted = try_enroll_partitions(broker, writer, targets).await;
        let concurrent = Err(TxnError::ConcurrentTransactions.into());
        let is_later =
            writer.enrollment == PartitionEnrollment::Implicit && admitted.contains(&concurrent);
        if !is_later || broker.env.clock.now() >= deadline {
            return admitted;
        }
        broker.env.clock.sleep(millis(config.add_retry_backoff_ms)).await;
    }
}

async fn try_enroll_partitions(
    broker: &Broker,
    writer: &TransactionalWriter,
    targets: &[EnrollmentTarget],
) -> EnrollmentResults {
    let mut admitted: EnrollmentResults =
        targets.iter().map(|target| Ok(begin_verification(broker, writer, target))).collect();
    let is_asked = |proof: &Result<VerificationGuard, _>| {
        matches!(proof, Ok(VerificationGuard::Required(Some(_))))
    };
    let asked: Vec<usize> = (0..targets.len()).filter(|at| is_asked(&admitted[*at])).collect();
    if asked.is_empty() {
        return admitted;
    }
    let names = asked.iter().map(|at| targets[*at].partition.name()).collect();
    let answers = match writer.enrollment {
        PartitionEnrollment::Implicit => add_partitions(broker, writer, names).await,
        PartitionEnrollment::Explicit { supports_abortable: knows_abortable } => {
            verify_partitions(broker, writer, names, knows_abortable).await
        }
    };
    for (at, answer) in asked.into_iter().zip(answers) {
        if let Err(refusal) = answer {
            admitted[at] = Err(refusal);
        }
    }
    admitted
}

/// Where the partition is not led here the append will say so; should that change until then, it
/// needs an open transaction.
fn begin_verification(
    broker: &Broker,
    writer: &TransactionalWriter,
    target: &EnrollmentTarget,
) -> VerificationGuard {
    let batch = VerificationParams {
        producer_id: writer.producer.id,
        producer_epoch: writer.producer.epoch,
        base_sequence: target.base_sequence,
        bumps_epoch: writer.enrollment == PartitionEnrollment::Implicit,
    };
    let begun = broker.replicas.begin_verification(&target.partition, batch);
    begun.unwrap_or(VerificationGuard::Required(None))
}

async fn add_partitions(
    broker: &Broker,
    writer: &TransactionalWriter,
    partitions: Vec<TopicPartition>,
) -> Vec<Result<(), TxnCoordinatorError>> {
    let count = partitions.len();
    let added = broker.txns.add_partitions(AddPartitionsParams {
        transactional_id: writer.transactional_id.clone(),
        producer: writer.producer,
        partitions: partitions.into_iter().collect(),
        client_version: TransactionVersion::V2,
    });
    vec![added.await; count]
}

async fn verify_partitions(
    broker: &Broker,
    writer: &TransactionalWriter,
    partitions: Vec<TopicPartition>,
    knows_abortable: bool,
) -> Vec<Result<(), TxnCoordinatorError>> {
    let count = partitions.len();
    let ask = VerifyPartitionsParams {
        transactional_id: writer.transactional_id.clone(),
        producer: writer.producer,
        partitions,
    };
    let missing = match knows_abortable {
        true => TxnError::TransactionAbortable,
        false => TxnError::InvalidTxnState,
    };
    match broker.txns.verify_partitions(ask).await {
        Ok(verified) => {
            let verdict = |(_, is_in): (_, bool)| if is_in { Ok(()) } else { Err(missing.into()) };
            verified.into_iter().map(verdict).collect()
        }
        Err(refusal) => vec![Err(refusal); count],
    }
}
