//! Holds the requests of clients while a test resets, snapshots or restores the brokers (D32).

use std::collections::BTreeMap;
use std::future::Future;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use tokio::sync::watch;

use ottla_base::common::{BrokerId, lock};
use ottla_protocol::api::ApiKey;

#[derive(Default)]
pub struct RequestGate {
    state: watch::Sender<GateState>,
    disconnections: watch::Sender<()>,
    connections: Connections,
}

/// A node, and the address of its client.
pub type ConnectionId = (BrokerId, SocketAddr);

type Connections = Arc<Mutex<BTreeMap<ConnectionId, ConnectionUse>>>;

/// What a connection has been used for. It only rises.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ConnectionUse {
    Other,
    Membership,
    /// Its client remembers something of the topics, which a restore makes untrue.
    Topics,
}

/// Keeps a connection among the known ones.
struct ConnectionEntry(Connections, ConnectionId);

#[derive(Default)]
struct GateState {
    hold_count: usize,
    /// The requests that have passed and are being served.
    request_count: usize,
}

/// No request of a client starts while this lives.
pub struct GateHold(watch::Sender<GateState>);

/// A request that a [`GateHold`] waits for.
pub struct GatePass<'a>(&'a watch::Sender<GateState>);

impl RequestGate {
    pub fn hold(&self) -> GateHold {
        self.state.send_modify(|state| state.hold_count += 1);
        GateHold(self.state.clone())
    }

    pub fn is_held(&self) -> bool {
        self.state.borrow().hold_count > 0
    }

    pub(crate) async fn wait_for_hold(&self) {
        let _ = self.state.subscribe().wait_for(|state| state.hold_count > 0).await;
    }

    /// Has the connections of clients close, once their received requests are answered. Those that only
    /// keep a member in its group stay, because Java's consumer sends its LeaveGroup only once.
    pub fn disconnect_clients(&self) {
        self.disconnections.send_replace(());
    }

    /// Completes when [`Self::disconnect_clients`] closes this new connection.
    pub(crate) fn disconnection(
        &self,
        id: ConnectionId,
    ) -> impl Future<Output = ()> + Send + use<> {
        let mut receiver = self.disconnections.subscribe();
        lock(&self.connections).insert(id, ConnectionUse::Other);
        let entry = ConnectionEntry(self.connections.clone(), id);
        async move { while receiver.changed().await.is_ok() && entry.is_for_membership() {} }
    }

    pub(super) fn note_request(&self, id: ConnectionId, key: ApiKey) {
        use ApiKey::*;
        let usage = match key {
            JoinGroup | Heartbeat | ConsumerGroupHeartbeat | StreamsGroupHeartbeat => {
                ConnectionUse::Membership
            }
            Metadata | Produce | Fetch | ShareFetch | ListOffsets => ConnectionUse::Topics,
            _ => return,
        };
        lock(&self.connections).entry(id).and_modify(|known| *known = usage.max(*known));
    }

    /// Waits until the gate is open. A request that waits for other clients gets no pass, because
    /// those may be held. It changes no records and no offsets.
    pub async fn admit(&self, key: ApiKey) -> Option<GatePass<'_>> {
        let needs_pass = !matches!(key, ApiKey::Fetch | ApiKey::JoinGroup | ApiKey::SyncGroup);
        loop {
            let mut is_open = false;
            self.state.send_if_modified(|state| {
                is_open = state.hold_count == 0;
                state.request_count += usize::from(is_open && needs_pass);
                false
            });
            if is_open {
                return needs_pass.then(|| GatePass(&self.state));
            }
            // The sender lives in `self`, so waiting cannot fail.
            let _ = self.state.subscribe().wait_for(|state| state.hold_count == 0).await;
        }
    }
}

impl GateHold {
    /// Completes when the requests that had started have done their work. A Produce may still wait
    /// for its acknowledgement.
    pub async fn drained(&self) {
        let _ = self.0.subscribe().wait_for(|state| state.request_count == 0).await;
    }
}

impl ConnectionEntry {
    fn is_for_membership(&self) -> bool {
        lock(&self.0).get(&self.1) == Some(&ConnectionUse::Membership)
    }
}

impl Drop for ConnectionEntry {
    fn drop(&mut self) {
        lock(&self.0).remove(&self.1);
    }
}

impl Drop for GateHold {
    fn drop(&mut self) {
        self.0.send_modify(|state| state.hold_count -= 1);
    }
}

impl Drop for GatePass<'_> {
    fn drop(&mut self) {
        self.0.send_if_modified(|state| {
            state.request_count -= 1;
            state.request_count == 0 && state.hold_count > 0
        });
    }
}

#[cfg(test)]
mod tests {
    use std::pin::{Pin, pin};
    use std::task::{Context, Waker};

    use super::*;

    fn is_ready(future: Pin<&mut impl Future>) -> bool {
        future.poll(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    #[tokio::test]
    async fn a_hold_waits_for_writes_but_not_for_fetches_and_keeps_all_new_requests_out() {
        let gate = RequestGate::default();
        let (write, _fetch) = (gate.admit(ApiKey::Produce).await, gate.admit(ApiKey::Fetch).await);
        let (hold, other_hold) = (gate.hold(), gate.hold());
        let mut later = pin!(gate.admit(ApiKey::Fetch));
        assert!(!is_ready(pin!(hold.drained())) && !is_ready(later.as_mut()));
        drop(write);
        hold.drained().await;
        drop(hold);
        assert!(!is_ready(later.as_mut()));
        drop(other_hold);
        assert!(is_ready(later));
    }

    fn connection(port: u16) -> ConnectionId {
        (BrokerId(1), SocketAddr::from(([127, 0, 0, 1], port)))
    }

    #[tokio::test]
    async fn a_disconnection_spares_the_connections_that_come_later() {
        let gate = RequestGate::default();
        let before = gate.disconnection(connection(1));
        gate.disconnect_clients();
        assert!(is_ready(pin!(before)) && !is_ready(pin!(gate.disconnection(connection(2)))));
    }

    #[tokio::test]
    async fn a_disconnection_spares_a_connection_that_only_keeps_a_member_in_its_group() {
        use ApiKey::{Fetch, Heartbeat, OffsetCommit};
        let gate = RequestGate::default();
        for (keys, is_closed) in [([Heartbeat, OffsetCommit], false), ([Fetch, Heartbeat], true)] {
            let disconnection = gate.disconnection(connection(1));
            keys.into_iter().for_each(|key| gate.note_request(connection(1), key));
            gate.disconnect_clients();
            assert_eq!(is_ready(pin!(disconnection)), is_closed);
        }
        assert!(lock(&gate.connections).is_empty());
    }
}
