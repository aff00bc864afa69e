//! The replicas and the minimum ISR of a topic for which nobody has set them (D19).
//!
//! A node states in its registration what its own file says, so that the controller knows all files.

use crate::{BrokerRegistration, ConfigResource, FeatureRange, Image, PartitionRegistration};

pub const MIN_ISR_KEY: &str = "min.insync.replicas";
/// With this many replicas and [`DEFAULT_MIN_ISR`], writes go on without any one of them.
pub const DEFAULT_REPLICATION_FACTOR: i16 = 3;
pub const DEFAULT_MIN_ISR: i32 = 2;
/// A throwaway broker registers with this. It has no level.
pub const THROWAWAY_FEATURE: &str = "ottla.throwaway";

/// A setting that a node states as a feature without a level, whose maximum is the value.
#[derive(Debug, Clone, Copy)]
pub enum StatedSetting {
    ReplicationFactor,
    MinIsr,
}

impl StatedSetting {
    fn feature_name(self) -> &'static str {
        match self {
            Self::ReplicationFactor => "ottla.setting.default.replication.factor",
            Self::MinIsr => "ottla.setting.min.insync.replicas",
        }
    }

    pub fn to_feature(self, value: i32) -> FeatureRange {
        let max = value.clamp(1, i16::MAX.into()) as i16;
        FeatureRange { name: self.feature_name().into(), min: 0, max }
    }

    pub fn value_in(self, features: &[FeatureRange]) -> Option<i32> {
        let feature = features.iter().find(|it| *it.name == *self.feature_name())?;
        Some(feature.max.into())
    }
}

/// Where the cluster's stored `min.insync.replicas` comes from. The numbers are those of the record.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum MinIsrOrigin {
    /// Kafka or an earlier release has stored it, or it is a 1 that no operator has stored.
    #[default]
    Unknown = 0,
    /// Nobody has set it, so it counts only where [`PartitionRegistration::takes_default_min_isr`].
    Default = 1,
    Files = 2,
    /// It was set as with `kafka-configs`.
    Operator = 3,
}

impl MinIsrOrigin {
    pub(super) fn from_number(number: i8) -> Self {
        let known = [Self::Default, Self::Files, Self::Operator];
        known.into_iter().find(|it| *it as i8 == number).unwrap_or_default()
    }
}

impl BrokerRegistration {
    /// Its data may end with it, so beside lasting brokers it gets no replicas unasked.
    pub fn is_throwaway(&self) -> bool {
        self.features.iter().any(|it| *it.name == *THROWAWAY_FEATURE)
    }
}

impl PartitionRegistration {
    /// The replicas that no reassignment is still adding.
    #[inline]
    fn established_count(&self) -> usize {
        self.replicas.len() - self.adding_replicas.len()
    }

    /// Whether the partition has three replicas, of which two have been in sync.
    #[inline]
    pub fn takes_default_min_isr(&self) -> bool {
        self.established_count() >= DEFAULT_REPLICATION_FACTOR as usize
            && !self.awaits_second_replica
    }

    /// The highest minimum ISR that applies. Replicas that are added unasked must stop no writes.
    #[inline]
    pub fn min_isr_max(&self) -> usize {
        if self.wanted_replicas > 0 { self.established_count() } else { self.replicas.len() }
    }
}

impl Image {
    pub fn min_isr_origin(&self) -> MinIsrOrigin {
        self.min_isr_origin
    }

    pub fn stored_min_isr(&self) -> Option<i32> {
        self.configs(&ConfigResource::all_brokers())?.get(MIN_ISR_KEY)?.trim().parse().ok()
    }

    /// Whether the stored value follows the nodes' files, and so overrides none of them.
    pub fn is_min_isr_derived(&self) -> bool {
        match self.min_isr_origin {
            MinIsrOrigin::Operator => false,
            MinIsrOrigin::Unknown => self.stored_min_isr() <= Some(1),
            MinIsrOrigin::Default | MinIsrOrigin::Files => true,
        }
    }

    fn own_min_isr(&self, topic: &str) -> Option<usize> {
        self.topic_configs(topic)?.get(MIN_ISR_KEY)?.trim().parse().ok()
    }

    /// Whether `topic` inherits a `min.insync.replicas` that nobody has set.
    pub fn has_default_min_isr(&self, topic: &str) -> bool {
        self.min_isr_origin == MinIsrOrigin::Default && self.own_min_isr(topic).is_none()
    }

    /// The `min.insync.replicas` of a partition of `topic`, where the broker's is `inherited`.
    pub fn min_isr(
        &self,
        topic: &str,
        partition: &PartitionRegistration,
        inherited: usize,
    ) -> usize {
        if self.has_default_min_isr(topic) && !partition.takes_default_min_isr() {
            return 1;
        }
        self.own_min_isr(topic).unwrap_or(inherited)
    }

    /// The highest `default.replication.factor` in the brokers' files, or Kafka's in a throwaway cluster.
    pub fn stated_replication_factor(&self) -> Option<i32> {
        let stated =
            self.brokers().filter_map(|it| StatedSetting::ReplicationFactor.value_in(&it.features));
        stated.max().or_else(|| self.is_throwaway().then_some(1))
    }

    /// Whether Kafka's defaults apply. One throwaway broker must not lower those of a lasting cluster.
    pub fn is_throwaway(&self) -> bool {
        !self.brokers.is_empty() && self.brokers().all(|it| it.is_throwaway())
    }

    /// About how many replicas a new topic gets. `own` is the factor that is set on this node.
    pub fn default_replication_factor(&self, own: Option<i32>) -> i32 {
        let fitting = self.brokers.len().clamp(1, DEFAULT_REPLICATION_FACTOR as usize) as i32;
        own.or_else(|| self.stated_replication_factor()).unwrap_or(fitting)
    }
}
