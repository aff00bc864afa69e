//! The image's types and lookups. All collections are persistent maps of shared values, so a clone
//! copies a few pointers and successive images share everything that did not change.

use std::sync::Arc;

use imbl::{OrdMap, Vector};
use uuid::Uuid;

use super::defaults::MinIsrOrigin;
use super::remote::RemoteImage;
use super::security::SecurityImage;
use ottla_base::common::{BrokerId, LeaderEpoch, Offset, TopicId, TopicName};
use ottla_protocol::records::metadata::{
    MirrorCut, PartitionMirror, ProducerIdRange, ProducerIdsRecord, RestorePoint,
};

/// A resource's config overrides by key. Defaults are never stored here.
pub type Configs = ottla_config::ConfigMap;

/// The state of the cluster after applying the metadata log up to `end_offset`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Image {
    /// The first offset of the metadata log that this image does not include.
    pub end_offset: Offset,
    pub(super) brokers: OrdMap<BrokerId, Arc<BrokerRegistration>>,
    pub(super) controllers: OrdMap<BrokerId, Arc<ControllerRegistration>>,
    pub(super) topics: TopicsImage,
    pub(super) configs: OrdMap<ConfigResource, Arc<Configs>>,
    pub(super) min_isr_origin: MinIsrOrigin,
    /// The ids of deleted topics, oldest first.
    pub(super) deleted_ids: Vector<TopicId>,
    pub(super) features: OrdMap<Arc<str>, i16>,
    pub(super) producer_ids: Option<ProducerIdsRecord>,
    pub(super) security: SecurityImage,
    pub(super) remote: RemoteImage,
}

/// Topics by id and by name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TopicsImage {
    pub(super) by_id: OrdMap<TopicId, Arc<TopicImage>>,
    pub(super) ids_by_name: OrdMap<TopicName, TopicId>,
}

/// A registered broker: its `RegisterBrokerRecord` with all later changes applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerRegistration {
    pub id: BrokerId,
    /// The broker epoch, which is the offset of the registration record.
    pub epoch: i64,
    /// Generated anew each time the broker's process starts.
    pub incarnation_id: Uuid,
    pub endpoints: Vec<Endpoint>,
    pub features: Vec<FeatureRange>,
    pub rack: Option<Arc<str>>,
    pub is_fenced: bool,
    pub in_controlled_shutdown: bool,
    /// The ids of the broker's online log directories.
    pub log_dirs: Vec<Uuid>,
    /// The directories that accept no new replicas, or `None` until the broker has reported them.
    pub cordoned_log_dirs: Option<Vec<Uuid>>,
}

impl BrokerRegistration {
    /// Whether the broker may join an ISR and lead.
    pub fn is_active(&self) -> bool {
        !self.is_fenced && !self.in_controlled_shutdown
    }

    /// Whether the broker takes no new replicas.
    pub fn is_cordoned(&self) -> bool {
        let cordoned = self.cordoned_log_dirs.as_deref().unwrap_or_default();
        !self.log_dirs.is_empty() && self.log_dirs.iter().all(|dir| cordoned.contains(dir))
    }
}

/// A registered controller. Whether it votes is the quorum's business, and a sole voter that is also
/// a broker does not register.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ControllerRegistration {
    pub id: BrokerId,
    /// Generated anew each time the controller's process starts.
    pub incarnation_id: Uuid,
    pub endpoints: Vec<Endpoint>,
    pub features: Vec<FeatureRange>,
}

/// The advertised address of one of a node's listeners.
pub type Endpoint = ottla_protocol::records::metadata::NodeEndpoint;

/// The inclusive range of levels that a node supports for a feature.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeatureRange {
    pub name: Arc<str>,
    pub min: i16,
    pub max: i16,
}

/// A topic and its partitions, which are numbered from 0 without gaps.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicImage {
    pub name: TopicName,
    pub id: TopicId,
    /// Names its folder in the bucket. This is `id`, except for a mirror: all copies of a topic have one id,
    /// and the bucket may still have an earlier one.
    pub folder_id: TopicId,
    pub partitions: OrdMap<i32, Arc<PartitionRegistration>>,
}

