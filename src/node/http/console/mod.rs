//! The console on the HTTP port. Its pages are for browsers, so it has rules of its own in place of
//! `guard` and `login`. `origins.rs` keeps other sites out, `sessions.rs` has the logins, `forms.rs`
//! reads bodies, and `control.rs` serves the forms for nodes and tests.

mod control;
mod forms;
mod origins;
mod sessions;

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::body::Body;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use tokio::sync::Semaphore;

use super::{HttpLogin, HttpRoutes, NodeControl, Peer};
use crate::test_control::TestControl;
use forms::{Form, FormReader, SMALL_FORM_BYTES};
use origins::{check_host, check_own_page, is_fetched_by_other_site};
use ottla_base::common::lock;
use ottla_base::env::{AbortOnDropHandle, Env};
use ottla_config::{BrokerConfig, ConsoleAccess};
use ottla_console::{ConsoleNode, Frame, PageError, PageMemory, PageRequest, Params, Reply};
use ottla_security::{ClientIdentity, Principal};
use sessions::Sessions;

const HEADERS: [(&str, &str); 5] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
         form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("cache-control", "no-store"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
];
/// Slow pages leave this many connections to `/health`, `/metrics` and the viewers who must wait.
const SPARE_CONNECTIONS: usize = 8;
/// A longer wait would hold up the health checks that are behind the viewers in the port's backlog.
const SEAT_TIMEOUT: Duration = Duration::from_millis(250);
const NOTICES_MAX: usize = 32;

/// Returns the console of a broker that runs.
pub type ConsoleSource = Arc<dyn Fn() -> Option<Arc<ConsoleNode>> + Send + Sync>;

pub struct Console {
    /// That of a running broker, which may have got a listener with logins since its start.
    config: Mutex<Arc<BrokerConfig>>,
    env: Env,
    source: ConsoleSource,
    sessions: Sessions,
    nodes: Option<Arc<dyn NodeControl>>,
    test_control: Option<Arc<TestControl>>,
    /// One for each request that is served, or waits for its turn.
    seats: Semaphore,
    forms: FormReader,
    form_bytes_max: usize,
    /// A link carries only the key of a notice, so that nobody can make up its text.
    notices: Mutex<VecDeque<(String, String)>>,
}

