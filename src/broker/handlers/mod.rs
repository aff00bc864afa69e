//! One file per API key, one word in the list below: the listing is the table of what is served.

mod add_offsets_to_txn;
mod add_partitions_to_txn;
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
mod describe_topic_partitions;
mod describe_transactions;
mod end_txn;
mod fetch;
mod find_coordinator;
mod heartbeat;
mod incremental_alter_configs;
mod init_producer_id;
mod join_group;
mod leave_group;
mod list_config_resources;
mod list_groups;
mod list_offsets;
mod list_transactions;
mod metadata;
mod offset_commit;
mod offset_delete;
mod offset_fetch;
mod offset_for_leader_epoch;
mod produce;
mod sync_group;
mod txn_offset_commit;
mod update_features;
mod write_txn_markers;

use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;

use super::{Broker, dispatch};
use crate::controller::Recipient;
use crate::net::{CloseReason, IncomingRequest, ListenerInfo, Reply, RequestProgress};
use crate::protocol::api::ApiKey;
use crate::protocol::header::RequestHeader;
use crate::protocol::wire::WireRequest;
use crate::security::{Access, Allowed, Session};

/// One request on its way through a handler.
pub struct Call<R> {
    pub header: RequestHeader,
    pub request: R,
    pub peer: SocketAddr,
    pub listener: Arc<ListenerInfo>,
    pub session: Session,
    pub allowed: Allowed,
}

impl<R> Call<R> {
    /// This node, in the role that the client addressed.
    pub fn recipient(&self, broker: &Broker) -> Recipient {
        match self.listener.is_controller {
            true => Recipient::Controller(broker.id),
            false => Recipient::Broker(broker.id),
        }
    }
}

/// A group, a topic, a transactional id; what of it; a partition, or the kind where there are several.
pub type RepeatLimitedItem<'a> = (&'a [u8], &'a [u8], i32);

/// Serves one API key: reads the request, asks one lower room, shapes the answer.
pub trait Handler {
    const KEY: ApiKey = <Self::Request as WireRequest>::KEY;
    type Request: WireRequest + Send + Sync;

    /// What the request needs permission for, item by item.
    fn access(request: &Self::Request) -> Access<'_>;

    /// The things that the answer describes, each at length: it must not grow with every mention of one.
    fn repeat_limited_items(_: &Self::Request) -> impl Iterator<Item = RepeatLimitedItem<'_>> {
        std::iter::empty()
    }

    fn handle(
        broker: &Broker,
        call: &Call<Self::Request>,
    ) -> impl Future<Output = <Self::Request as WireRequest>::Response> + Send;
}

macro_rules! handlers {
    ($($name:ident)*) => {
        /// Runs the handler of the request's key. Cold futures are boxed, so that a connection
        /// does not carry room for the largest of them.
        pub async fn route(broker: &Arc<Broker>, incoming: IncomingRequest) -> RequestProgress {
            match incoming.header.key {
                ApiKey::Produce => produce::serve(broker, incoming).await,
                $(<$name::Api as Handler>::KEY => {
                    Box::pin(dispatch::serve::<$name::Api>(broker, incoming)).await
                })*
                key => {
                    let reason = format!("{key} has no handler");
                    RequestProgress::Done(Reply::Close(CloseReason::BadRequest(reason)))
                }
            }
        }

        const HANDLED_KEYS: &[ApiKey] = &[ApiKey::Produce, $(<$name::Api as Handler>::KEY),*];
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
    fetch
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
    let mut at = 0;
    let mut handled = 0;
    while at < ApiKey::ALL.len() {
        let key = ApiKey::ALL[at];
        if key.spec().is_some() {
            assert!(contains(HANDLED_KEYS, key), "a key of the API table has no handler");
            handled += 1;
        }
        at += 1;
    }
    assert!(
        handled == HANDLED_KEYS.len(),
        "a handler's key is not in the API table, or it stands twice"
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