/// A partition's replicas and leader: its `PartitionRecord` with all later changes applied.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PartitionRegistration {
    /// The replicas, in order of leader preference.
    pub replicas: Vec<BrokerId>,
    pub isr: Vec<BrokerId>,
    pub removing_replicas: Vec<BrokerId>,
    pub adding_replicas: Vec<BrokerId>,
    /// `None` while no replica can be elected.
    pub leader: Option<BrokerId>,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: i32,
    /// The leader was elected from outside the ISR and has not recovered yet.
    pub is_recovering: bool,
    /// The log directory of each entry in `replicas`; nil if it is not assigned yet.
    pub directories: Vec<Uuid>,
    /// Eligible leader replicas (KIP-966).
    pub elr: Vec<BrokerId>,
    pub last_known_elr: Vec<BrokerId>,
    pub mirror: Option<Arc<PartitionMirror>>,
    pub restore_point: Option<Arc<RestorePoint>>,
    /// The partition gains replicas up to this number as brokers join. It is 0 if somebody has
    /// chosen their number.
    pub wanted_replicas: i16,
    /// The partition was created while only its leader was up, and no other replica has joined yet.
    pub awaits_second_replica: bool,
    /// The replicas of which the leader is to hand over to one, in order of preference (D59).
    pub successors: Vec<BrokerId>,
    /// The leader epoch with which the partition was added to a topic of recovered metadata, or else 0.
    pub first_epoch: LeaderEpoch,
}

impl PartitionRegistration {
    /// Whether this is a copy that takes records only from its source.
    #[inline]
    pub fn is_closed(&self) -> bool {
        self.mirror.as_ref().is_some_and(|mirror| mirror.is_closed())
    }

    /// The cuts of a mirror that came after `epoch`, as one: with the lowest offset and the last epoch.
    #[inline]
    pub fn cut_after(&self, epoch: LeaderEpoch) -> Option<MirrorCut> {
        let cuts = &self.mirror.as_ref()?.cuts;
        let first = cuts.iter().find(|it| it.leader_epoch > epoch.0)?;
        Some(MirrorCut { offset: first.offset, ..*cuts.last()? })
    }

    /// The log directory of `broker`'s replica; nil if it is unassigned or the broker has no
    /// replica.
    pub fn replica_directory(&self, broker: BrokerId) -> Uuid {
        let index = self.replicas.iter().position(|id| *id == broker);
        index.and_then(|index| self.directories.get(index)).copied().unwrap_or_default()
    }

    /// Whether `id` can be elected without a loss of records.
    #[inline]
    pub fn is_electable(&self, id: BrokerId) -> bool {
        self.isr.contains(&id) || self.elr.contains(&id)
    }

    /// Whether no other broker than `id` can be elected without a loss of records.
    pub fn is_sole_candidate(&self, id: BrokerId) -> bool {
        let mut eligible = self.isr.iter().chain(&self.elr).peekable();
        self.replicas == [id] || (eligible.peek().is_some() && eligible.all(|it| *it == id))
    }

    pub fn is_reassigning(&self) -> bool {
        !self.adding_replicas.is_empty() || !self.removing_replicas.is_empty()
    }

    /// Whether `broker`'s replica is in one of `online_dirs`. An unassigned directory or an empty
    /// list counts as online.
    pub fn is_in_online_directory(&self, broker: BrokerId, online_dirs: &[Uuid]) -> bool {
        let directory = self.replica_directory(broker);
        directory.is_nil() || online_dirs.is_empty() || online_dirs.contains(&directory)
    }

