//! Tests of the admin client against scripted mock brokers.

use std::io::{Read, Write};
use std::net::TcpListener;

use bytes::Bytes;
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::metadata_response::MetadataResponseBroker;
use kafka_protocol::messages::{
    ApiKey, DescribeAclsRequest, DescribeClusterResponse, FindCoordinatorResponse,
    HeartbeatRequest, HeartbeatResponse, MetadataResponse, ResponseHeader, ResponseKind,
};
use kafka_protocol::protocol::{Encodable, decode_request_header_from_buffer};

use super::*;

const HOST: &str = "127.0.0.1";

/// A mock broker's reaction to the next request.
enum ScriptStep {
    Response(Box<ResponseKind>),
    Bytes(&'static [u8]),
    Disconnection,
}

fn response(response: impl Into<ResponseKind>) -> ScriptStep {
    ScriptStep::Response(Box::new(response.into()))
}

/// Starts a mock broker and returns its port.
fn broker(script: impl FnOnce(i32) -> Vec<ScriptStep>) -> i32 {
    let listener = TcpListener::bind((HOST, 0)).unwrap();
    let port = listener.local_addr().unwrap().port().into();
    let steps = script(port);
    std::thread::spawn(move || {
        let mut connection = None;
        for step in steps {
            let socket = connection.get_or_insert_with(|| listener.accept().unwrap().0);
            let mut length = [0; 4];
            socket.read_exact(&mut length).unwrap();
            let mut request = vec![0; u32::from_be_bytes(length) as usize];
            socket.read_exact(&mut request).unwrap();
            match step {
                ScriptStep::Response(body) => {
                    socket.write_all(&frame(request.into(), &body)).unwrap()
                }
                ScriptStep::Bytes(bytes) => socket.write_all(bytes).unwrap(),
                ScriptStep::Disconnection => connection = None,
            }
        }
        // The client would notice at once if the connection ended with the script.
        let _ = connection.map(|mut socket| socket.read(&mut [0]));
    });
    port
}

fn frame(mut request: Bytes, body: &ResponseKind) -> Vec<u8> {
    let request = decode_request_header_from_buffer(&mut request).unwrap();
    let version = request.request_api_version;
    let mut bytes = bytes::BytesMut::new();
    let header = ResponseHeader::default().with_correlation_id(request.correlation_id);
    header.encode(&mut bytes, body.header_version(version)).unwrap();
    body.encode(&mut bytes, version).unwrap();
    [&(bytes.len() as u32).to_be_bytes(), &bytes[..]].concat()
}

fn versions() -> ScriptStep {
    let keys =
        [ApiKey::Metadata, ApiKey::FindCoordinator, ApiKey::Heartbeat, ApiKey::DescribeCluster];
    let apis = keys.map(|key| ApiVersion::default().with_api_key(key as i16).with_max_version(4));
    response(ApiVersionsResponse::default().with_api_keys(apis.into()))
}

fn metadata(port: i32) -> ScriptStep {
    let broker = MetadataResponseBroker::default().with_host(str_bytes(HOST)).with_port(port);
    response(MetadataResponse::default().with_brokers(vec![broker]))
}

fn admin(ports: &[i32]) -> Admin {
    let list = crate::java::join(ports.iter().map(|port| format!("{HOST}:{port}")), ",");
    Admin::new(Bootstrap::Brokers(&list), ClientProperties::default()).unwrap()
}

#[test]
fn a_call_waits_for_a_broker_that_is_still_starting() {
    let no_brokers = response(MetadataResponse::default());
    let port =
        broker(|port| vec![ScriptStep::Disconnection, versions(), no_brokers, metadata(port)]);
    assert_eq!(admin(&[port]).cluster().unwrap().nodes[0].port, port);
}

#[test]
fn a_call_times_out_at_its_deadline() {
    let mut admin = admin(&[broker(|_| vec![ScriptStep::Disconnection])]);
    admin.set_timeout(Duration::ZERO);
    let message = admin.list_topics().unwrap_err().message;
    assert_eq!(message, "Timed out waiting for a node assignment. Call: listTopics");
}

#[test]
fn a_broker_that_timed_out_is_not_retried_by_later_calls() {
    let mut admin =
        admin(&[broker(|port| vec![ScriptStep::Disconnection, versions(), metadata(port)])]);
    admin.set_timeout(Duration::ZERO);
    admin.cluster().unwrap_err();
    admin.set_timeout(Duration::from_secs(60));
    assert!(admin.cluster().unwrap_err().is(ErrorCode::RequestTimedOut));
}

#[test]
fn without_reconnecting_each_address_is_tried_once() {
    let dead = || broker(|_| vec![ScriptStep::Disconnection]);
    let live = broker(|port| vec![versions(), metadata(port)]);
    assert!(admin(&[dead(), live]).without_reconnecting().cluster().is_ok());
    let error = admin(&[dead()]).without_reconnecting().cluster().unwrap_err();
    assert!(error.is(ErrorCode::NetworkException), "{error}");
}

#[test]
fn a_broker_that_fails_a_request_is_asked_last() {
    let failing = broker(|port| vec![versions(), metadata(port), ScriptStep::Disconnection]);
    let other = broker(|_| Vec::new());
    let mut admin = admin(&[failing, other]);
    assert!(admin.query_topics(None, false).is_err());
    assert_eq!(admin.bootstrap, [other, failing].map(|port| address(HOST, port)));
}

#[test]
fn versions_are_negotiated_with_an_older_broker_and_a_missing_api_is_reported() {
    let rejection = ScriptStep::Bytes(&[0, 0, 0, 10, 0, 0, 0, 1, 0, 35, 0, 0, 0, 0]);
    let mut admin = admin(&[broker(|port| vec![rejection, versions(), metadata(port)])]);
    assert_eq!(
        admin.version::<kafka_protocol::messages::MetadataRequest>(RequestTarget::Any),
        Ok(4)
    );
    let error = admin.call(RequestTarget::Any, &DescribeAclsRequest::default()).unwrap_err();
    assert!(error.message.ends_with("does not support the DescribeAcls API."), "{error}");
}

#[test]
fn a_request_follows_a_coordinator_that_moves() {
    let heartbeat =
        |code: ErrorCode| response(HeartbeatResponse::default().with_error_code(code as i16));
    let coordinator = |port| {
        response(FindCoordinatorResponse::default().with_host(str_bytes(HOST)).with_port(port))
    };
    let new = broker(|_| vec![versions(), heartbeat(ErrorCode::UnknownMemberId)]);
    let old = broker(|old| {
        let rejection = heartbeat(ErrorCode::NotCoordinator);
        vec![
            versions(),
            metadata(old),
            coordinator(old),
            rejection,
            metadata(old),
            coordinator(new),
        ]
    });
    let target = RequestTarget::GroupCoordinator("g");
    let request = HeartbeatRequest::default();
    let mut admin = admin(&[old]);
    let result = admin.call_with_retries(target, &request, |it| [it.error_code]);
    assert_eq!(result.unwrap().error_code, ErrorCode::UnknownMemberId as i16);
    assert_eq!(admin.node(target).unwrap().port, new, "it is remembered");
}

#[test]
fn a_controller_that_knows_no_leader_is_passed_over() {
    let controller = |leader: i32| {
        broker(|port| {
            let node = DescribeClusterBroker::default().with_host(str_bytes(HOST)).with_port(port);
            let cluster = DescribeClusterResponse::default().with_brokers(vec![node]);
            vec![versions(), response(cluster.with_controller_id(leader.into()))]
        })
    };
    let (cut_off, leader) = (controller(-1), controller(0));
    let list = format!("{HOST}:{cut_off},{HOST}:{leader}");
    let mut admin = Admin::new(Bootstrap::Controllers(&list), ClientProperties::default()).unwrap();
    assert_eq!(admin.node(RequestTarget::Controller).unwrap().port, leader);
    assert!(admin.outages.is_empty(), "the first one was asked again");
}

#[test]
fn a_port_of_another_protocol_fails_at_once() {
    for bytes in [&b"HTTP/1.1 400 Bad Request\r\n"[..], b"\x15\x03\x03\0\x02\x02\x50", b"\0\0\0\0"]
    {
        let error = admin(&[broker(|_| vec![ScriptStep::Bytes(bytes)])]).cluster().unwrap_err();
        assert!(error.message.contains("does not answer in Kafka's protocol"), "{error}");
    }
}
