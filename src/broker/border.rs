//! Where the errors of the rooms become Kafka's codes: the only file that knows both sides. No `_`
//! arm: a new variant is decided here.

use std::collections::BTreeSet;

use super::shape::{optional_wire_str, wire_str};
use super::transactions::PartitionEnrollment;
use super::{Broker, ControllerCallError};
use crate::controller::{
    BrokerRequestError, ControllerError as ControllerRefusal, ProducerIdError,
};
use crate::coordinator::group::consumer::ConsumerGroupError;
use crate::coordinator::group::{
    GroupClientError as GroupFault, GroupError, RetriableGroupError as GroupNotNow,
};
use crate::coordinator::txn::{RetriableTxnError as TxnNotNow, TxnCoordinatorError, TxnError};
use crate::machine::{JournalProducerError, SubmitError};
use crate::net::ListenerInfo;
use crate::protocol::StrBytes;
use crate::protocol::batch::BatchError;
use crate::protocol::error::ErrorCode;
use crate::replica::{FetchSessionError, ReplicaClientError, ReplicaError, RetriableReplicaError};
use crate::storage::LogClientError as LogFault;

/// What a group request is answered with.
pub fn group_code(error: &GroupError) -> ErrorCode {
    match error {
        GroupError::Client(fault) => group_client_code(fault),
        GroupError::Retriable(not_now) => match not_now {
            GroupNotNow::MemberIdRequired => ErrorCode::MemberIdRequired,
            GroupNotNow::RebalanceInProgress => ErrorCode::RebalanceInProgress,
            GroupNotNow::UnstableOffset => ErrorCode::UnstableOffsetCommit,
            GroupNotNow::Loading => ErrorCode::CoordinatorLoadInProgress,
            GroupNotNow::NotCoordinator => ErrorCode::NotCoordinator,
            GroupNotNow::NotAvailable => ErrorCode::CoordinatorNotAvailable,
        },
        GroupError::Consumer(fault) => consumer_group_code(fault),
        GroupError::Producer(fault) => producer_code(*fault),
        GroupError::Transaction(refusal) => txn_write_code(refusal),
        GroupError::TooLarge { .. } => ErrorCode::UnknownServerError,
    }
}

/// What a request to the transaction coordinator is answered with.
pub fn txn_code(refusal: &TxnCoordinatorError) -> ErrorCode {
    match refusal {
        TxnCoordinatorError::Retriable(TxnNotNow::Loading) => ErrorCode::CoordinatorLoadInProgress,
        TxnCoordinatorError::Retriable(TxnNotNow::NotCoordinator) => ErrorCode::NotCoordinator,
        TxnCoordinatorError::Retriable(TxnNotNow::NotAvailable) => {
            ErrorCode::CoordinatorNotAvailable
        }
        TxnCoordinatorError::Txn(error) => match error {
            TxnError::InvalidRequest => ErrorCode::InvalidRequest,
            TxnError::InvalidTransactionTimeout => ErrorCode::InvalidTransactionTimeout,
            TxnError::InvalidProducerIdMapping => ErrorCode::InvalidProducerIdMapping,
            TxnError::ProducerFenced => ErrorCode::ProducerFenced,
            TxnError::ConcurrentTransactions => ErrorCode::ConcurrentTransactions,
            TxnError::InvalidTxnState => ErrorCode::InvalidTxnState,
            TxnError::TransactionAbortable => ErrorCode::TransactionAbortable,
            TxnError::TransactionalIdNotFound => ErrorCode::TransactionalIdNotFound,
            TxnError::TooLarge { .. } => ErrorCode::UnknownServerError,
        },
    }
}

/// As [`txn_code`], for versions that know PRODUCER_FENCED from `knows_fenced` on.
pub fn txn_code_for_version(
    refusal: &TxnCoordinatorError,
    version: i16,
    knows_fenced: i16,
) -> ErrorCode {
    if version < knows_fenced { txn_write_code(refusal) } else { txn_code(refusal) }
}

/// What a transactional write is refused with: whoever writes is told of its epoch.
fn txn_write_code(refusal: &TxnCoordinatorError) -> ErrorCode {
    match txn_code(refusal) {
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        code => code,
    }
}