/// Takes the console's paths, and moves their work off the quorum's thread.
pub(super) async fn serve_pages(
    State(console): State<Arc<Console>>,
    ConnectInfo(peer): ConnectInfo<Peer>,
    request: Request,
    next: Next,
) -> Response {
    let path = request.uri().path().strip_prefix('/').unwrap_or("*");
    if !ottla_console::has_path(path) && !["login", "logout", "control"].contains(&path) {
        return next.run(request).await;
    }
    peer.connection.protect();
    let task = AbortOnDropHandle::new(
        console.env.tasks.spawn_data(console.clone().respond(peer.address, request)),
    );
    let mut response =
        task.await.unwrap_or_else(|_| StatusCode::SERVICE_UNAVAILABLE.into_response());
    peer.connection.restart_grace(console.env.clock.now());
    if peer.connection.is_port_full() {
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    for (name, value) in HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

impl Console {
    pub fn new(
        config: &BrokerConfig,
        env: &Env,
        routes: &HttpRoutes,
        login: Option<HttpLogin>,
        form_bytes_max: usize,
    ) -> Arc<Self> {
        Arc::new(Self {
            config: Mutex::new(Arc::new(config.clone())),
            env: env.clone(),
            source: routes.console.clone(),
            sessions: Sessions::new(login, env, config.ottla.http_tls),
            nodes: routes.nodes.clone(),
            test_control: routes.test_control.clone(),
            seats: Semaphore::new(routes.connections_max() - SPARE_CONNECTIONS),
            forms: FormReader::new(&env.clock),
            form_bytes_max,
            notices: Mutex::default(),
        })
    }

    pub fn is_on(&self) -> bool {
        lock(&self.config).console_access().is_on()
    }

    async fn respond(self: Arc<Self>, host: IpAddr, request: Request) -> Response {
        let (head, body) = request.into_parts();
        if let Some((content_type, text)) = ottla_console::asset(&head.uri.path()[1..]) {
            return ([(header::CONTENT_TYPE, content_type)], text).into_response();
        }
        let clock = &self.env.clock;
        let Some(_seat) =
            clock.timeout_at(clock.deadline_in(SEAT_TIMEOUT), self.seats.acquire()).await
        else {
            let error = PageError::unavailable(
                "The console is busy with other pages. Try again in a moment.",
            );
            let page = self.to_response(Frame::default().error_page(&error));
            return ([(header::RETRY_AFTER, "2")], page).into_response();
        };
        let mut cookie = None;
        let reply = self.answer(host, &head, body, &mut cookie).await;
        let mut response =
            self.to_response(reply.unwrap_or_else(|error| Frame::default().error_page(&error)));
        if let Some(cookie) = cookie.and_then(|text| text.try_into().ok()) {
            response.headers_mut().insert(header::SET_COOKIE, cookie);
        }
        // The script shows a form's error in place, and goes to the next page by itself.
        if head.headers.contains_key("ottla-script") {
            *response.status_mut() = StatusCode::OK;
        }
        response
    }

    async fn answer(
        &self,
        host: IpAddr,
        head: &Parts,
        body: Body,
        cookie: &mut Option<String>,
    ) -> Result<Reply, PageError> {
        let mut memory = PageMemory::default();
        if let Some(node) = (self.source)() {
            memory = node.memory();
            *lock(&self.config) = node.broker.config.load_full();
        }
        let (config, is_post) = (lock(&self.config).clone(), !head.method.is_safe());
        check_host(head, &config)?;
        let needs_login = match config.console_access() {
            ConsoleAccess::Off(reason) => return Err(PageError::not_found(reason)),
            access => access == ConsoleAccess::Login,
        };
        if is_post {
            check_own_page(head)?;
        }
        if is_fetched_by_other_site(&head.headers) {
            return Err(PageError::denied("Other sites may only link to the console."));
        }
        let principal = match head.uri.path() {
            "/login" | "/logout" if !needs_login => return Reply::done("", ""),
            "/login" | "/logout" => {
                let form = self.forms.read(head, body, SMALL_FORM_BYTES, &memory).await?;
                return self.sessions.serve(head, host, &form.params, cookie).await;
            }
            _ if !needs_login => Principal::anonymous(),
            _ => match self.sessions.principal(&head.headers, host).await {
                Some(principal) => principal,
                None => return sessions::ask_for_login(head),
            },
        };
        let Form { params, reservation, turn: _turn } =
            self.forms.read(head, body, self.form_bytes_max, &memory).await?;
        let client = ClientIdentity { principal, host };
        let frame = Frame {
            user: needs_login.then(|| client.principal.name.to_string()),
            memory,
            ..self.frame(&config, &client, &params)
        };
        self.serve(PageRequest { is_post, params, reservation, client, frame }).await
    }

    async fn serve(&self, request: PageRequest) -> Result<Reply, PageError> {
        let frame = request.frame.clone();
        if request.is_post && request.params.path == "control" {
            return self.control(request).await;
        }
        let stopped =
            PageError::unavailable("The node that served this page has stopped. Try again.");
        match (self.source)() {
            Some(node) => node.serve(request).await.ok_or(stopped),
            None if request.is_post => Err(stopped),
            None => Ok(frame.stopped_page()),
        }
    }

    fn frame(&self, config: &BrokerConfig, client: &ClientIdentity, params: &Params) -> Frame {
        let notice = lock(&self.notices)
            .iter()
            .find(|it| it.0 == params.get("notice"))
            .map(|it| it.1.clone());
        let nodes = self.nodes.as_ref().and_then(|nodes| serde_json::from_value(nodes.list()).ok());
        Frame {
            section: Some("cluster"),
            notice,
            is_read_only: config.is_console_read_only(),
            control_refusal: self.control_refusal(config, client).map(str::to_owned),
            local_nodes: nodes.unwrap_or_default(),
            snapshots: self
                .test_control
                .clone()
                .map(|control| Arc::new(move || control.snapshot_names()) as _),
            ..Frame::default()
        }
    }

    fn to_response(&self, reply: Reply) -> Response {
        match reply {
            Reply::Html { status, text } => (
                StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY),
                axum::response::Html(text),
            )
                .into_response(),
            Reply::Redirect { mut location, notice } => {
                if !notice.is_empty() {
                    let (key, mut notices) =
                        (self.env.random.uuid().simple().to_string(), lock(&self.notices));
                    location +=
                        &format!("{}notice={key}", if location.contains('?') { '&' } else { '?' });
                    notices.push_front((key, notice));
                    notices.truncate(NOTICES_MAX);
                }
                (
                    StatusCode::SEE_OTHER,
                    [(header::LOCATION, format!("./{}", location.trim_start_matches("./")))],
                )
                    .into_response()
            }
            Reply::Download { file_name, bytes } => {
                let name = file_name
                    .replace(|it: char| !it.is_ascii_alphanumeric() && !"-.".contains(it), "_");
                ([(header::CONTENT_DISPOSITION, format!("attachment; filename=\"{name}\""))], bytes)
                    .into_response()
            }
        }
    }
}
