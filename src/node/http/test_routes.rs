//! The routes below `/test/`, which exist only with `--test`.
//!
//! All are POSTs, even those that only read: a page whose name is rebound to loopback sends no
//! `Origin` with a GET. Like the routes of `nodes`, they answer only peers on loopback.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::{MethodRouter, any, post};
use futures_util::{StreamExt, TryStreamExt};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::nodes::{error_response, json_response};
use crate::test_control::{SeedOptions, SeedResult, TestControl, TestError};
use ottla_base::common::{decode_text, quoted};
use ottla_base::env::{AbortOnDropHandle, Tasks};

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
        ("evict", routes.json(async |control, eviction| control.evict(eviction))),
        ("requests", routes.waiting(async |control, query| control.requests(&query).await)),
        ("records", routes.raw(seed_lines)),
        ("read", routes.waiting(async |control, query| control.read(query).await)),
        ("assigned", routes.waiting(async |control, it| control.wait_for_assignment(it).await)),
        ("caught_up", routes.waiting(async |control, it| control.wait_until_caught_up(it).await)),
        ("redeliver", routes.waiting(async |control, params| control.redeliver(params).await)),
        ("pause", routes.json(async |control, params| control.pause(params).await)),
        ("resume", routes.json(async |control, params| control.resume(params))),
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
        self.raw(move |control, request| async move {
            call(control, read_json(request.into_body()).await?).await
        })
    }

    /// Such a call may wait for long, so it ends when its client goes away. Its work and its answer take
    /// too long for the thread of the quorum.
    fn waiting<P, R, F>(
        &self,
        call: impl Fn(Arc<TestControl>, P) -> F + Copy + Send + Sync + 'static,
    ) -> MethodRouter
    where
        P: DeserializeOwned + Send,
        R: Serialize + Send + 'static,
        F: Future<Output = Result<R, TestError>> + Send + 'static,
    {
        let Self { control, tasks } = self.clone();
        post(async move |body: Body| {
            let calling = async move { call(control, read_json(body).await?).await };
            let result = AbortOnDropHandle::new(tasks.spawn_data(calling)).await;
            let result = result.unwrap_or_else(|error| Err(TestError::Failure(error.to_string())));
            tasks.spawn_blocking(move || respond(result)).await.unwrap_or_else(|error| {
                error_response(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string())
            })
        })
    }

    /// The call runs as a task of its own, so that it ends even if its client goes away.
    fn raw<R, F>(
        &self,
        call: impl Fn(Arc<TestControl>, Request) -> F + Copy + Send + Sync + 'static,
    ) -> MethodRouter
    where
        R: Serialize + Send + 'static,
        F: Future<Output = Result<R, TestError>> + Send + 'static,
    {
        let Self { control, tasks } = self.clone();
        post(async move |request: Request| {
            let result = tasks.spawn_control(call(control, request)).await;
            respond(result.unwrap_or_else(|error| Err(TestError::Failure(error.to_string()))))
        })
    }
}

/// The body has only records, so their options are the query.
fn seed_options(query: &str) -> Result<SeedOptions, TestError> {
    let mut words = query.split('&').filter(|word| !word.is_empty());
    words.try_fold(SeedOptions::default(), |options, word| match word {
        "encode" | "encode=true" => Ok(options.encode()),
        "gaps" | "gaps=true" => Ok(options.gaps()),
        "encode=false" | "gaps=false" => Ok(options),
        _ => Err(TestError::Invalid(format!(
            "{} is no option; there are encode and gaps",
            quoted(word)
        ))),
    })
}

async fn seed_lines(control: Arc<TestControl>, request: Request) -> Result<SeedResult, TestError> {
    let options = seed_options(request.uri().query().unwrap_or_default());
    let mut chunks = request.into_body().into_data_stream().map_err(std::io::Error::other).fuse();
    let result = async { control.seed_lines(&mut chunks, options?).await }.await;
    // A client that is still sending would see a broken connection instead of the error.
    while let Some(Ok(_)) = chunks.next().await {}
    result
}

async fn read_json<P: DeserializeOwned>(body: Body) -> Result<P, TestError> {
    let bytes = axum::body::to_bytes(body, JSON_BYTES_MAX).await;
    let bytes = bytes.map_err(|error| TestError::Invalid(format!("the body: {error}")))?;
    let body = decode_text(&bytes).map_err(|it| TestError::Invalid(format!("the body: {it}")))?;
    let text = match body.trim_ascii() {
        "" => "{}",
        text if text.starts_with('{') => text,
        _ => return Err(TestError::Invalid("the body must be a JSON object".to_owned())),
    };
    serde_json::from_str(text).map_err(|error| {
        TestError::Invalid(match field_of(&error, text) {
            Some(field) => format!("`{field}`: {error}"),
            None => error.to_string(),
        })
    })
}

/// The field with a wrong value. serde gives only a position, in a text that a kit's user never sees.
fn field_of<'a>(error: &serde_json::Error, text: &'a str) -> Option<&'a str> {
    if !error.is_data() || !error.to_string().starts_with("invalid ") {
        return None;
    }
    let lines = text.split_inclusive('\n').take(error.line().checked_sub(1)?);
    let end = lines.map(str::len).sum::<usize>() + error.column();
    let mut parts = text.get(..end)?.rsplit('"');
    parts.find(|part| part.trim_start().starts_with(':'))?;
    parts.next()
}

/// A call without a result is answered with `{}`.
fn respond(result: Result<impl Serialize, TestError>) -> Response {
    let to_text =
        |value| serde_json::to_string(&value).map_err(|it| TestError::Failure(it.to_string()));
    let error = match result.and_then(to_text) {
        Ok(text) if text == "null" => return json_response(StatusCode::OK, &"{}"),
        Ok(text) => return json_response(StatusCode::OK, &text),
        Err(error) => error,
    };
    let status = match error {
        TestError::Invalid(_) => StatusCode::BAD_REQUEST,
        TestError::Conflict(_) => StatusCode::CONFLICT,
        TestError::Timeout(_) => StatusCode::PRECONDITION_FAILED,
        TestError::Failure(_) => StatusCode::INTERNAL_SERVER_ERROR,
    };
    error_response(status, &error.to_string())
}

#[tokio::test]
async fn a_wrong_value_is_refused_with_the_name_of_its_field() {
    let table = [
        (r#"{"match":{"api":"Fetch","partition":"0"}}"#, "`partition`: invalid type"),
        (r#"{"match":{"topic":["a","b"]},"count":1}"#, "`topic`: invalid type"),
        ("{\r\n \"after\": true,\r\n \"error\" : 6\r\n}", "`error`: invalid type"),
        (r#"{"delay_ms":-1,"count":1}"#, "`delay_ms`: invalid value"),
        (r#"{"count":1,"delay":1}"#, "unknown field `delay`"),
    ];
    for (text, start) in table {
        let error = read_json::<ottla_broker::Fault>(text.into()).await.unwrap_err().to_string();
        assert!(error.starts_with(start), "{error}");
    }
}
