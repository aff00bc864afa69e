//! One handler per API key, each in the file named after its API.
//!
//! To add an API, implement [`Handler`] in a new file for each role that serves it, list it in
//! `handlers!` below, and implement [`Authorize`] for its request. The crate does not compile until
//! every served key has all three. Produce, a broker's Fetch and Envelope run in several stages, so
//! the dispatchers have a method for each instead.

mod add_offsets_to_txn;
pub mod add_partitions_to_txn;
mod add_raft_voter;
mod allocate_producer_ids;
mod alter_client_quotas;
mod alter_configs;
mod alter_partition;
pub mod alter_partition_reassignments;
mod alter_replica_log_dirs;
pub mod alter_user_scram_credentials;
pub mod api_versions;
mod assign_replicas_to_dirs;
mod broker_heartbeat;
mod broker_registration;
mod consumer_group_describe;
mod consumer_group_heartbeat;
mod controller_registration;
pub mod create_acls;
pub mod create_delegation_token;
mod create_partitions;
pub mod create_topics;
pub mod delete_acls;
mod delete_groups;
mod delete_records;
mod delete_topics;
mod describe_acls;
mod describe_client_quotas;
mod describe_cluster;
mod describe_configs;
pub mod describe_delegation_token;
mod describe_groups;
mod describe_log_dirs;
mod describe_producers;
mod describe_quorum;
pub mod describe_topic_partitions;
mod describe_transactions;
mod describe_user_scram_credentials;
pub mod elect_leaders;
mod end_txn;
mod expire_delegation_token;
pub mod fetch;
pub mod fetch_metadata;
mod fetch_snapshot;
pub mod find_coordinator;
mod heartbeat;
pub mod incremental_alter_configs;
mod init_producer_id;
mod join_group;
mod leave_group;
mod list_config_resources;
mod list_groups;
mod list_offsets;
mod list_partition_reassignments;
mod list_transactions;
pub mod metadata;
mod offset_commit;
mod offset_delete;
pub mod offset_fetch;
mod offset_for_leader_epoch;
pub mod produce;
mod remove_raft_voter;
mod renew_delegation_token;
mod sasl_authenticate;
mod sasl_handshake;
mod security_requests;
mod sync_group;
mod txn_offset_commit;
mod unregister_broker;
mod unregister_controller;
mod update_features;
mod update_raft_voter;
pub mod write_txn_markers;

use std::any::Any;
use std::future::{Future, ready};
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;

use super::authorization::Authorize;
use super::dispatch::refuse;
use super::forwarding::Forwarding;
use super::{Broker, ControllerApis, Dispatcher};
use ottla_controller::Recipient;
use ottla_net::{AdvertisedHost, IncomingRequest, ListenerInfo, RequestProgress};
use ottla_protocol::api::ApiKey;
use ottla_protocol::error::ErrorCode;
use ottla_protocol::header::RequestHeader;
use ottla_protocol::messages::EnvelopeResponse;
use ottla_protocol::wire::WireRequest;
use ottla_security::Session;

pub type ResponseOf<R> = <R as WireRequest>::Response;

/// Builds the response that fails a whole request with a code.
pub type ErrorResponder<R> = fn(&Call<R>, ErrorCode) -> ResponseOf<R>;

/// A request in progress. It is boxed, so that a connection's task is not as large as the largest
/// handler's future.
pub type Serving<'a, T = RequestProgress> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A decoded request with its header and the connection it arrived on.
pub struct Call<R: ?Sized> {
    pub header: RequestHeader,
    pub peer: SocketAddr,
    pub listener: Arc<ListenerInfo>,
    pub session: Session,
    pub request: R,
}

/// A reference to any [`Call`] coerces to this. A function that does not look at the request takes
/// it, so that it is compiled once and not for each API.
pub type AnyCall = Call<dyn Any>;

impl<R> Call<R> {
    /// A request that this broker makes in its own name.
    pub fn internal(request: R, version: i16) -> Self
    where
        R: WireRequest,
    {
        let header = RequestHeader { key: R::KEY, version, correlation_id: 0, client_id: None };
        let host = AdvertisedHost::Registered;
        let listener = Arc::new(ListenerInfo { name: "".into(), is_controller: false, host });
        let peer = (Ipv4Addr::LOCALHOST, 0).into();
        Self { header, request, peer, listener, session: Session::internal() }
    }

