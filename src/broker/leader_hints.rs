//! Redirects producers and consumers to a partition's current leader (KIP-951).

use std::collections::BTreeSet;

use super::convert::{optional_wire_str, wire_str};
use super::{Broker, Role};
use ottla_base::common::BrokerId;
use ottla_net::ListenerInfo;
use ottla_protocol::StrBytes;
use ottla_replica::{ReplicaError, RetriableReplicaError};

/// Collects the leaders that a response redirects the client to, so that the response can include
/// their endpoints.
pub struct LeaderHints<'a> {
    broker: &'a Broker,
    listener: &'a ListenerInfo,
    leader_ids: BTreeSet<i32>,
}

/// A leader's address on the listener that the client is connected to.
pub struct LeaderEndpoint {
    pub id: i32,
    pub host: StrBytes,
    pub port: i32,
    pub rack: Option<StrBytes>,
}

impl<'a> LeaderHints<'a> {
    #[inline]
    pub fn new(broker: &'a Broker, listener: &'a ListenerInfo) -> Self {
        Self { broker, listener, leader_ids: BTreeSet::new() }
    }

    /// If `error` says that this broker is not the leader, records the actual leader and returns
    /// its id and epoch.
    pub fn record_leader(&mut self, error: &ReplicaError) -> Option<(i32, i32)> {
        let ReplicaError::Retriable(RetriableReplicaError::NotLeader { leader, epoch }) = error
        else {
            return None;
        };
        let leader = leader.map_or(-1, |id| id.0);
        if leader >= 0 {
            self.leader_ids.insert(leader);
        }
        Some((leader, epoch.0))
    }

    #[inline]
    pub fn endpoints(&self) -> Vec<LeaderEndpoint> {
        if self.leader_ids.is_empty() {
            return Vec::new();
        }
        let image = self.broker.image();
        let address = |id: &i32| {
            let node = image.broker(BrokerId(*id))?;
            let endpoint = self.broker.endpoint_for(self.listener, node.id, &node.endpoints)?;
            Some(LeaderEndpoint {
                id: *id,
                host: wire_str(&endpoint.host),
                port: i32::from(endpoint.port),
                rack: optional_wire_str(node.rack.as_ref()),
            })
        };
        self.leader_ids.iter().filter_map(address).collect()
    }
}
