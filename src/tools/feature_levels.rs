//! The releases and features of Kafka 4.4, whether or not Ottla supports them. This implements
//! `version-mapping` and `feature-dependencies` for both `kafka-storage` and `kafka-features`.

use std::fmt;

use super::{Output, ToolError, ToolResult, ensure, java};

pub const METADATA_VERSION: &str = "metadata.version";
pub const KRAFT_VERSION: &str = "kraft.version";

/// The names of the levels of `metadata.version`, from the oldest on.
const RELEASES: &[&str] = &[
    "3.3-IV3", "3.4-IV0", "3.5-IV0", "3.5-IV1", "3.5-IV2", "3.6-IV0", "3.6-IV1", "3.6-IV2",
    "3.7-IV0", "3.7-IV1", "3.7-IV2", "3.7-IV3", "3.7-IV4", "3.8-IV0", "3.9-IV0", "4.0-IV0",
    "4.0-IV1", "4.0-IV2", "4.0-IV3", "4.1-IV0", "4.1-IV1", "4.2-IV0", "4.2-IV1", "4.3-IV0",
    "4.4-IV0", "4.4-IV1", "4.4-IV2", "4.5-IV0",
];

/// A known level of `metadata.version`, displayed as its release name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct MetadataVersion(i16);

impl MetadataVersion {
    const OLDEST: Self = Self(7);
    pub const LATEST_PRODUCTION: Self = Self(33);
    pub const LATEST_TESTING: Self = Self(34);

    pub fn from_level(level: i16) -> Option<Self> {
        (Self::OLDEST.0..=Self::LATEST_TESTING.0).contains(&level).then_some(Self(level))
    }

    /// Reads `3.7-IV2`, or `3.7` and `3.7.1`, which stand for the last level of a stable release.
    pub fn parse(text: &str, newest: Self) -> ToolResult<Self> {
        let name = java::join(text.split('.').take(2), ".");
        let is_match = |version: &Self| match version.name().strip_prefix(&name) {
            Some("") => true,
            Some(rest) => rest.starts_with('-') && *version <= Self::LATEST_PRODUCTION,
            None => false,
        };
        let versions = (Self::OLDEST.0..=newest.0).map(Self);
        versions.clone().rfind(is_match).ok_or_else(|| {
            ToolError::message(format!(
                "Unknown metadata.version '{text}'. Supported metadata.version are: {}",
                java::join(versions, ", ")
            ))
        })
    }

    pub fn level(self) -> i16 {
        self.0
    }

    fn name(self) -> &'static str {
        RELEASES[usize::from(self.0.abs_diff(Self::OLDEST.0))]
    }
}

impl fmt::Display for MetadataVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// A feature other than `metadata.version`.
pub struct Feature {
    pub name: &'static str,
    /// For each level from 1 on, the `metadata.version` since which new clusters have it.
    default_since: &'static [i16],
    /// The `metadata.version` that its levels above 0 need.
    dependency: Option<i16>,
}

/// All features, in the order in which Kafka prints them.
#[rustfmt::skip]
pub const FEATURES: &[Feature] = &[
    Feature { name: KRAFT_VERSION,                      default_since: &[21],     dependency: None },
    Feature { name: "transaction.version",              default_since: &[24, 24], dependency: None },
    Feature { name: "group.version",                    default_since: &[22],     dependency: None },
    Feature { name: "eligible.leader.replicas.version", default_since: &[26],     dependency: Some(23) },
    Feature { name: "share.version",                    default_since: &[28, 31], dependency: None },
    Feature { name: "streams.version",                  default_since: &[29],     dependency: None },
];

impl Feature {
    pub fn from_name(name: &str) -> Option<&'static Self> {
        FEATURES.iter().find(|feature| feature.name == name)
    }

    pub fn default_level(&self, version: MetadataVersion) -> i16 {
        self.default_since.iter().map(|since| i16::from(*since <= version.0)).sum()
    }

    pub fn has_level(&self, level: i16) -> bool {
        usize::try_from(level).is_ok_and(|level| level <= self.default_since.len())
    }

    pub fn dependency(&self, level: i16) -> Option<MetadataVersion> {
        self.dependency.filter(|_| level > 0).map(MetadataVersion)
    }
}

/// Reads the value of `--feature`.
pub fn parse_name_and_level(text: &str) -> ToolResult<(&str, i16)> {
    let parse_error = |reason: &str| {
        ToolError::runtime(format!("Can't parse feature=level string {text}: {reason}."))
    };
    let (name, level) = text.split_once('=').ok_or_else(|| parse_error("equals sign not found"))?;
    let level = level.trim();
    let level =
        level.parse().map_err(|_| parse_error(&format!("unable to parse {level} as a short")))?;
    Ok((name.trim(), level))
}

pub fn print_version_mapping(release: Option<&str>, out: &mut Output) -> ToolResult {
    let release = release.unwrap_or(MetadataVersion::LATEST_PRODUCTION.name());
    let version = MetadataVersion::parse(release, MetadataVersion::LATEST_TESTING)?;
    writeln!(out, "{METADATA_VERSION}={} ({release})", version.0)?;
    FEATURES.iter().try_for_each(|it| writeln!(out, "{}={}", it.name, it.default_level(version)))
}

pub fn print_dependencies(name: &str, level: i16, out: &mut Output) -> ToolResult {
    if name == METADATA_VERSION {
        let version = MetadataVersion::from_level(level)
            .ok_or_else(|| ToolError::message(format!("Unknown {name} {level}")))?;
        return writeln!(out, "{name}={level} ({version}) has no dependencies.");
    }
    let feature = Feature::from_name(name)
        .ok_or_else(|| ToolError::message(format!("Unknown feature: {name}")))?;
    let message = format!("Feature level {level} is not supported for feature {name}");
    ensure(feature.has_level(level), message)?;
    match feature.dependency(level) {
        None => writeln!(out, "{name}={level} has no dependencies."),
        Some(version) => {
            writeln!(out, "{name}={level} requires:")?;
            writeln!(out, "    {METADATA_VERSION}={} ({version})", version.0)
        }
    }
}