    /// Whether a log with this `last_epoch` is of an earlier partition with the same topic id and index.
    ///
    /// Say that a restore brings `t-0` back without `t-1`, whose log of epoch 7 stays on a stopped broker.
    /// The `t-1` that is added afterwards begins with epoch 2 000, and must not take those records for its own.
    /// Only a mirror's source and a later restore can give it batches of earlier epochs.
    pub fn is_newer_than(&self, last_epoch: LeaderEpoch) -> bool {
        let has_only_own_epochs = self.mirror.is_none() && self.restore_point.is_none();
        // Kafka's logs may have batches without an epoch.
        has_only_own_epochs && (LeaderEpoch(0)..self.first_epoch).contains(&last_epoch)
    }

    /// A partition that begins anew, empty, jumps to the next multiple of this leader epoch.
    pub const RESTART_EPOCH_STEP: i32 = 1_000_000;

    /// The epoch in which an operator gave the only replica up as lost. A log of earlier epochs has
    /// other records at the same offsets.
    pub fn restart_epoch(&self) -> Option<LeaderEpoch> {
        Some(self.epoch_floor())
            .filter(|it| self.is_recovering && self.replicas.len() == 1 && it.0 > 0)
    }

    /// The latest epoch in which the partition may have begun anew.
    pub fn epoch_floor(&self) -> LeaderEpoch {
        LeaderEpoch(self.leader_epoch.0 - self.leader_epoch.0 % Self::RESTART_EPOCH_STEP)
    }
}

/// The type of a config resource. The numbers are those of Kafka's `ConfigResource.Type`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ConfigResourceType {
    Topic = 2,
    Broker = 4,
    BrokerLogger = 8,
    ClientMetrics = 16,
    Group = 32,
}

impl ConfigResourceType {
    /// Returns `None` for an unknown type.
    pub fn from_number(number: i8) -> Option<Self> {
        Some(match number {
            2 => Self::Topic,
            4 => Self::Broker,
            8 => Self::BrokerLogger,
            16 => Self::ClientMetrics,
            32 => Self::Group,
            _ => return None,
        })
    }
}

/// An entity that has configs. A broker's name is its id in decimal, and the empty name stands for
/// the cluster-wide default.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConfigResource {
    pub kind: ConfigResourceType,
    pub name: Arc<str>,
}

impl ConfigResource {
    pub fn topic(name: impl Into<Arc<str>>) -> Self {
        Self { kind: ConfigResourceType::Topic, name: name.into() }
    }

    pub fn broker(id: BrokerId) -> Self {
        Self { kind: ConfigResourceType::Broker, name: id.to_string().into() }
    }

    /// The resource that holds the cluster-wide dynamic defaults.
    pub fn all_brokers() -> Self {
        Self { kind: ConfigResourceType::Broker, name: "".into() }
    }

    pub fn group(id: impl Into<Arc<str>>) -> Self {
        Self { kind: ConfigResourceType::Group, name: id.into() }
    }
}

impl Image {
    /// Registered brokers, fenced ones included, by ascending id.
    pub fn brokers(&self) -> impl Iterator<Item = &Arc<BrokerRegistration>> {
        self.brokers.values()
    }

    pub fn has_several_brokers(&self) -> bool {
        self.brokers.len() > 1
    }

    pub fn broker(&self, id: BrokerId) -> Option<&Arc<BrokerRegistration>> {
        self.brokers.get(&id)
    }

    /// Registered controllers, by ascending id.
    pub fn controllers(&self) -> impl Iterator<Item = &Arc<ControllerRegistration>> {
        self.controllers.values()
    }

    pub fn controller(&self, id: BrokerId) -> Option<&Arc<ControllerRegistration>> {
        self.controllers.get(&id)
    }

    /// Whether `broker` is unfenced and its replica of `partition` is in an online directory.
    pub fn has_online_replica(&self, partition: &PartitionRegistration, broker: BrokerId) -> bool {
        let registration = self.broker(broker).filter(|registration| !registration.is_fenced);
        registration.is_some_and(|registration| {
            partition.is_in_online_directory(broker, &registration.log_dirs)
        })
    }

