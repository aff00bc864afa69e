//! What a controller accepts in an Envelope.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use super::*;
use ottla_protocol::messages::{ApiVersionsRequest, BrokerHeartbeatRequest, EnvelopeRequest};
use ottla_protocol::peer::{PeerRequest, read_response, write_request};
use ottla_security::{AclOperation, Authorizer, ClientIdentity, Resource};

fn frame<R: PeerRequest>(request: &R, version: i16) -> Bytes {
    let mut frame = BytesMut::new();
    write_request(request, version, 42, "client", &mut frame).unwrap();
    frame.freeze()
}

/// An envelope for `User:bob` at 192.0.2.1.
fn envelope(request_data: Bytes) -> EnvelopeRequest {
    EnvelopeRequest {
        request_data,
        request_principal: Some(Bytes::from_static(b"\0\0\x05User\x04bob\0\0")),
        client_host_address: Bytes::from_static(&[192, 0, 2, 1]),
    }
}

/// Lets the forwarding broker do anything, and its client only touch the topic `bobs`.
struct BobsAuthorizer;

impl Authorizer for BobsAuthorizer {
    fn allows(&self, client: &ClientIdentity, _: AclOperation, resource: Resource<'_>) -> bool {
        let is_bob = &*client.principal.name == "bob" && client.host.to_string() == "192.0.2.1";
        !is_bob || resource == Resource::Topic("bobs")
    }

    fn allows_writing_any_topic(&self, _: &ClientIdentity) -> bool {
        true
    }
}

#[test]
fn a_forwarded_request_is_authorized_for_its_client_and_tells_its_metadata_offset() {
    with_node(async |node| {
        let client =
            DispatchClient::new(node, Some(Arc::new(BobsAuthorizer))).on_controller_listener();
        for (name, expected) in
            [("other", ErrorCode::TopicAuthorizationFailed), ("bobs", ErrorCode::None)]
        {
            let response = client.call_as_node(&envelope(frame(&create_request(name, 1), 7))).await;
            let (correlation_id, content) =
                read_response::<CreateTopicsRequest>(response.response_data.unwrap(), 7).unwrap();
            assert_eq!((correlation_id, code(content.topics[0].error_code)), (42, expected));
            assert_eq!(
                response.metadata_offset,
                node.controller_apis().committed_metadata.image().end_offset
            );
        }
    });
}

#[test]
fn an_envelope_is_rejected_unless_it_holds_a_valid_request_that_may_be_forwarded() {
    use ErrorCode::{InvalidRequest, PrincipalDeserializationFailure, UnsupportedVersion};
    let valid = frame(&create_request("new", 1), 7);
    let huge_array = Bytes::from_static(b"\0\x13\0\x02\0\0\0\0\0\0\x7f\xff\xff\xff");
    #[rustfmt::skip] // columns
    let table = [
        (envelope(Bytes::new()),                                 UnsupportedVersion),
        (envelope(valid.slice(..valid.len() - 1)),               UnsupportedVersion),
        (envelope(huge_array),                                   UnsupportedVersion),
        (envelope(frame(&envelope(valid.clone()), 0)),           InvalidRequest),
        (envelope(frame(&BrokerHeartbeatRequest::default(), 0)), InvalidRequest),
        (envelope(frame(&ApiVersionsRequest::default(), 0)),     InvalidRequest),
        (EnvelopeRequest { client_host_address: Bytes::new(), ..envelope(valid.clone()) }, InvalidRequest),
        (EnvelopeRequest { request_principal: None, ..envelope(valid) }, PrincipalDeserializationFailure),
    ];
    with_node(async |node| {
        for (index, (request, expected)) in table.into_iter().enumerate() {
            let response = controller_client(node).call_as_node(&request).await;
            assert_eq!(
                (code(response.error_code), response.response_data),
                (expected, None),
                "row {index}"
            );
        }
        assert!(node.broker().image().topic("new").is_none());
    });
}

#[test]
fn a_controller_that_is_not_active_says_so_on_the_envelope() {
    with_node(async |node| {
        node.controller_apis().quorum.shutdown().await.unwrap();
        let request = envelope(frame(&create_request("new", 1), 7));
        let response = controller_client(node).call_as_node(&request).await;
        assert_eq!(
            (code(response.error_code), response.response_data),
            (ErrorCode::NotController, None)
        );
    });
}