    /// Moves the request into an owned call, for a response that outlives its handler.
    pub fn detach(&mut self) -> Self
    where
        R: Default,
    {
        let request = std::mem::take(&mut self.request);
        self.with_request(request)
    }

    /// The same client's call with another request.
    pub fn with_request(&self, request: R) -> Self {
        Self {
            header: self.header.clone(),
            request,
            peer: self.peer,
            listener: self.listener.clone(),
            session: self.session.clone(),
        }
    }

    /// The node that the client addressed, for a call that has reached `controller`.
    pub fn recipient(&self, controller: &ControllerApis) -> Recipient {
        match self.listener.is_controller {
            true if self.session.is_forwarded() => Recipient::Forwarded,
            true => Recipient::Controller(controller.id),
            false => Recipient::Broker(controller.id),
        }
    }
}

/// Identifies an item that a response describes in full each time the request names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct RepeatLimitedItem<'a> {
    /// The group, topic, transactional id or config resource.
    pub name: &'a [u8],
    /// The topic's name or id, for a group's committed offset.
    pub topic: &'a [u8],
    /// The partition or the config resource type.
    pub index: i32,
}

impl<'a> RepeatLimitedItem<'a> {
    pub fn named(name: &'a str) -> Self {
        Self::indexed(name, 0)
    }

    pub fn indexed(name: &'a str, index: i32) -> Self {
        Self { name: name.as_bytes(), topic: &[], index }
    }
}

/// Serves one API key in the role `S`: converts the request, calls one lower crate and builds the
/// response.
pub trait Handler<S = Broker> {
    const KEY: ApiKey = <Self::Request as WireRequest>::KEY;
    /// The APIs of delegation tokens set this. With it, the dispatcher refuses a session that may
    /// not use them. As in Kafka, that comes before authorization.
    const TOKEN_REFUSAL: Option<ErrorResponder<Self::Request>> = None;
    type Request: Authorize + Send + Sync + 'static;

    /// The items that make the response grow each time the request names them. The dispatcher
    /// rejects a request that repeats one too often (decision D10).
    fn repeat_limited_items(_: &Self::Request) -> impl Iterator<Item = RepeatLimitedItem<'_>> {
        std::iter::empty()
    }

    /// `call.request` holds only the items that the client is authorized for, possibly none.
    fn handle(
        role: &S,
        call: &Call<Self::Request>,
    ) -> impl Future<Output = ResponseOf<Self::Request>> + Send;
}

macro_rules! handlers {
    (broker { $($broker:ident)* } controller { $($controller:ident)* } forwarded { $($forwarded:ident)* }) => {
        /// Serves a request that arrived on a broker listener.
        pub fn route_on_broker(dispatcher: &Dispatcher, incoming: IncomingRequest) -> Serving<'_> {
            match incoming.header.key {
                ApiKey::Produce => Box::pin(dispatcher.serve_produce(incoming)),
                ApiKey::Fetch => Box::pin(dispatcher.serve_fetch(incoming)),
                $(<$broker::Api as Handler>::KEY => {
                    Box::pin(dispatcher.serve::<$broker::Api>(incoming))
                })*
                $(<$forwarded::Api as Handler<ControllerApis>>::KEY => {
                    Box::pin(dispatcher.serve::<Forwarding<$forwarded::Api>>(incoming))
                })*
                key => Box::pin(ready(refuse(format!("{key} is not served on a broker listener")))),
            }
        }

        /// Serves a request other than Envelope that arrived on a controller listener.
        pub fn route_on_controller(
            dispatcher: &Dispatcher<ControllerApis>,
            incoming: IncomingRequest,
        ) -> Serving<'_> {
            match incoming.header.key {
                $(<$controller::Api as Handler<ControllerApis>>::KEY => {
                    Box::pin(dispatcher.serve::<$controller::Api>(incoming))
                })*
                $(<$forwarded::Api as Handler<ControllerApis>>::KEY => {
                    Box::pin(dispatcher.serve::<$forwarded::Api>(incoming))
                })*
                key => Box::pin(ready(refuse(format!("{key} has no handler")))),
            }
        }

        /// Serves the content of an Envelope. Returns `None` for an API that may not be forwarded.
        pub fn route_forwarded(
            dispatcher: &Dispatcher<ControllerApis>,
            incoming: IncomingRequest,
        ) -> Option<Serving<'_, EnvelopeResponse>> {
            match incoming.header.key {
                $(<$forwarded::Api as Handler<ControllerApis>>::KEY => {
                    Some(Box::pin(dispatcher.serve_forwarded::<$forwarded::Api>(incoming)))
                })*
                _ => None,
            }
        }

        const BROKER_KEYS: &[ApiKey] =
            &[ApiKey::Produce, ApiKey::Fetch, $(<$broker::Api as Handler>::KEY),*];
        const CONTROLLER_KEYS: &[ApiKey] =
            &[ApiKey::Envelope, $(<$controller::Api as Handler<ControllerApis>>::KEY),*];
        const FORWARDED_KEYS: &[ApiKey] =
            &[$(<$forwarded::Api as Handler<ControllerApis>>::KEY),*];
    };
}

