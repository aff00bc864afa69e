//! The controller side of a node: inspects the metadata directory, opens the quorum on it, and
//! starts the controller.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use uuid::Uuid;

use super::error::NodeError;
use super::import::ImportedMetadata;
use crate::common::{BrokerId, Offset};
use crate::config::{BrokerConfig, METADATA_DIR_NAME};
use crate::controller::{
    self, BrokerRequestError, Controller, ControllerConfig, ControllerHandle, FEATURES,
    RegisterBrokerParams, SupportedFeature, bootstrap, default_feature_levels,
    encode_metadata_batch,
};
use crate::env::{Env, FileLock, Files};
use crate::machine::Runtime;
use crate::metadata::{BrokerRegistration, Endpoint, Image, Publisher};
use crate::quorum::{
    Founding, MemberConfig, Quorum, QuorumConfig, QuorumError, QuorumInbox, QuorumTransport,
    ReplicaKey, VoterSource, WalWriteMode, exit_on_fatal_error,
};
use crate::storage::{LockedDir, LogDirError, LogDirOwner, StorageError};

/// The initial records of a new metadata log are split into batches of this size.
const BOOTSTRAP_BATCH_RECORDS_MAX: usize = 500;

/// The running quorum member and controller, and the publisher of the metadata that they commit.
pub struct ControllerServer {
    pub quorum: Arc<Quorum>,
    pub runtime: Arc<Runtime<Controller>>,
    pub handle: ControllerHandle,
    pub publisher: Arc<Publisher>,
    /// Whether this startup created the cluster, whose first records register this broker.
    pub is_fresh: bool,
    _parent_lock: Option<FileLock>,
    _import_rollback: Option<ImportRollback>,
}

impl ControllerServer {
    /// The epoch of the broker's registration before this startup. A fresh cluster has none.
    pub fn previous_broker_epoch(&self, id: BrokerId) -> Option<i64> {
        let image = self.publisher.image();
        let node = image.broker(id).filter(|_| !self.is_fresh);
        node.map(|node| node.epoch)
    }
}

impl Drop for ControllerServer {
    /// Subscribers hold the publisher in turn. Without breaking that cycle, a node that has stopped
    /// or failed to start would keep its files and threads until the process exits.
    fn drop(&mut self) {
        self.publisher.unsubscribe_all();
    }
}

/// Removes Ottla's metadata directory on drop if an import from Kafka ended before this broker
/// registered. Kafka refuses to start while that directory exists.
struct ImportRollback {
    files: Files,
    dir: PathBuf,
    publisher: Arc<Publisher>,
    node: BrokerId,
    /// The incarnation id in the registration that was imported from Kafka.
    kafka_incarnation: Uuid,
}

impl Drop for ImportRollback {
    fn drop(&mut self) {
        let image = self.publisher.image();
        let is_imported =
            |node: &Arc<BrokerRegistration>| node.incarnation_id == self.kafka_incarnation;
        // A missing registration means that this broker registered and was later unregistered.
        if image.end_offset > 0 && !image.broker(self.node).is_some_and(is_imported) {
            return;
        }
        if let Err(error) = self.files.remove_dir_all(&self.dir) {
            let dir = self.dir.display();
            tracing::warn!(%dir, %error, "Kafka does not start before this directory is removed");
        }
    }
}

/// The metadata directory, locked and read. Nothing is written before [`Self::create`].
pub struct MetadataDir {
    parent: PathBuf,
    dir: PathBuf,
    is_prepared: bool,
    log: crate::quorum::QuorumStorage,
    publisher: Arc<Publisher>,
    /// The id in the parent directory's `meta.properties`, if there is one.
    directory_id: Option<Uuid>,
    /// A formatted `metadata.log.dir` outside `log.dirs`. It is locked as Kafka would lock it.
    dedicated_parent: Option<LockedDir>,
    import_rollback: Option<ImportRollback>,
}

