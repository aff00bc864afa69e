//! `--as-kafka`: the release that the setting names, and the feature levels that go with it.

use super::TestError;
use ottla_base::common::IntoBTree;
use ottla_config::BrokerConfig;
use ottla_controller::security::TOKENS_METADATA_VERSION;
use ottla_controller::{FEATURES, FeatureLevels, METADATA_FEATURE};
use ottla_metadata::Image;
use ottla_protocol::releases::KafkaRelease;

/// # Errors
/// The setting names no known release.
pub(super) fn configured_release(config: &BrokerConfig) -> Result<Option<KafkaRelease>, TestError> {
    let name = config.ottla.test_as_kafka.as_deref();
    name.map(str::parse)
        .transpose()
        .map_err(|error| TestError::Invalid(format!("`--as-kafka` (ottla.test.as.kafka): {error}")))
}

/// The levels that the release gives a new cluster, or `None` without `--as-kafka`.
pub(crate) fn release_feature_levels(config: &BrokerConfig) -> Option<FeatureLevels> {
    let release = configured_release(config).ok()??;
    Some(FEATURES.iter().map(|it| (it.name, founding_level(release, it.name))).into_btree_map())
}

/// With ZooKeeper, all releases had SCRAM users and tokens. ApiVersions shows the release's own level.
fn founding_level(release: KafkaRelease, feature: &str) -> i16 {
    let level_min = if feature == METADATA_FEATURE { TOKENS_METADATA_VERSION } else { 0 };
    release.default_level(feature).max(level_min)
}

/// Levels cannot be lowered, and clients that saw newer ones would use what the release lacks.
pub(super) fn check_feature_levels(config: &BrokerConfig, image: &Image) -> Result<(), TestError> {
    let level = image.feature_level(METADATA_FEATURE);
    match configured_release(config)?.filter(|it| founding_level(*it, METADATA_FEATURE) < level) {
        Some(release) => Err(TestError::Invalid(format!(
            "the data directory has the features of a newer Kafka than {release}; with \
             `--as-kafka`, add `--ephemeral` or give an empty `--data-dir`"
        ))),
        None => Ok(()),
    }
}
