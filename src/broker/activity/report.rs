//! What a broker tells the console of its clients. All times are on the clock of
//! [`ActivityReport::now_ms`], so the clocks of nodes need not agree.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::{Failure, Streak, shorten};
use crate::items::Item;
use ottla_security::Resource;

#[derive(Default, Serialize, Deserialize)]
pub struct ActivityReport {
    /// The time since the broker started.
    pub now_ms: i64,
    pub clients: Vec<(ClientKey, ClientReport)>,
    /// Whether clients have had to make room for others.
    pub is_partial: bool,
}

/// Connections that agree in all this count as one client. What is not known is empty.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ClientKey {
    pub id: String,
    pub host: IpAddr,
    pub listener: String,
    pub principal: String,
    pub software: String,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct ClientReport {
    pub last_ms: i64,
    pub open_connections: u32,
    pub total_connections: u64,
    /// The address of this node at which its last connection arrived.
    pub local_ip: Option<IpAddr>,
    pub api_keys: Vec<i16>,
    /// The last few that it has named in a lookup, in a connection's first request of an API, or
    /// under watch.
    pub subjects: Vec<Subject>,
    /// What its last Metadata said.
    pub addresses: Vec<Address>,
    /// When its last few connections began their lookups, by Metadata or FindCoordinator.
    pub lookups_ms: Vec<i64>,
    /// How many open connections have made a lookup.
    pub open_lookups: u32,
    /// How long the last two connections with a lookup that have closed were open.
    pub stays_ms: [i64; 2],
    pub errors: Vec<ErrorEntry>,
    pub requests: Vec<RequestEntry>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Address {
    pub node_id: i32,
    pub host: String,
    pub port: u16,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Subject {
    Topic(String),
    Group(String),
    TransactionalId(String),
}

/// The failures of one kind, API and subject.
#[derive(Clone, Serialize, Deserialize)]
pub struct ErrorEntry {
    pub api_key: Option<i16>,
    /// The last of them.
    pub failure: Failure,
    pub count: u64,
    pub first_ms: i64,
    pub last_ms: i64,
    pub streak: Streak,
    /// Whether a like request has succeeded since the last of them.
    pub is_overcome: bool,
    /// The number of the client's connection that got the last of them, while that is open.
    pub connection: Option<u64>,
    /// Whether its topic existed at some time when the client named it.
    pub has_found_topic: bool,
}

/// A request, or a run of like ones.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct RequestEntry {
    pub api_key: i16,
    pub version: i16,
    pub subjects: Vec<Subject>,
    pub error_code: i16,
    pub count: u64,
    pub records_bytes: u64,
    pub total_us: u64,
    pub longest_us: u64,
    pub last_ms: i64,
}

impl Subject {
    pub fn resource(&self) -> Resource<'_> {
        match self {
            Self::Topic(name) => Resource::Topic(name),
            Self::Group(id) => Resource::Group(id),
            Self::TransactionalId(id) => Resource::TransactionalId(id),
        }
    }

    /// What an item names, from the inside out.
    pub(super) fn all_of(item: &Item) -> impl Iterator<Item = Self> + use<> {
        let topic = item.topic.as_deref().map(shorten).map(Self::Topic);
        let group = item.group.as_deref().map(shorten).map(Self::Group);
        let id = item.transactional_id.as_deref().map(shorten).map(Self::TransactionalId);
        [topic, group, id].into_iter().flatten()
    }
}
