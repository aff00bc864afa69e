//! Request and response headers. They are parsed here because kafka-protocol's parser panics on
//! frames shorter than four bytes.
//!
//! See Kafka's protocol guide, KIP-482 (flexible headers) and KIP-511 (ApiVersions of any version).

use bytes::{BufMut, Bytes, BytesMut};

use super::StrBytes;
use super::api::{ApiKey, ApiSpec, UnknownApiKey};
use super::codec::{self, WireFormat, WireValue};
use super::wire::DecodeError;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestHeader {
    pub key: ApiKey,
    /// A supported version of `key`, except for ApiVersions, where it can be any value.
    pub version: i16,
    /// The id that the response echoes.
    pub correlation_id: i32,
    pub client_id: Option<StrBytes>,
}

/// The reason why a header is rejected. As in Kafka, the connection is then closed.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum HeaderError {
    #[error(transparent)]
    UnknownKey(#[from] UnknownApiKey),
    #[error("{0} is not supported")]
    UnsupportedKey(ApiKey),
    #[error(
        "{key} is supported in versions {} to {}, not {version}",
        spec.min_version,
        spec.max_version
    )]
    UnsupportedVersion {
        key: ApiKey,
        version: i16,
        spec: &'static ApiSpec,
        client_id: Option<StrBytes>,
    },
    #[error("request header: {0}")]
    Malformed(#[from] DecodeError),
}

/// Header fields never use compact lengths. Header version 2 only appends tagged fields.
const HEADER_FORMAT: WireFormat = WireFormat { version: 0, flexible: false };

impl RequestHeader {
    /// Consumes the header at the start of `frame`, leaving the body.
    ///
    /// # Errors
    /// [`HeaderError`] if the header is malformed or its key or version is unsupported. An
    /// unsupported ApiVersions version is accepted, because it gets an error response instead.
    pub fn parse(frame: &mut Bytes) -> Result<Self, HeaderError> {
        let key =
            i16::read(frame, HEADER_FORMAT).map_err(|error| error.in_field("request_api_key"))?;
        let version = i16::read(frame, HEADER_FORMAT)
            .map_err(|error| error.in_field("request_api_version"))?;
        let key = ApiKey::try_from(key)?;
        let spec = key.spec().ok_or(HeaderError::UnsupportedKey(key))?;
        if !spec.supports_version(version) && key != ApiKey::ApiVersions {
            let client_id = read_client_id(frame);
            return Err(HeaderError::UnsupportedVersion { key, version, spec, client_id });
        }
        let correlation_id =
            i32::read(frame, HEADER_FORMAT).map_err(|error| error.in_field("correlation_id"))?;
        let client_id = StrBytes::read_nullable(frame, HEADER_FORMAT)
            .map_err(|error| error.in_field("client_id"))?;
        if spec.is_flexible(version) {
            codec::read_tagged_fields(frame, |_, _| Ok(()))
                .map_err(|error| error.in_field("header_tags"))?;
        }
        Ok(Self { key, version, correlation_id, client_id })
    }
}

/// Every version of the header has the correlation id and the client id at the same place.
#[cold]
fn read_client_id(frame: &mut Bytes) -> Option<StrBytes> {
    i32::read(frame, HEADER_FORMAT).ok()?;
    StrBytes::read_nullable(frame, HEADER_FORMAT).ok()?
}

/// Appends a response header to `out`. The ApiVersions header never has tagged fields, because the
/// client does not yet know which versions the broker supports.
#[inline]
pub fn write_response_header(key: ApiKey, version: i16, correlation_id: i32, out: &mut BytesMut) {
    out.put_i32(correlation_id);
    let flexible = key.spec().is_some_and(|spec| spec.is_flexible(version));
    if flexible && key != ApiKey::ApiVersions {
        out.put_u8(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_header_format_follows_the_api_key_and_version() {
        #[rustfmt::skip]
        let table: [(&[u8], _); 4] = [
            (b"\0\x03\0\x08\0\0\0\x07\0\x01cBODY",             (ApiKey::Metadata, 8, Some("c"))),
            (b"\0\x03\0\x09\0\0\0\x07\xff\xff\x01\x05\x01xBODY", (ApiKey::Metadata, 9, None)),
            (b"\0\x12\0\x7f\0\0\0\x07\0\x01c\0BODY",           (ApiKey::ApiVersions, 127, Some("c"))),
            (b"\0\x2f\0\0\0\0\0\x07\0\0BODY",                  (ApiKey::OffsetDelete, 0, Some(""))),
        ];
        for (frame, (key, version, client_id)) in table {
            let mut frame = Bytes::from_static(frame);
            let header = RequestHeader::parse(&mut frame).unwrap();
            let actual = (header.key, header.version, header.client_id.as_deref());
            assert_eq!(actual, (key, version, client_id));
            assert_eq!((header.correlation_id, &frame[..]), (7, &b"BODY"[..]));
        }
    }

    #[test]
    fn an_invalid_header_is_rejected_with_a_specific_error() {
        #[rustfmt::skip]
        let table: [(&[u8], &str); 7] = [
            (b"",                                  "request header: `request_api_key`: unexpected end of input"),
            (b"\0\x03\0",                          "request header: `request_api_version`: unexpected end of input"),
            (b"\0\x5f\0\0\0\0\0\x07\0\0",        "95 is not an API key of Kafka 4.4"),
            (b"\0\x05\0\0\0\0\0\x07\0\0",        "StopReplica is not supported"),
            (b"\0\0\0\x02\0\0\0\x07\0\0",        "Produce is supported in versions 3 to 13, not 2"),
            (b"\0\x03\0\x08\0\0\0\x07\0\x05c",    "request header: `client_id`: the length is negative or too large"),
            (b"\0\x03\0\x09\0\0\0\x07\0\0\xff\xff\x7f", "request header: `header_tags`: more than 10000 tagged fields"),
        ];
        for (frame, message) in table {
            let error = RequestHeader::parse(&mut Bytes::from_static(frame)).unwrap_err();
            assert_eq!(error.to_string(), message);
        }
    }

    #[test]
    fn flexible_response_headers_have_tagged_fields_except_for_api_versions() {
        #[rustfmt::skip]
        let table: [(_, _, &[u8]); 3] = [
            (ApiKey::Metadata,    8, &[0, 0, 0, 7]),
            (ApiKey::Metadata,    9, &[0, 0, 0, 7, 0]),
            (ApiKey::ApiVersions, 4, &[0, 0, 0, 7]),
        ];
        for (key, version, expected) in table {
            let mut out = BytesMut::new();
            write_response_header(key, version, 7, &mut out);
            assert_eq!(out, expected);
        }
    }
}
