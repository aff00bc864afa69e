//! A client for tests that sends requests straight to a node's dispatchers.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::ResponseHeader;
use kafka_protocol::protocol::{Decodable, HeaderVersion, Request};
use uuid::Uuid;

use ottla_broker::{ControllerDispatcher, Dispatcher};
use ottla_net::{IncomingRequest, ListenerInfo, Reply, RequestProgress, Service};
use ottla_node::Node;
use ottla_protocol::api::ApiKey;
use ottla_protocol::header::RequestHeader;
use ottla_protocol::messages::request_schema;
use ottla_protocol::peer::{PeerRequest, read_response};
use ottla_protocol::schema::{FieldType, Schema};
use ottla_protocol::wire::ResponseChunk;
use ottla_quorum::QuorumInbox;
use ottla_security::{AclOperation, Authorizer, ClientIdentity, Principal, Resource, Session};

type AccessRule = Box<dyn Fn(AclOperation, Resource<'_>) -> bool + Send + Sync>;

struct RuleAuthorizer(AccessRule);

impl Authorizer for RuleAuthorizer {
    fn allows(&self, _: &ClientIdentity, operation: AclOperation, resource: Resource<'_>) -> bool {
        self.0(operation, resource)
    }

    fn allows_writing_any_topic(&self, _: &ClientIdentity) -> bool {
        self.0(AclOperation::Write, Resource::Topic("t"))
    }
}

/// Sends requests to dispatchers that have their own authorizer.
pub struct DispatchClient {
    broker: Dispatcher,
    controller: ControllerDispatcher,
    uses_controller_listener: bool,
    session: Session,
}

impl DispatchClient {
    pub fn new(node: &Node, authorizer: Option<Arc<dyn Authorizer>>) -> Self {
        let broker = node.broker();
        let controller = ControllerDispatcher::new(
            broker.env.clone(),
            QuorumInbox::default(),
            authorizer.clone(),
        );
        broker.local_controller.iter().for_each(|apis| controller.activate(apis.clone()));
        let broker = Dispatcher::new(broker.clone(), authorizer);
        Self { broker, controller, uses_controller_listener: false, session: Session::anonymous() }
    }

    /// A client that has logged in as `name`, and is judged by the node's own settings and ACLs.
    pub fn user(node: &Node, name: &str) -> Self {
        let authorizer =
            ottla_node::testing::start_authorizer(node.context(), &node.broker().applied_metadata);
        let session = Session::from_certificate(Principal::user(name));
        Self { session, ..Self::new(node, authorizer) }
    }

    pub fn on_controller_listener(self) -> Self {
        Self { uses_controller_listener: true, ..self }
    }

    pub fn unrestricted(node: &Node) -> Self {
        Self::new(node, None)
    }

    pub fn with_rule(
        node: &Node,
        rule: impl Fn(AclOperation, Resource<'_>) -> bool + Send + Sync + 'static,
    ) -> Self {
        Self::new(node, Some(Arc::new(RuleAuthorizer(Box::new(rule)))))
    }

    /// A client with no permissions on the cluster or on any resource named `secret`.
    pub fn restricted(node: &Node) -> Self {
        Self::with_rule(node, |_, resource| match resource {
            Resource::Topic(name) | Resource::Group(name) | Resource::TransactionalId(name) => {
                name != "secret"
            }
            Resource::Cluster | Resource::DelegationToken(_) | Resource::User(_) => false,
        })
    }

    pub async fn send_body(&self, key: ApiKey, version: i16, body: Bytes) -> Reply {
        let listener = ListenerInfo {
            name: if self.uses_controller_listener { "CONTROLLER" } else { "PLAINTEXT" }.into(),
            is_controller: self.uses_controller_listener,
            host: Default::default(),
        };
        let incoming = IncomingRequest {
            channel: None,
            header: RequestHeader { key, version, correlation_id: 0, client_id: None },
            body,
            is_version_supported: true,
            peer: ([127, 0, 0, 1], 1).into(),
            listener: Arc::new(listener),
            session: self.session.clone(),
        };
        let progress = match self.uses_controller_listener {
            true => self.controller.call(incoming).await,
            false => self.broker.call(incoming).await,
        };
        match progress {
            RequestProgress::Done(reply) => reply,
            RequestProgress::Deferred { reply, .. } => reply.await,
        }
    }

    pub async fn send<R: Request>(&self, request: &R, version: i16) -> Reply {
        let mut body = BytesMut::new();
        request.encode(&mut body, version).unwrap();
        self.send_body(R::KEY.try_into().unwrap(), version, body.freeze()).await
    }

    pub async fn call<R: Request>(&self, request: &R, version: i16) -> R::Response {
        let mut frame = response_frame(self.send(request, version).await);
        ResponseHeader::decode(&mut frame, R::Response::header_version(version)).unwrap();
        R::Response::decode(&mut frame, version).unwrap()
    }

    /// Like [`Self::call`] with Ottla's message types, in the latest version.
    pub async fn call_as_node<R: PeerRequest>(&self, request: &R) -> R::Response {
        let version = R::KEY.spec().unwrap().max_version;
        let mut body = BytesMut::new();
        request.encode_request(&mut body, version).unwrap();
        let frame = response_frame(self.send_body(R::KEY, version, body.freeze()).await);
        read_response::<R>(frame, version).unwrap().1
    }
}

/// The bytes of a response after its size field.
pub fn response_frame(reply: Reply) -> Bytes {
    let (head, rest) = match reply {
        Reply::Frame { head, rest, .. } => (head, rest),
        Reply::NoResponse | Reply::Throttle(_) => panic!("the request got no response"),
        Reply::Close(reason) => panic!("the connection was closed: {reason}"),
    };
    let mut frame = BytesMut::from(&head[4..]);
    for chunk in rest {
        let ResponseChunk::Bytes(bytes) = chunk else { panic!("small records should be copied") };
        frame.extend_from_slice(&bytes);
    }
    frame.freeze()
}

/// Writes a request in which every array has one element, every string is `t`, and every id is
/// that of topic `t`.
struct RequestWriter {
    body: BytesMut,
    key: ApiKey,
    version: i16,
    is_flexible: bool,
    topic_id: Uuid,
}

impl RequestWriter {
    fn write_struct(&mut self, schema: &Schema) {
        let version = self.version;
        for field in schema.fields.iter().filter(|field| field.is_untagged_in(version)) {
            match field.name {
                "acks" => self.body.put_i16(1),
                "replica_id" => self.body.put_i32(-1),
                // In an ACL or its filter, 0 is UNKNOWN and closes the connection.
                "resource_type_filter"
                | "pattern_type_filter"
                | "resource_pattern_type"
                | "operation"
                | "permission_type" => self.body.put_i8(3),
                "resource_type" if self.key == ApiKey::CreateAcls => self.body.put_i8(3),
                _ if matches!(field.kind, FieldType::Struct(_))
                    && field.nullable.contains(version) =>
                {
                    self.body.put_i8(-1);
                }
                _ => self.write_value(&field.kind),
            }
        }
        if self.is_flexible {
            self.body.put_u8(0); // No tagged fields.
        }
    }

    fn write_value(&mut self, field_type: &FieldType) {
        match field_type {
            FieldType::Uuid => self.body.put_slice(self.topic_id.as_bytes()),
            FieldType::String => {
                self.write_length(1, 2);
                self.body.put_u8(b't');
            }
            FieldType::Bytes | FieldType::Records => self.write_length(0, 4),
            FieldType::Array(element) => {
                self.write_length(1, 4);
                self.write_value(element);
            }
            FieldType::Struct(schema) => self.write_struct(schema),
            number => self.body.put_bytes(0, number.decoded_bytes()),
        }
    }

    fn write_length(&mut self, length: u8, fixed_size_bytes: usize) {
        match self.is_flexible {
            true => self.body.put_u8(length + 1),
            false => self.body.put_uint(length.into(), fixed_size_bytes),
        }
    }
}

/// Generates a request from the schema table.
pub fn request_body(node: &Node, key: ApiKey, version: i16) -> Bytes {
    let message = request_schema(key).unwrap();
    // These requests have both a name and an id, and the id must be null beside a name.
    let is_by_name = matches!(key, ApiKey::Metadata | ApiKey::DeleteTopics);
    let topic_id = if is_by_name { Uuid::nil() } else { topic_id(node, "t") };
    let is_flexible = message.flexible.contains(version);
    let mut writer = RequestWriter { body: BytesMut::new(), key, version, is_flexible, topic_id };
    writer.write_struct(message.schema);
    writer.body.freeze()
}

/// The topic's id, or an unused id if there is no such topic.
pub fn topic_id(node: &Node, name: &str) -> Uuid {
    node.broker().image().topic(name).map_or(Uuid::from_u128(99), |topic| topic.id.0)
}