handlers! {
    broker {
        add_offsets_to_txn
        add_partitions_to_txn
        alter_replica_log_dirs
        api_versions
        consumer_group_describe
        consumer_group_heartbeat
        delete_groups
        delete_records
        describe_acls
        describe_client_quotas
        describe_cluster
        describe_configs
        describe_delegation_token
        describe_groups
        describe_log_dirs
        describe_producers
        describe_topic_partitions
        describe_transactions
        describe_user_scram_credentials
        end_txn
        find_coordinator
        heartbeat
        init_producer_id
        join_group
        leave_group
        list_config_resources
        list_groups
        list_offsets
        list_transactions
        metadata
        offset_commit
        offset_delete
        offset_fetch
        offset_for_leader_epoch
        sasl_authenticate
        sasl_handshake
        sync_group
        txn_offset_commit
        write_txn_markers
    }
    controller {
        allocate_producer_ids
        alter_partition
        api_versions
        assign_replicas_to_dirs
        broker_heartbeat
        broker_registration
        controller_registration
        describe_acls
        describe_cluster
        describe_configs
        describe_delegation_token
        describe_user_scram_credentials
        fetch_metadata
        fetch_snapshot
        sasl_authenticate
        sasl_handshake
        update_raft_voter
    }
    forwarded {
        add_raft_voter
        alter_client_quotas
        alter_configs
        alter_partition_reassignments
        alter_user_scram_credentials
        create_acls
        create_delegation_token
        create_partitions
        create_topics
        delete_acls
        delete_topics
        describe_quorum
        elect_leaders
        expire_delegation_token
        incremental_alter_configs
        list_partition_reassignments
        remove_raft_voter
        renew_delegation_token
        unregister_broker
        unregister_controller
        update_features
    }
}

/// Checks at compile time that the handlers and the API table agree on every key.
const _: () = {
    let mut index = 0;
    while index < ApiKey::ALL.len() {
        let key = ApiKey::ALL[index];
        let is_forwarded = contains(FORWARDED_KEYS, key);
        let is_on_broker = is_forwarded || contains(BROKER_KEYS, key);
        let is_on_controller = is_forwarded || contains(CONTROLLER_KEYS, key);
        let agrees = match key.spec() {
            Some(spec) => {
                spec.is_forwarded == is_forwarded
                    && spec.scope.has_broker() == is_on_broker
                    && spec.scope.has_controller() == is_on_controller
            }
            None => !is_on_broker && !is_on_controller,
        };
        assert!(agrees, "the handlers of a key do not match its row in the API table");
        index += 1;
    }
};

const fn contains(keys: &[ApiKey], key: ApiKey) -> bool {
    let mut index = 0;
    while index < keys.len() {
        if keys[index] as i16 == key as i16 {
            return true;
        }
        index += 1;
    }
    false
}