/// What Produce says of a partition that is not part of the transaction, or of which nobody can
/// say it: clients try that again after NOT_ENOUGH_REPLICAS. The texts are Kafka's.
pub fn enrollment_error(
    refusal: &TxnCoordinatorError,
    joining: PartitionEnrollment,
) -> PartitionProduceError {
    let underlying = txn_write_code(refusal);
    let (code, message) = match underlying {
        ErrorCode::InvalidTxnState => {
            (underlying, Some("Partition was not added to the transaction".to_owned()))
        }
        // These clients know it: their next transaction may begin before the last is complete.
        ErrorCode::ConcurrentTransactions if joining == PartitionEnrollment::Implicit => {
            (underlying, None)
        }
        ErrorCode::ConcurrentTransactions
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator => {
            let message = format!(
                "Unable to verify the partition has been added to the transaction. Underlying \
                 error: {underlying}"
            );
            (ErrorCode::NotEnoughReplicas, Some(message))
        }
        _ => (underlying, None),
    };
    PartitionProduceError { code, message, record_errors: Vec::new() }
}

/// A log takes nothing of a producer.
fn producer_code(fault: JournalProducerError) -> ErrorCode {
    match fault {
        JournalProducerError::StaleEpoch => ErrorCode::InvalidProducerEpoch,
        JournalProducerError::StaleCoordinatorEpoch => ErrorCode::TransactionCoordinatorFenced,
        JournalProducerError::NoTransaction => ErrorCode::InvalidTxnState,
    }
}

fn consumer_group_code(fault: &ConsumerGroupError) -> ErrorCode {
    match fault {
        ConsumerGroupError::InvalidRequest(_) => ErrorCode::InvalidRequest,
        ConsumerGroupError::UnsupportedAssignor { .. } => ErrorCode::UnsupportedAssignor,
        ConsumerGroupError::InvalidRegex { .. } => ErrorCode::InvalidRegularExpression,
        ConsumerGroupError::GroupNotFound(_) => ErrorCode::GroupIdNotFound,
        ConsumerGroupError::UnknownMember { .. } | ConsumerGroupError::UnknownInstance(_) => {
            ErrorCode::UnknownMemberId
        }
        ConsumerGroupError::Fenced { .. } | ConsumerGroupError::UnknownState => {
            ErrorCode::FencedMemberEpoch
        }
        ConsumerGroupError::GroupFull(_) => ErrorCode::GroupMaxSizeReached,
        ConsumerGroupError::InstanceUnreleased { .. } => ErrorCode::UnreleasedInstanceId,
        ConsumerGroupError::InstanceFenced { .. } => ErrorCode::FencedInstanceId,
        ConsumerGroupError::StaleEpoch(_) => ErrorCode::StaleMemberEpoch,
        ConsumerGroupError::CommitVersionTooOld => ErrorCode::UnsupportedVersion,
        ConsumerGroupError::Assignor(_) => ErrorCode::UnknownServerError,
    }
}

fn group_client_code(fault: &GroupFault) -> ErrorCode {
    match fault {
        GroupFault::InvalidGroupId => ErrorCode::InvalidGroupId,
        GroupFault::InvalidSessionTimeout { .. } => ErrorCode::InvalidSessionTimeout,
        GroupFault::UnknownMember | GroupFault::PendingMemberWithInstance => {
            ErrorCode::UnknownMemberId
        }
        GroupFault::IllegalGeneration { .. } => ErrorCode::IllegalGeneration,
        GroupFault::FencedInstance => ErrorCode::FencedInstanceId,
        GroupFault::InconsistentProtocol => ErrorCode::InconsistentGroupProtocol,
        GroupFault::GroupFull { .. } => ErrorCode::GroupMaxSizeReached,
        GroupFault::GroupNotFound(_) | GroupFault::NotClassic(_) => ErrorCode::GroupIdNotFound,
        GroupFault::GroupNotEmpty => ErrorCode::NonEmptyGroup,
        GroupFault::NameTooLong => ErrorCode::InvalidRequest,
        GroupFault::SubscribedToTopic => ErrorCode::GroupSubscribedToTopic,
        GroupFault::MetadataTooLarge => ErrorCode::OffsetMetadataTooLarge,
        GroupFault::UnknownTopicOrPartition => ErrorCode::UnknownTopicOrPartition,
        GroupFault::UnknownTopicId(_) => ErrorCode::UnknownTopicId,
    }
}