    /// The unfenced brokers, by ascending id. Only these are advertised to clients.
    pub fn alive_brokers(&self) -> impl Iterator<Item = &Arc<BrokerRegistration>> {
        self.brokers.values().filter(|broker| !broker.is_fenced)
    }

    pub fn topics(&self) -> &TopicsImage {
        &self.topics
    }

    /// Shorthand for [`TopicsImage::by_name`].
    pub fn topic(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.topics.by_name(name)
    }

    /// A resource's overrides, or `None` if it has none.
    pub fn configs(&self, resource: &ConfigResource) -> Option<&Arc<Configs>> {
        self.configs.get(resource)
    }

    /// A topic's overrides, or `None` if it has none.
    pub fn topic_configs(&self, name: &str) -> Option<&Arc<Configs>> {
        self.configs.get(&ConfigResource::topic(name))
    }

    /// All resources that have overrides, ordered by type and name.
    pub fn all_configs(&self) -> impl Iterator<Item = (&ConfigResource, &Arc<Configs>)> {
        self.configs.iter()
    }

    /// The resources of one type that have configs, by name.
    pub fn configs_of(
        &self,
        kind: ConfigResourceType,
    ) -> impl Iterator<Item = (&ConfigResource, &Arc<Configs>)> {
        let from_first = self.configs.range(ConfigResource { kind, name: Arc::default() }..);
        from_first.take_while(move |(resource, _)| resource.kind == kind)
    }

    /// Finalized features with a level above 0, by name.
    pub fn features(&self) -> impl Iterator<Item = (&Arc<str>, i16)> {
        self.features.iter().map(|(name, level)| (name, *level))
    }

    /// The finalized level of a feature, 0 when absent.
    pub fn feature_level(&self, name: &str) -> i16 {
        self.features.get(name).copied().unwrap_or(0)
    }

    /// Whether partitions may have more than one replica.
    pub fn has_replication(&self) -> bool {
        self.feature_level(REPLICATION_FEATURE) > 0
    }

    /// The first producer id that has not been allocated.
    pub fn next_producer_id(&self) -> i64 {
        self.producer_ids.as_ref().map_or(0, |block| block.next_producer_id)
    }

    /// The ids that this cluster leaves to the sources of its mirrors.
    pub fn skipped_producer_ids(&self) -> ProducerIdRange {
        self.producer_ids.as_ref().map(|block| block.skipped).unwrap_or_default()
    }

    /// The lost changes of a recovered quorum may have handed out producer ids. A new producer with
    /// one of those would have its first batches taken for repeats, so a recovery skips this many.
    pub const RECOVERY_PRODUCER_ID_GAP: i64 = 1 << 32;

    /// Whether committed changes may be missing. Ordinary use does not hand out so many ids.
    pub fn was_recovered(&self) -> bool {
        self.next_producer_id() - self.skipped_producer_ids().end >= Self::RECOVERY_PRODUCER_ID_GAP
    }
}

impl TopicsImage {
    pub fn by_name(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.by_id.get(self.ids_by_name.get(name)?)
    }

    pub fn id(&self, name: &str) -> Option<TopicId> {
        self.ids_by_name.get(name).copied()
    }

    pub fn by_id(&self, id: TopicId) -> Option<&Arc<TopicImage>> {
        self.by_id.get(&id)
    }

    /// All topics, ordered by name.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.ids_by_name.values().filter_map(|id| self.by_id.get(id))
    }

    /// All partitions with their topic and index, ordered by topic name.
    pub fn partitions(&self) -> impl Iterator<Item = (&TopicImage, i32, &PartitionRegistration)> {
        self.iter().flat_map(|topic| {
            topic.partitions.iter().map(|(index, partition)| (&**topic, *index, &**partition))
        })
    }

    /// How many partitions lack a leader, or a replica in their ISR that is not just being added.
    pub fn under_replicated_count(&self) -> usize {
        let is_short = |partition: &PartitionRegistration| {
            let is_missing =
                |id| !partition.isr.contains(id) && !partition.adding_replicas.contains(id);
            partition.leader.is_none() || partition.replicas.iter().any(is_missing)
        };
        self.partitions().filter(|(_, _, partition)| is_short(partition)).count()
    }

    /// All topic names, in ascending order.
    pub fn names(&self) -> impl Iterator<Item = &TopicName> {
        self.ids_by_name.keys()
    }

    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }
}

