//! The controller's errors. Clients display the messages, so they match Kafka's.

use ottla_base::common::{BrokerId, TopicName};
use ottla_metadata::PREVIOUS_RELEASE;
use ottla_security::quota::QuotaExceeded;

const REPLICATION_DISABLED: &str = "Replication is not enabled. To enable it, run \
    `kafka-features upgrade --feature ottla.replication.version=1`.";

/// Why the controller rejected a request or one of its items. Each variant names its Kafka error
/// code, and the nested error names the violated rule. Unless noted otherwise, the client must
/// correct the request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ControllerError {
    /// TOPIC_ALREADY_EXISTS.
    #[error("Topic '{0}' already exists.")]
    TopicExists(TopicName),
    /// INVALID_TOPIC_EXCEPTION.
    #[error(transparent)]
    TopicName(#[from] TopicNameError),
    /// UNKNOWN_TOPIC_OR_PARTITION. CreatePartitions returns it without a message.
    #[error("This server does not host this topic-partition.")]
    UnknownTopic,
    /// UNKNOWN_TOPIC_OR_PARTITION, in a request that alters configs.
    #[error("The topic '{0}' does not exist.")]
    NoTopicToConfigure(TopicName),
    /// UNKNOWN_TOPIC_ID.
    #[error("This server does not host this topic ID.")]
    UnknownTopicId,
    /// TOPIC_DELETION_DISABLED.
    #[error("Topic deletion is disabled.")]
    DeletionDisabled,
    /// INVALID_PARTITIONS.
    #[error(transparent)]
    Partitions(#[from] PartitionCountError),
    /// INVALID_REPLICATION_FACTOR.
    #[error(transparent)]
    ReplicationFactor(#[from] PlacementError),
    /// INVALID_REPLICA_ASSIGNMENT.
    #[error(transparent)]
    Assignment(#[from] ReplicaAssignmentError),
    /// INVALID_CONFIG.
    #[error(transparent)]
    Config(#[from] InvalidConfigError),
    /// INVALID_REQUEST.
    #[error(transparent)]
    Request(#[from] InvalidRequestError),
    /// POLICY_VIOLATION.
    #[error(transparent)]
    TooLarge(#[from] SizeLimitError),
    /// THROTTLING_QUOTA_EXCEEDED. The client may try again after the response's throttle time.
    #[error(transparent)]
    Quota(#[from] QuotaExceeded),
    /// INVALID_UPDATE_VERSION.
    #[error(transparent)]
    Feature(#[from] FeatureUpdateError),
    /// INVALID_REGISTRATION.
    #[error(transparent)]
    Registration(#[from] RegistrationError),
    /// The error code depends on the nested variant.
    #[error(transparent)]
    Broker(#[from] BrokerRequestError),
    /// The error code depends on the nested variant.
    #[error(transparent)]
    Partition(#[from] PartitionRequestError),
    /// POLICY_VIOLATION.
    #[error(transparent)]
    Mirror(#[from] MirrorError),
    /// POLICY_VIOLATION.
    #[error("This broker serves a bucket read-only.")]
    ReadOnly,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MirrorError {
    #[error("No copy is cut until node {0} is upgraded or unregistered.")]
    OldNode(BrokerId),
    #[error("The topic is a mirror. Until it is opened, it gets its partitions from its source.")]
    Closed,
    #[error("The topic is open for writing on the target.")]
    Open,
    #[error("The topic is a mirror of the cluster {0}.")]
    OtherSource(std::sync::Arc<str>),
    #[error("An internal topic cannot be mirrored.")]
    Internal,
    #[error("The source's cluster id, topic id or leader epoch is out of range.")]
    OutOfRange,
    #[error("The target has {0} partitions, which is more than the source has.")]
    MorePartitions(i32),
}

/// Why an election or a reassignment of one partition was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PartitionRequestError {
    /// UNKNOWN_TOPIC_OR_PARTITION. Kafka words it differently in each API.
    #[error("{0}")]
    Unknown(String),
    #[error("Leader election not needed for topic partition.")]
    ElectionNotNeeded,
    #[error("The preferred leader was not available.")]
    PreferredLeaderNotAvailable,
    #[error("Eligible topic partition leaders are not available.")]
    EligibleLeadersNotAvailable,
    #[error("No partition reassignment is in progress.")]
    NoReassignment,
}

/// An invalid topic name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TopicNameError {
    #[error("Topic name is invalid: the empty string is not allowed")]
    Empty,
    #[error("Topic name is invalid: '{0}' is not allowed")]
    Dots(String),
    #[error("Topic name is invalid: the length of '{0}' is longer than the max allowed length 249")]
    TooLong(String),
    #[error(
        "Topic name is invalid: '{0}' contains one or more characters other than ASCII \
         alphanumerics, '.', '_' and '-'"
    )]
    IllegalCharacters(String),
    /// The names differ only in '.' and '_', or on macOS in case.
    #[error("Topic '{name}' collides with existing topic: {existing}")]
    Collision { name: TopicName, existing: TopicName },
}

/// An invalid partition count.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PartitionCountError {
    #[error("Number of partitions was set to an invalid non-positive value.")]
    NotPositive,
    #[error("Topic already has {0} partition(s).")]
    Unchanged(i32),
    #[error(
        "The topic {name} currently has {current} partition(s); {requested} would not be an \
         increase."
    )]
    NoIncrease { name: TopicName, current: i32, requested: i32 },
}

/// Why replicas cannot be placed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PlacementError {
    #[error("Replication factor must be larger than 0, or -1 to use the default value.")]
    NotPositive,
    #[error(
        "Unable to replicate the partition {requested} time(s): The target replication factor of \
         {requested} cannot be reached because only {brokers} broker(s) are registered or some \
         brokers have all their log directories cordoned."
    )]
    TooFewBrokers { requested: i32, brokers: usize },
    #[error("Unable to replicate the partition {0} time(s): {REPLICATION_DISABLED}")]
    ReplicationDisabled(i32),
    #[error("The replication factor is changed from {from} to {to}")]
    FactorChanged { from: usize, to: usize },
    /// No broker is available; the operator must start one.
    #[error(
        "Unable to replicate the partition {0} time(s): All brokers are currently fenced, or have \
         all their log directories cordoned."
    )]
    AllFenced(i32),
    /// Every chosen broker is fenced or shutting down; the operator must start one.
    #[error(
        "Unable to replicate the partition {0} time(s): All brokers are currently fenced or in \
         controlled shutdown."
    )]
    NoneActive(i32),
}

