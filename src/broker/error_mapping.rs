//! Maps the typed errors of the lower crates to Kafka's error codes. Matches on those errors have
//! no `_` arm, so a new variant does not compile until it has a code here.

use super::controller_apis::ControllerCallError;
use super::convert::wire_str;
use super::transactions::enrollment::PartitionEnrollment;
use ottla_base::machine::{JournalProducerError, SubmitError};
use ottla_cluster::ControllerClientError;
use ottla_controller::security::{AclError, ScramError, SecurityError, TokenError};
use ottla_controller::{BrokerRequestError, ControllerError, PartitionRequestError};
use ottla_coordinator::group::MembershipError;
use ottla_coordinator::group::{GroupClientError, GroupError, RetriableGroupError};
use ottla_coordinator::txn::{RetriableTxnError, TxnCoordinatorError, TxnError};
use ottla_protocol::StrBytes;
use ottla_protocol::batch::BatchError;
use ottla_protocol::error::ErrorCode;
use ottla_quorum::{FetchSnapshotError, VoterChangeError};
use ottla_replica::{FetchSessionError, ReplicaClientError, ReplicaError, RetriableReplicaError};
use ottla_storage::LogClientError;

/// Kafka's default message for INVALID_REQUEST.
pub const INVALID_REQUEST_MESSAGE: &str = "This most likely occurs because of a request being \
    malformed by the client library or the message was sent to an incompatible broker. See the \
    broker logs for more details.";

/// The error fields of a response, or of one of its items.
#[derive(Debug, Clone)]
pub struct Outcome {
    pub code: i16,
    pub message: Option<StrBytes>,
}

impl Outcome {
    pub fn new(code: ErrorCode, message: &str) -> Self {
        Self { code: code as i16, message: Some(wire_str(message)) }
    }

    /// An outcome without a message.
    pub fn bare(code: ErrorCode) -> Self {
        Self { code: code as i16, message: None }
    }

    pub fn of<T, E>(result: &Result<T, E>) -> Self
    where
        Self: for<'a> From<&'a E>,
    {
        result.as_ref().map_or_else(Self::from, |_| Self::bare(ErrorCode::None))
    }
}

impl From<&ControllerError> for Outcome {
    fn from(error: &ControllerError) -> Self {
        Self::new(controller_code(error), &error.to_string())
    }
}

impl From<&SecurityError> for Outcome {
    fn from(error: &SecurityError) -> Self {
        match security_code(error) {
            // Kafka never sends a message with this code.
            code @ ErrorCode::UnknownServerError => Self::bare(code),
            code => Self::new(code, &error.to_string()),
        }
    }
}

impl From<VoterChangeError> for Outcome {
    fn from(error: VoterChangeError) -> Self {
        Self::new(voter_change_code(&error), &error.to_string())
    }
}

pub fn group_code(error: &GroupError) -> ErrorCode {
    match error {
        GroupError::Client(error) => group_client_code(error),
        GroupError::Retriable(error) => match error {
            RetriableGroupError::MemberIdRequired => ErrorCode::MemberIdRequired,
            RetriableGroupError::RebalanceInProgress => ErrorCode::RebalanceInProgress,
            RetriableGroupError::UnstableOffset => ErrorCode::UnstableOffsetCommit,
            RetriableGroupError::Loading => ErrorCode::CoordinatorLoadInProgress,
            RetriableGroupError::NotCoordinator => ErrorCode::NotCoordinator,
            RetriableGroupError::NotAvailable => ErrorCode::CoordinatorNotAvailable,
        },
        GroupError::Membership(error) => membership_code(error),
        GroupError::Producer(error) => producer_code(*error),
        // Clients would look for another group coordinator after a NETWORK_EXCEPTION.
        GroupError::Transaction(TxnCoordinatorError::Retriable(RetriableTxnError::Unreachable)) => {
            ErrorCode::CoordinatorLoadInProgress
        }
        GroupError::Transaction(error) => txn_write_code(error),
        GroupError::TooLarge { .. } => ErrorCode::UnknownServerError,
    }
}