impl TopicImage {
    pub fn partition(&self, index: i32) -> Option<&Arc<PartitionRegistration>> {
        self.partitions.get(&index)
    }

    pub fn partition_count(&self) -> i32 {
        self.partitions.len() as i32
    }

    /// The replica count of partition 0, which Kafka reports as the topic's replication factor.
    pub fn replication_factor(&self) -> usize {
        self.partitions.get(&0).map_or(0, |partition| partition.replicas.len())
    }

    /// See [`PartitionRegistration::wanted_replicas`]. Added partitions get that of the first.
    pub fn wanted_replicas(&self) -> i16 {
        self.partitions.get(&0).map_or(0, |partition| partition.wanted_replicas)
    }

    /// The mirror of the first partition, which is closed first and opened last.
    pub fn mirror(&self) -> Option<&PartitionMirror> {
        self.partition(0)?.mirror.as_deref()
    }

    pub fn is_closed(&self) -> bool {
        self.mirror().is_some_and(PartitionMirror::is_closed)
    }

    /// Whether this is an internal topic, which clients may read but not produce to.
    pub fn is_internal(&self) -> bool {
        is_internal_topic(&self.name)
    }
}

pub const STREAMS_FEATURE: &str = "streams.version";
/// The feature whose level selects the transaction protocol (KIP-890).
pub const TXN_FEATURE: &str = "transaction.version";

/// Ottla's own feature. At level 0 every partition has one replica.
pub const REPLICATION_FEATURE: &str = "ottla.replication.version";

/// Ottla's own feature, which is finalized before the first ACL, SCRAM credential, delegation token
/// or client quota is written. It keeps out the releases that cannot read their records.
pub const SECURITY_FEATURE: &str = "ottla.security.version";

/// Ottla's own feature, which is finalized with the first mirror. It keeps out the releases that
/// would let clients write to a closed topic.
pub const MIRROR_FEATURE: &str = "ottla.mirror.version";

/// Ottla's own feature, which is finalized before the first upload. It keeps out the nodes that
/// cannot read the remote store.
pub const REMOTE_FEATURE: &str = "ottla.remote.version";

/// A node with `ottla.remote.backup` registers with this, so that the others learn of it. It has no level.
pub const BACKUP_FEATURE: &str = "ottla.remote.backup";

/// The features that the controller finalizes when they are first needed, and never lowers.
pub const AUTOMATIC_FEATURES: [&str; 3] = [SECURITY_FEATURE, MIRROR_FEATURE, REMOTE_FEATURE];

/// Kafka's `DirectoryId.LOST`. A replica with this directory lacks records that it once had.
pub const LOST_DIRECTORY_ID: Uuid = Uuid::from_u128(2);

/// The name of the metadata log. Clients cannot create a topic with this name.
pub const METADATA_TOPIC: &str = "__cluster_metadata";
/// The id by which a Fetch names the metadata log.
pub const METADATA_TOPIC_ID: Uuid = Uuid::from_u128(1);
/// The topic that stores groups and their committed offsets.
pub const GROUP_TOPIC: &str = "__consumer_offsets";
/// The topic that stores the state of transactions.
pub const TXN_TOPIC: &str = "__transaction_state";
/// The share coordinator's topic.
pub const SHARE_TOPIC: &str = "__share_group_state";
/// The topic of the schema registry. It is not internal, so that clients can back it up and restore it.
pub const SCHEMAS_TOPIC: &str = "_schemas";

/// Whether `name` is one of the topics in which Kafka stores coordinator state.
pub fn is_internal_topic(name: &str) -> bool {
    matches!(name, GROUP_TOPIC | TXN_TOPIC | SHARE_TOPIC)
}