/// The code of an outcome: 0 for success.
pub fn group_result_code<T>(outcome: &Result<T, GroupError>) -> i16 {
    outcome.as_ref().err().map_or(ErrorCode::None, group_code) as i16
}

/// The controller was not asked, or its answer was lost.
pub fn controller_call_code(error: &ControllerCallError) -> ErrorCode {
    match error {
        ControllerCallError::Controller(
            SubmitError::NotReady(_) | SubmitError::Loading | SubmitError::Interrupted,
        ) => ErrorCode::NotController,
        // The controller writes for no producer.
        ControllerCallError::Controller(SubmitError::ProducerRejected(fault)) => {
            producer_code(*fault)
        }
        ControllerCallError::TimedOut => ErrorCode::RequestTimedOut,
    }
}

/// The controller said no to one item.
pub fn controller_code(refusal: &ControllerRefusal) -> ErrorCode {
    match refusal {
        ControllerRefusal::TopicExists(_) => ErrorCode::TopicAlreadyExists,
        ControllerRefusal::TopicName(_) => ErrorCode::InvalidTopicException,
        ControllerRefusal::UnknownTopic | ControllerRefusal::NoTopicToConfigure(_) => {
            ErrorCode::UnknownTopicOrPartition
        }
        ControllerRefusal::UnknownTopicId => ErrorCode::UnknownTopicId,
        ControllerRefusal::DeletionDisabled => ErrorCode::TopicDeletionDisabled,
        ControllerRefusal::Partitions(_) => ErrorCode::InvalidPartitions,
        ControllerRefusal::ReplicationFactor(_) => ErrorCode::InvalidReplicationFactor,
        ControllerRefusal::Assignment(_) => ErrorCode::InvalidReplicaAssignment,
        ControllerRefusal::Config(_) => ErrorCode::InvalidConfig,
        ControllerRefusal::Request(_) => ErrorCode::InvalidRequest,
        ControllerRefusal::TooLarge(_) => ErrorCode::PolicyViolation,
        ControllerRefusal::Feature(_) => ErrorCode::InvalidUpdateVersion,
        ControllerRefusal::Broker(fault) => match fault {
            BrokerRequestError::DuplicateRegistration => ErrorCode::DuplicateBrokerRegistration,
            BrokerRequestError::UnsupportedFeature { .. } => ErrorCode::UnsupportedVersion,
            BrokerRequestError::StaleEpoch { .. } => ErrorCode::StaleBrokerEpoch,
            BrokerRequestError::NotRegistered(_) => ErrorCode::BrokerIdNotRegistered,
            BrokerRequestError::ProducerIdsExhausted => ErrorCode::UnknownServerError,
        },
    }
}

/// Code and message of one resource's config change.
pub fn config_code_and_message(
    outcome: &Result<(), ControllerRefusal>,
) -> (ErrorCode, Option<String>) {
    match outcome {
        Ok(()) => (ErrorCode::None, None),
        Err(refusal) => (controller_code(refusal), Some(refusal.to_string())),
    }
}

/// No producer id can be given now; clients come back.
pub fn producer_ids_code(error: &ProducerIdError) -> ErrorCode {
    match error {
        ProducerIdError::Retriable(_) => ErrorCode::CoordinatorLoadInProgress,
        ProducerIdError::Rejected(refusal) => match controller_code(refusal) {
            ErrorCode::UnknownServerError => ErrorCode::UnknownServerError,
            _ => ErrorCode::CoordinatorLoadInProgress,
        },
    }
}

