//! The routes under `/health`. The caller supplies the probes.

use std::pin::Pin;
use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;

use super::{ALIVE_PATH, HEALTH_PATH, RESTART_PATH};

/// With this query, a node is not ready while partitions wait for it. It is no route of its own, so that a
/// probe with it also passes on older nodes.
const IN_SYNC_QUERY: &str = "in_sync";

/// The node's health, as reported by `/health`. Only `Running` and `Degraded` are ready.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Health {
    Starting,
    Running,
    /// The node runs, with these troubles.
    Degraded(Vec<String>),
    /// So many partitions have no spare replica until this node has caught up.
    Lagging(usize),
    /// All log directories are stalled or offline. The text names them.
    NoWorkingDirectory(String),
    /// The controllers deny the node's requests. The text has the principal and the remedy.
    LockedOut(String),
    /// The broker is fenced because it does not follow the metadata. The text has the cause.
    Stalled(&'static str),
    /// An operator has unregistered the broker, which serves nothing until it restarts.
    Unregistered,
    Draining,
    Stopped,
}

impl Health {
    fn is_ready(&self) -> bool {
        matches!(self, Self::Running | Self::Degraded(_))
    }
}

/// Whether the quorum allows a restart, as reported by `/health/restart`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QuorumHealth {
    Ready,
    /// Too few voters are caught up to restart one.
    Degraded,
    /// No leader answers, or this node lacks what it has committed.
    Unreachable,
}

/// Asks the quorum's leader, and brings the node's metadata up to date.
type QuorumProbe =
    Arc<dyn Fn() -> Pin<Box<dyn Future<Output = QuorumHealth> + Send>> + Send + Sync>;

/// It is called for every request, and must not block.
type Probe<T> = Arc<dyn Fn() -> T + Send + Sync>;

#[derive(Clone)]
pub struct HealthProbes {
    pub health: Probe<Health>,
    /// Counts the cluster's partitions that have a replica out of sync.
    pub under_replicated: Probe<usize>,
    /// Counts those that have no spare replica until this node has caught up.
    pub awaiting: Probe<usize>,
    /// Names the files that the node has refused, and would have to use after a restart.
    pub refusals: Probe<Vec<String>>,
    pub quorum: QuorumProbe,
}

impl Default for HealthProbes {
    fn default() -> Self {
        Self {
            health: Arc::new(|| Health::Running),
            under_replicated: Arc::new(|| 0),
            awaiting: Arc::new(|| 0),
            refusals: Arc::new(Vec::new),
            quorum: Arc::new(|| Box::pin(async { QuorumHealth::Unreachable })),
        }
    }
}

pub(super) fn router(probes: HealthProbes) -> Router {
    Router::new()
        .route(HEALTH_PATH, get(handle_health))
        .route(
            ALIVE_PATH,
            get(async || ([(header::CONTENT_TYPE, "application/json")], "{\"alive\":true}\n")),
        )
        .route(RESTART_PATH, get(handle_restart))
        .with_state(probes)
}

fn probe_health(probes: &HealthProbes, uri: &Uri) -> Health {
    let mut warnings = match (probes.health)() {
        Health::Running => Vec::new(),
        Health::Degraded(warnings) => warnings,
        health => return health,
    };
    let mut keys = uri.query().unwrap_or_default().split('&').filter_map(|it| it.split('=').next());
    if keys.any(|it| it == IN_SYNC_QUERY)
        && let count @ 1.. = (probes.awaiting)()
    {
        return Health::Lagging(count);
    }
    warnings.extend((probes.refusals)());
    if warnings.is_empty() { Health::Running } else { Health::Degraded(warnings) }
}

async fn handle_health(State(probes): State<HealthProbes>, uri: Uri) -> Response {
    let health = probe_health(&probes, &uri);
    let is_ready = health.is_ready();
    let status = if is_ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let (phase, detail) = match health {
        Health::Starting => ("starting", None),
        Health::Running => ("running", None),
        Health::LockedOut(reason) => {
            ("locked_out", Some(("error", serde_json::Value::from(reason))))
        }
        Health::Stalled(reason) => ("stalled", Some(("error", serde_json::Value::from(reason)))),
        Health::Degraded(warnings) => ("running", Some(("warnings", warnings.into()))),
        Health::NoWorkingDirectory(reason) => {
            ("no_working_directory", Some(("error", reason.into())))
        }
        Health::Lagging(count) => ("lagging", Some(("partitions", count.into()))),
        Health::Unregistered => ("unregistered", None),
        Health::Draining => ("draining", None),
        Health::Stopped => ("stopped", None),
    };
    let detail = detail.map(|(key, value)| format!(",\"{key}\":{value}")).unwrap_or_default();
    let body = format!("{{\"ready\":{is_ready},\"phase\":\"{phase}\"{detail}}}\n");
    (status, [(header::CONTENT_TYPE, "application/json")], body).into_response()
}

