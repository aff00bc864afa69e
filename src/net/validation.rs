//! Validates a request frame: parses the header, checks the version and runs the guard, which walks
//! the body by its schema without allocating. The body is not decoded here.

use bytes::Bytes;

use ottla_base::common::truncate_chars;
use ottla_protocol::guard;
use ottla_protocol::header::{HeaderError, RequestHeader};
use ottla_protocol::removed_versions::RemovedVersion;

/// A request in which every length and count has been checked against the frame's size.
pub struct ValidatedRequest {
    pub header: RequestHeader,
    pub body: Bytes,
    pub is_version_supported: bool,
    /// An upper bound on the memory that decoding the body allocates.
    pub decoded_bytes: usize,
}

/// A frame failed validation, so its connection is closed.
#[derive(Debug, PartialEq, Eq)]
pub struct InvalidFrameError {
    pub api_key: Option<i16>,
    pub version: Option<i16>,
    pub reason: String,
    pub refusal: Option<VersionRefusal>,
}

/// Who has sent an unsupported version, and what to do about it. Many clients retry in silence.
#[derive(Debug, PartialEq, Eq)]
pub struct VersionRefusal {
    pub client_id: String,
    pub remedy: &'static str,
}

impl InvalidFrameError {
    pub(crate) fn new(reason: String) -> Self {
        Self { api_key: None, version: None, reason, refusal: None }
    }
}

impl VersionRefusal {
    const CLIENT_ID_CHARS_MAX: usize = 100;

    #[cold]
    fn of(error: &HeaderError) -> Option<Self> {
        let HeaderError::UnsupportedVersion { key, version, spec, client_id } = error else {
            return None;
        };
        let remedy = if RemovedVersion::new(*key, *version).is_some() {
            "upgrade the client, or set ottla.removed.api.versions=true"
        } else if *version < spec.min_version {
            "upgrade the client, or configure it for Kafka 2.1 or later"
        } else {
            "upgrade the broker, or configure the client for Kafka 4.4 or earlier"
        };
        let client_id = client_id.as_deref().unwrap_or_default();
        Some(Self {
            client_id: truncate_chars(client_id, Self::CLIENT_ID_CHARS_MAX).to_owned(),
            remedy,
        })
    }
}

/// Validates one frame, given without its size field.
///
/// # Errors
/// The frame is malformed, has an unsupported key or version, or would exceed its memory budget
/// when decoded. ApiVersions is accepted in any version (KIP-511).
pub fn validate_frame(
    mut frame: Bytes,
    decoded_bytes_max: usize,
) -> Result<ValidatedRequest, InvalidFrameError> {
    let read_i16 =
        |offset: usize| Some(i16::from_be_bytes([*frame.get(offset)?, *frame.get(offset + 1)?]));
    let api_key = read_i16(0);
    let version = read_i16(2);
    let invalid = |reason: String| InvalidFrameError { api_key, version, reason, refusal: None };
    let header = RequestHeader::parse(&mut frame).map_err(|error| InvalidFrameError {
        refusal: VersionRefusal::of(&error),
        ..invalid(error.to_string())
    })?;
    let is_version_supported =
        header.key.spec().is_some_and(|spec| spec.supports_version(header.version));
    let decoded_bytes = if is_version_supported {
        let charge_max = guard::charge_max(frame.len()).min(decoded_bytes_max);
        guard::check(header.key, header.version, &frame, charge_max)
            .map_err(|error| invalid(error.to_string()))?
    } else {
        0
    };
    Ok(ValidatedRequest { header, body: frame, is_version_supported, decoded_bytes })
}
