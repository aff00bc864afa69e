//! The parameters and results of the controller's requests, independent of the wire format.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use uuid::Uuid;

use super::error::ControllerError;
use ottla_base::common::{BrokerId, LeaderEpoch, ProducerId, TopicId, TopicName};
use ottla_config::ConfigEntry;
use ottla_metadata::{Endpoint, FeatureRange, LogReport};
use ottla_security::quota::MutationQuota;

/// Creates topics, each independently of the others. Source: CreateTopics (key 19).
#[derive(Debug, Clone, Default)]
pub struct CreateTopicsParams {
    pub topics: Vec<NewTopic>,
    /// Runs all checks and returns the same results, but creates nothing.
    pub validate_only: bool,
    pub quota: MutationQuota,
}

#[derive(Debug, Clone, Default)]
pub struct NewTopic {
    pub name: TopicName,
    /// The partition count, or -1 to take it from `assignments` or `num.partitions`.
    pub partitions: i32,
    /// The replica count, or -1 to take it from `assignments` or `default.replication.factor`.
    pub replication_factor: i16,
    /// The replicas for each partition index. If empty, the controller places them.
    pub assignments: Vec<(i32, Vec<BrokerId>)>,
    pub configs: Vec<(String, Option<String>)>,
}

impl NewTopic {
    /// A topic with the broker's defaults.
    pub fn with_defaults(name: impl Into<TopicName>) -> Self {
        Self { name: name.into(), partitions: -1, replication_factor: -1, ..Self::default() }
    }
}

/// The result for one topic. There is one per distinct name, in request order.
#[derive(Debug, Clone, PartialEq)]
pub struct CreateTopicResult {
    pub name: TopicName,
    pub result: Result<CreatedTopic, ControllerError>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct CreatedTopic {
    /// A random id, which is generated even with `validate_only`.
    pub id: TopicId,
    pub partitions: i32,
    pub replication_factor: i16,
    /// The topic's effective configs, ordered by name.
    pub configs: Vec<ConfigEntry>,
}

/// Deletes topics. Source: DeleteTopics (key 20).
#[derive(Debug, Clone, Default)]
pub struct DeleteTopicsParams {
    pub topics: Vec<TopicReference>,
    pub quota: MutationQuota,
}

/// Identifies a topic by either its name or its id, but not both. The nil id counts as absent.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct TopicReference {
    pub name: Option<TopicName>,
    pub id: TopicId,
}

impl TopicReference {
    pub fn is_well_formed(&self) -> bool {
        self.name.is_some() != (self.id != TopicId::NONE)
    }
}

/// The result for one distinct name or id. On success, both the name and the id are set.
#[derive(Debug, Clone, PartialEq)]
pub struct DeleteTopicResult {
    pub name: Option<TopicName>,
    pub id: TopicId,
    pub result: Result<(), ControllerError>,
}

/// Adds partitions to topics. Source: CreatePartitions (key 37).
#[derive(Debug, Clone, Default)]
pub struct CreatePartitionsParams {
    pub topics: Vec<NewPartitions>,
    pub validate_only: bool,
    pub quota: MutationQuota,
}

#[derive(Debug, Clone, Default)]
pub struct NewPartitions {
    pub name: TopicName,
    /// The new total number of partitions.
    pub count: i32,
    /// The replicas of each added partition. If `None`, the controller places them.
    pub assignments: Option<Vec<Vec<BrokerId>>>,
}

/// The result for one topic. There is one per distinct name, in request order.
#[derive(Debug, Clone, PartialEq)]
pub struct CreatePartitionsResult {
    pub name: TopicName,
    pub result: Result<(), ControllerError>,
}

/// Edits individual config keys, atomically per resource. Source: IncrementalAlterConfigs (key 44).
#[derive(Debug, Clone)]
pub struct AlterConfigsParams {
    /// The node that received the request. A broker alters no other broker's configs.
    pub recipient: Recipient,
    pub resources: Vec<ConfigEdits>,
    /// Removes the overrides that the request does not set. Source: AlterConfigs (key 33), which
    /// older clients use.
    pub replaces_all: bool,
    pub validate_only: bool,
}

#[derive(Debug, Clone)]
pub struct ConfigEdits {
    /// The resource type as sent on the wire. An unknown type fails only this resource.
    pub kind: i8,
    pub name: String,
    pub edits: Vec<ConfigEdit>,
}

#[derive(Debug, Clone)]
pub struct ConfigEdit {
    pub key: String,
    /// The operation as sent on the wire: 0 set, 1 delete, 2 append, 3 subtract.
    pub operation: i8,
    pub value: Option<String>,
}

/// The node that a client sent its request to, and in which role.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Recipient {
    Broker(BrokerId),
    Controller(BrokerId),
    /// A broker on another node, which has called `check_on_broker` for each resource.
    Forwarded,
}

/// The result for one resource. There is one per request entry, in request order.
#[derive(Debug, Clone, PartialEq)]
pub struct AlterConfigResult {
    pub kind: i8,
    pub name: String,
    pub result: Result<(), ControllerError>,
}

