//! Envelope (key 58): carries a client's request from a broker to the active controller, which
//! authorizes it for that client (KIP-590). Both the wrapping and the unwrapping are here.

use std::net::{IpAddr, SocketAddr};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use tokio::sync::Semaphore;

use super::authorization::{AccessDecision, Authorize};
use super::convert::{arc_str, wire_str};
use super::dispatch::{decode_request, encode_response};
use super::error_mapping::Outcome;
use super::forwarding::{ForwardedHandler, is_from_inactive_controller};
use super::handlers::{self, AnyCall, Call};
use super::{ControllerApis, Dispatcher, error_mapping};
use ottla_base::common::Offset;
use ottla_cluster::ControllerClientError;
use ottla_net::{IncomingRequest, RequestProgress, ValidatedRequest, validate_frame};
use ottla_protocol::error::ErrorCode;
use ottla_protocol::header::{RequestHeader, write_response_header};
use ottla_protocol::messages::envelope::DefaultPrincipalData;
use ottla_protocol::messages::{EnvelopeRequest, EnvelopeResponse};
use ottla_protocol::peer::{PeerRequest, write_request};
use ottla_protocol::wire::{EncodeError, MessageCodec, WireResponse};
use ottla_security::{Principal, Session};

/// The memory for the decoded contents of all envelopes. The network layer charges an envelope only
/// for its bytes, because it does not look inside.
pub const FORWARDED_BYTES_MAX: usize = 32 << 20;

const PRINCIPAL_VERSION: i16 = 0;
/// The type of the principal in the envelope of a request that a broker makes in its own name. No
/// client can have it, because a principal's type ends at the first colon. The controller needs no
/// ACL for such a request: who may send envelopes may name any principal in them.
const NODE_PRINCIPAL_TYPE: &str = "Ottla:Node";

/// Puts a client's request into an envelope.
///
/// # Errors
/// A string has outgrown the protocol's limit by the replacement of invalid UTF-8.
pub fn wrap<R: PeerRequest + 'static>(call: &Call<R>) -> Result<EnvelopeRequest, EncodeError> {
    let RequestHeader { version, correlation_id, client_id, .. } = &call.header;
    let client_id = client_id.as_deref().unwrap_or_default();
    let mut request_data = BytesMut::new();
    write_request(&call.request, *version, *correlation_id, client_id, &mut request_data)?;
    address_envelope(call, request_data.freeze())
}

/// Adds who has sent `request_data`.
fn address_envelope(call: &AnyCall, request_data: Bytes) -> Result<EnvelopeRequest, EncodeError> {
    let client_host_address = match call.peer.ip().to_canonical() {
        IpAddr::V4(address) => Bytes::copy_from_slice(&address.octets()),
        IpAddr::V6(address) => Bytes::copy_from_slice(&address.octets()),
    };
    Ok(EnvelopeRequest {
        request_data,
        request_principal: Some(encode_principal(&call.session)?),
        client_host_address,
    })
}

/// The client's error code if the envelope with `content` has failed. A controller that cannot read
/// what this release can is of an earlier one, which is worth telling the client.
pub fn failure_code(error: &ControllerClientError, content: Bytes) -> ErrorCode {
    let is_unreadable = matches!(error, ControllerClientError::Code(ErrorCode::UnsupportedVersion));
    match is_unreadable && validate_frame(content, FORWARDED_BYTES_MAX).is_ok() {
        true => ErrorCode::UnsupportedVersion,
        false => error_mapping::forwarding_code(error),
    }
}

/// Adds a message to the `code` of a failed envelope, if that tells of an old controller.
pub fn failure_outcome(code: ErrorCode) -> Outcome {
    let message =
        "The active controller is of a release without this API. Upgrade all nodes first.";
    match code {
        ErrorCode::UnsupportedVersion => Outcome::new(code, message),
        _ => Outcome::bare(code),
    }
}

impl Dispatcher<ControllerApis> {
    /// Serves an Envelope. Its content is decoded once `memory` has a permit for each byte. Unless
    /// this controller `may_judge` it, the sender is told to find the active one.
    pub(super) async fn serve_envelope(
        &self,
        incoming: IncomingRequest,
        memory: &Semaphore,
        may_judge: bool,
    ) -> RequestProgress {
        let mut call = match decode_request::<EnvelopeRequest>(incoming) {
            Ok(call) => call,
            Err(reply) => return RequestProgress::Done(reply),
        };
        let response = match self.authorize(&mut call, Authorize::authorize) {
            AccessDecision::Proceed(_) if !may_judge => error_response(ErrorCode::NotController),
            AccessDecision::Proceed(_) => {
                self.serve_content(&call, memory).await.unwrap_or_else(error_response)
            }
            AccessDecision::Deny(response) => response,
        };
        RequestProgress::Done(encode_response(&*self.role, &call.header, &response))
    }

