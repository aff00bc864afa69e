//! The routes that list, stop, kill and start the nodes of a local cluster.

use std::fmt::Display;
use std::pin::Pin;
use std::sync::Arc;

use axum::Router;
use axum::extract::{ConnectInfo, Path, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use serde_json::{Value, json};

use super::Peer;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeAction {
    Start,
    Stop,
    Kill,
}

impl std::str::FromStr for NodeAction {
    type Err = ();

    fn from_str(name: &str) -> Result<Self, ()> {
        match name {
            "start" => Ok(Self::Start),
            "stop" => Ok(Self::Stop),
            "kill" => Ok(Self::Kill),
            _ => Err(()),
        }
    }
}

/// What became of a [`NodeAction`], with the node's description or the reason.
pub enum ActionOutcome {
    Done(Value),
    /// The node has been started, but waits for others.
    Pending(Value),
    UnknownNode(String),
    Failure(String),
}

pub type ActionFuture = Pin<Box<dyn Future<Output = ActionOutcome> + Send>>;

/// The nodes behind the routes.
pub trait NodeControl: Send + Sync {
    /// Describes all nodes. This must not block.
    fn list(&self) -> Value;

    fn apply(self: Arc<Self>, id: i32, action: NodeAction) -> ActionFuture;
}

pub(super) fn router(control: Arc<dyn NodeControl>) -> Router {
    Router::new()
        .route("/nodes", get(handle_list))
        .route("/nodes/{id}/{action}", post(handle_action))
        .with_state(control)
}

async fn handle_list(State(control): State<Arc<dyn NodeControl>>) -> Response {
    json_response(StatusCode::OK, &control.list())
}

async fn handle_action(
    State(control): State<Arc<dyn NodeControl>>,
    ConnectInfo(peer): ConnectInfo<Peer>,
    path: Path<(i32, String)>,
) -> Response {
    let Path((id, action)) = path;
    let Ok(action) = action.parse() else {
        return error_response(StatusCode::NOT_FOUND, "the actions are start, stop and kill");
    };
    tracing::info!(id, ?action, peer = %peer.address, "a node is controlled over HTTP");
    match control.apply(id, action).await {
        ActionOutcome::Done(node) => json_response(StatusCode::OK, &node),
        ActionOutcome::Pending(node) => json_response(StatusCode::ACCEPTED, &node),
        ActionOutcome::UnknownNode(reason) => error_response(StatusCode::NOT_FOUND, &reason),
        ActionOutcome::Failure(reason) => {
            error_response(StatusCode::INTERNAL_SERVER_ERROR, &reason)
        }
    }
}

pub(super) fn json_response(status: StatusCode, body: &dyn Display) -> Response {
    (status, [(header::CONTENT_TYPE, "application/json")], format!("{body}\n")).into_response()
}

pub(super) fn error_response(status: StatusCode, reason: &str) -> Response {
    json_response(status, &json!({ "error": reason }))
}