/// An invalid manual replica assignment.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReplicaAssignmentError {
    #[error("partitions should be a consecutive 0-based integer sequence")]
    Gap,
    #[error("Found multiple manual partition assignments for partition {0}")]
    DuplicatePartition(i32),
    #[error("The manual partition assignment includes an empty replica list.")]
    Empty,
    #[error(
        "The manual partition assignment includes broker {0}, but no such broker is registered."
    )]
    UnknownBroker(BrokerId),
    #[error(
        "The manual partition assignment includes broker {0}, but all its log directories are \
         cordoned."
    )]
    Cordoned(BrokerId),
    #[error("The manual partition assignment includes broker {0}, which is retired.")]
    Retired(BrokerId),
    #[error("The manual partition assignment includes the broker {0} more than once.")]
    DuplicateBroker(BrokerId),
    #[error(
        "The manual partition assignment includes a partition with {actual} replica(s), but this \
         is not consistent with previous partitions, which have {expected} replica(s)."
    )]
    Uneven { actual: usize, expected: usize },
    #[error("The manual partition assignment needs a second replica. {REPLICATION_DISABLED}")]
    ReplicationDisabled,
    #[error(
        "Unable to revert partition assignment for {0}:{1} because it would require an unclean \
         leader election."
    )]
    UncleanRevert(TopicName, i32),
    #[error(
        "All brokers specified in the manual partition assignment for partition {0} are fenced or \
         in controlled shutdown."
    )]
    AllFenced(i32),
    #[error(
        "Attempted to add {requested} additional partition(s), but only {given} assignment(s) \
         were specified."
    )]
    CountMismatch { requested: i32, given: usize },
}

/// An invalid config change.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidConfigError {
    /// A topic or group config failed validation in the `config` crate. The message is Kafka's.
    #[error("{0}")]
    Value(String),
    #[error("Null value not supported for topic configs: {0}")]
    NullOnCreate(String),
    #[error("Can't {operation} to key {key} because its type is not LIST.")]
    NotAList { operation: &'static str, key: String },
    #[error("Config value {operation} is not allowed for config key: {key}")]
    NotABrokerList { operation: &'static str, key: String },
    #[error(
        "The configuration value cannot be added because it exceeds the maximum value size of \
         32767 bytes."
    )]
    TooLong,
    #[error("Broker-level min.insync.replicas cannot be altered while ELR is enabled.")]
    BrokerLevelMinIsr,
    #[error("Cluster-level min.insync.replicas cannot be removed while ELR is enabled.")]
    MinIsrRemoved,
    #[error(
        "The cordoned.log.dirs configuration value cannot be set because it requires \
         metadata.version >= 4.3-IV0"
    )]
    CordonUnsupported,
    #[error(
        "When updating cordoned.log.dirs via controllers,  the new value must be a subset of the \
         current configuration value."
    )]
    CordonByController,
    #[error("Logger {0} does not exist!")]
    UnknownLogger(String),
    #[error(
        "Cannot set the log level of {logger} to {level} as it is not a supported log level. Valid \
         log levels are DEBUG, ERROR, FATAL, INFO, TRACE, WARN"
    )]
    LogLevel { logger: String, level: String },
}

