//! The routes that list, stop, kill and start the nodes of a local cluster.
//!
//! Without SASL or an authorizer they need no login. They therefore answer only peers on loopback
//! unless told otherwise.

use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;

use axum::Router;
use axum::extract::{ConnectInfo, Path, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use serde_json::{Value, json};

use super::PeerAddress;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeAction {
    Start,
    Stop,
    Kill,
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

#[derive(Clone)]
pub struct NodeRoutes {
    pub control: Arc<dyn NodeControl>,
    pub allows_remote_peers: bool,
}

impl NodeRoutes {
    pub(super) fn into_router(self) -> Router {
        Router::new()
            .route("/nodes", get(handle_list))
            .route("/nodes/{id}/{action}", post(handle_action))
            .with_state(self)
    }

    fn refusal(&self, peer: IpAddr) -> Option<Response> {
        let reason =
            "nodes are controlled only over loopback, unless ottla.http.remote.control is true";
        let is_allowed = peer.is_loopback() || self.allows_remote_peers;
        (!is_allowed).then(|| error_response(StatusCode::FORBIDDEN, reason))
    }
}

async fn handle_list(
    State(routes): State<NodeRoutes>,
    ConnectInfo(peer): ConnectInfo<PeerAddress>,
) -> Response {
    let refusal = routes.refusal(peer.0);
    refusal.unwrap_or_else(|| json_response(StatusCode::OK, &routes.control.list()))
}

async fn handle_action(
    State(routes): State<NodeRoutes>,
    ConnectInfo(peer): ConnectInfo<PeerAddress>,
    path: Path<(i32, String)>,
) -> Response {
    if let Some(refusal) = routes.refusal(peer.0) {
        return refusal;
    }
    let Path((id, action)) = path;
    let action = match action.as_str() {
        "start" => NodeAction::Start,
        "stop" => NodeAction::Stop,
        "kill" => NodeAction::Kill,
        _ => return error_response(StatusCode::NOT_FOUND, "the actions are start, stop and kill"),
    };
    tracing::info!(id, ?action, peer = %peer.0, "a node is controlled over HTTP");
    match routes.control.apply(id, action).await {
        ActionOutcome::Done(node) => json_response(StatusCode::OK, &node),
        ActionOutcome::Pending(node) => json_response(StatusCode::ACCEPTED, &node),
        ActionOutcome::UnknownNode(reason) => error_response(StatusCode::NOT_FOUND, &reason),
        ActionOutcome::Failure(reason) => {
            error_response(StatusCode::INTERNAL_SERVER_ERROR, &reason)
        }
    }
}

fn json_response(status: StatusCode, body: &Value) -> Response {
    (status, [(header::CONTENT_TYPE, "application/json")], format!("{body}\n")).into_response()
}

pub(super) fn error_response(status: StatusCode, reason: &str) -> Response {
    json_response(status, &json!({ "error": reason }))
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    #[derive(Default)]
    struct ActionRecorder(Mutex<Vec<NodeAction>>);

    impl NodeControl for ActionRecorder {
        fn list(&self) -> Value {
            Value::Null
        }

        fn apply(self: Arc<Self>, _: i32, action: NodeAction) -> ActionFuture {
            self.0.lock().unwrap().push(action);
            Box::pin(async { ActionOutcome::Done(Value::Null) })
        }
    }

    #[tokio::test]
    async fn nodes_obey_only_loopback_unless_told_otherwise() {
        #[rustfmt::skip]
        let table = [
            // peer       remote  status
            ("127.0.0.1", false,  200),
            ("::1",       false,  200),
            ("192.0.2.1", false,  403),
            ("192.0.2.1", true,   200),
        ];
        for (peer, allows_remote_peers, status) in table {
            let recorder = Arc::new(ActionRecorder::default());
            let routes = State(NodeRoutes { control: recorder.clone(), allows_remote_peers });
            let from = ConnectInfo(PeerAddress(peer.parse().unwrap()));
            let listed = handle_list(routes.clone(), from).await;
            let killed = handle_action(routes, from, Path((1, "kill".to_owned()))).await;
            assert_eq!([listed, killed].map(|it| it.status().as_u16()), [status; 2], "{peer}");
            assert_eq!(recorder.0.lock().unwrap().is_empty(), status == 403, "{peer}");
        }
    }
}