/// Registers a broker process. Source: BrokerRegistration (key 62).
#[derive(Debug, Clone)]
pub struct RegisterBrokerParams {
    pub id: BrokerId,
    /// Generated anew each time the process starts.
    pub incarnation_id: Uuid,
    pub endpoints: Vec<Endpoint>,
    pub features: Vec<FeatureRange>,
    pub rack: Option<String>,
    pub log_dirs: Vec<Uuid>,
    /// The epoch in `.kafka_cleanshutdown`, or -1 after an unclean shutdown or on the first
    /// startup.
    pub previous_broker_epoch: i64,
    /// The topics of which the previous process has lost nothing committed, even in a crash.
    pub flushed_topics: BTreeSet<TopicId>,
    /// Unfences the broker immediately, because it runs in this process and has applied all
    /// metadata. Otherwise it stays fenced until a heartbeat shows that it has caught up.
    pub is_caught_up: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RegisterBrokerResult {
    pub broker_epoch: i64,
}

/// Renews a broker's session. Source: BrokerHeartbeat (key 63).
#[derive(Debug, Clone, Copy)]
pub struct BrokerHeartbeatParams {
    pub id: BrokerId,
    pub broker_epoch: i64,
    /// The last metadata offset that the broker has applied.
    pub metadata_offset: i64,
    pub wants_fence: bool,
    pub wants_shutdown: bool,
    /// The broker is stopping, and its followers may lack records that it has acknowledged.
    pub is_draining: bool,
}

/// Describes a broker's logs of partitions without a leader, and those that are newer than the
/// metadata. Source: `replica_logs` of BrokerHeartbeat (key 63).
#[derive(Debug, Clone)]
pub struct ReportLogsParams {
    pub broker: BrokerId,
    pub broker_epoch: i64,
    pub logs: Vec<LogReport>,
}

impl ReportLogsParams {
    /// The most logs in one request.
    pub const LOGS_MAX: usize = 2_000;
}

/// Says what keeps a broker from serving or following. Source: `health` of BrokerHeartbeat (key 63).
#[derive(Debug, Clone)]
pub struct ReportHealthParams {
    pub broker: BrokerId,
    pub broker_epoch: i64,
    pub wall_ms: i64,
    /// The end of the metadata that the node has, whether or not the broker has applied it.
    pub committed_offset: i64,
    pub stalled_dirs: Vec<Uuid>,
    pub unreadable_dirs: Vec<Uuid>,
    /// The directories that have just answered a probe.
    pub proven_dirs: Vec<Uuid>,
    pub unreachable_brokers: Vec<BrokerId>,
    /// Only some reports have this.
    pub disks: Option<std::sync::Arc<crate::DiskReport>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ReportHealthResult {
    /// Some broker is giving way. All are to probe their directories, and to report more often.
    pub is_handover_open: bool,
    pub is_fenced: bool,
    /// The brokers that cannot reach this one.
    pub unreachable_from: Vec<BrokerId>,
    /// The wall times of the brokers, in milliseconds. In a large cluster they take turns.
    pub clocks: Vec<(BrokerId, i64)>,
}

/// The broker's state after a heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct BrokerHeartbeatResult {
    pub is_caught_up: bool,
    pub is_fenced: bool,
    /// The broker has no leaderships left and may shut down.
    pub should_shut_down: bool,
}

/// Removes a broker permanently, on an operator's request. Source: UnregisterBroker (key 64).
#[derive(Debug, Clone, Copy)]
pub struct UnregisterBrokerParams {
    pub id: BrokerId,
}

/// Registers a controller process. Source: ControllerRegistration (key 70).
#[derive(Debug, Clone)]
pub struct RegisterControllerParams {
    pub id: BrokerId,
    /// Generated anew each time the process starts.
    pub incarnation_id: Uuid,
    pub endpoints: Vec<Endpoint>,
    pub features: Vec<FeatureRange>,
}

/// Removes a controller's registration, on an operator's request. Source: UnregisterController (key
/// 94).
#[derive(Debug, Clone, Copy)]
pub struct UnregisterControllerParams {
    pub id: BrokerId,
}

/// Reports which log directory holds each of a broker's replicas. The response is the number of
/// accepted assignments. Source: AssignReplicasToDirs (key 73).
#[derive(Debug, Clone)]
pub struct AssignDirectoriesParams {
    pub broker: BrokerId,
    pub broker_epoch: i64,
    /// (topic id, partition, directory id). There must be no more than fit in one decision.
    pub replicas: Vec<(TopicId, i32, Uuid)>,
}

/// Reports a broker's failed log directories. The response is `true` once all affected partitions
/// are updated, which the handle waits for. Source: `OfflineLogDirs` of BrokerHeartbeat (key 63).
#[derive(Debug, Clone)]
pub struct FailDirectoriesParams {
    pub broker: BrokerId,
    pub broker_epoch: i64,
    pub failed_dirs: Vec<Uuid>,
}

/// Reports the complete set of a broker's cordoned log directories. Source: `CordonedLogDirs` of
/// BrokerHeartbeat (key 63).
#[derive(Debug, Clone)]
pub struct CordonDirectoriesParams {
    pub broker: BrokerId,
    pub broker_epoch: i64,
    pub cordoned_dirs: Vec<Uuid>,
}

/// Changes finalized feature levels atomically. Source: UpdateFeatures (key 57).
#[derive(Debug, Clone, Default)]
pub struct UpdateFeaturesParams {
    pub updates: Vec<FeatureUpdate>,
    /// The quorum's voters. One that has not registered may not support a new level.
    pub voters: Vec<BrokerId>,
    pub validate_only: bool,
}

#[derive(Debug, Clone)]
pub struct FeatureUpdate {
    pub feature: String,
    /// The new level; 0 disables the feature.
    pub level: i16,
    /// The type as sent on the wire: 1 upgrade, 2 safe downgrade, 3 unsafe downgrade.
    pub upgrade_type: i8,
}

/// Raises the highest ids of some contexts of the schema registry. Source: BrokerHeartbeat (key 63).
#[derive(Debug, Clone)]
pub struct RaiseSchemaIdsParams {
    pub broker: BrokerId,
    pub broker_epoch: i64,
    pub ids: BTreeMap<Arc<str>, i32>,
}

/// Confirms the pending token of the remote store and chooses the next. Source: the active
/// controller's own node.
#[derive(Debug, Clone)]
pub struct RenewRemoteTokenParams {
    /// The token in the store, or nil at first. Unless it is the pending one, nothing changes.
    pub landed_token: Uuid,
    pub new_token: Uuid,
    /// Deleted topics that have no objects left.
    pub purged_topics: Vec<TopicId>,
}

/// Allocates a block of producer ids to a broker. Source: AllocateProducerIds (key 67).
#[derive(Debug, Clone, Copy)]
pub struct AllocateProducerIdsParams {
    pub broker: BrokerId,
    pub broker_epoch: i64,
}

/// The ids `first..first + count`, which now belong to the requesting broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerIdBlock {
    pub first: ProducerId,
    pub count: i32,
}

