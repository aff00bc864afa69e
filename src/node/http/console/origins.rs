//! Where a browser's request comes from, also through a proxy: its host name, its site and its scheme.

use std::net::IpAddr;

use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, Method, header};

use crate::http::guard::host_name;
use crate::http::text_of;
use ottla_base::common::quoted;
use ottla_config::BrokerConfig;
use ottla_console::PageError;

const FOREIGN_CHANGE: &str = "Changes are taken only from the console's own pages.";

/// Another site can point a name of its own at this port, but none of these.
pub fn check_host(head: &Parts, config: &BrokerConfig) -> Result<(), PageError> {
    let advertised = config.listeners.advertised.iter().map(|endpoint| &endpoint.host);
    let known = advertised.chain(&config.ottla.http_allowed_hosts).chain([&config.ottla.http_host]);
    let headers = head
        .headers
        .get_all(header::HOST)
        .into_iter()
        .map(|it| String::from_utf8_lossy(it.as_bytes()));
    for name in
        headers.chain(head.uri.authority().map(|it| it.as_str().into())).map(|it| host_name(&it))
    {
        let is_local =
            !name.contains('.') || name.ends_with(".localhost") || name.parse::<IpAddr>().is_ok();
        if !is_local && !known.clone().any(|host| host == "*" || host_name(host) == name) {
            let name = quoted(&name);
            return Err(PageError::denied(format!(
                "The console does not answer to the name {name}. Add it to ottla.http.allowed.hosts."
            )));
        }
    }
    Ok(())
}

/// Another site cannot read what it fetches, but the time of a search would tell it what matches.
pub fn is_fetched_by_other_site(headers: &HeaderMap) -> bool {
    headers.get("sec-fetch-site").is_some_and(|it| it == "cross-site" || it == "same-site")
        && headers.get("sec-fetch-dest").is_some_and(|it| it != "document")
}

pub fn check_own_page(head: &Parts) -> Result<(), PageError> {
    let origin = text_of(&head.headers, header::ORIGIN);
    let host = text_of(&head.headers, header::HOST);
    match (head.headers.get("sec-fetch-site"), origin.split_once("://")) {
        _ if head.method != Method::POST => Err(PageError::denied(FOREIGN_CHANGE)),
        (Some(site), _) if site == "same-origin" => Ok(()),
        // Browsers send that header only to loopback and over TLS.
        (None, Some((scheme, address))) => {
            let default_port = if scheme == "https" { ":443" } else { ":80" };
            let spellings = [host, host.trim_end_matches(default_port)];
            if spellings.iter().any(|it| it.eq_ignore_ascii_case(address)) {
                return Ok(());
            }
            // Another port may belong to another program, to which the browser sends the cookie too.
            Err(PageError::denied(format!(
                "{FOREIGN_CHANGE} This comes from {}, but its Host header is {}. A proxy must pass Host on with its port; in nginx that is $http_host.",
                quoted(origin),
                quoted(host)
            )))
        }
        _ => Err(PageError::denied(FOREIGN_CHANGE)),
    }
}

/// Whether the browser speaks TLS to a proxy. Whoever lies here only makes their own cookie stricter.
pub fn is_behind_tls(headers: &HeaderMap) -> bool {
    if let Some((scheme, _)) = text_of(headers, header::ORIGIN).split_once("://") {
        return scheme == "https";
    }
    let first_hop = |name| {
        let text = text_of(headers, name).split(',').next().unwrap_or_default();
        text.replace(['"', ' '], "").to_ascii_lowercase()
    };
    first_hop(HeaderName::from_static("x-forwarded-proto")) == "https"
        || first_hop(header::FORWARDED).split(';').any(|pair| pair == "proto=https")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn post(headers: &[[&str; 2]]) -> Parts {
        let request = axum::http::Request::post("/");
        let request = headers.iter().fold(request, |it, [name, value]| it.header(*name, *value));
        request.body(()).unwrap().into_parts().0
    }

    #[test]
    fn a_proxy_may_add_the_default_port_and_is_named_if_it_drops_another() {
        let check = |origin, host| check_own_page(&post(&[["origin", origin], ["host", host]]));
        assert!(check("http://a.test", "a.test:80").is_ok());
        assert!(check("https://a.test", "A.test:443").is_ok());
        assert!(check("http://a.test", "a.test:443").is_err());
        assert!(check("http://a.test:8080", "a.test").unwrap_err().message.contains("proxy"));
    }

    #[test]
    fn the_browser_or_else_the_first_proxy_tells_the_scheme() {
        let has_tls = |headers: &[_]| is_behind_tls(&post(headers).headers);
        assert!(has_tls(&[["origin", "https://a.test"]]));
        assert!(has_tls(&[["x-forwarded-proto", "https, http"]]));
        assert!(has_tls(&[["forwarded", "for=a; Proto=\"https\""]]));
        assert!(!has_tls(&[["forwarded", "proto=http, proto=https"]]));
        assert!(!has_tls(&[["origin", "http://a.test"], ["x-forwarded-proto", "https"]]));
    }
}
