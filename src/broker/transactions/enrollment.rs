//! Enrolls partitions in a transaction before a transactional Produce or TxnOffsetCommit writes to
//! them (KIP-890).
//!
//! A partition in which the producer's transaction is already open needs no check. For any other,
//! the log issues a verification guard, and the coordinator verifies that the partition is part of
//! the transaction, or adds it for clients that leave that to the broker. The append then presents
//! the guard, which any marker written in between invalidates.

use std::sync::Arc;

use super::remote_enrollment::enroll_remotely;
use crate::{Broker, Role};
use ottla_base::common::{TopicPartition, TransactionalId, VerificationGuard};
use ottla_coordinator::txn::{
    AddPartitionsParams, ProducerIdAndEpoch, RetriableTxnError, TransactionVersion,
    TxnCoordinatorError, TxnError, VerifyPartitionsParams,
};
use ottla_replica::{Partition, VerificationParams};

/// How partitions become part of a client's transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PartitionEnrollment {
    /// The client adds them with AddPartitionsToTxn, and the broker only verifies that it did.
    Explicit { supports_abortable: bool },
    /// The broker adds them on the first write (transaction version 2).
    Implicit,
}

impl PartitionEnrollment {
    pub fn for_produce(version: i16) -> Self {
        if version >= 12 {
            Self::Implicit
        } else {
            Self::Explicit { supports_abortable: version >= 11 }
        }
    }

    pub fn for_offset_commit(version: i16) -> Self {
        if version >= 5 {
            Self::Implicit
        } else {
            Self::Explicit { supports_abortable: version >= 4 }
        }
    }

    /// The error for a partition that is not part of the transaction.
    pub(super) fn not_enrolled_error(self) -> TxnError {
        match self {
            Self::Explicit { supports_abortable: false } => TxnError::InvalidTxnState,
            Self::Explicit { .. } | Self::Implicit => TxnError::TransactionAbortable,
        }
    }
}

/// A producer that is about to write in a transaction.
#[derive(Debug, Clone)]
pub struct TransactionalWriter {
    pub transactional_id: TransactionalId,
    pub producer: ProducerIdAndEpoch,
    pub enrollment: PartitionEnrollment,
}

/// A partition that is about to be written to.
pub struct EnrollmentTarget {
    pub partition: Arc<Partition>,
    pub base_sequence: i32,
}

/// For each target, the guard to append with, or the reason why the write is rejected.
pub type EnrollmentResults = Vec<Result<VerificationGuard, TxnCoordinatorError>>;

/// Enrolls all targets with one coordinator call. With implicit enrollment it retries for a limited
/// time while the previous transaction is still completing; other clients have already waited for
/// that in AddPartitionsToTxn.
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
    let retry_timeout = config.add_retry_backoff_max.min(broker.request_timeout());
    let deadline = broker.env.clock.deadline_in(retry_timeout);
    loop {
        let results = try_enroll_partitions(broker, writer, targets).await;
        let concurrent = Err(TxnError::ConcurrentTransactions.into());
        let should_retry =
            writer.enrollment == PartitionEnrollment::Implicit && results.contains(&concurrent);
        if !should_retry || broker.env.clock.now() >= deadline {
            return results;
        }
        broker.env.clock.sleep(config.add_retry_backoff).await;
    }
}

async fn try_enroll_partitions(
    broker: &Broker,
    writer: &TransactionalWriter,
    targets: &[EnrollmentTarget],
) -> EnrollmentResults {
    let mut results: EnrollmentResults =
        targets.iter().map(|target| Ok(begin_verification(broker, writer, target))).collect();
    let needs_coordinator = |guard: &Result<VerificationGuard, _>| {
        matches!(guard, Ok(VerificationGuard::Required(Some(_))))
    };
    let unverified: Vec<usize> =
        (0..targets.len()).filter(|index| needs_coordinator(&results[*index])).collect();
    if unverified.is_empty() {
        return results;
    }
    let names = || unverified.iter().map(|index| targets[*index].partition.name()).collect();
    let mut responses = enroll_locally(broker, writer, names()).await;
    if responses.first() == Some(&Err(RetriableTxnError::NotCoordinator.into())) {
        responses = Box::pin(enroll_remotely(broker, writer, names())).await;
    }
    for (index, response) in unverified.into_iter().zip(responses) {
        if let Err(error) = response {
            results[index] = Err(error);
        }
    }
    results
}

/// If this broker does not lead the partition, the append reports that. Should it become the leader
/// before then, the append requires an open transaction.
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
    let guard = broker.replicas.writer.begin_verification(&target.partition, batch);
    guard.unwrap_or(VerificationGuard::Required(None))
}

async fn enroll_locally(
    broker: &Broker,
    writer: &TransactionalWriter,
    partitions: Vec<TopicPartition>,
) -> Vec<Result<(), TxnCoordinatorError>> {
    let TransactionalWriter { transactional_id, producer, enrollment } = writer.clone();
    let count = partitions.len();
    if enrollment == PartitionEnrollment::Implicit {
        let (partitions, client_version) =
            (partitions.into_iter().collect(), TransactionVersion::V2);
        let params = AddPartitionsParams { transactional_id, producer, partitions, client_version };
        return vec![broker.txns.add_partitions(params).await; count];
    }
    let params = VerifyPartitionsParams { transactional_id, producer, partitions };
    let to_result = |(_, is_enrolled)| match is_enrolled {
        true => Ok(()),
        false => Err(enrollment.not_enrolled_error().into()),
    };
    match broker.txns.verify_partitions(params).await {
        Ok(verified) => verified.into_iter().map(to_result).collect(),
        Err(error) => vec![Err(error); count],
    }
}
