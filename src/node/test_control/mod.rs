//! What a test may do to the brokers of this process, under `--test` (docs/test-control.md).
//!
//! A [`TestControl`] knows the brokers that run, be it a single node or those of a local cluster.
//! Its calls take turns with each other and with the starts and stops of nodes. A caller must poll
//! a call to its end, because half of one may leave the brokers between two states.
//!
//! `faults.rs` has the faults and the journal, and `release.rs` has `--as-kafka`.
//! `records/` seeds topics, and `advance.rs` lets time pass. `seeded_tests.rs` tests both.
//! `reset.rs`, `snapshot.rs` and `restore.rs` work in a `pause.rs`; `snapshot_store.rs` has the files.
//!
//! HTTP and the library's interface only translate, and do not belong here.

mod advance;
mod faults;
mod pause;
mod records;
mod release;
mod reset;
mod restore;
#[cfg(test)]
mod seeded_tests;
mod snapshot;
mod snapshot_store;

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::{NodeError, TopicSpec, topics};
use ottla_base::common::{BrokerId, lock};
use ottla_base::env::{Env, Files};
use ottla_broker::{Broker, GateHold, TestHooks};
use ottla_config::BrokerConfig;
use ottla_controller::DeletedTopics;

pub use advance::{AdvanceParams, AdvanceResult};
pub use faults::ClearFaultsParams;
pub use records::{Record, SeedResult};
pub(crate) use release::release_feature_levels;
pub use reset::ResetParams;
pub use snapshot::{SnapshotParams, SnapshotResult};

/// Marks a data directory as made for tests, and holds the snapshots.
const DIR_NAME: &str = ".ottla-test";
/// The snapshot of what the first startup on a data directory has made.
const START_SNAPSHOT: &str = "start";
/// What a directory has that was formatted, but never used.
const UNUSED_ENTRIES: [&str; 4] =
    ["meta.properties", "bootstrap.checkpoint", "__cluster_metadata-0", "lost+found"];

/// How long a call waits for the nodes, as for the election that follows a kill.
const WAIT_MAX: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The reason why a call has failed.
#[derive(Debug, thiserror::Error)]
pub enum TestError {
    /// The call is wrong, and has changed nothing.
    #[error("{0}")]
    Invalid(String),
    /// The call cannot be served as the nodes are now, and has changed nothing.
    #[error("{0}")]
    Conflict(String),
    #[error("{0}")]
    Failure(String),
}

pub struct TestControl {
    /// The settings of the single node, or of the local cluster as a whole.
    config: BrokerConfig,
    env: Env,
    dir: PathBuf,
    hooks: Arc<TestHooks>,
    pub(crate) deleted_topics: Arc<DeletedTopics>,
    /// Holds clients until [`Self::prepare`] has given the brokers their records.
    startup_hold: Mutex<Option<GateHold>>,
    brokers: Mutex<BTreeMap<BrokerId, Arc<Broker>>>,
    turn: tokio::sync::Mutex<()>,
}

impl fmt::Debug for TestControl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TestControl").field(&self.dir).finish()
    }
}

/// The brokers that run, in the order of their ids. There is at least one, and while this lives no
/// other call runs and no node is started or stopped.
struct RunningBrokers<'a> {
    brokers: Vec<Arc<Broker>>,
    _turn: tokio::sync::MutexGuard<'a, ()>,
}

/// Keeps a broker known to its [`TestControl`].
pub(crate) struct Attachment(Arc<TestControl>, BrokerId);

impl Drop for Attachment {
    fn drop(&mut self) {
        let broker = lock(&self.0.brokers).remove(&self.1);
        drop(broker);
    }
}

