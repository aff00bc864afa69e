//! The metadata side of a node: quorum, controller, publication, registration.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use uuid::Uuid;

use super::error::NodeError;
use super::import::ImportedMetadata;
use crate::common::{BrokerId, Offset};
use crate::config::BrokerConfig;
use crate::controller::{
    self, BrokerRequestError, Controller, ControllerConfig, ControllerHandle, FEATURES,
    RegisterBrokerParams, SupportedFeature, bootstrap, default_feature_levels,
    encode_metadata_batch,
};
use crate::env::{Env, FileLock, Files};
use crate::machine::Runtime;
use crate::metadata::{BrokerRegistration, Endpoint, Image, Publisher};
use crate::quorum::{Quorum, QuorumConfig, QuorumError, WalWriteMode, exit_on_fatal_error};
use crate::storage::{LockedDir, LogDirError, LogDirOwner, StorageError};

pub use crate::config::METADATA_DIR_NAME as DIR_NAME;

/// Records of one batch at most, of those that a log begins with.
const BOOTSTRAP_BATCH_RECORDS_MAX: usize = 500;

/// The running metadata side.
pub struct ControllerServer {
    pub quorum: Arc<Quorum>,
    pub controller: Arc<Runtime<Controller>>,
    pub handle: ControllerHandle,
    pub publisher: Arc<Publisher>,
    /// Whether this start made the cluster.
    pub is_fresh: bool,
    _parent_lock: Option<FileLock>,
    _import_rollback: Option<ImportRollback>,
}

impl ControllerServer {
    /// Of the broker's registration before this start; a fresh cluster has none.
    pub fn previous_broker_epoch(&self, id: BrokerId) -> Option<i64> {
        let image = self.publisher.image();
        let node = image.broker(id).filter(|_| !self.is_fresh);
        node.map(|node| node.epoch)
    }
}

/// The directory that a first start on Kafka's directories makes. Kafka does not start beside it, so
/// it goes again unless this broker comes to register.
struct ImportRollback {
    files: Files,
    dir: PathBuf,
    publisher: Arc<Publisher>,
    node: BrokerId,
    /// Of Kafka's registration.
    kafka_incarnation: Uuid,
}

impl Drop for ImportRollback {
    fn drop(&mut self) {
        let image = self.publisher.image();
        let is_kafkas =
            |node: &Arc<BrokerRegistration>| node.incarnation_id == self.kafka_incarnation;
        // Who has registered may have been taken out of the cluster since.
        if image.end_offset > 0 && !image.broker(self.node).is_some_and(is_kafkas) {
            return;
        }
        if let Err(error) = self.files.remove_dir_all(&self.dir) {
            let dir = self.dir.display();
            tracing::warn!(%dir, %error, "Kafka does not start before this directory is removed");
        }
    }
}

/// The metadata as a start found it, held and read; dropped, the directory is as it was.
pub struct MetadataDir {
    parent: PathBuf,
    dir: PathBuf,
    is_prepared: bool,
    log: crate::quorum::QuorumStorage,
    publisher: Arc<Publisher>,
    /// Of the disk that it is on, where that has one.
    directory_id: Option<Uuid>,
    /// The directory that holds it, where that is no log directory: a broker of Kafka's holds it too.
    dedicated_parent: Option<LockedDir>,
    import_rollback: Option<ImportRollback>,
}

