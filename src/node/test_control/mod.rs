//! What a test may do to the brokers of this process, under `--test` (docs/reference/test-control.md).
//!
//! A [`TestControl`] knows the brokers that run, be it a single node or those of a local cluster.
//! Its calls take turns with each other and with the starts and stops of nodes. A caller must poll
//! a call to its end, because half of one may leave the brokers between two states.
//!
//! `brokers.rs` has what all calls do with the brokers.
//! `faults.rs` has the faults and the journal, `outage.rs` pauses nodes, and `release.rs` has `--as-kafka`.
//! `records/` seeds and reads topics, and `advance.rs` lets time pass. `simulation/seeding_tests.rs` tests both.
//! `groups/` has the calls about a running group. Like reading, they use `wait.rs` and `leaders.rs`.
//! `reset.rs`, `snapshot.rs` and `restore.rs` work while `hold.rs` holds the clients; `snapshot_store.rs` has the files.
//! `share_groups.rs` has what those three do with share groups, and `setup.rs` what only a fork takes.
//!
//! HTTP and the library's interface only translate, and do not belong here.

mod advance;
mod brokers;
mod faults;
mod groups;
mod hold;
mod leaders;
mod outage;
mod records;
mod release;
mod reset;
mod restore;
mod setup;
mod share_groups;
mod snapshot;
mod snapshot_store;
mod wait;

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};

use crate::directories::exists;
use crate::{NodeError, TopicSpec, topics};
use ottla_base::common::{BrokerId, lock};
use ottla_base::env::{Env, Files};
use ottla_broker::{Broker, GateHold, TestHooks};
use ottla_config::BrokerConfig;
use ottla_controller::DeletedTopics;

pub use advance::{AdvanceParams, AdvanceResult};
pub use faults::ClearFaultsParams;
pub use groups::{AssignmentParams, GroupParams};
pub use outage::PauseParams;
pub use records::{ReadQuery, Record, SeedOptions, SeedResult, StoredRecord};
pub(crate) use release::release_feature_levels;
pub use reset::ResetParams;
pub use snapshot::{SnapshotParams, SnapshotResult};

/// A large call is boxed, so that the crate of the embedded broker does not compile it again.
type TestFuture<'a, T> = futures_util::future::BoxFuture<'a, Result<T, TestError>>;

/// Marks a data directory as made for tests, and holds the snapshots.
const DIR_NAME: &str = ".ottla-test";
/// The snapshot of what the first startup on a data directory has made.
const START_SNAPSHOT: &str = "start";
/// What a directory has that was formatted, but never used.
const UNUSED_ENTRIES: [&str; 4] =
    ["meta.properties", "bootstrap.checkpoint", "__cluster_metadata-0", "lost+found"];

/// The reason why a call has failed.
#[derive(Debug, thiserror::Error)]
pub enum TestError {
    /// The call is wrong, and has changed nothing.
    #[error("{0}")]
    Invalid(String),
    /// The call cannot be served as the nodes are now, and has changed nothing.
    #[error("{0}")]
    Conflict(String),
    /// What the call has waited for has not happened.
    #[error("{0}")]
    Timeout(String),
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
    /// The topics of `--topic` that wait for [`Self::prepare`], because those of `--from` come first.
    late_topics: Vec<TopicSpec>,
    brokers: Mutex<BTreeMap<BrokerId, Arc<Broker>>>,
    /// The end of the newest metadata that a broker had when it stopped, until a call waits for it.
    stopped_metadata_end: AtomicI64,
    turn: tokio::sync::Mutex<()>,
}

impl fmt::Debug for TestControl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TestControl").field(&self.dir).finish()
    }
}

/// Keeps a broker known to its [`TestControl`].
pub(crate) struct Attachment(Arc<TestControl>, Arc<Broker>);

impl Attachment {
    /// Keeps further calls away from the broker. It may still apply metadata while it drains.
    pub(crate) fn detach(&self) {
        lock(&self.0.brokers).retain(|_, broker| !Arc::ptr_eq(broker, &self.1));
    }
}

impl Drop for Attachment {
    fn drop(&mut self) {
        self.detach();
        self.0.stopped_metadata_end.fetch_max(self.1.image().end_offset, Ordering::Relaxed);
    }
}

