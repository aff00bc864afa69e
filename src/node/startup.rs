//! The two ways in which a node's controller and broker come up: as the sole voter of its quorum,
//! which knows all metadata from its own disk, or as one node of several, which must ask.

use std::sync::Arc;

use super::broker_server::{self, BrokerServer};
use super::controller_link::ControllerLink;
use super::controller_server::{ControllerServer, PendingController};
use super::error::NodeError;
use super::{NodeContext, remote, settings, topics};
use crate::TopicSpec;
use crate::directories::dirs::{ControllerDirs, LockedDirs};
use crate::directories::import::ImportedMetadata;
use crate::directories::metadata_dir::{check_acls_are_enforced, check_features};
use crate::ports::listeners::{AdvertisedEndpoints, BoundListener};
use ottla_base::common::format_uuid;
use ottla_cluster::ControllerClient;
use ottla_cluster::StartMode::{Member, SoleVoter};
use ottla_metadata::{Image, Publisher, REMOTE_FEATURE};
use ottla_storage::MetaProperties;

/// The parts of a node. At least one is there.
pub struct Servers {
    pub broker: Option<BrokerServer>,
    pub controller: Option<ControllerServer>,
}

impl Servers {
    pub fn console(&self) -> Option<Arc<ottla_console::ConsoleNode>> {
        Some(self.broker.as_ref()?.monitoring.console.clone())
    }

    pub fn registry(&self) -> Option<Arc<crate::http::registry::RegistryBackend>> {
        self.broker.as_ref()?.registry.clone()
    }

    /// The metadata of the broker, or without one that of the controller.
    pub fn metadata(&self) -> Arc<Publisher> {
        let of_broker = self.broker.as_ref().map(|server| &server.broker.applied_metadata);
        let of_controller = self.controller.as_ref().map(|server| &server.apis.committed_metadata);
        of_broker.or(of_controller).cloned().unwrap_or_default()
    }

    /// The newest metadata that the node has, which decides who may log in.
    pub fn committed_metadata(&self) -> Arc<Publisher> {
        self.broker
            .as_ref()
            .map_or_else(|| self.metadata(), |it| it.link.committed_metadata.clone())
    }

    /// A client of the active controller whose image is that of [`Self::metadata`].
    pub fn controller_client(&self) -> Option<ControllerClient> {
        let of_broker = self.broker.as_ref().map(|server| server.broker.controller.clone());
        of_broker.or_else(|| self.controller.as_ref().map(ControllerServer::client))
    }
}

/// A node whose ports are bound and whose directories are locked, with nothing written yet.
pub struct Startup {
    pub context: Arc<NodeContext>,
    pub log_dirs: LockedDirs,
    pub client_listeners: Vec<BoundListener>,
    pub controller_listeners: Vec<BoundListener>,
    pub advertised: AdvertisedEndpoints,
    pub topics: Vec<TopicSpec>,
}

impl Startup {
    /// Starts the node's roles. `controller_dirs` is given if it has the controller role.
    pub async fn run(
        mut self,
        controller_dirs: Option<ControllerDirs>,
    ) -> Result<Servers, NodeError> {
        if let Some(dirs) = &controller_dirs {
            let image = dirs.metadata.image();
            check_remote_url(&self.context, &image)?;
            // Once it is in the quorum, this node may be elected, and write what old nodes cannot read.
            self.context.release_check().check_others(&image, self.context.id).await?;
        }
        check_start_from_bucket(&self.context, controller_dirs.as_ref())?;
        if controller_dirs.as_ref().is_some_and(|it| it.metadata.is_fresh())
            && self.log_dirs.cluster_id().is_none()
        {
            self.log_dirs
                .set_cluster_id(Box::pin(remote::restored_cluster_id(&self.context)).await?);
        }
        match controller_dirs {
            Some(dirs) if dirs.start_mode(&self.context.config) == SoleVoter => {
                self.start_alone(dirs).await
            }
            dirs => {
                let replaces_zookeeper = self.context.config.node.replaces_zookeeper();
                let cluster_id = self.log_dirs.cluster_id().unwrap_or_default();
                self.start_among_others(dirs).await.map_err(|error| match replaces_zookeeper {
                    true => error.behind_zookeeper(cluster_id),
                    false => error,
                })
            }
        }
    }

    async fn start_alone(self, mut dirs: ControllerDirs) -> Result<Servers, NodeError> {
        let Self { context, advertised, topics, .. } = self;
        let check_topics = |image: &_| topics::check(&context.config, &topics, image);
        let log_dirs = self.log_dirs.open_alone(&context, &mut dirs, check_topics)?;
        let cluster_id = log_dirs.online[0].cluster_id().to_owned();
        let registration =
            broker_server::registration(&context, advertised.broker, &log_dirs, SoleVoter);

        let known_id = Some(cluster_id.clone());
        let listeners = self.controller_listeners;
        let pending =
            PendingController::discover(&context, dirs, known_id, listeners, advertised.controller);
        let controller = pending.await?.start(&cluster_id, Some(&registration)).await?;
        let link = ControllerLink::local(&context, &controller.apis);
        let mut broker =
            BrokerServer::register(&context, link, log_dirs, registration, SoleVoter).await?;
        // Whoever finds the port open also finds the topics.
        topics::create(&broker.broker, topics).await?;
        broker.serve(self.client_listeners).await?;
        Ok(Servers { broker: Some(broker), controller: Some(controller) })
    }