/// Whether any one node may be restarted without making a partition or the quorum unavailable.
async fn handle_restart(State(probes): State<HealthProbes>) -> Response {
    // This comes first, so that the partitions are counted in current metadata.
    let quorum = (probes.quorum)().await;
    let under_replicated = (probes.under_replicated)();
    let refusal = (probes.refusals)().into_iter().next();
    let is_safe = (probes.health)().is_ready()
        && refusal.is_none()
        && under_replicated == 0
        && quorum == QuorumHealth::Ready;
    let quorum = match quorum {
        QuorumHealth::Ready => "ready",
        QuorumHealth::Degraded => "degraded",
        QuorumHealth::Unreachable => "unreachable",
    };
    let status = if is_safe { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let error =
        refusal.map(|it| format!(",\"error\":{}", serde_json::Value::from(it))).unwrap_or_default();
    let body = format!(
        "{{\"safe\":{is_safe},\"under_replicated\":{under_replicated},\"quorum\":\"{quorum}\"{error}}}\n"
    );
    (status, [(header::CONTENT_TYPE, "application/json")], body).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn probes_with(health: Health) -> HealthProbes {
        HealthProbes { health: Arc::new(move || health.clone()), ..HealthProbes::default() }
    }

    async fn body(response: Response) -> String {
        let bytes = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
        String::from_utf8(bytes.to_vec()).unwrap()
    }

    #[tokio::test]
    async fn health_reports_readiness_and_phase() {
        #[rustfmt::skip]
        let table = [
            (Health::Running,  200, "{\"ready\":true,\"phase\":\"running\"}\n"),
            (Health::Degraded(vec!["a".into()]), 200, "{\"ready\":true,\"phase\":\"running\",\"warnings\":[\"a\"]}\n"),
            (Health::NoWorkingDirectory("a".into()), 503, "{\"ready\":false,\"phase\":\"no_working_directory\",\"error\":\"a\"}\n"),
            (Health::Draining, 503, "{\"ready\":false,\"phase\":\"draining\"}\n"),
            (Health::Stalled("why"), 503, "{\"ready\":false,\"phase\":\"stalled\",\"error\":\"why\"}\n"),
            (Health::LockedOut("\"".into()), 503, "{\"ready\":false,\"phase\":\"locked_out\",\"error\":\"\\\"\"}\n"),
        ];
        for (state, status, text) in table {
            let response = handle_health(State(probes_with(state.clone())), Uri::default()).await;
            assert_eq!(response.status().as_u16(), status, "{state:?}");
            assert_eq!(body(response).await, text);
        }
    }

    #[tokio::test]
    async fn a_restart_is_safe_only_with_all_replicas_and_a_ready_quorum() {
        #[rustfmt::skip]
        let table = [
            (0, QuorumHealth::Ready,       200, r#"{"safe":true,"under_replicated":0,"quorum":"ready"}"#),
            (2, QuorumHealth::Ready,       503, r#"{"safe":false,"under_replicated":2,"quorum":"ready"}"#),
            (0, QuorumHealth::Degraded,    503, r#"{"safe":false,"under_replicated":0,"quorum":"degraded"}"#),
            (0, QuorumHealth::Unreachable, 503, r#"{"safe":false,"under_replicated":0,"quorum":"unreachable"}"#),
        ];
        for (count, quorum, status, text) in table {
            let mut probes = probes_with(Health::Running);
            probes.under_replicated = Arc::new(move || count);
            probes.quorum = Arc::new(move || Box::pin(async move { quorum }));
            let response = handle_restart(State(probes)).await;
            assert_eq!(response.status().as_u16(), status, "{text}");
            assert_eq!(body(response).await.trim_end(), text);
        }
    }

    #[tokio::test]
    async fn a_node_that_partitions_wait_for_is_not_ready_only_if_the_probe_asks() {
        let probes = HealthProbes { awaiting: Arc::new(|| 2), ..HealthProbes::default() };
        for (uri, status) in
            [("/health", 200), ("/health?in_sync", 503), ("/health?a=b&in_sync=true", 503)]
        {
            let response = handle_health(State(probes.clone()), Uri::from_static(uri)).await;
            assert_eq!(response.status().as_u16(), status, "{uri}");
        }
    }

    #[tokio::test]
    async fn refused_files_are_a_warning_and_make_a_restart_unsafe() {
        let probes = HealthProbes {
            refusals: Arc::new(|| vec!["a".into()]),
            quorum: Arc::new(|| Box::pin(async { QuorumHealth::Ready })),
            ..HealthProbes::default()
        };
        let health = body(handle_health(State(probes.clone()), Uri::default()).await).await;
        assert_eq!(health.trim_end(), r#"{"ready":true,"phase":"running","warnings":["a"]}"#);
        let restart = body(handle_restart(State(probes)).await).await;
        assert_eq!(
            restart.trim_end(),
            r#"{"safe":false,"under_replicated":0,"quorum":"ready","error":"a"}"#
        );
    }
}