pub fn txn_code(error: &TxnCoordinatorError) -> ErrorCode {
    match error {
        TxnCoordinatorError::Retriable(error) => match error {
            RetriableTxnError::Loading => ErrorCode::CoordinatorLoadInProgress,
            RetriableTxnError::NotCoordinator => ErrorCode::NotCoordinator,
            RetriableTxnError::NotAvailable => ErrorCode::CoordinatorNotAvailable,
            RetriableTxnError::Unreachable => ErrorCode::NetworkException,
        },
        TxnCoordinatorError::Txn(error) => match error {
            TxnError::InvalidRequest => ErrorCode::InvalidRequest,
            TxnError::InvalidTransactionTimeout => ErrorCode::InvalidTransactionTimeout,
            TxnError::InvalidProducerIdMapping => ErrorCode::InvalidProducerIdMapping,
            TxnError::ProducerFenced => ErrorCode::ProducerFenced,
            TxnError::ConcurrentTransactions => ErrorCode::ConcurrentTransactions,
            TxnError::InvalidTxnState => ErrorCode::InvalidTxnState,
            TxnError::TransactionAbortable => ErrorCode::TransactionAbortable,
            TxnError::TransactionalIdNotFound => ErrorCode::TransactionalIdNotFound,
            TxnError::TooLarge { .. } | TxnError::RemoteFailure { .. } => {
                ErrorCode::UnknownServerError
            }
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
        | ErrorCode::NetworkException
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

fn membership_code(error: &MembershipError) -> ErrorCode {
    match error {
        MembershipError::InvalidRequest(_) => ErrorCode::InvalidRequest,
        MembershipError::InvalidField(_) => ErrorCode::InvalidRequest,
        MembershipError::InvalidTopology(_) => ErrorCode::StreamsInvalidTopology,
        MembershipError::UnsupportedAssignor { .. } => ErrorCode::UnsupportedAssignor,
        MembershipError::InvalidRegex { .. } => ErrorCode::InvalidRegularExpression,
        MembershipError::GroupNotFound(_) => ErrorCode::GroupIdNotFound,
        MembershipError::UnknownMember { .. } | MembershipError::UnknownInstance(_) => {
            ErrorCode::UnknownMemberId
        }
        MembershipError::Fenced { .. } | MembershipError::UnknownState { .. } => {
            ErrorCode::FencedMemberEpoch
        }
        MembershipError::GroupFull { .. } => ErrorCode::GroupMaxSizeReached,
        MembershipError::InstanceUnreleased { .. } => ErrorCode::UnreleasedInstanceId,
        MembershipError::InstanceFenced { .. } => ErrorCode::FencedInstanceId,
        MembershipError::StaleEpoch(_) => ErrorCode::StaleMemberEpoch,
        MembershipError::CommitVersionTooOld => ErrorCode::UnsupportedVersion,
        MembershipError::Assignor(_) => ErrorCode::UnknownServerError,
    }
}

fn group_client_code(error: &GroupClientError) -> ErrorCode {
    match error {
        GroupClientError::InvalidGroupId => ErrorCode::InvalidGroupId,
        GroupClientError::InvalidSessionTimeout { .. } => ErrorCode::InvalidSessionTimeout,
        GroupClientError::UnknownMember | GroupClientError::PendingMemberWithInstance => {
            ErrorCode::UnknownMemberId
        }
        GroupClientError::IllegalGeneration { .. } => ErrorCode::IllegalGeneration,
        GroupClientError::FencedInstance => ErrorCode::FencedInstanceId,
        GroupClientError::InconsistentProtocol => ErrorCode::InconsistentGroupProtocol,
        GroupClientError::GroupFull { .. } => ErrorCode::GroupMaxSizeReached,
        GroupClientError::GroupNotFound(_) | GroupClientError::NotClassic(_) => {
            ErrorCode::GroupIdNotFound
        }
        GroupClientError::GroupNotEmpty => ErrorCode::NonEmptyGroup,
        GroupClientError::NameTooLong => ErrorCode::InvalidRequest,
        GroupClientError::SubscribedToTopic => ErrorCode::GroupSubscribedToTopic,
        GroupClientError::MetadataTooLarge => ErrorCode::OffsetMetadataTooLarge,
        GroupClientError::UnknownTopicOrPartition => ErrorCode::UnknownTopicOrPartition,
        GroupClientError::UnknownTopicId(_) => ErrorCode::UnknownTopicId,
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
        ControllerCallError::Controller(SubmitError::ProducerRejected(error)) => {
            producer_code(*error)
        }
        ControllerCallError::TimedOut => ErrorCode::RequestTimedOut,
    }
}

/// The code for one item that the controller rejected.
pub fn controller_code(error: &ControllerError) -> ErrorCode {
    match error {
        ControllerError::TopicExists(_) => ErrorCode::TopicAlreadyExists,
        ControllerError::TopicName(_) => ErrorCode::InvalidTopicException,
        ControllerError::UnknownTopic | ControllerError::NoTopicToConfigure(_) => {
            ErrorCode::UnknownTopicOrPartition
        }
        ControllerError::UnknownTopicId => ErrorCode::UnknownTopicId,
        ControllerError::DeletionDisabled => ErrorCode::TopicDeletionDisabled,
        ControllerError::Partitions(_) => ErrorCode::InvalidPartitions,
        ControllerError::ReplicationFactor(_) => ErrorCode::InvalidReplicationFactor,
        ControllerError::Assignment(_) => ErrorCode::InvalidReplicaAssignment,
        ControllerError::Config(_) => ErrorCode::InvalidConfig,
        ControllerError::Request(_) => ErrorCode::InvalidRequest,
        ControllerError::TooLarge(_) | ControllerError::Mirror(_) | ControllerError::ReadOnly => {
            ErrorCode::PolicyViolation
        }
        ControllerError::Quota(_) => ErrorCode::ThrottlingQuotaExceeded,
        ControllerError::Feature(_) => ErrorCode::InvalidUpdateVersion,
        ControllerError::Registration(_) => ErrorCode::InvalidRegistration,
        ControllerError::Partition(error) => match error {
            PartitionRequestError::Unknown(_) => ErrorCode::UnknownTopicOrPartition,
            PartitionRequestError::ElectionNotNeeded => ErrorCode::ElectionNotNeeded,
            PartitionRequestError::PreferredLeaderNotAvailable => {
                ErrorCode::PreferredLeaderNotAvailable
            }
            PartitionRequestError::EligibleLeadersNotAvailable => {
                ErrorCode::EligibleLeadersNotAvailable
            }
            PartitionRequestError::NoReassignment => ErrorCode::NoReassignmentInProgress,
        },
        ControllerError::Broker(error) => match error {
            BrokerRequestError::DuplicateRegistration => ErrorCode::DuplicateBrokerRegistration,
            BrokerRequestError::UnsupportedFeature { .. }
            | BrokerRequestError::OldRelease(_)
            | BrokerRequestError::MetadataVersionTooOld(_) => ErrorCode::UnsupportedVersion,
            BrokerRequestError::StaleEpoch { .. } | BrokerRequestError::NotRegistered(_) => {
                ErrorCode::StaleBrokerEpoch
            }
            BrokerRequestError::UnknownBroker(_) | BrokerRequestError::UnknownNode(_) => {
                ErrorCode::BrokerIdNotRegistered
            }
            BrokerRequestError::UnknownController(_) => ErrorCode::ControllerIdNotRegistered,
            BrokerRequestError::RegistrationInProgress => ErrorCode::RequestTimedOut,
            BrokerRequestError::ProducerIdsExhausted => ErrorCode::UnknownServerError,
        },
    }
}

/// The code for a rejected change of ACLs, SCRAM credentials, delegation tokens or client quotas.
fn security_code(error: &SecurityError) -> ErrorCode {
    match error {
        SecurityError::Acl(error) => match error {
            AclError::NetworksUnsupported => ErrorCode::UnsupportedVersion,
            AclError::ClusterName
            | AclError::EmptyName
            | AclError::UnknownCode(_)
            | AclError::Principal(_)
            | AclError::EmptyHost
            | AclError::Network(_)
            | AclError::UnknownFilter(_)
            | AclError::TooManyDeletions => ErrorCode::InvalidRequest,
        },
        SecurityError::Scram(error) => match error {
            ScramError::DuplicateUser => ErrorCode::DuplicateResource,
            ScramError::Unsupported => ErrorCode::UnsupportedVersion,
            ScramError::UnknownMechanism => ErrorCode::UnsupportedSaslMechanism,
            ScramError::EmptyName
            | ScramError::TooFewIterations
            | ScramError::TooManyIterations
            | ScramError::SaltTooLong(_) => ErrorCode::UnacceptableCredential,
            ScramError::EmptyPassword => ErrorCode::UnknownServerError,
            ScramError::NotFound => ErrorCode::ResourceNotFound,
        },
        SecurityError::Token(error) => match error {
            TokenError::Disabled => ErrorCode::DelegationTokenAuthDisabled,
            TokenError::Unsupported => ErrorCode::UnsupportedVersion,
            TokenError::RenewerType => ErrorCode::InvalidPrincipalType,
            TokenError::LimitExceeded => ErrorCode::PolicyViolation,
            TokenError::NotFound => ErrorCode::DelegationTokenNotFound,
            TokenError::Expired => ErrorCode::DelegationTokenExpired,
            TokenError::OwnerMismatch => ErrorCode::DelegationTokenOwnerMismatch,
        },
        SecurityError::Quota(_) => ErrorCode::InvalidRequest,
        SecurityError::TooLarge | SecurityError::NoMemory => ErrorCode::PolicyViolation,
        SecurityError::InProgress => ErrorCode::RequestTimedOut,
    }
}

/// The outcome of a node's own request, whose response has one error code.
pub fn node_result<T>(
    outcome: Result<Result<T, ControllerError>, ControllerCallError>,
) -> Result<T, ErrorCode> {
    outcome.map_err(|error| controller_call_code(&error))?.map_err(|error| controller_code(&error))
}

/// The code for a request that could not be forwarded. As in Kafka, a client is not told why its
/// envelope was rejected, because that is a matter between the nodes.
pub fn forwarding_code(error: &ControllerClientError) -> ErrorCode {
    match error {
        ControllerClientError::Unavailable(_) => ErrorCode::RequestTimedOut,
        ControllerClientError::Rejected(_) | ControllerClientError::Code(_) => {
            ErrorCode::UnknownServerError
        }
    }
}

fn voter_change_code(error: &VoterChangeError) -> ErrorCode {
    match error {
        VoterChangeError::NotLeader => ErrorCode::NotLeaderOrFollower,
        VoterChangeError::TimedOut(_) => ErrorCode::RequestTimedOut,
        VoterChangeError::DuplicateVoter(_) => ErrorCode::DuplicateVoter,
        VoterChangeError::VoterNotFound(_) => ErrorCode::VoterNotFound,
        VoterChangeError::InvalidRequest(_) => ErrorCode::InvalidRequest,
        VoterChangeError::StaticVoter(_) => ErrorCode::UnsupportedVersion,
    }
}

pub fn fetch_snapshot_code(error: &FetchSnapshotError) -> ErrorCode {
    match error {
        FetchSnapshotError::NotLeader => ErrorCode::NotLeaderOrFollower,
        FetchSnapshotError::NotFound => ErrorCode::SnapshotNotFound,
        FetchSnapshotError::PositionOutOfRange => ErrorCode::PositionOutOfRange,
        FetchSnapshotError::Io(_) => ErrorCode::KafkaStorageError,
    }
}

/// The response of a request that the controller may fail as a whole, or that failure.
pub fn response_or_failure<T, E>(
    result: Result<Result<T, E>, ControllerCallError>,
) -> Result<T, Outcome>
where
    Outcome: for<'a> From<&'a E>,
{
    let response = result.map_err(|error| Outcome::bare(controller_call_code(&error)))?;
    response.map_err(|error| Outcome::from(&error))
}

/// The code for a failed producer id allocation. It is retriable unless the ids are exhausted.
pub fn producer_ids_code(error: &ControllerClientError) -> ErrorCode {
    let controller_code = match error {
        ControllerClientError::Rejected(error) => controller_code(error),
        ControllerClientError::Code(code) => *code,
        ControllerClientError::Unavailable(_) => ErrorCode::RequestTimedOut,
    };
    match controller_code {
        ErrorCode::UnknownServerError => ErrorCode::UnknownServerError,
        _ => ErrorCode::CoordinatorLoadInProgress,
    }
}

/// The code for an error on one partition, in Produce, Fetch or any other API.
pub fn replica_code(error: &ReplicaError) -> ErrorCode {
    match error {
        ReplicaError::Client(error) => replica_client_code(error),
        ReplicaError::Retriable(error) => match error {
            RetriableReplicaError::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
            RetriableReplicaError::NotLeader { .. } => ErrorCode::NotLeaderOrFollower,
            RetriableReplicaError::FencedLeaderEpoch { .. } => ErrorCode::FencedLeaderEpoch,
            RetriableReplicaError::UnknownLeaderEpoch { .. } => ErrorCode::UnknownLeaderEpoch,
            RetriableReplicaError::NotEnoughReplicas { .. }
            | RetriableReplicaError::ClosedMirror => ErrorCode::NotEnoughReplicas,
            RetriableReplicaError::NotEnoughReplicasAfterAppend { .. } => {
                ErrorCode::NotEnoughReplicasAfterAppend
            }
            RetriableReplicaError::TimedOut => ErrorCode::RequestTimedOut,
            RetriableReplicaError::OffsetNotAvailable => ErrorCode::OffsetNotAvailable,
            RetriableReplicaError::ResourceExhausted | RetriableReplicaError::RemoteUnavailable => {
                ErrorCode::KafkaStorageError
            }
        },
        ReplicaError::Offline => ErrorCode::KafkaStorageError,
        ReplicaError::Corrupt => ErrorCode::CorruptMessage,
        ReplicaError::MovedToTieredStorage(_) => ErrorCode::OffsetMovedToTieredStorage,
    }
}

/// The error with a number that authorization has given, which is always in the table.
pub fn code_from_number(code: i16) -> ErrorCode {
    ErrorCode::try_from(code).unwrap_or(ErrorCode::UnknownServerError)
}

fn replica_client_code(error: &ReplicaClientError) -> ErrorCode {
    match error {
        ReplicaClientError::UnknownTopicId => ErrorCode::UnknownTopicId,
        ReplicaClientError::InconsistentTopicId => ErrorCode::InconsistentTopicId,
        ReplicaClientError::TopicAuthorizationFailed => ErrorCode::TopicAuthorizationFailed,
        ReplicaClientError::Injected(code) => code_from_number(*code),
        ReplicaClientError::InvalidRequiredAcks(_) => ErrorCode::InvalidRequiredAcks,
        ReplicaClientError::InternalTopic => ErrorCode::InvalidTopicException,
        ReplicaClientError::Batch(error) => batch_code(error),
        ReplicaClientError::Log(error) => log_code(error),
        ReplicaClientError::OffsetOutOfRange { .. } | ReplicaClientError::SegmentDeleted => {
            ErrorCode::OffsetOutOfRange
        }
        ReplicaClientError::NotDeletable
        | ReplicaClientError::MirrorNotDeletable
        | ReplicaClientError::ReadOnly
        | ReplicaClientError::NotClosed => ErrorCode::PolicyViolation,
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

fn log_code(error: &LogClientError) -> ErrorCode {
    match error {
        LogClientError::OffsetOutOfRange { .. } => ErrorCode::OffsetOutOfRange,
        LogClientError::Evicted(_) => ErrorCode::KafkaStorageError,
        LogClientError::InvalidCopy { .. } => ErrorCode::InvalidRecord,
        LogClientError::BatchExceedsSegment { .. } => ErrorCode::RecordListTooLarge,
        LogClientError::OutOfOrderSequence { .. } => ErrorCode::OutOfOrderSequenceNumber,
        LogClientError::StaleEpoch { .. } => ErrorCode::InvalidProducerEpoch,
        LogClientError::InsideTransaction { .. } | LogClientError::NoTransaction { .. } => {
            ErrorCode::InvalidTxnState
        }
        LogClientError::StaleCoordinator { .. } => ErrorCode::TransactionCoordinatorFenced,
    }
}

/// AlterReplicaLogDirs reports a replica on another node as REPLICA_NOT_AVAILABLE.
pub fn move_code(error: &ReplicaError) -> ErrorCode {
    match replica_code(error) {
        ErrorCode::NotLeaderOrFollower => ErrorCode::ReplicaNotAvailable,
        code => code,
    }
}

/// Fetch has KAFKA_STORAGE_ERROR only since v6.
pub fn fetch_code(error: &ReplicaError, version: i16) -> ErrorCode {
    match replica_code(error) {
        ErrorCode::KafkaStorageError if version < 6 => ErrorCode::NotLeaderOrFollower,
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
    let ReplicaError::Client(ReplicaClientError::Batch(error)) = error else {
        let is_closed = matches!(
            error,
            ReplicaError::Retriable(RetriableReplicaError::ClosedMirror)
                | ReplicaError::Client(ReplicaClientError::ReadOnly)
        );
        let message = is_closed.then(|| error.to_string());
        return PartitionProduceError { code, message, record_errors: Vec::new() };
    };
    let listed = match error {
        BatchError::InvalidRecords(errors) => &errors.listed[..],
        _ => &[],
    };
    let record_errors =
        listed.iter().map(|it| (it.batch_index, Some(it.message(partition)))).collect();
    PartitionProduceError { code, message: error.message(partition), record_errors }
}