/// A malformed or self-contradictory request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidRequestError {
    #[error("Duplicate topic name.")]
    DuplicateTopic,
    #[error("Duplicate topic id.")]
    DuplicateTopicId,
    #[error("The provided topic name maps to an ID that was already supplied.")]
    NameDuplicatesId,
    #[error("You may not specify both topic name and topic id.")]
    BothNameAndId,
    #[error("Neither topic name nor id were specified.")]
    NeitherNameNorId,
    #[error("Creation of internal topic {0} is prohibited.")]
    MetadataTopic(TopicName),
    #[error(
        "A manual partition assignment was specified, but replication factor was not set to -1."
    )]
    AssignmentAndReplication,
    #[error("A manual partition assignment was specified, but numPartitions was not set to -1.")]
    AssignmentAndPartitions,
    #[error("Each resource must appear at most once.")]
    DuplicateResource,
    #[error("Error due to duplicate config keys")]
    DuplicateKey,
    #[error("Null value not supported for : {0}")]
    NullValue(String),
    #[error("Unknown resource type {0}")]
    UnknownResource(i8),
    #[error("Unknown config operation {0}")]
    UnknownOperation(i8),
    #[error("Default {0} resources are not allowed.")]
    DefaultResource(&'static str),
    #[error("Subscription name can't be empty")]
    EmptySubscription,
    #[error("{0}")]
    Subscription(String),
    #[error("Node id must be an integer, but it is: {0}")]
    NodeIdNotANumber(String),
    #[error("Invalid negative broker ID.")]
    NegativeBrokerId,
    #[error("Unexpected broker id, expected {expected}, but received {received}")]
    UnexpectedBrokerId { expected: BrokerId, received: i32 },
    #[error("Unexpected node id. Expected {expected}, but received {received}")]
    UnexpectedNodeId { expected: BrokerId, received: i32 },
    #[error("{0} operation is not allowed for the BROKER_LOGGER resource")]
    LoggerOperation(&'static str),
    #[error("Removing the log level of the root logger is not allowed")]
    RootLogger,
    /// A broker config failed validation in the `config` crate. The message is Kafka's.
    #[error("{0}")]
    BrokerConfig(String),
    #[error("Controller cannot unregister itself while it is active.")]
    ActiveController,
    #[error("Unknown election type {0}")]
    UnknownElectionType(i8),
}

/// A node is too old to be in one cluster with this one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "node {id} runs a release before {PREVIOUS_RELEASE}, which cannot be in one cluster with this \
     one; stop all such nodes before you start an upgraded one, or upgrade to {PREVIOUS_RELEASE} first"
)]
pub struct OldReleaseError {
    pub id: BrokerId,
}

impl OldReleaseError {
    /// Logs why the active controller refuses the node, whose response has room only for a code.
    pub fn into_refusal(self) -> ControllerError {
        tracing::error!(error = %self, "refusing a node");
        BrokerRequestError::OldRelease(self).into()
    }
}

/// An invalid registration of a broker or a controller.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RegistrationError {
    #[error("No directories specified in request")]
    NoDirectories,
    #[error("Reserved directory ID in request")]
    ReservedDirectory,
    #[error("Duplicate directory ID in request")]
    DuplicateDirectory,
    #[error("Broker {owner} is already registered with directory {directory}")]
    ForeignDirectory { owner: BrokerId, directory: String },
    #[error("Request features do not contain 'metadata.version'")]
    NoMetadataVersion,
    #[error("Node id {0} is negative.")]
    NegativeId(BrokerId),
    #[error("Unknown security protocol {0}")]
    UnknownSecurityProtocol(i16),
    #[error("There may be at most {count_max} {items}.")]
    TooMany { items: &'static str, count_max: usize },
    #[error("A {field} may have at most {bytes_max} bytes.")]
    TooLong { field: &'static str, bytes_max: usize },
}

/// A request whose records would not fit in one batch.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SizeLimitError {
    #[error("Excessively large number of partitions per request.")]
    Partitions,
    #[error("Excessively large number of additional partitions per request.")]
    AdditionalPartitions,
    #[error("Unable to perform excessively large batch operation.")]
    Batch,
}

