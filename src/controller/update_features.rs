//! UpdateFeatures: upgrades or downgrades finalized feature levels. A request is atomic.
//!
//! `ottla.replication.version=1` keeps out releases without replication, which would acknowledge
//! records that no follower has. An export to Kafka drops this feature and Ottla's other ones.

use indexmap::IndexMap;

use super::bootstrap::{ELR_FEATURE, KRAFT_FEATURE, METADATA_FEATURE};
use super::brokers::ControllerSoftState;
use super::error::{ControllerError, FeatureLevelError, FeatureUpdateError};
use super::machine::{ControllerContext, ControllerRequest, ControllerResult};
use super::min_isr;
use super::registration::supports_controller_registration;
use super::request::{FeatureUpdate, UpdateFeaturesParams};
use ottla_base::common::BrokerId;
use ottla_metadata::{
    AUTOMATIC_FEATURES, ConfigResourceType, FeatureRange, Image, MIN_ISR_KEY, MinIsrOrigin,
    REPLICATION_FEATURE,
};
use ottla_protocol::records::metadata::{FeatureLevelRecord, MetadataRecord};

/// The metadata versions that changed the record format, and so cannot be downgraded past. Source:
/// `MetadataVersion` in Kafka 4.4.
const METADATA_FORMAT_CHANGES: &[i16] = &[7, 8, 11, 13, 14, 15, 17, 23, 30, 32, 33];

/// The metadata version that added the ELR fields to partition records.
const ELR_METADATA_VERSION_MIN: i16 = 23;

/// Kafka's `FeatureUpdate.UpgradeType`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum UpgradeType {
    Upgrade,
    SafeDowngrade,
    UnsafeDowngrade,
}

impl UpgradeType {
    fn from_number(number: i8) -> Option<Self> {
        Some(match number {
            1 => Self::Upgrade,
            2 => Self::SafeDowngrade,
            3 => Self::UnsafeDowngrade,
            _ => return None,
        })
    }
}

impl ControllerRequest for UpdateFeaturesParams {
    type Response = Result<(), ControllerError>;

    fn plan(
        &self,
        image: &Image,
        _soft: &mut ControllerSoftState,
        cx: &ControllerContext<'_>,
    ) -> ControllerResult<Self::Response> {
        // If a feature is repeated, the last update wins and keeps the position of the first.
        let updates: IndexMap<&str, _> = self.updates.iter().map(|it| (&*it.feature, it)).collect();
        let proposed_level =
            |feature| updates.get(feature).map_or(image.feature_level(feature), |it| it.level);
        let mut records = Vec::new();
        for (&feature, &&FeatureUpdate { level, upgrade_type, .. }) in &updates {
            if let Err(error) =
                validate_update(image, &self.voters, feature, level, upgrade_type, cx)
            {
                return ControllerResult::from_error(error);
            }
            if feature == ELR_FEATURE
                && level > 0
                && proposed_level(METADATA_FEATURE) < ELR_METADATA_VERSION_MIN
            {
                let reason = FeatureLevelError::MetadataVersionTooLow {
                    feature: ELR_FEATURE,
                    level,
                    metadata: ELR_METADATA_VERSION_MIN,
                };
                return ControllerResult::from_error(invalid_level(feature, level, reason));
            }
            let record = FeatureLevelRecord { name: feature.into(), feature_level: level };
            records.push(record.into());
        }
        if self.validate_only {
            return ControllerResult::without_records(Ok(()));
        }
        if updates.get(ELR_FEATURE).is_some_and(|update| update.level > 0) {
            records.splice(0..0, unify_min_isr(image, cx));
        }
        ControllerResult { records, response: Ok(()) }
    }
}

