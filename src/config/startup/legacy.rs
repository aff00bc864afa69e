//! Keeps a node on its existing data if the first release parsed its settings differently.
//!
//! That release read every file as UTF-8 with `\n` line endings, and supported neither
//! `KAFKA_CFG_*` nor providers. A node that it started from such settings uses a different
//! directory or id than they specify. Parsing them correctly would start an empty node.

use std::path::{Path, PathBuf};

use super::sources::StartupSources;
use super::variables::{BITNAMI_PREFIX, OTTLA_PREFIX, key_for_variable};
use crate::keys::broker::LogKeys;
use crate::keys::table::RawConfig;
use crate::lookup::is_visible;
use crate::properties::{self, PropertyLine};
use crate::static_config::{ConfigOrigin, StaticConfig};
use crate::validation::roles::BOOTSTRAP_SERVERS_KEY;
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

/// Restores the legacy values of [`IDENTITY_KEYS`] if they refer to an existing node and the
/// correctly parsed values do not. Returns the keys that were overridden.
pub(crate) fn preserve_identity(
    statics: &mut StaticConfig,
    sources: &StartupSources,
) -> Vec<&'static str> {
    let legacy = parse_as_first_release(sources);
    let keys = IDENTITY_KEYS.iter().copied();
    let mut differing: Vec<_> =
        keys.filter(|key| legacy.raw_value(key) != statics.raw_value(key)).collect();
    if differing.is_empty()
        || !refers_to_existing_node(&legacy, sources)
        || refers_to_existing_node(statics, sources)
    {
        return Vec::new();
    }
    // If the correct settings have a metadata log of their own, never switch to another node's,
    // even if a log directory is new or missing.
    if let Some(metadata_dir) = existing_metadata_dir(statics, sources)
        && Some(metadata_dir) != existing_metadata_dir(&legacy, sources)
    {
        return Vec::new();
    }
    differing.iter().for_each(|key| statics.copy_from(&legacy, key));
    // This key refers to the intended directories, so it would now fail validation.
    let cordoned_key = "cordoned.log.dirs";
    if differing.iter().any(|key| key.starts_with("log.dir")) && statics.contains(cordoned_key) {
        statics.remove(cordoned_key);
        differing.push(cordoned_key);
    }
    differing
}

/// Returns the settings without the bootstrap servers, if they may be those of a single node from
/// the releases that ignored this key: it has run before, or it names only one server.
pub(crate) fn without_bootstrap_servers(
    statics: &StaticConfig,
    sources: &StartupSources,
) -> Option<StaticConfig> {
    let node = statics.preview_node().filter(|node| !node.needs_other_nodes())?;
    let is_single_node = node.controller_quorum_bootstrap_servers.len() == 1
        || existing_metadata_dir(statics, sources).is_some();
    let mut statics = statics.clone();
    statics.remove(BOOTSTRAP_SERVERS_KEY)?;
    is_single_node.then_some(statics)
}

fn parse_as_first_release(sources: &StartupSources) -> StaticConfig {
    let mut statics = StaticConfig::default();
    if let Some((path, bytes)) = &sources.file {
        // The first release read the escape of a surrogate literally, without its backslash.
        let mut text = String::from_utf8_lossy(bytes).into_owned();
        for digit in "89abcdefABCDEF".chars() {
            for letters in [format!("ud{digit}"), format!("uD{digit}")] {
                text = text.replace(&format!("\\{letters}"), &letters);
            }
        }
        for (line, key, value) in properties::parse(&text) {
            statics.set(key, value, ConfigOrigin::File { path: path.clone(), line });
        }
    }
    for (name, value) in &sources.variables {
        let was_supported = !name.starts_with(BITNAMI_PREFIX) && !name.starts_with(OTTLA_PREFIX);
        if let Some(key) = key_for_variable(name).filter(|_| was_supported) {
            statics.set(key, value, ConfigOrigin::Variable(name.clone()));
        }
    }
    sources.apply_arguments(&mut statics);
    statics
}

/// Whether Ottla has already run on the configured directories with the configured ids.
pub(crate) fn refers_to_existing_node(statics: &StaticConfig, sources: &StartupSources) -> bool {
    let identity = identity_settings(statics);
    let Ok(log) = LogKeys::read(&identity) else { return false };
    let setting = |key: &str| identity.raw_value(key).map(str::trim);
    let has_matching_ids = |dir: &String| {
        let Some(stored) = read_meta_properties(&sources.files, dir) else { return false };
        stored.iter().all(|(_, name, value)| match name.as_str() {
            "node.id" => setting("node.id") == Some(value),
            "cluster.id" => setting("ottla.cluster.id").is_none_or(|id| id == value),
            _ => true,
        })
    };
    existing_metadata_dir(statics, sources).is_some()
        && log.directories().iter().all(has_matching_ids)
}

/// The lines of a log directory's `meta.properties`, or `None` if it cannot be read.
pub(crate) fn read_meta_properties(files: &Files, dir: &str) -> Option<Vec<PropertyLine>> {
    let bytes = files.read(&Path::new(dir).join("meta.properties")).ok()?;
    Some(properties::parse(&String::from_utf8_lossy(&bytes)))
}

/// The configured directory of the metadata log, if it exists.
fn existing_metadata_dir(statics: &StaticConfig, sources: &StartupSources) -> Option<PathBuf> {
    let identity = identity_settings(statics);
    let log = LogKeys::read(&identity).ok()?;
    let parent = identity.raw_value("metadata.log.dir").unwrap_or(&log.directories()[0]).trim();
    let dir = Path::new(parent).join(METADATA_DIR_NAME);
    // If the disk fails, the startup must stay with this directory and report the error.
    let may_exist = is_visible(&sources.files, &dir).unwrap_or(true);
    // The two parsers may yield a relative and an absolute path for the same directory.
    may_exist.then(|| std::path::absolute(&dir).unwrap_or(dir))
}

fn identity_settings(statics: &StaticConfig) -> StaticConfig {
    let mut identity = StaticConfig::default();
    IDENTITY_KEYS.iter().for_each(|key| identity.copy_from(statics, key));
    identity.apply_ottla_defaults();
    identity
}
