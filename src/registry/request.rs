//! A request with its route and its parameters, and a response.

use std::borrow::Cow;

use bytes::Bytes;
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;

use crate::api::{ROUTES, Route, RouteKind};
use crate::subject::context_named;
use crate::{ApiError, Code};
use ottla_base::common::{decode_text, quoted};

pub struct RegistryRequest {
    /// The path and the query, as they were sent.
    pub target: String,
    pub body: Bytes,
    pub(crate) route: &'static Route,
    /// What a path that begins with `/contexts/NAME` has chosen.
    pub(crate) context: Option<String>,
    /// The segments that stand for `S` and `*` in the route's path.
    pub(crate) subject: Option<String>,
    pub(crate) item: String,
    query: Vec<(String, String)>,
}

#[derive(Debug, Clone)]
pub struct RegistryResponse {
    /// 200, or the number of a [`Code`].
    pub code: i32,
    pub body: Bytes,
}

impl RegistryResponse {
    pub fn status(&self) -> u16 {
        (if self.code < 1000 { self.code } else { self.code / 100 }) as u16
    }

    pub fn has(&self, code: Code) -> bool {
        self.code == code as i32
    }
}

impl From<Result<Bytes, ApiError>> for RegistryResponse {
    fn from(result: Result<Bytes, ApiError>) -> Self {
        result.map_or_else(Self::from, |body| Self { code: 200, body })
    }
}

fn decode(text: &str) -> Result<String, ApiError> {
    let decoded = percent_decode_str(text).decode_utf8().map(Cow::into_owned);
    decoded.map_err(|_| Code::BadRequest.with(format!("{} in the URL is not UTF-8", quoted(text))))
}

fn find_route(method: &str, segments: &[&str]) -> Result<&'static Route, ApiError> {
    let fits = |route: &&Route| {
        let mut pairs = route.path.iter().zip(segments);
        route.path.len() == segments.len() && pairs.all(|(part, it)| [*it, "S", "*"].contains(part))
    };
    let mut routes = ROUTES.iter().filter(fits).peekable();
    routes.peek().ok_or_else(|| Code::UnknownRoute.with("HTTP 404 Not Found"))?;
    let route = routes.find(|route| route.method == if method == "HEAD" { "GET" } else { method });
    route.ok_or_else(|| Code::MethodNotAllowed.with("HTTP 405 Method Not Allowed"))
}

impl RegistryRequest {
    pub fn parse(method: &str, target: &str, body: Bytes) -> Result<Self, ApiError> {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        // An empty segment within the path stays, or an unset variable would choose another route.
        let segments = Vec::from_iter(path.trim_matches('/').split_terminator('/'));
        let (context, segments) = match &segments[..] {
            ["contexts", name, rest @ ..] if !rest.is_empty() || method != "DELETE" => {
                (Some(context_named(&decode(name)?)), rest)
            }
            all => (None, all),
        };
        let route = find_route(method, segments)?;
        let segment = |name: &str| {
            route
                .path
                .iter()
                .position(|part| *part == name)
                .map(|at| decode(segments[at]))
                .transpose()
        };
        let parameters = query.split('&').filter_map(|pair| pair.split_once('='));
        let query = parameters
            .map(|(name, value)| Ok((name.to_owned(), decode(&value.replace('+', " "))?)));
        Ok(Self {
            target: target.to_owned(),
            body,
            route,
            context,
            subject: segment("S")?,
            item: segment("*")?.unwrap_or_default(),
            query: query.collect::<Result<_, ApiError>>()?,
        })
    }

    pub fn method(&self) -> &'static str {
        self.route.method
    }

    pub fn kind(&self) -> RouteKind {
        self.route.kind
    }

    pub fn may_repeat_after(&self, response: &RegistryResponse) -> bool {
        // A deletion of the latest version would delete another one.
        let is_in_doubt = response.has(Code::Timeout) || response.has(Code::Forwarding);
        response.has(Code::NoLeader) || is_in_doubt && self.method() != "DELETE"
    }

    /// The id, if the request asks for nothing but its schema.
    pub(crate) fn schema_id(&self) -> Option<i32> {
        self.item.parse().ok().filter(|_| self.route.path == ["schemas", "ids", "*"])
    }

    pub(crate) fn parameters(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.query.iter().filter(move |it| it.0 == name).map(|it| it.1.as_str())
    }

    pub(crate) fn parameter(&self, name: &'static str) -> Option<&str> {
        self.parameters(name).next().filter(|value| !value.is_empty())
    }

    pub(crate) fn flag(&self, name: &'static str) -> bool {
        self.parameter(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Returns `None` for a missing or negative number.
    pub(crate) fn count(&self, name: &'static str) -> Result<Option<usize>, ApiError> {
        let number = self.parameter(name).map_or(Ok(-1), str::parse::<i64>);
        let number =
            number.map_err(|_| Code::BadRequest.with(format!("`{name}` must be a number")))?;
        Ok(number.try_into().ok())
    }

    pub(crate) fn json<T: DeserializeOwned>(&self) -> Result<T, ApiError> {
        let refusal = |reason: &str| {
            Code::BadRequest.with(format!("The request's body is not valid: {reason}"))
        };
        let body = decode_text(&self.body).map_err(|error| refusal(&error.to_string()))?;
        match body.trim_ascii() {
            "" => Err(Code::Unprocessable.with("The request needs a JSON object as its body")),
            text if text.starts_with('{') => {
                serde_json::from_str(text).map_err(|error| refusal(&error.to_string()))
            }
            _ => Err(refusal("it must be a JSON object")),
        }
    }
}
