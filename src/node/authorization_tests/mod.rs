//! Tests of `broker::authorization` against a simulated node, and the client that they share.
//! The node has the topics `t` and `secret`.

mod cluster;
mod every_api;
mod groups;
mod records;
mod topics;
mod transactions;

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{CreateTopicsRequest, ResponseHeader, TopicName};
use kafka_protocol::protocol::{Decodable, HeaderVersion, Request, StrBytes};
use uuid::Uuid;

use super::Node;
use super::testing::TestHost;
use crate::broker::Dispatcher;
use crate::net::{IncomingRequest, ListenerInfo, Reply, RequestProgress, Service};
use crate::protocol::api::ApiKey;
use crate::protocol::error::ErrorCode;
use crate::protocol::header::RequestHeader;
use crate::protocol::wire::ResponseChunk;
use crate::security::{AclOperation, Authorizer, ClientIdentity, Resource, Session};

const TOPIC_DENIED: i16 = ErrorCode::TopicAuthorizationFailed as i16;
const CLUSTER_DENIED: i16 = ErrorCode::ClusterAuthorizationFailed as i16;
const UNKNOWN_ID: i16 = ErrorCode::UnknownTopicId as i16;

type AccessRule = Box<dyn Fn(AclOperation, Resource<'_>) -> bool + Send + Sync>;

struct RuleAuthorizer(AccessRule);

impl Authorizer for RuleAuthorizer {
    fn allows(&self, _: &ClientIdentity, operation: AclOperation, resource: Resource<'_>) -> bool {
        self.0(operation, resource)
    }

    fn allows_any_topic(&self, _: &ClientIdentity, operation: AclOperation) -> bool {
        self.0(operation, Resource::Topic("t"))
    }
}

/// Sends requests straight to a dispatcher that has its own authorizer.
struct DispatchClient {
    dispatcher: Dispatcher,
    uses_controller_listener: bool,
}

impl DispatchClient {
    fn new(node: &Node, authorizer: Option<Arc<dyn Authorizer>>) -> Self {
        let dispatcher = Dispatcher::new(node.broker.clone(), authorizer);
        Self { dispatcher, uses_controller_listener: false }
    }

    fn on_controller_listener(self) -> Self {
        Self { uses_controller_listener: true, ..self }
    }

    fn unrestricted(node: &Node) -> Self {
        Self::new(node, None)
    }

    fn with_rule(
        node: &Node,
        rule: impl Fn(AclOperation, Resource<'_>) -> bool + Send + Sync + 'static,
    ) -> Self {
        Self::new(node, Some(Arc::new(RuleAuthorizer(Box::new(rule)))))
    }

    /// A client with no permissions on the cluster or on any resource named `secret`.
    fn restricted(node: &Node) -> Self {
        Self::with_rule(node, |_, resource| match resource {
            Resource::Topic(name) | Resource::Group(name) | Resource::TransactionalId(name) => {
                name != "secret"
            }
            Resource::Cluster => false,
        })
    }

    async fn send_body(&self, key: ApiKey, version: i16, body: Bytes) -> Reply {
        let listener = ListenerInfo {
            name: if self.uses_controller_listener { "CONTROLLER" } else { "PLAINTEXT" }.into(),
            is_controller: self.uses_controller_listener,
            host: Default::default(),
        };
        let incoming = IncomingRequest {
            header: RequestHeader { key, version, correlation_id: 0, client_id: None },
            body,
            is_version_supported: true,
            peer: ([127, 0, 0, 1], 1).into(),
            listener: Arc::new(listener),
            session: Session::anonymous(),
        };
        match self.dispatcher.call(incoming).await {
            RequestProgress::Done(reply) => reply,
            RequestProgress::AwaitingAcks(reply) => reply.await,
        }
    }

    async fn send<R: Request>(&self, request: &R, version: i16) -> Reply {
        let mut body = BytesMut::new();
        request.encode(&mut body, version).unwrap();
        self.send_body(R::KEY.try_into().unwrap(), version, body.freeze()).await
    }

    async fn call<R: Request>(&self, request: &R, version: i16) -> R::Response {
        let mut frame = response_frame(self.send(request, version).await);
        ResponseHeader::decode(&mut frame, R::Response::header_version(version)).unwrap();
        R::Response::decode(&mut frame, version).unwrap()
    }
}

/// The bytes of a response after its size field.
fn response_frame(reply: Reply) -> Bytes {
    let (head, rest) = match reply {
        Reply::Frame { head, rest, .. } => (head, rest),
        Reply::NoResponse => panic!("the request got no response"),
        Reply::Close(reason) => panic!("the connection was closed: {reason}"),
    };
    let mut frame = BytesMut::from(&head[4..]);
    for chunk in rest {
        let ResponseChunk::Bytes(bytes) = chunk else { panic!("small records should be copied") };
        frame.extend_from_slice(&bytes);
    }
    frame.freeze()
}

fn with_node<T>(test: impl AsyncFnOnce(&Node) -> T) -> T {
    let settings =
        [("offsets.topic.num.partitions", "1"), ("transaction.state.log.num.partitions", "1")];
    let scenario = async |node: &Node| {
        let response = DispatchClient::unrestricted(node).call(&create_request("secret"), 7).await;
        assert_eq!(response.topics[0].error_code, 0);
        test(node).await
    };
    TestHost::new().start(&settings, scenario, false).unwrap()
}

fn create_request(name: &'static str) -> CreateTopicsRequest {
    let topic = CreatableTopic::default().with_name(topic_name(name));
    let topic = topic.with_num_partitions(1).with_replication_factor(1);
    CreateTopicsRequest::default().with_topics(vec![topic])
}

fn topic_name(name: &'static str) -> TopicName {
    TopicName(StrBytes::from_static_str(name))
}

/// The topic's id, or an unused id if there is no such topic.
fn topic_id(node: &Node, name: &str) -> Uuid {
    node.broker.image().topic(name).map_or(Uuid::from_u128(99), |topic| topic.id.0)
}