impl TestControl {
    /// Returns `None` without `ottla.test`. Takes the initial `topics` if it must create them itself.
    ///
    /// # Errors
    /// The data directory was not made for tests.
    pub fn open(
        config: &BrokerConfig,
        topics: &mut Vec<TopicSpec>,
        env: &Env,
    ) -> Result<Option<Arc<Self>>, NodeError> {
        if !config.ottla.test {
            return Ok(None);
        }
        let is_fork = config.ottla.test_from.is_some();
        if is_fork {
            snapshot::check_no_bucket(config)?;
        }
        let hooks = Arc::new(TestHooks::new(release::configured_release(config)?));
        let dirs = config.log.directories();
        let dir = Path::new(&dirs[0]).join(DIR_NAME);
        if !exists(&env.files, &dir)? {
            for dir in dirs.iter().chain(&config.node.metadata_log_dir) {
                if is_used(dir.as_ref(), &env.files)? {
                    return Err(NodeError::NoTestDirectory { dir: dir.clone() });
                }
            }
            env.files.create_dir_all(&dir).map_err(NodeError::directory(&dir))?;
        }
        let starts_with_records = is_fork || config.ottla.test_seed.is_some();
        Ok(Some(Arc::new(Self {
            config: config.clone(),
            env: env.clone(),
            dir: env.files.absolute(&dir).map_err(NodeError::directory(&dir))?,
            startup_hold: Mutex::new(starts_with_records.then(|| hooks.gate.hold())),
            hooks,
            deleted_topics: Arc::default(),
            late_topics: if is_fork { std::mem::take(topics) } else { Vec::new() },
            brokers: Mutex::default(),
            stopped_metadata_end: AtomicI64::default(),
            turn: tokio::sync::Mutex::default(),
        })))
    }

    /// The last step of the startup, once all nodes run and before the ready line.
    pub async fn prepare(&self) -> Result<(), NodeError> {
        let _hold = lock(&self.startup_hold).take();
        let broker = self.running_brokers().await?.brokers[0].clone();
        release::check_feature_levels(&self.config, &broker.image())?;
        let has_start = || snapshot_store::exists(&self.env.files, &self.dir.join(START_SNAPSHOT));
        let adds_nothing = self.late_topics.is_empty() && self.config.ottla.test_seed.is_none();
        match &self.config.ottla.test_from {
            // A start may have ended between the seeding and the snapshot.
            Some(path) if !has_start()? && !self.is_seeded()? => {
                self.fork(Path::new(path), adds_nothing).await?
            }
            Some(path) => {
                tracing::warn!(path, "`--from` is ignored: the data directory has been used")
            }
            None => {}
        }
        topics::create(&broker, self.late_topics.clone()).await?;
        self.seed_from_file().await?;
        if !has_start()? && !self.has_bucket() {
            self.snapshot(SnapshotParams { name: START_SNAPSHOT.to_owned() }).await?;
        }
        Ok(())
    }

    fn has_bucket(&self) -> bool {
        self.config.remote.url.is_some()
    }

    pub(crate) fn hooks(&self) -> Arc<TestHooks> {
        self.hooks.clone()
    }

    pub(crate) fn skips_syncs(&self) -> bool {
        self.env.files.skips_syncs()
    }

    pub(crate) fn attach(self: &Arc<Self>, broker: &Arc<Broker>) -> Attachment {
        lock(&self.brokers).insert(broker.id, broker.clone());
        Attachment(self.clone(), broker.clone())
    }

    /// Waits for the call in progress, and keeps others from starting.
    pub(crate) async fn take_turn(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.turn.lock().await
    }

    /// Runs `work` on the blocking pool, which may use the disk of the snapshots.
    async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Env) -> Result<T, TestError> + Send + 'static,
    ) -> Result<T, TestError> {
        let env = self.env.clone();
        let result = self.env.tasks.spawn_blocking(move || work(&env)).await;
        result.map_err(|error| TestError::Failure(error.to_string()))?
    }
}

fn is_used(dir: &Path, files: &Files) -> Result<bool, NodeError> {
    let is_content = |name: &str| !name.starts_with('.') && !UNUSED_ENTRIES.contains(&name);
    Ok(exists(files, dir)?
        && files.has_entry(dir, |it| is_content(&it.name)).map_err(NodeError::directory(dir))?)
}
