//! The permissions that each API requires, and the response to a client that lacks them. Both
//! follow Kafka's `KafkaApis` and `ControllerApis`.
//!
//! The dispatcher applies an API's rule ([`Authorize`]) before it calls the handler. The rule
//! either denies the whole request, or removes the denied items and returns an [`Amendment`] that
//! adds their errors to the handler's response. Amendments also remove hidden entries from
//! listings. Handlers have no access to the authorizer, and without an authorizer no rule runs.
//!
//! The rules are grouped by subject: `records.rs`, `share_members.rs`, `topics.rs`, `groups.rs`, `offsets.rs`,
//! `share_groups.rs`, `streams.rs`, `transactions.rs`, `configs.rs`, `cluster.rs`, `nodes.rs` and `rights.rs`. Their tests need a
//! whole node and are in `simulation/authorization_tests/`. With `injection.rs` they also carry the
//! errors of tests, for which they run even without an authorizer.
//!
//! Invariants, given an authorizer:
//!
//! - A topic id is resolved to its name before the check. An unknown id never reaches the handler,
//!   because its topic could appear in between.
//! - The response for a name that the client may not describe does not reveal whether it exists.
//! - The denial of something that a request names is logged. What a listing leaves out is not.
//!
//! One check is elsewhere: the group coordinator leaves the topics that a member may not describe
//! out of its regular expressions, because it resolves them in the background.

mod cluster;
mod configs;
mod groups;
mod injection;
mod nodes;
mod offsets;
mod records;
mod rights;
mod share_groups;
mod share_members;
mod streams;
mod topics;
mod transactions;

use std::sync::Arc;

use uuid::Uuid;

use super::Role;
use super::activity::{Failure, RequestId};
use super::convert::AUTHORIZED_OPERATIONS_OMITTED;
use super::handlers::AnyCall;
use ottla_base::common::{LocalArc, ShardedArc, TopicId, TopicName};
use ottla_net::{ListenerInfo, is_node_client_id};
use ottla_protocol::StrBytes;
use ottla_protocol::api::ApiKey;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::wire::WireRequest;
use ottla_security::{AclOperation, Authorizer, ClientIdentity, Resource};

pub use injection::{ErrorTarget, InjectedError, NoRestrictions};
pub use nodes::authorize_quorum_message;
pub use records::{authorize_fetch, authorize_fetch_session};
pub use share_members::authorize_share_member;

/// The authorization rule of one API. A handler's request type must implement it.
#[diagnostic::on_unimplemented(note = "state the API's permissions in `broker/authorization/`")]
pub trait Authorize: WireRequest {
    /// Removes everything from the request that the client is not authorized for.
    fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response>;
}

/// Declares that requests need no permission.
macro_rules! open_rules {
    ($($request:ident),*) => {$(
        impl Authorize for $request {
            fn authorize(&mut self, _: AccessContext) -> AccessDecision<Self::Response> {
                AccessDecision::allow()
            }
        }
    )*};
}

/// Each request needs one operation on the cluster. A method after it takes the error's message.
macro_rules! cluster_rules {
    ($($request:ident: $operation:ident $(, $with_message:ident)?;)*) => {$(
        impl Authorize for $request {
            fn authorize(&mut self, access: AccessContext) -> AccessDecision<Self::Response> {
                let code = access.denial($operation, ottla_security::Resource::Cluster);
                AccessDecision::deny_if(code, |code| {
                    let response = Self::Response::default().with_error_code(code);
                    response$(.$with_message(denial_message(code)))?
                })
            }
        }
    )*};
}

use {cluster_rules, open_rules};

/// The result of authorizing a request whose response has the type `R`.
#[must_use]
pub enum AccessDecision<R> {
    /// The handler runs on what remains of the request, and its response is then amended.
    Proceed(Amendment<R>),
    /// The handler does not run, and the client gets this response.
    Deny(R),
}

impl<R: 'static> AccessDecision<R> {
    pub fn allow() -> Self {
        Self::Proceed(Amendment(None))
    }

    /// Denies the request if there is an error code, and allows it otherwise.
    fn deny_if(code: Option<i16>, to_response: impl FnOnce(i16) -> R) -> Self {
        code.map_or_else(Self::allow, |code| Self::Deny(to_response(code)))
    }

    /// Proceeds, and applies `edit` to the response.
    fn amend(edit: impl FnOnce(&mut R) + Send + 'static) -> Self {
        Self::Proceed(Amendment(Some(Box::new(edit))))
    }

    /// Proceeds, and appends the `denied` entries to one list of the response.
    fn append<T: Send + 'static>(denied: Vec<T>, list: fn(&mut R) -> &mut Vec<T>) -> Self {
        if denied.is_empty() {
            return Self::allow();
        }
        Self::amend(move |response| list(response).extend(denied))
    }
}

type ResponseEdit<R> = Box<dyn FnOnce(&mut R) + Send>;

/// The change that authorization makes to a handler's response before it is sent.
#[must_use]
pub struct Amendment<R>(Option<ResponseEdit<R>>);

impl<R> Amendment<R> {
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    #[inline]
    pub fn apply(self, response: &mut R) {
        if let Some(edit) = self.0 {
            edit(response);
        }
    }
}

/// What decides on the requests of one role.
pub struct Authority {
    role: Arc<dyn Role>,
    pub authorizer: Arc<dyn Authorizer>,
}