impl MetadataDir {
    /// # Errors
    /// [`NodeError`]; a record that this version cannot read is one, since what the node does not
    /// understand it cannot serve.
    pub fn inspect(
        env: &Env,
        parent: &Path,
        identity: &LogDirOwner,
        is_beside: bool,
    ) -> Result<Self, NodeError> {
        let (dir, publisher) = (parent.join(DIR_NAME), Arc::new(Publisher::new()));
        let is_kafkas = is_beside && env.files.exists(&parent.join("meta.properties"));
        let take = || LockedDir::acquire(&env.files, parent, identity);
        let beside = is_kafkas.then(take).transpose()?;
        let is_begun = beside.is_some() || env.files.exists(&dir);
        let log =
            crate::quorum::QuorumStorage::load_and_preview(&env.files, &dir, publisher.clone())?;
        if let Some(error) = publisher.failure().borrow().clone() {
            return Err(error.into());
        }
        let (found, asked) =
            (log.owner().map_or(identity.node_id, |(node, _)| node), identity.node_id);
        if found != asked {
            let (found, asked) = (found.0, asked.0);
            let fault = LogDirError::NodeIdMismatch { dir, stored: found, expected: asked };
            return Err(StorageError::from(fault).into());
        }
        check_features(&publisher.image())?;
        let directory_id = beside.as_ref().and_then(|dir| dir.summary().directory_id);
        let parent = parent.to_path_buf();
        Ok(Self {
            parent,
            dir,
            is_prepared: is_begun,
            log,
            publisher,
            directory_id,
            dedicated_parent: beside,
            import_rollback: None,
        })
    }

    /// Nothing was ever written.
    pub fn is_fresh(&self) -> bool {
        self.log.owner().is_none()
    }

    /// Its place was made ready for it, by a start that was killed soon after, or by Kafka's tool.
    pub fn is_prepared(&self) -> bool {
        self.is_prepared
    }

    /// It is in a directory of its own with a `meta.properties`, whose cluster id was checked.
    pub fn has_cluster_id(&self) -> bool {
        self.dedicated_parent.is_some()
    }

    /// What the node stopped with.
    pub fn image(&self) -> Arc<Image> {
        self.publisher.image()
    }

    /// The id of the disk that it is on.
    pub fn set_directory_id(&mut self, directory_id: Uuid) {
        self.directory_id = Some(directory_id);
    }

    /// - `kafkas`: this broker as Kafka's metadata has it, if that is to be taken over.
    ///
    /// # Errors
    /// [`NodeError::Directory`].
    pub fn create(
        &mut self,
        env: &Env,
        kafkas: Option<&BrokerRegistration>,
    ) -> Result<(), NodeError> {
        let dir = || self.dir.display().to_string();
        if kafkas.is_some() {
            // Said beforehand, since a signal ends a start at once and no `Trial` is dropped then.
            tracing::warn!(
                "taking over from Kafka, which does not start beside `{}`: if this start is cut \
                 short, start again to go on, or remove that directory to go back to Kafka",
                dir()
            );
        }
        let made = env.files.create_dir_all(&self.dir);
        made.map_err(|source| NodeError::Directory { dir: dir(), source })?;
        self.import_rollback = kafkas.map(|broker| ImportRollback {
            files: env.files.clone(),
            dir: self.dir.clone(),
            publisher: self.publisher.clone(),
            node: broker.id,
            kafka_incarnation: broker.incarnation_id,
        });
        Ok(())
    }

    /// Makes the name of its directory durable.
    ///
    /// # Errors
    /// [`NodeError::Directory`].
    pub fn sync_parent(&self, env: &Env) -> Result<(), NodeError> {
        let dir = || self.parent.display().to_string();
        let synced = env.files.sync_dir(&self.parent);
        synced.map_err(|source| NodeError::Directory { dir: dir(), source })
    }
}

/// What the cluster has agreed on must be served, or this broker could not register.
fn check_features(image: &Image) -> Result<(), NodeError> {
    for (name, level) in image.features() {
        let known = FEATURES.iter().find(|feature| *feature.name == **name);
        let (min, max) = known.map_or((0, 0), |feature| (feature.min, feature.max));
        if !(min..=max).contains(&level) {
            let feature = name.to_string();
            let fault = BrokerRequestError::UnsupportedFeature { feature, level, min, max };
            return Err(NodeError::Register(fault.into()));
        }
    }
    Ok(())
}

