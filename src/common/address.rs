//! The textual form of a network address.

use std::fmt::Display;

/// Joins `host` and `port` as a connection takes them, with an IPv6 address in brackets.
pub fn format_address(host: &str, port: impl Display) -> String {
    match host.contains(':') {
        true => format!("[{host}]:{port}"),
        false => format!("{host}:{port}"),
    }
}