    async fn serve_content(
        &self,
        call: &Call<EnvelopeRequest>,
        memory: &Semaphore,
    ) -> Result<EnvelopeResponse, ErrorCode> {
        let envelope = &call.request;
        let session = envelope.request_principal.clone().and_then(decode_principal);
        let session = session.ok_or(ErrorCode::PrincipalDeserializationFailure)?;
        let host = decode_host(&envelope.client_host_address).ok_or(ErrorCode::InvalidRequest)?;
        // Kafka has this code for any malformed content, to tell it from a malformed envelope.
        let ValidatedRequest { header, body, is_version_supported, decoded_bytes } =
            validate_frame(envelope.request_data.clone(), FORWARDED_BYTES_MAX)
                .map_err(|_| ErrorCode::UnsupportedVersion)?;
        let content = IncomingRequest {
            channel: None,
            header,
            body,
            is_version_supported,
            peer: SocketAddr::new(host, 0),
            listener: call.listener.clone(),
            session,
        };
        let serving = handlers::route_forwarded(self, content).ok_or(ErrorCode::InvalidRequest)?;
        let _permits = memory.acquire_many(decoded_bytes as u32).await;
        Ok(serving.await)
    }

    /// Serves the request inside an envelope.
    pub(super) async fn serve_forwarded<R: ForwardedHandler>(
        &self,
        incoming: IncomingRequest,
    ) -> EnvelopeResponse {
        let Ok(mut call) = decode_request::<R>(incoming) else {
            return error_response(ErrorCode::UnsupportedVersion);
        };
        let response = match call.session.is_internal() {
            true => R::handle(&self.role, &call).await,
            false => self.respond(&mut call).await,
        };
        let version = call.header.version;
        if is_from_inactive_controller(&response, version) {
            return error_response(ErrorCode::NotController);
        }
        let encode_body = |out: &mut BytesMut| WireResponse::encode(&response, out, version);
        wrap_response(&call.header, &encode_body, R::metadata_offset(&self.role))
    }
}

fn wrap_response(
    header: &RequestHeader,
    encode_body: &dyn Fn(&mut BytesMut) -> Result<(), EncodeError>,
    metadata_offset: Offset,
) -> EnvelopeResponse {
    let RequestHeader { key, version, correlation_id, .. } = *header;
    let mut response_data = BytesMut::new();
    write_response_header(key, version, correlation_id, &mut response_data);
    if let Err(error) = encode_body(&mut response_data) {
        tracing::error!(api_key = %key, version, %error, "cannot encode response");
        return error_response(ErrorCode::UnknownServerError);
    }
    EnvelopeResponse::default()
        .with_response_data(Some(response_data.freeze()))
        .with_metadata_offset(metadata_offset)
}

fn error_response(code: ErrorCode) -> EnvelopeResponse {
    EnvelopeResponse::default().with_error_code(code as i16)
}

fn encode_principal(session: &Session) -> Result<Bytes, EncodeError> {
    let Principal { principal_type, name } = session.principal();
    let principal_type = if session.is_internal() { NODE_PRINCIPAL_TYPE } else { principal_type };
    let data = DefaultPrincipalData::default()
        .with_principal_type(wire_str(principal_type))
        .with_name(wire_str(name))
        .with_token_authenticated(session.is_token_authenticated());
    let mut bytes = BytesMut::new();
    bytes.put_i16(PRINCIPAL_VERSION);
    data.encode(&mut bytes, PRINCIPAL_VERSION)?;
    Ok(bytes.freeze())
}

fn decode_principal(mut bytes: Bytes) -> Option<Session> {
    let version = bytes.try_get_i16().ok()?;
    let data = DefaultPrincipalData::decode(&mut bytes, version).ok()?;
    if &*data.principal_type == NODE_PRINCIPAL_TYPE && !data.token_authenticated {
        return Some(Session::internal());
    }
    let principal =
        Principal { principal_type: arc_str(&data.principal_type), name: arc_str(&data.name) };
    Some(Session::forwarded(principal, data.token_authenticated))
}

fn decode_host(octets: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(octets).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(octets).map(IpAddr::from)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_protocol::messages::AlterClientQuotasRequest;

    #[test]
    fn a_client_learns_that_the_controller_lacks_its_api_but_no_other_rejection() {
        use ErrorCode::{ClusterAuthorizationFailed, UnknownServerError, UnsupportedVersion};
        let valid = wrap(&Call::internal(AlterClientQuotasRequest::default(), 1)).unwrap();
        let valid = valid.request_data;
        for (rejection, content, expected) in [
            (UnsupportedVersion, valid.clone(), UnsupportedVersion),
            (UnsupportedVersion, valid.slice(..9), UnknownServerError),
            (ClusterAuthorizationFailed, valid, UnknownServerError),
        ] {
            assert_eq!(failure_code(&ControllerClientError::Code(rejection), content), expected);
        }
    }

    #[test]
    fn a_principal_is_encoded_as_kafkas_default_principal_builder_does() {
        let bytes = encode_principal(&Session::anonymous()).unwrap();
        assert_eq!(bytes, b"\0\0\x05User\x0aANONYMOUS\0\0"[..]);
        assert!(decode_principal(bytes.clone()).unwrap().principal().is_anonymous());
        assert!((0..bytes.len()).all(|end| decode_principal(bytes.slice(..end)).is_none()));
    }

    #[test]
    fn an_envelope_tells_a_token_login_and_a_nodes_own_request_from_others() {
        let alice = |by_token| Session::from_login(Principal::user("alice"), by_token);
        for sent in [alice(false), alice(true), Session::anonymous(), Session::internal()] {
            let received = decode_principal(encode_principal(&sent).unwrap()).unwrap();
            let traits = |it: &Session| {
                (it.principal().clone(), it.is_token_authenticated(), it.is_internal())
            };
            assert_eq!(traits(&received), traits(&sent));
        }
    }
}