/// Opens the quorum, or makes one, and starts the controller on it.
///
/// # Errors
/// [`NodeError`].
pub async fn start(
    config: &BrokerConfig,
    env: &Env,
    found: MetadataDir,
    registration: &RegisterBrokerParams,
    imported: Option<ImportedMetadata>,
) -> Result<ControllerServer, NodeError> {
    let MetadataDir {
        dir,
        log,
        publisher,
        directory_id,
        dedicated_parent: beside,
        import_rollback: _trial,
        ..
    } = found;
    // A log that is there knows whose it is.
    let directory_id = log.owner().map(|(_, id)| id).or(directory_id);
    let min_isr = config.topic_defaults.min_insync_replicas;
    let records = match imported {
        Some(ImportedMetadata::Cluster(records)) => records,
        Some(ImportedMetadata::Formatted(levels)) => bootstrap(registration, min_isr, &levels),
        None => bootstrap(registration, min_isr, &default_feature_levels()),
    };
    let now_ms = env.clock.wall_ms();
    let fresh_end = records.len() as Offset;
    let tasks = env.tasks.clone();
    let quorum = QuorumConfig {
        dir,
        node_id: registration.id,
        directory_id: directory_id.unwrap_or_else(|| env.random.uuid()),
        address: voter_address(config),
        bootstrap_batches: records
            .chunks(BOOTSTRAP_BATCH_RECORDS_MAX)
            .map(|part| encode_metadata_batch(part, now_ms))
            .collect(),
        write_mode: if env.tasks.has_threads() {
            WalWriteMode::DedicatedThread
        } else {
            WalWriteMode::Inline
        },
        on_fatal: Arc::new(move |error: &QuorumError| exit_on_fatal_error(error, &tasks)),
    };
    let quorum = Quorum::open(quorum, log, env.clone()).await?;
    if let Some(error) = publisher.failure().borrow().clone() {
        return Err(error.into());
    }
    let image = publisher.image();
    let is_this_start =
        |node: &Arc<BrokerRegistration>| node.incarnation_id == registration.incarnation_id;
    let is_fresh =
        image.end_offset == fresh_end && image.broker(registration.id).is_some_and(is_this_start);
    let world = Arc::new(ArcSwap::from_pointee(ControllerConfig::new(config, true)));
    let runtime = controller::new_runtime(quorum.clone(), publisher.clone(), env.clone(), world);
    let controller = Arc::new(runtime);
    env.tasks.spawn_control(controller.run());
    env.tasks.spawn_control(abort_on_unreadable_record(publisher.clone()));
    controller.wait_until_leading().await?;
    let handle = ControllerHandle::new(controller.clone(), publisher.clone());
    let _beside = beside.and_then(LockedDir::into_lock);
    Ok(ControllerServer {
        quorum,
        controller,
        handle,
        publisher,
        is_fresh,
        _parent_lock: _beside,
        _import_rollback: _trial,
    })
}

/// A later record that cannot be read ends the process by name.
async fn abort_on_unreadable_record(publisher: Arc<Publisher>) {
    let mut failure = publisher.failure();
    drop(publisher);
    if let Ok(error) = failure.wait_for(Option::is_some).await {
        let error = error.as_ref().map(ToString::to_string).unwrap_or_default();
        crate::common::broken_invariant("node", "metadata can be read", &error);
    }
}

fn voter_address(config: &BrokerConfig) -> String {
    let listener = config.listeners.controller.first().or(config.listeners.client.first());
    listener.map(|listener| format!("{}:{}", listener.host, listener.port)).unwrap_or_default()
}

/// What this broker says of itself when it starts.
pub fn registration(
    config: &BrokerConfig,
    endpoints: Vec<Endpoint>,
    log_dirs: Vec<Uuid>,
    incarnation: Uuid,
) -> RegisterBrokerParams {
    RegisterBrokerParams {
        id: BrokerId(config.node.node_id),
        incarnation_id: incarnation,
        endpoints,
        features: FEATURES.iter().map(SupportedFeature::range).collect(),
        rack: config.node.rack.clone(),
        log_dirs,
        previous_broker_epoch: -1,
        is_caught_up: true,
    }
}
