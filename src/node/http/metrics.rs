//! `/metrics`. Where clients must log in or ACLs apply, a caller without a login gets no names.

use std::net::IpAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use rustls::pki_types::CertificateDer;

use super::login::LoggedIn;
use super::renderer::{MetricsRenderer, stream_page};
use super::{METRICS_PATH, MetricsSource, Peer};
use ottla_base::env::Tasks;
use ottla_base::telemetry::MetricsDetail;

/// Whether the client with this address and certificate chain may describe the cluster. It is called
/// on the blocking pool.
pub type CertificateCheck = Arc<dyn Fn(IpAddr, &[CertificateDer<'_>]) -> bool + Send + Sync>;

/// Who gets the names of topics, groups and users.
pub enum NameAccess {
    Everybody,
    /// Whoever has logged in with a password, or has shown a certificate that passes the check.
    Users(CertificateCheck),
}

struct MetricsRoute {
    access: NameAccess,
    whole: MetricsRenderer,
    without_names: MetricsRenderer,
    tasks: Tasks,
}

pub(super) fn router(source: MetricsSource, access: NameAccess, tasks: &Tasks) -> Router {
    let renderer = |detail| MetricsRenderer::new(source.clone(), detail, tasks.clone());
    let route = MetricsRoute {
        access,
        whole: renderer(MetricsDetail::All),
        without_names: renderer(MetricsDetail::WithoutNames),
        tasks: tasks.clone(),
    };
    Router::new().route(METRICS_PATH, get(respond).with_state(Arc::new(route)))
}

impl MetricsRoute {
    async fn admits_without_password(&self, peer: Peer) -> bool {
        let NameAccess::Users(check) = &self.access else { return true };
        let Some(chain) = peer.certificates.get().cloned() else { return false };
        let check = check.clone();
        self.tasks.spawn_blocking(move || check(peer.address, &chain)).await.unwrap_or(false)
    }
}

async fn respond(
    State(route): State<Arc<MetricsRoute>>,
    ConnectInfo(peer): ConnectInfo<Peer>,
    request: Request,
) -> Response {
    let has_logged_in = request.extensions().get::<LoggedIn>().is_some();
    let gets_names = has_logged_in || route.admits_without_password(peer).await;
    let renderer = if gets_names { &route.whole } else { &route.without_names };
    match renderer.render().await {
        Ok(page) => stream_page(page),
        Err(error) => {
            (StatusCode::INTERNAL_SERVER_ERROR, format!("metrics: {error}\n")).into_response()
        }
    }
}
