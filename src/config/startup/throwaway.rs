//! Whether a broker exists only for a test or a trial, and so gets the defaults that those expect.
//! When in doubt, it does not.

use std::fmt;

use super::sources::StartupSources;
use super::test_mode;
use crate::keys::broker::BrokerConfig;
use crate::static_config::{ConfigOrigin, StaticConfig};

/// What the modules of Testcontainers copy into the container before they start the broker.
const START_SCRIPTS: &[&str] = &[
    "/opt/kafka/testcontainers_start.sh", // Rust
    "/tc-start.sh",                       // Python
    "/testcontainers.sh",                 // .NET
    "/testcontainers_start.sh",           // Java's older module
    "/tmp/testcontainers_start.sh",       // Java and Node
    "/usr/sbin/testcontainers_start.sh",  // Go
];

const DEFAULTS: &[(&str, &str)] = &[("ottla.registry.delete.topic.enable", "true")];

/// Why a broker is throwaway.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ThrowawayReason {
    Test,
    Ephemeral,
    RedpandaDevelopmentMode,
    Testcontainers { script: &'static str },
}

impl fmt::Display for ThrowawayReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Test => f.write_str("it runs with `--test`"),
            Self::Ephemeral => f.write_str("its data ends with it"),
            Self::RedpandaDevelopmentMode => f.write_str("it runs in Redpanda's development mode"),
            Self::Testcontainers { script } => write!(f, "Testcontainers has left {script}"),
        }
    }
}

pub(crate) fn apply_defaults(statics: &mut StaticConfig, sources: &StartupSources) {
    let test = test_mode::is_on(statics).then_some(ThrowawayReason::Test);
    statics.throwaway = test.or(sources.throwaway).or_else(|| find_start_script(sources));
    if statics.throwaway.is_some() {
        for (name, value) in DEFAULTS {
            statics.set_if_absent(name, value, ConfigOrigin::OttlaDefault);
        }
    }
}

fn find_start_script(sources: &StartupSources) -> Option<ThrowawayReason> {
    if !sources.is_image() {
        return None;
    }
    let exists = |path: &&&str| sources.files.try_exists(path.as_ref()).unwrap_or(false);
    START_SCRIPTS.iter().find(exists).map(|script| ThrowawayReason::Testcontainers { script })
}

impl BrokerConfig {
    /// Returns `None` for a broker whose data and access matter.
    pub fn throwaway(&self) -> Option<ThrowawayReason> {
        self.layers.statics.throwaway
    }

    /// Returns `None` if the cluster's default applies.
    pub fn own_replication_factor(&self) -> Option<i32> {
        let is_set = self.is_explicit("default.replication.factor");
        is_set.then_some(self.topics.default_replication_factor)
    }

    /// Like [`Self::own_replication_factor`], for `min.insync.replicas`.
    pub fn own_min_isr(&self) -> Option<i32> {
        self.is_explicit("min.insync.replicas").then_some(self.topic_defaults.min_insync_replicas)
    }
}
