//! Which release of Ottla a node runs, and which releases may run together.
//!
//! A rolling upgrade comes only from [`PREVIOUS_RELEASE`]. A node states its release in the name of
//! a feature that has no level. Those up to 0.5.0 state none, and show theirs by what they lack.

use std::fmt;

use crate::{FeatureRange, MIRROR_FEATURE, REMOTE_FEATURE, REPLICATION_FEATURE};

/// The oldest release whose nodes may be in one cluster with this one's.
pub const PREVIOUS_RELEASE: Release = Release::V0_5;

const FEATURE_PREFIX: &str = "ottla.release.";
/// The feature by which this node states its release.
pub const RELEASE_FEATURE: &str = concat!(
    "ottla.release.",
    env!("CARGO_PKG_VERSION_MAJOR"),
    ".",
    env!("CARGO_PKG_VERSION_MINOR")
);

/// A release together with its patch releases.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Release {
    major: u16,
    minor: u16,
}

impl Release {
    pub const V0_3: Self = Self { major: 0, minor: 3 };
    pub const V0_4: Self = Self { major: 0, minor: 4 };
    pub const V0_5: Self = Self { major: 0, minor: 5 };

    /// The release that the feature `name` states, if it is such a feature.
    pub fn from_feature(name: &str) -> Option<Self> {
        let (major, minor) = name.strip_prefix(FEATURE_PREFIX)?.split_once('.')?;
        Some(Self { major: major.parse().ok()?, minor: minor.parse().ok()? })
    }

    pub fn stated_in(features: &[FeatureRange]) -> Option<Self> {
        features.iter().find_map(|feature| Self::from_feature(&feature.name))
    }

    /// The latest release that registers with `features`. Without a bucket, 0.4.0 registers exactly
    /// as 0.5.0 does. What has none of Ottla's features is no old release, but one of Kafka's tests.
    pub fn latest_with(features: &[FeatureRange]) -> Self {
        let level_max = |name: &str| features.iter().find(|it| *it.name == *name).map(|it| it.max);
        match Self::stated_in(features) {
            Some(release) => release,
            None if level_max(REPLICATION_FEATURE).is_none() => Self::V0_5,
            None if level_max(MIRROR_FEATURE).is_none() => Self::V0_3,
            None if level_max(REMOTE_FEATURE) == Some(1) => Self::V0_4,
            None => Self::V0_5,
        }
    }
}

impl fmt::Display for Release {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}.{}.0", self.major, self.minor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_registration_shows_the_latest_release_that_can_have_sent_it() {
        let feature = |name: &str, max| FeatureRange { name: name.into(), min: 0, max };
        let mirror = || feature(MIRROR_FEATURE, 1);
        let replication = || feature(REPLICATION_FEATURE, 1);
        for (features, release) in [
            (vec![feature("metadata.version", 25)], "0.5.0"),
            (vec![replication()], "0.3.0"),
            (vec![replication(), mirror(), feature(REMOTE_FEATURE, 1)], "0.4.0"),
            (vec![replication(), mirror(), feature(REMOTE_FEATURE, 2)], "0.5.0"),
            (vec![replication(), mirror()], "0.5.0"),
            (vec![replication(), mirror(), feature("ottla.release.x", 0)], "0.5.0"),
            (vec![feature("ottla.release.1.12", 0)], "1.12.0"),
        ] {
            assert_eq!(Release::latest_with(&features).to_string(), release, "{features:?}");
        }
    }

    #[test]
    fn nodes_of_this_release_may_run_together() {
        assert!(Release::from_feature(RELEASE_FEATURE) >= Some(PREVIOUS_RELEASE));
    }
}
