//! Keeps a node on its data where the first release read the same settings differently.
//!
//! That release took every file for UTF-8 with `\n` between its lines, and knew neither
//! `KAFKA_CFG_*` nor providers. A node that it started from such settings has its data in another
//! directory, or under another id, than they say. Read correctly, they would start an empty node.

use std::path::{Path, PathBuf};

use super::broker::LogKeys;
use super::load::StartupSources;
use super::properties;
use super::source::{ConfigOrigin, StaticConfig};
use super::table::RawConfig;
use super::variables::{BITNAMI_PREFIX, OTTLA_PREFIX, key_for_variable};

/// Directory of the quorum's log, below the metadata directory.
pub const METADATA_DIR_NAME: &str = "__ottla_metadata";

/// The keys that say where a node's data is, and whose it is.
pub(super) const IDENTITY_KEYS: &[&str] = &[
    "log.dirs",
    "log.dir",
    "metadata.log.dir",
    "node.id",
    "broker.id",
    "controller.quorum.voters",
    "ottla.cluster.id",
];

/// Goes back to the legacy reading of [`IDENTITY_KEYS`] if that names an existing node and the
/// correct reading does not. Returns the keys that were overruled.
pub(super) fn preserve_identity(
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
    // A node of its own is never left for another one, also when one of its disks is new or missing.
    if let Some(own) = existing_metadata_dir(statics, sources)
        && Some(own) != existing_metadata_dir(&legacy, sources)
    {
        return Vec::new();
    }
    differing.iter().for_each(|key| statics.copy_from(&legacy, key));
    // It names the directories as they were meant, and would stop the start.
    let cordons = "cordoned.log.dirs";
    if differing.iter().any(|key| key.starts_with("log.dir")) && statics.contains(cordons) {
        statics.remove(cordons);
        differing.push(cordons);
    }
    differing
}

fn parse_as_first_release(sources: &StartupSources) -> StaticConfig {
    let mut statics = StaticConfig::default();
    if let Some((path, bytes)) = &sources.file {
        // The escape of a surrogate stood for its letters.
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
        let was_known = !name.starts_with(BITNAMI_PREFIX) && !name.starts_with(OTTLA_PREFIX);
        if let Some(key) = key_for_variable(name).filter(|_| was_known) {
            statics.set(key, value, ConfigOrigin::Variable(name.clone()));
        }
    }
    sources.apply_arguments(&mut statics);
    statics
}

/// Whether Ottla has run on the directories that these settings name, with the ids that they name.
pub(super) fn refers_to_existing_node(statics: &StaticConfig, sources: &StartupSources) -> bool {
    let identity = identity_settings(statics);
    let Ok(log) = LogKeys::read(&identity) else { return false };
    let setting = |key: &str| identity.raw_value(key).map(str::trim);
    let is_its_own = |dir: &String| {
        let Ok(bytes) = sources.files.read(&Path::new(dir).join("meta.properties")) else {
            return false;
        };
        let stored = properties::parse(&String::from_utf8_lossy(&bytes));
        stored.iter().all(|(_, name, value)| match name.as_str() {
            "node.id" => setting("node.id") == Some(value),
            "cluster.id" => setting("ottla.cluster.id").is_none_or(|id| id == value),
            _ => true,
        })
    };
    existing_metadata_dir(statics, sources).is_some() && log.directories().iter().all(is_its_own)
}

/// The directory of the metadata log that these settings name, if it exists.
fn existing_metadata_dir(statics: &StaticConfig, sources: &StartupSources) -> Option<PathBuf> {
    let identity = identity_settings(statics);
    let log = LogKeys::read(&identity).ok()?;
    let parent = identity.raw_value("metadata.log.dir").unwrap_or(&log.directories()[0]).trim();
    let dir = Path::new(parent).join(METADATA_DIR_NAME);
    // One directory may be written as `data` in one reading and with its whole path in the other.
    sources.files.exists(&dir).then(|| std::path::absolute(&dir).unwrap_or(dir))
}

fn identity_settings(statics: &StaticConfig) -> StaticConfig {
    let mut identity = StaticConfig::default();
    IDENTITY_KEYS.iter().for_each(|key| identity.copy_from(statics, key));
    identity.apply_ottla_defaults();
    identity
}
