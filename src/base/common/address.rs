//! The textual form of a network address.

use std::fmt::Display;
use std::net::IpAddr;

/// Joins `host` and `port` as a connection takes them, with an IPv6 address in brackets.
pub fn format_address(host: &str, port: impl Display) -> String {
    match host.contains(':') {
        true => format!("[{host}]:{port}"),
        false => format!("{host}:{port}"),
    }
}

/// The address of a controller, as the two quorum settings spell it.
#[derive(Debug, Clone, Copy)]
pub struct HostAndPort<'a> {
    pub host: &'a str,
    pub port: u16,
}

impl<'a> HostAndPort<'a> {
    /// As in Kafka, a listener name may precede the host and is ignored.
    pub fn parse(text: &'a str) -> Option<Self> {
        let address = text.split_once("://").map_or(text, |(_, address)| address);
        let (host, port) = address.rsplit_once(':')?;
        Some(Self { host: host.trim().trim_matches(['[', ']']), port: port.parse().ok()? })
    }

    pub fn has_valid_host(self) -> bool {
        let is_host_byte = |byte: u8| byte.is_ascii_alphanumeric() || b"-%._:".contains(&byte);
        !self.host.is_empty() && self.host.bytes().all(is_host_byte)
    }
}

/// Whether `host` is `localhost` or a loopback address, which may have brackets.
pub fn is_loopback_host(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host.eq_ignore_ascii_case("localhost") || address.is_ok_and(|it| it.is_loopback())
}
