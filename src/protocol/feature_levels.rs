//! The levels of `metadata.version` and the features of Kafka 4.4, whether or not Ottla supports them.

use std::fmt;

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
    pub(crate) const OLDEST: Self = Self(7);
    pub const LATEST_PRODUCTION: Self = Self(33);
    pub const LATEST_TESTING: Self = Self(34);

    pub fn from_level(level: i16) -> Option<Self> {
        (Self::OLDEST.0..=Self::LATEST_TESTING.0).contains(&level).then_some(Self(level))
    }

    /// All levels up to `self`, from the oldest on.
    pub fn and_older(self) -> impl DoubleEndedIterator<Item = Self> {
        (Self::OLDEST.0..=self.0).map(Self)
    }

    /// Reads `3.7-IV2`, or `3.7` and `3.7.1`, which stand for the last level of a stable release.
    pub fn parse(text: &str, newest: Self) -> Option<Self> {
        let name = Vec::from_iter(text.split('.').take(2)).join(".");
        newest.and_older().rfind(|version| match version.name().strip_prefix(&name) {
            Some("") => true,
            Some(rest) => rest.starts_with('-') && *version <= Self::LATEST_PRODUCTION,
            None => false,
        })
    }

    pub fn level(self) -> i16 {
        self.0
    }

    pub fn name(self) -> &'static str {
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