/// What a partition's refusal is answered with, Produce included.
pub fn replica_code(error: &ReplicaError) -> ErrorCode {
    match error {
        ReplicaError::Client(refusal) => replica_client_code(refusal),
        ReplicaError::Retriable(not_now) => match not_now {
            RetriableReplicaError::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
            RetriableReplicaError::NotLeader { .. } => ErrorCode::NotLeaderOrFollower,
            RetriableReplicaError::FencedLeaderEpoch { .. } => ErrorCode::FencedLeaderEpoch,
            RetriableReplicaError::UnknownLeaderEpoch { .. } => ErrorCode::UnknownLeaderEpoch,
            RetriableReplicaError::NotEnoughReplicas { .. } => ErrorCode::NotEnoughReplicas,
            RetriableReplicaError::NotEnoughReplicasAfterAppend { .. } => {
                ErrorCode::NotEnoughReplicasAfterAppend
            }
            RetriableReplicaError::TimedOut => ErrorCode::RequestTimedOut,
            RetriableReplicaError::OffsetNotAvailable => ErrorCode::OffsetNotAvailable,
            RetriableReplicaError::ResourceExhausted => ErrorCode::KafkaStorageError,
        },
        ReplicaError::Offline => ErrorCode::KafkaStorageError,
        ReplicaError::Corrupt => ErrorCode::CorruptMessage,
    }
}

fn replica_client_code(refusal: &ReplicaClientError) -> ErrorCode {
    match refusal {
        ReplicaClientError::UnknownTopicId => ErrorCode::UnknownTopicId,
        ReplicaClientError::InconsistentTopicId => ErrorCode::InconsistentTopicId,
        ReplicaClientError::InvalidRequiredAcks(_) => ErrorCode::InvalidRequiredAcks,
        ReplicaClientError::InternalTopic => ErrorCode::InvalidTopicException,
        ReplicaClientError::Batch(error) => batch_code(error),
        ReplicaClientError::Log(fault) => log_code(fault),
        ReplicaClientError::OffsetOutOfRange { .. } | ReplicaClientError::SegmentDeleted => {
            ErrorCode::OffsetOutOfRange
        }
        ReplicaClientError::NotDeletable => ErrorCode::PolicyViolation,
        ReplicaClientError::UnsupportedOffsetSpec(_) => ErrorCode::UnsupportedVersion,
        ReplicaClientError::DuplicatePartition(_) => ErrorCode::InvalidRequest,
        ReplicaClientError::NegativeFetchSize(_) => ErrorCode::UnknownServerError,
        ReplicaClientError::NameTooLong => ErrorCode::InvalidTopicException,
        ReplicaClientError::CordonedDirectory(_) => ErrorCode::InvalidReplicaAssignment,
        ReplicaClientError::UnknownDirectory(_) => ErrorCode::LogDirNotFound,
    }
}

fn batch_code(error: &BatchError) -> ErrorCode {
    match error {
        BatchError::Framing(_) | BatchError::Corrupt { .. } => ErrorCode::CorruptMessage,
        BatchError::TooLarge { .. } => ErrorCode::MessageTooLarge,
        BatchError::ZstdUnsupported { .. } => ErrorCode::UnsupportedCompressionType,
        BatchError::Invalid(_) => ErrorCode::InvalidRecord,
        BatchError::InvalidRecords(faults) if faults.has_timestamp_error() => {
            ErrorCode::InvalidTimestamp
        }
        BatchError::InvalidRecords(_) => ErrorCode::InvalidRecord,
        BatchError::Undecodable(_) | BatchError::UnknownCodec(_) | BatchError::BudgetExceeded => {
            ErrorCode::UnknownServerError
        }
    }
}

fn log_code(fault: &LogFault) -> ErrorCode {
    match fault {
        LogFault::OffsetOutOfRange { .. } => ErrorCode::OffsetOutOfRange,
        LogFault::BatchExceedsSegment { .. } => ErrorCode::RecordListTooLarge,
        LogFault::OutOfOrderSequence { .. } => ErrorCode::OutOfOrderSequenceNumber,
        LogFault::StaleEpoch { .. } => ErrorCode::InvalidProducerEpoch,
        LogFault::InsideTransaction { .. } | LogFault::NoTransaction { .. } => {
            ErrorCode::InvalidTxnState
        }
        LogFault::StaleCoordinator { .. } => ErrorCode::TransactionCoordinatorFenced,
    }
}

