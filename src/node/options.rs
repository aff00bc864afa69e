//! What a node is started with.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use super::{NodeError, TestControl, TopicSpec};
use crate::ports::listeners::BoundPorts;
use ottla_base::env::{Env, Files};
use ottla_config::{BrokerConfig, ConfigWarnings};

/// Everything that is needed to start a node, or with `ottla.brokers` a local cluster.
#[derive(Debug, Clone)]
pub struct NodeOptions {
    pub config: BrokerConfig,
    /// Warnings about the settings, to be logged once logging is set up.
    pub notices: ConfigWarnings,
    /// Topics to create before the node is ready.
    pub topics: Vec<TopicSpec>,
    /// Whether the data directory is temporary. Whoever owns the runtimes removes it after them.
    pub is_ephemeral: bool,
    /// Whether the node runs in Ottla's container image.
    pub is_image: bool,
    /// Whether the node shares its process with another program.
    pub is_embedded: bool,
    /// What this node shares with the others of its process. A single node makes its own.
    pub test_control: Option<Arc<TestControl>>,
    /// The sockets that a local cluster hands to its nodes.
    pub bound_ports: BoundPorts,
    /// A simulation's bucket, in place of the one that `ottla.remote.url` names.
    pub bucket: Option<ottla_remote::Bucket>,
}

impl NodeOptions {
    /// A node of its own, without topics.
    pub fn new(config: BrokerConfig, notices: ConfigWarnings) -> Self {
        Self {
            config,
            notices,
            topics: Vec::new(),
            is_ephemeral: false,
            is_image: false,
            is_embedded: false,
            test_control: None,
            bound_ports: BoundPorts::default(),
            bucket: None,
        }
    }

    /// Call this once logging is set up.
    pub fn log_notices(&self) {
        self.notices.log();
        if let Some(reason) = self.config.throwaway() {
            tracing::info!(
                "this is a throwaway broker with the defaults for tests, because {reason}"
            );
        }
    }

    /// The data directory, if it is to be removed at the end.
    pub fn ephemeral_dir(&self) -> Option<PathBuf> {
        // `log.dirs` is split at commas, and a part of the path would be somebody else's directory.
        self.is_ephemeral.then(|| self.config.log.directories().join(",").into())
    }

    /// With `--test` or `--open` nothing in that directory is synced, by a single node or by those of a cluster.
    pub(crate) fn adapt_env(&self, env: Env) -> Env {
        let is_unsynced = (self.config.ottla.test || self.config.remote.read_only)
            && self.is_ephemeral
            || self.test_control.as_ref().is_some_and(|control| control.skips_syncs());
        match env.files {
            Files::Real if is_unsynced => Env { files: Files::Unsynced, ..env },
            _ => env,
        }
    }

    /// Creates that directory for its owner alone, since it lies where all users may look.
    pub(crate) fn create_ephemeral_dir(&self, files: &Files) -> Result<(), NodeError> {
        let Some(dir) = self.ephemeral_dir() else { return Ok(()) };
        let created = match self.config.log.directories().len() {
            1 => files.create_private_dir(&dir),
            _ => Err(io::Error::other("a data directory can have no comma; set another TMPDIR")),
        };
        created.map_err(NodeError::directory(&dir))
    }
}