fn validate_update(
    image: &Image,
    voters: &[BrokerId],
    feature: &str,
    level: i16,
    upgrade_type: i8,
    cx: &ControllerContext<'_>,
) -> Result<(), FeatureUpdateError> {
    let current = image.feature_level(feature);
    let fail = |reason| Err(invalid_level(feature, level, reason));
    let Some(upgrade_type) = UpgradeType::from_number(upgrade_type) else {
        return fail(FeatureLevelError::UnknownUpgradeType);
    };
    if level < 0 {
        return fail(FeatureLevelError::Negative);
    }
    check_support(image, voters, feature, level, cx).or_else(fail)?;
    if level < current && upgrade_type == UpgradeType::Upgrade {
        return fail(FeatureLevelError::DowngradeNotAllowed);
    }
    if level > current && upgrade_type != UpgradeType::Upgrade {
        return fail(FeatureLevelError::DowngradeToNewer);
    }
    // The log keeps the records of an ACL or a credential even after it is deleted.
    if (feature == KRAFT_FEATURE || AUTOMATIC_FEATURES.contains(&feature)) && level < current {
        return fail(FeatureLevelError::Irreversible);
    }
    if feature == METADATA_FEATURE {
        let is_lossy =
            METADATA_FORMAT_CHANGES.iter().any(|change| (level + 1..=current).contains(change));
        return match (is_lossy, upgrade_type) {
            (false, _) => Ok(()),
            (true, UpgradeType::UnsafeDowngrade) => {
                Err(FeatureUpdateError::UnsafeDowngrade { from: current, to: level })
            }
            (true, _) => Err(FeatureUpdateError::LossyDowngrade { from: current, to: level }),
        };
    }
    if feature == REPLICATION_FEATURE && level == 0 {
        let mut partitions = image.topics().partitions();
        if let Some((topic, ..)) = partitions.find(|(.., it)| it.replicas.len() > 1) {
            return fail(FeatureLevelError::Replicated(topic.name.clone()));
        }
    }
    if !cx.inputs.features.iter().any(|known| *known.name == *feature) {
        return fail(FeatureLevelError::UnknownFeature(feature.to_owned()));
    }
    Ok(())
}

/// Checks that this controller and every registered node support `level`, and that every voter has
/// registered. A node that does not know the feature supports only level 0.
pub(super) fn check_support(
    image: &Image,
    voters: &[BrokerId],
    feature: &str,
    level: i16,
    cx: &ControllerContext<'_>,
) -> Result<(), FeatureLevelError> {
    let range_in = |ranges: &[FeatureRange]| {
        let range = ranges.iter().find(|range| *range.name == *feature);
        range.map_or((0, 0), |range| (range.min, range.max))
    };
    let local = ("Local controller", cx.inputs.node_id.0, range_in(&cx.inputs.features));
    let brokers = image.brokers().map(|node| ("Broker", node.id.0, range_in(&node.features)));
    let controllers = image.controllers().filter(|node| node.id != cx.inputs.node_id);
    let controllers = controllers.map(|node| ("Controller", node.id.0, range_in(&node.features)));
    for (role, id, (min, max)) in std::iter::once(local).chain(brokers).chain(controllers) {
        match (min..=max).contains(&level) {
            true => {}
            false if max == 0 => return Err(FeatureLevelError::NotSupported { role, id }),
            false => return Err(FeatureLevelError::OutOfRange { role, id, min, max }),
        }
    }
    let is_unregistered =
        |id: &&BrokerId| **id != cx.inputs.node_id && image.controller(**id).is_none();
    match voters.iter().find(is_unregistered).filter(|_| supports_controller_registration(image)) {
        Some(id) => Err(FeatureLevelError::UnregisteredVoter(*id)),
        None => Ok(()),
    }
}

/// The record that enables replication as `image` gets its second broker. A cluster that had several
/// brokers before replication existed stays without it until an operator raises the level.
pub(super) fn enable_replication(image: &Image) -> Option<MetadataRecord> {
    let is_due = image.brokers().count() == 2 && !image.has_replication();
    is_due.then(|| FeatureLevelRecord { name: REPLICATION_FEATURE.into(), feature_level: 1 }.into())
}

fn invalid_level(feature: &str, level: i16, reason: FeatureLevelError) -> FeatureUpdateError {
    FeatureUpdateError::Level { feature: feature.to_owned(), level, reason }
}

/// Returns the records that make all brokers agree on `min.insync.replicas`, as ELR requires.
/// Per-broker overrides are removed, and a missing cluster-wide value is set to this controller's
/// static one.
fn unify_min_isr(image: &Image, cx: &ControllerContext<'_>) -> Vec<MetadataRecord> {
    let with_min_isr = image.all_configs().filter(|(resource, overrides)| {
        resource.kind == ConfigResourceType::Broker && overrides.contains_key(MIN_ISR_KEY)
    });
    let (cluster, brokers): (Vec<_>, Vec<_>) =
        with_min_isr.map(|(resource, _)| &*resource.name).partition(|name| name.is_empty());
    let mut records = Vec::new();
    if cluster.is_empty() {
        // An empty image has no dynamic values, so this yields the static one.
        let static_value = cx.inputs.rules.min_insync_replicas(&Image::default());
        records.push(min_isr::derived_record(static_value as i32, MinIsrOrigin::Files));
    }
    records.extend(brokers.into_iter().map(min_isr::removal_record));
    records
}
