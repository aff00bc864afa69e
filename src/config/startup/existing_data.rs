//! Looks for a node's data before its directories are opened, and keeps it from starting empty
//! beside that data.

use std::path::{Path, PathBuf};

use super::sources::StartupSources;
use super::variables::{BITNAMI_PREFIX, OTTLA_PREFIX, key_for_variable};
use crate::error::ConfigError;
use crate::keys::broker::LogKeys;
use crate::keys::table::RawConfig;
use crate::lookup::is_visible;
use crate::properties::{self, PropertyLine};
use crate::static_config::{ConfigOrigin, StaticConfig};
use ottla_base::common::decode_properties;
use ottla_base::env::Files;

/// The directory of the quorum's log, inside the metadata directory.
pub const METADATA_DIR_NAME: &str = "__ottla_metadata";
/// The directory in which Kafka keeps its metadata log.
pub const KAFKA_METADATA_DIR_NAME: &str = "__cluster_metadata-0";

/// The keys that determine a node's identity and the location of its data.
pub(crate) const IDENTITY_KEYS: &[&str] = &[
    "log.dirs",
    "log.dir",
    "metadata.log.dir",
    "node.id",
    "broker.id",
    "controller.quorum.voters",
    "ottla.cluster.id",
];

/// Refuses to start an empty node if its data is where an earlier release took these settings to put
/// it. For example, `log.dirs=/müll` in UTF-8 names `/mÃ¼ll` now if a comment has a byte of Latin-1.
pub(crate) fn check_no_data_is_left_behind(
    statics: &StaticConfig,
    sources: &StartupSources,
) -> Result<(), ConfigError> {
    let Some(dir) = metadata_parent(statics) else { return Ok(()) };
    // If the disk fails, the startup must stay with this directory and report the error.
    let is_used = |name| is_visible(&sources.files, &dir.join(name)).unwrap_or(true);
    let is_only_broker = statics.preview_node().is_some_and(|node| !node.has_controller_role());
    if is_used(if is_only_broker { "meta.properties" } else { METADATA_DIR_NAME }) {
        return Ok(());
    }
    let has_metadata =
        |dir: &PathBuf| is_visible(&sources.files, &dir.join(METADATA_DIR_NAME)).unwrap_or(false);
    match metadata_parent(&read_literally(sources)).filter(has_metadata) {
        None => Ok(()),
        Some(old_dir) => Err(ConfigError::rule_with_hint(
            format!(
                "`{}` is empty, but `{}` has a node's data, and an earlier release may have \
                 read these settings differently",
                dir.display(),
                old_dir.display()
            ),
            "name that directory in `log.dirs`, with the `node.id` in its `meta.properties`, and save \
             any file of settings as UTF-8; to start empty, move the directory away",
        )),
    }
}

/// The settings if the file is UTF-8 with `\n` and without surrogate pairs, and if neither providers
/// nor, outside the image, the variables `KAFKA_CFG_*` and `OTTLA_*` count.
fn read_literally(sources: &StartupSources) -> StaticConfig {
    let mut statics = StaticConfig::default();
    if let Some((path, bytes)) = &sources.file {
        let text = String::from_utf8_lossy(bytes).replace("\\uD", "uD").replace("\\ud", "ud");
        for (line, key, value) in properties::parse(&text) {
            statics.set(key, value, ConfigOrigin::File { path: path.clone(), line });
        }
    }
    for (name, value) in &sources.variables {
        let has_later_prefix = name.starts_with(BITNAMI_PREFIX) || name.starts_with(OTTLA_PREFIX);
        let counts = sources.applies(name) && (sources.is_image() || !has_later_prefix);
        if let Some(key) = key_for_variable(name).filter(|_| counts) {
            statics.set(key, value, ConfigOrigin::Variable(name.clone()));
        }
    }
    sources.apply_arguments(&mut statics);
    statics
}

/// The lines of a log directory's `meta.properties`, or `None` if it cannot be read.
pub(crate) fn read_meta_properties(files: &Files, dir: &str) -> Option<Vec<PropertyLine>> {
    let bytes = files.read(&Path::new(dir).join("meta.properties")).ok()?;
    Some(properties::parse(&decode_properties(&bytes).ok()?))
}

/// The directory that has the metadata log's, or `None` if the settings are invalid.
fn metadata_parent(statics: &StaticConfig) -> Option<PathBuf> {
    let mut identity = StaticConfig::default();
    IDENTITY_KEYS.iter().for_each(|key| identity.copy_from(statics, key));
    identity.apply_ottla_defaults();
    let log = LogKeys::read(&identity).ok()?;
    Some(identity.raw_value("metadata.log.dir").unwrap_or(&log.directories()[0]).trim().into())
}