/// AlterReplicaLogDirs says of a replica on another node that it is not available here.
pub fn move_code(error: &ReplicaError) -> ErrorCode {
    match replica_code(error) {
        ErrorCode::NotLeaderOrFollower => ErrorCode::ReplicaNotAvailable,
        code => code,
    }
}

/// ListOffsets before v5 does not know "not available yet".
pub fn list_offsets_code(error: &ReplicaError, version: i16) -> ErrorCode {
    match replica_code(error) {
        ErrorCode::OffsetNotAvailable if version < 5 => ErrorCode::LeaderNotAvailable,
        code => code,
    }
}

/// A Fetch is refused for its session.
pub fn fetch_session_code(error: &FetchSessionError) -> ErrorCode {
    match error {
        FetchSessionError::NotFound { .. } => ErrorCode::FetchSessionIdNotFound,
        FetchSessionError::InvalidEpoch { .. } => ErrorCode::InvalidFetchSessionEpoch,
        FetchSessionError::TopicIdMismatch { .. } => ErrorCode::FetchSessionTopicIdError,
    }
}

/// What Produce says of a partition that refused.
pub struct PartitionProduceError {
    pub code: ErrorCode,
    pub message: Option<String>,
    /// (number in the batch, why), for refused records (KIP-467).
    pub record_errors: Vec<(i32, Option<String>)>,
}

/// `partition` as Kafka writes it, `topic-0`, for the sentences that name it.
pub fn produce_error(
    error: &ReplicaError,
    partition: &dyn std::fmt::Display,
) -> PartitionProduceError {
    let code = replica_code(error);
    let (message, records) = match error {
        ReplicaError::Client(ReplicaClientError::Batch(error)) => {
            let records = match error {
                BatchError::InvalidRecords(faults) => {
                    let named = faults.listed.iter();
                    named.map(|fault| (fault.batch_index, Some(fault.message(partition)))).collect()
                }
                _ => Vec::new(),
            };
            (error.message(partition), records)
        }
        _ => (None, Vec::new()),
    };
    PartitionProduceError { code, message, record_errors: records }
}

/// Collects the leaders that refusals name, for the answer's endpoints (KIP-951).
pub struct LeaderHints<'a> {
    broker: &'a Broker,
    listener: &'a ListenerInfo,
    leader_ids: BTreeSet<i32>,
}

/// A broker's address on the asking listener.
pub struct LeaderEndpoint {
    pub id: i32,
    pub host: StrBytes,
    pub port: i32,
    pub rack: Option<StrBytes>,
}

impl<'a> LeaderHints<'a> {
    pub fn new(broker: &'a Broker, listener: &'a ListenerInfo) -> Self {
        Self { broker, listener, leader_ids: BTreeSet::new() }
    }

    /// The leader to go to and its epoch, when the refusal is that this broker is not it.
    pub fn record_leader(&mut self, error: &ReplicaError) -> Option<(i32, i32)> {
        let ReplicaError::Retriable(RetriableReplicaError::NotLeader { leader, epoch }) = error
        else {
            return None;
        };
        let leader = leader.map_or(-1, |id| id.0);
        if leader >= 0 {
            self.leader_ids.insert(leader);
        }
        Some((leader, epoch.0))
    }

    pub fn endpoints(&self) -> Vec<LeaderEndpoint> {
        if self.leader_ids.is_empty() {
            return Vec::new();
        }
        let image = self.broker.image();
        let address = |id: &i32| {
            let node = image.broker(crate::common::BrokerId(*id))?;
            let endpoint = self.broker.endpoint_for(self.listener, node.id, &node.endpoints)?;
            Some(LeaderEndpoint {
                id: *id,
                host: wire_str(&endpoint.host),
                port: i32::from(endpoint.port),
                rack: optional_wire_str(node.rack.as_ref()),
            })
        };
        self.leader_ids.iter().filter_map(address).collect()
    }
}
