//! Maps the typed errors of the lower modules to Kafka's error codes. Matches on those errors have
//! no `_` arm, so a new variant does not compile until it has a code here.

use std::collections::BTreeSet;

use super::convert::{optional_wire_str, wire_str};
use super::txn_enrollment::PartitionEnrollment;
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

/// Like [`txn_code`], but versions before `first_fenced_version` get INVALID_PRODUCER_EPOCH instead
/// of PRODUCER_FENCED (KIP-588).
pub fn txn_code_for_version(
    error: &TxnCoordinatorError,
    version: i16,
    first_fenced_version: i16,
) -> ErrorCode {
    if version < first_fenced_version { txn_write_code(error) } else { txn_code(error) }
}

/// The code for a rejected transactional write, where fencing is reported as an invalid epoch.
fn txn_write_code(error: &TxnCoordinatorError) -> ErrorCode {
    match txn_code(error) {
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        code => code,
    }
}

/// The Produce error for a partition that could not be enrolled in the transaction. Transient
/// coordinator errors become NOT_ENOUGH_REPLICAS, which clients retry. The messages are Kafka's.
pub fn enrollment_error(
    error: &TxnCoordinatorError,
    enrollment: PartitionEnrollment,
) -> PartitionProduceError {
    let underlying = txn_write_code(error);
    let (code, message) = match underlying {
        ErrorCode::InvalidTxnState => {
            (underlying, Some("Partition was not added to the transaction".to_owned()))
        }
        // These clients expect the code: they may begin a transaction before the last completes.
        ErrorCode::ConcurrentTransactions if enrollment == PartitionEnrollment::Implicit => {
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

/// The code for a journal that rejected a producer's write.
fn producer_code(error: JournalProducerError) -> ErrorCode {
    match error {
        JournalProducerError::StaleEpoch => ErrorCode::InvalidProducerEpoch,
        JournalProducerError::StaleCoordinatorEpoch => ErrorCode::TransactionCoordinatorFenced,
        JournalProducerError::NoTransaction => ErrorCode::InvalidTxnState,
    }
}

fn consumer_group_code(error: &ConsumerGroupError) -> ErrorCode {
    match error {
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

fn group_client_code(error: &GroupFault) -> ErrorCode {
    match error {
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

/// The wire code for a group operation's result: 0 on success.
pub fn group_result_code<T>(outcome: &Result<T, GroupError>) -> i16 {
    outcome.as_ref().err().map_or(ErrorCode::None, group_code) as i16
}

/// The code for a request that did not reach the controller, or whose response was lost.
pub fn controller_call_code(error: &ControllerCallError) -> ErrorCode {
    match error {
        ControllerCallError::Controller(
            SubmitError::NotReady(_) | SubmitError::Loading | SubmitError::Interrupted,
        ) => ErrorCode::NotController,
        // This does not occur in practice: the controller never writes for a producer.
        ControllerCallError::Controller(SubmitError::ProducerRejected(fault)) => {
            producer_code(*fault)
        }
        ControllerCallError::TimedOut => ErrorCode::RequestTimedOut,
    }
}

/// The code for one item that the controller rejected.
pub fn controller_code(error: &ControllerRefusal) -> ErrorCode {
    match error {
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

/// The error code and message for one resource's config change.
pub fn config_code_and_message(
    outcome: &Result<(), ControllerRefusal>,
) -> (ErrorCode, Option<String>) {
    match outcome {
        Ok(()) => (ErrorCode::None, None),
        Err(error) => (controller_code(error), Some(error.to_string())),
    }
}

/// The code for a failed producer id allocation. It is retriable unless the ids are exhausted.
pub fn producer_ids_code(error: &ProducerIdError) -> ErrorCode {
    match error {
        ProducerIdError::Retriable(_) => ErrorCode::CoordinatorLoadInProgress,
        ProducerIdError::Rejected(refusal) => match controller_code(refusal) {
            ErrorCode::UnknownServerError => ErrorCode::UnknownServerError,
            _ => ErrorCode::CoordinatorLoadInProgress,
        },
    }
}

/// The code for an error on one partition, in Produce, Fetch or any other API.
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
        BatchError::InvalidRecords(errors) if errors.has_timestamp_error() => {
            ErrorCode::InvalidTimestamp
        }
        BatchError::InvalidRecords(_) => ErrorCode::InvalidRecord,
        BatchError::Undecodable(_) | BatchError::UnknownCodec(_) | BatchError::BudgetExceeded => {
            ErrorCode::UnknownServerError
        }
    }
}

fn log_code(error: &LogFault) -> ErrorCode {
    match error {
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

/// AlterReplicaLogDirs reports a replica on another node as REPLICA_NOT_AVAILABLE.
pub fn move_code(error: &ReplicaError) -> ErrorCode {
    match replica_code(error) {
        ErrorCode::NotLeaderOrFollower => ErrorCode::ReplicaNotAvailable,
        code => code,
    }
}

/// ListOffsets has OFFSET_NOT_AVAILABLE only since v5.
pub fn list_offsets_code(error: &ReplicaError, version: i16) -> ErrorCode {
    match replica_code(error) {
        ErrorCode::OffsetNotAvailable if version < 5 => ErrorCode::LeaderNotAvailable,
        code => code,
    }
}

pub fn fetch_session_code(error: &FetchSessionError) -> ErrorCode {
    match error {
        FetchSessionError::NotFound { .. } => ErrorCode::FetchSessionIdNotFound,
        FetchSessionError::InvalidEpoch { .. } => ErrorCode::InvalidFetchSessionEpoch,
        FetchSessionError::TopicIdMismatch { .. } => ErrorCode::FetchSessionTopicIdError,
    }
}

/// The error fields of one partition in a Produce response.
pub struct PartitionProduceError {
    pub code: ErrorCode,
    pub message: Option<String>,
    /// The index in the batch and the reason, for each rejected record (KIP-467).
    pub record_errors: Vec<(i32, Option<String>)>,
}

/// `partition` is quoted in error messages and must display in Kafka's format, `topic-0`.
pub fn produce_error(
    error: &ReplicaError,
    partition: &dyn std::fmt::Display,
) -> PartitionProduceError {
    let code = replica_code(error);
    let (message, records) = match error {
        ReplicaError::Client(ReplicaClientError::Batch(error)) => {
            let records = match error {
                BatchError::InvalidRecords(errors) => {
                    let named = errors.listed.iter();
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

/// Collects the leaders that a response redirects the client to, so that the response can include
/// their endpoints (KIP-951).
pub struct LeaderHints<'a> {
    broker: &'a Broker,
    listener: &'a ListenerInfo,
    leader_ids: BTreeSet<i32>,
}

/// A leader's address on the listener that the client is connected to.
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

    /// If `error` says that this broker is not the leader, records the actual leader and returns
    /// its id and epoch.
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