    async fn start_among_others(
        mut self,
        dirs: Option<ControllerDirs>,
    ) -> Result<Servers, NodeError> {
        let context = self.context.clone();
        topics::check(&context.config, &self.topics, &Default::default())?;
        let Some(dirs) = dirs else {
            // Only a node without a controller gives up, since a quorum may need this voter later.
            let timeout = context.config.node.initial_broker_registration_timeout;
            let deadline = context.env.clock.deadline_in(timeout);
            let linking = async {
                let link = ControllerLink::remote(&context, self.log_dirs.cluster_id()).await;
                link.catch_up().await.map(|()| link)
            };
            let link = context.env.clock.timeout_at(deadline, linking).await;
            let link = link.ok_or(NodeError::NoController { timeout })??;
            return Ok(Servers { broker: Some(self.start_broker(link).await?), controller: None });
        };

        let mut controller = self.start_controller(dirs).await?;
        let apis = controller.apis.clone();
        let rest = async move {
            if context.config.node.has_broker_role() {
                return self.start_broker(ControllerLink::local(&context, &apis)).await.map(Some);
            }
            check_remote_url(&context, &apis.committed_metadata.image())?;
            context.security.mark_caught_up();
            let image = apis.committed_metadata.image();
            settings::warn_about_overridden(&context.live_config.load(), &image);
            check_acls_are_enforced(&image, &context.config)?;
            Ok(None)
        };
        let broker = controller.finish_startup(rest).await?;
        Ok(Servers { broker, controller: Some(controller) })
    }

    async fn start_controller(
        &mut self,
        mut dirs: ControllerDirs,
    ) -> Result<ControllerServer, NodeError> {
        let env = &self.context.env;
        let known_id = self.log_dirs.cluster_id();
        if known_id.is_none() && !dirs.metadata.is_fresh() {
            return Err(NodeError::NoClusterId { dir: dirs.metadata.parent.display().to_string() });
        }
        self.log_dirs.create_metadata_dir(env, &mut dirs.metadata)?;
        let listeners = std::mem::take(&mut self.controller_listeners);
        let endpoints = self.advertised.controller.clone();
        let mut pending =
            PendingController::discover(&self.context, dirs, known_id, listeners, endpoints)
                .await?;

        let cluster_id =
            pending.discovery.cluster_id.clone().unwrap_or_else(|| format_uuid(env.random.uuid()));
        let meta = MetaProperties {
            cluster_id: cluster_id.clone(),
            node_id: self.context.id,
            directory_id: Some(pending.discovery.key.directory_id),
        };
        self.log_dirs.format_metadata_parent(&env.files, &mut pending.dirs.metadata, meta)?;
        pending.start(&cluster_id, None).await
    }

    /// Starts the broker on a `link` that has caught up.
    async fn start_broker(self, link: ControllerLink) -> Result<BrokerServer, NodeError> {
        let Self { context, log_dirs, .. } = self;
        context.release_check().check_others(&link.applied_metadata.image(), context.id).await?;
        let image = link.applied_metadata.image();
        check_features(&image)?;
        check_remote_url(&context, &image)?;
        let (opener, cluster_id) = (context.clone(), link.cluster_id.clone());
        let founding_id = link.founding_id();
        let open = move || log_dirs.open_in_cluster(&opener, &cluster_id, founding_id, &image);
        let log_dirs = context.env.tasks.spawn_blocking(open).await.map_err(NodeError::Open)??;
        let registration =
            broker_server::registration(&context, self.advertised.broker, &log_dirs, Member);
        let mut broker =
            BrokerServer::register(&context, link, log_dirs, registration, Member).await?;
        broker.serve(self.client_listeners).await?;
        topics::create(&broker.broker, self.topics).await?;
        Ok(broker)
    }
}

/// Without the store, a node would take the local tail of a tiered log for all of it.
fn check_remote_url(context: &NodeContext, image: &Image) -> Result<(), NodeError> {
    if image.is_read_only() && !context.config.remote.read_only {
        let reason = "the data directory was made by `--open`, and serves for nothing else";
        return Err(NodeError::Remote(reason.to_owned()));
    }
    match image.feature_level(REMOTE_FEATURE) > 0 && context.config.remote.url.is_none() {
        true => Err(NodeError::NoRemoteUrl),
        false => Ok(()),
    }
}

/// `--open` would replace the topics of a real cluster, and a test those of a real bucket.
fn check_start_from_bucket(
    context: &NodeContext,
    dirs: Option<&ControllerDirs>,
) -> Result<(), NodeError> {
    let config = &context.config;
    let is_used = |dirs: &ControllerDirs| {
        let image = dirs.metadata.image();
        let has_content = !image.topics().is_empty() || image.remote().generation > 0;
        (has_content && !image.is_read_only())
            || matches!(dirs.imported, Some(ImportedMetadata::Cluster(_)))
    };
    let reason = match dirs
        .filter(|it| it.start_mode(config) == SoleVoter && config.process_node_count() == 1)
    {
        _ if config.ottla.test && config.remote.restore_generation.is_some() => {
            "`--test` does not restore, because a reset would empty the bucket; use `--open`"
        }
        _ if !config.remote.read_only => return Ok(()),
        None => "`--open` runs a single node, without `--brokers` or the settings of a cluster",
        Some(dirs) if is_used(dirs) => {
            "`--open` needs a data directory of its own, and this one has a cluster's data"
        }
        Some(_) => return Ok(()),
    };
    Err(NodeError::Remote(reason.to_owned()))
}