impl TestControl {
    /// Returns `None` without `ottla.test`.
    ///
    /// # Errors
    /// The data directory was not made for tests.
    pub fn open(config: &BrokerConfig, env: &Env) -> Result<Option<Arc<Self>>, NodeError> {
        if !config.ottla.test {
            return Ok(None);
        }
        let hooks = Arc::new(TestHooks::new(release::configured_release(config)?));
        let dirs = config.log.directories();
        let dir = Path::new(&dirs[0]).join(DIR_NAME);
        if !env.files.exists(&dir) {
            let mut all = dirs.iter().chain(&config.node.metadata_log_dir);
            if let Some(used) = all.find(|dir| is_used(dir.as_ref(), &env.files)) {
                return Err(NodeError::NoTestDirectory { dir: used.clone() });
            }
            env.files.create_dir_all(&dir).map_err(NodeError::directory(&dir))?;
        }
        let starts_with_records =
            config.ottla.test_from.is_some() || config.ottla.test_seed.is_some();
        Ok(Some(Arc::new(Self {
            config: config.clone(),
            env: env.clone(),
            dir: env.files.absolute(&dir).map_err(NodeError::directory(&dir))?,
            startup_hold: Mutex::new(starts_with_records.then(|| hooks.gate.hold())),
            hooks,
            deleted_topics: Arc::default(),
            brokers: Mutex::default(),
            turn: tokio::sync::Mutex::default(),
        })))
    }

    /// Takes the `topics` of `--topic` that must wait for [`Self::prepare`], because those of
    /// `--from` come first.
    pub(crate) fn take_late_topics(&self, topics: &mut Vec<TopicSpec>) -> Vec<TopicSpec> {
        if self.config.ottla.test_from.is_some() { std::mem::take(topics) } else { Vec::new() }
    }

    /// The last step of the startup, once all nodes run and before the ready line.
    pub async fn prepare(&self, late_topics: Vec<TopicSpec>) -> Result<(), NodeError> {
        let _hold = lock(&self.startup_hold).take();
        let broker = self.running_brokers().await?.brokers[0].clone();
        release::check_feature_levels(&self.config, &broker.image())?;
        let has_start = || snapshot_store::exists(&self.env.files, &self.dir.join(START_SNAPSHOT));
        let adds_nothing = late_topics.is_empty() && self.config.ottla.test_seed.is_none();
        match &self.config.ottla.test_from {
            Some(path) if !has_start() => self.fork(Path::new(path), adds_nothing).await?,
            Some(path) => {
                tracing::warn!(path, "`--from` is ignored: the data directory has been used")
            }
            None => {}
        }
        topics::create(&broker, late_topics).await?;
        self.seed_from_file().await?;
        if !has_start() {
            self.snapshot(SnapshotParams { name: START_SNAPSHOT.to_owned() }).await?;
        }
        Ok(())
    }

    pub(crate) fn hooks(&self) -> Arc<TestHooks> {
        self.hooks.clone()
    }

    pub(crate) fn skips_syncs(&self) -> bool {
        self.env.files.skips_syncs()
    }

    pub(crate) fn attach(self: &Arc<Self>, broker: &Arc<Broker>) -> Attachment {
        lock(&self.brokers).insert(broker.id, broker.clone());
        Attachment(self.clone(), broker.id)
    }

    /// Waits for the call in progress, and keeps others from starting.
    pub(crate) async fn take_turn(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.turn.lock().await
    }

    /// Returns `false` if `condition` has not come true within [`WAIT_MAX`].
    async fn wait_until(&self, mut condition: impl FnMut() -> bool) -> bool {
        let deadline = self.env.clock.deadline_in(WAIT_MAX);
        while !condition() {
            if self.env.clock.now() >= deadline {
                return false;
            }
            self.env.clock.sleep(POLL_INTERVAL).await;
        }
        true
    }

    async fn running_brokers(&self) -> Result<RunningBrokers<'_>, TestError> {
        let _turn = self.take_turn().await;
        let brokers = Vec::from_iter(lock(&self.brokers).values().cloned());
        let first = brokers.first().ok_or(TestError::Conflict("no node runs".to_owned()))?;
        let local_ids = self.config.process_node_ids();
        if let Some(other) = first.image().brokers().find(|it| !local_ids.contains(&it.id.0)) {
            let reason = format!("broker {} runs in another process; use `--brokers`", other.id);
            return Err(TestError::Conflict(reason));
        }
        Ok(RunningBrokers { brokers, _turn })
    }
}

fn is_used(dir: &Path, files: &Files) -> bool {
    let mut names = files.list(dir).into_iter().flatten().map(|entry| entry.name);
    names.any(|name| !name.starts_with('.') && !UNUSED_ENTRIES.contains(&name.as_str()))
}
