//! Lets the pages of `ottla.registry.allowed.origins` call the registry (CORS).

use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, Method, Uri, header};

use ottla_base::common::quoted;

/// The origins as browsers spell them.
pub(super) struct AllowedOrigins(Vec<String>);

/// People paste a page's whole address, but browsers send no path and no default port.
/// There is no wildcard, with which any site could register schemas under a login that the browser remembers.
fn origin_of(entry: &str) -> Option<String> {
    let address: Uri = entry.to_ascii_lowercase().parse().ok()?;
    let scheme = address.scheme_str()?;
    let host = address.host().filter(|host| !host.contains('*'))?;
    Some(match (scheme, address.port_u16()) {
        (_, None) | ("http", Some(80)) | ("https", Some(443)) => format!("{scheme}://{host}"),
        (_, Some(port)) => format!("{scheme}://{host}:{port}"),
    })
}

/// Whether a browser asks if it may send a request. It does so without a login.
pub(super) fn is_preflight(request: &Request) -> bool {
    request.method() == Method::OPTIONS
        && request.headers().contains_key(header::ACCESS_CONTROL_REQUEST_METHOD)
}

impl AllowedOrigins {
    pub fn new(entries: &[String]) -> Self {
        let mut origins = Vec::new();
        for entry in entries {
            match origin_of(entry) {
                Some(origin) => origins.push(origin),
                None => tracing::warn!(
                    "{} in ottla.registry.allowed.origins is ignored; write it like https://tools.example.com:8443",
                    quoted(entry)
                ),
            }
        }
        Self(origins)
    }

    /// The headers that let a page of `origin` see the response, or `None` if it may not call.
    pub fn grant(&self, origin: HeaderValue, request: &Request) -> Option<HeaderMap> {
        if self.0.iter().all(|it| *it != origin) {
            return None;
        }
        let text = HeaderValue::from_static;
        let mut headers = HeaderMap::new();
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        headers.insert(header::ACCESS_CONTROL_ALLOW_CREDENTIALS, text("true"));
        headers.insert(header::VARY, text("Origin"));
        if is_preflight(request) {
            headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, text("GET, POST, PUT, DELETE"));
            headers.insert(header::ACCESS_CONTROL_MAX_AGE, text("600"));
            if let Some(names) = request.headers().get(header::ACCESS_CONTROL_REQUEST_HEADERS) {
                headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, names.clone());
            }
        }
        Some(headers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_means_the_origin_that_a_browser_would_send() {
        let table = [
            ("https://Tools.example.com:443/", Some("https://tools.example.com")),
            ("http://localhost:8000/ui/#/schemas", Some("http://localhost:8000")),
            ("http://[::1]:443", Some("http://[::1]:443")),
            ("localhost:8000", None),
            ("https://*.example.com", None),
            ("*", None),
            ("null", None),
        ];
        for (entry, origin) in table {
            assert_eq!(origin_of(entry).as_deref(), origin, "{entry}");
        }
    }
}
