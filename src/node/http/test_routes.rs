//! The routes below `/test/`, which exist only with `--test`.
//!
//! All are POSTs, even those that only read: a page whose name is rebound to loopback sends no
//! `Origin` with a GET. Like the routes of `nodes`, they answer only peers on loopback.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::{MethodRouter, any, post};
use futures_util::{StreamExt, TryStreamExt};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::nodes::{error_response, json_response};
use crate::test_control::{SeedResult, TestControl, TestError};
use ottla_base::env::Tasks;

/// Far above any rule or list of topics.
const JSON_BYTES_MAX: usize = 1 << 20;

/// The state of every route.
#[derive(Clone)]
struct TestRoutes {
    control: Arc<TestControl>,
    tasks: Tasks,
}

pub(super) fn router(control: Arc<TestControl>, tasks: &Tasks) -> Router {
    let routes = TestRoutes { control, tasks: tasks.clone() };
    let table: Vec<(&str, MethodRouter)> = vec![
        ("reset", routes.json(async |control, params| control.reset(params).await)),
        ("snapshot", routes.json(async |control, params| control.snapshot(params).await)),
        ("restore", routes.json(async |control, params| control.restore(params).await)),
        ("faults", routes.json(async |control, fault| control.inject(&fault))),
        ("faults/clear", routes.json(async |control, params| control.clear_faults(params))),
        ("requests", routes.requests()),
        ("records", routes.raw(seed_lines)),
        ("advance", routes.json(async |control, params| control.advance(params).await)),
    ];
    let names = Vec::from_iter(table.iter().map(|(name, _)| *name)).join(", ");
    let reason = format!("there is no such route; those below /test/ are {names}");
    let unknown = any(async move || error_response(StatusCode::NOT_FOUND, &reason));
    let not_allowed = async || error_response(StatusCode::METHOD_NOT_ALLOWED, "send a POST");
    let router = Router::new().route("/test/{*unknown}", unknown);
    table.into_iter().fold(router, |router, (name, route)| {
        router.route(&format!("/test/{name}"), route.fallback(not_allowed))
    })
}

impl TestRoutes {
    /// A route whose body is one JSON object. An empty body counts as `{}`.
    fn json<P, R, F>(
        &self,
        call: impl Fn(Arc<TestControl>, P) -> F + Copy + Send + Sync + 'static,
    ) -> MethodRouter
    where
        P: DeserializeOwned + Send,
        R: Serialize + Send + 'static,
        F: Future<Output = Result<R, TestError>> + Send + 'static,
    {
        self.raw(move |control, body| async move { call(control, read_json(body).await?).await })
    }

    /// This call may wait for long, so it ends when its client goes away.
    fn requests(&self) -> MethodRouter {
        let control = self.control.clone();
        post(async move |body: Body| {
            respond(async { control.requests(&read_json(body).await?).await }.await)
        })
    }

    /// The call runs as a task of its own, so that it ends even if its client goes away.
    fn raw<R, F>(
        &self,
        call: impl Fn(Arc<TestControl>, Body) -> F + Copy + Send + Sync + 'static,
    ) -> MethodRouter
    where
        R: Serialize + Send + 'static,
        F: Future<Output = Result<R, TestError>> + Send + 'static,
    {
        let Self { control, tasks } = self.clone();
        post(async move |body: Body| {
            let result = tasks.spawn_control(call(control, body)).await;
            respond(result.unwrap_or_else(|error| Err(TestError::Failure(error.to_string()))))
        })
    }
}

async fn seed_lines(control: Arc<TestControl>, body: Body) -> Result<SeedResult, TestError> {
    let mut chunks = body.into_data_stream().map_err(std::io::Error::other).fuse();
    let result = control.seed_lines(&mut chunks).await;
    // A client that is still sending would see a broken connection instead of the error.
    while let Some(Ok(_)) = chunks.next().await {}
    result
}

async fn read_json<P: DeserializeOwned>(body: Body) -> Result<P, TestError> {
    let bytes = axum::body::to_bytes(body, JSON_BYTES_MAX).await;
    let bytes = bytes.map_err(|error| TestError::Invalid(format!("the body: {error}")))?;
    let text = match bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes).trim_ascii() {
        [] => b"{}",
        text @ [b'{', ..] => text,
        _ => return Err(TestError::Invalid("the body must be a JSON object".to_owned())),
    };
    serde_json::from_slice(text).map_err(|error| TestError::Invalid(error.to_string()))
}

/// A call without a result is answered with `{}`.
fn respond(result: Result<impl Serialize, TestError>) -> Response {
    let error = match result.map(|value| serde_json::json!(value)) {
        Ok(serde_json::Value::Null) => {
            return json_response(StatusCode::OK, &serde_json::json!({}));
        }
        Ok(value) => return json_response(StatusCode::OK, &value),
        Err(error) => error,
    };
    let status = match error {
        TestError::Invalid(_) => StatusCode::BAD_REQUEST,
        TestError::Conflict(_) => StatusCode::CONFLICT,
        TestError::Failure(_) => StatusCode::INTERNAL_SERVER_ERROR,
    };
    error_response(status, &error.to_string())
}
