//! The client's half of the protocol, for the requests that one node sends to another.

use bytes::{BufMut, Bytes, BytesMut};

use super::api::ApiKey;
use super::codec::{self, WireFormat, WireValue};
use super::guard;
use super::schema::HasMessageSchema;
use super::wire::{DecodeError, EncodeError, WireRequest};

/// A request that this node can send. Every supported request is one.
pub trait PeerRequest: WireRequest<Response: HasMessageSchema> + Sync {
    /// Appends the body, without the header, to `out`.
    ///
    /// # Errors
    /// [`EncodeError`] if a value cannot be represented in `version`.
    fn encode_request(&self, out: &mut BytesMut, version: i16) -> Result<(), EncodeError>;

    /// Decodes a body that the guard has accepted. Use [`PeerRequest::decode_response`] instead.
    ///
    /// # Errors
    /// [`DecodeError`] if the body is malformed.
    fn decode_guarded_response(
        body: &mut Bytes,
        version: i16,
    ) -> Result<Self::Response, DecodeError>;

    /// Decodes the body of the response. It is guarded like a request, because the address of a
    /// peer may by mistake be that of any other program.
    ///
    /// # Errors
    /// [`DecodeError`] if the body is malformed.
    fn decode_response(mut body: Bytes, version: i16) -> Result<Self::Response, DecodeError> {
        let message = &<Self::Response as HasMessageSchema>::MESSAGE;
        guard::check_response(message, version, &body).map_err(|error| DecodeError::Library {
            message: Self::KEY.name(),
            reason: error.to_string(),
        })?;
        Self::decode_guarded_response(&mut body, version)
    }
}

/// Appends the header and the body of `request` to `out`, without the frame's size field.
///
/// # Errors
/// [`EncodeError`] if a value cannot be represented in `version`.
pub fn write_request<R: PeerRequest>(
    request: &R,
    version: i16,
    correlation_id: i32,
    client_id: &str,
    out: &mut BytesMut,
) -> Result<(), EncodeError> {
    write_request_header(R::KEY, version, correlation_id, client_id, out)?;
    request.encode_request(out, version)
}

fn write_request_header(
    key: ApiKey,
    version: i16,
    correlation_id: i32,
    client_id: &str,
    out: &mut BytesMut,
) -> Result<(), EncodeError> {
    let length = i16::try_from(client_id.len())
        .map_err(|_| EncodeError::TooLong { field: "client_id", length: client_id.len() })?;
    out.put_i16(key as i16);
    out.put_i16(version);
    out.put_i32(correlation_id);
    out.put_i16(length);
    out.put_slice(client_id.as_bytes());
    if is_flexible(key, version) {
        out.put_u8(0);
    }
    Ok(())
}

/// Decodes a response frame, given without its size field. Returns its correlation id and body.
///
/// # Errors
/// [`DecodeError`] if the frame is malformed.
pub fn read_response<R: PeerRequest>(
    mut frame: Bytes,
    version: i16,
) -> Result<(i32, R::Response), DecodeError> {
    let correlation_id = read_response_header(R::KEY, version, &mut frame)?;
    Ok((correlation_id, R::decode_response(frame, version)?))
}

/// Returns the correlation id.
fn read_response_header(key: ApiKey, version: i16, frame: &mut Bytes) -> Result<i32, DecodeError> {
    let correlation_id = i32::read(frame, WireFormat { version: 0, flexible: false })?;
    if is_flexible(key, version) && key != ApiKey::ApiVersions {
        codec::read_tagged_fields(frame, |_, _| Ok(()))?;
    }
    Ok(correlation_id)
}

fn is_flexible(key: ApiKey, version: i16) -> bool {
    key.spec().is_some_and(|spec| spec.is_flexible(version))
}
