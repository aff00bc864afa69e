//! One handler per API key, each in the file named after its API.
//!
//! To add an API, implement [`Handler`] in a new file, list it in `handlers!` below, and implement
//! [`Authorize`] for its request. The crate does not compile until every served key has all three.
//! Produce and Fetch run in several stages, so the dispatcher has a method for each instead.

mod add_offsets_to_txn;
pub mod add_partitions_to_txn;
mod alter_configs;
mod alter_replica_log_dirs;
pub mod api_versions;
mod consumer_group_describe;
mod consumer_group_heartbeat;
mod create_partitions;
mod create_topics;
mod delete_groups;
mod delete_records;
mod delete_topics;
mod describe_cluster;
mod describe_configs;
mod describe_groups;
mod describe_log_dirs;
mod describe_producers;
mod describe_quorum;
pub mod describe_topic_partitions;
mod describe_transactions;
mod end_txn;
pub mod fetch;
pub mod find_coordinator;
mod heartbeat;
mod incremental_alter_configs;
mod init_producer_id;
mod join_group;
mod leave_group;
mod list_config_resources;
mod list_groups;
mod list_offsets;
mod list_transactions;
pub mod metadata;
mod offset_commit;
mod offset_delete;
pub mod offset_fetch;
mod offset_for_leader_epoch;
pub mod produce;
mod sync_group;
mod txn_offset_commit;
mod update_features;
pub mod write_txn_markers;

use std::future::{Future, ready};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use super::authorization::Authorize;
use super::{Broker, Dispatcher};
use crate::controller::Recipient;
use crate::net::{CloseReason, IncomingRequest, ListenerInfo, Reply, RequestProgress};
use crate::protocol::api::ApiKey;
use crate::protocol::header::RequestHeader;
use crate::protocol::wire::WireRequest;
use crate::security::Session;

/// A decoded request with its header and the connection it arrived on.
pub struct Call<R> {
    pub header: RequestHeader,
    pub request: R,
    pub peer: SocketAddr,
    pub listener: Arc<ListenerInfo>,
    pub session: Session,
}

impl<R> Call<R> {
    /// Moves the request into an owned call, for a response that outlives its handler.
    pub fn detach(&mut self) -> Self
    where
        R: Default,
    {
        Self {
            header: self.header.clone(),
            request: std::mem::take(&mut self.request),
            peer: self.peer,
            listener: self.listener.clone(),
            session: self.session.clone(),
        }
    }

    /// This node, in the role that the client addressed.
    pub fn recipient(&self, broker: &Broker) -> Recipient {
        match self.listener.is_controller {
            true => Recipient::Controller(broker.id),
            false => Recipient::Broker(broker.id),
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

/// Serves one API key: converts the request, calls one lower module and builds the response.
pub trait Handler {
    const KEY: ApiKey = <Self::Request as WireRequest>::KEY;
    type Request: Authorize + Send + Sync + 'static;

    /// The items that make the response grow each time the request names them. The dispatcher
    /// rejects a request that repeats one too often (decision D10).
    fn repeat_limited_items(_: &Self::Request) -> impl Iterator<Item = RepeatLimitedItem<'_>> {
        std::iter::empty()
    }

    /// `call.request` holds only the items that the client is authorized for, possibly none.
    fn handle(
        broker: &Broker,
        call: &Call<Self::Request>,
    ) -> impl Future<Output = <Self::Request as WireRequest>::Response> + Send;
}

macro_rules! handlers {
    ($($name:ident)*) => {
        /// Serves a request with the handler of its key. The future is boxed, so that a
        /// connection's task is not as large as the largest handler's.
        pub fn route(
            dispatcher: &Dispatcher,
            incoming: IncomingRequest,
        ) -> Pin<Box<dyn Future<Output = RequestProgress> + Send + '_>> {
            match incoming.header.key {
                ApiKey::Produce => Box::pin(dispatcher.serve_produce(incoming)),
                ApiKey::Fetch => Box::pin(dispatcher.serve_fetch(incoming)),
                $(<$name::Api as Handler>::KEY => {
                    Box::pin(dispatcher.serve::<$name::Api>(incoming))
                })*
                key => {
                    let reason = CloseReason::BadRequest(format!("{key} has no handler"));
                    Box::pin(ready(RequestProgress::Done(Reply::Close(reason))))
                }
            }
        }

        const HANDLED_KEYS: &[ApiKey] =
            &[ApiKey::Produce, ApiKey::Fetch, $(<$name::Api as Handler>::KEY),*];
    };
}

handlers! {
    add_offsets_to_txn
    add_partitions_to_txn
    alter_configs
    alter_replica_log_dirs
    api_versions
    consumer_group_describe
    consumer_group_heartbeat
    create_partitions
    create_topics
    delete_groups
    delete_records
    delete_topics
    describe_cluster
    describe_configs
    describe_groups
    describe_log_dirs
    describe_producers
    describe_quorum
    describe_topic_partitions
    describe_transactions
    end_txn
    find_coordinator
    heartbeat
    incremental_alter_configs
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
    sync_group
    txn_offset_commit
    update_features
    write_txn_markers
}

/// Checks at compile time that the handlers and the API table list the same keys.
const _: () = {
    let mut index = 0;
    let mut handled = 0;
    while index < ApiKey::ALL.len() {
        let key = ApiKey::ALL[index];
        if key.spec().is_some() {
            assert!(contains(HANDLED_KEYS, key), "a key of the API table has no handler");
            handled += 1;
        }
        index += 1;
    }
    assert!(
        handled == HANDLED_KEYS.len(),
        "a handler's key is not in the API table, or is listed twice"
    );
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
