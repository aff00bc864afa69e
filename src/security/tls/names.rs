//! The names in a certificate, written and compared as Java does.

use std::collections::BTreeSet;
use std::net::IpAddr;

use data_encoding::HEXLOWER;
use ottla_base::common::CompactSort;
use unicode_normalization::UnicodeNormalization;
use x509_parser::asn1_rs::{Any, Class, FromDer, Oid, Tag, ToDer};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::oid_registry::OID_X509_COMMON_NAME;
use x509_parser::x509::{AttributeTypeAndValue, X509Name};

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

/// The values that follow each other in `der`.
pub fn elements(mut der: &[u8]) -> Option<Vec<Any<'_>>> {
    let mut elements = Vec::new();
    while !der.is_empty() {
        let element;
        (der, element) = Any::from_der(der).ok()?;
        elements.push(element);
    }
    Some(elements)
}

/// x509-parser stops without an error at what it cannot read. The beginning of a name, such as
/// `CN=admin`, would then pass for the whole.
pub fn is_read_whole(name: &X509Name<'_>) -> bool {
    let is_pair = |attribute: &Any<'_>| elements(attribute.data).is_some_and(|it| it.len() == 2);
    // The raw bytes end where the parser has stopped.
    let parts = Any::from_der(name.as_raw()).ok().and_then(|(_, it)| elements(it.data));
    parts.is_some_and(|parts| {
        parts.iter().zip(name.iter()).all(|(part, read)| {
            elements(part.data)
                .is_some_and(|it| it.len() == read.iter().count() && it.iter().all(is_pair))
        })
    })
}

/// A distinguished name in the form in which Java compares it (RFC 5280, 7.1), from the top.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct CanonicalName(Vec<Vec<CanonicalAttribute>>);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum CanonicalAttribute {
    Text { keyword: &'static str, text: String },
    Encoded { oid: Vec<u8>, tag: u32, value: Vec<u8> },
}

impl CanonicalName {
    pub fn of(name: &X509Name<'_>) -> Self {
        let parts = name.iter().map(|part| {
            let mut attributes: Vec<_> = part.iter().map(CanonicalAttribute::of).collect();
            attributes.compact_sort_by(Ord::cmp);
            attributes
        });
        Self(parts.collect())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn starts_with(&self, base: &Self) -> bool {
        self.0.starts_with(&base.0)
    }
}

impl CanonicalAttribute {
    fn of(attribute: &AttributeTypeAndValue<'_>) -> Self {
        let (oid, value) = (attribute.attr_type(), attribute.attr_value());
        if matches!(value.tag(), Tag::Utf8String | Tag::PrintableString)
            && let (Some(keyword), Some(text)) = (keyword(&dotted(oid)), decode_text(value))
        {
            let words = text.trim_matches(|it| it <= ' ').split(' ').filter(|it| !it.is_empty());
            let text = words.collect::<Vec<_>>().join(" ").to_uppercase().to_lowercase();
            return Self::Text { keyword, text: text.nfkd().collect() };
        }
        Self::Encoded { oid: oid.as_bytes().into(), tag: value.tag().0, value: value.data.into() }
    }
}

/// The last one, which is the most specific. Of several that a `+` joins, Java takes the first.
pub fn common_name(certificate: &X509Certificate<'_>) -> Option<String> {
    let parts = certificate.subject().iter();
    let names =
        parts.filter_map(|part| part.iter().find(|it| *it.attr_type() == OID_X509_COMMON_NAME));
    decode_text(names.last()?.attr_value())
}

/// What Java's `X500Principal.getName` returns. ACLs hold this text, so every character counts.
pub fn distinguished_name(name: &X509Name<'_>) -> String {
    let parts = name.iter().map(|part| part.iter().map(format_attribute).collect::<Vec<_>>());
    let mut parts: Vec<_> = parts.map(|attributes| attributes.join("+")).collect();
    parts.reverse();
    parts.join(",")
}

/// The time to write a number in decimal grows with the square of its length, so an id that is
/// longer than any real one is written in hexadecimal.
pub fn dotted(oid: &Oid<'_>) -> String {
    match oid.as_bytes() {
        bytes if bytes.len() > 128 => HEXLOWER.encode(bytes),
        _ => oid.to_id_string(),
    }
}

fn keyword(oid: &str) -> Option<&'static str> {
    KEYWORDS.iter().find(|(known, _)| *known == oid).map(|(_, keyword)| *keyword)
}

fn format_attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let oid = dotted(attribute.attr_type());
    let keyword = keyword(&oid);
    if let (Some(keyword), Some(text)) = (keyword, decode_text(attribute.attr_value())) {
        return format!("{keyword}={}", escape(&text));
    }
    let value = attribute.attr_value().to_der_vec().unwrap_or_default();
    format!("{}=#{}", keyword.unwrap_or(&oid), HEXLOWER.encode(&value))
}

/// Returns `None` for malformed text too, so that two subjects never get one name by replacement.
pub fn decode_text(value: &Any<'_>) -> Option<String> {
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
pub fn general_names<'a>(certificate: &'a X509Certificate<'_>) -> Option<&'a [GeneralName<'a>]> {
    let extension = certificate.subject_alternative_name().ok()?;
    Some(extension.map_or(&[][..], |extension| &extension.value.general_names))
}

pub fn address(name: &GeneralName<'_>) -> Option<IpAddr> {
    let GeneralName::IPAddress(bytes) = *name else { return None };
    let version_4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    version_4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}
