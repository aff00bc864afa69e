//! Parses and resolves bootstrap addresses.

use std::net::ToSocketAddrs;
use std::time::{Duration, Instant};

use super::{BACKOFF_MAX, config_exception};
use crate::{Exception, ToolError, ToolResult};

/// A comma-separated address list, as given on the command line.
#[derive(Debug, Clone, Copy)]
pub enum Bootstrap<'a> {
    Brokers(&'a str),
    Controllers(&'a str),
}

impl<'a> Bootstrap<'a> {
    /// Requires exactly one of `--bootstrap-server` and `--bootstrap-controller`.
    pub fn from_either(brokers: Option<&'a str>, controllers: Option<&'a str>) -> ToolResult<Self> {
        match (brokers, controllers) {
            (Some(list), None) => Ok(Self::Brokers(list)),
            (None, Some(list)) => Ok(Self::Controllers(list)),
            (Some(_), Some(_)) => Err(ToolError::message(
                "You cannot specify both --bootstrap-controller and --bootstrap-server.",
            )),
            (None, None) => Err(ToolError::message(
                "You must specify either --bootstrap-controller or --bootstrap-server.",
            )),
        }
    }

    /// Returns each address as `host:port`, without a listener name prefix.
    pub fn addresses(self) -> Result<Vec<String>, Exception> {
        let (Self::Brokers(list) | Self::Controllers(list)) = self;
        list.split(',').map(str::trim).filter(|url| !url.is_empty()).map(parse_url).collect()
    }
}

fn parse_url(url: &str) -> Result<String, Exception> {
    let invalid = |part| config_exception(format!("Invalid {part} in bootstrap.servers: {url}"));
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let (host, port) = rest.rsplit_once(':').ok_or_else(|| invalid("url"))?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let is_host = host.chars().all(|c| c.is_ascii_alphanumeric() || "-%._:".contains(c));
    if !is_host || port.is_empty() || !port.chars().all(|c| c.is_ascii_digit()) {
        return Err(invalid("url"));
    }
    let port: u16 = port.parse().map_err(|_| invalid("port"))?;
    Ok(address(host, port.into()))
}

/// Formats `host:port`. As in Java, an empty host (`:9092`) means localhost.
pub fn address(host: &str, port: i32) -> String {
    match host {
        "" => format!("localhost:{port}"),
        _ if host.contains(':') => format!("[{host}]:{port}"),
        _ => format!("{host}:{port}"),
    }
}

/// Waits until any address resolves. With a zero timeout, a misspelt host fails immediately.
pub fn await_resolution(addresses: &[String], timeout: Duration) -> Result<(), Exception> {
    let start = Instant::now();
    while !addresses.iter().any(|address| address.to_socket_addrs().is_ok()) {
        let Some(rest) = timeout.checked_sub(start.elapsed()) else {
            return Err(config_exception(
                "No resolvable bootstrap urls given in bootstrap.servers",
            ));
        };
        std::thread::sleep(rest.min(BACKOFF_MAX));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_may_have_listener_names_ipv6_and_spaces() {
        let list = Bootstrap::Brokers("PLAINTEXT://a_b:1, [::1]:2,SSL://::1:3,:4,");
        assert_eq!(list.addresses().unwrap(), ["a_b:1", "[::1]:2", "[::1]:3", "localhost:4"]);
    }

    #[test]
    fn the_error_names_the_invalid_address() {
        for (url, part) in [("a", "url"), ("a:", "url"), ("a:1 b:2", "url"), ("a:65536", "port")] {
            let message = Bootstrap::Brokers(url).addresses().unwrap_err().message;
            assert_eq!(message, format!("Invalid {part} in bootstrap.servers: {url}"));
        }
    }
}