impl Authority {
    pub fn shared(role: Arc<dyn Role>, authorizer: Arc<dyn Authorizer>) -> ShardedArc<Self> {
        ShardedArc::new(Arc::new(Self { role, authorizer }))
    }
}

/// Checks the permissions of the client that sent one request.
#[derive(Clone)]
pub struct AccessContext {
    authority: LocalArc<Authority>,
    injected: Option<Arc<InjectedError>>,
    client: ClientIdentity,
    request_id: RequestId,
    api: ApiKey,
    version: i16,
    listener: Arc<ListenerInfo>,
    /// The client id of a request to a controller is one that nodes use, which proves nothing.
    claims_to_be_node: bool,
}

impl AccessContext {
    pub fn new(
        authority: LocalArc<Authority>,
        injected: Option<Arc<InjectedError>>,
        call: &AnyCall,
    ) -> Self {
        Self {
            authority,
            injected,
            client: call.session.identity(call.peer),
            request_id: RequestId::of(call),
            api: call.header.key,
            version: call.header.version,
            listener: call.listener.clone(),
            claims_to_be_node: call.listener.is_controller
                && !call.session.is_forwarded()
                && call.header.client_id.as_deref().is_some_and(is_node_client_id),
        }
    }

    /// Checks without logging, for a listing or for one of several permissions that suffice.
    fn allows(&self, operation: AclOperation, resource: Resource<'_>) -> bool {
        self.authority.authorizer.allows(&self.client, operation, resource)
    }

    /// The error code to respond with, or `None` if the operation is allowed. A denial is logged.
    fn denial(&self, operation: AclOperation, resource: Resource<'_>) -> Option<i16> {
        let code = match resource {
            Resource::Topic(_) => ErrorCode::TopicAuthorizationFailed,
            Resource::Group(_) => ErrorCode::GroupAuthorizationFailed,
            Resource::Cluster => ErrorCode::ClusterAuthorizationFailed,
            Resource::TransactionalId(_) => ErrorCode::TransactionalIdAuthorizationFailed,
            Resource::DelegationToken(_) | Resource::User(_) => {
                ErrorCode::DelegationTokenAuthorizationFailed
            }
        };
        let is_allowed =
            self.authority.authorizer.authorize(&self.client, operation, resource, self.api);
        if !is_allowed && let Some(activity) = self.authority.role.activity() {
            activity.explain(self.request_id, &|| Failure::of_denial(code, operation, resource));
        }
        if is_allowed { self.injected_code(resource) } else { Some(code as i16) }
    }

    /// Like [`Self::denial`] on the cluster, for an API that Ottla's nodes send and Kafka's do not.
    /// As in Kafka, a node needs nothing but CLUSTER_ACTION.
    fn denial_unless_node(&self, operation: AclOperation) -> Option<i16> {
        if self.claims_to_be_node && self.allows(AclOperation::ClusterAction, Resource::Cluster) {
            return None;
        }
        self.denial(operation, Resource::Cluster)
    }

    /// Like [`Self::denial`] for a topic. If the request identifies it by `id`, `name` is ignored,
    /// and an id that cannot be resolved is denied with UNKNOWN_TOPIC_ID.
    fn topic_denial(&self, operation: AclOperation, name: &str, id: Option<Uuid>) -> Option<i16> {
        let Some(id) = id else { return self.denial(operation, Resource::Topic(name)) };
        match self.authority.role.borrow_image().topics().by_id(TopicId(id)) {
            Some(topic) => self.denial(operation, Resource::Topic(&topic.name)),
            None => Some(ErrorCode::UnknownTopicId as i16),
        }
    }

    fn resolve_topic_id(&self, id: Uuid) -> Option<TopicName> {
        self.authority.role.image().topics().by_id(TopicId(id)).map(|topic| topic.name.clone())
    }

    /// Clears the bits of denied operations in an `authorized_operations` field (KIP-430). A client
    /// that may not describe the resource learns of none.
    fn restrict_operations(&self, bits: &mut i32, resource: Resource<'_>) {
        if *bits == AUTHORIZED_OPERATIONS_OMITTED {
            return;
        }
        if !self.allows(AclOperation::Describe, resource) {
            *bits = 0;
        }
        for &operation in AclOperation::VALUES {
            let bit = 1 << operation as i32;
            if *bits & bit != 0 && !self.allows(operation, resource) {
                *bits &= !bit;
            }
        }
    }
}

/// Removes the items for which `to_error` returns a response entry, and returns those entries.
fn take_denied<T, E>(items: &mut Vec<T>, mut to_error: impl FnMut(&T) -> Option<E>) -> Vec<E> {
    let mut denied = Vec::new();
    items.retain(|item| {
        let Some(entry) = to_error(item) else { return true };
        denied.push(entry);
        false
    });
    denied
}

/// Kafka's default message for an authorization error code.
fn denial_message(code: i16) -> Option<StrBytes> {
    let message = match ErrorCode::try_from(code).ok()? {
        ErrorCode::TopicAuthorizationFailed => "Topic authorization failed.",
        ErrorCode::GroupAuthorizationFailed => "Group authorization failed.",
        ErrorCode::ClusterAuthorizationFailed => "Cluster authorization failed.",
        ErrorCode::TransactionalIdAuthorizationFailed => "Transactional Id authorization failed.",
        _ => return None,
    };
    Some(StrBytes::from_static_str(message))
}
