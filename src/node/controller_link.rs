//! A broker's link to the controllers: its own image of the metadata, the task that feeds it, and
//! the client for its requests.

use std::future::pending;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::watch;
use uuid::Uuid;

use super::NodeContext;
use super::controller_server::{abort_on_unreadable_record, client_for};
use super::error::NodeError;
use crate::directories::membership;
use ottla_base::env::AbortOnDropHandle;
use ottla_broker::ControllerApis;
use ottla_cluster::{ControllerClient, MetadataObserver};
use ottla_metadata::Publisher;

/// How often a broker that waits for the cluster's metadata says so.
const CATCH_UP_ATTEMPT: Duration = Duration::from_secs(5);

/// The broker's side of the metadata.
pub struct ControllerLink {
    pub cluster_id: Arc<str>,
    /// What is known to be committed. Its subscribers never wait, so users, quotas and the
    /// withdrawal of rights follow this one.
    pub committed_metadata: Arc<Publisher>,
    /// What the broker has applied, which may lag while it works on directories.
    pub applied_metadata: Arc<Publisher>,
    pub client: ControllerClient,
    /// This node's own controller, if it has one.
    pub local: Option<Arc<ControllerApis>>,
    /// Whether the configured controllers have turned out to be those of another cluster.
    is_foreign: Option<watch::Receiver<bool>>,
    /// What the observer has learnt, if the node has no controller.
    observed_founding_id: Arc<OnceLock<Uuid>>,
    /// The tasks that feed `committed_metadata`, unless the node's own controller does.
    fetching: Vec<AbortOnDropHandle<()>>,
    /// The task that feeds `applied_metadata`.
    applying: Option<AbortOnDropHandle<()>>,
}

impl ControllerLink {
    /// Follows the controller of this node, beginning with its current image.
    pub fn local(context: &NodeContext, apis: &Arc<ControllerApis>) -> Self {
        let applied = Arc::new(Publisher::new());
        applied.publish_image(apis.committed_metadata.image());
        Self {
            cluster_id: apis.cluster_id.clone(),
            client: client_for(&context.security.to_controllers, apis, applied.clone()),
            applying: Some(start_applying(context, &apis.committed_metadata, &applied)),
            committed_metadata: apis.committed_metadata.clone(),
            applied_metadata: applied,
            local: Some(apis.clone()),
            is_foreign: None,
            observed_founding_id: Arc::default(),
            fetching: Vec::new(),
        }
    }

    /// Follows the configured controllers. Without a `cluster_id`, this waits to learn theirs.
    pub async fn remote(context: &NodeContext, cluster_id: Option<String>) -> Self {
        let NodeContext { env, config, id, .. } = context;
        let connector = &context.security.to_controllers;
        let contacts = membership::other_controllers(config);
        let cluster_id: Arc<str> = match cluster_id {
            Some(cluster_id) => cluster_id.into(),
            None => ottla_cluster::discover_cluster_id(connector, &contacts).await.into(),
        };
        let (committed, applied) = (Arc::new(Publisher::new()), Arc::new(Publisher::new()));
        context.security.follow(&committed);
        let observer =
            MetadataObserver::new(connector, *id, cluster_id.clone(), contacts, committed.clone());
        let client = ControllerClient::new(
            connector,
            cluster_id.clone(),
            applied.clone(),
            observer.leader(),
            None,
        );
        let is_foreign = Some(observer.is_foreign());
        let observed_founding_id = observer.founding_id();
        let fetching = vec![
            AbortOnDropHandle::new(env.tasks.spawn_essential(observer.run())),
            AbortOnDropHandle::new(env.tasks.spawn_control(abort_on_unreadable_record(&committed))),
        ];
        let applying = Some(start_applying(context, &committed, &applied));
        Self {
            cluster_id,
            committed_metadata: committed,
            applied_metadata: applied,
            client,
            local: None,
            is_foreign,
            observed_founding_id,
            fetching,
            applying,
        }
    }

    /// Waits until the image has everything that was committed before the call. No log may be
    /// touched earlier, because an old image would take a recreated topic for a deleted one.
    pub async fn catch_up(&self) -> Result<(), NodeError> {
        let foreign = async {
            if let Some(mut is_foreign) = self.is_foreign.clone()
                && is_foreign.wait_for(|is_foreign| *is_foreign).await.is_ok()
            {
                return;
            }
            pending().await
        };
        tokio::select! {
            biased;
            () = catch_up(&self.client) => Ok(()),
            () = foreign => Err(NodeError::ForeignControllers { cluster_id: self.cluster_id.to_string() }),
        }
    }

    /// Identifies the founding of the cluster, once the link has caught up.
    pub fn founding_id(&self) -> Option<Uuid> {
        let of_controller = self.local.as_ref().and_then(|apis| apis.quorum.founding_id());
        of_controller.or(self.observed_founding_id.get().copied())
    }

    /// Stops the feed. A change that is being applied may still finish.
    pub fn stop(&mut self) {
        self.fetching.clear();
        self.stop_applying();
    }

    /// Leaves the broker's image as it is, whatever is committed from now on.
    pub fn stop_applying(&mut self) {
        self.applying = None;
    }
}

fn start_applying(
    context: &NodeContext,
    committed: &Arc<Publisher>,
    broker: &Arc<Publisher>,
) -> AbortOnDropHandle<()> {
    let spawner = &context.env.tasks;
    let feed = ottla_cluster::apply_committed(spawner.clone(), committed.clone(), broker.clone());
    AbortOnDropHandle::new(spawner.spawn_essential(feed))
}

/// Waits as long as it takes until the image of `client` has all that is committed now.
pub async fn catch_up(client: &ControllerClient) {
    let clock = client.clock();
    loop {
        let deadline = clock.deadline_in(CATCH_UP_ATTEMPT);
        let Err(error) = client.catch_up(deadline).await else { return };
        tracing::warn!(%error, "waiting for the cluster's metadata");
        clock.sleep_until(deadline).await;
    }
}

impl Drop for ControllerLink {
    /// Subscribers hold the publisher in turn. Without breaking that cycle, a node that has stopped
    /// or failed to start would keep its files and threads until the process exits.
    fn drop(&mut self) {
        self.applied_metadata.unsubscribe_all();
    }
}
