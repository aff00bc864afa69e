//! What the HTTP server shows of a local cluster, and what it may do to its nodes.

use std::sync::Arc;

use serde_json::Value;

use super::nodes::{LocalNodes, NodeActionError, NodeState};
use crate::StopMode;
use crate::http::{
    ActionFuture, ActionOutcome, Health, HealthProbes, HttpRoutes, NodeAction, NodeControl,
};
use crate::ports::http_port::probe_quorum;
use crate::startup::Servers;
use ottla_base::telemetry::merge_node_pages;

pub fn new(nodes: &Arc<LocalNodes>) -> HttpRoutes {
    let (measured, probed, counted) = (nodes.clone(), nodes.clone(), nodes.clone());
    let (asked, shown) = (nodes.clone(), nodes.clone());
    let render = move |detail| {
        merge_node_pages(measured.metrics().map(|(id, it)| (id, it.scrape(detail).render())))
    };
    HttpRoutes {
        metrics: Arc::new(move |detail| render(detail).into()),
        probes: HealthProbes {
            health: Arc::new(move || health(&probed)),
            under_replicated: Arc::new(move || counted.under_replicated_count()),
            quorum: Arc::new(move || {
                Box::pin(probe_quorum(asked.first(Servers::controller_client)))
            }),
            // The nodes share one process, which is drained or restarted as a whole.
            ..HealthProbes::default()
        },
        nodes: Some(nodes.clone()),
        console: Arc::new(move || shown.first(Servers::console)),
        test_control: nodes.test_control().cloned(),
    }
}

/// One running node suffices, so that a test that stops another does not get its container replaced.
fn health(nodes: &LocalNodes) -> Health {
    let is_running = nodes.describe().iter().any(|node| node.state == NodeState::Running);
    match (nodes.is_closed(), is_running) {
        (true, _) => Health::Draining,
        (false, true) => nodes.lockout().map_or(Health::Running, Health::LockedOut),
        (false, false) => Health::Stopped,
    }
}

impl NodeControl for LocalNodes {
    fn list(&self) -> Value {
        serde_json::json!(self.describe())
    }

    fn apply(self: Arc<Self>, id: i32, action: NodeAction) -> ActionFuture {
        Box::pin(async move {
            let result = match action {
                NodeAction::Start => self.start(id).await,
                NodeAction::Stop => self.stop(id, StopMode::Controlled).await,
                NodeAction::Kill => self.stop(id, StopMode::Kill).await,
            };
            let node = self.describe().into_iter().find(|node| node.node_id == id);
            let is_starting = node.as_ref().is_some_and(|node| node.state == NodeState::Starting);
            match result {
                Ok(()) if is_starting => ActionOutcome::Pending(serde_json::json!(node)),
                Ok(()) => ActionOutcome::Done(serde_json::json!(node)),
                Err(error @ NodeActionError::UnknownNode(_)) => {
                    ActionOutcome::UnknownNode(error.to_string())
                }
                Err(error) => ActionOutcome::Failure(error.to_string()),
            }
        })
    }
}
