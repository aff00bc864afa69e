//! The routes, what a page may answer, and the layout around it.

use std::fmt::{self, Display};
use std::sync::Arc;
use std::time::Duration;

use askama::filters::Safe;
use askama::{DynTemplate, Template};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::PageMemory;
use crate::visit::Visit;
use crate::{
    access, broker_settings, clients, cluster, groups, records, schemas, testing, topics,
    transactions,
};
use ottla_base::common::truncate_chars;
use ottla_protocol::error::ErrorCode;

/// An error may quote its input, and its page must fit when memory is short.
const MESSAGE_CHARS_MAX: usize = 8000;

/// The paths and the names in the navigation.
const SECTIONS: [(&str, &str); 8] = [
    ("", "Topics"),
    ("groups", "Groups"),
    ("clients", "Clients"),
    ("schemas", "Schemas"),
    ("transactions", "Transactions"),
    ("cluster", "Cluster"),
    ("access", "Access"),
    ("testing", "Testing"),
];

/// Each screen's routes, with the path of its section.
const SCREENS: [(&str, &[Route]); 10] = [
    ("", topics::ROUTES),
    ("", records::ROUTES),
    ("groups", groups::ROUTES),
    ("clients", clients::ROUTES),
    ("schemas", schemas::ROUTES),
    ("transactions", transactions::ROUTES),
    ("cluster", cluster::ROUTES),
    ("cluster", broker_settings::ROUTES),
    ("access", access::ROUTES),
    ("testing", testing::ROUTES),
];

pub(crate) type PageResult<T = Reply> = Result<T, PageError>;

type Handler = fn(&Visit) -> PageResult;

pub(crate) struct Route {
    pub path: &'static str,
    pub kind: RouteKind,
    pub handler: Handler,
}

#[derive(Clone, Copy)]
pub(crate) enum RouteKind {
    Page,
    Form,
    ReadByPost,
    Change { target_fields: &'static [&'static str] },
}

impl Route {
    pub const fn get(path: &'static str, handler: Handler) -> Self {
        Self { path, kind: RouteKind::Page, handler }
    }

    /// The page with the form of a change. A read-only console refuses it.
    pub const fn form(path: &'static str, handler: Handler) -> Self {
        Self { path, kind: RouteKind::Form, handler }
    }

    /// A POST that changes nothing.
    pub const fn read_by_post(path: &'static str, handler: Handler) -> Self {
        Self { path, kind: RouteKind::ReadByPost, handler }
    }

    /// A POST that a read-only console refuses. It is logged with the values of `target_fields`.
    pub const fn change(
        path: &'static str,
        target_fields: &'static [&'static str],
        handler: Handler,
    ) -> Self {
        assert!(!target_fields.is_empty(), "the log must say what was changed");
        Self { path, kind: RouteKind::Change { target_fields }, handler }
    }

    fn is_post(&self) -> bool {
        matches!(self.kind, RouteKind::ReadByPost | RouteKind::Change { .. })
    }

    /// Returns the route with its section.
    pub fn find(path: &str, is_post: bool) -> Option<(&'static str, &'static Self)> {
        SCREENS.iter().find_map(|(section, routes)| {
            Some((*section, routes.iter().find(|it| it.path == path && it.is_post() == is_post)?))
        })
    }
}

pub fn has_path(path: &str) -> bool {
    asset(path).is_some()
        || [false, true].into_iter().any(|is_post| Route::find(path, is_post).is_some())
}

/// The content type and the text of a file that needs no login.
pub fn asset(path: &str) -> Option<(&'static str, &'static str)> {
    Some(match path {
        "console.css" => (
            "text/css; charset=utf-8",
            concat!(include_str!("assets/console.css"), include_str!("assets/records.css")),
        ),
        "console.js" => (
            "text/javascript; charset=utf-8",
            concat!(
                include_str!("assets/idiomorph.min.js"),
                include_str!("assets/console.js"),
                include_str!("assets/records.js")
            ),
        ),
        "icon.svg" => ("image/svg+xml", include_str!("assets/icon.svg")),
        _ => return None,
    })
}

pub enum Reply {
    Html {
        status: u16,
        text: Bytes,
    },
    /// A change is done. The page at `location` shows the notice.
    Redirect {
        location: String,
        notice: String,
    },
    Download {
        file_name: String,
        bytes: Bytes,
    },
}

impl Reply {
    pub fn done(location: impl Into<String>, notice: impl Into<String>) -> Result<Self, PageError> {
        Ok(Self::Redirect { location: location.into(), notice: notice.into() })
    }
}

/// Why a page cannot be shown, or a change was not made. The message says what to do.
#[derive(Debug, Clone, Serialize, Deserialize, Template)]
#[template(path = "error.html")]
pub struct PageError {
    pub status: u16,
    pub message: String,
}

impl From<ottla_registry::ApiError> for PageError {
    fn from(error: ottla_registry::ApiError) -> Self {
        Self::invalid(error.message)
    }
}

impl PageError {
    pub fn invalid(message: impl Display) -> Self {
        Self { status: 400, message: message.to_string() }
    }

    pub fn denied(message: impl Display) -> Self {
        Self { status: 403, message: message.to_string() }
    }

