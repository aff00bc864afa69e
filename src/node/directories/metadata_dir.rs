//! The directory of a controller's metadata log, and the identity that it gives the quorum member.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use uuid::Uuid;

use crate::directories::exists;
use crate::error::NodeError;
use ottla_base::common::BrokerId;
use ottla_base::env::{Env, Files};
use ottla_config::{BrokerConfig, METADATA_DIR_NAME};
use ottla_controller::{BrokerRequestError, ControllerError, FEATURES};
use ottla_metadata::{BrokerRegistration, Image, Publisher};
use ottla_quorum::{QuorumStorage, StoredLog, last_set_aside_log};
use ottla_storage::{LockedDir, LogDirError, LogDirOwner, META_PROPERTIES, StorageError};

/// The metadata directory, locked and read. Nothing is written before [`Self::create`].
pub struct MetadataDir {
    pub parent: PathBuf,
    pub dir: PathBuf,
    pub log: QuorumStorage,
    /// The controller's view of the metadata.
    pub committed_metadata: Arc<Publisher>,
    /// The id in the parent directory's `meta.properties`, if there is one.
    pub directory_id: Option<Uuid>,
    /// A formatted parent outside `log.dirs`. It is locked as Kafka would lock it.
    pub dedicated_parent: Option<LockedDir>,
    pub import_rollback: Option<ImportRollback>,
    /// Whether an interrupted startup or `kafka-storage format` chose this place for the metadata.
    pub is_prepared: bool,
}

impl MetadataDir {
    /// Locks and replays the metadata log under `parent`. `is_dedicated` means that `parent` is not
    /// one of the broker's log directories.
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
        let committed_metadata = Arc::new(Publisher::new());
        let is_formatted = is_dedicated && exists(&env.files, &parent.join(META_PROPERTIES))?;
        let lock = || LockedDir::acquire(&env.files, parent, identity);
        let dedicated_parent = is_formatted.then(lock).transpose()?;
        dedicated_parent.iter().for_each(LockedDir::restrict_to_group);
        let is_prepared = dedicated_parent.is_some() || exists(&env.files, &dir)?;
        let log = QuorumStorage::load_and_preview(&env.files, &dir, committed_metadata.clone())?;
        if let Some(error) = committed_metadata.failure().borrow().clone() {
            return Err(error.into());
        }
        if let Some((owner, _)) = log.owner()
            && owner != identity.node_id
        {
            let mismatch =
                LogDirError::NodeIdMismatch { dir, stored: owner.0, expected: identity.node_id.0 };
            return Err(StorageError::from(mismatch).into());
        }
        check_features(&committed_metadata.image())?;
        Ok(Self {
            parent: parent.to_path_buf(),
            dir,
            log,
            committed_metadata,
            directory_id: dedicated_parent.as_ref().and_then(|dir| dir.summary().directory_id),
            dedicated_parent,
            import_rollback: None,
            is_prepared,
        })
    }

    /// Whether no metadata log exists yet.
    pub fn is_fresh(&self) -> bool {
        !self.log.has_log()
    }

    /// The cluster id in the dedicated parent's `meta.properties`, if it has one.
    pub fn cluster_id(&self) -> Option<String> {
        self.dedicated_parent.as_ref()?.summary().cluster_id.clone()
    }

    /// For a sole voter, the metadata as of the last shutdown. For any other, an earlier state.
    pub fn image(&self) -> Arc<Image> {
        self.committed_metadata.image()
    }

    /// The metadata at the end of the log, committed or not. Controllers that restart together log
    /// in to each other with its SCRAM users, since none can learn what is committed before that.
    pub fn logged_image(&self, files: &Files) -> Image {
        let publisher = Arc::new(Publisher::new());
        publisher.publish_image(self.image());
        self.log.preview_whole_log(publisher.clone());
        // Without the users of a log that it has just set aside, the node would let no leader in.
        if publisher.image().end_offset == 0
            && let Some(copy) = last_set_aside_log(files, &self.dir).transpose()
            && let Err(error) = copy.and_then(|it| StoredLog::read(files, &it, publisher.clone()))
        {
            tracing::warn!(%error, "cannot read the users of the metadata that was set aside");
        }
        Image::clone(&publisher.image())
    }

    /// The directory id that the quorum member has, or would like to have.
    pub fn member_directory_id(&self, env: &Env) -> Uuid {
        let stored = self.log.owner().map(|(_, id)| id);
        stored.or(self.directory_id).unwrap_or_else(|| env.random.uuid())
    }

    /// Creates the directory. During an import, `kafka_registration` is this broker's registration
    /// in Kafka's metadata.
    pub fn create(
        &mut self,
        env: &Env,
        kafka_registration: Option<&BrokerRegistration>,
    ) -> Result<(), NodeError> {
        if kafka_registration.is_some() {
            // Logged in advance, because a signal ends startup without dropping `ImportRollback`.
            tracing::warn!(
                "taking over from Kafka, which does not start beside `{}`: if this startup is \
                 interrupted, start again, or remove that directory to go back to Kafka",
                self.dir.display()
            );
        }
        env.files.create_dir_all(&self.dir).map_err(NodeError::directory(&self.dir))?;
        self.import_rollback = kafka_registration.map(|broker| ImportRollback {
            files: env.files.clone(),
            dir: self.dir.clone(),
            publisher: self.committed_metadata.clone(),
            node: broker.id,
            kafka_incarnation: broker.incarnation_id,
        });
        Ok(())
    }

    /// Makes the creation of the directory durable.
    pub fn sync_parent(&self, env: &Env) -> Result<(), NodeError> {
        env.files.sync_dir(&self.parent).map_err(NodeError::directory(&self.parent))
    }
}

/// Fails if this version does not support a finalized feature level, since it could not register.
pub fn check_features(image: &Image) -> Result<(), NodeError> {
    for (name, level) in image.features() {
        let known = FEATURES.iter().find(|feature| *feature.name == **name);
        let (min, max) = known.map_or((0, 0), |feature| (feature.min, feature.max));
        if !(min..=max).contains(&level) {
            let feature = name.to_string();
            let error = BrokerRequestError::UnsupportedFeature { feature, level, min, max };
            return Err(NodeError::Register(ControllerError::from(error).into()));
        }
    }
    Ok(())
}

/// A typing error in one key must not open what the stored ACLs protect.
pub fn check_acls_are_enforced(image: &Image, config: &BrokerConfig) -> Result<(), NodeError> {
    match image.acls().len() {
        count @ 1.. if config.ignores_acls_unasked() => Err(NodeError::NoAuthorizer { count }),
        _ => Ok(()),
    }
}

/// Removes Ottla's metadata directory on drop if an import from Kafka ended before this broker
/// registered. Kafka refuses to start while that directory exists.
pub struct ImportRollback {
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