/// Why a feature update was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FeatureUpdateError {
    #[error("Invalid update version {level} for feature {feature}. {reason}")]
    Level { feature: String, level: i16, reason: FeatureLevelError },
    #[error(
        "Unsupported metadata.version downgrade from {from} to {to}. Refusing to perform the \
         requested downgrade because it might delete metadata information."
    )]
    LossyDowngrade { from: i16, to: i16 },
    /// A lossy downgrade for which the client has accepted the loss.
    #[error(
        "Unsupported metadata.version downgrade from {from} to {to}. Unsafe metadata downgrade is \
         not supported in this version."
    )]
    UnsafeDowngrade { from: i16, to: i16 },
    #[error("{role} {id} has no ottla.remote.url.")]
    NoRemoteStore { role: &'static str, id: i32 },
}

/// Why a feature's requested level is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FeatureLevelError {
    #[error("The controller does not support the given upgrade type.")]
    UnknownUpgradeType,
    #[error("A feature version cannot be less than 0.")]
    Negative,
    #[error("{role} {id} does not support this feature.")]
    NotSupported { role: &'static str, id: i32 },
    #[error("{role} {id} only supports versions {min}-{max}")]
    OutOfRange { role: &'static str, id: i32, min: i16, max: i16 },
    #[error("controller {0} has not registered, and may not support this feature")]
    UnregisteredVoter(BrokerId),
    #[error(
        "Can't downgrade the version of this feature without setting the upgrade type to either \
         safe or unsafe downgrade."
    )]
    DowngradeNotAllowed,
    #[error("Can't downgrade to a newer version.")]
    DowngradeToNewer,
    #[error("Can't downgrade the version of this feature.")]
    Irreversible,
    #[error("Topic {0} has more than one replica.")]
    Replicated(TopicName),
    #[error("Feature {0} not found.")]
    UnknownFeature(String),
    #[error(
        "{feature} could not be set to {level} because it depends on metadata.version level \
         {metadata}"
    )]
    MetadataVersionTooLow { feature: &'static str, level: i16, metadata: i16 },
}

/// Why a request from or about a node was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BrokerRequestError {
    /// DUPLICATE_BROKER_REGISTRATION: two brokers have the same id, or a restarted broker must wait
    /// for its previous session to expire.
    #[error(
        "Another broker is registered with that broker id. If the broker was recently restarted \
         this should self-resolve once the heartbeat manager expires the broker's session."
    )]
    DuplicateRegistration,
    /// UNSUPPORTED_VERSION: the operator must upgrade the broker.
    #[error(
        "Unable to register because the broker does not support finalized version {level} of \
         {feature}. The broker wants a version between {min} and {max}, inclusive."
    )]
    UnsupportedFeature { feature: String, level: i16, min: i16, max: i16 },
    /// UNSUPPORTED_VERSION: the operator must upgrade the node.
    #[error(transparent)]
    OldRelease(OldReleaseError),
    /// STALE_BROKER_EPOCH: the broker must register again.
    #[error("Expected broker epoch {expected}, but got broker epoch {actual}")]
    StaleEpoch { expected: i64, actual: i64 },
    /// STALE_BROKER_EPOCH, for a broker's own request.
    #[error("No broker registration found for broker id {0}")]
    NotRegistered(BrokerId),
    /// BROKER_ID_NOT_REGISTERED, for UnregisterBroker.
    #[error("Broker ID {0} is not currently registered")]
    UnknownBroker(BrokerId),
    /// BROKER_ID_NOT_REGISTERED, in a request that alters configs.
    #[error("No node with id {0} found.")]
    UnknownNode(BrokerId),
    /// CONTROLLER_ID_NOT_REGISTERED.
    #[error("Controller ID {0} is not currently registered.")]
    UnknownController(BrokerId),
    /// UNSUPPORTED_VERSION: the operator must upgrade `metadata.version`.
    #[error("The current MetadataVersion is too old to support {0}.")]
    MetadataVersionTooOld(&'static str),
    /// REQUEST_TIMED_OUT: the same registration continues the work. The handle repeats it itself.
    #[error("The partitions of the broker's previous process are still being updated.")]
    RegistrationInProgress,
    /// UNKNOWN_SERVER_ERROR: there is no remedy.
    #[error(
        "Exhausted all producerIds as the next block's end producerId has exceeded the int64 type \
         limit"
    )]
    ProducerIdsExhausted,
}