    pub fn not_found(message: impl Display) -> Self {
        Self { status: 404, message: message.to_string() }
    }

    pub fn unavailable(message: impl Display) -> Self {
        Self { status: 503, message: message.to_string() }
    }

    pub(crate) fn throttled(remainder: Duration) -> Self {
        let seconds = remainder.as_millis().div_ceil(1000);
        Self { status: 429, message: format!("Your quota is used up. Try again in {seconds} s.") }
    }

    /// Like a quota, this makes a search wait and go on.
    pub(crate) fn downloading() -> Self {
        let message = "The records have not arrived from the bucket yet. Try again.";
        Self { status: 429, message: message.to_owned() }
    }

    pub(crate) fn bucket_unreadable() -> Self {
        Self::unavailable(
            "Older records are only in the bucket, which cannot be read now. The leader's log says why.",
        )
    }

    pub(crate) fn is_throttle(&self) -> bool {
        self.status == 429
    }

    /// Whether the same request may work a little later.
    fn is_temporary(&self) -> bool {
        self.is_throttle() || self.status == 503
    }

    /// Turns the error code of a response, and its message if it has one, into an error.
    pub(crate) fn check(code: i16, message: Option<&str>) -> PageResult<()> {
        let Err(code) = ErrorCode::check(code) else { return Ok(()) };
        let text = format!(
            "{} ({})",
            message.filter(|it| !it.is_empty()).unwrap_or("The broker has refused this."),
            code.name()
        );
        Err(if code.name().ends_with("AUTHORIZATION_FAILED") {
            Self::denied(text)
        } else {
            Self::invalid(text)
        })
    }

    fn title(&self) -> &'static str {
        match self.status {
            403 => "Not allowed",
            404 => "Not found",
            _ if self.is_temporary() => "Not available right now",
            _ => "That did not work",
        }
    }
}

/// A node of `--brokers`.
#[derive(Clone, Deserialize)]
pub struct LocalNode {
    pub node_id: i32,
    /// `starting`, `running`, `stopping` or `stopped`.
    pub state: String,
    pub error: Option<String>,
}

/// What surrounds a page: who looks at it, and what its process offers.
#[derive(Clone, Default)]
pub struct Frame {
    /// The path of the current section. Without one there is no navigation.
    pub section: Option<&'static str>,
    /// The name with which the user has logged in.
    pub user: Option<String>,
    pub notice: Option<String>,
    pub is_read_only: bool,
    pub memory: PageMemory,
    /// Why this user may not post to `control`, which takes the calls of nodes and of tests.
    pub control_refusal: Option<String>,
    pub local_nodes: Vec<LocalNode>,
    /// With `--test`, this lists the snapshots. It blocks.
    pub snapshots: Option<Arc<dyn Fn() -> Vec<String> + Send + Sync>>,
}

#[derive(Template)]
#[template(path = "layout.html")]
struct Layout<'a> {
    frame: &'a Frame,
    title: &'a str,
    is_live: bool,
    body: Safe<Content<'a>>,
}

/// A template that is rendered straight into the layout, without a copy.
struct Content<'a>(&'a dyn DynTemplate);

impl Display for Content<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.dyn_render_into(out).map_err(|_| fmt::Error)
    }
}

#[derive(Template)]
#[template(path = "login.html")]
struct LoginPage<'a> {
    next: &'a str,
    is_exposed: bool,
}

#[derive(Template)]
#[template(path = "stopped.html")]
struct StoppedPage<'a> {
    frame: &'a Frame,
}

impl Frame {
    /// The script fetches a page that `is_live` again every few seconds.
    pub(crate) fn render(
        &self,
        status: u16,
        title: &str,
        is_live: bool,
        body: &dyn DynTemplate,
    ) -> Reply {
        self.try_render(status, title, is_live, body)
            .unwrap_or_else(|error| self.error_page(&error))
    }

    fn try_render(
        &self,
        status: u16,
        title: &str,
        is_live: bool,
        body: &dyn DynTemplate,
    ) -> PageResult {
        let layout = Layout { frame: self, title, is_live, body: Safe(Content(body)) };
        Ok(Reply::Html { status, text: self.memory.render(&layout)? })
    }

    pub fn error_page(&self, error: &PageError) -> Reply {
        let message = truncate_chars(&error.message, MESSAGE_CHARS_MAX).to_owned();
        let status = error.status;
        self.try_render(status, error.title(), error.is_temporary(), &PageError { status, message })
            .unwrap_or(Reply::Html { status, text: Bytes::from_static(error.title().as_bytes()) })
    }

    /// With `is_exposed`, the password would cross a network without TLS.
    pub fn login_page(&self, next: &str, is_exposed: bool) -> Reply {
        self.render(200, "Log in", false, &LoginPage { next, is_exposed })
    }

    pub fn stopped_page(&self) -> Reply {
        self.render(200, "No broker runs", true, &StoppedPage { frame: self })
    }

    fn sections(&self) -> impl Iterator<Item = (&'static str, &'static str, bool)> {
        let offered =
            SECTIONS.into_iter().filter(|(path, _)| *path != "testing" || self.snapshots.is_some());
        offered.map(|(path, name)| (path, name, self.section == Some(path)))
    }
}