/// Fences a broker whose process is gone. Source: the controller's own watch on its port.
#[derive(Debug, Clone, Copy)]
pub struct FenceBrokerParams {
    pub id: BrokerId,
    pub broker_epoch: i64,
}

/// Changes the ISRs of partitions that `broker` leads. The response has one entry per change.
/// Source: AlterPartition (key 56).
#[derive(Debug, Clone)]
pub struct AlterPartitionParams {
    pub broker: BrokerId,
    pub broker_epoch: i64,
    pub changes: Vec<IsrChange>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IsrChange {
    pub topic_id: TopicId,
    pub index: i32,
    /// The epochs of the state that the leader wants to change.
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: i32,
    /// Each member with the broker epoch that it must still have, or -1 for any.
    pub isr: Vec<(BrokerId, i64)>,
    pub is_recovering: bool,
    /// Ends a handover, instead of changing the ISR. A leader that names itself stays.
    pub next_leader: Option<BrokerId>,
}

/// A partition after a change of its ISR.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AlteredPartition {
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: i32,
    pub isr: Vec<BrokerId>,
    pub is_recovering: bool,
}

/// Elects leaders on an operator's request. Source: ElectLeaders (key 43).
#[derive(Debug, Clone)]
pub struct ElectLeadersParams {
    /// The type as sent on the wire: 0 preferred, 1 unclean.
    pub election_type: i8,
    /// `None` stands for all partitions that need the election.
    pub topics: Option<Vec<(TopicName, Vec<i32>)>>,
    /// Whether there is time for a handover, or for a broker that is up to report its log.
    pub may_wait: bool,
    /// The partitions that earlier rounds of this request have elected a leader for.
    pub elected: BTreeSet<(TopicId, i32)>,
}

/// The outcome of one round of [`ElectLeadersParams`].
#[derive(Debug, Clone, PartialEq)]
pub enum ElectLeadersResult {
    Finished(Vec<PartitionResults>),
    /// Some elections were put off or did not fit in the batch, and need another round.
    Unfinished {
        elected: BTreeSet<(TopicId, i32)>,
    },
}

/// The results for the partitions of one topic, in request order.
#[derive(Debug, Clone, PartialEq)]
pub struct PartitionResults {
    pub topic: TopicName,
    pub partitions: Vec<(i32, Result<(), ControllerError>)>,
}

/// Starts or cancels reassignments. Source: AlterPartitionReassignments (key 45).
#[derive(Debug, Clone)]
pub struct ReassignPartitionsParams {
    pub topics: Vec<(TopicName, Vec<Reassignment>)>,
    pub may_change_factor: bool,
}

#[derive(Debug, Clone)]
pub struct Reassignment {
    pub index: i32,
    /// `None` cancels the ongoing reassignment.
    pub replicas: Option<Vec<BrokerId>>,
}

/// Returns the controller's image once it is committed, for requests that only read.
#[derive(Debug, Clone, Copy)]
pub struct ReadImageParams;