impl MetadataDir {
    /// Locks and replays the metadata log under `parent`. `is_dedicated` means that `parent` is not
    /// one of the log directories.
    ///
    /// # Errors
    /// The log is in use, is corrupt, belongs to another node, or has a record or feature level
    /// that this version does not support.
    pub fn inspect(
        env: &Env,
        parent: &Path,
        identity: &LogDirOwner,
        is_dedicated: bool,
    ) -> Result<Self, NodeError> {
        let dir = parent.join(METADATA_DIR_NAME);
        let publisher = Arc::new(Publisher::new());
        let is_formatted = is_dedicated && env.files.exists(&parent.join("meta.properties"));
        let lock = || LockedDir::acquire(&env.files, parent, identity);
        let dedicated_parent = is_formatted.then(lock).transpose()?;
        let is_prepared = dedicated_parent.is_some() || env.files.exists(&dir);
        let log =
            crate::quorum::QuorumStorage::load_and_preview(&env.files, &dir, publisher.clone())?;
        if let Some(error) = publisher.failure().borrow().clone() {
            return Err(error.into());
        }
        if let Some((owner, _)) = log.owner()
            && owner != identity.node_id
        {
            let mismatch =
                LogDirError::NodeIdMismatch { dir, stored: owner.0, expected: identity.node_id.0 };
            return Err(StorageError::from(mismatch).into());
        }
        check_features(&publisher.image())?;
        let directory_id = dedicated_parent.as_ref().and_then(|dir| dir.summary().directory_id);
        let parent = parent.to_path_buf();
        Ok(Self {
            parent,
            dir,
            is_prepared,
            log,
            publisher,
            directory_id,
            dedicated_parent,
            import_rollback: None,
        })
    }

    /// Whether no metadata log exists yet.
    pub fn is_fresh(&self) -> bool {
        self.log.owner().is_none()
    }

    /// Whether an interrupted startup or `kafka-storage format` chose this place for the metadata.
    pub fn is_prepared(&self) -> bool {
        self.is_prepared
    }

    /// Whether the dedicated parent has a `meta.properties`, whose cluster id has been checked.
    pub fn has_cluster_id(&self) -> bool {
        self.dedicated_parent.is_some()
    }

    /// The metadata as of the last shutdown.
    pub fn image(&self) -> Arc<Image> {
        self.publisher.image()
    }

    pub fn set_directory_id(&mut self, directory_id: Uuid) {
        self.directory_id = Some(directory_id);
    }

    /// Creates the directory. During an import, `kafka_registration` is this broker's registration
    /// in Kafka's metadata.
    pub fn create(
        &mut self,
        env: &Env,
        kafka_registration: Option<&BrokerRegistration>,
    ) -> Result<(), NodeError> {
        let dir = || self.dir.display().to_string();
        if kafka_registration.is_some() {
            // Logged in advance, because a signal ends startup without dropping `ImportRollback`.
            tracing::warn!(
                "taking over from Kafka, which does not start beside `{}`: if this startup is \
                 interrupted, start again, or remove that directory to go back to Kafka",
                dir()
            );
        }
        let created = env.files.create_dir_all(&self.dir);
        created.map_err(|source| NodeError::Directory { dir: dir(), source })?;
        self.import_rollback = kafka_registration.map(|broker| ImportRollback {
            files: env.files.clone(),
            dir: self.dir.clone(),
            publisher: self.publisher.clone(),
            node: broker.id,
            kafka_incarnation: broker.incarnation_id,
        });
        Ok(())
    }

    /// Makes the creation of the directory durable.
    pub fn sync_parent(&self, env: &Env) -> Result<(), NodeError> {
        let dir = || self.parent.display().to_string();
        let synced = env.files.sync_dir(&self.parent);
        synced.map_err(|source| NodeError::Directory { dir: dir(), source })
    }
}

/// Fails if this version does not support a finalized feature level, since it could not register.
fn check_features(image: &Image) -> Result<(), NodeError> {
    for (name, level) in image.features() {
        let known = FEATURES.iter().find(|feature| *feature.name == **name);
        let (min, max) = known.map_or((0, 0), |feature| (feature.min, feature.max));
        if !(min..=max).contains(&level) {
            let feature = name.to_string();
            let error = BrokerRequestError::UnsupportedFeature { feature, level, min, max };
            return Err(NodeError::Register(error.into()));
        }
    }
    Ok(())
}

