//! The names in a certificate, written and matched as Java does.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::net::IpAddr;

use rustls::pki_types::ServerName;
use x509_parser::asn1_rs::{Any, Class, FromDer, Tag, ToDer};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::x509::{AttributeTypeAndValue, X509Name};

use super::error::TlsError;

/// The attributes that have a keyword in RFC 2253. All others are written in hexadecimal.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

pub fn parse_certificate(der: &[u8]) -> Option<X509Certificate<'_>> {
    let (rest, certificate) = X509Certificate::from_der(der).ok()?;
    rest.is_empty().then_some(certificate)
}

/// The name that the certificate of `host`, a host name or an address, must bear.
pub fn server_name(host: &str) -> Result<ServerName<'static>, TlsError> {
    ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).map_err(|_| {
        TlsError::new(format!("`{}` is neither a host name nor an address", host.escape_debug()))
    })
}

/// What Java's `X500Principal.getName` returns. ACLs hold this text, so every character counts.
pub fn distinguished_name(name: &X509Name<'_>) -> String {
    let parts = name.iter().map(|part| part.iter().map(format_attribute).collect::<Vec<_>>());
    let mut parts: Vec<_> = parts.map(|attributes| attributes.join("+")).collect();
    parts.reverse();
    parts.join(",")
}

fn format_attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let oid = attribute.attr_type().to_id_string();
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == oid).map(|(_, keyword)| *keyword);
    if let (Some(keyword), Some(text)) = (keyword, decode_text(attribute.attr_value())) {
        return format!("{keyword}={}", escape(&text));
    }
    let mut text = format!("{}=#", keyword.unwrap_or(&oid));
    for byte in attribute.attr_value().to_der_vec().unwrap_or_default() {
        let _ = write!(text, "{byte:02x}");
    }
    text
}

/// Returns `None` for malformed text too, so that two subjects never get one name by replacement.
fn decode_text(value: &Any<'_>) -> Option<String> {
    match value.tag() {
        _ if value.class() != Class::Universal => None,
        Tag::Utf8String | Tag::PrintableString | Tag::Ia5String | Tag::GeneralString => {
            String::from_utf8(value.data.to_vec()).ok()
        }
        Tag::T61String => Some(value.data.iter().copied().map(char::from).collect()),
        Tag::BmpString => {
            let (units, []) = value.data.as_chunks() else { return None };
            char::decode_utf16(units.iter().copied().map(u16::from_be_bytes))
                .map(Result::ok)
                .collect()
        }
        _ => None,
    }
}

fn escape(text: &str) -> String {
    const PADDING: [char; 2] = [' ', '\r'];
    let inner =
        text.len() - text.trim_start_matches(PADDING).len()..text.trim_end_matches(PADDING).len();
    let mut escaped = String::with_capacity(text.len());
    for (position, character) in text.char_indices() {
        match character {
            '\0' => escaped.push_str("\\00"),
            _ if ",=+<>#;\"\\".contains(character) || !inner.contains(&position) => {
                escaped.extend(['\\', character]);
            }
            _ => escaped.push(character),
        }
    }
    escaped
}

pub fn alternative_names(certificate: &X509Certificate<'_>) -> BTreeSet<String> {
    let describe = |name: &GeneralName<'_>| match (name, address(name)) {
        (_, Some(address)) => address.to_string(),
        (GeneralName::DNSName(host), _) => host.to_ascii_lowercase(),
        _ => name.to_string(),
    };
    general_names(certificate).unwrap_or_default().iter().map(describe).collect()
}

/// Returns `None` if the extension is malformed.
fn general_names<'a>(certificate: &'a X509Certificate<'_>) -> Option<&'a [GeneralName<'a>]> {
    let extension = certificate.subject_alternative_name().ok()?;
    Some(extension.map_or(&[][..], |extension| &extension.value.general_names))
}

fn address(name: &GeneralName<'_>) -> Option<IpAddr> {
    let GeneralName::IPAddress(bytes) = *name else { return None };
    let version_4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    version_4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

/// Whether `certificate` is for `server`. As in Java, the last common name counts only for a host
/// name, and only if no host is among the alternative names.
pub fn is_for_server(
    certificate: &X509Certificate<'_>,
    server: &ServerName<'_>,
    allows_common_name: bool,
) -> bool {
    let Some(names) = general_names(certificate) else { return false };
    let host = match server {
        ServerName::DnsName(host) => host.as_ref().trim_end_matches('.'),
        ServerName::IpAddress(wanted) => {
            return names.iter().any(|name| address(name) == Some(IpAddr::from(*wanted)));
        }
        _ => return false,
    };
    let patterns = names.iter().filter_map(|name| match name {
        GeneralName::DNSName(pattern) => Some(*pattern),
        _ => None,
    });
    let mut patterns = patterns.peekable();
    if patterns.peek().is_some() || !allows_common_name {
        return patterns.any(|pattern| matches_host(pattern, host));
    }
    let common_name = certificate.subject().iter_common_name().last();
    let common_name = common_name.and_then(|name| decode_text(name.attr_value()));
    common_name.is_some_and(|pattern| matches_host(&pattern, host))
}

/// A star stands for the whole first label.
fn matches_host(pattern: &str, host: &str) -> bool {
    match (pattern.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((_, host_domain))) => domain.eq_ignore_ascii_case(host_domain),
        _ => pattern.eq_ignore_ascii_case(host),
    }
}