/// Opens the quorum, creating it if the directory is fresh, and waits until the controller is
/// active.
pub async fn start(
    config: &BrokerConfig,
    env: &Env,
    metadata_dir: MetadataDir,
    registration: &RegisterBrokerParams,
    imported: Option<ImportedMetadata>,
) -> Result<ControllerServer, NodeError> {
    let MetadataDir {
        dir,
        mut log,
        publisher,
        directory_id,
        dedicated_parent,
        import_rollback: _import_rollback,
        ..
    } = metadata_dir;
    // An existing log records the directory id of its voter.
    let directory_id = log.owner().map(|(_, id)| id).or(directory_id);
    let records = first_records(config, registration, imported);
    let now_ms = env.clock.wall_ms();
    let fresh_end = records.len() as Offset;
    let tasks = env.tasks.clone();
    let member = sole_member(config, dir, directory_id.unwrap_or_else(|| env.random.uuid()));
    let quorum = QuorumConfig {
        discovery: log.discover(&member, env).await?,
        member,
        cluster_id: String::new(),
        bootstrap_batches: records
            .chunks(BOOTSTRAP_BATCH_RECORDS_MAX)
            .map(|chunk| encode_metadata_batch(chunk, now_ms))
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
    let settings = ControllerConfig::new(config, Some(registration.id));
    let settings = Arc::new(ArcSwap::from_pointee(settings));
    let runtime = controller::new_runtime(quorum.clone(), publisher.clone(), env.clone(), settings);
    let controller = Arc::new(runtime);
    env.tasks.spawn_control(controller.run());
    env.tasks.spawn_control(abort_on_unreadable_record(publisher.clone()));
    controller.wait_until_leading().await?;
    let handle = ControllerHandle::new(controller.clone(), publisher.clone());
    Ok(ControllerServer {
        quorum,
        runtime: controller,
        handle,
        publisher,
        is_fresh,
        _parent_lock: dedicated_parent.and_then(LockedDir::into_lock),
        _import_rollback,
    })
}

fn first_records(
    config: &BrokerConfig,
    registration: &RegisterBrokerParams,
    imported: Option<ImportedMetadata>,
) -> Vec<crate::protocol::records::metadata::MetadataRecord> {
    let levels = match imported {
        Some(ImportedMetadata::Cluster(records)) => return records,
        Some(ImportedMetadata::Formatted { levels, .. }) => levels,
        None => default_feature_levels(),
    };
    bootstrap(Some(registration), config.topic_defaults.min_insync_replicas, &levels)
}

/// Aborts the process if a record that is committed later cannot be decoded.
async fn abort_on_unreadable_record(publisher: Arc<Publisher>) {
    let mut failure = publisher.failure();
    drop(publisher);
    if let Ok(error) = failure.wait_for(Option::is_some).await {
        let error = error.as_ref().map(ToString::to_string).unwrap_or_default();
        crate::common::broken_invariant("node", "metadata can be read", &error);
    }
}

struct NoPeers;

impl QuorumTransport for NoPeers {
    fn call<'a>(
        &'a self,
        _: &'a str,
        _: bytes::Bytes,
        _: crate::env::Instant,
    ) -> std::pin::Pin<Box<dyn Future<Output = std::io::Result<bytes::Bytes>> + Send + 'a>> {
        Box::pin(async { Err(std::io::ErrorKind::NotConnected.into()) })
    }
}

fn sole_member(config: &BrokerConfig, dir: PathBuf, directory_id: Uuid) -> MemberConfig {
    MemberConfig {
        dir,
        key: ReplicaKey { node_id: config.node.node_id, directory_id },
        address: voter_address(config),
        cluster_id: None,
        voters: VoterSource::Static(Vec::new()),
        founding: Founding::Alone,
        replacement_delay: std::time::Duration::MAX,
        transport: Arc::new(NoPeers),
        inbox: QuorumInbox::default(),
    }
}

fn voter_address(config: &BrokerConfig) -> String {
    let listener = config.listeners.controller.first().or(config.listeners.client.first());
    listener.map(|listener| format!("{}:{}", listener.host, listener.port)).unwrap_or_default()
}

/// Builds the request with which this broker registers.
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
